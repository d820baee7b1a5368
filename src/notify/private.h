/* Shared by notify.c (who is told what, and when), compose.c (a message), state.c (what outlives a
 * process) and silence.c. */
#ifndef NOTIFY_PRIVATE_H
#define NOTIFY_PRIVATE_H

#include "notify/alerts.h"
#include "notify/notify.h"

#define NEVER_MS   UINT64_MAX
#define VALUES_MAX 64 /* that are kept for a notifier: enough for PROBLEMS_MAX; the rest is told again */

struct silence {
    struct list link;
    uint64_t until_us;
    bool is_pattern;
    char service[SERVICE_NAME_MAX + 1]; /* folded */
    char note[SILENCE_NOTE_MAX + 1];
};

/* What is kept of a notifier: state.c. */
struct notifier_values {
    bool is_old;                 /* it was told, or is to be told, something else than they say */
    bool is_writing;             /* some of them are written */
    uint64_t next_ms;            /* mono_ms: not before */
    uint64_t after;              /* is_writing: the change of the last problem that is */
    uint32_t n, next;            /* that there are; is_writing: the one that comes next */
    uint64_t hashes[VALUES_MAX]; /* of what there is; 0: unknown */
};

/* Times are mono_ms. */
struct notify_receiver {
    const struct config_notify *config; /* NULL: the place is free */
    char name[CONFIG_NOTIFY_NAME_MAX + 1];
    uint64_t bit;             /* in struct problem */
    uint64_t look_ms;         /* the end of its window */
    bool has_due;             /* maybe */
    uint64_t repeat_ms;       /* what lasts is told again */
    uint64_t repeat_id;       /* of that message, until it is delivered; 0: it is not due */
    uint64_t repeated;        /* the change of the last problem that it has told already; 0: none */
    uint64_t repeated_on_way; /* likewise, with the message on its way; 0: that is all */
    uint64_t try_ms;          /* nothing is sent before */
    uint32_t wait_ms;         /* after the last failure; 0: there was none */
    uint64_t on_way;          /* id of the message; 0: none */
    bool repeats;             /* it only repeats */
    bool is_plain;            /* it was refused as it was */
    bool is_quiet;            /* now */
    struct notifier_values values;
    uint32_t missed[NOTICE_KINDS]; /* of problems->missed, that it was told, and with the message on its way is */
    uint32_t missed_on_way[NOTICE_KINDS];
    uint64_t sent, failed;
    char failing[ERR_TEXT_MAX]; /* "": it does not */
};

struct notify {
    struct notify_hooks hooks;
    struct notices *notices;
    struct problems *problems; /* of the notices */
    const char *sender;
    bool is_leader;
    uint64_t settle_ms; /* before that the registry may not be complete: nothing is sent while anything is unsure */
    /* the change of the last problem that was; 0: sections or silences are others, so all are judged anew */
    uint64_t judged;
    struct notify_receiver notifiers[CONFIG_NOTIFY_MAX];
    struct list silences;
    size_t n_silences;
    struct notice *listed; /* of the message that is made */
};

/* May this node tell it? */
static inline bool notify_is_ours(const struct notify *n, const struct problem *p)
{
    return n->is_leader || !p->is_common;
}

/* Who believes that it is another way, and is not due to be told yet: bits of notifiers. */
static inline uint64_t notify_news(const struct notify *n, const struct problem *p)
{
    return notify_is_ours(n, p) ? (problem_lasts(p) ? p->wanted & ~p->told : p->told) & ~p->due : 0;
}

/* It must wait: a silence, or quiet hours. */
static inline bool notify_is_held(const struct notify_receiver *to, const struct problem *p)
{
    return p->is_silent || (to->is_quiet && p->severity < SEVERITY_CRITICAL);
}

/* notify.c */
struct notify_receiver *notify_find(struct notify *n, const char *name); /* NULL: there is none */
/* Looks who wants to know of problems that have changed, and opens their windows; as many as a turn has time for. True:
 * that were all. */
bool notify_judge(struct notify *n, const struct loop_time *t);

/* compose.c: all that is due, or (to->repeats) what still lasts. False: nothing is left to tell, or there is no
 * memory (`*code`). Valid until the next one, or notify_free. */
bool notify_compose(struct notify *n, struct notify_receiver *to, const struct loop_time *t, struct notify_message *m,
                    int *code);

/* state.c: a slice of what has to be kept, as much as a turn has time for. False: there is nothing at present. */
bool notify_keep(struct notify *n, const struct loop_time *t);
uint64_t notify_keep_ms(const struct notify_receiver *from); /* when there is something to do */
void notify_forget(struct notify *n, struct notify_receiver *from);

/* silence.c */
#define SILENCE_KEY "all/silence/"
bool silence_covers(const struct notify *n, const struct problem *p);
/* Does a name or pattern, as somebody wrote it, mean this? Both are labels, or nearly. */
bool notify_matches(const char *pattern, const char *name);
void silences_turn(struct notify *n, const struct loop_time *t);
void silence_recall(struct notify *n, const char *service, const char *value, size_t len);
void silences_free(struct notify *n);

#endif
