#include "cluster/etcd_members.h"

#include "base/minmax.h"
#include "base/text/cstr.h"

/* Stores the status of the current member, and starts or ends the context's out-of-space state accordingly. A node that
 * writes nothing learns only here whether etcd is full. */
static void record_status(struct etcd_members *m, const struct etcd_status *status)
{
    struct cluster_member *member = &m->members[m->current];
    *member = (struct cluster_member){
        .is_leader = !status->is_restricted && status->leader == status->header.member,
        .is_restricted = status->is_restricted,
        .has_no_space = status->has_no_space,
        .db_bytes = status->db_bytes,
        .db_in_use_bytes = status->db_in_use_bytes,
        .revision = status->header.revision,
    };
    CSTR_COPY(member->version, status->version);
    if (status->has_no_space && m->ctx->full_ms == 0)
        context_record_outcome(m->ctx, ERR_LIMIT, "etcd has exceeded its database space quota");
    bool is_later_than_rejection = m->sent_ms > m->ctx->full_ms;
    if (!status->has_no_space && is_later_than_rejection)
        context_clear_full(m->ctx);
}

/* Receives the status of the polled member, or stores its error. Then advances to the next member, which the next event
 * loop iteration polls. */
static void on_status(void *arg, int code, const char *reason, const struct etcd_status *status)
{
    struct etcd_members *m = arg;
    struct cluster_member *member = &m->members[m->current];
    m->is_pending = false;
    if (code == ERR_BADARG) { /* The index is past the last endpoint, so this round is complete. */
        m->n = m->current;
        m->current = 0;
        return;
    }

    if (code == 0) {
        record_status(m, status);
    } else {
        CSTR_COPY(member->error, reason);
        member->n_failures++;
    }
    if (status != NULL)
        CSTR_COPY(member->endpoint, status->endpoint);

    m->n = MAX(m->n, m->current + 1);
    m->current = (m->current + 1) % ETCD_MEMBERS_MAX;
    context_wake(m->ctx);
}

void etcd_members_begin(struct etcd_members *m)
{
    struct etcd *etcd = m->ctx->deps.etcd;
    if (m->is_pending)
        return;
    if (m->current == 0) {
        if (!context_due_or_schedule(m->ctx, m->round_ms))
            return;
        m->round_ms = context_schedule_in(m->ctx, ETCD_MEMBERS_POLL_MS);
    }
    m->is_pending = true;
    m->sent_ms = m->ctx->now_ms;
    etcd->vtable->status(etcd, m->current, CALL_MS, on_status, m);
}
