/* Formats and parses the etcd value of an instance. Different versions of rollcall share these values, and operators
 * may edit them by hand. The format is therefore text, unknown fields are skipped, and every field is validated. The
 * error message names the field that is invalid, too long or inconsistent with the key. */
#include "cluster/store/record.h"

#include <stdio.h>
#include <string.h>

#include "cluster/fields.h"
#include "registry/registry.h"

#define VALUE_MAX (1024 * 1024) /* Larger than any value that the highest configurable limits allow. */

/* The highest configurable limits. Local limits do not apply, because another node has already accepted the
 * instance. */
static const struct spec_limits limits = {
    .tags = 256, .meta = 1024, .ports = 256, .checks = 64, .meta_bytes = 60 * 1024, .is_stored = true};

/* These attributes are fields of the header, which earlier versions skip. They would reject an unknown attribute. */
#define IN_HEADER (1U << ATTRIBUTE_AUTHOR | 1U << ATTRIBUTE_NODE | 1U << ATTRIBUTE_BOUND | 1U << ATTRIBUTE_CLIENT)

struct record_header {
    const char *owner, *state, *reason, *service;
    struct spec_input in;
    uint64_t lease_ms, is_draining, has_passed, held_until_ms;
};

#define TEXT(member)   offsetof(struct record_header, member), false
#define NUMBER(member) offsetof(struct record_header, member), true

static const struct record_field rows[] = {
    {"owner", TEXT(owner)},         {"state", TEXT(state)},
    {"why", TEXT(reason)},          {"draining", NUMBER(is_draining)},
    {"passed", NUMBER(has_passed)}, {"check_tags", TEXT(in.check_tags)},
    {"service", TEXT(service)},     {"id", TEXT(in.id)},
    {"address", TEXT(in.address)},  {"port", TEXT(in.port)},
    {"weight", TEXT(in.weight)},    {"priority", TEXT(in.priority)},
    {"author", TEXT(in.author)},    {"node", TEXT(in.node)},
    {"bound", TEXT(in.bound)},      {"client", TEXT(in.client)},
    {"lease_ms", NUMBER(lease_ms)}, {"held_until_ms", NUMBER(held_until_ms)},
};
#define N_ROWS (sizeof(rows) / sizeof(rows[0]))

size_t record_path(const char *service, const char *id, char out[RECORD_PATH_MAX])
{
    size_t len = strlen(label_fold(service, out));
    out[len++] = '/';
    return len + strlen(label_fold(id, out + len));
}

bool record_path_is_valid(const char *path)
{
    char service[RECORD_PATH_MAX], expected[RECORD_PATH_MAX];
    const char *slash = strchr(path, '/');
    if (slash == NULL || strlen(path) >= RECORD_PATH_MAX)
        return false;
    (void)snprintf(service, sizeof(service), "%.*s", (int)(slash - path), path);
    if (service_name_check(service, NULL) != 0 || instance_id_check(slash + 1, NULL) != 0)
        return false;
    (void)record_path(service, slash + 1, expected);
    return strcmp(expected, path) == 0;
}

/* ── writing ── */

static const char *number_unless(uint16_t n, int omitted, char out[8])
{
    (void)snprintf(out, 8, "%u", n);
    return n != omitted ? out : NULL;
}

void record_write(const struct store_op *op, const char *owner, uint64_t wall_ms, struct buf *out)
{
    struct record_header h = {.service = op->service, .in.id = op->id};
    if (op->kind == STORE_DELETE) {
        h.held_until_ms = wall_ms + op->hold_ms;
        fields_format(rows, N_ROWS, &h, out);
        return;
    }
    const struct instance_spec *d = op->spec;
    char address[ADDRESS_TEXT_MAX], port[8], weight[8], priority[8], reason[CHECKS_REASON_MAX];
    char tags[CHECK_TAGS_SIZE];
    h.owner = owner;
    h.state = instance_state_name(op->state);
    h.reason = op->checks != NULL ? checks_reason(op->checks, reason) : NULL;
    if (op->state == STATE_CRITICAL && op->owner != NULL && op->owner->is_down)
        h.reason = NODE_DOWN_REASON;
    h.is_draining = op->is_draining;
    h.has_passed = op->has_passed;
    if (d->n_check_tags > 0)
        h.in.check_tags = spec_check_tags(d, tags);
    h.in.address = spec_address(d, address);
    h.in.port = number_unless(d->port, -1, port); /* Always written, even 0, because the parser requires it. */
    h.in.weight = number_unless(d->weight, 1, weight);
    h.in.priority = number_unless(d->priority, 0, priority);
    h.lease_ms = d->lease_ms;
    ATTRIBUTE_FOREACH (id)
        if ((IN_HEADER & 1U << id) != 0)
            attribute_add(&h.in, NULL, id, NULL, attribute_text(d, id));
    fields_format(rows, N_ROWS, &h, out);
    if (spec_n_registered_tags(d) + d->n_meta + d->n_ports + d->n_checks > 0 || d->has_extra) {
        buf_putc(out, '\n');
        spec_text_write_except(d, IN_HEADER, out);
    }
}

/* ── reading ── */

static bool find_state(const char *name, uint8_t *out)
{
    for (uint8_t s = STATE_STARTING; name != NULL && s <= STATE_LOST; s++) {
        if (strcmp(instance_state_name(s), name) == 0) {
            *out = s;
            return true;
        }
    }
    return false;
}

static int check_names(const struct record_header *h, const char *path, struct err *e)
{
    char expected[RECORD_PATH_MAX];
    if (h->service == NULL || h->in.id == NULL)
        return err_set(e, ERR_FORMAT, "%s is missing", h->service == NULL ? "service" : "id");
    int rc = service_name_check(h->service, e);
    if (rc == 0)
        rc = instance_id_check(h->in.id, e);
    if (rc != 0)
        return rc;
    (void)record_path(h->service, h->in.id, expected);
    return strcmp(expected, path) == 0
               ? 0
               : err_set(e, ERR_FORMAT, "the record does not match its etcd key; expected the key %s", expected);
}

static int read_instance(struct record_reader *r, const struct record_header *h, char *attributes, struct record *out,
                         struct err *e)
{
    struct spec_input in = h->in;
    in.lease_ms = (uint32_t)h->lease_ms;
    if (h->owner == NULL || !node_name_is_valid(h->owner))
        return err_set(e, ERR_FORMAT, "invalid owner: expected a node name");
    if (h->in.address == NULL || h->in.port == NULL || h->lease_ms > UINT32_MAX)
        return err_set(e, ERR_FORMAT, "address, port or lease_ms is missing or too large");
    if (!find_state(h->state, &out->state))
        return err_set(e, ERR_FORMAT, "unknown instance state \"%.16s\"", h->state != NULL ? h->state : "");
    out->is_draining = h->is_draining != 0;
    out->has_passed = h->has_passed != 0;
    out->owner = h->owner;
    out->health_reason = h->reason;
    int rc = 0;
    if (*attributes != '\0')
        rc = spec_text_read(&r->attributes, attributes, &in, e);
    ATTRIBUTE_FOREACH (id)
        if ((IN_HEADER & 1U << id) != 0)
            attribute_add(&in, NULL, id, NULL, attribute_input(&h->in, id));
    return rc == 0 ? spec_new(&in, &limits, &out->spec, e) : rc;
}

int record_read(struct record_reader *r, const char *path, const char *value, size_t len, struct record *out,
                struct err *e)
{
    struct record_header h = {0};
    char *attributes;
    *out = (struct record){0};
    if (len > VALUE_MAX || memchr(value, '\0', len) != NULL)
        return err_set(e, ERR_FORMAT, "invalid record: expected text of at most %d bytes", VALUE_MAX);
    buf_reset(&r->text);
    buf_append(&r->text, value, len);
    char *text = (char *)buf_reserve(&r->text, 1);
    if (text == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    *text = '\0';
    int rc = fields_parse(rows, N_ROWS, (char *)r->text.data, &h, &attributes, e);
    if (rc == 0)
        rc = check_names(&h, path, e);
    if (rc != 0)
        return rc;
    out->service = h.service;
    out->id = h.in.id;
    out->held_until_ms = h.held_until_ms;
    return h.held_until_ms != 0 ? 0 : read_instance(r, &h, attributes, out, e);
}

void record_reader_fini(struct record_reader *r)
{
    buf_fini(&r->text);
    spec_text_fini(&r->attributes);
}
