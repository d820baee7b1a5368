/* Parses a JSON file of service definitions, and enforces the rules for such files: required fields, leases and unique
 * instances. definition.c decodes each definition, in strict mode.
 *
 * A file is never loaded in part, since that would look like a loss of instances. A check that rollcall cannot run is
 * therefore only skipped with a warning, because an error would remove every service of the file. */
#include "control/servicefile/file.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/map.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "control/servicefile/backup.h"
#include "control/servicefile/definition.h"
#include "control/servicefile/items.h"

/* A top-level check that waits for its service. A skipped check has no spec. */
struct top_check {
    struct map_node node; /* in service_reader.by_service, if it is the first of its service */
    struct list link;     /* in service_reader.top */
    struct top_check *next_of_service, *last_of_service;
    struct definition_check check;
    struct json_pos pos;
};

struct service_reader {
    struct decoder decoder;
    const struct service_file_options *options;
    struct service_file *file;
    size_t cap; /* capacity of file->items */
    bool has_warned_remove;
    /* The top-level checks. They have their own decoder, because the other one frees its strings after each service. */
    struct decoder check_decoder;
    struct list top;
    struct map by_service;
};

/* ── commands ── */

/* The decoder's add_command. Adds a copy of `args` to the file in d->command_arg. */
static const char *add_command(struct decoder *d, const json_t *args)
{
    struct service_file *file = d->command_arg;
    size_t n = json_array_size(args);
    size_t text_size = 0;
    for (size_t i = 0; i < n; i++)
        text_size += json_string_length(json_array_get(args, i)) + 1;
    struct service_command *c = xcalloc(1, sizeof(*c) + (n + 1) * sizeof(*c->argv) + text_size);
    char *text = (char *)&c->argv[n + 1];
    for (size_t i = 0; i < n; i++) {
        c->argv[i] = strcpy(text, json_string_value(json_array_get(args, i)));
        text += strlen(text) + 1;
    }
    snprintf(c->name, sizeof(c->name), "args.%016" PRIx64, hash_bytes(c->argv[0], text_size, 0));
    c->next = file->commands;
    file->commands = c;
    return c->name;
}

const struct service_command *service_file_command(const struct service_file *f, const struct check_spec *check)
{
    if (check->type != CHECK_SCRIPT)
        return NULL;
    const struct service_command *c = f->commands;
    while (c != NULL && strcmp(c->name, check->script) != 0)
        c = c->next;
    return c;
}

/* ── one instance ── */

/* Validates `in`, and reports any error at source position `p`. */
static int validate_at(struct service_reader *r, const struct spec_input *in, const struct json_pos *p)
{
    struct instance_spec *spec;
    struct err cause;
    int rc = spec_new(in, r->options->limits, &spec, &cause);
    if (rc != 0)
        return json_pos_error(&r->decoder.text, p, rc, "%s", cause.text);
    spec_unref(spec);
    return 0;
}

/* Returns the position for a message about an item. An item that the decoder added has none, and uses the port's. */
static const struct json_pos *position_of(const struct definition *def, const struct definition_item *item)
{
    if (item->pos.value == NULL)
        return &def->port.pos;
    return &item->pos;
}

/* Reports why spec_new has rejected the definition, at the source position of the invalid value. spec_new does not say
 * which value that is, so this adds one at a time until validation fails. Returns 0 if it never does, because
 * a default is at fault. */
static int locate_error(struct service_reader *r, const struct definition *def, uint32_t lease_ms)
{
    struct spec_input in = {.address = def->address.text, .port = "1", .lease_ms = lease_ms};
    struct attribute_lists lists;
    definition_lists(&r->decoder, def, &lists);
    int rc = validate_at(r, &in, &def->address.pos);
    if (rc != 0)
        return rc;
    in.port = def->port.text;
    rc = validate_at(r, &in, &def->port.pos);
    for (enum attribute_id id = 0; id < N_REGISTER_OPTIONS; id++)
        for (const struct definition_item *item = def->first[id]; rc == 0 && item != NULL; item = item->next) {
            attribute_add(&in, &lists, id, item->key, item->value);
            rc = validate_at(r, &in, position_of(def, item));
        }
    return rc;
}

/* Returns an ID such as "myhost-80", which is stored in `out`. Unlike one that is derived from the default address, it
 * stays the same when that changes, so the instance keeps its drain and its overrides. */
static const char *id_on_host(const char *host_name, const char *port, char out[INSTANCE_ID_MAX + 1])
{
    char text[ADDRESS_TEXT_MAX + sizeof("-65535")], number[PORT_TEXT_SIZE];
    snprintf(text, sizeof(text), "%.*s-%s", ADDRESS_TEXT_MAX, host_name, port_without_protocol(port, number));
    if (instance_id_check(text, NULL) != 0)
        return instance_id_derive(text, out);
    return strcpy(out, text);
}

/* Applies the defaults of the file's options to the definition at `p`, and builds its spec. */
static int build_spec(struct service_reader *r, const struct json_pos *p, struct definition *def,
                      struct instance_spec **out)
{
    struct decoder *d = &r->decoder;
    struct spec_input in;
    struct err cause;
    char id[INSTANCE_ID_MAX + 1];

    bool has_default_address = def->address.text == NULL;
    if (has_default_address)
        def->address = (struct field_value){.pos = *p, .text = r->options->address};
    if (def->address.text == NULL)
        return json_pos_error(&d->text, p, ERR_NOTFOUND, "\"address\" is missing; add it, or set a default with %s",
                              r->options->address_option);
    if (def->port.text == NULL)
        return decoder_error(d, p, "\"port\" is missing; expected a number from 0 to 65535");
    if (def->lease.ms > UINT32_MAX)
        return decoder_error(d, &def->lease.pos, "expected a duration up to 24h");

    definition_input(d, def, &in);

    if (r->options->states_ids && in.stated_id == NULL)
        in.stated_id = in.id;
    if (has_default_address && in.id == NULL && r->options->host_name != NULL)
        in.id = id_on_host(r->options->host_name, in.port, id);
    if (in.author == NULL)
        in.author = r->options->author;
    if (r->options->allows_leases && def->lease.text != NULL)
        in.lease_ms = (uint32_t)def->lease.ms;

    int rc = spec_new(&in, r->options->limits, out, &cause);
    if (rc == 0)
        return 0;
    if (d->is_backup && backup_fit_text(d, def))
        return build_spec(r, p, def, out);
    int located = locate_error(r, def, in.lease_ms);
    return located != 0 ? located : json_pos_error(&d->text, p, rc, "%s", cause.text);
}

#define STAYS_REGISTERED "an instance stays registered as long as its file defines it"

/* Warns about the fields that have no effect in the services directory. */
static void warn_static(struct service_reader *r, const struct definition *def, const struct instance_spec *spec)
{
    struct json_source *text = &r->decoder.text;
    if (def->lease.text != NULL)
        json_pos_warn(text, &def->lease.pos, "ignored: " STAYS_REGISTERED);
    if (def->draining.text != NULL)
        json_pos_warn(text, &def->draining.pos, "ignored: use DRAIN to drain an instance defined in a service file");
    const struct definition_item *check = def->first[ATTRIBUTE_CHECK];
    for (size_t i = 0; !r->has_warned_remove && i < spec->n_checks; i++, check = check->next) {
        r->has_warned_remove = spec->more->checks[i].remove_ms != 0;
        if (r->has_warned_remove)
            json_pos_warn(text, position_of(def, check),
                          "automatic removal (deregister_critical_service_after) is ignored: " STAYS_REGISTERED);
    }
}

/* Builds the spec of the definition at `p`, and appends it to the file's items. `service` must be a valid name. On
 * success, this resets the decoder's arena, which invalidates `def`. */
static int add_instance(struct service_reader *r, const struct json_pos *p, const char *service, struct definition *def)
{
    r->file->items = array_reserve(r->file->items, sizeof(*r->file->items), r->file->n, &r->cap, 16);
    struct service_file_item *item = &r->file->items[r->file->n];
    item->has_default_address = def->address.text == NULL;
    int rc = build_spec(r, p, def, &item->spec);
    if (rc != 0)
        return rc;
    r->file->n++;
    item->line = json_pos_line(&r->decoder.text, p);
    item->is_draining = def->draining.text != NULL && r->options->allows_leases;
    item->is_static = def->is_static.text != NULL;
    memcpy(item->service, service, strlen(service) + 1);
    if (!r->options->allows_leases)
        warn_static(r, def, item->spec);
    arena_reset(&r->decoder.arena);
    return 0;
}

/* ── Consul's IDs and top-level checks ── */

static struct top_check *first_top_check(const struct service_reader *r, const char *service_id)
{
    MAP_FOR_EACH_HASH (struct top_check, first, &r->by_service, node, hash_text(service_id, 0))
        if (strcmp(first->check.service_id, service_id) == 0)
            return first;
    return NULL;
}

static void add_top_check(struct service_reader *r, const struct definition_check *c, const struct json_pos *p)
{
    struct top_check *added = arena_alloc(&r->check_decoder.arena, sizeof(*added));
    struct top_check *first = first_top_check(r, c->service_id);
    *added = (struct top_check){.last_of_service = added, .check = *c, .pos = {.value = p->value, .at = p->at}};
    list_push(&r->top, &added->link);
    if (first == NULL) {
        map_insert(&r->by_service, &added->node, hash_text(c->service_id, 0));
    } else {
        first->last_of_service->next_of_service = added;
        first->last_of_service = added;
    }
}

static int read_top_check(struct service_reader *r, const struct json_pos *p)
{
    struct decoder *d = &r->check_decoder;
    struct definition_check c = {.spec = NULL};
    if (!json_is_object(p->value))
        return decoder_error(d, p, "expected an object with \"service_id\"");

    const json_t *service_id = field_member(p, "service_id");
    if (service_id == NULL) {
        json_pos_warn(&d->text, p, "this node check is ignored; add \"service_id\", or move the check into a service");
        return 0;
    }
    if (!json_is_string(service_id))
        return decoder_error(d, p, "\"service_id\" must be a string");

    if (!definition_skips_check(d, p)) {
        int rc = definition_decode_check(d, p, &c);
        if (rc != 0)
            return rc;
        if (c.id == NULL)
            c.id = c.name;
        if (c.id == NULL)
            return decoder_error(d, p, "\"id\" or \"name\" is missing");
    }

    c.service_id = json_string_value(service_id);
    add_top_check(r, &c, p);
    return 0;
}

/* Reads the top-level key "check" or "checks". Either may hold one check or a list. */
static int read_top_checks(struct decoder *d, const struct field_value *v, void *reader)
{
    if (json_pos_is_empty(&v->pos))
        return 0;
    if (!json_is_array(v->pos.value))
        return read_top_check(reader, &v->pos);
    struct json_pos_iter checks = json_pos_iter(&v->pos);
    for (struct json_pos p; json_pos_next(&checks, &p);) {
        int rc = read_top_check(reader, &p);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Moves the top-level checks of a service into its definition. */
static int take_top_checks(struct service_reader *r, struct definition *def, const char *service_id)
{
    struct top_check *item = first_top_check(r, service_id);
    if (item != NULL)
        map_remove(&r->by_service, &item->node);
    for (; item != NULL; item = item->next_of_service) {
        list_remove(&item->link);
        if (item->check.spec == NULL) {
            def->has_skipped_check = true;
            continue;
        }

        int rc = definition_name_checks(&r->decoder, def, service_id); /* The new check may replace one by its ID. */
        if (rc != 0)
            return rc;
        rc = definition_put_check(&r->decoder, def, &item->check);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Adds a TCP check of the port if all checks were skipped, because a dead instance would otherwise be served. */
static void replace_skipped_checks(struct decoder *d, struct definition *def)
{
    bool has_port = def->port.text != NULL && strcmp(def->port.text, "0") != 0;
    bool has_lost_all_checks = def->has_skipped_check && def->first[ATTRIBUTE_CHECK] == NULL;
    if (!has_lost_all_checks || !has_port || port_is_udp(def->port.text))
        return;
    definition_add(d, def, ATTRIBUTE_CHECK, NULL, "tcp:// interval=10s mode=consul");
}

/* Notes that the file has a service to which the checks of other files can refer. */
static void keep_service_id(struct service_reader *r, const char *service_id)
{
    struct service_file_parts *parts = &r->file->parts;
    if (!r->options->keeps_parts)
        return;
    if (parts->service_ids == NULL)
        parts->service_ids = xcheck(json_object());
    /* An ID in a backup need not be UTF-8. */
    if (json_object_set_new_nocheck(parts->service_ids, service_id, json_null()) != 0)
        exit_out_of_memory();
}

/* Keeps the top-level checks that no service has taken. They are validated now, so that an error counts against their
 * own file, which then keeps its last valid contents. */
static int keep_loose_checks(struct service_reader *r)
{
    struct loose_check **link = &r->file->parts.loose_checks;
    LIST_FOR_EACH (struct top_check, item, &r->top, link) {
        const struct spec_input in = {
            .address = "192.0.2.1", .port = "1", .author = AUTHOR_ADMIN, .checks = &item->check.spec, .n_checks = 1};
        int rc = 0;
        if (item->check.spec != NULL)
            rc = validate_at(r, &in, &item->pos);
        if (rc != 0)
            return rc;
        struct loose_check *c = xmalloc(sizeof(*c));
        *c = (struct loose_check){.value = json_incref(item->pos.value),
                                  .service_id = item->check.service_id,
                                  .line = json_pos_line(&r->decoder.text, &item->pos)};
        *link = c;
        link = &c->next;
    }
    return 0;
}

static void warn_of_loose_checks(struct service_reader *r)
{
    LIST_FOR_EACH (const struct top_check, item, &r->top, link)
        json_pos_warn(&r->decoder.text, &item->pos,
                      "this check is ignored: the file has no service with the ID \"%.48s\"; move the check to the "
                      "file of its service, or give the directory to `rollcall agent`",
                      item->check.service_id);
}

/* Returns whether a TTL check is written in Consul's form, so that its heartbeats will refer to it by its CheckID. */
static bool has_consul_ttl_check(const struct definition *def)
{
    for (const struct definition_item *item = def->first[ATTRIBUTE_CHECK]; item != NULL; item = item->next)
        if (!json_is_string(item->pos.value) && ascii_has_prefix(item->value, "ttl "))
            return true;
    return false;
}

/* Adds the service's top-level checks to its definition, and the metadata for its ServiceID and CheckIDs. A ServiceID
 * that is not a valid instance ID is replaced with a derived one. To save memory, it is stored only in that case, or if
 * the heartbeats of a TTL check refer to it. */
static int add_consul_ids(struct service_reader *r, struct definition *def)
{
    struct decoder *d = &r->decoder;
    struct definition_item *id = def->first[ATTRIBUTE_ID];
    const char *service_id = id != NULL ? id->value : def->name.text;
    bool needs_derived_id = id != NULL && instance_id_check(service_id, NULL) != 0;
    if (needs_derived_id) {
        char label[INSTANCE_ID_MAX + 1];
        id->value = decoder_copy(d, instance_id_derive(service_id, label));
    }

    keep_service_id(r, service_id);
    int rc = take_top_checks(r, def, service_id);
    if (rc != 0)
        return rc;
    replace_skipped_checks(d, def);

    if (!needs_derived_id && !has_consul_ttl_check(def))
        return definition_describe_checks(d, def, NULL);

    rc = definition_name_checks(d, def, service_id);
    if (rc != 0)
        return rc;
    definition_add_meta(d, def, META_ID, "", service_id);
    return definition_describe_checks(d, def, service_id);
}

/* ── top-level forms ── */

static int validate_name(struct service_reader *r, const struct json_pos *p, const char *name)
{
    struct err cause;
    int rc =
        r->options->allows_stored_names ? stored_service_name_check(name, &cause) : service_name_check(name, &cause);
    if (rc != 0)
        return json_pos_error(&r->decoder.text, p, rc, "%s", cause.text);
    return 0;
}

/* Consul serves the host's address for a service whose address is its own name. A file cannot do the same, because
 * under another domain that name is a working alias. */
static void warn_of_own_name(struct decoder *d, const struct definition *def)
{
    char own_name[SERVICE_NAME_MAX + sizeof(".service.consul")];
    snprintf(own_name, sizeof(own_name), "%s.service.consul", def->name.text);
    if (cstr_equal(def->address.text, own_name))
        json_pos_warn(&d->text, &def->address.pos,
                      "this is the service's own name in Consul; remove the key to serve this host's address");
}

/* Reads one of Consul's service definitions, and adds it to the file as an instance. Its port defaults to 0. */
static int read_service(struct decoder *d, const struct field_value *v, void *reader)
{
    struct definition def = {.n_items = 0};
    if (!json_is_object(v->pos.value))
        return decoder_error(d, &v->pos, "expected an object; use \"services\" for a list");
    int rc = definition_decode(d, &v->pos, &def);
    if (rc != 0)
        return rc;

    if (def.name.text == NULL)
        return decoder_error(d, &v->pos, "\"name\" is missing from the service definition");
    rc = validate_name(reader, &def.name.pos, def.name.text);
    if (rc != 0)
        return rc;

    if (def.port.text == NULL)
        def.port = (struct field_value){.pos = v->pos, .text = "0"};
    if (strcmp(def.port.text, "0") == 0 && field_member(&v->pos, "socket_path") != NULL) {
        json_pos_warn(&d->text, &v->pos, "this service is skipped, because it listens only on a Unix socket");
        return 0;
    }

    warn_of_own_name(d, &def);
    rc = add_consul_ids(reader, &def);
    if (rc != 0)
        return rc;
    return add_instance(reader, &v->pos, def.name.text, &def);
}

/* Decodes an instance that is written as "ADDRESS:PORT". */
static int decode_endpoint(struct decoder *d, const struct json_pos *p, struct definition *def)
{
    if (!json_is_string(p->value))
        return decoder_error(d, p, "expected \"ADDRESS:PORT\" or an object");
    const char *text = json_string_value(p->value);
    struct host_port parts;
    if (!host_port_split(text, NULL, &parts) || parts.host[0] == '\0' || parts.port == NULL)
        return decoder_error(d, p, "invalid instance \"%.64s\": expected ADDRESS:PORT or [IPv6]:PORT", text);
    def->address = (struct field_value){.pos = *p, .text = decoder_copy(d, parts.host)};
    def->port = (struct field_value){.pos = *p, .text = parts.port};
    return 0;
}

/* Reads one element of a service's list of instances: an object or an endpoint. */
static int read_listed_instance(struct service_reader *r, const struct json_pos *p, const char *service)
{
    struct decoder *d = &r->decoder;
    struct definition def = {.n_items = 0};
    int rc;
    if (json_is_object(p->value))
        rc = definition_decode(d, p, &def);
    else
        rc = decode_endpoint(d, p, &def);
    if (rc != 0)
        return rc;
    if (def.name.text != NULL)
        return decoder_error(d, &def.name.pos, "the enclosing key already sets the service name; remove this key");
    replace_skipped_checks(d, &def);
    rc = definition_describe_checks(d, &def, NULL);
    if (rc != 0)
        return rc;
    return add_instance(r, p, service, &def);
}

/* Reads "NAME": [INSTANCE, ...]. */
static int read_named(struct decoder *d, const struct json_pos *p, struct service_reader *r)
{
    int rc = validate_name(r, p, p->key);
    if (rc != 0)
        return rc;
    if (!json_is_array(p->value))
        return decoder_error(d, p, "expected a list of instances, such as [\"10.0.0.5:8080\"]");
    struct json_pos_iter instances = json_pos_iter(p);
    for (struct json_pos one; json_pos_next(&instances, &one);) {
        rc = read_listed_instance(r, &one, p->key);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Reads an element of a list of Consul's definitions. */
static int read_listed_service(struct service_reader *r, const struct field_value *v)
{
    int rc = read_service(&r->decoder, v, r);
    return backup_skip_invalid(&r->decoder, r->options, "instance", v->pos.value, rc);
}

/* Reads "services", which is a list of Consul's definitions or maps service names to instances. */
static int read_services(struct decoder *d, const struct field_value *v, void *reader)
{
    bool is_map = json_is_object(v->pos.value);
    if (json_is_string(field_member(&v->pos, "name"))) /* Consul also accepts a single definition. */
        return read_service(d, v, reader);
    if (!is_map && !json_is_array(v->pos.value))
        return decoder_error(d, &v->pos, "expected a list of services, or {\"NAME\": [instances]}");
    struct json_pos_iter services = json_pos_iter(&v->pos);
    for (struct field_value one = *v; json_pos_next(&services, &one.pos);) {
        int rc;
        if (is_map)
            rc = read_named(d, &one.pos, reader);
        else
            rc = read_listed_service(reader, &one);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Reads "service". Converters from HCL write a list, with one element for each block. */
static int read_service_block(struct decoder *d, const struct field_value *v, void *reader)
{
    if (json_array_size(v->pos.value) > 0)
        return read_services(d, v, reader);
    return read_service(d, v, reader);
}

/* A field callback that accepts any value and stores nothing. */
static int skip_field(struct decoder *d, const struct field_value *v, void *reader)
{
    return 0;
}

/* Copies a string to the member of the file's backup metadata at offset v->field->arg. */
static int store_backup(struct decoder *d, const struct field_value *v, void *reader)
{
    struct service_reader *r = reader;
    if (strlen(v->text) >= BACKUP_TEXT_MAX)
        return decoder_error(d, &v->pos, "more than %d bytes", BACKUP_TEXT_MAX - 1);
    memcpy((char *)&r->file->backup + v->field->arg, v->text, strlen(v->text) + 1);
    return 0;
}

static int store_stale(struct decoder *d, const struct field_value *v, void *reader)
{
    struct service_reader *r = reader;
    r->file->backup.is_stale = true;
    return 0;
}

/* Reads the "overrides" of a backup. If the options do not allow overrides, it only warns. */
static int read_overrides(struct decoder *d, const struct field_value *v, void *reader)
{
    struct service_reader *r = reader;
    if (r->options->allows_overrides)
        return backup_read_overrides(d, &v->pos, r->options, &r->file->overrides, &r->file->n_overrides);
    json_pos_warn(&d->text, &v->pos, "a service file cannot set overrides; use `rollcall restore`");
    return 0;
}

/* Reads the "drains" of a backup, which only add to the member "draining" of its instances. */
static int read_drains(struct decoder *d, const struct field_value *v, void *reader)
{
    struct service_reader *r = reader;
    if (!r->options->allows_overrides)
        return 0;
    return backup_read_overrides(d, &v->pos, r->options, &r->file->drains, &r->file->n_drains);
}

static int read_tokens(struct decoder *d, const struct field_value *v, void *reader)
{
    struct service_reader *r = reader;
    if (r->options->is_restore)
        return backup_read_tokens(d, &v->pos, r->options, r->file);
    json_pos_warn(&d->text, &v->pos, "ignored; only `rollcall restore` restores tokens");
    return 0;
}

static int read_settings(struct decoder *d, const struct field_value *v, void *reader)
{
    struct service_reader *r = reader;
    if (!r->options->is_restore) {
        json_pos_warn(&d->text, &v->pos, "ignored; only `rollcall restore` restores shared settings");
        return 0;
    }
    r->file->settings = xstrdup(v->text);
    return 0;
}

static const struct field backup_rows[] = {
    {"version", FIELD_ANY, .store = skip_field}, /* read_root has checked it. */
    {"registry", FIELD_STRING, store_backup, .arg = offsetof(struct service_file_backup, registry)},
    {"time", FIELD_STRING, store_backup, .arg = offsetof(struct service_file_backup, time)},
    {"stale", FIELD_FLAG, .store = store_stale},
};
static const struct field_table backup_table = {"a backup", backup_rows, ARRAY_LEN(backup_rows)};

static const struct field file_rows[] = {
    {"service", FIELD_ANY, .store = read_service_block},
    {"services", FIELD_ANY, .store = read_services},
    {"backup", FIELD_OBJECT, .members = &backup_table, .hint = "{\"version\": 1, \"registry\": ID, \"time\": TIME}"},
    {"overrides", FIELD_ANY, .store = read_overrides},
    {"drains", FIELD_ANY, .store = read_drains},
    {"tokens", FIELD_ANY, .store = read_tokens},
    {"settings", FIELD_STRING, .store = read_settings},
};
static const struct field_table file_table = {"a service file", file_rows, ARRAY_LEN(file_rows)};

static const struct field top_check_rows[] = {
    {"backup", FIELD_ANY, .store = backup_check_version},
    {"check", FIELD_ANY, .store = read_top_checks},
    {"checks", FIELD_ANY, .store = read_top_checks},
};
static const struct field_table top_check_table = {"a service file", top_check_rows, ARRAY_LEN(top_check_rows)};

/* Returns whether `p` is a member of the root object. As a skips_unknown callback, it tolerates any key there. */
static bool is_top_level(struct decoder *d, const struct json_pos *p)
{
    return p->up->up == NULL;
}

/* Returns whether an unknown key is tolerated, which only top-level keys are: "check" and "checks", which read_root has
 * already read, and with a warning the settings of a Consul agent. Those are recognized by their first word, because a
 * mistyped "services" must remain an error. */
static bool skips_agent_setting(struct decoder *d, const struct json_pos *p)
{
    static const char words[] =
        " acl addresses advertise alt atlas audit auto autopilot bind bootstrap ca cache cert check client cloud "
        "config connect data datacenter default disable discard discovery dns dogstatsd domain enable encrypt "
        "experiments gossip http key leave license limits locality log max node non partition peering performance "
        "pid ports primary protocol raft read reconnect recursor recursors rejoin reporting retry rpc segment "
        "segments serf server session skip snapshot start statsd statsite syslog tagged telemetry tls translate ui "
        "unix use verify watches xds ";
    char word[32];
    snprintf(word, sizeof(word), " %.*s ", (int)strcspn(p->key, "_"), p->key);
    if (!is_top_level(d, p))
        return false;
    if (field_key_equals(p->key, "check") || field_key_equals(p->key, "checks"))
        return true;
    if (strstr(words, word) == NULL)
        return false;
    json_pos_warn(&d->text, p, "this setting of the Consul agent is ignored; see rollcalld.conf(5)");
    return true;
}

/* Reads the whole file in two passes. The first reads the top-level checks, because they may follow their services, and
 * checks a backup's version, on which everything else depends. */
static int read_root(struct service_reader *r, const struct json_pos *root)
{
    if (r->options->allows_commands) {
        r->decoder.add_command = add_command;
        r->decoder.command_arg = r->file;
    }
    r->check_decoder = r->decoder;
    r->check_decoder.skips_unknown = is_top_level;
    r->decoder.skips_unknown = skips_agent_setting;

    int rc = fields_decode(&r->check_decoder, root, &top_check_table, r);
    r->decoder.is_backup = r->check_decoder.is_backup;
    const json_t *outside = r->options->outside_checks;
    for (size_t i = 0; rc == 0 && i < json_array_size(outside); i++)
        rc = read_top_check(r, &(struct json_pos){.value = json_array_get(outside, i)});
    if (rc == 0)
        rc = fields_decode(&r->decoder, root, &file_table, r);

    if (rc == 0 && r->options->keeps_parts)
        rc = keep_loose_checks(r);
    else if (rc == 0)
        warn_of_loose_checks(r);

    list_init(&r->top);
    map_fini(&r->by_service);
    arena_fini(&r->check_decoder.arena);
    return rc;
}

/* ── whole file ── */

/* Reads the text of r->decoder as one JSON document. */
static int read_document(struct service_reader *r, size_t len)
{
    struct json_pos root;
    int rc = json_source_parse(&r->decoder.text, len, &root);
    if (rc == 0)
        rc = read_root(r, &root);
    json_source_fini(&r->decoder.text);
    return rc;
}

/* Reads the text of r->decoder as one instance of a backup. */
static int read_backup_line(struct service_reader *r, size_t len)
{
    struct field_value v = {.field = NULL};
    int rc = json_source_parse(&r->decoder.text, len, &v.pos);
    if (rc == 0)
        rc = read_listed_service(r, &v);
    else
        rc = backup_skip_invalid(&r->decoder, r->options, "a damaged line, with one or more instances", NULL, rc);
    json_source_fini(&r->decoder.text);
    return rc;
}

/* Reads a backup one instance at a time, because the tree of a whole document takes up to 17 times its size.
 * `instances` is the result of backup_find_instances. */
static int read_backup(struct service_reader *r, const char *instances, size_t len)
{
    struct json_source *source = &r->decoder.text;
    struct json_source whole = *source;
    struct buf head = {0};
    buf_append(&head, whole.text, (size_t)(instances - whole.text));
    buf_puts(&head, BACKUP_END);
    source->text = buf_cstr(&head);
    int rc = read_document(r, head.len);
    buf_fini(&head);

    const char *end = whole.text + len - strlen(BACKUP_END);
    for (const char *line = instances; rc == 0 && line < end;) {
        const char *newline = memchr(line, '\n', (size_t)(end - line));
        const char *object_end = newline[-1] == ',' ? newline - 1 : newline;
        *source = whole;
        source->text = line;
        source->counted = NULL;
        source->lines_before = json_pos_line(&whole, &(struct json_pos){.at = line}) - 1;
        rc = read_backup_line(r, (size_t)(object_end - line));
        line = newline + 1;
    }
    *source = whole;
    return rc;
}

/* Completes the file's parts. Only Consul's definitions can receive checks, so other files need no copy of the text. */
static void keep_text(struct service_reader *r, size_t len)
{
    struct service_file_parts *parts = &r->file->parts;
    parts->has_commands = r->file->commands != NULL;
    parts->label = xstrdup(r->options->label);
    if (parts->service_ids == NULL)
        return;
    parts->len = len;
    parts->text = xstrndup(r->decoder.text.text, len);
}

/* Returns 0 after a warning, or ERR_BADARG. Consul's directory usually has consul.hcl, without any service. */
static int report_hcl(const struct service_file_options *o, struct buf *warnings, struct err *e)
{
    enum { STEM_MAX = 40 }; /* A longer name would truncate the command. */
    const char *slash = strrchr(o->label, '/');
    const char *name = slash != NULL ? slash + 1 : o->label;
    size_t stem_len = strlen(name) - strlen(".hcl");
    char stem[STEM_MAX + 1] = "FILE";
    if (stem_len <= STEM_MAX)
        CSTR_COPY_N(stem, name, stem_len);
    struct err problem;
    err_set(&problem, ERR_BADARG,
            "%.64s: HCL is not supported, so this file registers nothing; convert it with: hcl2json %s.hcl >%s.json",
            name, stem, stem);
    if (o->rejects_hcl)
        return err_set(e, ERR_BADARG, "%s", problem.text);
    if (warnings != NULL)
        buf_printf(warnings, "%s\n", problem.text);
    return 0;
}

int service_file_parse(const char *text, size_t len, const struct service_file_options *o, struct service_file *out,
                       struct buf *warnings, struct err *e)
{
    struct service_reader r = {
        .decoder.text = {.label = o->label, .text = text, .warnings = warnings, .err = e}, .options = o, .file = out};
    *out = (struct service_file){.n = 0};
    list_init(&r.top);

    const char *extension = strrchr(o->label, '.');
    if (cstr_equal(extension, ".hcl") && !o->is_restore)
        return report_hcl(o, warnings, e);
    if (o->is_in_directory && !cstr_equal(extension, ".json")) {
        if (warnings != NULL)
            buf_printf(warnings, "%s: this file registers nothing; write it in JSON, with a name that ends in .json\n",
                       o->label);
        return 0;
    }

    const char *instances = o->is_restore ? backup_find_instances(text, len) : NULL;
    int rc = instances != NULL ? read_backup(&r, instances, len) : read_document(&r, len);
    if (rc == 0)
        rc = items_reject_duplicates(&r.decoder, o, out);
    if (rc == 0 && o->keeps_parts)
        keep_text(&r, len);

    if (rc != 0)
        service_file_fini(out);
    arena_fini(&r.decoder.arena);
    return rc;
}

static void parts_fini(struct service_file_parts *parts)
{
    while (parts->loose_checks != NULL) {
        struct loose_check *next = parts->loose_checks->next;
        json_decref(parts->loose_checks->value);
        free(parts->loose_checks);
        parts->loose_checks = next;
    }
    json_decref(parts->service_ids);
    json_decref(parts->outside_checks);
    free(parts->label);
    free(parts->text);
}

void service_file_fini(struct service_file *f)
{
    parts_fini(&f->parts);
    for (size_t i = 0; i < f->n; i++)
        spec_unref(f->items[i].spec);
    while (f->commands != NULL) {
        struct service_command *next = f->commands->next;
        free(f->commands);
        f->commands = next;
    }
    free(f->items);
    free(f->overrides);
    free(f->drains);
    free(f->tokens);
    free(f->settings);
    *f = (struct service_file){.n = 0};
}
