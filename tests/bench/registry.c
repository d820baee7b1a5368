/* Benchmarks the registry on one thread without an event loop, using a million instances in 100,000 services. It covers
 * memory use, registration, renewal, simultaneous expiry of all leases, startup and shutdown.
 * Incremental work is also timed per slice, because the longest slice determines how long other work is delayed. `make
 * bench-registry` prints a table. */
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/must.h"
#include "base/rng.h"
#include "model/registry/registry.h"

#define PER_SERVICE  10
#define LEASE_MS     30000
#define AHEAD        16
#define EXPIRY_SLICE 256 /* Same value as in platform/config/options.c. */

static const struct registry_options options = {.lease_default_ms = LEASE_MS,
                                                .lease_min_ms = 1000,
                                                .lease_max_ms = 86400000,
                                                .max_services = 10000000,
                                                .max_instances = 1000000,
                                                .expiry_slice = EXPIRY_SLICE};
static const struct service_policy policy = {.ttl_s = 5};
static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};

static struct registry *registry;
static struct effects effects;
static uint64_t instances;
static struct name {
    char service[32], id[32], address[16];
} * names;               /* Precomputed names, indexed by instance number. */
static double longest_s; /* CPU time of the longest slice since the last report. */

static double seconds_of(clockid_t clock)
{
    struct timespec t;
    clock_gettime(clock, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static double seconds(void)
{
    return seconds_of(CLOCK_MONOTONIC);
}

/* Starts timing one uninterrupted slice of work. Uses CPU time, because the maximum wall time would mostly reflect
 * preemption by other processes. */
static double slice_begin(void)
{
    return seconds_of(CLOCK_THREAD_CPUTIME_ID);
}

static void slice_end(double from)
{
    double elapsed = seconds_of(CLOCK_THREAD_CPUTIME_ID) - from;
    longest_s = elapsed > longest_s ? elapsed : longest_s;
}

static size_t heap_bytes(void)
{
    struct mallinfo2 m = mallinfo2();
    return m.uordblks + m.hblkhd;
}

static size_t resident_bytes(void)
{
    size_t pages = 0;
    FILE *f = fopen("/proc/self/statm", "r");
    must(f != NULL && fscanf(f, "%*u %zu", &pages) == 1);
    fclose(f);
    return pages * (size_t)sysconf(_SC_PAGESIZE);
}

static void report(const char *label, uint64_t n, double from)
{
    double elapsed = seconds() - from;
    printf("%-46s %9" PRIu64 "  %6.2f s  %9.0f /s  %6.0f ns", label, n, elapsed, (double)n / elapsed,
           elapsed * 1e9 / (double)n);
    if (longest_s > 0)
        printf("  longest slice %7.3f ms", longest_s * 1e3);
    printf("\n");
    fflush(stdout);
    longest_s = 0;
}

static void step(const struct event *ev, uint64_t now_ms)
{
    registry_step(registry, ev, now_ms, &effects);
}

/* Reports every pending store write as committed. Returns the number of instances removed. */
static uint64_t commit(uint64_t now_ms)
{
    static uint64_t tickets[EXPIRY_SLICE + 1];
    uint64_t n = 0, n_removed = 0;
    for (size_t i = 0; i < effects.n; i++) {
        must(n <= EXPIRY_SLICE);
        if (effects.items[i].type == EFFECT_PERSIST)
            tickets[n++] = effects.items[i].u.persist.ticket;
    }
    effects_clear(&effects);
    for (uint64_t i = 0; i < n; i++) {
        const struct store_update update = {.kind = UPDATE_DONE, .ticket = tickets[i]};
        struct event ev = {.type = EVENT_STORE, .u.update = &update};
        step(&ev, now_ms);
        for (size_t k = 0; k < effects.n; k++)
            n_removed += effects.items[k].type == EFFECT_CHANGE && effects.items[k].u.change.is_removed;
        effects_clear(&effects);
    }
    return n_removed;
}

static void make_names(void)
{
    names = calloc(instances, sizeof(*names));
    must(names != NULL);
    for (uint64_t n = 0; n < instances; n++) {
        unsigned a = n >> 16 & 0xff, b = n >> 8 & 0xff, c = n & 0xff;
        snprintf(names[n].service, sizeof(names[n].service), "service-%" PRIu64, n % (instances / PER_SERVICE));
        snprintf(names[n].address, sizeof(names[n].address), "10.%u.%u.%u", a, b, c);
        snprintf(names[n].id, sizeof(names[n].id), "10-%u-%u-%u-8080", a, b, c);
    }
}

static struct instance_spec *make_spec(uint64_t n)
{
    struct instance_spec *d;
    struct spec_input in = {.address = names[n].address, .port = "8080", .lease_ms = LEASE_MS};
    int rc = spec_new(&in, &limits, &d, NULL);
    must(rc == 0 && strcmp(d->id, names[n].id) == 0);
    return d;
}

static void add(uint64_t n, uint64_t now_ms)
{
    struct event ev = {.type = EVENT_REGISTER, .request = n + 1, .service = names[n].service};
    ev.u.reg.spec = make_spec(n);
    step(&ev, now_ms);
    commit(now_ms);
    spec_unref(ev.u.reg.spec);
}

static void make_registry(uint64_t now_ms)
{
    registry = registry_new(&options, &policy, 1, 42, now_ms);
}

static void bench_register(void)
{
    size_t heap = heap_bytes(), resident = resident_bytes();
    make_registry(0);
    double from = seconds();
    for (uint64_t n = 0; n < instances; n++)
        add(n, 0);
    report("REGISTER, built and committed", instances, from);
    printf("%-46s %9zu bytes of the heap, %zu resident\n", "memory of an instance with its share of a service",
           (heap_bytes() - heap) / instances, (resident_bytes() - resident) / instances);
}

static void bench_renew(const char *label, bool is_random, uint64_t now_ms)
{
    struct rng rng = {.state = 1};
    const uint64_t rounds = 2 * instances;
    const struct name *ahead[AHEAD];
    double from = seconds();
    for (uint64_t i = 0; i < rounds + AHEAD; i++) {
        const struct name *at = i >= AHEAD ? ahead[i % AHEAD] : NULL;
        ahead[i % AHEAD] = &names[is_random ? rng_u64(&rng) % instances : i % instances];
        /* In the server the names are in the CPU cache, because they were just read from a socket. */
        __builtin_prefetch(ahead[i % AHEAD]->service);
        __builtin_prefetch(ahead[i % AHEAD]->id);
        if (at == NULL)
            continue;
        struct event ev = {.type = EVENT_RENEW, .request = i + 1, .service = at->service, .id = at->id};
        registry_step(registry, &ev, now_ms, &effects);
        must(effects.items[effects.n - 1].u.reply.code == 0);
        effects_clear(&effects);
    }
    report(label, rounds, from);
}

/* Renewals have extended all leases, so every timer fires at its original deadline and is rearmed. */
static void bench_timers(uint64_t now_ms)
{
    const struct event tick = {.type = EVENT_TIME};
    double from = seconds();
    while (registry_next_ms(registry) <= now_ms) {
        double begin = slice_begin();
        step(&tick, now_ms);
        slice_end(begin);
        must(effects.n == 0);
    }
    report("timers of instances that have renewed", instances, from);
}

/* Expires all leases at the same time. */
static void bench_mass_expiry(uint64_t now_ms)
{
    const struct event tick = {.type = EVENT_TIME};
    double from = seconds();
    uint64_t n_removed = 0;
    while (n_removed < instances) {
        double begin = slice_begin();
        step(&tick, now_ms);
        n_removed += commit(now_ms);
        slice_end(begin);
    }
    report("end of all leases at once, committed", instances, from);
}

static void bench_restore(void)
{
    struct instance_spec **specs = malloc(instances * sizeof(struct instance_spec *));
    must(specs != NULL);
    for (uint64_t n = 0; n < instances; n++)
        specs[n] = make_spec(n);
    make_registry(0);
    double from = seconds();
    for (uint64_t n = 0; n < instances; n++) {
        struct store_record rec = {
            .service = names[n].service, .id = specs[n]->id, .spec = specs[n], .state = STATE_PASSING};
        int rc = registry_restore(registry, &rec, 0, &effects);
        must(rc == 0);
        effects_clear(&effects);
        spec_unref(specs[n]);
    }
    report("registry_restore", instances, from);
    from = seconds();
    registry_free(registry);
    report("registry_free", instances, from);
    free(specs);
}

int main(int argc, char **argv)
{
    instances = argc > 1 ? strtoull(argv[1], NULL, 10) : 1000000;
    must(instances > 0 && instances <= UINT64_C(1) << 24);
    effects_init(&effects);
    make_names();
    bench_register();
    bench_renew("RENEW in order", false, 1000);
    bench_renew("RENEW at random", true, 1000);
    bench_timers(LEASE_MS);
    bench_mass_expiry(100000);
    registry_free(registry);
    bench_restore();
    effects_fini(&effects);
    free(names);
    return 0;
}
