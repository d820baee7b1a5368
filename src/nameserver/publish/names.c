/* Tracks and publishes the DNS names that list instances (members): one per service, tag, named port and stated ID.
 *
 * Publishing a name completes its draft with the service's policy and swaps it in. Table nodes are touched only if the
 * name appears, disappears or changes its aliases. */
#include "nameserver/publish/private.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xalloc.h"

void pub_name_mark_dirty(struct publisher *p, struct pub_name *n)
{
    if (!n->is_urgent)
        list_move(&p->dirty, &n->dirty);
    n->is_urgent = true;
}

void pub_name_defer(struct publisher *p, struct pub_name *n)
{
    if (list_is_empty(&n->dirty))
        list_push(&p->background, &n->dirty);
}

void pub_name_reinstall(struct publisher *p, struct pub_name *n)
{
    n->layout &= (uint8_t)~LAYOUT_KNOWN;
    pub_name_mark_dirty(p, n);
}

void pub_service_mark_dirty(struct publisher *p, struct pub_name *head)
{
    pub_name_mark_dirty(p, head);
    LIST_FOR_EACH (struct pub_name, n, &head->link, link)
        pub_name_mark_dirty(p, n);
}

void pub_name_open_draft(struct publisher *p, struct pub_name *n)
{
    pub_name_mark_dirty(p, n);
    if (n->draft == NULL)
        n->draft = member_list_draft(name_list(&n->shared));
    if (n->has_old_regions)
        pub_regions_assign(p, n);
}

/* ── creation and removal ── */

static uint64_t name_hash(const struct publisher *p, const struct pub_name *head, enum member_name_kind kind,
                          const char *label)
{
    return hash_text(label, p->key ^ (uintptr_t)head ^ kind);
}

uint64_t pub_service_hash(const struct publisher *p, const char *label)
{
    return name_hash(p, NULL, NAME_SERVICE, label);
}

struct pub_name *pub_name_find(const struct publisher *p, const struct pub_name *head, enum member_name_kind kind,
                               const char *label)
{
    if (head != NULL && list_is_empty(&head->link)) /* Most services have no tags or named ports. */
        return NULL;
    uint64_t hash = name_hash(p, head, kind, label);
    MAP_FOR_EACH_HASH (struct pub_name, n, &p->names, node, hash) {
        if (head != NULL && pub_head(n) != head)
            continue;
        if (n->shared.kind == kind && strcmp(n->shared.label, label) == 0)
            return n;
    }
    return NULL;
}

void pub_label_mark_dirty(struct publisher *p, const struct pub_name *head, enum member_name_kind kind,
                          const char *label)
{
    struct pub_name *n = pub_name_find(p, head, kind, label);
    if (n != NULL)
        pub_name_mark_dirty(p, n);
}

/* Queues the name that yields to `n`, which appears or disappears: a stated ID to a tag, and a tag to a named port. */
static void mark_outranked(struct publisher *p, struct pub_name *n)
{
    if (n->shared.kind == NAME_LABEL || n->shared.kind == NAME_CHECK_TAG)
        pub_label_mark_dirty(p, pub_head(n), NAME_STATED_ID, n->shared.label);
    if (!name_is_port(&n->shared))
        return;
    char label[DNS_NAME_MAX];
    snprintf(label, sizeof(label), "_%s.%s", n->shared.label, n->shared.kind == NAME_UDP_PORT ? "_udp" : "_tcp");
    pub_label_mark_dirty(p, pub_head(n), NAME_LABEL, label);
}

struct pub_name *pub_name_find_or_create(struct publisher *p, struct pub_name *head, enum member_name_kind kind,
                                         const char *label)
{
    struct pub_name *n = pub_name_find(p, head, kind, label);
    if (n != NULL)
        return n;

    size_t len = strlen(label);
    size_t size = offsetof(struct pub_name, shared.label) + len + 1;
    n = xcalloc(1, MAX(size, sizeof(*n))); /* A short label fits in the struct's padding. */
    list_init(&n->link);
    list_init(&n->dirty);
    n->region = REGION_UNSET;
    n->shared.service = &n->shared;
    n->shared.kind = (uint8_t)kind;
    memcpy(n->shared.label, label, len + 1);

    if (head != NULL) {
        n->shared.service = &head->shared;
        list_push(&head->link, &n->link);
        pub_nodes_note_label(p, head, label);
    }
    map_insert(&p->names, &n->node, name_hash(p, head, kind, label));
    pub_name_mark_dirty(p, n);
    mark_outranked(p, n);
    return n;
}

struct pub_name *pub_service_ensure_name(struct publisher *p, struct service *s)
{
    if (s->publish != NULL)
        return s->publish;
    struct pub_name *head = pub_name_find_or_create(p, NULL, NAME_SERVICE, s->folded);
    head->service = s;
    s->publish = head;
    return head;
}

/* Publishes `list` in place of the name's current list, which is retired, and advances the versions that invalidate
 * cached templates. `list` is NULL for a name that is being removed; its pointer to the retired list then remains. */
static void swap_list(struct publisher *p, struct pub_name *n, struct member_list *list)
{
    struct member_list *old = atomic_load_explicit(&n->shared.list, memory_order_relaxed);
    if (list != NULL) /* A worker that has found a removed name must still find a list. */
        atomic_store_explicit(&n->shared.list, list, memory_order_release);
    uint64_t version = answer_db_advance_version(p->db);
    atomic_store_explicit(&n->shared.version, version, memory_order_release);
    if (old == NULL)
        return;
    if (old->plan != NULL) {
        regions_unref(old->plan->regions, &p->db->batch);
        retire(&p->db->batch, &old->plan->retired);
    }
    retire(&p->db->batch, &old->retired);
}

void pub_name_retire(struct publisher *p, struct pub_name *n)
{
    struct pub_name *head = pub_head(n);
    if (pub_latest_list(n) != NULL)
        member_list_retire_chunks(pub_latest_list(n), &p->replaced);
    free(n->draft);
    swap_list(p, n, NULL);
    pub_regions_reset(p, n);
    map_remove(&p->names, &n->node);
    list_remove(&n->link);
    list_remove(&n->dirty);
    mark_outranked(p, n);
    pub_nodes_note_label(p, head, n->shared.label);
    if (n != head && head->service == NULL) /* The name of a removed service may be waiting for this one. */
        pub_name_mark_dirty(p, head);
    retire(&p->replaced, &n->retired);
}

/* ── publishing ── */

/* Returns a mask in which bit i is set if letter i of the name is a capital. */
static uint64_t upper_case_of(const char *name)
{
    uint64_t mask = 0;
    for (size_t i = 0; name[i] != '\0'; i++)
        if (isupper((unsigned char)name[i]))
            mask |= UINT64_C(1) << i;
    return mask;
}

/* Copies what workers need to know about the service into the draft of one of its names. */
static void set_policy(struct member_list *list, const struct service *s)
{
    const struct service_policy *policy = &s->policy;
    list->upper_case = upper_case_of(s->name);
    list->ttl_s = policy->ttl_s;
    memcpy(list->failover, policy->failover, sizeof(list->failover));
    list->max_answers = policy->max_answers;
    list->answer = service_answer_mode(s);
    list->order = service_answer_order(s);
    list->is_hidden = s->is_hidden;
    list->served = pub_served_members(list, s);
}

/* Returns member_list.namesake for the name's draft. */
static struct member *namesake_of(const struct pub_name *n, const struct service *s)
{
    if (n->shared.kind != NAME_LABEL && n->shared.kind != NAME_STATED_ID)
        return NULL;
    const struct instance *namesake = registry_instance(s, n->shared.label);
    if (namesake != NULL)
        return namesake->publish;
    return n->shared.kind == NAME_STATED_ID ? pub_stated_sole(n->draft) : NULL;
}

/* Copies the service's policy into the name's draft, and sets the instance whose ID takes over a tag, and whether an
 * empty name gets NXDOMAIN. Returns the enum pub_layout flags, which determine the table nodes that the name needs. */
static unsigned complete_draft(struct pub_name *n, const struct service *s)
{
    struct member_list *list = n->draft;
    set_policy(list, s);
    list->namesake = namesake_of(n, s);
    bool is_denied = list->namesake == NULL && member_list_is_empty(list) && s->policy.on_empty == ON_EMPTY_NXDOMAIN;
    /* NXDOMAIN would also deny the instance names and the peers name below a service or tag (RFC 8020). */
    bool has_children = !name_is_port(&n->shared) && list->n > 0;
    list->is_nxdomain = is_denied && !has_children;

    unsigned layout = LAYOUT_KNOWN;
    if (!s->is_hidden)
        layout |= LAYOUT_EXISTS;
    if (list->n > 0)
        layout |= LAYOUT_MEMBERS;
    if (list->namesake != NULL)
        layout |= LAYOUT_SHADOWED;
    if (is_denied)
        layout |= LAYOUT_DENIED;
    if (s->policy.failover[0] != 0)
        layout |= LAYOUT_FAILOVER;
    return layout;
}

/* Returns true if the name has ceased to exist. The name of a service lasts as long as the service, and that of a tag
 * or port as long as it has members. */
static bool is_removed(const struct pub_name *n)
{
    if (pub_head(n)->service == NULL)
        return true;
    if (n == pub_head(n))
        return false;
    const struct member_list *list = pub_latest_list(n);
    return list == NULL || list->n == 0;
}

/* Updates the name's nodes if its layout has changed. With `is_add_only`, no node is removed, so the nodes must be
 * installed again later. */
static void apply_layout(struct publisher *p, struct snapshot *snap, struct pub_name *n, unsigned layout,
                         bool is_add_only)
{
    if (layout == n->layout)
        return;
    n->layout = (uint8_t)layout;
    if (is_add_only)
        layout |= LAYOUT_ADD_ONLY;
    pub_name_install(p, snap, n, layout);
    answer_db_advance_version(p->db);
    if (is_add_only)
        n->layout &= (uint8_t)~LAYOUT_KNOWN;
}

/* Makes SRV records refer to an instance as all.ID.node while a host has the name ID.node. */
static void retarget_namesake(struct publisher *p, const struct snapshot *snap, const struct pub_name *n)
{
    struct member *m = name_list(&n->shared)->namesake;
    if (m == NULL)
        return;
    bool has_stated_target = m->target != NULL && m->target != m->spec->id;
    const char *target = pub_label_is_static(p, snap, n) ? NULL : m->spec->id;
    if (!has_stated_target && m->target != target) {
        m->target = target;
        pub_member_mark_dirty(p, m);
    }
}

/* Swaps in the name's draft, and applies its layout. */
static void publish_existing(struct publisher *p, struct snapshot *snap, struct pub_name *n, bool is_add_only)
{
    pub_name_open_draft(p, n);
    pub_regions_plan(p, n);
    struct member *previous = n->draft->namesake;
    unsigned layout = complete_draft(n, pub_head(n)->service);
    if (pub_port_of_tag(p, pub_head(n), n->shared.label) != NULL)
        layout |= LAYOUT_PORT;
    bool is_stated = n->shared.kind == NAME_STATED_ID;
    if (is_stated && pub_stated_find(p, pub_head(n), n->shared.label) == NULL)
        layout &= ~(unsigned)LAYOUT_EXISTS;
    swap_list(p, n, n->draft);
    n->draft = NULL;
    apply_layout(p, snap, n, layout, is_add_only);
    if (is_stated)
        pub_stated_retarget(p, snap, n, previous);
    else if (name_is_of_node(&n->shared))
        retarget_namesake(p, snap, n);
}

void pub_name_prepare(struct publisher *p, struct snapshot *next, struct pub_name *n)
{
    if (is_removed(n))
        return;
    p->current_service = n->shared.service->label;
    publish_existing(p, next, n, true);
    p->current_service = NULL;
}

void pub_name_publish(struct publisher *p, struct snapshot *snap, struct pub_name *n)
{
    p->visits++;
    bool exists = !is_removed(n);
    if (exists) {
        pub_nodes_review_label(p, snap, n);
        publish_existing(p, snap, n, false);
    }
    list_remove(&n->dirty);
    n->is_urgent = false;
    /* A service waits for its other names. Retiring the last of them marks it again. */
    bool has_other_names = n == pub_head(n) && !list_is_empty(&n->link);
    if (!exists && !has_other_names) {
        pub_name_install(p, snap, n, 0);
        pub_name_retire(p, n);
        pub_nodes_review_label(p, snap, n); /* `n` stays readable until the end of the flush. */
    }
}
