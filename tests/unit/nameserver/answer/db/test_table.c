/* Tests the name hash table against a plain array: random inserts and removals, static and dynamic names, growth and
 * tombstones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/table.h"
#include "base/hash.h"
#include "base/rng.h"

#define NAMES 3000

static struct table table;
static struct retire_batch batch;
static struct answer_node *nodes[NAMES];
/* Placeholder pointer that is never dereferenced. */
static struct response_template *const dummy_template = (struct response_template *)(uintptr_t)64;

static struct dns_name name_of(unsigned i)
{
    struct dns_name n;
    char text[64];
    snprintf(text, sizeof(text), "name-%u.service.local", i);
    assert_int_equal(dns_name_parse(text, &n, NULL), 0);
    return n;
}

/* A deliberately weak hash: many names map to the same slot, and some have identical hash values. */
static uint64_t weak_hash(unsigned i)
{
    return (uint64_t)(i % 7) << 58 | (uint64_t)(i % 3) << 40 | i / 2 % 500;
}

static struct answer_node *node_new(const struct dns_name *name, uint64_t hash, uint8_t n_loose)
{
    struct answer_node *n = calloc(1, sizeof(*n) + name->len);
    assert_non_null(n);
    n->hash = hash;
    n->n_loose = n_loose;
    n->len = name->len;
    memcpy(n->name, name->wire, name->len);
    atomic_init(&n->tmpl, dummy_template);
    return n;
}

static const struct answer_node *find(const struct dns_name *name, uint64_t hash)
{
    struct dns_name loose = *name;
    dns_name_fold_loose(&loose);
    return table_find(&table, hash, loose.wire, name->wire, name->len);
}

static void insert_or_remove(unsigned i)
{
    struct dns_name name = name_of(i);
    if (nodes[i] != NULL) {
        table_remove(&table, nodes[i]);
        free(nodes[i]);
        nodes[i] = NULL;
        return;
    }
    nodes[i] = node_new(&name, weak_hash(i), name.len - 15);
    table_insert(&table, nodes[i], &batch);
}

static void count_node(void *arg, struct answer_node *n)
{
    size_t *count = arg;
    (*count)++;
}

static void retire_node(void *arg, struct answer_node *n)
{
    retire(&batch, &n->retired);
}

/* Returns the number of nodes. */
static size_t retire_table(struct table *t)
{
    size_t count = 0;
    table_each(t, count_node, &count);
    table_each(t, retire_node, NULL);
    table_retire(t, &batch);
    return count;
}

static void table_matches_array_model(void **state)
{
    struct rng rng = {.state = 1};
    table_init(&table);
    for (int round = 0; round < 40; round++) {
        for (int k = 0; k < 300; k++)
            insert_or_remove(rng_below(&rng, NAMES));
        size_t n = 0, seen = 0;
        for (unsigned i = 0; i < NAMES; i++) {
            struct dns_name name = name_of(i);
            assert_ptr_equal(find(&name, weak_hash(i)), nodes[i]);
            n += nodes[i] != NULL;
        }
        table_each(&table, count_node, &seen);
        assert_int_equal(seen, n);
        retire_free_all(&batch);
    }
    retire_table(&table);
    retire_free_all(&batch);
}

/* Static names match exactly. Dynamic names treat '_' and '-' as equal in the labels below their domain. A name with
 * records takes precedence over an empty non-terminal. */
static void static_and_dynamic_names_match_differently(void **state)
{
    struct dns_name name, other;
    assert_int_equal(dns_name_parse("a-b.my_zone", &name, NULL), 0);
    assert_int_equal(dns_name_parse("a_b.my_zone", &other, NULL), 0);
    table_init(&table);
    struct answer_node *static_node = node_new(&other, 9, 0);
    atomic_store(&static_node->tmpl, NULL); /* Make the node an empty non-terminal. */
    table_insert(&table, static_node, &batch);
    assert_ptr_equal(find(&other, 9), static_node);
    assert_null(find(&name, 9));
    struct answer_node *dynamic = node_new(&name, 9, 4);
    table_insert(&table, dynamic, &batch);
    assert_ptr_equal(find(&other, 9), dynamic);
    assert_ptr_equal(find(&name, 9), dynamic);
    assert_int_equal(dns_name_parse("a-b.my-zone", &other, NULL), 0);
    assert_null(find(&other, 9)); /* '_' and '-' are distinct in the domain part. */
    assert_ptr_equal(table_get(&table, 9, &name, 4), dynamic);
    assert_null(table_get(&table, 9, &name, 0));
    assert_int_equal(retire_table(&table), 2);
    retire_free_all(&batch);
}

/* After table_reserve(), inserting as many names as the original table has must not trigger a resize. A resize would
 * put the old slot array in `batch`. */
static void reserve_prevents_resize(void **state)
{
    memset(nodes, 0, sizeof(nodes));
    table_init(&table);
    for (unsigned i = 0; i < NAMES; i++)
        insert_or_remove(i);
    retire_free_all(&batch);
    struct table original = table;
    table_init(&table);
    table_reserve(&table, &original);
    struct answer_node *original_nodes[NAMES];
    memcpy(original_nodes, nodes, sizeof(original_nodes));
    memset(nodes, 0, sizeof(nodes));
    for (unsigned i = 0; i < NAMES; i++)
        insert_or_remove(i);
    assert_null(batch.first);
    size_t seen = 0;
    table_each(&table, count_node, &seen);
    assert_int_equal(seen, NAMES);
    for (unsigned i = 0; i < NAMES; i++) {
        insert_or_remove(i);
        free(original_nodes[i]);
    }
    for (unsigned k = 0; k < TABLE_SHARDS; k++) {
        free(atomic_load(&original.shards[k].slots));
        free(atomic_load(&table.shards[k].slots));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(table_matches_array_model),
        cmocka_unit_test(static_and_dynamic_names_match_differently),
        cmocka_unit_test(reserve_prevents_resize),
    };
    return cmocka_run_group_tests_name("table", tests, NULL, NULL);
}
