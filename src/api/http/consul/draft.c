/* Builds a registration from a request to the Consul-compatible API, with the rules that apply only over HTTP.
 * rollcall-http(7) lists them. */
#include "api/http/consul/draft.h"

#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/number.h"
#include "control/core/registration.h"

#define DECODE_FAILED "Request decode failed"

json_t *consul_member(const json_t *object, const char *key)
{
    json_t *o = (json_t *)(uintptr_t)object; /* jansson has no const iterators */
    for (void *at = json_object_iter(o); at != NULL; at = json_object_iter_next(o, at)) {
        json_t *value = json_object_iter_value(at);
        if (field_key_equals(json_object_iter_key(at), key) && !json_is_null(value))
            return value;
    }
    return NULL;
}

int consul_text(const json_t *object, const char *key, const char **out, struct err *e)
{
    const json_t *value = consul_member(object, key);
    *out = NULL;
    if (value != NULL && !json_is_string(value))
        return err_set(e, ERR_BADARG, DECODE_FAILED ": %s: expected a string", key);
    if (json_string_length(value) > 0)
        *out = json_string_value(value);
    return 0;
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
    if (!ascii_has_prefix(c->spec, "ttl ") && strstr(c->spec, " interval=") == NULL)
        return err_set(&d->error, ERR_BADARG, "Invalid check: Interval must be > 0 for HTTP, TCP and GRPC checks");
    return definition_put_check(&d->decoder, &d->definition, c);
}

/* Adds the checks of d->old to the draft, except the one with the CheckID `without`, which may be NULL. */
static int copy_checks(struct consul_draft *d, const char *without)
{
    const struct instance_spec *from = d->old->spec;
    for (uint16_t k = 0; k < from->n_checks; k++) {
        struct definition_check c = {.spec = from->more->checks[k].text,
                                     .name = spec_check_meta(from, META_CHECKNAME, k),
                                     .notes = spec_check_meta(from, META_NOTES, k),
                                     .result = spec_check_meta(from, META_RESULT, k),
                                     .output = spec_check_meta(from, META_OUTPUT, k)};
        char id[HTTP_ID_MAX];
        c.id = decoder_copy(&d->decoder, http_check_id(d->old, k, id));
        if (without != NULL && strcmp(id, without) == 0)
            continue;
        int rc = definition_put_check(&d->decoder, &d->definition, &c);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* ── from a request ── */

/* Rejects the members that only a service file may have, and reserved metadata keys. */
static int reject_file_members(struct consul_draft *d)
{
    const struct definition *def = &d->definition;
    if (def->lease.ms != 0 || def->draining.text != NULL)
        return err_set(&d->error, ERR_BADARG, "Lease and Draining are not supported; use a TTL check or maintenance");
    if (def->is_static.text != NULL)
        return err_set(&d->error, ERR_BADARG, "Static is only for backups; remove it from the service");
    if (def->first[ATTRIBUTE_NODE] != NULL || def->first[ATTRIBUTE_CLIENT] != NULL)
        return err_set(&d->error, ERR_BADARG, "The server sets Node and Client; remove them from the service");
    if (def->first[ATTRIBUTE_HOST_NAME] != NULL || def->first[ATTRIBUTE_HOST_ADDRESS] != NULL)
        return err_set(&d->error, ERR_BADARG, "HostName and HostAddress are not supported; use /v1/catalog/register");
    for (const struct definition_item *item = def->first[ATTRIBUTE_META]; item != NULL; item = item->next) {
        bool is_from_client = item->pos.value != NULL; /* The decoder adds reserved keys of its own. */
        if (is_from_client && http_meta_is_reserved(item->key))
            return err_set(&d->error, ERR_BADARG, "Invalid Service Meta: the key '%.64s' is reserved", item->key);
    }
    return 0;
}

int consul_draft_read(struct consul_draft *d, json_t *json, const char *name_key)
{
    struct definition *def = &d->definition;
    int rc = consul_text(json, name_key, &d->service, &d->error);
    if (rc != 0)
        return rc;
    if (d->service == NULL)
        return err_set(&d->error, ERR_BADARG, "Missing service name");
    rc = definition_decode(&d->decoder, &(struct json_pos){.value = json}, def);
    if (rc != 0)
        return rc;
    rc = reject_file_members(d);
    if (rc != 0)
        return rc;
    rc = service_name_check(d->service, &d->error);
    if (rc != 0)
        return rc;

    d->service_id = d->service;
    if (def->first[ATTRIBUTE_ID] != NULL)
        d->service_id = def->first[ATTRIBUTE_ID]->value;
    if (def->port.text == NULL)
        def->port.text = "0";
    return definition_name_checks(&d->decoder, def, d->service_id);
}

/* Returns true if the registration may take over the checks of `old`, the instance that it replaces. It may not if a
 * service file or Consul defines `old`, or if `old` is another client's instance of a different service. */
static bool may_inherit_checks(const struct consul_draft *d, const struct http_call *call, const struct instance *old)
{
    const struct registry *registry = call->server->deps->registry;
    if (registry_file(registry, old) != NULL || spec_is_from_consul(old->spec))
        return false;
    /* Another token could have prepared this ID in its own service with a failing check. */
    return access_is_author(&call->access, old->spec) || old->service == registry_service(registry, d->service);
}

/* The existing checks come first, so that repeating a registration yields an equal spec and needs no write. A
 * registration without an address and port on this agent is marked with META_NO_ADDRESS. */
int consul_draft_merge(struct consul_draft *d, const struct http_call *call, const char *address, bool replaces_checks)
{
    struct definition *def = &d->definition;
    bool has_no_endpoint = def->address.text == NULL && strcmp(def->port.text, "0") == 0;
    if (has_no_endpoint && d->node == NULL)
        definition_add_meta(&d->decoder, def, META_NO_ADDRESS, "", ATTRIBUTE_FLAG_SET);
    if (def->address.text == NULL)
        def->address.text = address;
    const char *node = d->names_this_server ? call->server->node : d->node;
    d->old = http_ids_replaced(call, node, d->service_id, def->address.text, def->port.text);

    const struct definition_item *requested = def->first[ATTRIBUTE_CHECK];
    def->first[ATTRIBUTE_CHECK] = NULL;
    if (!replaces_checks && d->old != NULL && may_inherit_checks(d, call, d->old)) {
        int rc = copy_checks(d, NULL);
        if (rc != 0)
            return rc;
    }
    for (; requested != NULL; requested = requested->next) {
        int rc = consul_draft_add_check(d, &requested->check);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* ── from a registered instance ── */

/* Returns true for the metadata keys that consul_draft_build writes. */
static bool is_rebuilt(const char *key)
{
    static const char *const prefixes[] = {META_CHECK, META_CHECKNAME, META_NOTES, META_RESULT, META_OUTPUT};
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (ascii_has_prefix(key, prefixes[i]))
            return true;
    return strcmp(key, META_ID) == 0 || strcmp(key, META_NODE) == 0;
}

/* Copies value `k` of an attribute of d->old, unless the draft gets that value in another way. */
static void copy_item(struct consul_draft *d, enum attribute_id id, size_t k)
{
    if (id == ATTRIBUTE_CHECK)
        return;
    struct attribute_item item;
    attribute_get(d->old->spec, id, k, &item);
    if (id == ATTRIBUTE_META) {
        if (is_rebuilt(item.key))
            return;
        if (d->omits_node_meta && consul_node_meta_name(item.key) != NULL)
            return;
    }
    definition_add(&d->decoder, &d->definition, id, item.key, decoder_copy(&d->decoder, item.value));
}

int consul_draft_copy(struct consul_draft *d, const struct instance *i, const char *without)
{
    char address[ADDRESS_TEXT_MAX], port[sizeof("65535")], service_id[HTTP_ID_MAX];
    d->old = i;
    d->is_copy = true;
    d->service = i->service->name;
    d->node = spec_meta(i->spec, META_NODE);
    d->definition.address.text = decoder_copy(&d->decoder, spec_address(i->spec, address));
    snprintf(port, sizeof(port), "%u", i->spec->port);
    d->definition.port.text = decoder_copy(&d->decoder, port);
    d->service_id = decoder_copy(&d->decoder, http_service_id(i, service_id));
    ATTRIBUTE_FOREACH (id)
        for (uint16_t k = 0; k < attribute_count(i->spec, id); k++)
            copy_item(d, id, k);
    return copy_checks(d, without);
}

/* ── building the instance spec ── */

/* Returns whether `host` is the service's DNS name or is below it, so that a probe may take it for the instance. */
static bool is_name_in_service(const struct http_call *call, const char *host, const char *service)
{
    while (!publish_is_service_name(call->server->deps->publisher, host, service)) {
        const char *dot = strchr(host, '.');
        if (dot == NULL)
            return false;
        host = dot + 1;
    }
    return true;
}

/* Returns whether the new address or port would make a check send its secrets somewhere else. */
static bool moves_secrets(const struct consul_draft *d, const struct http_call *call, const struct check_spec *c,
                          const struct spec_input *in)
{
    const struct instance_spec *old = d->old->spec;
    char text[CHECK_SPEC_TEXT_MAX];
    bool has_secrets = strcmp(check_redact(c, text), c->text) != 0;
    if (!has_secrets)
        return false;
    bool names_service = is_name_in_service(call, c->host, d->service);
    bool follows_address = c->host[0] == '\0' || names_service || (c->is_consul && host_is_loopback(c->host));
    if (follows_address && strcmp(spec_address(old, text), in->address) != 0)
        return true;
    bool follows_port = c->port == 0 || (names_service && label_is_first(LABEL_VIRTUAL, c->host));
    return follows_port && old->port != number_at_start(in->port);
}

/* Returns true if copy_checks put the check into the input. It borrows the text, so the pointers are equal. */
static bool is_inherited(const struct check_spec *c, const struct spec_input *in)
{
    for (size_t k = 0; k < in->n_checks; k++)
        if (in->checks[k] == c->text)
            return true;
    return false;
}

/* Restricts a registration that keeps probes of the old instance, which may be another client's. They must not gain
 * privileges, so in->author becomes the less privileged author. Returns ERR_BADARG if a client other than an
 * administrator would divert their secrets to another address or port. */
static int restrict_inherited_checks(struct consul_draft *d, const struct http_call *call, struct spec_input *in)
{
    const struct instance_spec *old = d->old->spec;
    const char *old_author = spec_author(old);
    for (size_t k = 0; k < old->n_checks; k++) {
        const struct check_spec *c = &old->more->checks[k];
        if (c->type == CHECK_TTL || !is_inherited(c, in))
            continue;
        if (in->author == NULL || author_reach(old_author) < author_reach(in->author))
            in->author = old_author;
        if (moves_secrets(d, call, c, in) && !http_is_allowed(call, RIGHT_OPERATOR, NULL))
            return err_set(
                &d->error, ERR_BADARG,
                "Cannot change the address or port: check %zu has secrets; repeat it, or add ?replace-existing-checks",
                k + 1);
    }
    return 0;
}

/* Sets the node and the host that the spec records as its origin. In a cluster, registration_spec_new infers a NULL
 * in->node; "" means that the instance has no node. */
static void set_origin(const struct consul_draft *d, const struct http_call *call, struct spec_input *in)
{
    const struct http_server *server = call->server;
    in->is_from_agent = true;
    bool is_external = d->node != NULL;
    bool is_of_other_server = d->is_copy && !consul_is_on_server(server, d->old);
    if (is_external || is_of_other_server) {
        if (in->node == NULL)
            in->node = "";
    } else if (!d->is_copy) {
        if (call->client[0] != '\0' && !d->names_this_server)
            in->client = consul_client_id(call);
        else if (server->has_agent_per_host) /* Otherwise it would look like one whose host is unknown. */
            in->host_name = CONSUL_LOCAL_HOST;
    } else if (server->nodes != NULL) {
        /* Adding or removing a check can change whether the instance is bound to its host. */
        in->node = NULL;
        in->bound = NULL;
        in->own_address = NULL;
    }
}

/* Returns the instance ID for the draft, which may point into `buffer`, or NULL for the default ID. Sets *meta_id to
 * the value for META_ID, or to NULL if the ServiceID follows from the instance ID. */
static const char *choose_instance_id(const struct consul_draft *d, const struct http_call *call,
                                      char buffer[INSTANCE_ID_MAX + 1], const char **meta_id)
{
    const struct http_server *server = call->server;
    if (d->is_copy) {
        *meta_id = spec_meta(d->old->spec, META_ID);
        return d->old->spec->id;
    }

    if (d->has_id_conflict) {
        /* An instance keeps its ID when another host takes it over, so the host alone does not identify it. */
        char unique[2 * HTTP_ID_MAX];
        snprintf(unique, sizeof(unique), "%s:%s:%s:%s", d->service_id, consul_client_host(call),
                 d->definition.address.text, d->definition.port.text);
        *meta_id = d->service_id;
        return instance_id_derive(unique, buffer);
    }

    const char *id = http_instance_id(d->service, d->service_id, d->node, buffer, meta_id);
    /* Removing a node must distinguish its Consul registrations from native ones, and hosts may share any ID. */
    if (server->nodes != NULL || server->has_agent_per_host)
        *meta_id = d->service_id;
    bool is_derived = id != NULL && *meta_id != NULL;
    bool is_update = d->old != NULL && d->old->service == registry_service(server->deps->registry, d->service);
    if (is_derived && is_update) /* The instance may have received another ID after a conflict. */
        id = d->old->spec->id;
    return id;
}

/* Stores the ServiceID, the external node and the descriptions of the checks in the draft's metadata. */
static int add_consul_meta(struct consul_draft *d, const char *meta_id)
{
    struct definition *def = &d->definition;
    definition_add_meta(&d->decoder, def, META_ID, "", meta_id);
    definition_add_meta(&d->decoder, def, META_NODE, "", d->node);
    /* Without META_ID, the registry cannot derive the default CheckIDs that distinguish several checks. Passing no
     * ServiceID stores those IDs too. */
    bool has_several_checks = def->first[ATTRIBUTE_CHECK] != def->last[ATTRIBUTE_CHECK];
    if (meta_id == NULL && has_several_checks)
        return definition_describe_checks(&d->decoder, def, NULL);
    return definition_describe_checks(&d->decoder, def, d->service_id);
}

int consul_draft_build(struct consul_draft *d, const struct http_call *call, struct instance_spec **out)
{
    const struct http_server *server = call->server;
    char id_buffer[INSTANCE_ID_MAX + 1], author_buffer[AUTHOR_SIZE];
    const char *meta_id;
    const char *id = choose_instance_id(d, call, id_buffer, &meta_id);
    int rc = add_consul_meta(d, meta_id);
    if (rc != 0)
        return rc;

    struct spec_input in;
    definition_input(&d->decoder, &d->definition, &in);
    if (d->old != NULL) {
        rc = restrict_inherited_checks(d, call, &in);
        if (rc != 0)
            return rc;
    }

    in.id = id;
    in.author = access_author(&call->access, in.author, author_buffer);
    if (!d->is_copy) /* A client that only adds or removes a check does not vouch for the address. */
        in.credential = access_credential(&call->access);
    set_origin(d, call, &in);
    in.lease_ms = d->is_copy ? d->old->spec->lease_ms : 0;
    return registration_spec_new(server->deps->registry, d->service, &in, out, &d->error);
}
