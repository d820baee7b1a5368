/* Tests how transfers get the addresses of host names, on virtual time. libcurl is real but gets no socket, so a
 * transfer that has an address ends with CURLE_COULDNT_CONNECT. The lookups are fakes. */
#include <arpa/inet.h>
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/buf.h"
#include "platform/net/curl_loop.h"
#include "platform/net/dial.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/virtual_timers.h"

#define HOUR_MS  3600000
#define RESOLVED "use web.test:80:10.0.0.1; no connection; "

static struct {
    struct curl_loop *loop;
    CURL *easy;
    struct buf log;
    long timeout_ms, n_blocks;
    CURLoption rejected; /* for lack of memory */
    struct {
        dial_done_fn *done;
        dial_filter_fn *filter;
        void *arg;
        const void *filter_arg;
        bool is_running;
        int rc;
    } lookup;
} f;

/* ── fakes ── */

CURLcode __real_curl_easy_setopt(CURL *easy, CURLoption option, ...);
CURLcode __wrap_curl_easy_setopt(CURL *easy, CURLoption option, ...);

CURLcode __wrap_curl_easy_setopt(CURL *easy, CURLoption option, ...)
{
    va_list args;
    va_start(args, option);
    bool is_number = option < CURLOPTTYPE_OBJECTPOINT;
    long number = is_number ? va_arg(args, long) : 0;
    void *pointer = is_number ? NULL : va_arg(args, void *);
    va_end(args);
    if (option == f.rejected)
        return CURLE_OUT_OF_MEMORY;
    if (option == CURLOPT_TIMEOUT_MS)
        f.timeout_ms = number;
    if (option == CURLOPT_RESOLVE && pointer != NULL)
        buf_printf(&f.log, "use %s; ", ((struct curl_slist *)pointer)->data);
    if (is_number)
        return __real_curl_easy_setopt(easy, option, number);
    return __real_curl_easy_setopt(easy, option, pointer);
}

/* These functions take the place of dial.c. */

int dial_start(struct ev_loop *loop, const char *host, uint16_t port, uint32_t timeout_ms, dial_done_fn *done,
               void *arg, struct dial **out)
{
    if (f.lookup.rc != 0)
        return f.lookup.rc;
    buf_printf(&f.log, "look up %s; ", host);
    f.lookup.done = done;
    f.lookup.arg = arg;
    f.lookup.is_running = true;
    *out = (struct dial *)&f.lookup;
    return 0;
}

void dial_set_filter(struct dial *d, dial_filter_fn *filter, const void *arg)
{
    f.lookup.filter = filter;
    f.lookup.filter_arg = arg;
}

void dial_cancel(struct dial *d)
{
    if (d == NULL)
        return;
    assert_true(f.lookup.is_running);
    f.lookup.is_running = false;
}

static curl_socket_t deny_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *address)
{
    return CURL_SOCKET_BAD;
}

static void on_done(void *arg, CURL *easy, CURLcode code)
{
    static const char *const names[CURL_LAST] = {[CURLE_COULDNT_CONNECT] = "no connection",
                                                 [CURLE_COULDNT_RESOLVE_HOST] = "unknown host",
                                                 [CURLE_OPERATION_TIMEDOUT] = "timeout",
                                                 [CURLE_OUT_OF_MEMORY] = "no memory"};
    buf_printf(&f.log, "%s; ", names[code] != NULL ? names[code] : curl_easy_strerror(code));
}

/* ── fixture ── */

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    f.n_blocks = heap_live();
    virtual_timers_reset(1000);
    assert_non_null(buf_reserve(&f.log, 1024)); /* The fakes must work while allocations fail. */
    assert_int_equal(curl_loop_new(NULL, 1, on_done, NULL, &f.loop), 0);
    f.easy = curl_easy_init();
    curl_easy_setopt(f.easy, CURLOPT_PROXY, "");
    curl_easy_setopt(f.easy, CURLOPT_OPENSOCKETFUNCTION, deny_socket);
    curl_easy_setopt(f.easy, CURLOPT_URL, "http://web.test/");
    return 0;
}

static int teardown(void **state)
{
    assert_false(f.lookup.is_running);
    curl_easy_cleanup(f.easy);
    curl_loop_free(f.loop);
    assert_int_equal(virtual_timers_next_ms(), UINT64_MAX);
    buf_fini(&f.log);
    assert_int_equal(heap_live(), f.n_blocks);
    return 0;
}

static void expect(const char *log)
{
    assert_string_equal(buf_cstr(&f.log), log);
    buf_reset(&f.log);
}

static void expect_after(uint64_t ms, const char *log)
{
    virtual_timers_advance(ms);
    expect(log);
}

static void add(void)
{
    assert_int_equal(curl_loop_add(f.loop, f.easy), 0);
}

static void add_with_deadline(void)
{
    const struct curl_destination to = {.host = "web.test", .port = 80, .timeout_ms = HOUR_MS};
    assert_int_equal(curl_loop_add_to(f.loop, f.easy, &to), 0);
}

static void find_address(const char *address)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    const void *found = &v4;
    if (inet_pton(AF_INET, address, &v4.sin_addr) != 1 && inet_pton(AF_INET6, address, &v6.sin6_addr) == 1)
        found = &v6;
    assert_non_null(f.lookup.filter(f.lookup.filter_arg, found));
}

static void end_lookup(int os_errno)
{
    assert_true(f.lookup.is_running);
    f.lookup.is_running = false;
    f.lookup.done(f.lookup.arg, ERR_UNAVAILABLE, os_errno, "");
}

static void resolve(void)
{
    expect_after(0, "look up web.test; ");
    find_address("10.0.0.1");
    end_lookup(0);
    expect_after(0, RESOLVED);
}

/* ── tests ── */

static void name_is_cached_for_a_minute(void **state)
{
    add();
    resolve();
    assert_int_equal(f.timeout_ms, 0);
    virtual_timers_advance(59999);
    add();
    expect_after(0, "no connection; ");
    virtual_timers_advance(1);
    add();
    resolve();
}

static void transfer_may_outlast_its_cache(void **state)
{
    CURL *other = curl_easy_duphandle(f.easy);
    add_with_deadline();
    expect_after(60000, "look up web.test; ");
    assert_int_equal(curl_loop_add(f.loop, other), 0);
    curl_loop_remove(f.loop, other);
    curl_easy_cleanup(other);
    find_address("10.0.0.1");
    end_lookup(0);
    expect_after(0, RESOLVED);
}

static void transfer_gets_all_addresses(void **state)
{
    curl_easy_setopt(f.easy, CURLOPT_URL, "https://web.test/");
    add();
    expect("look up web.test; ");
    find_address("2001:db8::1");
    find_address("10.0.0.1");
    end_lookup(0);
    curl_loop_remove(f.loop, f.easy);
    expect_after(HOUR_MS, "use web.test:443:[2001:db8::1],10.0.0.1; ");
}

static void address_needs_no_lookup(void **state)
{
    static const char *const urls[] = {"http://10.0.0.1/", "http://[2001:db8::1]/"};
    for (size_t i = 0; i < ARRAY_LEN(urls); i++) {
        curl_easy_setopt(f.easy, CURLOPT_URL, urls[i]);
        add();
        curl_loop_remove(f.loop, f.easy);
        expect("");
    }
}

static void localhost_needs_no_lookup(void **state)
{
    curl_easy_setopt(f.easy, CURLOPT_URL, "http://localhost:81/");
    add();
    curl_loop_remove(f.loop, f.easy);
    expect("use localhost:81:127.0.0.1,[::1]; ");
}

static void name_below_localhost_needs_no_lookup(void **state)
{
    curl_easy_setopt(f.easy, CURLOPT_URL, "http://a.localhost/");
    add();
    curl_loop_remove(f.loop, f.easy);
    expect("use a.localhost:80:127.0.0.1,[::1]; ");
}

static void lookup_counts_against_the_deadline(void **state)
{
    add_with_deadline();
    assert_int_equal(f.timeout_ms, HOUR_MS);
    expect("");
    virtual_timers_advance(500);
    resolve();
    assert_int_equal(f.timeout_ms, HOUR_MS - 500);
}

static void hung_lookup_ends_at_the_deadline_or_after_30_seconds(void **state)
{
    add();
    expect_after(29999, "look up web.test; ");
    expect_after(1, "unknown host; ");
    add_with_deadline();
    expect_after(HOUR_MS - 1, "look up web.test; ");
    expect_after(1, "timeout; ");
}

static void failed_lookup_ends_the_transfer(void **state)
{
    add();
    end_lookup(EHOSTUNREACH);
    expect_after(HOUR_MS, "look up web.test; unknown host; ");
}

static void removal_cancels_the_lookup(void **state)
{
    add();
    curl_loop_remove(f.loop, f.easy);
    expect_after(HOUR_MS, "look up web.test; ");
}

static void lack_of_resources_is_reported_once(void **state)
{
    struct curl_loop *other;
    heap_fail_at(0);
    assert_int_equal(curl_loop_new(NULL, 1, on_done, NULL, &other), ERR_NOMEM);
    heap_fail_at(0);
    assert_int_equal(curl_loop_add(f.loop, f.easy), ERR_NOMEM);
    f.lookup.rc = ERR_IO;
    assert_int_equal(curl_loop_add(f.loop, f.easy), ERR_NOMEM);
    add();
    expect_after(0, "no memory; ");

    f.lookup.rc = 0;
    add();
    heap_fail_at(0);
    expect_after(0, "look up web.test; ");
    end_lookup(0);
    assert_true(heap_reset());
    expect_after(0, "no memory; ");
}

static void handle_is_not_used_with_part_of_its_restrictions(void **state)
{
    static const CURLoption options[] = {CURLOPT_SSLVERSION, CURLOPT_CAINFO, CURLOPT_CAPATH, CURLOPT_SSL_CTX_FUNCTION,
                                         CURLOPT_SSL_CTX_DATA};
    assert_true(curl_loop_set_trust(f.easy, NULL));
    for (size_t i = 0; i < ARRAY_LEN(options); i++) {
        f.rejected = options[i];
        assert_false(curl_loop_set_trust(f.easy, NULL));
    }
    f.rejected = CURLOPT_SHARE;
    assert_int_equal(curl_loop_add(f.loop, f.easy), ERR_NOMEM);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(name_is_cached_for_a_minute),        TEST(transfer_may_outlast_its_cache),
        TEST(transfer_gets_all_addresses),        TEST(address_needs_no_lookup),
        TEST(localhost_needs_no_lookup),          TEST(name_below_localhost_needs_no_lookup),
        TEST(lookup_counts_against_the_deadline), TEST(hung_lookup_ends_at_the_deadline_or_after_30_seconds),
        TEST(failed_lookup_ends_the_transfer),    TEST(removal_cancels_the_lookup),
        TEST(lack_of_resources_is_reported_once), TEST(handle_is_not_used_with_part_of_its_restrictions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
