/* Defines overrides, with which an operator drains a host or sets a weight, priority or answer mode that outlives
 * registrations. An override is stored as a setting of the kind SETTING_OVERRIDE:
 *
 *     target       key                  values
 *     an instance  instance/SERVICE/ID  weight, priority
 *     a service    service/SERVICE      answer
 *     a host       host/HOST            reason, machine, services; the override itself drains the host
 *
 * Each node derives the effect on instances and services, which is never stored (docs/design/registry.md). */
#ifndef MODEL_REGISTRY_OVERRIDE_OVERRIDE_H
#define MODEL_REGISTRY_OVERRIDE_OVERRIDE_H

#include "model/registry/actor.h"
#include "model/registry/instance.h"
#include "model/registry/setting/setting.h"

#define OVERRIDES_MAX       10000 /* Only host drains may use the last OVERRIDES_RESERVED. */
#define OVERRIDES_RESERVED  1000
#define OVERRIDE_REASON_MAX 200
#define OVERRIDE_TOKEN_MAX  63
#define OVERRIDE_VALUE_SIZE 400 /* Buffer size for an encoded value. 4.0 rejects a longer one. */
#define HOST_DRAINS_MAX     7   /* of one instance: its node, two TOKEN@HOST, two addresses and two resolved ones */

struct effects;
struct registry;
struct writer;

enum override_target { OVERRIDE_INSTANCE, OVERRIDE_SERVICE, OVERRIDE_HOST };

/* The services that a host's drain has taken out of DNS. */
struct drained_services {
    uint16_t n;
    char names[OVERRIDE_VALUE_SIZE]; /* as many as fit, each after a space */
};

struct override {
    enum override_target target;
    /* The names that the target does not have are "". */
    char service[SERVICE_NAME_MAX + 1]; /* folded */
    char id[INSTANCE_ID_MAX + 1];       /* folded */
    char host[ADDRESS_TEXT_MAX];        /* spelled as in struct override_host */

    bool has_weight, has_priority, has_answer, has_reason;
    uint16_t weight, priority;
    enum answer_mode answer;
    char reason[OVERRIDE_REASON_MAX + 1];
    uint64_t machine;                   /* The hash of the ID of the machine that has drained itself, or 0. */
    char token[OVERRIDE_TOKEN_MAX + 1]; /* The token that has last set it, and whose share it uses, or "". */
    struct drained_services services;
};

/* What a client asks for, unvalidated. A value that is NULL stays as it is. */
struct override_request {
    const char *weight, *priority, *answer, *reason;
    uint64_t machine; /* See struct override. */
    bool is_off;      /* Deletes the override. */
    bool is_forced;   /* The target need not exist, and no token's share applies. For restoring a backup. */
};

/* ── format.c ── */

/* Validates a request for an instance, for a service if `id` is NULL, or for the host `id` if `service` is NULL.
 * Returns 0 or ERR_BADARG. */
int override_parse(const char *service, const char *id, const struct override_request *q, struct override *out,
                   struct err *e) MUST_CHECK;

/* Writes the stored form of the list, such as " 2 db web", with the names that fit into `size`, and returns its length.
 * Writes nothing for an empty list. */
int drained_services_format(const struct drained_services *s, char *out, size_t size);
struct drained_services drained_services_parse(const char *text); /* Invalid text is an empty list. */
/* Adds the names that are new and fit. */
void drained_services_merge(struct drained_services *to, const struct drained_services *from);

struct override_encoding {
    char key[SETTING_KEY_MAX + 1];
    char value[OVERRIDE_VALUE_SIZE];
};
/* Returns the setting that stores `o`. Its key and value point into `buffers`. */
struct registry_setting override_encode(const struct override *o, struct override_encoding *buffers);
/* Validates and decodes an untrusted setting. A deletion has only a target. Returns 0 or ERR_FORMAT. */
int override_decode(const struct registry_setting *s, struct override *out, struct err *e) MUST_CHECK;
/* Returns whether `s` is a drain whose host is not spelled canonically, so that it cannot be decoded. Releases up to
 * 2.0 stored one for a token such as shop-v2.1.0, and crashed before they acknowledged or applied it. */
bool override_is_malformed_drain(const struct registry_setting *s);
/* Builds the key of a target. `name` is its folded service or canonical host, and `id` is "" except for an instance. */
void override_key(enum override_target target, const char *name, const char *id, char out[SETTING_KEY_MAX + 1]);
/* Adds the target and the values that are set to an open map, as clients and backups see them. */
void override_write_fields(struct writer *w, const struct override *o);
/* Names a change of `o` in events and in the log: override_set, override_reset, host_drained or host_undrained. */
const char *override_event_name(const struct override *o, bool is_deleted);

/* ── host.c ── */

/* An IP address, or the name of a host or a cluster node. With "TOKEN@" in front, it has only instances of that token:
 * those that a client there keeps (the attribute KEEPER), and those without a keeper at that address. */
struct override_host {
    struct address address;      /* Has neither family for a name. */
    size_t prefix_len;           /* The length of "TOKEN@" in `text`, or 0. */
    char text[ADDRESS_TEXT_MAX]; /* The canonical spelling. */
};
int override_host_parse(const char *text, struct override_host *out, struct err *e) MUST_CHECK; /* 0 or ERR_BADARG */
bool override_host_has(const struct override_host *h, const struct instance *i); /* Does `i` run on the host? */
static inline const char *override_host_name(const struct override_host *h)      /* Returns it without the token. */
{
    return h->text + h->prefix_len;
}

/* ── lookup.c ── */

/* Iterates over the overrides like registry_next_setting. The result is valid until the next step. */
const struct override *registry_next_override(const struct registry *r, uint64_t *cursor);
/* Returns whether there is a drain of this address, which must be spelled canonically. */
bool registry_is_host_drained(const struct registry *r, const char *address);
/* Returns the drain that has exactly this key, or NULL. */
const struct override *registry_host_drain(const struct registry *r, const struct override_host *host);
/* Lists the drains of the host on which the instance runs, and returns their number. */
size_t instance_host_drains(const struct instance *i, const struct override *out[HOST_DRAINS_MAX]);
/* Returns the override of a service's answer mode, or NULL. The service need not exist. */
const struct override *registry_service_override(const struct registry *r, const char *service);

/* ── apply.c ── */

/* Returns whether the host `own`, a TOKEN@HOST, has been drained by a machine other than `machine`, which is gone. */
bool registry_drain_is_inherited(const struct registry *r, const char *own, uint64_t machine);
/* Returns whether `own` has a client that is not silent, and is known to run on a machine other than `machine`. */
bool registry_host_is_shared(const struct registry *r, const char *own, uint64_t machine);
/* Applies the changed overrides to their targets. registry_step does so itself, except while a replica is loading.
 * `actor` may be NULL. */
void overrides_apply(struct registry *r, const struct actor *actor, struct effects *out);

#endif
