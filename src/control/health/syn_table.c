#include "control/health/syn_table.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "model/registry/addresses.h"

#define EVENT_GAP_MS 7000 /* the least interval if instances keep joining a destination, or its port keeps closing */

void syn_table_init(struct syn_table *t, bool tries_all, uint64_t seed)
{
    t->tries_all = tries_all;
    t->seed = seed;
    wheel_init(&t->wheel, 0);
}

void syn_table_fini(struct syn_table *t)
{
    MAP_FOR_EACH (struct syn_destination, at, &t->destinations, node)
        if (at->stage == SYN_RUNNING)
            spec_unref(at->spec);
    map_free_entries(&t->destinations, offsetof(struct syn_destination, node));
    map_free_entries(&t->users, offsetof(struct syn_user, node));
}

/* ── destinations ── */

static uint64_t destination_key(const struct syn_table *t, const struct address_set *one, uint16_t port)
{
    return SYN_PROBE_BIT | address_set_hash(one, t->seed + port) % SYN_PROBE_BIT;
}

struct syn_destination *syn_table_find(const struct syn_table *t, uint64_t key)
{
    return map_entry(map_first(&t->destinations, key), offsetof(struct syn_destination, node));
}

void syn_table_wait(struct syn_table *t, struct syn_destination *at, uint64_t due_ms)
{
    at->stage = SYN_WAITING;
    wheel_arm(&t->wheel, &at->timer, due_ms);
}

void syn_table_remove(struct syn_table *t, struct syn_destination *at)
{
    map_remove(&t->destinations, &at->node);
    free(at);
}

/* Returns the destination, whose first SYN is due at once if it is new. */
static struct syn_destination *get_destination(struct syn_table *t, const struct address_set *one, uint16_t port,
                                               uint64_t now_ms)
{
    uint64_t key = destination_key(t, one, port);
    struct syn_destination *at = syn_table_find(t, key);
    if (at != NULL)
        return at;

    at = xcalloc(1, sizeof(*at));
    at->pace.host_slot = syn_host_slot(one, t->seed);
    list_init(&at->users);
    wheel_entry_init(&at->timer);
    map_insert(&t->destinations, &at->node, key);
    syn_table_wait(t, at, now_ms);
    return at;
}

/* Brings the next SYN forward, but not closer than `gap_ms` to the previous one. */
static void hurry(struct syn_table *t, struct syn_destination *at, uint64_t gap_ms, uint64_t now_ms)
{
    uint64_t due_ms = MAX(now_ms, at->pace.sent_ms + gap_ms);
    if (at->stage == SYN_WAITING && due_ms < at->timer.deadline_ms)
        syn_table_wait(t, at, due_ms);
}

/* ── users ── */

static uint64_t user_key(const struct syn_table *t, const struct instance *i, unsigned address)
{
    uintptr_t place = (uintptr_t)i + address; /* An instance has more bytes than addresses. */
    return hash_bytes(&place, sizeof(place), t->seed);
}

static struct syn_user *find_user(const struct syn_table *t, const struct instance *i, unsigned address)
{
    MAP_FOR_EACH_HASH (struct syn_user, u, &t->users, node, user_key(t, i, address))
        if (u->instance == i && u->address == address)
            return u;
    return NULL;
}

bool syn_user_is_doubted(const struct syn_user *u)
{
    return instance_doubted_port(u->instance) != NULL && u->address == instance_first_served(u->instance);
}

bool syn_user_awaits_witness(const struct syn_user *u)
{
    return syn_user_is_doubted(u) && instance_doubted_port(u->instance)->witness == WITNESS_PENDING;
}

enum syn_result syn_user_known_result(const struct syn_user *u)
{
    return syns_get(instance_syns(u->instance, u->instance->spec), u->address);
}

static bool is_ready(const struct instance *i)
{
    return syn_checks_pass(i) && !instance_is_drained(i);
}

static struct syn_user *user_add(struct syn_table *t, struct instance *i, unsigned address, struct syn_destination *at)
{
    struct syn_user *u = xmalloc(sizeof(*u));
    *u = (struct syn_user){.destination = at, .instance = i, .address = (uint8_t)address, .was_ready = is_ready(i)};
    map_insert(&t->users, &u->node, user_key(t, i, address));
    list_push(&at->users, &u->link);
    return u;
}

static void user_free(struct syn_table *t, struct syn_user *u)
{
    map_remove(&t->users, &u->node);
    list_remove(&u->link);
    free(u);
}

/* Returns the user for one of the instance's addresses. A user for an earlier address or port is replaced. */
static struct syn_user *get_user(struct syn_table *t, struct instance *i, unsigned address, uint64_t now_ms)
{
    const struct address_set all = instance_addresses(i, i->spec);
    const struct address_set one = address_set_at(&all, address);
    struct syn_destination *at = get_destination(t, &one, i->spec->port, now_ms);
    struct syn_user *u = find_user(t, i, address);
    if (u != NULL && u->destination == at)
        return u;

    if (u != NULL)
        user_free(t, u);
    hurry(t, at, EVENT_GAP_MS, now_ms);
    return user_add(t, i, address, at);
}

/* ── changes of an instance ── */

/* A check or the end of a drain shows first that a program has returned, and a check that it needs another address. */
static void follow_readiness(struct syn_table *t, struct syn_user *u, unsigned n_addresses, uint64_t now_ms)
{
    if (is_ready(u->instance) == u->was_ready)
        return;
    u->was_ready = !u->was_ready;

    bool may_have_returned = u->was_ready && syn_is_failure(syn_user_known_result(u));
    bool may_need_other_address = !syn_checks_pass(u->instance) && n_addresses > 1;
    if (may_have_returned || may_need_other_address)
        hurry(t, u->destination, SYN_REPEAT_MS, now_ms);
}

static void follow_doubt(struct syn_table *t, struct syn_user *u, uint64_t now_ms)
{
    if (syn_user_awaits_witness(u))
        hurry(t, u->destination, u->destination->was_for_doubt ? EVENT_GAP_MS : 0, now_ms);
}

static unsigned count_tried(const struct syn_table *t, const struct instance *i)
{
    if (!t->tries_all || i->spec == NULL || i->remote_owner != NULL)
        return 0;
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    return address_set_count(&tried);
}

static bool has_doubted_address(const struct instance *i)
{
    if (i->spec == NULL || instance_doubted_port(i) == NULL)
        return false;
    const struct address_set all = instance_addresses(i, i->spec);
    return address_set_count(&all) > 0;
}

void syn_table_update(struct syn_table *t, struct instance *i, uint64_t now_ms)
{
    unsigned n_tried = count_tried(t, i);
    unsigned n_users = n_tried == 0 && has_doubted_address(i) ? 1 : n_tried;

    for (unsigned address = 0; address < n_users; address++) {
        struct syn_user *u = get_user(t, i, address, now_ms);
        u->is_tried = n_tried > 0;
        follow_readiness(t, u, n_tried, now_ms);
        follow_doubt(t, u, now_ms);
    }

    struct syn_user *surplus;
    for (unsigned address = n_users; (surplus = find_user(t, i, address)) != NULL; address++)
        user_free(t, surplus);
}

void syn_table_add_reference(struct syn_table *t, struct instance *i, uint64_t now_ms)
{
    const struct address_set all = instance_addresses(i, i->spec);
    if (address_set_count(&all) == 0)
        return;

    const struct address_set first = address_set_at(&all, 0);
    struct syn_user *u = find_user(t, i, 0);
    if (u == NULL)
        u = user_add(t, i, 0, get_destination(t, &first, i->spec->port, now_ms));
    u->is_reference = true;
}

void syn_table_retry_resets(struct syn_table *t, const struct instance *i, uint64_t now_ms)
{
    const struct syn_user *u;
    for (unsigned address = 0; (u = find_user(t, i, address)) != NULL; address++)
        if (u->destination->pace.last_reply == REPLY_TO_SYN_RESET && !u->destination->history.has_accepted)
            hurry(t, u->destination, SYN_REPEAT_MS, now_ms);
}

void syn_table_prune(struct syn_table *t, struct syn_destination *at)
{
    LIST_FOR_EACH_SAFE (struct syn_user, u, &at->users, link)
        if (!u->is_tried && !u->is_reference && !syn_user_is_doubted(u))
            user_free(t, u);
}
