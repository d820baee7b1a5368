/* Declares the private state of a notifier and of its deliveries of alert notifications. notifier.c selects the
 * transport, and transfer.c sends over the network. */
#ifndef CONTROL_NOTIFY_IO_PRIVATE_H
#define CONTROL_NOTIFY_IO_PRIVATE_H

#include "control/notify/io/notifier.h"
#include "platform/sys/exec.h"

#define NOTIFIER_REASON_MAX 320
#define NOTIFIER_FROM_MAX   300

struct transfer;

struct delivery {
    struct notifier *notifier;
    notifier_done_fn *done; /* NULL if no delivery is in progress */
    void *arg;
    uint64_t message;
    char id[NOTIFY_ID_LEN + 1]; /* the message ID as a string */
    struct buf body;
    struct transfer *transfer; /* owned; NULL for deliveries by program or syslog */
    uint64_t began_ms;
    ev_timer done_timer; /* zero-delay timer that reports the result once it is known */
    int code;
    bool is_unexplained;
    uint32_t retry_after_s;
    uint32_t skipped, rejected, deferred; /* masks of mail recipients; see notify_message and notify_outcome */
    char reason[NOTIFIER_REASON_MAX];
    const char *remedy;
    struct buf transcript;
};

struct notifier {
    struct ev_loop *loop;
    const struct config_notify *config;
    char from[NOTIFIER_FROM_MAX];    /* sender address for mail */
    const char *own_address;         /* borrowed; see notifier_new */
    struct tls *trust;               /* trust store loaded from ca_file, or NULL if that is not set */
    struct tls *system;              /* the system trust store; borrowed */
    struct program_runner *programs; /* NULL unless the notifier runs an exec or sendmail program */
    struct program program;
    struct delivery regular, test; /* A test message does not wait for a regular one. */
};

/* Records the result of a delivery: `code` as in struct notifier_result, a suggested fix or "", and the formatted
 * reason. The event loop later reports it and frees the delivery's resources. */
void delivery_end(struct delivery *d, int code, const char *remedy, const char *fmt, ...) PRINTF_LIKE(4, 5);

/* Starts an SMTP or webhook delivery. Returns 0, or ERR_NOMEM from libcurl. */
int transfer_start(struct delivery *d) MUST_CHECK;
/* Frees a transfer, aborting it if it is still running. Accepts NULL. */
void transfer_free(struct transfer *t);

#endif
