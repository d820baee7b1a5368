/* Tests creating a registry, reloading its configuration, reserving names and restoring records. None may leak. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <cmocka.h>

#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

static const char *const reserved[] = {"ns", "web", "id.web", "_http._tcp.web"};

static struct registry_fixture *setup(void)
{
    static struct registry_fixture f;
    registry_fixture_init(&f);
    registry_fixture_command(&f, "register web a 10.0.0.1 80");
    registry_fixture_command(&f, "register web b 10.0.0.2 80 check=\"ttl 15s\"");
    registry_fixture_command(&f, "register web c 10.0.0.3 80 tag=blue");
    registry_fixture_command(&f, "register db a 10.0.0.1 5432");
    return &f;
}

static void test_new(void **state)
{
    const struct registry_options o = {.expiry_slice = 1};
    struct check_spec check;
    char strings[CHECK_STRINGS_MAX];
    long live = heap_live();
    assert_int_equal(check_spec_parse("tcp://:80", strings, &check, NULL), 0);
    const struct service_policy p = {.check = &check};
    registry_free(registry_new(&o, &p, 1, 1, 0));
    assert_int_equal(heap_live(), live);
    registry_free(NULL);
}

static void reload(struct registry_fixture *f)
{
    int rc =
        registry_configure(f->registry, &f->options, &f->policy, f->sections, f->n_sections, f->now_ms, &f->effects);
    assert_int_equal(rc, 0);
    effects_clear(&f->effects);
}

static void test_configure(void **state)
{
    long live = heap_live();
    struct registry_fixture *f = setup();
    struct check_spec check;
    char strings[CHECK_STRINGS_MAX];
    assert_int_equal(check_spec_parse("tcp://:80", strings, &check, NULL), 0);
    f->sections[0] = (struct service_section){.name = "Web", .policy = {.ttl_s = 9, .check = &check}};
    f->sections[1] = (struct service_section){.name = "new", .policy = {.ttl_s = 9, .check = &check}};
    f->n_sections = 2;
    reload(f);
    const struct service *s = registry_service(f->registry, "web");
    assert_true(s->is_configured && s->policy.ttl_s == 9 && s->policy.check != &check);
    assert_string_equal(s->policy.check->text, "tcp://:80");
    assert_int_equal(instance_n_checks(registry_instance(s, "a")), 1);
    assert_ptr_equal(registry_instance(s, "a")->checks->specs, registry_instance(s, "a")->checks->source->more->checks);
    /* The instance's own check takes precedence over the service's. */
    assert_int_equal(registry_instance(s, "b")->checks->specs[0].type, CHECK_TTL);
    assert_non_null(registry_service(f->registry, "new"));

    f->policy.check = &check; /* Set a default check for all services and remove the sections. */
    f->n_sections = 0;
    reload(f);
    assert_null(registry_service(f->registry, "new"));
    assert_int_equal(instance_n_checks(registry_instance(registry_service(f->registry, "db"), "a")), 1);
    registry_fixture_command(f, "register third a 10.0.0.1 80");
    assert_int_equal(instance_n_checks(registry_instance(registry_service(f->registry, "third"), "a")), 1);
    registry_fixture_fini(f);
    assert_int_equal(heap_live(), live);
}

static void test_reserve(void **state)
{
    long live = heap_live();
    struct registry_fixture *f = setup();
    for (size_t i = 0; i < 4; i++)
        reserved_add(&f->reserved, reserved[i]);
    registry_reserve(f->registry, &f->reserved, &f->effects);
    assert_true(registry_service(f->registry, "web")->is_hidden);
    assert_false(registry_service(f->registry, "db")->is_hidden);
    registry_fixture_fini(f);
    assert_int_equal(heap_live(), live);
}

static void test_restore(void **state)
{
    static const char *const checks[] = {"tcp://:80"}, *const tags[] = {"blue", "version=1"};
    long live = heap_live();
    struct registry_fixture *f = setup();
    struct spec_input in = {.address = "::1", .port = "1", .checks = checks, .n_checks = 1, .tags = tags, .n_tags = 2};
    struct instance_spec *stored;
    assert_int_equal(spec_new(&in, &spec_default_limits, &stored, NULL), 0);
    const struct store_record rec = {.service = "Stored", .spec = stored};
    assert_int_equal(registry_restore(f->registry, &rec, f->now_ms, &f->effects), 0);
    const struct service *s = registry_service(f->registry, "stored");
    assert_int_equal(s->by_state[STATE_STARTING], 1);
    assert_int_equal(registry_instance(s, "0-0-0-0-0-0-0-1-1")->deadline_ms, UINT64_MAX);
    const struct store_record bad[] = {
        {.service = "no:name", .spec = stored},
        {.service = "stored", .id = "no.id", .hold_ms = 1},
        {.service = "stored", .id = "held", .hold_ms = 0},
    };
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(registry_restore(f->registry, &bad[i], 0, &f->effects), ERR_BADARG);
    spec_unref(stored);
    registry_fixture_fini(f);
    assert_int_equal(heap_live(), live);
}

static int restore_held(struct registry_fixture *f)
{
    const struct store_record rec = {.service = "Held", .id = "one", .hold_ms = 5000};
    return registry_restore(f->registry, &rec, f->now_ms, &f->effects);
}

static void test_restore_hold(void **state)
{
    long live = heap_live();
    struct registry_fixture *f = setup();
    assert_int_equal(restore_held(f), 0);
    assert_null(registry_service(f->registry, "held"));
    assert_int_equal(restore_held(f), ERR_BADARG); /* The hold already exists. */
    registry_fixture_fini(f);
    assert_int_equal(heap_live(), live);
}

/* Renewal is the hot path. It must not allocate, even if the letter case of the names differs. */
static void test_renew_allocates_nothing(void **state)
{
    struct registry_fixture *f = setup();
    const struct event ev = {.type = EVENT_RENEW, .request = 9, .service = "WEB", .id = "A"};
    registry_step(f->registry, &ev, 1000, &f->effects);
    effects_clear(&f->effects);
    unsigned long calls = heap_calls();
    for (uint64_t i = 0; i < 1000; i++) {
        registry_step(f->registry, &ev, 2000 + i, &f->effects);
        assert_int_equal(f->effects.n, 2);
        effects_clear(&f->effects);
    }
    assert_true(heap_calls() == calls);
    registry_fixture_fini(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_new),          cmocka_unit_test(test_configure),
        cmocka_unit_test(test_reserve),      cmocka_unit_test(test_restore),
        cmocka_unit_test(test_restore_hold), cmocka_unit_test(test_renew_allocates_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
