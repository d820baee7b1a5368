/* Decides which connection a server closes at its connection limit. A server cannot identify a client before it
 * has read a request, so it always accepts, and evicts the connection with the weakest claim.
 *
 * A connection has a rank and a tenant, which is a token, an IP address or the user of a Unix socket. The victim is the
 * least recently used connection of the tenant that has the most in that rank (to within a factor of two). Connections
 * of RANK_NEW replace only each other. All operations take constant time, except admission_take_excess.
 *
 * The buffers of all connections share ADMISSION_BYTES_MAX in the same way: the tenant with the most bytes loses a
 * connection. Control thread only. */
#ifndef PLATFORM_NET_ADMISSION_H
#define PLATFORM_NET_ADMISSION_H

#include "base/list.h"
#include "base/map.h"

/* Connections of RANK_NEW that may be open even if the higher ranks occupy the whole limit. */
#define ADMISSION_RESERVE(limit) ((limit) / 8 + 1)
#define ADMISSION_SIZES          32
#define ADMISSION_BYTES_MAX      (128 * 1024 * 1024)

enum admission_rank {
    RANK_NEW,     /* has made no permitted request, or exceeds its tenant's share */
    RANK_READER,  /* has made a permitted request without a credential */
    RANK_TRUSTED, /* has presented a valid credential, or has made a permitted write without one */
    N_RANKS
};

struct admission_entry { /* embedded in a connection, and initially zero */
    struct list link;
    struct admission_tenant *tenant; /* NULL once removed or evicted */
    uint64_t source;                 /* keyed hash of the client's address or user ID */
    size_t bytes;                    /* set by admission_charge */
    struct list charged;             /* in its tenant's list while `bytes` is not 0 */
};

struct admission {
    uint32_t limit, source_limit; /* set by the server; source_limit applies per rank, and not to tokens */
    void (*evict)(struct admission_entry *entry); /* closes a connection, which has already been removed */
    uint64_t key;
    uint32_t n[N_RANKS];
    struct map tenants;
    struct list by_size[N_RANKS][ADMISSION_SIZES]; /* tenants, by the binary logarithm of their connection count */
    struct list with_bytes;                        /* the tenants that are charged with any bytes */
    size_t bytes;
    uint32_t n_charged; /* connections whose `bytes` is not 0 */
};

void admission_init(struct admission *a, void (*evict)(struct admission_entry *entry));
void admission_fini(struct admission *a); /* Remove all entries first. */
/* Adds a connection with RANK_NEW. First evicts another of that rank if the address has reached source_limit, or if the
 * server is full and RANK_NEW has used its reserve. */
void admission_add(struct admission *a, struct admission_entry *entry, const char *address);
/* Marks a connection as recently used, and promotes it to `rank` if that is higher, which may evict another connection.
 * It keeps its rank if there is no room, or if it has no token and its address has reached source_limit. `token` is the
 * name of the credential, or NULL. Does nothing for a removed connection. */
void admission_use(struct admission *a, struct admission_entry *entry, enum admission_rank rank, const char *token);
void admission_demote(struct admission *a, struct admission_entry *entry); /* to RANK_NEW, after a revocation */
/* Stops counting a connection, without closing it. Does nothing if it has already been removed or evicted. */
void admission_remove(struct admission *a, struct admission_entry *entry);

/* Sets the number of buffered bytes that count against ADMISSION_BYTES_MAX. Does nothing for a removed connection. */
void admission_charge(struct admission *a, struct admission_entry *entry, size_t bytes);
/* While the connections hold more than ADMISSION_BYTES_MAX, removes and returns one for the caller to close. It belongs
 * to the tenant with the most bytes, and has been charged the longest. Otherwise returns NULL, as it does if a single
 * connection holds all the bytes. */
struct admission_entry *admission_take_excess(struct admission *a);

/* Returns the `source` for slices_defer. `token` is the name of the client's credential, or NULL. Clients with a token
 * never wait in one queue with clients that have none, whatever addresses those use. */
uint64_t admission_queue(const struct admission *a, const struct admission_entry *entry, const char *token);
/* Like admission_queue, for the cheap requests with which a client logs in. They do not wait behind the other requests
 * from its address. */
uint64_t admission_login_queue(const struct admission_entry *entry);

#endif
