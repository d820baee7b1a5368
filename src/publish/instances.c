/* Keeps the members in step with the registry's instances. A change of health rewrites only the instance's slots; a new
 * spec, address or override makes a new member. Either costs one list edit per name of the instance.
 *
 * Each step can be repeated, which is how the next flush recovers from an allocation failure. A former member waits in
 * p->unlinking until it has left every draft, and then in p->replaced until those are published. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

/* ── members ── */

static uint64_t expiry_of(const struct instance *i)
{
    return i->state == STATE_LOST ? instance_end_ms(i) : i->deadline_ms;
}

static uint16_t srv_weight_of(const struct instance *i)
{
    const char *text = i->state == STATE_WARNING ? spec_meta(i->spec, META_WARNING_WEIGHT) : NULL;
    uint16_t weight = text != NULL ? (uint16_t)strtoul(text, NULL, 10) : i->spec->weight;
    weight = weight > 0 ? weight : 1; /* The rotation schedule needs positive weights. */
    return i->has_override ? instance_overridden_weight(i, weight) : weight;
}

/* Returns the instance's member if that is up to date, otherwise a new one, or NULL if out of memory. */
static struct member *member_for(const struct publisher *p, struct pub_name *head, struct instance *i)
{
    const struct host_addresses *resolved = registry_addresses(p->registry, i);
    struct member_extra extra;
    memset(&extra, 0, sizeof(extra)); /* It is compared with memcmp. */
    extra.weight = instance_weight(i);
    extra.srv_weight = srv_weight_of(i);
    extra.is_weight_overridden = i->has_override && instance_overridden_weight(i, 0) != 0;
    if (resolved != NULL)
        extra.addresses = *resolved;
    bool has_extra = resolved != NULL || extra.is_weight_overridden || extra.srv_weight != i->spec->weight;
    size_t extra_size = has_extra ? sizeof(extra) : 0;
    struct member *m = i->publish;
    if (m != NULL && m->spec == i->spec && m->order == i->order && m->priority == instance_priority(i) &&
        m->has_extra == has_extra && memcmp(m->extra, &extra, extra_size) == 0)
        return m;
    m = malloc(sizeof(*m) + extra_size);
    if (m == NULL)
        return NULL;
    m->instance = i;
    atomic_init(&m->expiry_ms, expiry_of(i));
    m->spec = spec_ref(i->spec);
    m->service = &head->shared;
    m->order = i->order;
    m->has_extra = has_extra;
    m->priority = instance_priority(i);
    memcpy(m->extra, &extra, extra_size);
    return m;
}

static void release_member(struct retired *member)
{
    spec_unref(CONTAINER_OF(member, struct member, retired)->spec);
}

void pub_member_retire(struct retire_batch *batch, struct member *m)
{
    retire_holder(batch, &m->retired, release_member);
}

static member_slot slot_for(const struct publisher *p, const struct instance *i)
{
    const struct member *m = i->publish;
    const struct instance_spec *d = m->spec;
    const struct spec_extra *nat = spec_extra(d);
    bool has_v4 = d->has_v4 || (m->has_extra && m->extra->addresses.n_v4 > 0);
    bool has_v6 = d->has_v6 || (m->has_extra && m->extra->addresses.n_v6 > 0);
    for (size_t k = 0; k < nat->n_addresses; k++) {
        has_v4 |= nat->addresses[k].has_v4;
        has_v6 |= nat->addresses[k].has_v6;
    }
    unsigned flags = instance_is_healthy(i) ? MEMBER_HEALTHY : i->is_failed ? MEMBER_FAILED : MEMBER_OTHER;
    flags |= (i->state == STATE_STARTING ? MEMBER_STARTING : 0) |
             (instance_is_healthy(i) || i->has_passed ? MEMBER_EXPECTED : 0) | (has_v4 ? MEMBER_V4 : 0) |
             (has_v6 ? MEMBER_V6 : 0);
    return pub_slot_with_region(p->regions, member_slot_new(m, (uint8_t)flags, 0));
}

/* ── the member index ── */

enum { KEY_ID, KEY_V4, KEY_V6, KEYS };

struct index_keys {
    bool is_set[KEYS];
    uint32_t hash[KEYS];
};

static struct index_keys keys_of(const struct publisher *p, const struct member *m)
{
    if (m == NULL)
        return (struct index_keys){.is_set = {false}};
    const struct instance_spec *d = m->spec;
    char labels[INSTANCE_ID_MAX + SERVICE_NAME_MAX + 3];
    size_t id_len = strlen(label_fold(d->id, labels + 1)), len = strlen(m->service->label);
    labels[0] = (char)id_len;
    labels[1 + id_len] = (char)len;
    memcpy(labels + 2 + id_len, m->service->label, len);
    /* all.NAME and peers.NAME are not instance names, so these IDs have only the node all.ID.NAME. */
    return (struct index_keys){{!label_is_reserved(d->id), d->has_v4, d->has_v6},
                               {member_index_hash(labels, 2 + id_len + len, p->db->key),
                                d->has_v4 ? member_index_hash(d->v4, sizeof(d->v4), p->db->key) : 0,
                                d->has_v6 ? member_index_hash(d->more->v6, sizeof(d->more->v6), p->db->key) : 0}};
}

/* Replaces the index entries of `old` by those of `next`. Either may be NULL. On ERR_NOMEM nothing has changed. */
static int reindex(struct publisher *p, const struct member *old, const struct member *next)
{
    struct member_index *index = &p->db->members;
    const struct index_keys from = keys_of(p, old), to = keys_of(p, next);
    bool is_kept[KEYS];
    for (int k = 0; k < KEYS; k++) {
        is_kept[k] = from.is_set[k] && to.is_set[k] && from.hash[k] == to.hash[k] && old->order == next->order;
        if (!to.is_set[k] || is_kept[k] || member_index_add(index, to.hash[k], next, &p->db->batch) == 0)
            continue;
        while (k-- > 0)
            if (to.is_set[k] && !is_kept[k])
                member_index_replace(index, to.hash[k], next, NULL, &p->db->batch);
        return ERR_NOMEM;
    }
    for (int k = 0; k < KEYS; k++)
        if (from.is_set[k])
            member_index_replace(index, from.hash[k], old, is_kept[k] ? next : NULL, &p->db->batch);
    return 0;
}

/* ── member lists ── */

int pub_member_names(struct publisher *p, member_slot slot, bool may_create, pub_name_fn *each)
{
    const struct instance_spec *d = slot_member(slot)->spec;
    struct pub_name *head = CONTAINER_OF(slot_member(slot)->service, struct pub_name, shared);
    int rc = each(p, head, slot);
    for (unsigned k = 0, n_labels = d->n_tags + label_is_reserved(d->id); k < n_labels + d->n_ports && rc == 0; k++) {
        const struct named_port *port = k >= n_labels ? &d->more->ports[k - n_labels] : NULL;
        const char *label = port != NULL ? port->name : k < d->n_tags ? d->more->tags[k] : d->id;
        enum member_name_kind kind = port == NULL ? NAME_LABEL : port->is_udp ? NAME_UDP_PORT : NAME_TCP_PORT;
        char folded[TAG_NAME_MAX + 1];
        if (!tag_is_name(label))
            continue;
        label_fold(label, folded);
        struct pub_name *n = may_create ? pub_name_get(p, head, kind, folded) : pub_name_find(p, head, kind, folded);
        rc = n != NULL ? each(p, n, slot) : may_create ? ERR_NOMEM : 0;
    }
    return rc;
}

/* Puts the slot into the name's list or, if `is_linked` is false, removes its member unless that has been replaced. */
static int set_slot(struct publisher *p, struct pub_name *n, member_slot slot, bool is_linked)
{
    if (n->has_old_regions && pub_name_edit(p, n) != 0)
        return ERR_NOMEM;
    uint64_t key = member_key(slot_member(slot));
    member_slot old = member_find(pub_list(n), key), next = is_linked ? slot : 0;
    if (is_linked ? old == slot : slot_member(old) != slot_member(slot))
        return 0;
    if (pub_name_edit(p, n) != 0 || member_list_set(&n->draft, key, next, &p->replaced) != 0)
        return ERR_NOMEM;
    p->visits++;
    pub_regions_count(p, n, old, next);
    return 0;
}

static int link_name(struct publisher *p, struct pub_name *n, member_slot slot)
{
    return set_slot(p, n, slot, true);
}

static int unlink_name(struct publisher *p, struct pub_name *n, member_slot slot)
{
    return set_slot(p, n, slot, false);
}

static int mark_name(struct publisher *p, struct pub_name *n, member_slot slot)
{
    pub_name_mark(p, n);
    return 0;
}

/* Marks the tag that has the member's ID as its label, if any, because that name serves the member. */
static void mark_owned_tag(struct publisher *p, const struct member *m)
{
    char id[INSTANCE_ID_MAX + 1];
    struct pub_name *head = CONTAINER_OF(m->service, struct pub_name, shared);
    struct pub_name *n = pub_name_find(p, head, NAME_LABEL, label_fold(m->spec->id, id));
    pub_name_mark(p, head); /* Its version covers the instance names and the PTR names. */
    if (n != NULL)
        pub_name_mark(p, n);
}

/* Removes the members in p->unlinking from the drafts. On ERR_NOMEM some remain. */
static int unlink_former(struct publisher *p)
{
    for (struct member *m; (m = p->unlinking) != NULL;) {
        if (pub_member_names(p, member_slot_new(m, 0, 0), false, unlink_name) != 0)
            return ERR_NOMEM;
        p->unlinking = (struct member *)m->retired.next;
        pub_member_retire(&p->replaced, m);
    }
    return 0;
}

/* ── instances ── */

/* Makes `next`, which may be NULL, the instance's member. On ERR_NOMEM nothing has changed. */
static int replace_member(struct publisher *p, struct instance *i, struct member *next)
{
    struct member *old = i->publish;
    if (reindex(p, old, next) != 0) {
        pub_member_retire(&p->replaced, next); /* A worker may have found it in the index. */
        return ERR_NOMEM;
    }
    mark_owned_tag(p, next != NULL ? next : old);
    i->publish = next;
    if (old != NULL) {
        old->retired.next = (struct retired *)p->unlinking;
        p->unlinking = old;
    }
    return 0;
}

int pub_instance_update(struct publisher *p, struct pub_name *head, struct instance *i)
{
    if (i->publish != NULL)
        pub_instance_renewed(p, i);
    struct member *m = member_for(p, head, i);
    if (m == NULL || (m != i->publish && replace_member(p, i, m) != 0))
        return ERR_NOMEM;
    /* The new slots overwrite the old ones, which leaves only the names that the instance has lost. */
    int rc = pub_member_names(p, slot_for(p, i), true, link_name);
    return rc == 0 ? unlink_former(p) : rc;
}

void pub_instance_remove(struct publisher *p, struct instance *i)
{
    if (i->publish != NULL && replace_member(p, i, NULL) == 0)
        p->needs_sync |= unlink_former(p) != 0;
}

/* Workers notice a longer lease by themselves (answer/source.c). A shorter one must invalidate their templates. */
void pub_instance_renewed(struct publisher *p, const struct instance *i)
{
    struct member *m = i->publish;
    bool is_shortened = expiry_of(i) < atomic_load_explicit(&m->expiry_ms, memory_order_relaxed);
    atomic_store_explicit(&m->expiry_ms, expiry_of(i), memory_order_relaxed);
    if (is_shortened && pub_member_names(p, member_slot_new(m, 0, 0), false, mark_name) == 0)
        mark_owned_tag(p, m);
}

/* ── recovery ── */

static int sync_service(struct publisher *p, struct service *s)
{
    bool is_new = s->publish == NULL;
    struct pub_name *head = pub_service_get(p, s);
    if (head == NULL)
        return ERR_NOMEM;
    head->needs_sync |= is_new;
    if (!head->needs_sync)
        return 0;
    LIST_FOR_EACH (struct instance, i, &s->ordered, link)
        if (pub_instance_update(p, head, i) != 0)
            return ERR_NOMEM;
    head->needs_sync = false;
    return 0;
}

int pub_sync(struct publisher *p)
{
    if (!p->needs_sync)
        return 0;
    int rc = unlink_former(p);
    for (struct service *s = NULL; rc == 0 && (s = registry_each(p->registry, s)) != NULL;)
        rc = sync_service(p, s);
    p->needs_sync = rc != 0;
    return rc;
}
