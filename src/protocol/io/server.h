/* The rollcall protocol on sockets: listeners, connections, watchers, on the control thread's loop.
 *
 *     readable ──► requests ──► core_event          reply handler, control_changed
 *                                                          │
 *     control_flush, at the end of each turn ◄─────────────┘  one send per connection
 *
 * The owner calls core_turn and then control_flush in its ev_prepare; when a flush leaves work it sees to another turn
 * itself. Memory is bounded by clients x (line_max + output_max). All calls on the control thread. */
#ifndef PROTOCOL_IO_SERVER_H
#define PROTOCOL_IO_SERVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <ev.h>

#include "base/err.h"
#include "base/metrics.h"
#include "core/core.h"
#include "protocol/command.h"
#include "sys/module.h"

struct control;

struct control_limits {
    uint32_t clients;  /* connections; one more is told -LIMIT and closed */
    size_t line_max;   /* bytes of a request */
    size_t output_max; /* bytes waiting for a reader; a larger reply is -LIMIT */
};

/* Borrows `env` and `notifiers`. Call control_configure before control_listen. Returns 0 or ERR_NOMEM. */
int control_new(struct module_env *env, const struct command_notifiers *notifiers, struct control **out) MUST_CHECK;
/* Closes all connections; the core is not told, it ends as well. Before core_free. NULL is allowed. */
void control_free(struct control *c);
/* Accepts on a listening, non-blocking socket. `fd` stays the caller's, to close after control_free. ERR_NOMEM. */
int control_listen(struct control *c, int fd) MUST_CHECK;
/* On reload. Connections keep what they have; new bounds count from the next request on. */
void control_configure(struct control *c, const struct control_limits *limits, const struct registry_options *registry,
                       const char *password);

/* Is there still something registered that this node does not know of? */
void control_set_starting(struct control *c, bool is_starting);

/* While it is paused nobody is accepted, and no request begins; what has come waits. Replies that are owed leave. */
void control_pause(struct control *c, bool is_paused);
/* For good, after a pause: connections are closed, each when its replies are sent. Requests that have not begun are not
 * answered. */
void control_finish(struct control *c);

/* Wakes the watchers; `control` is a struct control. */
void control_changed(void *control);
/* The reply to a request that somebody else was given, as command_notifiers.test: writes it by `write`. */
void control_answer(struct control *c, uint64_t request, void (*write)(struct resp_writer *w, const void *arg),
                    const void *arg);
/* After core_turn. */
void control_flush(struct control *c);

struct control_counts {
    uint64_t accepted, refused, requests, slow_watchers, framing_errors, auth_failures; /* since the start */
    uint64_t open, watching, max_open;                                                  /* connections now */
};
void control_counts(const struct control *c, struct control_counts *out);

extern const struct metric_table protocol_metrics;
void control_collect(const struct control *c, struct metric_sink *sink);

#endif
