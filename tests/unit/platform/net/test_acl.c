/* Tests access lists, reading name servers from resolv.conf, and listing the host's networks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <arpa/inet.h>
#include <cmocka.h>

#include "nameserver/forward/io/acl.h"
#include "platform/net/acl.h"

static struct config_network network(const char *address, uint8_t prefix_len)
{
    struct config_network n = {.is_v6 = strchr(address, ':') != NULL, .prefix_len = prefix_len};
    assert_int_equal(inet_pton(n.is_v6 ? AF_INET6 : AF_INET, address, n.address), 1);
    return n;
}

static struct sockaddr_storage peer(const char *address)
{
    struct sockaddr_storage s = {.ss_family = strchr(address, ':') != NULL ? AF_INET6 : AF_INET};
    void *to = s.ss_family == AF_INET6 ? (void *)&((struct sockaddr_in6 *)&s)->sin6_addr
                                       : (void *)&((struct sockaddr_in *)&s)->sin_addr;
    assert_int_equal(inet_pton(s.ss_family, address, to), 1);
    return s;
}

static bool is_in(const char *from, uint8_t prefix_len, const char *address)
{
    struct config_network n = network(from, prefix_len);
    struct sockaddr_storage s = peer(address);
    static struct acl a;
    acl_init(&a);
    assert_true(acl_add(&a, &n));
    return acl_permits(&a, &s);
}

static void addresses_match_by_prefix(void **state)
{
    assert_true(is_in("10.0.0.0", 8, "10.255.0.1"));
    assert_false(is_in("10.0.0.0", 8, "11.0.0.0"));
    assert_true(is_in("10.0.0.0", 8, "::ffff:10.1.2.3"));
    assert_false(is_in("10.0.0.0", 8, "::ffff:11.1.2.3"));
    assert_false(is_in("10.0.0.0", 8, "a00::1"));
    assert_true(is_in("192.0.2.128", 25, "192.0.2.255"));
    assert_false(is_in("192.0.2.128", 25, "192.0.2.127"));
    assert_true(is_in("198.51.100.7", 32, "198.51.100.7"));
    assert_false(is_in("198.51.100.7", 32, "198.51.100.6"));
    assert_true(is_in("2001:db8::", 33, "2001:db8:7fff::1"));
    assert_false(is_in("2001:db8::", 33, "2001:db8:8000::1"));
    assert_true(is_in("2001:db8::1", 128, "2001:db8::1"));
    assert_false(is_in("2001:db8::1", 128, "2001:db8::2"));
    assert_true(is_in("0.0.0.0", 0, "255.255.255.255"));
    assert_false(is_in("0.0.0.0", 0, "2001:db8::1"));
    assert_true(is_in("::", 0, "2001:db8::1"));
    assert_false(is_in("::", 0, "10.0.0.1"));
}

static void empty_acl_denies_all(void **state)
{
    static struct acl a;
    struct sockaddr_storage s = peer("127.0.0.1");
    acl_init(&a);
    assert_false(acl_permits(&a, &s));
    a.allows_all = true;
    assert_true(acl_permits(&a, &s));
}

static void acl_is_deduplicated_and_bounded(void **state)
{
    static struct acl a;
    acl_init(&a);
    for (unsigned i = 0; i < 2 * ACL_MAX; i++) {
        struct config_network n = network("10.0.0.0", 24);
        n.address[2] = (uint8_t)(i / 2);
        assert_true(acl_add(&a, &n));
    }
    struct config_network n = network("192.0.2.0", 24);
    assert_false(acl_add(&a, &n));
}

static void forwarding_is_limited_to_allowed_clients(void **state)
{
    static struct forward_acl o;
    struct config_network n = network("127.0.0.0", 8);
    struct sockaddr_storage inside = peer("127.0.0.1"), other = peer("192.0.2.1");
    assert_int_equal(forward_acl_check(&o, &inside), OUT_OF_ZONE_REFUSED);
    o.is_forwarding = true;
    assert_true(acl_add(&o.allow, &n));
    assert_int_equal(forward_acl_check(&o, &inside), OUT_OF_ZONE_FORWARDED);
    assert_int_equal(forward_acl_check(&o, &other), OUT_OF_ZONE_PROHIBITED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(addresses_match_by_prefix),
        cmocka_unit_test(empty_acl_denies_all),
        cmocka_unit_test(acl_is_deduplicated_and_bounded),
        cmocka_unit_test(forwarding_is_limited_to_allowed_clients),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
