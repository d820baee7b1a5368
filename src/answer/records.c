/* The records of registered names: A, AAAA, SRV, TXT and PTR. A service, tag or named port has its served members, or
 * all of them if none is served and on_empty says so. A peers name has all of them, and an instance name has its
 * instance, whatever their state. */
#include "answer/records.h"

#include <stdio.h>
#include <string.h>

#include "answer/db/lookup.h"
#include "answer/db/spillover.h"
#include "base/hash.h"
#include "dns/srv_weights.h"
#include "dns/wire.h"

#define SRV_FIXED        6   /* Priority, weight and port. */
#define PTR_BYTES_MAX    400 /* Limit on PTR record bytes, so that any response with OPT fits in DNS_UDP_MIN. */
#define BALANCED_ANSWERS 8   /* The default of max_answers for balanced responses. */
#define NO_PRIORITY      (UINT16_MAX + 1U)

/* ── members ── */

/* Returns the member's addresses for the client's region, possibly stored in `scratch`. */
__attribute__((always_inline)) static inline const struct host_addresses *
addresses_of(const struct records *b, const struct member *m, struct host_addresses *scratch)
{
    const struct instance_spec *d = m->spec;
    uint8_t client = b->sel->client;
    const struct region_address *a = client != 0 ? regions_address(b->resp->snapshot->regions, d, client) : NULL;
    if (a == NULL && d->has_host && m->has_extra)
        return &m->extra->addresses;
    scratch->n_v4 = a != NULL ? a->has_v4 : d->has_v4;
    scratch->n_v6 = a != NULL ? a->has_v6 : d->has_v6;
    if (scratch->n_v4 > 0)
        memcpy(scratch->v4[0], a != NULL ? a->v4 : d->v4, sizeof(scratch->v4[0]));
    if (scratch->n_v6 > 0)
        memcpy(scratch->v6[0], a != NULL ? a->v6 : d->more->v6, sizeof(scratch->v6[0]));
    return scratch;
}

/* Returns the lowest priority value of the served members in a region that have an address of one of `families`. */
static uint32_t active_priority(const struct records *b, uint8_t region, uint8_t families)
{
    struct member_cursor at = {.list = b->list};
    struct member_filter filter = {b->list->states, families, region};
    for (member_slot slot; (slot = member_next(&at, filter)) != 0;) {
        struct host_addresses scratch;
        const struct host_addresses *a = addresses_of(b, slot_member(slot), &scratch);
        if (((a->n_v4 > 0 ? MEMBER_V4 : 0) | (a->n_v6 > 0 ? MEMBER_V6 : 0)) & families)
            return slot_member(slot)->priority;
    }
    return NO_PRIORITY;
}

static void limit_expiry(struct template_source *s, uint64_t expiry_ms)
{
    s->expiry_ms = expiry_ms < s->expiry_ms ? expiry_ms : s->expiry_ms;
}

/* Appends ID.SERVICE.DOMAIN. The service keeps its case but has '-' for '_', because a target is a host name (RFC 952,
 * RFC 1123), in which clients reject '_'. The length limits on names and domains ensure that the result is valid. */
static void put_target(struct records *b, const struct member *m, uint64_t upper_case)
{
    const char *id = m->spec->id, *service = m->service->label;
    size_t id_len = strlen(id), len = strlen(service);
    uint8_t *start = buf_reserve(&b->source->bytes, 6 + id_len + len + b->domain->apex.len), *at = start;
    if (at == NULL)
        return;
    bool may_be_reserved = id_len == strlen(LABEL_ALL) || id_len == strlen(LABEL_PEERS); /* Saves most calls. */
    if (may_be_reserved && label_is_reserved(id))
        at = (uint8_t *)memcpy(at, "\3all", 4) + 4;
    *at++ = (uint8_t)id_len;
    at = (uint8_t *)memcpy(at, id, id_len) + id_len;
    *at++ = (uint8_t)len;
    memcpy(at, service, len);
    for (; upper_case != 0; upper_case &= upper_case - 1)
        at[__builtin_ctzll(upper_case)] -= 'a' - 'A';
    memcpy(at + len, b->domain->apex.wire, b->domain->apex.len);
    b->source->bytes.len += (size_t)(at - start) + len + b->domain->apex.len;
}

/* ── A and AAAA ── */

struct dedupe {
    uint32_t *slots; /* Record indexes plus 1, by the hash of their address. */
    size_t mask;
};

/* Adds an address record in reserved space. Instances that share an address get one record with the sum of their
 * weights. Standby instances must be added last, and add no weight to an active address. */
__attribute__((always_inline)) static inline void
add_address(struct records *b, struct dedupe seen, const uint8_t *address, size_t len, struct template_rr value)
{
    struct template_source *s = b->source;
    struct balance_address bits = balance_address(address, len);
    uint64_t key = b->resp->reader->db->key;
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
        if (memcmp(s->bytes.data + rr->rdata, address, len) == 0) {
            if (rr->priority == value.priority && __builtin_add_overflow(rr->weight, value.weight, &rr->weight))
                rr->weight = UINT32_MAX;
            return;
        }
    }
}

/* Returns true if all but the lowest priority value that has an address of the type are standby. */
static bool has_standby(const struct records *b)
{
    return b->answer == ANSWER_AUTO || b->answer == ANSWER_BALANCED;
}

/* Only all.NAME and peers.NAME have the standby addresses, which follow the others. */
static void add_addresses(struct records *b, struct template_set_source *set)
{
    size_t n_by_host = 0, cap = 16;
    for (size_t i = 0; i < b->n; i++)
        n_by_host += b->members[i]->spec->has_host;
    size_t n_max = b->n + n_by_host * (HOST_ADDRESSES_MAX - 1);
    while (cap < 2 * n_max)
        cap *= 2;
    struct buf *table = &b->resp->reader->scratch.dedupe;
    buf_reset(table);
    const struct dedupe seen = {(void *)buf_reserve(table, cap * sizeof(uint32_t)), cap - 1};
    b->source->failed |= seen.slots == NULL;
    if (!template_source_reserve(b->source, n_max, n_max * sizeof(struct balance_address)))
        return;
    memset(seen.slots, 0, cap * sizeof(uint32_t));
    uint16_t active = 0;
    for (size_t i = 0; i < b->n; i++) {
        const struct member *m = b->members[i];
        struct host_addresses scratch;
        const struct host_addresses *a = addresses_of(b, m, &scratch);
        uint32_t n = b->type == DNS_A ? a->n_v4 : a->n_v6;
        if (b->source->n_rrs == 0)
            active = m->priority;
        bool is_standby = m->priority > active && has_standby(b);
        if (is_standby && !b->is_all_name) {
            b->has_all_active = true;
            break;
        }
        const struct template_rr value = {.weight = n_by_host > 0 && n > 0 ? member_weight(m) * HOST_WEIGHT_UNIT / n
                                                                           : member_weight(m),
                                          .priority = is_standby};
        for (unsigned k = 0; k < n && b->type == DNS_A; k++)
            add_address(b, seen, a->v4[k], sizeof(a->v4[k]), value);
        for (unsigned k = 0; k < n && b->type == DNS_AAAA; k++)
            add_address(b, seen, a->v6[k], sizeof(a->v6[k]), value);
    }
    set->n = b->source->n_rrs;
    set->max_answers = b->max_answers;
    set->may_omit = b->answer == ANSWER_AUTO && !b->is_all_name;
}

/* Dual-stack clients would prefer a standby instance with IPv6 to an active one without it. */
static bool is_ipv6_standby(const struct records *b, const struct template_set_source *set, uint8_t region)
{
    bool omits_standby = has_standby(b) && !b->is_all_name;
    if (!omits_standby || b->type != DNS_AAAA || set->n == 0)
        return false;
    return active_priority(b, region, MEMBER_V6) > active_priority(b, region, MEMBER_V4);
}

static void balance_addresses(struct records *b, struct template_set_source *set, uint8_t region)
{
    const struct member_name *name = b->sel->name;
    if (set->n < 2 || b->is_all_name)
        return;
    char text[2 * DNS_NAME_TEXT_MAX], *at = stpcpy(text, "balanced subset of all.");
    if (name != name->service)
        at = stpcpy(stpcpy(at, name->label), ".");
    strcpy(stpcpy(stpcpy(at, name->service->label), "."), b->domain->text);
    template_source_balance(b->source, set, b->type == DNS_A && active_priority(b, region, MEMBER_V6) == NO_PRIORITY,
                            text);
}

/* ── SRV, TXT and PTR ── */

static void add_srv_record(struct records *b, const struct member *m)
{
    const struct member_name *name = b->sel->name;
    struct template_source *s = b->source;
    struct host_addresses scratch;
    const struct host_addresses *a = addresses_of(b, m, &scratch);
    if (a->n_v4 + a->n_v6 == 0)
        return; /* The host name is unresolved, and a target without an address is useless. */
    struct template_rr *rr = template_source_rr(s);
    if (rr == NULL)
        return;
    const struct named_port *port =
        name->kind >= NAME_TCP_PORT ? spec_port(m->spec, name->label, name->kind == NAME_UDP_PORT) : NULL;
    rr->priority = m->priority;
    rr->weight = m->has_extra ? m->extra->srv_weight : m->spec->weight;
    uint8_t head[SRV_FIXED] = {0}; /* add_srv sets the weight. */
    wire_put16(head, rr->priority);
    wire_put16(head + 4, port != NULL ? port->number : m->spec->port);
    buf_append(&s->bytes, head, sizeof(head));
    put_target(b, m, b->list->upper_case);
    template_source_end(s, rr);
    for (unsigned i = 0; i < a->n_v4; i++)
        template_source_extra(s, rr, DNS_A, b->ttl_s, a->v4[i], sizeof(a->v4[i]));
    for (unsigned i = 0; i < a->n_v6; i++)
        template_source_extra(s, rr, DNS_AAAA, b->ttl_s, a->v6[i], sizeof(a->v6[i]));
}

static void add_srv(struct records *b, struct template_set_source *set)
{
    struct template_source *s = b->source;
    struct srv_weights all = {0};
    set->target_at = RR_FIXED + SRV_FIXED;
    for (size_t i = 0; i < b->n && !s->failed; i++)
        add_srv_record(b, b->members[i]);
    for (size_t i = 0; i < s->n_rrs; i++)
        srv_weights_add(&all, (uint16_t)s->rrs[i].weight);
    for (size_t i = 0; i < s->n_rrs && !s->failed; i++)
        wire_put16(s->bytes.data + s->rrs[i].rdata + 2, srv_weights_scale(&all, (uint16_t)s->rrs[i].weight));
}

/* Adds the metadata as TXT: one key=value string per pair, or a single empty string (RFC 6763 section 6). */
static void add_txt(struct template_source *s, const struct instance_spec *d)
{
    struct template_rr *rr = template_source_rr(s);
    struct buf *out = &s->bytes;
    for (unsigned i = 0; i < d->n_meta; i++) {
        size_t key = strlen(d->more->meta[i].key), value = strlen(d->more->meta[i].value);
        if (key + 1 + value > META_PAIR_MAX || out->len + key + value + 2 > UINT16_MAX)
            continue;
        buf_putc(out, (char)(key + 1 + value));
        buf_append(out, d->more->meta[i].key, key);
        buf_putc(out, '=');
        buf_append(out, d->more->meta[i].value, value);
    }
    if (out->len == 0)
        buf_putc(out, 0);
    template_source_end(s, rr);
}

/* Adds one PTR record per instance at the address, whatever its state. */
static void fill_pointer(struct records *b)
{
    const struct member *found[REVERSE_MAX];
    const struct parsed_query *q = b->resp->q;
    struct template_source *s = b->source;
    struct template_set_source *set = template_source_set(s, DNS_PTR, UINT32_MAX);
    s->has_records = true;
    b->domain = lookup_target_domain(b->resp->snapshot);
    b->n = b->type == DNS_PTR ? lookup_address(b->resp->reader->db, q->exact, q->name_len, found, REVERSE_MAX) : 0;
    for (size_t i = 0; i < b->n && !s->failed; i++) {
        const struct member_list *list = name_list(found[i]->service);
        struct template_rr *rr = template_source_rr(s);
        put_target(b, found[i], list->upper_case);
        template_source_end(s, rr);
        if (!s->failed && s->bytes.len + set->n * RR_FIXED > PTR_BYTES_MAX) {
            set->n--;
            return;
        }
        set->ttl_s = response_ttl_s(b->resp, list) < set->ttl_s ? response_ttl_s(b->resp, list) : set->ttl_s;
        limit_expiry(s, atomic_load_explicit(&found[i]->expiry_ms, memory_order_relaxed));
    }
}

/* ── names ── */

/* Sets b->answer and b->max_answers to the options of the service. */
static void use_answer_mode(struct records *b, enum answer_mode mode)
{
    b->answer = mode;
    b->max_answers = b->list->max_answers;
    if (mode == ANSWER_ONE)
        b->max_answers = 1;
    else if (mode == ANSWER_BALANCED && b->max_answers == 0)
        b->max_answers = BALANCED_ANSWERS;
}

/* Decides which of the members that pass b->filter are in a response. */
static void choose_answer_mode(struct records *b)
{
    b->is_all_name = node_has_role(b->sel->node, NODE_COMPLETE);
    if (b->type == DNS_SRV) {
        b->answer = ANSWER_ALL;
        b->max_answers = 0;
    } else if (b->is_all_name) {
        b->answer = b->list->answer;
        b->max_answers = 0;
    } else if (b->list->answer == ANSWER_AUTO && member_list_is_weighted(b->list, b->filter)) {
        use_answer_mode(b, ANSWER_BALANCED);
    } else {
        use_answer_mode(b, b->list->answer);
    }
}

/* Adds the RRset of b->members to the empty source. */
static struct template_set_source *add_set(struct records *b)
{
    const struct member_list *list = b->list;
    struct template_set_source *set = template_source_set(b->source, b->type, b->ttl_s);
    set->order = list->order;
    for (size_t i = 0; i < b->n; i++)
        limit_expiry(b->source, atomic_load_explicit(&b->members[i]->expiry_ms, memory_order_relaxed));
    if (b->type == DNS_SRV)
        add_srv(b, set);
    else if (b->type == DNS_TXT)
        add_txt(b->source, b->members[0]->spec);
    else
        add_addresses(b, set);
    return set;
}

/* Adds the RRset from a window that is long enough to fill a response, although members may share addresses. */
static struct template_set_source *add_window(struct records *b)
{
    bool is_complete = b->max_answers == 0;
    size_t rr_len = RR_FIXED + (b->type == DNS_SRV ? SRV_FIXED + 4U + b->domain->apex.len : b->type == DNS_A ? 4 : 16);
    size_t room = (b->resp->rq->is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX) / rr_len + 1;
    size_t wanted = is_complete ? SIZE_MAX : b->max_answers, needed = wanted < room ? wanted : room;
    const struct member_window before = b->window;
    for (size_t limit = needed >= WINDOW_MIN ? needed + 1 : WINDOW_MIN;; limit *= 8) {
        template_source_reset(b->source);
        b->window = before;
        int rc = window_gather(b, limit, b->type == DNS_SRV || has_standby(b));
        struct template_set_source *set = add_set(b);
        b->source->failed |= rc != 0;
        b->window.is_udp_only = !b->resp->rq->is_tcp && wanted > room;
        /* Further addresses in a subset are only fallbacks, which do not justify reading more members. */
        bool has_enough = b->has_all_active || set->n >= (is_complete ? needed : 1);
        if (!b->is_partial || has_enough || b->source->failed)
            return set;
    }
}

/* Adds an EDE (RFC 8914) that explains an empty answer, or unhealthy instances served by on_empty or protection. */
static void add_ede(struct template_source *s, const struct member_list *list, uint32_t n_served)
{
    bool is_starting = list->n > 0 && list->n_starting == list->n;
    char *text = (char *)s->ede + 6;
    size_t cap = sizeof(s->ede) - 6;
    int len = n_served > 0  ? snprintf(text, cap, "protection mode: %u registered, %u passing, %u served", list->n,
                                       list->n_healthy, n_served)
              : is_starting ? snprintf(text, cap, "%u starting", list->n)
                            : snprintf(text, cap, "%u registered, 0 served", list->n);
    wire_put16(s->ede, DNS_OPTION_EDE);
    wire_put16(s->ede + 2, (uint16_t)(2 + len));
    wire_put16(s->ede + 4, is_starting ? EDE_NOT_READY : EDE_OTHER);
    s->ede_len = (uint8_t)(6 + len);
}

/* During spillover, the responses from all regions that serve the client get the same TTL. Otherwise caches would keep
 * the one with the longest TTL for most of the time, and its region would receive more than its share. */
static void limit_expiry_by_spillover(struct records *b)
{
    const struct member_plan *plan = b->list->plan;
    if (b->sel->target == 0 || plan->regions != b->resp->snapshot->regions)
        return;
    const uint8_t *row = &plan->shares[(b->sel->client - 1U) * plan->regions->n];
    for (uint8_t k = 0; k < plan->regions->n && row[b->sel->target - 1] != SPILLOVER_SLOTS; k++) {
        struct member_cursor at = {.list = b->list};
        const struct member_filter filter = {b->list->states, MEMBER_ANY_FAMILY, (uint8_t)(k + 1)};
        member_slot slot;
        for (unsigned n = 0; row[k] != 0 && n < 2 * WINDOW_MIN && (slot = member_next(&at, filter)) != 0; n++)
            limit_expiry(b->source, atomic_load_explicit(&slot_member(slot)->expiry_ms, memory_order_relaxed));
    }
}

/* Returns true for the types that a service, tag or named port can have. */
static bool is_member_type(uint16_t type)
{
    return type == DNS_A || type == DNS_AAAA || type == DNS_SRV;
}

/* Returns the address families of which a member needs one to have a record of this type. */
static uint8_t families_of(uint16_t type)
{
    if (type == DNS_A)
        return MEMBER_V4;
    if (type == DNS_AAAA)
        return MEMBER_V6;
    return MEMBER_ANY_FAMILY;
}

static bool is_denied(const struct records *b)
{
    return b->list->is_nxdomain && atomic_load_explicit(&b->sel->node->may_deny, memory_order_relaxed);
}

/* A region without members, or without IPv4 addresses for an A query, is replaced by all regions. AAAA has no such
 * fallback, because dual-stack clients prefer IPv6 and would leave their region for it. */
static void fill_members(struct records *b)
{
    const struct member_list *list = b->list;
    struct template_source *s = b->source;
    uint8_t families = families_of(b->type);
    uint8_t region = b->sel->target;
    if (region != 0 && active_priority(b, region, MEMBER_ANY_FAMILY) == NO_PRIORITY)
        region = 0;
    bool lacks_v4 = region != 0 && b->type == DNS_A && active_priority(b, region, MEMBER_V4) == NO_PRIORITY;
    b->filter = (struct member_filter){list->states, families, lacks_v4 ? 0 : region};
    if (is_member_type(b->type)) {
        choose_answer_mode(b);
        struct template_set_source *set = add_window(b);
        if (is_ipv6_standby(b, set, region))
            set->n = 0;
        if (b->answer == ANSWER_BALANCED || b->answer == ANSWER_ONE)
            balance_addresses(b, set, region);
    }
    limit_expiry_by_spillover(b);
    s->has_records = s->n_rrs > 0 || active_priority(b, region, MEMBER_ANY_FAMILY) != NO_PRIORITY;
    uint32_t n_served = member_list_served(list);
    if (n_served == 0 || n_served > list->n_healthy)
        add_ede(s, list, n_served);
    if (n_served > list->n_healthy)
        limit_expiry(s, list->protection_end_ms);
    s->is_failing_over = n_served == 0 && list->failover[0] != 0;
    s->is_nxdomain = is_denied(b);
}

/* A peers name ignores health and regions, so it has nothing to balance, explain or fail over. */
static void fill_peers(struct records *b)
{
    struct template_source *s = b->source;
    b->filter = (struct member_filter){.states = MEMBER_ANY_STATE, .families = families_of(b->type)};
    choose_answer_mode(b);
    if (is_member_type(b->type))
        (void)add_window(b);
    struct member_cursor at = {.list = b->list};
    const struct member_filter has_address = {.states = MEMBER_ANY_STATE, .families = MEMBER_ANY_FAMILY};
    s->has_records = member_next(&at, has_address) != 0;
    s->is_nxdomain = b->list->n == 0 && is_denied(b);
}

/* Domains may be nested, so a node's domain is the one with its suffix, not the first that contains the name. */
static const struct snapshot_domain *domain_of(const struct records *b)
{
    const struct answer_node *node = b->sel->node;
    const struct snapshot *snap = b->resp->snapshot;
    if (node == &instance_node)
        return snapshot_domain_of(snap, b->resp->q->exact, b->resp->q->name_len);
    const struct snapshot_domain *d = snap->domains;
    while (d->apex.len != node->len - node->n_loose ||
           memcmp(d->apex.wire, node->name + node->n_loose, d->apex.len) != 0)
        d++;
    return d;
}

void records_fill(struct records *b)
{
    const struct selection *sel = b->sel;
    b->source = &b->resp->reader->scratch.source;
    template_source_reset(b->source);
    if (sel->node == &pointer_node) {
        fill_pointer(b);
        return;
    }
    b->domain = domain_of(b);
    b->list = sel->target != 0 ? sel->list : name_list(sel->name);
    b->ttl_s = response_ttl_s(b->resp, b->list);
    if (node_has_role(sel->node, NODE_SRV_ONLY) && b->type != DNS_SRV)
        b->type = 0;
    const struct member *only = sel->member != NULL ? sel->member : b->list->owner;
    if (only == NULL) {
        if (node_has_role(sel->node, NODE_PEERS))
            fill_peers(b);
        else
            fill_members(b);
        return;
    }
    b->members = &only; /* An instance name is not balanced, because all its addresses lead to the same instance. */
    b->n = 1;
    use_answer_mode(b, b->list->answer);
    if (is_member_type(b->type) || b->type == DNS_TXT)
        (void)add_set(b);
    b->members = NULL;
    b->source->has_records = true;
}
