/* Estimates the memory that an instance takes, and charges it to the storage quota of the access token that registered
 * it. The constants were measured as resident memory of the whole server, and rounded up. The estimate depends only on
 * what is stored, so it is the same after a restart and at every node.
 *
 * The DNS name of a service, tag or named port costs much more than its text, but only once. A token is therefore
 * charged for a name as long as any of its instances has it. */
#include "model/registry/quota/account.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xalloc.h"
#include "model/registry/check.h"

enum {
    INSTANCE_BYTES = 640,                 /* The entry, the spec and the published member. */
    HOST_BYTES = 1024,                    /* A host name and a few addresses; see quota_recharge for more. */
    ITEM_BYTES = 48,                      /* Each value of an attribute, in addition to its text. */
    CHECK_BYTES = 256 + CHECK_OUTPUT_MAX, /* Its state, its place in the scheduler, and its output. */
    CHECK_TEXT_COPIES = 3,                /* The text, its parsed parts, and the request of a probe. */
    NAME_BYTES = 768,                     /* A DNS name and its member list. */
    LABEL_BYTES = 128,                    /* Each label has a node in the answer database, with a copy of the name. */
    LINE_BYTES = 8,                       /* The keyword and the separators of a value in a record. */
};

enum name_kind { NAME_OF_SERVICE, NAME_OF_TAG, NAME_OF_TCP_PORT, NAME_OF_UDP_PORT };

/* ── instances ── */

/* Returns the charge for the metadata that holds the status and the output of check `k`, if that is external. These
 * take the place of the output in CHECK_BYTES, so that a new result never needs more storage. */
static uint64_t external_result_bytes(const struct instance_spec *spec, size_t k)
{
    enum check_status status = spec_external_status(spec, k);
    if (status == CHECK_NONE)
        return 0;
    size_t status_len = strlen(check_status_name(status));
    const char *output = spec_check_meta(spec, META_OUTPUT, k);
    if (output == NULL)
        return status_len;
    size_t key_len = (size_t)snprintf(NULL, 0, META_OUTPUT "%zu", k + 1);
    return status_len + ITEM_BYTES + key_len + strnlen(output, CHECK_OUTPUT_MAX);
}

uint64_t storage_of_instance(const struct instance_spec *spec)
{
    uint64_t bytes = INSTANCE_BYTES;
    if (spec->has_host)
        bytes += HOST_BYTES;
    bytes += NAME_BYTES * attribute_count(spec, ATTRIBUTE_STATED_ID); /* Most have that name to themselves. */

    ATTRIBUTE_FOREACH (id) {
        size_t n = attribute_count(spec, id);
        for (size_t i = 0; i < n; i++) {
            struct attribute_item item;
            attribute_get(spec, id, i, &item);
            if (item.key != NULL)
                bytes += strlen(item.key);
            if (id == ATTRIBUTE_CHECK)
                bytes += CHECK_BYTES + CHECK_TEXT_COPIES * strlen(item.value);
            else
                bytes += ITEM_BYTES + strlen(item.value);
        }
    }

    for (size_t k = 0; k < spec->n_checks; k++)
        bytes -= external_result_bytes(spec, k);
    return bytes;
}

/* Returns the length of `text` with the escapes of spec_text_write. */
static size_t escaped_len(const char *text)
{
    size_t len = strlen(text);
    for (const char *at = strpbrk(text, "\\\n"); at != NULL; at = strpbrk(at + 1, "\\\n"))
        len++;
    return len;
}

/* Returns the size of the instance's record, but stops counting beyond `limit`. */
static uint64_t measure_record(const struct instance_spec *spec, uint64_t limit)
{
    uint64_t bytes = RECORD_BYTES;
    ATTRIBUTE_FOREACH (id) {
        size_t n = attribute_count(spec, id);
        for (size_t i = 0; i < n; i++) {
            struct attribute_item item;
            attribute_get(spec, id, i, &item);
            if (item.key != NULL)
                bytes += escaped_len(item.key);
            bytes += LINE_BYTES + escaped_len(item.value);
            if (bytes > limit)
                return bytes;
        }
    }
    return bytes;
}

uint64_t storage_of_record(const struct instance_spec *spec)
{
    return measure_record(spec, UINT64_MAX);
}

bool storage_record_exceeds(const struct instance_spec *spec, uint64_t limit)
{
    return measure_record(spec, limit) > limit;
}

/* ── DNS names ── */

/* A walk over the DNS names that an instance has or can get: those of its service, tags, named ports and check tags. */
struct name_cursor {
    const struct instance_spec *spec;
    uint64_t service_hash;
    size_t service_len;
    size_t next;
    uint64_t hash, bytes; /* of the current name */
};

static struct name_cursor walk_names(const struct account *a, const char *service, const struct instance_spec *spec)
{
    size_t len = strlen(service);
    return (struct name_cursor){
        .spec = spec, .service_hash = hash_bytes(service, len, a->node.hash), .service_len = len};
}

/* Returns the text of the instance's name number `i`, which may be in `buffer`, or NULL after the last one. It is ""
 * for the service itself, and for a tag or check that has no name. */
static const char *name_at(const struct instance_spec *spec, size_t i, enum name_kind *kind,
                           char buffer[CHECK_SPEC_TEXT_MAX])
{
    *kind = NAME_OF_TAG;
    if (i < spec_n_registered_tags(spec))
        return spec->more->tags[i];
    i -= spec_n_registered_tags(spec);
    if (i < spec->n_checks)
        return check_tag(&spec->more->checks[i], buffer);
    i -= spec->n_checks;
    if (i < spec->n_ports) {
        *kind = spec->more->ports[i].is_udp ? NAME_OF_UDP_PORT : NAME_OF_TCP_PORT;
        return spec->more->ports[i].name;
    }
    *kind = NAME_OF_SERVICE;
    if (i == spec->n_ports)
        return "";
    return NULL;
}

static size_t count_labels(const char *name)
{
    size_t n = 1;
    for (const char *at = strchr(name, '.'); at != NULL; at = strchr(at + 1, '.'))
        n++;
    return n;
}

/* Advances to the next name. Returns false after the last one. */
static bool next_name(struct name_cursor *w)
{
    char buffer[CHECK_SPEC_TEXT_MAX];
    enum name_kind kind;
    const char *text;
    do {
        text = name_at(w->spec, w->next, &kind, buffer);
        if (text == NULL)
            return false;
        w->next++;
    } while (kind == NAME_OF_TAG && !tag_is_name(text));
    size_t len = strlen(text);
    w->hash = hash_bytes(text, len, w->service_hash + kind);
    w->bytes = NAME_BYTES + count_labels(text) * (LABEL_BYTES + len + w->service_len);
    return true;
}

static struct charged_name *find_name(const struct accounts *all, uint64_t hash)
{
    return map_entry(map_first(&all->names, hash), offsetof(struct charged_name, node));
}

uint64_t storage_of_new_names(const struct accounts *all, const struct account *a, const char *service,
                              const struct instance_spec *spec)
{
    uint64_t bytes = 0;
    struct name_cursor w = walk_names(a, service, spec);
    while (next_name(&w))
        if (find_name(all, w.hash) == NULL)
            bytes += w.bytes;
    return bytes;
}

/* ── charging ── */

/* Returns the account of the instance's author, or NULL. Accepts NULL. */
static struct account *author_account(struct accounts *all, const struct instance_spec *spec)
{
    if (spec == NULL || spec->is_by_admin)
        return NULL;
    return account_get(all, spec_token(spec));
}

void storage_charge(struct accounts *all, const char *service, const struct instance_spec *spec)
{
    struct account *a = author_account(all, spec);
    if (a == NULL)
        return;
    a->stored_bytes += storage_of_instance(spec);
    struct name_cursor w = walk_names(a, service, spec);
    while (next_name(&w)) {
        struct charged_name *name = find_name(all, w.hash);
        if (name == NULL) {
            name = xcalloc(1, sizeof(*name));
            map_insert(&all->names, &name->node, w.hash);
            a->stored_bytes += w.bytes;
        }
        name->n_uses++;
    }
}

void storage_release(struct accounts *all, const char *service, const struct instance_spec *spec)
{
    struct account *a = author_account(all, spec);
    if (a == NULL)
        return;
    account_release(a, storage_of_instance(spec));
    struct name_cursor w = walk_names(a, service, spec);
    while (next_name(&w)) {
        struct charged_name *name = find_name(all, w.hash);
        if (name == NULL)
            continue;
        name->n_uses--;
        if (name->n_uses > 0)
            continue;
        map_remove(&all->names, &name->node);
        free(name);
        account_release(a, w.bytes);
    }
}
