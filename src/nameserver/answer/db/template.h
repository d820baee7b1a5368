/* Defines the response template, which holds prebuilt DNS records of one name, in wire format, in a single immutable
 * allocation. The publisher builds one with all RRsets for each static name. For a registered name, each worker builds
 * its own for the queried type.
 *
 *     template ──► RRsets by type
 *                   RRset ──► groups (SRV: one per priority, lowest first; all.NAME: active, standby; others: one)
 *                              group: ring   a b c a b c    the records twice, so any rotation is one memcpy
 *                                     at     0 . . . . end  record offsets (absent if all have the same length)
 *                                     extra                 each record's additional records, also twice
 *                                     slots  c a c b c ...  the record to put first, if weights differ
 *
 * The header, RRsets and groups are contiguous at the front and refer to the rest by 32-bit offsets. A query thus
 * touches few cache lines, and they can be prefetched from the template's address alone.
 *
 * Records are stored with the owner 0xC00C (a pointer to the QNAME) and the RRset's TTL; both are patched in the packet
 * when necessary. Additional records have a placeholder for the pointer to their target name. */
#ifndef NAMESERVER_ANSWER_DB_TEMPLATE_H
#define NAMESERVER_ANSWER_DB_TEMPLATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/rcu_retire.h"
#include "dns/zone.h"
#include "model/registry/registry.h"

#define TEMPLATE_OWNER 0xC00C /* Compression pointer to the QNAME at offset 12. */
#define RR_FIXED       12     /* Record header size: owner pointer, type, class, TTL and RDLENGTH. */
#define RR_TYPE_AT     2
#define RR_CLASS_AT    4
#define RR_TTL_AT      6
#define RR_LEN_AT      10
#define EDE_FIXED      6 /* Bytes of an EDE option before its text: option code, length and INFO-CODE. */

/* Records of equal priority, which rotate together. Offsets are relative to the start of the template. */
struct template_group {
    uint32_t n;       /* Number of records. */
    uint32_t n_slots; /* Length of the weighted rotation schedule, or 0 if all weights are equal. */
    uint32_t slots;   /* Offset of the schedule, an array of uint16_t record indexes. */
    uint32_t ring;
    uint32_t at;        /* Offset of 2n + 1 uint32_t record positions in `ring`, or 0 if all lengths are equal. */
    uint32_t extra;     /* Offset of the additional records, or 0 if there are none. */
    uint32_t extra_at;  /* Offset of 2n + 1 uint32_t positions in `extra`, or 0 if extra_len is set. */
    uint32_t extra_len; /* Bytes of additional records per answer record, or 0 if this varies. */
};

/* How an RRset's records are copied into a response. Determined when the template is built. */
enum template_shape {
    TEMPLATE_RUN,        /* One contiguous copy: a single group with records of equal length. */
    TEMPLATE_RUNS,       /* One copy per group: several groups, or records of varying length. */
    TEMPLATE_PICKED,     /* Records are selected individually, by weight or at random. */
    TEMPLATE_COMPRESSED, /* Records are written individually, with their names compressed. */
    TEMPLATE_BALANCED,   /* Records of the first group are selected for each client (nameserver/answer/db/balance.h). */
};

struct template_set {
    uint16_t type;
    uint8_t order;         /* An enum answer_order. */
    uint8_t shape;         /* An enum template_shape. */
    uint8_t target_at;     /* Offset of the target name (SRV, MX, NS) within a record, or 0 if none. */
    bool may_omit;         /* Records that do not fit in the response are left out without TC. */
    uint16_t rr_len;       /* Length of each record in bytes, or 0 if the lengths differ. */
    uint16_t n_groups;     /* Number of priority groups; at least 1. */
    uint32_t n, n_answers; /* Number of records in the RRset, and in one response. */
    uint32_t round;        /* The rotation_round of the first group's cycle length. */
    uint32_t ttl_s;
    uint32_t groups;  /* Offset of the array of priority groups in the template. */
    uint32_t balance; /* For TEMPLATE_BALANCED, the offset of a balance_set that is followed by an EDE option. */
    uint32_t step;    /* For TEMPLATE_BALANCED, the wrr_step of the first group's cycle length. */
};

struct response_template {
    struct retired retired;
    /* Lower bound on the earliest lease expiry of the records (lease clock), or UINT64_MAX if permanent. Caps TTLs. */
    uint64_t expiry_ms;
    uint32_t ede;         /* Offset of a complete EDE option to include in every response. */
    uint8_t ede_len;      /* Length of the EDE option, or 0 if there is none. */
    bool is_nxdomain;     /* Return NXDOMAIN, not NODATA: on_empty requires it and no names exist below. */
    bool is_failing_over; /* No local instance is served, so try remote clusters first. Implies an EDE. */
    bool has_records;     /* The name has records, although possibly of other types than those in `sets`. */
    uint16_t n_sets;
    uint32_t salt; /* A different value makes all clients new to the rotation of a balanced RRset. */
    struct template_set sets[];
};

/* Stands for the template of a registered name until the worker has found or built the real one. It has no records. */
extern struct response_template template_registered;

#define TEMPLATE_PICKED_MAX 64 /* Most records selected individually; larger answers are copied contiguously. */

/* Returns how many names in the RDATA of this type may be compressed (RFC 3597 section 4). */
unsigned template_compressible_names(uint16_t type);

/* Returns the template's RRset of this type, or NULL. */
static inline const struct template_set *template_find(const struct response_template *t, uint16_t type)
{
    for (unsigned i = 0; i < t->n_sets; i++)
        if (t->sets[i].type == type)
            return &t->sets[i];
    return NULL;
}

/* Converts an offset within the template to a pointer. */
static inline const void *template_at(const struct response_template *t, uint32_t offset)
{
    return (const uint8_t *)t + offset;
}

/* Returns the array of the RRset's priority groups. */
static inline const struct template_group *template_groups(const struct response_template *t,
                                                           const struct template_set *set)
{
    return template_at(t, set->groups);
}

/* Returns the index of the record that a rotation index puts first in a group. */
static inline uint32_t template_group_first(const struct response_template *t, const struct template_group *g,
                                            uint32_t rotation)
{
    if (g->n == 1)
        return 0;
    if (g->n_slots == 0)
        return rotation % g->n;
    const uint16_t *slots = template_at(t, g->slots);
    return slots[rotation % g->n_slots];
}

/* ── building templates ── */

struct template_rr {
    size_t rdata; /* Offset of the RDATA in template_source.bytes. */
    uint16_t rdata_len;
    uint16_t priority; /* Each distinct value starts a new group. */
    uint32_t weight;   /* Load balancing weight; at least 1. */
    size_t extra;      /* Offset in template_source.bytes of the additional records, whose owner is TEMPLATE_OWNER. */
    uint32_t extra_len;
};

struct template_set_source {
    uint16_t type;
    uint8_t order, target_at;
    bool may_omit; /* Copied to struct template_set. */
    uint32_t ttl_s;
    uint32_t max_answers;        /* Maximum number of records per response, or 0 for all. */
    size_t first, n;             /* The RRset's slice of template_source.rrs, sorted by priority. */
    size_t balance, balance_len; /* The slice of template_source.bytes for template_set.balance; may be empty. */
};

/* Reusable input for template_new. The template keeps no pointers into it. */
struct template_source {
    struct buf bytes;
    struct template_rr *rrs; /* Owned array of the records of all RRsets. */
    size_t n_rrs, rrs_cap;
    struct template_set_source sets[ZONE_TYPES_MAX];
    size_t n_sets;
    uint64_t expiry_ms;
    bool is_nxdomain, is_failing_over, has_records; /* Copied to the same members of struct response_template. */
    uint8_t ede[96];
    uint8_t ede_len;
};

/* Initialises an empty source, whose records do not expire. */
void template_source_init(struct template_source *s);
/* Frees the source's memory, but not the struct itself. */
void template_source_fini(struct template_source *s);
/* Empties the source, but keeps the allocated memory. */
void template_source_reset(struct template_source *s);
/* Starts an RRset, in fixed order, for the records added next. A source holds at most ZONE_TYPES_MAX. */
struct template_set_source *template_source_begin_set(struct template_source *s, uint16_t type, uint32_t ttl_s);
/* Makes the records expire no later than `expiry_ms`. */
static inline void template_source_limit_expiry(struct template_source *s, uint64_t expiry_ms)
{
    if (expiry_ms < s->expiry_ms)
        s->expiry_ms = expiry_ms;
}
/* Writes the first EDE_FIXED bytes of an EDE option (RFC 8914 section 2) whose text has `text_len` bytes. */
void template_put_ede_head(uint8_t *at, uint16_t info_code, size_t text_len);
/* Makes room for `n` more records and `len` more bytes, for a caller that fills them in directly. */
void template_source_reserve(struct template_source *s, size_t n, size_t len);
/* Starts a record in the current RRset. The caller appends the RDATA to s->bytes and then calls
 * template_source_end_rr. */
struct template_rr *template_source_begin_rr(struct template_source *s);
/* Completes a record by setting its RDATA length. */
void template_source_end_rr(struct template_source *s, struct template_rr *rr);
/* Adds an additional record for `rr`. Add all of them consecutively, after template_source_end_rr. */
void template_source_add_extra(struct template_source *s, struct template_rr *rr, uint16_t type, uint32_t ttl_s,
                               const void *rdata, uint16_t len);
/* Makes an A or AAAA RRset TEMPLATE_BALANCED, which reorders its first group. Call it after all address records have
 * been added. `ede_text` explains the responses that omit addresses. Limits max_answers to what balancing can select,
 * and does nothing else with ORDER_FIXED. Ignores an RRset of fewer than two records. */
void template_source_balance(struct template_source *s, struct template_set_source *set, bool is_v4_only,
                             const char *ede_text);

/* Builds a template, omitting empty RRsets. The caller frees or retires it. */
struct response_template *template_new(const struct template_source *s);
/* Like template_new, but returns a block of `*size` bytes that has the template `offset` bytes into it. */
void *template_new_in(const struct template_source *s, size_t offset, size_t *size);

#endif
