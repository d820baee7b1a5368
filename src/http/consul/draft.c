/* The rules that apply only to definitions that arrive over HTTP. rollcall-http(7) lists them. */
#include "http/consul/draft.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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
    *out = json_string_length(value) > 0 ? json_string_value(value) : NULL;
    return value == NULL || json_is_string(value)
               ? 0
               : err_set(e, ERR_BADARG, DECODE_FAILED ": %s: expected a string", key);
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

int consul_draft_add_check(struct consul_draft *d, const struct definition_check *c)
{
    if (strncmp(c->spec, "ttl ", strlen("ttl ")) != 0 && strstr(c->spec, " interval=") == NULL)
        return err_set(&d->error, ERR_BADARG, "Invalid check: Interval must be > 0 for HTTP, TCP and GRPC checks");
    return definition_put_check(&d->decoder, &d->definition, c);
}

static int copy_checks(struct consul_draft *d, const char *without)
{
    const struct instance_spec *from = d->old->spec;
    char id[HTTP_ID_MAX];
    int rc = 0;
    for (uint16_t k = 0; rc == 0 && k < from->n_checks; k++) {
        struct definition_check c = {.spec = from->more->checks[k].text,
                                     .name = spec_check_meta(from, META_CHECKNAME, k),
                                     .notes = spec_check_meta(from, META_NOTES, k),
                                     .result = spec_check_meta(from, META_RESULT, k),
                                     .output = spec_check_meta(from, META_OUTPUT, k)};
        rc = decoder_copy(&d->decoder, http_check_id(d->old, k, id), &c.id);
        if (rc == 0 && (without == NULL || strcmp(id, without) != 0))
            rc = definition_put_check(&d->decoder, &d->definition, &c);
    }
    return rc;
}

/* ── from a request ── */

int consul_draft_read(struct consul_draft *d, json_t *json, const char *name_key)
{
    struct definition *def = &d->definition;
    int rc = consul_text(json, name_key, &d->service, &d->error);
    if (rc == 0 && d->service == NULL)
        return err_set(&d->error, ERR_BADARG, "Missing service name");
    rc = rc == 0 ? definition_decode(&d->decoder, &(struct json_pos){.value = json}, def) : rc;
    if (rc == 0 && (def->lease.ms != 0 || def->draining.text != NULL))
        return err_set(&d->error, ERR_BADARG, "Lease and Draining are not supported; use a TTL check or maintenance");
    if (rc == 0 && (def->first[ATTRIBUTE_NODE] != NULL || def->first[ATTRIBUTE_CLIENT] != NULL))
        return err_set(&d->error, ERR_BADARG, "The server sets Node and Client; remove them from the service");
    for (const struct definition_item *i = def->first[ATTRIBUTE_META]; rc == 0 && i != NULL; i = i->next)
        if (i->pos.value != NULL && http_meta_is_reserved(i->key))
            return err_set(&d->error, ERR_BADARG, "Invalid Service Meta: the key '%.64s' is reserved", i->key);
    d->service_id = def->first[ATTRIBUTE_ID] != NULL ? def->first[ATTRIBUTE_ID]->value : d->service;
    def->port.text = def->port.text != NULL ? def->port.text : "0";
    rc = rc == 0 ? service_name_check(d->service, &d->error) : rc;
    return rc == 0 ? definition_name_checks(&d->decoder, def, d->service_id) : rc;
}

/* An instance of another cluster node counts only if it has the same address. It then moves to this node. */
static const struct instance *find_old(const struct consul_draft *d, const struct http_call *call)
{
    char address[ADDRESS_TEXT_MAX];
    const struct instance *i = http_ids_service(call, d->node, d->service_id);
    if (i != NULL && !http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return NULL; /* Both services may use the ID, so that neither can reserve it. */
    if (i == NULL || d->node != NULL || strcmp(spec_address(i->spec, address), d->definition.address.text) == 0)
        return i;
    return http_is_on_agent(call->server, i) ? i : NULL;
}

/* The existing checks come first, so that repeating a registration yields an equal spec and needs no write. */
int consul_draft_merge(struct consul_draft *d, const struct http_call *call, const char *address, bool replaces_checks)
{
    struct definition *def = &d->definition;
    const struct definition_item *requested = def->first[ATTRIBUTE_CHECK];
    bool is_bare = d->node == NULL && def->address.text == NULL && strcmp(def->port.text, "0") == 0;
    int rc = definition_add_meta(&d->decoder, def, META_NO_ADDRESS, "", is_bare ? ATTRIBUTE_FLAG_SET : NULL);
    def->address.text = def->address.text != NULL ? def->address.text : address;
    def->first[ATTRIBUTE_CHECK] = NULL;
    d->old = find_old(d, call);
    /* Another token could have prepared this ID with a failing check. */
    replaces_checks |= d->old != NULL && !access_is_author(&call->access, d->old->spec) &&
                       d->old->service != registry_service(call->server->deps->registry, d->service);
    if (rc == 0 && !replaces_checks && d->old != NULL && registry_file(call->server->deps->registry, d->old) == NULL)
        rc = copy_checks(d, NULL);
    for (; rc == 0 && requested != NULL; requested = requested->next)
        rc = consul_draft_add_check(d, &requested->check);
    return rc;
}

/* ── from a registered instance ── */

/* Returns true for the metadata keys that consul_draft_build writes. */
static bool is_rebuilt(const char *key)
{
    static const char *const prefixes[] = {META_CHECK, META_CHECKNAME, META_NOTES, META_RESULT, META_OUTPUT};
    for (size_t i = 0; i < FIELD_COUNT(prefixes); i++)
        if (strncmp(key, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return strcmp(key, META_ID) == 0 || strcmp(key, META_NODE) == 0;
}

static int copy_item(struct consul_draft *d, enum attribute_id id, size_t k)
{
    struct attribute_item item;
    attribute_get(d->old->spec, id, k, &item);
    if (id == ATTRIBUTE_CHECK || (id == ATTRIBUTE_META && is_rebuilt(item.key)))
        return 0;
    if (id == ATTRIBUTE_META && d->omits_node_meta && strncmp(item.key, META_NODE_META, strlen(META_NODE_META)) == 0)
        return 0;
    int rc = decoder_copy(&d->decoder, item.value, &item.value);
    return rc == 0 ? definition_add(&d->decoder, &d->definition, id, item.key, item.value) : rc;
}

int consul_draft_copy(struct consul_draft *d, const struct instance *i, const char *without)
{
    char address[ADDRESS_TEXT_MAX], port[sizeof("65535")], service_id[HTTP_ID_MAX];
    d->old = i;
    d->is_copy = true;
    d->service = i->service->name;
    d->node = spec_meta(i->spec, META_NODE);
    snprintf(port, sizeof(port), "%u", i->spec->port);
    int rc = decoder_copy(&d->decoder, spec_address(i->spec, address), &d->definition.address.text);
    rc = rc == 0 ? decoder_copy(&d->decoder, port, &d->definition.port.text) : rc;
    rc = rc == 0 ? decoder_copy(&d->decoder, http_service_id(i, service_id), &d->service_id) : rc;
    ATTRIBUTE_FOREACH (id)
        for (uint16_t k = 0; rc == 0 && k < attribute_count(i->spec, id); k++)
            rc = copy_item(d, id, k);
    return rc == 0 ? copy_checks(d, without) : rc;
}

/* ── building the instance spec ── */

/* Returns whether the new address or port would make a check send its secrets somewhere else. */
static bool moves_secrets(const struct check_spec *c, const struct instance_spec *old, const struct spec_input *in)
{
    char text[CHECK_SPEC_TEXT_MAX];
    bool follows_address = c->host[0] == '\0' || (c->is_consul && host_is_loopback(c->host));
    bool has_moved = (follows_address && strcmp(spec_address(old, text), in->address) != 0) ||
                     (c->port == 0 && old->port != strtoul(in->port, NULL, 10));
    return has_moved && strcmp(check_redact(c, text), c->text) != 0;
}

/* A check that the request does not repeat may be another client's. It must neither gain privileges nor be diverted. */
static int restrict_kept_checks(struct consul_draft *d, const struct http_call *call, struct spec_input *in)
{
    const struct instance_spec *old = d->old->spec;
    for (size_t k = 0; k < old->n_checks; k++) {
        const struct check_spec *c = &old->more->checks[k];
        bool is_kept = false;
        for (size_t i = 0; i < in->n_checks; i++)
            is_kept |= in->checks[i] == c->text && c->type != CHECK_TTL; /* copy_checks borrows the text. */
        if (is_kept && author_reach(attribute_text(old, ATTRIBUTE_AUTHOR)) < author_reach(in->author))
            in->author = attribute_text(old, ATTRIBUTE_AUTHOR);
        if (is_kept && !http_is_allowed(call, RIGHT_ADMIN, NULL) && moves_secrets(c, old, in))
            return err_set(
                &d->error, ERR_BADARG,
                "Cannot change the address or port: check %zu has secrets; repeat it, or add ?replace-existing-checks",
                k + 1);
    }
    return 0;
}

/* Selects what publish_spec_new infers. Adding or removing a check can change whether an instance is host-bound. */
static void set_origin(const struct consul_draft *d, const struct http_server *server, const char *client,
                       struct spec_input *in)
{
    in->is_from_agent = true;
    if (d->node != NULL || (d->is_copy && !http_is_on_agent(server, d->old)))
        in->node = in->node != NULL ? in->node : "";
    else if (!d->is_copy)
        in->client = client;
    else if (server->nodes != NULL)
        in->node = in->bound = NULL;
}

int consul_draft_build(struct consul_draft *d, const struct http_call *call, struct instance_spec **out)
{
    const struct http_server *server = call->server;
    struct definition *def = &d->definition;
    struct spec_input in;
    char label[INSTANCE_ID_MAX + 1], author[AUTHOR_SIZE], address[IP_ADDRESS_TEXT_MAX], unique[2 * HTTP_ID_MAX];
    const char *meta_id, *client = http_remote_client(call, address);
    const char *id = http_instance_id(d->service, d->service_id, d->node, label, &meta_id);
    if (d->has_id_conflict) { /* A remote client's instance can move, so the node does not identify it. */
        snprintf(unique, sizeof(unique), "%s:%s%s", d->service_id, server->node,
                 client != NULL ? def->address.text : "");
        id = instance_id_derive(unique, label);
        meta_id = d->service_id;
    }
    bool is_same_service = d->old != NULL && d->old->service == registry_service(server->deps->registry, d->service);
    if (d->is_copy || (is_same_service && id != NULL && meta_id != NULL && !d->has_id_conflict))
        id = d->old->spec->id;
    if (server->nodes != NULL) /* Removing a node must distinguish its Consul registrations from native ones. */
        meta_id = d->service_id;
    meta_id = d->is_copy ? spec_meta(d->old->spec, META_ID) : meta_id;
    /* Without META_ID, the registry cannot derive the default CheckIDs that it needs to distinguish checks. */
    bool needs_ids = meta_id == NULL && def->first[ATTRIBUTE_CHECK] != def->last[ATTRIBUTE_CHECK];
    int rc = definition_add_meta(&d->decoder, def, META_ID, "", meta_id);
    rc = rc == 0 ? definition_add_meta(&d->decoder, def, META_NODE, "", d->node) : rc;
    rc = rc == 0 ? definition_describe_checks(&d->decoder, def, needs_ids ? NULL : d->service_id) : rc;
    rc = rc == 0 ? definition_input(&d->decoder, def, &in) : rc;
    rc = rc == 0 && d->old != NULL ? restrict_kept_checks(d, call, &in) : rc;
    if (rc != 0)
        return rc;
    in.id = id;
    in.author = access_author(&call->access, in.author, author);
    set_origin(d, server, client, &in);
    in.lease_ms = d->is_copy ? d->old->spec->lease_ms : 0;
    return publish_spec_new(server->deps->publisher, d->service, &in, &server->options->limits, out, &d->error);
}
