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
#include "model/spec/spec.h"

/* Some instances of a listing, which it borrows. */
struct instance_subset {
    const struct reply **items;
    size_t n;
};

struct assessment {
    struct cli *cli;
    const struct disruption_scope *scope;
    enum disruption_question question;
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
}

/* Awaits the service unless one of the candidates works, or there is none. */
static void await_one_of(struct assessment *a, struct instance_subset candidates)
{
    const struct reply *example = NULL;
    for (size_t i = 0; i < candidates.n; i++) {
        if (confirm_working(a, candidates.items[i]))
            return;
        if (example == NULL || is_up(candidates.items[i]))
            example = candidates.items[i];
    }
    if (example == NULL)
        return;
    if (is_up(example))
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
        bool has_other_drain = a->scope->host != NULL ? has_own_drain : has_host_drain;
        if (has_other_drain || !is_drained(targets.items[i]))
            continue;
        const struct reply *instance = owners_view(a, targets.items[i]);
        if (passes_checks(instance) && (uint64_t)reply_field_number(instance, "passed_ms", 0) > a->waited_ms) {
            add_awaited(a, id_of(instance), "it may have restarted");
            return;
        }
    }
}

/* Returns whether the alert is that of an instance which has crashed or expired. It may have returned since. */
static bool is_loss(const struct reply *alert)
{
    const char *event = reply_field_text(alert, "event", "");
    return strcmp(event, "crashed") == 0 || strcmp(event, "expired") == 0;
}

static int await_replacement(struct assessment *a)
{
    struct reply alerts;
    int status = cli_request(a->cli, (const char *const[]){"ALERTS", "LIST", a->service}, 3, REPLY_LIST, &alerts);
    if (status != CLI_OK)
        return status;
    for (size_t i = 0; i < alerts.n; i++) {
        if (is_loss(&alerts.items[i]) && reply_field_is_true(&alerts.items[i], "gone")) {
            add_awaited(a, id_of(&alerts.items[i]), reply_field_text(&alerts.items[i], "event", ""));
            break;
        }
    }
    reply_fini(&alerts);
    return CLI_OK;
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

/* `others` are undrained. So are `targets`, if the question is DISRUPTION_IS_RELEASED. */
static int judge_service(struct assessment *a, struct instance_subset targets, struct instance_subset others)
{
    if (a->question == DISRUPTION_MAY_RELEASE) {
        await_new_probes(a, targets);
        return CLI_OK;
    }
    if (a->question == DISRUPTION_IS_RELEASED) {
        if (targets.n > 0)
            screen_text(buf_separate(&a->out->released, ", "), a->service);
        await_one_of(a, targets);
        return CLI_OK;
    }
    note_emptied(a, targets, others);
    /* A target that has yet to be probed may be the only instance that works, so its grade suffices here. */
    if (a->question == DISRUPTION_WHAT_IS_LEFT || !any_is_up(targets))
        return CLI_OK;
    if (others.n == 0)
        return await_replacement(a);
    await_one_of(a, others);
    return CLI_OK;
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
    for (size_t i = 0; i < listing.n; i++) {
        const struct reply *instance = &listing.items[i];
        const char *id = id_of(instance);
        if (bsearch(&id, ids, n, sizeof(*ids), cstr_compare_items) == NULL) {
            if (!is_drained(instance))
                others.items[others.n++] = instance;
            continue;
        }
        a->out->n_targets++;
        a->out->n_undrained += !is_drained(instance);
        if (a->question != DISRUPTION_IS_RELEASED || !is_drained(instance))
            targets.items[targets.n++] = instance;
    }
    if (!match_exception(a))
        status = judge_service(a, targets, others);
    free(targets.items);
    free(others.items);
    a->owner = NULL;
    reply_fini(&a->owner_listing);
    reply_fini(&listing);
    return status;
}

static bool lists_service(const struct reply *listing, const char *service)
{
    for (size_t i = 0; i < listing->n; i++)
        if (label_equal(reply_field_text(&listing->items[i], "service", ""), service))
            return true;
    return false;
}

/* Awaits each service that the host's listing lacks because its instance there has crashed or expired. */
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
        bool is_on_host = check_tags_contain(reply_field_text(alert, "address", ""), host.text);
        a->service = reply_field_text(alert, "service", "");
        bool is_missing = is_loss(alert) && is_on_host && !lists_service(listing, a->service);
        if (is_missing && !match_exception(a))
            add_awaited(a, id_of(alert), reply_field_text(alert, "event", ""));
    }
    reply_fini(&alerts);
    return CLI_OK;
}

/* Judges each service of the host. Its listing keeps the instances of a service together. */
static int assess_host(struct assessment *a)
{
    struct reply listing;
    int status = cli_request(a->cli, (const char *const[]){"HOST", a->scope->host}, 2, REPLY_LIST, &listing);
    if (status != CLI_OK)
        return status;
    reply_trim_padding(&listing);
    const char **ids = xcalloc(listing.n + 1, sizeof(*ids));
    for (size_t i = 0; i < listing.n && status == CLI_OK;) {
        size_t n = 0;
        a->service = reply_field_text(&listing.items[i], "service", "");
        while (i < listing.n && strcmp(reply_field_text(&listing.items[i], "service", ""), a->service) == 0)
            ids[n++] = id_of(&listing.items[i++]);
        status = assess_service(a, ids, n);
    }
    if (status == CLI_OK && a->question == DISRUPTION_IS_RELEASED)
        status = await_lost_services(a, &listing);
    free(ids);
    reply_fini(&listing);
    return status;
}

int disruption_assess(struct cli *cli, const struct disruption_scope *scope, enum disruption_question question,
                      struct disruption *out)
{
    struct assessment a = {.cli = cli, .scope = scope, .question = question, .out = out, .service = scope->service};
    const char *id = scope->id;
    a.waited_ms = clock_mono_ms() - scope->start_ms;
    *out = (struct disruption){.n_targets = 0};
    int status = scope->host != NULL ? assess_host(&a) : assess_service(&a, &id, 1);
    reply_fini(&a.nodes);
    free(a.is_unreachable);
    return status;
}

void disruption_fini(struct disruption *d)
{
    buf_fini(&d->released);
    buf_fini(&d->awaited);
    buf_fini(&d->unproven);
    buf_fini(&d->emptied);
}
