/* Tests that a LIST reply written in chunks stays well-formed while the registry changes between chunks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/rng.h"
#include "api/resp/listing.h"
#include "tests/lib/c/protocol_fixture.h"

#define N 40

static struct protocol_fixture f;
static struct listing *list;
static struct buf text;

static int setup(void **state)
{
    protocol_fixture_init(&f, NULL);
    buf_init(&text, 0);
    list = NULL;
    return 0;
}

static int teardown(void **state)
{
    listing_free(list);
    buf_fini(&text);
    protocol_fixture_fini(&f);
    return 0;
}

static void run_command(const char *line)
{
    const char *reply = protocol_exchange(&f, line);
    if (reply[0] == '-')
        fail_msg("%s: %s", line, reply);
}

/* Runs the command `line` after replacing "##" with `i` as two digits. */
static void run_numbered(const char *line, unsigned i)
{
    char expanded[128];
    char *at;
    assert_in_range(strlen(line), 2, sizeof(expanded) - 1);
    strcpy(expanded, line);
    at = strstr(expanded, "##");
    assert_non_null(at);
    at[0] = (char)('0' + i / 10);
    at[1] = (char)('0' + i % 10);
    run_command(expanded);
}

static void start_listing(const char *service)
{
    const struct render_context context = command_render_context(&f.server, &f.client.access);
    list = service != NULL ? listing_of_instances(&context, service) : listing_of_services(&context);
    assert_non_null(list);
}

/* Writes one chunk of at least one item. Returns true when the list is complete. */
static bool write_chunk(size_t budget)
{
    struct resp_writer out = {.out = &text};
    return listing_pump(list, &out, budget);
}

static void write_chunks(unsigned n)
{
    while (n-- > 0)
        assert_false(write_chunk(1));
}

static unsigned count(const char *needle)
{
    unsigned n = 0;
    for (const char *at = buf_cstr(&text); (at = strstr(at, needle)) != NULL; at += strlen(needle))
        n++;
    return n;
}

/* Returns how often the service or instance number `i` occurs in the output. */
static unsigned occurrences(const char *field, unsigned i)
{
    char item[64];
    snprintf(item, sizeof(item), "%s\r\n$3\r\nx%02u\r\n", field, i);
    return count(item);
}

/* Counts the nulls at the end of the list. No item ends with a null field. */
static unsigned count_padding(void)
{
    static const char null[] = "$-1\r\n";
    const size_t len = strlen(null);
    unsigned n = 0;
    for (size_t end = text.len; end >= len && memcmp(text.data + end - len, null, len) == 0; end -= len)
        n++;
    return n;
}

static void finish(const char *header, const char *field, unsigned n_null)
{
    while (!write_chunk(1))
        ;
    assert_memory_equal(text.data, header, strlen(header));
    assert_int_equal(count_padding(), n_null);
    assert_int_equal(count(field) + n_null, N);
}

static void chunked_list_equals_full_list(void **state)
{
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER x## 10.0.0.1 80 ID a\n", i);
    start_listing(NULL);
    while (!write_chunk(1))
        ;
    assert_string_equal(buf_cstr(&text), protocol_exchange(&f, "LIST\n"));
}

static void chunk_respects_budget(void **state)
{
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER x## 10.0.0.1 80 ID a\n", i);
    start_listing(NULL);
    for (bool is_done = false; !is_done;) {
        size_t before = text.len;
        is_done = write_chunk(500);
        assert_in_range(text.len - before, 1, 500 + 400); /* A chunk may exceed its budget by one item. */
    }
    assert_true(text.len > 3000);
}

static void services_change_during_listing(void **state)
{
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER x## 10.0.0.1 80 ID a\n", i);
    start_listing(NULL);
    write_chunks(10);
    run_command("DEREGISTER x09 a\n"); /* The most recently listed service. */
    write_chunks(1);
    run_command("DEREGISTER x03 a\n"); /* Already listed. */
    run_command("DEREGISTER x11 a\n"); /* The next service to be listed. */
    run_command("DEREGISTER x30 a\n");
    run_command("DEREGISTER x39 a\n");              /* The last service in the registry. */
    run_command("REGISTER x30 10.0.0.1 80 ID a\n"); /* Registering again moves x30 to the end. */
    finish("*40\r\n", "$4\r\nname\r\n", 2);
    for (unsigned i = 0; i < N; i++)
        assert_int_equal(occurrences("$4\r\nname", i), i != 11 && i != 39);
}

/* A service with only a held ID stays allocated but is not counted in the list's length. If it gets an instance during
 * the listing, it must not displace another service. */
static void revived_service_displaces_no_other(void **state)
{
    for (unsigned i = 0; i <= N; i++)
        run_numbered("REGISTER x## 10.0.0.1 80 ID a\n", i);
    run_command("DEREGISTER x20 a HOLD 1s\n");
    start_listing(NULL);
    write_chunks(5);
    protocol_advance(&f, 900);
    run_command("REGISTER x20 10.0.0.1 80 ID b\n");
    finish("*40\r\n", "$4\r\nname\r\n", 0);
    for (unsigned i = 0; i <= N; i++)
        assert_int_equal(occurrences("$4\r\nname", i), i != 20);
}

static void instances_change_during_listing(void **state)
{
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER web 10.0.0.1 80 ID x## TTL 1h\n", i);
    start_listing("web");
    write_chunks(10);
    for (unsigned i = 5; i < 15; i++)
        run_numbered("DEREGISTER web x##\n", i); /* Five of these are already listed. */
    write_chunks(1);
    run_command("REGISTER web 10.0.0.1 80 ID x07\n");
    run_command("REGISTER web 10.0.0.1 80 ID x12\n");
    finish("*40\r\n", "$2\r\nid\r\n", 3);
    for (unsigned i = 0; i < N; i++)
        assert_int_equal(occurrences("$2\r\nid", i), i == 7 ? 2 : i < 10 || i >= 15 || i == 12);
}

static void service_is_removed_during_listing(void **state)
{
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER web 10.0.0.1 80 ID x##\n", i);
    start_listing("web");
    write_chunks(10);
    for (unsigned i = 0; i < N; i++)
        run_numbered("DEREGISTER web x##\n", i);
    run_command("REGISTER web 10.0.0.1 80 ID x00\n"); /* This creates a new service with the same name. */
    finish("*40\r\n", "$2\r\nid\r\n", 30);
}

/* Instances of 20 services, up to two each, are added and removed at random during an iteration. Each unchanged
 * instance must be visited exactly once. */
static void iteration_visits_stable_instances_once(void **state)
{
    struct rng rng = {1};
    bool is_registered[N] = {false};
    for (unsigned round = 0; round < 300; round++) {
        unsigned n_visits[N] = {0};
        bool has_changed[N] = {false};
        struct registry_cursor c;
        registry_walk(f.registry, NULL, &c);
        for (unsigned step = 0;; step++) {
            const struct instance *visited = registry_walk_instance(&c);
            if (visited != NULL)
                n_visits[atoi(visited->spec->id)]++;
            else if (registry_walk_service(&c) == NULL && step > 0)
                break;
            if (step % 4 != 0)
                continue;
            unsigned i = rng_below(&rng, N);
            char line[64];
            snprintf(line, sizeof(line), is_registered[i] ? "DEREGISTER s%u %u\n" : "REGISTER s%u 10.0.0.1 80 ID %u\n",
                     i / 2, i);
            run_command(line);
            is_registered[i] = !is_registered[i];
            has_changed[i] = true;
        }
        registry_walk_end(&c);
        for (unsigned i = 0; i < N; i++)
            if (!has_changed[i])
                assert_int_equal(n_visits[i], is_registered[i]);
    }
}

static void lease_ms_is_not_rounded(void **state)
{
    run_command("REGISTER web 10.0.0.1 80 ID a TTL 1500ms\n");
    const char *reply = protocol_exchange(&f, "LIST web\n");
    assert_non_null(strstr(reply, "$8\r\nlease_ms\r\n:1500\r\n"));
}

/* Sets the check of [service web], or removes it if `check` is NULL. */
static void configure(struct check_spec *check)
{
    const struct service_policy policy = {.ttl_s = 5, .max_answers = 8};
    const struct service_section section = {"web", {.ttl_s = 5, .max_answers = 8, .check = check}};
    struct effects x;
    effects_init(&x);
    assert_int_equal(registry_configure(f.registry, &f.options, &policy, &section, 1, f.time.now_ms, &x), 0);
    effects_fini(&x);
}

static void check_origin_is_listed(void **state)
{
    struct check_spec *check;
    assert_int_equal(check_spec_new("ttl 2h", &check, NULL), 0);
    configure(check);
    run_command("REGISTER web 10.0.0.1 80 ID a\n");
    assert_non_null(strstr(protocol_exchange(&f, "LIST web\n"), "$6\r\nttl 2h\r\n$4\r\nfrom\r\n$7\r\nservice\r\n"));
    run_command("REGISTER web 10.0.0.1 80 ID a CHECK \"ttl 3h\"\n");
    assert_non_null(strstr(protocol_exchange(&f, "LIST web\n"), "$6\r\nttl 3h\r\n$4\r\nfrom\r\n$8\r\ninstance\r\n"));
    configure(NULL);
    free(check);
}

static void overrides_are_listed_by_service(void **state)
{
    run_command("REGISTER web 10.0.0.1 80 ID a\n");
    run_command("REGISTER db 10.0.0.1 80 ID a\n");
    run_command("OVERRIDE web a WEIGHT 5\n");
    run_command("OVERRIDE db a WEIGHT 5\n");
    const struct render_context context = command_render_context(&f.server, &f.client.access);
    list = listing_of_overrides(&context, "WEB");
    assert_true(write_chunk(4096));
    assert_memory_equal(text.data, "*1\r\n", 4);
    assert_int_equal(count("\r\nweb\r\n"), 1);
}

static void unfinished_listing_can_be_freed(void **state)
{
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER x## 10.0.0.1 80 ID a\n", i);
    start_listing(NULL);
    write_chunks(10);
    listing_free(list);
    list = NULL;
    for (unsigned i = 0; i < N; i++)
        run_numbered("DEREGISTER x## a\n", i);
}

static void start_agent_listing(const char *suffix)
{
    const struct render_context context = command_render_context(&f.server, &f.client.access);
    list = listing_of_agent(&context, suffix);
}

static void agent_has_the_ids_with_its_suffix(void **state)
{
    static const struct {
        const char *request, *header;
    } cases[] = {{"AGENT qblyb9kf\n", "*3\r\n"},
                 {"AGENT QBLYB9KF\n", "*3\r\n"},
                 {"AGENT 8080\n", "*1\r\n"},
                 {"AGENT zzzzzzzz\n", "*0\r\n"}};
    run_command("REGISTER web 10.0.0.1 80 ID a-qblyb9kf\n");
    run_command("REGISTER web 10.0.0.1 81 ID a-qblyb9kf\n");
    run_command("REGISTER db 10.0.0.1 80 ID b-QBLYB9KF\n");
    run_command("REGISTER db 10.0.0.2 80 ID c_qblyb9kf\n");
    run_command("REGISTER db 10.0.0.3 80 ID qblyb9kf\n");
    run_command("REGISTER db 10.0.0.5 80 ID e-8080\n");
    run_command("REGISTER db 10.0.0.6 80 ID blocked-qblyb9kf\n");
    run_command("DEREGISTER db blocked-qblyb9kf HOLD 1m\n");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_memory_equal(protocol_exchange(&f, cases[i].request), cases[i].header, strlen(cases[i].header));
}

static void find_has_the_instances_with_a_name_or_an_address(void **state)
{
    static const struct {
        const char *request, *header;
    } cases[] = {{"FIND A \"\"\n", "*2\r\n"},         {"FIND a \"\" web\n", "*1\r\n"},
                 {"FIND a 10.0.0.2 web\n", "*2\r\n"}, {"FIND a \"\" nothing\n", "*0\r\n"},
                 {"FIND \"\" 10.0.0.1\n", "*2\r\n"},  {"FIND \"\" 2001:db8:0::2\n", "*1\r\n"},
                 {"FIND \"\" 192.0.2.1\n", "*1\r\n"}, {"FIND \"\" 10.0.0.1,2001:db8::2\n", "*0\r\n"},
                 {"FIND \"\" \"\"\n", "*0\r\n"},      {"FIND a 10.0.0.256\n", "-BADARG"},
                 {"FIND a \"\" a/b\n", "-BADARG"},    {"FIND a \"\" web now\n", "-BADARG"}};
    run_command("REGISTER web 10.0.0.1 80 ID a\n");
    run_command("REGISTER web 10.0.0.2,2001:db8::2 80 ID b\n");
    run_command("REGISTER db 10.0.0.1 81 ID a ADDR west 192.0.2.1\n");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_memory_equal(protocol_exchange(&f, cases[i].request), cases[i].header, strlen(cases[i].header));
}

static void new_match_displaces_no_other(void **state)
{
    const struct render_context context = command_render_context(&f.server, &f.client.access);
    struct address address;
    assert_int_equal(address_parse("10.0.0.1", &address, NULL), 0);
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER x## 10.0.0.1 80\n", i);
    list = listing_of_matches(&context, NULL, "", &address);
    write_chunks(10);
    run_command("REGISTER x20 10.0.0.1 81\n");
    run_command("DEREGISTER x30 10-0-0-1-80\n");
    finish("*40\r\n", "$7\r\nservice\r\n", 1);
    for (unsigned i = 0; i < N; i++)
        assert_int_equal(occurrences("service", i), i != 30);
}

static void instances_leave_during_listing_of_agent(void **state)
{
    for (unsigned i = 0; i < N; i++)
        run_numbered("REGISTER x## 10.0.0.1 80 ID a-qblyb9kf\n", i);
    start_agent_listing("qblyb9kf");
    write_chunks(10);
    for (unsigned i = 0; i < N; i++)
        if (occurrences("service", i) > 0)
            run_numbered("DEREGISTER x## a-qblyb9kf\n", i);
    finish("*40\r\n", "$7\r\nservice\r\n", 0);
    for (unsigned i = 0; i < N; i++)
        assert_int_equal(occurrences("service", i), 1);
}

/* A listing that skips thousands of instances needs several chunks, however large they may be. */
static void agent_does_not_scan_other_hosts(void **state)
{
    for (unsigned i = 0; i < 5000; i++) {
        char line[64];
        snprintf(line, sizeof(line), "REGISTER x%02u 10.0.0.1 %u ID a-%08u\n", i / 100, i + 1, i);
        run_command(line);
    }
    start_agent_listing("00004999");
    assert_true(write_chunk(10000));
    assert_int_equal(occurrences("service", 49), 1);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(chunked_list_equals_full_list),
        TEST(chunk_respects_budget),
        TEST(services_change_during_listing),
        TEST(revived_service_displaces_no_other),
        TEST(instances_change_during_listing),
        TEST(service_is_removed_during_listing),
        TEST(iteration_visits_stable_instances_once),
        TEST(lease_ms_is_not_rounded),
        TEST(check_origin_is_listed),
        TEST(overrides_are_listed_by_service),
        TEST(unfinished_listing_can_be_freed),
        TEST(agent_has_the_ids_with_its_suffix),
        TEST(find_has_the_instances_with_a_name_or_an_address),
        TEST(new_match_displaces_no_other),
        TEST(instances_leave_during_listing_of_agent),
        TEST(agent_does_not_scan_other_hosts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
