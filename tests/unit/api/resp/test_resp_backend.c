/* Tests that the RESP back end of the writer fills in lengths, and maps each type to RESP2 and RESP3. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "api/resp/resp_backend.h"

static void write_sample(struct writer *w)
{
    writer_open_map(w, NULL);
    writer_bool(w, "a", true);
    writer_bool(w, "b", false);
    writer_null(w, "c");
    writer_open_array(w, "d");
    writer_number(w, NULL, UINT64_MAX);
    writer_open_map(w, NULL);
    writer_close_map(w);
    writer_close_array(w);
    writer_key(w, "e\"");
    writer_text(w, NULL, "");
    writer_close_map(w);
}

static void assert_sample(bool is_resp3, const char *expected)
{
    struct buf out = {.limit = 0};
    struct resp_backend backend;
    write_sample(resp_backend_init(&backend, &(struct resp_writer){.out = &out, .is_resp3 = is_resp3}));
    assert_string_equal(buf_cstr(&out), expected);
    buf_fini(&out);
}

static void resp3_keeps_the_types(void **state)
{
    assert_sample(true, "%5\r\n$1\r\na\r\n#t\r\n$1\r\nb\r\n#f\r\n$1\r\nc\r\n_\r\n"
                        "$1\r\nd\r\n*2\r\n:18446744073709551615\r\n%0\r\n$2\r\ne\"\r\n$0\r\n\r\n");
}

static void resp2_gets_arrays_and_integers(void **state)
{
    assert_sample(false, "*10\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:0\r\n$1\r\nc\r\n$-1\r\n"
                         "$1\r\nd\r\n*2\r\n:18446744073709551615\r\n*0\r\n$2\r\ne\"\r\n$0\r\n\r\n");
}

static void longer_headers_move_the_elements(void **state)
{
    static const unsigned lengths[] = {0, 9, 10, 99, 100, 1000};
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++) {
        struct buf out = {.limit = 0};
        struct buf expected = {.limit = 0};
        struct resp_writer resp = {.out = &out};
        struct resp_backend backend;
        struct writer *w = resp_backend_init(&backend, &resp);
        resp_simple(&resp, "OK");
        buf_printf(&expected, "+OK\r\n*2\r\n*%u\r\n", lengths[i]);
        writer_open_array(w, NULL);
        writer_open_array(w, NULL);
        for (unsigned n = 0; n < lengths[i]; n++) {
            writer_number(w, NULL, n);
            buf_printf(&expected, ":%u\r\n", n);
        }
        writer_close_array(w);
        writer_number(w, NULL, 7);
        writer_close_array(w);
        buf_puts(&expected, ":7\r\n");
        assert_string_equal(buf_cstr(&out), buf_cstr(&expected));
        buf_fini(&out);
        buf_fini(&expected);
    }
}

/* The limit is hit at every possible byte, also while a header grows. */
static void a_full_buffer_fails_within_its_limit(void **state)
{
    const size_t full_len = 91;
    for (size_t limit = 1; limit <= full_len; limit++) {
        struct buf out = {.limit = limit};
        struct resp_backend backend;
        write_sample(resp_backend_init(&backend, &(struct resp_writer){.out = &out}));
        assert_int_equal(out.failed, limit < full_len);
        assert_in_range(out.len, 0, limit);
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(resp3_keeps_the_types),
        cmocka_unit_test(resp2_gets_arrays_and_integers),
        cmocka_unit_test(longer_headers_move_the_elements),
        cmocka_unit_test(a_full_buffer_fails_within_its_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
