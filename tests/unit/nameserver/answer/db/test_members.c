/* Tests when the weights in a member list make `answer = auto` balance its responses, and how edits divide the list
 * into chunks. tests/unit/nameserver/publish/test_large.c compares its contents with a model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/members.h"
#include "tests/lib/c/heap.h"

#define MEMBERS_MAX 1100

struct sample {
    unsigned weight, priority;
    unsigned override; /* An operator's weight, or 0. */
    bool is_consul;    /* Registered in Consul's format. */
    bool is_down;
};

static struct member_list *list;
static struct member *members[MEMBERS_MAX];
static size_t n_members;
static struct retire_batch replaced;
static long live_before;

static int setup(void **state)
{
    live_before = heap_live();
    list = member_list_draft(NULL);
    n_members = 0;
    return 0;
}

static int teardown(void **state)
{
    member_list_retire_chunks(list, &replaced);
    retire_free_all(&replaced);
    free(list);
    for (size_t i = 0; i < n_members; i++) {
        spec_unref(members[i]->spec);
        free(members[i]);
    }
    assert_int_equal(heap_live(), live_before);
    return 0;
}

static struct member *add(struct sample s)
{
    char weight[12];
    snprintf(weight, sizeof(weight), "%u", s.weight);
    const struct meta consul = {META_WARNING_WEIGHT, "1"};
    const struct spec_input in = {
        .address = "10.0.0.1", .port = "80", .weight = weight, .meta = &consul, .n_meta = s.is_consul};
    struct member *m = calloc(1, sizeof(*m) + sizeof(m->extra[0]));
    assert_int_equal(spec_new(&in, &spec_default_limits, &m->spec, NULL), 0);
    m->order = n_members;
    m->priority = (uint16_t)s.priority;
    m->has_extra = s.override != 0;
    m->extra->weight = (uint16_t)s.override;
    m->extra->is_weight_overridden = true; /* It counts only with has_extra. */
    members[n_members++] = m;
    member_slot slot = member_slot_new(m, s.is_down ? MEMBER_DOWN : MEMBER_UP, 0);
    member_list_set(&list, member_key(m), slot, &replaced);
    return m;
}

static bool is_weighted(void)
{
    return member_list_is_weighted(list, (struct member_filter){.members.states = MEMBER_UP});
}

static void weights_must_differ(void **state)
{
    assert_false(is_weighted());
    add((struct sample){.weight = 5});
    add((struct sample){.weight = 5});
    assert_false(is_weighted());
    const struct member *other = add((struct sample){.weight = 8}); /* The sum is still a multiple of the number. */
    assert_true(is_weighted());
    list->order = ORDER_FIXED;
    assert_false(is_weighted());
    list->order = ORDER_ROTATE;
    member_list_set(&list, member_key(other), 0, &replaced);
    assert_false(is_weighted());
    assert_int_equal(list->n_weighted, 2);
    assert_int_equal(list->weight_squares, 50);
}

static void only_served_active_members_are_compared(void **state)
{
    add((struct sample){.weight = 9, .is_down = true});
    add((struct sample){.weight = 8, .is_down = true});
    assert_false(is_weighted());
    add((struct sample){.weight = 5});
    add((struct sample){.weight = 5});
    assert_false(is_weighted());
    add((struct sample){.weight = 7, .priority = 1});
    assert_false(is_weighted());
}

static void consul_weights_alone_do_not_count(void **state)
{
    add((struct sample){.weight = 1});
    add((struct sample){.weight = 3, .is_consul = true});
    assert_false(is_weighted());
    add((struct sample){.weight = 2, .is_down = true});
    assert_false(is_weighted());
    add((struct sample){.weight = 3, .is_consul = true, .override = 1});
    assert_true(is_weighted());
}

static void override_replaces_the_registered_weight(void **state)
{
    add((struct sample){.weight = 1, .override = 4});
    add((struct sample){.weight = 4, .is_consul = true});
    assert_false(is_weighted());
    add((struct sample){.weight = 1});
    assert_true(is_weighted());
}

static void totals_decide_for_long_lists(void **state)
{
    for (int i = 0; i < 1025; i++)
        add((struct sample){.weight = 5});
    assert_false(is_weighted());
    add((struct sample){.weight = 6, .is_down = true});
    assert_true(is_weighted());
    member_list_set(&list, member_key(members[0]), 0, &replaced);
    assert_false(is_weighted());
}

static void appended_members_fill_their_chunks(void **state)
{
    assert_int_equal(member_list_first(list, 16).n, 0);
    for (int i = 0; i < 1024; i++)
        add((struct sample){.weight = 1, .priority = 1});
    assert_int_equal(list->n_chunks, 4);
    assert_int_equal(member_list_first(list, 16).n, 16);
    assert_int_equal(member_list_first(list, 1000).n, 256);
    add((struct sample){.weight = 1}); /* Any other insertion halves a full chunk. */
    assert_int_equal(member_list_first(list, 1000).n, 128);
    assert_null(member_next_instance(&(struct member_cursor){.list = NULL}));
}

static void add_plain(int n)
{
    for (int i = 0; i < n; i++)
        add((struct sample){.weight = 1});
}

static void remove_members(size_t first, size_t n)
{
    for (size_t i = first; i < first + n; i++)
        member_list_set(&list, member_key(members[i]), 0, &replaced);
}

static void neighbours_merge_when_they_fit_in_half_a_chunk(void **state)
{
    add_plain(3 * 256);
    remove_members(0, 156);
    remove_members(256, 227);
    assert_int_equal(list->n_chunks, 3); /* They have 100, 29 and 256 members. */
    remove_members(256 + 227, 1);
    assert_int_equal(list->n_chunks, 2);
    assert_int_equal(member_list_first(list, 1000).n, 128);

    remove_members(512, 200);
    remove_members(156, 55);
    assert_int_equal(list->n_chunks, 2); /* They have 73 and 56. */
    remove_members(156 + 55, 1);
    assert_int_equal(list->n_chunks, 1);
    assert_int_equal(member_list_first(list, 1000).n, 128);
}

static void chunk_before_the_last_is_halved_even_at_its_end(void **state)
{
    add_plain(256);
    add((struct sample){.weight = 1, .priority = 1});
    add_plain(1);
    assert_int_equal(member_list_first(list, 1000).n, 128);
}

static void split_keeps_the_totals(void **state)
{
    add_plain(257);
    remove_members(256, 1);
    member_slot slot = member_slot_new(members[256], MEMBER_DOWN, 0) | MARK_FAILED;
    assert_true(list->n == 256 && list->n_chunks == 1);
    member_list_set(&list, member_key(members[256]), slot, &replaced);
    assert_true(list->n == 257 && list->n_chunks == 2);
    assert_true(list->tally.n[GRADE_UP] == 256 && list->n_failed == 1 && list->n_starting == 0 &&
                list->n_regional == 0);
}

/* Puts the members from order `*first` on into region 1, and the others into none. */
static member_slot assign_region(const void *first, member_slot slot)
{
    if (slot_member(slot)->order < *(const size_t *)first)
        return member_slot_new(slot_member(slot), MEMBER_UP, 0);
    return member_slot_new(slot_member(slot), MEMBER_UP | MEMBER_REGIONAL, 1);
}

static void mapping_copies_only_the_chunks_that_change(void **state)
{
    add_plain(300);
    size_t first = 290;
    unsigned long calls = heap_calls();
    member_list_map(&list, assign_region, &first, &replaced);
    assert_true(heap_calls() - calls < list->n_chunks);
    assert_int_equal(list->n_regional, 10);
    first = 295;
    member_list_map(&list, assign_region, &first, &replaced);
    assert_int_equal(list->n_regional, 5);
    assert_int_equal(replaced.bytes, 0); /* A draft frees its own chunks at once. */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(weights_must_differ, setup, teardown),
        cmocka_unit_test_setup_teardown(only_served_active_members_are_compared, setup, teardown),
        cmocka_unit_test_setup_teardown(consul_weights_alone_do_not_count, setup, teardown),
        cmocka_unit_test_setup_teardown(override_replaces_the_registered_weight, setup, teardown),
        cmocka_unit_test_setup_teardown(totals_decide_for_long_lists, setup, teardown),
        cmocka_unit_test_setup_teardown(appended_members_fill_their_chunks, setup, teardown),
        cmocka_unit_test_setup_teardown(neighbours_merge_when_they_fit_in_half_a_chunk, setup, teardown),
        cmocka_unit_test_setup_teardown(chunk_before_the_last_is_halved_even_at_its_end, setup, teardown),
        cmocka_unit_test_setup_teardown(split_keeps_the_totals, setup, teardown),
        cmocka_unit_test_setup_teardown(mapping_copies_only_the_chunks_that_change, setup, teardown),
    };
    return cmocka_run_group_tests_name("members", tests, NULL, NULL);
}
