/* Composes one message from many alerts. It lists the most severe and oldest alerts, and counts all of them.
 *
 * The message ID is the number of the newest event, which is the same on all nodes. A retry or a new leader therefore
 * produces the same ID, and receivers can drop duplicates. A message with node-local alerts gets a node-specific ID so
 * that it is not mistaken for a duplicate. */
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "notify/private.h"

/* ── selecting alerts ── */

static bool is_repeated(const struct notify *n, const struct notify_receiver *to, struct problem *p)
{
    const struct notice *what = &p->newest->notice;
    /* The alert of an expired instance is not repeated, because the operator cannot resolve it. */
    bool is_gone = what->service != NULL && what->subject != NULL && p->lapsed.next != &p->lapsed;
    return p->change > to->repeated && (p->told & to->bit) != 0 && problem_lasts(p) && !is_gone &&
           notify_is_ours(n, p) && !notify_is_held(to, p);
}

/* Returns true if the alert must still be sent. Clears its due bit if the notifier already knows that it is active, or
 * if the notifier's `events` filter excludes its recovery. */
static bool is_still_due(const struct notify_receiver *to, struct problem *p)
{
    bool lasts = problem_lasts(p), is_told = (p->told & to->bit) != 0;
    if ((p->due & to->bit) == 0)
        return false;
    if ((lasts && !is_told) || (!lasts && (to->config->events & (UINT32_C(1) << p->newest->notice.kind)) != 0))
        return true;
    p->due &= ~to->bit;
    if (!lasts)
        p->told &= ~to->bit;
    return false;
}

static bool belongs(const struct notify *n, const struct notify_receiver *to, struct problem *p)
{
    return to->repeats ? is_repeated(n, to, p) : is_still_due(to, p);
}

/* ── building the message ── */

/* Counts distinct services. `names` is a zeroed scratch hash table whose size `cap` exceeds the number of services. */
static uint32_t count_services(const struct problem *const *all, size_t n, uint64_t *names, size_t cap)
{
    uint32_t distinct = 0;
    for (size_t i = 0; i < n; i++) {
        size_t at = all[i]->service % cap;
        while (names[at] != 0 && names[at] != all[i]->service)
            at = (at + 1) % cap;
        distinct += names[at] != all[i]->service;
        names[at] = all[i]->service;
    }
    return distinct;
}

static void count(struct notify_message *m, const struct notice *x)
{
    m->n_by_kind[x->kind]++;
    m->id = x->number > m->id ? x->number : m->id;
    m->severity = x->severity > m->severity ? x->severity : m->severity;
}

/* Adds dropped alerts to the counts. Their services are unknown, so notifiers with service or tag filters omit them. */
static void count_missed(const struct notify *n, struct notify_receiver *to, struct notify_message *m)
{
    memcpy(to->missed_on_way, n->problems->missed, sizeof(to->missed_on_way));
    for (size_t k = 0; k < NOTICE_KINDS && to->config->n_services + to->config->n_tags == 0; k++)
        m->n_by_kind[k] += to->missed_on_way[k] - to->missed[k];
}

/* Alertmanager tracks and resolves each alert separately, so its messages cannot reduce alerts to a count. */
static bool lists_all(const struct config_notify *c)
{
    return c->type == CONFIG_NOTIFY_WEBHOOK && c->format == CONFIG_FORMAT_ALERTMANAGER;
}

/* Fills the message's event list, most severe first. Returns 0 or ERR_NOMEM. */
static int list(struct notify *n, const struct notify_receiver *to, const struct problem *const *all, size_t n_all,
                struct notify_message *m)
{
    size_t n_listed = lists_all(to->config) || n_all < NOTIFY_LISTED ? n_all : NOTIFY_LISTED;
    free(n->listed);
    n->listed = calloc(n_listed, sizeof(*n->listed));
    if (n->listed == NULL)
        return ERR_NOMEM;
    for (int s = SEVERITY_CRITICAL; s >= SEVERITY_INFO; s--) {
        for (size_t i = 0; i < n_all && m->n_notices < n_listed; i++)
            if (all[i]->newest->notice.severity == (enum notice_severity)s)
                n->listed[m->n_notices++] = all[i]->newest->notice;
    }
    /* After the receiver rejected a message, omit all client-supplied text except names. */
    for (size_t i = 0; to->is_plain && i < m->n_notices; i++) {
        n->listed[i].why = "";
        n->listed[i].desc = NULL;
    }
    m->notices = n->listed;
    return 0;
}

static size_t choose(struct notify *n, struct notify_receiver *to, const struct problem **out, struct notify_message *m)
{
    size_t n_all = 0, max = lists_all(to->config) ? NOTIFY_ALERTS : SIZE_MAX;
    bool has_own = false;
    for (struct problem *p = problems_next(n->problems, NULL); p != NULL; p = problems_next(n->problems, p)) {
        p->sent &= ~to->bit;
        if (n_all == max || !belongs(n, to, p))
            continue;
        count(m, &p->newest->notice);
        p->sent |= to->bit;
        p->sent_lasts = problem_lasts(p) ? p->sent_lasts | to->bit : p->sent_lasts & ~to->bit;
        has_own = has_own || !p->is_common;
        out[n_all++] = p;
    }
    to->repeated_on_way = n_all == max ? out[n_all - 1]->change : 0;
    if (to->repeats)
        m->id = to->repeat_id;
    if (has_own)
        m->id ^= hash_bytes(n->sender, strlen(n->sender), 0); /* other nodes may use the same number */
    return n_all;
}

bool notify_compose(struct notify *n, struct notify_receiver *to, const struct loop_time *t, struct notify_message *m,
                    int *code)
{
    size_t cap = 2 * n->problems->by_key.len + 1;
    const struct problem **all = malloc(cap * sizeof(*all));
    uint64_t *names = calloc(cap, sizeof(*names));
    *m = (struct notify_message){
        .notifier = to->name, .sender = n->sender, .wall_us = t->wall_us, .is_repeat = to->repeats};
    *code = all != NULL && names != NULL ? 0 : ERR_NOMEM;
    size_t n_all = *code == 0 ? choose(n, to, all, m) : 0;
    if (n_all > 0)
        *code = list(n, to, all, n_all, m);
    if (n_all > 0 && *code == 0) {
        m->n_services = count_services(all, n_all, names, cap);
        count_missed(n, to, m);
    }
    free(all);
    free(names);
    return n_all > 0 && *code == 0;
}
