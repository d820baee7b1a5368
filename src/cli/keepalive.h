/* Keeps one instance registered: connects, registers, renews the lease, and retries after transient failures.
 *
 *     keepalive_init(&k, cli, &registration, stdout);
 *     for (;;) {
 *         status = keepalive_step(&k);       // registers or renews if due; only permanent errors are returned
 *         signo = signals_wait(k.next_ms);   // the caller handles signals here
 *     }
 *     keepalive_end(&k); */
#ifndef CLI_KEEPALIVE_H
#define CLI_KEEPALIVE_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "base/io/backoff.h"
#include "client/client.h"
#include "client/own_address.h"
#include "cli/registration.h"

#define KEEPALIVE_ID_MAX 64

struct keepalive {
    struct cli *cli;
    const struct registration *registration;
    FILE *messages;                /* stream for the "registered ..." messages */
    struct client_options options; /* a copy of cli->client, so that the timeout can be shortened */
    struct client client;
    struct backoff backoff;
    uint64_t next_ms;    /* clock_mono_ms at which keepalive_step is next due */
    uint64_t renew_ms;   /* renewal interval, or 0 before the first registration */
    bool has_lease;      /* false for a permanent instance, which is registered again instead of renewed */
    bool is_registered;  /* the last REGISTER or RENEW succeeded */
    bool was_registered; /* a registration has succeeded at least once */
    char id[KEEPALIVE_ID_MAX];
    char reason[ERR_TEXT_MAX]; /* the last failure that was printed */
    /* The caller may set these after keepalive_init. */
    bool retries_all_errors;         /* retry even if the first registration is rejected, unless it is invalid */
    struct own_address *own_address; /* if the registration's address is its `text`: is kept up to date */
    bool has_crashed;                /* keepalive_end reports a crash, which raises an alert */
};

/* Returns the time between renewals: a third of the lease, but at most a quarter of a RENEW_TIMEOUT that is not 0. A
 * permanent instance (`lease_s` 0) is registered again every 10 s. */
uint64_t keepalive_interval_ms(uint64_t lease_s, uint64_t renew_timeout_s);

/* Prepares to register at the first keepalive_step. Borrows the arguments and does not connect yet. */
void keepalive_init(struct keepalive *k, struct cli *cli, const struct registration *r, FILE *messages);
/* Registers or renews if k->next_ms has been reached, and sets the next such time. Returns CLI_OK, also after a failure
 * that will be retried. Prints a permanent error and returns its exit status. */
int keepalive_step(struct keepalive *k);
/* Drains the instance. *safe_ms receives the clock_mono_ms at which cached DNS responses have expired, or 0 if no wait
 * is needed. Errors are printed and otherwise ignored. */
void keepalive_drain(struct keepalive *k, uint64_t *safe_ms);
/* Deregisters with a timeout of one second, if the instance was ever registered, and disconnects. Prints any error and
 * returns the exit status. */
int keepalive_end(struct keepalive *k);

#endif
