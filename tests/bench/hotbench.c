/* Benchmarks the query path without sockets, by passing prepared queries to the function that the workers call.
 *
 *     hotbench            Lists the benchmark cases (rows).
 *     hotbench ROW N      Processes N batches, then prints the query count and the nanoseconds per query.
 *
 * measured() contains only the processing of one batch; tests/bench/instructions counts its instructions under
 * callgrind. Keys, seeds and order are fixed, so every run executes the same instructions. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#if __has_include(<valgrind/callgrind.h>)
#include <valgrind/callgrind.h>
#else
#define CALLGRIND_START_INSTRUMENTATION
#endif

#include "nameserver/answer/db/snapshot.h"
#include "base/must.h"
#include "base/rng.h"
#include "dns/wire.h"
#include "nameserver/forward/forward.h"
#include "tests/lib/c/dns_fixture.h"

#define DEFAULT_SERVICE "user_service"

struct row {
    const char *name, *service;
    uint32_t n_services; /* If above 1, each query picks a random service. Each service has n_instances. */
    uint32_t n_instances;
    uint16_t type;
    bool has_edns, is_tcp, is_missing, has_cookie;
    bool is_out_of_zone; /* Query an out-of-zone name that is in the forwarder's cache. */
    bool has_regions;    /* Use four regions with n_instances each. All clients are in one region. */
    bool has_spillover;  /* Half of the instances in the clients' region are unhealthy. */
    const char *client;  /* If set, use answer = balanced, and query from this address instead of 127.0.0.1. */
    bool has_weights;    /* The instances have the weights 1, 2, 3, 1 and so on. */
    bool is_uncached;    /* Each query is the first for its name. */
    bool is_instance;    /* Query the name of an instance. */
    bool is_scattered;   /* Each instance is in a different subnet. */
};

static const struct row rows[] = {
    {"a-1", .n_instances = 1, .type = DNS_A},
    {"a-1-edns", .n_instances = 1, .type = DNS_A, .has_edns = true},
    {"a-1-cookie", .n_instances = 1, .type = DNS_A, .has_edns = true, .has_cookie = true},
    {"a-1-short-name", .service = "web", .n_instances = 1, .type = DNS_A},
    {"a-3", .n_instances = 3, .type = DNS_A},
    {"a-10", .n_instances = 10, .type = DNS_A},
    {"a-10-edns", .n_instances = 10, .type = DNS_A, .has_edns = true},
    {"a-10-tcp", .n_instances = 10, .type = DNS_A, .has_edns = true, .is_tcp = true},
    {"a-100-truncated", .n_instances = 100, .type = DNS_A},
    {"srv-1", .n_instances = 1, .type = DNS_SRV},
    {"srv-3", .n_instances = 3, .type = DNS_SRV},
    {"srv-3-edns", .n_instances = 3, .type = DNS_SRV, .has_edns = true},
    {"srv-10-edns", .n_instances = 10, .type = DNS_SRV, .has_edns = true},
    {"nodata", .n_instances = 1, .type = DNS_AAAA},
    {"nodata-edns", .n_instances = 1, .type = DNS_AAAA, .has_edns = true},
    {"nxdomain", .n_instances = 1, .type = DNS_A, .is_missing = true},
    {"nxdomain-edns", .n_instances = 1, .type = DNS_A, .is_missing = true, .has_edns = true},
    {"nxdomain-below", .n_instances = 10, .type = DNS_A, .is_missing = true, .is_instance = true, .has_edns = true},
    {"outside-hit", .n_instances = 1, .type = DNS_A, .is_out_of_zone = true},
    {"outside-hit-edns", .n_instances = 1, .type = DNS_A, .is_out_of_zone = true, .has_edns = true},
    {"a-1-regions", .n_instances = 1, .type = DNS_A, .has_edns = true, .has_regions = true},
    {"a-10-regions", .n_instances = 10, .type = DNS_A, .has_edns = true, .has_regions = true},
    {"srv-10-regions", .n_instances = 10, .type = DNS_SRV, .has_edns = true, .has_regions = true},
    {"a-10-spilling", .n_instances = 10, .type = DNS_A, .has_edns = true, .has_regions = true, .has_spillover = true},
    {"a-10-balanced", .n_instances = 10, .type = DNS_A, .has_edns = true, .client = "192.0.2.1"},
    {"a-10-narrowed", .n_instances = 10, .type = DNS_A, .has_edns = true, .client = "10.0.0.12"},
    {"a-10-narrowed-local", .n_instances = 10, .type = DNS_A, .has_edns = true, .client = "127.0.0.1"},
    {"a-10-weighted", .n_instances = 10, .type = DNS_A, .has_edns = true, .client = "192.0.2.1", .has_weights = true},
    {"a-10-scattered", .n_instances = 10, .type = DNS_A, .has_edns = true, .client = "127.0.0.1", .is_scattered = true},
    {"a-200-narrowed", .n_instances = 200, .type = DNS_A, .has_edns = true, .client = "10.0.0.12"},
    {"aaaa-10-narrowed", .n_instances = 10, .type = DNS_AAAA, .has_edns = true, .client = "2001:db8::c"},
    {"random-a-edns", .n_services = 10000, .n_instances = 2, .type = DNS_A, .has_edns = true},
    {"random-srv-edns", .n_services = 10000, .n_instances = 2, .type = DNS_SRV, .has_edns = true},
    {"instance-a", .n_instances = 10, .type = DNS_A, .has_edns = true, .is_instance = true},
    {"first-a-10", .n_services = 2000, .n_instances = 10, .type = DNS_A, .client = "192.0.2.1", .is_uncached = true},
    {"first-a-10-default", .n_services = 2000, .n_instances = 10, .type = DNS_A, .has_edns = true, .is_uncached = true},
    {"first-srv-10", .n_services = 2000, .n_instances = 10, .type = DNS_SRV, .has_edns = true, .is_uncached = true},
    {"first-instance", .n_services = 2000, .n_instances = 10, .type = DNS_A, .is_instance = true, .is_uncached = true},
    {"huge-a-edns", .n_services = 100000, .n_instances = 10, .type = DNS_A, .has_edns = true},
};

static struct dns_fixture fixture;
static struct rng rng = {.state = 1};
static struct forward *forward; /* Used only by the out-of-zone cases. */
static uint16_t sent_id;

struct bench {
    const struct row *row;
    struct answer_request rq;
    size_t cap, n;
    uint8_t *packets;
    struct answer_item items[ANSWER_BATCH];
};

static void service_name(const struct row *row, uint32_t i, char out[64])
{
    if (row->n_services > 1)
        snprintf(out, 64, "service_%u", i);
    else
        snprintf(out, 64, "%s", row->service != NULL ? row->service : DEFAULT_SERVICE);
}

#define REGIONS 4

/* Returns the region configuration. The first region contains 127.0.0.0/8, and therefore the clients. */
static struct regions_options regions(const struct row *row)
{
    static struct config_region list[REGIONS];
    for (uint8_t i = 0; i < REGIONS; i++)
        list[i] = (struct config_region){
            .name = {(char)('a' + i)},
            .subnets = {{.prefix_len = 8, .address = {(uint8_t)(127 - i)}}, {.prefix_len = 16, .address = {10, i}}},
            .n_subnets = 2};
    return (struct regions_options){.regions = list, .n = row->has_regions ? REGIONS : 0, .threshold = 70};
}

/* Registers n_instances instances in each region. */
static void populate_regions(const struct row *row)
{
    for (uint32_t i = 0; i < REGIONS * row->n_instances; i++) {
        char id[16], address[32], region[2] = {(char)('a' + i % REGIONS)};
        snprintf(id, sizeof(id), "%s-%02u", region, i / REGIONS);
        snprintf(address, sizeof(address), "192.0.2.%u", i);
        bool has_failed = row->has_spillover && i % (2 * REGIONS) == 0;
        dns_fixture_add(&fixture, DEFAULT_SERVICE,
                        &(struct test_instance){
                            .id = id, .address = address, .region = region, .check = has_failed ? "ttl 1h" : NULL});
        if (has_failed) {
            dns_fixture_report(&fixture, DEFAULT_SERVICE, id, CHECK_PASSING);
            dns_fixture_report(&fixture, DEFAULT_SERVICE, id, CHECK_CRITICAL);
        }
    }
}

static void populate(const struct row *row)
{
    dns_fixture_init(&fixture, &(struct dns_fixture_options){
                                   .regions = regions(row),
                                   .policy = {.ttl_s = 5,
                                              .answer = row->client != NULL ? ANSWER_BALANCED : ANSWER_AUTO,
                                              .order = ORDER_ROTATE,
                                              .on_empty = ON_EMPTY_NODATA}});
    const struct balance_source host[] = {{balance_address((uint8_t[]){127, 0, 0, 1}, 4), 8, false},
                                          {balance_address((uint8_t[]){10, 0, 0, 13}, 4), 24, false}};
    answer_db_set_host(fixture.answer_db, host, 2);
    for (uint32_t s = 0; s < (row->n_services > 0 ? row->n_services : 1); s++) {
        char service[64], id[16], address[32];
        service_name(row, s, service);
        if (row->has_regions)
            populate_regions(row);
        for (uint32_t i = 0; i < row->n_instances && !row->has_regions; i++) {
            snprintf(id, sizeof(id), "node-%02u", i);
            snprintf(address, sizeof(address), "10.%u.%u.%u", s / 256 % 256, (row->is_scattered ? i : s) % 256,
                     i % 256);
            if (row->client != NULL && row->type == DNS_AAAA)
                snprintf(address, sizeof(address), "2001:db8::%x", i);
            dns_fixture_add(
                &fixture, service,
                &(struct test_instance){.id = id, .address = address, .weight = row->has_weights ? 1 + i % 3 : 1});
        }
    }
    must(dns_fixture_flush(&fixture) == 0);
}

static size_t random_query(const struct row *row, uint8_t *packet)
{
    char service[64], name[128];
    service_name(row, row->n_services > 1 ? rng_below(&rng, row->n_services) : 0, service);
    snprintf(name, sizeof(name), "%s%s%s%s", row->is_missing ? "no" : "", row->is_instance ? "node-03." : "", service,
             row->is_out_of_zone ? ".example.com" : ".service.local");
    return test_query_encode(packet, &(struct test_query){.name = name,
                                                          .type = row->type,
                                                          .has_edns = row->has_edns,
                                                          .udp_size = 1232,
                                                          .option = row->has_cookie ? 10 : 0});
}

/* ── Stub upstream for priming the cache ── */

static bool on_open(void *arg, uint32_t socket_id, const struct forward_server *to, bool is_tcp)
{
    return true;
}

static void on_close(void *arg, uint32_t socket_id)
{
}

static void on_send(void *arg, uint32_t socket_id, const uint8_t *query, size_t len)
{
    sent_id = wire_get16(query);
}

static void on_reply(void *arg, uint32_t waiter, uint8_t *packet, size_t len)
{
}

static enum forward_place on_locate(void *arg, const uint8_t *name, size_t len)
{
    return PLACE_OUTSIDE;
}

static uint64_t on_random(void *arg)
{
    return rng_u64(&rng);
}

/* Primes the forwarder's cache with a one-address response to the row's query. */
static void fill_cache(const struct row *row)
{
    static const struct forward_callbacks callbacks = {.open = on_open,
                                                       .close = on_close,
                                                       .send = on_send,
                                                       .reply = on_reply,
                                                       .locate = on_locate,
                                                       .random = on_random};
    static const struct forward_options o = {.table.n_servers = 1,
                                             .table.n_routes = 1,
                                             .timeout_ms = 4000,
                                             .tries = 1,
                                             .cache_bytes = 1 << 20,
                                             .table.routes = {{.domain = {.len = 1}, .servers = 1}}};
    static const uint8_t record[16] = {0xc0, 12, 0, DNS_A, 0, DNS_IN, 0, 0, 0xff, 0, 0, 4, 192, 0, 2, 1};
    uint8_t packet[DNS_UDP_MAX], response[DNS_UDP_MAX];
    uint32_t waiter;
    size_t len = random_query(row, packet), opt_len = row->has_edns ? DNS_OPT_LEN : 0, end = len - opt_len;
    memcpy(response, packet, end);
    memcpy(response + end, record, sizeof(record));
    memcpy(response + end + sizeof(record), packet + end, opt_len);
    response[2] |= DNS_QR >> 8;
    wire_put16(response + 6, 1);
    forward = forward_new(&callbacks, 16, fixture.now_ms);
    forward_configure(forward, &o, fixture.now_ms);
    struct forward_request q = {.packet = packet, .len = len, .cap = sizeof(packet)};
    must(forward_submit(forward, &q, fixture.now_ms, &waiter) == 0);
    wire_put16(response, sent_id);
    forward_receive(forward, 0, response, len + sizeof(record), fixture.now_ms);
}

static void prepare(struct bench *b)
{
    static const struct cookies cookies = {.secrets = {.n = 1}};
    static uint8_t address[16];
    const char *client = b->row->client != NULL ? b->row->client : "127.0.0.1";
    bool is_v6 = strchr(client, ':') != NULL;
    must(inet_pton(is_v6 ? AF_INET6 : AF_INET, client, address) == 1);
    for (size_t i = 0; i < b->n; i++) {
        uint8_t query[512];
        size_t len = random_query(b->row, query);
        uint8_t *packet = b->packets + i * (b->cap + 64);
        memcpy(packet, query, len);
        b->items[i] =
            (struct answer_item){.packet = packet,
                                 .len = len,
                                 .cap = b->cap,
                                 .client = {&cookies, address, is_v6 ? 16 : 4},
                                 .path = {.port = 1},
                                 .out_of_zone = b->row->is_out_of_zone ? OUT_OF_ZONE_FORWARDED : OUT_OF_ZONE_REFUSED};
    }
}

__attribute__((noinline)) void measured(struct bench *b);
void measured(struct bench *b)
{
    answer_batch(answer_db_reader(fixture.answer_db, 0), &b->rq, b->items, b->n);
    for (size_t i = 0; b->row->is_out_of_zone && i < b->n; i++) {
        struct answer_item *item = &b->items[i];
        struct forward_request q = {.packet = item->packet, .len = item->forward_len, .cap = item->cap};
        uint32_t waiter;
        item->len = forward_submit(forward, &q, b->rq.now_ms, &waiter);
        must(item->len > 0);
    }
}

static void clear_cache(void)
{
    struct template_cache *cache = &answer_db_reader(fixture.answer_db, 0)->cache;
    size_t budget = cache->budget;
    cache_fini(cache);
    cache_init(cache, budget);
}

static double now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec * 1e9 + (double)t.tv_nsec;
}

static void ignore_wake(void *arg)
{
}

static uint64_t wall_us(void)
{
    return (uint64_t)now_ns() / 1000;
}

static void ignore_entry(void *arg, const struct query_entry *entry)
{
}

static int run(const struct row *row, unsigned n_batches)
{
    populate(row);
    struct bench b = {.row = row,
                      .rq = {.now_ms = fixture.now_ms + DNS_FIXTURE_LAG_MS, .is_tcp = row->is_tcp},
                      .cap = row->is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX,
                      .n = row->is_tcp ? 1 : ANSWER_BATCH};
    b.rq.callers = caller_feed_new(&(struct caller_feed_hooks){.wall_us = wall_us, .wake = ignore_wake});
    if (row->is_out_of_zone)
        fill_cache(row);
    b.packets = calloc(b.n, b.cap + 64);
    must(b.packets != NULL);
    for (unsigned i = 0; i < 8 + (row->is_uncached ? 0 : row->n_services / 2); i++) { /* Fill the template cache. */
        prepare(&b);
        answer_batch(answer_db_reader(fixture.answer_db, 0), &b.rq, b.items, b.n);
    }
    CALLGRIND_START_INSTRUMENTATION; /* The set-up would take most of the time under callgrind. */
    double ns = 0;
    for (unsigned i = 0; i < n_batches; i++) {
        prepare(&b);
        query_ring_drain(b.rq.callers->ring, SIZE_MAX, ignore_entry, NULL);
        if (row->is_uncached)
            clear_cache();
        double from = now_ns();
        measured(&b);
        ns += now_ns() - from;
    }
    printf("%zu %.1f\n", n_batches * b.n, ns / (double)(n_batches * b.n));
    free(b.packets);
    caller_feed_free(b.rq.callers);
    forward_free(forward);
    dns_fixture_fini(&fixture);
    return EXIT_SUCCESS;
}

int main(int argc, char **argv)
{
    const size_t n_rows = sizeof(rows) / sizeof(rows[0]);
    if (argc == 1)
        for (size_t i = 0; i < n_rows; i++)
            puts(rows[i].name);
    if (argc < 3)
        return argc == 1 ? EXIT_SUCCESS : 2;
    for (size_t i = 0; i < n_rows; i++)
        if (strcmp(rows[i].name, argv[1]) == 0)
            return run(&rows[i], (unsigned)strtoul(argv[2], NULL, 10));
    fprintf(stderr, "hotbench: unknown benchmark %s\n", argv[1]);
    return 2;
}
