/* Finds the instances of a host, or those that are unwell, without a walk over the whole registry. */
#include "model/registry/index.h"

#include <arpa/inet.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "model/registry/names.h"
#include "model/registry/override/apply.h"
#include "model/spec/match.h"

#define NAME_PREFIX_MAX 63   /* Only so much of a name is hashed. */
#define AT_ADDRESS_MAX  1000 /* Instances of one host that a search considers. */

struct index_bucket {
    uint32_t n, cap;
    struct instance *items[];
};

/* A guest's ADDRESS@NODE counts as its address, and V4,V6 as the first. */
static size_t slot_of(const struct registry *r, const char *name)
{
    char prefix[NAME_PREFIX_MAX + 1];
    size_t len = MIN(strcspn(name, GUEST_SEPARATOR ","), NAME_PREFIX_MAX);
    cstr_from_bytes(prefix, name, len);
    return name_hash(r, label_fold(prefix, prefix), len) % ARRAY_LEN(r->by_host);
}

static struct walk_position position_of(const struct instance *i)
{
    return (struct walk_position){const_service_entry_of(i->service)->order, i->order};
}

/* Returns the number of instances up to and including the position. */
static size_t count_until(const struct index_bucket *b, struct walk_position end)
{
    size_t low = 0, high = b != NULL ? b->n : 0;
    while (low < high) {
        size_t middle = (low + high) / 2;
        const struct walk_position at = position_of(b->items[middle]);
        if (at.service != end.service ? at.service < end.service : at.instance <= end.instance)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct instance *first_after(const struct index_bucket *b, struct walk_position position)
{
    size_t at = count_until(b, position);
    return b != NULL && at < b->n ? b->items[at] : NULL;
}

/* ── changes ── */

/* Does nothing if that is so already, because several names of an instance may share a bucket. */
static void set_member(struct index_bucket **slot, struct instance *i, bool is_member)
{
    struct index_bucket *b = *slot;
    size_t n = b != NULL ? b->n : 0, at = count_until(b, position_of(i));
    bool was_member = b != NULL && at > 0 && b->items[at - 1] == i;
    if (was_member == is_member)
        return;
    if (!is_member) {
        memmove(&b->items[at - 1], &b->items[at], (n - at) * sizeof(i));
        b->n--;
    }

    bool must_resize = is_member ? b == NULL || n == b->cap : n < b->cap / 4;
    if (must_resize) {
        size_t cap = n + n / 2 + 1;
        b = *slot = xreallocarray(b, 1, sizeof(*b) + cap * sizeof(i));
        b->cap = (uint32_t)cap;
    }

    if (is_member) {
        memmove(&b->items[at + 1], &b->items[at], (n - at) * sizeof(i));
        b->items[at] = i;
        b->n = (uint32_t)n + 1;
    }
}

static void set_name(struct registry *r, const char *name, struct instance *i, bool is_member)
{
    if (name != NULL)
        set_member(&r->by_host[slot_of(r, name)], i, is_member);
}

static void set_entry(struct registry *r, struct instance *i, bool is_member)
{
    const struct instance_spec *spec = i->spec;
    char text[ADDRESS_TEXT_MAX];
    if (spec == NULL || i->verdict.state == STATE_NONE)
        return;
    for (char *rest = spec_address(spec, text); rest != NULL;)
        set_name(r, strsep(&rest, ","), i, is_member);
    const struct address_set *resolved = override_resolved_host(i);
    for (unsigned k = 0; resolved != NULL && address_set_text(resolved, k, text) != NULL; k++)
        set_name(r, text, i, is_member);
    if (spec_has_indirect_addresses(spec)) /* An alias can have a thousand addresses, which change often. */
        set_name(r, HOST_INDIRECT, i, is_member);

    if (strlen(spec_agent_suffix(spec)) == AGENT_SUFFIX_LEN)
        set_name(r, spec_agent_suffix(spec), i, is_member);
    if (spec_has_keeper(spec))
        set_name(r, spec_keeper_host(spec), i, is_member);
    set_name(r, spec_local_node(spec), i, is_member);
    set_name(r, spec_meta(spec, META_NODE), i, is_member);
    set_name(r, attribute_text(spec, ATTRIBUTE_HOST_NAME), i, is_member);
    set_name(r, attribute_text(spec, ATTRIBUTE_CLIENT), i, is_member);

    struct override_host agent;
    if (spec_agent_host(spec, &agent))
        set_name(r, agent.text, i, is_member);
}

void index_add(struct registry *r, struct entry *e)
{
    set_entry(r, &e->pub, true);
}

void index_remove(struct registry *r, struct entry *e)
{
    set_entry(r, &e->pub, false);
}

void index_update_health(struct registry *r, struct entry *e)
{
    const struct verdict v = e->pub.verdict;
    bool is_well =
        v.state == STATE_PASSING && finding_rules[v.finding].grade == GRADE_UP && !instance_is_drained(&e->pub);
    bool is_unwell = !is_well && v.state != STATE_NONE;
    if (is_unwell != e->is_unwell)
        set_member(&r->unwell, &e->pub, is_unwell);
    e->is_unwell = is_unwell;
}

void index_free(struct registry *r)
{
    free(r->unwell);
    for (size_t k = 0; k < ARRAY_LEN(r->by_host); k++)
        free(r->by_host[k]);
}

/* ── lookups ── */

struct instance *const *registry_host_candidates(const struct registry *r, const char *name, size_t *n)
{
    const struct index_bucket *b = r->by_host[slot_of(r, name)];
    *n = b != NULL ? b->n : 0;
    return b != NULL ? b->items : NULL;
}

static bool has_address(const struct instance_spec *d, const uint8_t *address, size_t len)
{
    if (len == sizeof(d->v4))
        return d->has_v4 && memcmp(address, d->v4, sizeof(d->v4)) == 0;
    return d->has_v6 && memcmp(address, d->more->v6, sizeof(d->more->v6)) == 0;
}

const struct instance *registry_find_at_address(const struct registry *r, const uint8_t *address, size_t len,
                                                bool (*is_wanted)(const void *arg, const struct instance *i),
                                                const void *arg)
{
    char text[IP_ADDRESS_TEXT_MAX];
    size_t n;
    inet_ntop(len == 4 ? AF_INET : AF_INET6, address, text, sizeof(text));
    struct instance *const *candidates = registry_host_candidates(r, text, &n);
    for (size_t k = 0; k < MIN(n, AT_ADDRESS_MAX); k++)
        if (has_address(candidates[k]->spec, address, len) && is_wanted(arg, candidates[k]))
            return candidates[k];
    return NULL;
}

struct instance *index_next_on_host(const struct registry *r, const struct override_host *host,
                                    const struct instance *after)
{
    const struct index_bucket *b = r->by_host[slot_of(r, override_host_name(host))];
    for (size_t k = after != NULL ? count_until(b, position_of(after)) : 0; b != NULL && k < b->n; k++)
        if (override_host_has(host, b->items[k]))
            return b->items[k];
    return NULL;
}

/* Returns the instance that follows `after` in the service, or the first one if that is NULL. */
static struct instance *next_in_service(const struct service *s, const struct instance *after)
{
    struct list *next = after != NULL ? after->link.next : s->ordered.next;
    return next != &s->ordered ? CONTAINER_OF(next, struct instance, link) : NULL;
}

static struct instance *next_member(const struct override *group, const struct service *s, const struct instance *after)
{
    struct instance *i = next_in_service(s, after);
    while (i != NULL && !override_group_has(group, i))
        i = next_in_service(s, i);
    return i;
}

struct instance *index_next_in_group(const struct registry *r, const struct override *group,
                                     const struct instance *after)
{
    if (group->service[0] != '\0') {
        const struct service_entry *s =
            after != NULL ? const_service_entry_of(after->service) : service_find(r, group->service);
        return s != NULL ? next_member(group, &s->pub, after) : NULL;
    }

    const struct list *at = after != NULL ? &const_service_entry_of(after->service)->link : r->order.next;
    for (; at != &r->order; at = at->next, after = NULL) {
        struct instance *i = next_member(group, &CONTAINER_OF((uintptr_t)at, struct service_entry, link)->pub, after);
        if (i != NULL)
            return i;
    }
    return NULL;
}

static void limit(struct registry_cursor *c, struct index_bucket *const *bucket)
{
    c->bucket = bucket;
    if (c->instance != NULL)
        c->position.service = CONTAINER_OF(c->service, struct service_entry, link)->order;
}

void registry_walk_host(struct registry_cursor *c, const char *name)
{
    if (name != NULL)
        limit(c, &c->registry->by_host[slot_of(c->registry, name)]);
}

void registry_walk_unwell(struct registry_cursor *c)
{
    limit(c, &c->registry->unwell);
}

struct service *index_walk_service(struct registry_cursor *c)
{
    const struct instance *i = first_after(*c->bucket, (struct walk_position){c->position.service, UINT64_MAX});
    if (i == NULL)
        return NULL;
    c->position = (struct walk_position){position_of(i).service, 0};
    return i->service;
}

struct instance *index_walk_instance(struct registry_cursor *c)
{
    struct instance *i = first_after(*c->bucket, c->position);
    if (i == NULL || position_of(i).service != c->position.service)
        return NULL;
    c->position = position_of(i);
    return i;
}
