/* Tests the reading of resolv.conf and of the host's records of its name servers, below a temporary directory. */
#include "config.h" /* _GNU_SOURCE */

#include <ftw.h>
#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "platform/net/name_servers.h"

static char root[64];
static struct name_servers_records records;

static int setup(void **state)
{
    strcpy(root, "/tmp/rollcall-records-XXXXXX");
    return mkdtemp(root) == NULL;
}

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *walk)
{
    return remove(path);
}

static int teardown(void **state)
{
    return nftw(root, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

/* Creates a file and its directories below the root. Returns its whole path. */
static const char *write_file(const char *name, const char *text)
{
    static char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s%s", root, name);
    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdir(path, 0700);
        *slash = '/';
    }
    FILE *f = fopen(path, "w");
    fputs(text, f);
    fclose(f);
    return path;
}

static bool is_this_server(void *arg, const struct forward_server *server)
{
    return server->address[0] == 127 && server->address[3] == 1;
}

static bool has_address(void *arg, const struct forward_server *address)
{
    return address->address[3] == 20;
}

/* Returns the last byte of each IPv4 address. */
static const char *text_of(const struct server_list *list)
{
    static char text[256];
    char *at = text;
    *at = '\0';
    for (size_t i = 0; i < list->n; i++)
        at += sprintf(at, "%s%u", i > 0 ? " " : "", list->servers[i].address[3]);
    return text;
}

static void expect_records(const char *vpn, const char *uplink)
{
    const struct name_servers_host host = {.root = root, .is_this_server = is_this_server, .has_address = has_address};
    name_servers_read_records(&host, &records);
    assert_string_equal(text_of(&records.vpn.list), vpn);
    assert_string_equal(text_of(&records.uplink.list), uplink);
}

static void name_servers_are_read_from_file(void **state)
{
    const char *path = write_file("/resolv.conf", "# nameserver 192.0.2.9\n;nameserver 192.0.2.9\nsearch a b\n"
                                                  "nameserver 192.0.2.1\nnameserver\t2001:db8::1  # x\n"
                                                  "nameserver fe80::1%lo\nnameserver dns.example\nnameserver\n"
                                                  "nameservers 192.0.2.9\n nameserver 192.0.2.9\n"
                                                  "nameserver 192.0.2.1\nnameserver fe80::1%7\noptions rotate");
    struct server_list list;
    const struct forward_server *s = list.servers;
    assert_int_equal(name_servers_read(path, &list), 0);
    assert_int_equal(list.n, 4);
    assert_true(!s[0].is_v6 && s[0].address[3] == 1 && s[0].port == 53);
    assert_true(s[1].is_v6 && s[1].address[15] == 1 && s[1].scope == 0);
    assert_true(s[2].is_v6 && s[2].address[0] == 0xfe && s[2].scope == 1);
    assert_int_equal(s[3].scope, 7);
    remove(path);
    assert_int_equal(name_servers_read(path, &list), ERR_IO);
    assert_int_equal(list.n, 0);
    assert_int_equal(name_servers_read(root, &list), ERR_IO);
}

static void first_valid_search_domains_are_read(void **state)
{
    struct search_list search;
    const char *path = write_file("/resolv.conf", "search x\nsearch . Corp.Example. a..b 2 3 4 5 6 7\n");
    name_servers_read_search(path, &search);
    assert_int_equal(search.n, 6);
    assert_string_equal((const char *)search.domains[0].wire, "\4corp\7example");
    assert_string_equal((const char *)search.domains[5].wire, "\0016");
    remove(path);
    name_servers_read_search(path, &search);
    assert_int_equal(search.n, 0);
}

static void timeout_is_at_most_the_default(void **state)
{
    assert_int_equal(name_servers_read_timeout_ms(write_file("/resolv.conf", "options ndots:3 timeout:2\n")), 2000);
    assert_int_equal(name_servers_read_timeout_ms(write_file("/resolv.conf", "options timeout:4294968\n")), 5000);
    assert_int_equal(name_servers_read_timeout_ms(write_file("/resolv.conf", "#options timeout:2\n")), 5000);
}

static void each_source_outranks_the_ones_before(void **state)
{
    static const struct {
        const char *path, *text, *uplink;
    } sources[] = {
        {"/var/lib/dhclient/dhclient--eth0.lease",
         "lease {\n  fixed-address 10.0.0.20;\n  option domain-name-servers 10.0.0.2;\n}\n", "2"},
        {"/var/lib/dhcp/dhclient.eth0.leases",
         "lease {\n  fixed-address 10.0.0.20;\n  option domain-name-servers 10.0.0.3,10.0.0.4;\n}\n", "3 4"},
        {"/run/systemd/resolve/resolv.conf", "nameserver 127.0.0.1\nnameserver 10.0.0.5\n", "5"},
        {"/run/systemd/netif/state", "OPER_STATE=routable\nDNS=10.0.0.6 10.0.0.7\nNTP=10.0.0.99\n", "6 7"},
        {"/run/dhcpcd/hook-state/resolv.conf/eth0.dhcp", "nameserver 10.0.0.8\n", "8"},
        {"/run/resolvconf/keys/eth0.dhcp", "nameserver 10.0.0.9\n", "9"},
        {"/run/resolvconf/interfaces/eth0.dhcp", "nameserver 10.0.0.10\n", "10"},
        {"/run/resolvconf/interface/eth0.dhclient", "nameserver 10.0.0.11\n", "11"},
        {"/run/NetworkManager/resolv.conf", "nameserver 10.0.0.12\n", "12"},
        {"/run/NetworkManager/no-stub-resolv.conf", "nameserver 10.0.0.13\n", "13"},
    };
    expect_records("", "");
    for (size_t i = 0; i < sizeof(sources) / sizeof(sources[0]); i++) {
        const char *path = write_file(sources[i].path, sources[i].text);
        expect_records("", sources[i].uplink);
        assert_string_equal(records.uplink.path, path);
    }
}

static void record_of_only_this_server_is_skipped(void **state)
{
    write_file("/run/NetworkManager/resolv.conf", "nameserver 127.0.0.1\n");
    write_file("/run/resolvconf/interface/lo.rollcall", "nameserver 127.0.0.1\n");
    write_file("/run/resolvconf/interface/eth0", "nameserver 10.0.0.2\n");
    expect_records("", "2");
}

static void tunnels_are_kept_apart_from_uplinks(void **state)
{
    write_file("/run/resolvconf/interface/wlan0.dhclient", "nameserver 10.0.0.3\nnameserver 10.0.0.2\n");
    write_file("/run/resolvconf/interface/eth0.dhclient", "nameserver 10.0.0.2\n");
    write_file("/run/resolvconf/interface/tun0.openvpn", "nameserver 10.8.0.8\n");
    write_file("/run/dhcpcd/hook-state/resolv.conf/tap0.dhcp", "nameserver 10.9.0.9\n");
    expect_records("8", "2 3");
    assert_non_null(strstr(records.uplink.path, "/eth0.dhclient"));
}

static void current_lease_is_the_last_complete_one_for_an_address_of_the_host(void **state)
{
    write_file("/var/lib/dhcp/dhclient.leases",
               "lease {\n  fixed-address 10.0.0.20;\n  option domain-name-servers 10.0.0.2;\n}\n"
               "lease {\n  fixed-address 10.0.0.20;\n  option domain-name-servers 10.0.0.3;\n}\n"
               "lease {\n  fixed-address 10.1.0.21;\n  option domain-name-servers 10.1.0.4;\n}\n"
               "lease {\n  option domain-name-servers 10.1.0.5;\n}\n"
               "lease {\n  fixed-address 10.0.0.20;\n  option domain-name-servers 10.0.0.6");
    expect_records("", "3");
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(name_servers_are_read_from_file),
        TEST(first_valid_search_domains_are_read),
        TEST(timeout_is_at_most_the_default),
        TEST(each_source_outranks_the_ones_before),
        TEST(record_of_only_this_server_is_skipped),
        TEST(tunnels_are_kept_apart_from_uplinks),
        TEST(current_lease_is_the_last_complete_one_for_an_address_of_the_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
