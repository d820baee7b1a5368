/* Lazy building and eviction of response templates. A name becomes cached when a worker requests it, and is built by
 * the flush of the same event loop iteration. It is evicted when it has not been queried for EVICT_MS.
 *
 * Each iteration handles build requests up to a cost budget, so that a flood of cache misses cannot starve the
 * registry. The other requests stay queued, and workers drop queries when the queues are full. Eviction is limited by
 * count.
 *
 * If memory runs out, the request stays queued or the name stays dirty, and the flush is retried. A request for a
 * nonexistent name needs no action: the worker finds that out when it repeats the lookup. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

#define EVICT_MS     60000 /* Idle time, on the lease clock, after which a cached name is evicted. */
#define EVICT_BATCH  512   /* Maximum number of names checked for eviction per event loop iteration. */
#define BUILD_BUDGET 16384 /* Names plus instances to build per iteration; the last request may exceed it. */

/* ── build requests ── */

/* Converts the labels below the domain to dotted text, with '-' for any '_' that does not start a label. Returns false
 * if the name cannot belong to a service. */
static bool relative_text(char text[DNS_NAME_MAX], const struct dns_name *name, size_t apex_len)
{
    char *out = text;
    for (const uint8_t *at = name->wire, *end = name->wire + name->len - apex_len; at < end; at += 1 + *at) {
        if (memchr(at + 1, 0, *at) != NULL || memchr(at + 1, '.', *at) != NULL)
            return false;
        if (out != text)
            *out++ = '.';
        memcpy(out, at + 1, *at);
        out[*at] = '\0';
        label_fold(out + 1, out + 1);
        out += *at;
    }
    return out != text;
}

/* Removes the last label from dotted text and returns it. Returns NULL if there is only one label. */
static const char *cut_label(char *text)
{
    char *dot = strrchr(text, '.');
    if (dot == NULL)
        return NULL;
    *dot = '\0';
    return dot + 1;
}

static bool is_protocol(const char *label)
{
    return strcmp(label, "_tcp") == 0 || strcmp(label, "_udp") == 0;
}

static struct pub_service *service_of(const struct publisher *p, const char *folded)
{
    struct service *s = registry_service(p->registry, folded);
    return s != NULL ? s->publish : NULL;
}

/* Finds a service's tag or instance name. Instance names are created here, on demand. */
static int find_label(struct publisher *p, const char *service, const char *label, struct pub_name **out)
{
    struct pub_service *s = service_of(p, service);
    *out = s != NULL ? pub_name_find(p, s, PUB_LABEL, label, false) : NULL;
    if (s == NULL || *out != NULL || registry_instance(s->service, label) == NULL)
        return 0;
    *out = pub_name_get(p, s, PUB_LABEL, label, false);
    return *out != NULL ? 0 : ERR_NOMEM;
}

/* Maps text in one of the forms of plan_nodes (service.c) to its name. Leaves `*out` unchanged if there is none. */
static int find_by_text(struct publisher *p, char *text, struct pub_name **out)
{
    if (strncmp(text, "all.", 4) == 0 && text[4] != '_')
        text += 4;
    const char *last = cut_label(text);
    if (last != NULL && text[0] != '_') /* TAG.NAME or ID.NAME */
        return find_label(p, last, text, out);
    const char *protocol = cut_label(text);
    if (protocol != NULL) { /* _PORT._tcp.NAME */
        struct pub_service *s = is_protocol(protocol) ? service_of(p, last) : NULL;
        if (s != NULL)
            *out = pub_name_find(p, s, PUB_PORT, text + 1, strcmp(protocol, "_udp") == 0);
        return 0;
    }
    if (last != NULL && !is_protocol(last)) /* _NAME._TAG */
        return last[0] == '_' ? find_label(p, text + 1, last + 1, out) : 0;
    struct pub_service *s = service_of(p, last != NULL ? text + 1 : text); /* _NAME._tcp or NAME */
    *out = s != NULL ? s->self : NULL;
    return 0;
}

static uint64_t cost_of(const struct pub_name *n)
{
    const struct service *s = n->service->service;
    return n->owner != NULL || s == NULL ? 1 : 1 + (uint64_t)s->n_registered;
}

/* Finds the pub_name of a DNS name. `*out` is NULL if the name does not belong to a local service. */
static int find_name(struct publisher *p, const struct snapshot *snap, const struct dns_name *name,
                     struct pub_name **out)
{
    const struct snapshot_domain *d = snapshot_domain_of(snap, name->wire, name->len);
    char text[DNS_NAME_MAX];
    *out = NULL;
    return d != NULL && relative_text(text, name, d->apex.len) ? find_by_text(p, text, out) : 0;
}

static void touch_entry(struct publisher *p, struct pub_cache_entry *entry)
{
    entry->since_ms = p->now_ms;
    list_remove(&entry->link);
    list_push(&p->cached, &entry->link);
}

/* Schedules the requested name for building and adds to `*cost`. On ERR_NOMEM the request must stay queued. */
static int handle_request(struct publisher *p, const struct snapshot *snap, const struct build_request *request,
                          uint64_t *cost)
{
    const struct dns_name *name = &request->name;
    uint64_t region = request->region != 0 ? UINT64_C(1) << (request->region - 1) : 0;
    const struct instance *at_address[REVERSE_MAX];
    uint64_t visits = p->visits;
    bool is_reverse = pub_reverse_members(p, name, at_address) > 0;
    struct pub_name *n;
    *cost += 1 + p->visits - visits;
    if (is_reverse)
        return pub_reverse_request(p, name);
    int rc = find_name(p, snap, name, &n);
    if (rc != 0 || n == NULL || (n->cache != NULL && (n->cache->regions & region) == region))
        return rc;
    *cost += cost_of(n);
    if (n->cache == NULL) {
        rc = pub_name_cache(p, n);
    } else {
        touch_entry(p, n->cache); /* Otherwise this flush could evict the name before the query is retried. */
        pub_name_mark(p, n);
    }
    if (rc == 0)
        n->cache->regions |= region;
    return rc;
}

bool pub_has_requests(const struct publisher *p)
{
    bool has_requests = false;
    for (unsigned i = 0; i < p->db->n_readers && !has_requests; i++)
        has_requests = build_queue_peek(&p->db->readers[i]->build_queue) != NULL;
    return has_requests;
}

int pub_take_requests(struct publisher *p, const struct snapshot *snap)
{
    struct answer_db *db = p->db;
    uint64_t cost = 0;
    unsigned idle = 0;
    int rc = 0;
    for (unsigned i = 0; idle < db->n_readers && cost < BUILD_BUDGET && rc == 0; i = (i + 1) % db->n_readers) {
        const struct build_request *request = build_queue_peek(&db->readers[i]->build_queue);
        idle = request == NULL ? idle + 1 : 0;
        if (request == NULL)
            continue;
        rc = handle_request(p, snap, request, &cost);
        if (rc != 0)
            continue;
        build_queue_pop(&db->readers[i]->build_queue);
        p->counts.build_requests++;
    }
    p->has_requests = idle < db->n_readers;
    return rc;
}

/* ── caching and eviction ── */

int pub_name_cache(struct publisher *p, struct pub_name *n)
{
    pub_name_mark(p, n); /* Mark first, so that the flush frees an unused instance name if calloc fails. */
    n->cache = calloc(1, sizeof(*n->cache));
    if (n->cache == NULL)
        return ERR_NOMEM;
    n->cache->name = n;
    n->cache->expiry_ms = UINT64_MAX;
    n->cache->since_ms = p->now_ms;
    wheel_entry_init(&n->cache->expiry_timer);
    list_init(&n->cache->unreported);
    list_push(&p->cached, &n->cache->link);
    p->counts.cached++;
    return 0;
}

void pub_name_evict(struct publisher *p, struct pub_name *n)
{
    if (n->cache == NULL)
        return;
    wheel_disarm(&p->expiry_timers, &n->cache->expiry_timer);
    list_remove(&n->cache->link);
    pub_spillover_reset(p, n->cache);
    free(n->cache);
    n->cache = NULL;
    p->counts.cached--;
}

/* Returns whether the name was queried since the last call, and adds the querying regions to the mask `*regions`. */
static bool test_and_clear_used(const struct publisher *p, const struct pub_name *n, uint64_t *regions)
{
    const struct snapshot *snap = publisher_snapshot(p);
    bool is_used = false;
    for (size_t d = 0; d < snap->n_domains; d++) {
        struct response_template *t = n->domains[d].tmpl;
        if (t == NULL || !pub_template_is_used(t, regions))
            continue;
        is_used = true;
        pub_template_set_used(t, false, 0);
    }
    return is_used;
}

uint64_t pub_evict_next_ms(const struct publisher *p)
{
    if (list_is_empty(&p->cached))
        return UINT64_MAX;
    return CONTAINER_OF(p->cached.next, struct pub_cache_entry, link)->since_ms + EVICT_MS;
}

void pub_evict_run(struct publisher *p)
{
    for (int n = 0; n < EVICT_BATCH && pub_evict_next_ms(p) <= p->now_ms; n++) {
        struct pub_cache_entry *entry = CONTAINER_OF(p->cached.next, struct pub_cache_entry, link);
        struct pub_name *name = entry->name;
        uint64_t regions = 0;
        /* A name stays cached during spillover even without queries, so that the end of the spillover is reported. */
        if (test_and_clear_used(p, name, &regions) || entry->spillover != 0) {
            touch_entry(p, entry);
            /* Rebuild periodically while a region is below its baseline weight, so that the baseline can decay. */
            if (regions != entry->regions || pub_is_below_baseline(p, name) || entry->spillover != 0)
                pub_name_mark(p, name);
            entry->regions = regions;
        } else {
            pub_name_evict(p, name);
            pub_name_mark(p, name);
        }
    }
}

/* ── name lookup for diagnostics ── */

int publish_lookup(struct publisher *p, const struct dns_name *name, struct publish_lookup *out)
{
    const struct snapshot *snap = publisher_snapshot(p);
    struct pub_name *n = NULL;
    *out = (struct publish_lookup){.label = ""};
    out->n_at_address = pub_reverse_members(p, name, out->at_address);
    if (out->n_at_address > 0)
        return 0;
    const struct snapshot_domain *d = snap != NULL ? snapshot_domain_of(snap, name->wire, name->len) : NULL;
    struct dns_name loose = *name;
    char text[DNS_NAME_MAX];
    dns_name_fold_loose(&loose);
    out->is_local = d != NULL;
    out->is_static = d != NULL && snapshot_has_static(p->db, snap, &loose, false);
    out->may_be_covered = d != NULL && (d->has_wildcards || d->has_cuts);
    if (d == NULL || !relative_text(text, name, d->apex.len))
        return 0;
    const char *last = cut_label(text);
    strcpy(out->owner, last == NULL ? text : text[0] == '_' && last[0] == '_' ? text + 1 : last);
    int rc = find_name(p, snap, name, &n);
    if (rc == 0 && n != NULL && n->cache == NULL) /* Instance names exist only while cached. */
        rc = pub_name_cache(p, n);
    if (rc != 0 || n == NULL || !pub_name_exists(n))
        return rc;
    out->service = n->service->service;
    out->label = n->label;
    out->is_id = n->owner != NULL;
    out->name = n;
    return 0;
}

const struct instance *publish_lookup_next(struct publish_lookup *lookup)
{
    struct pub_name *n = lookup->name;
    struct list *at = lookup->at;
    const struct instance *next = NULL;
    if (n != NULL && n->owner != NULL)
        next = n->owner;
    else if (n != NULL)
        next = pub_next(n, &at);
    lookup->at = at;
    if (next == NULL || n->owner != NULL)
        lookup->name = NULL;
    return next;
}

const struct dns_name *publish_domain_at(const struct publisher *p, size_t i)
{
    const struct snapshot *snap = publisher_snapshot(p);
    return snap != NULL && i < snap->n_domains ? &snap->domains[i].apex : NULL;
}
