/* Tests that a LIST reply written in chunks stays well-formed while the registry changes between chunks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rng.h"
#include "protocol/listing.h"
#include "tests/lib/c/protocol_world.h"

#define N 40

static struct protocol_world w;
static struct listing *list;
static struct buf text;

static int setup(void **state)
{
    protocol_world_init(&w, NULL);
    buf_init(&text, 0);
    list = NULL;
    return 0;
}

static int teardown(void **state)
{
    listing_free(list);
    buf_fini(&text);
    protocol_world_fini(&w);
    return 0;
}

static void say(const char *line)
{
    const char *reply = protocol_say(&w, line);
    if (reply[0] == '-')
        fail_msg("%s: %s", line, reply);
}

/* Runs the command `line` after replacing "##" with `i` as two digits. */
static void say_of(const char *line, unsigned i)
{
    char text_of[128];
    char *at;
    assert_in_range(strlen(line), 2, sizeof(text_of) - 1);
    strcpy(text_of, line);
    at = strstr(text_of, "##");
    assert_non_null(at);
    at[0] = (char)('0' + i / 10);
    at[1] = (char)('0' + i % 10);
    say(text_of);
}

static void begin(const char *service)
{
    assert_int_equal(listing_new(&w.server, service, &list), 0);
}

/* Writes one chunk of at least one item. Returns true when the list is complete. */
static bool piece(size_t budget)
{
    struct resp_writer out = {.out = &text};
    return listing_pump(list, &w.server, &out, budget);
}

static void pieces(unsigned n)
{
    while (n-- > 0)
        assert_false(piece(1));
}

static unsigned count(const char *what)
{
    unsigned n = 0;
    for (const char *at = buf_cstr(&text); (at = strstr(at, what)) != NULL; at += strlen(what))
        n++;
    return n;
}

/* Returns how often the service or instance number `i` occurs in the output. */
static unsigned times(const char *field, unsigned i)
{
    char item[64];
    snprintf(item, sizeof(item), "%s\r\n$3\r\nx%02u\r\n", field, i);
    return count(item);
}

static void finish(const char *header, const char *field, unsigned n_null)
{
    while (!piece(1))
        ;
    assert_memory_equal(text.data, header, strlen(header));
    assert_int_equal(count("$-1\r\n"), n_null);
    assert_int_equal(count(field) + n_null, N);
}

static void pieces_make_the_same_list(void **state)
{
    for (unsigned i = 0; i < N; i++)
        say_of("REGISTER x## 10.0.0.1 80 ID a\n", i);
    begin(NULL);
    while (!piece(1))
        ;
    assert_string_equal(buf_cstr(&text), protocol_say(&w, "LIST\n"));
}

static void a_piece_keeps_to_its_budget(void **state)
{
    for (unsigned i = 0; i < N; i++)
        say_of("REGISTER x## 10.0.0.1 80 ID a\n", i);
    begin(NULL);
    for (bool is_done = false; !is_done;) {
        size_t before = text.len;
        is_done = piece(500);
        assert_in_range(text.len - before, 1, 500 + 400); /* A chunk may exceed its budget by one item. */
    }
    assert_true(text.len > 3000);
}

static void services_come_and_go_meanwhile(void **state)
{
    for (unsigned i = 0; i < N; i++)
        say_of("REGISTER x## 10.0.0.1 80 ID a\n", i);
    begin(NULL);
    pieces(10);
    say("DEREGISTER x09 a\n"); /* The most recently listed service. */
    pieces(1);
    say("DEREGISTER x03 a\n"); /* Already listed. */
    say("DEREGISTER x11 a\n"); /* The next service to be listed. */
    say("DEREGISTER x30 a\n");
    say("DEREGISTER x39 a\n");              /* The last service in the registry. */
    say("REGISTER x30 10.0.0.1 80 ID a\n"); /* Registering again moves x30 to the end. */
    finish("*40\r\n", "$4\r\nname\r\n", 2);
    for (unsigned i = 0; i < N; i++)
        assert_int_equal(times("$4\r\nname", i), i != 11 && i != 39);
}

/* A service with only a held ID stays allocated but is not counted in the list's length. If it gets an instance during
 * the listing, it must not displace another service. */
static void a_service_that_returns_is_a_newcomer(void **state)
{
    for (unsigned i = 0; i <= N; i++)
        say_of("REGISTER x## 10.0.0.1 80 ID a\n", i);
    say("DEREGISTER x20 a HOLD 1s\n");
    begin(NULL);
    pieces(5);
    protocol_advance(&w, 900);
    say("REGISTER x20 10.0.0.1 80 ID b\n");
    finish("*40\r\n", "$4\r\nname\r\n", 0);
    for (unsigned i = 0; i <= N; i++)
        assert_int_equal(times("$4\r\nname", i), i != 20);
}

static void instances_come_and_go_meanwhile(void **state)
{
    for (unsigned i = 0; i < N; i++)
        say_of("REGISTER web 10.0.0.1 80 ID x## TTL 1h\n", i);
    begin("web");
    pieces(10);
    for (unsigned i = 5; i < 15; i++)
        say_of("DEREGISTER web x##\n", i); /* Five of these are already listed. */
    pieces(1);
    say("REGISTER web 10.0.0.1 80 ID x07\n");
    say("REGISTER web 10.0.0.1 80 ID x12\n");
    finish("*40\r\n", "$2\r\nid\r\n", 3);
    for (unsigned i = 0; i < N; i++)
        assert_int_equal(times("$2\r\nid", i), i == 7 ? 2 : i < 10 || i >= 15 || i == 12);
}

static void a_service_ends_meanwhile(void **state)
{
    for (unsigned i = 0; i < N; i++)
        say_of("REGISTER web 10.0.0.1 80 ID x##\n", i);
    begin("web");
    pieces(10);
    for (unsigned i = 0; i < N; i++)
        say_of("DEREGISTER web x##\n", i);
    say("REGISTER web 10.0.0.1 80 ID x00\n"); /* This creates a new service with the same name. */
    finish("*40\r\n", "$2\r\nid\r\n", 30);
}

/* Instances of 20 services, up to two each, are added and removed at random during an iteration. Each unchanged
 * instance must be visited exactly once. */
static void a_walk_over_all_meets_once_who_stays(void **state)
{
    struct rng rng = {1};
    bool is_there[N] = {false};
    for (unsigned round = 0; round < 300; round++) {
        unsigned n_met[N] = {0};
        bool has_moved[N] = {false};
        struct registry_cursor c;
        registry_walk(w.registry, NULL, &c);
        for (unsigned step = 0;; step++) {
            const struct instance *met = registry_walk_instance(&c);
            if (met != NULL)
                n_met[atoi(met->desc->id)]++;
            else if (registry_walk_service(&c) == NULL && step > 0)
                break;
            if (step % 4 != 0)
                continue;
            unsigned i = rng_below(&rng, N);
            char line[64];
            snprintf(line, sizeof(line), is_there[i] ? "DEREGISTER s%u %u\n" : "REGISTER s%u 10.0.0.1 80 ID %u\n",
                     i / 2, i);
            say(line);
            is_there[i] = !is_there[i];
            has_moved[i] = true;
        }
        registry_walk_end(&c);
        for (unsigned i = 0; i < N; i++)
            if (!has_moved[i])
                assert_int_equal(n_met[i], is_there[i]);
    }
}

static void a_lease_is_exact(void **state)
{
    say("REGISTER web 10.0.0.1 80 ID a TTL 1500ms\n");
    const char *said = protocol_say(&w, "LIST web\n");
    assert_non_null(strstr(said, "$5\r\nlease\r\n:2\r\n"));
    assert_non_null(strstr(said, "$8\r\nlease_ms\r\n:1500\r\n"));
}

/* Sets the check of [service web], or removes it if `check` is NULL. */
static void configure(struct check_spec *check)
{
    const struct service_policy policy = {.ttl_s = 5, .max_answers = 8};
    const struct service_section section = {"web", {.ttl_s = 5, .max_answers = 8, .check = check}};
    struct effects x;
    effects_init(&x);
    assert_int_equal(registry_configure(w.registry, &w.options, &policy, &section, 1, w.time.now_ms, &x), 0);
    effects_fini(&x);
}

static void a_check_says_whose_it_is(void **state)
{
    struct check_spec *check;
    assert_int_equal(check_spec_new("ttl 2h", &check, NULL), 0);
    configure(check);
    say("REGISTER web 10.0.0.1 80 ID a\n");
    assert_non_null(strstr(protocol_say(&w, "LIST web\n"), "$6\r\nttl 2h\r\n$4\r\nfrom\r\n$7\r\nservice\r\n"));
    say("REGISTER web 10.0.0.1 80 ID a CHECK \"ttl 3h\"\n");
    assert_non_null(strstr(protocol_say(&w, "LIST web\n"), "$6\r\nttl 3h\r\n$4\r\nfrom\r\n$8\r\ninstance\r\n"));
    configure(NULL);
    free(check);
}

static void a_list_may_be_dropped(void **state)
{
    for (unsigned i = 0; i < N; i++)
        say_of("REGISTER x## 10.0.0.1 80 ID a\n", i);
    begin(NULL);
    pieces(10);
    listing_free(list);
    list = NULL;
    for (unsigned i = 0; i < N; i++)
        say_of("DEREGISTER x## a\n", i);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(pieces_make_the_same_list),
        TEST(a_piece_keeps_to_its_budget),
        TEST(services_come_and_go_meanwhile),
        TEST(a_service_that_returns_is_a_newcomer),
        TEST(instances_come_and_go_meanwhile),
        TEST(a_service_ends_meanwhile),
        TEST(a_walk_over_all_meets_once_who_stays),
        TEST(a_lease_is_exact),
        TEST(a_check_says_whose_it_is),
        TEST(a_list_may_be_dropped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
