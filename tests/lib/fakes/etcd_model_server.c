/* Server side of the etcd model: request execution, lease expiry, leader elections and restore from a backup. */
#include "tests/lib/fakes/etcd_model_private.h"

#include <stdlib.h>

#include "base/must.h"

#define NO_LEADER_US   2000000
#define EXPIRY_LATE_US 1000000

/* ── latency and leader state ── */

uint64_t model_travel_us(struct etcd_model *m)
{
    const struct etcd_faults *f = &m->faults;
    uint32_t most = rng_chance(&m->rng, f->late_permille) ? f->late_us : f->delay_us;
    return MESSAGE_US + (most > 0 ? rng_below(&m->rng, most) : 0);
}

bool model_has_leader(const struct etcd_model *m)
{
    return m->has_majority && !vtimer_is_armed(&m->leader);
}

/* ── leases ── */

static void plan_expiry(struct etcd_model *m)
{
    uint64_t next = UINT64_MAX;
    for (size_t i = 0; i < m->store.n_leases; i++) {
        const struct etcd_store_lease *l = &m->store.leases[i];
        if (l->ended_us == UINT64_MAX && l->due_us + l->late_us < next)
            next = l->due_us + l->late_us;
    }
    vtimer_disarm(&m->expiry);
    if (next != UINT64_MAX && model_has_leader(m))
        vtimer_arm(&m->expiry, next > m->time->now_us ? next - m->time->now_us : 0);
}

static void renew(struct etcd_model *m, struct etcd_store_lease *l)
{
    l->due_us = m->time->now_us + (uint64_t)l->ttl_s * 1000000;
    l->late_us = rng_below(&m->rng, EXPIRY_LATE_US);
    plan_expiry(m);
}

static void on_expiry(struct vtimer *t)
{
    struct etcd_model *m = CONTAINER_OF(t, struct etcd_model, expiry);
    const struct etcd_author nobody = {.now_us = m->time->now_us};
    for (size_t i = 0; i < m->store.n_leases; i++) {
        struct etcd_store_lease *l = &m->store.leases[i];
        if (l->ended_us == UINT64_MAX && l->due_us + l->late_us <= nobody.now_us)
            etcd_store_revoke(&m->store, l, &nobody);
    }
    plan_expiry(m);
    model_watch_committed(m);
}

/* ── request execution ── */

static void read_range(struct call *c)
{
    struct etcd_model *m = c->client->model;
    const struct etcd_range *r = &c->ask.range;
    int64_t newest = m->store.revision;
    if (r->is_serializable && rng_chance(&m->rng, m->faults.old_permille)) {
        uint64_t ago = rng_below(&m->rng, m->faults.old_us + 1);
        newest = etcd_store_revision_at(&m->store, m->time->now_us > ago ? m->time->now_us - ago : 0);
        newest = newest < m->store.compacted ? m->store.compacted : newest;
        newest = newest < r->revision && r->revision <= m->store.revision ? r->revision : newest;
    }
    c->code = etcd_store_range(&m->store, r, newest, &c->arena, &c->result.range, &c->why);
}

static void end_lease(struct call *c, const struct etcd_author *author)
{
    struct etcd_store *s = &c->client->model->store;
    struct etcd_store_lease *l = etcd_store_lease(s, c->ask.number);
    if (l != NULL) {
        etcd_store_revoke(s, l, author);
        return;
    }
    c->code = ERR_NOTFOUND;
    c->why = "requested lease not found";
}

static void keep_lease(struct call *c, struct etcd_store_lease *l)
{
    struct etcd_model *m = c->client->model;
    bool is_alive = l != NULL && m->time->now_us < l->due_us;
    if (is_alive)
        renew(m, l);
    c->result.lease[0] = c->kind == CALL_GRANT ? l->id : c->ask.number;
    c->result.lease[1] = is_alive ? l->ttl_s : 0;
}

static void compact(struct call *c)
{
    struct etcd_store *s = &c->client->model->store;
    bool is_future = c->ask.number > s->revision;
    if (is_future || c->ask.number <= s->compacted) {
        c->code = is_future ? ERR_BADARG : ERR_NOTFOUND;
        c->why = is_future ? "required revision is a future revision" : "required revision has been compacted";
        return;
    }
    s->compacted = c->ask.number;
}

static void look_at_member(struct call *c)
{
    static const char *const endpoints[ETCD_MODEL_MEMBERS] = {"etcd-1:2379", "etcd-2:2379", "etcd-3:2379",
                                                              "etcd-4:2379", "etcd-5:2379"};
    const struct etcd_model *m = c->client->model;
    if (c->ask.number >= m->n_members) {
        c->code = ERR_BADARG;
        c->why = "there is no such endpoint";
        return;
    }
    c->result.status = (struct etcd_status){
        .endpoint = endpoints[c->ask.number],
        .version = "3.4.23",
        .db_bytes = (int64_t)(m->store.n + 1) * 4096,
        .db_in_use_bytes = (int64_t)(m->store.n_keys + 1) * 4096,
        .has_no_space = m->faults.is_full,
        .leader = model_has_leader(m) ? 1 + m->term % m->n_members : 0,
        .raft_term = m->term,
        .header = {m->store.cluster, (uint64_t)c->ask.number + 1, m->store.revision},
    };
}

void model_do_call(struct call *c)
{
    struct etcd_model *m = c->client->model;
    const struct etcd_author author = {c->client->number, m->time->now_us};
    int64_t before = m->store.revision;
    switch (c->kind) {
    case CALL_RANGE:
        read_range(c);
        break;
    case CALL_TXN:
        if (m->faults.is_full) {
            c->code = ERR_LIMIT;
            c->why = "database space exceeded";
            break;
        }
        m->store.blind = m->faults.blind;
        c->code = etcd_store_txn(&m->store, c->ask.txn, &author, &c->arena, &c->result.txn, &c->why);
        break;
    case CALL_GRANT:
        keep_lease(c, etcd_store_grant(&m->store, m->next_lease++, c->ask.number, author.now_us));
        break;
    case CALL_KEEPALIVE:
        keep_lease(c, etcd_store_lease(&m->store, c->ask.number));
        break;
    case CALL_REVOKE:
        end_lease(c, &author);
        break;
    case CALL_STATUS:
        look_at_member(c);
        break;
    case CALL_COMPACT:
        compact(c);
        break;
    }
    if (m->store.revision != before)
        model_watch_committed(m);
}

/* ── server faults, setup and teardown ── */

static void lose_leader(struct etcd_model *m)
{
    vtimer_disarm(&m->expiry);
    for (struct list *at = m->clients.next; at != &m->clients; at = at->next)
        model_watch_troubled(CONTAINER_OF(at, struct etcd_client, link));
}

static void on_leader(struct vtimer *t)
{
    struct etcd_model *m = CONTAINER_OF(t, struct etcd_model, leader);
    m->term++;
    for (size_t i = 0; i < m->store.n_leases; i++)
        if (m->store.leases[i].ended_us == UINT64_MAX)
            renew(m, &m->store.leases[i]);
}

void etcd_model_set_majority(struct etcd_model *m, bool has_majority)
{
    bool had_majority = m->has_majority;
    m->has_majority = has_majority;
    if (had_majority && !has_majority)
        lose_leader(m);
    else if (!had_majority && has_majority)
        vtimer_arm(&m->leader, rng_below(&m->rng, NO_LEADER_US));
}

void etcd_model_change_leader(struct etcd_model *m)
{
    if (!m->has_majority)
        return;
    vtimer_arm(&m->leader, rng_below(&m->rng, NO_LEADER_US));
    lose_leader(m);
}

void etcd_model_compact(struct etcd_model *m, int64_t kept)
{
    int64_t to = m->store.revision - kept;
    m->store.compacted = to > m->store.compacted ? to : m->store.compacted;
}

void etcd_model_restore(struct etcd_model *m, uint64_t at_us)
{
    struct etcd_store old = m->store;
    etcd_store_restore(&m->store, &old, at_us, m->time->now_us, old.cluster + 1);
    etcd_store_fini(&old);
    for (struct list *at = m->clients.next; at != &m->clients; at = at->next)
        model_break_calls(CONTAINER_OF(at, struct etcd_client, link));
    plan_expiry(m);
}

struct etcd_model *etcd_model_new(struct vtime *time, unsigned n_members, uint64_t seed)
{
    struct etcd_model *m = calloc(1, sizeof(*m));
    must(m != NULL && n_members > 0 && n_members <= ETCD_MODEL_MEMBERS);
    m->time = time;
    m->n_members = n_members;
    m->rng.state = seed;
    m->has_majority = true;
    m->next_lease = 7000;
    m->term = 2;
    list_init(&m->clients);
    vtimer_init(&m->leader, time, NULL, on_leader);
    vtimer_init(&m->expiry, time, NULL, on_expiry);
    etcd_store_init(&m->store, 0xe7cd000000000000 + (rng_u64(&m->rng) >> 32));
    return m;
}

void etcd_model_free(struct etcd_model *m)
{
    must(list_is_empty(&m->clients));
    vtimer_disarm(&m->leader);
    vtimer_disarm(&m->expiry);
    etcd_store_fini(&m->store);
    free(m);
}

struct etcd_faults *etcd_model_faults(struct etcd_model *m)
{
    return &m->faults;
}

const struct etcd_store *etcd_model_store(const struct etcd_model *m)
{
    return &m->store;
}
