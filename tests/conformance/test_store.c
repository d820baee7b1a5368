/* Conformance tests that run against every store backend. Durable stores are also closed and reopened to verify what
 * they have persisted. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/buf.h"
#include "model/registry/registry.h"
#include "model/spec/spec.h"
#include "control/store/io/sqlite.h"
#include "tests/lib/c/heap.h"

#define MANY      1000
#define POLLS_MAX 100000 /* Limit on polls, which are 1 ms apart; generous, because the disk may be busy. */

struct fixture {
    const struct store_vtable *vtable;
    struct store *store;
    char directory[64], path[128];
    unsigned wakes;
    uint64_t next_ticket, last_completed;
};

static void wake(void *arg)
{
    __atomic_add_fetch(&((struct fixture *)arg)->wakes, 1, __ATOMIC_RELAXED);
}

static void open_store(struct fixture *f)
{
    struct err e = {.text = ""};
    if (f->vtable->open(f->path, wake, f, &f->store, &e) != 0)
        fail_msg("%s: %s", f->vtable->name, e.text);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    f->vtable = *(const struct store_vtable **)*state;
    strcpy(f->directory, "/tmp/rollcall-store-XXXXXX");
    assert_non_null(mkdtemp(f->directory));
    snprintf(f->path, sizeof(f->path), "%s/store", f->directory);
    open_store(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    f->vtable->close(f->store);
    char lock[sizeof(f->path) + 8];
    snprintf(lock, sizeof(lock), "%s.lock", f->path);
    unlink(f->path);
    unlink(lock);
    assert_int_equal(rmdir(f->directory), 0);
    free(f);
    return 0;
}

static struct instance_spec *make_spec(unsigned n)
{
    static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 1000};
    static const char *const tags[] = {"blue", "version=1.2"}, *const checks[] = {"tcp://:80 interval=5s", "ttl 15s"};
    static const struct meta meta[] = {{"path", "/a=b"}, {"empty", ""}};
    static const struct port_input ports[] = {{"http", "8080"}, {"stats", "9/udp"}};
    char id[16], weight[8];
    struct instance_spec *d;
    snprintf(id, sizeof(id), "id-%u", n);
    snprintf(weight, sizeof(weight), "%u", n % 100 + 1);
    struct spec_input in = {.id = id,
                            .address = "10.0.0.1,2001:db8::1",
                            .port = "80",
                            .lease_ms = 30000,
                            .weight = weight,
                            .priority = "7",
                            .tags = tags,
                            .n_tags = 2,
                            .meta = meta,
                            .n_meta = 2,
                            .ports = ports,
                            .n_ports = 2,
                            .checks = checks,
                            .n_checks = 2};
    assert_int_equal(spec_new(&in, &limits, &d, NULL), 0);
    return d;
}

static int submit(struct fixture *f, struct store_op op)
{
    op.ticket = f->next_ticket + 1;
    int rc = f->vtable->submit(f->store, &op);
    f->next_ticket += rc == 0;
    return rc;
}

static void put(struct fixture *f, unsigned n, enum instance_state state)
{
    struct instance_spec *d = make_spec(n);
    struct store_op op = {.kind = STORE_PUT, .service = "Web_1", .id = d->id, .spec = d, .state = (uint8_t)state};
    assert_int_equal(submit(f, op), 0);
    spec_unref(d); /* The store takes its own reference if it needs one. */
}

/* Polls until all submitted operations have completed. Verifies that each succeeds exactly once, in submission
 * order. */
static void await_completions(struct fixture *f)
{
    struct store_update done[7];
    for (unsigned polls = 0; f->last_completed < f->next_ticket; polls++) {
        size_t n = f->vtable->poll(f->store, done, 7);
        assert_true(n <= 7 && polls < POLLS_MAX);
        for (size_t i = 0; i < n; i++) {
            assert_int_equal(done[i].ticket, ++f->last_completed);
            assert_int_equal(done[i].kind, UPDATE_DONE);
        }
        if (n == 0)
            usleep(1000); /* Wait for the store thread's disk I/O; POLLS_MAX bounds the wait. */
    }
    assert_int_equal(f->vtable->poll(f->store, done, 7), 0);
}

/* Waits for the first wake-up. A store thread publishes a completion first, so a poll can precede the wake-up. */
static void await_wake(struct fixture *f)
{
    for (unsigned polls = 0; polls < POLLS_MAX; polls++) {
        if (__atomic_load_n(&f->wakes, __ATOMIC_RELAXED) > 0)
            return;
        usleep(1000);
    }
}

/* ── stored records ── */

struct contents {
    unsigned n, draining, blocked, n_saved_states;
    enum instance_state saved_state; /* State in the last saved-health record that was loaded. */
    uint64_t hold_ms;                /* Remaining time of the last re-registration block that was loaded. */
    bool has[MANY];
    enum instance_state state[MANY];
};

static int count_record(const struct store_record *rec, void *arg)
{
    struct contents *c = arg;
    assert_string_equal(rec->service, "Web_1");
    if (rec->is_saved_health) {
        assert_true(rec->spec == NULL && rec->hold_ms == 0);
        assert_string_equal(rec->id, "id-3");
        c->saved_state = (enum instance_state)rec->state;
        c->draining += rec->drains;
        c->n_saved_states++;
        return 0;
    }
    if (rec->spec == NULL) {
        assert_string_equal(rec->id, "id-2");
        c->hold_ms = rec->hold_ms;
        c->blocked++;
        return 0;
    }
    unsigned n = (unsigned)atoi(rec->spec->id + 3);
    struct instance_spec *expected = make_spec(n);
    assert_string_equal(rec->id, rec->spec->id);
    assert_true(spec_equal(rec->spec, expected));
    assert_false(c->has[n]);
    c->has[n] = true;
    c->state[n] = (enum instance_state)rec->state;
    c->n++;
    c->draining += rec->drains;
    spec_unref(expected);
    return 0;
}

static void load(struct fixture *f, struct contents *c)
{
    struct err e = {.text = ""};
    memset(c, 0, sizeof(*c));
    if (f->vtable->load(f->store, count_record, c, &e) != 0)
        fail_msg("%s", e.text);
}

static void reopen(struct fixture *f, struct contents *c)
{
    f->vtable->close(f->store);
    open_store(f);
    load(f, c);
}

static void new_store_is_empty(void **state)
{
    struct fixture *f = *state;
    struct store_update done;
    struct contents c;
    load(f, &c);
    assert_int_equal(c.n, 0);
    assert_int_equal(f->vtable->poll(f->store, &done, 1), 0);
}

static void operations_complete_in_order(void **state)
{
    struct fixture *f = *state;
    for (unsigned n = 0; n < MANY; n++)
        put(f, n, STATE_PASSING);
    await_completions(f);
    await_wake(f);
    assert_true(__atomic_load_n(&f->wakes, __ATOMIC_RELAXED) > 0);
    put(f, 1, STATE_PASSING);
    put(f, 1, STATE_PASSING);
    await_completions(f);
}

static void revisions_increase(void **state)
{
    struct fixture *f = *state;
    uint64_t last = f->vtable->revision(f->store);
    bool has_revisions = false;
    for (unsigned n = 0; n < 10; n++) {
        struct store_update done;
        put(f, n, STATE_PASSING);
        for (unsigned polls = 0; f->vtable->poll(f->store, &done, 1) == 0; polls++) {
            assert_true(polls < POLLS_MAX);
            usleep(1000);
        }
        f->last_completed++;
        has_revisions = has_revisions || done.revision != 0;
        assert_true(!has_revisions || done.revision > last);
        last = done.revision;
    }
    assert_true(!has_revisions || f->vtable->revision(f->store) == last);
}

static void store_closes_with_pending_operations(void **state)
{
    struct fixture *f = *state;
    for (unsigned n = 0; n < 100; n++)
        put(f, n, STATE_PASSING);
    f->vtable->close(f->store);
    open_store(f);
    f->last_completed = f->next_ticket;
}

/* Acknowledged writes survive a reopen: each instance has its latest spec, state and drain flag, and deleted instances
 * stay deleted. */
static void instances_survive_reopen(void **state)
{
    struct fixture *f = *state;
    struct contents c;
    for (unsigned n = 0; n < 100; n++)
        put(f, n, n % 2 == 0 ? STATE_PASSING : STATE_STARTING);
    for (unsigned n = 0; n < 100; n += 10)
        assert_int_equal(
            submit(f, (struct store_op){.kind = STORE_DELETE, .service = "Web_1", .id = n == 0 ? "id-0" : "id-10"}), 0);
    assert_int_equal(submit(f, (struct store_op){.kind = STORE_STATE,
                                                 .service = "Web_1",
                                                 .id = "id-1",
                                                 .state = STATE_DRAINING,
                                                 .drains = DRAIN_PLAIN}),
                     0);
    await_completions(f);
    reopen(f, &c);
    assert_int_equal(c.n, 98);
    assert_false(c.has[0] || c.has[10]);
    assert_int_equal(c.state[1], STATE_DRAINING);
    assert_int_equal(c.draining, 1);
    assert_int_equal(c.state[2], STATE_PASSING);
    put(f, 0, STATE_PASSING);
    await_completions(f);
    reopen(f, &c);
    assert_int_equal(c.n, 99);
}

/* A re-registration block survives a reopen with its remaining time. It lasts until it expires or a put replaces it. */
static void reregistration_blocks_survive_reopen(void **state)
{
    struct fixture *f = *state;
    struct contents c;
    struct store_op hold = {.kind = STORE_DELETE, .service = "Web_1", .id = "id-2", .hold_ms = 3600000};
    put(f, 1, STATE_PASSING);
    put(f, 2, STATE_PASSING);
    assert_int_equal(submit(f, hold), 0);
    await_completions(f);
    reopen(f, &c);
    assert_true(c.n == 1 && c.blocked == 1);
    assert_true(c.hold_ms > 0 && c.hold_ms <= hold.hold_ms);
    put(f, 2, STATE_PASSING);
    await_completions(f);
    reopen(f, &c);
    assert_true(c.n == 2 && c.blocked == 0);
    assert_int_equal(submit(f, hold), 0);
    hold.hold_ms = 0; /* A plain delete clears the block, as when a service file takes over the id. */
    assert_int_equal(submit(f, hold), 0);
    await_completions(f);
    reopen(f, &c);
    assert_true(c.n == 1 && c.blocked == 0);
}

/* A store can save the health state of an instance that it does not otherwise store. The latest saved state wins, and
 * STATE_NONE deletes it. */
static void saved_health_states_survive_reopen(void **state)
{
    struct fixture *f = *state;
    struct contents c;
    struct store_op save = {.kind = STORE_HEALTH, .service = "Web_1", .id = "id-3", .state = STATE_STARTING};
    put(f, 1, STATE_PASSING);
    assert_int_equal(submit(f, save), 0);
    save.state = STATE_DRAINING;
    save.drains = DRAIN_PLAIN;
    save.service = "web-1"; /* Normalizes to the same service name as "Web_1". */
    assert_int_equal(submit(f, save), 0);
    save.service = "Web_1";
    assert_int_equal(submit(f, save), 0);
    await_completions(f);
    reopen(f, &c);
    assert_true(c.n == 1 && c.n_saved_states == 1 && c.saved_state == STATE_DRAINING && c.draining == 1);
    save.state = STATE_NONE;
    save.service = "web-1";
    assert_int_equal(submit(f, save), 0);
    await_completions(f);
    reopen(f, &c);
    assert_true(c.n == 1 && c.n_saved_states == 0);
}

/* ── settings ── */

/* `value` is NULL for a deletion. */
static struct store_op setting_op(struct registry_setting *setting, const char *key, const char *value, size_t len)
{
    *setting = (struct registry_setting){.kind = SETTING_OVERRIDE, .key = key, .value = value, .len = len};
    return (struct store_op){.kind = STORE_SETTING, .service = "", .id = "", .setting = setting};
}

/* Submits a copy that is gone by the time of the commit. */
static void put_setting(struct fixture *f, const char *key, const char *value, size_t len)
{
    struct registry_setting setting;
    struct store_op op = setting_op(&setting, key, value, len);
    struct registry_setting *copy = setting_copy(&setting);
    assert_non_null(copy);
    op.setting = copy;
    assert_int_equal(submit(f, op), 0);
    free(copy);
}

/* Appends "KEY=VALUE " or "instance " to the buffer `arg`. */
static int list_record(const struct store_record *rec, void *arg)
{
    if (rec->setting == NULL) {
        buf_puts(arg, "instance ");
        return 0;
    }
    assert_int_equal(rec->setting->kind, SETTING_OVERRIDE);
    assert_non_null(rec->setting->value);
    buf_printf(arg, "%s=", rec->setting->key);
    buf_append(arg, rec->setting->value, rec->setting->len);
    buf_putc(arg, ' ');
    return 0;
}

static void check_records_after_reopen(struct fixture *f, const char *expected, size_t len)
{
    struct buf listed = {0};
    f->vtable->close(f->store);
    open_store(f);
    assert_int_equal(f->vtable->load(f->store, list_record, &listed, NULL), 0);
    assert_int_equal(listed.len, len);
    assert_memory_equal(listed.data, expected, len);
    buf_fini(&listed);
}

static void settings_complete_in_order_with_instances(void **state)
{
    struct fixture *f = *state;
    for (unsigned n = 0; n < 100; n++) {
        put(f, n, STATE_PASSING);
        put_setting(f, "a", "1", 1);
        put_setting(f, "a", NULL, 0);
    }
    await_completions(f);
}

/* Settings are loaded before the instances, in order of creation. Keys are compared exactly, and a value may be empty
 * or contain any byte. */
static void settings_survive_reopen(void **state)
{
    static const char first[] = "b=new a_1=\0\n\xff A-1= instance ", second[] = "A-1= b=again instance ";
    struct fixture *f = *state;
    put(f, 1, STATE_PASSING);
    put_setting(f, "b", "old", 3);
    put_setting(f, "a_1", "\0\n\xff", 3);
    put_setting(f, "A-1", "", 0);
    put_setting(f, "b", "new", 3);
    put_setting(f, "absent", NULL, 0);
    await_completions(f);
    check_records_after_reopen(f, first, sizeof(first) - 1);
    put_setting(f, "a_1", NULL, 0);
    put_setting(f, "b", NULL, 0);
    put_setting(f, "b", "again", 5);
    await_completions(f);
    check_records_after_reopen(f, second, sizeof(second) - 1);
}

/* ── key-value state ── */

/* Copies a value into the array `arg`, indexed by its key, which is a single letter. */
static int list_value(void *arg, const char *key, const void *value, size_t len)
{
    char(*values)[32] = arg;
    assert_true(key[1] == '\0' && key[0] >= 'a' && key[0] <= 'z' && len < sizeof(values[0]));
    if (len > 0)
        memcpy(values[key[0] - 'a'], value, len);
    values[key[0] - 'a'][len] = '\0';
    return 0;
}

static void check_values(struct fixture *f, const char *expected)
{
    char values[26][32] = {{0}}, all[26 * 36] = "";
    struct err e = {.text = ""};
    if (f->vtable->kv_load(f->store, list_value, values, &e) != 0)
        fail_msg("%s", e.text);
    for (int i = 0; i < 26; i++)
        if (values[i][0] != '\0')
            snprintf(all + strlen(all), sizeof(all) - strlen(all), "%c=%s ", 'a' + i, values[i]);
    assert_string_equal(all, expected);
}

static void set_value(struct fixture *f, const char *key, const char *value)
{
    assert_int_equal(f->vtable->kv_put(f->store, key, value, strlen(value)), 0);
}

/* The latest value of each key is visible immediately. A durable store also persists it on close, even if no registry
 * write or poll has followed. */
static void kv_returns_latest_values(void **state)
{
    struct fixture *f = *state;
    static char large[KV_VALUE_MAX + 1], key[KV_KEY_MAX + 2];
    memset(key, 'k', sizeof(key) - 1);
    assert_int_equal(f->vtable->kv_put(f->store, key, "1", 1), ERR_BADARG);
    assert_int_equal(f->vtable->kv_put(f->store, "", "1", 1), ERR_BADARG);
    assert_int_equal(f->vtable->kv_put(f->store, "a", large, sizeof(large)), ERR_BADARG);
    set_value(f, "a", "1");
    set_value(f, "b", "2");
    set_value(f, "c", "3");
    put(f, 1, STATE_PASSING);
    await_completions(f);
    set_value(f, "a", "4");
    set_value(f, "b", "");
    set_value(f, "d", "");
    check_values(f, "a=4 c=3 ");
    if (!f->vtable->is_durable)
        return;
    struct contents c;
    reopen(f, &c);
    assert_int_equal(c.n, 1);
    check_values(f, "a=4 c=3 ");
    assert_int_equal(f->vtable->kv_put(f->store, "a", large, KV_VALUE_MAX), 0);
    set_value(f, "a", "5");
    reopen(f, &c);
    check_values(f, "a=5 c=3 ");
}

static void close_frees_what_open_has_allocated(void **state)
{
    struct fixture *f = *state;
    f->vtable->close(f->store);
    long live = heap_live();
    open_store(f);
    f->vtable->close(f->store);
    assert_int_equal(heap_live(), live);
    f->vtable->close(NULL);
    open_store(f);
}

int main(void)
{
    const struct store_vtable *const stores[] = {&store_memory, &store_sqlite};
    int failed = 0;
    for (size_t i = 0; i < sizeof(stores) / sizeof(stores[0]); i++) {
        const struct store_vtable *vtable = stores[i];
#define TEST(f)                                                                                                        \
    {                                                                                                                  \
        .name = #f, .test_func = f, .setup_func = setup, .teardown_func = teardown, .initial_state = &vtable           \
    }
        const struct CMUnitTest tests[] = {
            TEST(new_store_is_empty),
            TEST(operations_complete_in_order),
            TEST(revisions_increase),
            TEST(store_closes_with_pending_operations),
            TEST(settings_complete_in_order_with_instances),
            TEST(kv_returns_latest_values),
            TEST(close_frees_what_open_has_allocated),
        };
        const struct CMUnitTest durable_tests[] = {
            TEST(instances_survive_reopen),
            TEST(reregistration_blocks_survive_reopen),
            TEST(saved_health_states_survive_reopen),
            TEST(settings_survive_reopen),
        };
        failed += cmocka_run_group_tests_name(vtable->name, tests, NULL, NULL);
        if (vtable->is_durable)
            failed += cmocka_run_group_tests_name(vtable->name, durable_tests, NULL, NULL);
    }
    return failed;
}
