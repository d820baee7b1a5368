/* Tests the encoding of instances as etcd values. Values are human-readable and survive a round trip, and invalid
 * values written by other programs are rejected with a specific error message. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/record.h"
#include "registry/registry.h"
#include "tests/lib/c/heap.h"

#define WALL_MS UINT64_C(1700000000000)

static struct record_reader reader;

static const struct description_limits limits = {8, 8, 8, 8, 1000};

static struct description *describe(bool is_full)
{
    static const char *const tags[] = {"blue", "v2"}, *const checks[] = {"ttl 15s"};
    static const struct meta meta[] = {{"path", "/a=b\nc"}};
    static const struct port_input ports[] = {{"stats", "9/udp"}};
    struct description_input in = {.id = "Api-1", .address = "10.0.0.5", .port = "8080", .lease_ms = 30000};
    struct description *d;
    if (is_full)
        in = (struct description_input){.id = "Api-1",
                                        .address = "10.0.0.5,2001:db8::5",
                                        .port = "8080",
                                        .weight = "5",
                                        .priority = "3",
                                        .tags = tags,
                                        .n_tags = 2,
                                        .meta = meta,
                                        .n_meta = 1,
                                        .ports = ports,
                                        .n_ports = 1,
                                        .checks = checks,
                                        .n_checks = 1};
    assert_int_equal(description_new(&in, &limits, &d, NULL), 0);
    return d;
}

static void write_it(const struct store_op *op, struct buf *out)
{
    buf_init(out, 0);
    record_write(op, "node-a", WALL_MS, out);
    assert_false(out->failed);
}

static int read_it(const char *path, const char *value, struct record *r, struct err *e)
{
    return record_read(&reader, path, value, strlen(value), r, e);
}

static void check_round_trip(struct description *d, const struct store_op *op, const char *text)
{
    struct buf value;
    struct record r;
    write_it(op, &value);
    assert_string_equal(buf_cstr(&value), text);
    assert_int_equal(read_it("user-service/api-1", buf_cstr(&value), &r, NULL), 0);
    assert_string_equal(r.owner, "node-a");
    assert_string_equal(r.service, "User_Service");
    assert_string_equal(r.id, "Api-1");
    assert_true(description_is_same(r.desc, d));
    assert_int_equal(r.state, op->state);
    assert_int_equal(r.is_draining, op->is_draining);
    assert_int_equal(r.has_passed, op->has_passed);
    description_unref(r.desc);
    buf_fini(&value);
}

static void test_instance(void **state)
{
    (void)state;
    struct description *plain = describe(false), *full = describe(true);
    check_round_trip(
        plain,
        &(struct store_op){
            .kind = STORE_PUT, .service = "User_Service", .id = "Api-1", .desc = plain, .state = STATE_PASSING},
        "owner node-a\nstate passing\nservice User_Service\nid Api-1\naddress 10.0.0.5\nport 8080\nlease_ms 30000\n");
    check_round_trip(full,
                     &(struct store_op){.kind = STORE_STATE,
                                        .service = "User_Service",
                                        .id = "Api-1",
                                        .desc = full,
                                        .state = STATE_DRAINING,
                                        .is_draining = true,
                                        .has_passed = true},
                     "owner node-a\nstate draining\ndraining 1\npassed 1\nservice User_Service\nid Api-1\naddress "
                     "10.0.0.5,2001:db8::5\nport 8080\n"
                     "weight 5\npriority 3\n\ntag blue\ntag v2\nmeta path=/a=b\\nc\nport stats 9/udp\ncheck ttl 15s");
    description_unref(plain);
    description_unref(full);
}

static void test_what_checks_say(void **state)
{
    struct description *d = describe(true);
    char said[] = "connection\nrefused";
    struct instance_checks *checks = calloc(1, sizeof(*checks) + sizeof(checks->states[0]));
    struct record r;
    struct buf value;
    (void)state;
    *checks = (struct instance_checks){.n = 1, .specs = d->more->checks};
    checks->states[0] = (struct check_state){.status = CHECK_CRITICAL, .output = said};
    write_it(&(struct store_op){.kind = STORE_STATE,
                                .service = "User_Service",
                                .id = "Api-1",
                                .desc = d,
                                .state = STATE_CRITICAL,
                                .checks = checks},
             &value);
    assert_non_null(strstr(buf_cstr(&value), "\nwhy ttl 15s: connection refused\n"));
    assert_int_equal(read_it("user-service/api-1", buf_cstr(&value), &r, NULL), 0);
    assert_string_equal(r.why, "ttl 15s: connection refused");
    description_unref(r.desc);
    buf_fini(&value);
    free(checks);
    description_unref(d);
}

static void test_nothing_but_regions(void **state)
{
    (void)state;
    static const struct region_input addresses[] = {{"office", "203.0.113.7"}};
    struct description_input in = {.id = "Api-1", .address = "10.0.0.5", .port = "80", .region = "eu-1"};
    struct description *d;
    const char *const wanted[] = {"region eu-1", "addr office 203.0.113.7"};
    for (int i = 0; i < 2; i++) {
        char text[200];
        struct store_op op = {.kind = STORE_PUT, .service = "User_Service", .id = "Api-1", .state = STATE_PASSING};
        assert_int_equal(description_new(&in, &limits, &d, NULL), 0);
        op.desc = d;
        snprintf(text, sizeof(text),
                 "owner node-a\nstate passing\nservice User_Service\nid Api-1\naddress 10.0.0.5\nport 80\n\n%s",
                 wanted[i]);
        check_round_trip(d, &op, text);
        description_unref(d);
        in.region = NULL;
        in.region_addresses = addresses;
        in.n_region_addresses = 1;
    }
}

static void test_held_id(void **state)
{
    (void)state;
    struct buf value;
    struct record r;
    write_it(&(struct store_op){.kind = STORE_DELETE, .service = "web", .id = "x", .hold_ms = 5000}, &value);
    assert_string_equal(buf_cstr(&value), "service web\nid x\nheld_until_ms 1700000005000\n");
    assert_int_equal(read_it("web/x", buf_cstr(&value), &r, NULL), 0);
    assert_null(r.desc);
    assert_int_equal(r.held_until_ms, WALL_MS + 5000);
    buf_fini(&value);
}

static void test_words_of_a_later_version(void **state)
{
    (void)state;
    struct record r;
    assert_int_equal(read_it("web/x",
                             "zone eu 1\nid x\nport 80\nservice web\nowner a\nstate passing\naddress ::2\ncolour red",
                             &r, NULL),
                     0);
    assert_int_equal(r.desc->lease_ms, 0);
    description_unref(r.desc);
}

static void test_wrong_values(void **state)
{
    (void)state;
#define GOOD "owner a\nstate passing\nservice web\nid x\naddress 10.0.0.1\n"
    static const struct {
        const char *value, *text;
    } rows[] = {
        {"", "service is missing"},
        {"{\"json\":1}", "invalid field \"{\"json\":1}\": expected a name, a space and a value"},
        {"service web\n", "id is missing"},
        {"service web\nid y\n", "the record does not match its etcd key; expected the key web/y"},
        {"service w b\nid x\n", "invalid service \"w b\": expected 1 to 62 letters"},
        {"service web\nid x\nheld_until_ms soon\n", "invalid held_until_ms \"soon\": expected a number"},
        {"service web\nid x\nheld_until_ms 99999999999999999999\n",
         "invalid held_until_ms \"99999999999999999999\": expected a number"},
        {"service web\nid x\n", "invalid owner: expected a node name"},
        {"owner a/b\nservice web\nid x\n", "invalid owner: expected a node name"},
        {GOOD, "address, port or lease_ms is missing or too large"},
        {GOOD "port 80\nlease_ms 4294967296\n", "address, port or lease_ms is missing or too large"},
        {GOOD "port 80000\n", "invalid port \"80000\": expected a number from 0 to 65535"},
        {GOOD "port 80\nstate none\n", "unknown instance state \"none\""},
        {GOOD "port 80\n\ncolour red", "invalid attribute \"colour\": expected tag, meta, port, check, region or addr"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct record r;
        struct err e = {.text = ""};
        assert_int_not_equal(read_it("web/x", rows[i].value, &r, &e), 0);
        if (strncmp(e.text, rows[i].text, strlen(rows[i].text)) != 0)
            fail_msg("\"%s\" is refused with \"%s\"", rows[i].value, e.text);
        assert_null(r.desc);
    }
    struct record r;
    assert_int_equal(record_read(&reader, "web/x", "service web\0", 12, &r, NULL), ERR_FORMAT);
}

static void test_out_of_memory(void **state)
{
    (void)state;
    struct description *d = describe(true);
    struct buf value;
    struct record r;
    write_it(&(struct store_op){.kind = STORE_PUT, .service = "web", .id = "api-1", .desc = d, .state = STATE_PASSING},
             &value);
    const char *text = buf_cstr(&value);
    record_reader_fini(&reader);
    long before = heap_live();
    for (unsigned n = 0;; n++) {
        record_reader_fini(&reader);
        heap_fail_at(n);
        int rc = read_it("web/api-1", text, &r, NULL);
        if (!heap_reset())
            break;
        assert_int_equal(rc, ERR_NOMEM);
        assert_null(r.desc);
    }
    description_unref(r.desc);
    record_reader_fini(&reader);
    assert_int_equal(heap_live(), before);
    buf_fini(&value);
    description_unref(d);
}

static int free_reader(void **state)
{
    (void)state;
    record_reader_fini(&reader);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_instance),
        cmocka_unit_test(test_what_checks_say),
        cmocka_unit_test(test_nothing_but_regions),
        cmocka_unit_test(test_held_id),
        cmocka_unit_test(test_words_of_a_later_version),
        cmocka_unit_test(test_wrong_values),
        cmocka_unit_test(test_out_of_memory),
    };
    return cmocka_run_group_tests(tests, NULL, free_reader);
}
