/* Keeps the addresses of instances that are registered by host name up to date.
 *
 * It has one target per distinct host name and token, with its instances and with the inputs that its addresses came
 * from. Tokens do not share a target, because its lookups would wait in the queue of the first.
 *
 *     instance ──► target ──► inputs: services, external names, the zones
 *
 * A change of an input may affect 100,000 targets, and a target as many instances. Both steps therefore only move a
 * whole list to a queue, from which the core takes as much per event loop iteration as it has time for. Tokens
 * take turns, so that the targets of one do not delay those of another.
 *
 * The size of a target depends on other services, so no registration can be refused for it in advance. It is charged to
 * the token when it is resolved. Once the token is over its quota, its further targets get only a few addresses. */
#include "nameserver/hostnames/instances.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/map.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/xalloc.h"
#include "model/registry/quota/quota.h"
#include "model/spec/author.h"
#include "nameserver/publish/resolve.h"

#define SERVICE_LISTS  1024  /* Services share these lists by hash. A collision only causes a needless search. */
#define COST_PER_BATCH 16384 /* In the unit of resolve_result.cost; about a millisecond. */
#define PREPAID_BYTES  640   /* What the charge for an instance with a host name includes for inputs and addresses. */
#define MALLOC_BYTES   16    /* The allocator's overhead for each block. */

/* The targets of one token name. It lasts as long as the tracker; only operators choose token names. */
struct author {
    struct map_node node; /* In host_instances->authors. */
    struct list changed;  /* Inputs whose targets must be resolved again. */
    struct list turn;     /* In host_instances->turns, at least while `changed` is not empty. */
    struct list limited;  /* An input of each target that the quota has cut short. */
    struct list waiting;  /* In host_instances->over_quota, at least while `limited` is not empty. */
    char token[];         /* "" without a token. */
};

/* Something that a target's addresses depend on. */
struct input {
    struct list link; /* In the list of what it stands for, and in a list `changed` after a change. */
    struct target *target;
    struct input *next;
    struct host_subscriber subscriber; /* Subscribed if the input is an external name. */
};

struct target {
    struct map_node node; /* In host_instances->targets, keyed by the name and the token. */
    struct author *author;
    size_t charged_bytes;
    struct host_instances *parent;
    struct input zones;            /* The input that every target has. */
    struct input *inputs;          /* The others; owned. */
    struct list current, outdated; /* Its instances, by whether the registry has received `addresses`. */
    struct list pending;           /* In host_instances->pending while `outdated` is not empty. */
    struct address_set *addresses; /* A reference, or NULL. */
    const char *reason, *limit;    /* See struct resolve_result. */
    char name[];                   /* In lower case. */
};

struct host_instance {
    struct map_node node; /* In host_instances->instances, keyed by the instance pointer. */
    struct list link;     /* In target->current or ->outdated. */
    struct target *target;
    struct instance *instance;
    struct instance_spec *spec; /* Counted reference to the spec that has the target's name. */
};

struct host_instances {
    struct host_cache *hosts;
    const struct publisher *publisher;
    struct registry *registry; /* NULL while the tracker is being freed. */
    struct map instances, targets, authors;
    uint64_t key;
    uint64_t zone_version;         /* The publish_zone_version that the inputs in by_zones have seen. */
    struct list changed;           /* Changed inputs that have not been passed to their authors yet. */
    struct list turns, over_quota; /* Of authors. */
    struct list pending;           /* Targets that have outdated instances. */
    struct list by_zones, by_service[SERVICE_LISTS];
};

struct host_instances *host_instances_new(struct host_cache *hosts, const struct publisher *p,
                                          struct registry *registry, uint64_t key)
{
    struct host_instances *r = xcalloc(1, sizeof(*r));
    r->hosts = hosts;
    r->publisher = p;
    r->registry = registry;
    r->key = key;
    list_init(&r->turns);
    list_init(&r->over_quota);
    list_init(&r->changed);
    list_init(&r->pending);
    list_init(&r->by_zones);
    for (size_t i = 0; i < SERVICE_LISTS; i++)
        list_init(&r->by_service[i]);
    return r;
}

/* ── inputs ── */

/* Returns the list of the inputs that stand for the service with this normalised name. */
static struct list *list_of_service(struct host_instances *r, const char *service)
{
    return &r->by_service[hash_text(service, r->key) % SERVICE_LISTS];
}

/* Frees a chain of inputs. */
static void free_inputs(struct host_instances *r, struct input *input)
{
    while (input != NULL) {
        struct input *next = input->next;
        host_cache_unsubscribe(r->hosts, &input->subscriber);
        list_remove(&input->link);
        free(input);
        input = next;
    }
}

/* Gives the target a new input, which is not in any list yet. */
static struct input *add_input(struct target *target)
{
    struct input *input = xcalloc(1, sizeof(*input));
    list_init(&input->link);
    input->target = target;
    input->next = target->inputs;
    target->inputs = input;
    return input;
}

/* Called when an external name has a new result. Queues the input, unless it is queued. */
static void on_update(struct host_subscriber *sub)
{
    struct input *input = CONTAINER_OF(sub, struct input, subscriber);
    if (list_is_empty(&input->link))
        list_push(&input->target->parent->changed, &input->link);
}

/* ── authors ── */

/* Finds or creates the author of a spec. */
static struct author *get_author(struct host_instances *r, const struct instance_spec *spec)
{
    const char *token = spec_token(spec);
    if (token == NULL)
        token = "";
    uint64_t hash = hash_text(token, r->key);
    MAP_FOR_EACH_HASH (struct author, known, &r->authors, node, hash)
        if (strcmp(known->token, token) == 0)
            return known;

    struct author *author = xmalloc(sizeof(*author) + strlen(token) + 1);
    strcpy(author->token, token);
    list_init(&author->changed);
    list_init(&author->turn);
    list_init(&author->limited);
    list_init(&author->waiting);
    map_insert(&r->authors, &author->node, hash);
    return author;
}

/* Returns the memory of the target's inputs and addresses, as far as its instances have not paid for it. */
static size_t unpaid_bytes(const struct target *target)
{
    size_t bytes = 0;
    for (const struct input *input = target->inputs; input != NULL; input = input->next)
        bytes += sizeof(*input) + MALLOC_BYTES;
    const struct address_set *set = target->addresses;
    if (set != NULL)
        bytes += set->n_v4 * sizeof(*set->v4) + set->n_v6 * sizeof(*set->v6);
    return bytes - MIN(bytes, PREPAID_BYTES);
}

static void set_charge(struct host_instances *r, struct target *target, size_t bytes)
{
    if (r->registry != NULL)
        quota_recharge(r->registry, target->author->token, target->charged_bytes, bytes);
    target->charged_bytes = bytes;
}

/* Lets the target be resolved again when its token is within its quota. */
static void wait_for_quota(struct host_instances *r, struct target *target)
{
    struct input *input = add_input(target);
    list_push(&target->author->limited, &input->link);
    list_move(&r->over_quota, &target->author->waiting);
}

/* Returns an author that has waited for its quota and is within it now, or NULL. */
static struct author *find_relieved(const struct host_instances *r)
{
    LIST_FOR_EACH (struct author, author, &r->over_quota, waiting)
        if (!quota_is_exceeded(r->registry, author->token))
            return author;
    return NULL;
}

/* Passes a batch of changed inputs to their authors, who then wait for their turn. */
static void distribute_changes(struct host_instances *r)
{
    for (size_t n = 0; n < COST_PER_BATCH && !list_is_empty(&r->changed); n++) {
        struct input *input = CONTAINER_OF(r->changed.next, struct input, link);
        struct author *author = input->target->author;
        list_move(&author->changed, &input->link);
        if (list_is_empty(&author->turn))
            list_push(&r->turns, &author->turn);
    }
}

/* ── resolving ── */

struct resolution { /* The argument of the resolve_callbacks. */
    struct target *target;
    uint64_t now_ms;
};

static void on_service(void *arg, const char *service)
{
    struct target *target = ((struct resolution *)arg)->target;
    struct input *input = add_input(target);
    list_push(list_of_service(target->parent, service), &input->link);
}

/* Returns one of the target's instances. It always has one. */
static const struct host_instance *any_instance(const struct target *target)
{
    if (list_is_empty(&target->current))
        return CONTAINER_OF(target->outdated.next, struct host_instance, link);
    return CONTAINER_OF(target->current.next, struct host_instance, link);
}

static const struct host_addresses *on_external(void *arg, const char *name)
{
    const struct resolution *resolution = arg;
    struct target *target = resolution->target;
    struct input *input = add_input(target);
    const struct host_instance *entry = any_instance(target);
    input->subscriber = (struct host_subscriber){
        .on_update = on_update, .token = spec_token(entry->spec), .service = entry->instance->service->name};
    host_cache_subscribe(target->parent->hosts, name, resolution->now_ms, &input->subscriber);
    return host_cache_addresses(&input->subscriber);
}

static const struct dns_name *local_name_of(void *arg, const char *name)
{
    const struct resolution *resolution = arg;
    return host_cache_local_name(resolution->target->parent->hosts, name);
}

/* Puts the target at the end of the pending queue if it has outdated instances, and otherwise takes it off. */
static void requeue(struct target *target)
{
    list_remove(&target->pending);
    if (!list_is_empty(&target->outdated))
        list_push(&target->parent->pending, &target->pending);
}

/* Resolves the target's name and replaces its inputs. Adds the work to *cost. */
static void resolve_target(struct host_instances *r, struct target *target, uint64_t now_ms, size_t *cost)
{
    struct resolution resolution = {.target = target, .now_ms = now_ms};
    const struct resolve_callbacks callbacks = {
        .on_service = on_service, .on_external = on_external, .local_name_of = local_name_of, .arg = &resolution};

    struct resolve_result result;
    struct input *old = target->inputs; /* Freed last, so that the cache keeps the external names. */
    target->inputs = NULL;
    bool is_over_quota = !quota_admits_growth(r->registry, target->author->token, target->charged_bytes);
    publish_resolve(r->publisher, target->name, is_over_quota, &callbacks, &result);
    if (is_over_quota && result.limit != NULL)
        wait_for_quota(r, target);
    free_inputs(r, old);

    list_move(&r->by_zones, &target->zones.link);
    *cost += result.cost;
    target->reason = result.reason;
    target->limit = result.limit;

    if (address_set_is_equal(target->addresses, result.addresses)) {
        address_set_unref(result.addresses);
        return;
    }
    address_set_unref(target->addresses);
    target->addresses = result.addresses;
    list_splice(&target->outdated, &target->current);
    if (list_is_empty(&target->pending))
        requeue(target);
}

static bool have_zones_changed(const struct host_instances *r)
{
    return r->zone_version != publish_zone_version(r->publisher);
}

void host_instances_resolve(struct host_instances *r, uint64_t now_ms)
{
    if (have_zones_changed(r))
        list_splice(&r->changed, &r->by_zones);
    r->zone_version = publish_zone_version(r->publisher);

    struct author *relieved = find_relieved(r);
    if (relieved != NULL) {
        list_splice(&r->changed, &relieved->limited);
        list_remove(&relieved->waiting);
    }

    distribute_changes(r);

    size_t cost = 0;
    while (!list_is_empty(&r->turns) && cost < COST_PER_BATCH) {
        struct author *author = CONTAINER_OF(r->turns.next, struct author, turn);
        list_remove(&author->turn);
        if (list_is_empty(&author->changed))
            continue;

        struct target *target = CONTAINER_OF(author->changed.next, struct input, link)->target;
        resolve_target(r, target, now_ms, &cost);
        set_charge(r, target, unpaid_bytes(target));
        if (!list_is_empty(&author->changed))
            list_push(&r->turns, &author->turn);
    }
}

bool host_instances_has_work(const struct host_instances *r)
{
    if (r->targets.len == 0)
        return false;
    bool has_queued = !list_is_empty(&r->changed) || !list_is_empty(&r->turns) || !list_is_empty(&r->pending);
    return has_queued || have_zones_changed(r) || find_relieved(r) != NULL;
}

/* ── targets ── */

/* Finds the target of a spec, or creates it and queues it to be resolved. */
static struct target *get_target(struct host_instances *r, const struct instance_spec *spec)
{
    const char *host = spec->more->host;
    struct author *author = get_author(r, spec);
    char name[HOST_NAME_LEN_MAX + 1];
    size_t len = strlen(host);
    for (size_t i = 0; i <= len; i++)
        name[i] = ascii_to_lower(host[i]);
    uint64_t hash = hash_bytes(name, len, author->node.hash);
    MAP_FOR_EACH_HASH (struct target, known, &r->targets, node, hash)
        if (known->author == author && strcmp(known->name, name) == 0)
            return known;

    struct target *target = xcalloc(1, sizeof(*target) + len + 1);
    memcpy(target->name, name, len + 1);
    target->author = author;
    target->parent = r;
    target->zones.target = target;
    list_init(&target->current);
    list_init(&target->outdated);
    list_init(&target->pending);
    list_push(&r->changed, &target->zones.link);
    map_insert(&r->targets, &target->node, hash);
    return target;
}

/* Updates the queue after the target has lost an instance, and frees the target if that was its last. */
static void release_target(struct host_instances *r, struct target *target)
{
    if (!list_is_empty(&target->outdated))
        return;
    list_remove(&target->pending);
    if (!list_is_empty(&target->current))
        return;
    set_charge(r, target, 0);
    free_inputs(r, target->inputs);
    list_remove(&target->zones.link);
    map_remove(&r->targets, &target->node);
    address_set_unref(target->addresses);
    free(target);
}

/* ── instances ── */

static uint64_t hash_of(const struct instance *i)
{
    return hash_mix((uint64_t)(uintptr_t)i, HASH_C1);
}

static struct host_instance *find(const struct host_instances *r, const struct instance *i)
{
    if (r->instances.len == 0) /* Most registries have no host names. */
        return NULL;
    MAP_FOR_EACH_HASH (struct host_instance, entry, &r->instances, node, hash_of(i))
        if (entry->instance == i)
            return entry;
    return NULL;
}

static void remove_entry(struct host_instances *r, struct host_instance *entry)
{
    list_remove(&entry->link);
    release_target(r, entry->target);
    map_remove(&r->instances, &entry->node);
    spec_unref(entry->spec);
    free(entry);
}

void host_instances_free(struct host_instances *r)
{
    if (r == NULL)
        return;
    r->registry = NULL;
    MAP_FOR_EACH_SAFE (struct host_instance, entry, &r->instances, node)
        remove_entry(r, entry);
    map_free_entries(&r->authors, offsetof(struct author, node));
    map_fini(&r->instances);
    map_fini(&r->targets);
    free(r);
}

/* Adds the instance to the target of its host name, and queues it for the registry. */
static void add_entry(struct host_instances *r, struct instance *i)
{
    struct host_instance *entry = xcalloc(1, sizeof(*entry));
    struct target *target = get_target(r, i->spec);
    entry->target = target;
    entry->instance = i;
    entry->spec = spec_ref(i->spec);
    map_insert(&r->instances, &entry->node, hash_of(i));
    list_push(&target->outdated, &entry->link);
    if (list_is_empty(&target->pending))
        requeue(target);
}

/* Creates, updates or removes the entry to match the instance's current spec. */
static void sync_instance(struct host_instances *r, struct instance *i, bool is_removed)
{
    bool has_host = !is_removed && i->spec != NULL && i->spec->has_host;
    struct host_instance *entry = find(r, i);
    if (entry != NULL) {
        bool is_same_host = has_host && strcmp(i->spec->more->host, entry->spec->more->host) == 0;
        if (is_same_host) {
            spec_unref(entry->spec);
            entry->spec = spec_ref(i->spec);
            return;
        }
        remove_entry(r, entry);
    }
    if (has_host)
        add_entry(r, i);
}

void host_instances_change(struct host_instances *r, const struct registry_change *change)
{
    if (r->targets.len > 0)
        list_splice(&r->changed, list_of_service(r, change->service->folded));
    if (change->instance != NULL)
        sync_instance(r, change->instance, change->is_removed);
}

bool host_instances_peek(const struct host_instances *r, struct event *ev)
{
    if (list_is_empty(&r->pending))
        return false;
    const struct target *target = CONTAINER_OF(r->pending.next, struct target, pending);
    const struct host_instance *entry = CONTAINER_OF(target->outdated.next, struct host_instance, link);
    *ev = (struct event){.type = EVENT_RESOLVED,
                         .service = entry->instance->service->name,
                         .id = entry->spec->id,
                         .u.resolved = target->addresses};
    return true;
}

void host_instances_pop(struct host_instances *r)
{
    struct target *target = CONTAINER_OF(r->pending.next, struct target, pending);
    struct list *entry = target->outdated.next;
    list_move(&target->current, entry);
    requeue(target); /* Targets take turns, so that one with many instances does not delay the others. */
}

const char *host_instances_error(const struct host_instances *r, const struct instance *i)
{
    if (r == NULL)
        return NULL;
    const struct host_instance *entry = find(r, i);
    if (entry == NULL)
        return NULL;
    for (const struct input *input = entry->target->inputs; input != NULL; input = input->next) {
        if (input->subscriber.host == NULL)
            continue;
        const char *reason = host_cache_error(&input->subscriber);
        if (reason[0] != '\0')
            return reason;
    }
    return entry->target->reason;
}

bool host_instances_has_own_name(const struct host_instances *r, const struct instance *i)
{
    const struct host_instance *entry = r != NULL ? find(r, i) : NULL;
    if (entry == NULL)
        return false;
    for (const struct input *input = entry->target->inputs; input != NULL; input = input->next)
        if (input->subscriber.host != NULL && host_cache_is_own_name(&input->subscriber))
            return true;
    return false;
}

const char *host_instances_limit(const struct host_instances *r, const struct instance *i)
{
    if (r == NULL)
        return NULL;
    const struct host_instance *entry = find(r, i);
    if (entry == NULL || entry->target->addresses == NULL)
        return NULL;
    return entry->target->limit;
}
