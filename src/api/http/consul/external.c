/* Consul's catalog/register and catalog/deregister endpoints, which manage instances on nodes that have no agent.
 *
 * There is no node object. Each instance records its node in its metadata. As in Consul, a catalog check is never run:
 * it keeps the status that the last request gave it.
 *
 * A node belongs to the tokens that may write its services. Any other token may add a guest instance (META_NODE_GUEST),
 * as applications that share a node's name do with Consul. A guest neither changes the node's entry in the catalog nor
 * prevents its removal.
 *
 * Rejecting guests would let one token reserve names. Ownership by age would not survive the restart of a cluster node,
 * which does not preserve the order of registrations. */
#include "api/http/consul/consul.h"
#include "api/http/consul/draft.h"
#include "api/http/consul/handlers.h"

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

/* Tells the decoder to ignore every unknown member. Clients send back what they have read, including indexes and other
 * fields that the server generates. */
static bool skip_all(struct decoder *d, const struct json_pos *p)
{
    return true;
}

/* Decodes the members of a catalog request, or of one of its checks, into `out`. The status defaults to "critical".
 * From then on, the draft's decoder ignores unknown members. */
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
    static const struct field_table table = {"a catalog request", rows, ARRAY_LEN(rows)};

    const struct json_pos p = {.value = json};
    *out = (struct catalog_fields){.status.text = "critical"};
    d->decoder.skips_unknown = skip_all;
    if (!json_is_object(json))
        return decoder_error(&d->decoder, &p, "a check must be an object");
    return fields_decode(&d->decoder, &p, &table, out);
}

/* Returns true if NodeMeta has a key besides the one that every server reports, which clients send back. */
static bool has_custom_node_meta(const json_t *body)
{
    const json_t *meta = consul_member(body, "nodemeta");
    size_t n_custom = json_object_size(meta);
    if (json_object_get(meta, "consul-network-segment") != NULL)
        n_custom--;
    return n_custom > 0;
}

/* Reads and validates the top-level members of a request. Sets d->node unless the request names this server. */
static int read_request(struct http_call *call, json_t *body, struct consul_draft *d, struct catalog_fields *out)
{
    int rc = read_fields(d, body, out);
    if (rc != 0)
        return rc;
    if (out->node.text == NULL || strlen(out->node.text) > CONSUL_ID_MAX)
        return err_set(&d->error, ERR_BADARG, "Must provide node: a name of up to %d bytes", CONSUL_ID_MAX);
    bool is_this_server = strcmp(out->node.text, call->server->node) == 0;
    d->node = is_this_server ? NULL : out->node.text;
    d->names_this_server = is_this_server;
    bool updates_node = out->skips_node.text == NULL;
    if (is_this_server && updates_node && has_custom_node_meta(body))
        return err_set(&d->error, ERR_BADARG, "NodeMeta is not supported for a rollcall server; use another Node");
    if (out->datacenter.text != NULL && strcmp(out->datacenter.text, call->server->datacenter) != 0) {
        d->status = 500;
        return err_set(&d->error, ERR_BADARG, "No path to datacenter \"%.64s\"", out->datacenter.text);
    }
    return 0;
}

/* ── catalog/register ── */

/* Copies the node's metadata from another of its instances. */
static void copy_node_meta(struct consul_draft *d, const struct instance_spec *from)
{
    for (uint16_t k = 0; k < from->n_meta; k++) {
        const struct meta *m = &from->more->meta[k];
        if (consul_node_meta_name(m->key) != NULL)
            definition_add(&d->decoder, &d->definition, ATTRIBUTE_META, m->key, m->value);
    }
}

/* Adds the request's NodeMeta, which may be NULL, to the draft's metadata. */
static int read_node_meta(struct consul_draft *d, json_t *meta)
{
    if (meta != NULL && !json_is_object(meta))
        return err_set(&d->error, ERR_BADARG, "Invalid NodeMeta: expected an object");
    for (void *at = json_object_iter(meta); at != NULL; at = json_object_iter_next(meta, at)) {
        const char *key = json_object_iter_key(at);
        const char *value = json_string_value(json_object_iter_value(at));
        if (value == NULL)
            return err_set(&d->error, ERR_BADARG, "Invalid NodeMeta \"%.64s\": expected a string", key);
        definition_add_meta(&d->decoder, &d->definition, META_NODE_META, key, value);
    }
    return 0;
}

/* Returns the newest instance of an external node that this token or an administrator registered, or NULL. The node's
 * address becomes that of a new instance, so another token must not be able to supply it. */
static const struct instance *find_trusted_sibling(const struct http_call *call, const char *node)
{
    const struct http_server *s = call->server;
    for (const struct instance *i = http_ids_node_instance(s, node); i != NULL; i = http_ids_node_next(s, i))
        if (i->spec->is_by_admin || access_is_author(&call->access, i->spec))
            return i;
    return NULL;
}

/* Returns true if the node has an instance that is not a guest, and whose service the client may not write. */
static bool is_foreign_node(const struct http_call *call, const char *node)
{
    const struct http_server *s = call->server;
    if (http_is_allowed(call, RIGHT_WRITE, NULL))
        return false;
    const struct instance *founder = http_ids_node_founder(s, node);
    for (const struct instance *i = http_ids_node_instance(s, node); i != NULL; i = http_ids_node_next(s, i))
        if (!http_is_node_guest(i, founder) && !http_is_allowed(call, RIGHT_WRITE, i->service->name))
            return true;
    return false;
}

/* Fills the draft from the request's Service and node. With SkipNodeUpdate, an existing node keeps its address and
 * metadata, which are therefore copied from one of its instances. */
static int read_service(const struct http_call *call, json_t *body, const struct catalog_fields *f,
                        struct consul_draft *d)
{
    int rc = consul_draft_read(d, consul_member(body, "service"), "service");
    if (rc != 0)
        return rc;

    const struct instance *sibling = NULL;
    const char *node_address = f->address.text;
    if (f->skips_node.text != NULL) {
        sibling = find_trusted_sibling(call, f->node.text);
        if (node_address == NULL)
            node_address = d->definition.address.text;
    }
    if (sibling != NULL) {
        char text[ADDRESS_TEXT_MAX];
        node_address = decoder_copy(&d->decoder, consul_node_address(sibling, text));
    }
    if (node_address == NULL)
        return err_set(&d->error, ERR_BADARG, "Must provide node and address");

    rc = consul_draft_merge(d, call, node_address, false);
    if (rc != 0)
        return rc;
    if (d->node == NULL) /* The node is this server. */
        return 0;

    if (is_foreign_node(call, d->node))
        definition_add(&d->decoder, &d->definition, ATTRIBUTE_META, META_NODE_GUEST, "true");
    if (sibling != NULL)
        copy_node_meta(d, sibling->spec);
    else
        rc = read_node_meta(d, consul_member(body, "nodemeta"));
    if (rc != 0)
        return rc;
    if (strcmp(node_address, d->definition.address.text) != 0)
        definition_add(&d->decoder, &d->definition, ATTRIBUTE_META, META_NODE_ADDRESS, node_address);
    return 0;
}

/* Returns 0 if the draft is that of the instance `service_id`, and otherwise an error. A draft that has no service yet
 * is first filled with a copy of that instance, so that a request with only checks updates it. */
static int select_instance(const struct http_call *call, const char *node, const char *service_id,
                           struct consul_draft *d)
{
    if (d->service == NULL) {
        const struct instance *i = http_ids_service(call, node, service_id);
        if (i != NULL) {
            int rc = consul_draft_copy(d, i, NULL);
            if (rc != 0)
                return rc;
        }
    }
    if (d->service != NULL && strcmp(d->service_id, service_id) == 0)
        return 0;
    d->status = 500;
    return err_set(
        &d->error, ERR_BADARG,
        "Missing service registration \"%.64s\": all checks of a request must belong to one service of the node",
        service_id);
}

/* Sets c->output to a sanitized copy of `text`, which the draft owns. */
static void set_output(struct consul_draft *d, const char *text, struct definition_check *c)
{
    char *output = check_output_copy(text);
    if (output != NULL)
        c->output = decoder_copy(&d->decoder, output);
    free(output);
}

/* Adds one check of a catalog request to the draft. A check without a ServiceID is ignored if it passes, and is an
 * error otherwise. */
static int add_check(const struct http_call *call, const char *node, json_t *json, struct consul_draft *d)
{
    struct catalog_fields f;
    int rc = read_fields(d, json, &f);
    if (rc != 0)
        return rc;

    enum check_status status = check_status_parse(f.status.text);
    if (f.service_id.text == NULL) {
        if (status == CHECK_PASSING) /* A passing node check affects no instance. */
            return 0;
        return err_set(&d->error, ERR_BADARG, "Missing ServiceID: node-level checks are not supported");
    }

    struct definition_check c = {.spec = EXTERNAL_CHECK,
                                 .id = f.check_id.text,
                                 .name = f.name.text,
                                 .notes = f.notes.text,
                                 .result = f.status.text};
    if (c.id == NULL)
        c.id = c.name;
    if (c.id == NULL || status == CHECK_NONE)
        return err_set(&d->error, ERR_BADARG, "A check needs a CheckID and the Status passing, warning or critical");

    rc = select_instance(call, node, f.service_id.text, d);
    if (rc != 0)
        return rc;
    set_output(d, f.output.text, &c);
    return consul_draft_add_check(d, &c);
}

/* Fills the draft from the body of catalog/register: its Service, its Checks and its Check. Without a Service, the
 * checks update a registered instance. Returns 0, or an error with its message in the draft. */
static int prepare_registration(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct catalog_fields f;
    int rc = read_request(call, body, d, &f);
    if (rc != 0)
        return rc;

    json_t *checks = consul_member(body, "checks");
    if (checks != NULL && !json_is_array(checks))
        return err_set(&d->error, ERR_BADARG, "Invalid Checks: expected a list");
    if (consul_member(body, "service") != NULL) {
        rc = read_service(call, body, &f, d);
        if (rc != 0)
            return rc;
    }

    for (size_t k = 0; k < json_array_size(checks); k++) {
        rc = add_check(call, f.node.text, json_array_get(checks, k), d);
        if (rc != 0)
            return rc;
    }
    json_t *check = consul_member(body, "check");
    if (check != NULL && !field_is_blank(&(struct json_pos){.value = check})) {
        rc = add_check(call, f.node.text, check, d);
        if (rc != 0)
            return rc;
    }

    if (d->service == NULL)
        return err_set(&d->error, ERR_BADARG, "Must provide a service: nodes without services are not supported");
    return 0;
}

/* Returns true if the node metadata stored in `spec` has exactly the pairs of the JSON object `meta`, which may be
 * NULL. */
static bool node_meta_equals(const struct instance_spec *spec, const json_t *meta)
{
    size_t n_equal = 0;
    for (uint16_t k = 0; k < spec->n_meta; k++) {
        const struct meta *m = &spec->more->meta[k];
        const char *name = consul_node_meta_name(m->key);
        if (name == NULL)
            continue;
        const char *value = json_string_value(json_object_get(meta, name));
        if (value == NULL || strcmp(value, m->value) != 0)
            return false;
        n_equal++;
    }
    return n_equal == json_object_size(meta);
}

/* Fills the draft with a copy of one writable instance of the node whose NodeMeta is outdated, and gives it that of the
 * request. Leaves the draft empty if nothing is to be updated. A request updates at most as many instances as the node
 * has, so that two conflicting requests cannot continue forever. */
static int prepare_node_update(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct catalog_fields f;
    int rc = read_request(call, body, d, &f);
    if (rc != 0)
        return rc;
    if (f.skips_node.text != NULL || f.address.text == NULL)
        return 0;

    const struct http_server *s = call->server;
    json_t *meta = consul_member(body, "nodemeta");
    const struct instance *stale = NULL;
    size_t n_instances = 0;
    for (struct instance *i = http_ids_node_instance(s, f.node.text); i != NULL; i = http_ids_node_next(s, i)) {
        n_instances++;
        bool is_outdated = consul_is_external(i) && !node_meta_equals(i->spec, meta);
        if (is_outdated && http_is_allowed(call, RIGHT_WRITE, i->service->name))
            stale = i;
    }
    if (stale == NULL || call->n_writes > n_instances)
        return 0;

    d->omits_node_meta = true;
    rc = consul_draft_copy(d, stale, NULL);
    if (rc != 0)
        return rc;
    return read_node_meta(d, meta);
}

/* PUT /v1/catalog/register: registers an instance or updates its checks. Each instance stores its node's NodeMeta, so
 * every successful write is followed by one that updates another instance of the node, until none is outdated. Runs
 * again after each event. */
enum http_outcome consul_catalog_register(struct http_call *call)
{
    consul_prepare_fn *prepare = call->n_writes == 0 ? prepare_registration : prepare_node_update;
    enum http_outcome outcome = consul_run_registration(call, CONSUL_CATALOG, prepare);
    bool has_succeeded = outcome == HTTP_RESPONDED && call->response->status == 200;
    if (!has_succeeded)
        return outcome;
    call->step = HTTP_STEP_START;
    call->n_writes++;
    return consul_run_registration(call, CONSUL_CATALOG, prepare_node_update);
}

/* ── catalog/deregister: a check, an instance or all instances of a node ── */

/* Fills the draft with a copy of the instance that has the request's CheckID, without that check. If there is no such
 * check, the draft stays empty and the request succeeds without a change. */
static int prepare_check_removal(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct catalog_fields f;
    int rc = read_request(call, body, d, &f);
    if (rc != 0)
        return rc;
    if (f.check_id.text == NULL)
        return 0;
    uint16_t ignored;
    const struct instance *i = http_ids_check(call, f.node.text, f.check_id.text, &ignored);
    if (i == NULL)
        return 0;
    return consul_draft_copy(d, i, f.check_id.text);
}

/* Returns an instance that must be removed with the node, or NULL. Instances that were registered at a cluster node are
 * removed only if that node is not running, because a running Consul agent would register them again. An external
 * instance that the client may not write is returned only if the request can remove no other, so that it fails. */
static const struct instance *find_instance_of_node(const struct http_call *call, const char *node)
{
    const struct http_server *s = call->server;
    const struct instance *newest = http_ids_node_instance(s, node);
    for (const struct instance *i = newest; i != NULL; i = http_ids_node_next(s, i))
        if (http_is_allowed(call, RIGHT_WRITE, i->service->name))
            return i;
    if (newest != NULL && call->step == HTTP_STEP_START)
        return newest;
    if (s->nodes == NULL)
        return NULL;
    const struct node_info *member = consul_cluster_node(s, node);
    if (member != NULL && member->is_live)
        return NULL;
    return http_ids_agent_instance(s->ids, node);
}

/* Deregisters the next instance, or responds if none is left. call->state is the JSON array [node, ServiceID], in which
 * a null ServiceID selects all instances of the node. */
static enum http_outcome remove_next(struct http_call *call)
{
    if (call->step != HTTP_STEP_START && call->result->u.reply.code != 0)
        return consul_fail_event(call, call->result);
    const char *node = json_string_value(json_array_get(call->state, 0));
    const char *service_id = json_string_value(json_array_get(call->state, 1));
    const struct instance *i = NULL;
    if (service_id == NULL)
        i = find_instance_of_node(call, node);
    else if (call->step == HTTP_STEP_START)
        i = http_ids_service(call, node, service_id);
    if (i == NULL)
        return consul_respond_ok(call, true);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return http_deny(call, RIGHT_WRITE, i->service->name);
    call->event = (struct event){.type = EVENT_DEREGISTER, .service = i->service->name, .id = i->spec->id};
    return HTTP_EVENT;
}

static void free_json(void *json)
{
    json_decref(json);
}

/* Starts to remove what the request names: an instance, else a check, else all instances of the node. */
static enum http_outcome begin_removal(struct http_call *call, json_t *body, struct consul_draft *d)
{
    struct catalog_fields f;
    if (read_request(call, body, d, &f) != 0)
        return consul_fail_draft(call, d);
    if (f.service_id.text == NULL && f.check_id.text != NULL)
        return consul_run_registration(call, CONSUL_CATALOG, prepare_check_removal);
    call->state = json_pack("[ss?]", f.node.text, f.service_id.text);
    call->free_state = free_json;
    if (call->state == NULL)
        return http_fail(call, 500, "%s", err_string(ERR_NOMEM));
    return remove_next(call);
}

/* PUT /v1/catalog/deregister: removes an instance, a check or all instances of a node. Runs again after each event. A
 * check is removed by registering its instance again without it. */
enum http_outcome consul_catalog_deregister(struct http_call *call)
{
    if (call->step != HTTP_STEP_START) {
        if (call->event.type == EVENT_DEREGISTER)
            return remove_next(call);
        return consul_run_registration(call, CONSUL_CATALOG, prepare_check_removal);
    }
    json_t *body = consul_body(call);
    if (body == NULL)
        return HTTP_RESPONDED;
    struct consul_draft d;
    consul_draft_init(&d);
    enum http_outcome outcome = begin_removal(call, body, &d);
    consul_draft_fini(&d);
    json_decref(body);
    return outcome;
}
