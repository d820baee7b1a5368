/* GET /v1/health/...: lists instances and their health checks. */
#include "http/consul/consul.h"

#include <strings.h>

bool consul_has_tags(const struct http_call *call, const struct instance *i)
{
    const struct http_target *t = &call->request->target;
    for (size_t p = 0; p < t->n_params; p++) {
        bool has = strcmp(t->params[p].name, "tag") != 0 || t->params[p].value[0] == '\0';
        for (uint16_t k = 0; !has && k < i->desc->n_tags; k++)
            has = strcasecmp(i->desc->more->tags[k], t->params[p].value) == 0;
        if (!has)
            return false;
    }
    return true;
}

/* ── the instances of a service ── */

/* For ?passing: selects the instances that DNS serves, except those in the warning state. */
static bool is_passing(const struct instance *i)
{
    return i->state == STATE_PASSING || (instance_is_served(i) && i->state != STATE_WARNING);
}

static void write_entry(struct http_call *call, struct json *j, struct instance *i)
{
    const char *passing = http_param(call, "passing");
    bool must_pass = passing != NULL && strcmp(passing, "false") != 0 && strcmp(passing, "0") != 0;
    struct http_mark mark = http_filter_mark(j);
    struct consul_check check;
    if ((must_pass && !is_passing(i)) || !consul_has_tags(call, i))
        return;
    json_open(j, NULL, '{');
    consul_node(j, "Node", call->server, i);
    consul_service(j, "Service", i);
    json_open(j, "Checks", '[');
    if (spec_meta(i->desc, META_NODE) == NULL)
        consul_node_check(j, call->server);
    for (uint16_t k = 0; consul_check_at(i, k, &check); k++)
        consul_check(j, NULL, call->server, i, &check, i->revision);
    json_close(j, ']');
    json_close(j, '}');
    http_filter_apply(http_param(call, "filter"), j, &mark);
}

enum http_outcome consul_health_service(struct http_call *call)
{
    return consul_instances(call, write_entry);
}

/* ── checks ── */

static void write_checks(struct http_call *call, struct json *j, struct instance *i, const char *state)
{
    struct consul_check check;
    for (uint16_t k = 0; consul_check_at(i, k, &check); k++) {
        if (state != NULL && strcmp(state, consul_status(check.status)) != 0)
            continue;
        struct http_mark mark = http_filter_mark(j);
        consul_check(j, NULL, call->server, i, &check, i->revision);
        http_filter_apply(http_param(call, "filter"), j, &mark);
    }
}

static void write_all_checks(struct http_call *call, struct json *j, struct instance *i)
{
    write_checks(call, j, i, NULL);
}

enum http_outcome consul_health_checks(struct http_call *call)
{
    return consul_instances(call, write_all_checks);
}

static void node_check(struct http_call *call, struct json *j)
{
    struct http_mark mark = http_filter_mark(j);
    consul_node_check(j, call->server);
    http_filter_apply(http_param(call, "filter"), j, &mark);
}

static void list_in_state(struct http_call *call, struct json *j, struct instance *i)
{
    write_checks(call, j, i, strcmp(call->args[0], "any") == 0 ? NULL : call->args[0]);
}

enum http_outcome consul_health_state(struct http_call *call)
{
    static const struct http_list_kind without_node = {.bracket = '[', .instance = list_in_state},
                                       with_node = {.bracket = '[', .first = node_check, .instance = list_in_state};
    const char *state = call->args[0];
    uint64_t index = registry_revision(call->server->deps->registry);
    if (http_must_wait(call, TOPIC_ALL, NULL, index))
        return HTTP_WAIT;
    bool has_node = strcmp(state, "any") == 0 || strcmp(state, "passing") == 0;
    return consul_list(call, index, has_node ? &with_node : &without_node);
}

static void list_of_node(struct http_call *call, struct json *j, struct instance *i)
{
    if (strcmp(consul_node_name(call->server, i), call->args[0]) == 0)
        write_checks(call, j, i, NULL);
}

enum http_outcome consul_health_node(struct http_call *call)
{
    static const struct http_list_kind other = {.bracket = '[', .instance = list_of_node},
                                       self = {.bracket = '[', .first = node_check, .instance = list_of_node};
    uint64_t index = registry_revision(call->server->deps->registry);
    if (http_must_wait(call, TOPIC_ALL, NULL, index))
        return HTTP_WAIT;
    return consul_list(call, index, strcmp(call->args[0], call->server->node) == 0 ? &self : &other);
}
