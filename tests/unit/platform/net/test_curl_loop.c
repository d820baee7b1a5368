/* Tests how transfers to a real HTTP server get the addresses of its host name, on virtual time. */
#include <netdb.h>
#include <sched.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "platform/net/curl_loop.h"
#include "tests/lib/c/virtual_timers.h"
#include "tests/lib/fakes/http_target.h"

#define RUNNING      (-1)
#define PAUSE_MAX_MS 250

static struct {
    struct ev_loop *loop;
    struct http_target *target;
    struct curl_loop *transfers;
    CURL *easy;
    int code; /* of the latest transfer, or RUNNING */
    unsigned n_threads;
    atomic_uint n_lookups;
    atomic_bool is_resolver_slow;
    sem_t may_answer;
} f;

/* ── the resolver ── */

int __real_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out);
int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out);

/* Every name has two addresses, and the server listens only on the second. */
int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out)
{
    if ((hints->ai_flags & AI_NUMERICHOST) != 0)
        return __real_getaddrinfo(host, port, hints, out);
    bool is_slow = f.is_resolver_slow;
    f.n_lookups++;
    if (is_slow)
        sem_wait(&f.may_answer);
    const struct addrinfo numeric = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
    int rc = __real_getaddrinfo("127.0.0.2", port, &numeric, out);
    return rc != 0 ? rc : __real_getaddrinfo("127.0.0.1", port, &numeric, &(*out)->ai_next);
}

/* ── fixture ── */

static unsigned count_threads(void)
{
    struct stat tasks;
    assert_int_equal(stat("/proc/self/task", &tasks), 0);
    return (unsigned)tasks.st_nlink - 2;
}

static void on_done(void *arg, CURL *easy, CURLcode code)
{
    assert_int_equal(f.code, RUNNING);
    f.code = (int)code;
}

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    sem_init(&f.may_answer, 0, 0);
    virtual_timers_reset(1000);
    f.n_threads = count_threads();
    f.loop = ev_loop_new(0);
    f.target = http_target_new(f.loop, AF_INET);
    assert_int_equal(curl_loop_new(f.loop, 1, on_done, NULL, &f.transfers), 0);
    f.easy = curl_easy_init();
    curl_easy_setopt(f.easy, CURLOPT_PROXY, "");
    curl_easy_setopt(f.easy, CURLOPT_FORBID_REUSE, 1L);
    return 0;
}

static int teardown(void **state)
{
    for (unsigned i = 0; i <= f.n_lookups; i++)
        sem_post(&f.may_answer);
    while (count_threads() > f.n_threads)
        sched_yield();
    curl_easy_cleanup(f.easy);
    curl_loop_free(f.transfers);
    http_target_free(f.target);
    ev_loop_destroy(f.loop);
    assert_int_equal(virtual_timers_next_ms(), UINT64_MAX);
    return 0;
}

/* Starts a transfer, with a deadline unless `timeout_ms` is 0. */
static int start(const char *host, const char *path, uint64_t timeout_ms)
{
    const struct curl_destination to = {.host = host, .port = http_target_port(f.target), .timeout_ms = timeout_ms};
    char url[64];
    snprintf(url, sizeof(url), "http://%s:%u%s", host, to.port, path);
    curl_easy_setopt(f.easy, CURLOPT_URL, url);
    f.code = RUNNING;
    return timeout_ms == 0 ? curl_loop_add(f.transfers, f.easy) : curl_loop_add_to(f.transfers, f.easy, &to);
}

/* Handles what has happened. The clock moves only for a short pause of libcurl, as before the next address. */
static void step(void)
{
    uint64_t pause_ms = virtual_timers_next_ms() - fake_now_ms;
    if (pause_ms <= PAUSE_MAX_MS)
        virtual_timers_advance(pause_ms);
    ev_run(f.loop, EVRUN_NOWAIT);
    sched_yield();
}

static int finish(void)
{
    while (f.code == RUNNING)
        step();
    return f.code;
}

static void fetch(const char *host)
{
    assert_int_equal(start(host, "/204", 0), 0);
    assert_int_equal(finish(), CURLE_OK);
}

static void start_slow_lookup(const char *path, uint64_t timeout_ms)
{
    unsigned n_before = f.n_lookups;
    f.is_resolver_slow = true;
    assert_int_equal(start("web.test", path, timeout_ms), 0);
    while (f.n_lookups == n_before)
        step();
}

static void expect_end_after(uint64_t ms, CURLcode code)
{
    virtual_timers_advance(ms - 1000);
    assert_int_equal(f.code, RUNNING);
    virtual_timers_advance(1100);
    assert_int_equal(f.code, code);
}

/* ── tests ── */

static void name_is_cached_for_a_minute(void **state)
{
    fetch("web.test");
    virtual_timers_advance(58000);
    fetch("web.test");
    assert_int_equal(f.n_lookups, 1);
    virtual_timers_advance(2000);
    fetch("web.test");
    assert_int_equal(f.n_lookups, 2);
}

static void transfer_may_outlast_its_cache(void **state)
{
    start_slow_lookup("/204", 3600000);
    virtual_timers_advance(60000);
    CURL *other = curl_easy_duphandle(f.easy);
    assert_int_equal(curl_loop_add(f.transfers, other), 0);
    curl_loop_remove(f.transfers, other);
    curl_easy_cleanup(other);
    sem_post(&f.may_answer);
    assert_int_equal(finish(), CURLE_OK);
}

static void address_and_localhost_need_no_lookup(void **state)
{
    fetch("127.0.0.1");
    fetch("localhost");
    fetch("a.localhost");
    assert_int_equal(f.n_lookups, 0);
}

static void lookup_counts_against_the_deadline(void **state)
{
    start_slow_lookup("/slow", 10000);
    virtual_timers_advance(4000);
    sem_post(&f.may_answer);
    while (http_target_requests(f.target) == 0)
        step();
    expect_end_after(6000, CURLE_OPERATION_TIMEDOUT);
}

static void hung_lookup_ends_at_the_deadline_or_after_30_seconds(void **state)
{
    start_slow_lookup("/204", 0);
    expect_end_after(30000, CURLE_COULDNT_RESOLVE_HOST);
    start_slow_lookup("/204", 3600000);
    expect_end_after(3600000, CURLE_OPERATION_TIMEDOUT);
}

static void removal_cancels_the_lookup(void **state)
{
    start_slow_lookup("/204", 0);
    curl_loop_remove(f.transfers, f.easy);
    virtual_timers_advance(3600000);
    assert_int_equal(f.code, RUNNING);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(name_is_cached_for_a_minute, setup, teardown),
        cmocka_unit_test_setup_teardown(transfer_may_outlast_its_cache, setup, teardown),
        cmocka_unit_test_setup_teardown(address_and_localhost_need_no_lookup, setup, teardown),
        cmocka_unit_test_setup_teardown(lookup_counts_against_the_deadline, setup, teardown),
        cmocka_unit_test_setup_teardown(hung_lookup_ends_at_the_deadline_or_after_30_seconds, setup, teardown),
        cmocka_unit_test_setup_teardown(removal_cancels_the_lookup, setup, teardown),
    };
    alarm(300); /* The clock stands still during a wait, so nothing else would end one that fails. */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
