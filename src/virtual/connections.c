/* Moves or resets the existing connections to a virtual address when its targets change.
 *
 * The kernel remembers the target of each connection, so new rules do not affect existing connections. A pending one is
 * moved as soon as its target leaves. An open one is reset in only two cases: its target has given its tag to another
 * instance, or its target's host is dead.
 *
 * The reason for a removal does not show the latter, so this host watches each suspect in rounds of 10 s, for as long
 * as it has connections. The host is dead if a whole round brings neither an answer to a probe nor any other packet. */
#include "virtual/connections.h"

#include <unistd.h>

#include "base/io/clock.h"
#include "client/cmdline/cmdline.h"
#include "virtual/netfilter/conntrack.h"

#define ROUND_S  10 /* Seconds are counted, so that a stall of this process does not pass for silence. */
#define PROBE_MS 1000

struct review {
    struct connection_watch *watch;
    const struct virtual_table *table;
    struct buf listing;
    const struct tracked_connection *all, *end; /* in `listing` */
    struct buf handled;                         /* A struct tracked_connection for each group that is dealt with. */
};

static void report_once(bool *has_failed, const struct err *e, const char *impact)
{
    if (!*has_failed)
        cli_fail(CLI_REFUSED, "%s; %s", e->text, impact);
    *has_failed = true;
}

static bool has_family(const struct virtual_table *t, bool is_v6)
{
    for (size_t i = 0; i < t->n; i++)
        if (t->entries[i].at.is_v6 == is_v6)
            return true;
    return false;
}

/* Lists the connections, as netfilter_list does. After a failure there are none. */
static void review_init(struct review *r, bool is_pending)
{
    struct err e = {.code = 0};
    int rc = 0;
    if (has_family(r->table, false))
        rc = netfilter_list(false, is_pending, &r->listing, &e);
    if (rc == 0 && has_family(r->table, true))
        rc = netfilter_list(true, is_pending, &r->listing, &e);
    if (rc != 0) {
        report_once(&r->watch->has_conntrack_failed, &e, "existing connections do not follow a failover");
        buf_reset(&r->listing);
    }
    r->all = (const void *)buf_cstr(&r->listing);
    r->end = r->all + r->listing.len / sizeof(*r->all);
}

static void review_fini(struct review *r)
{
    buf_fini(&r->listing);
    buf_fini(&r->handled);
}

/* Returns the entry of a connection, or NULL if this process has no current rules for it. */
static const struct virtual_entry *entry_of(const struct review *r, const struct tracked_connection *c)
{
    const struct virtual_entry *v = virtual_find(r->table, &c->virtual);
    if (v == NULL || v->is_omitted || v->has_failed)
        return NULL;
    return v;
}

/* ── moving and resetting ── */

static bool is_same_group(const struct tracked_connection *a, const struct tracked_connection *b)
{
    return a->state == b->state && ip_endpoint_is_equal(&a->virtual, &b->virtual) &&
           ip_endpoint_is_equal(&a->at, &b->at);
}

/* Returns true only for the first connection of its group, because one command deals with all of them. */
static bool claim_group(struct review *r, const struct tracked_connection *c)
{
    const struct tracked_connection *handled = (const void *)r->handled.data;
    for (size_t i = 0; i < r->handled.len / sizeof(*handled); i++)
        if (is_same_group(&handled[i], c))
            return false;
    buf_append(&r->handled, c, sizeof(*c));
    return true;
}

/* Aborting a socket wakes a program that waits for a reply. A container's sockets are out of reach, so their
 * connections end at their next packet. */
static void reset_group(struct review *r, const struct tracked_connection *first, const char *reason)
{
    char text[IP_ENDPOINT_TEXT_MAX];
    struct buf group = {0};
    struct err e = {.code = 0};
    if (!claim_group(r, first))
        return;
    for (const struct tracked_connection *c = first; c < r->end; c++)
        if (is_same_group(c, first))
            buf_append(&group, c, sizeof(*c));
    if (netfilter_abort((const void *)group.data, group.len / sizeof(*first), &e) != 0)
        report_once(&r->watch->has_ss_failed, &e, "a program that waits for a reply does not notice a reset");
    netfilter_forget(first);
    cli_fail(CLI_OK, "%s: reset the connections to %s, %s", entry_of(r, first)->name,
             ip_endpoint_text(&first->at, text), reason);
    buf_fini(&group);
}

void connections_move_untranslated(struct connection_watch *w, const struct virtual_table *t)
{
    struct review r = {.watch = w, .table = t};
    review_init(&r, true);
    for (const struct tracked_connection *c = r.all; c < r.end; c++)
        if (ip_endpoint_is_equal(&c->at, &c->virtual) && entry_of(&r, c) != NULL && claim_group(&r, c))
            netfilter_forget(c);
    review_fini(&r);
}

/* A port of this host may be published for a container, whose address the connection then has instead. */
static bool leads_to_replaced(const struct review *r, const struct virtual_entry *v, const struct tracked_connection *c)
{
    if (!v->has_replaced || virtual_find_target(v, &c->at) != NULL)
        return false;
    return ip_endpoint_is_equal(&c->at, &v->replaced) || virtual_is_own_address(r->table, &v->replaced);
}

/* ── suspects ── */

static uint64_t count_received(const struct review *r, const struct ip_endpoint *host)
{
    uint64_t n = 0;
    for (const struct tracked_connection *c = r->all; c < r->end; c++)
        if (ip_endpoint_compare(&c->at, host) == 0)
            n += c->n_received;
    return n;
}

static struct suspect *find_suspect(struct connection_watch *w, const struct ip_endpoint *at)
{
    for (size_t i = 0; i < w->n; i++)
        if (ip_endpoint_is_equal(&w->suspects[i].at, at))
            return &w->suspects[i];
    return NULL;
}

static bool is_up(const struct virtual_entry *v, const struct ip_endpoint *at)
{
    const struct rule_target *target = virtual_find_target(v, at);
    return target != NULL && target->is_up;
}

/* Clears the suspects whose round is complete, if their host has sent a packet during it. */
static void clear_senders(const struct review *r)
{
    for (struct suspect *s = r->watch->suspects; s < r->watch->suspects + r->watch->n; s++)
        if (s->n_seconds > ROUND_S && count_received(r, &s->at) != s->n_received)
            s->is_cleared = true;
}

static bool is_dead(struct connection_watch *w, const struct ip_endpoint *at)
{
    const struct suspect *s = find_suspect(w, at);
    return s != NULL && s->n_seconds > ROUND_S && !s->is_cleared;
}

/* Ends the rounds that are complete, and begins one for each suspect that has none. */
static void renew_rounds(const struct review *r, const struct buf *suspected)
{
    struct connection_watch *w = r->watch;
    const struct ip_endpoint *all = (const void *)suspected->data;
    size_t n_kept = 0;
    for (size_t i = 0; i < w->n; i++)
        if (w->suspects[i].n_seconds <= ROUND_S)
            w->suspects[n_kept++] = w->suspects[i];
    w->n = n_kept;
    for (size_t i = 0; i < suspected->len / sizeof(*all) && w->n < SUSPECTS_MAX; i++)
        if (find_suspect(w, &all[i]) == NULL)
            w->suspects[w->n++] =
                (struct suspect){.at = all[i], .n_received = count_received(r, &all[i]), .fds = {-1, -1}};
}

void connections_review(struct connection_watch *w, const struct virtual_table *t)
{
    struct review r = {.watch = w, .table = t};
    struct buf suspected = {0};

    review_init(&r, false);
    clear_senders(&r);

    for (const struct tracked_connection *c = r.all; c < r.end; c++) {
        const struct virtual_entry *v = entry_of(&r, c);
        if (v == NULL)
            continue;
        if (c->state == TRACKED_PENDING) {
            if (v->has_lost_target && virtual_find_target(v, &c->at) == NULL && claim_group(&r, c))
                netfilter_forget(c);
        } else if (leads_to_replaced(&r, v, c)) {
            reset_group(&r, c, "which has lost the tag to another instance");
        } else if (!is_up(v, &c->at)) {
            if (is_dead(w, &c->at))
                reset_group(&r, c, "whose host has sent nothing for 10 s");
            else
                buf_append(&suspected, &c->at, sizeof(c->at));
        }
    }

    renew_rounds(&r, &suspected);
    buf_fini(&suspected);
    review_fini(&r);
}

/* Collects the answers, and sends the next probe. The two kinds take turns, so each has two seconds. */
static void probe(struct suspect *s)
{
    enum reach_probe next = s->n_seconds % N_REACH_PROBES;
    for (enum reach_probe kind = 0; kind < N_REACH_PROBES; kind++)
        s->is_cleared |= s->fds[kind] >= 0 && reach_probe_is_answered(s->fds[kind]);
    bool has_ended = s->is_cleared || s->n_seconds == ROUND_S;
    for (enum reach_probe kind = 0; kind < N_REACH_PROBES; kind++) {
        if (s->fds[kind] >= 0 && (has_ended || kind == next)) {
            close(s->fds[kind]);
            s->fds[kind] = -1;
        }
    }
    if (!has_ended) {
        s->fds[next] = reach_probe_start(&s->at, next);
        s->is_cleared = s->fds[next] < 0;
    }
    s->n_seconds++;
}

void connections_tick(struct connection_watch *w, const struct virtual_table *t)
{
    bool has_round_ended = false;
    if (w->n == 0 || clock_mono_ms() < w->probe_ms)
        return;
    w->probe_ms = clock_mono_ms() + PROBE_MS;
    for (struct suspect *s = w->suspects; s < w->suspects + w->n; s++) {
        probe(s);
        has_round_ended |= s->n_seconds > ROUND_S;
    }
    if (has_round_ended)
        connections_review(w, t);
}
