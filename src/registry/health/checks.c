/* Derives the health of an instance from probe results, REPORT commands and expired TTL checks.
 *
 * A result updates the state of one check. If that changes the state of the instance, the new state is written to the
 * store and applied when the write completes. A standalone server applies it even if the write fails.
 *
 * A result is dropped if the instance was removed or its checks were replaced, which the epoch detects. While the
 * instance has a pending write, only the check is updated; the instance is reevaluated when the write completes. */
#include "registry/private.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

void check_begin(struct check_state *c, const struct check_spec *spec, uint64_t now_ms)
{
    *c = (struct check_state){.status = spec->initial, .since_ms = now_ms, .expiry_ms = UINT64_MAX};
    if (spec->type == CHECK_TTL)
        c->expiry_ms = now_ms + spec->interval_ms;
}

int checks_alloc(const struct instance_spec *d, struct instance_checks **out)
{
    /* Allocate at least one slot, because a reload may give the service a default check before the commit. */
    size_t n = d->n_checks > 0 ? d->n_checks : 1;
    *out = calloc(1, sizeof(**out) + n * sizeof((*out)->states[0]));
    return *out != NULL ? 0 : ERR_NOMEM;
}

void checks_attach(struct instance_checks *checks, struct instance_spec *owner, uint32_t epoch)
{
    checks->owner = spec_ref(owner);
    checks->specs = owner->more->checks;
    checks->n = owner->n_checks;
    checks->epoch = epoch;
}

void checks_clear(struct instance_checks *checks)
{
    if (checks == NULL)
        return;
    for (size_t i = 0; i < checks->n; i++)
        free(checks->states[i].output);
    checks->n = 0;
    checks->n_suppressions = 0;
    checks->flap_ms = checks->suppressed_until_ms = 0;
    checks->renew_by_ms = 0;
    checks->is_overdue = false;
    spec_unref(checks->owner);
    checks->owner = NULL;
    checks->specs = NULL;
}

void checks_free(struct instance_checks *checks)
{
    checks_clear(checks);
    free(checks);
}

void checks_replace(struct entry *e, struct instance_checks *checks)
{
    const struct instance_checks *old = e->pub.checks;
    if (old != NULL) {
        checks->health = old->health;
        checks->n_suppressions = old->n_suppressions;
        checks->flap_ms = old->flap_ms;
        checks->movable_ms = old->movable_ms;
        checks->suppressed_until_ms = old->suppressed_until_ms;
    }
    checks_free(e->pub.checks);
    e->pub.checks = checks;
    e->pub.service->check_changes++;
}

void checks_restore(struct instance_checks *checks, enum instance_state state)
{
    static const enum check_status statuses[STATE_LOST + 1] = {
        [STATE_PASSING] = CHECK_PASSING, [STATE_WARNING] = CHECK_WARNING, [STATE_CRITICAL] = CHECK_CRITICAL};
    for (size_t i = 0; checks != NULL && i < checks->n; i++)
        if (!checks->states[i].is_external && !checks->specs[i].has_tag)
            checks->states[i].status = statuses[state];
}

/* ── states ── */

enum instance_state check_health(const struct check_state *c)
{
    static const enum instance_state states[] = {STATE_STARTING, STATE_PASSING, STATE_WARNING, STATE_CRITICAL};
    return states[c->status];
}

enum instance_state health_state(const struct instance_checks *checks)
{
    if (checks != NULL && checks->is_overdue)
        return STATE_CRITICAL;
    enum instance_state worst = STATE_PASSING;
    for (size_t i = 0; checks != NULL && i < checks->n; i++) {
        if (checks->specs[i].has_tag)
            continue;
        enum instance_state one = check_health(&checks->states[i]);
        if (one == STATE_STARTING)
            return STATE_STARTING;
        worst = one > worst ? one : worst;
    }
    return worst;
}

enum instance_state entry_health(const struct entry *e, uint64_t now_ms)
{
    if (e->pub.owner != NULL && e->pub.owner->is_down)
        return STATE_CRITICAL;
    if (e->pub.owner != NULL) /* Another node runs the checks and will report the actual state. */
        return spec_has_health_check(e->pub.spec, e->pub.service->policy.check) ? STATE_STARTING : STATE_PASSING;
    enum instance_state state = health_state(e->pub.checks);
    return state != STATE_STARTING && entry_is_suppressed(e, now_ms) ? STATE_HELD : state;
}

enum instance_state entry_desired_state(const struct entry *e, uint64_t now_ms)
{
    if (e->pub.state == STATE_LOST || (e->pub.deadline_ms <= now_ms && instance_is_retained(&e->pub)))
        return STATE_LOST;
    return e->pub.is_draining ? STATE_DRAINING : entry_health(e, now_ms);
}

enum instance_state instance_checked_state(struct instance *i, uint64_t now_ms)
{
    const struct entry *e = entry_of(i);
    if (i->is_draining || i->state == STATE_LOST)
        return i->state;
    if (i->owner != NULL) /* This node only stands in, so it receives no reports. */
        return health_state(i->checks);
    for (size_t k = 0; k < instance_n_checks(i); k++) /* No timer runs during a pause. */
        if (!i->checks->specs[k].has_tag && i->checks->states[k].expiry_ms <= now_ms)
            return STATE_CRITICAL;
    return entry_health(e, now_ms);
}

bool instance_is_movable(struct instance *i, uint64_t now_ms)
{
    return entry_of(i)->binding == NULL && i->checks->movable_ms <= now_ms; /* A takeover would end a SESSION. */
}

/* `n_excluded` is the number of healthy instances that would leave, in addition to those with a pending write. */
static bool service_has_margin(const struct service *s, unsigned n_excluded, enum failure_kind kind)
{
    int64_t n_remaining = (int64_t)s->n_served - s->n_leaving - n_excluded;
    if (kind != FAILURE_REFUSED)
        return 2 * n_remaining >= (int64_t)s->n_served + s->n_failed;
    bool has_other_cluster = s->policy.failover[0] != 0;
    return n_remaining > 0 || has_other_cluster; /* n_served includes all priorities and regions. */
}

bool instance_may_fail_fast(const struct instance *i, enum failure_kind kind)
{
    const struct entry *e = CONTAINER_OF((struct instance *)(uintptr_t)i, struct entry, pub);
    bool is_leaving = e->pending != NULL && e->pending->is_leaving;
    if (!instance_is_healthy(i) || is_leaving)
        return true;
    return service_has_margin(i->service, 1, kind);
}

bool instance_has_failed_fast(const struct instance *i, uint64_t now_ms, enum failure_kind *kind)
{
    bool has_failed = false;
    *kind = FAILURE_TIMEOUT;
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_state *c = &i->checks->states[k];
        if (c->status != CHECK_CRITICAL || i->checks->specs[k].has_tag)
            continue;
        if (!check_has_failed_fast(c, &i->checks->specs[k], now_ms))
            return false;
        has_failed = true;
        if (check_failure_kind(c->output) == FAILURE_REFUSED)
            *kind = FAILURE_REFUSED;
    }
    return has_failed || instance_is_overdue(i);
}

/* An overlay is only this node's opinion, so a failure that it has applied still needs the margin to be stored. */
static bool may_store_failure(const struct instance *i, enum failure_kind kind)
{
    bool is_only_overlaid = i->state == STATE_CRITICAL && instance_state_is_served(instance_stored_state(i));
    if (is_only_overlaid)
        return service_has_margin(i->service, 0, kind);
    return instance_may_fail_fast(i, kind);
}

void checks_reconsider(struct entry *e, uint64_t now_ms)
{
    enum failure_kind kind;
    struct instance_checks *checks = e->pub.checks;
    if (!instance_has_failed_fast(&e->pub, now_ms, &kind) || may_store_failure(&e->pub, kind))
        return;
    if (checks->is_overdue)
        overdue_postpone(e, now_ms);
    for (size_t k = 0; k < checks->n; k++)
        if (checks->states[k].status == CHECK_CRITICAL && !checks->specs[k].has_tag)
            checks->states[k].status = CHECK_PASSING; /* The failures still count towards the slow threshold. */
    e->pub.service->check_changes++;
}

/* ── deadlines ── */

uint64_t checks_due_ms(const struct entry *e)
{
    uint64_t due = UINT64_MAX;
    for (size_t i = 0; i < instance_n_checks(&e->pub); i++)
        due = e->pub.checks->states[i].expiry_ms < due ? e->pub.checks->states[i].expiry_ms : due;
    return due;
}

/* Removal is postponed during protection mode, because the failures may have a common external cause. */
uint64_t remove_due_ms(const struct entry *e)
{
    uint64_t due = UINT64_MAX, protection_end_ms = service_protection_end_ms(e->pub.service);
    for (size_t i = 0; !e->is_static && i < instance_n_checks(&e->pub); i++) {
        const struct check_state *c = &e->pub.checks->states[i];
        uint32_t remove_ms = e->pub.checks->specs[i].remove_ms;
        if (c->status != CHECK_CRITICAL || remove_ms == 0 || c->is_unconfirmed)
            continue;
        uint64_t end = c->since_ms + remove_ms, earliest = service_of(e)->registry->resumed_ms + remove_ms / 2;
        end = end > earliest ? end
                             : earliest; /* Allow extra time, because REPORT is rejected while the node is paused. */
        due = end < due ? end : due;
    }
    return protection_end_ms != UINT64_MAX && due < protection_end_ms ? protection_end_ms : due;
}

/* ── results ── */

struct check_result instance_probe_result(const struct instance *i, const struct event *ev)
{
    struct check_result result = {.status = ev->u.probe.status, .duration_ms = ev->u.probe.duration_ms};
    if (result.status == CHECK_CRITICAL) {
        const char *previous_output = i->checks->states[ev->u.probe.check].output;
        result.kind = check_failure_kind(ev->u.probe.output);
        result.is_reachable_again = check_is_reachable_again(previous_output, ev->u.probe.output);
        bool can_spare = i->checks->specs[ev->u.probe.check].has_tag || instance_may_fail_fast(i, result.kind);
        /* A node that hears from no peer is more likely to be cut off than the instance. */
        result.may_fail_fast = can_spare && !ev->u.probe.is_unconfirmed;
    }
    return result;
}

static void apply_result(struct entry *e, size_t i, const struct check_result *result, char *output, uint64_t now_ms)
{
    struct check_state *c = &e->pub.checks->states[i];
    bool has_new_status = check_step(c, &e->pub.checks->specs[i], result, now_ms);
    bool has_new_output = strcmp(c->output != NULL ? c->output : "", output != NULL ? output : "") != 0;
    if (has_new_status || has_new_output)
        e->pub.service->check_changes++;
    free(c->output);
    c->output = output;
}

static struct entry *find_probed(const struct registry *r, const struct event *ev)
{
    struct entry *e = entry_lookup(r, ev->service, ev->id, 0);
    if (e == NULL || !entry_is_registered(e) || instance_n_checks(&e->pub) == 0 ||
        e->pub.checks->epoch != ev->u.probe.epoch || ev->u.probe.check >= instance_n_checks(&e->pub) ||
        e->pub.checks->specs[ev->u.probe.check].type == CHECK_TTL)
        return NULL;
    return e;
}

/* Allocates everything first, including an operation that may not be needed, so that ERR_NOMEM changes nothing. */
int probe_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct entry *e = find_probed(r, ev);
    struct op *op = NULL;
    char *output;
    if (e == NULL)
        return 0;
    int rc = effects_reserve(out, 2 * START_EFFECTS, 0);
    if (rc == 0)
        rc = check_output_copy(ev->u.probe.output, &output);
    if (rc != 0)
        return rc;
    if (e->pending == NULL)
        rc = op_new(OP_STATE, e, NULL, &op);
    if (rc != 0) {
        free(output);
        return rc;
    }
    const struct check_result result = instance_probe_result(&e->pub, ev);
    apply_result(e, ev->u.probe.check, &result, output, now_ms);
    if (ev->u.probe.status == CHECK_CRITICAL || ev->u.probe.is_unconfirmed) /* The flag lasts through a recovery. */
        e->pub.checks->states[ev->u.probe.check].is_unconfirmed = ev->u.probe.is_unconfirmed;
    if (e->pending == NULL)
        entry_reconcile(r, e, op, now_ms, out);
    return 0;
}

/* ── REPORT and TTL check expiry ── */

/* The TTL checks to update: those with an index in [first, end) that expire by `until_ms` (UINT64_MAX for a REPORT). */
struct ttl_selection {
    size_t first, end;
    uint64_t until_ms;
    bool skips_tags;
};

static bool is_ttl_due(const struct entry *e, size_t i, struct ttl_selection s)
{
    const struct check_state *c = &e->pub.checks->states[i];
    if (s.skips_tags && e->pub.checks->specs[i].has_tag)
        return false;
    return i >= s.first && i < s.end && e->pub.checks->specs[i].type == CHECK_TTL && !c->is_external &&
           c->expiry_ms <= s.until_ms;
}

static size_t count_ttl_due(const struct entry *e, struct ttl_selection s)
{
    size_t n = 0;
    for (size_t i = 0; i < instance_n_checks(&e->pub); i++)
        n += is_ttl_due(e, i, s);
    return n;
}

static struct ttl_selection select_one(size_t i)
{
    return (struct ttl_selection){.first = i, .end = i + 1, .until_ms = UINT64_MAX};
}

/* A heartbeat must not also claim a tag, so a tag check is selected only if it is the instance's only TTL check. */
static struct ttl_selection select_unnamed(const struct entry *e)
{
    struct ttl_selection s = {.end = SIZE_MAX, .until_ms = UINT64_MAX};
    s.skips_tags = count_ttl_due(e, s) > 1;
    return s;
}

/* A CheckID takes precedence over a number or a tag. */
static struct ttl_selection select_reported(const struct entry *e, const char *check)
{
    struct ttl_selection s = {.end = 0};
    char text[CHECK_ID_SIZE], tag[CHECK_SPEC_TEXT_MAX];
    if (check == NULL)
        return select_unnamed(e);
    for (size_t i = 0; i < instance_n_checks(&e->pub); i++) {
        const struct check_spec *spec = &e->pub.checks->specs[i];
        const char *id = spec_check_id(e->pub.spec, i, text);
        bool has_id = id != NULL && strcmp(id, check) == 0;
        bool has_tag = spec->has_tag && label_equal(check_tag(spec, tag), check);
        *decimal_put(text, (uint16_t)(i + 1)) = '\0';
        bool has_other_name = has_tag || strcmp(text, check) == 0;
        if (has_id || (s.end == 0 && has_other_name))
            s = select_one(i);
    }
    return s;
}

/* Allocates an array with `n` copies of the note. On ERR_NOMEM, nothing remains allocated. */
static int copy_notes(const char *note, size_t n, char ***out)
{
    char **notes = calloc(n, sizeof(*notes));
    if (notes == NULL)
        return ERR_NOMEM;
    for (size_t i = 0; i < n; i++) {
        if (check_output_copy(note, &notes[i]) == 0)
            continue;
        while (i-- > 0)
            free(notes[i]);
        free(notes);
        return ERR_NOMEM;
    }
    *out = notes;
    return 0;
}

/* Sets the status of the selected TTL checks. ERR_NOMEM changes nothing. */
static int update_ttl_checks(struct entry *e, struct ttl_selection s, enum check_status status, const char *note,
                             uint64_t now_ms)
{
    char **notes = NULL;
    size_t n = count_ttl_due(e, s);
    int rc = n > 0 ? copy_notes(note, n, &notes) : 0;
    if (rc != 0 || n == 0)
        return rc;
    const struct check_result result = {.status = status, .is_immediate = true};
    bool has_reported = s.until_ms == UINT64_MAX;
    for (size_t i = 0, at = 0; i < instance_n_checks(&e->pub); i++) {
        if (!is_ttl_due(e, i, s))
            continue;
        apply_result(e, i, &result, notes[at++], now_ms);
        e->pub.checks->states[i].expiry_ms = has_reported ? now_ms + e->pub.checks->specs[i].interval_ms : UINT64_MAX;
    }
    free(notes);
    return 0;
}

/* Returns the index of the first health check with the worst status, or -1. */
static int find_worst(const struct instance_checks *checks)
{
    int worst = -1;
    for (int i = 0; checks != NULL && i < checks->n; i++) {
        bool is_worse = worst < 0 || checks->states[i].status > checks->states[worst].status;
        if (is_worse && !checks->specs[i].has_tag)
            worst = i;
    }
    return worst;
}

char *checks_reason(const struct instance_checks *checks, char out[CHECKS_REASON_MAX])
{
    char label[CHECK_LABEL_MAX], text[CHECK_OUTPUT_MAX];
    int worst = find_worst(checks);
    out[0] = '\0';
    if (checks != NULL && checks->is_overdue)
        (void)snprintf(out, CHECKS_REASON_MAX, "no renewal for %us", checks->renew_timeout_ms / 1000);
    if (worst < 0)
        return out;
    const char *output =
        checks->states[worst].output != NULL ? check_output_public(checks->states[worst].output, text) : "";
    (void)snprintf(out, CHECKS_REASON_MAX, "%.80s%s%.70s", check_label(&checks->specs[worst], label),
                   output[0] != '\0' ? ": " : "", output);
    for (char *c = out; *c != '\0'; c++)
        *c = iscntrl((unsigned char)*c) ? ' ' : *c;
    return out;
}

int checks_expire(struct entry *e, uint64_t now_ms)
{
    const struct ttl_selection due = {.end = SIZE_MAX, .until_ms = now_ms};
    return update_ttl_checks(e, due, CHECK_CRITICAL, "no heartbeat within the check's TTL", now_ms);
}

int report_apply(const struct op *op, uint64_t now_ms)
{
    return update_ttl_checks(op->entry, select_reported(op->entry, op->check), op->status, op->note, now_ms);
}

/* Like report_apply, and sets op->spec if the report changes the check tags. ERR_NOMEM changes nothing. */
static int report_apply_with_tags(struct registry *r, struct op *op, struct ttl_selection reported, uint64_t now_ms)
{
    const struct instance *i = &op->entry->pub;
    char tags[CHECK_TAGS_SIZE] = "";
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        enum check_status status = is_ttl_due(op->entry, k, reported) ? op->status : i->checks->states[k].status;
        if (status == CHECK_PASSING)
            check_tags_add(tags, i->spec, &i->checks->specs[k]);
    }
    int rc = check_tags_prepare(r, op, tags);
    if (rc == 0)
        rc = report_apply(op, now_ms);
    if (rc != 0) {
        spec_unref(op->spec);
        op->spec = NULL;
    }
    return rc;
}

int report_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    const struct ttl_selection reported = select_reported(e, entry_is_registered(e) ? op->check : NULL);
    if (!entry_is_registered(e)) {
        reply_error(r, out, op->request, ERR_NOLEASE, "no instance \"%s\" of service \"%s\"; register again", e->folded,
                    e->pub.service->name);
    } else if (op->check != NULL && count_ttl_due(e, reported) == 0) {
        reply_error(
            r, out, op->request, ERR_BADARG,
            "instance \"%s\" has no ttl check \"%.64s\"; give its CheckID, its tag or its position, counted from 1",
            e->pub.spec->id, op->check);
    } else if (count_ttl_due(e, reported) == 0 && reported.skips_tags) {
        reply_error(r, out, op->request, ERR_BADARG,
                    "instance \"%s\" has several ttl checks with a tag; select one by its tag", e->pub.spec->id);
    } else if (count_ttl_due(e, reported) == 0) {
        reply_error(r, out, op->request, ERR_BADARG,
                    "instance \"%s\" has no ttl check to report to; register it with CHECK \"ttl 15s\"",
                    e->pub.spec->id);
    } else {
        int rc = report_apply_with_tags(r, op, reported, now_ms);
        if (rc != 0)
            return rc;
        op->state = flap_next_state(r, e, now_ms);
        op->is_draining = e->pub.is_draining;
        if (op->spec != NULL || op->state != instance_stored_state(&e->pub)) {
            op_write_state(r, op, now_ms, out);
            return 0;
        }
        reply_ok(r, out, op->request);
    }
    op_free(r, op);
    return 0;
}

char *effect_health_reason(const struct effect *change, char out[CHECKS_REASON_MAX])
{
    const struct instance *i = change->u.change.instance;
    if (change->u.change.reason != NULL)
        snprintf(out, CHECKS_REASON_MAX, "%s", change->u.change.reason);
    else if (i->owner != NULL && i->owner->is_down)
        snprintf(out, CHECKS_REASON_MAX, NODE_DOWN_REASON);
    else if (i->owner != NULL && i->owner->unreachable_ms != 0 && instance_n_checks(i) == 0)
        snprintf(out, CHECKS_REASON_MAX, "node %.100s is unreachable", i->owner->name);
    else if (i->owner != NULL && instance_n_checks(i) == 0)
        snprintf(out, CHECKS_REASON_MAX, "reported by node %.100s", i->owner->name);
    else
        (void)checks_reason(i->checks, out);
    return out;
}
