/* A store keeps what was acknowledged. One table of functions per kind; one test body runs against every one.
 *
 * Commits are asynchronous: submit copies the op and returns; what became of it comes through poll, in the order of
 * submission. A store that does not hear from its disk may fail what cannot be refused (is_wish) before its turn.
 * Whoever submits polls soon after: a store may gather what was submitted until then, so that the writes of one turn
 * are one commit. A store that works on another thread calls `wake` (any thread) when there is news; the owner then
 * polls. Renewals never come here. Everything but wake happens on the control thread.
 *
 * A store that several nodes share (is_shared) also tells what the others write. Each instance has one owner, the node
 * that keeps its lease and runs its checks; every write is a compare-and-swap on `base`; nothing takes effect that is
 * not committed. */
#ifndef REGISTRY_STORE_H
#define REGISTRY_STORE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/err.h"
#include "registry/kv.h"

struct description;
struct instance_checks;

/* In a cluster a key that begins so may be written by every node; any other by its leader alone. */
#define KEPT_BY_ALL "all/"
static inline bool kept_is_by_all(const char *key)
{
    return strncmp(key, KEPT_BY_ALL, strlen(KEPT_BY_ALL)) == 0;
}

enum store_op_kind {
    STORE_PUT, /* description, state and draining mark of one instance */
    /* what is left is a held id, if a hold was asked for; the next put, or delete without a hold, ends that */
    STORE_DELETE,
    STORE_STATE, /* state and draining mark only */
    STORE_NOTE, /* the same of an instance that is not in the store, because a file defines it; STATE_NONE: forget it */
    /* only of shared stores; these write nothing */
    STORE_PASS, /* a RENEW or a REPORT for an instance of another owner: that node is asked */
    STORE_SYNC, /* done once all that was committed before it, by anybody, has been told here */
};

/* Another node, as the owner of leases. The store's; lives as long as the registry. */
struct owner {
    const char *name;
    uint64_t n_instances; /* kept by the registry */
};

struct store_op {
    uint64_t ticket; /* of the caller, comes back in the news; 0: nobody waits for it */
    enum store_op_kind kind;
    const char *service, *id; /* as shown */
    /* STORE_PUT, in a shared store also STORE_STATE: the store takes a reference if it keeps it past submit */
    struct description *desc;
    uint8_t state; /* enum instance_state */
    bool is_draining;
    uint64_t hold_ms;  /* STORE_DELETE: how long the id is held, 0: not */
    bool is_wish;      /* it takes effect whatever the store says, and is offered again until it is taken */
    uint64_t revision; /* of the registry when it was submitted: a durable store never begins below it again */

    /* only for shared stores */
    /* revision of what the registry knows to be there of this id, 0: nothing. If that does not hold any more nothing is
     * written */
    uint64_t base;
    struct owner *owner; /* of the instance as it is written; STORE_PASS: who is asked. NULL: this node */
    uint8_t reason;      /* STORE_DELETE: enum change_kind, for the history of the others */
    bool has_passed;     /* instance->has_passed, as it will be: the guards of all nodes count alike */
    uint8_t status;      /* STORE_PASS: enum check_status of a REPORT; CHECK_NONE: it is a RENEW */
    const char *note;    /* of that REPORT, or NULL */
    /* those that have taken the instance out, for the others to know why; NULL: none have */
    const struct instance_checks *checks;
};

/* An instance, an id without one that a HOLD keeps, what STORE_NOTE left, or that there is nothing any more. */
struct store_record {
    const char *service, *id; /* as shown */
    struct description *desc; /* NULL: none of the above is an instance */
    bool is_note;
    uint8_t state;
    bool is_draining;
    /* of a held id: what is left, > 0; a store that keeps no time gives what was asked for, a shared one 1 if it is
     * over but still kept */
    uint64_t hold_ms;
    uint64_t away_ms; /* since a server last used the store; UINT64_MAX: unknown */

    /* only of shared stores */
    uint64_t revision;   /* of the write that made it so */
    struct owner *owner; /* NULL: this node */
    uint8_t reason;      /* where there is nothing any more: enum change_kind */
    bool has_passed;     /* as it was written */
    const char *why;     /* what its owner's checks have said; NULL: unknown */
};

enum store_news_kind {
    NEWS_DONE,   /* the op is committed. STORE_PASS: the owner has answered, by `code`, `text` and `lease_ms` */
    NEWS_FAILED, /* nothing of it was done. STORE_PASS: the owner cannot be reached, or may promise nothing itself */
    /* only of shared stores */
    NEWS_UNDECIDED, /* it may have been done, or may yet be; if so a copy will tell */
    /* `record` is what the store holds of an id now: another node wrote it, or this one did and had given it up. A
     * write of that id on its way with an older `base`, be it submitted before this was fed, is overtaken: it is given
     * up on both sides, and there will be no other news of it. (One of base 0 is not, by a record of nothing) */
    NEWS_COPIED,
    /* the owner of this instance (`record`: service and id only) is gone, and this node is to take it over. If it is
     * this node's own the store has lost it: it is to be put again. Told again while it is needed */
    NEWS_ORPHANED,
    /* others may know more than this node: it may promise nothing and end nothing. So it is at the beginning */
    NEWS_PAUSED,
    /* all that was committed is known here. Copies that are not in the order of their revisions (the first copy, and
     * each later one that makes up for lost news) come between NEWS_PAUSED and this */
    NEWS_RESUMED,
};

struct store_news {
    enum store_news_kind kind;
    uint64_t ticket;   /* of the op; 0: none */
    uint64_t revision; /* NEWS_DONE; 0: this store does not number changes, or the op wrote nothing */
    int code;          /* 0 or ERR_* */
    uint32_t lease_ms; /* of the renewed lease; 0: permanent */
    const char *text;  /* why, if code is not 0. Valid until the next poll, like `record` */
    const struct store_record *record;
};

struct store_status {
    uint64_t registry;          /* which one it keeps: another number after it began anew; 0: unknown */
    const char *path;           /* NULL: none. Valid as long as the store */
    uint64_t writes, commits;   /* since it was opened; failed ones do not count */
    uint64_t waiting;           /* submitted, not yet completed */
    char failing[ERR_TEXT_MAX]; /* why writes fail at present; "": they do not */
};

/* The first member of every backend's state. */
struct store {
    const struct store_vtable *vtable;
};

struct store_vtable {
    const char *name;
    bool is_durable; /* what was acknowledged is there after close and open */
    bool is_shared;  /* by several nodes */
    /* `path` as configured, may be NULL. `wake(wake_arg)`: see above. */
    int (*open)(const char *path, void (*wake)(void *), void *wake_arg, struct store **out, struct err *e);
    void (*close)(struct store *s); /* what was submitted is committed or failed first; NULL is allowed */
    /* Where revisions go on: above all that were given out before; 0 if the store keeps none. */
    uint64_t (*revision)(const struct store *s);
    /* Every record once, at start; a hold that is over is none. `each` returns 0 or an error that ends the walk and is
     * returned. */
    int (*load)(struct store *s, int (*each)(const struct store_record *rec, void *arg), void *arg, struct err *e);
    /* Never blocks. ERR_UNAVAILABLE or ERR_NOMEM: not taken, there will be no news of it. */
    int (*submit)(struct store *s, const struct store_op *op);
    size_t (*poll)(struct store *s, struct store_news *out, size_t cap);
    void (*status)(struct store *s, struct store_status *out); /* NULL: there is nothing to tell */
    /* A small value beside the registry, by key; len 0: forget it. Never blocks, and there is no news of it: it is
     * durable with the next commit, like what was submitted before, and while the store cannot be written it tries
     * again, with the newest value of each key. ERR_BADARG: too long; ERR_NOMEM; ERR_UNAVAILABLE: another node leads.
     * Nothing is kept then. */
    int (*keep)(struct store *s, const char *key, const void *value, size_t len);
    /* All that is kept, in no order. A key may come again, later and newer; len 0: it is gone. Reads a file: for the
     * start, and the end. */
    int (*kept)(struct store *s, kept_visit *each, void *arg, struct err *e);
};

/* Done at the next poll; nothing survives. */
extern const struct store_vtable store_memory;

#endif
