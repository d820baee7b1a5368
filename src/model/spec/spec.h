/* An instance spec holds the data that an instance registered with. It is one immutable, reference-counted block,
 * shared by the registry, health checks, the publisher and watchers. Any thread may read it. */
#ifndef MODEL_SPEC_SPEC_H
#define MODEL_SPEC_SPEC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <strings.h>

#include "base/err.h"
#include "model/spec/address.h"
#include "model/spec/attribute.h"
#include "model/spec/author.h"
#include "model/spec/check_spec.h"

#define SERVICE_NAME_MAX 62 /* Leaves space in the DNS label for a leading '_', as in _web._tcp. */
#define NODE_NAME_MAX    63
#define SPEC_CHECKS_MAX  64 /* the highest configurable limit */
#define INSTANCE_ID_MAX  63
/* Only tags that are valid DNS names (tag_is_name) can be queried in DNS. Other tags appear only in the APIs. */
#define TAG_MAX         4096
#define TAGS_BYTES_MAX  65536 /* Maximum total size of an instance's tags. */
#define CHECK_TAGS_SIZE 512   /* Buffer size for all check tags of an instance, separated by commas. */
#define META_KEY_MAX    255
#define META_VALUE_MAX  4096
#define META_PAIR_MAX   255 /* TXT records omit a longer "key=value", which does not fit in a character-string. */
/* In a cluster, this metadata names the external etcd key that an instance was imported from. The instance exists as
 * long as that key does (control/sync/import.h). */
#define META_ETCD_KEY        "etcd-key"
#define PORT_NAME_MAX        15 /* RFC 6335 section 5.1 */
#define REGION_NAME_MAX      63
#define REGION_ADDRESSES_MAX 16 /* Maximum number of region-specific (NAT) addresses per instance. */

/* Metadata that holds the fields of a Consul definition that have no attribute. Consul reserves the same prefix. */
#define META_CONSUL         "consul-"
#define META_ID             "consul-id"         /* the ServiceID */
#define META_NODE           "consul-node"       /* metadata key for an external node, one without an agent */
#define META_TAGGED         "consul-address-"   /* + name: a tagged address, as "PORT ADDRESS" */
#define META_NO_ADDRESS     "consul-no-address" /* the registration had neither an address nor a port */
#define META_AGENT          "consul-agent"      /* the server whose default address the instance has and follows */
#define META_TAG_OVERRIDE   "consul-tag-override"
#define META_WARNING_WEIGHT "consul-warning-weight"
#define META_ZONE           "consul-zone"
#define META_NODE_ADDRESS   "consul-node-address" /* the address of META_NODE, if the instance has another */
#define META_NODE_META      "consul-node-meta-"   /* key prefix for that node's metadata */
#define META_CONSUL_IMPORT  "consul-import" /* marks an instance of [consul] import; "udp" if Consul checks it by UDP */
/* These keys end with the number of a check, from 1. */
#define META_CHECK     "consul-check-" /* the CheckID, unless it is the default */
#define META_CHECKNAME "consul-name-"
#define META_NOTES     "consul-notes-"
#define META_RESULT    "consul-result-"     /* the status of an external check; see check_state.is_external */
#define META_OUTPUT    "consul-output-"     /* the output of an external check */
#define CONSUL_ID_MAX  512                  /* bytes of a ServiceID or node name */
#define CHECK_ID_SIZE  (CONSUL_ID_MAX + 32) /* buffer size for a CheckID, which may be derived from a ServiceID */

struct meta {
    const char *key, *value;
};

struct named_port {
    const char *name; /* lower case */
    uint16_t number;
    bool is_udp;
};

/* The address that clients in one region use for an instance behind NAT, whose own address they cannot reach. */
struct region_address {
    const char *region; /* Normalized by label_fold. */
    bool has_v4, has_v6;
    uint8_t v4[4], v6[16];
};

/* The optional part of a spec. It is separate to save memory, because most instances have only an IPv4 address, a port
 * and an ID. */
struct spec_more {
    union {
        uint8_t v6[16];
        const char *host; /* Host name, if has_host is set. registry_addresses returns its addresses. */
    };
    const char *const *tags; /* As registered, including duplicates, and then the check tags. */
    const struct meta *meta;
    const struct named_port *ports;
    const struct check_spec *checks;
};

/* The rarest attributes. This follows `more` in the block, and only if the instance sets one of them. */
struct spec_extra {
    const char *values; /* consecutive strings, one for each bit of `present`; see attribute_text */
    const struct region_address *addresses;
    uint32_t n_addresses;
    uint32_t present; /* a bit for each enum attribute_id that is in `values` */
};

struct instance_spec {
    uint32_t refs;                   /* Changed atomically, because service files are read in another thread. */
    uint32_t lease_ms;               /* Lease duration, or 0 for a permanent instance. */
    const struct spec_more *more;    /* Optional attributes in the same block, or NULL if there are none. */
    uint16_t port, weight, priority; /* A port of 0 means that the instance has none. */
    bool has_v4 : 1, has_v6 : 1, has_host : 1; /* Either a host name or at least one IP address is set. */
    bool has_extra : 1;
    bool is_by_admin : 1; /* The author is AUTHOR_ADMIN. ATTRIBUTE_AUTHOR holds only the other authors. */
    /* Since its check tags last changed, it has answered that it lacks the others. A timeout is no answer. */
    bool is_demoted : 1;
    uint8_t v4[4];
    uint8_t n_check_tags; /* How many of the n_tags come from a passing check with `tag=`. */
    uint16_t n_tags, n_meta, n_ports, n_checks;
    char id[]; /* Instance ID in its original case: letters, digits and hyphens. */
};

/* Unvalidated input from any protocol parser. The caller owns the strings, which are not modified. */
struct port_input {
    const char *name, *number;
};

struct region_input {
    const char *region, *address; /* An IPv4 address, an IPv6 address or both, but not a host name. */
};

#define SPEC_INPUT_MEMBER(keyword, name, ...) const char *name;

struct spec_input {
    /* The single values as text (id, weight, region, ...), or NULL for the default. The default ID is derived from the
     * address and the port. spec_new ignores `ttl`. */
    ALL_OPTIONS(SPEC_INPUT_MEMBER, ATTRIBUTE_SKIP)
    const char *address; /* "10.0.0.5", "2001:db8::1", both separated by a comma, or a host name. */
    const char *port;    /* decimal text, 0..65535; 0 means none or unknown. See MAIN_UDP_PORT. */
    uint32_t lease_ms;   /* 0 for permanent. The caller has already applied the default and the limits. */
    bool is_from_agent;  /* For registration_spec_new: registered through /v1/agent, so the node is always recorded. */
    const char *const *tags;
    size_t n_tags;
    const char *check_tags; /* Separated by commas, or NULL. Only for a stored or listed instance. */
    const struct meta *meta;
    size_t n_meta;
    const struct port_input *ports; /* number may end in "/udp" or "/tcp" */
    size_t n_ports;
    const char *const *checks; /* Unparsed health check specs. */
    size_t n_checks;
    const struct region_input *region_addresses;
    size_t n_region_addresses; /* at most REGION_ADDRESSES_MAX */
};

/* Size limits for an instance spec. A limit of 0 allows no items; it does not mean unlimited. */
struct spec_limits {
    uint16_t tags, meta, ports, checks; /* Maximum number of items of each kind. */
    uint32_t meta_bytes;                /* Maximum total size of all metadata pairs. */
    bool skips_targets; /* Omits check_verify_target, for a client that reads checks which may be redacted. */
};

/* The limits for new instances, whatever interface they arrive on. rollcall-protocol(7) documents them. */
extern const struct spec_limits spec_default_limits;

/* Validates `in` and builds a spec. The caller owns its one reference. Returns 0, ERR_BADARG or ERR_LIMIT. */
int spec_new(const struct spec_input *in, const struct spec_limits *limits, struct instance_spec **out,
             struct err *e) MUST_CHECK;
/* Builds a copy of `d` with another address and no check tags. The caller owns it. Errors are those of spec_new. */
int spec_with_address(const struct instance_spec *d, const char *address, struct instance_spec **out) MUST_CHECK;
/* Builds a spec from the input that `d` had, without its check tags, after `edit` has changed that input. No size
 * limits apply. The caller owns the result. Errors are those of spec_new, and arise only from the edit: like the
 * stores, callers rely on every valid spec being accepted again. */
typedef void spec_edit_fn(struct spec_input *in, const void *arg);
int spec_edit(const struct instance_spec *d, spec_edit_fn *edit, const void *arg, struct instance_spec **out,
              struct err *e) MUST_CHECK;
/* Like spec_edit, for an edit that cannot make the spec invalid. */
struct instance_spec *spec_amend(const struct instance_spec *d, spec_edit_fn *edit, const void *arg);
/* Adds a reference and returns `d`. */
struct instance_spec *spec_ref(struct instance_spec *d);
void spec_unref(struct instance_spec *d); /* Frees the spec with its last reference. Accepts NULL. */
/* Compares all fields except the check tags. The order of list items is significant. */
bool spec_equal(const struct instance_spec *a, const struct instance_spec *b);
/* Like spec_equal, but also disregards the lease duration, RENEW_TIMEOUT, SOURCE, HOLDER, the author, and a STATED_ID
 * that repeats the ID. */
bool spec_equal_except_lease(const struct instance_spec *a, const struct instance_spec *b);
/* Returns true for a metadata key whose meaning is rollcall's, so that an import must not copy it from its source. */
bool meta_key_is_reserved(const char *key);
bool spec_is_imported(const struct instance_spec *d);    /* True if it has META_ETCD_KEY or META_CONSUL_IMPORT. */
bool spec_is_from_consul(const struct instance_spec *d); /* True if it has META_CONSUL_IMPORT. */
bool spec_is_container(const struct instance_spec *d);   /* True if it has CHECK_OF_CONTAINER. */
/* Returns the part of the ID after its last hyphen, or "". It identifies the host if an agent has registered `d`. */
const char *spec_agent_suffix(const struct instance_spec *d);
#define AGENT_SUFFIX_LEN 8 /* Of the suffixes that agents use. */
/* Returns the cluster node on whose host the instance is known to run, or NULL. That is known for an instance that is
 * bound to its node, or that a Consul client on the node's host has registered, unless it names an external node. */
const char *spec_local_node(const struct instance_spec *d);
/* Returns whether only the node in ATTRIBUTE_NODE may own the instance (docs/design/lease-protocol.md). */
bool spec_is_bound(const struct instance_spec *d);
/* Returns whether a check probes the loopback interface. `fallback` applies if `d` has no checks, and may be NULL.
 * With mode=consul, localhost means the instance's address unless the instance `is_local` to the probing host. */
bool spec_probes_loopback(const struct instance_spec *d, const struct check_spec *fallback, bool is_local);
/* Returns the metadata value for `key`, which `d` owns, or NULL if there is none. */
const char *spec_meta(const struct instance_spec *d, const char *key);
/* Returns whether a value of [dns] txt_meta or [notify] meta has the key, or "*". */
bool meta_key_is_public(const char *key, const char *txt_meta);
/* Returns whether the pair is public, and fits in a string of a TXT record. */
bool meta_is_in_txt(const struct meta *pair, const char *txt_meta);
/* Like spec_meta, for a key that ends with the number of the check at index `k`. */
const char *spec_check_meta(const struct instance_spec *d, const char *prefix, size_t k);
/* Returns whether the weight was registered as one of Consul's Weights, which affect only SRV records. */
bool spec_has_consul_weights(const struct instance_spec *d);
/* Returns the registered weight for the warning state, which may be 0, or `fallback` if there is none. */
uint16_t spec_warning_weight(const struct instance_spec *d, uint16_t fallback);
/* What users see in place of an external check's definition, which only reserves its position, and of its output. */
#define EXTERNAL_CHECK_LABEL  "external check"
#define EXTERNAL_CHECK_OUTPUT "not run; its status is the one that was registered"
/* Returns the status that the registration states for the check at index `k`, or CHECK_NONE unless it is external. */
enum check_status spec_external_status(const struct instance_spec *d, size_t k);
/* Returns the named port with this normalized name and protocol, which `d` owns, or NULL. */
const struct named_port *spec_port(const struct instance_spec *d, const char *folded, bool is_udp);
bool port_name_is_valid(const char *name); /* RFC 6335 section 5.1 */
/* Like spec_port, for either protocol. TCP takes precedence. */
const struct named_port *spec_any_port(const struct instance_spec *d, const char *folded);
/* Writes the ID of an instance that states none, or "" if the address is invalid. */
void spec_default_id(const char *address, uint16_t port, char out[INSTANCE_ID_MAX + 1]);
/* Formats Consul's default CheckID for the check at index `k` of `n`. Returns `out`. */
char *check_default_id(const char *service_id, size_t k, size_t n, char out[CHECK_ID_SIZE]);
/* The same for a check of `d`, or for its service's default check. */
char *spec_default_check_id(const struct instance_spec *d, const char *service_id, size_t k, char out[CHECK_ID_SIZE]);
/* Returns the Consul CheckID of the check at index `k`: the stored one, or the default for the instance's ServiceID. It
 * points into `d` or `buffer`. Returns NULL if the instance has neither. */
const char *spec_check_id(const struct instance_spec *d, size_t k, char buffer[CHECK_ID_SIZE]);
/* Compares only the addresses or host name, and the port. */
bool spec_same_endpoint(const struct instance_spec *a, const struct instance_spec *b);
bool spec_same_checks(const struct instance_spec *a, const struct instance_spec *b); /* Disregards a PORT_PROBE. */
bool spec_same_author(const struct instance_spec *a, const struct instance_spec *b);
/* Returns the rarely used attributes, or an all-zero struct if the spec has none. */
const struct spec_extra *spec_extra(const struct instance_spec *d);
#define ADDRESS_TEXT_MAX (HOST_NAME_LEN_MAX + 1)
/* Formats the instance's address as "10.0.0.5", "2001:db8::1", "10.0.0.5,2001:db8::1" or "db1.example.com". Returns
 * `out`. */
char *spec_address(const struct instance_spec *d, char out[ADDRESS_TEXT_MAX]);
/* Formats a region's address as "10.0.0.5", "2001:db8::1" or "10.0.0.5,2001:db8::1". Returns `out`. */
char *region_address_text(const struct region_address *a, char out[ADDRESS_TEXT_MAX]);
/* Formats a single address to connect to, preferring IPv4. `resolved` holds the addresses of the instance's host name;
 * if it is NULL, the spec's own address or host name is used. Returns `out`. */
char *spec_target(const struct instance_spec *d, const struct address_set *resolved, char out[ADDRESS_TEXT_MAX]);

/* Check tags (check_tags.c) are the tags that an instance has because a check with `tag=` passes. They are not part of
 * the registration, so ATTRIBUTE_TAG omits them. In these functions, `tags` is a list separated by commas. */

/* Returns the number of tags that the client registered. They precede the tags that passing checks grant. */
static inline size_t spec_n_registered_tags(const struct instance_spec *d)
{
    return (size_t)d->n_tags - d->n_check_tags;
}
/* Lists the tags that the instance has from passing checks (check tags), separated by commas. Returns `out`. */
char *spec_check_tags(const struct instance_spec *d, char out[CHECK_TAGS_SIZE]);
/* Returns whether the tags that the instance has from passing checks are exactly the comma-separated `tags`, in
 * order. */
bool spec_check_tags_are(const struct instance_spec *d, const char *tags);
/* Returns whether the instance has `tag` from a passing check, as opposed to its registration. */
bool spec_has_check_tag(const struct instance_spec *d, const char *tag);
/* Returns whether the ID equals the tag of one of its checks, or of the service's `fallback`, which may be NULL. */
bool spec_id_is_check_tag(const struct instance_spec *d, const struct check_spec *fallback);
/* Appends the tag of a passing check to the comma-separated `tags`, unless it has none or `d` has registered that
 * tag. */
void check_tags_add(char tags[CHECK_TAGS_SIZE], const struct instance_spec *d, const struct check_spec *passing);
/* Appends a tag that another registry gives the instance `d`, unless `d` has it already, one of its checks decides it,
 * or it cannot be a check tag. `fallback` applies if `d` has no checks, and may be NULL. */
void check_tags_borrow(char tags[CHECK_TAGS_SIZE], const struct instance_spec *d, const struct check_spec *fallback,
                       const char *tag);
/* Returns ERR_BADARG if a check's tag has another source too, or ERR_LIMIT if the tags of all checks are too long. */
int spec_verify_tag_checks(const struct instance_spec *d, struct err *e) MUST_CHECK;
/* Returns a reference to a spec that equals `d` and has these check tags, which must come from check_tags_add and
 * check_tags_borrow. `d` must not have been built with skips_targets. */
struct instance_spec *spec_with_check_tags(struct instance_spec *d, const char *tags);
/* The same, but the spec is always a new one. */
struct instance_spec *spec_copy_with_check_tags(const struct instance_spec *d, const char *tags);
/* Returns whether any check affects health. `fallback` applies if `d` has no checks, and may be NULL. */
bool spec_has_health_check(const struct instance_spec *d, const struct check_spec *fallback);
/* Like spec_has_health_check, but disregards delegated checks and the port probe of a silent instance. */
bool spec_is_checked_by_server(const struct instance_spec *d, const struct check_spec *fallback);

/* Writes `n` in decimal without a NUL and returns the end. printf would take a quarter of a registration's CPU time. */
char *decimal_put(char *out, uint16_t n);

/* Normalizes (folds) a label to lower case, with '_' as '-'. `out` needs strlen(in) + 1 bytes. Returns `out`. */
char *label_fold(const char *in, char *out);
/* Returns a hash of an instance's folded names, which must be valid. */
uint64_t spec_key(const char *service, const char *id);
bool label_equal(const char *a, const char *b);  /* Compares two labels as if they were normalized. */
int label_compare(const char *a, const char *b); /* Orders them likewise, as strcmp would. */
/* Returns ERR_BADARG unless `name` is 1 to SERVICE_NAME_MAX letters and digits, with '-', '_' and '.' inside. This is
 * the rule for stored data, and for requests that refer to a service which may exist. */
int stored_service_name_check(const char *name, struct err *e) MUST_CHECK;
/* The rule for a registration, which also rejects consecutive dots. */
int service_name_check(const char *name, struct err *e) MUST_CHECK;
/* Returns ERR_BADARG unless `pattern` is a service name, or parts of one around '*'. */
int service_pattern_check(const char *pattern, struct err *e) MUST_CHECK;
/* Removes ".DOMAIN" or ".DOMAIN." from the end of `name`. Returns false if it is not there. */
bool name_remove_domain(char *name, const char *domain);
/* Returns false for a name with a dot. In DNS, the service primary.db would capture the tag primary of db. */
bool service_name_is_in_dns(const char *name);
/* Writes a sentence that says so of a valid name, and what to use instead. Returns `out`. */
char *service_name_explain_dot(const char *name, char out[ERR_TEXT_MAX]);
/* Returns ERR_BADARG unless `id` is a label of letters, digits and hyphens. '_' is accepted and later stored as '-'. */
int instance_id_check(const char *id, struct err *e) MUST_CHECK;
/* Converts any string to an instance ID by replacing invalid characters and appending a hash. Returns `out`. */
char *instance_id_derive(const char *text, char out[INSTANCE_ID_MAX + 1]);
/* Returns ERR_BADARG unless `name` consists of letters and digits, with '-', '_' and '.' allowed inside, as in cloud
 * region names. Region names are compared after label_fold. */
int region_name_check(const char *name, struct err *e) MUST_CHECK;
/* Returns whether `name` consists of 1 to NODE_NAME_MAX letters, digits, '.', '-' and '_'. */
bool node_name_is_valid(const char *name);
/* Returns 0 for a valid node name, and otherwise ERR_BADARG with a message. */
int node_name_check(const char *name, struct err *e) MUST_CHECK;
/* Returns whether a tag is usable as a DNS label: up to 63 letters and digits, with '-' and '_' allowed inside. */
bool tag_is_label(const char *tag);
#define TAG_NAME_MAX   249    /* A longer tag leaves no room in a DNS name for a service and a domain. */
#define TAG_LABELS_MAX 16     /* Each label needs a node in the answer database. */
#define TAG_SYMBOLS    "=:+/" /* valid in DNS (RFC 2181 section 11), but not in host names */
/* Returns whether a tag can be queried in DNS: it has at most TAG_NAME_MAX bytes in 1 to TAG_LABELS_MAX labels,
 * separated by dots. A label is up to 63 letters, digits and '_', with '-' and TAG_SYMBOLS allowed inside. */
bool tag_is_name(const char *tag);
bool tag_has_symbol(const char *tag); /* Its DNS name is then no host name. */
/* Like tag_is_name, but no label may begin or end with '_'. A check's `tag=` must be of this form. */
bool tag_is_plain_name(const char *tag);
/* Like label_fold, but keeps the '_' at the start of a label, as a query for _mongodb._tcp.db does. `out` must not
 * overlap `tag`. */
char *tag_fold(const char *tag, char *out);

/* The labels that take precedence over IDs and tags in the DNS names below a service. */
#define LABEL_ALL     "all"
#define LABEL_PEERS   "peers"
#define LABEL_VIRTUAL "virtual" /* only in a service that has virtual addresses */
/* Returns whether `label` is the first label of the dotted `text`, ignoring case. */
bool label_is_first(const char *label, const char *text);
/* Returns whether the first label of a tag or ID is "all" or "peers", which have their own meaning in the DNS names
 * below a service. Its DNS name then needs "all." in front. */
bool label_is_reserved(const char *text);

#endif
