/* The state of one health check of an instance, and how probe results change its status. Performs no I/O. */
#ifndef MODEL_REGISTRY_CHECK_H
#define MODEL_REGISTRY_CHECK_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "model/spec/check_spec.h"

#define CHECK_OUTPUT_MAX 512 /* Bytes of check output stored for LIST, including the NUL. */
/* The output of a probe that is known to have timed out before its TCP connection was established. */
#define CHECK_OUTPUT_NO_CONNECTION "timeout while connecting"
#define CHECK_OUTPUT_TIMEOUT       "timeout after " /* Starts the output of any other probe that timed out. */

/* What a failed probe says about its target. */
enum failure_kind {
    FAILURE_ERROR,   /* The target is running, but its response is wrong, such as an HTTP error status. */
    FAILURE_REFUSED, /* Nothing listens on the port. Neither overload nor packet loss causes this. */
    FAILURE_TIMEOUT, /* The target is silent or unreachable. */
};

struct check_state {
    enum check_status status : 8; /* CHECK_NONE until the first result */
    bool is_external;             /* The registration states the status (META_RESULT), which never expires. */
    bool is_unconfirmed;          /* No second node has confirmed the failure. Suspends `remove=`. */
    bool is_refuted : 1;          /* The latest success was that of a peer, in place of a failure on this node. */
    bool has_succeeded : 1;       /* A probe from this node has succeeded at least once. */
    bool is_assumed : 1;          /* The check began with its `initial=` status, and has had no success since. */
    uint16_t rise, fall;          /* Current number of consecutive successes and failures. */
    uint64_t since_ms;            /* Time of the last status change, on the lease clock. */
    /* Lease clock time at which a TTL check expires without a report; UINT64_MAX once expired, or for other types. */
    uint64_t expiry_ms;
    uint64_t failing_since_ms; /* If `fall` is not 0, the lease clock time at which the first of those probes began. */
    char *output;              /* Latest probe output or REPORT note, or NULL. Owned. */
};

struct check_result {
    enum check_status status; /* Not CHECK_NONE. */
    bool is_immediate;        /* A REPORT or an expired TTL check, to which no threshold applies. */
    /* The remaining members matter only for a failure of an adaptive check. */
    enum failure_kind kind;
    uint32_t duration_ms;    /* How long the probe took. */
    bool is_reachable_again; /* See check_is_reachable_again. */
    bool may_fail_fast;      /* See instance_may_fail_fast. */
};

/* Applies a result and returns whether the status changed. A check becomes critical after `fall` consecutive failures,
 * and recovers after `rise` consecutive passing or warning results. These thresholds do not apply to the first result
 * or to changes between passing and warning. With mode=consul, `rise` also applies between passing and warning.
 *
 * An adaptive check repeats a failed probe at once, so the count alone says little. Its timeouts must also last for
 * about 4 s, and without `may_fail_fast`, any failure must last for about 30 s. */
bool check_step(struct check_state *c, const struct check_spec *spec, const struct check_result *result,
                uint64_t now_ms);

/* Returns whether an adaptive check is critical although it has been failing for less than about 30 s, which check_step
 * allows only with `may_fail_fast`. Returns false for any other check. */
bool check_has_failed_fast(const struct check_state *c, const struct check_spec *spec, uint64_t now_ms);

/* Makes a sanitized UTF-8 copy of `text`, which may be NULL. Replaces unprintable bytes with '?', trims trailing white
 * space, and truncates to CHECK_OUTPUT_MAX at a character boundary. The caller frees *out, which is NULL if the result
 * is empty. Returns 0 or ERR_NOMEM. */
int check_output_copy(const char *text, char **out) MUST_CHECK;

/* Returns a check's output, which may be NULL, without the HTTP body or gRPC message that the target sent. Only clients
 * with write access to the service may see those. The result is `output` or `out`. */
const char *check_output_public(const char *output, char out[CHECK_OUTPUT_MAX]);
/* Compares the outputs of two consecutive probes, either of which may be NULL. Returns true if the previous probe timed
 * out while connecting, and the current one connected and timed out afterwards. */
bool check_is_reachable_again(const char *previous_output, const char *output);
/* Classifies a failed probe by its output, which may be NULL. */
enum failure_kind check_failure_kind(const char *output);

/* Returns "error", "refused" or "timeout". */
const char *failure_kind_name(enum failure_kind kind);
/* The inverse of failure_kind_name. Returns false for any other name. */
bool failure_kind_parse(const char *name, enum failure_kind *out);

#endif
