/* Resolves an instance's host name against the published DNS names, by a depth-first search through CNAME records and
 * aliases.
 *
 * The search never uses the addresses that an alias already has, nor whether it has any. It follows the alias's name
 * again instead, and enters each name once. The result therefore depends only on real addresses and their health, so a
 * cycle can neither keep an address alive nor oscillate. */
#include "nameserver/publish/resolve.h"

#include <string.h>

#include "model/registry/addresses.h"
#include "nameserver/answer/match.h"
#include "nameserver/answer/policy.h"
#include "base/hash.h"
#include "base/must.h"
#include "dns/wire.h"
#include "nameserver/publish/private.h"

#define COST_MAX  100000 /* Ends a search among very many unhealthy instances. */
#define NAME_COST 16     /* Looking up a name takes about as long as examining so many instances. */

/* The limits for a token over its storage quota. The charge for any host name covers so much. */
#define OVER_QUOTA_NAMES     4
#define OVER_QUOTA_ADDRESSES HOST_ADDRESSES_MAX

#define NOT_FOUND  "no service or static record has the name"
#define NO_RECORDS "the name has no address records"
#define NO_HEALTHY "the name has no healthy instance"
#define DELEGATED  "the name is delegated to another server, which is not followed"
#define WITHHELD   "the name belongs to a service that has crashed this server"
#define LOOP       "the name leads into a loop of aliases"
#define TOO_LONG   "the name leads through more than 8 aliases in a row"
#define TOO_MANY   "the name leads to too many other names or instances"
#define TOO_LARGE  "the name has reached the limit of 1024 addresses"
#define OVER_QUOTA "its token has exceeded its storage_quota"

struct visit {
    uint64_t hash; /* Of the name. */
    bool is_open;  /* The search is still below this name. */
    bool has_address;
};

/* The functions that take a search return true if they have found an address, even one that was already known. */
struct search {
    const struct publisher *p;
    const struct snapshot *snap; /* NULL before the first publish_configure. */
    const struct resolve_callbacks *callbacks;
    struct resolve_result *result;
    size_t names_max, addresses_max;
    unsigned n_links;
    size_t n_visits;
    struct visit visits[RESOLVE_NAMES_MAX];
    struct address_set found; /* Refers to `v4` and `v6`, which may have duplicates. */
    uint8_t v4[RESOLVE_ADDRESSES_MAX][4];
    uint8_t v6[RESOLVE_ADDRESSES_MAX][16];
};

static bool search_name(struct search *s, const struct dns_name *name);

/* Records why a branch of the search has no address, unless an earlier one has failed. Returns false. */
static bool fail(struct search *s, const char *reason)
{
    if (s->result->reason == NULL)
        s->result->reason = reason;
    return false;
}

/* Like fail, for a branch that is cut short by a limit. That is reported even if other branches have addresses. */
static bool fail_at_limit(struct search *s, const char *limit)
{
    s->result->limit = limit;
    return fail(s, limit);
}

/* Returns the lower-case wire format of a valid host name. */
static struct dns_name parse_host(const char *host)
{
    struct dns_name name;
    must(dns_name_parse(host, &name, NULL) == 0);
    dns_name_fold_exact(&name);
    return name;
}

/* Returns the local domain of a lower-case name, or NULL. */
static const struct snapshot_domain *domain_of(const struct search *s, const struct dns_name *name)
{
    if (s->snap == NULL)
        return NULL;
    return snapshot_domain_of(s->snap, name->wire, name->len);
}

/* ── addresses ── */

static bool is_full(const struct search *s)
{
    return s->found.n_v4 == s->addresses_max || s->found.n_v6 == s->addresses_max;
}

/* Adds an address of 4 or 16 bytes, if there is room. */
static void add_address(struct search *s, const uint8_t *address, size_t len)
{
    if (len == sizeof(s->v4[0]) && s->found.n_v4 < s->addresses_max)
        memcpy(s->v4[s->found.n_v4++], address, len);
    else if (len == sizeof(s->v6[0]) && s->found.n_v6 < s->addresses_max)
        memcpy(s->v6[s->found.n_v6++], address, len);
    s->result->cost++;
}

/* Keeps the records from being cached for longer than `ttl_s`, or than the minimum TTL if that is higher. */
static void limit_ttl(struct search *s, uint32_t ttl_s)
{
    ttl_s = MAX(ttl_s, s->snap->ttl_floor_s);
    s->found.ttl_max_s = MIN(s->found.ttl_max_s, ttl_s);
}

/* Adds the addresses of an external name. `set` may be NULL. */
static bool add_set(struct search *s, const struct address_set *set)
{
    if (set == NULL)
        return false;
    for (size_t i = 0; i < set->n_v4; i++)
        add_address(s, set->v4[i], sizeof(set->v4[i]));
    for (size_t i = 0; i < set->n_v6; i++)
        add_address(s, set->v6[i], sizeof(set->v6[i]));
    return set->n_v4 + set->n_v6 > 0;
}

static bool search_external(struct search *s, const struct dns_name *name)
{
    char text[DNS_NAME_TEXT_MAX];
    dns_name_text_undotted(name->wire, text);
    if (!host_name_is_valid(text)) /* The target of a CNAME record may be any name. */
        return fail(s, NO_RECORDS);
    const struct host_addresses *addresses = s->callbacks->on_external(s->callbacks->arg, text);
    const struct dns_name *local_name = s->callbacks->local_name_of(s->callbacks->arg, text);
    if (local_name != NULL)
        return search_name(s, local_name);
    const struct address_set set = address_set_of(addresses);
    return add_set(s, &set);
}

/* ── registered names ── */

/* Returns true if a host name leads to local data. `name` is its lower-case wire format. */
static bool is_alias(const struct search *s, const char *host, const struct dns_name *name)
{
    if (domain_of(s, name) != NULL || pub_is_in_own_subdomain(s->p, name))
        return true;
    return s->callbacks->local_name_of(s->callbacks->arg, host) != NULL;
}

/* Adds the addresses of an instance, whatever its state. */
static bool search_instance(struct search *s, const struct instance *i)
{
    const struct instance_spec *spec = i->spec;
    limit_ttl(s, i->service->policy.ttl_s);
    if (spec->lease_ms != 0) /* A renewal is no event, so the time that is left cannot be tracked. */
        limit_ttl(s, 0);
    if (spec->has_host) {
        const struct dns_name name = parse_host(spec->more->host);
        s->result->cost += NAME_COST;
        if (is_alias(s, spec->more->host, &name))
            return search_name(s, &name);
    }
    struct served_addresses room;
    const struct address_set *served = instance_served_addresses(i, &room);
    if (spec->has_host || served != NULL)
        return add_set(s, served);
    if (spec->has_v4)
        add_address(s, spec->v4, sizeof(spec->v4));
    if (spec->has_v6)
        add_address(s, spec->more->v6, sizeof(spec->more->v6));
    return true;
}

/* Which of a name's instances its responses have. */
struct instance_filter {
    struct served_name name;
    struct member_selection candidates;
    uint8_t extra_states; /* The member_flag states that count even if the instance is not served. */
    bool has_standby;
};

/* Returns true if the slot's instance is served, or would be if its host name had an address. */
static bool is_in_service(member_slot slot, struct served_name name)
{
    bool has_address = (slot_flags(slot) & MEMBER_ANY_FAMILY) != 0;
    if (has_address && slot_grade(slot) == GRADE_DOWN) /* Saves reading the instance. */
        return false;
    const struct instance *i = slot_member(slot)->instance;
    if (i->is_unresolved && instance_state_is_healthy(i->verdict.state))
        return true;
    return served_rules[instance_reason(i, name)].is_served;
}

static bool search_list(struct search *s, const struct member_list *list, struct instance_filter filter)
{
    const struct member_filter every = {.members = filter.candidates};
    struct member_cursor at = {.list = list};
    bool has_address = false;
    uint16_t active_priority = 0;
    for (member_slot slot = member_next(&at, every); slot != 0; slot = member_next(&at, every)) {
        s->result->cost++;
        if (s->result->cost > COST_MAX) {
            fail_at_limit(s, TOO_MANY);
            break;
        }

        bool is_extra = (slot_flags(slot) & filter.extra_states) != 0;
        if (!is_extra && !is_in_service(slot, filter.name))
            continue;

        const struct member *m = slot_member(slot);
        if (!has_address)
            active_priority = m->priority;
        if (m->priority > active_priority && !filter.has_standby)
            break;

        if (search_instance(s, m->instance))
            has_address = true;
        if (is_full(s))
            break;
    }
    return has_address;
}

/* Adds the addresses of a service or tag. It takes the policy from the registry, because a reload reaches the list's
 * copy only in the background. */
static bool search_members(struct search *s, const struct answer_node *node)
{
    const struct member_name *name = node_members(node);
    const struct member_list *list = name_list(name);
    const struct service *service = CONTAINER_OF(name->service, struct pub_name, shared)->service;
    if (node_has_role(node, NODE_SRV_ONLY))
        return fail(s, NO_RECORDS);
    if (list->namesake != NULL)
        return search_instance(s, list->namesake->instance);

    struct instance_filter filter = {
        .name = pub_served_name(list, service),
        .candidates = name->kind == NAME_STATED_ID ? member_list_heard(list) : EVERY_MEMBER,
        .extra_states = node_has_role(node, NODE_PEERS) ? MEMBER_ANY_STATE : 0,
        .has_standby = node_has_role(node, NODE_COMPLETE) || !policy_omits_standby(service_answer_mode(service)),
    };
    if (search_list(s, list, filter))
        return true;
    if (service_falls_back(service, 0)) {
        filter.extra_states = MEMBER_ANY_STATE & ~MEMBER_WITHDRAWN;
        if (search_list(s, list, filter))
            return true;
    }
    return fail(s, NO_HEALTHY);
}

/* ── static names ── */

/* Returns the first record of a static RRset, in wire format. */
static const uint8_t *first_record(const struct response_template *tmpl, const struct template_set *set)
{
    return template_at(tmpl, template_groups(tmpl, set)->ring);
}

/* Adds the A or AAAA records of a static name. */
static bool add_records(struct search *s, const struct response_template *tmpl, uint16_t type)
{
    const struct template_set *set = template_find(tmpl, type);
    if (set == NULL)
        return false;
    limit_ttl(s, set->ttl_s);
    const uint8_t *record = first_record(tmpl, set);
    for (size_t i = 0; i < set->n; i++)
        add_address(s, record + i * set->rr_len + RR_FIXED, set->rr_len - RR_FIXED);
    return true;
}

/* Follows a CNAME or DNAME record. Its target replaces all but the first `n_kept` bytes of the name. */
static bool search_target(struct search *s, const struct dns_name *name, size_t n_kept,
                          const struct response_template *tmpl, const struct template_set *set)
{
    const uint8_t *record = first_record(tmpl, set);
    size_t target_len = wire_get16(record + RR_LEN_AT);
    if (n_kept + target_len > DNS_NAME_MAX)
        return fail(s, NOT_FOUND);
    struct dns_name target = {.len = (uint8_t)(n_kept + target_len)};
    memcpy(target.wire, name->wire, n_kept);
    memcpy(target.wire + n_kept, record + RR_FIXED, target_len);
    dns_name_fold_exact(&target);
    limit_ttl(s, set->ttl_s);
    return search_name(s, &target);
}

static bool search_static(struct search *s, const struct dns_name *name, const struct response_template *tmpl)
{
    const struct template_set *cname = template_find(tmpl, DNS_CNAME);
    if (cname != NULL)
        return search_target(s, name, 0, tmpl, cname);
    bool has_v4 = add_records(s, tmpl, DNS_A);
    bool has_v6 = add_records(s, tmpl, DNS_AAAA);
    if (has_v4 || has_v6)
        return true;
    return fail(s, NO_RECORDS);
}

/* ── names ── */

static bool search_local(struct search *s, const struct snapshot_domain *d, const struct dns_name *name)
{
    char service[DNS_NAME_MAX];
    if (pub_service_label_of(d, name, service))
        s->callbacks->on_service(s->callbacks->arg, service);

    const struct name_match m = match_published(s->p->db, d, name);
    if (m.kind == MATCH_MISSING)
        return fail(s, NOT_FOUND);
    if (m.kind == MATCH_WITHHELD)
        return fail(s, WITHHELD);
    if (m.kind == MATCH_CUT)
        return fail(s, DELEGATED);
    const struct response_template *tmpl = node_template(m.node);
    if (m.kind == MATCH_DNAME)
        return search_target(s, name, m.at, tmpl, template_find(tmpl, DNS_DNAME));
    if (tmpl == NULL)
        return fail(s, NO_RECORDS);
    if (tmpl != &template_registered)
        return search_static(s, name, tmpl);

    s->found.is_service = true;
    bool has_address = m.node == &instance_node ? search_instance(s, m.member->instance) : search_members(s, m.node);
    return has_address || fail(s, NO_RECORDS); /* The instance's own host name may be unresolved. */
}

/* Adds the addresses of a name in this cluster's own subdomain, which never leads to a cluster's subdomain again. */
static bool search_own_subdomain(struct search *s, const struct dns_name *name)
{
    struct dns_name local = *name;
    publish_strip_own_subdomain(s->p, &local);
    if (domain_of(s, &local) == NULL)
        return fail(s, NOT_FOUND);
    return search_name(s, &local);
}

/* Adds the addresses of a lower-case name, unless the search has been there before or has reached a limit. */
static bool search_name(struct search *s, const struct dns_name *name)
{
    if (pub_is_in_own_subdomain(s->p, name))
        return search_own_subdomain(s, name);

    s->result->cost += NAME_COST;
    uint64_t hash = hash_bytes(name->wire, name->len, s->p->key);
    for (size_t i = 0; i < s->n_visits; i++) {
        if (s->visits[i].hash != hash)
            continue;
        if (s->visits[i].is_open)
            return fail(s, LOOP);
        return s->visits[i].has_address;
    }
    if (s->n_links == RESOLVE_LINKS_MAX)
        return fail_at_limit(s, TOO_LONG);
    if (s->n_visits == s->names_max)
        return fail_at_limit(s, TOO_MANY);

    struct visit *visit = &s->visits[s->n_visits++];
    *visit = (struct visit){.hash = hash, .is_open = true};
    const struct snapshot_domain *d = domain_of(s, name);
    s->n_links++;
    if (d == NULL)
        visit->has_address = search_external(s, name);
    else
        visit->has_address = search_local(s, d, name);
    s->n_links--;
    visit->is_open = false;
    return visit->has_address;
}

void publish_resolve(const struct publisher *p, const char *host, bool is_over_quota,
                     const struct resolve_callbacks *callbacks, struct resolve_result *out)
{
    struct search s; /* Not zeroed, because of the size of its arrays. */
    s.p = p;
    s.snap = publisher_snapshot(p);
    s.callbacks = callbacks;
    s.result = out;
    s.names_max = is_over_quota ? OVER_QUOTA_NAMES : RESOLVE_NAMES_MAX;
    s.addresses_max = is_over_quota ? OVER_QUOTA_ADDRESSES : RESOLVE_ADDRESSES_MAX;
    s.n_links = 0;
    s.n_visits = 0;
    s.found = (struct address_set){.v4 = s.v4, .v6 = s.v6, .ttl_max_s = UINT32_MAX};
    *out = (struct resolve_result){.addresses = NULL};

    const struct dns_name name = parse_host(host);
    bool has_address = search_name(&s, &name);
    if (is_full(&s))
        out->limit = TOO_LARGE;
    if (is_over_quota && out->limit != NULL)
        out->reason = out->limit = OVER_QUOTA;
    if (!has_address)
        return;
    out->reason = NULL;
    out->addresses = address_set_new(&s.found);
}

uint64_t publish_zone_version(const struct publisher *p)
{
    return p->zone_version;
}
