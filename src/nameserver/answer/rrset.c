/* Encodes the instances of a service as DNS records of one type.
 * Each RRset expires with the earliest lease of its members, which caps its TTL. */
#include "nameserver/answer/rrset.h"

#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "dns/srv_weights.h"
#include "dns/wire.h"

#define SRV_WEIGHT_AT    2
#define SRV_PORT_AT      4
#define DEDUPE_SLOTS_MIN 16
/* The members that have host names share this many addresses per RRset, but each may have HOST_ADDRESSES_MAX. It bounds
 * the work for many aliases of large services. */
#define HOST_RECORDS_MAX  4096
#define SRV_ADDRESSES_MAX 64 /* Additional records of each type for one target. So many fit in a response with EDNS. */

/* ── host names ── */

/* Returns the number of members that are registered by a host name, and so may have several addresses. */
static size_t count_hosts(const struct member_sample *sample)
{
    size_t n = 0;
    for (size_t i = 0; i < sample->n; i++)
        n += sample->members[i]->spec->has_host;
    return n;
}

/* Returns how many addresses of one type each of `n_hosts` such members may add to an RRset. */
static size_t addresses_per_host(size_t n_hosts)
{
    return MAX(HOST_RECORDS_MAX / MAX(n_hosts, 1), HOST_ADDRESSES_MAX);
}

/* Returns the TTL for records with these addresses, which must not outlast those of the service that they come from. */
static uint32_t ttl_of(const struct rrset_builder *b, const struct address_set *a)
{
    return MIN(b->ttl_s, a->ttl_max_s);
}

/* ── A and AAAA ── */

/* A hash table that finds the record of an address, by linear probing. */
struct dedupe {
    uint32_t *slots; /* Record indexes plus 1; 0 marks a free slot. */
    size_t mask;
};

/* Makes an empty table for `n` addresses in the reader's scratch memory. */
static struct dedupe dedupe_new(struct answer_reader *r, size_t n)
{
    size_t cap = DEDUPE_SLOTS_MIN;
    while (cap < 2 * n)
        cap *= 2;
    buf_reset(&r->scratch.dedupe);
    uint32_t *slots = (void *)buf_reserve(&r->scratch.dedupe, cap * sizeof(*slots));
    memset(slots, 0, cap * sizeof(*slots));
    return (struct dedupe){.slots = slots, .mask = cap - 1};
}

/* Adds an address record, with the weight and priority of `value`, in reserved space. Instances that share an address
 * get one record with the sum of their weights. Standby instances must be added last, and add no weight to an active
 * address. */
__attribute__((always_inline)) static inline void add_address(const struct rrset_builder *b, struct dedupe seen,
                                                              const uint8_t *address, size_t len,
                                                              struct template_rr value)
{
    struct template_source *s = b->source;
    struct balance_address bits = balance_address(address, len);
    uint64_t key = b->reader->db->key;
    for (uint64_t at = hash_mix(hash_mix(bits.high ^ key, bits.low ^ ~key), HASH_C1);; at++) {
        uint32_t *slot = &seen.slots[at & seen.mask];
        if (*slot == 0) {
            value.rdata = s->bytes.len;
            value.rdata_len = (uint16_t)len;
            memcpy(s->bytes.data + value.rdata, address, len);
            s->bytes.len += len;
            s->rrs[s->n_rrs++] = value;
            *slot = (uint32_t)s->n_rrs;
            return;
        }

        struct template_rr *rr = &s->rrs[*slot - 1];
        if (memcmp(s->bytes.data + rr->rdata, address, len) != 0)
            continue;
        if (rr->priority == value.priority)
            rr->weight = (uint32_t)MIN((uint64_t)rr->weight + value.weight, UINT32_MAX);
        return;
    }
}

/* Adds the member's address of the queried type, if it has one. No member of the RRset may have a host name. */
static inline void add_member_address(const struct rrset_builder *b, struct dedupe seen, const struct member *m,
                                      bool is_standby)
{
    struct address_set scratch;
    const struct address_set *a = region_addresses_of(&b->view, m, &scratch);
    const struct template_rr value = {.weight = member_weight(m), .priority = is_standby};
    if (b->type == DNS_A && a->n_v4 > 0)
        add_address(b, seen, a->v4[0], sizeof(a->v4[0]), value);
    else if (b->type == DNS_AAAA && a->n_v6 > 0)
        add_address(b, seen, a->v6[0], sizeof(a->v6[0]), value);
}

/* Adds up to `max` of a member's addresses of the queried type, for an RRset in which members have host names. The
 * addresses share the member's weight, which is first scaled up to make the division exact for most numbers. Returns
 * the TTL that they allow. */
__attribute__((noinline)) static uint32_t add_host_addresses(const struct rrset_builder *b, struct dedupe seen,
                                                             const struct member *m, bool is_standby, size_t max)
{
    struct address_set scratch;
    const struct address_set *a = region_addresses_of(&b->view, m, &scratch);
    size_t n_all = b->type == DNS_A ? a->n_v4 : a->n_v6;
    size_t n = MIN(n_all, max);
    if (n == 0)
        return b->ttl_s;
    uint32_t weight = member_weight(m) * HOST_WEIGHT_UNIT / (uint32_t)n;
    const struct template_rr value = {.weight = MAX(weight, 1), .priority = is_standby};
    size_t first = 0;
    if (n < n_all) /* Aliases of one service then add different parts of it. */
        first = b->source->n_rrs;
    for (size_t i = first; i < first + n; i++)
        if (b->type == DNS_A)
            add_address(b, seen, a->v4[i % n_all], sizeof(a->v4[0]), value);
        else
            add_address(b, seen, a->v6[i % n_all], sizeof(a->v6[0]), value);
    return ttl_of(b, a);
}

/* Returns the most addresses that the members can add, if none adds more than `max`. */
__attribute__((noinline)) static size_t count_addresses(const struct rrset_builder *b,
                                                        const struct member_sample *sample, size_t max)
{
    size_t n = 0;
    for (size_t i = 0; i < sample->n; i++) {
        struct address_set scratch;
        const struct address_set *a = region_addresses_of(&b->view, sample->members[i], &scratch);
        size_t n_all = MAX(a->n_v4, a->n_v6);
        n += MIN(n_all, max);
    }
    return n;
}

/* Fills an A or AAAA RRset with the distinct addresses of the members, which must be sorted by priority unless
 * priorities are ignored. If the policy omits standby members, stops at the first one and sets b->has_all_active. */
static void add_addresses(struct rrset_builder *b, struct template_set_source *set, const struct member_sample *sample)
{
    struct template_source *s = b->source;
    size_t n_hosts = count_hosts(sample);
    size_t n_max = sample->n;
    if (n_hosts > 0)
        n_max = count_addresses(b, sample, addresses_per_host(n_hosts));
    const struct dedupe seen = dedupe_new(b->reader, n_max);
    template_source_reserve(s, n_max, n_max * sizeof(struct balance_address));

    uint16_t active_priority = 0; /* That of the first member that has an address of the type. */
    for (size_t i = 0; i < sample->n; i++) {
        const struct member *m = sample->members[i];
        if (s->n_rrs == 0)
            active_priority = m->priority;
        bool is_standby = m->priority > active_priority && b->policy.standby != STANDBY_MIXED;
        if (is_standby && b->policy.standby == STANDBY_OMITTED) {
            b->has_all_active = true;
            break;
        }
        if (n_hosts == 0) {
            add_member_address(b, seen, m, is_standby);
        } else {
            uint32_t ttl_s = add_host_addresses(b, seen, m, is_standby, addresses_per_host(n_hosts));
            set->ttl_s = MIN(set->ttl_s, ttl_s);
        }
    }
    set->n = s->n_rrs;
    set->max_answers = b->policy.max_answers;
    set->may_omit = b->policy.may_omit;
}

/* ── SRV ── */

/* Writes a label with its length octet. Returns the position after it. */
static inline uint8_t *put_label(uint8_t *at, const char *text, size_t len)
{
    at[0] = (uint8_t)len;
    memcpy(at + 1, text, len);
    return at + 1 + len;
}

/* Appends ID.SERVICE.DOMAIN for a member, with "all." in front if the ID is a reserved label. A NULL `id` stands for
 * all.ID with the exact ID. The service has a capital for each bit of `upper_case`, but '-' for '_', because a target
 * is a host name (RFC 952, RFC 1123), in which clients reject '_'. The length limits on names and domains ensure that
 * the result is valid. */
static void put_target(struct buf *out, const struct member *m, const char *id, uint64_t upper_case,
                       const struct dns_name *apex)
{
    bool is_taken = id == NULL;
    if (is_taken)
        id = m->spec->id;

    const char *service = m->service->label;
    size_t id_len = strlen(id);
    size_t service_len = strlen(service);
    size_t len_max = (1 + strlen(LABEL_ALL)) + (1 + id_len) + (1 + service_len) + apex->len;
    uint8_t *start = buf_reserve(out, len_max);
    uint8_t *at = start;

    bool may_be_reserved = id_len == strlen(LABEL_ALL) || id_len == strlen(LABEL_PEERS); /* Saves most calls. */
    if (is_taken || (may_be_reserved && label_is_reserved(id)))
        at = put_label(at, LABEL_ALL, strlen(LABEL_ALL));
    at = put_label(at, id, id_len);
    uint8_t *letters = at + 1;
    at = put_label(at, service, service_len);
    for (; upper_case != 0; upper_case &= upper_case - 1)
        letters[__builtin_ctzll(upper_case)] -= 'a' - 'A';
    memcpy(at, apex->wire, apex->len);
    out->len += (size_t)(at - start) + apex->len;
}

/* Returns the member's port for the queried name: the named port that it selects, or else the default port. */
static uint16_t port_of(const struct member_name *name, const struct member *m)
{
    if (name_is_port(name)) {
        const struct named_port *port = spec_port(m->spec, name->label, name->kind == NAME_UDP_PORT);
        if (port != NULL)
            return port->number;
    }
    return m->spec->port;
}

/* Adds a member's SRV record, with up to `max` of its addresses of each type as additional records. The weight in the
 * RDATA is still 0. */
static void add_srv_record(const struct rrset_builder *b, struct template_set_source *set, const struct member *m,
                           size_t max)
{
    struct template_source *s = b->source;
    struct address_set scratch;
    const struct address_set *a = region_addresses_of(&b->view, m, &scratch);
    if (a->n_v4 + a->n_v6 == 0)
        return; /* The host name is unresolved, and a target without an address is useless. */

    struct template_rr *rr = template_source_begin_rr(s);
    rr->priority = m->priority;
    rr->weight = member_srv_weight(m);
    uint8_t head[SRV_FIXED] = {0};
    wire_put16(head, rr->priority);
    wire_put16(head + SRV_PORT_AT, port_of(b->name, m));
    buf_append(&s->bytes, head, sizeof(head));
    put_target(&s->bytes, m, m->target, b->view.list->upper_case, &b->domain->apex);
    template_source_end_rr(s, rr);

    uint32_t ttl_s = ttl_of(b, a);
    set->ttl_s =
        MIN(set->ttl_s, ttl_s); /* A lease that is about to end gives additional records the TTL of the RRset. */
    for (size_t i = 0; i < MIN(a->n_v4, max); i++)
        template_source_add_extra(s, rr, DNS_A, ttl_s, a->v4[i], sizeof(a->v4[i]));
    for (size_t i = 0; i < MIN(a->n_v6, max); i++)
        template_source_add_extra(s, rr, DNS_AAAA, ttl_s, a->v6[i], sizeof(a->v6[i]));
}

/* Fills an SRV RRset with one record per member that has an address. */
static void add_srv(const struct rrset_builder *b, struct template_set_source *set, const struct member_sample *sample)
{
    struct template_source *s = b->source;
    set->target_at = RR_FIXED + SRV_FIXED;
    size_t max = addresses_per_host(sample->n);
    max = MIN(max, SRV_ADDRESSES_MAX);
    for (size_t i = 0; i < sample->n; i++)
        add_srv_record(b, set, sample->members[i], max);
    /* The weights in the RDATA are scaled together, so they can be written only now. */
    struct srv_weights all = {0};
    for (size_t i = 0; i < s->n_rrs; i++)
        srv_weights_add(&all, (uint16_t)s->rrs[i].weight);
    for (size_t i = 0; i < s->n_rrs; i++) {
        const struct template_rr *rr = &s->rrs[i];
        wire_put16(s->bytes.data + rr->rdata + SRV_WEIGHT_AT, srv_weights_scale(&all, (uint16_t)rr->weight));
    }
}

/* ── TXT ── */

/* Adds the metadata as TXT: one key=value string per pair, or a single empty string (RFC 6763 section 6). Pairs that
 * are not public, or too long for the rest of the record, are skipped. */
static void add_txt(struct template_source *s, const struct instance_spec *spec, const char *public_keys)
{
    struct template_rr *rr = template_source_begin_rr(s);
    struct buf *out = &s->bytes;
    for (unsigned i = 0; i < spec->n_meta; i++) {
        const char *key = spec->more->meta[i].key;
        const char *value = spec->more->meta[i].value;
        size_t key_len = strlen(key);
        size_t value_len = strlen(value);
        size_t pair_len = key_len + 1 + value_len;
        if (!meta_is_in_txt(&spec->more->meta[i], public_keys) || out->len + 1 + pair_len > UINT16_MAX)
            continue;
        buf_putc(out, (char)pair_len);
        buf_append(out, key, key_len);
        buf_putc(out, '=');
        buf_append(out, value, value_len);
    }
    if (out->len == 0)
        buf_putc(out, 0);
    template_source_end_rr(s, rr);
}

struct template_set_source *rrset_add(struct rrset_builder *b, const struct member_sample *sample)
{
    struct template_set_source *set = template_source_begin_set(b->source, b->type, b->ttl_s);
    set->order = b->view.list->order;
    for (size_t i = 0; i < sample->n; i++)
        template_source_limit_expiry(b->source, member_expiry_ms(sample->members[i]));
    if (b->type == DNS_SRV)
        add_srv(b, set, sample);
    else if (b->type == DNS_TXT)
        add_txt(b->source, sample->members[0]->spec, b->txt_meta);
    else
        add_addresses(b, set, sample);
    return set;
}
