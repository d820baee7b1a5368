/* Distributes the log of DNS queries and responses to its readers, which are clients that poll with QUERIES or
 * /v1/queries. A reader has either a buffer of entries or rankings. Control thread only.
 *
 * Readers poll instead of receiving a stream, so one function serves both interfaces, every poll is authorized, and an
 * entry is formatted only when a client is ready for it. */
#ifndef NAMESERVER_QUERYLOG_QUERYLOG_H
#define NAMESERVER_QUERYLOG_QUERYLOG_H

#include "model/access/access.h"
#include "base/writer.h"
#include "base/list.h"
#include "platform/config/config.h"
#include "nameserver/querylog/callers.h"
#include "nameserver/querylog/ring.h"

#define QUERYLOG_IDLE_MS     30000 /* A reader expires this long after its last poll. */
#define QUERYLOG_READERS_MAX 32

struct caller_feed;
struct registry;

struct querylog {
    struct dns_name domains[CONFIG_LIST_MAX + 1]; /* the local domains and the cluster's own subdomain, in lower case */
    size_t n_domains;
    struct list readers;      /* least recently polled first */
    uint64_t seed, n_created; /* a random hash key; readers created so far */
    uint64_t n_readers, entries;
    uint64_t worker_dropped, reader_dropped; /* entries that did not fit into the ring of a worker or a reader */

    /* The callers of services, which are recorded even without a reader. */
    struct callers *callers;
    const struct registry *registry;
    struct caller_feed **feeds; /* one per worker */
    size_t n_feeds;
    uint64_t feeds_dropped; /* entries that did not fit into their rings */
};

struct querylog_request {
    const char *name; /* a service, a domain name if it has a dot, or "*" */
    bool is_top;
    const char *cursor; /* from the previous reply, or NULL to create a reader */
    const struct access_client *client;
    uint64_t now_ms;
};

/* Writes the object that rollcall-protocol(7) describes for QUERIES, and consumes the entries in it. Without a cursor,
 * creates a reader, which evicts another at QUERYLOG_READERS_MAX. Returns ERR_BADARG, ERR_NOPERM, or
 * ERR_NOTFOUND if the cursor has expired or belongs to another request. */
int querylog_poll(struct querylog *q, const struct querylog_request *rq, struct writer *w, struct err *e) MUST_CHECK;
/* Counts an entry and passes it to each reader whose filter matches, which queues it or adds it to its rankings. */
void querylog_add(struct querylog *q, const struct query_entry *entry);
/* Frees the idle readers. UINT64_MAX frees all. */
void querylog_expire(struct querylog *q, uint64_t now_ms);
/* Extracts SERVICE from a lower-case [LABELS.]SERVICE.DOMAIN or _SERVICE._PROTOCOL.DOMAIN, normalized as by label_fold.
 * Yields "" for other names. */
void querylog_service_of(const struct querylog *q, const struct dns_name *name, char out[DNS_LABEL_MAX + 1]);

/* ── collect.c ── */

/* Records the callers that the workers have reported. Call it before the registry changes, because that decides which
 * names were services. */
void querylog_collect_callers(struct querylog *q, size_t max_per_feed);
/* Gets the callers of a service, which need not exist. The list is valid until the next call of either function. The
 * caller checks the right to read the service. Returns 0 or ERR_BADARG. */
int querylog_callers(struct querylog *q, const char *service, struct caller_list *out, struct err *e) MUST_CHECK;

#endif
