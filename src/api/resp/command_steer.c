/* Handles the protocol commands with which operators steer traffic: DRAIN, OVERRIDE, HOST and GROUP. Each lists what it
 * selects, or parses its keywords into an event. The registry validates the names and the values. */
#include <string.h>

#include "api/render/host_keys.h"
#include "api/resp/command_private.h"
#include "api/resp/listing.h"
#include "api/resp/resp_backend.h"
#include "base/text/number.h"
#include "control/alerts/host_reports.h"

/* Reads "BY author time" at the end of the first `argc` arguments, after at least `n_fixed`, and returns how many
 * remain. A restore thus keeps the origin of a drain or a share. Only an admin may speak for another token, so it is
 * ignored otherwise. */
static size_t take_origin(const struct command_call *call, size_t n_fixed, size_t argc, struct override_origin *out)
{
    size_t at = argc - 3;
    uint64_t time_s;
    *out = (struct override_origin){.time_s = call->server->time->wall_us / 1000000};
    bool is_stated = argc >= n_fixed + 3 && command_is(&call->argv[at], "BY");
    if (!is_stated || !command_parse_number(&call->argv[at + 2], &time_s))
        return argc;
    if (access_allows(&call->client->access, RIGHT_ADMIN, NULL))
        *out = (struct override_origin){.author = call->argv[at + 1].text, .time_s = time_s};
    return at;
}

/* ── DRAIN ── */

/* DRAIN <service> <id> [OFF | HOLDER name | [REASON text] [BY author time]]: prepares the event that takes an instance
 * out of DNS responses or, with OFF, ends that. The next REGISTER ends a holder's own drain too. */
enum command_outcome command_drain(struct command_call *call)
{
    command_init_event(call, EVENT_DRAIN);
    call->event.u.drain.off = call->argc == 4 && command_is(&call->argv[3], "OFF");
    if (call->event.u.drain.off || (call->argc == 5 && command_take_holder(call) == 3))
        return COMMAND_EVENT;

    size_t argc = take_origin(call, 3, call->argc, &call->event.u.drain.origin);
    if (argc == 5 && command_is(&call->argv[3], "REASON"))
        call->event.u.drain.reason = call->argv[4].text;
    else if (argc > 3)
        return command_bad_arg(call, 3, "OFF, HOLDER and a name, or REASON and a text");
    return COMMAND_EVENT;
}

/* DRAINS [<service>]: lists the drains that operators have given single instances. */
enum command_outcome command_drains(struct command_call *call)
{
    const struct render_context context = command_context(call);
    const char *service = call->argc > 1 ? call->argv[1].text : NULL;
    if (service != NULL && !command_check_readable(call, service))
        return COMMAND_REPLIED;
    return command_start_listing(call, listing_of_drains(&context, service));
}

/* ── OVERRIDE ── */

/* Returns true if the first `argc` arguments are OVERRIDE <service> RESET or OVERRIDE <service> ANSWER mode, which name
 * no instance. An instance may have the ID "answer" or "reset", so the number of arguments must match. */
static bool is_service_override(const struct command_call *call, size_t argc)
{
    if (argc == 3)
        return command_is(&call->argv[2], "RESET");
    return argc == 4 && command_is(&call->argv[2], "ANSWER") && !command_is(&call->argv[3], "RESET");
}

/* Returns the member of the request that a keyword sets, or NULL. */
static const char **override_setting(struct override_request *q, const struct resp_arg *keyword)
{
    if (command_is(keyword, "WEIGHT"))
        return &q->weight;
    if (command_is(keyword, "PRIORITY"))
        return &q->priority;
    if (command_is(keyword, "ANSWER"))
        return &q->answer;
    return NULL;
}

/* OVERRIDE [<service>]: lists the overrides of one service and its instances, or all readable ones. */
static enum command_outcome list_overrides(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct err e;

    if (call->argc == 1)
        return command_start_listing(call, listing_of_overrides(&context, NULL));
    const char *service = call->argv[1].text;
    if (!command_authorize(call, RIGHT_READ, service))
        return COMMAND_REPLIED;
    if (stored_service_name_check(service, &e) != 0)
        return command_fail_err(call, &e);
    return command_start_listing(call, listing_of_overrides(&context, service));
}

/* OVERRIDE: prepares the event that sets or, with RESET, removes the override of an instance's weight and priority, or
 * of a service's answer mode. With at most one argument, lists overrides instead. */
enum command_outcome command_override(struct command_call *call)
{
    enum { FORCED_ARGS_MIN = 5 }; /* OVERRIDE <service> ANSWER mode FORCE */
    struct override_request q = {0};

    if (call->argc <= 2)
        return list_overrides(call);

    q.is_forced = call->argc >= FORCED_ARGS_MIN && command_is(&call->argv[call->argc - 1], "FORCE");
    q.is_unlimited = q.is_forced; /* It therefore needs the right to write all services. */
    if (!command_authorize(call, RIGHT_WRITE, q.is_forced ? NULL : call->argv[1].text))
        return COMMAND_REPLIED;

    size_t argc = q.is_forced ? call->argc - 1 : call->argc;
    bool has_id = !is_service_override(call, argc);
    for (size_t i = has_id ? 3 : 2; i < argc; i++) {
        const char **value = override_setting(&q, &call->argv[i]);
        bool is_new_setting = value != NULL && *value == NULL;
        if (is_new_setting && i + 1 < argc) {
            i++;
            *value = call->argv[i].text;
        } else if (command_is(&call->argv[i], "RESET")) {
            q.is_off = true;
        } else {
            return command_bad_arg(call, i, "WEIGHT n, PRIORITY n or RESET, each at most once");
        }
    }

    command_init_event(call, EVENT_OVERRIDE);
    if (!has_id)
        call->event.id = NULL;
    call->event.u.override = q;
    return COMMAND_EVENT;
}

/* ── HOST ── */

/* AGENT <suffix>: starts the reply that lists the readable instances of that agent, or replies with an error. */
enum command_outcome command_agent(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct err e;

    if (instance_id_check(call->argv[1].text, &e) != 0)
        return command_fail_err(call, &e);
    return command_start_listing(call, listing_of_agent(&context, call->argv[1].text));
}

static bool is_seen_at(const struct access_client *client, const char *address)
{
    return strcmp(address, client->address) == 0 || (client->is_local && host_is_loopback(address));
}

/* Recognizes "@ADDRESS". With a second '@', it is TOKEN@HOST for a token whose name begins with one. */
static bool stands_for_own_host(const char *host)
{
    return strrchr(host, '@') == host;
}

/* Returns the host that the client wants to drain or undrain, or NULL after an error reply. "@ADDRESS" stands for its
 * own TOKEN@HOST. It must be the address that the server sees, because several hosts may share a translated one. */
static const char *authorized_host(struct command_call *call)
{
    const struct access_client *client = &call->client->access;
    const char *host = call->argv[1].text;
    const char *own = command_own_host(call, call->own_host);
    bool is_own = stands_for_own_host(host) || strcmp(host, own) == 0;

    if (!(is_own && access_may_drain_own_host(client)) && !command_authorize(call, RIGHT_WRITE, NULL))
        return NULL;
    if (stands_for_own_host(host) && !is_seen_at(client, host + 1)) {
        command_fail(call, ERR_BADARG,
                     "the server sees this host as %s; if no other host with this token shares that address, "
                     "use --host %s",
                     client->address, own);
        return NULL;
    }
    return is_own ? own : host;
}

/* HOST <address>: starts the reply that lists the readable instances on that host, or replies with an error. */
static enum command_outcome list_host(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct override_host host;
    struct err e;

    const char *name = stands_for_own_host(call->argv[1].text) ? authorized_host(call) : call->argv[1].text;
    if (name == NULL)
        return COMMAND_REPLIED;
    if (override_host_parse(name, &host, &e) != 0)
        return command_fail_err(call, &e);
    return command_start_listing(call, listing_of_host(&context, &host));
}

/* Handles SERVICES [KEEP|FORGET] at argv[at]: replies with the services that the drain has taken out or, if it is NULL,
 * with those that were kept under `key` from the last one. One without a name is null. */
static enum command_outcome list_drained_services(struct command_call *call, size_t at, const struct override *drain,
                                                  const char *key)
{
    struct host_reports *reports = call->server->host_reports;
    bool has_action = call->argc == at + 2;
    bool keeps = has_action && command_is(&call->argv[at + 1], "KEEP");
    bool forgets = has_action && command_is(&call->argv[at + 1], "FORGET");
    if (call->argc > at + 1 && !keeps && !forgets)
        return command_bad_arg(call, at + 1, "KEEP or FORGET");

    const char *kept = reports != NULL ? host_reports_awaited(reports, key) : "";
    struct drained_services all = drain != NULL ? drain->services : drained_services_parse(kept);

    char text[OVERRIDE_VALUE_SIZE + sizeof(" 65535")] = "";
    if (keeps)
        drained_services_format(&all, text, sizeof(text));
    if (reports != NULL && (keeps || forgets))
        host_reports_set_awaited(reports, key, text);

    resp_array(&call->reply, all.n);
    char *rest = all.names;
    for (unsigned i = 0; i < all.n; i++)
        resp_text(&call->reply, strtok_r(rest, " ", &rest));
    return COMMAND_REPLIED;
}

static enum command_outcome list_services_of_host(struct command_call *call, const char *name)
{
    struct override_host host;
    struct err e;
    if (override_host_parse(name, &host, &e) != 0)
        return command_fail_err(call, &e);
    return list_drained_services(call, 2, registry_host_drain(call->server->registry, host.text), host.text);
}

/* HOST <host> KEYS [OFF]: replies with the addresses and names under which to drain the host, or to end its drain. */
static enum command_outcome list_keys(struct command_call *call)
{
    const struct render_context context = command_context(call);
    struct resp_backend backend;
    struct found_host host;
    struct err e;
    bool is_off = call->argc == 4 && command_is(&call->argv[3], "OFF");
    if (call->argc > 3 && !is_off)
        return command_bad_arg(call, 3, "OFF");
    if (host_keys_find(&context, call->argv[1].text, is_off ? HOST_TO_RELEASE : HOST_TO_DRAIN, &host, &e) != 0)
        return command_fail_err(call, &e);

    struct writer *w = resp_backend_init(&backend, &call->reply);
    writer_open_map(w, NULL);
    writer_open_array(w, "keys");
    for (size_t k = 0; k < host.keys.n; k++)
        writer_text(w, NULL, host.keys.items[k]);
    writer_close_array(w);
    writer_open_array(w, "drained");
    for (size_t k = 0; k < host.keys.n; k++)
        if (registry_host_drain(context.registry, host.keys.items[k]) != NULL)
            writer_text(w, NULL, host.keys.items[k]);
    writer_close_array(w);
    writer_bool(w, "known", host.is_known);
    writer_text(w, "obstacle", host.obstacle[0] != '\0' ? host.obstacle : NULL);
    writer_close_map(w);
    return COMMAND_REPLIED;
}

/* HOST <address> [DRAIN [reason]|OFF]: lists the host's instances, or prepares the event that starts or ends its drain.
 * The registry stores a host drain as an override without a service. */
enum command_outcome command_host(struct command_call *call)
{
    if (call->argc == 2)
        return list_host(call);
    if (command_is(&call->argv[2], "KEYS"))
        return list_keys(call);

    const char *host = authorized_host(call);
    if (host == NULL)
        return COMMAND_REPLIED;
    if (command_is(&call->argv[2], "SERVICES"))
        return list_services_of_host(call, host);

    bool is_off = call->argc == 3 && command_is(&call->argv[2], "OFF");
    if (!is_off && !command_is(&call->argv[2], "DRAIN"))
        return command_bad_arg(call, 2, "DRAIN, or OFF without a reason");
    struct override_origin origin;
    uint64_t machine;
    size_t argc = command_take_machine(call, 3, &machine);
    argc = take_origin(call, 3, argc, &origin);
    if (argc > 4)
        return command_bad_arg(call, 4, "MACHINE and a number");

    bool is_own_machine =
        stands_for_own_host(call->argv[1].text) && !registry_host_is_shared(call->server->registry, host, machine);
    if (!is_own_machine)
        machine = 0;

    call->event = (struct event){
        .type = EVENT_OVERRIDE,
        .id = host,
        .actor = &call->client->access.actor,
        .u.override = {
            .reason = argc > 3 ? call->argv[3].text : NULL, .origin = origin, .machine = machine, .is_off = is_off}};
    return COMMAND_EVENT;
}

/* ── GROUP ── */

/* Parses the arguments from the action on, without the origin. On failure, writes an error reply and returns false. */
static bool parse_group_action(struct command_call *call, size_t argc, struct override_request *q)
{
    size_t at = 4;
    const struct resp_arg *action = &call->argv[at++];
    q->is_off = command_is(action, "OFF") || command_is(action, "RESET");
    q->is_share = command_is(action, "SHARE") || command_is(action, "RESET");
    if (command_is(action, "SHARE") && at < argc) {
        q->share = call->argv[at++].text;
    } else if (!q->is_off && !command_is(action, "DRAIN")) {
        command_bad_arg(call, 4, "DRAIN, OFF, SHARE and a percentage, or RESET");
        return false;
    }

    if (!q->is_off && at + 1 < argc && command_is(&call->argv[at], "REASON")) {
        q->reason = call->argv[at + 1].text;
        at += 2;
    }
    q->is_forced = at < argc && command_is(&call->argv[at], "FORCE");
    if (q->is_forced)
        at++;
    if (at < argc)
        command_bad_arg(call, at, q->is_off ? "FORCE" : "REASON and a text, or FORCE");
    return at == argc;
}

static enum command_outcome list_group(struct command_call *call, const char *service, const struct override_request *q)
{
    const struct render_context context = command_context(call);
    struct override group;
    struct err e;
    if (service != NULL && !command_check_readable(call, service))
        return COMMAND_REPLIED;
    if (override_parse(service, NULL, q, &group, &e) != 0)
        return command_fail_err(call, &e);
    return command_start_listing(call, listing_of_group(&context, &group));
}

/* Only the drain of a whole region notes its services. */
static enum command_outcome list_services_of_region(struct command_call *call, const struct override_request *q)
{
    char key[sizeof("region=") + OVERRIDE_GROUP_MAX];
    struct override region;
    struct err e;
    if (!command_authorize(call, RIGHT_WRITE, NULL))
        return COMMAND_REPLIED;
    if (override_parse(NULL, NULL, q, &region, &e) != 0)
        return command_fail_err(call, &e);
    strcpy(stpcpy(key, "region="), region.group); /* No host has such a name. */
    return list_drained_services(call, 4, registry_region_drain(call->server->registry, region.group), key);
}

/* GROUP <service>|* TAG|REGION <name> [action]: lists the instances with a tag or in a region, or prepares the event
 * that starts or ends their drain, or a tag's share. */
enum command_outcome command_group(struct command_call *call)
{
    const char *service = command_is(&call->argv[1], "*") ? NULL : call->argv[1].text;
    struct override_request q = {0};
    if (command_is(&call->argv[2], "TAG"))
        q.tag = call->argv[3].text;
    else if (command_is(&call->argv[2], "REGION"))
        q.region = call->argv[3].text;
    else
        return command_bad_arg(call, 2, "TAG or REGION");
    if (call->argc == 4)
        return list_group(call, service, &q);
    if (service == NULL && command_is(&call->argv[4], "SERVICES"))
        return list_services_of_region(call, &q);

    size_t argc = take_origin(call, 5, call->argc, &q.origin);
    if (!command_authorize(call, RIGHT_WRITE, service) || !parse_group_action(call, argc, &q))
        return COMMAND_REPLIED;
    bool is_any_share = q.is_share && q.is_off && command_is(&call->argv[3], "*");
    if (is_any_share)
        q.tag = NULL;
    q.is_unlimited = q.origin.author != NULL;

    call->event = (struct event){
        .type = EVENT_OVERRIDE, .service = service, .actor = &call->client->access.actor, .u.override = q};
    return COMMAND_EVENT;
}
