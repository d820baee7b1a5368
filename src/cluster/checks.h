/* Health checking across nodes: confirmation (confirm.c), failure detection (heartbeat.c), the overlay (overlay.c) and
 * their messages (checks.c). See "Health checks" in docs/design/lease-protocol.md. Private to the cluster; times are on
 * its clock. */
#ifndef CLUSTER_CHECKS_H
#define CLUSTER_CHECKS_H

#include "base/fair.h"
#include "cluster/private.h"
#include "core/core.h"

#define CONFIRMERS      2    /* Peers that probe in parallel, so that one of them may be dead or cut off as well. */
#define RUNNING_MAX     512  /* Concurrent confirmations of one owner. */
#define PEER_PROBES_MAX 1024 /* Concurrent probes on behalf of other nodes. */

struct peer_probe {
    struct node *from;          /* NULL if the slot is free. */
    struct instance_spec *spec; /* Holds a reference. */
    struct check_spec *check;   /* Owned, because a reload can free a service's default check. */
    struct fair_share *share;
    struct proxy_request request;
    char service[SERVICE_NAME_MAX + 1];
};

struct cluster_checks {
    struct core *core;
    struct registry *registry;
    const struct loop_time *time;
    size_t n_unanswered;                          /* Messages that await their acknowledgement. */
    uint64_t reached_ms, pinged_ms, removable_ms; /* Latest reply and ping; end of the delay after an isolation. */

    struct map confirmations;
    struct fair_queue queue, peer_slots; /* Hanging checks of one client must not delay those of others. */
    struct list running, confirmed;      /* `confirmed` is in order of expiry. */
    uint64_t batch_ms, serial, alert_until_ms;
    struct peer_probe probes[PEER_PROBES_MAX];

    bool has_unresponsive_owner;

    struct map results;
    struct registry_cursor cursor;
    bool is_scanning, is_refresh, was_behind;
    bool has_survivor, is_applied; /* The cursor's service has a healthy instance; the scan has something to undo. */
    uint64_t scan_ms, refresh_ms;  /* When the next scan is due, and the next one that repeats all messages. */
    uint64_t newest_revision;      /* The latest instance write that any node is known to have. */
    uint64_t behind_until_ms;      /* The latest node.behind_until_ms. */
    uint64_t scan_revision, scanned_revision; /* Registry revision at the start of this scan and the previous one. */
};

void checks_send(struct cluster *c, const struct node *to, struct proxy_request q);
/* Sends a message to up to CONFIRMERS random working peers, and returns their number. */
unsigned checks_send_to_some(struct cluster *c, struct proxy_request q);

bool confirm_intercept(void *cluster, const struct event *result); /* These two implement struct core_confirmer. */
void confirm_probe_done(void *cluster, uint64_t probe, enum check_status status);
void confirm_probe(struct cluster *c, struct node *from, const struct proxy_request *q);
void confirm_verdict(struct cluster *c, const struct proxy_request *q);
void confirm_begin(struct cluster *c);

void heartbeat_receive(struct cluster *c, const struct proxy_request *q); /* Handles PEER_FAILED. */
void heartbeat_begin(struct cluster *c);

void overlay_scan_now(struct cluster *c); /* Starts the next scan without the usual delay. */
void overlay_receive(struct cluster *c, struct node *from, const struct proxy_request *q);
/* Returns true, and records the result, if the snapshot has a failure of the instance that is more recent than `r`. */
bool overlay_restore(struct cluster *c, const char *path, const struct store_record *r);
void overlay_begin(struct cluster *c);

#endif
