/* A notifier (notify/io/notifier.h) for each section [notify NAME], at the disposal of whoever decides who is told
 * what. */
#ifndef NOTIFY_IO_NOTIFIERS_H
#define NOTIFY_IO_NOTIFIERS_H

#include "notify/io/notifier.h"

struct notifiers;

struct notifiers_parts { /* borrowed */
    struct ev_loop *loop;
    const char *sender;     /* node or host */
    notifier_done_fn *sent; /* once for each message of notifiers_send */
    void *arg;
};

/* ERR_NOMEM. */
int notifiers_new(const struct notifiers_parts *p, struct notifiers **out) MUST_CHECK;
/* What is on its way fails, and `sent` hears of it. NULL is allowed. */
void notifiers_free(struct notifiers *n);
/* The sections that hold from now on; `c` outlives them. What is on its way to one that is new or gone fails, as above;
 * who stays where it was goes on. On an error nothing has changed.
 * ERR_NOMEM, ERR_BADARG. */
int notifiers_configure(struct notifiers *n, const struct config *c, struct err *e) MUST_CHECK;
/* One at a time for each. */
void notifiers_send(struct notifiers *n, const char *name, const struct notify_message *m);
/* Sends a test message, and calls `done` once with the result. Returns ERR_BADARG for an unknown name, or ERR_LIMIT if
 * a test is already pending; `done` is not called then. */
int notifiers_test(struct notifiers *n, const char *name, notifier_done_fn *done, void *arg, struct err *e) MUST_CHECK;

#endif
