/* Shares alerts between cluster nodes, through a text in which each announces its own alerts and its notifiers. With
 * it, any node with a notifier can send any alert.
 *
 *     notifier ops@5c0f31a7                                          one line for each notifier; see notify_receiver.id
 *     alert 1 registry certificate of node b<TAB>expires at ...      severity, subject and reason of its own alerts
 *     delegated alert 1 configuration of node b<TAB>...              one that it leaves to the cluster's senders
 *     failure web a-1 http://:80/: HTTP 500                          why an instance that it checks fails now
 *
 * Unknown and invalid lines are skipped. Control thread only; performs no I/O and reads no clock.
 *
 * Only an instance's owner has the output of its checks, so it announces why they fail. Rewriting the instances instead
 * would cost a transaction for each, and wake every watcher. The alert `configuration` is left to the senders, because
 * one deployment breaks the same file on every node, and that should be one message. */
#ifndef CONTROL_NOTIFY_ANNOUNCEMENT_H
#define CONTROL_NOTIFY_ANNOUNCEMENT_H

#include "control/alerts/alerts.h"
#include "control/notify/notify.h"

#define ANNOUNCED_SUBJECT_SIZE 255

struct announcement {
    const char *text; /* not NUL-terminated */
    size_t len;       /* 0 for a node that has announced nothing */
};

/* Returns true for an active alert about this node that the other nodes cannot observe themselves. */
bool alert_is_announced(const struct alert *alert);
/* Returns the subject that the other nodes give such an alert. It names `node`, so that it differs from that of their
 * own alerts. The result is `out`, or belongs to the alert. */
const char *announcement_subject(const struct alert *alert, const char *node, char out[ANNOUNCED_SUBJECT_SIZE]);
/* Appends the announcement of this node, with the lines in `failures` if they fit into NOTIFY_VALUE_MAX bytes. */
void announcement_write(const struct notify *n, const struct buf *failures, struct buf *out);
/* Appends the lines about failures, up to half of NOTIFY_VALUE_MAX bytes. */
void announcement_write_failures(const struct notify *n, struct buf *out);
/* Updates the reasons of the critical instances that `node` owns. */
void announcement_note_failures(const struct announcement *a, struct notify *n, const char *node);
/* Returns true if the announcement has the notifier with this ID. */
bool announcement_has_notifier(const struct announcement *a, const char *id);
/* Returns the mask of this node's notifiers that the other node has too. */
uint64_t announcement_notifiers(const struct announcement *a, const struct notify *n);
/* Raises the other node's alerts on this one, for the notifiers that the other node lacks. May be repeated. */
void announcement_raise_alerts(const struct announcement *a, struct notify *n, uint64_t wall_us);
/* Resolves the alerts of `old` that `next` no longer has. */
void announcement_resolve_alerts(const struct announcement *old, const struct announcement *next, struct notify *n,
                                 uint64_t wall_us);

#endif
