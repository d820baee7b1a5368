/* What one server has acknowledged, the next one loads unchanged. */
#include <stdio.h>
#include <string.h>

#include "base/must.h"
#include "cluster/store/record.h"
#include "tests/fuzz/journey/journey.h"

/* ── comparing two servers ── */

static const struct registry_setting *find_setting(const struct registry *r, const struct registry_setting *wanted)
{
    uint64_t cursor = 0;
    const struct registry_setting *s;
    while ((s = registry_next_setting(r, &cursor)) != NULL)
        if (s->kind == wanted->kind && strcmp(s->key, wanted->key) == 0)
            return s;
    return NULL;
}

/* Checks that the registry `other` has a setting or a registered instance too. */
static int expect_in(const struct store_op *op, void *other)
{
    bool is_equal = true;
    if (op->kind == STORE_SETTING) {
        const struct registry_setting *s = find_setting(other, op->setting);
        is_equal = s != NULL && s->len == op->setting->len && memcmp(s->value, op->setting->value, s->len) == 0;
    } else if (op->kind == STORE_PUT) {
        const struct instance *i = registry_find(other, op->service, op->id);
        is_equal = i != NULL && spec_equal(i->spec, op->spec) && i->drains == op->drains;
    }
    if (!is_equal)
        printf("# differs: %s %s%s\n", op->service, op->id, op->setting != NULL ? op->setting->key : "");
    must(is_equal);
    return 0;
}

static int count_block(const struct store_op *op, void *count)
{
    *(size_t *)count += op->kind == STORE_DELETE;
    return 0;
}

static size_t count_blocks(const struct server *s)
{
    size_t n = 0;
    must(registry_save(s->registry, s->time->now_ms, count_block, &n) == 0);
    return n;
}

static void compare(struct server *from, struct server *to)
{
    must(registry_save(from->registry, from->time->now_ms, expect_in, to->registry) == 0);
    must(registry_save(to->registry, to->time->now_ms, expect_in, from->registry) == 0);
    must(count_blocks(from) == count_blocks(to));
}

/* ── the stores ── */

void restart_from_sqlite(struct server *from, struct server *to)
{
    puts("# restart from SQLite");
    server_close_sqlite(from);
    server_open_sqlite(to, false);
    compare(from, to);
}

static void load_instance_value(struct server *to, const struct store_op *op)
{
    char path[RECORD_PATH_MAX];
    struct buf value = {0};
    record_path(op->service, op->id, path);
    record_write(op, "node", 0, &value);

    struct record_reader reader = {0};
    struct record r;
    must(record_path_is_valid(path));
    must(record_read(&reader, path, (const char *)value.data, value.len, &r, NULL) == 0);
    const struct store_record stored = {.service = r.service,
                                        .id = r.id,
                                        .spec = r.spec,
                                        .state = r.state,
                                        .finding = r.finding,
                                        .evidence = r.evidence,
                                        .drains = r.drains,
                                        .hold_ms = r.blocked_until_ms};
    must(core_restore(to->core, &stored, to->time) == 0);
    spec_unref(r.spec);
    record_reader_fini(&reader);
    buf_fini(&value);
}

static int load_value(const struct store_op *op, void *arg)
{
    struct server *to = arg;
    if (op->kind == STORE_SETTING) /* etcd has its value as it is. */
        must(core_restore(to->core, &(struct store_record){.setting = op->setting}, to->time) == 0);
    else if (op->kind != STORE_HEALTH)
        load_instance_value(to, op);
    return 0;
}

void restart_from_etcd(struct server *from, struct server *to)
{
    puts("# restart from etcd's records");
    server_close_sqlite(from);
    must(registry_save(from->registry, from->time->now_ms, load_value, to) == 0);
    compare(from, to);
    server_open_sqlite(to, true);
}
