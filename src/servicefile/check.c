/* A check of a service file becomes the text of a check spec (registry/check_spec.h), which then is validated like one
 * that came over the network.
 *
 * What can go wrong: no kind of check or two of them, a kind that is not there, a request that is more than a plain
 * GET, a command. Blanks in a URL are refused: they would begin an option of the spec. */
#include "servicefile/reader.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/duration.h"

#define KINDS "\"http\", \"tcp\", \"grpc\" or \"ttl\""

struct check_draft {
    const char *kind, *value;                    /* "tcp://", "10.0.0.5:80"; NULL: none yet */
    uint64_t interval_ms, timeout_ms, remove_ms; /* 0: not given */
    const char *rise, *fall;                     /* NULL: not given */
    bool is_insecure, has_grpc_tls;
};

static int read_kind(struct service_reader *r, const struct place *p, struct check_draft *d, const char *kind)
{
    if (d->kind != NULL)
        return place_refuse(&r->text, p, ERR_BADARG,
                            "one check has one of " KINDS "; make a list of \"checks\" for more");
    int rc = reader_text(r, p, &d->value);
    if (rc == 0 && (d->value[0] == '\0' || strpbrk(d->value, " \t") != NULL))
        rc = place_refuse(&r->text, p, ERR_BADARG, "\"%.64s\": one word without blanks is expected", d->value);
    if (rc == 0 && strlen(d->value) >= CHECK_SPEC_TEXT_MAX)
        rc = place_refuse(&r->text, p, ERR_LIMIT, "more than %d bytes", CHECK_SPEC_TEXT_MAX - 1);
    d->kind = kind;
    return rc;
}

static int read_http(struct service_reader *r, const struct place *p, void *into)
{
    struct check_draft *d = into;
    int rc = read_kind(r, p, d, "");
    if (rc == 0 && strncmp(d->value, "http://", 7) != 0 && strncmp(d->value, "https://", 8) != 0)
        rc = place_refuse(&r->text, p, ERR_BADARG, "\"%.64s\": http://... or https://... is expected", d->value);
    return rc;
}

static int read_tcp(struct service_reader *r, const struct place *p, void *into)
{
    return read_kind(r, p, into, "tcp://");
}

static int read_grpc(struct service_reader *r, const struct place *p, void *into)
{
    return read_kind(r, p, into, "grpc://");
}

static int read_ttl(struct service_reader *r, const struct place *p, void *into)
{
    struct check_draft *d = into;
    uint64_t ms = 0;
    int rc = read_kind(r, p, d, "ttl ");
    if (rc == 0)
        rc = reader_duration(r, p, &ms);
    char *text = arena_zalloc(&r->arena, DURATION_TEXT_MAX);
    if (rc != 0 || text == NULL)
        return rc != 0 ? rc : reader_nomem(r);
    d->value = duration_format(ms, text);
    return 0;
}

static int read_method(struct service_reader *r, const struct place *p, void *into)
{
    const char *method;
    int rc = reader_text(r, p, &method);
    if (rc == 0 && method[0] != '\0' && strcmp(method, "GET") != 0)
        rc = place_refuse(&r->text, p, ERR_BADARG,
                          "\"%.32s\": checks send GET; for another request define a [script NAME]", method);
    return rc;
}

static int read_interval(struct service_reader *r, const struct place *p, void *into)
{
    return reader_duration(r, p, &((struct check_draft *)into)->interval_ms);
}

static int read_timeout(struct service_reader *r, const struct place *p, void *into)
{
    return reader_duration(r, p, &((struct check_draft *)into)->timeout_ms);
}

static int read_remove(struct service_reader *r, const struct place *p, void *into)
{
    return reader_duration(r, p, &((struct check_draft *)into)->remove_ms);
}

/* Consul's 0 is its default: the first result decides. */
static int read_count(struct service_reader *r, const struct place *p, const char **out)
{
    int rc = reader_number(r, p, out);
    if (rc == 0 && strcmp(*out, "0") == 0)
        *out = "1";
    if (rc == 0 && (strlen(*out) > 3 || strspn(*out, "0123456789") != strlen(*out)))
        rc = place_refuse(&r->text, p, ERR_BADARG, "%.32s: a number from 0 to 100 is expected", *out);
    return rc;
}

static int read_rise(struct service_reader *r, const struct place *p, void *into)
{
    return read_count(r, p, &((struct check_draft *)into)->rise);
}

static int read_fall(struct service_reader *r, const struct place *p, void *into)
{
    return read_count(r, p, &((struct check_draft *)into)->fall);
}

static int read_insecure(struct service_reader *r, const struct place *p, void *into)
{
    return reader_bool(r, p, &((struct check_draft *)into)->is_insecure);
}

static int read_grpc_tls(struct service_reader *r, const struct place *p, void *into)
{
    return reader_bool(r, p, &((struct check_draft *)into)->has_grpc_tls);
}

#define NO_COMMAND                                                                                                     \
    "a file cannot bring a command: define [script NAME] in the configuration and write \"check\": \"script:NAME\""
#define NO_KIND    "no such check here: there are " KINDS ", and \"script:NAME\""
#define NO_REQUEST "http checks send a plain GET: for another request define a [script NAME]"

static const struct field check_fields[] = {
    {"http", read_http, NULL},
    {"tcp", read_tcp, NULL},
    {"grpc", read_grpc, NULL},
    {"grpc_use_tls", read_grpc_tls, NULL},
    {"ttl", read_ttl, NULL},
    {"interval", read_interval, NULL},
    {"timeout", read_timeout, NULL},
    {"method", read_method, NULL},
    {"success_before_passing", read_rise, NULL},
    {"failures_before_critical", read_fall, NULL},
    {"deregister_critical_service_after", read_remove, NULL},
    {"tls_skip_verify", read_insecure, NULL},
    {"args", NULL, NO_COMMAND},
    {"script_args", NULL, NO_COMMAND},
    {"script", NULL, NO_COMMAND},
    {"shell", NULL, NO_COMMAND},
    {"docker_container_id", NULL, NO_KIND},
    {"udp", NULL, NO_KIND},
    {"h2ping", NULL, NO_KIND},
    {"os_service", NULL, NO_KIND},
    {"alias_node", NULL, NO_KIND},
    {"alias_service", NULL, NO_KIND},
    {"header", NULL, NO_REQUEST},
    {"body", NULL, NO_REQUEST},
    {"tls_server_name", NULL, "the name in the certificate is that of the URL: write it there"},
    {"tcp_use_tls", NULL, "tcp checks only connect: \"http\": \"https://...\" speaks TLS"},
    {"id", NULL, NULL},
    {"check_id", NULL, NULL},
    {"name", NULL, NULL},
    {"notes", NULL, NULL},
    {"status", NULL, NULL},
    {"type", NULL, NULL},
    {"service_id", NULL, NULL},
    {"service_name", NULL, NULL},
    {"failures_before_warning", NULL, NULL},
    {"output_max_size", NULL, NULL},
    {"disable_redirects", NULL, NULL},
    {"h2ping_use_tls", NULL, NULL},
    {"token", NULL, NULL},
    {"namespace", NULL, NULL},
    {"partition", NULL, NULL},
    {NULL, NULL, NULL},
};
static const struct field_table check_table = {"a check", 2, check_fields};

/* " interval=10s", or nothing. Returns its length. */
static size_t append_duration(char *out, size_t room, const char *key, uint64_t ms)
{
    char text[DURATION_TEXT_MAX];
    return ms == 0 ? 0 : (size_t)snprintf(out, room, " %s=%s", key, duration_format(ms, text));
}

static size_t append_count(char *out, size_t room, const char *key, const char *n)
{
    return n == NULL ? 0 : (size_t)snprintf(out, room, " %s=%s", key, n);
}

static int write_spec(struct service_reader *r, const struct check_draft *d, const char **out)
{
    const size_t room = CHECK_SPEC_TEXT_MAX + 256; /* what is too long is refused as a spec is */
    char *text = arena_zalloc(&r->arena, room);
    if (text == NULL)
        return reader_nomem(r);
    bool is_grpcs = d->has_grpc_tls && strcmp(d->kind, "grpc://") == 0;
    size_t len = (size_t)snprintf(text, room, "%s%s", is_grpcs ? "grpcs://" : d->kind, d->value);
    len += append_duration(text + len, room - len, "interval", d->interval_ms);
    len += append_duration(text + len, room - len, "timeout", d->timeout_ms);
    len += append_count(text + len, room - len, "rise", d->rise);
    len += append_count(text + len, room - len, "fall", d->fall);
    if (d->is_insecure && (is_grpcs || strncmp(d->value, "https://", 8) == 0))
        len += (size_t)snprintf(text + len, room - len, " insecure=yes");
    append_duration(text + len, room - len, "remove", d->remove_ms);
    *out = text;
    return 0;
}

int reader_check(struct service_reader *r, const struct place *p, const char **out)
{
    struct check_draft d = {.kind = NULL};
    if (json_is_string(p->value))
        return reader_text(r, p, out);
    if (!json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG,
                            "an object with " KINDS ", or a text as \"http://:8080/healthz interval=10s\" is expected");
    int rc = fields_read(r, p, &check_table, &d);
    if (rc == 0 && d.kind == NULL)
        rc = place_refuse(&r->text, p, ERR_BADARG, KINDS " is missing");
    return rc == 0 ? write_spec(r, &d, out) : rc;
}
