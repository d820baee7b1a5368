/* Tests the choice of the default upstreams. A letter is a server, "8" is a public resolver, and "." is this one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/defaults.h"

static struct fixture {
    struct defaults_memory memory;
    struct defaults_choice choice;
    const char *vpn, *uplink;             /* The host's records. */
    const char *connected, *lan, *tunnel; /* The servers that are not REACH_ROUTED. */
} t;

static int setup(void **state)
{
    t = (struct fixture){.vpn = "", .uplink = "", .connected = "", .lan = "", .tunnel = ""};
    return 0;
}

static enum defaults_reach reach_of(const void *arg, const struct forward_server *server)
{
    if (strchr(t.lan, server->address[0]) != NULL)
        return REACH_LAN;
    if (strchr(t.connected, server->address[0]) != NULL)
        return REACH_CONNECTED;
    if (strchr(t.tunnel, server->address[0]) != NULL)
        return REACH_TUNNEL;
    return REACH_ROUTED;
}

static struct server_list list_of(const char *letters)
{
    struct server_list list = {.n = 0};
    for (const char *letter = letters; *letter != '\0'; letter++)
        if (*letter == '8')
            server_list_add(&list, &(struct forward_server){.address = {8, 8, 8, 8}});
        else if (*letter != '.')
            server_list_add(&list, &(struct forward_server){.address = {(uint8_t)*letter}});
    return list;
}

static char *print_list(char *at, const struct server_list *list)
{
    for (size_t i = 0; i < list->n; i++)
        if (forward_server_is_public(&list->servers[i]))
            *at++ = '8';
        else
            *at++ = (char)list->servers[i].address[0];
    return at;
}

/* Passes the successive contents of resolv.conf, separated by spaces, and returns the last choice as "UPSTREAMS" or
 * "UPSTREAMS/FALLBACK". "-" is a file without servers. */
static const char *after(const char *contents)
{
    static char text[80];
    char copy[80];
    char *rest = NULL;
    snprintf(copy, sizeof(copy), "%s", contents);
    for (const char *file = strtok_r(copy, " ", &rest); file != NULL; file = strtok_r(NULL, " ", &rest)) {
        const struct defaults_host host = {.listed = list_of(file[0] == '-' ? "" : file),
                                           .lists_this_server = strchr(file, '.') != NULL,
                                           .n_before = strcspn(file, "."),
                                           .vpn = list_of(t.vpn),
                                           .uplink = list_of(t.uplink),
                                           .reach_of = reach_of};
        (void)defaults_remember(&t.memory, &host);
        assert_false(defaults_remember(&t.memory, &host)); /* A poll or a restart changes nothing. */
        defaults_choose(&t.memory, &host, &t.choice);
    }
    char *at = print_list(text, &t.choice.upstreams);
    if (t.choice.fallback.n > 0)
        *at++ = '/';
    *print_list(at, &t.choice.fallback) = '\0';
    return text;
}

#define expect(contents, choice) assert_string_equal(after(contents), choice)

static void file_alone_decides_without_records(void **state)
{
    static const struct {
        const char *contents, *choice;
    } cases[] = {
        /* Before the switch, the file is followed. */
        {"ab", "ab"},
        {"ab c", "c/ab"},
        {"a ab abc", "abc"},
        {"ab -", "ab"},
        {"ab - c .", "c/ab"},
        /* The switch */
        {"ab .", "ab"},
        {"ab .cb", "abc"},
        {"ab m.n", "abmn"},
        {"ab m.n m.o", "abmo"},
        {"ab . ab c .", "c/ab"},
        {".", ""},
        {". a .", "a"},
        {".p", "p"},
        /* This server is only added to a list that is still maintained. */
        {"ab .ba", "ba"},
        {"ab .ab .c", "c/ab"},
        {"ab .ab .c .", "c/ab"},
        {"ab ab.", "ab"},
        /* A VPN replaces the file, or puts its servers before or after this one. */
        {"ab . vw", "vw/ab"},
        {"ab . v .", "ab"},
        {"ab . v.", "v/ab"},
        {"ab . v. .", "ab"},
        {"ab . .v .", "ab"},
        {"ab . va", "va/b"},
        {"ab . va .", "ab"},
        {"ab .p v.p", "v/abp"},
        {"ab .p v .p", "abp"},
        {"ab m.n vm.n m.n", "abmn"},
        {"ab .ab v.ab", "v/ab"},
        {"ab .ab v .ab .c", "c/ab"},
        {"ab . - v - .", "ab"},
        {"ab . v -", "ab"},
        /* Two VPNs */
        {"a . v w", "w/a"},
        {"a . v w v", "v/a"},
        {"a . v w v .", "a"},
        {"a . v. wv.", "wv/a"},
        {"a . v . w .", "a"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        setup(state);
        const char *choice = after(cases[i].contents);
        if (strcmp(choice, cases[i].choice) != 0)
            fail_msg("\"%s\" gives \"%s\" instead of \"%s\"", cases[i].contents, choice, cases[i].choice);
    }
}

static void records_are_followed_while_the_file_points_here(void **state)
{
    t.uplink = "ab";
    expect("ab", "ab");
    assert_int_equal(t.choice.source, DEFAULTS_FILE);
    expect(".", "ab");
    assert_int_equal(t.choice.source, DEFAULTS_UPLINK);
    t.uplink = "c";
    expect(".", "c/ab");
    expect("v", "v/c");
    expect("c .p", "cp/ab");
    t.uplink = "";
    expect(".", "ab");
    assert_int_equal(t.choice.source, DEFAULTS_SAVED);
}

static void records_serve_a_first_start_after_the_switch(void **state)
{
    t.uplink = "a";
    expect(".", "a");
    expect("v", "v/a");
    expect(".", "a");
}

static void uplink_is_only_the_fallback_of_a_recorded_vpn(void **state)
{
    t.uplink = "a";
    t.vpn = "v";
    expect(".", "v/a");
    assert_int_equal(t.choice.source, DEFAULTS_VPN);
    expect("v", "v/a");
    t.vpn = "";
    expect(".", "a");
}

static void list_that_began_with_a_recorded_vpn_is_not_manual(void **state)
{
    t.uplink = "a";
    t.vpn = "v";
    expect("va .", "v/a");
    t.vpn = "";
    expect(".", "a/v");
}

static void manual_servers_outrank_the_records_on_their_network(void **state)
{
    t.uplink = "a";
    t.connected = "m";
    expect("m .", "m/a");
    t.uplink = "ba";
    expect("v .", "m/ba");
    t.connected = "";
    expect(".", "ba/m");
}

static void manual_servers_apply_with_the_records_that_they_overrode(void **state)
{
    t.uplink = "a";
    expect("m .", "m/a");
    t.uplink = "b";
    expect(".", "b/m");
    expect("m .", "b/m");
    t.uplink = "a";
    expect(".", "m/a");
    expect("m n .", "n/a"); /* The switch is undone for another choice. */
}

static void manual_public_resolver_survives_roaming(void **state)
{
    t.uplink = "a";
    expect("8 .", "8/a");
    t.uplink = "b";
    expect(".", "8/b");
}

static void outdated_servers_do_not_undo_the_switch(void **state)
{
    expect("a .", "a");
    t.uplink = "b";
    expect("a", "a/b");
    expect(".", "b/a");
}

static void servers_that_were_on_record_never_become_manual(void **state)
{
    t.uplink = "a";
    expect("a . a", "a");
    t.uplink = "b";
    expect("a .", "b/a");
}

static void saved_servers_of_a_tunnel_go_with_it(void **state)
{
    t.tunnel = "vw";
    expect("a v w .", "w/a");
    t.tunnel = "";
    expect(".", "a/w");
    assert_int_equal(t.choice.source, DEFAULTS_OLDER);
    t.tunnel = "w";
    expect(".", "w/a");
}

static void records_return_when_the_tunnel_of_manual_servers_is_gone(void **state)
{
    t.uplink = "a";
    t.tunnel = "v";
    expect("v .", "v/a");
    t.tunnel = "";
    expect(".", "a/v");
}

static void servers_of_a_new_lan_supersede_those_of_a_network_that_is_gone(void **state)
{
    t.lan = "an";
    expect("a . n .", "a"); /* The host has not left. */
    t.lan = "n";
    t.connected = "v";
    expect("v .", "a");
    expect("r .", "a");
    expect("n .", "n/a");
}

static void routed_servers_are_never_presumed_gone(void **state)
{
    t.lan = "an";
    expect("a r .", "r/a");
    expect("n .", "r/a");
}

static void network_may_go_down_before_its_servers_leave_the_file(void **state)
{
    t.connected = "v";
    expect("v", "v");
    t.connected = "";
    t.lan = "a";
    expect("v . a .", "a/v");
}

static void loop_proves_a_switch_that_was_not_seen(void **state)
{
    expect("a v", "v/a");
    assert_true(defaults_remember_loop(&t.memory));
    expect("v", "v/a");
    assert_false(defaults_remember_loop(&t.memory));
    expect(".", "a");
}

static void looping_resolver_at_the_first_start_is_not_manual(void **state)
{
    t.uplink = "a";
    expect("v", "v/a");
    assert_true(defaults_remember_loop(&t.memory));
    expect("v .", "a");
}

#define TEST(f) cmocka_unit_test_setup(f, setup)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(file_alone_decides_without_records),
        TEST(records_are_followed_while_the_file_points_here),
        TEST(records_serve_a_first_start_after_the_switch),
        TEST(uplink_is_only_the_fallback_of_a_recorded_vpn),
        TEST(list_that_began_with_a_recorded_vpn_is_not_manual),
        TEST(manual_servers_outrank_the_records_on_their_network),
        TEST(manual_servers_apply_with_the_records_that_they_overrode),
        TEST(manual_public_resolver_survives_roaming),
        TEST(outdated_servers_do_not_undo_the_switch),
        TEST(servers_that_were_on_record_never_become_manual),
        TEST(saved_servers_of_a_tunnel_go_with_it),
        TEST(records_return_when_the_tunnel_of_manual_servers_is_gone),
        TEST(servers_of_a_new_lan_supersede_those_of_a_network_that_is_gone),
        TEST(routed_servers_are_never_presumed_gone),
        TEST(network_may_go_down_before_its_servers_leave_the_file),
        TEST(loop_proves_a_switch_that_was_not_seen),
        TEST(looping_resolver_at_the_first_start_is_not_manual),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
