/* The fields of a check definition, and their translation to a check spec (model/spec/check_spec.h).
 *
 * A field that affects health is translated or rejected, unless a file's whole check is skipped. To support a rejected
 * field, change its row to name the check type or option. Checks are compared by their spec strings, so options are
 * always written in table order. */
#include "control/servicefile/definition.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/cstr.h"
#include "base/text/number.h"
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
    bool is_h2ping, is_h2ping_plain;
};

static bool is_zero_duration(const struct field_value *v)
{
    return v->field->type == FIELD_DURATION && v->ms == 0;
}

/* Stores the field that sets the type and the target of the check. A TTL of 0 counts as unset, and a second such field
 * is an error. */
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

/* Stores the "http" field. Its scheme selects the type CHECK_HTTP or CHECK_HTTPS, and the rest becomes the target. */
static int store_url(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    char url[CHECK_LABEL_MAX];
    bool is_https = strncasecmp(v->text, "https://", strlen("https://")) == 0;
    if (!is_https && strncasecmp(v->text, "http://", strlen("http://")) != 0)
        return decoder_error(d, &v->pos, "invalid URL \"%.64s\": expected http://... or https://...",
                             check_printable_url(v->text, url));
    int rc = store_target(d, v, c);
    if (rc != 0)
        return rc;
    c->type = is_https ? CHECK_HTTPS : CHECK_HTTP;
    c->target = strstr(v->text, "://") + strlen("://");
    return 0;
}

/* Inserts an option into c->options at the position of its row. A duration of 0 selects the default. */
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

/* Stores a numeric option, which must not be negative. It omits 0, which in Consul selects the default. */
static int store_count(struct decoder *d, const struct field_value *v, void *target)
{
    if (v->text[strspn(v->text, "0123456789")] != '\0')
        return decoder_error(d, &v->pos, "invalid value %.32s: expected a number of 0 or more", v->text);
    if (strcmp(v->text, "0") == 0)
        return 0;
    return store_option(d, v, target);
}

/* Stores "output_max_size" only if it is below the server's limit. As in Consul, a check cannot raise that limit. */
static int store_output_size(struct decoder *d, const struct field_value *v, void *target)
{
    if (number_at_start(v->text) >= CHECK_EXCERPT_MAX)
        return 0;
    return store_count(d, v, target);
}

/* Translates "disable_redirects": true to the option redirects=0. */
static int store_no_redirects(struct decoder *d, const struct field_value *v, void *target)
{
    return store_option(d, &(struct field_value){.field = v->field, .pos = v->pos, .text = "0"}, target);
}

/* Stores "deregister_critical_service_after" as the `remove` option, raised to at least one minute. It omits 0 and very
 * long times, such as a year, which clients send to disable the removal. */
static int store_remove(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    struct field_value after = *v;
    c->has_remove = v->ms > 0 && v->ms <= CHECK_DURATION_MAX_MS;
    if (!c->has_remove)
        return 0;
    if (v->ms < REMOVE_MIN_MS) /* Consul has the same minimum. */
        after.text = "1m";
    return store_option(d, &after, c);
}

#define NO_COMMAND                                                                                                     \
    "Scripts are disabled in definitions: configure [script NAME], and use the check \"script:NAME\" in a service "    \
    "file"
#define NO_TYPE "unsupported check type; use " TYPE_KEYS

/* Stores a file's "h2ping" as the nearest check, which only connects. As in Consul, it uses TLS by default. */
static int store_h2ping(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    if (d->is_lenient)
        return decoder_error(d, &v->pos, NO_TYPE);
    json_pos_warn(&d->text, &v->pos, "HTTP/2 pings are not supported; this check only opens a connection");
    c->is_h2ping = true;
    return store_target(d, v, c);
}

static int store_h2ping_tls(struct decoder *d, const struct field_value *v, void *target)
{
    struct check_fields *c = target;
    struct field_value flag = *v;
    int rc = field_parse(d, FIELD_FLAG, &flag);
    c->is_h2ping_plain = flag.text == NULL;
    return rc;
}

static bool is_command(const json_t *args)
{
    for (size_t i = 0; i < json_array_size(args); i++)
        if (!json_is_string(json_array_get(args, i)))
            return false;
    return json_string_length(json_array_get(args, 0)) > 0;
}

/* Stores the "args" field, which makes the check a script check if the decoder accepts commands. */
static int store_command(struct decoder *d, const struct field_value *v, void *target)
{
    struct field_value script = *v;
    if (field_is_blank(&v->pos))
        return 0;
    if (d->add_command == NULL)
        return decoder_error(d, &v->pos, NO_COMMAND);
    if (!is_command(v->pos.value))
        return decoder_error(d, &v->pos, "expected a list of strings, such as [\"/usr/local/bin/check\", \"-q\"]");
    script.text = d->add_command(d, v->pos.value);
    return store_target(d, &script, target);
}

static int reject_script(struct decoder *d, const struct field_value *v, void *target)
{
    if (field_is_blank(&v->pos))
        return 0;
    if (d->add_command == NULL)
        return decoder_error(d, &v->pos, NO_COMMAND);
    return decoder_error(d, &v->pos,
                         "Consul has replaced this key with args, which `rollcall agent` runs: write \"args\": "
                         "[\"sh\", \"-c\", COMMAND]");
}

static const struct field check_rows[] = {
    {"h2ping", FIELD_STRING, store_h2ping, .arg = CHECK_TCP},
    {"h2ping_use_tls", FIELD_ANY, .store = store_h2ping_tls},
    {"http", FIELD_STRING, store_url, .arg = CHECK_HTTP},
    {"tcp", FIELD_STRING, store_target, .arg = CHECK_TCP},
    {"udp", FIELD_STRING, store_target, .arg = CHECK_UDP},
    {"grpc", FIELD_STRING, store_target, .arg = CHECK_GRPC},
    {"ttl", FIELD_DURATION, store_target, .arg = CHECK_TTL},
    {"args", FIELD_ANY, store_command, .arg = CHECK_SCRIPT},
    {"script_args", FIELD_ANY, store_command, .arg = CHECK_SCRIPT},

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
    {"header", FIELD_ANY, store_option, .option = "header", .is_block = true},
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

    {"script", FIELD_ANY, .store = reject_script},
    {"shell", FIELD_REJECTED, .hint = NO_COMMAND},
    {"docker_container_id", FIELD_REJECTED, .hint = NO_TYPE},
    {"os_service", FIELD_REJECTED, .hint = NO_TYPE},
    {"alias_node", FIELD_REJECTED, .hint = NO_TYPE},
    {"alias_service", FIELD_REJECTED, .hint = NO_TYPE},

    {"type", .type = FIELD_IGNORED},
    {"service_name", .type = FIELD_IGNORED},
    {"token", .type = FIELD_IGNORED},
    DEFINITION_SCOPE("namespace"),
    DEFINITION_SCOPE("partition"),
};
const struct field_table definition_check_fields = {"a check", check_rows, ARRAY_LEN(check_rows)};

/* Returns whether the field has an effect on checks of this type. */
static bool applies_to(const struct field *f, enum check_type type)
{
    if ((f->check_types & 1U << type) != 0)
        return true;
    if (f->option == NULL)
        return false;
    /* Consul ignores the body of a TCP check, and a client of its API must not make the server speak any protocol. */
    bool is_payload = strcmp(f->option, "body") == 0 || strcmp(f->option, "match") == 0;
    if (is_payload && (type == CHECK_TCP || type == CHECK_TLS))
        return false;
    return check_type_has_option(type, f->option);
}

/* Writes the part of a URL that follows "://", in the form that a check spec requires: with '/' before a query that has
 * no path, and with spaces, tabs and non-ASCII bytes percent-encoded. Consul accepts URLs without that. */
static void write_url(struct buf *out, const char *url)
{
    const char *path = url + strcspn(url, "/?#");
    for (const char *at = url; *at != '\0'; at++) {
        unsigned char byte = (unsigned char)*at;
        if (at == path && byte != '/')
            buf_putc(out, '/');
        if (byte == ' ' || byte == '\t' || byte > '~')
            buf_printf(out, "%%%02X", byte);
        else
            buf_putc(out, *at);
    }
}

/* Writes the start of a check spec, such as "tcp://host:80" or "ttl 15s". */
static void write_target(struct buf *out, const struct check_fields *c)
{
    buf_puts(out, check_type_name(c->type));
    if (c->type == CHECK_TTL)
        buf_putc(out, ' ');
    else if (c->type == CHECK_SCRIPT)
        buf_putc(out, ':');
    else
        buf_puts(out, "://");
    if (c->type == CHECK_HTTP || c->type == CHECK_HTTPS)
        write_url(out, c->target);
    else
        buf_puts(out, c->target);
}

static void write_option(struct buf *out, const char *key, const char *value)
{
    buf_printf(out, " %s=", key);
    quote_write(out, value);
}

/* Writes one option for each value of a header. Returns false if the name contains a colon, or if `values` is neither
 * null nor a list of strings. */
static bool write_header(struct buf *out, const char *name, const json_t *values)
{
    if (strchr(name, ':') != NULL)
        return false;
    if (!json_is_array(values))
        return json_is_null(values);
    for (size_t k = 0; k < json_array_size(values) && out->len < CHECK_SPEC_TEXT_MAX; k++) {
        char line[CHECK_SPEC_TEXT_MAX]; /* A truncated line makes the spec too long. */
        const char *value = json_string_value(json_array_get(values, k));
        if (value == NULL)
            return false;
        snprintf(line, sizeof(line), "%s: %s", name, value);
        write_option(out, "header", line);
    }
    return true;
}

/* Writes a `header` option for each value in the object at `p`, which maps names to lists of strings. Sorts the headers
 * by name, because a client's map may change its order between registrations. */
static int write_headers(struct decoder *d, const struct json_pos *p, struct buf *out)
{
    const char **names = arena_alloc(&d->arena, json_object_size(p->value) * sizeof(*names));
    const char *name;
    json_t *values;
    size_t n = 0;
    json_object_foreach (p->value, name, values)
        names[n++] = name;
    qsort(names, n, sizeof(*names), cstr_compare_items);
    bool is_valid = json_is_object(p->value);
    for (size_t i = 0; is_valid && i < n; i++)
        is_valid = write_header(out, names[i], json_object_get(p->value, names[i]));
    if (!is_valid)
        return decoder_error(d, p, "expected {\"NAME\": [\"VALUE\"]}");
    return 0;
}

/* Applies the leading fields of c->options that change the type of the check, such as grpc_use_tls, and warns about
 * those that do not fit its type. Returns their number, which is the index of the first real option. */
static size_t apply_type_fields(struct decoder *d, struct check_fields *c)
{
    size_t n = 0;
    for (; n < c->n_options && c->options[n].field->option == NULL; n++) {
        const struct field_value *v = &c->options[n];
        if (applies_to(v->field, c->type))
            c->type = (enum check_type)v->field->arg;
        else
            field_warn_ignored(d, v);
    }
    return n;
}

static bool has_option(const struct check_fields *c, const char *key)
{
    for (size_t i = 0; i < c->n_options; i++)
        if (strcmp(c->options[i].field->key, key) == 0)
            return true;
    return false;
}

/* Writes the options from index `first` on, and mode=consul. Like Consul, it ignores those that do not apply to the
 * check type, with a warning. */
static int write_options(struct decoder *d, const struct check_fields *c, size_t first, struct buf *out)
{
    int rc = 0;
    for (size_t i = first; rc == 0 && i < c->n_options; i++) {
        const struct field_value *v = &c->options[i];
        if (!applies_to(v->field, c->type))
            field_warn_ignored(d, v);
        else if (v->field->type == FIELD_ANY)
            rc = write_headers(d, &v->pos, out);
        else
            write_option(out, v->field->option, v->text);
    }
    if (c->type == CHECK_SCRIPT && !has_option(c, "timeout"))
        write_option(out, "timeout", "30s");   /* Consul allows scripts more time than other checks. */
    if (c->type != CHECK_TTL || c->has_remove) /* For a TTL check, the mode affects only the removal. */
        write_option(out, "mode", "consul");
    return rc;
}

/* Copies a complete spec to the arena, unless it is too long. */
static int copy_spec(struct decoder *d, const struct json_pos *p, struct buf *spec, const char **out)
{
    if (spec->len >= CHECK_SPEC_TEXT_MAX)
        return json_pos_error(&d->text, p, ERR_LIMIT, "more than %d bytes", CHECK_SPEC_TEXT_MAX - 1);
    *out = decoder_copy(d, buf_cstr(spec));
    return 0;
}

/* Builds the check spec string in the arena. */
static int write_spec(struct decoder *d, const struct json_pos *p, struct check_fields *c, const char **out)
{
    size_t first_option = apply_type_fields(d, c);
    struct buf spec = {0};
    write_target(&spec, c);
    int rc = write_options(d, c, first_option, &spec);
    if (rc == 0)
        rc = copy_spec(d, p, &spec, out);
    buf_fini(&spec);
    return rc;
}

bool definition_skips_check(struct decoder *d, const struct json_pos *p)
{
    /* A Docker check also has "args", which must not run on the host. */
    static const char *const keys[] = {"docker_container_id", "alias_service", "alias_node", "os_service"};
    if (d->is_lenient)
        return false;
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        if (field_member(p, keys[i]) == NULL)
            continue;
        json_pos_warn(
            &d->text, p,
            "\"%s\" is not supported; a service with a port and no other check gets a TCP check of that port instead",
            keys[i]);
        return true;
    }
    return false;
}

int definition_decode_check(struct decoder *d, const struct json_pos *p, struct definition_check *out)
{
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

    int rc = fields_decode(d, p, &definition_check_fields, &c);
    if (rc != 0)
        return rc;
    if (c.target == NULL)
        return decoder_error(d, p, TYPE_KEYS " is missing");

    if (c.is_h2ping && !c.is_h2ping_plain)
        c.type = CHECK_TLS;
    out->id = c.check_id.text != NULL ? c.check_id.text : c.id.text;
    out->notes = c.notes.text;
    out->service_id = c.service_id.text;
    out->name = c.name.text;
    return write_spec(d, p, &c, &out->spec);
}
