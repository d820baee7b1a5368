/* catalog/register and catalog/deregister: instances on nodes that have no agent.
 *
 * There is no node object. Each instance records its node in its metadata. As in Consul, a catalog check is never run:
 * it keeps the status that the last request gave it. */
#include "http/consul/consul.h"
#include "http/consul/draft.h"

#include <stdlib.h>

#define EXTERNAL_CHECK "ttl 24h" /* a spec without a probe; META_RESULT disables its expiry */

/* The members of a request and of its checks. */
struct catalog_fields {
    struct field_value node, address, datacenter, skips_node, service_id, check_id, name, status, notes, output;
};
#define TEXT(name)                                                                                                     \
    {                                                                                                                  \
#name, FIELD_STRING, .arg = offsetof(struct catalog_fields, name)                                              \
    }

/* Clients send back what they have read, including indexes and other fields that the server generates. */
static bool skip_all(struct decoder *d, const struct json_pos *p)
{
    return true;
}

static int read_fields(struct consul_draft *d, json_t *json, struct catalog_fields *out)
{
    static const struct field rows[] = {
        TEXT(node),
        TEXT(address),
        TEXT(datacenter),
        TEXT(service_id),
        TEXT(check_id),
        TEXT(name),
        TEXT(status),
        TEXT(notes),
        TEXT(output),
        {"skip_node_update", FIELD_FLAG, .arg = offsetof(struct catalog_fields, skips_node)},
        {"peer_name", FIELD_REJECTED, .hint = "cluster peering is not supported"},
        DEFINITION_SCOPE("namespace"),
        DEFINITION_SCOPE("partition"),
    };
    static const struct field_table table = {"a catalog request", rows, FIELD_COUNT(rows)};
    const struct json_pos p = {.value = json};
    *out = (struct catalog_fields){.status.text = "critical"};
    d->decoder.skips_unknown = skip_all;
    return json_is_object(json) ? fields_decode(&d->decoder, &p, &table, out)
                                : decoder_error(&d->decoder, &p, "a check must be an object");
}

static int read_request(struct http_call *call, json_t *body, struct consul_draft *d, struct catalog_fields *out)
{
    int rc = read_fields(d, body, out);
    if (rc != 0)
        return rc;
    if (out->node.text == NULL || strlen(out->node.text) > CONSUL_ID_MAX)
        return err_set(&d->error, ERR_BADARG, "Must provide node: a name of up to %d bytes", CONSUL_ID_MAX);
    d->node = strcmp(out->node.text, call->server->node) != 0 ? out->node.text : NULL;
    const json_t *meta = consul_member(body, "nodemeta");
    if (d->node == NULL && out->skips_node.text == NULL &&
        json_object_size(meta) > (json_object_get(meta, "consul-network-segment") != NULL))
        return err_set(&d->error, ERR_BADARG, "NodeMeta is not supported for a rollcall server; use another Node");
    if (out->datacenter.text == NULL || strcmp(out->datacenter.text, call->server->datacenter) == 0)
        return 0;
    d->status = 500;
    return err_set(&d->error, ERR_BADARG, "No path to datacenter \"%.64s\"", out->datacenter.text);
}

/* ── catalog/register ── */

/* Copies the node's metadata from another of its instances. */
static int copy_node_meta(struct consul_draft *d, const struct instance_spec *from)
{
    int rc = 0;
    for (const struct meta *m = from->more->meta; rc == 0 && m < from->more->meta + from->n_meta; m++)
        if (strncmp(m->key, META_NODE_META, strlen(META_NODE_META)) == 0)
            rc = definition_add(&d->decoder, &d->definition, ATTRIBUTE_META, m->key, m->value);
    return rc;
}

static int read_node_meta(struct consul_draft *d, json_t *meta)
{
    int rc = 0;
    if (meta != NULL && !json_is_object(meta))
        return err_set(&d->error, ERR_BADARG, "Invalid NodeMeta: expected an object");
    for (void *at = json_object_iter(meta); rc == 0 && at != NULL; at = json_object_iter_next(meta, at)) {
        const char *key = json_object_iter_key(at), *value = json_string_value(json_object_iter_value(at));
        rc = value != NULL ? definition_add_meta(&d->decoder, &d->definition, META_NODE_META, key, value)
                           : err_set(&d->error, ERR_BADARG, "Invalid NodeMeta \"%.64s\": expected a string", key);
    }
    return rc;
}

static int read_service(const struct http_call *call, json_t *body, const struct catalog_fields *f,
                        struct consul_draft *d)
{
    char text[ADDRESS_TEXT_MAX];
    const char *address = f->address.text;
    const struct instance *peer =
        f->skips_node.text != NULL ? http_ids_node_instance(call->server->ids, f->node.text) : NULL;
    /* The node's address becomes the instance's, so only this token or an admin may have supplied it. */
    while (peer != NULL && spec_token(peer->spec) != NULL && !access_is_author(&call->access, peer->spec))
        peer = http_ids_node_next(call->server->ids, peer);
    int rc = consul_draft_read(d, consul_member(body, "service"), "service");
    if (rc == 0 && peer != NULL)
        rc = decoder_copy(&d->decoder, consul_node_address(peer, text), &address);
    if (address == NULL && f->skips_node.text != NULL)
        address = d->definition.address.text;
    if (rc != 0 || address == NULL)
        return rc != 0 ? rc : err_set(&d->error, ERR_BADARG, "Must provide node and address");
    rc = consul_draft_merge(d, call, address, false);
    if (rc != 0 || d->node == NULL)
        return rc;
    rc = peer != NULL ? copy_node_meta(d, peer->spec) : read_node_meta(d, consul_member(body, "nodemeta"));
    if (rc != 0 || strcmp(address, d->definition.address.text) == 0)
        return rc;
    return definition_add(&d->decoder, &d->definition, ATTRIBUTE_META, META_NODE_ADDRESS, address);
}

/* Without a service in the request, the first check selects the instance to update. */
static int add_check(const struct http_call *call, const char *node, json_t *json, struct consul_draft *d)
{
    struct catalog_fields f;
    int rc = read_fields(d, json, &f);
    const char *service_id = f.service_id.text, *id = f.check_id.text != NULL ? f.check_id.text : f.name.text;
    enum check_status status = check_status_parse(f.status.text);
    if (rc != 0 || (service_id == NULL && status == CHECK_PASSING)) /* a passing node check affects no instance */
        return rc;
    if (service_id == NULL)
        return err_set(&d->error, ERR_BADARG, "Missing ServiceID: node-level checks are not supported");
    if (id == NULL || status == CHECK_NONE)
        return err_set(&d->error, ERR_BADARG, "A check needs a CheckID and the Status passing, warning or critical");
    const struct instance *i = d->service == NULL ? http_ids_service(call, node, service_id) : NULL;
    rc = i != NULL ? consul_draft_copy(d, i, NULL) : 0;
    if (rc == 0 && (d->service == NULL || strcmp(d->service_id, service_id) != 0)) {
        d->status = 500;
        return err_set(
            &d->error, ERR_BADARG,
            "Missing service registration \"%.64s\": all checks of a request must belong to one service of the node",
            service_id);
    }
    struct definition_check c = {
        .spec = EXTERNAL_CHECK, .id = id, .name = f.name.text, .notes = f.notes.text, .result = f.status.text};
    char *output = NULL;
    if (rc == 0 && check_output_copy(f.output.text, &output) != 0)
        return decoder_nomem(&d->decoder);
    rc = output != NULL ? decoder_copy(&d->decoder, output, &c.output) : rc;
    free(output);
    return rc == 0 ? consul_draft_add_check(d, &c) : rc;
}

static int prepare_registration(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct catalog_fields f;
    json_t *check = consul_member(body, "check"), *checks = consul_member(body, "checks");
    int rc = read_request(call, body, d, &f);
    if (rc == 0 && checks != NULL && !json_is_array(checks))
        return err_set(&d->error, ERR_BADARG, "Invalid Checks: expected a list");
    if (rc == 0 && consul_member(body, "service") != NULL)
        rc = read_service(call, body, &f, d);
    for (size_t k = 0; rc == 0 && k < json_array_size(checks); k++)
        rc = add_check(call, f.node.text, json_array_get(checks, k), d);
    if (rc == 0 && check != NULL && !field_is_blank(&(struct json_pos){.value = check}))
        rc = add_check(call, f.node.text, check, d);
    if (rc == 0 && d->service == NULL)
        return err_set(&d->error, ERR_BADARG, "Must provide a service: nodes without services are not supported");
    return rc;
}

static bool node_meta_equals(const struct instance_spec *spec, const json_t *meta)
{
    size_t n = 0;
    for (const struct meta *m = spec->more->meta; m < spec->more->meta + spec->n_meta; m++) {
        if (strncmp(m->key, META_NODE_META, strlen(META_NODE_META)) != 0)
            continue;
        const char *value = json_string_value(json_object_get(meta, m->key + strlen(META_NODE_META)));
        if (value == NULL || strcmp(value, m->value) != 0)
            return false;
        n++;
    }
    return n == json_object_size(meta);
}

/* Gives the request's NodeMeta to one more instance of the node. A request updates at most as many instances as the
 * node has, so that two conflicting requests cannot continue forever. */
static int prepare_node_update(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct catalog_fields f;
    struct http_ids *ids = call->server->ids;
    json_t *meta = consul_member(body, "nodemeta");
    const struct instance *stale = NULL;
    size_t n = 0;
    int rc = read_request(call, body, d, &f);
    if (rc != 0 || f.skips_node.text != NULL || f.address.text == NULL)
        return rc;
    for (struct instance *i = http_ids_node_instance(ids, f.node.text); i != NULL; i = http_ids_node_next(ids, i), n++)
        if (!node_meta_equals(i->spec, meta) && http_is_allowed(call, RIGHT_WRITE, i->service->name))
            stale = i;
    if (stale == NULL || call->n_writes > n)
        return 0;
    d->omits_node_meta = true;
    rc = consul_draft_copy(d, stale, NULL);
    return rc == 0 ? read_node_meta(d, meta) : rc;
}

enum http_outcome consul_catalog_register(struct http_call *call)
{
    enum http_outcome out =
        consul_write(call, CONSUL_CATALOG, call->n_writes == 0 ? prepare_registration : prepare_node_update);
    if (out != HTTP_RESPONDED || call->response == NULL || call->response->status != 200)
        return out;
    call->step = 0;
    call->n_writes++;
    return consul_write(call, CONSUL_CATALOG, prepare_node_update);
}

/* ── catalog/deregister: a check, an instance or all instances of a node ── */

static int prepare_check_removal(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct catalog_fields f;
    uint16_t ignored;
    int rc = read_request(call, body, d, &f);
    if (rc != 0 || f.check_id.text == NULL)
        return rc;
    const struct instance *i = http_ids_check(call, f.node.text, f.check_id.text, &ignored);
    return i != NULL ? consul_draft_copy(d, i, f.check_id.text) : 0;
}

/* Deregisters the next instance. call->state is the JSON array [node, ServiceID or null]. */
static enum http_outcome remove_next(struct http_call *call)
{
    const char *node = json_string_value(json_array_get(call->state, 0)),
               *service_id = json_string_value(json_array_get(call->state, 1));
    if (call->step > 0 && call->result->u.reply.code != 0)
        return consul_fail_event(call, call->result);
    const struct instance *i = service_id == NULL ? http_ids_node_instance(call->server->ids, node)
                               : call->step == 0  ? http_ids_service(call, node, service_id)
                                                  : NULL;
    const struct owner *member = consul_cluster_node(call->server, node);
    if (i == NULL && service_id == NULL && (member == NULL ? call->server->nodes != NULL : !member->is_live))
        i = http_ids_agent_instance(call->server->ids, node); /* A running Consul agent would register them again. */
    if (i == NULL)
        return consul_done(call, true);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return http_fail(call, 403, "Permission denied");
    call->event = (struct event){.type = EVENT_DEREGISTER, .service = i->service->name, .id = i->spec->id};
    return HTTP_EVENT;
}

enum http_outcome consul_catalog_deregister(struct http_call *call)
{
    struct consul_draft d;
    struct catalog_fields f;
    if (call->step > 0)
        return call->event.type == EVENT_DEREGISTER ? remove_next(call)
                                                    : consul_write(call, CONSUL_CATALOG, prepare_check_removal);
    json_t *body = consul_body(call);
    if (body == NULL)
        return HTTP_RESPONDED;
    consul_draft_init(&d);
    enum http_outcome out;
    if (read_request(call, body, &d, &f) != 0) {
        out = consul_fail_draft(call, &d);
    } else if (f.service_id.text == NULL && f.check_id.text != NULL) {
        out = consul_write(call, CONSUL_CATALOG, prepare_check_removal);
    } else {
        call->state = json_pack("[ss?]", f.node.text, f.service_id.text);
        call->free_state = consul_free_json;
        out = call->state != NULL ? remove_next(call) : http_fail(call, 500, "%s", err_string(ERR_NOMEM));
    }
    consul_draft_fini(&d);
    json_decref(body);
    return out;
}
