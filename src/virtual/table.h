/* Holds this host's copy of the services' virtual IP addresses and the instances behind them, from which the nftables
 * rules are generated. See "Virtual addresses" in docs/design/host-setup.md. */
#ifndef VIRTUAL_TABLE_H
#define VIRTUAL_TABLE_H

#include "base/buf.h"
#include "client/client.h"
#include "model/spec/endpoint.h"

#define VIRTUAL_NAME_MAX 160
#define NFTABLES_TABLE   "rollcall" /* in the family inet */

/* Parts of the messages of both the export and doctor. The second is a format for the IP version. */
#define VIRTUAL_REAL_HOST "is in a network of this host or is the server's address"
#define VIRTUAL_UNUSABLE                                                                                               \
    "without a port, or without an IPv%d address other than a loopback, link-local, metadata or virtual one"

struct rule_target {
    struct ip_endpoint at;
    uint64_t weight;
    struct ip_endpoint source; /* that of a direct connection, or zero if there has never been a route */
    bool is_up;
};

/* The instance that has last been the only one with a tag. */
struct tag_holder {
    struct ip_endpoint at;     /* zero if there is none */
    struct ip_endpoint former; /* Its predecessor, if that has not yet answered that it lacks the tag. */
    uint64_t shared_ms;        /* Since when it has shared the tag, on the monotonic clock, or 0. */
};

struct virtual_entry {
    char name[VIRTUAL_NAME_MAX]; /* virtual.[TAG.]SERVICE, which needs no escaping */
    struct ip_endpoint at;
    struct ip_endpoint source; /* The one that the kernel chooses for `at`; see struct rule_target. */
    struct tag_holder tag_holder;
    struct ip_endpoint replaced; /* see has_replaced */
    struct rule_target *targets; /* owned */
    size_t n_targets;
    bool has_unusable;    /* The server has omitted served instances. */
    bool is_omitted;      /* It may be the address of a real host, so it has no rules. */
    bool is_stale;        /* Its service has changed since it was read. */
    bool is_retained;     /* It keeps its targets while the server has none; see virtual_connected. */
    bool is_in_kernel;    /* Its chain exists. The loader sets this and the next member. */
    bool has_failed;      /* The kernel has rejected its latest rules. */
    bool is_changed;      /* Its targets have changed. The loader clears this and the remaining members. */
    bool has_lost_target; /* Connections may lead to an instance that is no longer a target. */
    bool has_doubtful;    /* A target has ceased to be up. */
    bool has_replaced;    /* The sole holder of its tag has given that to another instance. */
};

/* An address of an interface. The structure has no padding, so arrays can be compared as bytes. */
struct host_network {
    uint8_t address[16];
    uint8_t prefix_len;
    bool is_v6;
};

struct virtual_table { /* Initially zero. */
    struct virtual_entry *entries;
    size_t n, cap;
    bool needs_full_load; /* More than targets has changed. The loader clears it. */
    bool has_hooks; /* It has had an entry. Connections that outlast their address still need the hooks for NAT. */
    uint64_t read_all_ms;      /* When all addresses must be read again, on the monotonic clock. */
    uint64_t retain_until_ms;  /* When is_retained ends. */
    struct ip_endpoint server; /* The address of the server in use. */
    struct buf networks;       /* This host's addresses, as struct host_network. */
};

void virtual_table_fini(struct virtual_table *t);
/* Call after connecting. The server may have restarted without its registry or its settings, so for 30 s each address
 * keeps its targets until the server has any for it. */
void virtual_connected(struct virtual_table *t, const struct client *c);
/* Notes that a service has changed, or that anything may have if `service` is NULL. Returns false if that does not
 * concern the table. */
bool virtual_mark_stale(struct virtual_table *t, const char *service);
/* Reads what is stale from the server, and prints new warnings. Returns 0, an error of client_call, ERR_NOAUTH or
 * ERR_UNAVAILABLE if the server rejects the request, or ERR_FORMAT. The table stays valid after an error. */
int virtual_read(struct virtual_table *t, struct client *c, struct err *e) MUST_CHECK;
/* Adds the addresses in a text from nftables_write_table, which is modified. Skips invalid lines. */
void virtual_restore(struct virtual_table *t, char *text);
/* Reads this host's addresses again, and updates is_omitted and needs_full_load. */
void virtual_inspect_host(struct virtual_table *t);
/* Looks up the source addresses again after a change of the routes, and updates needs_full_load. */
void virtual_inspect_routes(struct virtual_table *t);
/* Returns true for an address in one of this host's networks and for the server's, which get no rules. */
bool virtual_is_real_host(const struct virtual_table *t, const struct ip_endpoint *at);
bool virtual_is_own_address(const struct virtual_table *t, const struct ip_endpoint *at);
/* Returns the entry with this IP address, or NULL. */
struct virtual_entry *virtual_find(const struct virtual_table *t, const struct ip_endpoint *at);
/* Returns the target with this address and port, or NULL. */
const struct rule_target *virtual_find_target(const struct virtual_entry *v, const struct ip_endpoint *at);

/* ── rules.c ── */

/* Appends the input for nft that replaces the whole table in one transaction. */
void nftables_write_table(const struct virtual_table *t, struct buf *out);
/* Appends the input that adds or updates those of `n` entries that have is_changed. That of one entry may be divided
 * into several transactions after any line but the first ten. The address leads to some of its targets in between. */
void nftables_write_changes(const struct virtual_table *t, const struct virtual_entry *first, size_t n,
                            struct buf *out);

#endif
