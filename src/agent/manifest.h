/* A manifest lists the instances and check results that the server should have from this agent. It is a copy, so that
 * the thread that talks to the server shares nothing with the inventory but immutable specs. */
#ifndef AGENT_MANIFEST_H
#define AGENT_MANIFEST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "model/registry/check.h"
#include "model/spec/attribute.h"
#include "model/spec/spec.h"

struct manifest_report {
    struct check_report stated; /* Its status is CHECK_NONE if there is nothing to report. It names no check. */
    char *output;               /* owns stated.note; may be NULL */
    uint64_t passed_ms;         /* that of check_passed_ms, on the monotonic clock; 0 if it is not to be reported */
};

struct manifest_item {
    char service[SERVICE_NAME_MAX + 1];
    struct instance_spec *spec;      /* counted reference; exactly as it is registered */
    struct manifest_report *reports; /* owned; one for each check of `spec` */
    bool is_draining, is_starting;
    enum port_cover cover; /* by the checks as the source states them */
    bool awaits_result;    /* A delegated check has no result yet. */
};

#define MANIFEST_CRASHES_MAX 256

struct manifest_crash {
    uint64_t key; /* of spec_key; 0 in an unused slot */
    char service[SERVICE_NAME_MAX + 1];
    struct instance_spec *spec; /* counted reference, or NULL */
};

/* The instances that were last removed after a crash. It is state and not a message, so a manifest can be skipped. */
struct manifest_crashes {
    struct manifest_crash ring[MANIFEST_CRASHES_MAX];
    uint64_t n_added; /* ever */
};

void manifest_crashes_add(struct manifest_crashes *c, const char *service, struct instance_spec *spec);
void manifest_crashes_copy(struct manifest_crashes *to, const struct manifest_crashes *from); /* `to` is empty. */
void manifest_crashes_fini(struct manifest_crashes *c);
void manifest_crashes_remove(struct manifest_crashes *c, uint64_t key);
bool manifest_crashes_contain(const struct manifest_crashes *c, uint64_t key);

struct manifest {
    char suffix[AGENT_SUFFIX_LEN + 1]; /* ends every ID, after a hyphen */
    bool is_complete;                  /* Every source has ended a listing. */
    bool may_lack_containers;          /* No engine has been listed yet. */
    struct buf skipped;                /* see model/spec/skipped.h */
    bool has_invalid_label;            /* One of those is skipped by mistake. */
    struct buf uninspected;            /* the short IDs of those that could not be inspected, and may work */
    struct manifest_crashes crashes;
    size_t n;
    struct manifest_item items[];
};

void manifest_free(struct manifest *m); /* accepts NULL */

#endif
