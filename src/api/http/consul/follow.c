#include "api/http/consul/follow.h"

#include "base/text/cstr.h"

static bool is_of_agent(const struct registry *r, const struct instance *i, const char *node)
{
    const char *agent = spec_meta(i->spec, META_AGENT);
    return cstr_equal(agent, node) && registry_file(r, i) == NULL;
}

/* Registers the instance at `address`, unless a client changes it first. Returns false if it is there already. */
static bool move(struct core *core, const struct instance *i, const char *address, const struct loop_time *t)
{
    struct instance_spec *moved;
    if (spec_with_address(i->spec, address, &moved) != 0)
        return true;
    bool is_different = !spec_same_endpoint(moved, i->spec); /* One address can have several spellings. */
    if (is_different) {
        const struct event ev = {.type = EVENT_REGISTER,
                                 .service = i->service->name,
                                 .id = moved->id,
                                 .u.reg = {.spec = moved, .base = i->spec}};
        core_event(core, &ev, t);
    }
    spec_unref(moved);
    return is_different;
}

size_t consul_follow_address(struct core *core, const char *node, const char *address, const struct loop_time *t)
{
    struct registry *registry = core_deps(core)->registry;
    struct registry_cursor cursor;
    size_t n = 0;
    registry_walk(registry, NULL, &cursor);
    while (registry_walk_service(&cursor) != NULL) {
        for (struct instance *i = registry_walk_instance(&cursor); i != NULL; i = registry_walk_instance(&cursor))
            if (is_of_agent(registry, i, node) && move(core, i, address, t))
                n++;
    }
    registry_walk_end(&cursor);
    return n;
}
