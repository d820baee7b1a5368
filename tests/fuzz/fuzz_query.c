/* Fuzzes DNS query handling against a published snapshot. Every response must be parseable by ldns, fit the size limit
 * and carry the query's id. Only input that is not a query may be dropped. A query that fails over to another cluster
 * must be well-formed. In the first input byte, bit 0 selects TCP, and bit 1 an unverified client that has reached its
 * rate limit. */
#include "tests/fuzz/harness.h"

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "dns/query.h"
#include "tests/lib/c/dns_fixture.h"

static struct dns_fixture s;

static void free_fixture(void)
{
    dns_fixture_fini(&s);
}

static struct dns_fixture *get_fixture(void)
{
    static const struct config_network any_network = {0};
    static const struct config_region regions[] = {
        {.name = "a", .subnets = {{.prefix_len = 9, .address = {10, 128}}}, .n_subnets = 1},
        {.name = "b",
         .subnets = {{.is_v6 = true, .prefix_len = 33, .address = {0x20, 1, 0xd, 0xb8, 0x80}}},
         .n_subnets = 1},
    };
    static const struct dns_fixture_options o = {
        .failover = 1,
        .policy = {.ttl_s = 5, .max_answers = 8, .answer = ANSWER_BALANCED},
        .zones = {"www IN CNAME web\nold IN CNAME db\n@ IN MX 10 mail\nmail IN A 192.0.2.1\n"
                  "@ MX 20 web\n*.a CNAME web\n*.l CNAME x.l\ns NS n.s\ns NS web\nn.s A 192.0.2.2\n"
                  "d DNAME service.local.\ng DNAME grows.with.each.link.g\n"},
        .regions = {.regions = regions, .n = 2, .threshold = 70, .resolvers = &any_network, .n_resolvers = 1}};
    if (s.answer_db != NULL)
        return &s;
    dns_fixture_init(&s, &o);
    must(atexit(free_fixture) == 0);
    for (unsigned i = 0; i < 30; i++) {
        char id[16] = {'n', (char)('a' + i % 26), (char)('a' + i / 26)}, address[48];
        snprintf(address, sizeof(address), "10.0.%u.%u,2001:db8::%u", i % 5, i + 1, i + 1);
        dns_fixture_add(&s, i % 3 == 0 ? "user_service" : "web",
                        &(struct test_instance){.id = id,
                                                .address = i % 2 == 0 ? address : "10.0.0.2",
                                                .weight = 1 + i % 4,
                                                .priority = i % 2,
                                                .region = i % 3 == 0   ? NULL
                                                          : i % 2 == 0 ? "a"
                                                                       : "b",
                                                .tags = {"blue", "v1.2"},
                                                .ports = {{"http", "8080"}},
                                                .meta = {{"k", "v"}}});
    }
    must(dns_fixture_flush(&s) == 0);
    return &s;
}

/* Returns a rate limiter that allows one response, which this client has already used. */
static struct rrl *exhausted_rrl(const struct answer_item *item, uint64_t now_ms)
{
    static struct rrl_networks limited;
    struct rrl *l = rrl_new(1, &limited);
    must(rrl_permits(l, item->client.address, item->client.len, now_ms));
    return l;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0 || size - 1 > DNS_TCP_MAX)
        return 0;
    static const struct cookies cookies = {.secrets = {.n = 1}, .now_s = 1559731985};
    static const uint8_t address[] = {192, 0, 2, 1};
    struct dns_fixture *w = get_fixture();
    bool is_tcp = (data[0] & 1) != 0;
    const uint8_t *query = data + 1;
    size_t len = size - 1, cap = is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX;
    cap = len > cap ? len : cap;
    uint8_t *packet = malloc(cap);
    if (packet == NULL)
        return 0;
    memcpy(packet, query, len);
    struct answer_request rq = {.now_ms = w->now_ms + DNS_FIXTURE_LAG_MS, .is_tcp = is_tcp, .tcp_keepalive = 100};
    struct answer_item item = {.packet = packet,
                               .len = len,
                               .cap = cap,
                               .is_unverified = (data[0] & 2) != 0,
                               .client = {&cookies, address, sizeof(address)}};
    rq.rrl = item.is_unverified ? exhausted_rrl(&item, rq.now_ms) : NULL;
    answer_batch(answer_db_reader(w->answer_db, 0), &rq, &item, 1);
    rrl_free(rq.rrl);
    item.is_unverified = false;
    size_t n = item.len;
    if (item.failover != NULL) {
        struct parsed_query q;
        query_parse(&q, packet, item.forward_len, cap);
        must(n == 0 && q.end != 0 && !q.is_malformed);
        free(packet);
        return 0;
    }
    must((n == 0) == (len < DNS_HEADER_LEN || (query[2] & 0x80) != 0));
    if (n > 0) {
        must(n <= (is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX) && memcmp(packet, query, 2) == 0);
        ldns_pkt *p = NULL;
        must(ldns_wire2pkt(&p, packet, n) == LDNS_STATUS_OK);
        ldns_pkt_free(p);
    }
    free(packet);
    return 0;
}
