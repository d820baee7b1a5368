/* Tests the default address rule, the digests and the keyword local on synthetic networks. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "platform/net/hostnet/clients.h"
#include "platform/net/hostnet/default_address.h"
#include "platform/net/hostnet/kernel.h"
#include "tests/lib/fakes/log.h"

static struct hostnet h;
static struct default_address address;
static struct default_address_options options;

/* ── fixture ── */

static struct hostnet_ip ip(const char *text) /* "" is the absent address. */
{
    return hostnet_ip_parse(text);
}

static struct hostnet_link *link_of(unsigned index)
{
    return hostnet_find_link(&h, index);
}

static unsigned add_link(const char *name, const char *kind)
{
    struct hostnet_link link = {.index = (unsigned)h.n_links + 1, .flags = IFF_UP | IFF_RUNNING};
    snprintf(link.name, sizeof(link.name), "%s", name);
    snprintf(link.kind, sizeof(link.kind), "%s", kind);
    hostnet_add_link(&h, &link);
    return link.index;
}

static void add_port(unsigned master, const char *kind)
{
    unsigned port = add_link("port", kind);
    link_of(port)->master = master;
}

static struct hostnet_address *add_address(unsigned link, const char *text, uint8_t prefix_len)
{
    const struct hostnet_address a = {.ip = ip(text), .prefix_len = prefix_len, .link = link};
    hostnet_add_address(&h, &a);
    return &h.addresses[h.n_addresses - 1];
}

static unsigned add_network(const char *name, const char *kind, const char *text)
{
    unsigned link = add_link(name, kind);
    add_address(link, text, 24);
    return link;
}

static struct hostnet_route *add_default(unsigned link, const char *gateway, uint32_t metric)
{
    const struct hostnet_route r = {
        .is_v6 = strchr(gateway, ':') != NULL, .link = link, .gateway = ip(gateway), .metric = metric};
    hostnet_add_default(&h, &r);
    return &h.defaults[h.n_defaults - 1];
}

/* Adds a listener, such as "10.0.0.1:53", to a protocol. */
static void listen_on(enum listener_protocol protocol, const char *text)
{
    static struct config_listen lists[N_PROTOCOLS][CONFIG_LIST_MAX];
    struct hostnet_listeners *listeners = &options.listeners[protocol];
    assert_int_equal(config_listen_parse(text, &lists[protocol][listeners->n++], NULL), 0);
    listeners->at = lists[protocol];
}

enum { LO = 1, DOCKER0 };

static int setup(void **state)
{
    address = (struct default_address){.is_ambiguous = false};
    options = (struct default_address_options){.services_address = NULL};
    add_address(add_link("lo", ""), "127.0.0.1", 8);
    link_of(LO)->flags |= IFF_LOOPBACK;
    add_network("docker0", "bridge", "172.17.0.1");
    return 0;
}

static int teardown(void **state)
{
    hostnet_fini(&h);
    return 0;
}

static bool update(void)
{
    return default_address_update(&address, &h, &options);
}

static const char *chosen(void)
{
    static char text[ADDRESS_TEXT_MAX + DEFAULT_ADDRESS_REASON_MAX + 2];
    (void)update();
    snprintf(text, sizeof(text), "%s: %s", address.text, address.reason);
    return text;
}

static void restart(void)
{
    address = (struct default_address){.is_ambiguous = false};
}

#define expect(text)            assert_string_equal(chosen(), text)
#define expect_address(wanted)  ((void)update(), assert_string_equal(address.text, wanted))
#define NOTHING                 "127.0.0.1: no uplink has an address"
#define AMBIGUOUS_WITH(address) ", but ambiguous: " address " is as likely; set [registry] services_address"

/* ── the rule ── */

static void steps_apply_in_order(void **state)
{
    unsigned eth0 = add_link("eth0", "");
    add_address(eth0, "169.254.3.4", 16);
    add_address(eth0, "fe80::1", 64);
    add_network("wg0", "wireguard", "10.8.0.2");
    expect(NOTHING);
    add_address(LO, "192.0.2.1", 32);
    expect("192.0.2.1: no uplink has an address (lo)");
    add_address(eth0, "10.0.0.5", 24);
    expect("10.0.0.5: address of the uplink (eth0)");
    add_default(add_network("eth1", "", "10.1.0.5"), "10.1.0.1", 0);
    expect("10.1.0.5: source of the default route (eth1)");
    h.peer = ip("10.2.0.9");
    h.to_peer = (struct hostnet_route){.link = add_network("eth2", "", "10.2.0.5")};
    expect("10.2.0.5: reaches etcd (eth2)");
    options.node = ip("10.3.0.5");
    expect("10.3.0.5: address of this cluster node");
    options.services_address = "10.4.0.5,2001:db8::5";
    expect("10.4.0.5,2001:db8::5: set by [registry] services_address");
    assert_string_equal(address.for_local_clients, "10.4.0.5");
}

static void loopback_server_gives_local_clients_loopback_unless_configured(void **state)
{
    add_network("eth0", "", "10.0.0.5");
    listen_on(PROTOCOL_DNS, "127.0.0.1:53");
    listen_on(PROTOCOL_DNS, "0.0.0.0:5300");
    assert_true(update());
    assert_false(update());
    options.listeners[PROTOCOL_DNS].n--;
    assert_true(update());
    assert_string_equal(address.text, "10.0.0.5");
    assert_string_equal(address.for_local_clients, "127.0.0.1");
    options.services_address = "10.0.0.5";
    assert_true(update());
    assert_string_equal(address.for_local_clients, "10.0.0.5");
}

#define PUBLIC_ROUTE "203.0.113.7: source of the default route (eth0)"
#define PRIVATE      "10.0.0.1: network on which the server listens (eth1)"

static void add_public_and_private(void)
{
    add_default(add_network("eth0", "", "203.0.113.7"), "203.0.113.1", 100);
    add_network("eth1", "", "10.0.0.1");
}

static void listeners_on_another_network_move_the_address(void **state)
{
    static const struct {
        const char *dns[2], *registry, *expected;
    } cases[] = {
        {{"127.0.0.1:53", "10.0.0.1:53"}, NULL, PRIVATE},
        {{"172.17.0.1:53", "10.0.0.1:53"}, "0.0.0.0:5380", PRIVATE},
        {{"172.17.0.1:53"}, "10.0.0.1:5380", PRIVATE},
        {{"10.0.0.53:53"}, NULL, PRIVATE}, /* a virtual address that another host has */
        {{"10.0.0.54:53"}, NULL, PRIVATE}, /* one that this host has */
        {{"[fd00::1]:53"}, NULL, PRIVATE},
        {{"10.8.0.2:53", "10.0.0.1:53"}, NULL, PRIVATE},
        {{"10.8.0.2:53"}, NULL, "10.8.0.2: network on which the server listens (wg0)"},
        {{"192.168.140.3:53"}, NULL, "192.168.140.3: network on which the server listens (eth0)"},
        {{"10.0.0.1:53", "203.0.113.7:53"}, NULL, PUBLIC_ROUTE},
        {{"10.0.0.1:53", "[::]:53"}, NULL, PUBLIC_ROUTE},
        {{"0.0.0.0:53"}, "10.0.0.1:5380", PUBLIC_ROUTE},
        {{"172.17.0.1:53"}, NULL, PUBLIC_ROUTE},
        {{"198.51.100.9:53"}, NULL, PUBLIC_ROUTE}, /* a floating address */
        {{"10.53.53.53:53"}, NULL, PUBLIC_ROUTE},  /* anycast */
        {{"10.99.0.1:53"}, NULL, PUBLIC_ROUTE},    /* mistyped */
    };
    enum { ETH0 = DOCKER0 + 1, ETH1 };
    add_public_and_private();
    add_address(ETH0, "198.51.100.9", 32);
    add_address(ETH0, "192.168.140.3", 17);
    add_address(ETH1, "10.0.0.54", 32);
    add_address(ETH1, "fd00::1", 64);
    add_network("wg0", "wireguard", "10.8.0.2");
    add_address(add_link("dns0", "dummy"), "10.53.53.53", 32);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        address = (struct default_address){.is_ambiguous = false};
        options = (struct default_address_options){.services_address = NULL};
        for (size_t k = 0; k < 2 && cases[i].dns[k] != NULL; k++)
            listen_on(PROTOCOL_DNS, cases[i].dns[k]);
        if (cases[i].registry != NULL)
            listen_on(PROTOCOL_REGISTRY, cases[i].registry);
        expect(cases[i].expected);
    }
}

static void only_dns_and_the_registry_move_a_private_address_and_only_to_its_like(void **state)
{
    static const char *const stays = "192.168.1.20: source of the default route (eth0)";
    add_default(add_network("eth0", "", "192.168.1.20"), "192.168.1.1", 100);
    add_network("eth1", "", "10.0.0.1");
    add_network("eth2", "", "203.0.113.7");
    add_address(add_link("eth3", ""), "fd00::1", 64);
    listen_on(PROTOCOL_HTTP, "10.0.0.1:8500");
    expect(stays);
    listen_on(PROTOCOL_REGISTRY, "10.0.0.1:5380");
    expect(PRIVATE);
    listen_on(PROTOCOL_DNS, "[fd00::1]:53");
    expect(stays);
    listen_on(PROTOCOL_DNS, "203.0.113.7:53");
    expect(stays);
}

static void listeners_address_outlasts_a_gap_unless_it_was_that_of_the_route(void **state)
{
    add_public_and_private();
    listen_on(PROTOCOL_DNS, "10.0.0.1:53");
    expect(PRIVATE);
    h.n_addresses--;
    expect("10.0.0.1: last known address; its interface has none now");

    options.listeners[PROTOCOL_DNS].n = 0;
    listen_on(PROTOCOL_DNS, "203.0.113.7:53");
    expect(PUBLIC_ROUTE);
    h.addresses[h.n_addresses - 1].ip = ip("198.51.100.8");
    expect("198.51.100.8: source of the default route (eth0)");
}

static void kept_address_lasts_while_the_route_gives_it(void **state)
{
    add_public_and_private();
    listen_on(PROTOCOL_HTTP, "10.0.0.1:8500");
    options.kept = ip("203.0.113.7");
    expect(PUBLIC_ROUTE);
    assert_string_equal(address.better, "10.0.0.1");
    hostnet_fini(&h);
    add_default(add_network("eth0", "", "203.0.113.8"), "203.0.113.1", 100);
    add_network("eth1", "", "10.0.0.1");
    expect(PRIVATE);
    assert_string_equal(address.better, "");
}

static void default_routes_rank_by_carrier_family_and_metric(void **state)
{
    unsigned wlan0 = add_network("wlan0", "", "10.1.0.5");
    unsigned eth0 = add_network("eth0", "", "10.0.0.5");
    unsigned eth1 = add_network("eth1", "", "2001:db8::5");
    add_default(eth1, "fe80::1", 1);
    expect_address("2001:db8::5");
    add_default(wlan0, "10.1.0.1", 600);
    expect_address("10.1.0.5");
    add_default(eth0, "10.0.0.1", 100);
    expect("10.0.0.5: source of the default route (eth0)");
    link_of(eth0)->flags = IFF_UP;
    expect_address("10.1.0.5");
    link_of(wlan0)->flags = IFF_UP;
    expect_address("2001:db8::5");
}

static void tie_keeps_the_previous_address_and_is_reported(void **state)
{
    unsigned eth0 = add_network("eth0", "", "10.0.0.5");
    unsigned eth1 = add_network("eth1", "", "10.1.0.5");
    add_default(eth0, "10.0.0.1", 1);
    add_default(eth1, "10.1.0.1", 0);
    add_default(eth1, "10.1.0.2", 0);
    expect("10.1.0.5: source of the default route (eth1)");
    h.defaults[0].metric = 0;
    assert_true(update());
    expect("10.1.0.5: source of the default route (eth1)" AMBIGUOUS_WITH("10.0.0.5"));
    restart();
    expect("10.0.0.5: source of the default route (eth0)" AMBIGUOUS_WITH("10.1.0.5"));
}

static void vpn_that_replaces_the_default_route_changes_nothing(void **state)
{
    unsigned eth0 = add_network("eth0", "", "10.0.0.5");
    unsigned eth1 = add_network("eth1", "", "10.1.0.5");
    add_default(eth1, "10.1.0.1", 0);
    expect_address("10.1.0.5");
    h.defaults[0] = (struct hostnet_route){.link = add_network("corp", "tun", "10.8.0.2"), .source = ip("10.8.0.2")};
    h.internet_v4 = h.defaults[0];
    link_of(eth0)->has_gateway = true;
    expect("10.1.0.5: address of the uplink (eth1)" AMBIGUOUS_WITH("10.0.0.5"));
    restart();
    link_of(eth0)->has_gateway = false;
    link_of(eth1)->has_gateway = true;
    expect_address("10.1.0.5");
}

static void tunnel_reaches_the_peer_only_with_a_route_of_its_own(void **state)
{
    add_default(add_network("eth0", "", "10.0.0.5"), "10.0.0.1", 0);
    h.peer = ip("10.9.0.1");
    h.to_peer = (struct hostnet_route){.link = add_network("wg0", "wireguard", "10.8.0.2"), .source = ip("10.8.0.2")};
    expect("10.8.0.2: reaches etcd (wg0)");
    h.internet_v4 = h.to_peer;
    expect_address("10.0.0.5");
    h.peer = ip("10.8.0.1");
    expect_address("10.8.0.2");
}

static void tunnel_is_used_if_there_is_no_uplink(void **state)
{
    add_network("tap0", "tun", "10.0.2.100");
    expect("10.0.2.100: no uplink has an address (tap0)");
}

static void virtual_bridge_is_used_if_there_is_no_uplink_and_otherwise_reported(void **state)
{
    add_network("wg0", "wireguard", "10.8.0.2");
    add_port(add_network("br0", "bridge", "10.0.0.5"), "veth");
    expect("10.0.0.5: no uplink has an address (br0)");
    add_link("eth0", "");
    restart();
    expect(NOTHING AMBIGUOUS_WITH("10.0.0.5"));
}

static void last_address_stays_until_there_is_another(void **state)
{
    unsigned eth0 = add_network("eth0", "", "10.0.0.5");
    assert_true(update());
    h.n_addresses--;
    assert_false(update());
    expect("10.0.0.5: last known address; its interface has none now");
    add_address(eth0, "10.0.0.6", 24);
    expect_address("10.0.0.6");
}

static void route_selects_among_the_addresses_of_its_interface(void **state)
{
    unsigned eth0 = add_network("eth0", "", "10.9.0.5");
    add_address(eth0, "10.0.0.100", 24)->is_secondary = true;
    add_address(eth0, "10.0.0.5", 24);
    add_address(LO, "192.0.2.1", 32);
    add_default(eth0, "10.0.0.1", 0);
    expect_address("10.0.0.5");
    h.defaults[0].source = ip("192.0.2.1");
    expect("192.0.2.1: source of the default route (lo)");
}

static void ipv6_address_is_stable_and_usable(void **state)
{
    unsigned eth0 = add_link("eth0", "");
    add_default(eth0, "fe80::1", 1024);
    add_address(eth0, "2001:db8::1", 64)->is_tentative = true;
    expect(NOTHING);
    add_address(eth0, "2001:db8::2", 64)->is_deprecated = true;
    expect_address("2001:db8::2");
    add_address(eth0, "fd00::3", 64);
    expect_address("fd00::3");
    add_address(eth0, "2001:db8::4", 64)->is_secondary = true;
    add_address(eth0, "2001:db8::5", 64);
    h.n_defaults = 0;
    h.internet_v6 = (struct hostnet_route){.is_v6 = true, .link = eth0, .source = ip("2001:db8::4")};
    expect("2001:db8::5: source of the default route (eth0)");
    h.internet_v6.source = ip("2001:db8::5");
    add_address(eth0, "10.0.0.6", 24);
    expect_address("10.0.0.6");
}

static void interfaces_have_roles(void **state)
{
    unsigned bridge = add_link("br0", "bridge");
    add_port(bridge, "veth");
    add_port(bridge, "tun");
    assert_int_equal(hostnet_role(&h, link_of(bridge + 2)), HOSTNET_GUEST);
    assert_int_equal(hostnet_role(&h, link_of(bridge)), HOSTNET_BRIDGE);
    add_port(bridge, "");
    assert_int_equal(hostnet_role(&h, link_of(bridge)), HOSTNET_UPLINK);
    static const struct {
        const char *name, *kind;
        enum hostnet_role role;
    } cases[] = {{"eth0", "veth", HOSTNET_UPLINK},       {"bond0", "bond", HOSTNET_UPLINK},
                 {"br-lan", "", HOSTNET_UPLINK},         {"br-0123456789ab", "", HOSTNET_GUEST},
                 {"kube-ipvs0", "dummy", HOSTNET_GUEST}, {"home", "wireguard", HOSTNET_TUNNEL},
                 {"tun0", "", HOSTNET_TUNNEL},           {"flannel.1", "vxlan", HOSTNET_TUNNEL}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_int_equal(hostnet_role(&h, link_of(add_link(cases[i].name, cases[i].kind))), cases[i].role);
}

/* ── digests ── */

/* Returns true if the digest differs from that of the previous call. */
static bool changes(uint64_t (*digest)(const struct hostnet *h))
{
    static uint64_t last;
    uint64_t before = last;
    last = digest(&h);
    return last != before;
}

static void addresses_digest_ignores_containers(void **state)
{
    unsigned eth0 = add_link("eth0", "");
    (void)changes(hostnet_addresses_digest);
    add_port(DOCKER0, "veth");
    add_address(eth0 + 1, "fe80::2", 64);
    link_of(add_link("down0", ""))->flags = 0;
    add_address(eth0 + 2, "10.0.0.5", 24);
    assert_false(changes(hostnet_addresses_digest));
    struct hostnet_address *a = add_address(eth0, "fe80::3", 64);
    assert_true(changes(hostnet_addresses_digest));
    a->is_tentative = true;
    assert_true(changes(hostnet_addresses_digest));
    a->prefix_len = 10;
    assert_true(changes(hostnet_addresses_digest));
    a->link = LO;
    assert_true(changes(hostnet_addresses_digest));
}

static void route_digest_follows_the_path_to_the_internet(void **state)
{
    unsigned eth0 = add_link("eth0", "");
    h.internet_v4 = *add_default(eth0, "10.0.0.1", 100);
    h.internet_v6 = *add_default(eth0, "fe80::1", 1024);
    (void)changes(hostnet_route_digest);
    h.internet_v6.source = ip("2001:db8::4");
    assert_false(changes(hostnet_route_digest));
    add_default(DOCKER0, "10.1.0.1", 600);
    assert_true(changes(hostnet_route_digest));
    link_of(eth0)->n_carrier_changes += 2;
    assert_true(changes(hostnet_route_digest));
    link_of(add_link("eth1", ""))->n_carrier_changes++;
    assert_false(changes(hostnet_route_digest));
    h.internet_v4.source = ip("10.0.0.5");
    assert_true(changes(hostnet_route_digest));
    h.internet_v6.link = add_link("wg0", "wireguard");
    assert_true(changes(hostnet_route_digest));
    h.defaults[1].gateway = ip("fe80::2");
    assert_true(changes(hostnet_route_digest));
}

/* ── the keyword local ── */

struct network_list {
    char text[128];
    int room;
};

static bool add_to_list(void *arg, const struct config_network *network)
{
    struct network_list *list = arg;
    char text[ADDRESS_TEXT_MAX];
    struct hostnet_ip first = hostnet_ip(network->is_v6, network->address);
    if (list->room == 0)
        return false;
    list->room--;
    sprintf(list->text + strlen(list->text), "%.20s/%u ", hostnet_ip_text(&first, text), network->prefix_len);
    return true;
}

static void expect_networks(bool has_local, size_t n_listed, int room, const char *text, unsigned warnings)
{
    const struct config_clients clients = {.has_local = has_local, .networks = {{.prefix_len = 16}}, .n = n_listed};
    struct network_list list = {.room = room};
    fake_log_reset();
    hostnet_expand_clients(&h, &clients, add_to_list, &list);
    assert_string_equal(list.text, text);
    assert_logged(warnings > 0 ? "too_many_networks; " : "");
}

static void keyword_local_covers_loopback_and_the_connected_networks(void **state)
{
    h.n_addresses = 0;
    add_address(DOCKER0, "172.31.255.1", 20);
    add_address(DOCKER0, "10.0.0.1", 0);
    expect_networks(true, 1, 4, "127.0.0.0/8 ::1/128 172.31.240.0/20 0.0.0.0/16 ", 0);
    expect_networks(false, 1, 4, "0.0.0.0/16 ", 0);
    expect_networks(true, 1, 3, "127.0.0.0/8 ::1/128 172.31.240.0/20 ", 1);
    expect_networks(true, 0, 2, "127.0.0.0/8 ::1/128 ", 1);
}

/* ── the kernel ── */

static void loopback_is_found(void **state)
{
    hostnet_fini(&h);
    assert_int_equal(hostnet_read_netlink(&h), 0);
    const struct hostnet_address *a = hostnet_find_address(&h, &(struct hostnet_ip){4, {127, 0, 0, 1}});
    assert_non_null(a);
    assert_int_equal(a->prefix_len, 8);
    assert_int_equal(hostnet_role(&h, link_of(a->link)), HOSTNET_LOOPBACK);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(steps_apply_in_order),
        TEST(loopback_server_gives_local_clients_loopback_unless_configured),
        TEST(listeners_on_another_network_move_the_address),
        TEST(only_dns_and_the_registry_move_a_private_address_and_only_to_its_like),
        TEST(listeners_address_outlasts_a_gap_unless_it_was_that_of_the_route),
        TEST(kept_address_lasts_while_the_route_gives_it),
        TEST(default_routes_rank_by_carrier_family_and_metric),
        TEST(tie_keeps_the_previous_address_and_is_reported),
        TEST(vpn_that_replaces_the_default_route_changes_nothing),
        TEST(tunnel_reaches_the_peer_only_with_a_route_of_its_own),
        TEST(tunnel_is_used_if_there_is_no_uplink),
        TEST(virtual_bridge_is_used_if_there_is_no_uplink_and_otherwise_reported),
        TEST(last_address_stays_until_there_is_another),
        TEST(route_selects_among_the_addresses_of_its_interface),
        TEST(ipv6_address_is_stable_and_usable),
        TEST(interfaces_have_roles),
        TEST(addresses_digest_ignores_containers),
        TEST(route_digest_follows_the_path_to_the_internet),
        TEST(keyword_local_covers_loopback_and_the_connected_networks),
        TEST(loopback_is_found),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
