/* Handles the protocol commands that modify the registry, such as REGISTER, RENEW and DEREGISTER. Each parses
 * its keywords, numbers and durations into an event. The registry validates the names and returns the result as an
 * effect, which command_reply.c encodes. */
#include <stdio.h>
#include <string.h>

#include "api/resp/command_private.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/nearest.h"
#include "base/text/number.h"
#include "control/core/registration.h"
#include "model/registry/backlog.h"

/* ── shared with command_steer.c ── */

const char *command_own_host(const struct command_call *call, char out[KEEPER_MAX + 1])
{
    snprintf(out, KEEPER_MAX + 1, "%s@%s", access_name(&call->client->access), command_client_host(call));
    return out;
}

void command_init_event(struct command_call *call, enum event_type type)
{
    call->event = (struct event){.type = type, .service = call->argv[1].text, .id = call->argv[2].text};
    call->event.actor = &call->client->access.actor;
}

size_t command_take_holder(struct command_call *call)
{
    if (call->argc < 5 || !command_is(&call->argv[call->argc - 2], "HOLDER"))
        return call->argc;
    call->event.holder = call->argv[call->argc - 1].text;
    return call->argc - 2;
}

size_t command_take_machine(const struct command_call *call, size_t n_fixed, uint64_t *machine)
{
    *machine = 0;
    if (call->argc < n_fixed + 2 || !command_is(&call->argv[call->argc - 2], "MACHINE"))
        return call->argc;
    return number_parse(call->argv[call->argc - 1].text, 0, UINT64_MAX, machine) ? call->argc - 2 : call->argc;
}

/* ── REGISTER ── */

#define PORT_OR_ADDRESS "a port, or an address that a port follows"

/* The parsed arguments of REGISTER. The strings point into argv. The lists have room for any request. */
struct register_args {
    struct spec_input in;
    const char *tags[RESP_ARGS_MAX], *checks[RESP_ARGS_MAX];
    struct meta meta[RESP_ARGS_MAX / 2];
    struct port_input ports[RESP_ARGS_MAX / 2];
    struct region_input region_addresses[RESP_ARGS_MAX / 2];
};

/* Replies that argv[at] is not an option of REGISTER, and suggests the closest one if there is any. */
static enum command_outcome reply_unknown_option(struct command_call *call, size_t at)
{
    struct nearest near;

    nearest_init(&near, call->argv[at].text);
    for (size_t i = 0; i < N_REGISTER_OPTIONS; i++)
        if (!attribute_table[i].is_internal)
            nearest_offer(&near, attribute_table[i].keyword);
    if (nearest_best(&near) != NULL)
        return command_fail(call, ERR_BADARG, "argument %zu: unknown REGISTER option \"%.*s\"; did you mean %s?", at,
                            QUOTED_MAX, call->argv[at].text, nearest_best(&near));
    return command_fail(call, ERR_BADARG,
                        "argument %zu: unknown REGISTER option \"%.*s\"; HELP REGISTER lists the options", at,
                        QUOTED_MAX, call->argv[at].text);
}

/* Returns the option of REGISTER with this keyword, or N_REGISTER_OPTIONS. */
static enum attribute_id find_option(const struct resp_arg *keyword)
{
    int initial = keyword->text[0] & ~ASCII_CASE_BIT; /* in upper case, to skip most string comparisons */

    for (enum attribute_id id = 0; id < N_REGISTER_OPTIONS; id++)
        if (initial == attribute_table[id].keyword[0] && command_is(keyword, attribute_table[id].keyword))
            return id;
    return N_REGISTER_OPTIONS;
}

/* Returns the number of arguments that follow an option's keyword. */
static size_t n_values_of(const struct attribute *option)
{
    if (option->type == ATTR_FLAG)
        return 0;
    return option->type == ATTR_MAP ? 2 : 1; /* A map entry has a key and a value. */
}

/* Parses the options from argv[first] on. On failure, writes an error reply and returns false. */
static bool register_parse(struct command_call *call, size_t first, struct register_args *args)
{
    const struct attribute_lists lists = {args->tags, args->checks, args->meta, args->ports, args->region_addresses};

    for (size_t i = first; i < call->argc;) {
        enum attribute_id id = find_option(&call->argv[i]);
        if (id == N_REGISTER_OPTIONS || attribute_table[id].is_internal) {
            (void)reply_unknown_option(call, i);
            return false;
        }

        const struct attribute *option = &attribute_table[id];
        size_t last = i + n_values_of(option);
        if (last >= call->argc) {
            (void)command_fail(call, ERR_BADARG, "argument %zu: %s requires a value: %s", i, option->keyword,
                               option->usage);
            return false;
        }
        if (attribute_input(&args->in, id) != NULL) {
            (void)command_fail(call, ERR_BADARG, "argument %zu: %s is given twice", i, option->keyword);
            return false;
        }

        const char *key = option->type == ATTR_MAP ? call->argv[i + 1].text : NULL;
        const char *value = option->type == ATTR_FLAG ? ATTRIBUTE_FLAG_SET : call->argv[last].text;
        attribute_add(&args->in, &lists, id, key, value);
        i = last + 1;
    }
    return true;
}

/* Sets the lease duration from TTL or the default. On failure, writes an error reply and returns false. */
static bool parse_lease(struct command_call *call, struct register_args *args)
{
    const struct registry_options *o = call->server->options;
    char low[DURATION_TEXT_MAX], high[DURATION_TEXT_MAX];
    uint64_t ms = o->lease_default_ms;

    if (args->in.ttl != NULL && duration_parse(args->in.ttl, &ms) != 0) {
        (void)command_fail(call, ERR_BADARG, "TTL \"%.*s\" must be a duration such as 500ms, 30s, 5m or 1h", QUOTED_MAX,
                           args->in.ttl);
        return false;
    }
    if (registry_allows_lease(o, ms)) {
        args->in.lease_ms = (uint32_t)ms;
        return true;
    }

    if (ms == 0)
        (void)command_fail(call, ERR_BADARG, "TTL 0 (permanent) needs allow_permanent in the server's configuration");
    else
        (void)command_fail(call, ERR_BADARG, "TTL \"%.*s\" must be %s to %s", QUOTED_MAX, cstr_or_empty(args->in.ttl),
                           duration_format(o->lease_min_ms, low), duration_format(o->lease_max_ms, high));
    return false;
}

/* Returns true if the metadata puts the instance on an external node. Only catalog/register checks whose node it is. */
static bool names_external_node(const struct spec_input *in)
{
    for (size_t k = 0; k < in->n_meta; k++)
        if (strcmp(in->meta[k].key, META_NODE) == 0)
            return true;
    return false;
}

/* Returns the attribute KEEPER, or NULL unless a client that keeps renewing leaves its lease to the server. */
static const char *keeper_of(const struct command_call *call, const struct spec_input *in, char out[KEEPER_MAX + 1])
{
    bool has_chosen_lease = in->ttl != NULL || in->lease_ms == 0;
    if (in->holder == NULL || has_chosen_lease)
        return NULL;
    return command_own_host(call, out);
}

/* Recognizes "80" and "53/udp". Neither is an address or a host name. */
static bool is_port(const char *text)
{
    size_t n_digits = strspn(text, "0123456789");
    return n_digits > 0 && (text[n_digits] == '\0' || text[n_digits] == '/');
}

/* Counts only upper case, because a host may well be named "node" or "client". */
static bool is_keyword(const struct resp_arg *a)
{
    enum attribute_id id = find_option(a);
    return id != N_REGISTER_OPTIONS && strcmp(a->text, attribute_table[id].keyword) == 0;
}

/* Returns the address of an instance that is registered without one. Consul's API has the same rule. */
static const char *default_address(const struct command_call *call)
{
    const struct access_client *client = &call->client->access;
    return client->is_local ? call->server->local_client_address : client->address;
}

/* REGISTER <service> [address] <port> [options]: builds the instance spec and returns COMMAND_EVENT, whose event holds
 * a reference to it, or writes an error reply. */
enum command_outcome command_register(struct command_call *call)
{
    struct register_args args;
    char author[AUTHOR_SIZE], keeper[KEEPER_MAX + 1];
    struct instance_spec *spec;
    struct err e;

    bool has_address = !is_port(call->argv[2].text);
    size_t port_at = has_address ? 3 : 2;
    if (has_address && (call->argc == port_at || find_option(&call->argv[port_at]) != N_REGISTER_OPTIONS))
        return command_bad_arg(call, 2, PORT_OR_ADDRESS);
    args.in = (struct spec_input){.address = has_address ? call->argv[2].text : default_address(call),
                                  .port = call->argv[port_at].text};
    if (!register_parse(call, port_at + 1, &args))
        return COMMAND_REPLIED;
    bool is_restored = args.in.node != NULL;        /* Only a restore states the node, even an empty one. */
    if (is_keyword(&call->argv[2]) && !is_restored) /* "REGISTER web TTL 30" lacks the port, and names no host. */
        return command_bad_arg(call, 2, PORT_OR_ADDRESS);
    if (!parse_lease(call, &args))
        return COMMAND_REPLIED;
    args.in.keeper = keeper_of(call, &args.in, keeper);
    args.in.author = access_author(&call->client->access, args.in.author, author);
    args.in.credential = access_credential(&call->client->access);

    /* These would let a client aim checks at the loopback interface of another host, or pose as another client. */
    bool names_node = args.in.node != NULL && args.in.node[0] != '\0';
    bool names_origin = names_node || args.in.client != NULL;
    if (names_origin && !command_authorize(call, RIGHT_ADMIN, NULL))
        return COMMAND_REPLIED;
    if ((names_origin || names_external_node(&args.in)) && !command_authorize(call, RIGHT_WRITE, NULL))
        return COMMAND_REPLIED;

    if (registration_spec_new(call->server->registry, call->argv[1].text, &args.in, &spec, &e) != 0)
        return command_fail_err(call, &e);
    call->event = (struct event){.type = EVENT_REGISTER, .service = call->argv[1].text, .id = spec->id};
    call->event.actor = &call->client->access.actor;
    call->event.u.reg.spec = spec;
    call->event.u.reg.is_restored = is_restored;
    return COMMAND_EVENT;
}

/* ── RENEW, DEREGISTER, REPORT ── */

/* RENEW <service> <id> [HOLDER name]: prepares the event that extends a lease. The caller submits it and replies. */
enum command_outcome command_renew(struct command_call *call)
{
    command_init_event(call, EVENT_RENEW);
    if (command_take_holder(call) > 3)
        return command_bad_arg(call, 3, "HOLDER and a name");
    return COMMAND_EVENT;
}

/* HEARTBEAT <holder> [WITHLOAD] [MACHINE number]: replies with the milliseconds until the next one is due, and with
 * WITHLOAD also whether all nodes are overloaded. It renews no lease. If it ends the drain of a former machine, the
 * reply is that of HOST OFF, whose 1 asks for the next one at once. */
enum command_outcome command_heartbeat(struct command_call *call)
{
    const struct command_server *s = call->server;
    const struct access_client *access = &call->client->access;
    uint64_t machine;
    bool wants_load = call->argc > 2 && command_is(&call->argv[2], "WITHLOAD");
    size_t n_fixed = wants_load ? 3 : 2;
    if (command_take_machine(call, n_fixed, &machine) > n_fixed)
        return command_bad_arg(call, n_fixed, "MACHINE and a number");

    const char *own = command_own_host(call, call->own_host);
    struct host_client *client = NULL;
    if (access_may_write_some(access)) { /* A reader must not speak for root, whose name and host it shares. */
        call->client->heartbeat_key = registry_client_key(s->registry, own, call->argv[1].text);
        client = registry_client(s->registry, call->client->heartbeat_key);
    }
    bool may_drain = access_may_drain_own_host(access);
    if (client != NULL && may_drain)
        client->machine = machine;

    if (!s->is_starting && registry_drain_is_inherited(s->registry, own, machine) && may_drain) {
        call->event =
            (struct event){.type = EVENT_OVERRIDE, .id = own, .actor = &access->actor, .u.override.is_off = true};
        return COMMAND_EVENT;
    }

    bool is_behind = registry_is_behind(s->registry, s->time->now_ms);
    if (wants_load)
        resp_array(&call->reply, 2);
    resp_int(&call->reply, suspicions_heartbeat(s->suspicions, client, is_behind, s->time->now_ms));
    if (wants_load)
        resp_bool(&call->reply, registry_is_overloaded(s->registry, s->time->now_ms));
    return COMMAND_REPLIED;
}

/* DEREGISTER <service> <id> [HOLD duration | CRASHED | RELEASE] [HOLDER name]: prepares the event. HOLD blocks
 * re-registration of the ID for that time, and RELEASE only ends such a block. CRASHED makes the removal a failure. */
enum command_outcome command_deregister(struct command_call *call)
{
    uint64_t hold_max_ms = call->server->options->lease_max_ms;
    uint64_t hold_ms = 0;
    char max_text[DURATION_TEXT_MAX];

    command_init_event(call, EVENT_DEREGISTER);
    size_t argc = command_take_holder(call);
    if (argc == 4 && command_is(&call->argv[3], "RELEASE")) {
        call->event.u.deregister.ends_hold = true;
        return command_authorize(call, RIGHT_OPERATOR, NULL) ? COMMAND_EVENT : COMMAND_REPLIED;
    }

    bool has_crashed = argc > 3 && command_is(&call->argv[3], "CRASHED");
    if (has_crashed && argc > 4)
        return command_fail(call, ERR_BADARG, "argument 4: CRASHED takes no value");
    if (argc > 5)
        return command_bad_arg(call, 5, "HOLDER and a name");
    if (argc > 3 && !has_crashed) {
        if (!command_is(&call->argv[3], "HOLD"))
            return command_bad_arg(call, 3, "HOLD, CRASHED, or HOLDER and a name");
        if (argc == 4)
            return command_fail(call, ERR_BADARG, "argument 3: HOLD requires a value: HOLD duration");
        int rc = duration_parse(call->argv[4].text, &hold_ms);
        if (rc != 0 || hold_ms > hold_max_ms)
            return command_fail(call, ERR_BADARG, "HOLD \"%.*s\" must be a duration of at most %s", QUOTED_MAX,
                                call->argv[4].text, duration_format(hold_max_ms, max_text));
    }

    call->event.u.deregister.hold_ms = hold_ms;
    call->event.u.deregister.has_crashed = has_crashed;
    return COMMAND_EVENT;
}

/* Returns CHECK_NONE for an invalid status. */
static enum check_status reported_status(const struct resp_arg *a)
{
    if (command_is(a, "PASSING"))
        return CHECK_PASSING;
    if (command_is(a, "WARNING"))
        return CHECK_WARNING;
    if (command_is(a, "CRITICAL"))
        return CHECK_CRITICAL;
    return CHECK_NONE;
}

/* Reads the option of REPORT whose keyword is argument `k`. Returns COMMAND_EVENT, or writes an error reply. */
static enum command_outcome read_report_option(struct command_call *call, size_t k, struct check_report *report)
{
    const struct resp_arg *keyword = &call->argv[k], *value = &call->argv[k + 1];

    if (command_is(keyword, "CHECK") && report->check == NULL) {
        report->check = value->text;
    } else if (command_is(keyword, "FAILURE") && report->failure == FAILURE_NONE) {
        report->failure = failure_kind_parse(value->text);
        if (report->failure == FAILURE_NONE)
            return command_bad_arg(call, k + 1, "ERROR, REFUSED or TIMEOUT");
        if (report->status != CHECK_CRITICAL)
            return command_fail(call, ERR_BADARG, "FAILURE needs the status CRITICAL");
    } else if (command_is(keyword, "FAILING") && !report->is_provisional) {
        uint64_t seconds;
        if (!command_parse_number(value, &seconds))
            return command_bad_arg(call, k + 1, "a number of seconds");
        if (report->status == CHECK_PASSING)
            return command_fail(call, ERR_BADARG, "FAILING needs the status CRITICAL or WARNING");
        report->is_provisional = true;
        report->failing_s = (uint8_t)MIN(seconds, FAILING_MAX_S);
    } else if (command_is(keyword, "PUBLIC") && report->public_len == 0) {
        uint64_t len;
        if (!command_parse_number(value, &len) || len == 0 || len >= CHECK_OUTPUT_MAX)
            return command_bad_arg(call, k + 1, "a number from 1 to 511");
        report->public_len = (uint16_t)len;
    } else if (command_is(keyword, "PASSED") && report->passed_age_ms == 0) {
        uint64_t age_ms;
        if (!command_parse_number(value, &age_ms) || age_ms == 0)
            return command_bad_arg(call, k + 1, "a positive number of milliseconds");
        report->passed_age_ms = (uint32_t)MIN(age_ms, UINT32_MAX);
    } else {
        return command_bad_arg(call, k, "CHECK, FAILURE, FAILING, PUBLIC or PASSED, each at most once");
    }
    return COMMAND_EVENT;
}

/* REPORT <service> <id> <status> [note] [OPTION value]...: prepares the event that sets the status of a TTL check. */
enum command_outcome command_report(struct command_call *call)
{
    struct check_report report = {.status = reported_status(&call->argv[3])};
    size_t k = 4;

    if (report.status == CHECK_NONE)
        return command_bad_arg(call, 3, "PASSING, WARNING or CRITICAL");
    bool has_note = call->argc % 2 == 1; /* The options come in pairs. */
    if (has_note)
        report.note = call->argv[k++].text;
    for (; k < call->argc; k += 2)
        if (read_report_option(call, k, &report) != COMMAND_EVENT)
            return COMMAND_REPLIED;
    command_init_event(call, EVENT_REPORT);
    call->event.u.report = report;
    return COMMAND_EVENT;
}

void command_event_release(struct event *ev)
{
    if (ev->type == EVENT_REGISTER)
        spec_unref(ev->u.reg.spec);
}
