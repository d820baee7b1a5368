/* Converts a service that is imported from Consul's catalog into an instance. Like those of catalog/register, it has an
 * external node, and one check that is never run and has the status of Consul's worst. An error affects only this
 * service. */
#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/core/registration.h"
#include "control/sync/consul.h"
#include "nameserver/publish/publish.h"

#define TAGS_MAX        256
#define META_MAX        128
#define PORTS_MAX       64
#define NUMBER_TEXT_MAX 24

/* An instance spec under construction. `in` points into the JSON and the other members. */
struct consul_fields {
    struct spec_input in;
    const char *tags[TAGS_MAX];
    struct meta meta[META_MAX];
    struct port_input ports[PORTS_MAX];
    char port_numbers[PORTS_MAX][NUMBER_TEXT_MAX];
    char node_meta_keys[META_MAX][META_KEY_MAX + 1];
    char port[NUMBER_TEXT_MAX], weight[NUMBER_TEXT_MAX], warning_weight[NUMBER_TEXT_MAX];
    char id[INSTANCE_ID_MAX + 1], source[SOURCE_MAX + 1], output[CHECKS_REASON_MAX];
    const char *warning;
};

const char *consul_string(const json_t *object, const char *key)
{
    return cstr_or_empty(json_string_value(json_object_get(object, key)));
}

/* ── health ── */

/* Without a check, the status is passing. Maintenance and the failure of a node are critical checks. */
static enum check_status status_of(const json_t *check)
{
    if (check == NULL || strcmp(consul_string(check, "Status"), "passing") == 0)
        return CHECK_PASSING;
    if (strcmp(consul_string(check, "Status"), "warning") == 0)
        return CHECK_WARNING;
    return CHECK_CRITICAL;
}

void consul_index_checks(struct consul_entry *entry)
{
    size_t i;
    json_t *check;
    json_array_foreach (json_object_get(entry->node, "Checks"), i, check) {
        const char *id = consul_string(check, "ServiceID");
        bool is_worse = status_of(check) > status_of(json_object_get(entry->worst_checks, id));
        bool is_udp = strcmp(consul_string(check, "Type"), "udp") == 0;
        if (is_worse && json_object_set_nocheck(entry->worst_checks, id, check) != 0)
            exit_out_of_memory();
        if (is_udp && json_object_set_nocheck(entry->udp_checks, id, check) != 0)
            exit_out_of_memory();
    }
}

static void add_meta(struct consul_fields *f, const char *key, const char *value)
{
    if (f->in.n_meta < META_MAX)
        f->meta[f->in.n_meta++] = (struct meta){.key = key, .value = value};
    else
        f->warning = "it has too much metadata, so some is omitted";
}

/* The output of Consul's check is left out, because each change would be a write. */
static void read_health(const struct consul_entry *entry, const char *id, struct consul_fields *f)
{
    static const char *const external_check = CONSUL_CHECK;
    const json_t *check = json_object_get(entry->worst_checks, id);
    const json_t *node_check = json_object_get(entry->worst_checks, "");
    if (status_of(node_check) > status_of(check))
        check = node_check;
    const char *status = check_status_name(status_of(check));
    f->in.checks = &external_check;
    f->in.n_checks = 1;
    add_meta(f, META_CONSUL_IMPORT, json_object_get(entry->udp_checks, id) != NULL ? "udp" : ATTRIBUTE_FLAG_SET);
    add_meta(f, META_RESULT "1", status);
    if (check == NULL)
        return;
    snprintf(f->output, sizeof(f->output), "Consul's check %.100s is %s", consul_string(check, "CheckID"), status);
    add_meta(f, META_OUTPUT "1", f->output);
}

/* ── the service ── */

static const char *number_text(const json_t *object, const char *key, char out[NUMBER_TEXT_MAX])
{
    snprintf(out, NUMBER_TEXT_MAX, "%g", json_number_value(json_object_get(object, key)));
    return out;
}

/* As in Consul, a service whose address is empty or is its own name has the address of its node. */
static void read_address(const struct consul_entry *entry, const char *service, struct consul_fields *f)
{
    const char *node_address = consul_string(entry->node, "Address");
    f->in.address = consul_string(entry->service, "Address");
    if (f->in.address[0] == '\0' || publish_is_service_name(entry->publisher, f->in.address, service))
        f->in.address = node_address;
    if (strcmp(f->in.address, node_address) != 0)
        add_meta(f, META_NODE_ADDRESS, node_address);
}

/* Since Consul 1.22, a service may have named "Ports" instead of a "Port", of which one is the default. */
static void read_ports(const json_t *service, struct consul_fields *f)
{
    size_t i;
    const json_t *port;
    f->in.port = number_text(service, "Port", f->port);
    json_array_foreach (json_object_get(service, "Ports"), i, port) {
        if (strcmp(f->port, "0") == 0 && json_is_true(json_object_get(port, "Default")))
            number_text(port, "Port", f->port);
        const char *name = consul_string(port, "Name");
        if (f->in.n_ports == PORTS_MAX || !port_name_is_valid(name)) {
            f->warning = "some named ports are omitted, because they are too many or their names are invalid";
            continue;
        }
        const char *number = number_text(port, "Port", f->port_numbers[f->in.n_ports]);
        f->ports[f->in.n_ports++] = (struct port_input){.name = name, .number = number};
    }
}

static void read_weights(const json_t *weights, struct consul_fields *f)
{
    if (json_number_value(json_object_get(weights, "Passing")) == 0)
        return;
    f->in.weight = number_text(weights, "Passing", f->weight);
    number_text(weights, "Warning", f->warning_weight);
    if (strcmp(f->weight, "1") != 0 || strcmp(f->warning_weight, "1") != 0)
        add_meta(f, META_WARNING_WEIGHT, f->warning_weight);
}

static void read_tags(const json_t *tags, struct consul_fields *f)
{
    size_t i;
    const json_t *tag;
    json_array_foreach (tags, i, tag)
        if (f->in.n_tags == TAGS_MAX)
            f->warning = "it has too many tags, so some are omitted";
        else if (!cstr_is_empty(json_string_value(tag)))
            f->tags[f->in.n_tags++] = json_string_value(tag);
}

/* Skips the keys that have a meaning here, with which a service could otherwise forge its health or its origin. */
static void read_meta(const struct consul_entry *entry, struct consul_fields *f)
{
    const char *key;
    const json_t *value;
    json_object_foreach (json_object_get(entry->service, "Meta"), key, value)
        if (json_is_string(value) && !meta_key_is_reserved(key))
            add_meta(f, key, json_string_value(value));
    json_object_foreach (json_object_get(entry->node, "Meta"), key, value) {
        if (f->in.n_meta == META_MAX || cstr_is_empty(json_string_value(value)))
            continue;
        char *prefixed = f->node_meta_keys[f->in.n_meta];
        snprintf(prefixed, META_KEY_MAX + 1, META_NODE_META "%s", key);
        add_meta(f, prefixed, json_string_value(value));
    }
}

int consul_read(const void *arg, const struct etcd_kv *kv, struct import_instance *out, struct err *e)
{
    const struct consul_entry *entry = arg;
    const char *service = consul_string(entry->service, "Service");
    const char *id = consul_string(entry->service, "ID");
    const char *node = consul_string(entry->node, "Node");
    int rc = service_name_check(service, e);
    if (rc != 0)
        return rc;
    CSTR_COPY(out->service, service);

    struct consul_fields f = {.in = {.author = AUTHOR_ADMIN, .node = ""}}; /* It belongs to no node of the cluster. */
    f.in.tags = f.tags;
    f.in.meta = f.meta;
    f.in.ports = f.ports;
    f.in.id = instance_id_derive(kv->key, f.id);
    snprintf(f.source, sizeof(f.source), SOURCE_CONSUL "%s", node);
    f.in.source = f.source;

    add_meta(&f, META_ID, id);
    add_meta(&f, META_NODE, node);
    read_health(entry, id, &f);
    read_address(entry, service, &f);
    read_ports(entry->service, &f);
    if (strcmp(f.port, "0") == 0 && consul_string(entry->service, "SocketPath")[0] != '\0')
        return err_set(e, ERR_BADARG, "it listens only on a Unix socket");
    read_weights(json_object_get(entry->service, "Weights"), &f);
    read_tags(json_object_get(entry->service, "Tags"), &f);
    read_meta(entry, &f);

    out->warning = f.warning;
    if (!service_name_is_in_dns(service))
        out->warning = "a service with a dot in its name is not served in DNS";
    return registration_spec_new(entry->registry, service, &f.in, &out->spec, e);
}
