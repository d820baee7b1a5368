/* Benchmarks the publisher and one worker on one thread: memory per instance, reload time, the cost of uncached names,
 * and of a change in one large service. `make bench-publisher` prints a table. No thresholds are enforced. */
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "nameserver/answer/answer.h"
#include "base/must.h"
#include "dns/wire.h"
#include "nameserver/publish/private.h"

#define PER_SERVICE 10
#define BIG         50000
#define NOW_MS      1000
#define REPEATS     200

static struct registry *registry;
static struct answer_db *db;
static struct publisher *publisher;
static struct effects effects;
static uint64_t instances;

static double seconds(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static size_t heap_bytes(void)
{
    struct mallinfo2 m = mallinfo2();
    return m.uordblks + m.hblkhd;
}

static bool is_publishing; /* While false, changes are skipped; the services are added later. */

static void apply_effects(void)
{
    for (size_t i = 0; i < effects.n && is_publishing; i++)
        if (effects.items[i].type == EFFECT_CHANGE)
            publish_effect(publisher, &effects.items[i]);
}

static void step(const struct event *ev)
{
    registry_step(registry, ev, NOW_MS, &effects);
    uint64_t ticket = effects.n > 0 && effects.items[0].type == EFFECT_PERSIST ? effects.items[0].u.persist.ticket : 0;
    apply_effects();
    effects_clear(&effects);
    if (ticket == 0)
        return;
    const struct store_update update = {.kind = UPDATE_DONE, .ticket = ticket};
    struct event done = {.type = EVENT_STORE, .u.update = &update};
    registry_step(registry, &done, NOW_MS, &effects);
    apply_effects();
    effects_clear(&effects);
}

static void add(const char *service, uint64_t n)
{
    static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};
    char id[32], address[32];
    struct instance_spec *d;
    snprintf(id, sizeof(id), "i%" PRIu64, n);
    snprintf(address, sizeof(address), "10.%u.%u.%u", (unsigned)(n >> 16) & 255, (unsigned)(n >> 8) & 255,
             (unsigned)n & 255);
    struct spec_input in = {.id = id, .address = address, .port = "8080", .lease_ms = 600000};
    int rc = spec_new(&in, &limits, &d, NULL);
    must(rc == 0);
    step(&(struct event){.type = EVENT_REGISTER, .service = service, .u.reg.spec = d});
    spec_unref(d);
}

static void flush(void)
{
    int rc = publish_flush(publisher, NOW_MS, NOW_MS);
    must(rc == 0);
}

static size_t build_query(uint8_t *packet, const char *text)
{
    struct dns_name name;
    int rc = dns_name_parse(text, &name, NULL);
    must(rc == 0);
    struct wire_writer w = wire_writer(packet, DNS_UDP_MAX);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, 1);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, 0);
    wire_write(&w, name.wire, name.len);
    wire_write_u16(&w, DNS_A);
    wire_write_u16(&w, DNS_IN);
    return (size_t)(w.at - packet);
}

static void query(const char *name)
{
    uint8_t packet[DNS_UDP_MAX];
    struct answer_request rq = {.now_ms = NOW_MS};
    struct answer_item item = {.packet = packet, .len = build_query(packet, name), .cap = sizeof(packet)};
    struct answer_reader *r = answer_db_reader(db, 0);
    answer_reader_online(r);
    answer_batch(r, &rq, &item, 1);
    answer_reader_offline(r);
    must((packet[3] & DNS_RCODE_MASK) == DNS_NOERROR);
}

static void configure(uint32_t ttl_s)
{
    struct publish_domain domain;
    int rc = dns_name_parse("service.local", &domain.apex, NULL);
    must(rc == 0);
    domain.zone = NULL;
    struct publish_options o = {
        .domains = &domain, .n_domains = 1, .ttl_min_s = 1, .ttl_s = ttl_s, .negative_ttl_s = 5};
    publish_configure(publisher, &o, NOW_MS);
    flush(); /* Frees retired data that no reader references. */
}

static void print_bytes(const char *label, size_t bytes)
{
    printf("%-52s %9.0f bytes\n", label, (double)bytes / (double)instances);
}

static void print_ms(const char *label, double elapsed_s)
{
    printf("%-52s %9.3f ms\n", label, elapsed_s * 1000);
}

static void bench_uncached(void)
{
    char service[32];
    size_t before = heap_bytes();
    for (uint64_t n = 0; n < instances; n++) {
        snprintf(service, sizeof(service), "service-%" PRIu64, n / PER_SERVICE);
        add(service, n);
    }
    printf("%-52s %9" PRIu64 " in %" PRIu64 "\n", "instances, in services of 10", instances, instances / PER_SERVICE);
    print_bytes("registry, per instance", heap_bytes() - before);
    is_publishing = true;
    before = heap_bytes();
    double from = seconds();
    for (struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s))
        pub_service_add(publisher, s);
    flush();
    print_ms("first flush", seconds() - from);
    flush();
    print_bytes("publisher, per instance", heap_bytes() - before);
}

/* Times a reload that changes the NS record TTL, which forces a new snapshot, and then a reload without changes. */
static void bench_reload(const char *label)
{
    static uint32_t ttl_s = 5;
    double from = seconds();
    configure(++ttl_s);
    print_ms(label, seconds() - from);
    from = seconds();
    configure(ttl_s);
    print_ms("the same again", seconds() - from);
}

static void bench_walk(const char *label, bool is_id)
{
    size_t before = heap_bytes();
    uint64_t n = is_id ? instances : instances / PER_SERVICE;
    double from = seconds();
    for (uint64_t i = 0; i < n; i++) {
        char name[80], id[32] = "";
        uint64_t k = i * 7919 % n; /* Not in the order of memory. */
        if (is_id)
            snprintf(id, sizeof(id), "i%" PRIu64 ".", k);
        snprintf(name, sizeof(name), "%sservice-%" PRIu64 ".service.local", id, is_id ? k / PER_SERVICE : k);
        query(name);
    }
    printf("%-52s %9.2f us each, %.0f bytes each\n", label, (seconds() - from) * 1e6 / (double)n,
           ((double)heap_bytes() - (double)before) / (double)n);
}

static void bench_big(void)
{
    for (uint64_t n = 0; n < BIG; n++)
        add("big", n);
    flush();
    double change_s = 0, query_s = 0;
    for (unsigned i = 0; i < REPEATS; i++) {
        char id[32];
        snprintf(id, sizeof(id), "i%u", i * 100);
        double from = seconds();
        step(&(struct event){.type = EVENT_DRAIN, .service = "big", .id = id});
        flush();
        change_s += seconds() - from;
        from = seconds();
        query("big.service.local");
        query_s += seconds() - from;
    }
    print_ms("service of 50,000: one change", change_s / REPEATS);
    print_ms("service of 50,000: the next query", query_s / REPEATS);
}

int main(int argc, char **argv)
{
    static const struct registry_options options = {.lease_default_ms = 30000,
                                                    .lease_min_ms = 1000,
                                                    .lease_max_ms = 86400000,
                                                    .max_services = 10000000,
                                                    .max_instances = 10000000,
                                                    .expiry_slice = 1000};
    static const struct service_policy policy = {.ttl_s = 5, .max_answers = 8, .answer = ANSWER_BALANCED};
    instances = argc > 1 ? strtoull(argv[1], NULL, 10) : 100000;
    effects_init(&effects);
    registry = registry_new(&options, &policy, 1, 7, NOW_MS);
    db = answer_db_new(1, 1);
    publisher = publisher_new(db, registry);
    configure(5);
    bench_uncached();
    bench_reload("reload with new static records");
    bench_walk("first query for a service", false);
    bench_walk("second query for a service", false);
    bench_walk("cached service", false);
    bench_walk("first query for an instance", true);
    bench_big();
    publisher_free(publisher);
    answer_db_free(db);
    registry_free(registry);
    effects_fini(&effects);
    return 0;
}
