/* Writes responses as dnstap CLIENT_RESPONSE messages (https://dnstap.info) to a file or a Unix socket. A thread does
 * the writing, so a slow disk or collector only causes dropped entries. Available if HAVE_FSTRM is 1. */
#ifndef NAMESERVER_QUERYLOG_IO_DNSTAP_H
#define NAMESERVER_QUERYLOG_IO_DNSTAP_H

#include "base/err.h"
#include "nameserver/querylog/ring.h"

struct dnstap;

/* Validates a target, which is "/PATH" or "unix:/PATH". Returns 0 or ERR_BADARG. */
int dnstap_check(const char *target, struct err *e) MUST_CHECK;
/* Starts the thread; the strings are copied. Returns 0 or ERR_IO. The thread retries a target that fails. */
int dnstap_start(const char *target, const char *identity, struct dnstap **out, struct err *e) MUST_CHECK;
/* Queues a copy of the entry for the thread, or drops and counts it if the queue is full. */
void dnstap_add(struct dnstap *d, const struct query_entry *entry);
/* Returns the number of entries lost so far, because the queue was full or they could not be written. */
uint64_t dnstap_dropped(const struct dnstap *d);
/* Writes the remaining entries and frees `d`. Abandons a thread that is still blocked after two seconds. */
void dnstap_stop(struct dnstap *d);

#endif
