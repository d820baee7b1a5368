/* Tests that a query is answered if its name passes between an instance and a tag in the middle of the lookup.
 *
 * The steps of a lookup are wrapped, so that the changes can happen before each of them in turn. test_interleaving.c
 * leaves the timing to the scheduler, and meets these cases only rarely. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "nameserver/answer/db/lookup.h"
#include "nameserver/answer/source.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"

static struct dns_fixture f;
static void (*pending_changes)(void);
static unsigned steps_before_changes;

static void on_step(void)
{
    if (pending_changes == NULL)
        return;
    if (steps_before_changes > 0) {
        steps_before_changes--;
        return;
    }
    void (*changes)(void) = pending_changes;
    pending_changes = NULL;
    changes();
}

const struct member *__real_lookup_instance(const struct answer_db *db, const uint8_t *labels);
const struct member *__wrap_lookup_instance(const struct answer_db *db, const uint8_t *labels);
void __real_source_select(struct response *resp, struct selection *sel);
void __wrap_source_select(struct response *resp, struct selection *sel);

const struct member *__wrap_lookup_instance(const struct answer_db *db, const uint8_t *labels)
{
    on_step();
    return __real_lookup_instance(db, labels);
}

void __wrap_source_select(struct response *resp, struct selection *sel)
{
    on_step();
    __real_source_select(resp, sel);
}

static void add(const char *id, const char *tag)
{
    dns_fixture_add(&f, "web", &(struct test_instance){.id = id, .address = "10.0.0.1", .tags = {tag}});
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static void remove_instance(const char *id)
{
    dns_fixture_remove(&f, "web", id);
    assert_int_equal(dns_fixture_flush(&f), 0);
}

/* Asserts that the response to an A query for `name` ends with the instances' address. */
static void assert_has_instance(const char *name)
{
    uint8_t packet[DNS_UDP_MAX];
    struct answer_reader *r = answer_db_reader(f.answer_db, 0);
    struct answer_request rq = {.now_ms = DNS_FIXTURE_START_MS + DNS_FIXTURE_LAG_MS};
    const struct test_query q = {.name = name, .type = DNS_A};
    struct answer_item item = {.packet = packet, .len = test_query_encode(packet, &q), .cap = DNS_UDP_MAX};
    answer_reader_online(r);
    answer_batch(r, &rq, &item, 1);
    answer_reader_offline(r);
    assert_int_equal(test_header_parse(packet).ns, 0);
    assert_memory_equal(packet + item.len - 4, ((uint8_t[]){10, 0, 0, 1}), 4);
}

/* Queries `name` repeatedly, each time on a new fixture and with the changes one step later. */
static void change_at_each_step(const char *zone, const char *name, void (*prepare)(void), void (*changes)(void))
{
    for (unsigned step = 0;; step++) {
        dns_fixture_init(&f, &(struct dns_fixture_options){.zones = {zone}});
        prepare();
        steps_before_changes = step;
        pending_changes = changes;
        assert_has_instance(name);
        bool is_past_last_step = pending_changes != NULL;
        pending_changes = NULL;
        dns_fixture_fini(&f);
        if (is_past_last_step) {
            assert_true(step > 0);
            return;
        }
    }
}

static void add_instance_blue(void)
{
    add("blue", "red");
}

static void replace_instance_by_tag(void)
{
    add("a", "blue");
    remove_instance("blue");
}

static void test_name_passes_from_an_instance_to_a_tag(void **state)
{
    change_at_each_step(NULL, "blue.web.service.local", add_instance_blue, replace_instance_by_tag);
    change_at_each_step("*.web A 192.0.2.1\n", "blue.web.service.local", add_instance_blue, replace_instance_by_tag);
    change_at_each_step("alias CNAME blue.web\n", "alias.service.local", add_instance_blue, replace_instance_by_tag);
}

/* The tag v1.blue keeps the node of blue.web as an empty non-terminal when the tag blue is gone. */
static void add_instance_and_tag_blue(void)
{
    add("blue", "v1.blue");
    add("a", "blue");
}

static void remove_tag(void)
{
    remove_instance("a");
}

static void test_name_passes_from_a_tag_to_an_instance(void **state)
{
    change_at_each_step("alias CNAME blue.web\n", "alias.service.local", add_instance_and_tag_blue, remove_tag);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_name_passes_from_an_instance_to_a_tag),
        cmocka_unit_test(test_name_passes_from_a_tag_to_an_instance),
    };
    return cmocka_run_group_tests_name("publish_moving_names", tests, NULL, NULL);
}
