/* Copies a prebuilt RRset from its template into a DNS response, rotated and cut to the size that fits. The common case
 * is one memcpy from the record ring. A shorter TTL, a different owner and the owner pointers of additional records are
 * then patched in the packet.
 *
 * The rotation index (a counter, a random number or zero) selects the first record. Additional records follow in the
 * same order as the answer records.
 *
 * Additional records that do not fit are silently omitted. The answer section is truncated at a record boundary. Over
 * UDP this sets TC, except for a service's addresses with ANSWER_AUTO. Without TC, and over TCP, the client gets the
 * rotating window of records that fits. */
#include "nameserver/answer/response.h"

#include <string.h>

#include "nameserver/answer/compress.h"
#include "base/hash.h"
#include "dns/name.h"
#include "dns/wire.h"

#define ATTEMPTS_PER_RECORD 4 /* See `choose`. */
#define RECORD_LINES        4 /* Cache lines of records to prefetch; the hardware prefetcher continues from there. */
#define EXTRA_ONE           (RR_FIXED + 16) /* Size of an AAAA record, which is less than two A records. */

/* ── RRset selection and rotation ── */

/* Finds or creates the cache entry of a static RRset, which uses the worker's cache only for its rotation counter. */
__attribute__((noinline)) static struct template_entry *static_entry(struct answer_reader *r,
                                                                     const struct selection *sel)
{
    uint64_t key = sel->node->hash + sel->set->type * HASH_C1;
    struct template_entry *entry = cache_find(&r->cache, key);
    return entry != NULL ? entry : cache_add(&r->cache, key, &r->rng);
}

/* Returns the rotation index for this response: 0, a random number, or the RRset's counter, which it advances. */
static uint32_t next_rotation(struct answer_reader *r, const struct selection *sel)
{
    const struct template_set *set = sel->set;
    if (set->n == 1 || set->order == ORDER_FIXED)
        return 0;
    if (set->order == ORDER_RANDOM)
        return (uint32_t)(rng_u64(&r->rng) >> 32);
    struct template_entry *entry = sel->entry;
    if (entry == NULL)
        entry = static_entry(r, sel);
    return rotation_advance(&entry->position, set->round);
}

/* Returns the byte offset of record `i` in the group's ring. */
static size_t rr_at(const struct selection *sel, const struct template_group *g, uint32_t i)
{
    if (sel->set->rr_len != 0)
        return (size_t)sel->set->rr_len * i;
    const uint32_t *at = template_at(sel->tmpl, g->at);
    return at[i];
}

/* Returns the RRset's TTL, shortened to what remains of its earliest lease, but not below the TTL floor. */
static uint32_t effective_ttl(const struct response *resp, const struct selection *sel)
{
    uint64_t expiry_ms = sel->tmpl->expiry_ms;
    if (expiry_ms >= resp->lease_ms + (uint64_t)sel->set->ttl_s * 1000)
        return sel->set->ttl_s;
    uint32_t left_s = 0;
    if (expiry_ms > resp->lease_ms)
        left_s = (uint32_t)((expiry_ms - resp->lease_ms) / 1000);
    return MAX(left_s, resp->snapshot->ttl_floor_s);
}

void response_select(struct answer_reader *r, struct selection *sel, uint16_t type)
{
    sel->set = NULL;
    if (sel->tmpl == NULL)
        return;
    sel->set = template_find(sel->tmpl, type);
    if (sel->set == NULL)
        sel->set = template_find(sel->tmpl, DNS_CNAME);
    if (sel->set == NULL)
        return;
    if (sel->set->shape == TEMPLATE_BALANCED) {
        prefetch_lines(template_at(sel->tmpl, sel->set->balance), 2 * RECORD_LINES); /* The ring follows. */
        return;
    }
    sel->rotation_index = next_rotation(r, sel);
    const struct template_group *g = template_groups(sel->tmpl, sel->set);
    sel->first = template_group_first(sel->tmpl, g, sel->rotation_index);
    prefetch_lines((const uint8_t *)template_at(sel->tmpl, g->ring) + rr_at(sel, g, sel->first), RECORD_LINES);
}

/* ── answer section ── */

/* Returns how many consecutive records, starting at `first`, fit in `room` bytes, which is too little for all. */
static inline uint32_t count_fitting(const struct selection *sel, const struct template_group *g, uint32_t first,
                                     size_t room)
{
    if (sel->set->rr_len != 0)
        return (uint32_t)(room / sel->set->rr_len);
    size_t begin = rr_at(sel, g, first);
    uint32_t n = 0;
    while (rr_at(sel, g, first + n + 1) - begin <= room)
        n++;
    return n;
}

/* Copies up to `n` consecutive records, starting at `first`. Returns the number that fit. */
static inline uint32_t put_run(struct response *resp, const struct selection *sel, const struct template_group *g,
                               uint32_t first, uint32_t n)
{
    size_t begin = rr_at(sel, g, first);
    if (rr_at(sel, g, first + n) - begin > response_room(resp))
        n = count_fitting(sel, g, first, response_room(resp));
    size_t len = rr_at(sel, g, first + n) - begin;
    memcpy(resp->at, (const uint8_t *)template_at(sel->tmpl, g->ring) + begin, len);
    resp->at += len;
    return n;
}

/* Copies the priority groups in order, each rotated, until n_answers records are written or one does not fit. Returns
 * the number written. */
static uint32_t put_groups(struct response *resp, const struct selection *sel)
{
    const struct template_set *set = sel->set;
    const struct template_group *g = template_groups(sel->tmpl, set);
    uint32_t written = 0;
    for (uint32_t i = 0; i < set->n_groups; i++, g++) {
        uint32_t count = MIN(set->n_answers - written, g->n);
        uint32_t n = put_run(resp, sel, g, template_group_first(sel->tmpl, g, sel->rotation_index), count);
        written += n;
        if (n < count || written == set->n_answers)
            break;
    }
    return written;
}

static bool is_chosen(const uint16_t *chosen, uint32_t n, uint16_t i)
{
    for (uint32_t k = 0; k < n; k++)
        if (chosen[k] == i)
            return true;
    return false;
}

/* Selects distinct records by weight, following the schedule or at random. A heavy member may fill long runs of the
 * schedule, so the number of attempts is bounded and any remaining records are taken in ring order. Stores their
 * indexes in `chosen` and returns their number. */
static uint32_t choose(const struct response *resp, const struct selection *sel, uint16_t chosen[TEMPLATE_PICKED_MAX])
{
    const struct template_set *set = sel->set;
    const struct template_group *g = template_groups(sel->tmpl, set);
    uint32_t rotation = sel->rotation_index;
    chosen[0] = (uint16_t)template_group_first(sel->tmpl, g, rotation);
    uint32_t n = 1;
    for (uint32_t attempt = 0; attempt < ATTEMPTS_PER_RECORD * set->n_answers && n < set->n_answers; attempt++) {
        if (set->order == ORDER_RANDOM)
            rotation = (uint32_t)(rng_u64(&resp->reader->rng) >> 32);
        else
            rotation++;
        uint16_t i = (uint16_t)template_group_first(sel->tmpl, g, rotation);
        if (!is_chosen(chosen, n, i))
            chosen[n++] = i;
    }

    for (uint32_t i = chosen[0]; n < set->n_answers; i++)
        if (!is_chosen(chosen, n, (uint16_t)(i % g->n)))
            chosen[n++] = (uint16_t)(i % g->n);
    return n;
}

/* Selects the answer records one by one, by weight or at random, and writes them. Returns the number that fit. */
__attribute__((noinline)) static uint32_t put_chosen(struct response *resp, const struct selection *sel)
{
    uint16_t chosen[TEMPLATE_PICKED_MAX];
    uint32_t n = choose(resp, sel, chosen);
    const struct template_group *g = template_groups(sel->tmpl, sel->set);
    for (uint32_t i = 0; i < n; i++)
        if (put_run(resp, sel, g, chosen[i], 1) == 0)
            return i;
    return n;
}

/* Sets the current serial in the SOA record that was just written. */
static inline void patch_serial(struct response *resp)
{
    wire_put32(resp->at - SOA_NUMBERS_LEN, atomic_load_explicit(&resp->reader->db->serial, memory_order_relaxed));
}

/* Writes the records one by one, with compressed names, until one does not fit. Returns the number written. An SOA
 * record gets the current serial, which is then marked as seen by a client. */
static uint32_t put_compressed(struct response *resp, const struct selection *sel)
{
    const struct template_group *g = template_groups(sel->tmpl, sel->set);
    const uint8_t *ring = template_at(sel->tmpl, g->ring);
    uint32_t written = 0;
    for (; written < g->n; written++)
        if (!compress_put_record(resp, ring + rr_at(sel, g, sel->first + written)))
            break;
    if (sel->set->type == DNS_SOA && written > 0) {
        _Atomic bool *is_used = &resp->reader->db->is_serial_used;
        if (!atomic_load_explicit(is_used, memory_order_relaxed)) /* Avoid needless writes to shared memory. */
            atomic_store_explicit(is_used, true, memory_order_relaxed);
        patch_serial(resp);
    }
    return written;
}

/* Writes answer records when a single memcpy is not enough. Returns the number written. */
__attribute__((noinline)) static uint32_t put_answers_slow(struct response *resp, const struct selection *sel)
{
    if (sel->set->shape == TEMPLATE_COMPRESSED)
        return put_compressed(resp, sel);
    if (sel->set->shape == TEMPLATE_PICKED)
        return put_chosen(resp, sel);
    return put_groups(resp, sel);
}

/* Copies the answer records of an RRset that is not balanced, in rotation order. Returns the number that fit. */
static inline uint32_t put_answers(struct response *resp, const struct selection *sel)
{
    const struct template_set *set = sel->set;
    size_t rr_len = set->rr_len;
    size_t len = rr_len * set->n_answers;
    if (set->shape != TEMPLATE_RUN || len > response_room(resp))
        return put_answers_slow(resp, sel);
    const uint8_t *ring = template_at(sel->tmpl, template_groups(sel->tmpl, set)->ring);
    memcpy(resp->at, ring + rr_len * sel->first, len);
    resp->at += len;
    return set->n_answers;
}

/* Overwrites the owner pointer and the TTL of each record from `at` to `end`. */
__attribute__((noinline)) static void patch_records(uint8_t *at, const uint8_t *end, uint16_t owner, uint32_t ttl_s)
{
    while (at < end) {
        wire_put16(at, owner);
        wire_put32(at + RR_TTL_AT, ttl_s);
        at += RR_FIXED + wire_get16(at + RR_LEN_AT);
    }
}

/* ── additional records ── */

struct extras {
    const struct selection *sel;
    uint32_t ttl_s;
    bool is_ttl_patched;
};

/* Sets the owner pointer and, if needed, the TTL of one target's additional records. Returns their number. */
static uint16_t patch_extra(uint8_t *at, const uint8_t *end, uint16_t pointer, const struct extras *x)
{
    uint16_t n = 0;
    for (; at < end; n++) {
        wire_put16(at, pointer);
        if (x->is_ttl_patched)
            wire_put32(at + RR_TTL_AT, x->ttl_s);
        at += RR_FIXED + wire_get16(at + RR_LEN_AT);
    }
    return n;
}

/* Writes additional records with uncompressed owners, for a target beyond offset 16383 (RFC 1035 section 4.1.4).
 * Returns false, and writes nothing, if they do not all fit. */
__attribute__((noinline)) static bool put_extra_uncompressed(struct response *resp, const uint8_t *src,
                                                             const uint8_t *end, size_t target_at,
                                                             const struct extras *x)
{
    const uint8_t *name = resp->packet + target_at;
    size_t name_len = dns_name_len(name, (size_t)(resp->at - name));
    uint8_t *start = resp->at;
    uint16_t n = 0;
    for (; src < end; n++) {
        size_t tail_len = RR_FIXED - 2 + (size_t)wire_get16(src + RR_LEN_AT);
        if (name_len + tail_len > response_room(resp)) {
            resp->at = start; /* Roll back: include all of a target's records or none. */
            return false;
        }
        memcpy(resp->at, name, name_len);
        memcpy(resp->at + name_len, src + 2, tail_len);
        if (x->is_ttl_patched)
            wire_put32(resp->at + name_len + RR_TTL_AT - 2, x->ttl_s);
        resp->at += name_len + tail_len;
        src += 2 + tail_len;
    }
    resp->n_additional = (uint16_t)(resp->n_additional + n);
    return true;
}

/* Copies the additional records from `src` to `end`, which belong to the target name at packet offset `target_at`.
 * Returns false, and writes nothing, if they do not all fit. */
static bool put_extra(struct response *resp, const uint8_t *src, const uint8_t *end, size_t target_at,
                      const struct extras *x)
{
    if (target_at > DNS_POINTER_MAX)
        return put_extra_uncompressed(resp, src, end, target_at, x);
    size_t len = (size_t)(end - src);
    if (len > response_room(resp))
        return false;
    memcpy(resp->at, src, len);
    uint16_t n = patch_extra(resp->at, resp->at + len, compression_pointer(target_at), x);
    resp->n_additional = (uint16_t)(resp->n_additional + n);
    resp->at += len;
    return true;
}

/* Returns the byte offset of the additional records that belong to record `i`. */
static size_t extra_at(const struct selection *sel, const struct template_group *g, uint32_t i)
{
    if (g->extra_len != 0)
        return (size_t)g->extra_len * i;
    const uint32_t *at = template_at(sel->tmpl, g->extra_at);
    return at[i];
}

/* Writes a group's additional records with one copy, and points them to their targets in the answer. Returns false, and
 * writes nothing, unless the lengths are uniform, all records fit and a pointer can reach every target. */
static bool put_equal_extras(struct response *resp, const struct template_group *g, size_t answers_at, uint32_t first,
                             const struct extras *x)
{
    size_t step = g->extra_len;
    size_t rr_len = x->sel->set->rr_len;
    if (step == 0 || rr_len == 0) /* The lengths vary. */
        return false;
    size_t len = step * g->n;
    if (len > response_room(resp) || answers_at + rr_len * g->n > DNS_POINTER_MAX)
        return false;

    memcpy(resp->at, (const uint8_t *)template_at(x->sel->tmpl, g->extra) + step * first, len);
    size_t pointer = compression_pointer(answers_at + x->sel->set->target_at);
    uint16_t n = 0;
    uint8_t *end = resp->at + len;
    bool has_one_per_target = step <= EXTRA_ONE;
    if (has_one_per_target && !x->is_ttl_patched) {
        for (uint8_t *at = resp->at; at < end; at += step, pointer += rr_len)
            wire_put16(at, (uint16_t)pointer);
        n = (uint16_t)g->n;
    } else {
        for (uint8_t *at = resp->at; at < end; at += step, pointer += rr_len)
            n = (uint16_t)(n + patch_extra(at, at + step, (uint16_t)pointer, x));
    }

    resp->n_additional = (uint16_t)(resp->n_additional + n);
    resp->at = end;
    return true;
}

/* Writes the additional records of a group whose answer records start with record `first` at packet offset
 * `answers_at`. Returns false when the packet is full. */
static bool put_group_extras(struct response *resp, const struct template_group *g, size_t answers_at, uint32_t first,
                             const struct extras *x)
{
    if (g->extra == 0)
        return true;
    if (put_equal_extras(resp, g, answers_at, first, x))
        return true;

    const struct selection *sel = x->sel;
    const uint8_t *extra = template_at(sel->tmpl, g->extra);
    size_t begin = rr_at(sel, g, first);
    for (uint32_t i = first; i < first + g->n; i++) {
        size_t target_at = answers_at + rr_at(sel, g, i) - begin + sel->set->target_at;
        size_t at = extra_at(sel, g, i);
        size_t end = extra_at(sel, g, i + 1);
        if (at == end)
            continue;
        if (!put_extra(resp, extra + at, extra + end, target_at, x))
            return false;
    }
    return true;
}

/* Writes the additional records of a complete RRset at packet offset `answers_at`, until the packet is full. */
__attribute__((noinline)) static void put_extras(struct response *resp, size_t answers_at, const struct extras *x)
{
    const struct template_group *g = template_groups(x->sel->tmpl, x->sel->set);
    for (uint32_t k = 0; k < x->sel->set->n_groups; k++, g++) {
        uint32_t first = x->sel->first;
        if (k > 0)
            first = template_group_first(x->sel->tmpl, g, x->sel->rotation_index);
        if (!put_group_extras(resp, g, answers_at, first, x))
            return;
        answers_at += rr_at(x->sel, g, g->n);
    }
}

/* ── public interface ── */

/* Decides whether the client must retry over TCP, after only `written` records of the RRset have fit. */
static bool needs_tc(const struct response *resp, const struct selection *sel, uint32_t written)
{
    if (resp->rq->is_tcp)
        return false;
    return !sel->set->may_omit || written == 0;
}

bool response_put_set(struct response *resp, const struct selection *sel, uint16_t owner)
{
    const struct template_set *set = sel->set;
    uint32_t ttl_s = effective_ttl(resp, sel);
    uint8_t *start = resp->at;

    uint32_t n = set->n_answers;
    uint32_t written;
    if (set->shape == TEMPLATE_BALANCED)
        written = response_put_balanced(resp, sel, &n);
    else
        written = put_answers(resp, sel);
    resp->n_answers = (uint16_t)(resp->n_answers + written);
    if (owner != TEMPLATE_OWNER || ttl_s != set->ttl_s)
        patch_records(start, resp->at, owner, ttl_s);
    if (written < n) {
        if (needs_tc(resp, sel, written))
            resp->flags |= DNS_TC;
        return false;
    }

    if (set->target_at == 0)
        return true;
    size_t answers_at = (size_t)(start - resp->packet);
    if (node_is_static(sel->node)) {
        response_put_targets(resp, set, answers_at);
    } else {
        const struct extras x = {.sel = sel, .ttl_s = ttl_s, .is_ttl_patched = ttl_s != set->ttl_s};
        put_extras(resp, answers_at, &x);
    }
    return true;
}

void response_put_record(struct response *resp, uint16_t owner, uint16_t type, uint16_t class, uint32_t ttl_s,
                         const void *rdata, uint16_t len)
{
    if (response_room(resp) < (size_t)RR_FIXED + len) {
        resp->flags |= DNS_TC;
        return;
    }
    wire_put16(resp->at, owner);
    wire_put16(resp->at + RR_TYPE_AT, type);
    wire_put16(resp->at + RR_CLASS_AT, class);
    wire_put32(resp->at + RR_TTL_AT, ttl_s);
    wire_put16(resp->at + RR_LEN_AT, len);
    memcpy(resp->at + RR_FIXED, rdata, len);
    resp->at += RR_FIXED + len;
    resp->n_answers++;
}

void response_put_negative(struct response *resp, const struct snapshot_domain *d, size_t apex_at)
{
    const struct snapshot_soa *soa = &d->soa;
    if (response_room(resp) < soa->len) {
        resp->flags |= DNS_TC; /* RFC 2181 section 9: a required record does not fit. */
        return;
    }
    memcpy(resp->at, soa->bytes, soa->len);
    uint16_t apex = compression_pointer(apex_at);
    for (unsigned i = 0; i < soa->n_pointers; i++)
        wire_put16(resp->at + soa->pointers_at[i], apex);
    resp->at += soa->len;
    patch_serial(resp);
    resp->n_authority++;
}
