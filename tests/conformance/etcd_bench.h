/* Real members, the real client, and calls that are waited for: the text of a test is what happens.
 *
 *     struct etcd_bench *b = bench_open(&(struct etcd_bench_options){.n = 3});
 *     assert_int_equal(bench_write(b, "a", "1")->code, 0);
 *     bench_close(b);
 *
 * A test may wait for something in a loop without a bound: the program ends itself some minutes after bench_open. */
#ifndef TESTS_CONFORMANCE_ETCD_BENCH_H
#define TESTS_CONFORMANCE_ETCD_BENCH_H

#include <ev.h>
#include <stdbool.h>
#include <stdint.h>

#include "etcd/io/client.h"
#include "tests/conformance/etcd_members.h"

#define BENCH_SKIPPED (getenv("ROLLCALL_TESTS_REQUIRED") != NULL ? 1 : 77)

/* For what must come: a busy host is slow, so this is reached only when something is broken. */
#define BENCH_WAIT_MS 60000

struct etcd_bench_options {
    unsigned n;
    const char *const *arguments; /* of the members */
    const struct tls_files *tls;  /* of the client, and so are these */
    const char *server_name, *user, *password;
};

struct bench_answer { /* of the latest call */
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
    unsigned n;       /* events */
    int64_t revision; /* of the last one */
    int64_t next;     /* the first that is still to come; 0: from now on */
    bool has_ended;
    int code;
    char why[ERR_TEXT_MAX];
};

bool bench_can_run(void); /* false: there is no etcd on this host, which it says */
struct etcd_bench *bench_open(const struct etcd_bench_options *o);
void bench_close(struct etcd_bench *b); /* NULL is allowed */
void bench_pass(struct etcd_bench *b, uint32_t ms);
/* Another client of the same members; the former is gone. */
void bench_reopen(struct etcd_bench *b, const struct etcd_bench_options *o);

const struct bench_answer *bench_put(struct etcd_bench *b, const char *key, const char *value, uint32_t timeout_ms);
/* The same until etcd has decided: members of a busy host may lose their leader at any time, and then nobody knows. */
const struct bench_answer *bench_write(struct etcd_bench *b, const char *key, const char *value);
const struct bench_answer *bench_read(struct etcd_bench *b, const char *key, uint32_t timeout_ms);
const struct bench_answer *bench_read_local(struct etcd_bench *b, const char *key, uint32_t timeout_ms);
const struct bench_answer *bench_status(struct etcd_bench *b, unsigned i);

/* All keys that begin with `key`, which is kept by pointer; all if it is "". With `from` 0 it is there when this
 * returns. */
struct bench_watch *bench_watch(struct etcd_bench *b, const char *key, int64_t from);
void bench_await_revision(struct bench_watch *w, int64_t revision); /* one that its member ended goes on at another */
int bench_await_end(struct bench_watch *w);                         /* its code; w is gone */
void bench_unwatch(struct etcd_bench *b, struct bench_watch *w);

#endif
