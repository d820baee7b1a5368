/* Tests which addresses a server offers for ns.DOMAIN, and which offers a cluster chooses. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/text/cstr.h"
#include "daemon/ns_address.h"

#define NODES_MAX 8

enum { ETH0 = 1, DOCKER0 };

static struct hostnet_link links[] = {{.index = ETH0, .name = "eth0"}, {.index = DOCKER0, .name = "docker0"}};

/* The last of these is the only one that may stand for a wildcard. */
static struct hostnet_address addresses[] = {
    {.ip = {4, {172, 17, 0, 1}}, .link = DOCKER0},
    {.ip = {4, {169, 254, 0, 1}}, .link = ETH0},
    {.ip = {4, {10, 0, 0, 1}}, .link = ETH0, .is_tentative = true},
    {.ip = {4, {10, 0, 0, 2}}, .link = ETH0, .is_deprecated = true},
    {.ip = {4, {10, 0, 0, 3}}, .link = ETH0, .is_secondary = true},
    {.ip = {4, {10, 0, 0, 4}}, .link = ETH0},
};

/* `listeners` has words such as "::1" or, for a port other than 53, "::1#8600". */
static void parse_listeners(const char *listeners, struct sockets *out)
{
    char text[128];
    CSTR_COPY(text, listeners);
    for (char *rest = text; rest != NULL;) {
        char *port = strsep(&rest, " ");
        const char *address = strsep(&port, "#");
        struct config_listen *at = &out->dns[out->n_dns++];
        at->is_v6 = strchr(address, ':') != NULL;
        at->port = port != NULL ? 8600 : 53;
        assert_int_equal(inet_pton(at->is_v6 ? AF_INET6 : AF_INET, address, at->address), 1);
    }
}

static void test_a_server_offers_its_best_addresses(void **state)
{
    static const struct {
        const char *listeners, *node_address, *default_address, *expected;
    } rows[] = {
        {"0.0.0.0", "192.0.2.1", "192.0.2.2", "0,192.0.2.1"},
        {"0.0.0.0", "127.0.0.1", "192.0.2.2", "0,192.0.2.2"},
        {"0.0.0.0 ::", "fd00::1", "192.0.2.2,fd00::2", "0,192.0.2.2,fd00::1"},
        {"0.0.0.0", "", "127.0.0.1", "0,10.0.0.4"},
        {"::", "192.0.2.1", "", "4,::1"},
        {"127.0.0.1 10.0.0.4#8600 172.17.0.1", "", "", "1,10.0.0.4"},
        {"10.0.0.3#8600 10.0.0.4", "", "", "0,10.0.0.4"},
        {"127.0.0.1 172.17.0.1 169.254.0.1 192.0.2.9", "", "", "2,172.17.0.1,169.254.0.1,192.0.2.9"},
        {"172.17.0.1#8600", "", "", "3,172.17.0.1"},
        {"172.17.0.1", "172.17.0.1", "", "0,172.17.0.1"},
        {"127.0.0.1#8600", "", "", "5,127.0.0.1"},
        {"10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4", "", "", "0,10.0.0.1,10.0.0.2,10.0.0.3"},
    };
    const struct hostnet network = {
        .links = links, .n_links = ARRAY_LEN(links), .addresses = addresses, .n_addresses = ARRAY_LEN(addresses)};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct sockets sockets = {.n_dns = 0};
        parse_listeners(rows[i].listeners, &sockets);
        const struct ns_host host = {&sockets, &network, rows[i].node_address, rows[i].default_address};
        char offer[NS_OFFER_MAX];
        ns_address_offer(&host, offer);
        assert_string_equal(offer, rows[i].expected);
    }
}

static void assert_chosen(const char *own_offer, const struct node_list *nodes, const char *expected)
{
    struct ns_addresses chosen = {.n_v4 = 0};
    ns_address_choose(own_offer, nodes, &chosen);
    struct buf all = {0};
    char text[INET6_ADDRSTRLEN];
    for (size_t i = 0; i < chosen.n_v4; i++)
        buf_printf(&all, "%s ", inet_ntop(AF_INET, chosen.v4[i], text, sizeof(text)));
    for (size_t i = 0; i < chosen.n_v6; i++)
        buf_printf(&all, "%s ", inet_ntop(AF_INET6, chosen.v6[i], text, sizeof(text)));
    assert_string_equal(buf_cstr(&all), expected);
    buf_fini(&all);
}

/* Asks the node `self` of a cluster. The node i has the address 10.9.0.i, and is dead if its offer starts with "!". */
static void assert_node_chooses(const char *const offers[NODES_MAX], size_t self, const char *expected)
{
    static const char *const names[NODES_MAX] = {"n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7"};
    struct node_info nodes[NODES_MAX] = {{0}};
    size_t n = 0;
    while (n < NODES_MAX && offers[n] != NULL)
        n++;
    for (size_t i = 0; i < n; i++) {
        nodes[i].name = names[i];
        nodes[i].next = (i + 1) % n != self ? &nodes[(i + 1) % n] : NULL;
        nodes[i].is_live = offers[i][0] != '!';
        snprintf(nodes[i].host, sizeof(nodes[i].host), "10.9.0.%zu", i);
        CSTR_COPY(nodes[i].ns_offer, offers[i] + strspn(offers[i], "!"));
    }
    char own_offer[NS_OFFER_MAX];
    strcpy(own_offer, nodes[self].ns_offer);
    strcpy(nodes[self].ns_offer, "0,192.0.2.99"); /* Its node key may be out of date. */
    assert_chosen(own_offer, &(struct node_list){.self = &nodes[self]}, expected);
}

static void test_a_standalone_server_names_each_address_once(void **state)
{
    assert_chosen("0,10.0.0.1,fd00::1,10.0.0.2,10.0.0.2,fd00::1", NULL, "10.0.0.1 10.0.0.2 fd00::1 ");
}

static void test_only_the_best_offers_of_live_nodes_count(void **state)
{
    static const struct {
        const char *offers[NODES_MAX], *expected;
    } rows[] = {
        {{"4,127.0.0.1", "2,10.0.0.1", "1,10.0.0.2", "3,10.0.0.3"}, "10.0.0.2 "},
        {{"1,10.0.0.1", "!0,10.0.0.2", "!1,10.0.0.3"}, "10.0.0.1 "},
        {{"!0,10.0.0.1", "1,10.0.0.2"}, "10.0.0.1 "}, /* A node that responds is alive, even without etcd. */
        /* A node whose offer is unknown does not count. */
        {{"0,10.0.0.1", "", "!", "1,10.0.0.3"}, "10.0.0.1 "},
        {{"1,10.0.0.1", ""}, "10.0.0.1 "},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        assert_node_chooses(rows[i].offers, 0, rows[i].expected);
}

/* The choice must not change between versions, or the nodes would disagree during an upgrade. */
static void test_all_nodes_choose_the_same_five(void **state)
{
    static const char *const offers[NODES_MAX] = {"0,::10", "0,::11", "0,::12", "0,::13",
                                                  "0,::14", "0,::15", "0,::16", ""};
    for (size_t self = 0; self < NODES_MAX - 1; self++)
        assert_node_chooses(offers, self, "::16 ::15 ::12 ::10 ::13 ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_server_offers_its_best_addresses),
        cmocka_unit_test(test_a_standalone_server_names_each_address_once),
        cmocka_unit_test(test_only_the_best_offers_of_live_nodes_count),
        cmocka_unit_test(test_all_nodes_choose_the_same_five),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
