/* Groups records into RRsets and checks the rules that involve several records: a CNAME with other data, a second SOA
 * or DNAME, and the size of an RRset.
 *
 * Records are sorted by owner (ignoring case), type and RDATA, which makes duplicates adjacent. Each RRset is then
 * restored to file order. Lookups use binary search. */
#include "dns/zone_record.h"

#include <stdarg.h>
#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/list.h"
#include "base/minmax.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "dns/zone_type.h"

#define FILE_NAME_MAX 80

struct zone_file_name {
    struct zone_file_name *next;
    char text[];
};

/* A zone with the memory that backs it. Callers see only the `zone` member. */
struct zone_store {
    struct zone zone;
    struct zone_rdata *rdata; /* One array shared by all RRsets. */
    uint8_t *wire;            /* Concatenated RDATA of all records. */
};

int zone_error(struct err *e, const char *file_name, size_t line, const char *fmt, ...)
{
    char text[ERR_TEXT_MAX], shortened[sizeof("...") + FILE_NAME_MAX + 3];
    size_t len = strlen(file_name);
    if (len > FILE_NAME_MAX) {
        snprintf(shortened, sizeof(shortened), "...%s", file_name + utf8_fit(file_name, len - FILE_NAME_MAX));
        file_name = shortened;
    }
    va_list args;
    va_start(args, fmt);
    if (vsnprintf(text, sizeof(text), fmt, args) < 0)
        text[0] = '\0';
    va_end(args);
    return err_at_line(e, ERR_FORMAT, file_name, (unsigned)line, "%s", text);
}

void zone_records_init(struct zone_records *r)
{
    *r = (struct zone_records){.items = NULL};
}

const char *zone_records_add_file(struct zone_records *r, const char *name)
{
    struct zone_file_name *file = xmalloc(sizeof(*file) + strlen(name) + 1);
    file->next = r->files;
    r->files = file;
    return strcpy(file->text, name);
}

void zone_records_fini(struct zone_records *r)
{
    while (r->files != NULL) {
        struct zone_file_name *file = r->files;
        r->files = file->next;
        free(file);
    }
    free(r->items);
    buf_fini(&r->wire);
}

void zone_records_add(struct zone_records *r, const struct zone_record *record, const void *rdata)
{
    r->items = array_reserve(r->items, sizeof(*r->items), r->n, &r->cap, 32);
    r->items[r->n] = *record;
    r->items[r->n].order = r->n;
    r->items[r->n].wire_at = r->wire.len;
    r->n++;
    buf_append(&r->wire, rdata, record->len);
}

/* Returns -1, 0 or 1 if `a` is less than, equal to or greater than `b`. */
static int compare_numbers(size_t a, size_t b)
{
    if (a < b)
        return -1;
    return a > b ? 1 : 0;
}

static uint8_t fold(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? c | 0x20 : c;
}

/* Orders names by length and then by bytes, ignoring case (RFC 4343). Length bytes are below 'A' and unaffected. */
static int compare_owners(const struct dns_name *a, const struct dns_name *b)
{
    if (a->len != b->len)
        return compare_numbers(a->len, b->len);
    for (size_t i = 0; i < a->len; i++)
        if (fold(a->wire[i]) != fold(b->wire[i]))
            return compare_numbers(fold(a->wire[i]), fold(b->wire[i]));
    return 0;
}

/* Orders records by owner and then by type, so that 0 means the same RRset. */
static int compare_sets(const struct zone_record *a, const struct zone_record *b)
{
    int order = compare_owners(&a->owner, &b->owner);
    if (order != 0)
        return order;
    return compare_numbers(a->type, b->type);
}

/* Orders records of one type by RDATA length and then by contents. Names in RDATA are compared without regard to case
 * (RFC 4343). */
static int compare_rdata(const struct zone_record *a, const struct zone_record *b)
{
    if (a->len != b->len)
        return compare_numbers(a->len, b->len);
    return zone_rdata_compare(a->type, a->rdata, b->rdata, a->len);
}

/* Orders records by their position in the zone's files. */
static int by_order(const void *a, const void *b)
{
    const struct zone_record *x = a;
    const struct zone_record *y = b;
    return compare_numbers(x->order, y->order);
}

static int by_set_and_rdata(const void *a, const void *b)
{
    int order = compare_sets(a, b);
    if (order == 0)
        order = compare_rdata(a, b);
    if (order == 0)
        order = by_order(a, b);
    return order;
}

/* Returns the index after the last record of the RRset that starts at `from`. */
static size_t set_end(const struct zone_records *r, size_t from)
{
    size_t end = from + 1;
    while (end < r->n && compare_sets(&r->items[from], &r->items[end]) == 0)
        end++;
    return end;
}

/* Groups the records into RRsets and removes duplicates. Each RRset stays in file order. A record keeps the lowest TTL
 * of its duplicates. */
static void sort_and_deduplicate(struct zone_records *r)
{
    if (r->n == 0)
        return;
    qsort(r->items, r->n, sizeof(r->items[0]), by_set_and_rdata);

    size_t n_unique = 1;
    for (size_t i = 1; i < r->n; i++) {
        struct zone_record *last = &r->items[n_unique - 1];
        const struct zone_record *record = &r->items[i];
        bool is_duplicate = compare_sets(last, record) == 0 && compare_rdata(last, record) == 0;
        if (is_duplicate)
            last->ttl_s = MIN(last->ttl_s, record->ttl_s);
        else
            r->items[n_unique++] = *record;
    }
    r->n = n_unique;

    for (size_t from = 0, end; from < r->n; from = end) {
        end = set_end(r, from);
        qsort(r->items + from, end - from, sizeof(r->items[0]), by_order);
    }
}

/* RFC 2181 section 10.1 and RFC 4035 section 2.5 */
static bool is_allowed_with_cname(uint16_t type)
{
    return type == LDNS_RR_TYPE_RRSIG || type == LDNS_RR_TYPE_NSEC || type == LDNS_RR_TYPE_SIG ||
           type == LDNS_RR_TYPE_KEY;
}

/* Checks the sorted records items[from, end) of one owner name. Returns ERR_FORMAT for a second SOA or DNAME, or for a
 * CNAME that has other data or is at the apex. */
static int check_owner(const struct zone_records *r, size_t from, size_t end, const struct dns_name *apex,
                       struct err *e)
{
    char text[DNS_NAME_TEXT_MAX];
    const struct zone_record *cname = NULL;
    const struct zone_record *other = NULL; /* A record that may not accompany a CNAME. */
    for (size_t i = from; i < end; i++) {
        const struct zone_record *at = &r->items[i];
        bool must_be_single = at->type == DNS_SOA || at->type == DNS_DNAME;
        bool is_repeated = i > from && r->items[i - 1].type == at->type;
        if (must_be_single && is_repeated)
            return zone_error(e, at->file, at->line, "duplicate %s record (the first is on line %zu)",
                              at->type == DNS_SOA ? "SOA" : "DNAME", r->items[i - 1].line);

        if (at->type == DNS_CNAME && cname == NULL)
            cname = at;
        else if (!is_allowed_with_cname(at->type))
            other = at;
    }

    if (cname == NULL)
        return 0;
    dns_name_text(cname->owner.wire, text);
    if (other != NULL) {
        const struct zone_record *later = other->order > cname->order ? other : cname;
        return zone_error(
            e, later->file, later->line,
            "'%.80s' has a CNAME and other data (lines %zu and %zu); a CNAME must be the only record of its name", text,
            cname->line, other->line);
    }
    if (compare_owners(&cname->owner, apex) == 0)
        return zone_error(e, cname->file, cname->line, "a CNAME is not allowed at the zone apex; use A or AAAA");
    return 0;
}

/* Returns ERR_FORMAT if the sorted records items[from, end) of one owner name have more than ZONE_TYPES_MAX types. */
static int check_types(const struct zone_records *r, size_t from, size_t end, const struct dns_name *apex,
                       struct err *e)
{
    char text[DNS_NAME_TEXT_MAX];
    bool is_apex = compare_owners(&r->items[from].owner, apex) == 0;
    size_t n_types = is_apex ? 2 : 0; /* The server adds SOA and NS if the file lacks them. */
    for (size_t i = from; i < end; i = set_end(r, i)) {
        const struct zone_record *at = &r->items[i];
        if (is_apex && (at->type == DNS_SOA || at->type == DNS_NS))
            continue;
        n_types++;
        if (n_types > ZONE_TYPES_MAX)
            return zone_error(e, at->file, at->line, "'%.80s' has more than %d record types",
                              dns_name_text(at->owner.wire, text), ZONE_TYPES_MAX);
    }
    return 0;
}

/* Checks the CNAME, SOA and DNAME rules and the number of types for each owner name of the sorted records. Returns 0 or
 * the first ERR_FORMAT. */
static int check_owners(const struct zone_records *r, const struct dns_name *apex, struct err *e)
{
    for (size_t from = 0, end; from < r->n; from = end) {
        for (end = from + 1; end < r->n; end++)
            if (compare_owners(&r->items[from].owner, &r->items[end].owner) != 0)
                break;
        int rc = check_owner(r, from, end, apex, e);
        if (rc == 0)
            rc = check_types(r, from, end, apex, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Checks that each RRset fits in one TCP response with the header, the longest possible question and an OPT record.
 * Owner names count as compression pointers. */
static int check_sizes(const struct zone_records *r, struct err *e)
{
    enum {
        ROOM = DNS_TCP_MAX - DNS_HEADER_LEN - (DNS_NAME_MAX + DNS_QUESTION_FIXED) - DNS_OPT_LEN,
        RR_HEAD = 2 + DNS_RR_FIXED
    };
    char text[DNS_NAME_TEXT_MAX];
    size_t used = 0;
    for (size_t i = 0; i < r->n; i++) {
        const struct zone_record *at = &r->items[i];
        if (i > 0 && compare_sets(&r->items[i - 1], at) != 0)
            used = 0;
        used += RR_HEAD + (size_t)at->len;
        if (used > ROOM)
            return zone_error(e, at->file, at->line,
                              "RRset too large: '%.80s' needs %zu bytes for type %u, but a DNS message has room for %d",
                              dns_name_text(at->owner.wire, text), used, at->type, ROOM);
    }
    return 0;
}

static size_t count_sets(const struct zone_records *r)
{
    size_t n = 0;
    for (size_t from = 0; from < r->n; from = set_end(r, from))
        n++;
    return n;
}

/* Fills the zone's RRsets from the sorted records. An RRset gets the lowest TTL of its records. */
static void fill_sets(struct zone_store *s, const struct zone_records *r)
{
    struct zone_rrset *set = s->zone.rrsets;
    for (size_t from = 0, end; from < r->n; from = end, set++) {
        end = set_end(r, from);
        *set = (struct zone_rrset){
            .owner = r->items[from].owner,
            .type = r->items[from].type,
            .ttl = r->items[from].ttl_s,
            .n = end - from,
            .rdata = s->rdata + from,
        };
        for (size_t i = from; i < end; i++) {
            s->rdata[i] = (struct zone_rdata){.len = r->items[i].len, .wire = r->items[i].rdata};
            if (r->items[i].ttl_s < set->ttl)
                set->ttl = r->items[i].ttl_s;
        }
    }
}

/* Builds the zone from the sorted records, and takes over r->wire. */
static struct zone_store *store_new(struct zone_records *r, const struct dns_name *apex)
{
    struct zone_store *s = xcalloc(1, sizeof(*s));
    s->zone.apex = *apex;
    s->zone.n = count_sets(r);
    s->zone.rrsets = xcalloc(s->zone.n, sizeof(s->zone.rrsets[0]));
    s->rdata = xcalloc(r->n, sizeof(s->rdata[0]));
    s->wire = r->wire.data; /* The zone takes ownership of the buffer. */
    buf_init(&r->wire, 0);
    fill_sets(s, r);
    return s;
}

int zone_records_build(struct zone_records *r, const struct dns_name *apex, struct zone **out, struct err *e)
{
    for (size_t i = 0; i < r->n; i++)
        /* The buffer is complete and will not be reallocated, so pointers into it are now safe. */
        r->items[i].rdata = (const uint8_t *)buf_cstr(&r->wire) + r->items[i].wire_at;
    sort_and_deduplicate(r);
    int rc = check_owners(r, apex, e);
    if (rc == 0)
        rc = check_sizes(r, e);
    if (rc != 0)
        return rc;
    *out = &store_new(r, apex)->zone;
    return 0;
}

void zone_free(struct zone *z)
{
    if (z == NULL)
        return;
    struct zone_store *s = CONTAINER_OF(z, struct zone_store, zone);
    buf_fini(&z->filled_files);
    buf_fini(&z->blank_files);
    buf_fini(&z->files);
    free(z->rrsets);
    free(s->rdata);
    free(s->wire);
    free(s);
}

static bool is_same_set(const struct zone_rrset *a, const struct zone_rrset *b)
{
    bool is_same = a->type == b->type && a->ttl == b->ttl && a->n == b->n && dns_name_is_equal(&a->owner, &b->owner);
    for (size_t i = 0; is_same && i < a->n; i++)
        is_same =
            a->rdata[i].len == b->rdata[i].len && memcmp(a->rdata[i].wire, b->rdata[i].wire, a->rdata[i].len) == 0;
    return is_same;
}

bool zone_has_same_records(const struct zone *a, const struct zone *b)
{
    size_t n = a != NULL ? a->n : 0;
    bool is_same = n == (b != NULL ? b->n : 0);
    for (size_t i = 0; is_same && a != b && i < n; i++)
        is_same = is_same_set(&a->rrsets[i], &b->rrsets[i]);
    return is_same;
}

const struct zone_rrset *zone_find(const struct zone *z, const struct dns_name *owner_exact, uint16_t type)
{
    size_t low = 0;
    size_t high = z->n;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        const struct zone_rrset *set = &z->rrsets[mid];
        int order = compare_owners(&set->owner, owner_exact);
        if (order == 0)
            order = compare_numbers(set->type, type);
        if (order == 0)
            return set;
        if (order < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return NULL;
}
