/* Decides which instances (members) appear in the DNS records of a registered name. A service, tag or named port has
 * its served members, or those that on_empty adds if none is served. A peers name has all members. An instance name has
 * its instance, whatever its state.
 *
 *     region.h   which region's members the client receives, and under which addresses
 *     policy.h   how priorities, weights and max_answers apply to addresses
 *     window.h   which part of a long list the template covers
 *     rrset.h    the wire format of the records */
#include "nameserver/answer/records.h"

#include <stdio.h>
#include <string.h>

#include "nameserver/answer/rrset.h"
#include "base/minmax.h"

#define WINDOW_GROWTH     8 /* Factor by which a window grows if it has too few distinct addresses. */
#define TARGET_LABELS_MIN 4 /* Bytes of the shortest ID.SERVICE in wire format. */
#define NO_TYPE           0 /* A query type for which no name has records. */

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

/* ── sampling ── */

/* Returns a number of records that is more than any response over this transport can hold. */
static size_t records_to_fill_response(const struct rrset_builder *b, bool is_tcp)
{
    size_t rdata_min = 4;
    if (b->type == DNS_AAAA)
        rdata_min = 16;
    else if (b->type == DNS_SRV)
        rdata_min = SRV_FIXED + TARGET_LABELS_MIN + (size_t)b->domain->apex.len;
    size_t response_max = is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX;
    return response_max / (RR_FIXED + rdata_min) + 1;
}

/* Adds the RRset of the members that pass the filter or, if they are too many, of a subset of them called a window.
 * Members may share addresses, so the RRset is rebuilt with a larger window until it has enough records. Returns the
 * RRset, and describes the window in `extent`. */
static struct template_set_source *add_sampled_set(struct rrset_builder *b, struct member_filter filter, bool is_tcp,
                                                   struct records_extent *extent)
{
    size_t n_wanted = records_to_fill_response(b, is_tcp);
    size_t n_required = n_wanted;
    bool is_limited_by_size = true;
    if (b->policy.max_answers != 0) {
        is_limited_by_size = b->policy.max_answers > n_wanted;
        n_wanted = MIN(n_wanted, b->policy.max_answers);
        n_required = 1; /* Further addresses in a subset are only fallbacks, which do not justify a larger window. */
    }

    struct sample_request request = {
        .list = b->view.list,
        .filter = filter,
        .limit = MAX(n_wanted + 1, WINDOW_MIN),
        .by_priority = b->type == DNS_SRV || b->policy.standby != STANDBY_MIXED,
    };

    const struct member_window previous = extent->window;
    for (;;) {
        struct member_sample sample;
        window_gather(b->reader, &request, &extent->window, &sample);
        struct template_set_source *set = rrset_add(b, &sample);
        bool has_enough = b->has_all_active || set->n >= n_required;
        if (!sample.is_partial || has_enough) {
            extent->window.is_udp_only = !is_tcp && is_limited_by_size;
            extent->is_partial = sample.is_partial;
            extent->n_members = sample.n;
            return set;
        }

        template_source_reset(b->source);
        extent->window = previous;
        request.limit *= WINDOW_GROWTH;
    }
}

/* ── balancing ── */

/* Returns the policy for the members of a name that pass the filter. SRV has none, because clients apply the priorities
 * and weights themselves. */
static struct address_policy choose_policy(const struct rrset_builder *b, const struct answer_node *node,
                                           struct member_filter filter)
{
    if (b->type == DNS_SRV)
        return (struct address_policy){.standby = STANDBY_MIXED};
    if (node_has_role(node, NODE_COMPLETE))
        return policy_of_complete_name(b->view.list);
    return policy_of_service(b->view.list, filter);
}

/* Returns true if the AAAA RRset has only standby instances, because the active ones have only IPv4. It must then be
 * omitted. */
static bool is_ipv6_standby(const struct rrset_builder *b, const struct template_set_source *set, uint8_t region)
{
    if (b->policy.standby != STANDBY_OMITTED || b->type != DNS_AAAA || set->n == 0)
        return false;
    return region_active_priority(&b->view, region, MEMBER_V6) > region_standby_above(&b->view, region, MEMBER_V6);
}

/* Makes an address RRset balanced, with an EDE that refers to all.NAME for the omitted addresses. Does nothing if it
 * has fewer than two records. */
static void balance_addresses(const struct rrset_builder *b, struct template_set_source *set, uint8_t region)
{
    if (set->n < 2)
        return;
    char text[2 * DNS_NAME_TEXT_MAX];
    char *at = stpcpy(text, "balanced subset of all.");
    if (b->name != b->name->service) {
        at = stpcpy(at, b->name->label);
        at = stpcpy(at, ".");
    }
    at = stpcpy(at, b->name->service->label);
    at = stpcpy(at, ".");
    strcpy(at, b->domain->text);
    bool is_v4_only = b->type == DNS_A && !region_has_address(&b->view, region, MEMBER_V6);
    template_source_balance(b->source, set, is_v4_only, text);
}

/* ── services, tags and named ports ── */

/* Adds the A, AAAA or SRV RRset of the served members in a region.
 *
 * For an A query, a region without IPv4 addresses is replaced by all regions. AAAA has no such fallback, because
 * dual-stack clients prefer IPv6 and would leave their region for it. */
static void add_served_set(struct rrset_builder *b, const struct answer_node *node, uint8_t region, bool is_tcp,
                           struct records_extent *extent)
{
    struct member_filter filter = {.members = b->view.list->served, .families = families_of(b->type), .region = region};
    if (region != 0 && b->type == DNS_A && !region_has_address(&b->view, region, MEMBER_V4))
        filter.region = 0;
    b->policy = choose_policy(b, node, filter);
    struct template_set_source *set = add_sampled_set(b, filter, is_tcp, extent);
    if (is_ipv6_standby(b, set, region))
        set->n = 0;
    if (b->policy.is_balanced)
        balance_addresses(b, set, region);
}

/* Adds an EDE (RFC 8914) that explains an empty answer, or one with last resorts or from on_empty. */
static void add_ede(struct template_source *s, const struct member_list *list)
{
    bool is_starting = list->n > 0 && list->n_starting == list->n;
    char *text = (char *)s->ede + EDE_FIXED;
    size_t cap = sizeof(s->ede) - EDE_FIXED;
    int len;
    if (!member_list_is_empty(list))
        len = snprintf(text, cap, "last resort: %u registered, 0 passing, %u served", list->n,
                       list->tally.n[GRADE_LAST_RESORT]);
    else if (is_starting)
        len = snprintf(text, cap, "%u starting", list->n);
    else
        len = snprintf(text, cap, "%u registered, 0 served", list->n);
    template_put_ede_head(s->ede, is_starting ? EDE_NOT_READY : EDE_OTHER, (size_t)len);
    s->ede_len = (uint8_t)(EDE_FIXED + len);
}

/* Returns true if on_empty asks for NXDOMAIN, and no static name at or below the node forbids it. */
static bool is_denied(const struct member_list *list, const struct answer_node *node)
{
    return list->is_nxdomain && atomic_load_explicit(&node->may_deny, memory_order_relaxed);
}

/* Fills the template source for a service, tag or named port: the RRset of the served members in the selected region,
 * an EDE if none is usable, and the flags for failover and NXDOMAIN. */
static void fill_service(struct rrset_builder *b, const struct selection *sel, bool is_tcp,
                         struct records_extent *extent)
{
    const struct member_list *list = b->view.list;
    struct template_source *s = b->source;
    uint8_t region = sel->target_region;
    if (region != 0 && !region_has_address(&b->view, region, MEMBER_ANY_FAMILY))
        region = 0; /* All regions stand in for one that has nothing to offer. */
    if (is_member_type(b->type))
        add_served_set(b, sel->node, region, is_tcp, extent);
    template_source_limit_expiry(s, region_spillover_expiry_ms(&b->view, sel->target_region));
    s->has_records = s->n_rrs > 0 || region_has_address(&b->view, region, MEMBER_ANY_FAMILY);

    uint32_t n_usable = member_list_count_usable(list);
    if (n_usable == 0)
        add_ede(s, list);
    s->is_failing_over = n_usable == 0 && list->failover[0] != 0;
    s->is_nxdomain = is_denied(list, sel->node);
}

/* ── other names ── */

/* Fills the template source for peers.NAME, which has all members whatever their health and region. It therefore has
 * nothing to balance, explain or fail over. A stated ID that instances share is similar. */
static void fill_peers(struct rrset_builder *b, const struct answer_node *node, bool is_tcp,
                       struct records_extent *extent)
{
    const struct member_list *list = b->view.list;
    if (is_member_type(b->type)) {
        struct member_filter filter = {.members = EVERY_MEMBER, .families = families_of(b->type)};
        if (b->name->kind == NAME_STATED_ID)
            filter.members = member_list_heard(list);
        b->policy = choose_policy(b, node, filter);
        (void)add_sampled_set(b, filter, is_tcp, extent);
    }
    struct member_cursor at = {.list = list};
    const struct member_filter has_address = {.members = EVERY_MEMBER, .families = MEMBER_ANY_FAMILY};
    b->source->has_records = member_next(&at, has_address) != 0;
    b->source->is_nxdomain = list->n == 0 && is_denied(list, node);
}

/* Fills the template source for an instance name. Types other than A, AAAA, SRV and TXT get no records (NODATA). */
static void fill_instance(struct rrset_builder *b, const struct member *instance, struct records_extent *extent)
{
    const struct member_sample sample = {.members = &instance, .n = 1};
    b->policy = policy_of_instance(b->view.list);
    if (is_member_type(b->type) || b->type == DNS_TXT)
        (void)rrset_add(b, &sample);
    b->source->has_records = true;
    extent->n_members = 1;
}

/* Returns the local domain of a registered name's node. Domains may be nested, so a node's domain is the one with its
 * suffix, not the first that contains the name. */
static const struct snapshot_domain *domain_of(const struct response *resp, const struct answer_node *node)
{
    if (node == &instance_node)
        return response_domain(resp);
    const uint8_t *suffix = node->name + node->n_loose;
    size_t suffix_len = (size_t)node->len - node->n_loose;
    const struct snapshot_domain *d = resp->snapshot->domains;
    while (d->apex.len != suffix_len || memcmp(d->apex.wire, suffix, suffix_len) != 0)
        d++;
    return d;
}

void records_fill(const struct response *resp, const struct selection *sel, uint16_t type,
                  struct records_extent *extent)
{
    struct template_source *source = &resp->reader->scratch.source;
    template_source_reset(source);

    if (node_has_role(sel->node, NODE_SRV_ONLY) && type != DNS_SRV)
        type = NO_TYPE;
    const struct member_list *list;
    if (sel->target_region != 0)
        list = sel->list; /* The target is a region number of this list's plan. */
    else
        list = name_list(sel->name);
    if (sel->member == NULL)
        extent->n_scanned = list->n;

    struct rrset_builder b = {
        .reader = resp->reader,
        .source = source,
        .name = sel->name,
        .domain = domain_of(resp, sel->node),
        .view = {.list = list,
                 .regions = resp->snapshot->regions,
                 .client_region = sel->client_region,
                 .served = list->served},
        .txt_meta = resp->snapshot->txt_meta,
        .type = type,
        .ttl_s = response_ttl_s(resp, list),
    };
    const struct member *instance = selection_instance(sel, list);
    if (instance != NULL)
        fill_instance(&b, instance, extent);
    else if (node_has_role(sel->node, NODE_PEERS))
        fill_peers(&b, sel->node, resp->rq->is_tcp, extent);
    else
        fill_service(&b, sel, resp->rq->is_tcp, extent);
}
