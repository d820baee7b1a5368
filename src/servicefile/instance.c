/* One instance of a service file.
 *
 * The happy path: its parts are collected as a description_input and remember where they stand, and description_new
 * validates it as it does what comes over the network.
 *
 * What can go wrong: description_new refuses and says what would be right, but not where. Then the parts are offered
 * to it one more at a time, and the first with which it refuses is the one at fault. */
#include "servicefile/reader.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

enum list_kind { LIST_TAGS, LIST_META, LIST_PORTS, LIST_CHECKS, LIST_REGION_ADDRESSES, N_LISTS };

/* An instance being read. `in` points to what follows, to the JSON and to the arena. */
struct instance_draft {
    struct description_input in;
    const char *service;                                      /* NULL: none yet */
    struct place whole;                                       /* of the definition */
    struct place address, port, weight, priority, id, region; /* of those that are given */
    struct place *lists[N_LISTS];                             /* of each element */
    uint64_t lease_ms;
    bool has_lease, is_draining;
};

/* ── single values ── */

static int read_name(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    struct err why;
    const char *name;
    if (d->service != NULL)
        return place_refuse(&r->text, p, ERR_BADARG, "the name stands before the list already: leave it out");
    int rc = reader_text(r, p, &name);
    if (rc == 0 && service_name_check(name, &why) != 0)
        rc = place_refuse(&r->text, p, why.code, "%s", why.text);
    if (rc == 0)
        d->service = name;
    return rc;
}

static int read_id(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    d->id = *p;
    return reader_text(r, p, &d->in.id);
}

/* Consul writes "" for no address. */
static int read_address(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    d->address = *p;
    int rc = reader_text(r, p, &d->in.address);
    if (rc == 0 && d->in.address[0] == '\0')
        d->in.address = NULL;
    return rc;
}

static int read_port(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    d->port = *p;
    return reader_number(r, p, &d->in.port);
}

static int read_weight(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    if (d->in.weight != NULL)
        return place_refuse(&r->text, p, ERR_BADARG, "the weight is given twice, by \"weight\" and by \"weights\"");
    d->weight = *p;
    return reader_number(r, p, &d->in.weight);
}

static int read_priority(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    d->priority = *p;
    return reader_number(r, p, &d->in.priority);
}

static int read_region(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    if (d->in.region != NULL)
        return place_refuse(&r->text, p, ERR_BADARG, "the region is given twice, by \"region\" and by \"locality\"");
    d->region = *p;
    return reader_text(r, p, &d->in.region);
}

static int read_lease(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    int rc = reader_duration(r, p, &d->lease_ms);
    if (rc == 0 && d->lease_ms > UINT32_MAX)
        return place_refuse(&r->text, p, ERR_BADARG, "a duration up to 24h is expected");
    d->has_lease = true;
    if (rc == 0 && !r->options->takes_leases)
        place_warn(&r->text, p, "means nothing: the instances of a file are permanent");
    return rc;
}

static int read_draining(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    if (!r->options->takes_leases)
        place_warn(&r->text, p, "means nothing: DRAIN drains the instance of a file");
    return reader_bool(r, p, &d->is_draining);
}

/* ── lists ── */

/* Room for n places, and for as many values of `size`. */
static int list_room(struct service_reader *r, struct place **places, size_t n, void **values, size_t size)
{
    *places = arena_zalloc(&r->arena, n * sizeof(**places));
    *values = arena_zalloc(&r->arena, n * size);
    return *places != NULL && *values != NULL ? 0 : reader_nomem(r);
}

/* The place of an element outlives the walk, so that of the list does, too. */
static int list_begin(struct service_reader *r, const struct place *p, struct place **list)
{
    *list = arena_zalloc(&r->arena, sizeof(**list));
    if (*list == NULL)
        return reader_nomem(r);
    **list = *p;
    return 0;
}

static int read_weights(struct service_reader *r, const struct place *p, void *into)
{
    static const struct field fields[] = {{"passing", read_weight, NULL}, {"warning", NULL, NULL}, {NULL, NULL, NULL}};
    static const struct field_table table = {"weights", 1, fields};
    struct place *object;
    if (!json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "{\"passing\": NUMBER} is expected");
    int rc = list_begin(r, p, &object);
    return rc == 0 ? fields_read(r, object, &table, into) : rc;
}

/* Consul's word for where an instance runs. */
static int read_locality(struct service_reader *r, const struct place *p, void *into)
{
    static const struct field fields[] = {{"region", read_region, NULL}, {"zone", NULL, NULL}, {NULL, NULL, NULL}};
    static const struct field_table table = {"locality", 1, fields};
    struct place *object;
    if (!json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "{\"region\": \"NAME\"} is expected");
    int rc = list_begin(r, p, &object);
    return rc == 0 ? fields_read(r, object, &table, into) : rc;
}

static int read_tags(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    struct place *list;
    void *values;
    if (!json_is_array(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "a list of texts is expected");
    int rc = list_begin(r, p, &list);
    if (rc == 0)
        rc = list_room(r, &d->lists[LIST_TAGS], json_array_size(p->value), &values, sizeof(char *));
    if (rc != 0)
        return rc;
    const char **tags = values;
    d->in.tags = tags;
    struct place_walk w = place_walk(list);
    for (struct place tag; rc == 0 && place_next(&w, &tag);) {
        d->lists[LIST_TAGS][d->in.n_tags] = tag;
        rc = reader_text(r, &tag, &tags[d->in.n_tags++]);
    }
    return rc;
}

static int read_meta(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    struct place *list;
    void *values;
    if (!json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "{\"KEY\": \"VALUE\"} is expected");
    int rc = list_begin(r, p, &list);
    if (rc == 0)
        rc = list_room(r, &d->lists[LIST_META], json_object_size(p->value), &values, sizeof(struct meta));
    if (rc != 0)
        return rc;
    struct meta *meta = values;
    d->in.meta = meta;
    struct place_walk w = place_walk(list);
    for (struct place pair; rc == 0 && place_next(&w, &pair);) {
        d->lists[LIST_META][d->in.n_meta] = pair;
        meta[d->in.n_meta].key = pair.key;
        rc = reader_text(r, &pair, &meta[d->in.n_meta++].value);
    }
    return rc;
}

static int read_region_addresses(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    struct place *list;
    void *values;
    if (!json_is_object(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "{\"REGION\": \"ADDRESS\"} is expected");
    int rc = list_begin(r, p, &list);
    if (rc == 0)
        rc = list_room(r, &d->lists[LIST_REGION_ADDRESSES], json_object_size(p->value), &values,
                       sizeof(struct region_input));
    if (rc != 0)
        return rc;
    struct region_input *addresses = values;
    d->in.region_addresses = addresses;
    struct place_walk w = place_walk(list);
    for (struct place pair; rc == 0 && place_next(&w, &pair);) {
        d->lists[LIST_REGION_ADDRESSES][d->in.n_region_addresses] = pair;
        addresses[d->in.n_region_addresses].region = pair.key;
        rc = reader_text(r, &pair, &addresses[d->in.n_region_addresses++].address);
    }
    return rc;
}

static int read_port_name(struct service_reader *r, const struct place *p, void *into)
{
    return reader_text(r, p, &((struct port_input *)into)->name);
}

static int read_port_number(struct service_reader *r, const struct place *p, void *into)
{
    return reader_number(r, p, &((struct port_input *)into)->number);
}

/* "http": 8080, or as a member of a list {"name": "http", "port": 8080}. */
static int read_one_port(struct service_reader *r, const struct place *p, struct port_input *out)
{
    static const struct field fields[] = {
        {"name", read_port_name, NULL}, {"port", read_port_number, NULL}, {"default", NULL, NULL}, {NULL, NULL, NULL}};
    static const struct field_table table = {"a port", 1, fields};
    if (p->key != NULL) {
        out->name = p->key;
        return reader_number(r, p, &out->number);
    }
    int rc = json_is_object(p->value) ? fields_read(r, p, &table, out) : 0;
    if (rc == 0 && (out->name == NULL || out->number == NULL))
        rc = place_refuse(&r->text, p, ERR_BADARG, "{\"name\": \"http\", \"port\": 8080} is expected");
    return rc;
}

static int read_ports(struct service_reader *r, const struct place *p, void *into)
{
    struct instance_draft *d = into;
    struct place *list;
    void *values;
    size_t n = json_is_object(p->value) ? json_object_size(p->value) : json_array_size(p->value);
    if (!json_is_object(p->value) && !json_is_array(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "{\"http\": 8080, \"stats\": \"9/udp\"} is expected");
    int rc = list_begin(r, p, &list);
    if (rc == 0)
        rc = list_room(r, &d->lists[LIST_PORTS], n, &values, sizeof(struct port_input));
    if (rc != 0)
        return rc;
    struct port_input *ports = values;
    d->in.ports = ports;
    struct place_walk w = place_walk(list);
    for (struct place port; rc == 0 && place_next(&w, &port);) {
        d->lists[LIST_PORTS][d->in.n_ports] = port;
        rc = read_one_port(r, &port, &ports[d->in.n_ports++]);
    }
    return rc;
}

/* `check` and `checks` may both be there: the list grows. */
static int checks_grow(struct service_reader *r, struct instance_draft *d, size_t more, const char ***out)
{
    struct place *places;
    void *values;
    size_t n = d->in.n_checks;
    int rc = list_room(r, &places, n + more, &values, sizeof(char *));
    if (rc != 0)
        return rc;
    if (n > 0) {
        memcpy(places, d->lists[LIST_CHECKS], n * sizeof(*places));
        memcpy(values, d->in.checks, n * sizeof(char *));
    }
    d->lists[LIST_CHECKS] = places;
    *out = values;
    d->in.checks = *out;
    return 0;
}

static int add_check(struct service_reader *r, const struct place *p, struct instance_draft *d, const char **checks)
{
    d->lists[LIST_CHECKS][d->in.n_checks] = *p;
    return reader_check(r, p, &checks[d->in.n_checks++]);
}

static int read_check(struct service_reader *r, const struct place *p, void *into)
{
    const char **checks;
    int rc = checks_grow(r, into, 1, &checks);
    return rc == 0 ? add_check(r, p, into, checks) : rc;
}

static int read_checks(struct service_reader *r, const struct place *p, void *into)
{
    struct place *list;
    const char **checks;
    if (!json_is_array(p->value))
        return place_refuse(&r->text, p, ERR_BADARG, "a list of checks is expected; \"check\" takes a single one");
    int rc = list_begin(r, p, &list);
    if (rc == 0)
        rc = checks_grow(r, into, json_array_size(p->value), &checks);
    if (rc != 0)
        return rc;
    struct place_walk w = place_walk(list);
    for (struct place check; rc == 0 && place_next(&w, &check);)
        rc = add_check(r, &check, into, checks);
    return rc;
}

/* ── one instance ── */

static const struct field instance_fields[] = {
    {"name", read_name, NULL},
    {"id", read_id, NULL},
    {"address", read_address, NULL},
    {"port", read_port, NULL},
    {"tags", read_tags, NULL},
    {"meta", read_meta, NULL},
    {"weight", read_weight, NULL},
    {"weights", read_weights, NULL},
    {"priority", read_priority, NULL},
    {"ports", read_ports, NULL},
    {"region", read_region, NULL},
    {"locality", read_locality, NULL},
    {"region_addresses", read_region_addresses, NULL},
    {"lease", read_lease, NULL},
    {"draining", read_draining, NULL},
    {"check", read_check, NULL},
    {"checks", read_checks, NULL},
    {"socket_path", NULL, "an instance has an address and a port; a socket of one machine cannot be found by DNS"},
    {"enable_tag_override", NULL, NULL},
    {"tagged_addresses", NULL, NULL},
    {"connect", NULL, NULL},
    {"proxy", NULL, NULL},
    {"kind", NULL, NULL},
    {"token", NULL, NULL},
    {"namespace", NULL, NULL},
    {"partition", NULL, NULL},
    {NULL, NULL, NULL},
};
static const struct field_table instance_table = {"a service", 0, instance_fields};

/* Tries the parts that were not at fault and one more, in the order of description_new. Returns the code. */
static int blame(struct service_reader *r, const struct instance_draft *d)
{
    struct description_input in = {.address = d->in.address,
                                   .port = "1",
                                   .lease_ms = d->in.lease_ms,
                                   .tags = d->in.tags,
                                   .meta = d->in.meta,
                                   .ports = d->in.ports,
                                   .checks = d->in.checks,
                                   .region_addresses = d->in.region_addresses};
    struct {
        const char **to, *value;
        const struct place *place;
    } heads[] = {{&in.address, d->in.address, &d->address},
                 {&in.port, d->in.port, &d->port},
                 {&in.weight, d->in.weight, &d->weight},
                 {&in.priority, d->in.priority, &d->priority},
                 {&in.id, d->in.id, &d->id},
                 {&in.region, d->in.region, &d->region}};
    size_t *const counts[N_LISTS] = {&in.n_tags, &in.n_meta, &in.n_ports, &in.n_checks, &in.n_region_addresses};
    const size_t ends[N_LISTS] = {d->in.n_tags, d->in.n_meta, d->in.n_ports, d->in.n_checks, d->in.n_region_addresses};
    const struct place *place = NULL;
    struct description *desc;
    struct err why = {.code = 0};
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < sizeof(heads) / sizeof(heads[0]); i++) {
        *heads[i].to = heads[i].value;
        place = heads[i].place;
        if ((rc = description_new(&in, r->options->limits, &desc, &why)) == 0)
            description_unref(desc);
    }
    for (size_t k = 0; k < N_LISTS; k++)
        while (rc == 0 && *counts[k] < ends[k]) {
            place = &d->lists[k][(*counts[k])++];
            if ((rc = description_new(&in, r->options->limits, &desc, &why)) == 0)
                description_unref(desc);
        }
    must(rc != 0);
    if (rc == ERR_NOMEM)
        return reader_nomem(r);
    return place_refuse(&r->text, place->at != NULL ? place : &d->whole, rc, "%s", why.text);
}

static int items_grow(struct service_reader *r)
{
    if (r->file->n < r->cap)
        return 0;
    size_t cap = r->cap == 0 ? 16 : 2 * r->cap;
    struct service_file_item *items = realloc(r->file->items, cap * sizeof(*items));
    if (items == NULL)
        return reader_nomem(r);
    r->file->items = items;
    r->cap = cap;
    return 0;
}

static void warn_remove(struct service_reader *r, const struct instance_draft *d, const struct description *desc)
{
    for (size_t i = 0; !r->options->takes_leases && !r->warned_remove && i < desc->n_checks; i++) {
        if (desc->more->checks[i].remove_ms == 0)
            continue;
        place_warn(
            &r->text, &d->lists[LIST_CHECKS][i],
            "to remove the instance (deregister_critical_service_after) means nothing: it stays while its file has it");
        r->warned_remove = true;
    }
}

static int add_item(struct service_reader *r, struct instance_draft *d)
{
    struct err why = {.code = 0};
    struct description *desc;
    if (d->in.address == NULL)
        d->in.address = r->options->address;
    if (d->in.address == NULL)
        return place_refuse(&r->text, &d->whole, ERR_BADARG,
                            "\"address\" is missing; %s would be that of all without one", r->options->address_option);
    if (d->in.port == NULL)
        return place_refuse(&r->text, &d->whole, ERR_BADARG,
                            "\"port\" is missing; a number from 0 to 65535 is expected");
    if (r->options->takes_leases)
        d->in.lease_ms = d->has_lease ? (uint32_t)d->lease_ms : r->options->lease_default_ms;
    int rc = items_grow(r);
    if (rc == 0)
        rc = description_new(&d->in, r->options->limits, &desc, &why);
    if (rc != 0)
        return rc == ERR_NOMEM ? reader_nomem(r) : blame(r, d);
    struct service_file_item *item = &r->file->items[r->file->n++];
    *item = (struct service_file_item){.desc = desc,
                                       .line = place_line(&r->text, &d->whole),
                                       .is_draining = d->is_draining && r->options->takes_leases};
    memcpy(item->service, d->service, strlen(d->service) + 1);
    warn_remove(r, d, desc);
    return 0;
}

int reader_object(struct service_reader *r, const struct place *p, const char *service)
{
    struct instance_draft d = {.service = service, .whole = *p};
    int rc = fields_read(r, p, &instance_table, &d);
    if (rc == 0 && d.service == NULL)
        rc = place_refuse(&r->text, p, ERR_BADARG, "\"name\" is missing: the name of the service");
    return rc == 0 ? add_item(r, &d) : rc;
}

int reader_pair(struct service_reader *r, const struct place *p, const char *service)
{
    struct instance_draft d = {.service = service, .whole = *p, .address = *p, .port = *p};
    const char *text = json_string_value(p->value), *colon = strrchr(text, ':');
    bool is_v6 = text[0] == '[';
    size_t len = colon != NULL ? (size_t)(colon - text) : 0;
    if (len < 3 || is_v6 != (text[len - 1] == ']') || (!is_v6 && memchr(text, ':', len) != NULL))
        return place_refuse(&r->text, p, ERR_BADARG, "\"%.64s\": ADDRESS:PORT or [IPv6]:PORT is expected", text);
    char *address = arena_zalloc(&r->arena, len + 1);
    if (address == NULL)
        return reader_nomem(r);
    memcpy(address, text + is_v6, len - 2 * is_v6);
    d.in.address = address;
    d.in.port = colon + 1;
    return add_item(r, &d);
}
