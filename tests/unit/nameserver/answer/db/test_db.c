/* Tests the life cycle of the database and of its parts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/snapshot.h"
#include "nameserver/answer/rrl.h"
#include "tests/lib/c/heap.h"

static struct dns_name name_of(const char *text)
{
    struct dns_name name;
    assert_int_equal(dns_name_parse(text, &name, NULL), 0);
    return name;
}

static void database_frees_all_its_memory(void **state)
{
    long before = heap_live();
    answer_db_free(answer_db_new(2, 1));
    assert_int_equal(heap_live(), before);
}

static void readers_share_the_cache_budget(void **state)
{
    static const struct {
        unsigned n_readers;
        size_t megabytes;
    } cases[] = {{2, 128}, {32, 16}};
    for (size_t i = 0; i < 2; i++) {
        struct answer_db *db = answer_db_new(cases[i].n_readers, 1);
        assert_int_equal(answer_db_reader(db, 1)->cache.budget, cases[i].megabytes << 20);
        assert_int_not_equal(answer_db_reader(db, 0)->rng.state, answer_db_reader(db, 1)->rng.state);
        assert_int_not_equal(db->key, 0);
        answer_db_free(db);
    }
}

static void host_addresses_are_replaced_as_a_whole(void **state)
{
    struct answer_db *db = answer_db_new(1, 1);
    const struct balance_source source = {.address = {.high = 5}};
    assert_int_equal(db->host->addresses.n[0], 0);
    assert_int_equal(answer_db_retired(db), 0);
    answer_db_set_host(db, &source, 1);
    assert_int_equal(db->host->addresses.sources[0][0].address.high, 5);

    size_t retired = answer_db_retired(db);
    assert_int_not_equal(retired, 0);
    answer_reader_online(answer_db_reader(db, 0));
    rcu_flush(&db->rcu, &db->batch);
    assert_int_equal(answer_db_retired(db), retired);
    answer_reader_offline(answer_db_reader(db, 0));
    rcu_flush(&db->rcu, &db->batch);
    assert_int_equal(answer_db_retired(db), 0);
    answer_db_free(db);
}

static size_t count_names(const struct table *t)
{
    size_t n = 0;
    for (size_t i = 0; i < TABLE_SHARDS; i++)
        n += t->shards[i].n_live;
    return n;
}

static void removed_name_leaves_no_ancestors(void **state)
{
    struct answer_db *db = answer_db_new(1, 1);
    struct snapshot *snap = snapshot_new(0, 0);
    const struct dns_name apex = name_of("t");
    const struct dns_name name = name_of("a.b.c.t");
    struct answer_node *node = snapshot_publish(db, snap, &apex, &name, 0, &(struct node_state){.tmpl = NULL});
    assert_int_equal(count_names(&snap->table), 4);
    snapshot_unpublish(db, snap, &apex, node);
    assert_int_equal(count_names(&snap->table), 0);
    snapshot_retire(db, snap, false);
    answer_db_free(db);
}

static void names_match_domains_at_label_boundaries(void **state)
{
    static const struct {
        const char *name;
        bool is_local, is_remote, is_ancestor;
    } cases[] = {
        {"a.b.c", .is_local = true},
        {"x.a.b.c", .is_local = true},
        {"dc2.a.b.c", .is_remote = true},
        {"x.dc2.a.b.c", .is_remote = true},
        {"b.c", .is_ancestor = true},
        {".", .is_ancestor = true},
        {"z", .is_ancestor = true},
        {.name = "x.c"},
        {.name = "x\\001a.b.c"}, /* Its last bytes are those of the domain. */
        {.name = "q.z"},         /* Its bytes are the last ones of the second domain. */
    };
    struct snapshot *snap = snapshot_new(2, 1);
    snap->domains[0].apex = name_of("a.b.c");
    snap->domains[1].apex = name_of("y\\001q.z");
    snap->domains[2].apex = name_of("dc2.a.b.c");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct dns_name name = name_of(cases[i].name);
        assert_int_equal(snapshot_domain_of(snap, name.wire, name.len) != NULL, cases[i].is_local);
        assert_int_equal(snapshot_is_remote(snap, name.wire, name.len), cases[i].is_remote);
        assert_int_equal(snapshot_is_ancestor(snap, name.wire, name.len), cases[i].is_ancestor);
    }
    free(snap);
}

static void id_filter_keeps_its_hashes_as_it_shrinks(void **state)
{
    struct id_filter *filter = NULL;
    struct retire_batch batch = {0};
    for (uint32_t hash = 2; hash < 200; hash++)
        id_filter_add(&filter, hash, &batch);
    for (uint32_t hash = 2; hash < 200; hash++) {
        assert_true(id_filter_has(filter, hash));
        id_filter_remove(&filter, hash, &batch);
    }
    assert_null(filter);
    retire_free_all(&batch);
}

static void reset_empties_a_template_source(void **state)
{
    struct template_source source;
    template_source_init(&source);
    for (uint16_t type = 1; type <= ZONE_TYPES_MAX; type++)
        template_source_begin_set(&source, type, 5);
    template_source_begin_rr(&source);
    source.has_records = true;
    source.is_nxdomain = true;
    source.is_failing_over = true;
    source.ede_len = EDE_FIXED;
    template_source_limit_expiry(&source, 5);
    template_source_reset(&source);
    struct response_template *t = template_new(&source);
    assert_false(t->has_records || t->is_nxdomain || t->is_failing_over);
    assert_true(t->ede_len == 0 && t->expiry_ms == UINT64_MAX && t->salt == 0);
    free(t);
    template_source_fini(&source);
}

/* ── the template cache ── */

static struct template_cache cache;
static struct rng rng = {.state = 1};

static uint64_t key_of(uint64_t bucket, uint64_t variant)
{
    return variant << 56 | bucket << 33;
}

static struct cached_template *store(uint64_t key, size_t size, bool is_used, uint64_t now_ms)
{
    struct cached_template *t = calloc(1, sizeof(*t));
    t->size = size;
    t->is_used = is_used;
    cache_store(&cache, cache_add(&cache, key, &rng), t, now_ms);
    return t;
}

static bool is_cached(uint64_t key)
{
    const struct template_entry *e = cache_find(&cache, key);
    return e != NULL && e->cached != NULL;
}

static void full_bucket_replaces_an_entry(void **state)
{
    long before = heap_live();
    cache_init(&cache, 1000);
    for (uint64_t variant = 0; variant < CACHE_WAYS; variant++)
        store(key_of(5, variant), 10, false, 0);
    const struct template_entry *added = cache_add(&cache, key_of(5, CACHE_WAYS), &rng);
    assert_ptr_equal(cache_find(&cache, key_of(5, CACHE_WAYS)), added);
    assert_null(added->cached);
    assert_int_equal(cache.n, CACHE_WAYS - 1);
    assert_int_equal(cache.mask + 1, CACHE_BUCKETS_MAX);
    cache_fini(&cache);
    assert_int_equal(heap_live(), before);
}

static void used_template_gets_a_second_chance(void **state)
{
    cache_init(&cache, 30);
    store(key_of(1, 0), 10, true, 0);
    store(key_of(2, 0), 10, false, 0);
    store(key_of(3, 0), 10, false, 0);
    assert_int_equal(cache.bytes, 30);
    store(key_of(4, 0), 10, false, 0);
    assert_true(is_cached(key_of(1, 0)) && is_cached(key_of(3, 0)));
    assert_false(is_cached(key_of(2, 0)));
    store(key_of(5, 0), 20, false, 0);
    assert_false(is_cached(key_of(1, 0)));
    assert_true(is_cached(key_of(4, 0)));
    cache_fini(&cache);
}

static void second_chances_are_limited(void **state)
{
    cache_init(&cache, 100);
    for (uint64_t i = 0; i < 100; i++)
        store(key_of(i, 0), 1, true, 0);
    store(key_of(100, 0), 1, true, 0);
    for (uint64_t i = 0; i < 100; i++)
        assert_int_equal(is_cached(key_of(i, 0)), i != 64);
    cache_fini(&cache);
}

static void idle_templates_expire(void **state)
{
    cache_init(&cache, 1000);
    for (uint64_t i = 0; i < 100; i++)
        store(key_of(i, 0), 1, i >= 10, 500);
    cache_sweep(&cache, 500 + CACHE_IDLE_MS - 1);
    assert_int_equal(cache.n, 100);
    store(key_of(100, 0), 1, true, 500 + CACHE_IDLE_MS); /* Each store examines four. */
    assert_int_equal(cache.n, 101 - 4);
    cache_sweep(&cache, 500 + CACHE_IDLE_MS);
    assert_int_equal(cache.n, 91);
    cache_sweep(&cache, 500 + 2 * CACHE_IDLE_MS - 1);
    assert_int_equal(cache.n, 91);
    cache_sweep(&cache, 500 + 2 * CACHE_IDLE_MS);
    assert_int_equal(cache.n, 1);
    assert_true(list_is_empty(&cache.unused));
    cache_fini(&cache);
}

/* ── growth of the hash tables ── */

static void name_table_grows_at_three_fifths(void **state)
{
    long before = heap_live();
    static struct answer_node nodes[100];
    struct table table;
    struct retire_batch batch = {0};
    table_init(&table);
    for (uint32_t i = 0; i < 100; i++) {
        nodes[i].hash = i;
        table_insert(&table, &nodes[i], &batch);
        uint32_t expected = 16;
        if (i >= 9)
            expected = 32;
        if (i >= 19)
            expected = 64;
        if (i >= 38)
            expected = 128;
        if (i >= 76)
            expected = 256;
        assert_int_equal(table.shards[0].slots->mask + 1, expected);
    }
    for (int i = 0; i < 1000; i++) { /* A tombstone is reused. */
        table_remove(&table, &nodes[7]);
        table_insert(&table, &nodes[7], &batch);
    }
    assert_int_equal(table.shards[0].n_used, 100);
    for (uint32_t i = 100; i < 1000; i++) { /* Other tombstones are dropped instead of making the table grow. */
        table_remove(&table, &nodes[7]);
        nodes[7].hash = i;
        table_insert(&table, &nodes[7], &batch);
    }
    assert_int_equal(table.shards[0].n_live, 100);
    assert_int_equal(table.shards[0].slots->mask + 1, 512);
    table_retire(&table, &batch);
    retire_free_all(&batch);
    assert_int_equal(heap_live(), before);
}

static void names_with_equal_hashes_are_compared_entirely(void **state)
{
    static const char *const texts[] = {"a.b", "abcdefghijklmnopqrstuvwxyz0123456789.t"};
    for (size_t i = 0; i < 2; i++) {
        const struct dns_name name = name_of(texts[i]);
        struct answer_node *n = calloc(1, sizeof(*n) + name.len);
        n->tmpl = &template_registered;
        n->len = name.len;
        n->n_loose = (uint8_t)(name.wire[0] + 1);
        memcpy(n->name, name.wire, name.len);
        struct table table;
        struct retire_batch batch = {0};
        table_init(&table);
        table_insert(&table, n, &batch);
        assert_true(table_guess_matches(n, name.wire, name.wire, name.len));
        assert_false(table_guess_matches(n, name.wire, name.wire, name.len - 1U));
        assert_ptr_equal(table_get(&table, 0, &name, n->n_loose), n);
        assert_null(table_get(&table, 16, &name, n->n_loose));
        assert_null(table_guess(&table, UINT64_C(1) << 32));
        for (size_t at = 0; at < name.len; at++) {
            struct dns_name other = name;
            other.wire[at]++;
            assert_null(table_find(&table, 0, other.wire, other.wire, other.len));
            assert_null(table_get(&table, 0, &other, n->n_loose));
        }
        struct dns_name longer = name;
        longer.len++;
        assert_null(table_get(&table, 0, &longer, n->n_loose));
        n->tmpl = NULL;
        assert_false(table_guess_matches(n, name.wire, name.wire, name.len));
        table_retire(&table, &batch);
        retire_free_all(&batch);
        free(n);
    }
}

static void id_filter_keeps_its_load_within_bounds(void **state)
{
    long before = heap_live();
    struct id_filter *filter = NULL;
    struct retire_batch batch = {0};
    for (uint32_t n = 1; n <= 200; n++) {
        id_filter_add(&filter, n + 1, &batch);
        uint32_t expected = 4;
        while (4 * n > 3 * expected)
            expected *= 2;
        assert_int_equal(filter->mask + 1, expected);
    }
    for (uint32_t n = 199; n > 0; n--) {
        id_filter_remove(&filter, n + 2, &batch);
        assert_int_equal(filter->n_live, n);
        uint32_t expected = 512;
        if (n < 512 / 8)
            expected = 128;
        if (n < 128 / 8)
            expected = 32;
        assert_int_equal(filter->mask + 1, expected);
    }
    id_filter_remove(&filter, 2, &batch);
    retire_free_all(&batch);
    assert_int_equal(heap_live(), before);
}

static bool count_down(void *arg, const struct member *m)
{
    int *left = arg;
    (*left)--;
    return *left > 0;
}

static void member_index_stops_guesses_and_shrinks(void **state)
{
    enum { N = 1000, SHARED = 5, SINGLE = 7, ABSENT = 9 };
    static _Alignas(16) struct {
        _Alignas(16) uint8_t bytes[sizeof(struct member)];
    } memory[N];
    long live = heap_live();
    struct member_index *index = calloc(1, sizeof(*index));
    struct retire_batch batch = {0};
    const struct member *single = (void *)&memory[0];
    member_index_add(index, SINGLE, single, &batch);
    long bytes = heap_bytes();
    for (uint32_t i = 1; i < N; i++) {
        struct member *m = (void *)&memory[i];
        m->order = i;
        member_index_add(index, SHARED, m, &batch);
        int left = 1;
        member_index_each(index, SHARED, count_down, &left);
        assert_int_equal(left, 0);
    }
    const struct member *guesses[4];
    assert_int_equal(member_index_guess(index, (const uint32_t[]){SHARED, ABSENT, SINGLE, UINT32_MAX}, 4, guesses), 2);
    assert_ptr_equal(guesses[1], single);

    for (uint32_t i = 2; i < N; i++)
        member_index_replace(index, SHARED, (void *)&memory[i], NULL, &batch);
    retire_free_all(&batch);
    assert_in_range(heap_bytes() - bytes, 1, 1000);
    member_index_fini(index);
    free(index);
    assert_int_equal(heap_live(), live);
}

/* ── templates ── */

struct set_case {
    uint16_t type;
    enum answer_order order;
    uint32_t n, max_answers;
    bool is_weighted, has_two_groups, has_two_lengths;
    enum template_shape shape;
};

static struct response_template *build_template(const struct set_case *c)
{
    struct template_source source;
    template_source_init(&source);
    struct template_set_source *set = template_source_begin_set(&source, c->type, 5);
    set->order = (uint8_t)c->order;
    set->max_answers = c->max_answers;
    struct template_rr *rr = NULL;
    for (uint32_t i = 0; i < c->n; i++) {
        rr = template_source_begin_rr(&source);
        bool is_last = i + 1 == c->n;
        buf_append(&source.bytes, "\0\0\0\0", is_last && c->has_two_lengths ? 5 : 4);
        template_source_end_rr(&source, rr);
    }
    rr->weight += c->is_weighted;
    rr->priority = c->has_two_groups;
    struct response_template *t = template_new(&source);
    template_source_fini(&source);
    return t;
}

static void rrsets_are_copied_as_cheaply_as_their_order_allows(void **state)
{
    static const struct set_case cases[] = {
        {DNS_A, ORDER_ROTATE, 5, 2, .shape = TEMPLATE_RUN},
        {DNS_A, ORDER_ROTATE, 5, 0, .is_weighted = true, .shape = TEMPLATE_RUN},
        {DNS_A, ORDER_ROTATE, 5, 4, .is_weighted = true, .shape = TEMPLATE_PICKED},
        {DNS_A, ORDER_FIXED, 5, 4, .is_weighted = true, .shape = TEMPLATE_RUN},
        {DNS_A, ORDER_RANDOM, 1, 0, .shape = TEMPLATE_RUN},
        {DNS_A, ORDER_RANDOM, TEMPLATE_PICKED_MAX, 0, .shape = TEMPLATE_PICKED},
        {DNS_A, ORDER_RANDOM, TEMPLATE_PICKED_MAX + 1, 0, .shape = TEMPLATE_RUN},
        {DNS_A, ORDER_RANDOM, 5, 0, .has_two_groups = true, .shape = TEMPLATE_RUNS},
        {DNS_SRV, ORDER_RANDOM, 5, 0, .shape = TEMPLATE_RUN},
        {DNS_TXT, ORDER_FIXED, 5, 0, .has_two_lengths = true, .shape = TEMPLATE_RUNS},
        {DNS_MX, ORDER_FIXED, 5, 0, .shape = TEMPLATE_COMPRESSED},
    };
    long before = heap_live();
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct response_template *t = build_template(&cases[i]);
        const struct template_set *set = template_find(t, cases[i].type);
        if (set->shape != cases[i].shape)
            fail_msg("case %zu has shape %u", i, set->shape);
        /* A round is the smallest number of whole cycles that is long enough. */
        const struct template_group *first = template_groups(t, set);
        uint32_t period = first->n_slots > 0 ? first->n_slots : first->n;
        assert_int_equal(set->round % period, 0);
        assert_in_range(set->round, ROTATION_ROUND_MIN, ROTATION_ROUND_MIN + period - 1);
        free(t);
    }
    assert_int_equal(heap_live(), before);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(database_frees_all_its_memory),
        cmocka_unit_test(readers_share_the_cache_budget),
        cmocka_unit_test(host_addresses_are_replaced_as_a_whole),
        cmocka_unit_test(removed_name_leaves_no_ancestors),
        cmocka_unit_test(names_match_domains_at_label_boundaries),
        cmocka_unit_test(id_filter_keeps_its_hashes_as_it_shrinks),
        cmocka_unit_test(reset_empties_a_template_source),
        cmocka_unit_test(full_bucket_replaces_an_entry),
        cmocka_unit_test(used_template_gets_a_second_chance),
        cmocka_unit_test(second_chances_are_limited),
        cmocka_unit_test(idle_templates_expire),
        cmocka_unit_test(name_table_grows_at_three_fifths),
        cmocka_unit_test(names_with_equal_hashes_are_compared_entirely),
        cmocka_unit_test(id_filter_keeps_its_load_within_bounds),
        cmocka_unit_test(member_index_stops_guesses_and_shrinks),
        cmocka_unit_test(rrsets_are_copied_as_cheaply_as_their_order_allows),
    };
    return cmocka_run_group_tests_name("db", tests, NULL, NULL);
}
