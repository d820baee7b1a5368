/* Validates and normalizes service names, instance IDs, tags and region names. All use the same normalization, under
 * which `user_service` equals `User-Service`. The input is untrusted. */
#include "model/spec/spec.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/typed.h"

#define LABEL_MAX   63 /* RFC 1035 section 2.3.4 */
#define ID_HASH_LEN 12 /* hex digits of the hash suffix that keeps a sanitized ID unique */

static inline char fold_char(char c)
{
    if (c >= 'A' && c <= 'Z')
        return (char)(c - 'A' + 'a');
    if (c == '_')
        return '-';
    return c;
}

char *label_fold(const char *in, char *out)
{
    char *at = out;
    for (; *in != '\0'; in++, at++)
        *at = fold_char(*in);
    *at = '\0';
    return out;
}

uint64_t spec_key(const char *service, const char *id)
{
    char folded[INSTANCE_ID_MAX + 1];
    uint64_t service_hash = hash_text(label_fold(service, folded), 0);
    return hash_text(label_fold(id, folded), service_hash);
}

int label_compare(const char *a, const char *b)
{
    while (*a != '\0' && (*a == *b || fold_char(*a) == fold_char(*b))) {
        a++;
        b++;
    }
    return (unsigned char)fold_char(*a) - (unsigned char)fold_char(*b);
}

bool label_equal(const char *a, const char *b)
{
    return label_compare(a, b) == 0;
}

/* Returns whether `s` is 1 to `max` letters and digits. Characters from `inner` are allowed except at the ends. */
static bool is_name(const char *s, size_t max, const char *inner)
{
    size_t len = strnlen(s, max + 1);
    if (len == 0 || len > max)
        return false;
    if (!ascii_is_alnum(s[0]) || !ascii_is_alnum(s[len - 1]))
        return false;
    for (size_t i = 1; i + 1 < len; i++)
        if (!ascii_is_alnum(s[i]) && strchr(inner, s[i]) == NULL)
            return false;
    return true;
}

static bool is_label(const char *s, size_t max)
{
    return is_name(s, max, "-_");
}

int stored_service_name_check(const char *name, struct err *e)
{
    if (is_name(name, SERVICE_NAME_MAX, "-_."))
        return 0;
    return err_set(e, ERR_BADARG,
                   "invalid service \"%.64s\": expected 1 to %d letters, digits, '-', '_' and '.', beginning and "
                   "ending with a letter or digit",
                   name, SERVICE_NAME_MAX);
}

int service_name_check(const char *name, struct err *e)
{
    int rc = stored_service_name_check(name, e);
    if (rc == 0 && strstr(name, "..") != NULL)
        return err_set(e, ERR_BADARG, "invalid service \"%s\": a part between two dots is empty", name);
    return rc;
}

int service_pattern_check(const char *pattern, struct err *e)
{
    int rc = typed_name_check(pattern, strlen(pattern), "*", "service name", e);
    return rc != 0 || strchr(pattern, '*') != NULL ? rc : stored_service_name_check(pattern, e);
}

bool name_remove_domain(char *name, const char *domain)
{
    size_t domain_len = strlen(domain);
    for (char *dot = strchr(name, '.'); dot != NULL; dot = strchr(dot + 1, '.')) {
        if (strncasecmp(dot + 1, domain, domain_len) != 0)
            continue;
        const char *rest = dot + 1 + domain_len;
        if (rest[0] == '\0' || strcmp(rest, ".") == 0) {
            *dot = '\0';
            return true;
        }
    }
    return false;
}

bool service_name_is_in_dns(const char *name)
{
    return strchr(name, '.') == NULL;
}

char *service_name_explain_dot(const char *name, char out[ERR_TEXT_MAX])
{
    char hyphenated[SERVICE_NAME_MAX + 1];
    snprintf(hyphenated, sizeof(hyphenated), "%s", name);
    for (char *dot = hyphenated; (dot = strchr(dot, '.')) != NULL;)
        *dot = '-';
    snprintf(out, ERR_TEXT_MAX, "%.63s is not in DNS, because its name has a dot; call it %s, or use a tag", name,
             hyphenated);
    return out;
}

int instance_id_check(const char *id, struct err *e)
{
    if (is_label(id, INSTANCE_ID_MAX))
        return 0;
    return err_set(e, ERR_BADARG,
                   "invalid id \"%.64s\": expected 1 to %d letters, digits and hyphens, beginning and ending with a "
                   "letter or digit",
                   id, INSTANCE_ID_MAX);
}

/* Uses unseeded FNV-1a, because every node and every release must derive the same ID. */
static uint64_t stable_hash(const char *text)
{
    uint64_t h = UINT64_C(0xcbf29ce484222325);
    for (; *text != '\0'; text++)
        h = (h ^ (unsigned char)*text) * UINT64_C(0x100000001b3);
    return h;
}

char *instance_id_derive(const char *text, char out[INSTANCE_ID_MAX + 1])
{
    size_t len = 0;
    for (const char *at = text; *at != '\0' && len < INSTANCE_ID_MAX - ID_HASH_LEN - 1; at++)
        if (ascii_is_alnum(*at))
            out[len++] = *at;
        else if (len > 0 && out[len - 1] != '-')
            out[len++] = '-';
    while (len > 0 && out[len - 1] == '-')
        len--;
    if (len > 0)
        out[len++] = '-';
    snprintf(out + len, INSTANCE_ID_MAX + 1 - len, "%0*" PRIx64, ID_HASH_LEN,
             stable_hash(text) >> (64 - 4 * ID_HASH_LEN));
    return out;
}

int region_name_check(const char *name, struct err *e)
{
    if (is_name(name, REGION_NAME_MAX, "-_."))
        return 0;
    return err_set(e, ERR_BADARG,
                   "invalid region \"%.64s\": expected 1 to %d letters, digits, '-', '_' and '.', beginning and ending "
                   "with a letter or digit",
                   name, REGION_NAME_MAX);
}

/* Returns whether the first `len` bytes of `label` may stand between the dots of a tag that DNS serves. */
static bool is_tag_part(const char *label, size_t len)
{
    if (len == 0 || len > LABEL_MAX)
        return false;
    for (size_t i = 0; i < len; i++) {
        bool is_inside = i > 0 && i + 1 < len;
        bool is_symbol = strchr("-" TAG_SYMBOLS, label[i]) != NULL;
        if (!ascii_is_alnum(label[i]) && label[i] != '_' && !(is_inside && is_symbol))
            return false;
    }
    return true;
}

bool tag_has_symbol(const char *tag)
{
    return strpbrk(tag, TAG_SYMBOLS) != NULL;
}

bool tag_is_name(const char *tag)
{
    if (strnlen(tag, TAG_NAME_MAX + 1) > TAG_NAME_MAX)
        return false;
    const char *label = tag;
    for (unsigned n_labels = 1; n_labels <= TAG_LABELS_MAX; n_labels++) {
        size_t len = strcspn(label, ".");
        if (!is_tag_part(label, len))
            return false;
        if (label[len] == '\0') /* _PORT._tcp.peers belongs to a named port. */
            return tag[0] != '_' || !label_is_first(LABEL_PEERS, label);
        label += len + 1;
    }
    return false;
}

bool tag_is_plain_name(const char *tag)
{
    if (!tag_is_name(tag))
        return false;
    bool has_outer_underscore = tag[0] == '_' || tag[strlen(tag) - 1] == '_';
    return !has_outer_underscore && strstr(tag, "._") == NULL && strstr(tag, "_.") == NULL;
}

char *tag_fold(const char *tag, char *out)
{
    label_fold(tag, out);
    for (size_t i = 0; tag[i] != '\0'; i++)
        if (tag[i] == '_' && (i == 0 || tag[i - 1] == '.'))
            out[i] = '_';
    return out;
}

bool tag_is_label(const char *tag)
{
    return is_label(tag, LABEL_MAX);
}

bool label_is_first(const char *label, const char *text)
{
    size_t len = strlen(label);
    return strncasecmp(text, label, len) == 0 && (text[len] == '\0' || text[len] == '.');
}

bool label_is_reserved(const char *text)
{
    return label_is_first(LABEL_ALL, text) || label_is_first(LABEL_PEERS, text);
}

bool node_name_is_valid(const char *name)
{
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_");
    return len > 0 && len <= NODE_NAME_MAX && name[len] == '\0';
}

int node_name_check(const char *name, struct err *e)
{
    if (node_name_is_valid(name))
        return 0;
    return err_set(e, ERR_BADARG,
                   "invalid node name \"%.64s\": expected 1 to %d letters, digits, dots, hyphens and underscores", name,
                   NODE_NAME_MAX);
}
