/* Works out whether the affected services can spare the instances of a drain, for `rollcall drain --wait`. Each service
 * is judged from a consistent listing, so a lagging node cannot hide the drain of another host. A long one is read only
 * until an instance proves that the service can spare the targets. Only the node that owns an instance knows when it
 * was probed, and is asked if that matters.
 *
 * An instance without a check is up even if its port has never been open. That suits DNS but not a guard, so the client
 * tries the port itself. An owner that has restarted or adopted an instance knows of no earlier drain and trusts the
 * grade; assuming one would make a planned shutdown wait whenever it stops a node. */
#include "cli/drain/disruption.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "cli/drain/instance_port.h"
#include "cli/list/tables.h"
#include "client/cmdline/screen.h"
#include "model/registry/override/override.h"

#define SINGLE_FETCHES_MAX 50    /* For more targets, one listing of their service is cheaper. */
#define SETTLE_MS          10000 /* how long an instance must have lasted if a crash loop is likely */

static const char closed_port[] = "its port refuses connections; unless it has crashed, see drain in rollcall(1)";

/* Some instances of a listing, which it borrows. */
struct instance_subset {
    const struct reply **items;
    size_t n;
};

struct assessment {
    struct cli *cli;
    const struct disruption_scope *scope;
    enum disruption_question question;
    const struct disruption *before; /* See disruption_reassess. Otherwise NULL. */
    struct disruption *out;
    uint64_t waited_ms;   /* from scope->start_ms to the first request */
    struct reply nodes;   /* The reply to NODES, once it is needed. */
    bool *is_unreachable; /* for each of them, so that it costs only one timeout */

    const char *service; /* the one that is being judged */
    const char **ids;    /* of its targets, sorted */
    size_t n_ids;
    char asked_id[INSTANCE_ID_MAX + 1]; /* the instance that an owner was last asked about, or "" */
    struct reply owners_reply;          /* that instance, or null */
};

/* ── instances ── */

static const char *id_of(const struct reply *instance)
{
    return reply_field_text(instance, "id", "");
}

static bool has_host_drain(const struct reply *instance)
{
    return reply_field(instance, "host_drain") != NULL;
}

bool disruption_is_drained(const struct reply *instance)
{
    return reply_field_is_true(instance, "draining") || has_host_drain(instance) ||
           reply_field(instance, "drains") != NULL;
}

/* Finds a drain of the instance's tags or region, other than that of `selection`, which may be NULL. */
static bool find_group_drain(const struct reply *instance, const struct cli_selection *selection, struct override *out)
{
    const struct reply *drains = reply_field_list(instance, "drains");
    for (size_t k = 0; k < drains->n; k++) {
        if (override_from_reply(&drains->items[k], out, NULL) != 0 || !override_is_for_group(out))
            continue;
        if (selection == NULL)
            return true;
        const char *selected = out->target == OVERRIDE_TAG ? selection->tag : selection->region;
        bool has_same_service = label_equal(out->service, cstr_or_empty(selection->service));
        if (!has_same_service || !label_equal(out->group, cstr_or_empty(selected)))
            return true;
    }
    return false;
}

static bool is_up(const struct reply *instance)
{
    return strcmp(reply_field_text(instance, "grade", ""), "up") == 0;
}

static bool is_settled(const struct reply *instance)
{
    return reply_field_number(instance, "registered_ms", 0) >= SETTLE_MS;
}

/* A drained instance has the grade down, whatever its checks say. */
static bool passes_checks(const struct reply *instance)
{
    const struct reply *checks = reply_field_list(instance, "checks");
    for (size_t k = 0; k < checks->n; k++) {
        const char *status = reply_field_text(&checks->items[k], "status", "");
        bool passes = strcmp(status, "passing") == 0 || strcmp(status, "warning") == 0;
        if (!passes && reply_field(&checks->items[k], "tag") == NULL)
            return false;
    }
    return true;
}

/* ── whether an instance works ── */

/* Fetches the instance a->asked_id from its owner. It stays null if that node cannot be reached. */
static void ask_owner(struct assessment *a, const char *owner)
{
    if (a->is_unreachable == NULL) {
        cli_fetch_optional(a->cli, "NODES", NULL, &a->nodes);
        a->is_unreachable = xcalloc(a->nodes.n + 1, sizeof(*a->is_unreachable));
    }
    for (size_t i = 0; i < a->nodes.n; i++) {
        const struct reply *node = &a->nodes.items[i];
        if (a->is_unreachable[i] || strcmp(reply_field_text(node, "name", ""), owner) != 0)
            continue;
        struct cli at_node = *a->cli;
        struct pager found;
        at_node.client.server = reply_field_text(node, "address", "");
        cli_find(&at_node, a->service, a->asked_id, "", true, &found);
        for (struct reply *item; a->owners_reply.n == 0 && (item = pager_next(&found)) != NULL;)
            if (label_equal(id_of(item), a->asked_id))
                a->owners_reply = reply_take(item);
        a->is_unreachable[i] = connection_finish(&at_node, &found) != 0;
        return;
    }
}

/* Returns the instance as its owner lists it, until the next call. Returns `instance` if that would add nothing. */
static const struct reply *owners_view(struct assessment *a, const struct reply *instance)
{
    const char *owner = reply_field_text(instance, "owner", NULL);
    if (owner == NULL || reply_field_list(instance, "checks")->n == 0)
        return instance;
    if (strcmp(a->asked_id, id_of(instance)) != 0) {
        reply_fini(&a->owners_reply);
        CSTR_COPY(a->asked_id, id_of(instance));
        ask_owner(a, owner);
    }
    return a->owners_reply.n > 0 ? &a->owners_reply : instance;
}

/* Returns whether the instance is up, and its port is not known to be closed. */
static bool may_serve(struct assessment *a, const struct reply *instance)
{
    return is_up(instance) && !instance_port_is_closed(owners_view(a, instance), a->scope->selection.is_server_here);
}

static const char *describe_state(const struct reply *instance)
{
    return reply_field_text(instance, "finding_text", reply_field_text(instance, "state", ""));
}

/* Returns why the instance does not work, or NULL. The text is valid until the next call. Notes the instance if only
 * its grade says that it works. */
static const char *find_obstacle(struct assessment *a, const struct reply *listed)
{
    if (!is_up(listed))
        return describe_state(listed);
    if (a->scope->is_wary && !is_settled(listed))
        return "it has only just registered";

    const struct reply *instance = owners_view(a, listed);
    if (!is_up(instance))
        return describe_state(instance);
    if (reply_field(instance, "probed") != NULL)
        return reply_field_is_true(instance, "probed") ? NULL : "no probe has passed since its drain";
    if (instance_port_is_closed(instance, a->scope->selection.is_server_here))
        return closed_port;

    screen_text(buf_separate(&a->out->unproven, ", "), a->service);
    buf_putc(&a->out->unproven, ' ');
    screen_text(&a->out->unproven, id_of(instance));
    return NULL;
}

/* Returns a check whose latest result is a failure other than a timeout, which overload can cause, or else NULL. */
static const struct reply *find_failed_check(const struct reply *instance)
{
    const struct reply *checks = reply_field_list(instance, "checks");
    for (size_t k = 0; k < checks->n; k++) {
        const struct reply *check = &checks->items[k];
        enum failure_kind kind = failure_kind_parse(reply_field_text(check, "failure", ""));
        bool has_failed = kind != FAILURE_NONE || strcmp(reply_field_text(check, "status", ""), "critical") == 0;
        if (has_failed && kind != FAILURE_TIMEOUT && reply_field(check, "tag") == NULL)
            return check;
    }
    return NULL;
}

/* Names each service once. `id` may be NULL. */
static void add_awaited(struct assessment *a, const char *id, const char *condition)
{
    struct buf option = {0};
    buf_puts(&option, "--except ");
    screen_text(&option, a->service);
    buf_putc(&option, ' ');
    if (strstr(buf_cstr(&a->out->exceptions), buf_cstr(&option)) == NULL) {
        struct buf *out = buf_separate(&a->out->awaited, ", ");
        screen_text(out, a->service);
        buf_puts(out, " (");
        if (id != NULL) {
            screen_text(out, id);
            buf_puts(out, ": ");
        }
        screen_text(out, condition);
        buf_putc(out, ')');
        buf_puts(&a->out->exceptions, buf_cstr(&option));
    }
    buf_fini(&option);
}

/* Records whether a released instance works, and any failure. Returns why it does not work, as find_obstacle does. */
static const char *examine_released(struct assessment *a, const struct reply *listed)
{
    struct disruption_target *target = disruption_find_target(a->out, a->service, id_of(listed));
    const char *obstacle = find_obstacle(a, listed);
    const struct reply *instance = owners_view(a, listed);
    const struct reply *check = find_failed_check(instance);

    if (obstacle == closed_port)
        CSTR_COPY(target->failure, DISRUPTION_REFUSED);
    else if (check != NULL)
        snprintf(target->failure, sizeof(target->failure), "%s: %s", list_check_name(check),
                 reply_field_text(check, "output", "failed"));
    else if (!is_up(listed) && !reply_field_is_true(listed, "served"))
        CSTR_COPY(target->failure, describe_state(listed));

    if (obstacle == NULL && check != NULL)
        obstacle = "its latest probe has failed";
    target->is_working = obstacle == NULL;
    target->has_port = instance_port_init(&target->port, listed, a->scope->selection.is_server_here);
    return obstacle;
}

/* Why a service is awaited. */
struct example {
    char id[INSTANCE_ID_MAX + 1]; /* "" until there is one */
    char reason[2 * ERR_TEXT_MAX];
};

/* Returns true if there is no obstacle. Otherwise it may become the example, which prefers an instance that is up. */
static bool note_obstacle(struct example *example, const struct reply *instance, const char *obstacle)
{
    if (obstacle != NULL && (example->id[0] == '\0' || is_up(instance))) {
        CSTR_COPY(example->id, id_of(instance));
        CSTR_COPY(example->reason, obstacle);
    }
    return obstacle == NULL;
}

/* Awaits the service unless one of the targets works, or there is none. */
static void await_released(struct assessment *a, struct instance_subset targets)
{
    struct example example = {.id = ""};
    bool has_working = false;
    for (size_t i = 0; i < targets.n; i++)
        has_working |= note_obstacle(&example, targets.items[i], examine_released(a, targets.items[i]));
    if (targets.n > 0)
        screen_text(buf_separate(&a->out->released, ", "), a->service);
    if (targets.n > 0 && !has_working)
        add_awaited(a, example.id, example.reason);
}

/* Names the command that ends the drain of this other instance. */
static void note_drain(const struct assessment *a, struct example *out, const struct reply *instance)
{
    struct override group;
    CSTR_COPY(out->id, id_of(instance));
    if (find_group_drain(instance, NULL, &group)) {
        struct buf selection = {0};
        override_print_target(&group, &selection);
        snprintf(out->reason, sizeof(out->reason),
                 "its %s is drained; to end that, run `rollcall drain --off --wait %s`",
                 group.target == OVERRIDE_TAG ? "tag" : "region", buf_cstr(&selection));
        buf_fini(&selection);
    } else if (!has_host_drain(instance))
        snprintf(out->reason, sizeof(out->reason),
                 "it is drained; to end that, run `rollcall drain --off --wait %s %s`", a->service, id_of(instance));
    else
        snprintf(out->reason, sizeof(out->reason),
                 "its host is drained; to end that, run `rollcall drain --off --wait --host %s` as an admin, or, "
                 "if it has drained itself, `rollcall drain --off --wait --self` there",
                 reply_field_text(instance, "host_name", reply_field_text(instance, "address", "")));
}

/* Returns whether a drain remains when that of the selection has ended. */
static bool has_other_drain(const struct cli_selection *selection, const struct reply *instance)
{
    struct override group;
    bool ends_own_drain = selection_is_instance(selection) || selection->only != NULL;
    if (reply_field_is_true(instance, "draining") && !ends_own_drain)
        return true;
    if (has_host_drain(instance) && !selection_is_whole_host(selection))
        return true;
    return find_group_drain(instance, selection, &group);
}

/* Awaits the service if the end of a drain could serve a target on the strength of a pass from before its restart. */
static void await_new_probes(struct assessment *a, struct instance_subset targets)
{
    for (size_t i = 0; i < targets.n; i++) {
        if (!disruption_is_drained(targets.items[i]) || has_other_drain(&a->scope->selection, targets.items[i]))
            continue;
        const struct reply *instance = owners_view(a, targets.items[i]);
        if (passes_checks(instance) && (uint64_t)reply_field_number(instance, "passed_ms", 0) > a->waited_ms) {
            add_awaited(a, id_of(instance), "it may have restarted");
            return;
        }
    }
}

/* ── names that become empty ── */

/* The check tags of the targets that no other instance that is up has shown yet. */
struct sole_tags {
    const char **items;
    size_t n;
};

static void add_sole_tags(struct sole_tags *sole, const struct reply *target)
{
    const struct reply *tags = reply_field_list(target, "check_tags");
    for (size_t k = 0; k < tags->n; k++) {
        const char *tag = reply_text(&tags->items[k], "");
        bool is_new = true;
        for (size_t i = 0; i < sole->n; i++)
            is_new &= !label_equal(sole->items[i], tag);
        sole->items = xreallocarray(sole->items, sole->n + 1, sizeof(*sole->items));
        if (is_new)
            sole->items[sole->n++] = tag;
    }
}

static void remove_shared_tags(struct sole_tags *sole, const struct reply *other)
{
    size_t n_kept = 0;
    for (size_t i = 0; i < sole->n; i++)
        if (!cli_lists_label(other, "tags", sole->items[i]))
            sole->items[n_kept++] = sole->items[i];
    sole->n = n_kept;
}

/* ── services ── */

bool disruption_is_excepted(const struct disruption_scope *scope, const char *service)
{
    for (size_t i = 0; i < scope->n_excepted; i++)
        if (label_equal(scope->excepted[i], service))
            return true;
    return false;
}

static bool match_exception(struct assessment *a)
{
    bool is_excepted = false;
    for (size_t i = 0; i < a->scope->n_excepted; i++)
        if (label_equal(a->scope->excepted[i], a->service))
            is_excepted = a->out->is_matched[i] = true;
    return is_excepted;
}

/* Returns a target of the service that may be serving requests, or was before the drain, or else NULL. That includes
 * one that has yet to be probed, because it may be the only instance that works. A closed port may still serve UDP, or
 * other hosts, but unless it `is_last`, another instance that is up can replace it. */
static const struct disruption_target *find_needed_target(const struct assessment *a, bool is_last)
{
    const struct disruption *d = a->before != NULL ? a->before : a->out;
    for (size_t i = 0; i < d->n_targets; i++) {
        const struct disruption_target *target = &d->targets[i];
        bool is_needed = is_last ? target->is_up : target->may_serve;
        if (is_needed && label_equal(target->service, a->service))
            return target;
    }
    return NULL;
}

static bool selects_by_address(const struct assessment *a)
{
    return a->scope->selection.is_self && a->scope->selection.service != NULL;
}

static bool is_target(const struct assessment *a, const struct reply *instance)
{
    const char *id = id_of(instance);
    return bsearch(&id, a->ids, a->n_ids, sizeof(*a->ids), cstr_compare_items) != NULL ||
           (selects_by_address(a) && selection_is_on_this_host(&a->scope->selection, instance));
}

/* What the instances other than the targets have shown. */
struct others {
    bool is_any_up;
    bool can_serve;         /* One works or, if no target is needed, may serve. */
    struct example failing; /* undrained */
    struct example drained; /* by an operator */
    struct sole_tags tags;
};

static void examine_others(struct assessment *a, struct pager *listing, struct others *o)
{
    bool needs_proof = find_needed_target(a, false) != NULL;
    for (const struct reply *instance; (!o->can_serve || o->tags.n > 0) && (instance = pager_next(listing)) != NULL;) {
        if (is_target(a, instance))
            continue;
        if (disruption_is_drained(instance)) {
            if (!reply_field_is_true(instance, "stopping"))
                note_drain(a, &o->drained, instance);
            continue;
        }
        if (is_up(instance)) {
            o->is_any_up = true;
            remove_shared_tags(&o->tags, instance);
        }
        if (!o->can_serve)
            o->can_serve = needs_proof || !is_up(instance)
                               ? note_obstacle(&o->failing, instance, find_obstacle(a, instance))
                               : may_serve(a, instance);
    }
}

/* Answers DISRUPTION_MAY_DRAIN. */
static void await_others(struct assessment *a, struct instance_subset targets, struct pager *listing)
{
    struct others o = {.is_any_up = false};
    for (size_t i = 0; i < targets.n; i++)
        add_sole_tags(&o.tags, targets.items[i]);
    examine_others(a, listing, &o);

    const struct disruption_target *needed = find_needed_target(a, !o.is_any_up);
    const struct example *example = o.failing.id[0] != '\0' ? &o.failing : &o.drained;
    if (!o.can_serve && needed == NULL)
        screen_text(buf_separate(&a->out->emptied, ", "), a->service);
    else if (!o.can_serve && example->id[0] == '\0')
        add_awaited(a, needed->id, "it is the last one in service");
    else if (!o.can_serve)
        add_awaited(a, example->id, example->reason);
    a->out->awaits_drain |= !o.can_serve && needed != NULL && example == &o.drained && example->id[0] != '\0';

    for (size_t i = 0; i < o.tags.n; i++) {
        screen_text(buf_separate(&a->out->emptied, ", "), o.tags.items[i]);
        buf_putc(&a->out->emptied, '.');
        screen_text(&a->out->emptied, a->service);
    }
    free(o.tags.items);
}

static void add_target(struct assessment *a, const struct reply *instance)
{
    struct disruption_target *target = disruption_add_target(a->out);
    CSTR_COPY(target->service, a->service);
    CSTR_COPY(target->id, id_of(instance));
    target->is_up = is_up(instance);
    target->may_serve = a->question == DISRUPTION_MAY_DRAIN && may_serve(a, instance);
    target->has_own_drain = reply_field_is_true(instance, "draining");
    if (disruption_is_drained(instance))
        CSTR_COPY(target->failure, "it is drained");
    else
        a->out->n_undrained++;
}

/* Appends the target with this ID, or all targets if it is NULL. */
static int fetch_target(struct assessment *a, const char *id, struct reply *out)
{
    struct pager found;
    if (id != NULL)
        cli_find(a->cli, a->service, id, "", true, &found);
    else
        cli_list_service(a->cli, a->service, true, &found);
    for (struct reply *instance; (instance = pager_next(&found)) != NULL;)
        if (id != NULL ? strcmp(id_of(instance), id) == 0 : is_target(a, instance))
            reply_append(out, instance);
    return cli_end_list(a->cli, "LIST", &found);
}

static int fetch_targets(struct assessment *a, struct reply *out)
{
    if (selects_by_address(a) || a->n_ids > SINGLE_FETCHES_MAX)
        return fetch_target(a, NULL, out);
    int status = CLI_OK;
    for (size_t k = 0; k < a->n_ids && status == CLI_OK; k++)
        if (k == 0 || strcmp(a->ids[k], a->ids[k - 1]) != 0) /* Two keys of a host can select an instance. */
            status = fetch_target(a, a->ids[k], out);
    return status;
}

/* `with_targets` has all of the service's targets, and perhaps other instances. Only DISRUPTION_MAY_DRAIN needs
 * the `listing` of all. */
static void judge_service(struct assessment *a, const struct reply *with_targets, struct pager *listing)
{
    struct instance_subset targets = {.items = xcalloc(with_targets->n + 1, sizeof(*targets.items))};
    size_t n_earlier = a->out->n_targets;
    for (size_t i = 0; i < with_targets->n; i++) {
        const struct reply *instance = &with_targets->items[i];
        if (instance->type == REPLY_NULL || !is_target(a, instance))
            continue;
        add_target(a, instance);
        if (a->question != DISRUPTION_IS_RELEASED || !disruption_is_drained(instance) ||
            reply_field_is_true(instance, "stopping"))
            targets.items[targets.n++] = instance;
    }

    bool has_left = !selection_is_instance(&a->scope->selection) && a->n_ids > 0 && a->out->n_targets == n_earlier;
    if (!match_exception(a)) {
        if (a->question == DISRUPTION_MAY_DRAIN)
            await_others(a, targets, listing);
        else if (a->question == DISRUPTION_MAY_RELEASE)
            await_new_probes(a, targets);
        else if (has_left)
            add_awaited(a, a->ids[0], "it has just left");
        else
            await_released(a, targets);
    }
    free(targets.items);
}

/* Judges a service whose listing is too long to hold. */
static int assess_large_service(struct assessment *a)
{
    struct reply targets = {.type = REPLY_LIST};
    int status = fetch_targets(a, &targets);
    if (status == CLI_OK && a->question == DISRUPTION_MAY_DRAIN) {
        struct pager listing;
        cli_list_service(a->cli, a->service, true, &listing);
        judge_service(a, &targets, &listing);
        status = cli_end_list(a->cli, "LIST", &listing);
    } else if (status == CLI_OK) {
        judge_service(a, &targets, NULL);
    }
    reply_fini(&targets);
    return status;
}

/* Judges a->service, whose targets have the `n` IDs. Sorts these. */
static int assess_service(struct assessment *a, const char **ids, size_t n)
{
    struct pager listing;
    qsort(ids, n, sizeof(*ids), cstr_compare_items);
    a->ids = ids;
    a->n_ids = n;

    cli_list_service(a->cli, a->service, true, &listing);
    bool is_large = listing.n_unread > 0;
    if (!is_large && listing.error.code == 0)
        judge_service(a, &listing.first, &listing);
    int status = cli_end_list(a->cli, "LIST", &listing);
    if (is_large)
        status = assess_large_service(a);

    a->asked_id[0] = '\0';
    reply_fini(&a->owners_reply);
    return status;
}

/* ── hosts, tags and regions ── */

static const char *service_of(const struct reply *item)
{
    return reply_field_text(item, "service", "");
}

static bool has_settled_instance(const struct reply *listing, const char *service)
{
    for (size_t i = 0; i < listing->n; i++)
        if (label_equal(service_of(&listing->items[i]), service) && is_settled(&listing->items[i]))
            return true;
    return false;
}

/* Awaits each service whose instance on the host has crashed or expired. The alert outlasts its return only in a crash
 * loop, in which it may work for a moment each time. */
static int await_lost_services(struct assessment *a, const struct reply *listing)
{
    struct override_host host;
    struct pager alerts;
    const struct host_keys *keys = &a->scope->selection.found.keys;
    if (keys->n == 0 || override_host_parse(host_key_without_token(keys->items[0]), &host, NULL) != 0)
        return CLI_OK;
    cli_list(a->cli, (const char *const[]){"ALERTS"}, 1, &alerts);
    for (const struct reply *alert; (alert = pager_next(&alerts)) != NULL;) {
        const char *event = reply_field_text(alert, "event", "");
        a->service = service_of(alert);
        bool is_loss = strcmp(event, "crashed") == 0 || strcmp(event, "expired") == 0;
        bool is_in_scope =
            cstr_list_contains(reply_field_text(alert, "address", ""), host.text) &&
            (a->scope->selection.service == NULL || label_equal(a->scope->selection.service, a->service));
        if (is_loss && is_in_scope && !has_settled_instance(listing, a->service) && !match_exception(a))
            add_awaited(a, id_of(alert), event);
    }
    return cli_end_list(a->cli, "ALERTS", &alerts);
}

/* Judges a->service, whose targets are among the `n` instances. */
static int assess_among(struct assessment *a, const struct reply *instances, size_t n)
{
    const char **ids = xcalloc(n + 1, sizeof(*ids));
    size_t n_ids = 0;
    for (size_t i = 0; i < n; i++)
        if (label_equal(service_of(&instances[i]), a->service))
            ids[n_ids++] = id_of(&instances[i]);

    int status = assess_service(a, ids, n_ids);
    free(ids);
    return status;
}

static bool has_service(const struct reply *listing, const char *service)
{
    for (size_t i = 0; i < listing->n; i++)
        if (label_equal(service_of(&listing->items[i]), service))
            return true;
    return false;
}

/* Awaits the services in `taken_out` that the host or region lacks. It has `n_present` services. A drain that had no
 * room for all names gives only their number. */
static void await_taken_out(struct assessment *a, const struct reply *listing, size_t n_present,
                            const struct reply *taken_out)
{
    for (size_t i = 0; i < taken_out->n; i++) {
        a->service = reply_text(&taken_out->items[i], NULL);
        if (a->service == NULL || has_service(listing, a->service))
            continue;
        if (match_exception(a))
            a->out->has_retired = true;
        else
            add_awaited(a, NULL, "it has not registered again since the drain");
    }

    for (size_t i = 0; i < a->scope->n_excepted; i++)
        n_present += !has_service(listing, a->scope->excepted[i]);
    if (a->out->awaited.len == 0 && n_present < taken_out->n)
        buf_printf(&a->out->awaited, "%zu more of the %zu services that were drained", taken_out->n - n_present,
                   taken_out->n);
}

/* Judges the selected service of the host or the group, or else each one. */
static int assess_selection(struct assessment *a)
{
    const struct cli_selection *selection = &a->scope->selection;
    struct reply listing;
    size_t n_services = 0;
    int status = selection_list(a->cli, selection, &listing);
    if (status == CLI_OK && selection->service != NULL)
        status = assess_among(a, listing.items, listing.n);

    for (size_t start = 0, end = 0; selection->service == NULL && start < listing.n && status == CLI_OK; start = end) {
        a->service = service_of(&listing.items[start]);
        while (end < listing.n && strcmp(service_of(&listing.items[end]), a->service) == 0)
            end++;
        status = assess_among(a, listing.items + start, end - start);
        n_services++;
    }

    if (status == CLI_OK && a->question == DISRUPTION_IS_RELEASED)
        status = await_lost_services(a, &listing);
    for (size_t k = 0; status == CLI_OK && a->question == DISRUPTION_IS_RELEASED && k < HOST_KEYS_MAX; k++)
        await_taken_out(a, &listing, n_services, &a->scope->taken_out[k]);
    reply_fini(&listing);
    return status;
}

static int assess(struct assessment a)
{
    const char *id = a.scope->selection.instance.id;
    a.service = a.scope->selection.service;
    a.waited_ms = clock_mono_ms() - a.scope->start_ms;
    *a.out = (struct disruption){.n_targets = 0};

    int status = selection_is_instance(&a.scope->selection) ? assess_service(&a, &id, 1) : assess_selection(&a);
    reply_fini(&a.nodes);
    free(a.is_unreachable);
    return status;
}

int disruption_assess(struct cli *cli, const struct disruption_scope *scope, enum disruption_question question,
                      struct disruption *out)
{
    return assess((struct assessment){.cli = cli, .scope = scope, .question = question, .out = out});
}

int disruption_reassess(struct cli *cli, const struct disruption_scope *scope, const struct disruption *before,
                        struct disruption *out)
{
    return assess((struct assessment){
        .cli = cli, .scope = scope, .question = DISRUPTION_MAY_DRAIN, .before = before, .out = out});
}

struct disruption_target *disruption_find_target(const struct disruption *d, const char *service, const char *id)
{
    for (size_t i = 0; i < d->n_targets; i++)
        if (label_equal(d->targets[i].service, service) && label_equal(d->targets[i].id, id))
            return &d->targets[i];
    return NULL;
}

struct disruption_target *disruption_add_target(struct disruption *d)
{
    d->targets = xreallocarray(d->targets, d->n_targets + 1, sizeof(*d->targets));
    d->targets[d->n_targets] = (struct disruption_target){.is_up = false};
    return &d->targets[d->n_targets++];
}

void disruption_fini(struct disruption *d)
{
    free(d->targets);
    buf_fini(&d->released);
    buf_fini(&d->awaited);
    buf_fini(&d->exceptions);
    buf_fini(&d->unproven);
    buf_fini(&d->emptied);
    *d = (struct disruption){.n_targets = 0};
}
