/* Defines the text format in which the cluster stores an instance in etcd.
 *
 *     owner node-a            the node that tracks the lease and runs the checks
 *     state critical
 *     finding refused         see model/registry/grade/grade.h; omitted if the instance is simply up or down
 *     evidence refused        the outcome of each check; see model/registry/stored_evidence.h
 *     reason http://:8080/healthz: connection refused  check output, while the checks exclude it from DNS
 *     service user_service    original spelling; the key contains the folded names
 *     id 10-0-0-5-8080
 *     address 10.0.0.5
 *     port 8080
 *     weight 5                defaults: weight 1, priority 0, no lease (permanent), draining 0, passed 0
 *     lease_ms 30000
 *                             an empty line, then the attributes as in model/spec/spec_text.h
 *     tag blue
 *
 * A re-registration block (DEREGISTER ... HOLD) has no owner or address, but `blocked_until_ms` on the wall clock. */
#ifndef CLUSTER_STORE_RECORD_H
#define CLUSTER_STORE_RECORD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "model/registry/store.h"
#include "model/spec/spec.h"
#include "model/spec/spec_text.h"

#define RECORD_PATH_MAX (SERVICE_NAME_MAX + 1 + INSTANCE_ID_MAX + 1) /* Includes the NUL. */

struct record {
    const char *owner; /* Name of the owner node, or NULL for a re-registration block. */
    const char *service, *id;
    struct instance_spec *spec; /* The caller owns this reference. NULL for a re-registration block. */
    uint8_t state, finding;     /* See verdict_of. */
    struct stored_evidence evidence;
    const char *drain_note;    /* See instance_drain_note. Untrusted. */
    const char *health_reason; /* Untrusted message of the failing health check, or NULL if unknown. */
    uint32_t drains;           /* enum drain */
    bool has_passed;
    uint64_t blocked_until_ms;
};

/* Reusable buffers for record_read. Initialise to zero, and release with record_reader_fini. */
struct record_reader {
    struct buf text;
    struct spec_text attributes;
};

/* Writes "service/id" with case-folded names to `out`. Returns its length. */
size_t record_path(const char *service, const char *id, char out[RECORD_PATH_MAX]);
/* Returns true if `path` is what record_path produces for a valid service name and instance ID. */
bool record_path_is_valid(const char *path);

/* Appends the etcd value for `op`: a put, or a delete that blocks re-registration. `wall_ms` is the current time. */
void record_write(const struct store_op *op, const char *owner, uint64_t wall_ms, struct buf *out);
/* Parses and validates an untrusted value, whose names must match `path`. The strings in `out` are valid until the next
 * call. Returns 0, or ERR_FORMAT, ERR_BADARG or ERR_LIMIT for an invalid value. */
int record_read(struct record_reader *r, const char *path, const char *value, size_t len, struct record *out,
                struct err *e) MUST_CHECK;
void record_reader_fini(struct record_reader *r);

#endif
