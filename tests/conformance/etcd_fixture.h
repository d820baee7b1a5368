/* Fixture with real etcd servers and the real client. Its calls block until they complete, so tests read sequentially.
 *
 *     struct etcd_fixture *b = fixture_open(&(struct etcd_fixture_options){.n = 3});
 *     assert_int_equal(fixture_write(b, "a", "1")->code, 0);
 *     fixture_close(b);
 *
 * Tests may wait in unbounded loops, because an alarm kills the program five minutes after fixture_open. */
#ifndef TESTS_CONFORMANCE_ETCD_FIXTURE_H
#define TESTS_CONFORMANCE_ETCD_FIXTURE_H

#include <ev.h>
#include <stdbool.h>
#include <stdint.h>

#include "platform/etcd/io/client.h"
#include "tests/conformance/etcd_members.h"

#define FIXTURE_SKIPPED (getenv("ROLLCALL_TESTS_REQUIRED") != NULL ? 1 : 77)

/* Timeout for operations that should succeed. It is long enough for a busy host, so only a real failure reaches it. */
#define FIXTURE_WAIT_MS 60000

struct etcd_fixture_options {
    unsigned n;
    const char *const *arguments; /* Extra command-line arguments for the etcd servers. */
    const struct tls_files *tls;  /* The client's TLS files. The fields below also configure the client. */
    const char *server_name, *user, *password;
};

struct fixture_result { /* Result of the latest etcd call. */
    bool is_done;
    int code;
    char reason[ERR_TEXT_MAX], value[64];
    uint64_t member, leader;
    int64_t revision;
    bool has_no_space;
};

struct etcd_fixture {
    struct ev_loop *loop;
    struct etcd_members *members;
    struct etcd *client;
    struct fixture_result result;
};

struct fixture_watch {
    struct etcd_fixture *fixture;
    struct etcd_watcher *watcher;
    const char *key;
    unsigned n;       /* Number of events received. */
    int64_t revision; /* Revision of the latest event. */
    int64_t next;     /* Revision at which the watch starts or resumes; 0 means the current one. */
    bool has_ended;
    int code;
    char reason[ERR_TEXT_MAX];
};

bool fixture_can_run(void); /* Prints a message and returns false if etcd is not installed. */
struct etcd_fixture *fixture_open(const struct etcd_fixture_options *o);
void fixture_close(struct etcd_fixture *b); /* Stops the etcd servers. Accepts NULL. */
void fixture_run_for(struct etcd_fixture *b, uint32_t ms);
/* Replaces the client with a new one that connects to the same etcd servers. */
void fixture_reopen(struct etcd_fixture *b, const struct etcd_fixture_options *o);

const struct fixture_result *fixture_put(struct etcd_fixture *b, const char *key, const char *value,
                                         uint32_t timeout_ms);
/* Like fixture_put, but retries until the outcome is known. On a busy host, etcd can lose its leader at any time, which
 * leaves the outcome of a write unknown. */
const struct fixture_result *fixture_write(struct etcd_fixture *b, const char *key, const char *value);
const struct fixture_result *fixture_read(struct etcd_fixture *b, const char *key, uint32_t timeout_ms);
const struct fixture_result *fixture_read_local(struct etcd_fixture *b, const char *key, uint32_t timeout_ms);
const struct fixture_result *fixture_status(struct etcd_fixture *b, unsigned i);

/* Watches all keys with the prefix `key`, which may be "" and must outlive the watch. If `from` is 0, waits until the
 * watch is established. */
struct fixture_watch *fixture_watch(struct etcd_fixture *b, const char *key, int64_t from);
/* Waits until the watch reaches `revision`. Restarts the watch if its etcd member becomes unavailable. */
void fixture_await_revision(struct fixture_watch *w, int64_t revision);
/* Waits for the watch to end, frees `w` and returns the watch's error code. */
int fixture_await_end(struct fixture_watch *w);
void fixture_unwatch(struct etcd_fixture *b, struct fixture_watch *w);

#endif
