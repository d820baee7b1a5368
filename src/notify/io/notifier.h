/* Brings messages to where one [notify NAME] section says: by mail, to a web server, to a program, to syslog.
 *
 *     notifier_send ─┬► notifier_transfer ─► curl_loop ─┐   mail to a server, webhook
 *                    ├► program ────────────────────────┼► done, from the loop
 *                    └► a datagram ─────────────────────┘   syslog
 *
 * Nothing waits: names are looked up by libcurl's threads, programs are children, a full socket is a failure. Each
 * message is tried once; whoever sends it tries again. Control thread only. */
#ifndef NOTIFY_IO_NOTIFIER_H
#define NOTIFY_IO_NOTIFIER_H

#include <ev.h>

#include "base/err.h"
#include "net/tls.h"
#include "notify/message.h"
#include "notify/options.h"

struct notifier;

struct notifier_result {
    const char *notifier;   /* the name of its section */
    uint64_t message;       /* its id */
    int code;               /* 0: delivered; ERR_IO: not now; ERR_BADARG: refused, as it will be again */
    uint32_t retry_after_s; /* how long the receiver wants to be left alone; 0: it did not say */
    uint32_t took_ms;
    const char *why;      /* one line: whom it has reached, or what was wrong */
    const char *remedy;   /* what would be right; "": nobody knows */
    const char *exchange; /* all that was said, a line each, without secrets; "": there is no more to tell */
};

/* Once for each message, from the loop; it must neither send nor free. `r` is valid during the call. */
typedef void notifier_done_fn(void *arg, const struct notifier_result *r);

/* `c` outlives it, as does `system`: whom the system trusts, which takes long to read; NULL will do where
 * notifier_asks_system says no. ERR_NOMEM; ERR_BADARG: ca_file is missing or wrong. */
int notifier_new(struct ev_loop *loop, const struct config_notify *c, struct tls *system, struct notifier **out,
                 struct err *e) MUST_CHECK;
bool notifier_asks_system(const struct config_notify *c);
const struct config_notify *notifier_config(const struct notifier *n);
/* Do they lead to the same place by the same way? */
bool notifier_is_same(const struct config_notify *a, const struct config_notify *b);
/* The same section, read anew. */
void notifier_reconfigure(struct notifier *n, const struct config_notify *c);
/* What is on its way is given up: done is called for it, with ERR_IO. NULL is allowed. */
void notifier_free(struct notifier *n);
/* One message at a time, and beside it one sample (`is_test`). `m` is needed during the call only. */
void notifier_send(struct notifier *n, const struct notify_message *m, notifier_done_fn *done, void *arg);
bool notifier_is_testing(const struct notifier *n); /* a sample is on its way */

/* Does it start programs? The sandbox has to know before. */
bool notifier_runs_programs(const struct config_notify *c);
/* Returns the environment for a notifier's program, which describes the message and its most severe event. The caller
 * frees the block. Returns NULL if memory runs out. */
char **notifier_env(const struct notify_message *m);

#endif
