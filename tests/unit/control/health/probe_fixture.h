/* Fixture for the probe tests: runs a prober on its own event loop and collects the results. */
#ifndef TESTS_UNIT_CONTROL_HEALTH_PROBE_FIXTURE_H
#define TESTS_UNIT_CONTROL_HEALTH_PROBE_FIXTURE_H

#include "control/health/io/prober.h"

#define FIXTURE_RESULTS_MAX 64

struct probe_fixture {
    struct ev_loop *loop;
    struct prober *prober;
    bool is_starting; /* Set during prober_start(), which must not deliver a result. */
    uint64_t last_probe, last_endpoint;
    unsigned n, n_expected; /* Number of results received, and the number that ends the wait. */
    unsigned n_closed, reported_cost;
    uint32_t connect_timeout_ms; /* Copied into each job. */
    struct fixture_result {
        uint64_t probe;
        enum check_status status;
        enum failure_kind kind;
        enum timeout_phase timeout;
        uint32_t response_ms, round_trip_ms;
        char output[CHECK_OUTPUT_MAX]; /* The summary and the detail. */
    } results[FIXTURE_RESULTS_MAX];
    /* The target instance and the checks that probe jobs point to. There is one target at a time. */
    struct instance_spec *spec; /* Owned by the fixture; its optional fields are in the next member. */
    struct spec_more more;
    const struct address_set *resolved; /* Addresses of the instance's host name, or NULL if unresolved. */
    struct check_spec specs[FIXTURE_RESULTS_MAX];
};

/* The caller sets only the CA file and the scripts in `o`; the fixture fills in the rest. */
void fixture_init(struct probe_fixture *f, struct prober_options o);
void fixture_fini(struct probe_fixture *f);
/* Starts a probe of `spec` against instance web/w1 at 127.0.0.1 and spec->port. Returns the probe ID. */
uint64_t fixture_start(struct probe_fixture *f, struct check_spec spec);
/* Runs the event loop until `n` more results have arrived. Fails the test after 30 s. */
void fixture_wait(struct probe_fixture *f, unsigned n);
/* Runs the event loop until the prober reports a closed connection. Fails the test after 30 s. */
void fixture_wait_closed(struct probe_fixture *f);
/* Runs one probe to completion and returns its result. */
const struct fixture_result *fixture_probe(struct probe_fixture *f, struct check_spec spec);
/* Runs one probe and asserts its status and output, and the kind of failure that goes with that output. */
void fixture_expect(struct probe_fixture *f, struct check_spec spec, enum check_status status, const char *output);
/* Returns the number of file descriptors that this process has open. */
unsigned fixture_open_fds(void);

#endif
