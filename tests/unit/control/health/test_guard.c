/* The privilege that a probe needs for each kind of address. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "platform/config/option.h"
#include "control/health/guard.h"

#define NEVER (REACH_SERVERS + 1)

static struct in6_addr address(const char *text)
{
    struct config_network n;
    assert_int_equal(option_network(text, &n, NULL), 0);
    return guard_address(n.is_v6, n.address);
}

static void expect(const struct guard *g, const char *addresses, uint16_t port, unsigned needed)
{
    char copy[256], *rest = strcpy(copy, addresses);
    for (const char *text; (text = strsep(&rest, " ")) != NULL;) {
        struct in6_addr a = address(text);
        for (unsigned reach = REACH_NETWORK; reach < NEVER; reach++)
            if ((guard_denial(g, reach, &a, port) == NULL) != (reach >= needed))
                fail_msg("%s port %u with reach %u", text, port, reach);
    }
}

static void metadata_needs_a_specific_entry(void **state)
{
    static const char *const allow[] = {"128.0.0.0/1", "169.254.7.0/24", "::/0"};
    static const char metadata[] = "169.254.169.254 ::ffff:169.254.170.2 fd00:ec2::254 fd20:ce::254 fe80::a9fe:a9fe "
                                   "64:ff9b::a9fe:a9fe 100.100.100.200 168.63.129.16 224.0.0.1 ff02::1";
    struct guard g = {.config.n_allow = 0};
    expect(&g, metadata, 80, NEVER);
    expect(&g, "10.0.0.1 169.255.0.1 fd00::1", 80, REACH_NETWORK);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(option_network(allow[i], &g.config.allow[g.config.n_allow++], NULL), 0);
    expect(&g, metadata, 80, NEVER);
    expect(&g, "10.0.0.1 ::ffff:10.0.0.1 127.0.0.1", 80, NEVER);
    expect(&g, "169.254.7.1 ::ffff:192.0.2.1 2001:db8::1", 80, REACH_NETWORK);
}

static void servers_need_an_admin(void **state)
{
    struct in6_addr own = address("10.0.0.1");
    struct guard_endpoint endpoints[] = {
        {address("::"), 8500, GUARD_LISTENER},   {address("127.0.0.1"), 53, GUARD_LISTENER},
        {address("10.0.0.2"), 5380, GUARD_PEER}, {own, 2379, GUARD_ETCD},
        {.port = 4001, .kind = GUARD_ETCD_NAME},
    };
    const struct guard g = {.own = {.data = (void *)&own, .len = sizeof(own)},
                            .endpoints = {.data = (void *)endpoints, .len = sizeof(endpoints)}};
    expect(&g, "127.0.0.1 127.9.9.9 0.0.0.0 :: ::1 ::ffff:127.0.0.1 ::ffff:0.0.0.0", 80, REACH_LOOPBACK);
    expect(&g, "10.0.0.1 10.0.0.2", 80, REACH_NETWORK);
    expect(&g, "10.0.0.1 127.0.0.2 ::1 10.0.0.2", 8500, REACH_SERVERS);
    expect(&g, "127.0.0.1 0.0.0.0", 53, REACH_SERVERS);
    expect(&g, "10.0.0.1 10.0.0.3", 53, REACH_NETWORK);
    expect(&g, "10.0.0.2", 5380, REACH_SERVERS);
    expect(&g, "10.0.0.1 127.0.0.1", 2379, REACH_SERVERS);
    expect(&g, "10.0.0.1", 2380, REACH_SERVERS);
    expect(&g, "10.0.0.3", 2379, REACH_NETWORK);
    expect(&g, "10.0.0.3", 4001, REACH_SERVERS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(metadata_needs_a_specific_entry),
        cmocka_unit_test(servers_need_an_admin),
    };
    return cmocka_run_group_tests_name("probe guard", tests, NULL, NULL);
}
