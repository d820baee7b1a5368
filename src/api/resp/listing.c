/* Writes a long RESP list reply, such as that of LIST, incrementally. It writes the array length first, and then as
 * many items from a cursor as each call's budget allows. Most lists need only one call.
 *
 * If items are removed before the cursor reaches them, newly added items or nulls fill the announced length.
 *
 * Copying the names first would take tens of megabytes for each reader, and still give no snapshot of the items. */
#include "api/resp/listing.h"

#include <stdlib.h>
#include <string.h>

#include "api/resp/resp_backend.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/spec/match.h"
#include "nameserver/publish/virtual.h"

#define SKIPS_MAX 4096 /* steps without output per call of listing_pump */

/* The outcome of examining one candidate. */
enum step {
    STEP_ITEM,    /* it belongs to the list */
    STEP_SKIPPED, /* it does not, but more candidates may follow */
    STEP_END,
};

/* Advances a listing by one candidate. Writes an item to `w`, unless `w` is NULL because items are being counted. */
typedef enum step step_fn(struct listing *l, struct writer *w);

struct listing {
    step_fn *step;
    struct render_context context;
    struct registry_cursor cursor;
    uint64_t remaining; /* array items still to be written */
    bool has_header;    /* the array length has been written */
    struct override_host host;
    struct override *group;              /* Owned. If not NULL, it selects the instances instead of `host`. */
    char id_suffix[INSTANCE_ID_MAX + 1]; /* If not "", it selects the instances instead of `host`. */
    struct buf matches;                  /* of FIND: a service and an ID for each, with NULs */
    size_t match_offset;
    struct event_cursor events;
    uint64_t override_cursor;
    size_t virtual_index;
    const struct command_client *client; /* whose virtual addresses are listed */
    char service[SERVICE_NAME_MAX + 1];  /* folded name of the service to which the list is limited, or "" */
};

static bool may_read(const struct listing *l, const char *service)
{
    return access_allows(l->context.client, RIGHT_READ, service);
}

/* Advances to the next service, and skips it if the client may not read it. A NULL `w` only counts the item. */
static enum step step_services(struct listing *l, struct writer *w)
{
    const struct service *s = registry_walk_service(&l->cursor);

    if (s == NULL)
        return STEP_END;
    if (!may_read(l, s->name))
        return STEP_SKIPPED;
    if (w != NULL)
        render_service(w, &l->context, s);
    return STEP_ITEM;
}

/* Advances to the next instance of the listed service. A NULL `w` only counts the item. */
static enum step step_instances(struct listing *l, struct writer *w)
{
    const struct instance *i = registry_walk_instance(&l->cursor);

    if (i == NULL)
        return STEP_END;
    if (w != NULL)
        render_instance(w, &l->context, i);
    return STEP_ITEM;
}

static bool is_selected(const struct listing *l, const struct instance *i)
{
    if (l->group != NULL)
        return override_group_has(l->group, i);
    if (l->id_suffix[0] == '\0')
        return override_host_has(&l->host, i);
    return strcasecmp(spec_agent_suffix(i->spec), l->id_suffix) == 0;
}

/* Advances by one instance or service in a search among the readable instances. Sets *out unless it has left a
 * service. Returns false at the end. */
static bool search_next(struct listing *l, const struct instance **out)
{
    *out = registry_walk_instance(&l->cursor);
    if (*out != NULL)
        return true;
    if (l->service[0] != '\0')
        return false;

    const struct service *next = registry_walk_service(&l->cursor);
    if (next != NULL && !may_read(l, next->name))
        registry_walk_skip(&l->cursor);
    return next != NULL;
}

/* Advances the search for the instances of a host, an agent or a group. A NULL `w` only counts the item. */
static enum step step_selected(struct listing *l, struct writer *w)
{
    const struct instance *i;

    if (!search_next(l, &i))
        return STEP_END;
    if (i == NULL || !is_selected(l, i))
        return STEP_SKIPPED;
    if (w != NULL)
        render_host_instance(w, &l->context, i);
    return STEP_ITEM;
}

/* Advances the search for the drains of single instances. A NULL `w` only counts the item. */
static enum step step_drains(struct listing *l, struct writer *w)
{
    const struct instance *i;
    struct override drain;

    if (!search_next(l, &i))
        return STEP_END;
    if (i == NULL || !instance_own_drain(i, &drain))
        return STEP_SKIPPED;
    if (w != NULL)
        render_override(w, NULL, &l->context, &drain);
    return STEP_ITEM;
}

/* Advances to the next match of FIND, and skips it if it has left. */
static enum step step_matches(struct listing *l, struct writer *w)
{
    if (l->match_offset == l->matches.len)
        return STEP_END;
    const char *service = (const char *)l->matches.data + l->match_offset;
    const char *id = strchr(service, '\0') + 1;
    l->match_offset += strlen(service) + strlen(id) + 2;

    const struct instance *i = registry_find(l->context.registry, service, id);
    if (i == NULL || !may_read(l, service))
        return STEP_SKIPPED;
    render_host_instance(w, &l->context, i);
    return STEP_ITEM;
}

/* Advances to the next override, and skips it unless it is selected and readable. A NULL `w` only counts the item. */
static enum step step_overrides(struct listing *l, struct writer *w)
{
    const struct override *o = registry_next_override(l->context.registry, &l->override_cursor);

    if (o == NULL)
        return STEP_END;
    bool is_wanted = l->service[0] == '\0' || strcmp(o->service, l->service) == 0;
    if (!is_wanted || !may_read(l, o->service))
        return STEP_SKIPPED;
    if (w != NULL)
        render_override(w, NULL, &l->context, o);
    return STEP_ITEM;
}

/* Advances to the next virtual address, and skips it unless it is readable. A NULL `w` only counts the item. */
static enum step step_virtuals(struct listing *l, struct writer *w)
{
    size_t n;
    const struct config_virtual *all =
        publish_virtuals(l->context.publisher, l->service[0] != '\0' ? l->service : NULL, &n);

    if (l->virtual_index >= n)
        return STEP_END;
    const struct config_virtual *v = &all[l->virtual_index++];
    if (!may_read(l, v->service))
        return STEP_SKIPPED;
    if (w != NULL)
        render_virtual(w, &l->context, v, l->client->address, l->client->address_len);
    return STEP_ITEM;
}

/* Advances to the next event that the client may see. A NULL `w` only counts the item. */
static enum step step_events(struct listing *l, struct writer *w)
{
    if (!event_cursor_next(&l->events, &l->context))
        return STEP_END;
    if (w != NULL)
        event_cursor_write(&l->events, &l->context, w);
    return STEP_ITEM;
}

/* Creates a listing whose cursor starts in the service `first`, or before all services if it is NULL. */
static struct listing *listing_new(const struct render_context *context, step_fn *step, struct service *first)
{
    struct listing *l = xmalloc(sizeof(*l));

    *l = (struct listing){.step = step, .context = *context};
    registry_walk(context->registry, first, &l->cursor);
    return l;
}

/* Counts the items of a new listing by running a copy of it to its end. */
static uint64_t count_items(const struct listing *l)
{
    struct listing copy = *l;
    uint64_t n = 0;
    enum step step;

    registry_walk_copy(&copy.cursor, &l->cursor);
    while ((step = l->step(&copy, NULL)) != STEP_END)
        if (step == STEP_ITEM)
            n++;
    registry_walk_end(&copy.cursor);
    return n;
}

struct listing *listing_of_services(const struct render_context *context)
{
    struct listing *l = listing_new(context, step_services, NULL);
    struct registry_counts counts;

    registry_counts(context->registry, &counts);
    bool may_read_all = may_read(l, NULL);
    l->remaining = may_read_all ? counts.services : count_items(l);
    return l;
}

struct listing *listing_of_instances(const struct render_context *context, const char *service)
{
    struct service *s = registry_service(context->registry, service);
    struct listing *l = listing_new(context, step_instances, s);

    if (s != NULL)
        l->remaining = s->n_registered;
    return l;
}

struct listing *listing_of_host(const struct render_context *context, const struct override_host *host)
{
    struct listing *l = listing_new(context, step_selected, NULL);

    l->host = *host;
    registry_walk_host(&l->cursor, override_host_name(host));
    l->remaining = count_items(l);
    return l;
}

struct listing *listing_of_agent(const struct render_context *context, const char *id_suffix)
{
    struct listing *l = listing_new(context, step_selected, NULL);

    if (strlen(id_suffix) == AGENT_SUFFIX_LEN)
        registry_walk_host(&l->cursor, id_suffix);
    strcpy(l->id_suffix, id_suffix);
    l->remaining = count_items(l);
    return l;
}

/* Creates a listing whose search is limited to `service`, unless that is NULL or "". */
static struct listing *listing_in_service(const struct render_context *context, step_fn *step, const char *service)
{
    if (cstr_is_empty(service))
        return listing_new(context, step, NULL);
    struct listing *l = listing_new(context, step, registry_service(context->registry, service));
    label_fold(service, l->service);
    return l;
}

struct listing *listing_of_group(const struct render_context *context, const struct override *group)
{
    struct listing *l = listing_in_service(context, step_selected, group->service);

    l->group = xmalloc(sizeof(*l->group));
    *l->group = *group;
    l->remaining = count_items(l);
    return l;
}

struct listing *listing_of_drains(const struct render_context *context, const char *service)
{
    struct listing *l = listing_in_service(context, step_drains, service);

    registry_walk_unwell(&l->cursor);
    l->remaining = count_items(l);
    return l;
}

static void add_match(struct listing *l, const struct instance *i)
{
    buf_append(&l->matches, i->service->name, strlen(i->service->name) + 1);
    buf_append(&l->matches, i->spec->id, strlen(i->spec->id) + 1);
    l->remaining++;
}

struct match_query {
    const char *service, *name;
    const struct address *address;
    enum { SEARCH_ALL, SEARCH_DIRECT, SEARCH_INDIRECT } part; /* by spec_has_indirect_addresses */
};

static bool is_match(const struct listing *l, const struct match_query *q, const struct instance *i)
{
    const struct instance_spec *d = i->spec;
    if (q->part != SEARCH_ALL && spec_has_indirect_addresses(d) != (q->part == SEARCH_INDIRECT))
        return false;
    const struct address_set *resolved = d->has_host ? registry_addresses(l->context.registry, i) : NULL;
    if (q->address != NULL && match_address(d, resolved, q->address))
        return true;
    return match_id(q->name, d->id, attribute_text(d, ATTRIBUTE_STATED_ID), attribute_text(d, ATTRIBUTE_SOURCE)) !=
           MATCH_NONE;
}

/* Adds the matches among the instances that the index has under `host`, or among all if that is NULL. */
static void add_matches(struct listing *l, const struct match_query *q, const char *host)
{
    struct registry *r = l->context.registry;
    struct registry_cursor walk;
    registry_walk(r, q->service != NULL ? registry_service(r, q->service) : NULL, &walk);
    registry_walk_host(&walk, host);
    do {
        for (const struct instance *i; (i = registry_walk_instance(&walk)) != NULL;)
            if (is_match(l, q, i) && may_read(l, i->service->name))
                add_match(l, i);
    } while (q->service == NULL && registry_walk_service(&walk) != NULL);
    registry_walk_end(&walk);
}

/* The matches are noted at once. In a later search, a new one could take the place of one that has been counted. */
struct listing *listing_of_matches(const struct render_context *context, const char *service, const char *name,
                                   const struct address *address)
{
    const struct instance *by_id =
        service != NULL && address == NULL ? registry_find(context->registry, service, name) : NULL;
    struct listing *l = listing_new(context, step_matches, NULL);
    char text[IP_ADDRESS_TEXT_MAX];

    if (by_id != NULL) {
        add_match(l, by_id);
    } else if (name[0] == '\0' && address != NULL && address->host == NULL) {
        const struct ip_endpoint at = ip_endpoint_of(!address->has_v4, address->has_v4 ? address->v4 : address->v6, 0);
        add_matches(l, &(struct match_query){service, name, address, SEARCH_DIRECT}, ip_endpoint_address(&at, text));
        add_matches(l, &(struct match_query){service, name, address, SEARCH_INDIRECT}, HOST_INDIRECT);
    } else {
        add_matches(l, &(struct match_query){service, name, address, SEARCH_ALL}, NULL);
    }
    return l;
}

struct listing *listing_of_overrides(const struct render_context *context, const char *service)
{
    struct listing *l = listing_new(context, step_overrides, NULL);

    if (service != NULL)
        label_fold(service, l->service);
    l->remaining = count_items(l);
    return l;
}

struct listing *listing_of_virtuals(const struct render_context *context, const char *service,
                                    const struct command_client *client)
{
    struct listing *l = listing_new(context, step_virtuals, NULL);

    if (service != NULL)
        label_fold(service, l->service);
    l->client = client;
    l->remaining = count_items(l);
    return l;
}

struct listing *listing_of_events(const struct render_context *context, const struct event_cursor *events,
                                  uint64_t count)
{
    struct listing *l = listing_new(context, step_events, NULL);

    l->events = *events;
    l->remaining = event_cursor_seek_latest(&l->events, context, count);
    return l;
}

void listing_free(struct listing *l)
{
    if (l == NULL)
        return;
    registry_walk_end(&l->cursor);
    buf_fini(&l->matches);
    free(l->group);
    free(l);
}

size_t listing_bytes(const struct listing *l)
{
    return l != NULL ? l->matches.cap : 0;
}

bool listing_pump(struct listing *l, struct resp_writer *out, size_t budget)
{
    struct resp_backend backend;
    struct writer *w = resp_backend_init(&backend, out);
    const struct buf *bytes = out->out;
    unsigned n_skipped = 0;

    if (!l->has_header)
        resp_array(out, l->remaining);
    l->has_header = true;

    size_t end_len = bytes->len + budget;
    while (l->remaining > 0 && !bytes->failed) {
        if (bytes->len >= end_len || n_skipped == SKIPS_MAX)
            return false;
        enum step step = l->step(l, w);
        if (step == STEP_SKIPPED) {
            n_skipped++;
            continue;
        }
        if (step == STEP_END)
            resp_null(out); /* pads the array */
        l->remaining--;
    }
    return true;
}
