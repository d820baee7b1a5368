/* Tests the stored format of overrides, host matching, the limits, and settings in cursors, saves and the change log.
 * The transcripts overrides.txt and shared_overrides.txt in tests/sim/registry specify the write path. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/writer.h"
#include "model/registry/changelog.h"
#include "model/registry/setting/value.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

static struct registry_fixture f;
static long live_before;

static int setup(void **state)
{
    live_before = heap_live();
    registry_fixture_init(&f);
    f.is_quiet = true;
    return 0;
}

static int teardown(void **state)
{
    registry_fixture_fini(&f);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

/* Runs a command of the fixture and returns its output. */
PRINTF_LIKE(1, 2) static const char *run(const char *format, ...)
{
    char line[512];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    buf_reset(&f.out);
    registry_fixture_command(&f, line);
    return buf_cstr(&f.out);
}

#define assert_contains(text, part) check_contains(text, part, __LINE__)
static void check_contains(const char *text, const char *part, int line)
{
    if (strstr(text, part) == NULL)
        fail_msg("line %d: \"%s\" does not contain \"%s\"", line, text, part);
}

static struct registry_setting stored(const char *key, const char *value)
{
    return (struct registry_setting){SETTING_OVERRIDE, key, value, value != NULL ? strlen(value) : 0};
}

/* Returns `n` copies of a letter, in a static buffer. */
static const char *letters(size_t n)
{
    static char text[512];
    memset(text, 'x', n);
    text[n] = '\0';
    return text;
}

/* ── the stored format ── */

static void stored_overrides_are_decoded_and_encoded(void **state)
{
    static const struct {
        const char *key, *value, *json, *service;
    } rows[] = {
        {"instance/web/a", "weight 1\n", "{\"service\":\"web\",\"id\":\"a\",\"weight\":1}", "web"},
        {"instance/a.b/c-1", "priority 0\ntoken ops\n", "{\"service\":\"a.b\",\"id\":\"c-1\",\"priority\":0}", "a.b"},
        {"service/host", "answer balanced\n", "{\"service\":\"host\",\"answer\":\"balanced\"}", "host"},
        {"host/10.0.0.1", "", "{\"host\":\"10.0.0.1\"}", ""},
        {"host/::1", "reason ", "{\"host\":\"::1\",\"reason\":\"\"}", ""},
        {"host/db", "reason a\nweight 2\n", "{\"host\":\"db\",\"reason\":\"a\\nweight 2\\n\"}", ""},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct registry_setting s = stored(rows[i].key, rows[i].value);
        union setting_value value;
        assert_int_equal(setting_decode(&s, &value, NULL), 0);

        struct override_encoding buffers;
        struct registry_setting again = override_encode(&value.override, &buffers);
        assert_string_equal(again.key, s.key);
        assert_int_equal(again.len, s.len);
        assert_true(again.value != NULL && memcmp(again.value, s.value, s.len) == 0);

        struct buf text = {0};
        struct json j = json_begin(&text, false);
        struct writer w = writer_json(&j);
        writer_open_map(&w, NULL);
        override_write_fields(&w, &value.override);
        writer_close_map(&w);
        assert_string_equal(buf_cstr(&text), rows[i].json);
        buf_fini(&text);

        char service[SERVICE_NAME_MAX + 1] = "old";
        assert_string_equal(setting_service(&s, service), rows[i].service);
        const struct registry_setting deletion = stored(rows[i].key, NULL);
        assert_string_equal(setting_service(&deletion, service), rows[i].service);
    }
}

static void assert_invalid(struct registry_setting s, const char *message)
{
    struct override o;
    struct err e = {0};
    assert_int_equal(override_decode(&s, &o, &e), ERR_FORMAT);
    assert_contains(e.text, message);
}

static void invalid_stored_overrides_are_refused(void **state)
{
    assert_invalid(stored("web", "weight 1\n"), "invalid key");
    assert_invalid(stored("instance/Web/a", "weight 1\n"), "expected \"instance/web/a\"");
    assert_invalid(stored("instance/web", "answer all\n"), "expected \"service/web\"");
    assert_invalid(stored("other/web/a", NULL), "expected \"instance/web/a\"");
    assert_invalid(stored("host/0::1", ""), "expected \"host/::1\"");
    assert_invalid(stored("host/db/x", ""), "expected \"host/db\"");
    assert_invalid(stored("instance/web/a", ""), "give a weight");
    assert_invalid(stored("instance/web/a", "weight\n"), "\"weight<U+000A>\" has no value");
    assert_invalid(stored("instance/web/a", "weight 1\ncolour blue\n"), "unknown field \"colour\"");
    assert_invalid(stored("service/web", "answer few\n"), "invalid answer");
    assert_invalid((struct registry_setting){SETTING_OVERRIDE, "host/db", "reason a\0", 9}, "NUL byte");
    assert_invalid(stored("host/db", letters(OVERRIDE_VALUE_SIZE)), "too long");
    assert_invalid(stored("host/db", letters(OVERRIDE_VALUE_SIZE - 1)), "has no value");

    struct override o;
    const struct registry_setting without_newline = stored("instance/web/a", "weight 12");
    assert_true(override_decode(&without_newline, &o, NULL) == 0 && o.weight == 12);
}

static void longest_names_and_values_fit(void **state)
{
    char key[SETTING_KEY_MAX + 1], value[2 * OVERRIDE_VALUE_SIZE];
    struct override o;
    struct override_encoding buffers;
    const char *label = letters(61);
    snprintf(key, sizeof(key), "host/%.61s.%.61s.%.61s.%.61s.12345", label, label, label, label);
    snprintf(value, sizeof(value), "token %s\n", letters(OVERRIDE_TOKEN_MAX));
    snprintf(value + strlen(value), OVERRIDE_VALUE_SIZE, "reason %.300s", letters(OVERRIDE_REASON_MAX));
    key[strlen(key) - 1] = 'x'; /* The last label of a host name is not a number. */
    struct registry_setting s = stored(key, value);
    assert_int_equal(override_decode(&s, &o, NULL), 0);
    assert_true(strlen(o.host) == 253 && strlen(o.token) == OVERRIDE_TOKEN_MAX);
    assert_true(override_encode(&o, &buffers).len == s.len && strcmp(buffers.key, key) == 0);

    strcat(value, "x");
    assert_invalid(stored(key, value), "the reason exceeds 200 bytes");
    snprintf(value, sizeof(value), "token %s\n", letters(OVERRIDE_TOKEN_MAX + 1));
    assert_invalid(stored(key, value), "the token name exceeds 63 bytes");
}

static void kinds_are_found_by_their_whole_name(void **state)
{
    enum setting_kind kind = N_SETTING_KINDS;
    assert_true(setting_kind_parse("override/x", 8, &kind) && kind == SETTING_OVERRIDE);
    assert_false(setting_kind_parse("override", 7, &kind));
    assert_false(setting_kind_parse("overdraw", 8, &kind));
    assert_string_equal(setting_kind_name(SETTING_OVERRIDE), "override");
}

/* ── hosts ── */

static struct instance *instance(const char *id)
{
    return registry_find(f.registry, "web", id);
}

/* Gives the host name of an instance addresses that end in 1 to n_v4 or n_v6. */
static void resolve(const char *id, unsigned n_v4, unsigned n_v6)
{
    struct host_addresses addresses = {0};
    for (uint8_t n = 1; n <= n_v4; n++)
        host_addresses_add(&addresses, false, (const uint8_t[]){10, 0, 5, n});
    for (uint8_t n = 1; n <= n_v6; n++)
        host_addresses_add(&addresses, true, (const uint8_t[16]){0xfd, [15] = n});
    const struct address_set borrowed = address_set_of(&addresses);
    struct event ev = {.type = EVENT_RESOLVED, .service = "web", .id = id};
    if (host_addresses_has_any(&addresses))
        ev.u.resolved = address_set_new(&borrowed);
    registry_step(f.registry, &ev, f.now_ms, &f.effects);
    address_set_unref(ev.u.resolved);
    effects_clear(&f.effects);
}

static void register_on_node(const char *id, const char *address, const char *node, bool is_bound)
{
    const struct spec_input in = {
        .id = id, .address = address, .port = "80", .node = node, .bound = is_bound ? ATTRIBUTE_FLAG_SET : NULL};
    struct store_record rec = {.service = "web", .id = id, .state = STATE_PASSING};
    assert_int_equal(spec_new(&in, &(struct spec_limits){0}, &rec.spec, NULL), 0);
    assert_int_equal(registry_restore(f.registry, &rec, f.now_ms, &f.effects), 0);
    effects_clear(&f.effects);
    spec_unref(rec.spec);
}

/* Checks that listing a host and draining it select the same instances. `ids` has one letter for each. */
static void assert_host_has(const char *text, const char *ids)
{
    struct override_host host;
    char listed[16] = "", drained[16] = "";
    assert_int_equal(override_host_parse(text, &host, NULL), 0);
    run("host %s reason=why", text);
    LIST_FOR_EACH (const struct instance, i, &registry_service(f.registry, "web")->ordered, link) {
        if (override_host_has(&host, i))
            strcat(listed, i->spec->id);
        if (i->verdict.state == STATE_MAINTENANCE && strcmp(instance_drain_reason(i), "why") == 0)
            strcat(drained, i->spec->id);
    }
    run("host %s reset=yes", text);
    assert_string_equal(listed, ids);
    assert_string_equal(drained, ids);
    assert_int_equal(registry_service(f.registry, "web")->by_state[STATE_MAINTENANCE], 0);
}

static void host_selects_instances_by_any_of_their_names(void **state)
{
    run("register web a 10.0.5.1 80");
    run("register web b 10.0.5.2,fd00::2 80");
    run("register web c fd00::1 80");
    run("register web d Db.example.com 80");
    register_on_node("e", "10.0.5.9", "North", true);
    register_on_node("f", "10.0.5.9", "north", false); /* It registered at that node, but runs elsewhere. */
    register_on_node("g", "app.example.com", "north", true);
    resolve("g", 0, 1);
    assert_host_has("10.0.5.1", "a");
    assert_host_has("10.0.5.2", "b");
    assert_host_has("FD00:0::2", "b");
    assert_host_has("db.EXAMPLE.com", "d");
    assert_host_has("NORTH", "eg");
    assert_host_has("app.example.com", "g");
    assert_host_has("10.0.5.9", "ef");
    assert_host_has("south", "");
    assert_host_has("10.0.5.3.example", "");

    resolve("d", 1, 1);
    assert_host_has("10.0.5.1", "ad");
    assert_host_has("fd00::1", "cdg");
    resolve("d", 2, 1); /* A name with several addresses of a family may stand for several hosts. */
    assert_host_has("fd00::1", "cg");
    resolve("d", 1, 2);
    assert_host_has("10.0.5.1", "a");
    assert_host_has("db.example.com", "d");
}

static size_t n_candidates(const char *host)
{
    size_t n;
    (void)registry_host_candidates(f.registry, host, &n);
    return n;
}

static void index_forgets_former_addresses(void **state)
{
    run("register web a db.example.com 80");
    resolve("a", 1, 0);
    assert_int_equal(n_candidates("10.0.5.1"), 1);
    resolve("a", 0, 1);
    assert_int_equal(n_candidates("10.0.5.1"), 0);
    run("register web a app.example.com 80");
    assert_int_equal(n_candidates("fd00::1") + n_candidates("db.example.com"), 0);
    resolve("a", 1, 0);
    run("deregister web a");
    assert_int_equal(n_candidates("10.0.5.1") + n_candidates("app.example.com"), 0);
}

static void walk_of_a_host_outlasts_changes(void **state)
{
    struct registry_cursor c;
    run("register web a 10.0.5.1 80");
    run("register db b 10.0.5.1 81");
    run("register web c 10.0.5.1 82");
    run("register web x 10.0.5.2 80");
    run("register cache d 10.0.5.1 83");
    registry_walk(f.registry, NULL, &c);
    registry_walk_host(&c, "10.0.5.1");
    assert_string_equal(registry_walk_service(&c)->name, "web");
    assert_string_equal(registry_walk_instance(&c)->spec->id, "a");
    run("deregister web a");
    assert_string_equal(registry_walk_instance(&c)->spec->id, "c");
    assert_null(registry_walk_instance(&c));
    assert_string_equal(registry_walk_service(&c)->name, "db");
    run("deregister db b");
    assert_null(registry_walk_instance(&c));
    assert_string_equal(registry_walk_service(&c)->name, "cache");
    registry_walk_skip(&c);
    assert_null(registry_walk_instance(&c));
    assert_null(registry_walk_service(&c));
    registry_walk_end(&c);
}

static void token_at_host_selects_what_its_clients_there_have_registered(void **state)
{
    run("register web a 10.0.5.1 80 keeper=ci@North");
    run("register web b 10.0.5.1 81 keeper=ci.19@north author=remote:ci.19");
    run("register web c 10.0.5.1 82 keeper=ci2@north");
    run("register web d 10.0.5.1,fd00::1 83 author=remote:ci.90");
    run("register web e 10.0.5.1 84");
    run("register web f 10.0.5.1 85 keeper=ci.@north");
    run("register web g 10.0.5.1 86 keeper=ci.x@north");
    run("register web h 10.0.5.2 80 author=remote:ci");
    assert_host_has("ci@10.0.5.2", "h");
    assert_host_has("ci@NORTH", "ab");
    assert_host_has("ci.3@north", "ab");
    assert_host_has("ci2@north", "c");
    assert_host_has("ci.@north", "f");
    assert_host_has("ci@10.0.5.1", "d");
    assert_host_has("ci@FD00:0::1", "d");
    assert_host_has("ops@10.0.5.1", "");
}

static void token_at_host_needs_a_valid_token_name(void **state)
{
    static const char *const invalid[] = {"@north", " a@north", "a/b@north", "a\x7f@north", "a@", "a@10.0.0.l"};
    static const char *const unchanged[] = {"!~@north", "a@b@north", ".1@north", "12@north", "web12@north"};
    struct override_host host;
    char text[512];
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        assert_int_equal(override_host_parse(invalid[i], &host, NULL), ERR_BADARG);
    for (size_t i = 0; i < ARRAY_LEN(unchanged); i++) {
        assert_int_equal(override_host_parse(unchanged[i], &host, NULL), 0);
        assert_string_equal(host.text, unchanged[i]);
        assert_string_equal(host.text + host.prefix_len, "north");
    }
    snprintf(text, sizeof(text), "%.100s@north", letters(OVERRIDE_TOKEN_MAX + 1));
    assert_int_equal(override_host_parse(text, &host, NULL), ERR_BADARG);
    assert_int_equal(override_host_parse(text + 1, &host, NULL), 0);

    const char *x = letters(62);
    snprintf(text, sizeof(text), "%.62s@%.62s.%.62s.%.62s.ab", x, x, x, x);
    assert_int_equal(strlen(text), sizeof(host.text));
    assert_int_equal(override_host_parse(text, &host, NULL), ERR_BADARG);
    assert_int_equal(override_host_parse(text + 1, &host, NULL), 0);
}

static void drain_follows_the_addresses_of_a_host_name(void **state)
{
    run("register web a db.example.com 80");
    run("host 10.0.5.1");
    assert_null(instance_drain_reason(instance("a")));
    resolve("a", 1, 0);
    assert_int_equal(instance("a")->verdict.state, STATE_MAINTENANCE);
    resolve("a", 0, 1);
    assert_int_equal(instance("a")->verdict.state, STATE_PASSING);
    run("register web a 10.0.5.1 80");
    assert_int_equal(instance("a")->verdict.state, STATE_MAINTENANCE);
    run("register web a 10.0.5.2 80");
    assert_int_equal(instance("a")->verdict.state, STATE_PASSING);
}

/* ── applying later ── */

/* Delivers a write as during a resync, when the registry leaves overrides_apply to its caller. */
static void replicate(const char *key, const char *value)
{
    const struct registry_setting s = stored(key, value);
    const struct store_record rec = {.setting = &s, .revision = registry_revision(f.registry) + 1};
    const struct event ev = {.type = EVENT_STORE,
                             .u.update = &(struct store_update){.kind = UPDATE_REPLICATED, .record = &rec}};
    registry_step(f.registry, &ev, f.now_ms, &f.effects);
    assert_int_equal(f.effects.n, 1);
    effects_clear(&f.effects);
}

/* Applies the overrides, and returns the number of changes. */
static size_t apply_overrides(void)
{
    effects_clear(&f.effects);
    overrides_apply(f.registry, NULL, &f.effects);
    size_t n = f.effects.n;
    effects_clear(&f.effects);
    return n;
}

static void several_changes_are_applied_together(void **state)
{
    run("shared");
    for (unsigned n = 1; n <= 40; n++)
        run("replicate web i%u 10.0.0.%u 80 owner=north", n, 1 + n % 2);
    run("replicate web other 10.0.0.3 80 owner=north");
    replicate("host/10.0.0.1", "reason disk");
    replicate("host/10.0.0.2", "");
    assert_int_equal(instance("i1")->verdict.state, STATE_PASSING);
    assert_int_equal(apply_overrides(), 40);
    assert_int_equal(registry_service(f.registry, "web")->by_state[STATE_MAINTENANCE], 40);

    replicate("service/web", "answer one\n");
    assert_int_equal(apply_overrides(), 1);
    replicate("instance/web/other", "weight 5\npriority 6\n");
    assert_int_equal(apply_overrides(), 1);
    assert_true(instance_weight(instance("other")) == 5 && instance_priority(instance("other")) == 6);
    assert_int_equal(apply_overrides(), 0);

    /* A deleted override has no values, even before it is applied. */
    replicate("instance/web/other", NULL);
    replicate("host/10.0.0.1", NULL);
    assert_true(instance_weight(instance("other")) == 1 && instance_priority(instance("other")) == 0);
    assert_string_equal(instance_drain_reason(instance("i2")), "");
    assert_int_equal(apply_overrides(), 21);
}

/* ── limits ── */

/* Sets new overrides with a command that takes a number, until one is refused with `message`. Returns how many. */
static unsigned fill(const char *command, const char *options, const char *message)
{
    static unsigned serial;
    for (unsigned n = 0;; n++) {
        const char *output = run("%s%u %s", command, serial++, options);
        if (strstr(output, "-LIMIT") != NULL) {
            assert_contains(output, message);
            return n;
        }
        assert_contains(output, ": ok");
    }
}

static void number_of_overrides_is_limited(void **state)
{
    run("register web a 10.0.0.1 80");
    run("register web b 10.0.0.1 81");
    run("set web a weight=2 by=ops");
    assert_int_equal(fill("set web i", "weight=2 force=yes by=ops", "the limit of 9000 overrides"), 8999);
    assert_contains(run("set web answer=all"), "the limit of 9000 overrides");
    assert_int_equal(fill("host h", "by=ops", "the limit of 10000 overrides"), 1000);

    assert_contains(run("set web a weight=3 by=ops"), "override_set");
    assert_contains(run("set web b reset=yes"), ": ok");
    assert_contains(run("set web a reset=yes"), "removed");
    assert_contains(run("host 10.0.0.1"), "host_drained");
}

/* Stores `n` overrides of a token. */
static void restore_overrides(const char *token, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        assert_string_equal(run("restore-setting instance/%s/i%u \"weight 2;token %s;\"", token, i, token), "");
}

static void token_gets_half_of_what_the_others_leave(void **state)
{
    run("register web a 10.0.0.1 80");
    run("register web b 10.0.0.1 81");
    run("register web c 10.0.0.1 82");
    restore_overrides("ops", 4499);
    assert_contains(run("set web a weight=2 by=\"ops 10.9.9.9 resp\""), "override_set");
    assert_contains(run("set web b weight=2 by=\"ops 10.9.9.8 http\""), "token \"ops\" has used its share");
    assert_contains(run("set web answer=all by=ops"), "has used its share");
    assert_contains(run("set web a weight=3 by=ops"), "override_set");

    restore_overrides("dev", 2249);
    assert_contains(run("set web b weight=2 by=dev"), "override_set");
    assert_contains(run("set web c weight=2 by=dev"), "token \"dev\" has used its share");
    assert_contains(run("host 10.0.0.2 by=dev"), "host_drained host/10.0.0.2 \"token dev");
    assert_contains(run("set web c weight=2"), "override_set");
}

/* ── cursors, saves and the change log ── */

static const char *next_host(uint64_t *cursor)
{
    const struct override *o = registry_next_override(f.registry, cursor);
    return o != NULL ? o->host : "end";
}

static void cursor_survives_changes(void **state)
{
    uint64_t cursor = 0;
    for (const char *host = "abcde"; *host != '\0'; host++)
        run("host %c", *host);
    assert_string_equal(next_host(&cursor), "a");
    assert_string_equal(next_host(&cursor), "b");
    run("host b reset=yes");
    run("host a reason=new");
    run("host c reset=yes");
    run("host b");
    run("store holding");
    run("host f"); /* It has not committed. */
    assert_string_equal(next_host(&cursor), "d");
    assert_string_equal(next_host(&cursor), "e");
    assert_string_equal(next_host(&cursor), "b");
    assert_string_equal(next_host(&cursor), "end");
    assert_false(registry_is_idle(f.registry));
    run("commit 1");
    assert_true(registry_is_idle(f.registry));
    assert_string_equal(next_host(&cursor), "f");
}

static void service_override_is_found_by_any_spelling(void **state)
{
    run("set my-web answer=all force=yes");
    assert_int_equal(registry_service_override(f.registry, "My_Web")->answer, ANSWER_ALL);
    assert_null(registry_service_override(f.registry, "web"));
    assert_null(registry_service_override(f.registry, letters(100)));
}

static int list_operation(const struct store_op *op, void *arg)
{
    assert_int_equal(op->revision, registry_revision(f.registry));
    buf_printf(arg, "%s ", op->kind == STORE_SETTING ? op->setting->key : op->id);
    return op->kind == STORE_SETTING && strcmp(op->setting->key, "host/fails") == 0 ? ERR_IO : 0;
}

static void save_includes_the_settings(void **state)
{
    struct buf saved = {0};
    run("register web a 10.0.0.1 80");
    run("set web a weight=2");
    run("host db");
    assert_int_equal(registry_save(f.registry, f.now_ms, list_operation, &saved), 0);
    assert_string_equal(buf_cstr(&saved), "instance/web/a host/db a ");
    run("host fails");
    run("host later");
    buf_reset(&saved);
    assert_int_equal(registry_save(f.registry, f.now_ms, list_operation, &saved), ERR_IO);
    assert_string_equal(buf_cstr(&saved), "instance/web/a host/db host/fails ");
    buf_fini(&saved);
}

static void changelog_keeps_a_copy_of_a_setting(void **state)
{
    long live = heap_live();
    struct changelog *log = changelog_new(4, 100);
    const struct registry_setting s = stored("instance/web/a", "weight 2\n");
    struct effect x = {.type = EFFECT_SETTING,
                       .u.setting = {.setting = &s, .actor = &(struct actor){.token = "ops"}, .revision = 101}};
    changelog_record(log, &x, 5);
    const struct change *c = changelog_after(log, 100);
    assert_true(c->revision == 101 && c->wall_us == 5 && c->setting != &s && c->setting->len == s.len);
    assert_true(strcmp(c->service, "web") == 0 && strcmp(c->actor, "ops") == 0 && strcmp(c->setting->key, s.key) == 0);
    changelog_free(log);
    assert_int_equal(heap_live(), live);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(stored_overrides_are_decoded_and_encoded),
        TEST(invalid_stored_overrides_are_refused),
        TEST(longest_names_and_values_fit),
        TEST(kinds_are_found_by_their_whole_name),
        TEST(host_selects_instances_by_any_of_their_names),
        TEST(index_forgets_former_addresses),
        TEST(walk_of_a_host_outlasts_changes),
        TEST(token_at_host_selects_what_its_clients_there_have_registered),
        TEST(token_at_host_needs_a_valid_token_name),
        TEST(drain_follows_the_addresses_of_a_host_name),
        TEST(several_changes_are_applied_together),
        TEST(number_of_overrides_is_limited),
        TEST(token_gets_half_of_what_the_others_leave),
        TEST(cursor_survives_changes),
        TEST(service_override_is_found_by_any_spelling),
        TEST(save_includes_the_settings),
        TEST(changelog_keeps_a_copy_of_a_setting),
    };
    return cmocka_run_group_tests_name("override", tests, NULL, NULL);
}
