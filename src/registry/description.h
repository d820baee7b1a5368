/* What an instance says of itself: one immutable, reference-counted block that the registry, the health checks, the
 * published answers and the watchers share. Not thread-safe: the control thread alone touches it. */
#ifndef REGISTRY_DESCRIPTION_H
#define REGISTRY_DESCRIPTION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "registry/address.h"
#include "registry/attribute.h"
#include "registry/check_spec.h"

#define SERVICE_NAME_MAX 62 /* with a '_' before it, as in _web._tcp, it is a label still */
#define INSTANCE_ID_MAX  63
/* tags that are DNS labels have at most 63 bytes (tag_is_label); others only travel in APIs */
#define TAG_MAX       255
#define META_PAIR_MAX 255 /* key, '=' and value together: one DNS character-string */
/* in a cluster: it is there as long as this key of others is (etcdsync/import.h) */
#define META_ETCD_KEY        "etcd-key"
#define PORT_NAME_MAX        15 /* RFC 6335 section 5.1 */
#define REGION_NAME_MAX      63
#define REGION_ADDRESSES_MAX 16 /* an instance behind that many translations of addresses has other problems */

struct meta {
    const char *key, *value;
};

struct named_port {
    const char *name; /* lower case */
    uint16_t number;
    bool is_udp;
};

/* Where the clients of a region reach an instance whose own address means nothing to them: behind NAT. */
struct region_address {
    const char *region; /* folded */
    bool has_v4, has_v6;
    uint8_t v4[4], v6[16];
};

/* What most instances do not have: there are a million of them, and an address, a port and an id are all that they
 * say. */
struct description_more {
    union {
        uint8_t v6[16];
        const char *host; /* has_host; as given. Resolved: registry_addresses */
    };
    const char *const *tags; /* as shown, no two equal when folded */
    const struct meta *meta;
    const struct named_port *ports;
    const struct check_spec *checks;
};

/* The rarest attributes. This follows `more` in the block, and only if the instance sets one of them. */
struct description_extra {
    const char *values; /* consecutive strings, one for each bit of `present`; see attribute_text */
    const struct region_address *addresses;
    uint32_t n_addresses;
    uint32_t present; /* a bit for each enum attribute_id that is in `values` */
};

struct description {
    uint32_t refs;
    uint32_t lease_ms;                   /* 0: permanent */
    const struct description_more *more; /* part of the block; NULL: neither IPv6 nor host, and all of n_* are 0 */
    uint16_t port, weight, priority;     /* port 0: none */
    bool has_v4 : 1, has_v6 : 1, has_host : 1; /* the last one, or any of the others */
    bool has_extra : 1;
    uint8_t v4[4];
    uint16_t n_tags, n_meta, n_ports, n_checks;
    char id[]; /* as shown; letters, digits, hyphens */
};

/* The unchecked parts, as a parser of any protocol found them. Pointers are the caller's and only read. */
struct port_input {
    const char *name, *number;
};

struct region_input {
    const char *region, *address; /* as `address` below, but no name of a host */
};

#define DESCRIPTION_INPUT_MEMBER(keyword, name, ...) const char *name;

struct description_input {
    /* The single values as text (id, weight, region, ...), or NULL for the default. The default ID is derived from the
     * address and the port. description_new ignores `ttl` and `session`. */
    REGISTER_OPTIONS(DESCRIPTION_INPUT_MEMBER, ATTRIBUTE_SKIP)
    const char *address; /* "10.0.0.5", "2001:db8::1", "v4,v6", or the name of a host */
    const char *port;    /* decimal text, 0..65535; 0 means none or unknown */
    uint32_t lease_ms;   /* 0: permanent; the caller applied default and bounds */
    const char *const *tags;
    size_t n_tags;
    const struct meta *meta;
    size_t n_meta;
    const struct port_input *ports; /* number may end in "/udp" or "/tcp" */
    size_t n_ports;
    const char *const *checks; /* specs as text */
    size_t n_checks;
    const struct region_input *region_addresses;
    size_t n_region_addresses; /* at most REGION_ADDRESSES_MAX */
};

/* Options of the registry that bound a description; 0 is not "no limit". */
struct description_limits {
    uint16_t tags, meta, ports, checks; /* how many of each */
    uint32_t meta_bytes;                /* all pairs together */
};

/* Validates and builds; the result has one reference. ERR_BADARG, ERR_LIMIT (text says which argument and what would
 * be right), ERR_NOMEM. */
int description_new(const struct description_input *in, const struct description_limits *limits,
                    struct description **out, struct err *e) MUST_CHECK;
struct description *description_ref(struct description *d);
void description_unref(struct description *d); /* NULL is allowed */
/* True when every field of the two is the same; order of tags, metadata and ports counts. */
bool description_is_same(const struct description *a, const struct description *b);
bool description_is_same_but_lease(const struct description *a, const struct description *b);
bool description_is_imported(const struct description *d); /* it has the metadata META_ETCD_KEY */
/* Returns the metadata value for `key`, which `d` owns, or NULL if there is none. */
const char *description_meta(const struct description *d, const char *key);
bool description_is_same_place(const struct description *a, const struct description *b); /* addresses or host, port */
/* Never returns NULL: without has_extra, all members are 0. */
const struct description_extra *description_extra(const struct description *d);
/* "10.0.0.5", "2001:db8::1", "10.0.0.5,2001:db8::1" or "db1.example.com" */
#define ADDRESS_TEXT_MAX (HOST_NAME_LEN_MAX + 1)
char *description_address(const struct description *d, char out[ADDRESS_TEXT_MAX]);
char *region_address_text(const struct region_address *a, char out[ADDRESS_TEXT_MAX]);
/* One address to connect to, of IPv4 if there is one. `resolved`: what its host stands for; NULL: it has none, or that
 * is not known, and then it is the name. Returns out. */
char *description_target(const struct description *d, const struct host_addresses *resolved,
                         char out[ADDRESS_TEXT_MAX]);

/* Writes up to five digits without a NUL, and returns their end. printf would cost a quarter of a registration. */
char *decimal_put(char *out, uint16_t n);

/* A label for comparison: case folded and '_' as '-'. `out` has room for strlen(in) + 1. Returns out. */
char *label_fold(const char *in, char *out);
/* ERR_BADARG unless `name` has 1 to SERVICE_NAME_MAX letters, digits, '-' and '_', and neither of these at its ends. */
int service_name_check(const char *name, struct err *e) MUST_CHECK;
/* ERR_BADARG unless `id` is a letters-digits-hyphen label. (`_` in an id given by a client is accepted and equals '-':
 * it is shown as '-'.) */
int instance_id_check(const char *id, struct err *e) MUST_CHECK;
/* ERR_BADARG unless `name` is that of a region: letters, digits, '-', '_' and '.', beginning and ending with letter or
 * digit, as clouds name theirs. Two are the same when label_fold makes them equal. */
int region_name_check(const char *name, struct err *e) MUST_CHECK;
/* True if the tag can be a DNS label of ours: letters, digits, '-' and '_', beginning and ending with letter or
 * digit. */
bool tag_is_label(const char *tag);

#endif
