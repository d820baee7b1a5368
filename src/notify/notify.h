/* Who is told what, and when: a notifier for each section [notify NAME].
 *
 *     problems ──► filter ──► window (`group`) ──► due ──► one message ──► send ──► notify_sent: delivered or retried
 *
 * There is no queue of messages. What a notifier has to be told is the difference between what is wrong now and what it
 * was told, so whoever could not be reached for an hour gets one message that is true, in the order in which things
 * happened, and nothing is lost or too much to keep. A message is made anew for each try.
 *
 * In a cluster all nodes follow the problems and one leads: it sends, and keeps what it has told, so that another one
 * can go on. Who dies between sending a message and keeping that leaves one that is sent twice, with the same id.
 *
 * Control thread only; a pure step: time is an argument. */
#ifndef NOTIFY_NOTIFY_H
#define NOTIFY_NOTIFY_H

#include "base/metrics.h"
#include "core/core.h"
#include "notify/alert_event.h"
#include "notify/message.h"
#include "notify/options.h"

#define NOTIFY_VALUE_MAX 30000

struct notify;

struct notify_hooks {
    void *arg;
    /* Hands a message over; it and all that it names are valid during the call. notify_sent is called for it later, not
     * from within. `to` is the notifier's section, `m->notifier` its name. One at a time for each notifier. */
    void (*send)(void *arg, const struct config_notify *to, const struct notify_message *m);
    /* For who goes on after this process or node; at most NOTIFY_VALUE_MAX bytes. `len` 0: it is to be forgotten. */
    void (*keep)(void *arg, const char *key, const void *value, size_t len);
    unsigned (*minute)(void *arg, uint64_t wall_us); /* of the day, in local time: for quiet hours */
};

/* `sender`: node or host, borrowed. ERR_NOMEM. */
int notify_new(const struct notify_hooks *h, struct notices *n, const char *sender, struct notify **out) MUST_CHECK;
void notify_free(struct notify *n); /* before the notices; NULL is allowed */
/* The sections that hold from now on; borrowed until the next call. Who was there before goes on, with a message that
 * is on its way; a new one is told what fails at present. */
void notify_configure(struct notify *n, const struct config_notify *to, size_t count, const struct loop_time *t);
/* A value that was kept; others are ignored. All of them right before this node begins to lead; silences also whenever
 * they change. */
void notify_kept(struct notify *n, const char *key, const void *value, size_t len);
/* All that is to be kept, now: the process ends. */
void notify_flush(struct notify *n, const struct loop_time *t);
/* Whether this node tells what all nodes know; a server that is alone does. Any node tells what only it knows. At first
 * it does not. */
void notify_lead(struct notify *n, bool is_leader, const struct loop_time *t);

struct notify_outcome {
    int code;               /* 0; ERR_BADARG: it was refused, as it will be again; any other error: not now */
    const char *why;        /* if code is not 0 */
    uint32_t retry_after_s; /* at least */
};
/* What came of a message. True: the log should have a line, because it was delivered or is the first one that was
 * not. */
bool notify_sent(struct notify *n, const char *notifier, uint64_t message, const struct notify_outcome *o,
                 const struct loop_time *t);
/* At the end of each turn, and when there is work without an event (mono_ms; UINT64_MAX: never). */
void notify_turn(struct notify *n, const struct loop_time *t);
uint64_t notify_next_ms(const struct notify *n);

#define SILENCE_NOTE_MAX 100

struct notify_silence {
    const char *service; /* or a pattern; "*": all */
    uint64_t until_us;
    const char *note; /* why, for people; at most SILENCE_NOTE_MAX bytes */
};
/* Nothing of this service is told before `until_us` (wall clock); what still fails then is. 0: from now on it is told
 * again. ERR_BADARG (a name that cannot be, a long note), ERR_LIMIT, ERR_NOMEM. */
int notify_silence(struct notify *n, const struct notify_silence *s, const struct loop_time *t,
                   struct err *e) MUST_CHECK;
/* Those that last: index 0 and on; false after the last. */
bool notify_silence_at(const struct notify *n, size_t index, struct notify_silence *out);

struct notify_counts {
    const char *name;      /* of the notifier */
    uint64_t sent, failed; /* messages, tries */
    uint32_t waiting;      /* problems and ends of some that it is still to be told of */
    const char *failing;   /* why it cannot be reached; NULL: it can, as far as is known */
};
bool notify_counts_at(const struct notify *n, size_t index, struct notify_counts *out);
/* All of them together. */
struct notify_sums {
    uint64_t sent, failed, waiting;
    uint64_t failing;  /* notifiers that cannot be reached */
    uint64_t problems; /* that last */
    uint64_t missed;   /* for which there was no room: they are told as a number only */
};
void notify_sums(const struct notify *n, struct notify_sums *out);

extern const struct metric_table notify_metrics;
void notify_collect(const struct notify *n, bool is_leader, struct metric_sink *sink);

#endif
