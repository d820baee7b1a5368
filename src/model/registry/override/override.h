/* Defines overrides, with which an operator steers traffic in ways that outlive registrations. An override is stored as
 * a setting of the kind SETTING_OVERRIDE:
 *
 *     target       key                      values
 *     an instance  instance/SERVICE/ID      weight, priority
 *     a service    service/SERVICE          answer
 *     a host       host/HOST                reason, time, machine, services; the override itself drains the host
 *     a tag        tag/SERVICE/TAG          reason, time; it drains the service's instances with the tag
 *     a region     region/REGION[/SERVICE]  reason, time, services; it drains the instances there
 *     a share      share/SERVICE            tag, share, reason, time; the tag gets that percentage of the traffic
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
#define OVERRIDE_GROUP_MAX  63  /* the length of a tag or a region */
#define DRAIN_NOTE_SIZE     (sizeof("18446744073709551615  ") + OVERRIDE_TOKEN_MAX + OVERRIDE_REASON_MAX)

struct buf;
struct effects;
struct registry;
struct writer;

enum override_target {
    OVERRIDE_INSTANCE,
    OVERRIDE_SERVICE,
    OVERRIDE_HOST,
    OVERRIDE_TAG,
    OVERRIDE_REGION,
    OVERRIDE_SHARE,
    /* The drain of one instance is stored with the instance, and ends with it. It has this form only to be shown. */
    OVERRIDE_DRAIN,
};

/* The services that the drain of a host or a whole region has taken out of DNS. */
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
    char group[OVERRIDE_GROUP_MAX + 1]; /* the tag or the region, folded */

    bool has_weight, has_priority, has_answer, has_reason;
    uint16_t weight, priority;
    uint8_t share; /* in percent */
    enum answer_mode answer;
    char reason[OVERRIDE_REASON_MAX + 1];
    uint64_t machine;                   /* The hash of the ID of the machine that has drained itself, or 0. */
    char token[OVERRIDE_TOKEN_MAX + 1]; /* The token that has last set it, and whose quota it uses, or "". */
    uint64_t time_s;                    /* The Unix time of that for a drain or a share, or 0 if it is unknown. */
    struct drained_services services;
};

static inline bool override_is_for_group(const struct override *o)
{
    return o->target == OVERRIDE_TAG || o->target == OVERRIDE_REGION || o->target == OVERRIDE_SHARE;
}

/* Returns whether it is a drain or a share. These have a reason and a time. */
static inline bool override_has_origin(const struct override *o)
{
    return o->target != OVERRIDE_INSTANCE && o->target != OVERRIDE_SERVICE;
}

/* Who asks for a drain or a share, and when. */
struct override_origin {
    const char *author; /* NULL stands for the client's token. A restore names the original one. */
    uint64_t time_s;    /* Unix time, or 0 if it is unknown */
};

/* What a client asks for, unvalidated. A value that is NULL stays as it is. */
struct override_request {
    const char *weight, *priority, *answer, *reason;
    const char *tag, *region, *share;
    struct override_origin origin;
    uint64_t machine;       /* See struct override. */
    bool is_share;          /* It is about the service's share. To delete that, it needs no tag. */
    bool is_instance_drain; /* It describes an OVERRIDE_DRAIN. */
    bool is_off;            /* Deletes the override. */
    bool is_forced;         /* The target need not exist. */
    bool is_unlimited;      /* No token's quota applies. For restoring a backup. */
};

/* ── format.c ── */

/* Validates a request for a tag, a region or a share if `q` names one. Otherwise it is for an instance, for a service
 * if `id` is NULL, or for the host `id` if `service` is NULL. Returns 0 or ERR_BADARG. */
int override_parse(const char *service, const char *id, const struct override_request *q, struct override *out,
                   struct err *e) MUST_CHECK;

/* ── encoding.c ── */

/* Writes the stored form of the list, such as " 2 db web", with the names that fit into `size`, and returns its length.
 * Writes nothing for an empty list. */
int drained_services_format(const struct drained_services *s, char *out, size_t size);
struct drained_services drained_services_parse(const char *text); /* Invalid text is an empty list. */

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
/* Builds the key of a target. `name` is its folded service or canonical host, and `id` its folded instance ID, tag or
 * region. What the key lacks is "". */
void override_key(enum override_target target, const char *name, const char *id, char out[SETTING_KEY_MAX + 1]);
/* Formats the time, the author and the reason of an OVERRIDE_DRAIN as the line that is stored with the instance. */
char *drain_note_format(const struct override *drain, char out[DRAIN_NOTE_SIZE]);
void drain_note_parse(const char *note, struct override *drain); /* Accepts NULL and untrusted text. */
const char *drain_note_reason(const char *note);                 /* Returns its last part, or NULL. Accepts NULL. */

/* ── show.c ── */

/* Adds the target and the values that are set to an open map, as clients and backups see them. */
void override_write_fields(struct writer *w, const struct override *o);
/* Adds the author and the time of a drain or a share, as far as they are known. */
void override_write_origin(struct writer *w, const struct override *o);
/* Names a change of `o` in events and in the log, such as override_set or host_undrained. */
const char *override_event_name(const struct override *o, bool is_deleted);
/* Appends a drain or a share for people, as in "the tag canary of web is drained (ops, 5m ago): wrong prices". `when`
 * is the text for its time. The result has the author and the reason as the client has sent them. */
void override_describe(const struct override *o, const char *when, struct buf *out);

/* ── host.c ── */

/* An IP address, or the name of a host or a cluster node. With "TOKEN@" in front, it has only instances of that token:
 * those that a client there keeps (the attribute KEEPER), and those without a keeper at that address. */
struct override_host {
    struct address address;      /* Has neither family for a name. */
    size_t prefix_len;           /* The length of "TOKEN@" in `text`, or 0. */
    char text[ADDRESS_TEXT_MAX]; /* The canonical spelling. */
};
int override_host_parse(const char *text, struct override_host *out, struct err *e) MUST_CHECK; /* 0 or ERR_BADARG */
static inline const char *override_host_name(const struct override_host *h) /* Returns it without the token. */
{
    return h->text + h->prefix_len;
}
/* Formats the canonical TOKEN@HOST, which is the same for the successors of a token. `host` is canonical. */
void override_format_own_host(const char *token, const char *host, char out[ADDRESS_TEXT_MAX]);

#define HOST_KEYS_MAX 8

/* Names of one host, spelled as in struct override_host. */
struct host_keys {
    char items[HOST_KEYS_MAX][ADDRESS_TEXT_MAX];
    size_t n;
};
bool host_keys_contain(const struct host_keys *keys, const char *key);
void host_keys_add(struct host_keys *keys, const char *key); /* Skips one that is there, or has no room. */

/* ── selection.c ── */

/* Lists the names of the instance's host. A drain of any of them covers the instance. Nodes of the previous release
 * know only those without `has_agent`. */
void instance_host_keys(const struct instance *i, bool has_agent, struct host_keys *out);
bool host_keys_cover(const struct host_keys *keys, const struct instance *i, bool has_agent); /* Is one among them? */
bool override_host_has(const struct override_host *h, const struct instance *i); /* Does `i` run on the host? */
uint8_t instance_region_number(const struct instance *i);   /* Returns 0 unless it is in a configured region. */
const char *instance_region_name(const struct instance *i); /* Returns NULL if it has no region. */
/* Returns whether the instance is in the region of `group`, or was registered with its tag. */
bool override_group_has(const struct override *group, const struct instance *i);

/* ── lookup.c ── */

bool registry_has_overrides(const struct registry *r);
/* Iterates over the overrides like registry_next_setting. The result is valid until the next step. */
const struct override *registry_next_override(const struct registry *r, uint64_t *cursor);
/* Returns the drain that has exactly this key, spelled as in struct override_host, or NULL. */
const struct override *registry_host_drain(const struct registry *r, const char *key);
/* Returns the drain of a whole region, whose name is folded, or NULL. */
const struct override *registry_region_drain(const struct registry *r, const char *region);

#define INSTANCE_DRAINS_MAX 16

/* The drains that cover an instance: those of its host, its region and its tags, and last its own. */
struct instance_drains {
    const struct override *items[INSTANCE_DRAINS_MAX];
    size_t n;
    struct override own; /* the storage of the last */
};
void instance_list_drains(const struct instance *i, struct instance_drains *out);
/* Describes the drain that an operator has given this one instance. Returns false if there is none. */
bool instance_own_drain(const struct instance *i, struct override *out);
/* Returns the override of a service's answer mode, or NULL. The service need not exist. */
const struct override *registry_service_override(const struct registry *r, const char *service);
/* Returns the share of one of its tags, or NULL. It lasts while the service has no instances. */
const struct override *registry_service_share(const struct registry *r, const char *service);

/* Returns the option with which a service's responses would not follow this share, such as "answer = all", or NULL. */
const char *share_obstacle(enum answer_mode mode, enum answer_order order, unsigned percent);

/* ── share.c ── */

/* What a service's share comes to for the clients of one region. */
struct share_effect {
    const char *region;                            /* NULL for the clients outside all regions */
    unsigned percent;                              /* of the traffic that the tag gets */
    uint32_t n_tagged, n_others;                   /* the served instances, without those that are standbys anyway */
    bool is_tag_overloaded, are_others_overloaded; /* They get more than twice what they would without the share. */
};
/* In show.c. Appends text such as "in eu, canary gets 10% on 2 instances, and 90% goes to 9 others". */
void share_effect_describe(const struct share_effect *effect, const char *tag, struct buf *out);
/* Calls `each` for the clients outside all regions, and for those of each region that has a served instance. The
 * service must have a share. */
void service_each_share_effect(const struct service *s, void (*each)(void *arg, const struct share_effect *effect),
                               void *arg);

/* ── apply.c ── */

/* Returns whether the host `own`, a TOKEN@HOST, has been drained by a machine other than `machine`, which is gone. */
bool registry_drain_is_inherited(const struct registry *r, const char *own, uint64_t machine);
/* Returns whether `own` has a client that is not silent, and is known to run on a machine other than `machine`. */
bool registry_host_is_shared(const struct registry *r, const char *own, uint64_t machine);
/* Applies the changed overrides to their targets, and the shares to the services that have changed. Call it before the
 * changes are published. registry_step does so itself after the change of a setting, except while a replica is loading.
 * `actor` may be NULL. */
void overrides_apply(struct registry *r, const struct actor *actor, struct effects *out);

#endif
