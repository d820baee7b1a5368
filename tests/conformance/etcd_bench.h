/* Fixture with real etcd servers and the real client. Its calls block until they complete, so tests read sequentially.
 *
 *     struct etcd_fixture *b = fixture_open(&(struct etcd_fixture_options){.n = 3});
 *     assert_int_equal(fixture_write(b, "a", "1")->code, 0);
 *     fixture_close(b);
 *
 * Tests may wait in unbounded loops, because an alarm kills the program five minutes after fixture_open. */
#ifndef TESTS_CONFORMANCE_ETCD_BENCH_H
#define TESTS_CONFORMANCE_ETCD_BENCH_H

#include <ev.h>
#include <stdbool.h>
#include <stdint.h>

#include "etcd/io/client.h"
#include "tests/conformance/etcd_members.h"

#define BENCH_SKIPPED (getenv("ROLLCALL_TESTS_REQUIRED") != NULL ? 1 : 77)

/* Timeout for operations that should succeed. It is long enough for a busy host, so only a real failure reaches it. */
#define BENCH_WAIT_MS 60000

struct etcd_bench_options {
    unsigned n;
    const char *const *arguments; /* Extra command-line arguments for the etcd servers. */
    const struct tls_files *tls;  /* The client's TLS files. The fields below also configure the client. */
    const char *server_name, *user, *password;
};

struct bench_answer { /* Result of the latest etcd call. */
    bool is_there;
    int code;
    char why[ERR_TEXT_MAX], value[64];
    uint64_t member, leader;
    int64_t revision;
    bool has_no_space;
};

struct etcd_bench {
    struct ev_loop *loop;
    struct etcd_members *members;
    struct etcd *client;
    struct bench_answer answer;
};

struct bench_watch {
    struct etcd_bench *bench;
    struct etcd_watcher *watcher;
    const char *key;
    unsigned n;       /* Number of events received. */
    int64_t revision; /* Revision of the latest event. */
    int64_t next;     /* Revision at which the watch starts or resumes; 0 means the current one. */
    bool has_ended;
    int code;
    char why[ERR_TEXT_MAX];
};

bool bench_can_run(void); /* Prints a message and returns false if etcd is not installed. */
struct etcd_bench *bench_open(const struct etcd_bench_options *o);
void bench_close(struct etcd_bench *b); /* Stops the etcd servers. Accepts NULL. */
void bench_pass(struct etcd_bench *b, uint32_t ms);
/* Replaces the client with a new one that connects to the same etcd servers. */
void bench_reopen(struct etcd_bench *b, const struct etcd_bench_options *o);

const struct bench_answer *bench_put(struct etcd_bench *b, const char *key, const char *value, uint32_t timeout_ms);
/* Like fixture_put, but retries until the outcome is known. On a busy host, etcd can lose its leader at any time, which
 * leaves the outcome of a write unknown. */
const struct bench_answer *bench_write(struct etcd_bench *b, const char *key, const char *value);
const struct bench_answer *bench_read(struct etcd_bench *b, const char *key, uint32_t timeout_ms);
const struct bench_answer *bench_read_local(struct etcd_bench *b, const char *key, uint32_t timeout_ms);
const struct bench_answer *bench_status(struct etcd_bench *b, unsigned i);

/* Watches all keys with the prefix `key`, which may be "" and must outlive the watch. If `from` is 0, waits until the
 * watch is established. */
struct bench_watch *bench_watch(struct etcd_bench *b, const char *key, int64_t from);
/* Waits until the watch reaches `revision`. Restarts the watch if its etcd member becomes unavailable. */
void bench_await_revision(struct bench_watch *w, int64_t revision);
/* Waits for the watch to end, frees `w` and returns the watch's error code. */
int bench_await_end(struct bench_watch *w);
void bench_unwatch(struct etcd_bench *b, struct bench_watch *w);

#endif
