/* The fields of a check definition, and their translation to a check spec (spec/check_spec.h).
 *
 * A field that affects health is either translated or rejected. To support a rejected field, change its row to name the
 * check type or option. Checks are compared by their spec strings, so options are always written in table order. */
#include "servicefile/definition.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/quote.h"

#define TYPE(name)    (1U << CHECK_##name)
#define TYPE_KEYS     "\"http\", \"tcp\", \"udp\", \"grpc\" or \"ttl\""
#define REMOVE_MIN_MS 60000

struct check_fields {
    enum check_type type;
    const char *target; /* the spec after its scheme, or the duration of a TTL check */
    struct field_value id, check_id, name, notes, service_id;
    struct field_value options[FIELDS_MAX]; /* in the order of check_rows */
    size_t n_options;
    bool has_remove;
};

static bool is_zero_duration(const struct field_value *v)
{
    return v->field->type == FIELD_DURATION && v->ms == 0;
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
    if (c->type != CHECK_HTTP && strpbrk(v->text, " \t") != NULL) /* A space would inject an option into the spec. */
        return decoder_error(d, &v->pos, "\"%.64s\": spaces are not allowed", v->text);
    return 0;
}

static int store_url(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    char url[CHECK_LABEL_MAX];
    bool is_https = strncasecmp(v->text, "https://", strlen("https://")) == 0;
    if (!is_https && strncasecmp(v->text, "http://", strlen("http://")) != 0)
        return decoder_error(d, &v->pos, "invalid URL \"%.64s\": expected http://... or https://...",
                             check_printable_url(v->text, url));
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
    return 0;
}

/* In Consul, a number of 0 selects the default. */
static int store_count(struct decoder *d, const struct field_value *v, void *target)
{
    if (v->text[strspn(v->text, "0123456789")] != '\0')
        return decoder_error(d, &v->pos, "invalid value %.32s: expected a number of 0 or more", v->text);
    return strcmp(v->text, "0") == 0 ? 0 : store_option(d, v, target);
}

/* Like Consul, lets a check lower the server's limit but not raise it. */
static int store_output_size(struct decoder *d, const struct field_value *v, void *target)
{
    return strtoll(v->text, NULL, 10) >= CHECK_EXCERPT_MAX ? 0 : store_count(d, v, target);
}

static int store_no_redirects(struct decoder *d, const struct field_value *v, void *target)
{
    return store_option(d, &(struct field_value){.field = v->field, .pos = v->pos, .text = "0"}, target);
}

/* Clients send very long times, such as a year, to disable the removal. */
static int store_remove(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    struct field_value after = *v;
    c->has_remove = v->ms > 0 && v->ms <= CHECK_REMOVE_MAX_MS;
    after.text = v->ms < REMOVE_MIN_MS ? "1m" : v->text;
    return c->has_remove ? store_option(d, &after, c) : 0;
}

#define NO_COMMAND                                                                                                     \
    "Scripts are disabled in definitions: configure [script NAME], and use the check \"script:NAME\" in a service "    \
    "file"
#define NO_TYPE "unsupported check type; use " TYPE_KEYS

static const struct field check_rows[] = {
    {"http", FIELD_STRING, store_url, .arg = CHECK_HTTP},
    {"tcp", FIELD_STRING, store_target, .arg = CHECK_TCP},
    {"udp", FIELD_STRING, store_target, .arg = CHECK_UDP},
    {"grpc", FIELD_STRING, store_target, .arg = CHECK_GRPC},
    {"ttl", FIELD_DURATION, store_target, .arg = CHECK_TTL},

    /* A row without `option` changes the check type to `arg`, so it must precede the option rows. */
    {"grpc_use_tls", FIELD_FLAG, store_option, .arg = CHECK_GRPCS, .check_types = TYPE(GRPC)},
    {"tcp_use_tls", FIELD_FLAG, store_option, .arg = CHECK_TLS, .check_types = TYPE(TCP)},
    /* The interval of a TTL check is passed on so that the spec parser rejects it, as Consul does. */
    {"interval", FIELD_DURATION, store_option, .option = "interval", .check_types = TYPE(TTL)},
    {"timeout", FIELD_DURATION, store_option, .option = "timeout"},
    {"success_before_passing", FIELD_NUMBER, store_count, .option = "rise"},
    {"failures_before_critical", FIELD_NUMBER, store_count, .option = "fall"},
    {"failures_before_warning", FIELD_NUMBER, store_count, .option = "warn_after"},
    {"method", FIELD_STRING, store_option, .option = "method", .fallback = "GET"},
    {"header", FIELD_ANY, store_option, .option = "header"},
    {"body", FIELD_STRING, store_option, .option = "body"},
    {"expect", FIELD_NUMBER, store_option, .option = "expect"}, /* Consul lacks this field and the next three. */
    {"warn", FIELD_NUMBER, store_option, .option = "warn"},
    {"match", FIELD_STRING, store_option, .option = "match"},
    {"tag", FIELD_STRING, store_option, .option = "tag"},
    {"disable_redirects", FIELD_FLAG, store_no_redirects, .option = "redirects"},
    {"output_max_size", FIELD_NUMBER, store_output_size, .option = "excerpt"},
    {"tls_server_name", FIELD_STRING, store_option, .option = "sni"},
    {"tls_skip_verify", FIELD_FLAG, store_option, .option = "insecure"},
    {"deregister_critical_service_after", FIELD_DURATION, store_remove, .option = "remove"},
    {"status", FIELD_STRING, store_option, .option = "initial"},

    {"id", FIELD_STRING, .arg = offsetof(struct check_fields, id)},
    {"check_id", FIELD_STRING, .arg = offsetof(struct check_fields, check_id)},
    {"notes", FIELD_STRING, .arg = offsetof(struct check_fields, notes)},
    {"service_id", FIELD_STRING, .arg = offsetof(struct check_fields, service_id)},
    {"name", FIELD_STRING, .arg = offsetof(struct check_fields, name)},

    {"args", FIELD_REJECTED, .hint = NO_COMMAND},
    {"script_args", FIELD_REJECTED, .hint = NO_COMMAND},
    {"script", FIELD_REJECTED, .hint = NO_COMMAND},
    {"shell", FIELD_REJECTED, .hint = NO_COMMAND},
    {"docker_container_id", FIELD_REJECTED, .hint = NO_TYPE},
    {"h2ping", FIELD_REJECTED, .hint = NO_TYPE},
    {"os_service", FIELD_REJECTED, .hint = NO_TYPE},
    {"alias_node", FIELD_REJECTED, .hint = NO_TYPE},
    {"alias_service", FIELD_REJECTED, .hint = NO_TYPE},

    {"h2ping_use_tls", .type = FIELD_IGNORED},
    {"type", .type = FIELD_IGNORED},
    {"service_name", .type = FIELD_IGNORED},
    {"token", .type = FIELD_IGNORED},
    DEFINITION_SCOPE("namespace"),
    DEFINITION_SCOPE("partition"),
};

static bool applies_to(const struct field *f, enum check_type type)
{
    return (f->check_types & 1U << type) != 0 || (f->option != NULL && check_type_has_option(type, f->option));
}

/* Accepts what Go's URL parser does: a query without a path, and unescaped spaces and UTF-8. */
static void write_target(struct buf *out, const struct check_fields *c)
{
    bool is_url = c->type == CHECK_HTTP || c->type == CHECK_HTTPS;
    const char *path = c->target + strcspn(c->target, "/?#");
    buf_printf(out, "%s%s", check_type_name(c->type), c->type == CHECK_TTL ? " " : "://");
    for (const char *at = c->target; *at != '\0'; at++) {
        unsigned char byte = (unsigned char)*at;
        if (is_url && at == path && byte != '/')
            buf_putc(out, '/');
        buf_printf(out, is_url && (byte == ' ' || byte == '\t' || byte > '~') ? "%%%02X" : "%c", byte);
    }
}

static void write_option(struct buf *out, const char *key, const char *value)
{
    buf_printf(out, " %s=", key);
    quote_write(out, value);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Sorts the headers by name, because a client's map may change its order between registrations. */
static int write_headers(struct decoder *d, const struct json_pos *p, struct buf *out)
{
    const char *name, **names = arena_alloc(&d->arena, json_object_size(p->value) * sizeof(*names));
    bool is_valid = json_is_object(p->value);
    json_t *values;
    size_t n = 0;
    if (names == NULL)
        return decoder_nomem(d);
    json_object_foreach (p->value, name, values)
        names[n++] = name;
    qsort(names, n, sizeof(*names), compare_names);
    for (size_t i = 0; is_valid && i < n; i++) {
        values = json_object_get(p->value, names[i]);
        is_valid = (json_is_array(values) || json_is_null(values)) && strchr(names[i], ':') == NULL;
        for (size_t k = 0; is_valid && out->len < CHECK_SPEC_TEXT_MAX && k < json_array_size(values); k++) {
            char line[CHECK_SPEC_TEXT_MAX]; /* A truncated line makes the spec too long. */
            const char *value = json_string_value(json_array_get(values, k));
            is_valid = value != NULL;
            snprintf(line, sizeof(line), "%s: %s", names[i], is_valid ? value : "");
            write_option(out, "header", line);
        }
    }
    return is_valid ? 0 : decoder_error(d, p, "expected {\"NAME\": [\"VALUE\"]}");
}

/* Builds the check spec string. Like Consul, ignores the options that do not apply to the check type. */
static int write_spec(struct decoder *d, const struct json_pos *p, struct check_fields *c, const char **out)
{
    const struct field_value *v = c->options, *end = v + c->n_options;
    struct buf spec;
    int rc = 0;
    for (; v < end && v->field->option == NULL; v++)
        if (applies_to(v->field, c->type))
            c->type = (enum check_type)v->field->arg;
        else
            field_warn_ignored(d, v);
    buf_init(&spec, 0);
    write_target(&spec, c);
    for (; rc == 0 && v < end; v++)
        if (!applies_to(v->field, c->type))
            field_warn_ignored(d, v);
        else if (v->field->type == FIELD_ANY)
            rc = write_headers(d, &v->pos, &spec);
        else
            write_option(&spec, v->field->option, v->text);
    if (c->type != CHECK_TTL || c->has_remove)
        write_option(&spec, "mode", "consul");
    const char *text = buf_cstr(&spec);
    if (rc == 0 && spec.len >= CHECK_SPEC_TEXT_MAX)
        rc = json_pos_error(&d->text, p, ERR_LIMIT, "more than %d bytes", CHECK_SPEC_TEXT_MAX - 1);
    if (rc == 0)
        rc = spec.failed ? decoder_nomem(d) : decoder_copy(d, text, out);
    buf_fini(&spec);
    return rc;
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
        return decoder_error(d, p,
                             "expected an object with " TYPE_KEYS ", or a string such as \"http://:8080/healthz\"");
    int rc = fields_decode(d, p, &table, &c);
    if (rc != 0)
        return rc;
    if (c.target == NULL)
        return decoder_error(d, p, TYPE_KEYS " is missing");
    out->id = c.check_id.text != NULL ? c.check_id.text : c.id.text;
    out->notes = c.notes.text;
    out->service_id = c.service_id.text;
    out->name = c.name.text;
    return write_spec(d, p, &c, &out->spec);
}
