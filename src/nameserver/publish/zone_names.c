/* Holds the nodes of the zone files' names, which all snapshots share while the files stay the same.
 *
 * A large zone takes too long to build or to free in one iteration of the control thread. The names therefore form a
 * snapshot of their own, which no worker reads and any thread can build, and they are retired one shard at a time. */
#include "nameserver/publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "dns/reverse.h"

#define RETIRE_MAX 4096 /* Nodes per flush, which ends with a shard. */

/* A node whose name a service would have, if one is registered. */
struct overlap {
    uint64_t service_hash;
    struct answer_node *node;
};

struct zone_names {
    struct snapshot *snap;
    struct buf overlaps; /* of struct overlap */
    struct zone_names *next_obsolete;
    size_t n_retired; /* shards */
};

struct sealing {
    const struct publisher *p;
    struct zone_names *names;
};

static void seal_node(void *arg, struct answer_node *node)
{
    const struct sealing *s = arg;
    struct dns_name name = {.len = node->len};
    char label[DNS_NAME_MAX];
    memcpy(name.wire, node->name, node->len);
    node->is_of_zone = true;
    if (pub_service_label_of(snapshot_domain_of(s->names->snap, name.wire, name.len), &name, label)) {
        const struct overlap overlap = {pub_service_hash(s->p, label), node};
        buf_append(&s->names->overlaps, &overlap, sizeof(overlap));
    }
}

struct zone_names *zone_names_new(const struct publisher *p, const struct publish_domain *domains, size_t n)
{
    struct answer_db unread = {.key = p->db->key};
    struct zone_names *names = xcalloc(1, sizeof(*names));
    names->snap = snapshot_new(n, 0);
    for (size_t i = 0; i < n; i++) {
        char text[DNS_NAME_TEXT_MAX];
        names->snap->domains[i].apex = domains[i].apex;
        names->snap->domains[i].is_reverse = reverse_is_zone(dns_name_text_undotted(domains[i].apex.wire, text));
    }
    pub_static_build_zones(&unread, names->snap, domains);
    retire_free_all(&unread.batch);
    table_each(&names->snap->table, seal_node, &(struct sealing){p, names});
    return names;
}

bool pub_zones_are_current(const struct publisher *p, const struct publish_options *o)
{
    bool is_same = p->zone_names != NULL && p->zone_names->snap->n_domains == o->n_domains;
    for (size_t d = 0; is_same && d < o->n_domains; d++)
        is_same = dns_name_is_equal(&p->zone_names->snap->domains[d].apex, &o->domains[d].apex) &&
                  zone_has_same_records(p->zones[d], o->domains[d].zone);
    return is_same;
}

struct insertion {
    struct table *table;
    struct retire_batch *batch;
};

static void insert_node(void *arg, struct answer_node *node)
{
    const struct insertion *to = arg;
    table_insert(to->table, node, to->batch);
}

void pub_zones_share(struct publisher *p, struct snapshot *snap)
{
    const struct snapshot *from = p->zone_names->snap;
    memcpy(snap->domains, from->domains, from->n_domains * sizeof(from->domains[0]));
    snap->has_cuts = from->has_cuts;
    snap->has_wildcards = from->has_wildcards;
    snap->has_supplements = from->has_supplements;
    snap->supplements = from->supplements;
    table_each(&from->table, insert_node, &(struct insertion){&snap->table, &p->db->batch});
}

void pub_zones_each_overlap(const struct publisher *p, const struct zone_names *names,
                            void (*each)(void *arg, struct answer_node *n), void *arg)
{
    const struct overlap *all = (const void *)names->overlaps.data;
    for (size_t i = 0; i < names->overlaps.len / sizeof(*all); i++)
        if (map_first(&p->names, all[i].service_hash) != NULL)
            each(arg, all[i].node);
}

void zone_names_discard(struct publisher *p, struct zone_names *names)
{
    if (names == NULL)
        return;
    names->next_obsolete = p->obsolete;
    p->obsolete = names;
}

void pub_zones_retire_some(struct publisher *p)
{
    struct retire_batch *batch = &p->db->batch;
    for (size_t n_nodes = 0; p->obsolete != NULL && n_nodes < RETIRE_MAX;) {
        struct zone_names *names = p->obsolete;
        struct snapshot *snap = names->snap;
        n_nodes += snap->table.shards[names->n_retired].n_live;
        table_each_in(&snap->table, names->n_retired, snapshot_retire_static, batch);
        table_each_in(&snap->supplements, names->n_retired, snapshot_retire_static, batch);
        if (++names->n_retired < TABLE_SHARDS)
            continue;
        p->obsolete = names->next_obsolete;
        table_retire(&snap->table, batch);
        table_retire(&snap->supplements, batch);
        free(snap);
        buf_fini(&names->overlaps);
        free(names);
    }
}
