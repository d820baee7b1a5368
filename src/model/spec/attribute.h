/* Defines the attributes that an instance can register with, such as tags, ports and checks, in one table. The table
 * drives REGISTER and its help, validation, comparison, LIST, the stores, the HTTP API, service files, the labels of
 * containers and the client. A new number, string or flag is one more row at its end. It takes memory only in the
 * instances that set it. */
#ifndef MODEL_SPEC_ATTRIBUTE_H
#define MODEL_SPEC_ATTRIBUTE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/duration.h"
#include "base/err.h"
#include "base/text/cstr.h"
#include "model/spec/address.h"

/* A server asks for heartbeats on multiples of this time, and clients move their renewals to the same moments, because
 * most of the cost of either is the server's wakeup. */
#define HEARTBEAT_BATCH_MS 250

/* The RENEW_TIMEOUT of the clients that keep renewing, and the resulting time between their renewals. */
#define RENEW_TIMEOUT_DEFAULT_S 10
#define RENEW_TIMEOUT_DEFAULT   CSTR_OF(RENEW_TIMEOUT_DEFAULT_S)
#define RENEWALS_PER_TIMEOUT    4
#define RENEW_INTERVAL_MS       (RENEW_TIMEOUT_DEFAULT_S * 1000 / RENEWALS_PER_TIMEOUT)

#define RENEW_TIMEOUT_LIMIT_S 86400

#define SOURCE_MAX     200 /* bytes */
#define KEEPER_MAX     160 /* bytes */
#define HOLDER_MAX     64  /* bytes */
#define CREDENTIAL_LEN 8   /* hexadecimal digits */

/* The values of SILENT. */
#define SILENT_CHECKED  "checked"  /* The server runs a health check of the instance. */
#define SILENT_PROBED   "probed"   /* It has added PORT_PROBE as the last check. */
#define SILENT_UNPROBED "unprobed" /* It cannot confirm the instance. */
#define PORT_PROBE      "tcp://"

/* ONE defines a single value, and MANY a repeatable one. The columns are:
 *
 *     the keyword of REGISTER, which also names the constant ATTRIBUTE_<keyword>
 *     the name in LIST, JSON, service files and struct spec_input
 *     the usage in HELP REGISTER
 *     the client's option and the container's label, the placeholder for its value (NULL for a flag), and its help
 *     further members of struct attribute */
/* clang-format off */
#define ATTRIBUTE_TABLE(ONE, MANY) \
    ONE(WEIGHT, weight, "WEIGHT n", "weight", "N", "relative load balancing weight, 1 to 65535 (default: 1)", \
        .type = ATTR_NUMBER, .min = 1, .max = 65535, .fallback = 1, .member = offsetof(struct instance_spec, weight)) \
    ONE(PRIORITY, priority, "PRIORITY n", "priority", "N", "SRV priority, 0 to 65535, lowest first (default: 0)", \
        .type = ATTR_NUMBER, .max = 65535, .member = offsetof(struct instance_spec, priority)) \
    MANY(TAG, tags, "TAG t", "tag", "TAG", "add a tag; repeatable", \
        .type = ATTR_LIST, .stored_as = "tag") \
    MANY(META, meta, "META k v", "meta", "KEY=VALUE", "add a metadata entry; repeatable", \
        .type = ATTR_MAP, .stored_as = "meta", .separator = "=") \
    MANY(PORT, ports, "PORT name number[/udp]", "named-port", "NAME=N[/udp]", "add a named port; repeatable", \
        .type = ATTR_MAP, .stored_as = "port", .separator = " ") \
    MANY(CHECK, checks, "CHECK spec", "check", "SPEC", \
        "add a health check, such as \"http://:8080/healthz\"; repeatable", \
        .type = ATTR_LIST, .stored_as = "check") \
    ONE(AUTHOR, author, "AUTHOR admin|local:token|remote:token", "author", "AUTHOR", \
        "restrict the checks as for the client admin, local:TOKEN or remote:TOKEN (default: set by the server)", \
        .type = ATTR_STRING, .validate = author_check, .is_provenance = true) \
    ONE(REGION, region, "REGION name", "region", "REGION", "region of the instance; clients prefer their own region", \
        .type = ATTR_STRING, .validate = region_name_check, .is_folded = true) \
    MANY(ADDR, region_addresses, "ADDR region address", "addr", "REGION=ADDRESS", \
        "address to return to clients in REGION, for example a NAT address; repeatable", \
        .type = ATTR_MAP, .stored_as = "addr", .separator = " ") \
    ONE(NODE, node, "NODE name", "node", "NAME", "cluster node of the instance (default: set by the server)", \
        .type = ATTR_STRING, .validate = node_name_check, .is_provenance = true) \
    ONE(BOUND, bound, "BOUND", "bound", NULL, "fail together with the node instead of moving to another", \
        .type = ATTR_FLAG, .is_provenance = true) \
    ONE(CLIENT, client, "CLIENT address", "client", "ADDRESS", "remote Consul client that registered the instance", \
        .type = ATTR_STRING, .max = IP_ADDRESS_TEXT_MAX - 1, .is_provenance = true) \
    ONE(RENEW_TIMEOUT, renew_timeout, "RENEW_TIMEOUT duration", "renew-timeout", "DURATION", \
        "count the client as silent after this time without a renewal; 0 is off (default: 10 for run and --keep)", \
        .type = ATTR_NUMBER, .max = RENEW_TIMEOUT_LIMIT_S, .is_duration = true) \
    ONE(OWN_ADDRESS, own_address, "OWN_ADDRESS", "own-address", NULL, \
        "if bound, be critical while the node lacks the address (default: set by the server)", \
        .type = ATTR_FLAG, .is_provenance = true) \
    ONE(SOURCE, source, "SOURCE text", "source", "TEXT", "what defines the instance, such as a file or a container", \
        .type = ATTR_STRING, .max = SOURCE_MAX, .is_provenance = true) \
    ONE(HOLDER, holder, "HOLDER name", "holder", "NAME", \
        "identifies the client that renews the lease (default: a unique name for run and --keep)", \
        .type = ATTR_STRING, .max = HOLDER_MAX, .is_provenance = true) \
    ONE(HOST_NAME, host_name, "HOST_NAME name", "host-name", "NAME", \
        "the instance's node in Consul's API (default: set by the agent)", \
        .type = ATTR_STRING, .validate = node_name_check, .is_provenance = true) \
    ONE(HOST_ADDRESS, host_address, "HOST_ADDRESS address", "host-address", "ADDRESS", \
        "the address of that node (default: the instance's)", \
        .type = ATTR_STRING, .max = HOST_NAME_LEN_MAX, .is_provenance = true) \
    ONE(STATED_ID, stated_id, "STATED_ID id", "stated-id", "ID", \
        "a second ID for DNS, which instances can share (default: set by the agent)", \
        .type = ATTR_STRING, .validate = instance_id_check, .is_folded = true, .is_provenance = true)

/* Attributes that only the server sets. They are stored, but no interface accepts them. */
#define INTERNAL_ATTRIBUTES(ONE) \
    ONE(KEEPER, keeper, "", "", NULL, "TOKEN@HOST of a client; the server probes the instance while it is silent", \
        .type = ATTR_STRING, .max = KEEPER_MAX, .is_internal = true) \
    ONE(SILENT, silent, "", "", NULL, "set while that client is silent: checked, probed (by TCP) or unprobed", \
        .type = ATTR_STRING, .max = sizeof(SILENT_UNPROBED), .is_internal = true) \
    ONE(HOST_RANK, host_rank, "", "", NULL, "puts the host behind earlier ones with its HOST_NAME or HOST_ADDRESS", \
        .type = ATTR_NUMBER, .max = INT32_MAX, .is_internal = true, .is_hidden = true) \
    ONE(CREDENTIAL, credential, "", "", NULL, "start of the hash of the secret that has registered the instance", \
        .type = ATTR_STRING, .max = CREDENTIAL_LEN, .is_internal = true, .is_hidden = true)

/* All options of REGISTER. ID and TTL are parsed like attributes, but each interface treats them specially. */
#define OPTIONS_WITH(ONE, MANY, INTERNAL) \
    ONE(ID, id, "ID id", "id", "ID", "instance ID (default: derived from the address and port)", .type = ATTR_STRING) \
    ONE(TTL, ttl, "TTL duration", "ttl", "DURATION", \
        "lease duration, such as 30s; 0 is permanent (default: set by the server)", .type = ATTR_STRING) \
    ATTRIBUTE_TABLE(ONE, MANY) \
    INTERNAL_ATTRIBUTES(INTERNAL)
/* clang-format on */

#define ATTRIBUTE_SKIP(...)
#define REGISTER_OPTIONS(ONE, MANY)  OPTIONS_WITH(ONE, MANY, ATTRIBUTE_SKIP)
#define ALL_OPTIONS(ONE, MANY)       OPTIONS_WITH(ONE, MANY, ONE)
#define ATTRIBUTE_ENUM(keyword, ...) ATTRIBUTE_##keyword,
enum attribute_id { ALL_OPTIONS(ATTRIBUTE_ENUM, ATTRIBUTE_ENUM) N_REGISTER_OPTIONS };
_Static_assert(N_REGISTER_OPTIONS <= 32, "sets of attributes are 32-bit masks");

/* Iterates over the rows of ATTRIBUTE_TABLE and INTERNAL_ATTRIBUTES. */
#define ATTRIBUTE_FOREACH(id) for (enum attribute_id id = ATTRIBUTE_TTL + 1; id < N_REGISTER_OPTIONS; id++)

#define ATTRIBUTE_FLAG_SET "yes" /* the text of a flag that is set */

enum attribute_type { ATTR_NUMBER, ATTR_STRING, ATTR_FLAG, ATTR_LIST, ATTR_MAP };

struct attribute {
    const char *keyword, *name, *usage, *option;
    const char *stored_as;                            /* Keyword in the storage format (spec_text.h). */
    const char *separator;                            /* Separates a map's key and value in the storage format. */
    int (*validate)(const char *text, struct err *e); /* For strings. If NULL, 1 to `max` printable bytes are valid. */
    enum attribute_type type;
    uint32_t min, max, fallback; /* the range and the default of a number */
    uint16_t input;              /* the offset of a single value in struct spec_input */
    /* Offset of its uint16_t member in struct instance_spec, or 0 if it has none. Stores give such members a column. */
    uint16_t member;
    bool is_repeatable, is_internal;
    bool is_hidden;     /* No interface shows it. */
    bool is_folded;     /* the string is normalized by label_fold */
    bool is_duration;   /* The number counts seconds, and may be written like 1m30s. */
    bool is_provenance; /* It says who has registered the instance, or from where. No label may set it. */
};
extern const struct attribute attribute_table[N_REGISTER_OPTIONS];

struct instance_spec;
struct spec_input;

/* Returns a duration attribute's value in whole seconds, rounded up, which may be in `buffer`. Returns `text` itself
 * for any other attribute, and if it is no duration within the attribute's range. */
const char *attribute_in_seconds(const struct attribute *a, const char *text, char buffer[DURATION_TEXT_MAX]);

/* Returns the text of a non-repeatable attribute that has no struct member, or NULL if unset. `d` owns the string. */
const char *attribute_text(const struct instance_spec *d, enum attribute_id id);
/* Returns a number, or its default if it is not set. A flag is 0 or 1. */
uint32_t attribute_number(const struct instance_spec *d, enum attribute_id id);

/* SOURCE is shown to operators, but programs also act on its prefixes: an agent when it adopts the instances of its
 * predecessor (agent/io/leases.c), the texts of alerts, and `rollcall ls`. The prefixes are therefore a stored format,
 * which other releases read. Do not reword them. */
#define SOURCE_CONTAINER     "container "   /* starts the origin of a container, "container NAME on HOST" */
#define SOURCE_CONSUL        "Consul node " /* starts the SOURCE of an instance of [consul] import */
#define SILENT_CLIENT_REASON "its client is silent"
#define SILENT_CONSUL_REASON "Consul is unavailable; it is served unless a probe of its port fails"

/* A main port such as "53/udp" is stored as its number and a UDP port of this name, unless another has that number. */
#define MAIN_UDP_PORT "main"

/* The only check of an instance whose program has yet to open its port. It never gets a result. */
#define CHECK_UNREADY "agent:unready"
bool spec_is_unready(const struct instance_spec *d);
int spec_find_port_check(const struct instance_spec *d); /* Returns the index of CHECK_OF_PORT, or -1. */
bool spec_has_check_of_port(const struct instance_spec *d);
/* Counts the checks other than CHECK_OF_PORT and the probe of a silent instance, which follow them. */
size_t spec_n_own_checks(const struct instance_spec *d);
enum port_cover spec_port_cover(const struct instance_spec *d);
/* Returns a new spec whose last check is this form of CHECK_OF_PORT. It has none if `check` is NULL or lacks room. */
struct instance_spec *spec_with_port_check(const struct instance_spec *d, const char *check);

/* See INTERNAL_ATTRIBUTES. */
bool spec_has_keeper(const struct instance_spec *d);
bool spec_is_silent(const struct instance_spec *d);
bool spec_has_port_probe(const struct instance_spec *d);
/* Returns false if there is no port, or a named port or an agent's check shows that it may take only UDP. */
bool spec_may_accept_tcp(const struct instance_spec *d);
/* Return the parts of a KEEPER that is set. The host belongs to `d`, and the token is `out`. */
const char *spec_keeper_host(const struct instance_spec *d);
char *spec_keeper_token(const struct instance_spec *d, char out[KEEPER_MAX + 1]);
bool keeper_host_is_remote(const char *host); /* A server names its own host, and gives the address of any other. */

/* The CLIENT of a container or virtual machine behind a bridge of a cluster node is ADDRESS@NODE. */
#define GUEST_SEPARATOR "@"
bool spec_is_from_guest(const struct instance_spec *d);

/* One value of any attribute, as attribute_add accepts it. The strings point into the spec or into `buffer`. */
struct attribute_item {
    const char *key; /* NULL unless the attribute is a map */
    const char *value;
    char buffer[HOST_NAME_LEN_MAX + 1];
};
/* Returns how many values the spec has for an attribute, which is 0 or 1 unless it is repeatable. Tags that come from
 * passing checks do not count. */
size_t attribute_count(const struct instance_spec *d, enum attribute_id id);
/* Like attribute_count, but includes the check tags, which are shown like registered tags. */
size_t attribute_count_shown(const struct instance_spec *d, enum attribute_id id);
/* Gets the i-th value of an attribute. `i` must be less than attribute_count_shown. */
void attribute_get(const struct instance_spec *d, enum attribute_id id, size_t i, struct attribute_item *out);

/* Storage for the repeatable attributes of an input. The caller owns the arrays and must make them large enough. */
struct attribute_lists {
    const char **tags, **checks;
    struct meta *meta;
    struct port_input *ports;
    struct region_input *region_addresses;
};
/* Sets a single value of `in` (`lists` may then be NULL) or appends an item. Neither copies nor validates strings. */
void attribute_add(struct spec_input *in, const struct attribute_lists *lists, enum attribute_id id, const char *key,
                   const char *value);

/* Returns a single value of `in`, or NULL if it is not set or the attribute is repeatable. */
static inline const char *attribute_input(const struct spec_input *in, enum attribute_id id)
{
    const void *value = (const char *)in + attribute_table[id].input;
    if (attribute_table[id].is_repeatable)
        return NULL;
    return *(const char *const *)value;
}

#endif
