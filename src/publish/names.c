/* Tracks which names exist: one per service, tag and named port. An instance id is only an entry in its service's id
 * filter, unless it is queried or is also a tag. Each change costs O(names of the instance) and tells the next flush
 * exactly which names to rebuild and which instances belong to them.
 *
 * If an allocation fails, the service is flagged (or the publisher, if the service could not be allocated), and the
 * next flush reloads the instances from the registry. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"

/* ── marking names for rebuilding ── */

void pub_service_mark(struct publisher *p, struct pub_service *s)
{
    list_remove(&s->dirty_link);
    list_push(&p->dirty, &s->dirty_link);
}

void pub_name_mark(struct publisher *p, struct pub_name *n)
{
    if (list_is_empty(&n->dirty))
        list_push(&n->service->dirty, &n->dirty);
    n->is_urgent |= !p->can_wait;
    pub_service_mark(p, n->service);
}

void pub_name_changed(struct publisher *p, struct pub_name *n)
{
    const struct service *service = n->service->service;
    bool is_unaffected = n->cache == NULL && n->is_installed && pub_name_exists(n);
    /* With on_empty = nxdomain, instance health decides whether the SRV aliases exist, even for an uncached name. */
    if (!is_unaffected || service->policy.on_empty == ON_EMPTY_NXDOMAIN)
        pub_name_mark(p, n);
}

void pub_service_mark_all(struct publisher *p, struct pub_service *s)
{
    pub_name_mark(p, s->self);
    LIST_FOR_EACH (struct pub_name, name, &s->names, link)
        pub_name_mark(p, name);
}

/* ── names ── */

static uint64_t name_hash(const struct publisher *p, const struct pub_service *s, enum pub_kind kind, const char *label,
                          bool is_udp)
{
    return hash_bytes(label, strlen(label), p->key ^ (uint64_t)(uintptr_t)s ^ (kind * 2U + is_udp));
}

struct pub_name *pub_name_find(const struct publisher *p, const struct pub_service *s, enum pub_kind kind,
                               const char *label, bool is_udp)
{
    if (list_is_empty(&s->names))
        return NULL;
    uint64_t hash = name_hash(p, s, kind, label, is_udp);
    MAP_FOR_EACH_HASH (struct pub_name, n, &p->names, node, hash)
        if (n->service == s && n->kind == kind && n->is_udp == is_udp && strcmp(n->label, label) == 0)
            return n;
    return NULL;
}

static struct pub_name *name_new(struct publisher *p, struct pub_service *s, enum pub_kind kind, const char *label)
{
    const struct snapshot *snap = publisher_snapshot(p);
    size_t len = strlen(label);
    struct pub_name *n = calloc(1, sizeof(*n) + len + 1);
    struct pub_nodes *domains = calloc(snap != NULL && snap->n_domains > 0 ? snap->n_domains : 1, sizeof(*domains));
    if (n == NULL || domains == NULL) {
        free(n);
        free(domains);
        return NULL;
    }
    list_init(&n->link);
    list_init(&n->dirty);
    list_init(&n->links);
    n->service = s;
    n->kind = (uint8_t)kind;
    n->domains = domains;
    memcpy(n->label, label, len + 1);
    p->counts.names++;
    return n;
}

struct pub_name *pub_name_get(struct publisher *p, struct pub_service *s, enum pub_kind kind, const char *label,
                              bool is_udp)
{
    struct pub_name *n = pub_name_find(p, s, kind, label, is_udp);
    if (n == NULL)
        n = name_new(p, s, kind, label);
    if (n == NULL || !list_is_empty(&n->link))
        return n;
    n->is_udp = is_udp;
    struct instance *i = kind == PUB_LABEL ? registry_instance(s->service, label) : NULL;
    n->owner = i != NULL && i->publish != NULL ? i : NULL;
    list_push(&s->names, &n->link);
    map_insert(&p->names, &n->node, name_hash(p, s, kind, label, is_udp));
    if (strchr(label, '.') != NULL && s->n_dotted++ == 0 && s->service->policy.on_empty == ON_EMPTY_NXDOMAIN)
        pub_service_mark_all(p, s); /* Other tags may now have a name below them, which rules out NXDOMAIN. */
    return n;
}

bool pub_name_exists(const struct pub_name *n)
{
    const struct service *service = n->service->service;
    if (service == NULL || service->is_hidden)
        return false;
    return n->kind == PUB_SERVICE || !list_is_empty(&n->links) || (n->owner != NULL && n->cache != NULL);
}

static bool name_is_published(const struct publisher *p, const struct pub_name *n)
{
    const struct snapshot *snap = publisher_snapshot(p);
    for (size_t d = 0; snap != NULL && d < snap->n_domains; d++)
        for (unsigned k = 0; k < NODES_PER_NAME; k++)
            if (n->domains[d].nodes[k] != NULL)
                return true;
    return false;
}

static void name_free(struct publisher *p, struct pub_name *n)
{
    must(list_is_empty(&n->links));
    pub_name_evict(p, n);
    if (n->kind != PUB_SERVICE)
        map_remove(&p->names, &n->node);
    list_remove(&n->link);
    list_remove(&n->dirty);
    n->service->n_dotted -= strchr(n->label, '.') != NULL;
    p->counts.names--;
    free(n->baselines);
    free(n->domains);
    free(n->next);
    free(n);
}

/* ── instances ── */

/* Shared sentinels for instance->publish: `no_links` for an instance without tags or named ports, and `unlinked` for
 * one whose links could not be allocated yet. */
static struct pub_instance no_links, unlinked;

bool pub_instance_is_attached(const struct instance *i)
{
    return i->publish != NULL && i->publish != &unlinked;
}

static uint32_t id_hash(const struct publisher *p, const char *folded)
{
    return id_filter_hash(folded, strlen(folded), p->db->key);
}

struct pub_name *pub_id_find(const struct publisher *p, const struct pub_service *s, const char *id)
{
    char folded[INSTANCE_ID_MAX + 1];
    return pub_name_find(p, s, PUB_LABEL, label_fold(id, folded), false);
}

static bool is_linked(const struct pub_instance *pi, const struct pub_name *n)
{
    for (size_t k = 0; k < pi->n; k++)
        if (pi->links[k].name == n)
            return true;
    return false;
}

/* Appends the instance to the name's list. A new instance belongs at the end, but an updated one may be out of
 * registration order; the next build then sorts the list once. */
static void add_link(struct pub_instance *pi, struct pub_name *n, struct instance *i)
{
    struct pub_link *c = &pi->links[pi->n++];
    c->name = n;
    c->instance = i;
    if (!list_is_empty(&n->links))
        n->is_unordered |= CONTAINER_OF(n->links.prev, struct pub_link, link)->instance->order > i->order;
    list_push(&n->links, &c->link);
}

/* Links the instance to `n` unless it is already linked. Returns false if `n` is NULL (out of memory). */
static bool link_name(struct pub_instance *pi, struct pub_name *n, struct instance *i)
{
    if (n != NULL && !is_linked(pi, n))
        add_link(pi, n, i);
    return n != NULL;
}

static bool link_names(struct publisher *p, struct pub_service *s, struct pub_instance *pi, struct instance *i)
{
    const struct instance_spec *d = i->desc;
    char folded[TAG_MAX + 1];
    for (unsigned t = 0; t < d->n_tags; t++)
        if (tag_is_name(d->more->tags[t]) &&
            !link_name(pi, pub_name_get(p, s, PUB_LABEL, label_fold(d->more->tags[t], folded), false), i))
            return false;
    for (unsigned k = 0; k < d->n_ports; k++) {
        const struct named_port *port = &d->more->ports[k];
        if (!link_name(pi, pub_name_get(p, s, PUB_PORT, label_fold(port->name, folded), port->is_udp), i))
            return false;
    }
    /* The id filter covers only names directly below the service, so all.all.NAME needs a node, like a tag. */
    return !label_is_all(d->id) || link_name(pi, pub_name_get(p, s, PUB_LABEL, "all", false), i);
}

void pub_instance_changed(struct publisher *p, struct pub_service *s, struct instance *i)
{
    struct pub_instance *pi = i->publish;
    pub_name_changed(p, s->self);
    for (size_t k = 0; k < pi->n; k++)
        pub_name_changed(p, pi->links[k].name);
}

/* Unlinks the instance from all of its tag and port names. */
static void unlink_names(struct publisher *p, struct instance *i)
{
    struct pub_instance *pi = i->publish;
    for (size_t k = 0; k < pi->n; k++) {
        list_remove(&pi->links[k].link);
        pub_name_changed(p, pi->links[k].name);
    }
    if (pi != &no_links && pi != &unlinked)
        free(pi);
    i->publish = &unlinked;
}

static int create_links(struct publisher *p, struct pub_service *s, struct instance *i)
{
    const struct instance_spec *d = i->desc;
    size_t cap = (size_t)d->n_tags + d->n_ports + label_is_all(d->id);
    if (cap == 0) {
        i->publish = &no_links;
        return 0;
    }
    struct pub_instance *pi = malloc(sizeof(*pi) + cap * sizeof(pi->links[0]));
    if (pi == NULL)
        return ERR_NOMEM;
    pi->n = 0;
    i->publish = pi;
    if (link_names(p, s, pi, i))
        return 0;
    unlink_names(p, i);
    return ERR_NOMEM;
}

/* Stores a reallocated id filter in the nodes of the service name. If the filter was created or removed, the name is
 * rebuilt, because a service that is shadowed by a static name has a node only while it has a filter. */
static void publish_id_filter(struct publisher *p, struct pub_service *s, const struct id_filter *before)
{
    const struct snapshot *snap = publisher_snapshot(p);
    if (s->id_filter == before)
        return;
    if (s->id_filter == NULL || before == NULL)
        pub_name_mark(p, s->self);
    for (size_t d = 0; snap != NULL && d < snap->n_domains; d++)
        if (s->self->domains[d].nodes[0] != NULL)
            atomic_store_explicit(&s->self->domains[d].nodes[0]->id_filter, s->id_filter, memory_order_release);
}

void pub_instance_detach(struct publisher *p, struct pub_service *s, struct instance *i, const char *id)
{
    if (i->publish == NULL)
        return;
    char folded[INSTANCE_ID_MAX + 1];
    struct pub_name *n = pub_name_find(p, s, PUB_LABEL, label_fold(id, folded), false);
    const struct id_filter *before = s->id_filter;
    id_filter_remove(&s->id_filter, id_hash(p, folded), &p->db->batch);
    publish_id_filter(p, s, before);
    unlink_names(p, i);
    pub_name_changed(p, s->self);
    i->publish = NULL;
    if (n == NULL)
        return;
    n->owner = NULL;
    pub_name_mark(p, n);
}

int pub_instance_attach(struct publisher *p, struct pub_service *s, struct instance *i)
{
    char folded[INSTANCE_ID_MAX + 1];
    struct pub_name *n = pub_name_find(p, s, PUB_LABEL, label_fold(i->desc->id, folded), false);
    if (i->publish == NULL) {
        const struct id_filter *before = s->id_filter;
        if (id_filter_add(&s->id_filter, id_hash(p, folded), &p->db->batch) != 0)
            return ERR_NOMEM;
        publish_id_filter(p, s, before);
        i->publish = &unlinked;
    }
    if (n != NULL) {
        n->owner = i;
        pub_name_mark(p, n);
    }
    unlink_names(p, i);
    int rc = pub_reverse_attach(p, i);
    if (rc == 0)
        rc = create_links(p, s, i);
    pub_instance_changed(p, s, i);
    return rc;
}

/* ── services ── */

static struct pub_service *service_find(const struct publisher *p, const char *folded)
{
    uint64_t hash = hash_bytes(folded, strlen(folded), p->key);
    MAP_FOR_EACH_HASH (struct pub_service, s, &p->services, node, hash)
        if (strcmp(s->folded, folded) == 0)
            return s;
    return NULL;
}

static struct pub_service *service_new(struct publisher *p, const char *folded)
{
    size_t len = strlen(folded);
    struct pub_service *s = calloc(1, sizeof(*s) + len + 1);
    if (s == NULL)
        return NULL;
    memcpy(s->folded, folded, len + 1);
    list_init(&s->dirty_link);
    list_init(&s->dirty);
    list_init(&s->names);
    s->self = name_new(p, s, PUB_SERVICE, "");
    if (s->self == NULL) {
        free(s);
        return NULL;
    }
    map_insert(&p->services, &s->node, hash_bytes(folded, len, p->key));
    return s;
}

struct pub_service *pub_service_get(struct publisher *p, struct service *service)
{
    struct pub_service *s = service->publish;
    if (s != NULL)
        return s;
    s = service_find(p, service->folded);
    bool is_new = s == NULL;
    if (is_new)
        s = service_new(p, service->folded);
    if (s == NULL)
        return NULL;
    s->layout_key = is_new ? pub_layout_key(service) : 0;
    s->service = service;
    service->publish = s;
    return s;
}

void pub_name_sweep(struct publisher *p, struct pub_name *n)
{
    if (n->kind != PUB_SERVICE && !pub_name_exists(n) && list_is_empty(&n->links) && !name_is_published(p, n))
        name_free(p, n);
}

void pub_service_sweep(struct publisher *p, struct pub_service *s)
{
    if (s->service == NULL && list_is_empty(&s->names) && list_is_empty(&s->self->dirty) &&
        !name_is_published(p, s->self))
        pub_service_free(p, s);
}

static void name_retire(struct publisher *p, struct pub_name *n)
{
    const struct snapshot *snap = publisher_snapshot(p);
    for (size_t d = 0; snap != NULL && d < snap->n_domains; d++)
        if (n->domains[d].tmpl != NULL)
            pub_template_retire(p, n->domains[d].tmpl, NULL);
    name_free(p, n);
}

void pub_service_free(struct publisher *p, struct pub_service *s)
{
    while (!list_is_empty(&s->names))
        name_retire(p, CONTAINER_OF(s->names.next, struct pub_name, link));
    name_retire(p, s->self);
    must(s->id_filter == NULL);
    list_remove(&s->dirty_link);
    map_remove(&p->services, &s->node);
    free(s);
}
