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

#include "cluster/store/record.h"
#include "model/registry/registry.h"

#define WALL_MS UINT64_C(1700000000000)

static struct record_reader reader;

static const struct spec_limits limits = {8, 8, 8, 8, 1000, false};

static struct instance_spec *make_spec(bool is_full)
{
    static const char *const tags[] = {"blue", "v2"}, *const checks[] = {"ttl 15s"};
    static const struct meta meta[] = {{"path", "/a=b\nc"}};
    static const struct port_input ports[] = {{"stats", "9/udp"}};
    struct spec_input in = {.id = "Api-1", .address = "10.0.0.5", .port = "8080", .lease_ms = 30000};
    struct instance_spec *d;
    if (is_full)
        in = (struct spec_input){.id = "Api-1",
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
    assert_int_equal(spec_new(&in, &limits, &d, NULL), 0);
    return d;
}

static void encode(const struct store_op *op, struct buf *out)
{
    buf_init(out, 0);
    record_write(op, "node-a", WALL_MS, out);
    assert_false(out->failed);
}

static int decode(const char *path, const char *value, struct record *r, struct err *e)
{
    return record_read(&reader, path, value, strlen(value), r, e);
}

static void check_round_trip(struct instance_spec *d, const struct store_op *op, const char *text)
{
    struct buf value;
    struct record r;
    encode(op, &value);
    assert_string_equal(buf_cstr(&value), text);
    assert_int_equal(decode("user-service/api-1", buf_cstr(&value), &r, NULL), 0);
    assert_string_equal(r.owner, "node-a");
    assert_string_equal(r.service, "User_Service");
    assert_string_equal(r.id, "Api-1");
    assert_true(spec_equal(r.spec, d));
    assert_int_equal(r.state, op->state);
    assert_int_equal(r.drains, op->drains);
    assert_int_equal(r.has_passed, op->has_passed);
    spec_unref(r.spec);
    buf_fini(&value);
}

static void instance_round_trips(void **state)
{
    (void)state;
    struct instance_spec *plain = make_spec(false), *full = make_spec(true);
    check_round_trip(
        plain,
        &(struct store_op){
            .kind = STORE_PUT, .service = "User_Service", .id = "Api-1", .spec = plain, .state = STATE_PASSING},
        "owner node-a\nstate passing\nservice User_Service\nid Api-1\naddress 10.0.0.5\nport 8080\nlease_ms 30000\n");
    check_round_trip(full,
                     &(struct store_op){.kind = STORE_STATE,
                                        .service = "User_Service",
                                        .id = "Api-1",
                                        .spec = full,
                                        .state = STATE_DRAINING,
                                        .drains = DRAIN_PLAIN,
                                        .has_passed = true},
                     "owner node-a\nstate draining\ndraining 1\npassed 1\nservice User_Service\nid Api-1\naddress "
                     "10.0.0.5,2001:db8::5\nport 8080\n"
                     "weight 5\npriority 3\n\ntag blue\ntag v2\nmeta path=/a=b\\nc\nport stats 9/udp\ncheck ttl 15s");
    spec_unref(plain);
    spec_unref(full);
}

static void check_output_is_stored_as_reason(void **state)
{
    struct instance_spec *d = make_spec(true);
    char check_output[] = "connection\nrefused";
    struct instance_checks *checks = calloc(1, sizeof(*checks) + sizeof(checks->states[0]));
    struct record r;
    struct buf value;
    (void)state;
    *checks = (struct instance_checks){.n = 1, .specs = d->more->checks};
    checks->states[0] = (struct check_state){.status = CHECK_CRITICAL, .output = check_output};
    encode(&(struct store_op){.kind = STORE_STATE,
                              .service = "User_Service",
                              .id = "Api-1",
                              .spec = d,
                              .state = STATE_CRITICAL,
                              .checks = checks},
           &value);
    assert_non_null(strstr(buf_cstr(&value), "\nreason ttl 15s: connection refused\n"));
    assert_int_equal(decode("user-service/api-1", buf_cstr(&value), &r, NULL), 0);
    assert_string_equal(r.health_reason, "ttl 15s: connection refused");
    spec_unref(r.spec);
    buf_fini(&value);
    free(checks);
    spec_unref(d);
}

static void only_a_failure_on_a_down_node_is_blamed_on_the_node(void **state)
{
    struct instance_spec *spec = make_spec(false);
    for (unsigned i = 0; i < 4; i++) {
        struct node_info owner = {.is_down = i / 2 == 1};
        struct store_op op = {.kind = STORE_STATE, .service = "web", .id = "x", .spec = spec, .remote_owner = &owner};
        struct buf value;
        op.state = i % 2 == 1 ? STATE_CRITICAL : STATE_DRAINING;
        encode(&op, &value);
        assert_int_equal(strstr(buf_cstr(&value), "\nreason " NODE_DOWN_REASON "\n") != NULL, i == 3);
        buf_fini(&value);
    }
    spec_unref(spec);
}

static void check_tags_round_trip(void **state)
{
    static const char text[] = "owner node-a\nstate passing\ncheck_tags primary\nservice web\nid x\naddress 10.0.0.1\n"
                               "port 0\nlease_ms 4294967295\n\ncheck tcp://:80 tag=primary";
    struct record r;
    struct buf value;
    assert_int_equal(decode("web/x", text, &r, NULL), 0);
    encode(&(struct store_op){.kind = STORE_PUT, .service = "web", .id = "x", .spec = r.spec, .state = r.state},
           &value);
    assert_string_equal(buf_cstr(&value), text);
    buf_fini(&value);
    spec_unref(r.spec);
}

static void oversized_values_are_rejected(void **state)
{
    static char value[1024 * 1024 + 1] = "service web\nid x\nblocked_until_ms 1\npadding ";
    struct record r;
    memset(value + strlen(value), 'x', sizeof(value) - strlen(value));
    assert_int_equal(record_read(&reader, "web/x", value, sizeof(value) - 1, &r, NULL), 0);
    assert_int_equal(record_read(&reader, "web/x", value, sizeof(value), &r, NULL), ERR_FORMAT);
    value[100] = '\0';
    assert_int_equal(record_read(&reader, "web/x", value, 200, &r, NULL), ERR_FORMAT);
}

static void region_only_attributes_round_trip(void **state)
{
    (void)state;
    static const struct region_input addresses[] = {{"office", "203.0.113.7"}};
    struct spec_input in = {.id = "Api-1", .address = "10.0.0.5", .port = "80", .region = "eu-1"};
    struct instance_spec *d;
    const char *const expected[] = {"region eu-1", "addr office 203.0.113.7"};
    for (int i = 0; i < 2; i++) {
        char text[200];
        struct store_op op = {.kind = STORE_PUT, .service = "User_Service", .id = "Api-1", .state = STATE_PASSING};
        assert_int_equal(spec_new(&in, &limits, &d, NULL), 0);
        op.spec = d;
        snprintf(text, sizeof(text),
                 "owner node-a\nstate passing\nservice User_Service\nid Api-1\naddress 10.0.0.5\nport 80\n\n%s",
                 expected[i]);
        check_round_trip(d, &op, text);
        spec_unref(d);
        in.region = NULL;
        in.region_addresses = addresses;
        in.n_region_addresses = 1;
    }
}

static void blocked_id_round_trips(void **state)
{
    (void)state;
    struct buf value;
    struct record r;
    encode(&(struct store_op){.kind = STORE_DELETE, .service = "web", .id = "x", .hold_ms = 5000}, &value);
    assert_string_equal(buf_cstr(&value), "service web\nid x\nblocked_until_ms 1700000005000\n");
    assert_int_equal(decode("web/x", buf_cstr(&value), &r, NULL), 0);
    assert_null(r.spec);
    assert_int_equal(r.blocked_until_ms, WALL_MS + 5000);
    buf_fini(&value);
}

static void unknown_fields_are_ignored(void **state)
{
    (void)state;
    struct record r;
    assert_int_equal(decode("web/x",
                            "zone eu 1\nid x\nport 80\nservice web\nowner a\nstate passing\naddress ::2\ncolour red",
                            &r, NULL),
                     0);
    assert_int_equal(r.spec->lease_ms, 0);
    spec_unref(r.spec);
}

static void invalid_values_are_rejected(void **state)
{
    (void)state;
#define VALID_PREFIX "owner a\nstate passing\nservice web\nid x\naddress 10.0.0.1\n"
    static const struct {
        const char *value, *text;
    } rows[] = {
        {"", "service is missing"},
        {"{\"json\":1}", "invalid field \"{\"json\":1}\": expected a name, a space and a value"},
        {"service web\n", "id is missing"},
        {"service web\nid y\n", "the record does not match its etcd key; expected the key web/y"},
        {"service web\nid x y\n", "invalid id"},
        {"owner a\nservice web\nid x\nport 80\n", "address, port or lease_ms is missing or too large"},
        {"service w b\nid x\n", "invalid service \"w b\": expected 1 to 62 letters"},
        {"service web\nid x\nblocked_until_ms soon\n", "invalid blocked_until_ms \"soon\": expected a number"},
        {"service web\nid x\nblocked_until_ms 99999999999999999999\n",
         "invalid blocked_until_ms \"99999999999999999999\": expected a number"},
        {"service web\nid x\n", "invalid owner: expected a node name"},
        {"owner a/b\nservice web\nid x\n", "invalid owner: expected a node name"},
        {VALID_PREFIX, "address, port or lease_ms is missing or too large"},
        {VALID_PREFIX "port 80\nlease_ms 4294967296\n", "address, port or lease_ms is missing or too large"},
        {VALID_PREFIX "port 80000\n", "invalid port \"80000\": expected a number from 0 to 65535"},
        {VALID_PREFIX "port 80\nstate none\n", "unknown instance state \"none\""},
        {VALID_PREFIX "port 80\n\ncolour red", "invalid attribute \"colour\": expected a keyword"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct record r;
        struct err e = {.text = ""};
        assert_int_not_equal(decode("web/x", rows[i].value, &r, &e), 0);
        if (strncmp(e.text, rows[i].text, strlen(rows[i].text)) != 0)
            fail_msg("\"%s\" was rejected with \"%s\"", rows[i].value, e.text);
        assert_null(r.spec);
    }
    struct record r;
    assert_int_equal(record_read(&reader, "web/x", "service web\0", 12, &r, NULL), ERR_FORMAT);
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
        cmocka_unit_test(instance_round_trips),
        cmocka_unit_test(check_output_is_stored_as_reason),
        cmocka_unit_test(only_a_failure_on_a_down_node_is_blamed_on_the_node),
        cmocka_unit_test(check_tags_round_trip),
        cmocka_unit_test(oversized_values_are_rejected),
        cmocka_unit_test(region_only_attributes_round_trip),
        cmocka_unit_test(blocked_id_round_trips),
        cmocka_unit_test(unknown_fields_are_ignored),
        cmocka_unit_test(invalid_values_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, free_reader);
}
