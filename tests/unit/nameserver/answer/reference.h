/* A slow, simple reference implementation of DNS responses that shares no code with the server. It computes the
 * expected response, byte for byte, from plain lists of instances and static records. Record order can vary, so it is
 * validated and then copied from the response under test. Names are dotted strings without escapes. */
#ifndef TESTS_UNIT_NAMESERVER_ANSWER_REFERENCE_H
#define TESTS_UNIT_NAMESERVER_ANSWER_REFERENCE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define REF_TAGS  4
#define REF_PORTS 3
#define REF_META  3

struct ref_port {
    char name[16];
    uint16_t number;
    bool is_udp;
};

struct ref_instance {
    char service[64], id[64]; /* As registered, without case folding. */
    bool has_v4, has_v6, is_served, is_starting, is_drained;
    uint8_t v4[4], v6[16];
    uint16_t port, weight, priority;
    char tags[REF_TAGS][64]; /* An empty string ends the list. */
    struct ref_port ports[REF_PORTS];
    char meta[REF_META][64]; /* Each entry is "key=value". */
    uint64_t expiry_ms;      /* Lease expiry time, or UINT64_MAX if permanent. */
};

enum ref_empty { REF_NODATA, REF_NXDOMAIN, REF_ALL };
enum ref_order { REF_ROTATE, REF_RANDOM, REF_FIXED };

struct ref_policy {
    uint32_t ttl_s;
    unsigned max_answers; /* Maximum address records per response, or 0 for no limit. */
    enum ref_order order;
    enum ref_empty on_empty;
};

struct ref_static {
    char owner[256]; /* Lowercase, without the trailing dot. */
    uint16_t type;
    uint32_t ttl_s;
    uint8_t rdata[512];
    size_t len;
};

struct ref_model {
    const char *const *domains;           /* Lowercase names; the list ends with NULL. */
    const struct ref_instance *instances; /* In registration order. */
    size_t n_instances;
    const struct ref_static *statics; /* Includes the SOA and NS records of each zone apex. */
    size_t n_statics;
    uint32_t serial;          /* Substituted into all SOA records. */
    struct ref_policy policy; /* Applies to all services. */
    uint32_t negative_ttl_s;
    uint64_t now_ms;
    bool is_tcp, is_ttl_exact; /* If is_ttl_exact is set, a TTL below the allowed maximum is also an error. */
    uint16_t keepalive;
};

/* Verifies `response` against the well-formed `query`. Returns NULL if it is correct, or an error message in a static
 * buffer. */
const char *reference_verify(const struct ref_model *w, const uint8_t *query, size_t query_len, const uint8_t *response,
                             size_t response_len);

#endif
