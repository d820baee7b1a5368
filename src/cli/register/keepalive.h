/* Keeps one instance registered for `run` and `register --keep`, and prints what happens to it.
 *
 *     keepalive_init(&k, cli, &registration, stdout);
 *     for (;;) {
 *         status = keepalive_step(&k);                           // only permanent errors are returned
 *         signo = signals_wait(lease_client_next_ms(&k.client)); // the caller handles signals here
 *     }
 *     keepalive_end(&k, false); */
#ifndef CLI_REGISTER_KEEPALIVE_H
#define CLI_REGISTER_KEEPALIVE_H

#include <stdio.h>

#include "cli/register/registration.h"
#include "client/lease_client.h"
#include "client/own_address.h"

struct keepalive {
    struct cli *cli;
    const struct registration *registration;
    FILE *messages; /* stream for the "registered ..." messages */
    struct lease_client client;
    struct lease lease;
    struct port_check port;              /* that of `lease` */
    char port_address[ADDRESS_TEXT_MAX]; /* for which `port` was prepared, or "" */
    struct lease replaced;               /* the instance's previous ID, until that is deregistered */
    char id[INSTANCE_ID_MAX + 1];        /* the one that was last registered, or "" */
    bool was_registered;                 /* An unready registration does not count. */
    bool has_port_check;                 /* in the latest REGISTER */
    bool is_amendment;              /* That REGISTER only adds or drops the port check, which deserves no message. */
    uint64_t safe_ms;               /* clock_mono_ms at which cached DNS responses have expired after a drain, or 0 */
    char error_reply[ERR_TEXT_MAX]; /* of the latest attempt, or "" */
    char reason[ERR_TEXT_MAX];      /* the failure that was last printed, or "" after a registration */
    /* The caller may set these after keepalive_init. */
    bool retries_all_errors;         /* retry even if the first registration is rejected, unless it is invalid */
    const char *stated_id;           /* If set, the server keeps the name of this ID while the client is cut off. */
    struct own_address *own_address; /* if the registration's address is its `text`: is kept up to date */
};

/* Prepares to register at the first keepalive_step. Borrows the arguments and does not connect yet. */
void keepalive_init(struct keepalive *k, struct cli *cli, const struct registration *r, FILE *messages);
/* Registers, renews or sends a heartbeat if that is due, and sets the next such time. Returns CLI_OK, also after a
 * failure that will be retried. Prints a permanent error and returns its exit status. */
int keepalive_step(struct keepalive *k);
/* Makes the next step register the instance, whoever has its ID. Call it when the registration has become ready. */
void keepalive_restart(struct keepalive *k);
/* Drains the instance, sets k->safe_ms, and ends the renewals. Errors are printed and otherwise ignored. */
void keepalive_drain(struct keepalive *k);
/* Deregisters and disconnects. A crash raises an alert. Prints any error and returns the exit status. */
int keepalive_end(struct keepalive *k, bool has_crashed);

#endif
