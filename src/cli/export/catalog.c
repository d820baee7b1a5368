/* Reads the services and their instances from the server for `rollcall export`. It lists the service names, then sends
 * a LIST for each. The requests are pipelined, so that round trips do not dominate with many small services. Each
 * instance is converted to an instance spec, and its reply is freed immediately.
 *
 * The result is not a snapshot across services: each reflects the time at which it was read. An invalid instance, for
 * example from an incompatible server, aborts the read with an error that names it. */
#include "cli/export/catalog.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "client/pager.h"

#define BATCH_SIZE      64   /* pipelined LIST requests; few enough to fit into any socket buffer */
#define ITEMS_MAX       1024 /* items per list attribute; a REGISTER cannot have more arguments */
#define NUMBER_TEXT_MAX 24

/* ── parsing an instance ── */

/* Scratch space for building an instance spec. The string pointers refer to the reply or to this struct. */
struct catalog_scratch {
    struct spec_input in;
    const char *tags[ITEMS_MAX], *checks[ITEMS_MAX];
    struct meta meta[ITEMS_MAX];
    struct port_input ports[ITEMS_MAX];
    struct region_input region_addresses[ITEMS_MAX];
    char numbers[ITEMS_MAX][NUMBER_TEXT_MAX]; /* formatted numbers of the named ports */
    char port[NUMBER_TEXT_MAX], values[N_REGISTER_OPTIONS][NUMBER_TEXT_MAX];
    char address[ADDRESS_TEXT_MAX], check_tags[CHECK_TAGS_SIZE];
};

static const struct spec_limits no_limits = {UINT16_MAX, UINT16_MAX, UINT16_MAX,
                                             UINT16_MAX, UINT32_MAX, .skips_targets = true};

static const char *number_text(int64_t n, char out[NUMBER_TEXT_MAX])
{
    snprintf(out, NUMBER_TEXT_MAX, "%" PRId64, n);
    return out;
}

/* Adds the named ports of a LIST reply to p->in, with numbers such as "53/udp". */
static void collect_ports(struct catalog_scratch *p, const struct reply *list)
{
    for (size_t i = 0; i < list->n && p->in.n_ports < ITEMS_MAX; i++) {
        const struct reply *port = &list->items[i];
        char *number = p->numbers[p->in.n_ports];
        snprintf(number, NUMBER_TEXT_MAX, "%" PRId64 "/%.3s", reply_field_number(port, "number", 0),
                 reply_field_text(port, "protocol", ""));
        p->ports[p->in.n_ports++] = (struct port_input){reply_field_text(port, "name", ""), number};
    }
}

/* Adds the instance's own checks to p->in. Skips those inherited from a [service NAME] section, because they are server
 * configuration, and the check of the port, which only a running client can add. */
static void collect_checks(struct catalog_scratch *p, const struct reply *list)
{
    for (size_t i = 0; i < list->n && p->in.n_checks < ITEMS_MAX; i++) {
        const struct reply *check = &list->items[i];
        const char *text = reply_field_text(check, "check", "");
        if (strcmp(reply_field_text(check, "from", ""), "service") != 0 && !check_is_of_port(text))
            p->checks[p->in.n_checks++] = text;
    }
}

/* Adds the values of a repeatable attribute to p->in. For a map, `list` holds keys and values in turn. */
static void collect_items(struct catalog_scratch *p, enum attribute_id id, const struct reply *list)
{
    const struct attribute_lists lists = {p->tags, p->checks, p->meta, p->ports, p->region_addresses};
    size_t width = attribute_table[id].type == ATTR_MAP ? 2 : 1;
    size_t n_items = MIN(list->n / width, ITEMS_MAX);
    for (size_t i = 0; i < n_items; i++) {
        const struct reply *item = &list->items[i * width];
        attribute_add(&p->in, &lists, id, reply_text(&item[0], ""), reply_text(&item[width - 1], ""));
    }
}

/* Returns the type of the attribute's field in a LIST reply. */
static enum reply_type reply_type_of(const struct attribute *a)
{
    if (a->is_repeatable)
        return REPLY_LIST;
    if (a->type == ATTR_STRING)
        return REPLY_TEXT;
    return a->type == ATTR_FLAG ? REPLY_BOOL : REPLY_NUMBER;
}

/* Adds a field of a LIST reply to p->in as the attribute `id`. Ignores a field that is missing or null, has the wrong
 * type, or is a false flag. */
static void collect_attribute(struct catalog_scratch *p, enum attribute_id id, const struct reply *field)
{
    const struct attribute *a = &attribute_table[id];
    if (field == NULL || field->type != reply_type_of(a))
        return;
    if (id == ATTRIBUTE_PORT)
        collect_ports(p, field);
    else if (id == ATTRIBUTE_CHECK)
        collect_checks(p, field);
    else if (a->is_repeatable)
        collect_items(p, id, field);
    else if (a->type == ATTR_NUMBER)
        attribute_add(&p->in, NULL, id, NULL, number_text(field->number, p->values[id]));
    else if (a->type == ATTR_STRING)
        attribute_add(&p->in, NULL, id, NULL, field->text);
    else if (field->number != 0)
        attribute_add(&p->in, NULL, id, NULL, ATTRIBUTE_FLAG_SET);
}

/* Moves the tags that checks have given, which `list` names, from the tags of p->in to its comma-separated check_tags.
 * LIST repeats them at the end of the tags, and a backup must not make them registered tags. Ignores an invalid
 * list. */
static void collect_check_tags(struct catalog_scratch *p, const struct reply *list)
{
    if (list == NULL || list->type != REPLY_LIST || list->n > p->in.n_tags)
        return;
    p->in.n_tags -= list->n;
    p->in.check_tags = p->check_tags;
    p->check_tags[0] = '\0';
    for (size_t i = 0; i < list->n; i++) {
        size_t len = strlen(p->check_tags);
        snprintf(p->check_tags + len, sizeof(p->check_tags) - len, "%s%s", i > 0 ? "," : "",
                 reply_text(&list->items[i], ""));
    }
}

/* Returns whether this address of an instance has left DNS alone. */
static bool is_omitted(const struct reply *instance, const char *address)
{
    const struct reply *tried = reply_field_list(instance, "tried");
    for (size_t i = 0; i < tried->n; i++)
        if (strcmp(reply_field_text(&tried->items[i], "address", ""), address) == 0)
            return reply_field(&tried->items[i], "omitted") != NULL;
    return false;
}

/* Returns the n-th served IPv6 or IPv4 address of an instance's host name, counting from 0, or "". */
static const char *nth_address(const struct reply *instance, bool wants_ipv6, unsigned n)
{
    const struct reply *list = reply_field_list(instance, "resolved");
    for (size_t i = 0; i < list->n; i++) {
        const char *address = reply_text(&list->items[i], "");
        bool is_ipv6 = strchr(address, ':') != NULL;
        if (is_ipv6 != wants_ipv6 || is_omitted(instance, address))
            continue;
        if (n == 0)
            return address;
        n--;
    }
    return "";
}

/* Formats the n-th IPv4 and the n-th IPv6 address of a resolved host name as "v4,v6". Gives "" if there is neither. */
static const char *resolved_address(const struct reply *instance, unsigned n, char out[ADDRESS_TEXT_MAX])
{
    const char *v4 = nth_address(instance, false, n);
    const char *v6 = nth_address(instance, true, n);
    bool has_both = v4[0] != '\0' && v6[0] != '\0';
    snprintf(out, ADDRESS_TEXT_MAX, "%s%s%s", v4, has_both ? "," : "", v6);
    return out;
}

/* Returns `address`, or of "v4,v6" the only one that is served. The result may be `out`. */
static const char *served_address(const struct reply *instance, const char *address, char out[ADDRESS_TEXT_MAX])
{
    const char *comma = strchr(address, ',');
    if (comma == NULL)
        return address;
    cstr_copy_until(out, ADDRESS_TEXT_MAX, address, ",");
    if (is_omitted(instance, out))
        return comma + 1;
    return is_omitted(instance, comma + 1) ? out : address;
}

/* Fills p->in from one instance of a LIST reply. With `resolves_hosts`, it describes the instance as it is served: with
 * the addresses of its host name, and with any overridden weight and priority. */
static void collect(struct catalog_scratch *p, const struct reply *map, bool resolves_hosts, unsigned ordinal)
{
    p->in = (struct spec_input){
        .id = reply_field_text(map, "id", ""),
        .address = reply_field_text(map, "address", ""),
        .port = number_text(reply_field_number(map, "port", 0), p->port),
        .ports = p->ports,
        .checks = p->checks,
    };

    if (resolves_hosts && reply_field(map, "resolved") != NULL)
        p->in.address = resolved_address(map, ordinal, p->address);
    else if (resolves_hosts)
        p->in.address = served_address(map, p->in.address, p->address);

    int64_t lease_ms = reply_field_number(map, "lease_ms", 0);
    if (lease_ms >= 0 && lease_ms <= UINT32_MAX)
        p->in.lease_ms = (uint32_t)lease_ms;

    ATTRIBUTE_FOREACH (id)
        if (!attribute_table[id].is_internal)
            collect_attribute(p, id, reply_field(map, attribute_table[id].name));

    if (p->in.n_checks > 0 && strcmp(reply_field_text(map, "silent", ""), SILENT_PROBED) == 0)
        p->in.n_checks--;
    if (reply_field_text(map, "file", NULL) != NULL)
        p->in.source = NULL; /* The server derived it from the file, which does not define a copy of the instance. */
    p->in.holder = NULL;     /* A restored one would lock out the client that holds the lease by then. */

    collect_check_tags(p, reply_field(map, "check_tags"));

    if (resolves_hosts) { /* These formats describe what is served, not what was registered. */
        collect_attribute(p, ATTRIBUTE_WEIGHT, reply_field(map, "override_weight"));
        collect_attribute(p, ATTRIBUTE_PRIORITY, reply_field(map, "override_priority"));
    }
}

static enum instance_state state_of(const char *name)
{
    for (enum instance_state s = STATE_STARTING; s <= STATE_LOST; s++)
        if (strcmp(instance_state_name(s), name) == 0)
            return s;
    return STATE_NONE;
}

/* Returns the enum listed_record flags for a list of record types. */
static uint8_t parse_record_types(const struct reply *types)
{
    uint8_t flags = 0;
    for (size_t i = 0; types->type == REPLY_LIST && i < types->n; i++)
        for (unsigned bit = 0; listed_record_names[bit] != NULL; bit++)
            if (strcmp(reply_text(&types->items[i], ""), listed_record_names[bit]) == 0)
                flags |= (uint8_t)(1U << bit);
    return flags;
}

/* Sets i->records from the field "records". */
static void parse_records(const struct reply *field, struct catalog_instance *i)
{
    char label[LISTED_LABEL_SIZE];
    i->records = xmalloc(listed_count(i->spec));
    memset(i->records, i->is_served ? CATALOG_ALL_RECORDS : 0, listed_count(i->spec));
    for (size_t name = 0; name < listed_count(i->spec); name++) {
        if (!listed_label(i->spec, name, label))
            continue;
        const struct reply *types = reply_field(field, label);
        if (types != NULL)
            i->records[name] = CATALOG_PUBLISHED | parse_record_types(types);
    }
}

int catalog_parse(const struct reply *map, bool resolves_hosts, unsigned ordinal, struct catalog_instance *out,
                  struct err *e)
{
    struct err cause = {.code = 0};
    struct catalog_scratch *p = xmalloc(sizeof(*p));
    collect(p, map, resolves_hosts, ordinal);
    int rc = spec_new(&p->in, &no_limits, &out->spec, &cause);
    free(p);
    if (rc != 0)
        return err_set(e, ERR_FORMAT, "invalid instance \"%.64s\": %s", reply_field_text(map, "id", ""), cause.text);

    out->state = state_of(reply_field_text(map, "state", ""));
    out->ordinal = ordinal;
    out->is_stopping = reply_field_is_true(map, "stopping");
    out->is_static = reply_field_text(map, "file", NULL) != NULL;
    out->is_served = reply_field_is_true(map, "served");
    int64_t srv_weight = reply_field_number(map, "srv_weight", 0);
    out->srv_weight = srv_weight > 0 && srv_weight <= UINT16_MAX ? (uint16_t)srv_weight : out->spec->weight;

    const char *stated_name = reply_field_text(map, "stated_name", NULL);
    out->stated_id = stated_name != NULL ? attribute_text(out->spec, ATTRIBUTE_STATED_ID) : NULL;
    bool has_own_name = out->stated_id != NULL && strcmp(stated_name, STATED_NAME_OWN) == 0;
    out->target = has_own_name ? out->stated_id : out->spec->id;
    out->is_name_taken = reply_field_is_true(map, "name_taken");

    parse_records(reply_field_list(map, "records"), out);
    return 0;
}

void catalog_instance_fini(struct catalog_instance *i)
{
    spec_unref(i->spec);
    free(i->records);
}

/* ── reading a service ── */

struct collection {
    struct catalog_instance *items;
    size_t n, cap;
};

static void collection_reset(struct collection *c)
{
    for (size_t i = 0; i < c->n; i++)
        catalog_instance_fini(&c->items[i]);
    c->n = 0;
}

static void collection_fini(struct collection *c)
{
    collection_reset(c);
    free(c->items);
}

static int compare_ids(const void *a, const void *b)
{
    const struct catalog_instance *x = a, *y = b;
    char one[INSTANCE_ID_MAX + 1], other[INSTANCE_ID_MAX + 1];
    int order = strcmp(label_fold(x->spec->id, one), label_fold(y->spec->id, other));
    if (order != 0)
        return order;
    return (int)x->ordinal - (int)y->ordinal;
}

/* Frees a reply to LIST. Returns `rc`, which is the result of handling its items, or else why it has failed. */
static int end_list(struct pager *list, int rc, struct err *e)
{
    if (rc == 0 && list->error.code != 0)
        rc = err_set(e, list->error.code, "%s", list->error.text);
    if (rc == 0)
        rc = reply_expect(&list->first, REPLY_LIST, "LIST", e);
    pager_fini(list);
    return rc;
}

/* Returns false if the instance lacks the tag. Otherwise gives it the records of the tag's name in the service's name,
 * because a standby of the whole service may be active among the instances with the tag. */
static bool narrow_to_tag(struct catalog_instance *i, const char *tag)
{
    for (size_t k = 0; k < i->spec->n_tags; k++) {
        if (!label_equal(i->spec->more->tags[k], tag))
            continue;
        i->records[LISTED_SERVICE] &= CATALOG_PUBLISHED;
        i->records[LISTED_SERVICE] |= i->records[LISTED_FIRST_TAG + k] & CATALOG_ALL_RECORDS;
        return true;
    }
    return false;
}

/* Parses one copy of an item of a LIST reply, and adds it to the collection unless the reader rejects it.
 * Returns 0 or ERR_FORMAT. */
static int add_copy(const struct reply *item, unsigned ordinal, const char *service,
                    const struct catalog_reader *reader, struct collection *into, struct err *e)
{
    struct err cause = {.code = 0};
    struct catalog_instance i;
    int rc = catalog_parse(item, reader->resolves_hosts, ordinal, &i, &cause);
    if (rc != 0)
        return err_set(e, rc, "cannot read service %.62s: %s", service, cause.text);
    bool has_tag = reader->tag == NULL || narrow_to_tag(&i, reader->tag);
    if (!has_tag || !reader->filter(reader->arg, &i)) {
        catalog_instance_fini(&i);
        return 0;
    }
    into->items = array_reserve(into->items, sizeof(i), into->n, &into->cap, 64);
    into->items[into->n++] = i;
    return 0;
}

/* Adds an item of a LIST reply to the collection, once for each address of its host name if the reader needs addresses.
 * Returns 0 or ERR_FORMAT. */
static int add_instance(const struct reply *item, const char *service, const struct catalog_reader *reader,
                        struct collection *into, struct err *e)
{
    if (!reader->resolves_hosts || reply_field(item, "resolved") == NULL)
        return add_copy(item, 0, service, reader, into, e);
    if (reader->has_hosts != NULL)
        *reader->has_hosts = true;
    char address[ADDRESS_TEXT_MAX];
    for (unsigned n = 0; resolved_address(item, n, address)[0] != '\0'; n++) {
        int rc = add_copy(item, n, service, reader, into, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Receives the reply to a LIST request that has been sent, and passes the service to reader->on_service with its
 * instances sorted by ID. They replace the contents of `scratch`. Returns 0 or the first error. */
static int read_service(struct client *c, const char *name, const struct catalog_reader *reader,
                        struct collection *scratch, struct err *e)
{
    struct pager list;
    int rc = 0;
    collection_reset(scratch);
    pager_receive(&list, c, 0);
    for (const struct reply *item; rc == 0 && (item = pager_next(&list)) != NULL;)
        rc = add_instance(item, name, reader, scratch, e);
    rc = end_list(&list, rc, e);
    if (rc != 0)
        return rc;

    if (scratch->n > 0)
        qsort(scratch->items, scratch->n, sizeof(*scratch->items), compare_ids);
    char folded[SERVICE_NAME_MAX + 1];
    const struct catalog_service s = {name, label_fold(name, folded), scratch->items, scratch->n};
    return reader->on_service(reader->arg, &s, e);
}

/* ── service names ── */

struct name_list {
    char **items;
    size_t n, cap;
};

static void name_list_fini(struct name_list *names)
{
    array_free_texts(names->items, names->n);
}

/* Appends a copy of a service name. Returns 0, or ERR_FORMAT if the name is invalid. */
static int names_put(struct name_list *names, const char *name, struct err *e)
{
    int rc = stored_service_name_check(name, e);
    if (rc != 0)
        return ERR_FORMAT;
    names->items = array_reserve(names->items, sizeof(*names->items), names->n, &names->cap, 256);
    names->items[names->n++] = xstrdup(name);
    return 0;
}

static int compare_names(const void *a, const void *b)
{
    char one[SERVICE_NAME_MAX + 1], other[SERVICE_NAME_MAX + 1];
    return strcmp(label_fold(*(char *const *)a, one), label_fold(*(char *const *)b, other));
}

/* Adds the names of all services that the server lists. */
static int read_names(struct client *c, struct name_list *names, struct err *e)
{
    struct pager list;
    int rc = 0;
    pager_call(&list, c, (const char *const[]){"LIST"}, 1, 0);
    for (const struct reply *item; rc == 0 && (item = pager_next(&list)) != NULL;)
        rc = names_put(names, reply_field_text(item, "name", ""), e);
    return end_list(&list, rc, e);
}

/* Sorts by normalized name and removes duplicates. */
static void names_sort(struct name_list *names)
{
    size_t n_unique = 0;
    if (names->n > 0)
        qsort(names->items, names->n, sizeof(*names->items), compare_names);
    for (size_t i = 0; i < names->n; i++)
        if (n_unique > 0 && compare_names(&names->items[n_unique - 1], &names->items[i]) == 0)
            free(names->items[i]);
        else
            names->items[n_unique++] = names->items[i];
    names->n = n_unique;
}

/* ── reading all services ── */

/* Sends a LIST request for each of the services in one pipeline, and then passes each reply to the reader. Stops at the
 * first error, and returns it. */
static int read_batch(struct client *c, char *const *names, size_t n, const struct catalog_reader *reader,
                      struct collection *scratch, struct err *e)
{
    struct buf requests = {0};
    for (size_t i = 0; i < n; i++) {
        const char *argv[3] = {"LIST", names[i], "SECRETS"};
        size_t argc = 3;
        if (!reader->needs_secrets)
            argc = client_list_request(names[i], argv);
        client_encode(&requests, argv, argc);
    }
    int rc = client_send(c, &requests, e);
    buf_fini(&requests);
    for (size_t i = 0; rc == 0 && i < n; i++)
        rc = read_service(c, names[i], reader, scratch, e);
    return rc;
}

static int read_services(struct client *c, const struct name_list *names, const struct catalog_reader *reader,
                         struct err *e)
{
    struct collection scratch = {NULL, 0, 0};
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < names->n; at += BATCH_SIZE)
        rc = read_batch(c, names->items + at, MIN(names->n - at, BATCH_SIZE), reader, &scratch, e);
    collection_fini(&scratch);
    return rc;
}

int catalog_read(struct client *c, const char *const *names, size_t n_names, const struct catalog_reader *reader,
                 struct err *e)
{
    struct name_list all = {NULL, 0, 0};
    int rc = 0;
    if (n_names == 0)
        rc = read_names(c, &all, e);
    for (size_t i = 0; i < n_names && rc == 0; i++)
        rc = names_put(&all, names[i], e);
    names_sort(&all);
    if (rc == 0)
        rc = read_services(c, &all, reader, e);
    if (rc != 0)
        client_close(c);
    name_list_fini(&all);
    return rc;
}
