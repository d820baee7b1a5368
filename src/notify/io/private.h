/* Shared by notifier.c, which knows the ways, and transfer.c, which goes those over the network. Nobody else
 * includes this. */
#ifndef NOTIFY_IO_PRIVATE_H
#define NOTIFY_IO_PRIVATE_H

#include "notify/io/notifier.h"
#include "sys/exec.h"

#define NOTIFIER_WHY_MAX  320
#define NOTIFIER_FROM_MAX 300

struct transfer;

struct delivery {
    struct notifier *owner;
    notifier_done_fn *done; /* NULL: nothing is on its way */
    void *arg;
    uint64_t message;
    char id[NOTIFY_ID_LEN + 1]; /* of the message, as text */
    struct buf body;
    struct transfer *transfer; /* owned; NULL: it goes another way */
    uint64_t began_ms;
    ev_timer ending; /* a zero timer: the result is known */
    int code;
    uint32_t retry_after_s;
    char why[NOTIFIER_WHY_MAX];
    const char *remedy;
    struct buf exchange;
};

struct notifier {
    struct ev_loop *loop;
    const struct config_notify *config;
    char from[NOTIFIER_FROM_MAX];    /* of mail */
    struct tls *trust;               /* of ca_file; NULL: there is none */
    struct tls *system;              /* borrowed */
    struct program_runner *programs; /* exec, sendmail; else NULL */
    struct program program;
    struct delivery deliveries[2]; /* of a message, and of a sample */
};

/* The result; given, and the delivery freed, from the loop. */
void delivery_end(struct delivery *d, int code, const char *remedy, const char *fmt, ...) PRINTF_LIKE(4, 5);

/* ERR_NOMEM. */
int transfer_start(struct delivery *d) MUST_CHECK;
/* Also one that is on its way. NULL is allowed. */
void transfer_free(struct transfer *t);

#endif
