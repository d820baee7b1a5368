/* Tests cross-cluster failover on virtual time: which clusters are queried, in what order, and how names are rewritten
 * between the local and the remote domain. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/message.h"
#include "dns/wire.h"
#include "nameserver/forward/rename.h"
#include "nameserver/forward/wire.h"
#include "tests/unit/nameserver/forward/upstreams.h"

static struct upstreams u;
static const struct failover_list failover = {.clusters = {2, 3}, .ttl_s = 5, .apex_len = 15};

static int teardown(void **state)
{
    upstreams_fini(&u);
    return 0;
}

static struct dns_name name_of(const char *text)
{
    struct dns_name name = {0};
    assert_int_equal(dns_name_parse(text, &name, NULL), 0);
    return name;
}

/* Upstream a serves cluster dc2, b serves dc3, and c is the default route for out-of-zone names. */
static void setup(void)
{
    upstreams_init(&u, 3, 64);
    u.o.cache_bytes = 1 << 20;
    u.o.table.n_routes = 3;
    u.o.table.routes[0].servers = 4;
    for (size_t i = 1; i < 3; i++)
        u.o.table.routes[i] =
            (struct forward_route){.domain = name_of(i == 1 ? "dc2.service.local" : "dc3.service.local"),
                                   .remote_domain = name_of("service.local"),
                                   .number = (uint32_t)i + 1,
                                   .servers = UINT32_C(1) << (i - 1),
                                   .is_cluster = 1};
    forward_configure(u.forward, &u.o, u.now_ms);
    u.failover = &failover;
    u.local_rcode = DNS_NXDOMAIN;
}

/* Makes the upstream respond with NXDOMAIN and a negative TTL of 60 s. */
static void set_nxdomain(struct upstream *s)
{
    s->rcode = DNS_NXDOMAIN;
    s->soa_minimum_s = 60;
}

/* Asserts that the last response, formatted like dig output, contains `part`. */
static void expect_response(const char *part)
{
    struct buf text, reason;
    char rcode[MESSAGE_RCODE_MAX];
    buf_init(&text, 0);
    buf_init(&reason, 0);
    assert_int_equal(message_text(u.response, u.response_len, &text, &reason, rcode), 0);
    buf_printf(&text, "%s", buf_cstr(&reason));
    if (strstr(buf_cstr(&text), part) == NULL)
        fail_msg("\"%s\" is not in: %s", part, buf_cstr(&text));
    buf_fini(&text);
    buf_fini(&reason);
}

/* Sends an A query with EDNS. If the response is immediate, stores it as the last response and returns its length.
 * Returns 0 if the query was forwarded. */
static size_t send_query(const char *name)
{
    uint8_t packet[DNS_UDP_MAX];
    size_t len = upstreams_submit_packet(&u, name, packet, upstreams_query(name, DNS_A, 1232, packet), false, 1);
    memcpy(u.response, packet, len);
    u.response_len = len > 0 ? len : u.response_len;
    return len;
}

/* ── cluster order ── */

static void first_cluster_with_instances_answers(void **state)
{
    setup();
    set_nxdomain(&u.servers[0]);
    u.servers[1].ttl_s = 300;
    assert_int_equal(send_query("Web.service.local"), 0);
    assert_memory_equal(u.queries[0].bytes + 2, "\0\0", 2); /* RD is clear, to get only the cluster's own data. */
    assert_memory_equal(u.queries[0].bytes + 12, "\3web\7service\5local", 19);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n20 b\n40 Web.service.local NOERROR\n");
    expect_response("Web.service.local.\t5\tIN\tA\t10.0.0.1");
    expect_response("no local instance: failover to dc3.service.local");
    assert_int_equal(wire_get16(u.response + 2), DNS_QR | DNS_AA | DNS_RD | DNS_RA);
    assert_int_equal(wire_get16(u.response), 0x1234);
    assert_true(send_query("web.service.local") > 0); /* The responses of both clusters are cached now. */
    expect_response("web.service.local.\t5\tIN\tA\t10.0.0.1");
    assert_int_equal(wire_get16(u.response + 2), DNS_QR | DNS_AA | DNS_RD | DNS_RA);
    upstreams_expect(&u, "");
}

/* NODATA ends the failover. Otherwise, clients that prefer IPv6 would be sent to dc3 although dc2 is healthy. */
static void nodata_ends_the_failover(void **state)
{
    setup();
    u.servers[0].soa_minimum_s = 60; /* NODATA: the name exists, but has no A record. */
    u.servers[1].ttl_s = 60;
    send_query("web.service.local");
    upstreams_run(&u, 100);
    /* The local NXDOMAIN becomes NOERROR, because NXDOMAIN would deny all record types. */
    upstreams_expect(&u, "0 a\n20 own\n20 web.service.local NOERROR\n");
    expect_response("no local instance: failover to dc2.service.local");
}

static void cluster_without_instances_is_skipped(void **state)
{
    setup();
    u.servers[0].soa_minimum_s = 60;
    u.servers[0].has_no_instances = true;
    set_nxdomain(&u.servers[1]);
    send_query("web.service.local");
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n20 b\n40 own\n40 web.service.local NOERROR\n");
    expect_response("failover found no instance in: dc2.service.local dc3.service.local)");
}

/* Remote clusters are queried with EDNS even if the client does not use it, because failover needs their Extended DNS
 * Error. */
static void client_without_edns_gets_no_opt(void **state)
{
    setup();
    u.servers[0].ttl_s = 60;
    u.servers[0].n_records = 100;
    upstreams_submit(&u, "web.service.local", 1);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n20 web.service.local NOERROR truncated\n");
    assert_true(u.queries[0].len > u.queries[0].bytes[11]);
    assert_int_equal(u.queries[0].bytes[11], 1);
    assert_int_equal(wire_get16(u.response + 10), 0);
    assert_int_equal(wire_get16(u.response + 6), (512 - 12 - 23) / 16);
}

static void response_is_cached_under_the_cluster_name(void **state)
{
    setup();
    u.servers[0].ttl_s = u.servers[2].ttl_s = 60;
    send_query("web.service.local");
    upstreams_run(&u, 100);
    u.failover = NULL;
    assert_true(send_query("web.dc2.service.local") > 0);
    expect_response("web.dc2.service.local.\t60\tIN\tA\t10.0.0.1");
    assert_int_equal(wire_get16(u.response + 2) & DNS_RD, DNS_RD);
    assert_int_equal(send_query("web.service.local"), 0); /* Nothing is cached under the original name. */
    upstreams_expect(&u, "0 a\n20 web.service.local NOERROR\n100 c\n");
}

static void queries_are_coalesced_per_cluster(void **state)
{
    setup();
    set_nxdomain(&u.servers[0]);
    u.servers[1].ttl_s = 60;
    for (int i = 0; i < 3; i++)
        send_query("web.service.local");
    upstreams_run(&u, 100);
    upstreams_expect(
        &u, "0 a\n20 b\n40 web.service.local NOERROR\n40 web.service.local NOERROR\n40 web.service.local NOERROR\n");
}

/* Cached responses must include a cookie too (RFC 7873 section 5.2). */
static void response_includes_cookie(void **state)
{
    static const uint8_t sent[] = {0, 10, 0, 8, 'A', 'B', 'C', 'D', 'E', 'F', 'G', 'H'}, address[4] = {192, 0, 2, 9};
    static const struct cookies cookies = {.secrets.n = 1};
    uint8_t packet[DNS_UDP_MAX], option[COOKIE_OPTION_LEN];
    setup();
    u.servers[0].ttl_s = 60;
    u.client = (struct cookie_client){&cookies, address, sizeof(address)};
    cookie_write_option(&u.client, sent + 4, option);
    for (int i = 0; i < 3; i++) {
        size_t len = upstreams_query("web.service.local", DNS_A, 1232, packet);
        len = forward_add_option(packet, len, sizeof(packet), sent, sizeof(sent));
        len = upstreams_submit_packet(&u, "web.service.local", packet, len, i == 2, 1);
        assert_int_equal(len == 0, i == 0);
        upstreams_run(&u, 100);
        const uint8_t *response = len == 0 ? u.response : packet;
        assert_memory_equal(response + (len == 0 ? u.response_len : len) - sizeof(option), option, sizeof(option));
    }
}

/* ── unreachable clusters ── */

static void unresponsive_cluster_delays_only_first_query(void **state)
{
    setup();
    u.servers[0].is_unresponsive = true;
    u.servers[1].ttl_s = 60;
    send_query("one.service.local");
    upstreams_run(&u, 1200);
    upstreams_expect(&u, "0 a\n400 a\n984 b\n1004 one.service.local NOERROR\n");
    send_query("two.service.local");
    upstreams_run(&u, 100);
    upstreams_expect(&u, "1200 b\n1220 two.service.local NOERROR\n");
}

static void recovery_is_detected_in_background(void **state)
{
    setup();
    u.servers[0].is_unresponsive = true;
    u.servers[1].ttl_s = 60;
    send_query("one.service.local");
    upstreams_run(&u, 5000);
    u.servers[0] = (struct upstream){.delay_ms = 20, .ttl_s = 60};
    buf_reset(&u.log);
    send_query("two.service.local");
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "5000 a\n5000 b\n5020 two.service.local NOERROR\n");
    send_query("three.service.local");
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "6000 a\n6020 three.service.local NOERROR\n");
}

/* The recovery went unnoticed because there were no queries, so an old failure must not exclude the cluster. */
static void old_failure_does_not_exclude_cluster(void **state)
{
    setup();
    u.servers[0].is_unresponsive = u.servers[1].is_unresponsive = true;
    send_query("one.service.local");
    upstreams_run(&u, 3000);
    send_query("two.service.local");
    upstreams_run(&u, 57000);
    u.servers[0] = (struct upstream){.delay_ms = 20, .ttl_s = 60};
    buf_reset(&u.log);
    send_query("three.service.local");
    upstreams_run(&u, 1000);
    upstreams_expect(&u, "60000 a\n60020 three.service.local NOERROR\n");
}

static void stale_data_is_not_used_for_failover(void **state)
{
    setup();
    u.o.stale_ms = 86400000;
    forward_configure(u.forward, &u.o, u.now_ms);
    u.servers[0].ttl_s = 5;
    u.servers[1].ttl_s = 5;
    send_query("web.service.local");
    upstreams_run(&u, 6000);
    u.servers[0].is_closed = true;
    for (int i = 0; i < 2; i++) { /* The second query finds the stale entry in the cache. */
        send_query("web.service.local");
        upstreams_run(&u, 100);
        expect_response("no local instance: failover to dc3.service.local");
    }
    u.failover = NULL;
    assert_true(send_query("web.dc2.service.local") > 0);
    expect_response("EDE: 3"); /* A query that names dc2 explicitly does get the Stale Answer. */
}

static void unknown_service_fails_if_all_clusters_fail(void **state)
{
    setup();
    u.servers[0].is_closed = u.servers[1].is_unresponsive = true;
    assert_int_equal(send_query("web.service.local"), 0);
    upstreams_run(&u, 3000);
    expect_response(
        "22, 0 (failover found no instance in: dc2.service.local (no response) dc3.service.local (no response)");
    assert_int_equal(wire_get16(u.response + 2), DNS_QR | DNS_RD | DNS_RA | DNS_SERVFAIL);
    assert_int_equal(u.n_responses, 1);
    buf_reset(&u.log);
    /* The response is immediate; the clusters are retried in the background. */
    assert_true(send_query("web.service.local") > 0);
    expect_response("failover found no instance in: dc2.service.local (no response) dc3.service.local (no response)");
    assert_non_null(strstr(buf_cstr(&u.log), "own"));
}

/* Firewalls often allow only UDP. If TCP failures counted against a cluster, one TCP query per second would disable it
 * for all clients. */
static void tcp_failure_does_not_disable_cluster(void **state)
{
    uint8_t packet[DNS_UDP_MAX];
    setup();
    u.servers[0] = (struct upstream){.delay_ms = 1, .ttl_s = 60, .has_no_tcp = true};
    set_nxdomain(&u.servers[1]);
    for (int i = 0; i < 20; i++) {
        char name[] = {(char)('a' + i), '\0'}, service[32];
        snprintf(service, sizeof(service), "%s.service.local", name);
        upstreams_submit_packet(&u, service, packet, upstreams_query(service, DNS_A, 1232, packet), true, 1);
        upstreams_run(&u, 100);
        send_query(service);
        upstreams_run(&u, 10);
        expect_response("no local instance: failover to dc2.service.local");
    }
    u.servers[0].is_unresponsive = true; /* Now the firewall drops TCP instead of rejecting it. */
    for (int i = 0; i < 4; i++) {
        upstreams_submit_packet(&u, "tcp.service.local", packet,
                                upstreams_query("tcp.service.local", DNS_A, 1232, packet), true, 1);
        upstreams_run(&u, 2100);
    }
    u.servers[0].is_unresponsive = false;
    send_query("udp.service.local");
    upstreams_run(&u, 10);
    expect_response("no local instance: failover to dc2.service.local");
}

/* ── record rotation ── */

static void put_rr(struct wire_writer *w, uint16_t type, const char *rdata, uint16_t len)
{
    wire_write_u16(w, type);
    wire_write_u16(w, DNS_IN);
    wire_write_u32(w, 60);
    wire_write_u16(w, len);
    wire_write(w, rdata, len);
}

/* Writes a response with `n` A or SRV records and returns its length. Record i has the address 10.0.0.i or the SRV
 * weight i. */
static size_t rotation_response(uint16_t type, const uint16_t *priorities, uint16_t n, uint8_t out[512])
{
    struct wire_writer w = wire_writer(out, 512);
    wire_write(&w, "\0\0\x84\0\0\1\0\0\0\0\0\0\1x\0", 15);
    wire_write_u16(&w, type);
    wire_write_u16(&w, DNS_IN);
    for (uint8_t i = 0; i < n; i++) {
        const char srv[] = {0, (char)priorities[i], 0, (char)i, 0, 80, 1, (char)('a' + i), 0},
                   a[] = {10, 0, 0, (char)i};
        wire_write_u16(&w, 0xc00c);
        put_rr(&w, type, type == DNS_SRV ? srv : a, type == DNS_SRV ? sizeof(srv) : sizeof(a));
    }
    wire_put16(out + 6, n);
    return (size_t)(w.at - out);
}

static void remote_records_are_rotated(void **state)
{
    static const uint16_t priorities[] = {1, 1, 1, 2};
    upstreams_init(&u, 1, 4);
    uint8_t packet[512];
    unsigned first_a[4] = {0}, first_srv[4] = {0};
    for (uint64_t seed = 0; seed < 6000; seed++) {
        size_t len = rotation_response(DNS_A, priorities, 4, packet);
        forward_rename_rotate(packet, len, seed);
        first_a[packet[34]]++;
        assert_int_equal(packet[50], (packet[34] + 1) % 4);
        len = rotation_response(DNS_SRV, priorities, 4, packet);
        forward_rename_rotate(packet, len, seed);
        first_srv[packet[34]]++;
        assert_int_equal(packet[len - 6], 3); /* The record with priority 2 stays last. */
    }
    for (size_t i = 0; i < 4; i++) {
        assert_in_range(first_a[i], 1350, 1650);
        assert_in_range(first_srv[i] + 100, i < 3 ? 1000 * (i + 1) : 100, i < 3 ? 1000 * (i + 1) + 200 : 100);
    }
}

/* ── waiting clients ── */

static void cancel_ends_the_upstream_query(void **state)
{
    setup();
    set_nxdomain(&u.servers[0]);
    send_query("web.service.local");
    upstreams_run(&u, 25); /* The query to the second cluster is now in flight. */
    forward_cancel(u.forward, 0);
    assert_true(forward_is_idle(u.forward));
    assert_int_equal(forward_next_ms(u.forward), UINT64_MAX);
}

/* If a reload or a registration races with the failover, the client gets TC and retries over TCP. A negative response
 * would be unfounded, and the client would cache it for seconds. */
static void concurrent_change_sets_tc(void **state)
{
    setup();
    u.servers[0].ttl_s = 60;
    send_query("web.service.local");
    upstreams_run(&u, 5);
    struct forward_route dc2 = u.o.table.routes[1]; /* Simulate a reload that renumbers the clusters. */
    u.o.table.routes[1] = u.o.table.routes[2];
    u.o.table.routes[2] = dc2;
    u.o.table.routes[1].number = 2;
    u.o.table.routes[2].number = 3;
    u.o.cache_bytes = 0;
    forward_configure(u.forward, &u.o, u.now_ms);
    upstreams_run(&u, 100);
    upstreams_expect(&u, "0 a\n5 a\n25 web.service.local NOERROR truncated\n");
    set_nxdomain(&u.servers[0]);
    set_nxdomain(&u.servers[1]);
    u.has_no_local_response = true; /* An instance has just registered locally; its response is not built yet. */
    send_query("new.service.local");
    upstreams_run(&u, 100);
    upstreams_expect(&u, "105 b\n125 a\n145 own\n145 new.service.local NOERROR truncated\n");
}

/* ── name rewriting ── */

/* Writes an SRV response that compresses every common name suffix, as other servers may. Returns its length. */
static size_t srv_response(uint8_t out[512])
{
    struct wire_writer w = wire_writer(out, 512);
    wire_write(&w, "\0\0\x84\0\0\1\0\2\0\1\0\1\3weB\7service\5local\0\0\x21\0\1", 12 + 19 + 4);
    wire_write_u16(&w, 0xc00c);
    put_rr(&w, DNS_SRV, "\0\1\0\1\0\x50\2a1\xc0\x0c", 11);
    wire_write_u16(&w, 0xc00c);
    put_rr(&w, DNS_SRV, "\0\1\0\1\0\x50\3www\7example\0", 19);
    wire_write_u16(&w, 0xc010); /* Pointer to "service.local". */
    put_rr(&w, DNS_SOA, "\2ns\xc0\x10\0\0\0\0\1\0\0\0\2\0\0\0\3\0\0\0\4\0\0\0\5", 26);
    wire_write_u16(&w, 0xc000 | (35 + 12 + 6)); /* Pointer to the first SRV target. */
    put_rr(&w, DNS_A, "\12\0\0\1", 4);
    return (size_t)(w.at - out);
}

static void remote_names_are_rewritten(void **state)
{
    upstreams_init(&u, 1, 4);
    uint8_t packet[512];
    struct dns_name remote = name_of("service.local"), local = name_of("dc2.service.local");
    struct forward_renaming r = {.from = &remote, .to = &local, .ttl_max_s = 60};
    size_t len = srv_response(packet);
    u.response_len = forward_rename(&r, packet, len, u.response, sizeof(u.response));
    expect_response("weB.dc2.service.local.\t60\tIN\tSRV\t1 1 80 a1.weB.dc2.service.local.");
    expect_response("weB.dc2.service.local.\t60\tIN\tSRV\t1 1 80 www.example.");
    expect_response("dc2.service.local.\t60\tIN\tSOA\tns.dc2.service.local. . 1 2 3 4 5");
    expect_response("a1.weB.dc2.service.local.\t60\tIN\tA\t10.0.0.1");
    /* Rewrite only the query name back to the original domain. */
    struct dns_name from = name_of("web.dc2.service.local"), to = name_of("web.service.local");
    r = (struct forward_renaming){.from = &from, .to = &to, .is_exact = true, .ttl_max_s = 5};
    uint8_t copy[512];
    memcpy(copy, u.response, u.response_len);
    u.response_len = forward_rename(&r, copy, u.response_len, u.response, sizeof(u.response));
    expect_response("web.service.local.\t5\tIN\tSRV\t1 1 80 a1.weB.dc2.service.local.");
    expect_response("a1.weB.dc2.service.local.\t5\tIN\tA\t10.0.0.1");
    for (size_t cut = 0; cut < len; cut++)
        assert_int_equal(forward_rename(&r, packet, cut, u.response, sizeof(u.response)), 0);
}

static void records_that_do_not_fit_are_omitted(void **state)
{
    upstreams_init(&u, 1, 4);
    uint8_t packet[512];
    struct dns_name remote = name_of("service.local"), local = name_of("dc2.service.local");
    struct forward_renaming r = {.from = &remote, .to = &local, .ttl_max_s = 60};
    size_t len = srv_response(packet), full_len = forward_rename(&r, packet, len, u.response, sizeof(u.response));
    for (size_t cap = 0; cap <= full_len; cap++) {
        size_t n = forward_rename(&r, packet, len, u.response, cap);
        assert_true(n <= cap && n >= (cap < 39 ? 0 : 39));
        bool is_truncated = n > 0 && wire_get16(u.response + 6) < 2;
        assert_int_equal(n > 0 && (u.response[2] & DNS_TC >> 8) != 0, is_truncated);
    }
    /* Omitting an additional record does not set TC; the client can query for the address. */
    assert_true(forward_rename(&r, packet, len, u.response, full_len - 1) > 0);
    assert_int_equal(wire_get16(u.response + 6), 2);
    assert_int_equal(wire_get16(u.response + 10), 0);
    r.is_tcp = true;
    assert_int_equal(forward_rename(&r, packet, len, u.response, 60), 39);
    assert_int_equal(u.response[2] & DNS_TC >> 8, 0);
}

static void invalid_pointers_are_rejected(void **state)
{
    /* Invalid owner names: a pointer to itself, a pointer past the end, a loop, and a reserved label type. */
    static const char *const owners[] = {"\xc0\x1f", "\xc0\xff", "\1a\xc0\x1f", "\x80\0"};
    upstreams_init(&u, 1, 4);
    uint8_t packet[512];
    struct dns_name remote = name_of("service.local"), local = name_of("dc2.service.local");
    const struct forward_renaming r = {.from = &remote, .to = &local, .ttl_max_s = 60};
    for (size_t i = 0; i < 4; i++) {
        struct wire_writer w = wire_writer(packet, sizeof(packet));
        wire_write(&w, "\0\0\x84\0\0\1\0\1\0\0\0\0\1x\7service\5local\0\0\1\0\1", 12 + 17 + 4);
        packet[DNS_HEADER_LEN + 17 + 4] = 0;
        wire_write(&w, owners[i], i == 2 ? 4 : 2);
        put_rr(&w, DNS_A, "\12\0\0\1", 4);
        packet[33 + (i == 2 ? 3 : 1)] = i == 3 ? 0 : i == 1 ? 0xff : 33;
        assert_int_equal(forward_rename(&r, packet, (size_t)(w.at - packet), u.response, sizeof(u.response)), 0);
    }
}

/* Without a limit on pointer chains, a 64 KB response could cost a worker 100 ms each time it is served. */
static void long_pointer_chain_is_rejected(void **state)
{
    upstreams_init(&u, 1, 4);
    uint8_t packet[1024];
    struct dns_name remote = name_of("service.local"), local = name_of("dc2.service.local");
    const struct forward_renaming r = {.from = &remote, .to = &local, .ttl_max_s = 60};
    for (uint16_t n = 100; n <= 200; n += 100) {
        struct wire_writer w = wire_writer(packet, sizeof(packet));
        wire_write(&w, "\0\0\x84\0\0\1\0\2\0\0\0\0\1x\0\0\1\0\1\0\xff\0\0\1\0\0\0\0", 12 + 7 + 9);
        wire_write_u16(&w, (uint16_t)(2 * n));
        for (uint16_t i = 0; i < n; i++) /* Each pointer refers to the previous one. */
            wire_write_u16(&w, 0xc000 | (i == 0 ? DNS_HEADER_LEN : 30 + 2 * (i - 1)));
        wire_write_u16(&w, 0xc000 | (30 + 2 * (n - 1)));
        put_rr(&w, DNS_A, "\12\0\0\1", 4);
        u.response_len = forward_rename(&r, packet, (size_t)(w.at - packet), u.response, sizeof(u.response));
        assert_int_equal(u.response_len > 0, n == 100);
    }
}

static void malformed_response_is_a_failure(void **state)
{
    setup();
    u.failover = NULL;
    send_query("web.dc2.service.local");
    uint8_t packet[300];
    size_t len = u.queries[0].len;
    memcpy(packet, u.queries[0].bytes, len);
    packet[2] |= DNS_QR >> 8;
    packet[7] = 1; /* ANCOUNT is 1, but the answer record is missing. */
    upstreams_inject(&u, &u.queries[0], packet, len);
    upstreams_run(&u, 50);
    assert_int_equal(u.n_responses, 1);
}

/* ── what a cluster's response means ── */

#define WEB      "web.service.local"
#define FROM_DC3 "NOERROR aa rd ra opt ede=0 (no local instance: failover to dc3.service.local) | " WEB " 5 A 10.3.0.1"
#define TO_DC2   "opt ede=0 (no local instance: failover to dc2.service.local)"

/* Returns the client's response if dc2 sends this response, and dc3 has an instance. */
static const char *result_of(const char *query, const char *response)
{
    upstreams_script(&u, 'a', WEB " A", response);
    upstreams_script(&u, 'b', WEB " A", "NOERROR opt | " WEB " A 10.3.0.1");
    u.o.timeout_ms++; /* Flushes the cache. */
    upstreams_configure(&u);
    upstreams_resolve(&u, query, 100);
    return upstreams_response_text(&u);
}

static void response_decides_whether_the_next_cluster_is_tried(void **state)
{
    static const char *const cases[][2] = {
        {"REFUSED opt", FROM_DC3},
        {"NOERROR ede=0", FROM_DC3},
        {"NOERROR ede=14 | " WEB " CNAME x", FROM_DC3},
        {"NOERROR ede=29", FROM_DC3},
        {"NOERROR ede=29 | " WEB " A 10.2.0.1", FROM_DC3},
        {"NOERROR ede=3", "NOERROR aa rd ra " TO_DC2},
        {"NOERROR ede=0 | " WEB " A 10.2.0.1",
         "NOERROR aa rd ra opt ede=0 ede=0 (no local instance: failover to dc2.service.local) | " WEB " 5 A 10.2.0.1"},
        {"NOERROR tc opt", "NOERROR tc rd ra opt"},
        {"NOERROR tc opt | " WEB " A 10.2.0.1", "NOERROR aa tc rd ra " TO_DC2 " | " WEB " 5 A 10.2.0.1"},
    };
    const size_t n = sizeof(cases) / sizeof(cases[0]);
    setup();
    for (size_t i = 0; i < n; i++)
        assert_string_equal(result_of(WEB " A opt", cases[i][0]), cases[i][1]);
    assert_int_equal(upstreams_counter(&u, failovers), n);
    assert_int_equal(upstreams_counter(&u, failover_succeeded), n - 1);
    assert_string_equal(result_of(WEB " A opt tcp", "NOERROR tc opt"), "SERVFAIL rd ra opt ede=14");
}

static void only_the_query_name_is_renamed_to_the_local_domain(void **state)
{
    setup();
    assert_string_equal(result_of(WEB " A", "NOERROR opt | " WEB " CNAME a." WEB),
                        "NOERROR aa rd ra | " WEB " 5 CNAME a.web.dc2.service.local");
}

static void cluster_with_a_malformed_response_is_skipped(void **state)
{
    setup();
    u.o.table.routes[1].remote_domain.len = 0; /* The response is not rebuilt when it arrives. */
    u.servers[0].padding = (size_t)-1;         /* The last byte is missing. */
    upstreams_script(&u, 'a', "web.dc2.service.local A", "NOERROR | web.dc2.service.local A 10.2.0.1");
    assert_string_equal(result_of(WEB " A opt", "NOERROR"), FROM_DC3);
    assert_int_equal(upstreams_counter(&u, failover_succeeded), 1);
}

static void wildcard_counts_if_it_applies_locally_too(void **state)
{
    setup();
    upstreams_script(&u, UPSTREAM_LOCAL, WEB " A nord opt", "NOERROR ede=29 | " WEB " CNAME ingress");
    assert_string_equal(result_of(WEB " A", "NOERROR ede=29 | " WEB " A 10.2.0.1"),
                        "NOERROR aa rd ra | " WEB " 5 A 10.2.0.1");
    assert_string_equal(result_of(WEB " A opt", "NOERROR ede=29"), FROM_DC3);
}

static void wildcard_is_skipped_without_a_local_response(void **state)
{
    setup();
    u.has_no_local_response = true;
    assert_string_equal(result_of(WEB " A opt", "NOERROR ede=29 | " WEB " A 10.2.0.1"), FROM_DC3);
}

static void local_response_explains_the_failover_unless_it_has_instances(void **state)
{
    static const char *const cases[][2] = {
        {"NOERROR opt | " WEB " A 10.1.0.1", "NOERROR rd ra opt | " WEB " A 10.1.0.1"},
        {"NOERROR ede=3 | " WEB " A 10.1.0.1",
         "NOERROR rd ra opt ede=3 ede=0 (no local instance: failover to dc2.service.local) | " WEB " A 10.1.0.1"},
        {"SERVFAIL opt", "NOERROR aa rd ra " TO_DC2}, /* The remote cluster has confirmed the name. */
    };
    setup();
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        upstreams_script(&u, UPSTREAM_LOCAL, WEB " A", cases[i][0]);
        assert_string_equal(result_of(WEB " A opt", "NOERROR opt"), cases[i][1]);
    }
    upstreams_script(&u, UPSTREAM_LOCAL, WEB " A", packet_repeat("NOERROR ede=3 |", WEB " A 10.1.0.#", 40));
    assert_string_equal(result_of(WEB " A size=512", "NOERROR opt"), "NOERROR tc rd ra opt");
}

static void answers_take_precedence_over_the_ede_and_the_ede_over_additional_records(void **state)
{
    setup();
    result_of(WEB " A size=512", packet_repeat("NOERROR opt | " WEB " A 10.2.0.1 | |", WEB " A 10.2.1.#", 30));
    assert_non_null(strstr(upstreams_response_text(&u), TO_DC2));
    assert_int_equal(dns_additional_count(u.response), 1 + (512 - 35 - 16 - 64 - 54) / 16);
    result_of(WEB " A size=512", packet_repeat("NOERROR opt |", WEB " A 10.2.0.#", 25));
    assert_true(dns_answer_count(u.response) == 25 && !forward_is_truncated(u.response));
}

static void each_client_gets_a_random_first_record(void **state)
{
    setup();
    result_of(WEB " A", "NOERROR");
    upstreams_script(&u, 'a', WEB " SRV", "NOERROR opt | " WEB " SRV 0 1 1 a, " WEB " SRV 0 1 2 b");
    unsigned n_rotated = 0;
    for (int i = 0; i < 40; i++) {
        upstreams_resolve(&u, WEB " SRV", 20);
        n_rotated += strstr(upstreams_response_text(&u), "| " WEB " 5 SRV 0 1 2 b") != NULL;
    }
    assert_in_range(n_rotated, 10, 30);
}

/* ── the list of clusters ── */

static void unusable_targets_are_skipped(void **state)
{
    setup();
    upstreams_route(&u, "corp", "c")->number = 7;
    struct forward_route *empty = upstreams_route(&u, "dc4.service.local", "");
    empty->is_cluster = true;
    u.failover = &(struct failover_list){.clusters = {7, (uint8_t)empty->number, 9, 2}, .ttl_s = 5, .apex_len = 15};
    assert_string_equal(
        result_of(WEB " A opt", "NXDOMAIN opt"),
        "SERVFAIL rd ra opt ede=22 ede=0 (failover found no instance in: dc4.service.local (no response) "
        "dc2.service.local)");
    upstreams_expect(&u, "0 a\n20 own\n20 " WEB " SERVFAIL\n");
}

static void long_names_are_left_out_of_queries_and_of_the_ede(void **state)
{
    char label[64] = "", text[300];
    memset(label, 'x', 63);
    setup();
    snprintf(text, sizeof(text), "%s.%s.%s.%.47s.service.local", label, label, label, label);
    u.o.table.routes[1].domain = u.o.table.routes[2].domain = packet_name(text);
    upstreams_configure(&u);
    assert_true(upstreams_resolve(&u, WEB " A opt", 0));
    upstreams_expect(&u, "0 own\n");
    upstreams_expect_response(&u, "SERVFAIL rd ra opt ede=22 ede=0 (failover found no instance in:)");
}

static void popular_remote_response_is_prefetched(void **state)
{
    setup();
    result_of(WEB " A", "NOERROR opt | " WEB " A 10.2.0.1");
    upstreams_run(&u, 55000);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(u.n_queries, 1);
        assert_true(upstreams_resolve(&u, WEB " A", 0));
    }
    assert_int_equal(u.n_queries, 2);
}

static void recent_error_of_a_cluster_is_not_repeated(void **state)
{
    setup();
    result_of(WEB " A", "REFUSED opt");
    assert_true(upstreams_resolve(&u, WEB " A", 0));
    assert_int_equal(u.n_queries, 2);
}

static void skipped_cluster_is_probed_each_second_and_awaited_after_thirty(void **state)
{
    static const struct {
        uint64_t idle_ms;
        const char *log;
    } cases[] = {{999, "0 b\n"}, {1000, "0 a\n0 b\n"}, {29999, "0 a\n0 b\n"}, {30000, "0 a\n"}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        if (i > 0)
            upstreams_fini(&u);
        setup();
        u.servers[0].is_unresponsive = true;
        upstreams_resolve(&u, "one.service.local A", 400 + cases[i].idle_ms); /* The last attempt is at 400 ms. */
        buf_reset(&u.log);
        u.start_ms = u.now_ms;
        upstreams_resolve(&u, "two.service.local A", 0);
        upstreams_expect(&u, cases[i].log);
    }
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(first_cluster_with_instances_answers),
        TEST(nodata_ends_the_failover),
        TEST(cluster_without_instances_is_skipped),
        TEST(client_without_edns_gets_no_opt),
        TEST(response_is_cached_under_the_cluster_name),
        TEST(queries_are_coalesced_per_cluster),
        TEST(response_includes_cookie),
        TEST(unresponsive_cluster_delays_only_first_query),
        TEST(recovery_is_detected_in_background),
        TEST(old_failure_does_not_exclude_cluster),
        TEST(stale_data_is_not_used_for_failover),
        TEST(unknown_service_fails_if_all_clusters_fail),
        TEST(tcp_failure_does_not_disable_cluster),
        TEST(remote_records_are_rotated),
        TEST(cancel_ends_the_upstream_query),
        TEST(concurrent_change_sets_tc),
        TEST(remote_names_are_rewritten),
        TEST(records_that_do_not_fit_are_omitted),
        TEST(invalid_pointers_are_rejected),
        TEST(long_pointer_chain_is_rejected),
        TEST(malformed_response_is_a_failure),
        TEST(response_decides_whether_the_next_cluster_is_tried),
        TEST(only_the_query_name_is_renamed_to_the_local_domain),
        TEST(cluster_with_a_malformed_response_is_skipped),
        TEST(wildcard_counts_if_it_applies_locally_too),
        TEST(wildcard_is_skipped_without_a_local_response),
        TEST(local_response_explains_the_failover_unless_it_has_instances),
        TEST(answers_take_precedence_over_the_ede_and_the_ede_over_additional_records),
        TEST(each_client_gets_a_random_first_record),
        TEST(unusable_targets_are_skipped),
        TEST(long_names_are_left_out_of_queries_and_of_the_ede),
        TEST(popular_remote_response_is_prefetched),
        TEST(recent_error_of_a_cluster_is_not_repeated),
        TEST(skipped_cluster_is_probed_each_second_and_awaited_after_thirty),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
