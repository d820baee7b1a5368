/* Tests export under allocation failures: the output is either complete or flagged as failed, and no memory leaks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "cli/export/format.h"
#include "tests/lib/c/heap.h"

static const char *const tags[] = {"v_2", "blue"};
static const struct meta meta[] = {{"k", "v"}};
static const struct port_input ports[] = {{"dns", "53/udp"}};
static const struct spec_input in = {.id = "a",
                                     .address = "10.0.0.5,2001:db8::5",
                                     .port = "80",
                                     .tags = tags,
                                     .n_tags = 2,
                                     .meta = meta,
                                     .n_meta = 1,
                                     .ports = ports,
                                     .n_ports = 1};
static const struct spec_limits limits = {8, 8, 8, 8, 4096, false};

/* Renders the service into `out`. Returns true if the output is complete. */
static bool write(const struct format *format, const struct catalog_service *s, struct buf *out)
{
    const struct format_options o = {.domain = "d", .ns = "n", .ttl_s = 1};
    struct buf warnings;
    struct format_run run = {.options = &o, .out = out, .warnings = &warnings};
    buf_init(&warnings, 0);
    if (format->begin != NULL)
        format->begin(&run);
    format->service(&run, s);
    if (format->end != NULL)
        format->end(&run);
    bool is_complete = !out->failed && !warnings.failed;
    buf_fini(&warnings);
    return is_complete;
}

static void output_is_complete_or_fails(void **state)
{
    struct catalog_instance i = {.state = STATE_PASSING};
    const struct catalog_service s = {"My_App", "my-app", &i, 1};
    assert_int_equal(spec_new(&in, &limits, &i.spec, NULL), 0);
    for (size_t f = 0; format_table[f] != NULL; f++) {
        struct buf expected, out;
        buf_init(&expected, 0);
        assert_true(write(format_table[f], &s, &expected));
        long live = heap_live();
        for (unsigned n = 0;; n++) {
            buf_init(&out, 0);
            heap_fail_at(n);
            bool is_complete = write(format_table[f], &s, &out);
            bool was_injected = heap_reset();
            assert_int_equal(is_complete, !was_injected);
            if (is_complete)
                assert_string_equal(buf_cstr(&out), buf_cstr(&expected));
            buf_fini(&out);
            assert_int_equal(heap_live(), live);
            if (!was_injected)
                break;
        }
        buf_fini(&expected);
    }
    spec_unref(i.spec);
}

static int text_read(void *arg, void *to, size_t cap, struct err *e)
{
    static const char text[] = "*6\r\n+id\r\n+a\r\n+address\r\n+10.0.0.5\r\n+port\r\n:80\r\n";
    memcpy(to, text, sizeof(text) - 1);
    return (int)sizeof(text) - 1;
}

static void parse_failure_does_not_leak(void **state)
{
    struct reply_source s;
    struct reply r;
    reply_source_init(&s, text_read, NULL);
    assert_int_equal(reply_read(&s, &r, NULL), 0);
    long live = heap_live();
    for (unsigned n = 0;; n++) {
        struct catalog_instance i;
        heap_fail_at(n);
        int rc = catalog_parse(&r, false, 0, &i, NULL);
        if (!heap_reset()) {
            assert_int_equal(rc, 0);
            spec_unref(i.spec);
            break;
        }
        assert_int_equal(rc, ERR_NOMEM);
        assert_int_equal(heap_live(), live);
    }
    reply_fini(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(output_is_complete_or_fails),
        cmocka_unit_test(parse_failure_does_not_leak),
    };
    return cmocka_run_group_tests_name("cli export memory", tests, NULL, NULL);
}
