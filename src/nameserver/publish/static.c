/* Publishes static names: each domain's zone file, plus the SOA, NS and name server addresses if the file lacks them.
 * The snapshot is not visible to workers yet.
 *
 * A, AAAA and NS RRsets are rotated; other types keep the order of the file. Names below a delegation or DNAME are
 * published too, because they may be glue; nameserver/answer/match.c hides them from queries.
 *
 * A name without an address, CNAME, NS or DNAME record is only a supplement (see struct snapshot). */
#include "nameserver/publish/private.h"

#include <string.h>

#include "base/array.h"
#include "base/must.h"
#include "dns/wire.h"

#define SOA_REFRESH_S 3600
#define SOA_RETRY_S   600
#define SOA_EXPIRE_S  86400

struct builder {
    struct answer_db *db;
    struct template_source *source;
    struct snapshot *snap;
    struct snapshot_domain *domain;
    const struct publish_options *o;
    const struct zone *zone; /* NULL if the domain has no zone file. */
    struct dns_name ns;      /* The name ns.DOMAIN. */
};

/* ── RRsets ── */

/* Returns the offset of the target name within a record, or 0 if the type has no additional records. */
static uint8_t target_offset(uint16_t type)
{
    switch (type) {
    case DNS_SRV:
        return RR_FIXED + 6; /* After priority, weight and port. */
    case DNS_MX:
        return RR_FIXED + 2; /* After the preference. */
    case DNS_NS:
        return RR_FIXED;
    default:
        return 0;
    }
}

static bool is_rotated(uint16_t type)
{
    return type == DNS_A || type == DNS_AAAA || type == DNS_NS;
}

/* Adds a record to the RRset that was last started in the template source. */
static void add_rr(struct builder *b, const void *rdata, size_t len)
{
    struct template_rr *rr = template_source_begin_rr(b->source);
    buf_append(&b->source->bytes, rdata, len);
    template_source_end_rr(b->source, rr);
}

/* An inner "*" label counts too, because it makes an empty non-terminal wildcard (RFC 4592 section 2.1.3). */
static bool has_wildcard_label(const struct dns_name *name)
{
    for (const uint8_t *label = name->wire; *label != 0; label += 1 + *label)
        if (label[0] == 1 && label[1] == '*')
            return true;
    return false;
}

/* Adds an RRset of the zone file to the current name, and records whether the domain has cuts or wildcards. */
static void add_set(struct builder *b, const struct zone_rrset *set)
{
    struct template_set_source *source = template_source_begin_set(b->source, set->type, set->ttl);
    source->order = is_rotated(set->type) ? ORDER_ROTATE : ORDER_FIXED;
    source->target_at = target_offset(set->type);
    for (size_t i = 0; i < set->n; i++)
        add_rr(b, set->rdata[i].wire, set->rdata[i].len);
    bool is_delegation = set->type == DNS_NS && set->owner.len > b->domain->apex.len;
    if (is_delegation || set->type == DNS_DNAME) {
        b->domain->has_cuts = true;
        b->snap->has_cuts = true;
    }
    if (has_wildcard_label(&set->owner)) {
        b->domain->has_wildcards = true;
        b->snap->has_wildcards = true;
    }
}

/* Publishes the RRsets that were added since the source was reset. Returns the name's node. */
static struct answer_node *publish_name(struct builder *b, const struct dns_name *name)
{
    const struct node_state state = {.tmpl = template_new(b->source), .role = NODE_PLAIN};
    return snapshot_publish(b->db, b->snap, &b->domain->apex, name, 0, &state);
}

/* ── zone apex ── */

/* Returns the zone file's RRset of a type at the apex, or NULL. */
static const struct zone_rrset *find_at_apex(const struct builder *b, uint16_t type)
{
    if (b->zone == NULL)
        return NULL;
    return zone_find(b->zone, &b->domain->apex, type);
}

/* Writes the five numbers that end SOA RDATA. The serial is 0, because each response gets the current one. */
static void write_soa_numbers(struct wire_writer *w, const struct publish_options *o)
{
    const uint32_t numbers[] = {0, SOA_REFRESH_S, SOA_RETRY_S, SOA_EXPIRE_S, o->negative_ttl_s};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        wire_write_u32(w, numbers[i]);
}

/* Adds a default SOA record. Its primary server is the first of `ns`, or ns.DOMAIN if that is NULL. Also prepares it as
 * the domain's SOA for negative responses. */
static void synthesise_soa(struct builder *b, const struct zone_rrset *ns)
{
    uint8_t rdata[2 * DNS_NAME_MAX + SOA_NUMBERS_LEN];
    struct dns_name rname = b->domain->apex;
    struct zone_rdata primary = {.len = b->ns.len, .wire = b->ns.wire};
    if (ns != NULL)
        primary = ns->rdata[0];
    if (dns_name_prepend(&rname, "hostmaster", strlen("hostmaster")) != 0)
        return; /* Unreachable, given the length limit on domains. */
    struct wire_writer w = wire_writer(rdata, sizeof(rdata));
    wire_write(&w, primary.wire, primary.len);
    wire_write(&w, rname.wire, rname.len);
    write_soa_numbers(&w, b->o);
    size_t len = (size_t)(w.at - rdata);
    /* The TTL of the SOA record limits negative caching (RFC 2308 section 5), so it must not follow [dns] ttl. */
    template_source_begin_set(b->source, DNS_SOA, b->o->negative_ttl_s);
    add_rr(b, rdata, len);
    snapshot_soa_set(b->domain, rdata, len, b->o->negative_ttl_s);
}

/* Prepares negative responses from the zone file's SOA, with the least of its TTL, its MINIMUM and negative_ttl. */
static void use_zone_soa(struct builder *b, const struct zone_rrset *soa)
{
    const struct zone_rdata *rdata = &soa->rdata[0];
    uint32_t minimum = wire_get32(rdata->wire + rdata->len - 4);
    uint32_t ttl_s = MIN(soa->ttl, minimum);
    ttl_s = MIN(ttl_s, b->o->negative_ttl_s);
    snapshot_soa_set(b->domain, rdata->wire, rdata->len, ttl_s);
}

/* Adds a default NS record, which points to ns.DOMAIN. */
static void synthesise_ns(struct builder *b)
{
    struct template_set_source *set = template_source_begin_set(b->source, DNS_NS, b->o->ttl_s);
    set->target_at = target_offset(DNS_NS);
    add_rr(b, b->ns.wire, b->ns.len);
}

/* Adds the SOA and NS records that the zone file lacks, and prepares the SOA of negative responses. */
static void complete_apex(struct builder *b)
{
    const struct zone_rrset *soa = find_at_apex(b, DNS_SOA);
    const struct zone_rrset *ns = find_at_apex(b, DNS_NS);
    if (soa != NULL)
        use_zone_soa(b, soa);
    else
        synthesise_soa(b, ns);
    if (ns == NULL)
        synthesise_ns(b);
}

/* Adds an RRset of `n` consecutive addresses of `len` bytes each, unless `n` is 0. */
static void add_addresses(struct builder *b, uint16_t type, const void *addresses, size_t n, size_t len)
{
    if (n == 0)
        return;
    struct template_set_source *set = template_source_begin_set(b->source, type, b->o->ttl_s);
    set->order = ORDER_ROTATE;
    for (size_t i = 0; i < n; i++)
        add_rr(b, (const uint8_t *)addresses + i * len, len);
}

static bool is_published(const struct builder *b, const struct dns_name *name)
{
    const struct answer_node *node = snapshot_get(b->db, b->snap, name, 0);
    return node != NULL && node->is_published;
}

/* Publishes ns.DOMAIN with the server's addresses. */
static void publish_ns_name(struct builder *b)
{
    const struct publish_options *o = b->o;
    template_source_reset(b->source);
    add_addresses(b, DNS_A, o->ns_v4, o->n_ns_v4, sizeof(o->ns_v4[0]));
    add_addresses(b, DNS_AAAA, o->ns_v6, o->n_ns_v6, sizeof(o->ns_v6[0]));
    publish_name(b, &b->ns)->is_added = true;
}

/* ── virtual addresses ── */

/* Adds the A or AAAA RRset of a service's virtual name with this tag, if it has such addresses. */
static void add_virtual_set(struct builder *b, const struct config_service *s, const char *tag, bool is_v6)
{
    struct template_set_source *set = NULL;
    for (const struct config_virtual *v = s->virtuals; v < s->virtuals + s->n_virtuals; v++) {
        if (v->at.is_v6 != is_v6 || strcmp(v->tag, tag) != 0)
            continue;
        if (set == NULL)
            set = template_source_begin_set(b->source, is_v6 ? DNS_AAAA : DNS_A, s->policy.ttl_s);
        set->order = ORDER_ROTATE;
        add_rr(b, v->at.address, is_v6 ? 16 : 4);
    }
}

/* Publishes one spelling of a virtual name, unless the zone file or an earlier call has defined it, or it is too long
 * for the domain or belongs to a remote cluster. */
static void publish_virtual_name(struct builder *b, const struct config_service *s, const char *tag, const char *labels)
{
    struct dns_name name;
    if (!pub_virtual_name(labels, b->domain, &name) || snapshot_is_remote(b->snap, name.wire, name.len))
        return;
    if (is_published(b, &name))
        return;
    template_source_reset(b->source);
    add_virtual_set(b, s, tag, false);
    add_virtual_set(b, s, tag, true);
    publish_name(b, &name)->is_added = true;
}

/* Publishes each virtual name as it is configured, and with '-' for '_'. */
static void publish_virtual_names(struct builder *b)
{
    for (size_t i = 0; i < b->o->n_services; i++) {
        const struct config_service *s = &b->o->services[i];
        for (size_t k = 0; k < s->n_virtuals; k++) {
            const struct config_virtual *v = &s->virtuals[k];
            char folded[sizeof(v->name)];
            publish_virtual_name(b, s, v->tag, v->name);
            publish_virtual_name(b, s, v->tag, label_fold(v->name, folded));
        }
    }
}

/* ── domains ── */

static struct dns_name lower_case_owner(const struct zone_rrset *set)
{
    struct dns_name owner = set->owner;
    dns_name_fold_exact(&owner);
    return owner;
}

static bool has_owner(const struct zone_rrset *set, const struct dns_name *lower_case)
{
    struct dns_name owner = lower_case_owner(set);
    return dns_name_is_equal(&owner, lower_case);
}

/* Returns true if the RRset makes its owner a name of the zone file alone. PTR is the address of a reverse name. */
static bool takes_name(const struct builder *b, const struct zone_rrset *set)
{
    return zone_type_hides_service(set->type) || (b->domain->is_reverse && set->type == DNS_PTR);
}

/* Publishes every owner name of the zone file except the apex, which publish_apex handles. */
static void publish_owners(struct builder *b)
{
    for (size_t i = 0; i < b->zone->n;) {
        const struct zone_rrset *sets = b->zone->rrsets;
        struct dns_name owner = lower_case_owner(&sets[i]);
        template_source_reset(b->source);
        bool is_taken = false;
        for (; i < b->zone->n && has_owner(&sets[i], &owner); i++) {
            add_set(b, &sets[i]);
            is_taken |= takes_name(b, &sets[i]);
        }
        if (dns_name_is_equal(&owner, &b->domain->apex))
            continue;
        if (is_taken)
            publish_name(b, &owner);
        else /* It leaves its other types to a service, a host or a name that the server adds. */
            snapshot_add_supplement(b->db, b->snap, &b->domain->apex, &owner, template_new(b->source));
    }
}

void pub_static_build_zones(struct answer_db *db, struct snapshot *snap, const struct publish_domain *domains)
{
    struct template_source source;
    template_source_init(&source);
    for (size_t d = 0; d < snap->n_domains; d++) {
        struct builder b = {db, &source, snap, &snap->domains[d], .zone = domains[d].zone};
        if (b.zone != NULL)
            publish_owners(&b);
    }
    template_source_fini(&source);
}

/* Publishes the apex with its records from the zone file, and a default SOA and NS if the file lacks them. */
static void publish_apex(struct builder *b)
{
    template_source_reset(b->source);
    for (size_t i = 0; b->zone != NULL && i < b->zone->n && has_owner(&b->zone->rrsets[i], &b->domain->apex); i++)
        add_set(b, &b->zone->rrsets[i]); /* They come first. */
    complete_apex(b);
    publish_name(b, &b->domain->apex);
}

/* Publishes the apex, and ns.DOMAIN if the zone file has neither apex NS records nor an address for it. */
static void publish_domain(struct builder *b)
{
    b->ns = b->domain->apex;
    must(dns_name_prepend(&b->ns, "ns", 2) == 0); /* The apex has at most CONFIG_DOMAIN_MAX bytes. */
    bool needs_ns_name = find_at_apex(b, DNS_NS) == NULL && !is_published(b, &b->ns);
    if (needs_ns_name)
        publish_ns_name(b);
    publish_apex(b);
}

/* Builds the SOA for reverse names as in RFC 6303 section 3, but with shorter timers: hosts can appear at any time. */
static void add_reverse_soa(struct snapshot *snap, const struct publish_options *o)
{
    static const uint8_t apex[] = "\4arpa";
    static const uint8_t mailbox[] = "\6nobody\7invalid";
    uint8_t rdata[sizeof(apex) + sizeof(mailbox) + SOA_NUMBERS_LEN];
    struct wire_writer out = wire_writer(rdata, sizeof(rdata));
    snap->reverse.apex.len = sizeof(apex);
    memcpy(snap->reverse.apex.wire, apex, sizeof(apex));
    wire_write(&out, apex, sizeof(apex));
    wire_write(&out, mailbox, sizeof(mailbox));
    write_soa_numbers(&out, o);
    snapshot_soa_set(&snap->reverse, rdata, sizeof(rdata), o->negative_ttl_s);
}

void pub_static_build(struct publisher *p, struct snapshot *snap, const struct publish_options *o)
{
    add_reverse_soa(snap, o);
    for (size_t d = 0; d < snap->n_domains; d++) {
        struct builder b = {p->db, &p->source, snap, &snap->domains[d], o, .zone = o->domains[d].zone};
        publish_domain(&b);
        if (!b.domain->is_reverse)
            publish_virtual_names(&b);
    }
    pub_nodes_build(p, snap);
}
