/* Polls the status of each etcd member every POLL_MS, for status output and quota warnings. */
#include "cluster/private.h"

#include <stdio.h>

#define POLL_MS 10000

static void member_done(void *arg, int code, const char *reason, const struct etcd_status *s)
{
    struct cluster *c = arg;
    struct members *m = &c->members;
    struct cluster_member *to = &m->members[m->current];
    m->is_pending = false;
    if (code == ERR_BADARG) { /* The index is past the last endpoint, so this round is complete. */
        m->n = m->current;
        m->current = 0;
        return;
    }
    if (code == 0) {
        *to = (struct cluster_member){
            .is_leader = s->leader == s->header.member,
            .has_no_space = s->has_no_space,
            .db_bytes = s->db_bytes,
            .db_in_use_bytes = s->db_in_use_bytes,
            .revision = s->header.revision,
        };
        (void)snprintf(to->version, sizeof(to->version), "%s", s->version);
        if (s->has_no_space && c->full_ms == 0) /* A node that writes nothing would not notice otherwise. */
            (void)etcd_succeeded(c, ERR_LIMIT, "etcd has exceeded its database space quota");
        if (!s->has_no_space && m->sent_ms > c->full_ms)
            etcd_clear_full(c);
    } else {
        (void)snprintf(to->error, sizeof(to->error), "%s", reason);
    }
    if (s != NULL)
        (void)snprintf(to->endpoint, sizeof(to->endpoint), "%s", s->endpoint);
    m->current++;
    m->n = m->current > m->n ? m->current : m->n;
    m->current %= MEMBERS_MAX;
    cluster_wake(c);
}

void members_begin(struct cluster *c)
{
    struct members *m = &c->members;
    if (m->is_pending || (m->current == 0 && !is_due(c, m->due_ms)))
        return;
    if (m->current == 0)
        m->due_ms = due_in(c, POLL_MS);
    m->is_pending = true;
    m->sent_ms = c->now_ms;
    c->deps.etcd->vtable->status(c->deps.etcd, m->current, CALL_MS, member_done, c);
}

bool cluster_member_at(const struct cluster *c, size_t index, struct cluster_member *out)
{
    if (index >= c->members.n)
        return false;
    *out = c->members.members[index];
    return true;
}
