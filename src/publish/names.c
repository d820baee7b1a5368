/* Tracks and publishes the names that have member lists: one per service, tag and named port.
 *
 * Publishing a name completes its draft with the service's policy and swaps it in. Table nodes are touched only if the
 * name appears, disappears or changes its aliases. */
#include "publish/private.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"

void pub_name_mark(struct publisher *p, struct pub_name *n)
{
    if (!n->is_urgent) {
        list_remove(&n->dirty);
        list_push(&p->dirty, &n->dirty);
    }
    n->is_urgent = true;
}

void pub_name_defer(struct publisher *p, struct pub_name *n)
{
    if (list_is_empty(&n->dirty))
        list_push(&p->background, &n->dirty);
}

void pub_name_mark_all(struct publisher *p, struct pub_name *head)
{
    pub_name_mark(p, head);
    LIST_FOR_EACH (struct pub_name, n, &head->link, link)
        pub_name_mark(p, n);
}

int pub_name_edit(struct publisher *p, struct pub_name *n)
{
    pub_name_mark(p, n);
    if (n->draft == NULL)
        n->draft = member_list_draft(name_list(&n->shared));
    if (n->draft == NULL)
        return ERR_NOMEM;
    return n->has_old_regions ? pub_regions_assign(p, n) : 0;
}

/* ── creation and removal ── */

static uint64_t name_hash(const struct publisher *p, const struct pub_name *head, enum member_name_kind kind,
                          const char *label)
{
    return hash_bytes(label, strlen(label), p->key ^ (uintptr_t)head ^ kind);
}

struct pub_name *pub_name_find(const struct publisher *p, const struct pub_name *head, enum member_name_kind kind,
                               const char *label)
{
    if (head != NULL && list_is_empty(&head->link))
        return NULL;
    uint64_t hash = name_hash(p, head, kind, label);
    MAP_FOR_EACH_HASH (struct pub_name, n, &p->names, node, hash)
        if (n->shared.kind == kind && (head == NULL || pub_head(n) == head) && strcmp(n->shared.label, label) == 0)
            return n;
    return NULL;
}

struct pub_name *pub_name_get(struct publisher *p, struct pub_name *head, enum member_name_kind kind, const char *label)
{
    struct pub_name *n = pub_name_find(p, head, kind, label);
    if (n != NULL)
        return n;
    size_t len = strlen(label), size = offsetof(struct pub_name, shared.label) + len + 1;
    n = calloc(1, size > sizeof(*n) ? size : sizeof(*n));
    if (n == NULL)
        return NULL;
    list_init(&n->link);
    list_init(&n->dirty);
    n->region = REGION_UNSET;
    n->shared.service = head != NULL ? &head->shared : &n->shared;
    n->shared.kind = (uint8_t)kind;
    memcpy(n->shared.label, label, len + 1);
    if (head != NULL)
        list_push(&head->link, &n->link);
    map_insert(&p->names, &n->node, name_hash(p, head, kind, label));
    pub_name_mark(p, n);
    return n;
}

struct pub_name *pub_service_get(struct publisher *p, struct service *s)
{
    struct pub_name *head = s->publish;
    if (head == NULL && (head = s->publish = pub_name_get(p, NULL, NAME_SERVICE, s->folded)) != NULL)
        head->service = s;
    return head;
}

/* Publishes `list`, which may be NULL, in place of the name's current list. */
static void swap_list(struct publisher *p, struct pub_name *n, struct member_list *list)
{
    struct member_list *old = atomic_load_explicit(&n->shared.list, memory_order_relaxed);
    uint64_t version = atomic_load_explicit(&p->db->version, memory_order_relaxed) + 1;
    if (list != NULL) /* A worker that has found a removed name must still find a list. */
        atomic_store_explicit(&n->shared.list, list, memory_order_release);
    atomic_store_explicit(&n->shared.version, version, memory_order_release);
    atomic_store_explicit(&p->db->version, version, memory_order_release);
    if (old != NULL && old->plan != NULL) {
        regions_unref(old->plan->regions, &p->db->batch);
        retire(&p->db->batch, &old->plan->retired);
    }
    if (old != NULL)
        retire(&p->db->batch, &old->retired);
}

void pub_name_retire(struct publisher *p, struct pub_name *n)
{
    struct pub_name *head = pub_head(n);
    if (pub_list(n) != NULL)
        member_list_clear(pub_list(n), &p->replaced);
    free(n->draft);
    swap_list(p, n, NULL);
    pub_regions_reset(p, n);
    map_remove(&p->names, &n->node);
    list_remove(&n->link);
    list_remove(&n->dirty);
    if (n != head && head->service == NULL)
        pub_name_mark(p, head);
    retire(&p->replaced, &n->retired);
}

/* ── publishing ── */

static void set_policy(struct member_list *list, const struct service *s)
{
    const struct service_policy *policy = &s->policy;
    list->protection_end_ms = s->is_protected ? service_protection_end_ms(s) : 0;
    list->upper_case = 0;
    for (size_t i = 0; s->name[i] != '\0'; i++)
        list->upper_case |= (uint64_t)(isupper((unsigned char)s->name[i]) != 0) << i;
    list->ttl_s = policy->ttl_s;
    memcpy(list->failover, policy->failover, sizeof(list->failover));
    list->max_answers = policy->max_answers;
    list->answer = service_answer_mode(s);
    list->order = policy->order;
    list->is_hidden = s->is_hidden;
    list->states = MEMBER_HEALTHY | (s->is_protected ? MEMBER_FAILED : 0);
    if (member_list_served(list) == 0 && policy->on_empty == ON_EMPTY_ALL)
        list->states = MEMBER_ANY_STATE;
}

/* Completes the draft of a name whose service exists. Returns the name's enum pub_layout. */
static unsigned complete_draft(struct pub_name *n, const struct service *s)
{
    struct member_list *list = n->draft;
    enum member_name_kind kind = n->shared.kind;
    const struct instance *owner = kind == NAME_LABEL ? registry_instance(s, n->shared.label) : NULL;
    set_policy(list, s);
    list->owner = owner != NULL ? owner->publish : NULL;
    bool is_denied = list->owner == NULL && member_list_served(list) == 0 && s->policy.on_empty == ON_EMPTY_NXDOMAIN;
    /* NXDOMAIN would also deny the instance names and the peers name below a service or tag (RFC 8020). */
    bool has_children = (kind == NAME_SERVICE || kind == NAME_LABEL) && list->n > 0;
    list->is_nxdomain = is_denied && !has_children;
    return LAYOUT_KNOWN | (s->is_hidden ? 0 : LAYOUT_EXISTS) | (list->n > 0 ? LAYOUT_MEMBERS : 0) |
           (list->owner != NULL ? LAYOUT_OWNER : 0) | (is_denied ? LAYOUT_DENIED : 0) |
           (s->policy.failover[0] != 0 ? LAYOUT_FAILOVER : 0);
}

static bool is_removed(const struct pub_name *n)
{
    return pub_head(n)->service == NULL || (n != pub_head(n) && (pub_list(n) == NULL || pub_list(n)->n == 0));
}

/* `keep` is LAYOUT_KEEP or 0. */
static int publish_existing(struct publisher *p, struct snapshot *snap, struct pub_name *n, unsigned keep)
{
    if (pub_name_edit(p, n) != 0 || pub_regions_plan(p, n) != 0)
        return ERR_NOMEM;
    unsigned layout = complete_draft(n, pub_head(n)->service);
    swap_list(p, n, n->draft);
    n->draft = NULL;
    if (layout == n->layout)
        return 0;
    int rc = pub_name_install(p, snap, n, layout | keep);
    n->layout = (uint8_t)(rc == 0 && keep == 0 ? layout : layout & ~(unsigned)LAYOUT_KNOWN);
    return rc;
}

int pub_name_prepare(struct publisher *p, struct snapshot *next, struct pub_name *n)
{
    return is_removed(n) ? 0 : publish_existing(p, next, n, LAYOUT_KEEP);
}

int pub_name_publish(struct publisher *p, struct snapshot *snap, struct pub_name *n)
{
    p->visits++;
    if (!is_removed(n) && publish_existing(p, snap, n, 0) != 0)
        return ERR_NOMEM;
    list_remove(&n->dirty);
    n->is_urgent = false;
    /* A service waits for its other names. Retiring the last of them marks it again. */
    if (is_removed(n) && (n != pub_head(n) || list_is_empty(&n->link))) {
        must(pub_name_install(p, snap, n, 0) == 0);
        pub_name_retire(p, n);
    }
    return 0;
}
