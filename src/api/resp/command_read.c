/* Commands that read the registry: PICK selects one instance, RESOLVE lists those that a name has in DNS, LIST lists
 * services or instances, REGIONS shows which regions serve each region's clients, EXPLAIN says whether and why a name
 * resolves, NODES lists the cluster, and ZONE the static records.
 *
 * LIST returns an empty array for an unknown service, so that polling scripts need no special case. PICK fails instead,
 * because its caller cannot continue without an address. */
#include <stdlib.h>

#include "api/explain/explain.h"
#include "api/resp/command_private.h"
#include "api/resp/listing.h"
#include "api/resp/resp_backend.h"
#include "model/registry/addresses.h"
#include "nameserver/publish/resolve.h"
#include "nameserver/publish/targets.h"

/* ── PICK ── */

/* Returns the member of the request that a keyword sets, or NULL. */
static const char **pick_option(struct pick_request *request, const struct resp_arg *keyword)
{
    if (command_is(keyword, "TAG"))
        return &request->tag;
    if (command_is(keyword, "PORT"))
        return &request->port;
    return NULL;
}

/* Parses the options of PICK. On failure, writes an error reply and returns false. */
static bool parse_pick_options(struct command_call *call, struct pick_request *request)
{
    for (size_t i = 2; i < call->argc; i += 2) {
        const char **value = pick_option(request, &call->argv[i]);
        if (value == NULL) {
            command_bad_arg(call, i, "TAG t or PORT name");
            return false;
        }
        if (*value != NULL) {
            command_fail(call, ERR_BADARG, "argument %zu: %s is given twice", i, call->argv[i].text);
            return false;
        }
        if (i + 1 == call->argc) {
            command_fail(call, ERR_BADARG, "argument %zu: %s requires a value", i, call->argv[i].text);
            return false;
        }
        *value = call->argv[i + 1].text;
    }
    return true;
}

/* Returns the address for the client's region if the instance has one, and otherwise one of its IP addresses. */
static const char *picked_address(const struct publish_pick *pick, char out[ADDRESS_TEXT_MAX])
{
    if (pick->address != NULL)
        return region_address_text(pick->address, out);
    struct served_addresses room;
    const struct address_set *resolved = instance_served_addresses(pick->instance, &room);
    if (resolved != NULL)
        return address_set_text(resolved, pick->resolved_index, out);
    return spec_target(pick->instance->spec, NULL, out);
}

/* PICK <service> [TAG t] [PORT name]: selects one instance as DNS would, and replies with its address, port and ID.
 * Each call advances the load balancing, so the next may select another instance. */
enum command_outcome command_pick(struct command_call *call)
{
    struct pick_request request = {
        .service = call->argv[1].text, .client = call->client->address, .client_len = call->client->address_len};
    char address[ADDRESS_TEXT_MAX];
    struct publish_pick pick;
    struct err e;

    if (!parse_pick_options(call, &request))
        return COMMAND_REPLIED;
    if (publish_pick(call->server->publisher, &request, &pick, &e) != 0) {
        /* No instance is available, which is not a client error. */
        resp_error(&call->reply, err_prefix(ERR_UNAVAILABLE), e.text);
        return COMMAND_REPLIED;
    }
    resp_array(&call->reply, 3);
    resp_text(&call->reply, picked_address(&pick, address));
    resp_int(&call->reply, pick.port);
    resp_text(&call->reply, pick.instance->spec->id);
    return COMMAND_REPLIED;
}

/* ── RESOLVE ── */

#define RECONNECT_MIN_MS 5000 /* Limits the TLS handshakes that should_try_another_node causes. */

/* Looks up a name in a local domain, or else in the first one. On failure, writes an error reply and returns false. */
static bool look_up_service_name(struct command_call *call, const char *text, struct publish_lookup *match)
{
    struct publisher *p = call->server->publisher;
    struct dns_name name;

    if (dns_name_parse(text, &name, NULL) != 0) {
        command_bad_arg(call, 1, "a name such as web or v2.web");
        return false;
    }
    dns_name_fold_exact(&name);
    publish_strip_own_subdomain(p, &name);
    publish_lookup(p, &name, match);
    if (!match->is_local && !match->is_remote && publish_append_domain(p, &name)) {
        publish_strip_own_subdomain(p, &name);
        publish_lookup(p, &name, match);
    }

    if (match->service_label[0] == '\0' || match->is_static) {
        command_fail(call, ERR_BADARG, "\"%.120s\" is not the name of a service of this cluster; look it up in DNS",
                     text);
        return false;
    }
    return command_authorize(call, RIGHT_READ, match->service_label);
}

/* Returns true if this node is stale, and has reason to think that another is not. */
static bool is_left_behind(const struct node_list *nodes)
{
    struct node_report own;
    (void)nodes->report(nodes, nodes->self, &own);
    return own.is_stale && !nodes->is_outage_shared;
}

/* An isolated node cannot tell whether it is cut off or the only survivor. An error would leave a survivor's callers
 * without any list, so it replies and then closes the connection. The next one may reach a node that knows more. */
static bool should_try_another_node(struct command_call *call)
{
    const struct node_list *nodes = command_nodes_of(call);
    uint64_t now_ms = call->server->time->mono_ms;
    if (call->client->first_resolve_ms == 0)
        call->client->first_resolve_ms = now_ms;
    if (nodes == NULL || now_ms - call->client->first_resolve_ms < RECONNECT_MIN_MS)
        return false;
    return nodes->is_isolated || is_left_behind(nodes);
}

/* RESOLVE <name>: replies with the address, port, ID and weight of each instance that the name has in DNS for this
 * client. The list is not streamed, because a caller replaces its own with it, and so needs a snapshot. */
enum command_outcome command_resolve(struct command_call *call)
{
    struct publisher *p = call->server->publisher;
    char address[IP_ADDRESS_TEXT_MAX];
    struct publish_lookup match;

    if (!look_up_service_name(call, call->argv[1].text, &match))
        return COMMAND_REPLIED;
    if (publish_is_withheld(p, match.service_label))
        return command_fail(call, ERR_UNAVAILABLE, "the service has crashed this server; ask another");

    struct targets targets = targets_for(p, call->client->address, call->client->address_len);
    targets_collect(&targets, match);
    resp_array(&call->reply, targets.n);
    for (size_t k = 0; k < targets.n; k++) {
        const struct name_target *t = &targets.items[k];
        resp_array(&call->reply, 4);
        resp_text(&call->reply, ip_endpoint_address(&t->at, address));
        resp_int(&call->reply, t->at.port);
        resp_text(&call->reply, t->instance->spec->id);
        resp_int(&call->reply, t->share);
    }
    free(targets.items);
    return should_try_another_node(call) ? COMMAND_CLOSE : COMMAND_REPLIED;
}

/* ── LIST ── */

#define LISTING_FIRST_CHUNK 16384 /* bytes written immediately; the rest of a longer list is streamed */

/* Returns true for CONSISTENT, and for a command that writes a setting. The write is decided on the
 * registry's contents, so it must see the writes of all nodes. */
static bool needs_current_registry(const struct command *cmd, const struct command_call *call)
{
    if (cmd->run == command_list)
        return command_is(&call->argv[call->argc - 1], "CONSISTENT");
    if (cmd->run == command_find_instances)
        return call->argc == 5;
    if (cmd->run == command_shared)
        return call->argc > 2;
    if (cmd->run == command_token)
        return call->argc > 1 && !command_is(&call->argv[1], "LIST");
    if (cmd->run == command_group)
        return call->argc > 4;
    if (cmd->run == command_host)
        return call->argc > 2 && !command_is(&call->argv[2], "KEYS");
    return cmd->run == command_override && call->argc > 2;
}

bool command_must_sync(const struct command *cmd, const struct command_call *call)
{
    const struct access_client *client = &call->client->access;
    if (call->client->is_node || !needs_current_registry(cmd, call))
        return false;
    return client->is_privileged || access_allows(client, RIGHT_ANY, NULL);
}

enum command_outcome command_start_listing(struct command_call *call, struct listing *listing)
{
    bool is_complete = listing_pump(listing, &call->reply, LISTING_FIRST_CHUNK);
    if (is_complete)
        listing_free(listing);
    else
        call->client->listing = listing;
    return COMMAND_REPLIED;
}

/* LIST [<service> [SECRETS]] [CONSISTENT]: lists the services, or the instances of one. SECRETS shows an administrator
 * the checks without redaction. With CONSISTENT, the caller has already completed an EVENT_SYNC. */
enum command_outcome command_list(struct command_call *call)
{
    struct render_context context = command_context(call);
    size_t n_args = call->argc - 1; /* without a final CONSISTENT */

    if (n_args > 0 && command_is(&call->argv[n_args], "CONSISTENT"))
        n_args--;
    if (n_args == 0)
        return command_start_listing(call, listing_of_services(&context));

    if (n_args == 3)
        return command_bad_arg(call, 3, "CONSISTENT");
    if (n_args == 2) {
        if (!command_is(&call->argv[2], "SECRETS"))
            return command_bad_arg(call, 2, "SECRETS or CONSISTENT");
        if (!command_authorize(call, RIGHT_OPERATOR, NULL))
            return COMMAND_REPLIED;
        context.wants_secrets = true;
    }

    if (!command_check_readable(call, call->argv[1].text))
        return COMMAND_REPLIED;
    return command_start_listing(call, listing_of_instances(&context, call->argv[1].text));
}

/* FIND <name> <address> [<service> [CONSISTENT]]: lists the instances that match the name or the address. */
enum command_outcome command_find_instances(struct command_call *call)
{
    const struct render_context context = command_context(call);
    const char *service = call->argc > 3 ? call->argv[3].text : NULL;
    bool has_address = call->argv[2].text[0] != '\0';
    struct address address;

    if (has_address && address_parse(call->argv[2].text, &address, NULL) != 0)
        return command_bad_arg(call, 2, "an address or an empty string");
    if (call->argc == 5 && !command_is(&call->argv[4], "CONSISTENT"))
        return command_bad_arg(call, 4, "CONSISTENT");
    if (service != NULL && !command_check_readable(call, service))
        return COMMAND_REPLIED;
    return command_start_listing(
        call, listing_of_matches(&context, service, call->argv[1].text, has_address ? &address : NULL));
}

/* ── REGIONS ── */

/* REGIONS <service>: replies with the regions that serve each region's clients. An unknown service has none. */
enum command_outcome command_regions(struct command_call *call)
{
    const struct render_context context = command_context(call);
    const char *service = call->argv[1].text;
    struct resp_backend backend;

    if (!command_check_readable(call, service))
        return COMMAND_REPLIED;
    struct writer *w = resp_backend_init(&backend, &call->reply);
    render_regions(w, NULL, &context, registry_service(context.registry, service));
    return COMMAND_REPLIED;
}

/* ── VIRTUAL ── */

/* VIRTUAL [<service>]: lists the virtual addresses of one service, or of all that the client may read. */
enum command_outcome command_virtual(struct command_call *call)
{
    const struct render_context context = command_context(call);
    const char *service = call->argc > 1 ? call->argv[1].text : NULL;

    if (service != NULL && !command_check_readable(call, service))
        return COMMAND_REPLIED;
    return command_start_listing(call, listing_of_virtuals(&context, service, call->client));
}

/* ── EXPLAIN ── */

/* Replies with the services that are no longer registered because their last instance failed. */
static enum command_outcome list_vanished(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;
    struct writer *w = resp_backend_init(&backend, &call->reply);

    writer_open_array(w, NULL);
    render_vanished_services(w, &context);
    writer_close_array(w);
    return COMMAND_REPLIED;
}

/* EXPLAIN [<name>]: explains why a name does or does not resolve. Without a name, lists the vanished services. */
enum command_outcome command_explain(struct command_call *call)
{
    const struct render_context context = command_context(call);
    const char *const no_notes[2] = {NULL, NULL};
    size_t reply_at = call->reply.out->len;
    struct resp_backend backend;
    struct err e;

    if (call->argc == 1)
        return list_vanished(call);
    struct writer *w = resp_backend_init(&backend, &call->reply);
    writer_open_map(w, NULL);
    if (explain_name(&context, call->argv[1].text, no_notes, w, &e) == 0) /* It closes the map. */
        return COMMAND_REPLIED;
    call->reply.out->len = reply_at; /* The error replaces the unfinished map. */
    return command_fail_err(call, &e);
}

/* ── NODES ── */

enum command_outcome command_nodes(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;

    render_nodes(resp_backend_init(&backend, &call->reply), NULL, &context);
    return COMMAND_REPLIED;
}

/* ── ZONE ── */

/* ZONE <domain> [<cursor>]: replies with one page of static records. The high half of a cursor is the zone version. */
enum command_outcome command_zone(struct command_call *call)
{
    const struct publisher *p = call->server->publisher;
    uint64_t version = publish_zone_version(p) & INT32_MAX;
    uint64_t cursor = 0;
    struct dns_name apex;

    if (!command_authorize(call, RIGHT_READ, NULL))
        return COMMAND_REPLIED;
    if (dns_name_parse(call->argv[1].text, &apex, NULL) != 0)
        return command_bad_arg(call, 1, "a domain name");
    if (call->argc == 3 && !command_parse_number(&call->argv[2], &cursor))
        return command_bad_arg(call, 2, "a cursor");
    if (cursor != 0 && cursor >> 32 != version)
        return command_fail(call, ERR_UNAVAILABLE, "the zone has changed while it was being read; try again");

    dns_name_fold_exact(&apex);
    size_t next = (uint32_t)cursor;
    struct buf records = {0};
    if (publish_static_text(p, &apex, &next, &records) != 0)
        return command_fail(call, ERR_BADARG, "this server has no domain \"%.120s\"", call->argv[1].text);

    struct resp_backend backend;
    struct writer *w = resp_backend_init(&backend, &call->reply);
    writer_open_map(w, NULL);
    writer_text(w, "records", buf_cstr(&records));
    writer_number(w, "cursor", next != 0 ? (version << 32 | next) : 0);
    writer_close_map(w);
    buf_fini(&records);
    return COMMAND_REPLIED;
}
