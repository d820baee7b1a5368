/* The fields of a check definition, and their translation to a check spec (registry/check_spec.h).
 *
 * A field that affects health is either translated or rejected. To support a rejected field, change its row to name the
 * check type or option. Checks are compared by their spec strings, so options are always written in table order. */
#include "servicefile/definition.h"

#include <stdio.h>
#include <string.h>

#define TYPE(name) (1U << CHECK_##name)
#define TYPE_KEYS  "\"http\", \"tcp\", \"grpc\" or \"ttl\""

struct check_fields {
    enum check_type type;
    const char *target; /* the spec after its scheme, or the duration of a TTL check */
    struct field_value id, check_id, name, status;
    struct field_value options[FIELDS_MAX]; /* in the order of check_rows */
    size_t n_options;
};

static bool is_zero_duration(const struct field_value *v)
{
    return v->field->type == FIELD_DURATION && v->ms == 0;
}

/* A space in a value would inject an option into the spec. */
static int reject_spaces(struct decoder *d, const struct field_value *v)
{
    if (strpbrk(v->text, " \t") != NULL)
        return decoder_error(d, &v->pos, "\"%.64s\": spaces are not allowed", v->text);
    return 0;
}

static int store_target(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    if (is_zero_duration(v))
        return 0;
    if (c->target != NULL)
        return decoder_error(d, &v->pos,
                             "a check must have only one of " TYPE_KEYS "; use a \"checks\" list for several checks");
    c->type = (enum check_type)v->field->arg;
    c->target = v->text;
    return reject_spaces(d, v);
}

static int store_url(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    bool is_https = strncmp(v->text, "https://", strlen("https://")) == 0;
    if (!is_https && strncmp(v->text, "http://", strlen("http://")) != 0)
        return decoder_error(d, &v->pos, "invalid URL \"%.64s\": expected http://... or https://...", v->text);
    int rc = store_target(d, v, c);
    c->type = is_https ? CHECK_HTTPS : CHECK_HTTP;
    c->target = v->text + strlen(is_https ? "https://" : "http://");
    return rc;
}

static int store_option(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    if (is_zero_duration(v))
        return 0;
    size_t i = c->n_options++;
    for (; i > 0 && c->options[i - 1].field > v->field; i--)
        c->options[i] = c->options[i - 1];
    c->options[i] = *v;
    return reject_spaces(d, v);
}

/* In Consul, a threshold of 0 means that the first result decides. */
static int store_threshold(struct decoder *d, const struct field_value *v, void *target)
{
    struct field_value count = *v;
    if (v->text[strspn(v->text, "0123456789")] != '\0')
        return decoder_error(d, &v->pos, "invalid value %.32s: expected a number from 0 to 100", v->text);
    if (strcmp(v->text, "0") == 0)
        count.text = "1";
    return store_option(d, &count, target);
}

#define NO_COMMAND                                                                                                     \
    "Scripts are disabled in definitions: configure [script NAME], and use the check \"script:NAME\" in a service "    \
    "file"
#define NO_TYPE    "unsupported check type; use " TYPE_KEYS
#define NO_REQUEST "HTTP checks send a plain GET; configure a [script NAME] for other requests"

static const struct field check_rows[] = {
    {"http", FIELD_STRING, .store = store_url},
    {"tcp", FIELD_STRING, store_target, .arg = CHECK_TCP},
    {"grpc", FIELD_STRING, store_target, .arg = CHECK_GRPC},
    {"ttl", FIELD_DURATION, store_target, .arg = CHECK_TTL},

    /* A row without `option` changes the check type to `arg`, so it must precede the option rows. */
    {"grpc_use_tls", FIELD_FLAG, store_option, .arg = CHECK_GRPCS, .check_types = TYPE(GRPC)},
    /* The interval of a TTL check is passed on so that the spec parser rejects it, as Consul does. */
    {"interval", FIELD_DURATION, store_option, .option = "interval", .check_types = TYPE(TTL)},
    {"timeout", FIELD_DURATION, store_option, .option = "timeout"},
    {"success_before_passing", FIELD_NUMBER, store_threshold, .option = "rise"},
    {"failures_before_critical", FIELD_NUMBER, store_threshold, .option = "fall"},
    {"tls_skip_verify", FIELD_FLAG, store_option, .option = "insecure"},
    {"deregister_critical_service_after", FIELD_DURATION, store_option, .option = "remove"},

    {"id", FIELD_STRING, .arg = offsetof(struct check_fields, id), .is_http_only = true},
    {"check_id", FIELD_STRING, .arg = offsetof(struct check_fields, check_id), .is_http_only = true},
    {"name", FIELD_STRING, .arg = offsetof(struct check_fields, name), .is_http_only = true},
    {"status", FIELD_STRING, .arg = offsetof(struct check_fields, status), .is_http_only = true},

    {"args", FIELD_REJECTED, .hint = NO_COMMAND},
    {"script_args", FIELD_REJECTED, .hint = NO_COMMAND},
    {"script", FIELD_REJECTED, .hint = NO_COMMAND},
    {"shell", FIELD_REJECTED, .hint = NO_COMMAND},
    {"docker_container_id", FIELD_REJECTED, .hint = NO_TYPE},
    {"udp", FIELD_REJECTED, .hint = NO_TYPE},
    {"h2ping", FIELD_REJECTED, .hint = NO_TYPE},
    {"os_service", FIELD_REJECTED, .hint = NO_TYPE},
    {"alias_node", FIELD_REJECTED, .hint = NO_TYPE},
    {"alias_service", FIELD_REJECTED, .hint = NO_TYPE},
    {"method", FIELD_REJECTED, .allowed = "GET", .hint = NO_REQUEST},
    {"header", FIELD_REJECTED, .hint = NO_REQUEST},
    {"body", FIELD_REJECTED, .hint = NO_REQUEST},
    {"tls_server_name", FIELD_REJECTED, .hint = "not supported; use the certificate's name as the host of the check"},
    {"tcp_use_tls", FIELD_REJECTED, .hint = "TCP checks do not support TLS; use an HTTPS or gRPC check"},

    {"disable_redirects", .type = FIELD_IGNORED},       /* redirects are never followed */
    {"failures_before_warning", .type = FIELD_IGNORED}, /* an instance in the warning state is still served */
    {"h2ping_use_tls", .type = FIELD_IGNORED},
    {"notes", .type = FIELD_IGNORED},
    {"output_max_size", .type = FIELD_IGNORED},
    {"type", .type = FIELD_IGNORED},
    {"service_id", .type = FIELD_IGNORED},
    {"service_name", .type = FIELD_IGNORED},
    {"token", .type = FIELD_IGNORED},
    {"namespace", .type = FIELD_IGNORED},
    {"partition", .type = FIELD_IGNORED},
};

static bool applies_to(const struct field *f, enum check_type type)
{
    return (f->check_types & 1U << type) != 0 || (f->option != NULL && check_type_has_option(type, f->option));
}

/* Builds the check spec string. Like Consul, ignores the options that do not apply to the check type. */
static int write_spec(struct decoder *d, const struct json_pos *p, struct check_fields *c, const char **out)
{
    char options[CHECK_SPEC_TEXT_MAX] = "", spec[CHECK_SPEC_TEXT_MAX];
    for (const struct field_value *v = c->options; v < c->options + c->n_options; v++) {
        size_t len = strlen(options);
        if (!applies_to(v->field, c->type))
            field_warn_ignored(d, v);
        else if (v->field->option == NULL)
            c->type = (enum check_type)v->field->arg;
        else
            snprintf(options + len, sizeof(options) - len, " %s=%s", v->field->option, v->text);
    }
    const char *type = check_type_name(c->type), *separator = c->type == CHECK_TTL ? " " : "://";
    if (snprintf(spec, sizeof(spec), "%s%s%s%s", type, separator, c->target, options) >= CHECK_SPEC_TEXT_MAX)
        return json_pos_error(&d->text, p, ERR_LIMIT, "more than %d bytes", CHECK_SPEC_TEXT_MAX - 1);
    return decoder_copy(d, spec, out);
}

int definition_decode_check(struct decoder *d, const struct json_pos *p, struct definition_check *out)
{
    static const struct field_table table = {"a check", check_rows, FIELD_COUNT(check_rows)};
    struct check_fields c = {.target = NULL};
    /* A native spec can name a script, which HTTP clients must not be able to run. */
    if (d->is_lenient && !json_is_object(p->value))
        return decoder_error(d, p, "expected an object");
    *out = (struct definition_check){.spec = json_string_value(p->value)};
    if (out->spec != NULL)
        return 0;
    if (!json_is_object(p->value))
        return decoder_error(
            d, p, "expected an object with " TYPE_KEYS ", or a string such as \"http://:8080/healthz interval=10s\"");
    int rc = fields_decode(d, p, &table, &c);
    if (rc != 0)
        return rc;
    if (c.target == NULL)
        return decoder_error(d, p, TYPE_KEYS " is missing");
    out->id = c.check_id.text != NULL ? c.check_id.text : c.id.text;
    out->name = c.name.text;
    out->status = c.status.text;
    return write_spec(d, p, &c, &out->spec);
}
