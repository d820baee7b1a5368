/* A backup succeeds, and an empty server that restores it has what the original had. The instances of service files
 * need --deregistered. */
#include <stdio.h>
#include <string.h>

#include "base/must.h"
#include "base/text/cstr.h"
#include "cli/cli.h"
#include "tests/fuzz/journey/journey.h"

static bool has_same_attribute(const struct instance_spec *a, const struct instance_spec *b, enum attribute_id id)
{
    if (id == ATTRIBUTE_CHECK) /* The server adds one while the client is silent. */
        return spec_same_checks(a, b);
    if (attribute_count(a, id) != attribute_count(b, id))
        return false;
    for (size_t k = 0; k < attribute_count(a, id); k++) {
        struct attribute_item of_a, of_b;
        attribute_get(a, id, k, &of_a);
        attribute_get(b, id, k, &of_b);
        if (!cstr_equal(of_a.key, of_b.key) || !cstr_equal(of_a.value, of_b.value))
            return false;
    }
    return true;
}

/* Returns what differs in the restored `copy`, which may be NULL, or else NULL. */
static const char *difference(const struct instance *original, const struct instance *copy)
{
    if (copy == NULL)
        return "existence";
    if (!spec_same_endpoint(original->spec, copy->spec))
        return "endpoint";
    ATTRIBUTE_FOREACH (id) {
        bool is_of_old_client = attribute_table[id].is_internal || id == ATTRIBUTE_HOLDER;
        if (!is_of_old_client && !has_same_attribute(original->spec, copy->spec, id))
            return attribute_table[id].name;
    }
    if (instance_weight(original) != instance_weight(copy) || instance_priority(original) != instance_priority(copy))
        return "override";
    if ((original->drains & DRAIN_PLAIN) != 0 && !instance_is_drained(copy))
        return "drain";
    return NULL;
}

static bool is_left_out(const struct instance *i)
{
    bool is_unready = i->verdict.state == STATE_STARTING && spec_is_unready(i->spec);
    return i->verdict.state == STATE_LOST || is_unready || spec_is_from_consul(i->spec);
}

static void compare_instances(const struct service *s, const struct registry *restored)
{
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        const char *what = is_left_out(i) ? NULL : difference(i, registry_find(restored, s->name, i->spec->id));
        bool is_restored = what == NULL;
        if (!is_restored)
            printf("# differs: %s of %s %s\n", what, s->name, i->spec->id);
        must(is_restored);
    }
}

static size_t count_settings(const struct registry *r, enum setting_kind kind)
{
    size_t n = 0;
    uint64_t cursor = 0;
    const struct registry_setting *s;
    while ((s = registry_next_setting(r, &cursor)) != NULL)
        n += s->kind == kind;
    return n;
}

void backup_check(struct server *from, struct server *to)
{
    char path[PATH_MAX];
    server_path(from, "backup.json", path);
    must(client_run(from, (const char *const[]){"backup", path, NULL}) == CLI_OK);
    must(client_run(to, (const char *const[]){"restore", path, NULL}) == CLI_OK);

    const struct registry *r = from->registry;
    for (const struct service *s = registry_each(r, NULL); s != NULL; s = registry_each(r, s))
        LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
            must(is_left_out(i) || (registry_file(r, i) != NULL) == !registry_find(to->registry, s->name, i->spec->id));

    must(client_run(to, (const char *const[]){"restore", "--deregistered", path, NULL}) == CLI_OK);
    for (const struct service *s = registry_each(r, NULL); s != NULL; s = registry_each(r, s))
        compare_instances(s, to->registry);
    must(count_settings(r, SETTING_OVERRIDE) == count_settings(to->registry, SETTING_OVERRIDE));
    must(count_settings(r, SETTING_TOKEN) == count_settings(to->registry, SETTING_TOKEN));
    must(count_settings(r, SETTING_CONFIG) == count_settings(to->registry, SETTING_CONFIG));
}
