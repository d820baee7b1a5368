/* What agents report about their hosts, and the alerts that follow from it. DNS never depends on a report.
 *
 *     agent ── HOSTINFO ──► host_reports ──► alerts, HOSTS
 *                               ▲ ▼
 *                         key-value state, which the nodes share
 *
 * Control thread only; performs no I/O and reads no clock. */
#ifndef CONTROL_ALERTS_HOST_REPORTS_H
#define CONTROL_ALERTS_HOST_REPORTS_H

#include "base/clock.h"
#include "control/alerts/alert_event.h"
#include "dns/host_lookup.h"

#define HOST_REPORT_KEY         "all/host/" /* + HOST/HOLDER */
#define HOST_REPORTS_MAX        65536       /* One token may have half of what the others leave. */
#define HOST_REPORT_INTERVAL_MS 20000       /* An agent repeats an unchanged report this often. */
#define REPORTED_ADDRESSES_MAX  511         /* bytes */
#define INVALID_FILE_WAIT_MS    15000 /* A server or an agent keeps quiet about a file that is invalid for less time. */

/* An agent, as the server knows it. */
struct reporter {
    const char *token;
    const char *host; /* as in the attribute KEEPER */
    const char *holder;
};

/* What an agent says. */
struct host_report {
    const char *name, *address, *version;
    enum lookup_state lookup;
    bool has_invalid_file; /* a service file, client.conf, or a container's label */
    const char *skipped;   /* see model/spec/skipped.h; may be NULL */
    const char *addresses; /* of its interfaces, with commas between them; may be NULL */
};

struct host_reports_deps {
    const struct registry *registry;
    struct alert_tracker *tracker;
    const struct node_list *nodes; /* NULL on a standalone server */
    const struct loop_time *time;
    uint64_t hash_key;
    void (*save)(void *arg, const char *key, const void *value, size_t len); /* A `len` of 0 deletes the key. */
    void *arg;
};

struct host_reports;

struct host_reports *host_reports_new(const struct host_reports_deps *deps); /* Borrows what `deps` points to. */
void host_reports_free(struct host_reports *all);                            /* accepts NULL */

/* Takes an untrusted report, and saves it later if it differs from the last. LOOKUP_UNKNOWN keeps the previous state.
 * Sets *name_holder as in struct listed_host, but only after the wait of the alert. Returns 0, ERR_BADARG or
 * ERR_LIMIT. */
int host_reports_put(struct host_reports *all, const struct reporter *from, const struct host_report *report,
                     const char **name_holder, struct err *e) MUST_CHECK;
/* Deletes the report of an agent that has stopped on purpose, if there is one. That of a drained host only loses its
 * faults. */
void host_reports_remove(struct host_reports *all, const struct reporter *from);
/* Applies a saved value, or a deletion if `len` is 0. Ignores an invalid one. `key` lacks HOST_REPORT_KEY. */
void host_reports_load(struct host_reports *all, const char *key, const char *value, size_t len);

/* Gets the text that is saved for the drain of a host or a region, or "". It outlasts the drain. */
const char *host_reports_awaited(const struct host_reports *all, const char *host);
/* Replaces that text, or deletes it if `text` is "". */
void host_reports_set_awaited(struct host_reports *all, const char *host, const char *text);

/* Saves changed reports, and raises or resolves the alerts. The leader also deletes the reports of departed hosts. */
void host_reports_tick(struct host_reports *all, bool is_leader);
uint64_t host_reports_next_ms(const struct host_reports *all); /* monotonic time of the next work, or UINT64_MAX */

struct listed_host {
    struct reporter from;
    struct host_report report;
    const char *name_holder; /* The address of another host that has this one's name, or NULL. */
    uint64_t silent_since_s; /* Unix time, or 0 unless the host is silent. */
};
typedef void listed_host_fn(void *arg, const struct listed_host *host);
/* Calls `visit`, in no order, for each agent that has reported and is present, silent or drained. */
void host_reports_each(const struct host_reports *all, listed_host_fn *visit, void *arg);
/* The same, but only for those that have reported skipped containers. */
void host_reports_each_skipping(const struct host_reports *all, listed_host_fn *visit, void *arg);

#endif
