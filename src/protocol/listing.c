/* Writes the reply to LIST: first the array length, then as many items from a registry cursor as each call's budget
 * allows. Most lists need only one call.
 *
 * If items are removed before the cursor reaches them, newly added items or nulls fill the announced length. */
#include "protocol/listing.h"

#include <stdlib.h>
#include <string.h>

#include "resolver/instances.h"

#define MS_PER_S  1000
#define SKIPS_MAX 4096 /* instances of other hosts per call of listing_pump */

struct listing {
    const struct access_client *client;
    struct registry_cursor cursor;
    uint64_t remaining; /* array items still to be written */
    uint64_t skips_left;
    bool has_begun, lists_services, shows_secrets, lists_host, lists_overrides, lists_events;
    struct override_host host;
    struct event_cursor events;
    char service[SERVICE_NAME_MAX + 1]; /* selects the events */
};

/* Returns the seconds until `then_ms`, rounded up, or 0 if that time has passed or is UINT64_MAX (never). */
static uint64_t until_s(uint64_t now_ms, uint64_t then_ms)
{
    return then_ms > now_ms && then_ms != UINT64_MAX ? (then_ms - now_ms + MS_PER_S - 1) / MS_PER_S : 0;
}

/* Lists the `n` regions whose traffic spills over to other regions. The field is omitted if there are none. */
static void write_spillover(struct resp_writer *w, const struct publisher *p, const struct service *s, size_t n)
{
    const char *name;
    if (n == 0)
        return;
    resp_text(w, "spillover");
    resp_array(w, n);
    for (size_t i = 0; (name = publish_region_name(p, i)) != NULL; i++)
        if (publish_has_spillover(s, i))
            resp_text(w, name);
}

#define SERVICE_FIELDS 5 /* not counting the per-state counts and the optional spillover field */

static void write_service(struct resp_writer *w, const struct publisher *p, const struct service *s, uint64_t now_ms)
{
    size_t n_spillover = 0;
    for (size_t i = 0; publish_region_name(p, i) != NULL; i++)
        n_spillover += publish_has_spillover(s, i);
    resp_map(w, SERVICE_FIELDS + STATE_LOST - STATE_STARTING + 1 + (n_spillover > 0));
    resp_field_text(w, "name", s->name);
    resp_field_int(w, "registered", s->n_registered);
    resp_field_int(w, "served", service_served_count(s));
    for (enum instance_state state = STATE_STARTING; state <= STATE_LOST; state++)
        resp_field_int(w, instance_state_name(state), s->by_state[state]);
    resp_field_int(w, "revision", s->revision);
    resp_field_int(w, "protection", until_s(now_ms, service_protection_end_ms(s)));
    write_spillover(w, p, s, n_spillover);
}

static uint64_t since_s(uint64_t now_ms, uint64_t then_ms)
{
    return now_ms > then_ms ? (now_ms - then_ms) / MS_PER_S : 0;
}

/* Lists the checks that another node runs too, without results, because backups and exports are built from LIST. */
static void write_checks(struct resp_writer *w, const struct listing *l, const struct instance *i, uint64_t now_ms)
{
    const struct check_state unknown = {.since_ms = now_ms};
    bool is_local = instance_n_checks(i) > 0;
    size_t n_checks = is_local ? instance_n_checks(i) : i->spec->n_checks;
    bool shows_secrets = l->shows_secrets && access_allows(l->client, RIGHT_ADMIN, NULL);
    bool shows_body = access_allows(l->client, RIGHT_WRITE, i->service->name);
    char text[CHECK_SPEC_TEXT_MAX];
    resp_array(w, n_checks);
    for (size_t n = 0; n < n_checks; n++) {
        const struct check_state *c = is_local ? &i->checks->states[n] : &unknown;
        const struct check_spec *spec = &(is_local ? i->checks->specs : i->spec->more->checks)[n];
        resp_map(w, spec->has_tag ? 6 : 5);
        resp_field_text(w, "check", shows_secrets ? spec->text : check_redact(spec, text));
        if (spec->has_tag)
            resp_field_text(w, "tag", check_tag(spec, text));
        resp_field_text(w, "from", i->spec->n_checks > 0 ? "instance" : "service");
        resp_field_text(w, "status", check_status_name(c->status));
        resp_field_int(w, "since", since_s(now_ms, c->since_ms));
        resp_field_text(w, "output", shows_body ? c->output : check_output_public(c->output, text));
    }
}

static void write_ports(struct resp_writer *w, const struct instance_spec *d)
{
    resp_array(w, d->n_ports);
    for (size_t i = 0; i < d->n_ports; i++) {
        resp_array(w, 3);
        resp_text(w, d->more->ports[i].name);
        resp_int(w, d->more->ports[i].number);
        resp_text(w, d->more->ports[i].is_udp ? "udp" : "tcp");
    }
}

static void write_items(struct resp_writer *w, const struct instance_spec *d, enum attribute_id id)
{
    size_t n = attribute_count_shown(d, id);
    if (attribute_table[id].type == ATTR_MAP)
        resp_map(w, n);
    else if (attribute_table[id].type == ATTR_LIST)
        resp_array(w, n);
    for (size_t i = 0; i < n; i++) {
        struct attribute_item item;
        attribute_get(d, id, i, &item);
        if (item.key != NULL)
            resp_text(w, item.key);
        resp_text(w, item.value);
    }
}

void listing_write_check_tags(struct resp_writer *w, const struct instance_spec *d)
{
    resp_array(w, d->n_check_tags);
    for (size_t k = spec_n_registered_tags(d); k < d->n_tags; k++)
        resp_text(w, d->more->tags[k]);
}

/* Checks are listed separately, with their state. */
static bool is_listed(const struct instance_spec *d, enum attribute_id id)
{
    return id != ATTRIBUTE_CHECK && (attribute_table[id].is_listed_empty || attribute_count(d, id) > 0);
}

static void write_attribute(struct resp_writer *w, const struct instance_spec *d, enum attribute_id id)
{
    resp_text(w, attribute_table[id].name);
    if (id == ATTRIBUTE_PORT)
        write_ports(w, d);
    else if (attribute_table[id].type == ATTR_NUMBER || attribute_table[id].type == ATTR_FLAG)
        resp_int(w, attribute_number(d, id));
    else
        write_items(w, d, id);
}

/* Writes the remaining lease time, or the owner if another node holds the lease. The time is capped at the lease
 * duration, because a cluster node expires leases slightly later than promised. */
static void write_lease_end(struct resp_writer *w, const struct instance *i, uint64_t now_ms)
{
    if (i->owner != NULL) {
        resp_field_text(w, "owner", i->owner->name);
        return;
    }
    uint64_t remaining_s = until_s(now_ms, i->deadline_ms), lease_s = (i->spec->lease_ms + MS_PER_S - 1) / MS_PER_S;

    resp_text(w, "remaining");
    if (i->deadline_ms == UINT64_MAX)
        resp_null(w);
    else
        resp_int(w, remaining_s < lease_s ? remaining_s : lease_s);
}

/* Writes the addresses to which the instance's host name resolves, and the lookup error, if any. */
static void write_host(struct resp_writer *w, const struct command_server *s, const struct instance *i)
{
    const struct host_addresses *a = registry_addresses(s->registry, i);
    const char *error = host_instances_error(s->host_instances, i);
    char text[IP_ADDRESS_TEXT_MAX];
    resp_text(w, "resolved");
    resp_array(w, a != NULL ? a->n_v4 + a->n_v6 : 0);
    for (unsigned n = 0; a != NULL && host_addresses_text(a, n, text) != NULL; n++)
        resp_text(w, text);
    resp_field_text(w, "unresolved", error != NULL ? error : "");
}

#define INSTANCE_FIELDS 12 /* not counting the attributes and the optional fields */

static void write_instance(struct resp_writer *w, const struct listing *l, const struct command_server *s,
                           const struct instance *i)
{
    const struct instance_spec *d = i->spec;
    const char *file = registry_file(s->registry, i), *region = publish_region_of(s->publisher, i);
    uint64_t now_ms = s->time->now_ms;
    char address[ADDRESS_TEXT_MAX];
    size_t n_fields = INSTANCE_FIELDS + (file != NULL) + (d->has_host ? 2 : 0) + (region != NULL);

    ATTRIBUTE_FOREACH (id)
        n_fields += is_listed(d, id);
    if (d->n_check_tags > 0)
        n_fields++;
    if (instance_is_overdue(i))
        n_fields++;
    resp_map(w, n_fields + l->lists_host + 2U * i->has_override + i->is_host_drained);
    if (l->lists_host)
        resp_field_text(w, "service", i->service->name);
    resp_field_text(w, "id", d->id);
    resp_field_text(w, "address", spec_address(d, address));
    resp_field_int(w, "port", d->port);
    resp_field_text(w, "state", instance_state_name(i->state));
    resp_field_int(w, "served", instance_is_served(i));
    resp_field_int(w, "state_remaining", until_s(now_ms, instance_state_end_ms(i)));
    ATTRIBUTE_FOREACH (id) {
        if (is_listed(d, id))
            write_attribute(w, d, id);
        if (id == ATTRIBUTE_REGION && region != NULL)
            resp_field_text(w, "in_region", region);
    }
    if (d->n_check_tags > 0) {
        resp_text(w, "check_tags");
        listing_write_check_tags(w, d);
    }
    resp_field_int(w, "lease", (d->lease_ms + MS_PER_S - 1) / MS_PER_S);
    resp_field_int(w, "lease_ms", d->lease_ms);
    write_lease_end(w, i, now_ms);
    resp_field_int(w, "registered", since_s(now_ms, i->registered_ms));
    resp_field_int(w, "revision", i->revision);
    if (i->has_override) {
        resp_field_int(w, "override_weight", instance_weight(i));
        resp_field_int(w, "override_priority", instance_priority(i));
    }
    if (i->is_host_drained)
        resp_field_text(w, "host_drain", instance_drain_reason(i));
    if (instance_is_overdue(i))
        resp_field_text(w, "overdue", checks_reason(i->checks, (char[CHECKS_REASON_MAX]){0}));
    if (file != NULL)
        resp_field_text(w, "file", file);
    if (d->has_host)
        write_host(w, s, i);
    resp_text(w, "checks");
    write_checks(w, l, i, now_ms);
}

static void write_override(struct resp_writer *w, const struct instance_spec *d)
{
    resp_map(w, d->n_meta);
    for (size_t k = 0; k < d->n_meta; k++)
        if (override_number(&d->more->meta[k]) >= 0)
            resp_field_int(w, d->more->meta[k].key, (uint64_t)override_number(&d->more->meta[k]));
        else
            resp_field_text(w, d->more->meta[k].key, d->more->meta[k].value);
}

/* ── iteration ── */

static const struct service *next_service(struct listing *l)
{
    const struct service *s;
    while ((s = registry_walk_service(&l->cursor)) != NULL && !access_allows(l->client, RIGHT_READ, s->name))
        continue;
    return s;
}

/* Returns NULL at the end, or when no skips are left. */
static const struct instance *next_instance(struct listing *l)
{
    do {
        for (const struct instance *i; l->skips_left > 0 && (i = registry_walk_instance(&l->cursor)); l->skips_left--)
            if (l->lists_overrides ? access_allows(l->client, RIGHT_READ, spec_meta(i->spec, "service"))
                                   : !l->lists_host || override_host_has(&l->host, i))
                return i;
    } while (l->skips_left > 0 && l->lists_host && next_service(l) != NULL);
    return NULL;
}

void listing_select(struct listing *l, const struct override_host *host)
{
    const struct registry_cursor start = l->cursor;
    l->host = *host;
    l->lists_host = l->lists_services;
    l->lists_overrides = !l->lists_services;
    l->lists_services = false;
    l->skips_left = UINT64_MAX;
    for (l->remaining = 0; next_instance(l) != NULL;)
        l->remaining++;
    l->cursor = start;
}

void listing_select_events(struct listing *l, const struct event_cursor *from, const char *service, uint64_t n)
{
    l->lists_events = true;
    l->events = *from;
    l->remaining = n;
    strcpy(l->service, service);
}

int listing_new(const struct command_server *s, const struct access_client *client, const char *service,
                struct listing **out)
{
    struct service *found = service != NULL ? registry_service(s->registry, service) : NULL;
    struct listing *l = calloc(1, sizeof(*l));
    struct registry_counts counts;

    if (l == NULL)
        return ERR_NOMEM;
    registry_counts(s->registry, &counts);
    l->lists_services = service == NULL;
    l->remaining = service == NULL ? counts.services : found != NULL ? found->n_registered : 0;
    l->client = client;
    if (service == NULL && !access_allows(client, RIGHT_READ, NULL)) {
        registry_walk(s->registry, NULL, &l->cursor);
        for (l->remaining = 0; next_service(l) != NULL;)
            l->remaining++;
        registry_walk_end(&l->cursor);
    }
    registry_walk(s->registry, found, &l->cursor);
    *out = l;
    return 0;
}

void listing_show_secrets(struct listing *l)
{
    l->shows_secrets = true;
}

void listing_free(struct listing *l)
{
    if (l == NULL)
        return;
    registry_walk_end(&l->cursor);
    free(l);
}

static void write_next(struct listing *l, const struct command_server *s, struct resp_writer *out)
{
    const struct service *service = l->lists_services ? next_service(l) : NULL;
    const struct instance *i = l->lists_services ? NULL : next_instance(l);

    if (l->lists_events && event_cursor_next(&l->events, s, l->client, l->service))
        event_cursor_write(&l->events, out);
    else if (service != NULL)
        write_service(out, s->publisher, service, s->time->now_ms);
    else if (i != NULL && l->lists_overrides)
        write_override(out, i->spec);
    else if (i != NULL)
        write_instance(out, l, s, i);
    else if (l->skips_left > 0)
        resp_null(out);
    l->remaining -= l->skips_left > 0;
}

bool listing_pump(struct listing *l, const struct command_server *s, struct resp_writer *out, size_t budget)
{
    size_t end;

    if (!l->has_begun)
        resp_array(out, l->remaining);
    l->has_begun = true;
    end = out->out->len + budget;
    for (l->skips_left = SKIPS_MAX; l->remaining > 0 && l->skips_left > 0 && out->out->len < end && !out->out->failed;)
        write_next(l, s, out);
    return l->remaining == 0 || out->out->failed;
}
