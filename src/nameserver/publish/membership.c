/* Reports whether the records of a DNS name include a given instance, and why, for LIST, EXPLAIN and Consul's API. It
 * asks the rules that workers apply (nameserver/answer), but of the latest members and policy, which may not be
 * published yet. The result therefore always agrees with the states that a client reads with it. */
#include "nameserver/publish/private.h"

#include "model/registry/addresses.h"
#include "nameserver/answer/policy.h"
#include "nameserver/answer/region.h"

struct served_name pub_served_name(const struct member_list *list, const struct service *s)
{
    if (list == NULL)
        return served_name_of(s);
    const struct name_tally tally = member_list_tally(list);
    return served_name_from(&tally, s);
}

struct member_selection pub_selection_of(struct served_name name)
{
    if (name.is_fallback)
        return (struct member_selection){.states = MEMBER_ANY_STATE & ~MEMBER_WITHDRAWN};
    uint8_t up_to_worst = (uint8_t)((2U << name.choice.worst) - 1);
    return (struct member_selection){.states = up_to_worst, .min_priority = name.choice.min_priority};
}

struct member_selection pub_served_members(const struct member_list *list, const struct service *s)
{
    return pub_selection_of(pub_served_name(list, s));
}

/* Returns the types of the address records that the instance's default addresses yield. */
static unsigned address_types(const struct instance *i)
{
    bool has_v4 = i->spec->has_v4;
    bool has_v6 = i->spec->has_v6;
    struct served_addresses room;
    const struct address_set *resolved = instance_served_addresses(i, &room);
    if (resolved != NULL) {
        has_v4 = resolved->n_v4 > 0;
        has_v6 = resolved->n_v6 > 0;
    }
    return (has_v4 ? LISTED_A : 0) | (has_v6 ? LISTED_AAAA : 0);
}

/* Removes from `types` those for which the instance is a standby among the members of a region (0 for all). */
static unsigned active_types(const struct member_view *view, uint8_t region, const struct instance *i, unsigned types)
{
    uint16_t priority = instance_priority(i);
    if (priority == 0) /* Saves the search for most instances. */
        return types;
    if ((types & LISTED_A) != 0 && priority > region_standby_above(view, region, MEMBER_V4))
        types &= ~(unsigned)LISTED_A;
    if ((types & LISTED_AAAA) != 0 && priority > region_standby_above(view, region, MEMBER_V6))
        types &= ~(unsigned)LISTED_AAAA;
    return types;
}

/* Completes `name` from its members, and decides. `list` is NULL for an instance name, or if there are no members. */
static struct publish_membership judge(const struct publisher *p, const struct instance *i,
                                       const struct member_list *list, struct served_name name, bool has_standby)
{
    unsigned types = address_types(i);
    unsigned active = types;
    const struct served_name members = pub_served_name(list, i->service);
    name.choice = members.choice;
    name.is_fallback = members.is_fallback;
    if (list != NULL && !has_standby && policy_omits_standby(service_answer_mode(i->service))) {
        const struct member_view view = {.list = list, .served = pub_served_members(list, i->service)};
        active = active_types(&view, 0, i, types);
        /* The clients of its own region receive an instance that only other regions outrank. */
        name.is_outranked = types != 0 && active_types(&view, regions_of_spec(p->regions, i->spec), i, types) == 0;
    }
    struct publish_membership m = {.reason = instance_reason(i, name)};
    if (served_rules[m.reason].is_in_name && types != 0)
        m.records = active | LISTED_SRV;
    return m;
}

/* Returns the latest members of one of the instance's listed names, or NULL. `label` is its listed_label. */
static const struct member_list *listed_members(const struct publisher *p, const struct instance *i, size_t name,
                                                const char *label)
{
    const struct pub_name *n = i->service->publish;
    const struct named_port *port = listed_port(i->spec, name);
    char folded[PORT_NAME_MAX + 1];
    if (n != NULL && port != NULL)
        n = pub_name_find(p, n, port->is_udp ? NAME_UDP_PORT : NAME_TCP_PORT, label_fold(port->name, folded));
    else if (n != NULL && name != LISTED_SERVICE)
        n = pub_name_find(p, n, NAME_LABEL, label);
    if (n == NULL)
        return NULL;
    return pub_latest_list(n);
}

bool publish_is_name_of_host(const struct publisher *p, const struct service *s, const char *label)
{
    char folded[TAG_MAX + 1];
    const struct pub_name *head = s->publish;
    if (head == NULL || !name_is_of_node(&head->shared))
        return false;
    const struct pub_name *n = pub_name_find(p, head, NAME_LABEL, tag_fold(label, folded));
    return n != NULL && pub_label_is_static(p, publisher_snapshot(p), n);
}

struct publish_membership publish_listed(const struct publisher *p, const struct instance *i, size_t name,
                                         const char *label)
{
    bool is_port = listed_port(i->spec, name) != NULL;
    bool is_tag = name != LISTED_SERVICE && !is_port;
    bool is_taken_by_id = is_tag && registry_instance(i->service, label) != NULL;
    const struct pub_name *head = i->service->publish;
    bool is_taken_by_port = is_tag && head != NULL && pub_port_of_tag(p, head, label) != NULL;
    bool is_only_below_all = is_tag && label_is_reserved(label); /* all.TAG.NAME has the standby instances. */
    bool is_taken_by_host = is_tag && publish_is_name_of_host(p, i->service, label);
    bool is_taken = is_taken_by_id || is_taken_by_port || is_taken_by_host;
    const struct served_name rules = {.is_hidden = i->service->is_hidden || is_taken};
    struct publish_membership m = judge(p, i, listed_members(p, i, name, label), rules, is_only_below_all);
    m.is_published = !rules.is_hidden;
    if (is_port)
        m.records &= LISTED_SRV;
    return m;
}

enum served_reason publish_lookup_reason(const struct publisher *p, const struct publish_lookup *name,
                                         const struct instance *i)
{
    const struct served_name rules = {.is_hidden = name->is_static, .ignores_health = name->is_id || name->is_peers};
    return judge(p, i, name->is_id ? NULL : name->at.list, rules, name->is_all || name->is_peers).reason;
}

struct publish_membership publish_tagged(const struct publisher *p, const struct instance *i, const char *tag)
{
    char label[TAG_MAX + 1];
    const struct pub_name *head = i->service->publish;
    const struct pub_name *n = NULL;
    if (head != NULL && tag != NULL && strlen(tag) < sizeof(label))
        n = pub_name_find(p, head, NAME_LABEL, tag_fold(tag, label));
    if (n == NULL)
        n = head;
    return judge(p, i, n != NULL ? pub_latest_list(n) : NULL, (struct served_name){0}, false);
}

bool publish_has_chosen(const void *publisher, const struct instance *i)
{
    char label[LISTED_LABEL_SIZE];
    for (size_t name = LISTED_SERVICE + 1; i->publish != NULL && name < listed_count(i->spec); name++) {
        const struct member_list *list = NULL;
        if (listed_label(i->spec, name, label))
            list = listed_members(publisher, i, name, label);
        member_slot slot = member_find(list, member_key(i->publish));
        if (slot != 0 && name_would_have(member_list_tally(list), slot_member(slot)->spec, slot_finding(slot),
                                         instance_finding(i), instance_priority(i)))
            return true;
    }
    if (i->verdict.finding != FINDING_SILENT)
        return false;
    /* Its peers need a name that the user has chosen. */
    const char *stated = attribute_text(i->spec, ATTRIBUTE_STATED_ID);
    return stated != NULL && (label_equal(stated, i->spec->id) || publish_stated_name(publisher, i) != NULL);
}
