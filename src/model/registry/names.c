/* Finds a service by its name. Rejects registrations whose names are reserved by zone file records, or whose service
 * name ends in a served domain. */
#include "model/registry/names.h"

#include <string.h>

#include "model/registry/entry.h"
#include "model/registry/private.h"
#include "model/registry/reserved.h"

struct reserved_name {
    struct map_node node;
    char folded[];
};

struct service_entry *service_find(const struct registry *r, const char *name)
{
    char folded[FOLDED_MAX];
    size_t len = fold_name(name, folded);
    if (len == 0)
        return NULL;
    uint64_t hash = name_hash(r, folded, len);
    MAP_FOR_EACH_HASH (struct service, s, &r->services, node, hash)
        if (strcmp(s->folded, folded) == 0)
            return CONTAINER_OF(s, struct service_entry, pub);
    return NULL;
}

bool is_reserved(const struct registry *r, const char *service, const char *id)
{
    char name[2 * FOLDED_MAX];
    size_t len = 0;
    if (r->reserved == NULL)
        return false;
    if (id != NULL) {
        len = fold_name(id, name);
        name[len++] = '.';
    }
    len += fold_name(service, name + len);
    uint64_t hash = hash_bytes(name, len, 0);
    MAP_FOR_EACH_HASH (struct reserved_name, item, &r->reserved->names, node, hash)
        if (strcmp(item->folded, name) == 0)
            return true;
    return false;
}

/* Rejects a full DNS name in place of a service name. Other names with a dot are accepted, as in Consul, although they
 * do not resolve either: programs such as go-micro use them with the HTTP API. */
static int check_domain_suffix(const struct registry *r, const char *service, struct err *x)
{
    for (const char *dot = strchr(service, '.'); dot != NULL; dot = strchr(dot + 1, '.'))
        if (is_reserved(r, dot, NULL))
            return err_set(x, ERR_BADARG,
                           "service \"%s\" would not resolve, because the server appends the domain %s; use \"%.*s\"",
                           service, dot + 1, (int)(dot - service), service);
    return 0;
}

int check_name_conflicts(const struct registry *r, const struct entry *e, const struct instance_spec *spec,
                         struct err *x)
{
    const char *service = e->pub.service->name;
    const char *id = spec->id;
    if (!service_name_is_in_dns(service))
        return check_domain_suffix(r, service, x);
    if (is_reserved(r, service, NULL))
        return err_set(x, ERR_BADARG,
                       "service \"%s\" conflicts with a static name in the zone or the domain of another cluster; "
                       "choose another name",
                       service);
    if (is_reserved(r, service, id))
        return err_set(x, ERR_BADARG, "id \"%s\" conflicts with the static name %s.%s in the zone; choose another id",
                       id, id, service);
    return 0;
}

/* ── building the set ── */

void reserved_add(struct reserved_names *all, const char *name)
{
    struct reserved_name *one = arena_alloc(&all->arena, sizeof(*one) + strlen(name) + 1);
    map_insert(&all->names, &one->node, hash_text(label_fold(name, one->folded), 0)); /* The operator chooses them. */
    all->digest += one->node.hash;
}

void reserved_fini(struct reserved_names *all)
{
    map_fini(&all->names);
    arena_fini(&all->arena);
    all->digest = 0;
}
