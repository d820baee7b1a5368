/* Raises the alert "configuration" while a file that the server reads has an error. The last valid contents of a file
 * stay in effect, which would hide an error in it until the next start. Control thread only. */
#ifndef DAEMON_FILE_ALERT_H
#define DAEMON_FILE_ALERT_H

#include <ev.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct inputs;
struct server;

struct file_alert {
    struct ev_timer timer;  /* runs while a file may be invalid */
    bool has_failed_reload; /* The files have not loaded since a reload failed. */
    bool has_waited;        /* The timer has expired since all files were last in order. */
    uint64_t load_start_ms;
    struct err reason; /* names an invalid file; its code is 0 if there is none */
};

/* Call once the service files have been read. One that is invalid then raises the alert without a delay. */
void file_alert_start(struct server *s);
/* Raises the alert if a file has been invalid or has lacked its agent for some seconds. Resolves it once none does. */
void file_alert_self_check(struct server *s);
/* Takes the result of a LOAD_TRIAL: inputs, which it frees, or NULL and the error. */
void file_alert_loaded(struct server *s, struct inputs *in, const struct err *e);

#endif
