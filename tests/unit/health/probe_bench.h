/* Fixture for the probe tests: runs a prober on its own event loop and collects the results. */
#ifndef TESTS_UNIT_HEALTH_PROBE_BENCH_H
#define TESTS_UNIT_HEALTH_PROBE_BENCH_H

#include "health/io/prober.h"

#define BENCH_RESULTS_MAX 64

struct probe_bench {
    struct ev_loop *loop;
    struct prober *prober;
    bool is_starting; /* Set during prober_start(), which must not deliver a result. */
    uint64_t last_probe;
    unsigned n, wanted; /* Number of results received, and the number that ends the wait. */
    struct bench_result {
        uint64_t probe;
        enum check_status status;
        char output[CHECK_OUTPUT_MAX];
    } results[BENCH_RESULTS_MAX];
    /* The target instance and the checks that probe jobs point to. There is one target at a time. */
    struct description *desc; /* Owned by the fixture; its optional fields are in the next member. */
    struct description_more more;
    const struct host_addresses *resolved; /* Addresses of the instance's host name, or NULL if unresolved. */
    struct check_spec specs[BENCH_RESULTS_MAX];
};

/* The caller sets only the CA file and the scripts in `o`; the fixture fills in the rest. */
void bench_init(struct probe_bench *b, struct prober_options o);
void bench_fini(struct probe_bench *b);
/* Starts a probe of `spec` against instance web/w1 at 127.0.0.1 and desc->port. Returns the probe ID. */
uint64_t bench_start(struct probe_bench *b, struct check_spec spec);
/* Runs the event loop until `n` more results have arrived. Fails the test after 30 s. */
void bench_wait(struct probe_bench *b, unsigned n);
/* Runs one probe to completion and returns its result. */
const struct bench_result *bench_probe(struct probe_bench *b, struct check_spec spec);
/* Runs one probe and asserts its status and output. */
void bench_expect(struct probe_bench *b, struct check_spec spec, enum check_status status, const char *output);
/* Returns the number of file descriptors that this process has open. */
unsigned bench_open_fds(void);

#endif
