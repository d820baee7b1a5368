/* Tests the request parser with each input split at every position and followed by a guard page. Also tests the reply
 * writer in RESP2 and RESP3. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "api/resp/resp.h"
#include "api/resp/resp_write.h"

#define MAX         4096 /* Maximum request size in these tests, in bytes. */
#define TRACE_MAX   8192
#define BUFFER_SIZE (4 * 4096)

static struct resp_request rq;

/* A buffer that is directly followed by an inaccessible page, so that an overread crashes. */
static char *guarded;

static int setup(void **state)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);

    guarded = mmap(NULL, BUFFER_SIZE + page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (guarded == MAP_FAILED || mprotect(guarded + BUFFER_SIZE, page, PROT_NONE) != 0)
        return -1;
    resp_request_init(&rq);
    return 0;
}

static int teardown(void **state)
{
    resp_request_fini(&rq);
    return munmap(guarded, BUFFER_SIZE);
}

static char *at_guard(const char *data, size_t len)
{
    assert_true(len <= BUFFER_SIZE);
    return memcpy(guarded + BUFFER_SIZE - len, data, len);
}

static void trace_bytes(char *trace, const char *text, size_t len)
{
    size_t at = strlen(trace);

    for (size_t i = 0; i < len && at < TRACE_MAX - 8; i++) {
        unsigned char c = (unsigned char)text[i];
        at += (size_t)snprintf(trace + at, 8, c < 0x20 || c > 0x7e ? "\\x%02x" : "%c", c);
    }
}

static void trace_string(char *trace, const char *text)
{
    trace_bytes(trace, text, strlen(text));
}

/* Feeds `data` to resp_parse() as a connection would: first `split` bytes, then `step` bytes at a time. Writes the
 * parsed requests and errors to `trace`. */
static void read_stream(const char *data, size_t len, size_t split, size_t step, char trace[TRACE_MAX])
{
    struct resp_progress progress = {0};
    size_t from = 0, until = split;
    struct err e;

    trace[0] = '\0';
    for (;;) {
        char *buffer = at_guard(data + from, until - from);
        int r = resp_parse(&progress, buffer, until - from, MAX, &rq, &e);
        if (r == ERR_MORE && until < len) {
            until = len - until > step ? until + step : len;
            continue;
        }
        if (r == ERR_MORE)
            break;
        if (r == 0)
            r = resp_terminate(&rq, true, &e);
        for (size_t i = 0; r == 0 && i < rq.n; i++) {
            trace_string(trace, i > 0 ? "|" : "");
            trace_bytes(trace, rq.args[i].text, rq.args[i].len);
            assert_int_equal(rq.args[i].text[rq.args[i].len], '\0');
        }
        if (r != 0) {
            trace_string(trace, rq.consumed > 0 ? "!" : "!!");
            trace_string(trace, err_prefix(r));
        }
        trace_string(trace, ";");
        if (r != 0 && rq.consumed == 0)
            return;
        from += rq.consumed;
    }
    if (from < until)
        trace_string(trace, "...");
}

#define S(text) text, sizeof(text) - 1

static const struct stream {
    const char *data;
    size_t len;
    const char *expected;
} streams[] = {
    {S("*1\r\n$4\r\nPING\r\n"), "PING;"},
    {S("*3\r\n$5\r\nRENEW\r\n$3\r\nweb\r\n$1\r\na\r\n*1\r\n$4\r\nPING\r\n"), "RENEW|web|a;PING;"},
    /* HTTP ends the connection, so that a web page cannot run the body of its request as commands. */
    {S("POST / HTTP/1.1\r\nPING\r\n"), "!!BADARG;"},
    {S("POST /\" http/1.\nPING\n"), "!!BADARG;"},
    {S("Host: a\r\nPING\r\n"), "!!BADARG;"},
    {S("HOST:\nPING\n"), "!!BADARG;"},
    {S("host\nhose: a\nPING HTTP/1.1\n"), "host;hose:|a;PING|HTTP/1.1;"},
    {S("*2\r\n$4\r\nPING\r\n$0\r\n\r\n"), "PING|;"},
    {S("*2\r\n$4\r\nPING\r\n$7\r\na\r\nb\xff\r\n\r\n"), "PING|a\\x0d\\x0ab\\xff\\x0d\\x0a;"},
    {S("*0\r\n*-1\r\nPING\r\n"), ";;PING;"},
    {S("PING\r\n"), "PING;"},
    {S("PING\n\n\r\n   \nPING\n"), "PING;;;;PING;"},
    {S("  REGISTER\tweb  10.0.0.1 80 \r\n"), "REGISTER|web|10.0.0.1|80;"},
    {S("A \"b c\" 'd \"e' f\n"), "A|b c|d \"e|f;"},
    {S("A \"\\x41\\n\\\"\\\\\\q\" 'it\\'s \\n'\n"), "A|A\\x0a\"\\q|it's \\n;"},
    {S("A \"\" ''\n"), "A||;"},
    {S("A \"open\nB\n"), "!BADARG;B;"},
    {S("A 'open\nB\n"), "!BADARG;B;"},
    {S("A \"x\"y\nB\n"), "!BADARG;B;"},
    {S("A \"\\x00\"\nB\n"), "!BADARG;B;"},
    {S("*1\r\n$3\r\na\0b\r\nB\n"), "!BADARG;B;"},
    {S("*1\r\n$4\r\nPING\r\nPI"), "PING;..."},
    {S("*1\n$4\nPING\n"), "!!BADARG;"},
    {S("*x\r\n"), "!!BADARG;"},
    {S("*\r\n"), "!!BADARG;"},
    {S("*1\r\n+4\r\n"), "!!BADARG;"},
    {S("*1\r\n$-1\r\n"), "!!BADARG;"},
    {S("*1\r\n$4\r\nPINGxx"), "!!BADARG;"},
    {S("*1\r\n$3\r\nPING\r\n"), "!!BADARG;"},
    {S("*1\rx"), "!!BADARG;"},
    {S("*000000000000000000000000000000000000001\r\n"), "!!BADARG;"},
    {S("*2049\r\n"), "!!LIMIT;"},
    {S("*99999999999999\r\n"), "!!LIMIT;"},
    {S("*1\r\n$4095\r\n"), "!!LIMIT;"},
    {S("*1\r\n$99999999999999\r\n"), "!!LIMIT;"},
};

static void every_stream_at_every_split(void **state)
{
    char trace[TRACE_MAX];

    for (size_t i = 0; i < sizeof(streams) / sizeof(streams[0]); i++) {
        for (size_t split = 0; split <= streams[i].len; split++) {
            read_stream(streams[i].data, streams[i].len, split, streams[i].len, trace);
            if (strcmp(trace, streams[i].expected) != 0)
                fail_msg("stream %zu split at %zu: \"%s\", expected \"%s\"", i, split, trace, streams[i].expected);
        }
    }
}

/* Simulates a slow client that sends one byte at a time. */
static void every_stream_byte_by_byte(void **state)
{
    char trace[TRACE_MAX];

    for (size_t i = 0; i < sizeof(streams) / sizeof(streams[0]); i++) {
        read_stream(streams[i].data, streams[i].len, 0, 1, trace);
        assert_string_equal(trace, streams[i].expected);
    }
}

static void inline_request_size_is_limited(void **state)
{
    struct resp_progress p = {0};
    char line[MAX + 2];
    struct err e;

    memset(line, 'x', sizeof(line));
    line[MAX - 1] = '\n';
    assert_int_equal(resp_parse(&p, line, MAX, MAX, &rq, &e), 0);
    assert_int_equal(rq.n, 1);
    assert_int_equal(rq.args[0].len, MAX - 1);
    line[MAX - 1] = 'x';
    assert_int_equal(resp_parse(&p, line, MAX - 1, MAX, &rq, &e), ERR_MORE);
    assert_int_equal(resp_parse(&p, line, MAX, MAX, &rq, &e), ERR_LIMIT);
    assert_int_equal(rq.consumed, 0);
    line[MAX] = '\n';
    assert_int_equal(resp_parse(&p, line, MAX + 1, MAX, &rq, &e), ERR_LIMIT);
    assert_non_null(strstr(e.text, "4096"));
}

static void bulk_string_size_is_limited(void **state)
{
    for (size_t extra = 0; extra <= 1; extra++) {
        struct resp_progress p = {0};
        size_t n = MAX - 11 - 2 + extra; /* Subtract the 11 header bytes and the final CRLF. */
        char data[MAX + 16];
        size_t len = (size_t)snprintf(data, sizeof(data), "*1\r\n$%zu\r\n", n);
        struct err e;

        assert_int_equal(len, 11);
        memset(data + len, 'x', n);
        memcpy(data + len + n, "\r\n", 2);
        assert_int_equal(resp_parse(&p, data, len + n + 2, MAX, &rq, &e), extra == 0 ? 0 : ERR_LIMIT);
    }
}

static void size_limit_covers_all_arguments(void **state)
{
    struct resp_progress p = {0};
    char data[BUFFER_SIZE];
    size_t len = (size_t)snprintf(data, sizeof(data), "*1000\r\n");
    struct err e;

    for (int i = 0; i < 1000; i++)
        len += (size_t)snprintf(data + len, sizeof(data) - len, "$4\r\nabcd\r\n");
    assert_int_equal(resp_parse(&p, data, len, MAX, &rq, &e), ERR_LIMIT);
    assert_int_equal(resp_parse(&p, data, len, BUFFER_SIZE, &rq, &e), 0);
    assert_int_equal(rq.n, 1000);
}

static void line_with_too_many_arguments_is_skipped(void **state)
{
    struct resp_progress p = {0};
    char line[2 * (RESP_ARGS_MAX + 1) + 1];
    struct err e;

    for (size_t i = 0; i + 1 < sizeof(line); i += 2)
        memcpy(line + i, "a ", 2);
    line[sizeof(line) - 1] = '\n';
    assert_int_equal(resp_parse(&p, line, sizeof(line), 2 * sizeof(line), &rq, &e), ERR_LIMIT);
    assert_int_equal(rq.consumed, sizeof(line));
    line[sizeof(line) - 3] = ' ';
    assert_int_equal(resp_parse(&p, line, sizeof(line), 2 * sizeof(line), &rq, &e), 0);
    assert_int_equal(rq.n, RESP_ARGS_MAX);
}

/* A long argument that arrives slowly is not parsed again until it is complete. */
static void incomplete_argument_is_not_reparsed(void **state)
{
    struct resp_progress p = {0};
    char data[MAX];
    size_t head = (size_t)snprintf(data, sizeof(data), "*1\r\n$3000\r\n");
    struct err e;

    memset(data + head, 'x', 3000);
    memcpy(data + head + 3000, "\r\n", 2);
    assert_int_equal(resp_parse(&p, data, head, MAX, &rq, &e), ERR_MORE);
    assert_int_equal(p.need, head + 3002);
    data[0] = '?'; /* If parsed again, this would be taken for an inline command. */
    assert_int_equal(resp_parse(&p, data, head + 3001, MAX, &rq, &e), ERR_MORE);
    data[0] = '*';
    assert_int_equal(resp_parse(&p, data, head + 3002, MAX, &rq, &e), 0);
    assert_int_equal(p.need, 0);
}

/* A request that has to wait is parsed again later, so parsing must not modify the buffer. */
static void parsing_does_not_modify_input(void **state)
{
    struct resp_progress p = {0};
    char data[] = "*2\r\n$4\r\nPING\r\n$2\r\nab\r\n", copy[sizeof(data)];
    struct err e;

    memcpy(copy, data, sizeof(data));
    for (int i = 0; i < 2; i++) {
        assert_int_equal(resp_parse(&p, data, sizeof(data) - 1, MAX, &rq, &e), 0);
        assert_memory_equal(data, copy, sizeof(data));
        assert_int_equal(rq.consumed, sizeof(data) - 1);
    }
}

static void write_everything(struct resp_writer *w)
{
    resp_simple(w, "OK");
    resp_error(w, "BADARG", "a\r\nb\xff\xc3\xa4\xc3");
    resp_int(w, 0);
    resp_int(w, UINT64_MAX);
    resp_bulk(w, "a\0b", 3);
    resp_text(w, "");
    resp_text(w, NULL);
    resp_array(w, 2);
    resp_push(w, 4);
}

static void replies_in_both_protocols(void **state)
{
    static const char resp2[] =
        "+OK\r\n-BADARG "
        "a??b?\xc3\xa4?\r\n:0\r\n:18446744073709551615\r\n$3\r\na\0b\r\n$0\r\n\r\n$-1\r\n*2\r\n*4\r\n";
    static const char resp3[] =
        "+OK\r\n-BADARG "
        "a??b?\xc3\xa4?\r\n:0\r\n:18446744073709551615\r\n$3\r\na\0b\r\n$0\r\n\r\n_\r\n*2\r\n>4\r\n";
    struct buf out;

    buf_init(&out, 0);
    write_everything(&(struct resp_writer){.out = &out});
    assert_int_equal(out.len, sizeof(resp2) - 1);
    assert_memory_equal(out.data, resp2, out.len);
    buf_reset(&out);
    write_everything(&(struct resp_writer){.out = &out, .is_resp3 = true});
    assert_int_equal(out.len, sizeof(resp3) - 1);
    assert_memory_equal(out.data, resp3, out.len);
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_stream_at_every_split),
        cmocka_unit_test(every_stream_byte_by_byte),
        cmocka_unit_test(inline_request_size_is_limited),
        cmocka_unit_test(bulk_string_size_is_limited),
        cmocka_unit_test(size_limit_covers_all_arguments),
        cmocka_unit_test(line_with_too_many_arguments_is_skipped),
        cmocka_unit_test(incomplete_argument_is_not_reparsed),
        cmocka_unit_test(parsing_does_not_modify_input),
        cmocka_unit_test(replies_in_both_protocols),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
