/* Remembers which clients have most recently asked for each service, and since when that list is complete. Control
 * thread only.
 *
 * Anyone can send queries, even from forged addresses, so the size is limited, and one name cannot displace the callers
 * of another:
 *
 * - A name that was a service when it was asked for stays after the service is gone, because that is when its remaining
 *   callers matter. Other names have a small list of their own, so random ones displace only each other.
 * - Each name has room for CALLERS_RESERVED clients. A service takes more from a pool, which never takes them back. */
#ifndef NAMESERVER_QUERYLOG_CALLERS_H
#define NAMESERVER_QUERYLOG_CALLERS_H

#include <netinet/in.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CALLERS_SERVICES_MAX 50000
#define CALLERS_UNKNOWN_MAX  1000 /* names that were no service */
#define CALLERS_RESERVED     16
#define CALLERS_PER_SERVICE  1024
#define CALLERS_POOL         ((size_t)256 * 1024)

struct caller {
    uint64_t wall_us;        /* Unix time of its latest query */
    struct in6_addr address; /* An IPv4 address is mapped. */
};

struct caller_list {
    const struct caller *items; /* newest first */
    size_t n;
    uint64_t since_us; /* No client that has asked after this time is missing. */
};

struct callers;

/* `seed` is a random hash key. */
struct callers *callers_new(uint64_t seed);
void callers_free(struct callers *all); /* Accepts NULL. */

/* Records a query. `service` is normalized by label_fold, here and below. */
void callers_add(struct callers *all, const char *service, bool is_registered, const struct caller *caller);
/* Notes that queries up to this time may be missing: for any name, or only for those that are not registered. */
void callers_note_gap(struct callers *all, uint64_t wall_us);
void callers_note_unregistered_gap(struct callers *all, uint64_t wall_us);
/* The result is valid until the next callers_add. */
struct caller_list callers_of(struct callers *all, const char *service, bool is_registered);

#endif
