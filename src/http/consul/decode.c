/* From Consul's definition of a service to a description: texts stay where the JSON has them, description_new
 * validates.
 *
 * What can go wrong: a value of another type than Consul's, a check that this server does not make, and all that
 * description_new refuses. Keys without a meaning here are ignored, as Consul ignores those that it does not know. */
#include "http/consul/decode.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"

#define CHECKS_MAX 64 /* of one request; no configuration allows an instance more */

/* ── members ── */

static bool is_key(const char *key, const char *folded)
{
    for (; *key != '\0'; key++) {
        char c = *key >= 'A' && *key <= 'Z' ? (char)(*key - 'A' + 'a') : *key;
        if (c != '_' && c != *folded++)
            return false;
    }
    return *folded == '\0';
}

json_t *consul_member(const json_t *object, const char *folded)
{
    json_t *o = (json_t *)(uintptr_t)object; /* only read; the library takes no constants */
    for (void *at = json_object_iter(o); at != NULL; at = json_object_iter_next(o, at))
        if (is_key(json_object_iter_key(at), folded) && !json_is_null(json_object_iter_value(at)))
            return json_object_iter_value(at);
    return NULL;
}

static int wrong_type(const char *key, const char *want, struct err *e)
{
    return err_set(e, ERR_BADARG, "Request decode failed: %s: %s is expected", key, want);
}

int consul_text(const json_t *object, const char *folded, const char **out, struct err *e)
{
    const json_t *value = consul_member(object, folded);
    *out = json_string_value(value);
    return value == NULL || json_is_string(value) ? 0 : wrong_type(folded, "a text", e);
}

/* A number as text; left alone if there is none. */
static int read_number(const json_t *object, const char *folded, char out[8], const char **text, struct err *e)
{
    const json_t *value = consul_member(object, folded);
    if (value == NULL)
        return 0;
    if (!json_is_integer(value) || json_integer_value(value) < 0 || json_integer_value(value) > 999999)
        return wrong_type(folded, "a number", e);
    snprintf(out, 8, "%d", (int)json_integer_value(value));
    *text = out;
    return 0;
}

/* "30s" or "1m30s"; a number is Go's nanoseconds. 0 if there is none. */
static int read_duration(const json_t *object, const char *folded, uint64_t *ms, struct err *e)
{
    const json_t *value = consul_member(object, folded);
    *ms = 0;
    if (json_is_integer(value)) {
        *ms = json_integer_value(value) > 0 ? (uint64_t)json_integer_value(value) / 1000000 : 0;
        return 0;
    }
    if (value != NULL && !json_is_string(value))
        return wrong_type(folded, "a duration", e);
    if (value == NULL || json_string_length(value) == 0 || duration_parse_sum(json_string_value(value), ms) == 0)
        return 0;
    return err_set(e, ERR_BADARG, "Request decode failed: time: invalid duration \"%.64s\"", json_string_value(value));
}

/* ── checks ── */

static bool is_set(const json_t *json, const char *folded)
{
    const json_t *value = consul_member(json, folded);
    return json_is_string(value) ? json_string_length(value) > 0
                                 : json_array_size(value) + json_object_size(value) > 0 || json_is_true(value);
}

static int refuse_kind(const json_t *json, struct err *e)
{
    static const char *const scripts[] = {"args", "scriptargs", "script", "shell"};
    static const char *const others[] = {"dockercontainerid", "aliasnode", "aliasservice", "h2ping", "udp",
                                         "osservice"};
    const char *method = json_string_value(consul_member(json, "method"));
    for (size_t i = 0; i < sizeof(scripts) / sizeof(scripts[0]); i++) {
        if (is_set(json, scripts[i]))
            return err_set(e, ERR_BADARG,
                           "Scripts are disabled on this agent: nobody can send a command over the network. Define a "
                           "[script NAME] in its configuration");
    }
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++)
        if (is_set(json, others[i]))
            return err_set(e, ERR_BADARG, "Invalid check: there are HTTP, TCP, GRPC and TTL checks, not %s", others[i]);
    if ((method != NULL && method[0] != '\0' && strcmp(method, "GET") != 0) || is_set(json, "header") ||
        is_set(json, "body"))
        return err_set(e, ERR_BADARG, "Invalid check: HTTP checks send a plain GET, without Method, Header and Body");
    return 0;
}

static size_t append_duration(char *out, size_t room, const char *key, uint64_t ms)
{
    char text[DURATION_TEXT_MAX];
    return ms == 0 ? 0 : (size_t)snprintf(out, room, " %s=%s", key, duration_format(ms, text));
}

static size_t append_count(char *out, size_t room, const char *key, const json_t *n)
{
    if (!json_is_integer(n))
        return 0;
    int count = (int)json_integer_value(n); /* Consul's 0 is its default: the first result decides */
    return (size_t)snprintf(out, room, " %s=%d", key, count > 0 ? count : 1);
}

/* The kind and what it looks at: "http://10.0.0.5/", "tcp://10.0.0.5:80", "ttl 30s". */
static int write_kind(const json_t *json, uint64_t more_ms, char *out, size_t room, struct err *e)
{
    const char *http, *tcp, *grpc;
    uint64_t ttl_ms, interval_ms;
    char ttl[DURATION_TEXT_MAX];
    int rc = consul_text(json, "http", &http, e);
    rc = rc == 0 ? consul_text(json, "tcp", &tcp, e) : rc;
    rc = rc == 0 ? consul_text(json, "grpc", &grpc, e) : rc;
    rc = rc == 0 ? read_duration(json, "ttl", &ttl_ms, e) : rc;
    rc = rc == 0 ? read_duration(json, "interval", &interval_ms, e) : rc;
    if (rc != 0)
        return rc;
    const char *what = http != NULL && *http != '\0' ? http : tcp != NULL && *tcp != '\0' ? tcp : grpc;
    if (what == NULL || *what == '\0') {
        if (ttl_ms == 0)
            return err_set(e, ERR_BADARG, "Invalid check: TTL must be > 0 for TTL checks");
        snprintf(out, room, "ttl %s", duration_format(ttl_ms + more_ms, ttl));
        return 0;
    }
    if (interval_ms == 0)
        return err_set(e, ERR_BADARG, "Invalid check: Interval must be > 0 for %s checks",
                       what == http  ? "HTTP"
                       : what == tcp ? "TCP"
                                     : "GRPC");
    if (strpbrk(what, " \t") != NULL)
        return err_set(e, ERR_BADARG, "Invalid check: \"%.64s\" has a blank", what);
    snprintf(out, room, "%s%s",
             what == http  ? ""
             : what == tcp ? "tcp://"
                           : (json_is_true(consul_member(json, "grpcusetls")) ? "grpcs://" : "grpc://"),
             what);
    return 0;
}

/* `more_ms`: added to its interval. */
static int write_spec(const json_t *json, uint64_t more_ms, char *out, size_t room, struct err *e)
{
    uint64_t interval_ms = 0, timeout_ms = 0, remove_ms = 0;
    int rc = refuse_kind(json, e);
    rc = rc == 0 ? write_kind(json, more_ms, out, room, e) : rc;
    rc = rc == 0 ? read_duration(json, "interval", &interval_ms, e) : rc;
    rc = rc == 0 ? read_duration(json, "timeout", &timeout_ms, e) : rc;
    rc = rc == 0 ? read_duration(json, "deregistercriticalserviceafter", &remove_ms, e) : rc;
    if (rc != 0)
        return rc;
    size_t len = strlen(out);
    if (len >= CHECK_SPEC_TEXT_MAX)
        return err_set(e, ERR_LIMIT, "Invalid check: more than %d bytes", CHECK_SPEC_TEXT_MAX - 1);
    if (strncmp(out, "ttl ", 4) != 0) {
        len += append_duration(out + len, room - len, "interval", interval_ms + more_ms);
        len += append_duration(out + len, room - len, "timeout", timeout_ms < interval_ms ? timeout_ms : interval_ms);
        len += append_count(out + len, room - len, "rise", consul_member(json, "successbeforepassing"));
        len += append_count(out + len, room - len, "fall", consul_member(json, "failuresbeforecritical"));
    }
    if (strncmp(out, "https://", 8) == 0 && json_is_true(consul_member(json, "tlsskipverify")))
        len += (size_t)snprintf(out + len, room - len, " insecure=yes");
    append_duration(out + len, room - len, "remove", remove_ms);
    return 0;
}

enum check_status consul_read_status(const char *text)
{
    return strcmp(text, "passing") == 0    ? CHECK_PASSING
           : strcmp(text, "warning") == 0  ? CHECK_WARNING
           : strcmp(text, "critical") == 0 ? CHECK_CRITICAL
                                           : CHECK_NONE;
}

static int read_check(struct consul_draft *d, const json_t *json, struct draft_check *c, struct err *e)
{
    const char *status = NULL, *id = NULL;
    if (!json_is_object(json))
        return wrong_type("check", "an object", e);
    int rc = write_spec(json, 0, c->spec, sizeof(c->spec), e);
    rc = rc == 0 ? consul_text(json, "checkid", &c->id, e) : rc;
    rc = rc == 0 ? consul_text(json, "id", &id, e) : rc;
    rc = rc == 0 ? consul_text(json, "name", &c->name, e) : rc;
    rc = rc == 0 ? consul_text(json, "status", &status, e) : rc;
    if (rc != 0)
        return rc;
    c->id = c->id != NULL && *c->id != '\0' ? c->id : id != NULL && *id != '\0' ? id : NULL;
    if (status != NULL && *status != '\0' && strncmp(c->spec, "ttl ", 4) == 0) {
        d->initial = consul_read_status(status);
        if (d->initial == CHECK_NONE)
            return err_set(e, ERR_BADARG, "Status for checks must 'passing', 'warning', 'critical'");
    }
    return 0;
}

static const char *check_id(const struct draft_check *c)
{
    return c->kept_id[0] != '\0' ? c->kept_id : c->id != NULL ? c->id : "";
}

/* Room for one more. */
static struct draft_check *grow_checks(struct consul_draft *d)
{
    struct draft_check *more = realloc(d->checks, (d->n_checks + 1) * sizeof(*more));
    if (more == NULL)
        return NULL;
    d->checks = more;
    memset(&more[d->n_checks], 0, sizeof(*more));
    return &more[d->n_checks];
}

/* Is there a check that says the same, beside the one at `place`? */
static bool has_twin(const struct consul_draft *d, size_t place, const char *spec)
{
    for (size_t i = 0; i < d->n_checks; i++)
        if (i != place && strcmp(d->checks[i].spec, spec) == 0)
            return true;
    return false;
}

/* A check is its text here, so one that says the same as another is a millisecond slower. */
int consul_draft_add_check(struct consul_draft *d, const json_t *json, struct err *e)
{
    size_t place = 0;
    if (d->n_checks > CHECKS_MAX) /* before the search for twins, whose time grows with their cube */
        return err_set(e, ERR_LIMIT, "more than %d checks", CHECKS_MAX);
    struct draft_check *c = grow_checks(d);
    if (c == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_meaning(ERR_NOMEM));
    int rc = read_check(d, json, c, e);
    while (place < d->n_checks && (c->id == NULL || strcmp(check_id(&d->checks[place]), c->id) != 0))
        place++;
    for (uint64_t more_ms = 1; rc == 0 && has_twin(d, place, c->spec); more_ms++)
        rc = write_spec(json, more_ms, c->spec, sizeof(c->spec), e);
    if (rc != 0)
        return rc;
    if (place == d->n_checks)
        d->n_checks++;
    else
        d->checks[place] = *c;
    return 0;
}

/* `Check` and `Checks` may both be there. */
static int read_checks(struct consul_draft *d, const json_t *json, struct err *e)
{
    const json_t *one = consul_member(json, "check"), *list = consul_member(json, "checks");
    int rc = 0;
    if (list != NULL && !json_is_array(list))
        return wrong_type("checks", "a list", e);
    if (json_object_size(one) > 0)
        rc = consul_draft_add_check(d, one, e);
    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++)
        rc = consul_draft_add_check(d, json_array_get(list, i), e);
    return rc;
}

/* ── the rest of a service ── */

static int nomem(struct err *e)
{
    return err_set(e, ERR_NOMEM, "%s", err_meaning(ERR_NOMEM));
}

static int read_tags(struct consul_draft *d, const json_t *json, struct err *e)
{
    const json_t *tags = consul_member(json, "tags");
    if (tags != NULL && !json_is_array(tags))
        return wrong_type("tags", "a list", e);
    d->tags = calloc(json_array_size(tags) + 1, sizeof(*d->tags));
    if (d->tags == NULL)
        return nomem(e);
    d->in.tags = d->tags;
    for (size_t i = 0; i < json_array_size(tags); i++) {
        d->tags[i] = json_string_value(json_array_get(tags, i));
        if (d->tags[i] == NULL)
            return wrong_type("tags", "a list of texts", e);
        d->in.n_tags++;
    }
    return 0;
}

static int read_meta(struct consul_draft *d, const json_t *json, struct err *e)
{
    json_t *meta = consul_member(json, "meta");
    if (meta != NULL && !json_is_object(meta))
        return wrong_type("meta", "an object", e);
    d->meta = calloc(json_object_size(meta) + 1, sizeof(*d->meta));
    if (d->meta == NULL)
        return nomem(e);
    for (void *at = json_object_iter(meta); at != NULL; at = json_object_iter_next(meta, at)) {
        struct meta pair = {.key = json_object_iter_key(at), .value = json_string_value(json_object_iter_value(at))};
        if (pair.value == NULL)
            return wrong_type("meta", "an object of texts", e);
        if (http_meta_is_ours(pair.key))
            return err_set(e, ERR_BADARG, "Invalid Service Meta: the key '%.64s' is reserved", pair.key);
        d->meta[d->n_meta++] = pair;
    }
    return 0;
}

/* Consul's regions have zones inside; there is one level here. */
static int read_locality(struct consul_draft *d, const json_t *json, struct err *e)
{
    const json_t *locality = consul_member(json, "locality");
    if (locality != NULL && !json_is_object(locality))
        return wrong_type("locality", "an object", e);
    int rc = consul_text(locality, "region", &d->in.region, e);
    if (rc == 0 && d->in.region != NULL && d->in.region[0] == '\0')
        d->in.region = NULL;
    return rc;
}

int consul_draft_read(struct consul_draft *d, const json_t *json, const char *name_key, struct err *e)
{
    memset(d, 0, sizeof(*d));
    const json_t *weights = consul_member(json, "weights");
    int rc = consul_text(json, name_key, &d->service, e);
    if (rc == 0 && (d->service == NULL || d->service[0] == '\0'))
        rc = err_set(e, ERR_BADARG, "Missing service name");
    rc = rc == 0 ? consul_text(json, "id", &d->service_id, e) : rc;
    rc = rc == 0 ? consul_text(json, "address", &d->in.address, e) : rc;
    rc = rc == 0 ? read_number(json, "port", d->port, &d->in.port, e) : rc;
    rc = rc == 0 && weights != NULL ? read_number(weights, "passing", d->weight, &d->in.weight, e) : rc;
    rc = rc == 0 ? read_tags(d, json, e) : rc;
    rc = rc == 0 ? read_meta(d, json, e) : rc;
    rc = rc == 0 ? read_locality(d, json, e) : rc;
    return rc == 0 ? read_checks(d, json, e) : rc;
}

/* ── one that is registered ── */

/* What the store would be told of it. */
static int take_more(struct consul_draft *d, const struct description *desc)
{
    description_text_write(desc, &d->text);
    buf_putc(&d->text, '\0');
    d->meta = calloc(desc->n_meta + 1U, sizeof(*d->meta));
    if (d->text.failed || d->meta == NULL)
        return ERR_NOMEM;
    for (uint16_t i = 0; i < desc->n_meta; i++)
        if (!http_meta_is_ours(desc->more->meta[i].key))
            d->meta[d->n_meta++] = desc->more->meta[i];
    return description_text_read(&d->parts, (char *)d->text.data, &d->in, NULL);
}

int consul_draft_take(struct consul_draft *d, const struct instance *i)
{
    const struct description *desc = i->desc;
    char key[32];
    memset(d, 0, sizeof(*d));
    d->service = i->service->name;
    d->service_id = http_meta(desc, META_ID);
    d->node = http_meta(desc, META_NODE);
    d->in.address = description_address(desc, d->address);
    snprintf(d->port, sizeof(d->port), "%u", desc->port);
    snprintf(d->weight, sizeof(d->weight), "%u", desc->weight);
    snprintf(d->priority, sizeof(d->priority), "%u", desc->priority);
    d->in.port = d->port;
    d->in.weight = d->weight;
    d->in.priority = d->priority;
    d->in.lease_ms = desc->lease_ms;
    d->in.id = desc->id;
    int rc = take_more(d, desc);
    for (uint16_t k = 0; rc == 0 && k < desc->n_checks; k++) {
        struct draft_check *c = grow_checks(d);
        if (c == NULL)
            return ERR_NOMEM;
        snprintf(c->spec, sizeof(c->spec), "%s", desc->more->checks[k].text);
        snprintf(key, sizeof(key), META_CHECKNAME "%u", k + 1U);
        c->name = http_meta(desc, key);
        http_check_id(i, k, c->kept_id); /* as it is called now, whatever number it will have */
        d->n_checks++;
    }
    return rc;
}

/* ── the description ── */

/* Would the check be called so anyway? */
static bool is_default_id(const struct consul_draft *d, size_t check, const char *id)
{
    char plain[2 * HTTP_ID_MAX], number[24] = "";
    const char *service_id = d->service_id != NULL && d->service_id[0] != '\0' ? d->service_id : d->service;
    if (d->n_checks > 1)
        snprintf(number, sizeof(number), ":%zu", check + 1);
    snprintf(plain, sizeof(plain), "service:%s%s", service_id, number);
    return strcmp(plain, id) == 0;
}

/* The metadata with what has to be kept of Consul's ids. `keys` is scratch that outlives description_new. */
static int add_ids(struct consul_draft *d, const char *keep, char (*keys)[40])
{
    struct meta *meta = realloc(d->meta, (d->n_meta + 2 * d->n_checks + 2) * sizeof(*meta));
    size_t n = d->n_meta;
    if (meta == NULL)
        return ERR_NOMEM;
    d->meta = meta;
    if (keep != NULL)
        meta[n++] = (struct meta){.key = META_ID, .value = keep};
    if (d->node != NULL)
        meta[n++] = (struct meta){.key = META_NODE, .value = d->node};
    for (size_t i = 0; i < d->n_checks; i++) {
        const struct draft_check *c = &d->checks[i];
        snprintf(keys[2 * i], sizeof(keys[0]), META_CHECK "%zu", i + 1);
        snprintf(keys[2 * i + 1], sizeof(keys[0]), META_CHECKNAME "%zu", i + 1);
        if (check_id(c)[0] != '\0' && !is_default_id(d, i, check_id(c)))
            meta[n++] = (struct meta){.key = keys[2 * i], .value = check_id(c)};
        if (c->name != NULL && c->name[0] != '\0')
            meta[n++] = (struct meta){.key = keys[2 * i + 1], .value = c->name};
    }
    d->in.meta = meta;
    d->in.n_meta = n;
    return 0;
}

int consul_draft_build(struct consul_draft *d, const struct http_server *server, const char *address,
                       struct description **out, struct err *e)
{
    const char *keep = d->service_id;
    char(*keys)[40] = calloc(2 * d->n_checks + 1, sizeof(*keys));
    d->specs = calloc(d->n_checks + 1, sizeof(*d->specs));
    if (d->in.id == NULL || d->apart != NULL)
        d->in.id = http_instance_id(d->service, d->service_id, d->apart != NULL ? d->apart : d->node, d->id, &keep);
    if (d->in.address == NULL || d->in.address[0] == '\0')
        d->in.address = address;
    int rc = keys == NULL || d->specs == NULL || add_ids(d, keep, keys) != 0 ? nomem(e) : 0;
    for (size_t i = 0; rc == 0 && i < d->n_checks; i++)
        d->specs[i] = d->checks[i].spec;
    if (d->in.port == NULL)
        d->in.port = "0";
    d->in.checks = d->specs;
    d->in.n_checks = d->n_checks;
    if (rc == 0)
        rc = publish_describe(server->parts->publisher, d->service, &d->in, &server->options->limits, out, e);
    free(keys);
    return rc;
}

void consul_draft_fini(struct consul_draft *d)
{
    free(d->tags);
    free(d->specs);
    free(d->meta);
    free(d->checks);
    description_text_fini(&d->parts);
    buf_fini(&d->text);
}
