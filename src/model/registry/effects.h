/* Defines the effects that the registry returns to its caller after each event: replies to send, writes to store and
 * changes to publish. */
#ifndef MODEL_REGISTRY_EFFECTS_H
#define MODEL_REGISTRY_EFFECTS_H

#include "model/registry/instance.h"
#include "model/registry/store.h"

enum effect_type {
    EFFECT_REPLY,
    EFFECT_PERSIST,
    EFFECT_CHANGE,
    EFFECT_LEASE,
    EFFECT_SETTING, /* A setting has been written or deleted. Changes that it causes follow as EFFECT_CHANGE. */
    /* Cluster only: some changes were not reported individually, so watchers must resynchronize. */
    EFFECT_GAP,
};

enum change_kind {
    CHANGE_REGISTERED,
    CHANGE_REPLACED,
    CHANGE_STATE,
    CHANGE_DEREGISTERED,
    CHANGE_EXPIRED,
    CHANGE_REMOVED,    /* A check was critical for longer than its `remove=` option allows. */
    CHANGE_CRASHED,    /* A client has deregistered the instance because its process crashed. */
    CHANGE_POLICY,     /* The service's options or is_hidden changed. */
    CHANGE_RESOLVED,   /* The host name has new addresses. Sets is_quiet and keeps the revision. */
    CHANGE_TAGS,       /* The check tags have changed, and possibly the state as well. */
    CHANGE_OVERRIDDEN, /* An override of the weight or priority has changed. The spec is the same. */
};
const char *change_kind_name(enum change_kind k); /* Returns a name such as "registered". */

/* A change of an instance or a service. */
struct registry_change {
    enum change_kind kind;
    struct service *service;
    /* NULL for a change to a whole service. If `is_removed` is set, the next step frees the instance. */
    struct instance *instance;
    /* Either may be NULL. Take a reference to use a spec after the next step. */
    struct instance_spec *old_spec, *new_spec;
    const char *reason;        /* Check failure reported by the remote node that owns the instance, or NULL. */
    const struct actor *actor; /* Valid until the next step. */
    enum instance_state old_state, new_state;
    uint64_t revision;
    /* Not reported to watchers, for example an ownership change or a change that EFFECT_GAP covers. */
    bool is_quiet;
    bool is_reweighted;    /* It is quiet, and a share has only changed the instance's weight or priority. */
    bool is_for_scheduler; /* Only which node probes has changed, which no client sees. */
    bool has_new_finding;  /* The grade or the served addresses may have changed, even if the state has not. */
    bool is_removed;       /* The instance is no longer registered. */
    /* The service no longer exists, and the publisher must clear service->publish. The next step frees the
     * struct, unless an ID blocked by HOLD keeps it alive for possible reuse. */
    bool is_service_removed;
};

/* The pointers are valid until the next step. */
struct setting_change {
    const struct registry_setting *setting;  /* The new value, or the deletion. */
    const struct registry_setting *previous; /* The value that it replaces, or NULL. */
    const struct actor *actor;
    uint64_t revision;
    bool is_quiet; /* Not reported to watchers, because EFFECT_GAP covers it. */
};

struct effect {
    enum effect_type type;
    union {
        struct {
            uint64_t request;
            int code; /* 0 or ERR_* */
            uint64_t revision;
            uint32_t lease_ms;          /* For REGISTER and RENEW: the lease duration, or 0 if permanent. */
            uint32_t safe_s;            /* For DRAIN: seconds until the instance can safely stop. */
            bool removed;               /* For DEREGISTER: the instance existed. */
            struct instance_spec *spec; /* For REGISTER: the spec, valid until the next step unless referenced. */
            const char *text;           /* Error message if code != 0, valid until effects_clear or effects_fini. */
        } reply;
        struct store_op persist; /* Its pointers are valid only until the next step. */
        struct registry_change change;
        struct setting_change setting;
        struct {
            struct instance *instance;
        } lease; /* EFFECT_LEASE: the instance's deadline has moved. */
        struct {
            uint64_t revision;
        } gap; /* EFFECT_GAP: changes after this revision are reported individually again. */
    } u;
};

/* Explains the health of a changed instance: the reason that its owning node gave, the name or condition
 * of that node, or else the worst local check and its output. Returns `out`, which may be empty. */
char *change_health_reason(const struct registry_change *change, char out[CHECKS_REASON_MAX]);

struct effect_texts;

/* A reusable vector to which the registry appends its effects. */
struct effects {
    struct effect *items; /* owned */
    size_t n, cap;
    struct effect_texts *texts; /* Owned list of blocks that hold error messages, newest first. */
};
void effects_init(struct effects *x);
void effects_clear(struct effects *x); /* Empties the vector but keeps its memory, which effects_fini frees. */
void effects_fini(struct effects *x);
/* Appends an effect and returns it. Only its type is set. This may move the earlier effects. */
struct effect *effects_add(struct effects *x, enum effect_type type);
/* Frees message blocks that the caller detached from a vector (by setting `texts` to NULL) to extend their lifetime. */
void effect_texts_free(struct effect_texts *t);

#endif
