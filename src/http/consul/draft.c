/* The rules that apply only to definitions that arrive over HTTP. rollcall-http(7) lists them. */
#include "http/consul/draft.h"

#include <stdio.h>
#include <string.h>

#include "base/duration.h"

#define DECODE_FAILED "Request decode failed"

json_t *consul_member(const json_t *object, const char *key)
{
    json_t *o = (json_t *)(uintptr_t)object; /* jansson has no const iterators */
    for (void *at = json_object_iter(o); at != NULL; at = json_object_iter_next(o, at))
        if (field_key_equals(json_object_iter_key(at), key) && !json_is_null(json_object_iter_value(at)))
            return json_object_iter_value(at);
    return NULL;
}

int consul_text(const json_t *object, const char *key, const char **out, struct err *e)
{
    const json_t *value = consul_member(object, key);
    *out = json_string_value(value);
    return value == NULL || *out != NULL ? 0 : err_set(e, ERR_BADARG, DECODE_FAILED ": %s: expected a string", key);
}

enum check_status consul_read_status(const char *text)
{
    return strcmp(text, "passing") == 0    ? CHECK_PASSING
           : strcmp(text, "warning") == 0  ? CHECK_WARNING
           : strcmp(text, "critical") == 0 ? CHECK_CRITICAL
                                           : CHECK_NONE;
}

void consul_draft_init(struct consul_draft *d)
{
    *d = (struct consul_draft){.decoder = {.text = {.label = DECODE_FAILED, .err = &d->error}, .is_lenient = true}};
}

void consul_draft_fini(struct consul_draft *d)
{
    arena_fini(&d->decoder.arena);
}

/* ── checks ── */

static bool is_duplicate(const struct consul_draft *d, size_t index, const char *spec)
{
    for (size_t i = 0; i < d->n_checks; i++)
        if (i != index && strcmp(d->checks[i].spec, spec) == 0)
            return true;
    return false;
}

/* Consul identifies a check by its ID, but the registry by its spec. To keep equal checks apart, this adds
 * milliseconds to the interval or TTL, which starts at `period` in the spec. */
static int make_unique(struct consul_draft *d, size_t index, const char *period)
{
    char text[DURATION_TEXT_MAX], unique[CHECK_SPEC_TEXT_MAX + DURATION_TEXT_MAX];
    const char *spec = d->checks[index].spec;
    int len = (int)strcspn(period, " ");
    uint64_t ms;
    snprintf(text, sizeof(text), "%.*s", len, period);
    if (!is_duplicate(d, index, spec) || duration_parse(text, &ms) != 0)
        return 0; /* spec_new reports an invalid duration */
    do
        snprintf(unique, sizeof(unique), "%.*s%s%s", (int)(period - spec), spec, duration_format(++ms, text),
                 period + len);
    while (is_duplicate(d, index, unique));
    return decoder_copy(&d->decoder, unique, &d->checks[index].spec);
}

static int too_many_checks(struct consul_draft *d)
{
    return err_set(&d->error, ERR_LIMIT, "more than %d checks", DRAFT_CHECKS_MAX);
}

static int add_check(struct consul_draft *d, const struct definition_check *c)
{
    bool is_ttl = strncmp(c->spec, "ttl ", strlen("ttl ")) == 0;
    const char *prefix = is_ttl ? "ttl " : " interval=", *period = strstr(c->spec, prefix);
    if (period == NULL)
        return err_set(&d->error, ERR_BADARG, "Invalid check: Interval must be > 0 for HTTP, TCP and GRPC checks");
    if (is_ttl && c->status != NULL && (d->initial = consul_read_status(c->status)) == CHECK_NONE)
        return err_set(&d->error, ERR_BADARG, "Status for checks must 'passing', 'warning', 'critical'");
    size_t i = 0;
    while (i < d->n_checks && (c->id == NULL || d->checks[i].id == NULL || strcmp(d->checks[i].id, c->id) != 0))
        i++;
    if (i == DRAFT_CHECKS_MAX)
        return too_many_checks(d);
    d->n_checks += i == d->n_checks;
    d->checks[i] = (struct draft_check){.spec = c->spec, .id = c->id, .name = c->name};
    return make_unique(d, i, period + strlen(prefix));
}

int consul_draft_add_check(struct consul_draft *d, json_t *json)
{
    struct definition_check check;
    int rc = definition_decode_check(&d->decoder, &(struct json_pos){.value = json}, &check);
    return rc == 0 ? add_check(d, &check) : rc;
}

/* ── from a request ── */

int consul_draft_read(struct consul_draft *d, json_t *json, const char *name_key)
{
    struct definition *def = &d->definition;
    int rc = consul_text(json, name_key, &d->service, &d->error);
    if (rc == 0 && (d->service == NULL || d->service[0] == '\0'))
        return err_set(&d->error, ERR_BADARG, "Missing service name");
    rc = rc == 0 ? definition_decode(&d->decoder, &(struct json_pos){.value = json}, def) : rc;
    if (rc == 0 && (def->lease.ms != 0 || def->draining.text != NULL))
        return err_set(&d->error, ERR_BADARG, "Lease and Draining are not supported; use a TTL check or maintenance");
    for (const struct definition_item *i = def->first[ATTRIBUTE_META]; rc == 0 && i != NULL; i = i->next)
        if (http_meta_is_reserved(i->key))
            return err_set(&d->error, ERR_BADARG, "Invalid Service Meta: the key '%.64s' is reserved", i->key);
    for (const struct definition_item *i = def->first[ATTRIBUTE_CHECK]; rc == 0 && i != NULL; i = i->next)
        rc = add_check(d, &i->check);
    def->first[ATTRIBUTE_CHECK] = NULL;
    d->service_id = def->first[ATTRIBUTE_ID] != NULL ? def->first[ATTRIBUTE_ID]->value : NULL;
    return rc;
}

/* ── from a registered instance ── */

static int copy_check(struct consul_draft *d, const struct instance *i, uint16_t k)
{
    char key[META_KEY_MAX], id[HTTP_ID_MAX];
    if (d->n_checks == DRAFT_CHECKS_MAX)
        return too_many_checks(d);
    struct draft_check *c = &d->checks[d->n_checks++];
    snprintf(key, sizeof(key), META_CHECKNAME "%u", k + 1U);
    *c = (struct draft_check){i->desc->more->checks[k].text, .name = spec_meta(i->desc, key), .is_registered = true};
    return decoder_copy(&d->decoder, http_check_id(i, k, id), &c->id);
}

static int copy_item(struct consul_draft *d, enum attribute_id id, size_t k)
{
    struct attribute_item item;
    attribute_get(d->registered, id, k, &item);
    if (id == ATTRIBUTE_META && http_meta_is_reserved(item.key))
        return 0;
    int rc = decoder_copy(&d->decoder, item.value, &item.value);
    return rc == 0 ? definition_add(&d->decoder, &d->definition, id, item.key, item.value) : rc;
}

int consul_draft_copy(struct consul_draft *d, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX], port[sizeof("65535")];
    d->registered = i->desc;
    d->service = i->service->name;
    d->service_id = spec_meta(i->desc, META_ID);
    d->node = spec_meta(i->desc, META_NODE);
    snprintf(port, sizeof(port), "%u", i->desc->port);
    int rc = decoder_copy(&d->decoder, spec_address(i->desc, address), &d->definition.address.text);
    rc = rc == 0 ? decoder_copy(&d->decoder, port, &d->definition.port.text) : rc;
    ATTRIBUTE_FOREACH (id)
        for (uint16_t k = 0; rc == 0 && k < attribute_count(i->desc, id); k++)
            rc = id == ATTRIBUTE_CHECK ? copy_check(d, i, k) : copy_item(d, id, k);
    return rc;
}

/* ── building the instance spec ── */

static bool has_default_id(const struct consul_draft *d, size_t check)
{
    char default_id[2 * HTTP_ID_MAX], number[24] = "";
    const char *service_id = d->service_id != NULL && d->service_id[0] != '\0' ? d->service_id : d->service;
    if (d->n_checks > 1)
        snprintf(number, sizeof(number), ":%zu", check + 1);
    snprintf(default_id, sizeof(default_id), "service:%s%s", service_id, number);
    return d->checks[check].id == NULL || strcmp(default_id, d->checks[check].id) == 0;
}

/* Does nothing if `value` is NULL. */
static int add_meta(struct consul_draft *d, const char *key, const char *value)
{
    if (value == NULL)
        return 0;
    int rc = decoder_copy(&d->decoder, key, &key);
    return rc == 0 ? definition_add(&d->decoder, &d->definition, ATTRIBUTE_META, key, value) : rc;
}

static int build_check(struct consul_draft *d, size_t i)
{
    char key[META_KEY_MAX];
    snprintf(key, sizeof(key), META_CHECK "%zu", i + 1);
    int rc = has_default_id(d, i) ? 0 : add_meta(d, key, d->checks[i].id);
    snprintf(key, sizeof(key), META_CHECKNAME "%zu", i + 1);
    rc = rc == 0 ? add_meta(d, key, d->checks[i].name) : rc;
    return rc == 0 ? definition_add(&d->decoder, &d->definition, ATTRIBUTE_CHECK, NULL, d->checks[i].spec) : rc;
}

int consul_draft_build(struct consul_draft *d, const struct http_server *server, const char *address,
                       struct instance_spec **out)
{
    struct spec_input in;
    char label[INSTANCE_ID_MAX + 1];
    const char *meta_id = d->service_id, *id = d->registered != NULL ? d->registered->id : NULL;
    if (id == NULL || d->id_suffix != NULL)
        id =
            http_instance_id(d->service, d->service_id, d->id_suffix != NULL ? d->id_suffix : d->node, label, &meta_id);
    int rc = add_meta(d, META_ID, meta_id);
    rc = rc == 0 ? add_meta(d, META_NODE, d->node) : rc;
    for (size_t i = 0; rc == 0 && i < d->n_checks; i++)
        rc = build_check(d, i);
    rc = rc == 0 ? definition_input(&d->decoder, &d->definition, &in) : rc;
    if (rc != 0)
        return rc;
    in.id = id;
    in.address = in.address != NULL ? in.address : address;
    in.port = in.port != NULL ? in.port : "0";
    in.lease_ms = d->registered != NULL ? d->registered->lease_ms : 0;
    return publish_spec_new(server->deps->publisher, d->service, &in, &server->options->limits, out, &d->error);
}
