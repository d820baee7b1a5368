#include "control/store/io/sqlite_ops.h"

#include <stdio.h>

#include "base/io/clock.h"
#include "model/registry/registry.h"
#include "model/spec/spec.h"

#define NAME_KEY_SIZE   (SERVICE_NAME_MAX + INSTANCE_ID_MAX + 2)
#define STATE_TEXT_SIZE (SQLITE_STATE_SIZE + DRAIN_NOTE_SIZE)

/* Writes SERVICE/ID in folded form. Returns false if a name is too long. */
static bool make_key(const struct sqlite_write *op, char key[NAME_KEY_SIZE])
{
    size_t service_len = strlen(op->service);
    if (service_len > SERVICE_NAME_MAX || strlen(op->id) > INSTANCE_ID_MAX)
        return false;
    label_fold(op->service, key);
    key[service_len] = '/';
    label_fold(op->id, key + service_len + 1);
    return true;
}

static struct sqlite_row named_row(enum sqlite_table table, const char *key, const struct sqlite_write *op)
{
    struct sqlite_row row = {.table = table};
    row.fields[COLUMN_KEY] = sqlite_text(key);
    row.fields[COLUMN_SERVICE] = sqlite_text(op->service);
    row.fields[COLUMN_ID] = sqlite_text(op->id);
    return row;
}

/* The row borrows `state`. */
static void set_health(struct sqlite_row *row, const struct sqlite_write *op, char state[STATE_TEXT_SIZE])
{
    char *end = stpcpy(state, instance_state_name((enum instance_state)op->state));
    if (finding_is_notable(op->finding) || op->evidence.is_recorded) {
        *end++ = ' ';
        end = stpcpy(end, finding_rules[op->finding].name);
    }
    if (op->evidence.is_recorded) {
        *end++ = ' ';
        (void)stored_evidence_format(op->evidence, end);
    }
    if (op->drain_note != NULL)
        snprintf(strchr(end, '\0'), 1 + DRAIN_NOTE_SIZE, "\n%s", op->drain_note);
    row->fields[COLUMN_STATE] = sqlite_text(state);
    row->fields[COLUMN_DRAINING] = sqlite_integer(op->drains);
    row->fields[COLUMN_CHECK_TAGS] = sqlite_text(op->check_tags);
}

/* Inserts or updates an instance, and deletes its re-registration block. */
static int write_put(struct sqlite_writer *w, const char *key, const struct sqlite_write *op, bool has_holds)
{
    struct sqlite_row row = named_row(TABLE_INSTANCE, key, op);
    char state[STATE_TEXT_SIZE];
    set_health(&row, op, state);
    row.fields[INSTANCE_ADDRESS] = sqlite_text(op->address);
    row.fields[INSTANCE_PORT] = sqlite_integer(op->port);
    row.fields[INSTANCE_WEIGHT] = sqlite_integer(op->weight);
    row.fields[INSTANCE_PRIORITY] = sqlite_integer(op->priority);
    row.fields[INSTANCE_LEASE_MS] = sqlite_integer(op->lease_ms);
    row.fields[INSTANCE_ATTRIBUTES] = sqlite_text(op->attributes);
    int code = sqlite_writer_put(w, &row);
    if (code != SQLITE_OK || !has_holds)
        return code;
    return sqlite_writer_delete(w, TABLE_HOLD, key);
}

static int write_hold(struct sqlite_writer *w, const char *key, const struct sqlite_write *op)
{
    struct sqlite_row row = named_row(TABLE_HOLD, key, op);
    char id[INSTANCE_ID_MAX + sizeof(" 4294967295")];
    if (op->drains != 0) {
        row.fields[COLUMN_ID].bytes = id;
        row.fields[COLUMN_ID].len = (size_t)snprintf(id, sizeof(id), "%s%c%u", op->id, '\0', op->drains);
    }
    row.fields[HOLD_UNTIL_MS] = sqlite_integer((int64_t)(clock_wall_us() / 1000 + op->hold_ms));
    return sqlite_writer_put(w, &row);
}

/* Deletes an instance. Blocks its re-registration for op->hold_ms or, if that is 0, deletes any existing block. */
static int write_delete(struct sqlite_writer *w, const char *key, const struct sqlite_write *op, bool has_holds)
{
    int code = sqlite_writer_delete(w, TABLE_INSTANCE, key);
    if (code != SQLITE_OK)
        return code;
    if (op->hold_ms > 0)
        return write_hold(w, key, op);
    if (!has_holds)
        return SQLITE_OK;
    return sqlite_writer_delete(w, TABLE_HOLD, key);
}

static int write_state(struct sqlite_writer *w, const char *key, const struct sqlite_write *op)
{
    struct sqlite_row changes = named_row(TABLE_INSTANCE, key, op);
    char state[STATE_TEXT_SIZE];
    set_health(&changes, op, state);
    return sqlite_writer_update(w, &changes, COLUMN_STATE, COLUMN_CHECK_TAGS);
}

/* Saves the health state of a static instance, or deletes it for STATE_NONE. */
static int write_static_health(struct sqlite_writer *w, const char *key, const struct sqlite_write *op)
{
    if (op->state == STATE_NONE)
        return sqlite_writer_delete(w, TABLE_STATIC_HEALTH, key);
    struct sqlite_row row = named_row(TABLE_STATIC_HEALTH, key, op);
    char state[STATE_TEXT_SIZE];
    set_health(&row, op, state);
    return sqlite_writer_put(w, &row);
}

static int put_value(struct sqlite_writer *w, enum sqlite_table table, const char *key, const void *value, size_t len)
{
    struct sqlite_row row = {.table = table};
    row.fields[COLUMN_KEY] = sqlite_text(key);
    row.fields[COLUMN_VALUE] = sqlite_blob(value, len);
    return sqlite_writer_put(w, &row);
}

/* Inserts or updates a setting, or deletes it if its value is NULL. */
static int write_setting(struct sqlite_writer *w, const struct registry_setting *setting)
{
    char key[2 * SETTING_KEY_MAX];
    snprintf(key, sizeof(key), "%s/%s", setting_kind_name(setting->kind), setting->key);
    if (setting->value == NULL)
        return sqlite_writer_delete(w, TABLE_SETTING, key);
    return put_value(w, TABLE_SETTING, key, setting->value, setting->len);
}

int sqlite_write_op(struct sqlite_writer *w, const struct sqlite_write *op, bool has_holds)
{
    char key[NAME_KEY_SIZE];
    if (op->kind != STORE_SETTING && !make_key(op, key))
        return SQLITE_TOOBIG;
    switch (op->kind) {
    case STORE_PUT:
        return write_put(w, key, op, has_holds);
    case STORE_DELETE:
        return write_delete(w, key, op, has_holds);
    case STORE_STATE:
        return write_state(w, key, op);
    case STORE_HEALTH:
        return write_static_health(w, key, op);
    case STORE_SETTING:
        return write_setting(w, &op->setting);
    case STORE_PROXY:
    case STORE_SYNC:
        break; /* Only shared (cluster) stores receive these operations. */
    }
    return SQLITE_MISUSE;
}

int sqlite_write_kv(void *writer, const char *key, const void *value, size_t len)
{
    if (len == 0)
        return sqlite_writer_delete(writer, TABLE_KV, key);
    return put_value(writer, TABLE_KV, key, value, len);
}

int sqlite_write_heartbeat(struct sqlite_writer *w, const struct sqlite_heartbeat *heartbeat)
{
    struct sqlite_row row = {.table = TABLE_SERVER};
    row.fields[COLUMN_KEY] = sqlite_text("");
    row.fields[SERVER_ALIVE_MS] = sqlite_integer((int64_t)heartbeat->wall_ms);
    row.fields[SERVER_BOOT_ID] = sqlite_text(heartbeat->boot_id);
    row.fields[SERVER_BOOT_MS] = sqlite_integer((int64_t)heartbeat->mono_ms);
    row.fields[SERVER_REVISION] = sqlite_integer((int64_t)heartbeat->revision);
    return sqlite_writer_put(w, &row);
}

struct purge {
    struct sqlite_writer *writer;
    int64_t now_ms;
    uint64_t n_left;
    int code; /* result of the last deletion */
};

static bool purge_hold(const struct sqlite_row *row, bool is_intact, void *arg)
{
    struct purge *p = arg;
    if (is_intact && row->fields[HOLD_UNTIL_MS].number <= p->now_ms)
        p->code = sqlite_writer_delete(p->writer, TABLE_HOLD, row->fields[COLUMN_KEY].bytes);
    else
        p->n_left++;
    return p->code == SQLITE_OK;
}

int sqlite_purge_holds(struct sqlite_writer *w, uint64_t *n_left)
{
    struct purge p = {.writer = w, .now_ms = (int64_t)(clock_wall_us() / 1000)};
    int code = sqlite_table_scan(w->db, TABLE_HOLD, purge_hold, &p);
    *n_left = p.n_left;
    if (code != SQLITE_OK)
        return code;
    return p.code;
}
