/* Finds the instance that a DNS name of the form ID.SERVICE refers to.
 * The index compares only hashes, so each candidate's key is verified here. */
#include "nameserver/answer/db/lookup.h"

#include <string.h>
#include <strings.h>

struct instance_search {
    const uint8_t *id, *service; /* Labels in wire format. */
    const struct member *found;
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
