#include "cli/export/static_records.h"

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "dns/name.h"
#include "dns/zone.h"

#define KEY_MAX (DNS_NAME_TEXT_MAX + 16)

/* Formats a key of at most `len` characters after the prefix. Names that differ only in '_' and '-' have the same. */
static char *key_of(const char *prefix, const char *name, size_t len, char out[DNS_NAME_TEXT_MAX])
{
    snprintf(out, DNS_NAME_TEXT_MAX, "%s%.*s", prefix, (int)len, name);
    for (char *at = strchr(out, '_'); at != NULL; at = strchr(at, '_'))
        *at = '-';
    return out;
}

/* Formats the key of a type at a name of `len` characters. It applies only to that spelling. */
static char *type_key_of(const char *name, size_t len, const char *type, char out[KEY_MAX])
{
    snprintf(out, KEY_MAX, "%.*s\t%s", (int)len, name, type);
    return out;
}

static bool has_key(const struct static_records *r, const char *key)
{
    return r->n_keys > 0 && bsearch(&key, r->keys, r->n_keys, sizeof(*r->keys), cstr_compare_items) != NULL;
}

static void add_key(struct static_records *r, const char *key)
{
    r->keys = array_reserve(r->keys, sizeof(*r->keys), r->n_keys, &r->cap_keys, 64);
    r->keys[r->n_keys++] = xstrdup(key);
}

/* Adds a line "OWNER. TTL IN TYPE RDATA" of `len` characters. */
static void add_line(struct static_records *r, const char *domain, const char *line, size_t len)
{
    char head[DNS_NAME_TEXT_MAX + 32], type[16] = "";
    snprintf(head, sizeof(head), "%.*s", (int)len, line); /* sscanf would measure the whole page for each line. */
    (void)sscanf(head, "%*s %*s IN %15s", type);
    size_t owner_len = strcspn(head, "\t");
    size_t suffix_len = strlen(domain) + strlen("..");
    bool is_apex = owner_len <= suffix_len;
    bool is_ns = strcmp(type, "NS") == 0;
    buf_printf(is_apex && is_ns ? &r->apex_ns : &r->text, "%.*s\n", (int)len, line);

    if (is_apex)
        return;
    char key[KEY_MAX];
    size_t name_len = owner_len - suffix_len;
    add_key(r, type_key_of(line, name_len, type, key));
    add_key(r, type_key_of(line, name_len, "", key));
    if (zone_type_hides_service((uint16_t)ldns_get_rr_type_by_name(type)))
        add_key(r, key_of("", line, name_len, key));
    if (is_ns || strcmp(type, "DNAME") == 0)
        add_key(r, key_of(".", line, name_len, key));
}

/* Reads one page, and replaces `*cursor` with that of the next, which is 0 after the last. */
static int read_page(struct client *c, const char *domain, int64_t *cursor, struct static_records *out, struct err *e)
{
    struct reply r;
    char number[32];
    snprintf(number, sizeof(number), "%lld", (long long)*cursor);
    int rc = client_call(c, (const char *const[]){"ZONE", domain, number}, 3, &r, e);
    if (rc != 0)
        return rc;
    if (reply_is_unavailable(&r) || reply_is_error(&r, "NOAUTH"))
        rc = reply_to_error(&r, e);
    else if (r.type == REPLY_ERROR)
        rc = err_set(e, ERR_NOTFOUND, "%s", r.text);

    *cursor = reply_field_number(&r, "cursor", 0);
    for (const char *line = reply_field_text(&r, "records", ""); *line != '\0'; line += strspn(line, "\n")) {
        size_t len = strcspn(line, "\n");
        add_line(out, domain, line, len);
        line += len;
    }

    reply_fini(&r);
    return rc;
}

int static_records_read(struct client *c, const char *domain, struct static_records *out, struct err *e)
{
    int64_t cursor = 0;
    int rc;
    do {
        rc = read_page(c, domain, &cursor, out, e);
    } while (rc == 0 && cursor != 0);
    if (out->n_keys > 0)
        qsort(out->keys, out->n_keys, sizeof(*out->keys), cstr_compare_items);
    return rc;
}

void static_records_fini(struct static_records *r)
{
    array_free_texts(r->keys, r->n_keys);
    buf_fini(&r->text);
    buf_fini(&r->apex_ns);
}

bool static_records_have(const struct static_records *r, const char *name, const char *type)
{
    char key[KEY_MAX];
    return has_key(r, type_key_of(name, strlen(name), type, key));
}

bool static_records_hide(const struct static_records *r, const char *name)
{
    char key[DNS_NAME_TEXT_MAX];
    for (const char *at = key_of("", name, strlen(name), key); at != NULL; at = strchr(at + 1, '.'))
        if (has_key(r, at))
            return true;
    return false;
}
