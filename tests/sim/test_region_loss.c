/* Simulates the loss of one of three regions. Its instances fail one by one, stay down for two hours and return one by
 * one. Clients query the real DNS code, cache each response for its TTL and use the first address. The test requires
 * that no instance ever exceeds LOAD_MAX times its normal load, that every query gets an address, that clients stay in
 * their local region while it has capacity, and that all have returned to it at the end.
 *
 * Two regions that carry the load of three run at 1.5 times normal. LOAD_MAX adds 10% for variance: each query picks
 * its region at random, so the 600 clients of an instance typically vary by about 13. The test ignores clients that use
 * a dead instance until its lease expires. It always prints a table of the loads. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

#define REGIONS     3
#define INSTANCES   6    /* Instances per region. */
#define CLIENTS     3600 /* Clients per region. */
#define NORMAL_LOAD (CLIENTS / INSTANCES)
#define LOAD_MAX    (1.5 * 1.1)
#define LEASE_MS    3000
#define PHASE_S     10 /* Time between successive instance failures or recoveries; exceeds lease plus TTL. */

enum { AP, EU, US }; /* The server numbers regions alphabetically. EU is the region that fails. */
static const char *const names[REGIONS] = {"ap", "eu", "us"};

struct client {
    uint64_t next_query_ms;
    uint8_t region, used_region, used_instance; /* The client's own region, and the instance that it currently uses. */
};

static struct dns_fixture fixture;
static struct client clients[REGIONS * CLIENTS];
static unsigned alive = INSTANCES; /* Number of running instances in the region "eu". */
static int status;

static void report_failure(const char *message, unsigned s)
{
    if (status == 0)
        printf("%s at %u s\n", message, s);
    status = 1;
}

/* ── regions and instances ── */

/* Region r uses the subnet 10.r.0.0/16. Its instances are at 10.r.0.i and its clients at 10.r.1.0. */
static void setup(void)
{
    static struct config_region regions[REGIONS];
    for (uint8_t r = 0; r < REGIONS; r++) {
        strcpy(regions[r].name, names[r]);
        regions[r].subnets[regions[r].n_subnets++] = (struct config_network){.address = {10, r}, .prefix_len = 16};
    }
    strcpy(regions[EU].fallback[regions[EU].n_fallback++], "us");
    dns_fixture_init(&fixture,
                     &(struct dns_fixture_options){.regions = {.regions = regions, .n = REGIONS, .threshold = 70}});
}

static void add(unsigned region, unsigned i)
{
    char id[16], address[32];
    snprintf(id, sizeof(id), "%s%u", names[region], i);
    snprintf(address, sizeof(address), "10.%u.0.%u", region, i);
    dns_fixture_add(&fixture, "web",
                    &(struct test_instance){.id = id, .address = address, .lease_ms = region == EU ? LEASE_MS : 0});
}

/* Renews the leases of the running "eu" instances. The leases of the failed ones are left to expire. */
static void renew(void)
{
    for (unsigned i = 0; i < alive; i++) {
        char id[16];
        snprintf(id, sizeof(id), "%s%u", names[EU], i);
        dns_fixture_renew(&fixture, "web", id);
    }
}

/* ── clients ── */

/* Points the client at the first address in the response. Returns false if the response has no address. */
static bool read_first(size_t len, struct client *c, uint32_t *ttl_s)
{
    struct wire_reader r = wire_reader(fixture.packet, len);
    wire_take(&r, DNS_HEADER_LEN);
    wire_skip_name(&r);
    wire_take(&r, 4);
    wire_skip_name(&r);
    wire_take(&r, 4);
    *ttl_s = wire_u32(&r);
    wire_take(&r, 2);
    const uint8_t *address = wire_take(&r, 4);
    if (r.failed || test_header_parse(fixture.packet).an == 0)
        return false;
    c->used_region = address[1];
    c->used_instance = address[3];
    return true;
}

static void resolve(struct client *c, unsigned s)
{
    char from[32];
    uint32_t ttl_s = 1;
    snprintf(from, sizeof(from), "10.%u.1.0", c->region);
    size_t len =
        dns_fixture_query(&fixture, &(struct test_query){.name = "web.service.local", .type = DNS_A, .from = from});
    if (!read_first(len, c, &ttl_s))
        report_failure("a query was not answered", s);
    c->next_query_ms += ttl_s * 1000;
}

/* ── load measurement ── */

struct loads {
    double mean[REGIONS], max; /* Instance load relative to normal: the mean per region, and the overall maximum. */
    double local;              /* Fraction of the "eu" clients that use an instance in their own region. */
};

static struct loads measure(void)
{
    unsigned load[REGIONS][INSTANCES] = {{0}}, n[REGIONS] = {INSTANCES, alive, INSTANCES}, local = 0;
    struct loads out = {.max = 0};
    for (size_t i = 0; i < REGIONS * CLIENTS; i++) {
        load[clients[i].used_region][clients[i].used_instance]++;
        local += clients[i].region == EU && clients[i].used_region == EU;
    }
    for (unsigned r = 0; r < REGIONS; r++) {
        for (unsigned i = 0; i < n[r]; i++) {
            double relative = (double)load[r][i] / NORMAL_LOAD;
            out.mean[r] += relative / n[r];
            out.max = relative > out.max ? relative : out.max;
        }
    }
    out.local = (double)local / CLIENTS;
    return out;
}

static void print_row(unsigned s, const struct loads *l)
{
    printf("%4u %9u   %5.2f %5.2f %5.2f   %5.2f %8.0f %%\n", s, alive, l->mean[EU], l->mean[US], l->mean[AP], l->max,
           100 * l->local);
}

/* ── scenario ── */

/* Simulates all clients second by second until *s reaches `end`, checking the loads. */
static void simulate_until(unsigned *s, unsigned end)
{
    struct loads l = {.max = 0};
    for (; *s < end; ++*s) {
        renew();
        dns_fixture_advance(&fixture, 1000);
        for (size_t i = 0; i < REGIONS * CLIENTS; i++)
            if (clients[i].next_query_ms <= fixture.now_ms)
                resolve(&clients[i], *s);
        l = measure();
        if (l.max > LOAD_MAX)
            report_failure("an instance has too much load", *s);
    }
    if (l.local < (double)alive / INSTANCES - 0.03)
        report_failure("traffic spills over from a region with spare capacity", *s);
    print_row(*s, &l);
}

/* Simulates a long period cheaply: only one client per region sends queries. */
static void fast_forward(unsigned *s, unsigned minutes)
{
    const unsigned step_s = 30, end = *s + minutes * 60;
    for (; *s < end; *s += step_s) {
        for (unsigned k = 0; k < step_s; k++) {
            renew();
            dns_fixture_advance(&fixture, 1000);
        }
        for (size_t i = 0; i < REGIONS * CLIENTS; i++) {
            struct client client = clients[i];
            if (i % CLIENTS == 0)
                resolve(&client, *s);
            clients[i].next_query_ms += step_s * 1000;
        }
    }
}

int main(void)
{
    struct rng rng = {5};
    unsigned s = 0;
    setup();
    for (unsigned i = 0; i < REGIONS * INSTANCES; i++)
        add(i / INSTANCES, i % INSTANCES);
    if (dns_fixture_flush(&fixture) != 0)
        report_failure("out of memory", s);
    for (size_t i = 0; i < REGIONS * CLIENTS; i++) {
        clients[i] = (struct client){.region = (uint8_t)(i / CLIENTS)};
        resolve(&clients[i], 0);
        clients[i].next_query_ms = fixture.now_ms + rng_below(&rng, 5000);
    }
    printf("                  load of an instance         eu's clients\n");
    printf("   s  eu alive      eu    us    ap    most     local\n");
    fast_forward(&s, 10); /* Let the server learn each region's normal capacity. */
    simulate_until(&s, s + PHASE_S);
    for (; alive > 0; simulate_until(&s, s + PHASE_S))
        alive--;
    fast_forward(&s, 120);
    simulate_until(&s, s + PHASE_S);
    add(EU, alive++);
    fast_forward(&s, 10); /* Run for ten minutes with only one "eu" instance recovered. */
    simulate_until(&s, s + PHASE_S);
    for (; alive < INSTANCES; simulate_until(&s, s + PHASE_S))
        add(EU, alive++);
    struct loads end = measure();
    if (end.local < 1 || end.max > 1.05)
        report_failure("traffic has not returned to its local region", s);
    dns_fixture_fini(&fixture);
    return status;
}
