/* Tests reverse lookups: which instances the PTR records name, their TTLs, and the cost of PTR queries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "answer/db/addr_index.h"
#include "base/rng.h"
#include "dns/wire.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/scene.h"

static struct scene scene;

/* ── address index ── */

#define HASHES 6
#define CROWD  40

static const struct instance *instance_at(size_t k) /* A fake pointer that is never dereferenced. */
{
    return (const void *)(uintptr_t)((k + 1) * 16);
}

struct seen {
    bool is[CROWD];
    unsigned n;
};

static bool see(void *arg, struct instance *i)
{
    struct seen *s = arg;
    size_t k = (uintptr_t)i / 16 - 1;
    assert_false(s->is[k]);
    s->is[k] = true;
    s->n++;
    return true;
}

/* Randomly adds and removes many instances at a few addresses, with occasional allocation failures. */
static void test_set_is_exact(void **state)
{
    struct addresses *a = calloc(1, sizeof(*a));
    struct retire_batch batch = {0};
    static bool is_there[HASHES][CROWD];
    struct rng rng = {.state = 3};
    for (int i = 0; i < 60000; i++) {
        bool is_growing = i / 2000 % 2 == 0;
        uint32_t h = rng_below(&rng, HASHES), k = rng_below(&rng, CROWD);
        uint32_t hash = h * 3 + (h % 2) * (1U << 19); /* Some hashes are close together; others are in another shard. */
        if (rng_below(&rng, 10) < (is_growing ? 8U : 2U)) {
            heap_fail_at(rng_below(&rng, 8) == 0 ? 0 : 1000);
            int rc = addresses_add(a, hash, instance_at(k), &batch);
            assert_int_equal(rc, heap_reset() ? ERR_NOMEM : 0);
            is_there[h][k] |= rc == 0;
        } else {
            addresses_remove(a, hash, instance_at(k), &batch);
            is_there[h][k] = false;
        }
        struct seen seen = {0};
        addresses_each(a, hash, see, &seen);
        assert_memory_equal(seen.is, is_there[h], sizeof(seen.is));
        assert_int_equal(addresses_has(a, hash), seen.n > 0);
        assert_false(addresses_has(a, hash + 1));
        retire_now(&batch);
    }
    addresses_fini(a);
    free(a);
}

static void test_set_is_small(void **state)
{
    enum { N = 200000 };
    long before = heap_bytes(), live = heap_live();
    struct addresses *a = calloc(1, sizeof(*a));
    struct retire_batch batch = {0};
    for (uint32_t i = 0; i < N; i++)
        assert_int_equal(addresses_add(a, addresses_hash(&i, sizeof(i), 7), instance_at(i), &batch), 0);
    retire_now(&batch);
    assert_in_range(heap_bytes() - before, 8L * N, 16L * N);
    for (uint32_t i = 0; i < N; i++)
        addresses_remove(a, addresses_hash(&i, sizeof(i), 7), instance_at(i), &batch);
    retire_now(&batch);
    free(a);
    assert_int_equal(heap_live(), live);
}

/* ── queries ── */

#define NAME "5.0.0.10.in-addr.arpa"

/* Formats the last response as "RCODE target/ttl ...". */
static const char *told(size_t len)
{
    static char text[2048];
    ldns_pkt *p = NULL;
    assert_int_equal(ldns_wire2pkt(&p, scene.packet, len), LDNS_STATUS_OK);
    char *rcode = ldns_pkt_rcode2str(ldns_pkt_get_rcode(p));
    size_t at = (size_t)snprintf(text, sizeof(text), "%s", rcode);
    free(rcode);
    for (size_t i = 0; i < ldns_rr_list_rr_count(ldns_pkt_answer(p)); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(ldns_pkt_answer(p), i);
        char *target = ldns_rdf2str(ldns_rr_rdf(rr, 0));
        at += (size_t)snprintf(text + at, sizeof(text) - at, " %s/%u", target, ldns_rr_ttl(rr));
        free(target);
    }
    ldns_pkt_free(p);
    return text;
}

static const char *ask(const char *name)
{
    return told(scene_ask(&scene, name, DNS_PTR));
}

static void add(const char *service, const char *id, const char *address)
{
    scene_add(&scene, service, &(struct scene_instance){.id = id, .address = address});
    assert_int_equal(scene.code, 0);
}

static void begin(void)
{
    scene_init(&scene, &(struct scene_options){0});
}

static void test_both_addresses_lead_to_the_instance(void **state)
{
    begin();
    add("User_Service", "a", "10.0.0.5,2001:db8::5");
    assert_string_equal(ask(NAME), "NOERROR a.User-Service.service.local./5");
    assert_string_equal(ask("5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.B.D.0.1.0.0.2.IP6.arpa"),
                        "NOERROR a.User-Service.service.local./5");
    assert_string_equal(ask("5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.3.ip6.arpa"), "REFUSED");
    assert_string_equal(ask("6.0.0.10.in-addr.arpa"), "REFUSED");
    assert_string_equal(ask("x." NAME), "REFUSED");
    assert_string_equal(ask("0.0.10.in-addr.arpa"), "REFUSED");
    assert_string_equal(told(scene_ask(&scene, NAME, DNS_A)), "NOERROR"); /* NODATA for types other than PTR. */
    scene_fini(&scene);
}

/* Each flush updates the PTR records. They list instances in registration order, regardless of their state. */
static void test_many_at_one_address(void **state)
{
    char id[16], expected[1024] = "NOERROR";
    begin();
    for (int i = 0; i < 20; i++) {
        snprintf(id, sizeof(id), "n%d", i);
        add(i % 2 == 0 ? "web" : "db", id, "10.0.0.5");
        if (i < 8)
            sprintf(expected + strlen(expected), " %s.%s.service.local./5", id, i % 2 == 0 ? "web" : "db");
        scene_flush(&scene);
        if (i >= 7)
            assert_string_equal(ask(NAME), expected);
    }
    scene_drain(&scene, "web", "n0", false);
    assert_string_equal(ask(NAME), expected);
    for (int i = 0; i < 18; i++) {
        snprintf(id, sizeof(id), "n%d", i);
        scene_remove(&scene, i % 2 == 0 ? "web" : "db", id);
    }
    scene_flush(&scene);
    assert_string_equal(ask(NAME), "NOERROR n18.web.service.local./5 n19.db.service.local./5");
    add("web", "n18", "10.0.0.6"); /* The instance changes its address. */
    scene_flush(&scene);
    assert_string_equal(ask(NAME), "NOERROR n19.db.service.local./5");
    assert_string_equal(ask("6.0.0.10.in-addr.arpa"), "NOERROR n18.web.service.local./5");
    scene_fini(&scene);
}

/* Even with names of maximum length, the response fits in 512 bytes and does not set TC. */
static void test_answers_are_never_cut(void **state)
{
    char service[63], id[64];
    begin();
    memset(service, 's', 62);
    service[62] = '\0';
    for (int i = 0; i < REVERSE_MAX; i++) {
        memset(id, 'a' + i, 63);
        id[63] = '\0';
        add(service, id, "2001:db8::5");
    }
    size_t len = scene_query_ask(
        &scene,
        &(struct scene_query){.name = "5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa",
                              .type = DNS_PTR});
    assert_true(len <= DNS_UDP_MIN && (scene_header(scene.packet).flags & DNS_TC) == 0);
    assert_int_equal(scene_header(scene.packet).an, 2);
    scene_fini(&scene);
}

static void test_end_of_a_lease(void **state)
{
    begin();
    scene_add(&scene, "web", &(struct scene_instance){.id = "a", .address = "10.0.0.5", .lease_ms = 8000});
    assert_string_equal(ask(NAME), "NOERROR a.web.service.local./5");
    scene_advance(&scene, 6000);
    assert_string_equal(ask(NAME), "NOERROR a.web.service.local./2");
    scene_renew(&scene, "web", "a");
    scene_advance(&scene, 5000);
    assert_string_equal(ask(NAME), "NOERROR a.web.service.local./3");
    scene_advance(&scene, 4000);
    assert_string_equal(ask(NAME), "REFUSED");
    scene_fini(&scene);
}

/* In a configured reverse zone, static records take precedence. Other addresses resolve to their instances. */
static void test_a_static_name_wins(void **state)
{
    static const struct scene_options o = {
        .domains = {"0.0.10.in-addr.arpa", "service.local"},
        .zones = {"5 IN PTR printer.example.\n7 IN TXT \"no name\"\nx.8 IN TXT \"x\"\n"}};
    scene_init(&scene, &o);
    for (int i = 5; i < 10; i++) {
        char address[16], id[8];
        snprintf(address, sizeof(address), "10.0.0.%d", i);
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, address);
    }
    scene_flush(&scene);
    for (int i = 0; i < 2; i++) {
        assert_string_equal(ask(NAME), "NOERROR printer.example./300");
        assert_string_equal(ask("7.0.0.10.in-addr.arpa"), "NOERROR");
        assert_string_equal(ask("8.0.0.10.in-addr.arpa"), "NOERROR n8.web.service.local./5");
        assert_string_equal(ask("9.0.0.10.in-addr.arpa"), "NOERROR n9.web.service.local./5");
        assert_string_equal(ask("10.0.0.10.in-addr.arpa"), "NXDOMAIN");
        assert_int_equal(scene_configure(&scene, &o), 0);
        scene_advance(&scene, 10000);
    }
    struct publish_whose whose;
    struct dns_name name;
    assert_int_equal(dns_name_parse(NAME, &name, NULL), 0);
    assert_int_equal(publish_whose(scene.publisher, &name, &whose), 0);
    assert_int_equal(whose.n_at_address, 0);
    assert_int_equal(scene_configure(&scene, &(struct scene_options){0}), 0);
    assert_string_equal(ask(NAME), "NOERROR n5.web.service.local./5");
    scene_fini(&scene);
}

/* ── cost ── */

/* Processes one PTR query as a worker with forwarding enabled, without waiting for a lazy build. */
static struct answer_item look(const char *name, uint8_t round)
{
    struct answer_request rq = {.now_ms = scene.now_ms + SCENE_LAG_MS, .round = round};
    struct answer_item item = {.packet = scene.packet, .cap = DNS_UDP_MAX, .for_outside = OUTSIDE_IS_FORWARDED};
    item.len = scene_query(scene.packet, &(struct scene_query){.name = name, .type = DNS_PTR});
    answer_batch(answers_reader(scene.answers, 0), &rq, &item, 1);
    return item;
}

static void test_strangers_never_reach_the_control_thread(void **state)
{
    struct rng rng = {.state = 9};
    unsigned n_wanted = 0;
    begin();
    for (int i = 0; i < 5000; i++) {
        char address[24], id[8];
        snprintf(address, sizeof(address), "10.1.%d.%d", i / 250, i % 250);
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, address);
    }
    scene_flush(&scene);
    for (int i = 0; i < 100000; i++) {
        char name[64];
        snprintf(name, sizeof(name), "%u.%u.%u.%u.in-addr.arpa", rng_below(&rng, 256), rng_below(&rng, 256),
                 rng_below(&rng, 256), 11 + rng_below(&rng, 200));
        struct answer_item item = look(name, 0);
        assert_true(item.outside > 0 || item.again > 0);
        n_wanted += item.again > 0;
    }
    assert_in_range(n_wanted, 0, 2); /* The expected number of hash collisions is 5000 * 100000 / 2^32. */
    scene_fini(&scene);
}

/* The instance is removed while the query is deferred, so the retried query is forwarded. */
static void test_nobody_after_all(void **state)
{
    begin();
    add("web", "a", "10.0.0.5");
    scene_flush(&scene);
    assert_true(look(NAME, 0).again > 0);
    scene_remove(&scene, "web", "a");
    scene_flush(&scene);
    assert_true(look(NAME, 1).outside > 0);
    scene_fini(&scene);
}

/* Cached PTR responses are freed once they are no longer queried. */
static void test_names_go_when_nobody_asks(void **state)
{
    begin();
    for (int i = 0; i < 100; i++) {
        char address[24], id[8];
        snprintf(address, sizeof(address), "10.0.0.%d", i);
        snprintf(id, sizeof(id), "n%d", i);
        add("web", id, address);
    }
    scene_advance(&scene, 1000); /* Free retired memory before taking the baseline. */
    long before = heap_live();
    for (int i = 0; i < 100; i++) {
        char name[64];
        snprintf(name, sizeof(name), "%d.0.0.10.in-addr.arpa", i);
        scene_ask(&scene, name, DNS_PTR);
    }
    assert_true(heap_live() >= before + 300); /* Each name allocates an entry, a node and a template. */
    scene_advance(&scene, 6000);
    scene_advance(&scene, 100);
    assert_in_range(heap_live(), 0, before + 70); /* The shards of the name table remain allocated. */
    assert_true(publish_next_ms(scene.publisher) == UINT64_MAX);
    scene_fini(&scene);
}

/* Fails each allocation in turn while instances register, change address and are queried. No PTR record may be missing
 * or left over. */
static void test_without_memory(void **state)
{
    static const struct scene_heap heap = {heap_fail_at, heap_reset};
    unsigned failures = 0;
    for (unsigned n = 0; n < 30; n++) {
        begin();
        scene.heap = &heap;
        add("web", "a", "10.0.0.5");
        scene.fail_effects_at = n;
        add("web", "b", "10.0.0.5,2001:db8::5");
        add("web", "a", "10.0.0.6,2001:db8::6");
        scene.fail_effects_at = 0;
        while (scene_flush(&scene) != 0)
            ;
        assert_true(look(NAME, 0).again > 0);
        heap_fail_at(n);
        int rc = scene_flush(&scene);
        bool has_failed = heap_reset();
        assert_int_equal(rc, has_failed ? ERR_NOMEM : 0);
        failures += has_failed;
        assert_string_equal(ask(NAME), "NOERROR b.web.service.local./5");
        assert_string_equal(ask("6.0.0.10.in-addr.arpa"), "NOERROR a.web.service.local./5");
        scene_fini(&scene);
    }
    assert_in_range(failures, 3, 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_set_is_exact),
        cmocka_unit_test(test_set_is_small),
        cmocka_unit_test(test_both_addresses_lead_to_the_instance),
        cmocka_unit_test(test_many_at_one_address),
        cmocka_unit_test(test_answers_are_never_cut),
        cmocka_unit_test(test_end_of_a_lease),
        cmocka_unit_test(test_a_static_name_wins),
        cmocka_unit_test(test_strangers_never_reach_the_control_thread),
        cmocka_unit_test(test_nobody_after_all),
        cmocka_unit_test(test_names_go_when_nobody_asks),
        cmocka_unit_test(test_without_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
