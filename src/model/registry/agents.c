/* Finds the instances of an agent by the suffix of their IDs. */
#include "model/registry/agents.h"

#include "base/array.h"
#include "model/registry/names.h"

static struct list *list_of(struct registry *r, const char *folded_suffix)
{
    struct list *head = &r->by_agent[name_hash(r, folded_suffix, AGENT_SUFFIX_LEN) % ARRAY_LEN(r->by_agent)];
    if (head->next == NULL)
        list_init(head);
    return head;
}

bool id_has_agent_suffix(const char *folded)
{
    const char *hyphen = strrchr(folded, '-');
    return hyphen != NULL && strlen(hyphen + 1) == AGENT_SUFFIX_LEN;
}

void agents_update(struct registry *r, struct entry *e)
{
    if (!e->has_agent_suffix)
        return;
    struct list *link = &agent_entry_of(e)->link;
    if (!entry_is_registered(e)) {
        cursors_step_back(r, link);
        list_remove(link);
    } else if (list_is_empty(link)) {
        list_push(list_of(r, e->folded + strlen(e->folded) - AGENT_SUFFIX_LEN), link);
    }
}

bool registry_walk_agent(struct registry_cursor *c, const char *suffix)
{
    char folded[FOLDED_MAX];
    if (fold_name(suffix, folded) != AGENT_SUFFIX_LEN)
        return false;
    c->agents = list_of(c->registry, folded);
    c->instance = c->agents;
    return true;
}

struct instance *registry_walk_agent_instance(struct registry_cursor *c)
{
    if (c->instance->next == c->agents)
        return NULL;
    c->instance = c->instance->next;
    return &CONTAINER_OF(c->instance, struct agent_entry, link)->entry.pub;
}
