/* Publishes static names: each domain's zone file, plus the SOA, NS and name server addresses if the file lacks them.
 * The snapshot is not visible to workers yet, so the first error simply aborts the build.
 *
 * A, AAAA and NS RRsets are rotated; other types keep the order of the file. Names below a delegation or DNAME are
 * published too, because they may be glue; answer/match.c hides them from queries. */
#include "publish/private.h"

#include <stdlib.h>
#include <string.h>

#include "dns/wire.h"

#define SOA_REFRESH_S 3600
#define SOA_RETRY_S   600
#define SOA_EXPIRE_S  86400

struct builder {
    struct publisher *p;
    struct snapshot *snap;
    struct snapshot_domain *domain;
    const struct publish_options *o;
    const struct zone *zone; /* NULL if the domain has no zone file. */
    struct dns_name ns;      /* The name ns.DOMAIN. */
};

/* ── RRsets ── */

static uint8_t target_offset(uint16_t type)
{
    return type == DNS_SRV ? RR_FIXED + 6 : type == DNS_MX ? RR_FIXED + 2 : type == DNS_NS ? RR_FIXED : 0;
}

static bool is_rotated(uint16_t type)
{
    return type == DNS_A || type == DNS_AAAA || type == DNS_NS;
}

static void add_rr(struct builder *b, const void *rdata, size_t len)
{
    struct template_rr *rr = template_source_rr(&b->p->source);
    buf_append(&b->p->source.bytes, rdata, len);
    template_source_end(&b->p->source, rr);
}

static void add_set(struct builder *b, const struct zone_rrset *set)
{
    struct template_set_source *source = template_source_set(&b->p->source, set->type, set->ttl);
    if (source == NULL)
        return;
    source->order = is_rotated(set->type) ? ORDER_ROTATE : ORDER_FIXED;
    source->target_at = target_offset(set->type);
    for (size_t i = 0; i < set->n && !b->p->source.failed; i++)
        add_rr(b, set->rdata[i].wire, set->rdata[i].len);
    if (set->type == DNS_DNAME || (set->type == DNS_NS && set->owner.len > b->domain->apex.len))
        b->snap->has_cuts = b->domain->has_cuts = true;
    /* An inner "*" label makes an empty non-terminal wildcard (RFC 4592 section 2.1.3). */
    for (const uint8_t *label = set->owner.wire; *label != 0; label += 1 + *label)
        b->domain->has_wildcards |= label[0] == 1 && label[1] == '*';
    b->snap->has_wildcards |= b->domain->has_wildcards;
}

static int publish_name(struct builder *b, const struct dns_name *name)
{
    struct node_state state = {.role = NODE_PLAIN};
    int rc = template_new(&b->p->source, &state.tmpl);
    if (rc != 0)
        return rc;
    struct answer_node *node = NULL;
    rc = snapshot_acquire(b->p->db, b->snap, &b->domain->apex, name, 0, &state, &node);
    if (rc != 0)
        template_free(state.tmpl);
    return rc;
}

/* ── zone apex ── */

static uint32_t smallest(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

static void write_soa_numbers(struct wire_writer *w, const struct publish_options *o)
{
    const uint32_t numbers[] = {0, SOA_REFRESH_S, SOA_RETRY_S, SOA_EXPIRE_S, o->negative_ttl_s};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        wire_write_u32(w, numbers[i]);
}

static void synthesise_soa(struct builder *b, const struct zone_rrset *ns)
{
    uint8_t rdata[2 * DNS_NAME_MAX + 20];
    struct dns_name rname = b->domain->apex;
    struct zone_rdata primary = ns != NULL ? ns->rdata[0] : (struct zone_rdata){.len = b->ns.len, .wire = b->ns.wire};
    if (dns_name_prepend(&rname, "hostmaster", 10) != 0)
        return; /* Unreachable, given the length limit on domains. */
    struct wire_writer w = wire_writer(rdata, sizeof(rdata));
    wire_write(&w, primary.wire, primary.len);
    wire_write(&w, rname.wire, rname.len);
    write_soa_numbers(&w, b->o);
    size_t len = (size_t)(w.at - rdata);
    /* The TTL of the SOA record limits negative caching (RFC 2308 section 5), so it must not follow [dns] ttl. */
    struct template_set_source *set = template_source_set(&b->p->source, DNS_SOA, b->o->negative_ttl_s);
    if (set == NULL)
        return;
    add_rr(b, rdata, len);
    snapshot_soa_set(b->domain, rdata, len, b->o->negative_ttl_s);
}

static void use_zone_soa(struct builder *b, const struct zone_rrset *soa)
{
    const struct zone_rdata *rdata = &soa->rdata[0];
    uint32_t minimum = wire_get32(rdata->wire + rdata->len - 4);
    uint32_t ttl_s = smallest(smallest(soa->ttl, minimum), b->o->negative_ttl_s);
    snapshot_soa_set(b->domain, rdata->wire, rdata->len, ttl_s);
}

static void synthesise_ns(struct builder *b)
{
    struct template_set_source *set = template_source_set(&b->p->source, DNS_NS, b->o->ttl_s);
    if (set == NULL)
        return;
    set->target_at = target_offset(DNS_NS);
    add_rr(b, b->ns.wire, b->ns.len);
}

static void add_apex(struct builder *b)
{
    const struct dns_name *apex = &b->domain->apex;
    const struct zone_rrset *soa = b->zone != NULL ? zone_find(b->zone, apex, DNS_SOA) : NULL;
    const struct zone_rrset *ns = b->zone != NULL ? zone_find(b->zone, apex, DNS_NS) : NULL;
    if (soa != NULL)
        use_zone_soa(b, soa);
    else
        synthesise_soa(b, ns);
    if (ns == NULL)
        synthesise_ns(b);
}

static int publish_ns_name(struct builder *b)
{
    const struct publish_options *o = b->o;
    template_source_reset(&b->p->source);
    struct template_set_source *set;
    if (o->n_ns_v4 > 0 && (set = template_source_set(&b->p->source, DNS_A, o->ttl_s)) != NULL)
        set->order = ORDER_ROTATE;
    for (size_t i = 0; i < o->n_ns_v4; i++)
        add_rr(b, o->ns_v4[i], sizeof(o->ns_v4[i]));
    if (o->n_ns_v6 > 0 && (set = template_source_set(&b->p->source, DNS_AAAA, o->ttl_s)) != NULL)
        set->order = ORDER_ROTATE;
    for (size_t i = 0; i < o->n_ns_v6; i++)
        add_rr(b, o->ns_v6[i], sizeof(o->ns_v6[i]));
    return publish_name(b, &b->ns);
}

/* ── domains ── */

static int owner_compare(const void *a, const void *b)
{
    const struct zone_rrset *x = *(const struct zone_rrset *const *)a, *y = *(const struct zone_rrset *const *)b;
    struct dns_name m = x->owner, n = y->owner;
    dns_name_fold_exact(&m);
    dns_name_fold_exact(&n);
    if (m.len != n.len)
        return m.len - n.len;
    return memcmp(m.wire, n.wire, m.len);
}

/* Publishes every owner name except the apex, which publish_apex handles. `sets` must be sorted by owner. */
static int publish_owners(struct builder *b, const struct zone_rrset *const *sets, size_t n)
{
    int rc = 0;
    for (size_t i = 0; i < n && rc == 0;) {
        struct dns_name owner = sets[i]->owner;
        dns_name_fold_exact(&owner);
        template_source_reset(&b->p->source);
        size_t first = i;
        while (i < n && owner_compare(&sets[first], &sets[i]) == 0)
            add_set(b, sets[i++]);
        if (!dns_name_is_equal(&owner, &b->domain->apex))
            rc = publish_name(b, &owner);
    }
    return rc;
}

static int publish_apex(struct builder *b)
{
    template_source_reset(&b->p->source);
    for (size_t i = 0; b->zone != NULL && i < b->zone->n; i++) {
        struct dns_name owner = b->zone->rrsets[i].owner;
        dns_name_fold_exact(&owner);
        if (dns_name_is_equal(&owner, &b->domain->apex))
            add_set(b, &b->zone->rrsets[i]);
    }
    add_apex(b);
    return publish_name(b, &b->domain->apex);
}

static bool zone_has_name(const struct zone *z, const struct dns_name *name)
{
    for (size_t i = 0; z != NULL && i < z->n; i++) {
        struct dns_name owner = z->rrsets[i].owner;
        dns_name_fold_exact(&owner);
        if (dns_name_is_equal(&owner, name))
            return true;
    }
    return false;
}

static int publish_domain(struct builder *b)
{
    b->ns = b->domain->apex;
    if (dns_name_prepend(&b->ns, "ns", 2) != 0)
        return ERR_SPACE;
    bool has_ns = b->zone != NULL && zone_find(b->zone, &b->domain->apex, DNS_NS) != NULL;
    int rc = has_ns || zone_has_name(b->zone, &b->ns) ? 0 : publish_ns_name(b);
    if (rc == 0)
        rc = publish_apex(b);
    if (rc != 0 || b->zone == NULL || b->zone->n == 0)
        return rc;
    const struct zone_rrset **sets = malloc(b->zone->n * sizeof(const struct zone_rrset *));
    if (sets == NULL)
        return ERR_NOMEM;
    for (size_t i = 0; i < b->zone->n; i++)
        sets[i] = &b->zone->rrsets[i];
    qsort(sets, b->zone->n, sizeof(sets[0]), owner_compare);
    rc = publish_owners(b, sets, b->zone->n);
    free(sets);
    return rc;
}

/* Builds the SOA for PTR names as in RFC 6303 section 3, but with shorter timers: instances can appear at any time. */
static void add_reverse_soa(struct snapshot *snap, const struct publish_options *o)
{
    static const uint8_t apex[] = "\4arpa", mailbox[] = "\6nobody\7invalid";
    uint8_t rdata[sizeof(apex) + sizeof(mailbox) + 20];
    struct wire_writer out = wire_writer(rdata, sizeof(rdata));
    snap->reverse.apex.len = sizeof(apex);
    memcpy(snap->reverse.apex.wire, apex, sizeof(apex));
    wire_write(&out, apex, sizeof(apex));
    wire_write(&out, mailbox, sizeof(mailbox));
    write_soa_numbers(&out, o);
    snapshot_soa_set(&snap->reverse, rdata, sizeof(rdata), o->negative_ttl_s);
}

int pub_static_build(struct publisher *p, struct snapshot *snap, const struct publish_options *o)
{
    int rc = 0;
    add_reverse_soa(snap, o);
    for (size_t d = 0; d < snap->n_domains && rc == 0; d++) {
        struct builder t = {.p = p, .snap = snap, .domain = &snap->domains[d], .o = o, .zone = o->domains[d].zone};
        rc = publish_domain(&t);
    }
    return rc == 0 ? pub_nodes_build(p, snap) : rc;
}
