/* One node's store without a registry, on virtual time: what it is told becomes lines of text, and a note of the
 * revision of each instance, from which the next write of it takes its base.
 *
 *     host_start(&a, &bench, "a");
 *     host_put(&a, "web", "x", "10.0.0.1");
 *     bench_run(&bench, 100);                             // milliseconds
 *     host_story(&a)                                      // "paused, resumed, done web/x" */
#ifndef TESTS_UNIT_CLUSTER_CLUSTER_HOST_H
#define TESTS_UNIT_CLUSTER_CLUSTER_HOST_H

#include "base/buf.h"
#include "cluster/cluster.h"
#include "tests/lib/fakes/etcd_model.h"
#include "tests/unit/cluster/etcd_border.h"

#define HOST_KNOWN 1200 /* instances, at most */

struct bench {
    struct vtime time;
    struct etcd_model *etcd;
};

struct known {
    char name[32]; /* "web/x" */
    uint64_t revision;
    struct owner *owner;
    struct description *desc;
};

struct host {
    struct peers peers; /* first */
    struct bench *bench;
    const char *name;
    struct vhost vhost;
    struct vtimer turn;
    struct etcd *etcd;
    struct etcd_border border; /* heap failures (tests/lib/c/heap.h) hit the node alone */
    struct cluster *cluster;
    uint64_t tickets, n_done, n_copied, n_undecided;
    uint64_t n_logged;    /* lines */
    char asked[1200][32]; /* name by ticket, to note what is done */
    struct known known[HOST_KNOWN];
    size_t n_known;
    struct buf story;
    bool is_quiet;      /* single instances are no part of it */
    bool takes_orphans; /* puts what it is told is orphaned */
    struct kept told;   /* values beside the registry, as it heard of them */
    int peer_code;      /* what other nodes answer it */
    uint64_t boot_ms;   /* added to the virtual time */
};

void bench_init(struct bench *b, uint64_t seed);
void bench_fini(struct bench *b);
void bench_run(struct bench *b, uint64_t ms);

void host_start(struct host *h, struct bench *b, const char *name);
void host_end(struct host *h);          /* killed */
const char *host_story(struct host *h); /* what it was told since the last call */
/* Each gives the ticket; 0: the node had no memory for it. */
uint64_t host_put(struct host *h, const char *service, const char *id, const char *address);
uint64_t host_delete(struct host *h, const char *service, const char *id, uint64_t hold_ms);
uint64_t host_ask(struct host *h, enum store_op_kind kind, const char *service, const char *id);
/* As store_vtable.keep; the value is text. */
int host_keep(struct host *h, const char *key, const char *value);
/* "KEY=VALUE ..." as it was told, and as the store has them. */
const char *host_told(const struct host *h);
const char *host_kept(const struct host *h);
struct known *host_find(struct host *h, const char *service, const char *id); /* NULL: it knows none */

/* For tests. */
void host_join(struct host *h, struct bench *b, const char *name); /* started, and ready */
void host_put_many(struct host *h, const char *id, unsigned n);    /* web/ID0 and so on */
struct cluster_status host_status(const struct host *h);
size_t host_owned(const struct host *h, const char *node); /* instances of that node, as `h` sees it */
void host_expect(struct host *h, const char *expected, int line);
#define assert_story(host, expected) host_expect(host, expected, __LINE__)

#endif
