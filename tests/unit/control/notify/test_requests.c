/* Tests an operator's requests about alerts: silences, dismissals, and the lists of alerts and silences. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>
#include <jansson.h>

#include "api/render/render.h"
#include "control/alerts/alerts.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define MINUTE 60000
#define TOKENS                                                                                                         \
    "ops 0123456789abcdef-ops admin\n"                                                                                 \
    "shop 0123456789abcdef-shop write=web*\n"
/* Wall-clock times in microseconds: the start of a test, and a minute later. */
#define NOW         "1700000100000000"
#define IN_A_MINUTE "1700000160000000"

static struct notify_fixture f;
static struct notify *notify;
static struct access_tokens *tokens;
static struct access_client ops, shop;
static struct event pending; /* what the latest request wants submitted */
static struct err error;
static unsigned n_logged;

static void on_save(void *arg, const char *key, const void *value, size_t len)
{
    buf_printf(&f.log, "%s=%.*s\n", key, (int)len, (const char *)value);
}

/* Logs the write of a setting, and commits it at once. */
static void submit(void *arg, const struct event *ev)
{
    const struct registry_setting *s = ev->u.setting;
    struct loop_time t = notify_now(&f);
    assert_int_equal(s->kind, ev->type == EVENT_SILENCE ? SETTING_SILENCE : SETTING_DISMISSAL);
    if (s->value == NULL)
        buf_printf(&f.log, "delete %s\n", s->key);
    else
        buf_printf(&f.log, "set %s=%.*s\n", s->key, (int)s->len, s->value);
    notify_apply_setting(notify, s, &t);
    f.nodes[0].needs_tick = true;
}

static void on_log(const struct silence_request *request)
{
    n_logged++;
}

static int setup(void **state)
{
    static const struct notify_callbacks callbacks = {.save = on_save, .submit = submit, .log_silence = on_log};
    notify_fixture_init(&f, 1, "");
    notify_free(f.nodes[0].notify);
    notify = notify_new(&callbacks, f.nodes[0].events, "n0");
    f.nodes[0].notify = notify;
    notify_join_cluster(notify);
    const struct access_sources sources = {.path = "tokens", .text = TOKENS, .len = strlen(TOKENS)};
    assert_int_equal(access_tokens_new(&sources, &tokens, NULL), 0);
    access_login(&ops, tokens, "0123456789abcdef-ops");
    access_login(&shop, tokens, "0123456789abcdef-shop");
    n_logged = 0;
    return 0;
}

static int teardown(void **state)
{
    notify_fixture_fini(&f);
    access_tokens_free(tokens);
    return 0;
}

static int silence(const struct access_client *client, const char *service, const char *duration, const char *note)
{
    const struct silence_request request = {.service = service, .duration = duration, .note = note, .client = client};
    struct loop_time t = notify_now(&f);
    pending = (struct event){.type = EVENT_TIME};
    f.nodes[0].needs_tick = true;
    return notify_request_silence(notify, f.dns.registry, &request, &t, &pending, &error);
}

static int dismiss(const char *service, const char *instance)
{
    const struct dismissal_request request = {.service = service, .instance = instance, .client = &shop};
    struct loop_time t = notify_now(&f);
    return notify_request_dismissal(notify, f.dns.registry, &request, &t, &pending, &error);
}

static void expect_commit(const char *writes)
{
    assert_int_not_equal(pending.type, EVENT_TIME);
    submit(NULL, &pending);
    assert_string_equal(notify_log(&f), writes);
}

/* Applies a setting that another node has written. */
static void receive(enum setting_kind kind, const char *key, const char *value)
{
    const struct registry_setting setting = {.kind = kind, .key = key, .value = value, .len = strlen(value)};
    struct loop_time t = notify_now(&f);
    notify_apply_setting(notify, &setting, &t);
}

static void receive_from_1_0(const char *value)
{
    notify_load(notify, 0, NOTIFY_SILENCE_KEY "web", value, strlen(value));
}

/* Compares the members `keys` of each object in the rendered array, as in "web,true db,false". */
static void expect_members(struct buf *rendered, const char *const *keys, const char *expected)
{
    struct buf text;
    json_t *array = json_loads(buf_cstr(rendered), 0, NULL);
    assert_true(json_is_array(array));
    buf_init(&text, 0);
    for (size_t i = 0; i < json_array_size(array); i++) {
        for (size_t k = 0; keys[k] != NULL; k++) {
            const json_t *member = json_object_get(json_array_get(array, i), keys[k]);
            char scalar[32] = "";
            assert_non_null(member);
            json_dumpb(member, scalar, sizeof(scalar) - 1, JSON_ENCODE_ANY);
            if (text.len > 0)
                buf_putc(&text, k == 0 ? ' ' : ',');
            buf_puts(&text, json_is_string(member) ? json_string_value(member) : scalar);
        }
    }
    assert_string_equal(buf_cstr(&text), expected);
    json_decref(array);
    buf_fini(&text);
    buf_fini(rendered);
}

static void expect_silences(const struct access_client *client, const char *expected)
{
    struct loop_time t = notify_now(&f);
    struct buf out;
    buf_init(&out, 0);
    struct json json = json_begin(&out, false);
    struct writer w = writer_json(&json);
    render_silences(&w, NULL, &(struct render_context){.notify = notify, .time = &t, .client = client});
    expect_members(&out, (const char *[]){"service", "remaining_ms", "note", "author", "saved", NULL}, expected);
}

static void expect_listed(const char *pattern, size_t max, const char *const *keys, const char *expected)
{
    struct loop_time t = notify_now(&f);
    struct buf out;
    buf_init(&out, 0);
    struct json json = json_begin(&out, false);
    struct writer w = writer_json(&json);
    const struct render_context context = {.alerts = f.nodes[0].events, .time = &t, .client = &shop};
    render_alerts(&w, NULL, &context, pattern, max);
    expect_members(&out, keys, expected);
}

static void expect_alerts(const char *expected)
{
    expect_listed("*", 100, (const char *[]){"service", "id", NULL}, expected);
}

static void lose(const char *service, const char *id, const char *address)
{
    dns_fixture_add(&f.dns, service, &(struct test_instance){.id = id, .address = address, .author = "local:shop"});
    notify_crash(&f, service, id);
}

/* Allows two changes at once, and one more if it is a recovery. */
static bool small_quota(void *arg, const char *token, struct quota *out)
{
    *out = (struct quota){.storage_bytes = QUOTA_MAX, .bytes_per_s = 1};
    return true;
}

/* ── silences ── */

static void silence_applies_before_its_setting_is_committed(void **state)
{
    assert_int_equal(silence(&ops, "DB", "1m", "new disk"), 0);
    expect_silences(&ops, "db,60000,new disk,ops,false");
    assert_ptr_equal(pending.actor, &ops.actor);
    expect_commit("set db=ops " IN_A_MINUTE " new disk\n");
    assert_int_equal(silence(&shop, "web*", "1m", NULL), 0);
    expect_commit("set web*=shop " IN_A_MINUTE ":shop \n");
    expect_silences(&ops, "db,60000,new disk,ops,true web*,60000,,shop,true");
    expect_silences(&shop, "web*,60000,,shop,true");
    assert_int_equal(silence(&ops, "db", "0", NULL), 0);
    expect_silences(&ops, "web*,60000,,shop,true");
    expect_commit("delete db\n");
    assert_int_equal(n_logged, 3);
}

static void invalid_silence_changes_nothing(void **state)
{
    char note[SILENCE_NOTE_MAX + 2] = "";
    memset(note, 'x', SILENCE_NOTE_MAX + 1);
    assert_int_equal(silence(&ops, "db", "1m", note), ERR_BADARG);
    assert_int_equal(silence(&ops, "db", "367d", NULL), ERR_BADARG);
    assert_int_equal(silence(&ops, "db", "soon", NULL), ERR_BADARG);
    assert_int_equal(silence(&ops, "d b*", "1m", NULL), ERR_BADARG);
    assert_int_equal(pending.type, EVENT_TIME);
    assert_int_equal(n_logged, 0);
    expect_silences(&ops, "");
    assert_int_equal(silence(&ops, "db", "366d", note + 1), 0);
}

static void request_replaces_a_silence_of_release_1_0(void **state)
{
    receive_from_1_0(IN_A_MINUTE ":shop old");
    expect_silences(&ops, "web,60000,old,,true");
    assert_int_equal(silence(&shop, "web", "1m", "new"), 0);
    expect_commit("all/silence/web=\nset web=shop " IN_A_MINUTE ":shop new\n");
    assert_int_equal(silence(&ops, "web", "1m", "newer"), 0);
    expect_commit("set web=ops " IN_A_MINUTE ":shop newer\n");
}

static void setting_takes_precedence_over_a_silence_of_release_1_0(void **state)
{
    receive_from_1_0(IN_A_MINUTE " first");
    receive_from_1_0(IN_A_MINUTE " second");
    expect_silences(&ops, "web,60000,second,,true");
    receive(SETTING_SILENCE, "web", "ops " IN_A_MINUTE " setting");
    receive_from_1_0(IN_A_MINUTE " third");
    receive_from_1_0("");
    expect_silences(&ops, "web,60000,setting,ops,true");
    receive(SETTING_SILENCE, "web", "");
    expect_silences(&ops, "");
}

static void invalid_setting_leaves_a_silence_alone(void **state)
{
    receive(SETTING_SILENCE, "web", "ops " IN_A_MINUTE " valid");
    receive(SETTING_SILENCE, "web", "x");
    receive(SETTING_SILENCE, "web", "ops tomorrow");
    receive(SETTING_SILENCE, "no name", "ops " IN_A_MINUTE " invalid");
    receive(SETTING_OVERRIDE, "web", "");
    expect_silences(&ops, "web,60000,valid,ops,true");
}

static void only_the_leader_deletes_expired_silences(void **state)
{
    receive(SETTING_SILENCE, "db", "ops " NOW " ");
    receive_from_1_0(NOW " ");
    f.wall_offset_us = 5000;
    expect_silences(&ops, "db,0,,ops,true web,0,,,true");
    notify_step(&f);
    expect_silences(&ops, "");
    assert_string_equal(notify_log(&f), "");

    notify_set_leader(notify, true);
    receive_from_1_0(IN_A_MINUTE " ");
    receive(SETTING_SILENCE, "db", "ops " IN_A_MINUTE " ");
    receive(SETTING_SILENCE, "api", "ops " IN_A_MINUTE " ");
    notify_step(&f);
    assert_string_equal(notify_log(&f), "");
    f.wall_offset_us = MINUTE * UINT64_C(1000);
    notify_step(&f);
    notify_step(&f); /* A step deletes at most one setting. */
    assert_string_equal(notify_log(&f), "all/silence/web=\ndelete db\ndelete api\n");
    expect_silences(&ops, "");
}

static void silence_can_be_ended_beyond_the_write_rate(void **state)
{
    registry_set_quotas(f.dns.registry, small_quota, NULL);
    lose("web", "a", "10.0.0.1");
    for (int i = 0; i < 5; i++) /* The registry counts these when it writes them. */
        assert_int_equal(silence(&shop, "web", "1m", NULL), 0);
    assert_int_equal(silence(&shop, "web2", "0", NULL), 0);
    assert_int_equal(silence(&shop, "web2", "0", NULL), 0);
    assert_int_equal(silence(&shop, "web2", "1m", NULL), ERR_QUOTA);
    assert_int_equal(dismiss("web", NULL), 0);
    assert_int_equal(silence(&shop, "web", "0", NULL), 0);
    expect_silences(&ops, "");
    assert_int_equal(silence(&shop, "web", "0", NULL), ERR_QUOTA);
    assert_int_equal(dismiss("web", NULL), ERR_QUOTA);
}

/* ── dismissals ── */

static void dismissal_selects_lost_instances_by_id_or_address(void **state)
{
    notify_add(&f, "web", "failing", 0);
    dns_fixture_report(&f.dns, "web", "failing", CHECK_CRITICAL);
    const char *const ids[] = {"a", "b", "c"};
    const char *const addresses[] = {"10.0.0.2", "10.0.0.3,2001:db8::3", "10.0.0.4"};
    for (size_t i = 0; i < 3; i++)
        dns_fixture_add(&f.dns, "web", &(struct test_instance){.id = ids[i], .address = addresses[i]});
    for (size_t i = 0; i < 3; i++)
        notify_crash(&f, "web", ids[i]);
    assert_int_equal(dismiss("web", "failing"), ERR_NOTFOUND);
    assert_int_equal(dismiss("web", "10.0.0.9"), ERR_NOTFOUND);
    assert_int_equal(dismiss("web2", "a"), ERR_NOTFOUND);
    assert_int_equal(dismiss("web *", "a"), ERR_BADARG);
    assert_int_equal(dismiss("web", "A"), 0);
    expect_commit("set alerts=" NOW " web A\n");
    assert_string_equal(alert_latest(f.nodes[0].events, "web", "a")->reason, "an operator has dismissed the alert");
    assert_int_equal(dismiss("w*", "2001:db8::3"), 0);
    expect_commit("set alerts=" NOW " w* 2001:db8::3\n");
    expect_alerts("web,null web,failing web,c");
}

static void dismissal_of_the_last_loss_ends_the_outage_at_once(void **state)
{
    lose("web", "a", "10.0.0.1");
    lose("web2", "a", "10.0.0.1");
    lose("web3", "a", "10.0.0.1");
    assert_int_equal(dismiss("web", NULL), 0);
    expect_commit("set alerts=" NOW " web *\n");
    assert_int_equal(dismiss("web2", "a"), 0);
    expect_commit("set alerts=" NOW " web2 a\n");
    expect_alerts("web3,null web3,a");
}

static void repeated_dismissal_spares_later_alerts(void **state)
{
    notify_advance(&f, 1);
    lose("web", "a", "10.0.0.1");
    receive(SETTING_DISMISSAL, "alerts", NOW " web *");
    receive(SETTING_DISMISSAL, "alerts", IN_A_MINUTE " web");
    expect_alerts("web,null web,a");
}

/* ── the list of alerts ── */

static void list_has_the_readable_alerts_with_the_critical_ones_first(void **state)
{
    lose("web", "a", "10.0.0.1");
    lose("db", "a", "10.0.0.1");
    notify_advance(&f, 2000);
    notify_add(&f, "web2", "b", 0);
    dns_fixture_report(&f.dns, "web2", "b", CHECK_CRITICAL);
    assert_int_equal(silence(&shop, "web2", "1m", NULL), 0);
    notify_advance(&f, 500);
    expect_alerts("web,null web2,null web,a web2,b");
    const char *const keys[] = {"id", "age_ms", "gone", "silenced", "author", NULL};
    expect_listed("web", 100, keys, "null,2500,true,false,null a,2500,true,false,local:shop");
    expect_listed("web2", 1, keys, "null,500,false,true,null");
    f.wall_offset_us = (uint64_t)-10000000; /* The clock was set back. */
    expect_listed("*", 3, (const char *[]){"age_ms", NULL}, "0 0 0");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
        TEST(silence_applies_before_its_setting_is_committed),
        TEST(invalid_silence_changes_nothing),
        TEST(request_replaces_a_silence_of_release_1_0),
        TEST(setting_takes_precedence_over_a_silence_of_release_1_0),
        TEST(invalid_setting_leaves_a_silence_alone),
        TEST(only_the_leader_deletes_expired_silences),
        TEST(silence_can_be_ended_beyond_the_write_rate),
        TEST(dismissal_selects_lost_instances_by_id_or_address),
        TEST(dismissal_of_the_last_loss_ends_the_outage_at_once),
        TEST(repeated_dismissal_spares_later_alerts),
        TEST(list_has_the_readable_alerts_with_the_critical_ones_first),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
