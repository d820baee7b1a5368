/* Publishes the DNS name of an instance's optional second ID, which several instances can share (ATTRIBUTE_STATED_ID).
 * Unlike an exact ID, such a stated ID therefore has a member list. Its slots ignore health: a member is MEMBER_UP
 * while its client is heard, and MEMBER_DOWN otherwise. */
#include "nameserver/publish/private.h"

#include "base/text/cstr.h"

member_slot pub_stated_slot(member_slot slot)
{
    const struct instance *i = slot_member(slot)->instance;
    bool is_silent =
        i->is_silent || i->verdict.state == STATE_LOST || finding_rules[i->verdict.finding].is_from_silent_client;
    bool may_be_silent = is_silent || i->drains != 0; /* A drained instance is never marked as silent. */
    uint8_t flags = slot_flags(slot) & ~MEMBER_ANY_STATE;
    flags |= may_be_silent ? MEMBER_DOWN : MEMBER_UP;
    return member_slot_new(slot_member(slot), flags, slot_region(slot));
}

struct pub_name *pub_stated_find(const struct publisher *p, const struct pub_name *head, const char *label)
{
    if (pub_name_find(p, head, NAME_LABEL, label) != NULL || pub_name_find(p, head, NAME_CHECK_TAG, label) != NULL)
        return NULL;
    char tag[CHECK_SPEC_TEXT_MAX];
    const struct check_spec *check = head->service != NULL ? head->service->policy.check : NULL;
    if (check != NULL && check->has_tag && label_equal(check_tag(check, tag), label))
        return NULL;
    return pub_name_find(p, head, NAME_STATED_ID, label);
}

struct member *pub_stated_sole(const struct member_list *list)
{
    if (list == NULL)
        return NULL;
    struct member_cursor at = {.list = list};
    const struct member_filter heard = {.members = member_list_heard(list)};
    member_slot first = member_next(&at, heard);
    return member_next(&at, heard) == 0 ? slot_member(first) : NULL;
}

/* Gives the member its stated ID or its exact one as the SRV target, if it is in the list of `n`. Accepts NULL. */
static void set_target(struct publisher *p, const struct pub_name *n, struct member *m, bool is_stated)
{
    if (m == NULL)
        return;
    const char *stated = attribute_text(m->spec, ATTRIBUTE_STATED_ID);
    if (cstr_equal(stated, n->shared.label) && (m->target == stated) != is_stated) {
        m->target = is_stated ? stated : m->spec->id;
        pub_member_mark_dirty(p, m);
    }
}

void pub_stated_retarget(struct publisher *p, const struct snapshot *snap, const struct pub_name *n,
                         struct member *previous)
{
    struct member *sole = name_list(&n->shared)->namesake;
    if (previous != sole)
        set_target(p, n, previous, false);
    set_target(p, n, sole, (n->layout & LAYOUT_EXISTS) != 0 && !pub_label_is_static(p, snap, n));
}

const char *publish_stated_name(const struct publisher *p, const struct instance *i)
{
    const char *label = attribute_text(i->spec, ATTRIBUTE_STATED_ID);
    if (label == NULL || i->publish == NULL || registry_instance(i->service, label) != NULL)
        return NULL;
    const struct pub_name *n = pub_stated_find(p, i->service->publish, label);
    const struct member_list *list = n != NULL ? pub_latest_list(n) : NULL;
    member_slot slot = member_find(list, member_key(i->publish));
    if (slot == 0 || (slot_flags(slot) & member_list_heard(list).states) == 0)
        return NULL;
    if (pub_label_is_static(p, publisher_snapshot(p), n))
        return NULL;
    return pub_stated_sole(list) != NULL ? STATED_NAME_OWN : STATED_NAME_SHARED;
}
