/* The index compares only hashes, so each candidate's key is verified here. */
#include "nameserver/answer/db/lookup.h"

#include <string.h>
#include <strings.h>

#include "dns/reverse.h"

#define SCAN_MAX 1000 /* Maximum number of instances at one address that are searched for the earliest registered. */

struct instance_search {
    const uint8_t *id, *service; /* Labels in wire format. */
    const struct member *found;
};

struct address_search {
    const uint8_t *address;
    size_t len;
    const struct member **found; /* `n` of at most `max` members, in registration order. */
    size_t n, max, n_scanned;
};

/* Returns true if the member's service is published and is not hidden from DNS, as one with a reserved name is. */
static bool is_visible(const struct member *m)
{
    const struct member_list *list = name_list(m->service);
    return list != NULL && !list->is_hidden;
}

/* Compares a wire-format label with a string, ignoring case. */
static bool is_label(const uint8_t *label, const char *text)
{
    return strlen(text) == label[0] && strncasecmp((const char *)label + 1, text, label[0]) == 0;
}

/* Called for each member with the hash of the instance name. Stores a visible one with the wanted ID and service in
 * s->found, and then returns false to end the search. */
static bool on_instance(void *arg, const struct member *m)
{
    struct instance_search *s = arg;
    if (is_label(s->id, m->spec->id) && is_label(s->service, m->service->label) && is_visible(m))
        s->found = m;
    return s->found == NULL;
}

uint32_t lookup_instance_hash(const struct answer_db *db, const uint8_t *labels)
{
    size_t service_at = 1U + labels[0];
    size_t len = service_at + 1 + labels[service_at];
    return member_index_hash(labels, len, db->key);
}

const struct member *lookup_instance(const struct answer_db *db, const uint8_t *labels)
{
    struct instance_search s = {.id = labels, .service = labels + 1 + labels[0]};
    member_index_each(&db->members, lookup_instance_hash(db, labels), on_instance, &s);
    return s.found;
}

static bool has_address(const struct instance_spec *d, const uint8_t *address, size_t len)
{
    if (len == sizeof(d->v4))
        return d->has_v4 && memcmp(address, d->v4, sizeof(d->v4)) == 0;
    return d->has_v6 && memcmp(address, d->more->v6, sizeof(d->more->v6)) == 0;
}

/* Inserts the member into s->found if it is visible, has the address and is among the `max` earliest registered so
 * far. */
static void add_candidate(struct address_search *s, const struct member *m)
{
    size_t at = s->n;
    while (at > 0 && s->found[at - 1]->order > m->order)
        at--;
    bool is_repeated = at > 0 && s->found[at - 1]->order == m->order; /* See member_index_each. */
    if (at >= s->max || is_repeated)
        return;
    if (!has_address(m->spec, s->address, s->len) || !is_visible(m))
        return;
    if (s->n < s->max)
        s->n++;
    memmove(&s->found[at + 1], &s->found[at], (s->n - 1 - at) * sizeof(const struct member *));
    s->found[at] = m;
}

/* Called for each member with the hash of the address, which it offers to the result. Returns false to end the search
 * after SCAN_MAX members, or at the first match if only one is wanted. */
static bool on_address(void *arg, const struct member *m)
{
    struct address_search *s = arg;
    add_candidate(s, m);
    s->n_scanned++;
    if (s->max == 1 && s->n == 1) /* Any instance will do. */
        return false;
    return s->n_scanned < SCAN_MAX;
}

size_t lookup_address(const struct answer_db *db, const uint8_t *name, size_t len, const struct member **out,
                      size_t max)
{
    uint8_t address[REVERSE_ADDRESS_MAX];
    struct address_search s = {.address = address, .len = reverse_parse(name, len, address), .found = out, .max = max};
    if (s.len == 0)
        return 0;
    for (;;) { /* The address may pass from one instance to another during the search. */
        uint64_t version = answer_db_version(db);
        member_index_each(&db->members, member_index_hash(address, s.len, db->key), on_address, &s);
        if (s.n > 0 || answer_db_version(db) == version)
            return s.n;
        s.n_scanned = 0;
    }
}

const struct snapshot_domain *lookup_target_domain(const struct snapshot *snap)
{
    for (size_t d = 0; d < snap->n_domains; d++)
        if (!snap->domains[d].is_reverse)
            return &snap->domains[d];
    return NULL;
}
