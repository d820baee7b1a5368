/* Tests the check spec parser with valid specs, invalid specs and their error messages, and random input. */
#include "model/spec/check_spec.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/array.h"
#include "base/rng.h"

static void test_valid_specs(void **state)
{
    static const struct {
        const char *in;
        enum check_type type;
        uint16_t port, expect, rise, fall;
        uint32_t interval_ms, timeout_ms, remove_ms;
        const char *host, *path;
    } rows[] = {
        {"http://:8080/healthz interval=10s timeout=2s rise=2 fall=3 expect=200", CHECK_HTTP, 8080, 200, 2, 3, 10000,
         2000, 0, "", "/healthz"},
        {"http://", CHECK_HTTP, 0, 0, 2, 3, 1500, 10000, 0, "", "/"},
        {"http:///status?full=1", CHECK_HTTP, 0, 0, 2, 3, 1500, 10000, 0, "", "/status?full=1"},
        {"https://api.example.org:8443/", CHECK_HTTPS, 8443, 0, 2, 3, 1500, 10000, 0, "api.example.org", "/"},
        {"http://[2001:db8::1]:80/x", CHECK_HTTP, 80, 0, 2, 3, 1500, 10000, 0, "2001:db8::1", "/x"},
        {"tcp://:8080 interval=5s", CHECK_TCP, 8080, 0, 2, 3, 5000, 5000, 0, "", ""},
        {"tcp://10.1.2.3 interval=100ms", CHECK_TCP, 0, 0, 2, 3, 100, 100, 0, "10.1.2.3", ""},
        {"tcp://:1 rise=100 fall=1 remove=10m interval=24h timeout=10m", CHECK_TCP, 1, 0, 100, 1, 86400000, 600000,
         600000, "", ""},
        {"tcp://:1 remove=1m", CHECK_TCP, 1, 0, 2, 3, 1500, 10000, 60000, "", ""},
        {"tls://:1", CHECK_TLS, 1, 0, 2, 3, 1500, 10000, 0, "", ""},
        {"tcp://:1 timeout=1s", CHECK_TCP, 1, 0, 2, 3, 10000, 1000, 0, "", ""},
        {"script:disk", CHECK_SCRIPT, 0, 0, 2, 3, 10000, 0, 0, "", "disk"},
        {"grpc://:9000/shop.Cart interval=5s", CHECK_GRPC, 9000, 0, 2, 3, 5000, 5000, 0, "", "shop.Cart"},
        {"grpc://", CHECK_GRPC, 0, 0, 2, 3, 1500, 10000, 0, "", ""},
        {"grpcs://[2001:db8::1]:443/ insecure=yes", CHECK_GRPCS, 443, 0, 2, 3, 1500, 10000, 0, "2001:db8::1", ""},
        {"http://h/x interval=1s mode=consul", CHECK_HTTP, 80, 0, 1, 1, 1000, 10000, 0, "h", "/x"},
        {"https://u:1@p@h/a@b fall=2 mode=consul", CHECK_HTTPS, 443, 0, 1, 2, 10000, 10000, 0, "h", "/a@b"},
        {"http:///x mode=consul", CHECK_HTTP, 0, 0, 1, 1, 10000, 10000, 0, "", "/x"},
        {"http://h/?q=\"a rise=5", CHECK_HTTP, 0, 0, 5, 3, 10000, 10000, 0, "h", "/?q=\"a"},
        {"udp://:53 body=\"a  rise=5\"", CHECK_UDP, 53, 0, 2, 3, 10000, 10000, 0, "", ""},
        {"ttl 15s remove=10m", CHECK_TTL, 0, 0, 2, 3, 15000, 10000, 600000, "", ""},
        {"agent:http://[::1]:80/x remove=1m", CHECK_TTL, 0, 0, 2, 3, 86400000, 10000, 60000, "", ""},
        {"script:disk_free.sh interval=30s", CHECK_SCRIPT, 0, 0, 2, 3, 30000, 0, 0, "",
         "disk_free.sh"}, /* A timeout of 0 selects the one configured for the script. */
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct check_spec s;
        char strings[CHECK_STRINGS_MAX];
        struct err e = {.text = ""};
        if (check_spec_parse(rows[i].in, strings, &s, &e) != 0)
            fail_msg("%s: %s", rows[i].in, e.text);
        assert_int_equal(s.type, rows[i].type);
        assert_int_equal(s.port, rows[i].port);
        char expect[CHECK_SPEC_TEXT_MAX];
        check_option(&s, "expect", expect);
        assert_int_equal(atoi(expect), rows[i].expect);
        assert_int_equal(s.rise, rows[i].rise);
        assert_int_equal(s.fall, rows[i].fall);
        assert_int_equal(s.interval_ms, rows[i].interval_ms);
        assert_int_equal(s.timeout_ms, rows[i].timeout_ms);
        assert_int_equal(s.remove_ms, rows[i].remove_ms);
        assert_string_equal(s.host, rows[i].host);
        assert_string_equal(s.path, rows[i].path);
        assert_string_equal(s.text, rows[i].in);
    }
}

static void test_whitespace_and_options(void **state)
{
    struct check_spec s;
    char strings[CHECK_STRINGS_MAX];
    assert_int_equal(check_spec_parse("  tcp://:1 \t interval=5s  ", strings, &s, NULL), 0);
    assert_string_equal(s.text, "tcp://:1 interval=5s");
    assert_int_equal(check_spec_parse("script:x", strings, &s, NULL), 0);
    assert_string_equal(s.script, "x");
    assert_int_equal(s.timeout_ms, 0);
    assert_int_equal(check_spec_parse("https://:8443/ insecure=yes", strings, &s, NULL), 0);
    assert_true(s.is_insecure);
    assert_int_equal(check_spec_parse("https://:8443/", strings, &s, NULL), 0);
    assert_false(s.is_insecure);
}

static void test_invalid_specs(void **state)
{
    static const struct {
        const char *in, *word;
    } rows[] = {
        {"", "expected"},
        {"   ", "expected"},
        {"ping", "ping"},
        {"HTTP://x", "HTTP"},
        {"ftp://x/", "ftp"},
        {"grpc://x?service", "grpc://[host][:port][/service]"},
        {"grpc://:9000/service insecure=yes", "insecure"},
        {"http://:0/", "port"},
        {"http://:65536/", "port"},
        {"http://:/", "port"},
        {"http://:80x/", "port"},
        {"http://a b/", "b/"},
        {"tcp://user:secret@host", "expected"},
        {"http://u:secret@h:0/", "port"},
        {"http://u:secret/x@h/", "port"},
        {"htp://u:secret@h/", "expected"},
        {"http:// header=\"A: secret\\r\\nB: c\"", "control"},
        {"http:// header=\"A: secret\\x00\"", "control"},
        {"http:// header=secret", "Name: value"},
        {"http:// header=A: secret", "with spaces"},
        {"http:// header=content-length:5", "Content-Length"},
        {"http:// body=\"secret", "closing quote"},
        {"http:// body=\"secret\"x", "closing quote"},
        {"http:// body=\"\\x1\"", "escapes"},
        {"http:// body=\"\\", "escapes"},
        {"http:// method=\"GET /x\"", "method"},
        {"http:// method=HEAD match=x", "HEAD"},
        {"http:// expect=200,", "HTTP status"},
        {"http:// expect=20x", "HTTP status"},
        {"http:// redirects=11", "0 to 10"},
        {"tls:// sni=a/b", "host name"},
        {"tcp:// sni=a", "sni"},
        {"tcp:// warn_after=4", "fall=3"},
        {"ttl 1s initial=up", "passing"},
        {"http://[::1/", "[IPv6]"},
        {"http://[]/", "[IPv6]"},
        {"http://[1234]/", "[IPv6]"},
        {"http://.x/", "host"},
        {"http://-x/", "host"},
        {"http://x?y", "[/path]"},
        {"tcp://:80/path", "tcp://[host][:port]"},
        {"ttl", "duration"},
        {"ttl 0", "duration"},
        {"ttl 99ms", "duration"},
        {"ttl 50d", "duration"},
        {"ttl x", "duration"},
        {"ttl 15s interval=1s", "valid options are remove"},
        {"ttl 15s 16s", "valid options are remove"},
        {"agent:", "agent:NAME"},
        {"agent:http://user@host", "agent:NAME"},
        {"agent:x 15s", "valid options are remove"},
        {"script:", "script:NAME"},
        {"script:../etc", "script:NAME"},
        {"script:a;b", "script:NAME"},
        {"script:/bin/sh", "script:NAME"},
        {"tcp://:1 interval=99ms", "100ms to 49d"},
        {"tcp://:1 interval=50d", "100ms to 49d"},
        {"tcp://:1 interval=", "interval"},
        {"tcp://:1 timeout=9ms", "timeout"},
        {"tcp://:1 timeout=11m", "timeout"},
        {"tcp://:1 rise=0", "rise"},
        {"tcp://:1 fall=101", "fall"},
        {"tcp://:1 fall=-1", "fall"},
        {"tcp://:1 expect=200", "expect"},
        {"http://:1/ expect=99", "HTTP status"},
        {"http://:1/ expect=600", "HTTP status"},
        {"tcp://:1 rise=2 rise=2", "twice"},
        {"http://:1/ insecure=yes", "insecure"},
        {"https://:1/ insecure=no", "expected yes"},
        {"tcp://:1 remove=999ms", "remove"},
        {"tcp://:1 rise", "key=value"},
        {"tcp://:1 =", "key=value"},
        {"tcp://:1 Rise=2", "Rise"},
        {"tcp://:1 \x01", "printable"},
        {"tcp://h\xc3\xb6st", "printable"},
        {"tcp://:1\n", "printable"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct check_spec s;
        char strings[CHECK_STRINGS_MAX];
        struct err e = {.text = ""};
        int rc = check_spec_parse(rows[i].in, strings, &s, &e);
        if (rc != ERR_BADARG || strstr(e.text, rows[i].word) == NULL || strstr(e.text, "secret") != NULL)
            fail_msg("\"%s\": code %d, text \"%s\", expected \"%s\"", rows[i].in, rc, e.text, rows[i].word);
    }
}

static void test_limits(void **state)
{
    char text[CHECK_SPEC_TEXT_MAX + 16];
    char strings[CHECK_STRINGS_MAX];
    struct check_spec s;
    int n = snprintf(text, sizeof(text), "http://h/");
    memset(text + n, 'p', CHECK_PATH_MAX - 2);
    text[n + CHECK_PATH_MAX - 2] = '\0'; /* With its leading slash, the path has the maximum length. */
    assert_int_equal(check_spec_parse(text, strings, &s, NULL), 0);
    assert_int_equal(strlen(s.path), CHECK_PATH_MAX - 1);
    text[n + CHECK_PATH_MAX - 2] = 'p';
    text[n + CHECK_PATH_MAX - 1] = '\0';
    assert_int_equal(check_spec_parse(text, strings, &s, NULL), ERR_LIMIT);

    n = snprintf(text, sizeof(text), "tcp://");
    memset(text + n, 'h', CHECK_HOST_MAX - 1);
    text[n + CHECK_HOST_MAX - 1] = '\0';
    assert_int_equal(check_spec_parse(text, strings, &s, NULL), 0);
    text[n + CHECK_HOST_MAX - 1] = 'h';
    text[n + CHECK_HOST_MAX] = '\0';
    assert_int_equal(check_spec_parse(text, strings, &s, NULL), ERR_BADARG);

    n = snprintf(text, sizeof(text), "script:");
    memset(text + n, 's', CHECK_SCRIPT_NAME_MAX + 1);
    text[n + CHECK_SCRIPT_NAME_MAX] = '\0';
    assert_int_equal(check_spec_parse(text, strings, &s, NULL), 0);
    text[n + CHECK_SCRIPT_NAME_MAX] = 's';
    text[n + CHECK_SCRIPT_NAME_MAX + 1] = '\0';
    assert_int_equal(check_spec_parse(text, strings, &s, NULL), ERR_BADARG);

    memset(text, 'x', sizeof(text));
    text[CHECK_SPEC_TEXT_MAX] = '\0';
    assert_int_equal(check_spec_parse(text, strings, &s, NULL), ERR_LIMIT);
}

static void assert_same(const struct check_spec *a, const struct check_spec *b)
{
    assert_string_equal(a->text, b->text);
    assert_string_equal(a->host, b->host);
    assert_string_equal(a->path, b->path);
    assert_string_equal(a->script, b->script);
    assert_memory_equal(&a->interval_ms, &b->interval_ms,
                        offsetof(struct check_spec, is_insecure) - offsetof(struct check_spec, interval_ms));
    assert_int_equal(a->is_insecure, b->is_insecure);
}

/* The buffer size from check_strings_size() suffices for the longest host, path and script name, and for invalid
 * input. */
static void test_string_buffer_is_large_enough(void **state)
{
    static const char *const shapes[] = {"http://%h/%p",
                                         " \t http://[::%a]/%p  interval=5s ",
                                         "https://%h:65535/%p x",
                                         "tcp://%h",
                                         "script:%s",
                                         "script:%s%s",
                                         "http://%h%h/%p%p"};
    for (size_t i = 0; i < ARRAY_LEN(shapes); i++) {
        char text[4 * CHECK_SPEC_TEXT_MAX];
        size_t len = 0;
        for (const char *at = shapes[i]; *at != '\0'; at++) {
            static const struct {
                char letter;
                size_t n;
            } runs[] = {{'h', CHECK_HOST_MAX - 1}, {'p', CHECK_PATH_MAX - 8}, {'a', 40}, {'s', CHECK_SCRIPT_NAME_MAX}};
            if (*at != '%') {
                text[len++] = *at;
                continue;
            }
            at++;
            for (size_t k = 0; k < ARRAY_LEN(runs); k++)
                if (runs[k].letter == *at) {
                    memset(text + len, *at, runs[k].n);
                    len += runs[k].n;
                }
        }
        text[len] = '\0';
        size_t size = check_strings_size(text);
        assert_in_range(size, 1, CHECK_STRINGS_MAX);
        struct check_spec s;
        char *strings = malloc(size + 64);
        assert_non_null(strings);
        memset(strings + size, '!', 64);
        int rc = check_spec_parse(text, strings, &s, NULL);
        assert_true((rc == 0) == (i < 2 || i == 3 || i == 4));
        for (size_t k = 0; k < 64; k++)
            assert_int_equal(strings[size + k], '!');
        free(strings);
    }
}

/* Parses random sequences of tokens. For each accepted spec, parsing its normalized text must give the same spec. */
static void test_random_specs_round_trip(void **state)
{
    static const char *const words[] = {"http://", "tcp://",    "ttl",     " ",       "15s",  ":",   "80",
                                        "/",       "interval=", "rise=",   "1",       "[",    "::1", "]",
                                        "script:", "a",         "expect=", "remove=", "\x80", "=",   "grpc://"};
    struct rng rng = {.state = 1};
    unsigned accepted = 0;
    for (int round = 0; round < 50000; round++) {
        char text[256] = "";
        struct check_spec *s, *again;
        for (uint32_t n = rng_below(&rng, 10); n > 0; n--)
            strcat(text, words[rng_below(&rng, ARRAY_LEN(words))]);
        if (check_spec_new(text, &s, NULL) != 0)
            continue;
        accepted++;
        assert_int_equal(check_spec_new(s->text, &again, NULL), 0);
        assert_same(s, again);
        free(s);
        free(again);
    }
    assert_true(accepted > 100);
}

static void test_only_tcp_and_tls_have_a_stream_payload(void **state)
{
    static const struct {
        const char *text;
        bool has_payload;
    } rows[] = {
        {"tcp://:1 body=a", true},
        {"tls://:1 match=a", true},
        {"tcp://:1", false},
        {"udp://:1 body=a", false},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char strings[CHECK_STRINGS_MAX];
        struct check_spec s;
        assert_int_equal(check_spec_parse(rows[i].text, strings, &s, NULL), 0);
        assert_int_equal(s.has_stream_payload, rows[i].has_payload);
    }
}

static void test_ttl_may_be_at_its_limits(void **state)
{
    char strings[CHECK_STRINGS_MAX];
    struct check_spec s;
    assert_int_equal(check_spec_parse("ttl 100ms", strings, &s, NULL), 0);
    assert_int_equal(check_spec_parse("ttl 49d", strings, &s, NULL), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_valid_specs),
        cmocka_unit_test(test_whitespace_and_options),
        cmocka_unit_test(test_invalid_specs),
        cmocka_unit_test(test_limits),
        cmocka_unit_test(test_string_buffer_is_large_enough),
        cmocka_unit_test(test_random_specs_round_trip),
        cmocka_unit_test(test_only_tcp_and_tls_have_a_stream_payload),
        cmocka_unit_test(test_ttl_may_be_at_its_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
