/* Remembers the services that left the registry because their last instance failed. Such a service is down rather than
 * unknown, and a wildcard would send its clients to another host for the wildcard's TTL. */
#include "nameserver/publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

#define FAILED_MS  (86400 * UINT64_C(1000))
#define FAILED_MAX 100000

struct failed_service {
    struct map_node node; /* Keyed by the id_filter_hash of the name. */
    struct list link;
    uint64_t until_ms;
};

/* Forgets and frees a failed service. A wildcard may now cover its name, so the SOA serial must advance. */
static void remove_failed(struct publisher *p, struct failed_service *s)
{
    struct id_filter *filter = p->db->failed_services;
    id_filter_remove(&filter, (uint32_t)s->node.hash, &p->db->batch);
    p->db->failed_services = filter;
    p->serial.is_outdated = true;
    map_remove(&p->failed.names, &s->node);
    list_remove(&s->link);
    free(s);
}

/* Remembers the service with this hash as failed for FAILED_MS, so that no wildcard covers its name. */
static void add_failed(struct publisher *p, uint32_t hash)
{
    struct id_filter *filter = p->db->failed_services;
    id_filter_add(&filter, hash, &p->db->batch);
    p->db->failed_services = filter;
    struct failed_service *s = xmalloc(sizeof(*s));
    s->until_ms = p->now_ms + FAILED_MS;
    map_insert(&p->failed.names, &s->node, hash);
    list_push(&p->failed.order, &s->link);
}

void pub_failed_update(struct publisher *p, const char *folded, enum change_kind kind)
{
    const struct snapshot *snap = publisher_snapshot(p);
    uint32_t hash = id_filter_hash(folded, strlen(folded), p->db->key);
    struct map_node *earlier = map_first(&p->failed.names, hash);
    if (earlier != NULL)
        remove_failed(p, CONTAINER_OF(earlier, struct failed_service, node));
    bool has_failed = kind == CHANGE_EXPIRED || kind == CHANGE_REMOVED || kind == CHANGE_CRASHED;
    if (has_failed && snap != NULL && snap->has_wildcards)
        add_failed(p, hash);
}

void pub_failed_expire(struct publisher *p, uint64_t now_ms)
{
    LIST_FOR_EACH_SAFE (struct failed_service, s, &p->failed.order, link) {
        if (s->until_ms > now_ms && p->failed.names.len <= FAILED_MAX)
            return;
        remove_failed(p, s);
        p->zone_version++; /* A wildcard may cover the name again. */
    }
}
