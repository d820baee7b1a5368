/* Groups instances by the client that keeps renewing their leases (the attribute KEEPER), and those clients by host.
 *
 *     client_host ──► host_client ──► kept_instance ◄──► instance
 *     an address      a token and a HOLDER
 *
 * The records are derived from the instances and are never stored. Every node of a cluster has the same ones, except
 * for what a client says on its connection. A host goes by the address that the server sees, because a client can forge
 * everything else. Machines behind one NAT address are therefore clients of one host.
 *
 * Control thread only. A record without instances is valid until the next registry_report_hosts. */
#ifndef MODEL_REGISTRY_HOST_H
#define MODEL_REGISTRY_HOST_H

#include "model/registry/instance.h"

struct registry;

struct client_host {
    struct map_node node;
    struct list reportable;
    struct list clients;
    uint32_t n_instances, n_silent; /* Drained instances do not count, because their host may be off on purpose. */
    bool is_gone;   /* Its last instance left while most hosts were silent. It still counts towards that majority. */
    bool is_remote; /* It runs no server. */
    bool has_missed_probe; /* One of its ports has not answered this node's first probe. */
    bool has_shown_life;   /* This node has had a connection, a heartbeat or an answer to a probe from it. */
    char address[];        /* For the host of a server, that server's name. */
};

struct host_client {
    struct map_node node; /* The hash is registry_client_key, and stands for the token and the holder. */
    struct client_host *host;
    struct list in_host, unused;
    struct list instances;
    uint64_t machine;     /* The hash of its machine ID, or 0 unless it has sent that to this node. */
    uint64_t returned_ms; /* See backlog_note_return. */
    bool was_undrained;   /* This node has seen one of its instances without a drain. */
    /* Private to control/health/suspicion.c, which times its heartbeats. The record stays while this is set. */
    void *watch;
};

/* When the client of an instance was last heard while etcd accepted no writes, and what its port has done since.
 * cluster/health/silent_clients.c maintains it. It is kept for each instance, because a client may give up only one. */
struct last_heard {
    uint64_t revision; /* Of the instance. A write makes the record void, */
    uint32_t outage;   /* and so does the next outage. They are numbered from 1. */
    bool was_heard;
    uint64_t since_ms; /* When any node last received a renewal or, without was_heard, this node began to listen. */
    uint64_t open_ms;  /* The latest successful probe of the port, or 0. */
    /* The remaining members describe the time after since_ms. */
    bool was_found_silent;
    enum sign port;
    unsigned n_failures;
    uint64_t replied_ms; /* The first reply, or 0. */
};

struct kept_instance { /* An instance with a RENEW_TIMEOUT has one even without a KEEPER. */
    struct instance *instance;
    struct host_client *client; /* NULL if the instance has none. */
    struct list in_client;
    struct last_heard heard;
    struct host_claim *claim; /* To the name of its host (host_name.h), or NULL. */
    bool is_alive;            /* It counts in claim->n_alive. */
    void *watch;              /* Private to control/health/suspicion.c, which clears it when the instance is removed. */
};

static inline struct host_client *instance_client(const struct instance *i) /* Returns NULL if it has none. */
{
    return i->kept != NULL ? i->kept->client : NULL;
}

static inline bool host_is_silent(const struct client_host *host) /* Also true if it has no instance left. */
{
    return host->n_silent == host->n_instances;
}

/* Identifies the client whose instances have this KEEPER and HOLDER. `holder` may be NULL. */
uint64_t registry_client_key(const struct registry *r, const char *keeper, const char *holder);
/* These return NULL if there is no such record. */
struct host_client *registry_client(const struct registry *r, uint64_t key);
struct client_host *registry_host(const struct registry *r, const char *address);
/* Notes a connection from the address, even one that has yet to authenticate. */
void registry_note_connection(struct registry *r, const char *address);

struct silent_counts {
    uint32_t n_hosts, n_silent;
    uint32_t n_remote; /* The hosts that run no server. */
    bool is_mass;      /* Most hosts, and at least two, are silent. */
};
struct silent_counts registry_silent_counts(const struct registry *r);
/* Calls `report`, which must not change the registry, for each host that has a silent client, or may have had one at
 * the previous call. Call it regularly, because it also frees the records that have no instance. */
typedef void host_report_fn(void *arg, const struct client_host *host);
void registry_report_hosts(struct registry *r, host_report_fn *report, void *arg);

#endif
