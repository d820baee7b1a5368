/* Defines the accounts that count how much each access token stores and writes, for its quotas. An instance is charged
 * to its author, and a write to its actor. */
#ifndef MODEL_REGISTRY_QUOTA_ACCOUNT_H
#define MODEL_REGISTRY_QUOTA_ACCOUNT_H

#include "base/list.h"
#include "base/map.h"
#include "model/registry/quota/quota.h"
#include "model/spec/spec.h"

enum quota_kind { QUOTA_STORAGE, QUOTA_RATE, N_QUOTA_KINDS };

/* A leaky bucket. With this unit, it drains by quota.bytes_per_s in each millisecond. */
struct write_bucket {
    uint64_t level_millibytes;
    uint64_t level_ms; /* Lease clock time at which it had that level. */
};

struct account {
    struct map_node node;
    struct list link;
    uint64_t stored_bytes;   /* Includes the registrations in flight, */
    uint64_t replaced_bytes; /* and the instances that they will replace, whose size this is. */
    uint32_t n_services;     /* Services in which this token was the first to register. */
    /* Health changes have their own bucket, so that an outage cannot block the registrations that repair it. */
    struct write_bucket requests, health;
    uint64_t writing_bytes;        /* Pending writes, which enter `requests` only if they commit. */
    uint64_t health_writing_bytes; /* What the health changes in flight write beyond an ordinary record. */
    uint64_t written_bytes, refusals[N_QUOTA_KINDS]; /* Counters since startup. */
    char token[];
};

/* A name for which an account is charged. The keyed hash stands for the token, the service and the name. */
struct charged_name {
    struct map_node node;
    uint32_t n_uses;
};

struct accounts {
    struct map by_token; /* An account lasts as long as the registry. Only operators choose token names. */
    struct list order;
    struct map names;        /* The DNS names for which the accounts are charged. */
    quota_lookup_fn *lookup; /* May be NULL. */
    void *lookup_arg;
    uint64_t key;
    uint64_t postponing_until_ms; /* From this lease clock time on, no account's recoveries are postponed. */
};

void accounts_init(struct accounts *all, uint64_t key);
void accounts_fini(struct accounts *all); /* Also accepts a zeroed struct. */
/* Returns the account of a token name, or NULL if it has none or `token` is NULL. */
struct account *account_find(const struct accounts *all, const char *token);
/* Finds or creates the account of a token name. Returns NULL if `token` is NULL. */
struct account *account_get(struct accounts *all, const char *token);
/* Gets the quota of a token name. Returns false if it has none. */
bool accounts_quota(const struct accounts *all, const char *token, struct quota *out);
/* Returns the storage that the account will use once its registrations in flight have committed. */
uint64_t account_storage(const struct account *a);
/* Subtracts from the account's storage. It stops at 0. */
void account_release(struct account *a, uint64_t bytes);

/* storage.c. In these functions, `service` is a normalized name. */

#define BLOCK_BYTES  512 /* Charge for an ID that HOLD blocks, which may be all that keeps its service in memory. */
#define RECORD_BYTES 512 /* The key, the fixed fields and the actor of a write, and the later delete. */

/* Returns the estimated memory of an instance, without its DNS names, which instances can share. */
uint64_t storage_of_instance(const struct instance_spec *spec);
/* Returns the estimated memory of the instance's DNS names for which the account is not charged yet. */
uint64_t storage_of_new_names(const struct accounts *all, const struct account *a, const char *service,
                              const struct instance_spec *spec);
/* Charges an instance and its DNS names to the author's account. Does nothing if `spec` is NULL or has no token. */
void storage_charge(struct accounts *all, const char *service, const struct instance_spec *spec);
/* Undoes storage_charge. The specs may differ in their check tags. */
void storage_release(struct accounts *all, const char *service, const struct instance_spec *spec);
/* Returns the estimated bytes that a write of the instance adds to the store. */
uint64_t storage_of_record(const struct instance_spec *spec);
/* Returns whether storage_of_record exceeds `limit`, without reading much more of the spec than that. */
bool storage_record_exceeds(const struct instance_spec *spec, uint64_t limit);

#endif
