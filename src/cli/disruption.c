/* See disruption.h. Each service is judged from one consistent listing, so a lagging node cannot hide the drain of
 * another host. Only the node that owns an instance knows when it was probed, and is asked if that matters. */
#include "cli/disruption.h"

#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "client/cmdline/screen.h"
#include "model/registry/override/override.h"
#include "platform/net/socket_address.h"

#define SETTLE_MS 10000 /* how long an instance must have lasted if a crash loop is likely */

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

    const char *service;        /* the one that is being judged */
    const char *owner;          /* the node that was last asked about it, or NULL */
    struct reply owner_listing; /* its reply, which may be an error or null */
};

/* ── instances ── */

static const char *id_of(const struct reply *instance)
{
    return reply_field_text(instance, "id", "");
}

static bool is_drained(const struct reply *instance)
{
    return reply_field_is_true(instance, "draining") || reply_field(instance, "host_drain") != NULL;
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

static bool any_is_up(struct instance_subset s)
{
    for (size_t i = 0; i < s.n; i++)
        if (is_up(s.items[i]))
            return true;
    return false;
}

static bool list_has(const struct reply *list, const char *label)
{
    for (size_t i = 0; i < list->n; i++)
        if (label_equal(reply_text(&list->items[i], ""), label))
            return true;
    return false;
}

bool disruption_is_on_this_host(const struct disruption_scope *scope, const struct reply *instance)
{
    struct address address;
    const char *text = reply_field_text(instance, "address", "");
    if (address_parse(text, &address, NULL) != 0)
        return false;
    if (host_is_loopback(text)) /* Every host has that address, but a file is on the server's. */
        return reply_field_text(instance, "file", NULL) != NULL && host_is_loopback(strrchr(scope->host, '@') + 1);

    const struct ip_endpoint at = ip_endpoint_of(!address.has_v4, address.has_v4 ? address.v4 : address.v6, 1);
    return (address.has_v4 || address.has_v6) && socket_address_is_own(&at);
}

/* ── whether an instance works ── */

/* Fetches the service's listing from a->owner. It stays null if that node cannot be reached. */
static void ask_owner(struct assessment *a)
{
    if (a->is_unreachable == NULL) {
        cli_fetch_optional(a->cli, "NODES", NULL, &a->nodes);
        a->is_unreachable = xcalloc(a->nodes.n + 1, sizeof(*a->is_unreachable));
    }
    for (size_t i = 0; i < a->nodes.n; i++) {
        const struct reply *node = &a->nodes.items[i];
        if (a->is_unreachable[i] || strcmp(reply_field_text(node, "name", ""), a->owner) != 0)
            continue;
        const char *const argv[] = {"LIST", a->service, "CONSISTENT"};
        struct client_options options = a->cli->client;
        struct err ignored;
        options.server = reply_field_text(node, "address", "");
        a->is_unreachable[i] = cli_ask(&options, argv, 3, &a->owner_listing, &ignored) != 0;
        return;
    }
}

/* Returns the instance as its owner lists it, until the next call. Returns `instance` if that would add nothing. */
static const struct reply *owners_view(struct assessment *a, const struct reply *instance)
{
    const char *owner = reply_field_text(instance, "owner", NULL);
    if (owner == NULL || reply_field_list(instance, "checks")->n == 0)
        return instance;
    if (!cstr_equal(a->owner, owner)) {
        reply_fini(&a->owner_listing);
        a->owner = owner;
        ask_owner(a);
    }
    for (size_t i = 0; i < a->owner_listing.n; i++)
        if (label_equal(id_of(&a->owner_listing.items[i]), id_of(instance)))
            return &a->owner_listing.items[i];
    return instance;
}

/* Returns whether the instance works, and notes it if only its grade says so. */
static bool confirm_working(struct assessment *a, const struct reply *listed)
{
    const struct reply *instance = is_up(listed) ? owners_view(a, listed) : listed;
    if (!is_up(instance))
        return false;
    if (reply_field(instance, "probed") != NULL)
        return reply_field_is_true(instance, "probed");
    screen_text(buf_separate(&a->out->unproven, ", "), a->service);
    buf_putc(&a->out->unproven, ' ');
    screen_text(&a->out->unproven, id_of(instance));
    return true;
}

static void add_awaited(struct assessment *a, const char *id, const char *condition)
{
    struct buf *out = buf_separate(&a->out->awaited, ", ");
    screen_text(out, a->service);
    buf_puts(out, " (");
    screen_text(out, id);
    buf_puts(out, ": ");
    screen_text(out, condition);
    buf_putc(out, ')');

    buf_puts(&a->out->exceptions, "--except ");
    screen_text(&a->out->exceptions, a->service);
    buf_putc(&a->out->exceptions, ' ');
}

/* Awaits the service unless one of the candidates works, or there is none. */
static void await_one_of(struct assessment *a, struct instance_subset candidates)
{
    const struct reply *example = NULL;
    for (size_t i = 0; i < candidates.n; i++) {
        bool is_trusted = !a->scope->is_wary || is_settled(candidates.items[i]);
        if (is_trusted && confirm_working(a, candidates.items[i]))
            return;
        if (example == NULL || is_up(candidates.items[i]))
            example = candidates.items[i];
    }
    if (example == NULL)
        return;
    if (is_up(example) && a->scope->is_wary && !is_settled(example))
        add_awaited(a, id_of(example), "it has only just registered");
    else if (is_up(example))
        add_awaited(a, id_of(example), "no probe has passed since its drain");
    else
        add_awaited(a, id_of(example),
                    reply_field_text(example, "finding_text", reply_field_text(example, "state", "")));
}

/* Awaits the service if the end of a drain could serve a target on the strength of a pass from before its restart. */
static void await_new_probes(struct assessment *a, struct instance_subset targets)
{
    for (size_t i = 0; i < targets.n; i++) {
        bool has_own_drain = reply_field_is_true(targets.items[i], "draining");
        bool has_host_drain = reply_field(targets.items[i], "host_drain") != NULL;
        bool has_other_drain = a->scope->service == NULL ? has_own_drain : has_host_drain;
        if (has_other_drain || !is_drained(targets.items[i]))
            continue;
        const struct reply *instance = owners_view(a, targets.items[i]);
        if (passes_checks(instance) && (uint64_t)reply_field_number(instance, "passed_ms", 0) > a->waited_ms) {
            add_awaited(a, id_of(instance), "it may have restarted");
            return;
        }
    }
}

/* ── names that become empty ── */

static bool is_tag_up(struct instance_subset s, const char *tag)
{
    for (size_t i = 0; i < s.n; i++)
        if (is_up(s.items[i]) && list_has(reply_field_list(s.items[i], "tags"), tag))
            return true;
    return false;
}

static bool is_first_holder(struct instance_subset s, size_t index, const char *tag)
{
    for (size_t i = 0; i < index; i++)
        if (list_has(reply_field_list(s.items[i], "check_tags"), tag))
            return false;
    return true;
}

static void note_emptied(struct assessment *a, struct instance_subset targets, struct instance_subset others)
{
    struct buf *out = &a->out->emptied;
    if (!any_is_up(others))
        screen_text(buf_separate(out, ", "), a->service);
    for (size_t i = 0; i < targets.n; i++) {
        const struct reply *tags = reply_field_list(targets.items[i], "check_tags");
        for (size_t k = 0; k < tags->n; k++) {
            const char *tag = reply_text(&tags->items[k], "");
            if (!is_first_holder(targets, i, tag) || is_tag_up(others, tag))
                continue;
            screen_text(buf_separate(out, ", "), tag);
            buf_putc(out, '.');
            screen_text(out, a->service);
        }
    }
}

/* ── services ── */

static bool match_exception(struct assessment *a)
{
    bool is_excepted = false;
    for (size_t i = 0; i < a->scope->n_excepted; i++)
        if (label_equal(a->scope->excepted[i], a->service))
            is_excepted = a->out->is_matched[i] = true;
    return is_excepted;
}

/* Returns a target of the service that is up, or was before the drain, or else NULL. One that has yet to be probed may
 * be the only instance that works, so its grade suffices here. */
static const struct disruption_target *find_needed_target(const struct assessment *a)
{
    const struct disruption *d = a->before != NULL ? a->before : a->out;
    for (size_t i = 0; i < d->n_targets; i++)
        if (d->targets[i].is_up && label_equal(d->targets[i].service, a->service))
            return &d->targets[i];
    return NULL;
}

/* `others` are undrained. If the question is DISRUPTION_IS_RELEASED, `targets` have no operator's drain. */
static void judge_service(struct assessment *a, struct instance_subset targets, struct instance_subset others)
{
    if (a->question == DISRUPTION_MAY_RELEASE) {
        await_new_probes(a, targets);
        return;
    }
    if (a->question == DISRUPTION_IS_RELEASED) {
        if (targets.n > 0)
            screen_text(buf_separate(&a->out->released, ", "), a->service);
        await_one_of(a, targets);
        return;
    }

    note_emptied(a, targets, others);
    const struct disruption_target *needed = find_needed_target(a);
    if (needed != NULL && others.n == 0)
        add_awaited(a, needed->id, "it is the last one in service");
    else if (needed != NULL)
        await_one_of(a, others);
}

static void add_target(struct assessment *a, const struct reply *instance)
{
    struct disruption *d = a->out;
    d->targets = xreallocarray(d->targets, d->n_targets + 1, sizeof(*d->targets));
    struct disruption_target *target = &d->targets[d->n_targets++];
    CSTR_COPY(target->service, a->service);
    CSTR_COPY(target->id, id_of(instance));
    target->is_up = is_up(instance);
    target->has_own_drain = reply_field_is_true(instance, "draining");
    d->n_undrained += !is_drained(instance);
}

/* Judges a->service, whose targets have the `n` IDs. Sorts these. */
static int assess_service(struct assessment *a, const char **ids, size_t n)
{
    struct reply listing;
    int status = cli_request(a->cli, (const char *const[]){"LIST", a->service, "CONSISTENT"}, 3, REPLY_LIST, &listing);
    if (status != CLI_OK)
        return status;
    reply_trim_padding(&listing);

    qsort(ids, n, sizeof(*ids), cstr_compare_items);
    struct instance_subset targets = {.items = xcalloc(listing.n + 1, sizeof(*targets.items))};
    struct instance_subset others = {.items = xcalloc(listing.n + 1, sizeof(*others.items))};
    bool selects_by_address = a->scope->is_self && a->scope->service != NULL;
    size_t n_earlier = a->out->n_targets;
    for (size_t i = 0; i < listing.n; i++) {
        const struct reply *instance = &listing.items[i];
        const char *id = id_of(instance);
        if (bsearch(&id, ids, n, sizeof(*ids), cstr_compare_items) != NULL ||
            (selects_by_address && disruption_is_on_this_host(a->scope, instance))) {
            add_target(a, instance);
            bool is_restarting = reply_field_is_true(instance, "stopping");
            if (a->question != DISRUPTION_IS_RELEASED || !is_drained(instance) || is_restarting)
                targets.items[targets.n++] = instance;
        } else if (!is_drained(instance)) {
            others.items[others.n++] = instance;
        }
    }

    bool is_excepted = match_exception(a);
    bool has_left_host = a->scope->host != NULL && n > 0 && a->out->n_targets == n_earlier;
    if (!is_excepted && has_left_host && a->question == DISRUPTION_IS_RELEASED)
        add_awaited(a, ids[0], "it has just left");
    else if (!is_excepted)
        judge_service(a, targets, others);

    free(targets.items);
    free(others.items);
    a->owner = NULL;
    reply_fini(&a->owner_listing);
    reply_fini(&listing);
    return CLI_OK;
}

/* ── hosts ── */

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
    struct reply alerts;
    const char *token_end = strchr(a->scope->host, '@');
    if (override_host_parse(token_end != NULL ? token_end + 1 : a->scope->host, &host, NULL) != 0)
        return CLI_OK;
    int status = cli_request(a->cli, (const char *const[]){"ALERTS"}, 1, REPLY_LIST, &alerts);
    if (status != CLI_OK)
        return status;

    for (size_t i = 0; i < alerts.n; i++) {
        const struct reply *alert = &alerts.items[i];
        const char *event = reply_field_text(alert, "event", "");
        a->service = service_of(alert);
        bool is_loss = strcmp(event, "crashed") == 0 || strcmp(event, "expired") == 0;
        bool is_in_scope = check_tags_contain(reply_field_text(alert, "address", ""), host.text) &&
                           (a->scope->service == NULL || label_equal(a->scope->service, a->service));
        if (is_loss && is_in_scope && !has_settled_instance(listing, a->service) && !match_exception(a))
            add_awaited(a, id_of(alert), event);
    }
    reply_fini(&alerts);
    return CLI_OK;
}

/* Judges a->service, whose targets are those in the listing of the host. */
static int assess_on_host(struct assessment *a, const struct reply *listing)
{
    const char **ids = xcalloc(listing->n + 1, sizeof(*ids));
    size_t n = 0;
    for (size_t i = 0; i < listing->n; i++)
        if (label_equal(service_of(&listing->items[i]), a->service))
            ids[n++] = id_of(&listing->items[i]);

    int status = assess_service(a, ids, n);
    free(ids);
    return status;
}

/* Judges the selected service of the host, or else each one. Its listing keeps the instances of a service together. */
static int assess_host(struct assessment *a)
{
    struct reply listing;
    int status = cli_request(a->cli, (const char *const[]){"HOST", a->scope->host}, 2, REPLY_LIST, &listing);
    if (status != CLI_OK)
        return status;
    reply_trim_padding(&listing);

    if (a->scope->service != NULL)
        status = assess_on_host(a, &listing);
    for (size_t i = 0; a->scope->service == NULL && i < listing.n && status == CLI_OK; i++) {
        if (cstr_equal(a->service, service_of(&listing.items[i])))
            continue;
        a->service = service_of(&listing.items[i]);
        status = assess_on_host(a, &listing);
    }

    if (status == CLI_OK && a->question == DISRUPTION_IS_RELEASED)
        status = await_lost_services(a, &listing);
    reply_fini(&listing);
    return status;
}

static int assess(struct assessment a)
{
    const char *id = a.scope->id;
    a.service = a.scope->service;
    a.waited_ms = clock_mono_ms() - a.scope->start_ms;
    *a.out = (struct disruption){.n_targets = 0};

    int status = a.scope->host != NULL ? assess_host(&a) : assess_service(&a, &id, 1);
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
