/* Prefetches into the CPU caches the data that a batch of DNS queries will need.
 *
 * The first query for a name follows a chain of pointers, and in a large registry each step misses the CPU caches:
 *
 *     service or tag    name ──► member list ──► chunk ──► members ──► specs
 *     instance          member index ──► member ──► spec, and service ──► member list
 *
 * Each loop below takes one step for all queries, so that their waits overlap. */
#include "nameserver/answer/prefetch.h"

#include "nameserver/answer/db/lookup.h"

#define MEMBERS_PER_NAME 16 /* Limits the data of a batch to about 100 kB, which fits in the L2 cache. */

/* Prefetches the one or two cache lines of a member. See prefetch_lines for the attribute. */
__attribute__((always_inline)) static inline void prefetch_member(const struct member *m)
{
    __builtin_prefetch(&m->spec);
    __builtin_prefetch(&m->service);
}

void prefetch_members(const struct member_name *const *names, size_t n)
{
    for (size_t i = 0; i < n; i++)
        prefetch_lines(name_list(names[i]), 2);
    for (size_t i = 0; i < n; i++) {
        const struct member_list *list = name_list(names[i]);
        if (list->n_chunks > 0)
            prefetch_lines(list->chunks[0], 2);
    }
    struct member_slots first[ANSWER_BATCH];
    for (size_t i = 0; i < n; i++) {
        first[i] = member_list_first(name_list(names[i]), MEMBERS_PER_NAME);
        for (size_t k = 0; k < first[i].n; k++)
            prefetch_member(slot_member(first[i].slots[k]));
    }
    for (size_t i = 0; i < n; i++)
        for (size_t k = 0; k < first[i].n; k++)
            __builtin_prefetch(slot_member(first[i].slots[k])->spec->v4);
}

/* Returns true if the name is as long as two labels and a local domain. That is cheaper than finding its domain. */
static bool may_be_instance(const struct snapshot *snap, const struct parsed_query *q)
{
    size_t service_at = 1U + q->exact[0];
    if (service_at >= q->name_len)
        return false;
    size_t apex_at = service_at + 1 + q->exact[service_at];
    for (size_t d = 0; d < snap->n_domains; d++)
        if (apex_at + snap->domains[d].apex.len == q->name_len)
            return true;
    return false;
}

void prefetch_instances(const struct response *resp, const struct parsed_query *const *queries, size_t n)
{
    const struct answer_db *db = resp->reader->db;
    uint32_t hashes[ANSWER_BATCH];
    size_t n_hashes = 0;
    for (size_t i = 0; i < n; i++)
        if (may_be_instance(resp->snapshot, queries[i]))
            hashes[n_hashes++] = lookup_instance_hash(db, queries[i]->loose);
    if (n_hashes == 0)
        return;

    const struct member *members[ANSWER_BATCH];
    size_t n_members = member_index_guess(&db->members, hashes, n_hashes, members);
    for (size_t i = 0; i < n_members; i++)
        prefetch_member(members[i]);
    for (size_t i = 0; i < n_members; i++) {
        prefetch_lines(members[i]->spec, 2);
        __builtin_prefetch(members[i]->service);
        __builtin_prefetch(members[i]->service->label);
    }
    for (size_t i = 0; i < n_members; i++)
        prefetch_lines(name_list(members[i]->service), 2);
}
