/* Strangers: the secrets of the cookies by which they become known, and what the log tells of those who are limited. */
#ifndef NAMESERVER_RRL_H
#define NAMESERVER_RRL_H

#include <ev.h>

#include "daemon/inputs.h"
#include "nameserver/worker.h"

struct limits {
    struct ev_loop *loop;
    struct ev_timer review, renewal;
    struct limited_networks limited; /* by the workers */
    struct cookie_secrets own;       /* for a server that is told none */
    void (*renewed)(void *arg);
    void *arg;
};

/* Calls `renewed` when workers must be told of a new secret. */
void limits_start(struct limits *l, struct ev_loop *loop, void (*renewed)(void *arg), void *arg);
void limits_stop(struct limits *l); /* also if it never started */
/* Fills `unlimited`, `rate` and `cookie_secrets`. */
void limits_options(const struct limits *l, const struct inputs *in, struct worker_options *out);

#endif
