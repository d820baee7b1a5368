/* Tests the text form of an instance's optional attributes: arbitrary bytes survive a round trip, and malformed lines
 * are rejected. */
#include "registry/description_text.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "tests/lib/c/heap.h"

static const struct description_limits limits = {.tags = 9, .meta = 9, .ports = 9, .checks = 9, .meta_bytes = 9000};

static struct description *build(struct description_input *in)
{
    struct description *d;
    struct err e = {.text = ""};
    in->address = "10.0.0.1";
    in->port = "80";
    if (description_new(in, &limits, &d, &e) != 0)
        fail_msg("%s", e.text);
    return d;
}

static struct description *full(void)
{
    static const char *const tags[] = {"blue", "a \\n b", "caf\xc3\xa9"};
    static const char *const checks[] = {"http://:8080/a\\b interval=5s", "ttl 15s"};
    static const struct meta meta[] = {
        {"path", "/a=b c"}, {"lines", "one\ntwo\\three\n"}, {"empty", ""}, {"bytes", "\xff\x01"}};
    static const struct port_input ports[] = {{"http", "8080"}, {"stats", "9/udp"}};
    static const struct region_input addresses[] = {{"office", "2001:db8::7,203.0.113.7"}, {"us.east", "203.0.113.8"}};
    struct description_input in = {.tags = tags,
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

static char *text_of(const struct description *d)
{
    struct buf out;
    buf_init(&out, 0);
    description_text_write(d, &out);
    char *text = strdup(buf_cstr(&out));
    assert_non_null(text);
    buf_fini(&out);
    return text;
}

static void test_written(void **state)
{
    struct description_input plain = {0};
    struct description *d = full(), *nothing = build(&plain);
    char *text = text_of(d), *none = text_of(nothing);
    assert_string_equal(text, "tag blue\ntag a \\\\n b\ntag caf\xc3\xa9\n"
                              "meta path=/a=b c\nmeta lines=one\\ntwo\\\\three\\n\nmeta empty=\nmeta bytes=\xff\x01\n"
                              "port http 8080/tcp\nport stats 9/udp\n"
                              "check http://:8080/a\\\\b interval=5s\ncheck ttl 15s\n"
                              "region eu-west-1a\naddr office 203.0.113.7,2001:db8::7\naddr us.east 203.0.113.8");
    assert_string_equal(none, "");
    free(text);
    free(none);
    description_unref(d);
    description_unref(nothing);
}

static void test_read_back(void **state)
{
    struct description *d = full();
    struct description_text room = {0};
    for (int round = 0; round < 2; round++) { /* The second round reuses the parser's storage. */
        struct description_input in = {0};
        char *text = text_of(d);
        assert_int_equal(description_text_read(&room, text, &in, NULL), 0);
        struct description *again = build(&in);
        assert_true(description_is_same(d, again));
        description_unref(again);
        free(text);
    }
    struct description_input none = {.n_tags = 7, .region = "a", .n_region_addresses = 7};
    char empty[] = "";
    assert_int_equal(description_text_read(&room, empty, &none, NULL), 0);
    assert_true(none.n_tags == 0 && none.n_meta == 0 && none.n_ports == 0 && none.n_checks == 0);
    assert_true(none.region == NULL && none.n_region_addresses == 0);
    description_text_fini(&room);
    description_unref(d);
}

static void test_refused(void **state)
{
    static const char *const bad[] = {"tag",       "tags blue",       "meta key", "port http",
                                      "TAG blue",  "tag a\\b",        "tag a\\",  "meta a=b\n\ntag c",
                                      " tag blue", "tag blue\ncheck", "region",   "addr office"};
    struct description_text room = {0};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct description_input in = {0};
        struct err e = {.text = ""};
        char *text = strdup(bad[i]);
        if (description_text_read(&room, text, &in, &e) != ERR_FORMAT || strstr(e.text, "a space and a value") == NULL)
            fail_msg("\"%s\" was taken: %s", bad[i], e.text);
        free(text);
    }
    description_text_fini(&room);
}

static void test_no_memory(void **state)
{
    struct description *d = full();
    char *text = text_of(d);
    long live = heap_live();
    for (unsigned n = 0; n < 5; n++) {
        struct description_text room = {0};
        struct description_input in = {0};
        heap_fail_at(n);
        int rc = description_text_read(&room, text, &in, NULL);
        assert_true(heap_reset());
        assert_int_equal(rc, ERR_NOMEM);
        description_text_fini(&room);
        assert_int_equal(heap_live(), live);
    }
    free(text);
    description_unref(d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_written),
        cmocka_unit_test(test_read_back),
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_no_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
