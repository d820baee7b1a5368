/* Tests that the drains of terminated machines do not use up the share of their token. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "tests/lib/c/dns_fixture.h"

#define SHARE ((OVERRIDES_MAX - OVERRIDES_RESERVED) / 2)

static struct dns_fixture f;

static void drain(unsigned host, uint64_t machine)
{
    static const struct actor actor = {.token = "t"};
    char own[32];
    snprintf(own, sizeof(own), "t@h%u", host);
    struct event ev = {.type = EVENT_OVERRIDE, .id = own, .actor = &actor, .u.override.machine = machine};
    dns_fixture_event(&f, &ev);
}

static void only_the_self_drain_of_a_departed_machine_makes_room(void **state)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){0});
    const struct spec_input in = {.id = "a", .address = "10.0.0.1", .port = "80", .lease_ms = 30000, .keeper = "t@h1"};
    struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = "a"};
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
    dns_fixture_event(&f, &ev);
    spec_unref(ev.u.reg.spec);

    drain(0, 0);
    for (unsigned host = 1; host <= SHARE; host++)
        drain(host, host);
    uint64_t cursor = 0;
    assert_string_equal(registry_next_override(f.registry, &cursor)->host, "t@h0");
    assert_string_equal(registry_next_override(f.registry, &cursor)->host, "t@h1");
    for (unsigned host = 3; host <= SHARE; host++)
        assert_int_equal(registry_next_override(f.registry, &cursor)->machine, host);
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_the_self_drain_of_a_departed_machine_makes_room)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
