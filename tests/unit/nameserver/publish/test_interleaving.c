/* Tests that a name which has instances before and after a change is answered with instances during it, and that a
 * reload does not interrupt a name that has instances or static records on both sides. Other names may briefly have a
 * third outcome, because the nodes of a name and of its parents change one at a time.
 *
 * The control thread makes random changes to a few overlapping names and records the outcome of every query after each
 * change. A worker repeats the same queries meanwhile. The threads suspend each other at arbitrary instructions.
 *
 * Usage: test_interleaving [SEED] */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/suspend.h"

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define N_CHANGES 1500
#else
#define N_CHANGES 10000
#endif
#define PICK(array) (array)[rng_below(&rng, ARRAY_LEN(array))]
#define N_QUERIES   ARRAY_LEN(queries)

enum outcome { INSTANCES = 1, STATIC = 2, NEGATIVE = 4 };

static const struct {
    const char *name;
    uint16_t type;
} queries[] = {
    {"web.service.local", DNS_A},          {"all.web.service.local", DNS_A},
    {"a.web.service.local", DNS_A},        {"m.web.service.local", DNS_SRV},
    {"blue.web.service.local", DNS_A},     {"all.blue.web.service.local", DNS_A},
    {"v1.blue.web.service.local", DNS_A},  {"_web._tcp.service.local", DNS_SRV},
    {"_web._blue.service.local", DNS_SRV}, {"_http._tcp.web.service.local", DNS_SRV},
    {"alias.service.local", DNS_A},        {"web.corp.example", DNS_A},
};

static struct dns_fixture f;
static struct rng rng;
static pthread_t control;
static _Atomic unsigned n_started; /* Change n has started, and all earlier changes are complete. */
static _Atomic bool should_stop;
static uint8_t expected[N_CHANGES + 1][N_QUERIES]; /* The outcomes after each change. */
/* The outcomes of the worker's queries, by the change during which they began and the number of later changes that they
 * overlapped. Longer queries are not checked, because they could have almost any outcome. */
static uint8_t seen[N_CHANGES + 1][2][N_QUERIES];
static char changes[N_CHANGES + 1][96];

static enum outcome query(unsigned reader, size_t index)
{
    uint8_t packet[DNS_UDP_MAX];
    struct answer_reader *r = answer_db_reader(f.answer_db, reader);
    struct answer_request rq = {.now_ms = DNS_FIXTURE_START_MS + DNS_FIXTURE_LAG_MS};
    const struct test_query q = {.name = queries[index].name, .type = queries[index].type};
    struct answer_item item = {.packet = packet, .len = test_query_encode(packet, &q), .cap = DNS_UDP_MAX};
    answer_reader_online(r);
    answer_batch(r, &rq, &item, 1);
    answer_reader_offline(r);
    struct test_header h = test_header_parse(packet);
    if ((h.flags & DNS_RCODE_MASK) != DNS_NOERROR || h.ns > 0)
        return NEGATIVE;
    return q.type == DNS_A && packet[item.len - 4] == 192 ? STATIC : INSTANCES;
}

static void *run_worker(void *arg)
{
    for (size_t n = 0; !atomic_load(&should_stop); n++) {
        unsigned first = atomic_load(&n_started);
        enum outcome outcome = query(0, n % N_QUERIES);
        unsigned later = atomic_load(&n_started) - first;
        if (later < 2)
            seen[first][later][n % N_QUERIES] |= (uint8_t)outcome;
        if (n % 101 == 0)
            suspend(control);
    }
    return NULL;
}

/* ── changes ── */

static void reload(char *text)
{
    static const char *const records[] = {"",
                                          "",
                                          "",
                                          "* A 192.0.2.1\n",
                                          "*.web A 192.0.2.2\n",
                                          "web A 192.0.2.3\n",
                                          "blue.web A 192.0.2.4\n",
                                          "a.web A 192.0.2.5\n",
                                          "x.blue.web A 192.0.2.6\n"};
    static const struct config_region regions[] = {{.name = "east"}, {.name = "west"}, {.name = "east"}};
    char zone[80];
    const char *record = PICK(records);
    bool has_second_domain = rng_below(&rng, 4) == 0;
    snprintf(zone, sizeof(zone), "alias CNAME blue.web\n%s", record);
    sprintf(text, "reload, %d domains, zone \"%.*s\"", 1 + has_second_domain, (int)strcspn(record, "\n"), record);
    struct dns_fixture_options o = {.domains = {"service.local", has_second_domain ? "corp.example" : NULL},
                                    .zones = {zone},
                                    .regions = {.regions = regions + rng_below(&rng, 2), .threshold = 70}};
    o.regions.n = rng_below(&rng, 3);
    o.regions.local = o.regions.n > 0 ? o.regions.regions[0].name : NULL;
    /* Like the server, hide a service whose name the zone file defines. */
    dns_fixture_reserve(&f, (const char *[]){"web"}, strncmp(record, "web ", 4) == 0);
    dns_fixture_configure(&f, &o);
}

static void change(char *text)
{
    static const char *const ids[] = {"a", "b", "blue"}, *const tags[] = {"red", "blue", "a", "v1.blue"};
    static const char *const addresses[] = {"10.0.0.1", "10.0.0.2"}, *const regions[] = {NULL, "east", "west"};
    static const char *const stated_ids[] = {NULL, "m", "b"};
    const char *id = PICK(ids);
    unsigned kind = rng_below(&rng, 16);
    if (kind < 5) {
        struct test_instance i = {.id = id, .address = PICK(addresses)};
        i.priority = rng_below(&rng, 2);
        i.tags[0] = PICK(tags);
        i.region = PICK(regions);
        i.stated_id = PICK(stated_ids);
        if (rng_below(&rng, 2) == 0)
            i.ports[0] = (struct port_input){"http", "8080"};
        sprintf(text, "register %s at %s, tag %s, port %d", id, i.address, i.tags[0], i.ports[0].name != NULL);
        dns_fixture_add(&f, "web", &i);
    } else if (kind < 10) {
        sprintf(text, "deregister %s", id);
        dns_fixture_remove(&f, "web", id);
    } else if (kind < 12) {
        sprintf(text, "%s %s", kind == 10 ? "undrain" : "drain", id);
        dns_fixture_drain(&f, "web", id, kind == 10);
    } else if (kind < 13) {
        struct service_policy policy = {.ttl_s = 5, .max_answers = 8, .on_empty = rng_below(&rng, 3)};
        sprintf(text, "on_empty = %d", policy.on_empty);
        dns_fixture_policy(&f, &policy, NULL, 0);
    } else {
        reload(text);
    }
    assert_int_equal(dns_fixture_flush(&f), 0);
}

/* ── the test ── */

static bool is_reload(unsigned n)
{
    return strncmp(changes[n], "reload", 6) == 0;
}

/* Returns 1 if the worker saw an outcome that is not allowed, otherwise 0. */
static unsigned check_query(unsigned first, unsigned later, size_t q)
{
    unsigned allowed = 0, outcomes = seen[first][later][q];
    for (unsigned n = first > 0 ? first - 1 : 0; outcomes != 0 && n <= first + later; n++)
        allowed |= expected[n][q];
    bool is_reloading = is_reload(first) && is_reload(first + later);
    bool must_resolve = allowed == INSTANCES || allowed == STATIC || (allowed == (INSTANCES | STATIC) && is_reloading);
    if (!must_resolve || (outcomes & ~allowed) == 0)
        return 0;
    print_error("%s: outcomes %#x instead of %#x during: %s; %s\n", queries[q].name, outcomes & ~allowed, allowed,
                changes[first], later > 0 ? changes[first + 1] : "");
    return 1;
}

static void test_outcome_is_from_before_or_after_a_change(void **state)
{
    control = pthread_self();
    suspend_init();
    dns_fixture_init(&f, &(struct dns_fixture_options){0});
    pthread_t worker;
    assert_int_equal(pthread_create(&worker, NULL, run_worker, NULL), 0);
    for (unsigned n = 0; n <= N_CHANGES; n++) {
        suspend(worker);
        atomic_store(&n_started, n);
        if (n > 0)
            change(changes[n]);
        for (size_t q = 0; q < N_QUERIES; q++)
            expected[n][q] = (uint8_t)query(1, q);
    }
    atomic_store(&should_stop, true);
    pthread_join(worker, NULL);
    dns_fixture_fini(&f);
    unsigned n_errors = 0;
    for (unsigned n = 0; n <= N_CHANGES; n++)
        for (size_t q = 0; q < N_QUERIES; q++)
            n_errors += check_query(n, 0, q) + check_query(n, 1, q);
    assert_int_equal(n_errors, 0);
}

int main(int argc, char **argv)
{
    rng.state = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_outcome_is_from_before_or_after_a_change)};
    return cmocka_run_group_tests_name("publish_interleaving", tests, NULL, NULL);
}
