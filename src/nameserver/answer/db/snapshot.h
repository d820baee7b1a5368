/* Defines the database from which the worker threads answer DNS queries: its root, its readers and its snapshot. The
 * snapshot holds the domains, options and name table, and is replaced as a whole when a reload changes any name.
 * Internal header: publish/ writes these structures and answer/ reads them. */
#ifndef NAMESERVER_ANSWER_DB_SNAPSHOT_H
#define NAMESERVER_ANSWER_DB_SNAPSHOT_H

#include "nameserver/answer/db/balance.h"
#include "nameserver/answer/db/cache.h"
#include "nameserver/answer/db/db.h"
#include "nameserver/answer/db/failover.h"
#include "nameserver/answer/db/id_filter.h"
#include "nameserver/answer/db/member_index.h"
#include "platform/config/regions.h"
#include "nameserver/answer/db/rotation.h"
#include "nameserver/answer/db/table.h"
#include "nameserver/querylog/caller_feed.h"
#include "base/rcu.h"
#include "base/rng.h"
#include "dns/search_suffix.h"
#include "platform/config/config.h"

#define SOA_NUMBERS_LEN 20 /* The serial and the four timers that end an SOA record. */
#define SOA_MAX         (RR_FIXED + 2 * DNS_NAME_MAX + SOA_NUMBERS_LEN)
#define SOA_POINTERS    3

/* The wire-format SOA of negative responses (RFC 2308 section 3). Pointers to the apex are patched per response. */
struct snapshot_soa {
    uint16_t len;
    uint16_t n_pointers;
    uint16_t pointers_at[SOA_POINTERS];
    uint8_t bytes[SOA_MAX];
};

struct snapshot_domain {
    struct dns_name apex; /* In lower case. */
    bool is_reverse;      /* The domain is a reverse zone (in-addr.arpa or ip6.arpa). */
    bool has_parent;      /* A parent zone may delegate it: it is not below a private top-level domain. */
    bool has_cuts;        /* The zone file has a delegation or a DNAME. */
    bool has_wildcards;   /* The zone file has a name with the label "*". */
    struct snapshot_soa soa;
    struct failover_list failover; /* Remote clusters to query for unknown services; may be empty. */
    char text[DNS_NAME_TEXT_MAX];  /* The apex in presentation format. */
};

struct snapshot {
    struct retired retired;
    struct table table;
    /* The records of static names that hide no registered name, such as TXT and MX. Each RRset replaces only that of
     * its own type. In `table`, such a name is an empty non-terminal, unless a host or the server adds an address.
     * A visible snapshot borrows them from the names of the zone files. */
    struct table supplements;
    uint64_t stamp;                       /* A random number, which invalidates the workers' cached templates. */
    uint32_t ttl_floor_s;                 /* Minimum TTL of service records; at least 1. */
    _Atomic bool is_ra_always, has_chaos; /* From answer_options; a reload may update them in place. */
    const char *version, *server_id;      /* Not copied; must outlive the database. */
    struct regions *regions;              /* A reference, or NULL if no regions are configured. */
    /* Supplies the SOA for the reverse names of hosts outside all configured domains. Each such name is treated as a
     * zone of its own, so the queried name takes the place of the apex. */
    struct snapshot_domain reverse;
    bool has_cuts, has_wildcards; /* Set if any domain has them. */
    char txt_meta[CONFIG_TXT_META_MAX + 1];
    bool has_supplements;
    bool has_failover; /* At least one service has cross-cluster failover configured. */
    size_t n_domains, n_clusters;
    struct private_domains private_domains;
    /* n_domains local domains, followed by n_clusters remote cluster subdomains, of which only the apex is set. */
    struct snapshot_domain domains[];
};

/* A worker's reusable memory for building templates. */
struct answer_scratch {
    struct template_source source;
    struct buf members; /* The pointers to the members of the template. */
    struct buf dedupe;  /* A hash table of uint32_t that finds duplicate addresses in an RRset. */
};

struct answer_reader {
    struct rcu_reader rcu;
    struct answer_db *db;
    struct answer_counters counters;
    struct rng rng;
    struct template_cache cache;
    struct rotation_clients rotation;
    struct balance_run selected[BALANCE_MAX]; /* Scratch space for balance_select. */
    struct answer_scratch scratch;
    struct caller_filter *callers; /* Owned. It is separate, so that its pages are touched only when used. */
} __attribute__((aligned(64)));

struct answer_host {
    struct retired retired;
    struct balance_host addresses;
    struct balance_source sources[];
};

/* A service that has crashed the publisher. The list is complete before the workers start. */
struct withheld_service {
    struct withheld_service *next;
    bool is_skipped;           /* The publisher ignores it. Control thread only. */
    _Atomic bool has_servfail; /* Its missing names get SERVFAIL. */
    char folded[SERVICE_NAME_MAX + 1];
};

struct answer_db {
    _Atomic(struct answer_host *) host;  /* Never NULL. */
    _Atomic(struct snapshot *) snapshot; /* NULL before the first publish_configure. */
    _Atomic uint64_t lease_lag_ms;       /* Subtract from clock_mono_ms to get the time on the lease clock. */
    _Atomic uint32_t serial;             /* Serial number of all SOA records. */
    _Atomic bool is_serial_used;         /* An SOA query was answered since the serial was last updated. */
    _Atomic enum answer_db_view view;
    _Atomic uint64_t version;    /* See answer_db_version. */
    uint64_t key;                /* Hash key of the name table, the id filter and the member index. */
    struct member_index members; /* Members by instance name and by IP address. */
    /* Names of the services whose last instance recently failed and was removed, or NULL. Owned by the publisher. */
    _Atomic(struct id_filter *) failed_services;
    struct withheld_service *withheld; /* Normally NULL. Owned by the publisher. */
    struct rcu rcu;
    struct retire_batch batch; /* Replaced data whose RCU grace period has not begun. Control thread only. */
    unsigned n_readers;
    struct answer_reader **readers;
};

/* Returns a number that advances after a member list has been replaced, and after names or members have been added.
 *
 * A lookup reads several places in turn. It can miss a name that moves meanwhile from a place that it has yet to read
 * to one that it has read already. The addition precedes the removal, so the version has then changed, and the lookup
 * must be repeated. Each load of the lookup must be an acquire, so that the second read of the version follows it. */
static inline uint64_t answer_db_version(const struct answer_db *db)
{
    return atomic_load_explicit(&db->version, memory_order_acquire);
}

/* ── snapshot updates (control thread only) ── */

/* Advances answer_db_version, and returns its new value. */
static inline uint64_t answer_db_advance_version(struct answer_db *db)
{
    uint64_t version = answer_db_version(db) + 1;
    atomic_store_explicit(&db->version, version, memory_order_release);
    return version;
}

struct node_state { /* See the same members of struct answer_node. */
    struct response_template *tmpl;
    struct member_name *members;
    uint8_t role;
    bool may_deny;
};

/* Allocates an empty snapshot, whose domains the caller fills in. */
struct snapshot *snapshot_new(size_t n_domains, size_t n_clusters);
/* Publishes `name` under `apex` with `state`, creating its node and any empty non-terminals above it. Returns the node.
 * The first `n_loose` bytes of the name match '_' and '-' alike; it is 0 for a static name. The caller retires a
 * replaced template. */
struct answer_node *snapshot_publish(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                                     const struct dns_name *name, uint8_t n_loose, const struct node_state *state);
/* Adds the supplement of a static name to a snapshot that workers cannot see yet. The snapshot owns the template. */
void snapshot_add_supplement(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                             const struct dns_name *name, struct response_template *tmpl);
/* Returns the records that supplement exactly this lower-case name, or NULL. */
const struct response_template *snapshot_get_supplement(const struct answer_db *db, const struct snapshot *snap,
                                                        const struct dns_name *name);
/* Withdraws a published node. It remains as an empty non-terminal while it has children. Otherwise it is removed and
 * retired, together with the ancestors that existed only for it. The caller retires its template. */
void snapshot_unpublish(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                        struct answer_node *node);
/* Queues a static node and its template in the struct retire_batch. */
void snapshot_retire_static(void *batch, struct answer_node *n);
/* Retires the snapshot and its static names, but not those of the zone files. Also retires the nodes of registered
 * names, unless another snapshot shares them. */
void snapshot_retire(struct answer_db *db, struct snapshot *snap, bool is_shared);
/* Returns the node with exactly this lower-case name and n_loose, or NULL. That is the length of the labels below the
 * domain for a registered name, and 0 for a static name. */
struct answer_node *snapshot_get(const struct answer_db *db, const struct snapshot *snap, const struct dns_name *name,
                                 uint8_t n_loose);

/* Prepares the domain's SOA for negative responses from the RDATA of its apex SOA record. */
void snapshot_soa_set(struct snapshot_domain *d, const uint8_t *rdata, size_t len, uint32_t ttl_s);

/* ── lookups (safe for workers) ── */

/* Returns true if a static name matches, ignoring case and '_' versus '-'. `or_empty` includes empty non-terminals,
 * and thus the names that have only a supplement. */
bool snapshot_has_static(const struct answer_db *db, const struct snapshot *snap, const struct dns_name *loose,
                         bool or_empty);
/* Returns the local domain of a lower-case name, or NULL if the name is out of zone or in a remote cluster. */
const struct snapshot_domain *snapshot_domain_of(const struct snapshot *snap, const uint8_t *exact, size_t len);
/* Returns true if a local domain lies below the lower-case name. */
bool snapshot_is_ancestor(const struct snapshot *snap, const uint8_t *exact, size_t len);
/* Returns true if the lower-case name lies in the subdomain of a remote cluster. */
bool snapshot_is_remote(const struct snapshot *snap, const uint8_t *exact, size_t len);

#endif
