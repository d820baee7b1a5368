/* Tests the text form of an instance's optional attributes: arbitrary bytes survive a round trip, and malformed lines
 * are rejected. */
#include "model/spec/spec_text.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

static const struct spec_limits limits = {.tags = 9, .meta = 9, .ports = 9, .checks = 9, .meta_bytes = 9000};

static struct instance_spec *build(struct spec_input *in)
{
    struct instance_spec *d;
    struct err e = {.text = ""};
    in->address = "10.0.0.1";
    in->port = "80";
    if (spec_new(in, &limits, &d, &e) != 0)
        fail_msg("%s", e.text);
    return d;
}

static struct instance_spec *full_spec(void)
{
    static const char *const tags[] = {"blue", "a \\n b", "caf\xc3\xa9"};
    static const char *const checks[] = {"http://:8080/a\\b interval=5s", "ttl 15s"};
    static const struct meta meta[] = {
        {"path", "/a=b c"}, {"lines", "one\ntwo\\three\n"}, {"empty", ""}, {"bytes", "\xff\x01"}};
    static const struct port_input ports[] = {{"http", "8080"}, {"stats", "9/udp"}};
    static const struct region_input addresses[] = {{"office", "2001:db8::7,203.0.113.7"}, {"us.east", "203.0.113.8"}};
    struct spec_input in = {.tags = tags,
                            .n_tags = 3,
                            .meta = meta,
                            .n_meta = 4,
                            .ports = ports,
                            .n_ports = 2,
                            .checks = checks,
                            .n_checks = 2,
                            .region = "eu-west-1a",
                            .region_addresses = addresses,
                            .n_region_addresses = 2};
    return build(&in);
}

static char *text_of(const struct instance_spec *d)
{
    struct buf out;
    buf_init(&out, 0);
    spec_text_write(d, &out);
    char *text = strdup(buf_cstr(&out));
    assert_non_null(text);
    buf_fini(&out);
    return text;
}

static void test_serialization(void **state)
{
    struct spec_input plain = {0};
    struct instance_spec *d = full_spec(), *minimal = build(&plain);
    char *text = text_of(d), *none = text_of(minimal);
    assert_string_equal(text, "tag blue\ntag a \\\\n b\ntag caf\xc3\xa9\n"
                              "meta path=/a=b c\nmeta lines=one\\ntwo\\\\three\\n\nmeta empty=\nmeta bytes=\xff\x01\n"
                              "port http 8080/tcp\nport stats 9/udp\n"
                              "check http://:8080/a\\\\b interval=5s\ncheck ttl 15s\n"
                              "region eu-west-1a\naddr office 203.0.113.7,2001:db8::7\naddr us.east 203.0.113.8");
    assert_string_equal(none, "");
    free(text);
    free(none);
    spec_unref(d);
    spec_unref(minimal);
}

static void test_round_trip(void **state)
{
    struct instance_spec *d = full_spec();
    struct spec_text storage = {0};
    for (int round = 0; round < 2; round++) { /* The second round reuses the parser's storage. */
        struct spec_input in = {0};
        char *text = text_of(d);
        assert_int_equal(spec_text_read(&storage, text, &in, NULL), 0);
        struct instance_spec *again = build(&in);
        assert_true(spec_equal(d, again));
        spec_unref(again);
        free(text);
    }
    struct spec_input none = {.n_tags = 7, .region = "a", .n_region_addresses = 7};
    char empty[] = "";
    assert_int_equal(spec_text_read(&storage, empty, &none, NULL), 0);
    assert_true(none.n_tags == 0 && none.n_meta == 0 && none.n_ports == 0 && none.n_checks == 0);
    assert_true(none.region == NULL && none.n_region_addresses == 0);
    spec_text_fini(&storage);
    spec_unref(d);
}

static void test_malformed_lines_are_rejected(void **state)
{
    static const char *const bad[] = {"tag",       "tags blue",       "meta key", "port http",
                                      "TAG blue",  "tag a\\b",        "tag a\\",  "meta a=b\n\ntag c",
                                      " tag blue", "tag blue\ncheck", "region",   "addr office"};
    struct spec_text storage = {0};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct spec_input in = {0};
        struct err e = {.text = ""};
        char *text = strdup(bad[i]);
        if (spec_text_read(&storage, text, &in, &e) != ERR_FORMAT || strstr(e.text, "a space and a value") == NULL)
            fail_msg("\"%s\" was not rejected as expected: %s", bad[i], e.text);
        free(text);
    }
    spec_text_fini(&storage);
}

static void test_number_of_lines_is_bounded(void **state)
{
    struct spec_text storage = {0};
    struct spec_input in = {0};
    struct buf text = {0};
    for (unsigned n = 0; n < 100000; n++)
        buf_puts(&text, "tag a\n");
    buf_putc(&text, '\0');
    assert_int_equal(spec_text_read(&storage, (char *)text.data, &in, NULL), ERR_FORMAT);
    assert_int_equal(storage.cap, 0);
    buf_fini(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_serialization),
        cmocka_unit_test(test_round_trip),
        cmocka_unit_test(test_malformed_lines_are_rejected),
        cmocka_unit_test(test_number_of_lines_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
