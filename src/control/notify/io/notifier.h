/* Delivers alert notifications to the destination of one [notify NAME] section, by mail, webhook, program or syslog.
 *
 *     notifier_send ─┬► transfer_start ─► curl_loop ─┐   SMTP, webhook
 *                    ├► program ─────────────────────┼► done, called from the event loop
 *                    └► datagram ────────────────────┘   syslog
 *
 * Nothing blocks: libcurl resolves names in threads, programs run as child processes, and a full syslog socket counts
 * as a failure. Each message is attempted once; the caller handles retries. Control thread only. */
#ifndef CONTROL_NOTIFY_IO_NOTIFIER_H
#define CONTROL_NOTIFY_IO_NOTIFIER_H

#include <ev.h>

#include "base/err.h"
#include "platform/net/tls.h"
#include "control/notify/message.h"
#include "control/notify/options.h"

struct notifier;

struct notifier_result {
    const char *notifier;   /* NAME of the [notify NAME] section */
    uint64_t message;       /* message ID */
    int code;               /* 0 if delivered, ERR_IO for a temporary failure, ERR_BADARG for a permanent rejection */
    bool is_unexplained;    /* as in struct notify_outcome */
    uint32_t retry_after_s; /* retry delay requested by the receiver, or 0 if none */
    uint32_t rejected, deferred; /* as in struct notify_outcome */
    uint32_t duration_ms;
    const char *reason;     /* one line: the recipients on success, or else the error */
    const char *remedy;     /* suggested fix, or "" if none is known */
    const char *transcript; /* protocol dialogue with secrets redacted, or program output; may be "" */
};

/* Called once per message from the event loop. Must not send or free the notifier. `r` is valid during the call. */
typedef void notifier_done_fn(void *arg, const struct notifier_result *r);

/* Creates a notifier. Borrows `c` and `system`, the system trust store, which is shared because it is slow to load.
 * `system` may be NULL unless notifier_needs_system_ca. Also borrows `own_address`, the host's default address, for the
 * SMTP greeting. Returns 0, ERR_NOMEM from OpenSSL, or ERR_BADARG for an unusable ca_file. */
int notifier_new(struct ev_loop *loop, const struct config_notify *c, struct tls *system, const char *own_address,
                 struct notifier **out, struct err *e) MUST_CHECK;
/* Returns true if the notifier has no ca_file, and is an HTTPS webhook or sends mail by SMTP. */
bool notifier_needs_system_ca(const struct config_notify *c);
const struct config_notify *notifier_config(const struct notifier *n);
/* Returns true if both sections have the same destination, transport and credentials. */
bool notifier_is_same(const struct config_notify *a, const struct config_notify *b);
/* Switches to the reloaded section `c`, which must be equivalent according to notifier_is_same. */
void notifier_reconfigure(struct notifier *n, const struct config_notify *c);
/* Cancels deliveries in progress, calling their `done` callback with ERR_IO. Accepts NULL. */
void notifier_free(struct notifier *n);
/* Starts a delivery, whose result is later passed to `done`, even if it fails at once. At most one regular and one test
 * message may be in flight. Does not retain `m`. */
void notifier_send(struct notifier *n, const struct notify_message *m, notifier_done_fn *done, void *arg);
bool notifier_is_testing(const struct notifier *n); /* true while a test message is in flight */

/* Returns true if the notifier executes programs, which the sandbox must allow in advance. */
bool notifier_runs_programs(const struct config_notify *c);
/* Returns the environment for a notifier's program, which describes the message and its most severe event. The caller
 * frees the block. */
char **notifier_env(const struct notify_message *m);

#endif
