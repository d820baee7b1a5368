/* Polls the status of each etcd member every POLL_MS, for status output and quota warnings. */
#include "cluster/private.h"

#include <stdio.h>

#define LOOK_MS 10000

static void member_done(void *arg, int code, const char *why, const struct etcd_status *s)
{
    struct cluster *c = arg;
    struct members *m = &c->members;
    struct cluster_member *to = &m->members[m->asked];
    m->is_asking = false;
    if (code == ERR_BADARG) { /* The index is past the last endpoint, so this round is complete. */
        m->n = m->asked;
        m->asked = 0;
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
        if (!s->has_no_space && m->asked_ms > c->full_ms)
            etcd_has_space(c);
    } else {
        (void)snprintf(to->failing, sizeof(to->failing), "%s", why);
    }
    if (s != NULL)
        (void)snprintf(to->endpoint, sizeof(to->endpoint), "%s", s->endpoint);
    m->asked++;
    m->n = m->asked > m->n ? m->asked : m->n;
    m->asked %= MEMBERS_MAX;
    cluster_wake(c);
}

void members_begin(struct cluster *c)
{
    struct members *m = &c->members;
    if (m->is_asking || (m->asked == 0 && !is_due(c, m->due_ms)))
        return;
    if (m->asked == 0)
        m->due_ms = due_in(c, LOOK_MS);
    m->is_asking = true;
    m->asked_ms = c->now_ms;
    c->parts.etcd->vtable->status(c->parts.etcd, m->asked, CALL_MS, member_done, c);
}

bool cluster_member_at(const struct cluster *c, size_t index, struct cluster_member *out)
{
    if (index >= c->members.n)
        return false;
    *out = c->members.members[index];
    return true;
}
