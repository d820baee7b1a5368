/* GET /v1/health/...: lists instances and their health checks.
 *
 * ?passing omits standbys, because Consul has no priorities, but they get no critical check, which would raise alerts
 * about healthy instances. It keeps an instance whose host name has no address, as Consul does, because the client
 * resolves the name itself. */
#include "api/http/consul/consul.h"
#include "api/http/consul/handlers.h"
#include "base/text/cstr.h"

/* ── the instances of a service ── */

static bool wants_passing(const struct http_call *call)
{
    const char *passing = http_param(call, "passing");
    return passing != NULL && http_parse_bool(passing) != 0; /* An empty value means true. */
}

/* Returns true for ?passing, unless next_pass has started the list again. */
static bool omits_standbys(const struct http_call *call)
{
    unsigned n_passes = http_param(call, "near") != NULL ? 2 : 1;
    return wants_passing(call) && call->list_pass < n_passes;
}

/* Repeats an empty list with the standbys, because the request may exclude all active instances: by a filter, by a
 * second tag, or for their warnings. */
static struct service *next_pass(struct http_call *call, struct json *j)
{
    if (!j->has_member && omits_standbys(call))
        return registry_service(call->server->deps->registry, call->args[0]);
    return consul_next_pass(call, j);
}

/* Applies ?passing, ?tag, ?node-meta and ?near. */
static bool is_selected(const struct http_call *call, const struct instance *i)
{
    if (wants_passing(call) && consul_served_status(call, i) != CHECK_PASSING)
        return false;
    if (omits_standbys(call) && consul_is_standby(call, i))
        return false;
    return consul_has_tags(call, i) && consul_has_node_meta(call, i) && consul_is_in_pass(call, i);
}

/* The node's serfHealth check comes first; an external node has none. */
static void write_checks_of_entry(struct http_call *call, struct json *j, const struct instance *i)
{
    json_open(j, "Checks", '[');
    if (!consul_is_external(i)) {
        bool is_owner_down = i->remote_owner != NULL && !i->remote_owner->is_live;
        consul_write_node_check(j, call->server, i, NULL, is_owner_down && i->verdict.state == STATE_CRITICAL);
    }
    struct consul_check check;
    const enum check_status overall = consul_served_status(call, i);
    for (uint16_t k = 0; consul_check_at(i, overall, k, &check); k++)
        consul_write_check(j, call, i, &check, http_index(call->server, i->revision));
    json_close(j, ']');
}

/* Writes an instance as an element of health/service, with its node and checks. */
static void write_entry(struct http_call *call, struct json *j, const struct instance *i)
{
    json_open(j, NULL, '{');
    consul_write_node(j, "Node", call->server, i, NULL);
    consul_write_service(j, "Service", call->server, i);
    if (json_is_wanted(j, "Checks"))
        write_checks_of_entry(call, j, i);
    json_close(j, '}');
}

static void list_instance(struct http_call *call, struct json *j, struct instance *i)
{
    if (is_selected(call, i) && consul_passes_filter(call, i, write_entry))
        write_entry(call, j, i);
}

/* GET /v1/health/service/NAME: lists the selected instances with their nodes and checks. Supports blocking queries. */
enum http_outcome consul_health_service(struct http_call *call)
{
    const char *passing = http_param(call, "passing");
    if (!cstr_is_empty(passing) && http_parse_bool(passing) < 0)
        return http_fail(call, 400, "Invalid value for ?passing: \"%.40s\"; use true or false", passing);
    static const struct http_list_kind kind = {.bracket = '[', .instance = list_instance, .next = next_pass};
    return consul_list_instances(call, &kind);
}

/* ── checks ── */

static bool matches_state(const char *state, enum check_status status)
{
    return strcmp(state, "any") == 0 || strcmp(state, consul_status(status)) == 0;
}

/* Writes the checks of an instance that have the status `state`, or all of them if `state` is "any". */
static void write_checks(struct http_call *call, struct json *j, struct instance *i, const char *state)
{
    struct consul_check check;
    const enum check_status overall = consul_served_status(call, i);
    for (uint16_t k = 0; consul_check_at(i, overall, k, &check); k++)
        if (matches_state(state, check.status) && consul_check_passes_filter(call, i, &check))
            consul_write_check(j, call, i, &check, http_index(call->server, i->revision));
}

/* Writes the instance's checks that pass ?filter, if it passes ?node-meta and belongs to the current pass of ?near. */
static void write_all_checks(struct http_call *call, struct json *j, struct instance *i)
{
    if (consul_has_node_meta(call, i) && consul_is_in_pass(call, i))
        write_checks(call, j, i, "any");
}

enum http_outcome consul_health_checks(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_all_checks, .next = consul_next_pass};
    return consul_list_instances(call, &kind);
}

/* Writes the serfHealth check of the node `name`, unless ?filter excludes it. */
static void write_node_check(struct http_call *call, struct json *j, const char *name, bool is_down)
{
    if (call->filter != NULL)
        consul_write_node_check(http_filter_begin(call->filter), call->server, NULL, name, is_down);
    if (consul_filter_matches(call))
        consul_write_node_check(j, call->server, NULL, name, is_down);
}

/* Writes the serfHealth check of a node if it has the status that the path names. */
static void node_in_state(struct http_call *call, struct json *j, const struct node_info *node)
{
    /* Clients drop all instances of a critical node, so a node whose instances were all adopted is omitted. */
    if (node->is_down && node->n_instances == 0)
        return;
    enum check_status status = node->is_down ? CHECK_CRITICAL : CHECK_PASSING;
    if (matches_state(call->args[0], status))
        write_node_check(call, j, node->name, node->is_down);
}

/* Writes the serfHealth checks of the servers that have the status in the path, unless ?node-meta excludes servers. */
static void nodes_in_state(struct http_call *call, struct json *j)
{
    if (consul_has_node_meta(call, NULL))
        consul_each_node(call, j, node_in_state);
}

/* Writes the serfHealth check of the node that the path names. An external node has none. */
static void check_of_node(struct http_call *call, struct json *j)
{
    const struct node_info *node = consul_cluster_node(call->server, call->args[0]);
    const struct instance *i = http_ids_node_instance(call->server, call->args[0]);
    if (node != NULL)
        write_node_check(call, j, node->name, node->is_down);
    else if (consul_names_node(call->args[0], call->server->node))
        write_node_check(call, j, call->server->node, false);
    else if (i != NULL && !consul_is_external(i) && http_is_allowed(call, RIGHT_READ, i->service->name))
        write_node_check(call, j, consul_node_name(call->server, i), false);
}

/* Writes the instance's checks that have the status in the path, unless ?node-meta excludes its node. */
static void list_in_state(struct http_call *call, struct json *j, struct instance *i)
{
    if (consul_has_node_meta(call, i))
        write_checks(call, j, i, call->args[0]);
}

/* No check is shown as worse than its instance. */
static void limit_to_state(const struct http_call *call, struct registry_cursor *walk)
{
    if (!matches_state(call->args[0], CHECK_PASSING))
        registry_walk_unwell(walk);
}

enum http_outcome consul_health_state(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '[', .first = nodes_in_state, .instance = list_in_state, .limit = limit_to_state};
    return consul_list_when_changed(call, TOPIC_ALL, http_latest_index(call->server), &kind);
}

/* Writes the instance's checks if it is on the node that the path names. */
static void list_of_node(struct http_call *call, struct json *j, struct instance *i)
{
    if (consul_is_on_node(call->server, i, call->args[0]))
        write_checks(call, j, i, "any");
}

enum http_outcome consul_health_node(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '[', .first = check_of_node, .instance = list_of_node, .limit = consul_limit_to_node};
    return consul_list_when_changed(call, TOPIC_ALL, http_latest_index(call->server), &kind);
}
