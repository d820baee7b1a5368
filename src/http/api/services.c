/* Native API handlers that list services and instances, and drain or deregister an instance. The JSON fields match
 * those of LIST in rollcall-protocol(7), with lease times in milliseconds. */
#include <inttypes.h>
#include <stdlib.h>

#include "http/api/api.h"
#include "http/consul/consul.h"
#include "notify/alerts.h"
#include "registry/override/override.h"
#include "spec/spec_text.h"

bool api_begin(struct http_call *call, struct json *j)
{
    if (!http_response_begin(call, 200, "application/json"))
        return false;
    http_response_header(call->response, "Cache-Control", "no-store");
    http_response_header(call->response, "X-Rollcall-Revision", "%" PRIu64,
                         registry_revision(call->server->deps->registry));
    *j = json_begin(&call->response->body, http_param(call, "pretty") != NULL);
    return true;
}

/* ── reading ── */

static uint64_t until_ms(uint64_t now_ms, uint64_t then_ms)
{
    return then_ms > now_ms && then_ms != UINT64_MAX ? then_ms - now_ms : 0;
}

void api_write_states(struct json *j, const struct service *s)
{
    json_open(j, "states", '{');
    for (enum instance_state state = STATE_STARTING; s != NULL && state <= STATE_LOST; state++)
        if (s->by_state[state] > 0)
            json_uint(j, instance_state_name(state), s->by_state[state]);
    json_close(j, '}');
}

/* `s` is NULL if no service of this name is registered. */
static void service_members(struct json *j, const char *name, const struct service *s, uint64_t now_ms)
{
    json_text(j, "name", name);
    json_uint(j, "registered", s != NULL ? s->n_registered : 0);
    json_uint(j, "served", s != NULL ? service_served_count(s) : 0);
    api_write_states(j, s);
    json_uint(j, "revision", s != NULL ? s->revision : 0);
    json_uint(j, "protection_ms", s != NULL ? until_ms(now_ms, service_protection_end_ms(s)) : 0);
}

static void list_service(struct http_call *call, struct json *j, struct service *s)
{
    json_open(j, NULL, '{');
    service_members(j, s->name, s, call->server->time->now_ms);
    json_close(j, '}');
}

static void list_down(struct http_call *call, struct json *j)
{
    const struct alert_event *x;
    for (struct alert *at = NULL;
         (x = alert_next_vanished(call->server->alert_events, &call->access, NULL, &at)) != NULL;) {
        json_open(j, NULL, '{');
        service_members(j, x->service, NULL, 0);
        json_close(j, '}');
    }
}

enum http_outcome api_services(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '[', .service = list_service, .last = list_down, .has_empty = true};
    struct json j;
    return api_begin(call, &j) ? http_list(call, &kind) : HTTP_RESPONDED;
}

/* The checks that another node runs are listed without results. */
static void write_checks(struct json *j, const struct http_call *call, const struct instance *i, uint64_t now_ms)
{
    const struct check_state unknown = {.since_ms = now_ms};
    bool is_local = instance_n_checks(i) > 0, shows_body = http_is_allowed(call, RIGHT_WRITE, i->service->name);
    char text[CHECK_SPEC_TEXT_MAX];
    json_open(j, "checks", '[');
    for (uint16_t k = 0; k < (is_local ? instance_n_checks(i) : i->spec->n_checks); k++) {
        const struct check_state *c = is_local ? &i->checks->states[k] : &unknown;
        const struct check_spec *spec = is_local ? &i->checks->specs[k] : &i->spec->more->checks[k];
        json_open(j, NULL, '{');
        json_text(j, "check", check_redact(spec, text));
        if (spec->has_tag)
            json_text(j, "tag", check_tag(spec, text));
        json_text(j, "from", i->spec->n_checks > 0 ? "instance" : "service");
        json_text(j, "status", check_status_name(c->status));
        json_uint(j, "since_ms", now_ms > c->since_ms ? now_ms - c->since_ms : 0);
        json_text(j, "output", c->output == NULL ? "" : shows_body ? c->output : check_output_public(c->output, text));
        json_close(j, '}');
    }
    json_close(j, ']');
}

static void write_ports(struct json *j, const struct instance_spec *d)
{
    json_open(j, "ports", '[');
    for (uint16_t i = 0; i < d->n_ports; i++) {
        json_open(j, NULL, '{');
        json_text(j, "name", d->more->ports[i].name);
        json_uint(j, "number", d->more->ports[i].number);
        json_text(j, "protocol", d->more->ports[i].is_udp ? "udp" : "tcp");
        json_close(j, '}');
    }
    json_close(j, ']');
}

/* Writes the owner node and the remaining lease time, if known here. The time is capped at the lease duration, because
 * a cluster node expires a lease slightly later than it granted. */
static void write_lease_end(struct json *j, const struct instance *i, uint64_t now_ms)
{
    uint64_t left_ms = until_ms(now_ms, i->deadline_ms);
    json_text(j, "owner", i->owner != NULL ? i->owner->name : NULL);
    if (i->deadline_ms == UINT64_MAX)
        json_text(j, "remaining_ms", NULL);
    else
        json_uint(j, "remaining_ms", left_ms < i->spec->lease_ms ? left_ms : i->spec->lease_ms);
}

/* Writes the resolved addresses of the instance's host name, and the reason if they are missing or may be stale. */
static void write_host(struct json *j, const struct core_deps *deps, const struct instance *i)
{
    const struct host_addresses *a = registry_addresses(deps->registry, i);
    char text[IP_ADDRESS_TEXT_MAX];
    json_open(j, "resolved", '[');
    for (unsigned n = 0; a != NULL && host_addresses_text(a, n, text) != NULL; n++)
        json_text(j, NULL, text);
    json_close(j, ']');
    json_text(j, "unresolved", host_instances_error(deps->host_instances, i));
}

static void write_instance(struct http_call *call, struct json *j, struct instance *i)
{
    uint64_t now_ms = call->server->time->now_ms;
    const struct core_deps *deps = call->server->deps;
    char address[ADDRESS_TEXT_MAX];
    json_open(j, NULL, '{');
    if (call->route->run == api_host)
        json_text(j, "service", i->service->name);
    json_text(j, "id", i->spec->id);
    json_text(j, "address", spec_address(i->spec, address));
    json_uint(j, "port", i->spec->port);
    json_text(j, "state", instance_state_name(i->state));
    json_bool(j, "served", instance_is_served(i));
    json_bool(j, "draining", i->is_draining);
    json_uint(j, "state_remaining_ms", until_ms(now_ms, instance_state_end_ms(i)));
    json_uint(j, "lease_ms", i->spec->lease_ms);
    write_lease_end(j, i, now_ms);
    json_uint(j, "registered_ms", now_ms > i->registered_ms ? now_ms - i->registered_ms : 0);
    json_uint(j, "revision", i->revision);
    json_text(j, "file", registry_file(deps->registry, i));
    json_text(j, "in_region", publish_region_of(deps->publisher, i));
    if (i->has_override) {
        json_uint(j, "override_weight", instance_weight(i));
        json_uint(j, "override_priority", instance_priority(i));
    }
    if (i->is_host_drained)
        json_text(j, "host_drain", instance_drain_reason(i));
    if (instance_is_overdue(i))
        json_text(j, "overdue", checks_reason(i->checks, (char[CHECKS_REASON_MAX]){0}));
    if (i->spec->has_host)
        write_host(j, deps, i);
    ATTRIBUTE_FOREACH (id)
        if (id == ATTRIBUTE_PORT)
            write_ports(j, i->spec);
        else if (id != ATTRIBUTE_CHECK)
            attribute_json(j, i->spec, id);
    if (i->spec->n_check_tags > 0)
        check_tags_json(j, i->spec);
    write_checks(j, call, i, now_ms);
    json_close(j, '}');
}

/* Writes the same data as the REGIONS command. In "answered_by", the region's own percentage comes first. */
static void write_regions(struct json *j, struct publisher *p, const struct service *s)
{
    struct publish_shares regions = {.n = 0};
    if (s != NULL)
        publish_shares(p, s, &regions);
    json_open(j, "regions", '[');
    for (size_t i = 0; i < regions.n; i++) {
        json_open(j, NULL, '{');
        json_text(j, "region", publish_region_name(p, i));
        json_uint(j, "served", regions.served[i]);
        json_uint(j, "registered", regions.present[i]);
        json_uint(j, "expected", regions.expected[i]);
        json_open(j, "answered_by", '{');
        for (size_t k = 0; regions.is_regional && k < regions.n; k++) {
            size_t to = (i + k) % regions.n;
            uint8_t share = regions.shares[i * regions.n + to];
            if (share > 0)
                json_uint(j, publish_region_name(p, to), spillover_percent(share));
        }
        json_close(j, '}');
        json_close(j, '}');
    }
    json_close(j, ']');
}

static void open_service(struct http_call *call, struct json *j)
{
    const struct service *s = registry_service(call->server->deps->registry, call->args[0]);
    service_members(j, s != NULL ? s->name : call->args[0], s, call->server->time->now_ms);
    json_open(j, "instances", '[');
}

static void close_service(struct http_call *call, struct json *j)
{
    json_close(j, ']');
    write_regions(j, call->server->deps->publisher, registry_service(call->server->deps->registry, call->args[0]));
}

enum http_outcome api_service(struct http_call *call)
{
    static const struct http_list_kind kind = {
        .bracket = '{', .first = open_service, .instance = write_instance, .last = close_service};
    struct service *s = registry_service(call->server->deps->registry, call->args[0]);
    uint64_t index = consul_index(call->server, s);
    struct json j;
    if (http_must_wait(call, TOPIC_SERVICE, call->args[0], index))
        return HTTP_WAIT;
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    http_response_header(call->response, "X-Consul-Index", "%" PRIu64, index);
    return http_list_service(call, &kind, s);
}

static void write_if_on_host(struct http_call *call, struct json *j, struct instance *i)
{
    if (override_host_has(call->state, i))
        write_instance(call, j, i);
}

enum http_outcome api_host(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_if_on_host};
    struct json j;
    struct err e;
    call->free_state = free;
    if ((call->state = malloc(sizeof(struct override_host))) == NULL)
        return http_fail(call, 500, "%s", err_string(ERR_NOMEM));
    if (override_host_parse(call->args[0], call->state, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    return api_begin(call, &j) ? http_list(call, &kind) : HTTP_RESPONDED;
}

static void write_override(struct http_call *call, struct json *j, struct instance *i)
{
    const struct instance_spec *d = i->spec;
    if (!http_is_allowed(call, RIGHT_READ, spec_meta(d, "service")))
        return;
    json_open(j, NULL, '{');
    for (size_t k = 0; k < d->n_meta; k++)
        if (override_number(&d->more->meta[k]) >= 0)
            json_int(j, d->more->meta[k].key, override_number(&d->more->meta[k]));
        else
            json_text_named(j, d->more->meta[k].key, d->more->meta[k].value);
    json_close(j, '}');
}

enum http_outcome api_overrides(struct http_call *call)
{
    static const struct http_list_kind kind = {.bracket = '[', .instance = write_override};
    struct service *s = registry_service(call->server->deps->registry, OVERRIDE_SERVICE);
    struct json j;
    return api_begin(call, &j) ? http_list_service(call, &kind, s) : HTTP_RESPONDED;
}

/* ── drain, override and deregister ── */

static enum http_outcome fail_event(struct http_call *call)
{
    int code = call->result->u.reply.code;
    uint16_t status = code == ERR_UNAVAILABLE ? 503 : code == ERR_NOTFOUND || code == ERR_NOLEASE ? 404 : 400;
    return http_fail(call, status, "%s", call->result->u.reply.text);
}

/* The first run submits the event for the instance or host in the path. The second run responds with the result. */
static enum http_outcome modify(struct http_call *call, struct event ev)
{
    struct json j;
    if (call->step == 0) {
        if (!http_is_allowed(call, RIGHT_WRITE, ev.service))
            return http_fail(call, 403, "Permission denied");
        call->event = ev;
        return HTTP_EVENT;
    }
    if (call->result->u.reply.code != 0)
        return fail_event(call);
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    json_open(&j, NULL, '{');
    if (ev.type == EVENT_DRAIN || (ev.type == EVENT_OVERRIDE && !ev.u.override.is_off))
        json_uint(&j, "safe_s", call->result->u.reply.safe_s);
    else
        json_bool(&j, "removed", call->result->u.reply.removed);
    json_close(&j, '}');
    return HTTP_RESPONDED;
}

/* Returns true if a parameter is repeated or is not in `known`, which ends with NULL. */
static bool has_other_params(struct http_call *call, const char *const *known)
{
    size_t n_unused = call->request->target.n_params;
    for (const char *const *name = known; *name != NULL; name++)
        n_unused -= http_param(call, *name) != NULL;
    return n_unused > 0;
}

enum http_outcome api_set_answer(struct http_call *call)
{
    static const char *const known[] = {"answer", "reset", "token", "pretty", NULL};
    if (has_other_params(call, known))
        return http_fail(call, 400, "unknown or repeated parameter: expected one of %s", call->route->query);
    const char *reset = http_param(call, "reset");
    if (reset != NULL && strcmp(reset, "yes") != 0)
        return http_fail(call, 400, "invalid reset parameter: expected reset=yes");
    const struct override_request q = {.answer = http_param(call, "answer"), .is_off = reset != NULL};
    return modify(call, (struct event){.type = EVENT_OVERRIDE, .service = call->args[0], .u.override = q});
}

enum http_outcome api_drain(struct http_call *call)
{
    const char *drain = http_param(call, "drain");
    bool is_off = drain != NULL && strcmp(drain, "no") == 0;
    bool is_host = call->route->right == RIGHT_CUSTOM;
    struct event ev = {.type = EVENT_OVERRIDE, .service = is_host ? NULL : call->args[0], .id = call->args[!is_host]};
    const char *reset = http_param(call, "reset");
    const struct override_request q = {
        .weight = http_param(call, "weight"), .priority = http_param(call, "priority"), .is_off = reset != NULL};
    const char *known[] = {"drain", "weight", "priority", "reset", "token", "pretty", is_host ? "reason" : NULL, NULL};
    if (has_other_params(call, known))
        return http_fail(call, 400, "unknown or repeated parameter: expected one of %s", call->route->query);
    if (q.weight != NULL || q.priority != NULL || reset != NULL) {
        if (is_host || drain != NULL || (reset != NULL && strcmp(reset, "yes") != 0))
            return http_fail(call, 400, "invalid override: expected an instance with weight, priority or reset=yes");
        ev.u.override = q;
    } else if (drain == NULL || (!is_off && strcmp(drain, "yes") != 0)) {
        return http_fail(call, 400, "missing or invalid drain parameter: expected drain=yes or drain=no");
    } else if (is_host) {
        ev.u.override = (struct override_request){.reason = http_param(call, "reason"), .is_off = is_off};
    } else {
        ev.type = EVENT_DRAIN;
        ev.u.drain.off = is_off;
    }
    return modify(call, ev);
}

enum http_outcome api_deregister(struct http_call *call)
{
    return modify(call, (struct event){.type = EVENT_DEREGISTER, .service = call->args[0], .id = call->args[1]});
}
