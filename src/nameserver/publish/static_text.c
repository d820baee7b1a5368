/* Writes the static records of a domain as lines of a zone file, for the zone export. */
#include "nameserver/publish/private.h"

#include <string.h>

#include "dns/wire.h"
#include "dns/zone_type.h"

#define PAGE_BYTES 65536 /* A page ends with the RRset that exceeds this size. */

static void write_record(const struct dns_name *owner, uint16_t type, uint32_t ttl_s, struct zone_rdata rdata,
                         struct buf *out)
{
    char text[DNS_NAME_TEXT_MAX];
    buf_printf(out, "%s\t%u\tIN\t", dns_name_text(owner->wire, text), ttl_s);
    zone_rdata_format(type, rdata.wire, rdata.len, out);
    buf_putc(out, '\n');
}

/* Writes the records of a name that the server has added, unless the zone file has taken its place. */
static void write_added(const struct publisher *p, const struct dns_name *name, struct buf *out)
{
    const struct answer_node *node = snapshot_get(p->db, publisher_snapshot(p), name, 0);
    if (node == NULL || !node->is_published || !(node->is_host || node->is_added))
        return;
    const struct response_template *tmpl = node_template(node);
    for (const struct template_set *set = tmpl->sets; set < tmpl->sets + tmpl->n_sets; set++) {
        const uint8_t *rr = template_at(tmpl, template_groups(tmpl, set)->ring);
        for (size_t i = 0; i < set->n; i++, rr += set->rr_len) {
            const struct zone_rdata rdata = {.len = wire_get16(rr + RR_LEN_AT), .wire = rr + RR_FIXED};
            write_record(name, set->type, set->ttl_s, rdata, out);
        }
    }
}

/* Writes the names or the reverse names of the hosts. A cluster node's record may be repeated, which is harmless. */
static void write_hosts(const struct publisher *p, const struct dns_name *apex, struct buf *out)
{
    for (const struct host_claim *c = NULL; (c = registry_next_claim(p->registry, c)) != NULL;) {
        const char *host = c->parts[CLAIM_NAME].text;
        if (registry_named_host(p->registry, CLAIM_NAME, host) != c)
            continue;
        struct dns_name name;
        bool is_reverse = pub_reverse_name(c->parts[CLAIM_ADDRESS].text, &name) && dns_name_is_under(&name, apex);
        if (is_reverse || pub_node_name(host, apex, &name))
            write_added(p, &name, out);
    }
}

/* Writes each virtual name once in each of its spellings. */
static void write_virtual_names(const struct publisher *p, const struct snapshot_domain *d, struct buf *out)
{
    for (size_t i = 0; i < p->virtuals.n; i++) {
        const struct config_virtual *v = &p->virtuals.by_name[i];
        char folded[sizeof(v->name)];
        struct dns_name name;
        if (i > 0 && strcmp(v[-1].name, v->name) == 0)
            continue;
        if (pub_virtual_name(v->name, d, &name))
            write_added(p, &name, out);
        if (strchr(v->name, '_') != NULL && pub_virtual_name(label_fold(v->name, folded), d, &name))
            write_added(p, &name, out);
    }
}

/* Returns true for the SOA, and for the records that would no longer match the exported zone. */
static bool is_omitted(uint16_t type)
{
    return type == DNS_SOA || type == DNS_RRSIG || type == DNS_NSEC || type == DNS_NSEC3 || type == DNS_NSEC3PARAM ||
           type == DNS_ZONEMD;
}

int publish_static_text(const struct publisher *p, const struct dns_name *apex, size_t *cursor, struct buf *out)
{
    const struct snapshot *snap = publisher_snapshot(p);
    const struct snapshot_domain *d = snapshot_domain_of(snap, apex->wire, apex->len);
    if (d == NULL || d->apex.len != apex->len)
        return ERR_NOTFOUND;

    const struct zone *z = p->zones[d - snap->domains];
    for (; z != NULL && *cursor < z->n; (*cursor)++) {
        const struct zone_rrset *set = &z->rrsets[*cursor];
        if (out->len >= PAGE_BYTES)
            return 0;
        struct dns_name owner = set->owner;
        dns_name_fold_exact(&owner);
        for (size_t i = 0; i < set->n && !is_omitted(set->type); i++)
            write_record(&owner, set->type, set->ttl, set->rdata[i], out);
    }
    *cursor = 0;

    struct dns_name name = *apex;
    if (dns_name_prepend(&name, "ns", 2) == 0)
        write_added(p, &name, out);
    for (const struct node_info *node = p->nodes != NULL ? p->nodes->self : NULL; node != NULL; node = node->next)
        if (pub_node_name(node->name, apex, &name))
            write_added(p, &name, out);
    write_hosts(p, apex, out);
    write_virtual_names(p, d, out);
    return 0;
}
