/* A list is an array of sorted chunks. An edit copies the affected chunk to the stack, changes it there, and stores the
 * result in no, one or two new chunks. A chunk that has become small is merged with a neighbour, which keeps the array
 * short. Everything is allocated before the draft is modified. */
#include "answer/db/members.h"

#include <stdlib.h>
#include <string.h>

#define CHUNK_MAX    256
#define WALK_AHEAD   6    /* Prefetch distance in slots. */
#define COMPARED_MAX 1024 /* Most members whose weights a worker compares. */

struct member_chunk {
    union {
        struct retired retired;
        uint64_t generation; /* Of the draft that created the chunk. Control thread only. */
    };
    uint32_t n;    /* 1 to CHUNK_MAX. */
    uint8_t flags; /* The union of the slots' flags, by which a scan skips the chunk. */
    member_slot slots[];
};

static uint64_t key_at(const struct member_chunk *c, uint32_t i)
{
    return member_key(slot_member(c->slots[i]));
}

/* Returns a cursor before the first member whose key is at least `key`. */
static struct member_cursor member_seek(const struct member_list *list, uint64_t key)
{
    struct member_cursor at = {.list = list};
    if (list->n_chunks == 0)
        return at;
    for (uint32_t n = list->n_chunks, half; n > 1; n -= half) {
        half = n / 2;
        at.chunk += key_at(list->chunks[at.chunk + half], 0) <= key ? half : 0;
    }
    const struct member_chunk *c = list->chunks[at.chunk];
    for (uint32_t end = c->n; at.slot < end;) {
        uint32_t middle = (at.slot + end) / 2;
        if (key_at(c, middle) < key)
            at.slot = middle + 1;
        else
            end = middle;
    }
    return at;
}

static bool has_flags(uint8_t flags, struct member_filter f)
{
    return (flags & f.states) != 0 && (f.families == 0 || (flags & f.families) != 0);
}

static bool passes(member_slot slot, struct member_filter f)
{
    return has_flags(slot_flags(slot), f) && (f.region == 0 || slot_region(slot) == 0 || slot_region(slot) == f.region);
}

size_t member_collect(struct member_cursor *at, struct member_filter f, const struct member **out, size_t max)
{
    size_t n = 0;
    for (; at->chunk < at->list->n_chunks; at->chunk++, at->slot = 0) {
        const struct member_chunk *c = at->list->chunks[at->chunk];
        uint32_t i = has_flags(c->flags, f) ? at->slot : c->n;
        for (; i < c->n && n < max; i++)
            if (passes(c->slots[i], f))
                out[n++] = slot_member(c->slots[i]);
        at->slot = i;
        if (n == max)
            break;
    }
    return n;
}

member_slot member_next(struct member_cursor *at, struct member_filter f)
{
    const struct member *m;
    return member_collect(at, f, &m, 1) == 1 ? at->list->chunks[at->chunk]->slots[at->slot - 1] : 0;
}

struct member_slots member_list_first(const struct member_list *list, size_t max)
{
    if (list->n_chunks == 0)
        return (struct member_slots){.n = 0};
    const struct member_chunk *c = list->chunks[0];
    if (c->n < max)
        return (struct member_slots){c->slots, c->n};
    return (struct member_slots){c->slots, max};
}

struct instance *member_next_instance(struct member_cursor *at)
{
    member_slot slot = at->list != NULL ? member_next(at, (struct member_filter){.states = MEMBER_ANY_STATE}) : 0;
    if (slot == 0)
        return NULL;
    const struct member_chunk *c = at->list->chunks[at->chunk];
    if (at->slot + 2 * WALK_AHEAD < c->n)
        __builtin_prefetch(slot_member(c->slots[at->slot + 2 * WALK_AHEAD]));
    if (at->slot + WALK_AHEAD < c->n) {
        const struct member *ahead = slot_member(c->slots[at->slot + WALK_AHEAD]);
        __builtin_prefetch(&ahead->instance->spec);
        __builtin_prefetch(&ahead->instance->revision); /* The state follows, but is a bit field. */
        __builtin_prefetch(&ahead->spec->priority);
    }
    return slot_member(slot)->instance;
}

static member_slot slot_with_key(struct member_cursor at, uint64_t key)
{
    const struct member_chunk *c = at.list->n_chunks > 0 ? at.list->chunks[at.chunk] : NULL;
    return c != NULL && at.slot < c->n && key_at(c, at.slot) == key ? c->slots[at.slot] : 0;
}

member_slot member_find(const struct member_list *list, uint64_t key)
{
    return list != NULL ? slot_with_key(member_seek(list, key), key) : 0;
}

/* ── weights ── */

/* In Consul, weights affect only SRV records, so a definition in its format does not ask for fewer addresses. */
static bool asks_for_balancing(const struct member *m)
{
    if (m->has_extra && m->extra->is_weight_overridden)
        return true;
    return m->spec->weight != 1 && spec_meta(m->spec, META_WARNING_WEIGHT) == NULL;
}

/* For a given sum, the sum of the squares is smallest if all terms are equal. The list must not be empty. */
static bool are_weights_equal(const struct member_list *list)
{
    uint64_t sum = list->weight;
    return sum % list->n == 0 && list->weight_squares == sum / list->n * sum;
}

bool member_list_is_weighted(const struct member_list *list, struct member_filter filter)
{
    if (list->n_weighted == 0 || are_weights_equal(list) || list->order == ORDER_FIXED)
        return false;
    struct member_cursor at = {.list = list};
    member_slot slot = member_next(&at, filter);
    const struct member *first = slot_member(slot);
    bool is_unequal = false;
    bool is_asked_for = false;
    for (unsigned n = 0; slot != 0 && slot_member(slot)->priority == first->priority; n++) {
        if (n == COMPARED_MAX)
            return true; /* Reading every member would take too long, so the totals decide. */
        is_unequal |= member_weight(slot_member(slot)) != member_weight(first);
        is_asked_for |= asks_for_balancing(slot_member(slot));
        if (is_unequal && is_asked_for)
            return true;
        slot = member_next(&at, filter);
    }
    return false;
}

/* ── editing ── */

static size_t list_size(size_t n_chunks)
{
    return sizeof(struct member_list) + n_chunks * sizeof(struct member_chunk *);
}

struct member_list *member_list_draft(const struct member_list *published)
{
    static const struct member_list empty;
    const struct member_list *from = published != NULL ? published : &empty;
    struct member_list *draft = malloc(list_size(from->n_chunks));
    if (draft != NULL) {
        memcpy(draft, from, list_size(from->n_chunks));
        draft->generation++;
    }
    return draft;
}

/* Adds a slot to the totals, or subtracts it if `sign` is -1. */
static void count_slot(struct member_list *list, member_slot slot, int sign)
{
    if (slot == 0)
        return;
    uint8_t flags = slot_flags(slot);
    list->n += (uint32_t)sign;
    list->n_healthy += (flags & MEMBER_HEALTHY) != 0 ? (uint32_t)sign : 0;
    list->n_failed += (flags & MEMBER_FAILED) != 0 ? (uint32_t)sign : 0;
    list->n_starting += (flags & MEMBER_STARTING) != 0 ? (uint32_t)sign : 0;
    list->n_regional += (flags & MEMBER_REGIONAL) != 0 ? (uint32_t)sign : 0;
    int64_t weight = member_weight(slot_member(slot));
    list->weight += (uint64_t)(sign * weight);
    list->weight_squares += (uint64_t)(sign * weight * weight);
    if (asks_for_balancing(slot_member(slot)))
        list->n_weighted += (uint32_t)sign;
}

struct edit { /* The new contents of the n_chunks chunks that start at `first`. */
    uint32_t first, n_chunks, n;
    member_slot slots[CHUNK_MAX + 1];
};

/* Replaces `n_removed` slots at index `at` by the `n` slots in `from`. */
static void edit_splice(struct edit *e, uint32_t at, uint32_t n_removed, const member_slot *from, uint32_t n)
{
    memmove(&e->slots[at + n], &e->slots[at + n_removed], (e->n - at - n_removed) * sizeof(*from));
    memcpy(&e->slots[at], from, n * sizeof(*from));
    e->n += n - n_removed;
}

static void merge_neighbour(struct edit *e, const struct member_list *list)
{
    const struct member_chunk *before = e->first > 0 ? list->chunks[e->first - 1] : NULL;
    const struct member_chunk *after = e->first + 1 < list->n_chunks ? list->chunks[e->first + 1] : NULL;
    if (before != NULL && before->n + e->n <= CHUNK_MAX / 2) {
        edit_splice(e, 0, 0, before->slots, before->n);
        e->first--;
        e->n_chunks++;
    } else if (after != NULL && after->n + e->n <= CHUNK_MAX / 2) {
        edit_splice(e, e->n, 0, after->slots, after->n);
        e->n_chunks++;
    }
}

static struct member_chunk *chunk_new(const struct member_list *draft, const member_slot *slots, uint32_t n)
{
    struct member_chunk *c = malloc(sizeof(*c) + n * sizeof(*slots));
    if (c == NULL)
        return NULL;
    member_slot all = 0;
    for (uint32_t i = 0; i < n; i++)
        all |= c->slots[i] = slots[i];
    c->generation = draft->generation;
    c->n = n;
    c->flags = slot_flags(all);
    return c;
}

/* Stores the first `cut` slots of the edit in one chunk and the others in a second. Empty chunks are left out. */
static int apply_edit(struct member_list **draft, const struct edit *e, uint32_t cut, struct retire_batch *replaced)
{
    struct member_list *list = *draft;
    uint32_t n_new = (uint32_t)(cut > 0) + (e->n > cut), end = e->first + e->n_chunks;
    if (n_new > e->n_chunks && (list = realloc(list, list_size(list->n_chunks + 1))) == NULL)
        return ERR_NOMEM;
    *draft = list;
    struct member_chunk *chunks[2] = {n_new > 0 ? chunk_new(list, e->slots, cut) : NULL,
                                      n_new > 1 ? chunk_new(list, e->slots + cut, e->n - cut) : NULL};
    if ((uint32_t)(chunks[0] != NULL) + (chunks[1] != NULL) < n_new) {
        free(chunks[0]);
        free(chunks[1]);
        return ERR_NOMEM;
    }
    for (uint32_t i = e->first; i < end; i++)
        if (list->chunks[i]->generation == list->generation)
            free(list->chunks[i]);
        else
            retire(replaced, &list->chunks[i]->retired);
    memmove(&list->chunks[e->first + n_new], &list->chunks[end], (list->n_chunks - end) * sizeof(chunks[0]));
    memcpy(&list->chunks[e->first], chunks, n_new * sizeof(chunks[0]));
    list->n_chunks += n_new - e->n_chunks;
    return 0;
}

int member_list_set(struct member_list **draft, uint64_t key, member_slot slot, struct retire_batch *replaced)
{
    struct member_cursor at = member_seek(*draft, key);
    member_slot old = slot_with_key(at, key);
    struct edit e; /* Not zeroed, because most lists are short. */
    e.first = at.chunk;
    e.n_chunks = (*draft)->n_chunks > 0;
    e.n = 0;
    if (e.n_chunks > 0)
        edit_splice(&e, 0, 0, (*draft)->chunks[e.first]->slots, (*draft)->chunks[e.first]->n);
    edit_splice(&e, at.slot, old != 0, &slot, slot != 0);
    if (slot == 0)
        merge_neighbour(&e, *draft);
    /* New members are usually the last ones, so appending leaves the full chunk full. */
    bool is_appended = at.slot == CHUNK_MAX && at.chunk + 1 == (*draft)->n_chunks;
    int rc = apply_edit(draft, &e, e.n <= CHUNK_MAX ? e.n : is_appended ? CHUNK_MAX : e.n / 2, replaced);
    if (rc == 0) {
        count_slot(*draft, old, -1);
        count_slot(*draft, slot, 1);
    }
    return rc;
}

int member_list_map(struct member_list **draft, member_slot (*map)(const void *arg, member_slot slot), const void *arg,
                    struct retire_batch *replaced)
{
    for (uint32_t k = 0; k < (*draft)->n_chunks; k++) {
        const struct member_chunk *c = (*draft)->chunks[k];
        struct edit e;
        uint32_t n_regional = (*draft)->n_regional;
        e.first = k;
        e.n_chunks = 1;
        for (uint32_t i = 0; i < c->n; i++)
            __builtin_prefetch(slot_member(c->slots[i])->spec);
        for (e.n = 0; e.n < c->n; e.n++) {
            e.slots[e.n] = map(arg, c->slots[e.n]);
            n_regional += (slot_flags(e.slots[e.n]) & MEMBER_REGIONAL) != 0;
            n_regional -= (slot_flags(c->slots[e.n]) & MEMBER_REGIONAL) != 0;
        }
        if (memcmp(e.slots, c->slots, e.n * sizeof(e.slots[0])) != 0 && apply_edit(draft, &e, e.n, replaced) != 0)
            return ERR_NOMEM;
        (*draft)->n_regional = n_regional;
    }
    return 0;
}

void member_list_clear(const struct member_list *list, struct retire_batch *batch)
{
    for (uint32_t i = 0; i < list->n_chunks; i++)
        retire(batch, &list->chunks[i]->retired);
}
