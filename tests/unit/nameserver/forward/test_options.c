/* The options of [forward] and their validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "nameserver/forward/options.h"
#include "tests/unit/platform/config/config_fixture.h"

static void forward_options_match_the_specification(void **state)
{
    static const struct option_spec specs[] = {
        {"upstreams", "/etc/resolv.conf", "no", "192.0.2.1", "[::1]:53, dns.example, /r", NULL, "dns..example",
         "192.0.2.1:5353", RELOADS},
        {"remote_domain", "", NULL, NULL, NULL, ".", "service.local", NULL, RELOADS},
        {"live", "no", NULL, NULL, NULL, "maybe", "yes", NULL, RELOADS},
        {"allow", "local", NULL, "0.0.0.0/0", "local, ::1/128", "", "all", "10.0.0.0/8", RELOADS},
        {"timeout", "7s", NULL, "100ms", "60s", "99ms", "61s", "1s", RELOADS},
        {"tries", "4", NULL, "1", "8", "0", "9", "2", RELOADS},
        {"random_case", "no", NULL, "yes", "0", "", "maybe", "yes", RELOADS},
        {"cache", "8m", NULL, "0", "1g", "-1", "1025m", "1m", RELOADS},
        {"serve_stale", "0", NULL, "0", "7d", "-1", "8d", "1d", RELOADS},
    };
    config_check_section(&forward_section, OPTIONS(specs), NULL);
}

static void upstreams_are_addresses_hosts_or_files(void **state)
{
    struct config *c =
        config_accept("[forward]\nupstreams = 192.0.2.1, 2001:db8::1, [::1]:5353, 127.0.0.1:54, /run/r, "
                      "dns.example, Dns-2:54\n"
                      "allow = local, 10.0.0.0/8\n"
                      "[forward Corp.Example.]\nupstreams = 10.0.0.1\n[forward x.corp.example]\nupstreams = no\n");
    const struct config_upstream *u = forward_config(c)->upstreams;
    assert_int_equal(forward_config(c)->n_upstreams, 7);
    assert_true(!u[0].is_v6 && u[0].port == 53 && u[0].address[3] == 1);
    assert_true(u[1].is_v6 && u[1].port == 53 && u[1].address[15] == 1);
    assert_true(u[2].is_v6 && u[2].port == 5353);
    assert_true(!u[3].is_v6 && u[3].port == 54);
    assert_string_equal(u[4].file, "/run/r");
    assert_true(strcmp(u[5].host, "dns.example") == 0 && u[5].port == 53);
    assert_true(strcmp(u[6].host, "Dns-2") == 0 && u[6].port == 54);
    assert_true(forward_config(c)->allow.has_local && forward_config(c)->allow.n == 1);
    assert_int_equal(forward_config(c)->n_domains, 2);
    assert_memory_equal(forward_config(c)->domains[0].domain.wire, "\4corp\7example", 14);
    assert_int_equal(forward_config(c)->domains[1].n_upstreams, 0);
    config_free(c);
    config_reject(
        "[forward]\nupstreams = 192.0.2\n",
        "t.conf:2: [forward] upstreams: invalid upstream \"192.0.2\": expected an address or host (192.0.2.53, "
        "192.0.2.53:5353, [2001:db8::53]:5353, dns.example.com) or a file such as /etc/resolv.conf");
    config_reject("[forward]\nallow =\n",
                  "t.conf:2: [forward] allow: at least one network is required, such as local; to "
                  "disable forwarding, set upstreams = no");
}

static void domain_sections_are_validated(void **state)
{
    config_reject("[forward corp.example]\n",
                  "t.conf:1: a forwarded domain requires upstreams, such as upstreams = 10.0.0.1");
    config_reject("[forward corp.example]\nupstreams = 10.0.0.1\ntries = 2\n",
                  "t.conf:3: [forward corp.example] tries: applies to all forwarded domains; move it to [forward]");
    config_reject("[forward a.example]\nupstreams = 10.0.0.1\n[forward A.example.]\nupstreams = 10.0.0.1\n",
                  "t.conf:3: duplicate [forward] section for this domain");
    config_reject(
        "[forward Service.local]\nupstreams = 10.0.0.1\n",
        "t.conf:1: cannot forward service.local., which this server serves; only a subdomain can be forwarded "
        "to another cluster");
    static const char one_domain[] = "t.conf:1: expected a domain, such as [forward corp.example], which includes its "
                                     "subdomains; for reverse lookups, use a zone such as 168.192.in-addr.arpa";
    config_reject("[forward *.corp.lan]\nupstreams = 10.0.0.1\n", one_domain);
    config_reject("[forward 192.168.0.0/16]\nupstreams = 10.0.0.1\n", one_domain);
    config_reject("[forward]\nupstreams = none\n", "t.conf:2: [forward] upstreams: invalid value \"none\": expected "
                                                   "upstream servers, or no to disable forwarding");
    config_reject("[forward a..b]\n", "t.conf:1: invalid name 'a..b': empty label");
    config_free(config_accept("[forward local]\nupstreams = 10.0.0.1\n"));
}

static void failover_refers_to_cluster_sections(void **state)
{
#define DC(n) "[forward dc" #n ".service.local]\nupstreams = 10." #n ".0.53\n"
    static const char reason[] =
        "each failover cluster must be a subdomain of a [dns] domain and have a section, such as "
        "[forward dc2.service.local]";
    char text[256];
    struct config *c = config_accept(DC(2) "remote_domain = Service.local\n" DC(
        3) "[dns]\nfailover = DC3.service.local, dc2.service.local.\n"
           "[service web]\nfailover = dc2.service.local\n[service db]\nfailover =\n[service x]\nttl = 7\n");
    assert_memory_equal(forward_config(c)->domains[0].remote_domain.wire, "\7service\5local", 15);
    assert_true(forward_config(c)->domains[0].is_cluster);
    assert_memory_equal(c->dns.policy.failover, "\2\1\0\0", 4);
    assert_memory_equal(c->services[0].policy.failover, "\1\0\0\0", 4);
    assert_memory_equal(c->services[1].policy.failover, "\0\0\0\0", 4);
    assert_memory_equal(c->services[2].policy.failover, "\2\1\0\0", 4);
    config_free(c);
    snprintf(text, sizeof(text), "t.conf:2: [dns] failover: %s", reason);
    config_reject("[dns]\nfailover = dc2.service.local\n", text);
    snprintf(text, sizeof(text), "t.conf:4: [service web] failover: %s", reason);
    config_reject("[forward corp.example]\nupstreams = 10.0.0.1\n[service web]\nfailover = corp.example\n", text);
    config_reject("[service web]\nfailover = a,b,c,d,e\n",
                  "t.conf:2: [service web] failover: too many failover clusters: at most 4");
    config_reject(
        "[forward]\nremote_domain = service.local\n",
        "t.conf:2: [forward] remote_domain: only valid in a per-domain section, such as [forward dc2.service.local]");
    config_reject(DC(2) "remote_domain = .\n", "t.conf:3: [forward dc2.service.local] remote_domain: invalid domain "
                                               "\".\": expected a name such as service.local");
#undef DC
}

static void expect_upstream(const char *upstream, bool is_valid)
{
    char text[512];
    snprintf(text, sizeof(text), "[forward]\nupstreams = %s\n", upstream);
    config_expect(text, is_valid);
}

static void upstream_needs_a_port_and_a_limited_length(void **state)
{
    static const char *const invalid[] = {"yes",         "dns.example:0", "dns.example:x",
                                          "192.0.2.1:0", "unix:/run/dns", "[dns.example]:53"};
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        expect_upstream(invalid[i], false);
    char path[129] = "/";
    memset(path + 1, 'x', 126);
    expect_upstream(path, true);
    path[127] = 'x';
    expect_upstream(path, false);
}

static void address_with_a_port_is_no_host_name(void **state)
{
    struct config *c = config_accept("[forward]\nupstreams = 192.0.2.7:54, [2001:db8::8]:55\n");
    const struct config_upstream *u = forward_config(c)->upstreams;
    assert_true(u[0].host[0] == '\0' && u[0].address[3] == 7);
    assert_true(u[1].host[0] == '\0' && u[1].address[15] == 8);
    assert_int_equal(forward_config(c)->domain.len, 1);
    config_free(c);
}

static void only_subdomains_of_served_domains_are_clusters(void **state)
{
    struct config *c = config_accept("[dns]\ndomain = One.example, two.example\n"
                                     "[forward corp.example]\nupstreams = 10.0.0.1\n"
                                     "[forward dc2.one.example]\nupstreams = 10.0.0.1\n");
    const struct config_forward *domains = forward_config(c)->domains;
    assert_true(!domains[0].is_cluster && domains[1].is_cluster);
    assert_int_equal(c->n_clusters, 1);
    assert_ptr_equal(c->clusters[0], &domains[1].domain);
    config_free(c);
    config_expect("[forward corp.example]\nupstreams = 10.0.0.1\nremote_domain = a..b\n", false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(forward_options_match_the_specification),
        cmocka_unit_test(upstreams_are_addresses_hosts_or_files),
        cmocka_unit_test(domain_sections_are_validated),
        cmocka_unit_test(failover_refers_to_cluster_sections),
        cmocka_unit_test(upstream_needs_a_port_and_a_limited_length),
        cmocka_unit_test(address_with_a_port_is_no_host_name),
        cmocka_unit_test(only_subdomains_of_served_domains_are_clusters),
    };
    return cmocka_run_group_tests_name("forward options", tests, NULL, NULL);
}
