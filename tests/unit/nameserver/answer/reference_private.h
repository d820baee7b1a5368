/* Declarations shared by the reference implementation's name lookup (reference_names.c) and response verification
 * (reference.c). */
#ifndef TESTS_UNIT_NAMESERVER_ANSWER_REFERENCE_PRIVATE_H
#define TESTS_UNIT_NAMESERVER_ANSWER_REFERENCE_PRIVATE_H

#include "tests/unit/nameserver/answer/reference.h"

enum {
    T_A = 1,
    T_NS = 2,
    T_CNAME = 5,
    T_SOA = 6,
    T_PTR = 12,
    T_HINFO = 13,
    T_MX = 15,
    T_TXT = 16,
    T_AAAA = 28,
    T_SRV = 33,
    T_OPT = 41,
    T_ANY = 255
};

#define NAME_CAP  300
#define RRS_MAX   6000
#define LINKS_MAX 16

struct ref_rr {
    uint8_t rdata[600];
    size_t len;
    uint32_t weight;
    uint16_t priority;
    size_t target_at; /* Offset in rdata of the name that owns the additional records, or 0 if none. */
    struct {
        uint16_t type;
        uint32_t ttl_s;
        uint8_t data[16];
        size_t len;
    } additionals[8];
    size_t n_additionals;
};

/* Result of a lookup: the RRset for one name and type, or the details of the negative answer. */
struct ref_set {
    bool name_exists, is_dynamic, is_rotated;
    struct ref_rr *rrs;
    size_t n, n_expected;
    uint32_t ttl_s;
    uint64_t expiry_ms;
    bool has_cname;
    char target[NAME_CAP];
    char ede_text[64];
    char subset_text[2 * NAME_CAP]; /* Text of the EDE that names the complete set, or empty. */
    int ede;                        /* Extended DNS Error code, or -1 for none. */
    bool has_records;
    bool is_vacant; /* Only the zone file makes the name exist, and a service could have its addresses. */
};

/* Lowercases a name. If `loose` is set, also maps '_' to '-' except at the start of a label. `in` may equal `out`. */
void ref_fold(const char *in, bool loose, char out[NAME_CAP]);
bool ref_ends_with(const char *name, const char *suffix); /* Matches whole labels only. */
const char *ref_domain_of(const struct ref_model *w, const char *exact);
size_t ref_put_name(uint8_t *out, const char *name); /* Text to wire format; returns the wire length. */
size_t ref_get_name(const uint8_t *wire, char *out); /* Wire format to text; returns the wire length. */
/* Looks up the records of `type` for `name` in `domain`. set->rrs must have room for RRS_MAX records. */
void ref_find(const struct ref_model *w, const char *domain, const char *name, uint16_t type, struct ref_set *set);

static inline uint16_t ref_get16(const uint8_t *p)
{
    return (uint16_t)(p[0] << 8 | p[1]);
}

static inline uint32_t ref_get32(const uint8_t *p)
{
    return (uint32_t)ref_get16(p) << 16 | ref_get16(p + 2);
}

static inline void ref_put16(uint8_t *p, unsigned v)
{
    p[0] = (uint8_t)(v >> 8);
    p[1] = (uint8_t)v;
}

static inline void ref_put32(uint8_t *p, uint32_t v)
{
    ref_put16(p, v >> 16);
    ref_put16(p + 2, v & 0xffff);
}

#endif
