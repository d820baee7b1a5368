/* Tests how the module derives the forwarding options and reports the upstreams' health. The linker replaces the log,
 * the resolver, and the host's files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/io/defaults_file.h"
#include "nameserver/forward/io/module.h"
#include "nameserver/forward/options.h"
#include "nameserver/forward/state.h"
#include "tests/lib/fakes/log.h"
#include "tests/unit/nameserver/forward/upstreams.h"
#include "tests/unit/platform/config/config_fixture.h"

#define FILES   3
#define WORKERS 2

static struct fixture {
    struct forwarding module;
    struct ev_loop *loop;
    struct sockets sockets;
    struct host_cache *hosts;
    struct config *config;
    struct forward_table resolver;
    unsigned n_changes; /* Emitted MODULE_UPSTREAMS_CHANGED events. */
    struct fake_file {
        const char *path;
        char servers[64]; /* A digit N is 192.0.2.N, and P is a public resolver. "-" makes the file unreadable. */
    } files[FILES];
    struct defaults_memory stored; /* The contents of the state file. */
    int read_error, write_error;
    unsigned n_writes;
    struct hostnet_address addresses[2];
    struct hostnet hostnet;
} t;

/* ── replacements ── */

void __wrap_resolver_configure(struct resolver *r, const struct forward_table *table, const struct config *c);
int __wrap_name_servers_read(const char *path, struct server_list *out);
void __wrap_name_servers_read_records(const struct name_servers_host *host, struct name_servers_records *out);
int __wrap_defaults_file_read(const char *path, struct defaults_memory *out);
int __wrap_defaults_file_write(const char *path, const struct defaults_memory *memory);

void __wrap_resolver_configure(struct resolver *r, const struct forward_table *table, const struct config *c)
{
    t.resolver = *table;
}

static char *file(const char *path)
{
    size_t i = 0;
    while (strcmp(t.files[i].path, path) != 0)
        assert_true(++i < FILES);
    return t.files[i].servers;
}

int __wrap_name_servers_read(const char *path, struct server_list *out)
{
    const char *servers = file(path);
    memset(out, 0, sizeof(*out));
    if (servers[0] == '-')
        return ERR_IO;
    for (size_t i = 0; servers[i] != '\0'; i++) {
        struct forward_server server = {.port = 53};
        memcpy(server.address, servers[i] == 'P' ? "\10\10\10" : "\300\0\2", 3);
        server.address[3] = (uint8_t)(servers[i] - '0');
        server_list_add(out, &server);
    }
    return 0;
}

void __wrap_name_servers_read_records(const struct name_servers_host *host, struct name_servers_records *out)
{
    strcpy(out->uplink.path, "/record");
    (void)__wrap_name_servers_read("/record", &out->uplink.list);
}

int __wrap_defaults_file_read(const char *path, struct defaults_memory *out)
{
    assert_string_equal(path, "/state/upstreams");
    if (t.read_error == 0)
        *out = t.stored;
    return t.read_error;
}

int __wrap_defaults_file_write(const char *path, const struct defaults_memory *memory)
{
    t.n_writes++;
    if (t.write_error == 0)
        t.stored = *memory;
    return t.write_error;
}

/* ── fixture ── */

static void on_emit(void *arg, enum module_event event)
{
    assert_int_equal(event, MODULE_UPSTREAMS_CHANGED);
    t.n_changes++;
}

/* The host has the address 192.0.2.9, on which this server listens. */
static int setup(void **state)
{
    memset(&t, 0, sizeof(t));
    t.files[0] = (struct fake_file){"/etc/resolv.conf", "12"};
    t.files[1] = (struct fake_file){"/record", "-"};
    t.files[2] = (struct fake_file){"/other", "3"};
    t.addresses[0] = (struct hostnet_address){.ip = {4, {192, 0, 2, 9}}, .prefix_len = 24};
    t.hostnet = (struct hostnet){.addresses = t.addresses, .n_addresses = 1};
    t.sockets.dns[t.sockets.n_dns++] = (struct config_listen){.address = {192, 0, 2, 9}, .port = 53};
    t.loop = ev_loop_new(0);
    fake_log_reset();
    t.hosts = host_cache_new(1, 0);
    return 0;
}

static void stop(void)
{
    if (t.config == NULL)
        return;
    forward_module.stop(&t.module);
    assert_false(ev_is_active(&t.module.poll) || ev_is_active(&t.module.monitor));
    assert_false(ev_is_active(&t.module.watch.io));
    struct host_cache_counts counts;
    host_cache_counts(t.hosts, &counts);
    assert_int_equal(counts.names, 0);
    memset(&t.module, 0, sizeof(t.module));
    config_free(t.config);
    t.config = NULL;
}

static int teardown(void **state)
{
    stop();
    host_cache_free(t.hosts);
    ev_loop_destroy(t.loop);
    return 0;
}

static struct config *parse(const char *text)
{
    char all[8192];
    snprintf(all, sizeof(all), "[server]\nstate_dir = /state\n[forward]\n%s\n", text);
    return config_accept(all);
}

/* Starts the module, or reloads it if it is running. */
static void apply(struct config *config)
{
    const struct module_settings settings = {.config = config};
    const struct forward_module_deps deps = {.loop = t.loop,
                                             .daemon.emit = on_emit,
                                             .sockets = &t.sockets,
                                             .hostnet = &t.hostnet,
                                             .host_cache = t.hosts,
                                             .n_workers = WORKERS};
    if (t.config == NULL) {
        forward_module_start(&t.module, &deps, &settings);
    } else {
        forward_module.reloaded(&t.module, &settings);
        config_free(t.config);
    }
    t.config = config;
}

static void configure(const char *text) /* `text` continues the [forward] section. */
{
    apply(parse(text));
}

static void fire(struct ev_timer *timer)
{
    assert_true(ev_is_active(timer));
    ev_invoke(t.loop, timer, EV_TIMER);
}

/* Formats each route as its domain, its properties and the last byte of each upstream's address. Each server
 * of the fallback follows the word "or". */
static const char *text_of(const struct forward_table *table)
{
    static char text[8192];
    char name[DNS_NAME_TEXT_MAX];
    char *at = text;
    *at = '\0';
    for (const struct forward_route *route = table->routes; route < table->routes + table->n_routes; route++) {
        at += sprintf(at, "%s%s", at > text ? "; " : "", dns_name_text(route->domain.wire, name));
        assert_int_equal(route->domain.len, dns_name_len(route->domain.wire, DNS_NAME_MAX));
        if (route->remote_domain.len != 0)
            at += sprintf(at, "=%s", dns_name_text(route->remote_domain.wire, name));
        if (route->is_cluster)
            at += sprintf(at, " cluster#%u", route->number);
        if (route->is_ordered)
            at += sprintf(at, " ordered");
        for (size_t i = 0; i < FORWARD_SERVERS_MAX; i++) {
            const struct forward_server *server = &table->servers[i];
            if (((route->servers | route->fallback) & forward_server_bit(i)) == 0)
                continue;
            if ((route->fallback & forward_server_bit(i)) != 0)
                at += sprintf(at, " or");
            assert_true(i < table->n_servers);
            at += sprintf(at, server->is_v6 ? " ::%u" : " %u", server->address[server->is_v6 ? 15 : 3]);
            if (server->port != 53)
                at += sprintf(at, ":%u", server->port);
        }
    }
    return text;
}

#define expect_routes(text)   assert_string_equal(text_of(&t.module.options.table), text)
#define expect_resolver(text) assert_string_equal(text_of(&t.resolver), text)

/* ── routes ── */

static void options_reach_the_workers(void **state)
{
    configure("timeout = 2s\ntries = 3\nrandom_case = yes\ncache = 1m\nserve_stale = 1s\nallow = 10.0.0.0/8");
    const struct forward_options *o = &t.module.options;
    assert_true(o->timeout_ms == 2000 && o->tries == 3 && o->has_random_case);
    assert_true(o->cache_bytes == 1 << 20 && o->stale_ms == 1000 && o->loop_token != 0);
    struct sockaddr_storage peer = {.ss_family = AF_INET};
    assert_int_equal(forward_acl_check(&t.module.acl, &peer), OUT_OF_ZONE_PROHIBITED);
    memcpy(&((struct sockaddr_in *)&peer)->sin_addr, "\12\0\0\1", 4);
    assert_int_equal(forward_acl_check(&t.module.acl, &peer), OUT_OF_ZONE_FORWARDED);
    configure("allow = 11.0.0.0/8");
    assert_int_equal(forward_acl_check(&t.module.acl, &peer), OUT_OF_ZONE_PROHIBITED);
    configure("upstreams = no");
    assert_int_equal(forward_acl_check(&t.module.acl, &peer), OUT_OF_ZONE_REFUSED);
    assert_logged("");
}

static void sections_share_their_upstreams(void **state)
{
    configure("upstreams = 192.0.2.1, [2001:db8::2]:54\n[forward corp]\nupstreams = /other, 192.0.2.1\n"
              "[forward dc2.service.local]\nupstreams = 192.0.2.1:54\nremote_domain = service.local\n[forward "
              "x]\nupstreams = no");
    expect_routes(". 1 ::2:54; corp. 1 3; dc2.service.local.=service.local. cluster#2 1:54; x.");
    assert_int_equal(t.module.options.table.n_servers, 4);
    assert_memory_equal(&t.resolver, &t.module.options.table, sizeof(t.resolver));
    assert_logged("");
    assert_int_equal(t.n_writes, 0);
}

static void default_upstreams_are_ordered_if_they_may_know_different_names(void **state)
{
    configure("");
    expect_routes(". ordered 1 2");
    configure("upstreams = 192.0.2.1, 8.8.8.8\n[forward corp]\nupstreams = /other");
    expect_routes(". ordered 1 8; corp. 3");
    strcpy(file("/other"), "P");
    configure("upstreams = /other, 8.8.8.8");
    expect_routes(". ordered 32 8");
    configure("upstreams = 8.8.4.4, 8.8.8.8");
    expect_routes(". 4 8");
}

static void this_server_is_never_an_upstream(void **state)
{
    const char *all = "upstreams = 192.0.2.9, 192.0.2.9:54, 192.0.2.8, 2001:db8::7, c000:209::";
    t.addresses[t.hostnet.n_addresses++].ip = (struct hostnet_ip){16, {0x20, 1, 0xd, 0xb8, [15] = 7}};
    configure(all);
    expect_routes(". 9:54 8 ::7 ::0");
    t.sockets.dns[0] = (struct config_listen){.port = 53};
    configure(all);
    expect_routes(". 9:54 8 ::7 ::0");
    t.sockets.dns[0].is_v6 = true;
    configure(all);
    expect_routes(". 9:54 8 ::0");
    t.sockets.dns[0].port = 55;
    t.sockets.dns[t.sockets.n_dns++] = (struct config_listen){.address = {192, 0, 2, 8}, .port = 53};
    configure(all);
    expect_routes(". 9 9:54 ::7 ::0");
    assert_logged("");
    configure("upstreams = 192.0.2.8");
    expect_routes(".");
    assert_logged("no_upstreams; ");
}

static void excess_upstreams_and_sections_are_logged(void **state)
{
    char text[4096] = "upstreams = no\n";
    for (int i = 1; i <= 65; i++)
        sprintf(text + strlen(text), "[forward d%d]\nupstreams = 10.0.0.%d%s\n", i, i <= 32 ? i : 1,
                i == 33 ? ", 10.0.0.33" : "");
    configure(text);
    assert_logged("forward_limit_exceeded; forward_limit_exceeded; ");
    assert_true(t.module.options.table.n_servers == 32 && t.module.options.table.n_routes == 64);
    assert_memory_equal(&t.resolver, &t.module.options.table, sizeof(t.resolver));
}

/* ── files ── */

static void changes_of_files_are_followed(void **state)
{
    configure("[forward corp]\nupstreams = /other");
    fire(&t.module.poll);
    assert_int_equal(t.n_changes, 0);
    strcpy(file("/other"), "4");
    fire(&t.module.poll);
    fire(&t.module.poll);
    expect_routes(". ordered 1 2; corp. 4");
    assert_int_equal(t.n_changes, 1);
    assert_logged("forward_file_changed; ");
    strcpy(file("/other"), "-");
    fire(&t.module.poll);
    assert_logged("forward_file_changed; forward_file_unreadable; no_upstreams; ");
    configure("");
    strcpy(file("/other"), "5");
    fire(&t.module.poll);
    assert_logged("");
}

static void write_resolv_conf(const char *servers)
{
    strcpy(file("/etc/resolv.conf"), servers);
    t.module.watch.on_change(&t.module.watch);
}

static void upstreams_return_after_a_vpn_and_a_restart(void **state)
{
    configure("");
    assert_logged("");
    write_resolv_conf("9");
    expect_routes(". ordered 1 2");
    assert_logged("upstreams_kept; ");
    assert_int_equal(t.n_changes, 0);
    write_resolv_conf("59");
    expect_routes(". ordered 5 or 1 or 2");
    assert_logged("upstreams_changed; ");
    assert_true(t.n_changes == 1 && t.n_writes == 2);
    stop();
    strcpy(file("/etc/resolv.conf"), "9");
    configure("");
    expect_routes(". ordered 1 2");
    expect_resolver(". ordered 1 2");
    assert_logged("upstreams_kept; ");
}

static void file_without_servers_counts_only_at_the_second_poll(void **state)
{
    configure("");
    write_resolv_conf("9");
    for (int i = 0; i < 2; i++) {
        write_resolv_conf("5");
        fake_log_reset();
        write_resolv_conf(i == 0 ? "" : "-");
        write_resolv_conf(i == 0 ? "" : "-");
        fire(&t.module.poll);
        expect_routes(". ordered 5 or 1 or 2");
        fire(&t.module.poll);
        expect_routes(". ordered 1 2");
        fire(&t.module.poll);
        assert_logged(i == 0 ? "upstreams_kept; " : "forward_file_unreadable; upstreams_kept; ");
    }
}

static void records_are_followed_only_for_the_system_file(void **state)
{
    strcpy(file("/etc/resolv.conf"), "9");
    configure("");
    assert_logged("no_upstreams; ");
    strcpy(file("/record"), "4");
    fire(&t.module.poll);
    expect_routes(". ordered 4");
    assert_string_equal(upstream_sources_origin(&t.module.sources), "/record");
    strcpy(file("/other"), "9");
    configure("upstreams = /other");
    expect_routes(". ordered");
}

/* Moves the host from the network of server 1 to that of server 5, which is listed for a while. */
static void visit_network(const char *interface, size_t n_defaults)
{
    struct hostnet_link link = {.index = 2};
    struct hostnet_route route = {.link = 2};
    strcpy(link.name, interface);
    t.addresses[0] = (struct hostnet_address){.ip = {4, {192, 0, 2, 2}}, .prefix_len = 30, .link = 2};
    t.hostnet = (struct hostnet){.addresses = t.addresses,
                                 .n_addresses = 1,
                                 .links = &link,
                                 .n_links = 1,
                                 .defaults = &route,
                                 .n_defaults = n_defaults};
    stop();
    memset(&t.stored, 0, sizeof(t.stored));
    strcpy(file("/etc/resolv.conf"), "1");
    configure("");
    write_resolv_conf("9");
    write_resolv_conf("5");
    t.addresses[0].ip.bytes[3] = 6;
    forward_module.on_event(&t.module, MODULE_ADDRESSES_CHANGED);
    write_resolv_conf("9");
    memset(&t.hostnet, 0, sizeof(t.hostnet));
}

static void new_network_needs_a_default_route_that_is_not_a_tunnel(void **state)
{
    visit_network("eth0", 1);
    expect_routes(". ordered 5 or 1");
    visit_network("eth0", 0);
    expect_routes(". ordered 1");
    visit_network("tun0", 1);
    expect_routes(". ordered 1");
}

static void memory_works_without_its_file(void **state)
{
    t.write_error = ERR_IO;
    configure("");
    configure("");
    assert_logged("upstreams_not_saved; ");
    write_resolv_conf("9");
    expect_routes(". ordered 1 2");
}

static void unreadable_file_is_not_overwritten(void **state)
{
    t.read_error = ERR_IO;
    configure("");
    assert_logged("upstreams_not_saved; ");
    assert_true(fake_log_has("/state/upstreams"));
    assert_int_equal(t.n_writes, 0);
}

static void file_of_an_unknown_version_is_not_overwritten(void **state)
{
    t.read_error = ERR_BADARG;
    configure("");
    write_resolv_conf("9");
    expect_routes(". ordered 1 2");
    assert_logged("upstreams_not_saved; upstreams_kept; ");
    assert_int_equal(t.n_writes, 0);
}

static void copy_is_only_for_a_sole_default_file_of_a_running_server(void **state)
{
    struct config *config = parse("");
    forwarding_configure_resolver(NULL, config, &t.sockets, &t.hostnet);
    config_free(config);
    expect_resolver(". ordered 1 2");
    configure("upstreams = /etc/resolv.conf, /other");
    configure("upstreams = 192.0.2.1\n[forward corp]\nupstreams = /other");
    assert_int_equal(t.n_writes, 0);
    stop();
    assert_int_equal(__wrap_name_servers_read("/other", &t.stored.saved), 0);
    strcpy(file("/etc/resolv.conf"), "91");
    config = parse("");
    config->is_dev = true;
    apply(config);
    expect_routes(". ordered 1");
    assert_int_equal(t.n_writes, 0);
}

/* ── host names ── */

/* Completes the one lookup that is due, with the addresses 192.0.2.N and ::N. */
static void resolve_host(const char *name, uint8_t n)
{
    struct host *host;
    struct host_answer answer = {.ttl_s = 3600};
    assert_int_equal(host_cache_due(t.hosts, 0, &host, 1), 1);
    assert_string_equal(host_cache_name(host), name);
    host_addresses_add(&answer.addresses, false, (const uint8_t[]){192, 0, 2, n});
    host_addresses_add(&answer.addresses, true, (const uint8_t[16]){[15] = n});
    host_cache_done(t.hosts, host, &answer, 0);
}

static void named_upstream_is_not_used_to_resolve_names(void **state)
{
    configure("upstreams = 192.0.2.5, one.example, two.example:54, 192.0.2.6");
    expect_routes(". 5 6");
    resolve_host("one.example", 6);
    resolve_host("two.example", 7);
    expect_routes(". 5 6 ::6 7:54 ::7:54");
    expect_resolver(". 5 6");
    assert_int_equal(t.n_changes, 2);
    strcpy(file("/etc/resolv.conf"), "4");
    fire(&t.module.poll);
    assert_logged("");
}

static void resolver_falls_back_to_the_system_file(void **state)
{
    configure("upstreams = one.example");
    assert_logged("");
    resolve_host("one.example", 6);
    expect_resolver(". 1 2");
    strcpy(file("/etc/resolv.conf"), "4");
    fire(&t.module.poll);
    expect_routes(". 6 ::6");
    expect_resolver(". 4");
    configure("upstreams = no\n[forward corp]\nupstreams = 192.0.2.1\n[forward lan]\nupstreams = 192.0.2.2");
    expect_routes("corp. 1; lan. 2");
    expect_resolver(". 4; corp. 1; lan. 2");
    configure("upstreams = no");
    expect_resolver(". 4");
}

/* ── access lists ── */

static void keyword_local_follows_the_addresses(void **state)
{
    struct sockaddr_storage peer = {.ss_family = AF_INET};
    memcpy(&((struct sockaddr_in *)&peer)->sin_addr, "\12\0\0\1", 4);
    configure("allow = local");
    assert_int_equal(forward_acl_check(&t.module.acl, &peer), OUT_OF_ZONE_PROHIBITED);
    t.addresses[0].ip = (struct hostnet_ip){4, {10, 0, 0, 2}};
    forward_module.on_event(&t.module, MODULE_ADDRESSES_CHANGED);
    assert_int_equal(forward_acl_check(&t.module.acl, &peer), OUT_OF_ZONE_FORWARDED);
    assert_int_equal(t.n_changes, 1);
}

/* ── health ── */

static struct upstreams workers[WORKERS];

static int setup_workers(void **state)
{
    setup(state);
    configure("upstreams = /etc/resolv.conf, 192.0.2.1, /other\n[forward corp]\nupstreams = 192.0.2.4");
    for (size_t i = 0; i < WORKERS; i++) {
        upstreams_init(&workers[i], 4, 4);
        forwarding_add_worker(&t.module, workers[i].forward);
    }
    return 0;
}

static int teardown_workers(void **state)
{
    for (size_t i = 0; i < WORKERS; i++)
        upstreams_fini(&workers[i]);
    return teardown(state);
}

static void observe(size_t worker, size_t server, struct forward_health health)
{
    struct forward *f = workers[worker].forward;
    f->upstreams[server].rtt_us = health.rtt_us;
    f->upstreams[server].timeouts = health.timeouts;
    f->upstreams[server].errors = health.errors;
    f->upstreams[server].rcode = health.rcode;
    f->loops = (f->loops & ~forward_server_bit(server)) | (uint32_t)health.is_loop << server;
}

static void expect_metric(bool is_prometheus, const char *part)
{
    struct buf out[INFO_SECTIONS];
    for (size_t i = 0; i < INFO_SECTIONS; i++)
        buf_init(&out[i], 0);
    struct metric_sink sink = {.sections = out};
    if (is_prometheus)
        sink = (struct metric_sink){.prometheus = &out[INFO_FORWARD]};
    forward_module.collect(&t.module, &sink);
    if (strstr(buf_cstr(&out[INFO_FORWARD]), part) == NULL)
        fail_msg("\"%s\" is not in: %s", part, buf_cstr(&out[INFO_FORWARD]));
    assert_null(strstr(buf_cstr(&out[INFO_FORWARD]), "upstream_4"));
    buf_fini(&out[INFO_FORWARD]);
}

static void workers_are_combined_by_their_best_observation(void **state)
{
    static const struct {
        struct forward_health a, b;
        const char *text;
    } cases[] = {
        {{0}, {0}, "0.0,consecutive_timeouts=0,state=unknown"},
        {{.rtt_us = 2000}, {0}, "2.0,consecutive_timeouts=0,state=up"},
        {{.rtt_us = 2000}, {.rtt_us = 1000}, "1.0,consecutive_timeouts=0,state=up"},
        {{.rtt_us = 2000}, {.rtt_us = 1000, .errors = 1}, "2.0,consecutive_timeouts=0,state=up"},
        {{.timeouts = 1}, {0}, "0.0,consecutive_timeouts=1,state=unresponsive"},
        {{.rtt_us = 2000, .errors = 3, .rcode = DNS_REFUSED},
         {.timeouts = 2, .errors = 2},
         "2.0,consecutive_timeouts=0,state=refusing"},
        {{.rtt_us = 2000, .errors = 1, .rcode = DNS_SERVFAIL}, {0}, "2.0,consecutive_timeouts=0,state=failing"},
        {{.is_loop = true}, {.rtt_us = 1000}, "1.0,consecutive_timeouts=0,state=forwarding_loop"},
    };
    char line[128];
    for (size_t i = 0; i < 2 * sizeof(cases) / sizeof(cases[0]); i++) { /* Each case in both orders. */
        observe(i % 2, 1, cases[i / 2].a);
        observe(1 - i % 2, 1, cases[i / 2].b);
        snprintf(line, sizeof(line), "upstream_1:address=192.0.2.2:53,rtt_ms=%s", cases[i / 2].text);
        expect_metric(false, line);
    }
}

static void workers_are_summed_in_the_metrics(void **state)
{
    upstreams_submit(&workers[0], "www", 1);
    upstreams_submit(&workers[1], "www", 1);
    observe(0, 3, (struct forward_health){.rtt_us = 1001, .timeouts = 7});
    expect_metric(false, "forward_queries:2");
    expect_metric(false, "upstream_files:/etc/resolv.conf,/other\r\n");
    expect_metric(true, "rollcall_upstream_rtt_seconds{upstream=\"192.0.2.4:53\"} 0.002\n#");
    expect_metric(true, "rollcall_upstream_consecutive_timeouts{upstream=\"192.0.2.4:53\"} 7\n#");
}

static void monitor(int polls)
{
    for (int i = 0; i < polls; i++)
        fire(&t.module.monitor);
}

static void failure_of_all_upstreams_is_logged_once_after_three_polls(void **state)
{
    observe(0, 0, (struct forward_health){.timeouts = 1});
    observe(1, 1, (struct forward_health){.rtt_us = 1, .is_loop = true});
    observe(0, 2, (struct forward_health){.rtt_us = 1, .errors = 3, .rcode = DNS_REFUSED});
    observe(1, 2, (struct forward_health){.rtt_us = 1, .errors = 2, .rcode = DNS_REFUSED});
    observe(0, 3, (struct forward_health){.rtt_us = 1}); /* This one is not a default upstream. */
    monitor(5);
    assert_logged("forwarding_loop; ");
    assert_true(fake_log_has("192.0.2.2:53"));
    observe(1, 0, (struct forward_health){.rtt_us = 1, .timeouts = 1});
    monitor(2);
    observe(1, 2, (struct forward_health){.rtt_us = 1, .errors = 1, .rcode = DNS_REFUSED});
    monitor(1);
    observe(1, 2, (struct forward_health){.rtt_us = 1, .errors = 2, .rcode = DNS_REFUSED});
    monitor(2);
    assert_logged("");
    monitor(1);
    assert_logged("upstreams_failing; ");
    assert_true(fake_log_has("192.0.2.1:53 unresponsive, 192.0.2.2:53 forwarding_loop, 192.0.2.3:53 refusing"));
    expect_metric(true, "rollcall_upstreams_failing 1\n");
    monitor(5);
    observe(0, 0, (struct forward_health){0}); /* Neither failing nor known to work. */
    monitor(5);
    assert_logged("");
    observe(1, 0, (struct forward_health){.timeouts = 9});
    observe(0, 0, (struct forward_health){.rtt_us = 1});
    monitor(5);
    assert_logged("upstreams_recovered; ");
    expect_metric(true, "rollcall_upstreams_failing 0\n");
}

static void fallback_is_reported_as_an_upstream_only_during_a_loop(void **state)
{
    configure("");
    write_resolv_conf("9");
    expect_metric(false, "upstream_source:/state/upstreams\r\nupstream_fallback:\r\n");
    write_resolv_conf("5");
    fake_log_reset();
    expect_metric(false, "upstream_source:/etc/resolv.conf\r\nupstream_fallback:192.0.2.1:53,192.0.2.2:53\r\n");
    expect_metric(true, "{upstream=\"192.0.2.5:53\"} 0\n#");
    for (int i = 0; i < 2; i++) {
        observe(0, 0, (struct forward_health){.is_loop = true});
        monitor(5);
        assert_logged("forwarding_loop; "); /* The upstreams are not failing. */
        expect_metric(false, "upstream_2:address=192.0.2.2:53");
        observe(0, 0, (struct forward_health){0});
        monitor(1);
    }
}

static void loop_is_saved_as_a_switch(void **state)
{
    configure("");
    write_resolv_conf("5");
    monitor(1);
    assert_false(t.stored.is_switched);
    observe(0, 0, (struct forward_health){.is_loop = true});
    monitor(1);
    assert_true(t.stored.is_switched && t.stored.saved.n == 2);
}

static void nothing_fails_without_default_upstreams(void **state)
{
    configure("upstreams = no");
    monitor(5);
    assert_logged("");
}

#define LIVE_SECTION "[forward sd]\nlive = yes\nupstreams = 192.0.2.2, 192.0.2.5, /other, dns.example\n"

static void live_servers_get_no_other_names(void **state)
{
    strcpy(file("/etc/resolv.conf"), "1");
    configure("[forward corp]\nupstreams = 192.0.2.4\n" LIVE_SECTION);
    const struct forward_table *table = &t.module.options.table;
    assert_false(table->routes[1].is_live);
    assert_true(table->routes[2].is_live);
    expect_routes(". ordered 1; corp. 4; sd. 2 5 3");
}

static void live_server_in_the_system_file_keeps_its_place(void **state)
{
    strcpy(file("/etc/resolv.conf"), "21");
    configure(LIVE_SECTION);
    expect_routes(". ordered 2 1; sd. 2 5 3");
}

static void live_servers_serve_a_host_without_name_servers(void **state)
{
    strcpy(file("/etc/resolv.conf"), "");
    configure(LIVE_SECTION);
    expect_routes(". ordered 2 5; sd. 2 5 3");
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(options_reach_the_workers),
        TEST(sections_share_their_upstreams),
        TEST(default_upstreams_are_ordered_if_they_may_know_different_names),
        TEST(this_server_is_never_an_upstream),
        TEST(excess_upstreams_and_sections_are_logged),
        TEST(changes_of_files_are_followed),
        TEST(upstreams_return_after_a_vpn_and_a_restart),
        TEST(file_without_servers_counts_only_at_the_second_poll),
        TEST(records_are_followed_only_for_the_system_file),
        TEST(new_network_needs_a_default_route_that_is_not_a_tunnel),
        TEST(memory_works_without_its_file),
        TEST(unreadable_file_is_not_overwritten),
        TEST(file_of_an_unknown_version_is_not_overwritten),
        TEST(copy_is_only_for_a_sole_default_file_of_a_running_server),
        TEST(named_upstream_is_not_used_to_resolve_names),
        TEST(resolver_falls_back_to_the_system_file),
        TEST(keyword_local_follows_the_addresses),
        cmocka_unit_test_setup_teardown(workers_are_combined_by_their_best_observation, setup_workers,
                                        teardown_workers),
        cmocka_unit_test_setup_teardown(workers_are_summed_in_the_metrics, setup_workers, teardown_workers),
        cmocka_unit_test_setup_teardown(failure_of_all_upstreams_is_logged_once_after_three_polls, setup_workers,
                                        teardown_workers),
        cmocka_unit_test_setup_teardown(fallback_is_reported_as_an_upstream_only_during_a_loop, setup_workers,
                                        teardown_workers),
        cmocka_unit_test_setup_teardown(loop_is_saved_as_a_switch, setup_workers, teardown_workers),
        TEST(nothing_fails_without_default_upstreams),
        TEST(live_servers_get_no_other_names),
        TEST(live_server_in_the_system_file_keeps_its_place),
        TEST(live_servers_serve_a_host_without_name_servers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
