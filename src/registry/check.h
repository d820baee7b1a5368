/* The state of one health check of an instance, and how probe results change its status. Performs no I/O. */
#ifndef REGISTRY_CHECK_H
#define REGISTRY_CHECK_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "registry/check_spec.h"

#define CHECK_OUTPUT_MAX 512 /* Bytes of check output stored for LIST, including the NUL. */

/* What a failed probe says about its target. */
enum failure_kind {
    FAILURE_ERROR,   /* The target is running, but its response is wrong, such as an HTTP error status. */
    FAILURE_REFUSED, /* Nothing listens on the port. Neither overload nor packet loss causes this. */
    FAILURE_TIMEOUT, /* The target is silent or unreachable. */
};

struct check_state {
    enum check_status status : 8; /* CHECK_NONE until the first result */
    bool is_external;             /* The registration states the status (META_RESULT), which never expires. */
    bool is_unconfirmed;          /* No second node has confirmed that the target is unreachable. Suspends `remove=`. */
    uint16_t rise, fall;          /* Current number of consecutive successes and failures. */
    uint64_t since_ms;            /* Time of the last status change, on the lease clock. */
    /* Lease clock time at which a TTL check expires without a report; UINT64_MAX once expired, or for other types. */
    uint64_t expiry_ms;
    uint64_t history; /* Recent results, the newest in bit 0. A set bit is a success. */
    char *output;     /* Latest probe output or REPORT note, or NULL. Owned. */
};

/* Applies a result and returns whether the status changed. A check becomes critical after `fall` consecutive failures,
 * and recovers after `rise` consecutive passing or warning results. These thresholds do not apply to the first result,
 * to changes between passing and warning, or with `is_immediate` (a REPORT or an expired TTL check). With mode=consul,
 * `rise` also applies between passing and warning. */
bool check_step(struct check_state *c, const struct check_spec *spec, enum check_status result, bool is_immediate,
                uint64_t now_ms);

/* Makes a sanitized UTF-8 copy of `text`, which may be NULL. Replaces unprintable bytes with '?', trims trailing white
 * space, and truncates to CHECK_OUTPUT_MAX at a character boundary. The caller frees *out, which is NULL if the result
 * is empty. Returns 0 or ERR_NOMEM. */
int check_output_copy(const char *text, char **out) MUST_CHECK;

/* Returns a check's output, which may be NULL, without the HTTP body or gRPC message that the target sent. Only clients
 * with write access to the service may see those. The result is `output` or `out`. */
const char *check_output_public(const char *output, char out[CHECK_OUTPUT_MAX]);
/* Returns whether the output of a failed probe, which may be NULL, indicates a timeout or a routing error. */
bool check_output_is_unreachable(const char *output);

/* Returns "none", "passing", "warning" or "critical". */
const char *check_status_name(enum check_status s);
/* The inverse of check_status_name. Returns CHECK_NONE for NULL or an unknown name. */
enum check_status check_status_parse(const char *name);

#endif
