#include "model/spec/match.h"

#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"

#define CONTAINER_ID_LEN 64

/* Accepts the container's name, and its short or full ID. The agent begins the instance's ID with the short one. */
static bool is_container(const char *text, const char *id, const char *source)
{
    const char *name = ascii_after_prefix(source, SOURCE_CONTAINER);
    if (name == NULL)
        return false;
    size_t len = strlen(text);
    if (strncmp(name, text, len) == 0 && strcspn(name, " ") == len)
        return true;
    size_t short_len = strcspn(id, "-");
    return (len == short_len || len == CONTAINER_ID_LEN) && strspn(text, "0123456789abcdef") == len &&
           strncmp(id, text, short_len) == 0;
}

enum match_kind match_id(const char *name, const char *id, const char *stated_id, const char *source)
{
    if (name[0] == '\0')
        return MATCH_NONE;
    if (label_equal(id, name))
        return MATCH_EXACT;
    if (label_equal(cstr_or_empty(stated_id), name))
        return MATCH_STATED_ID;
    return is_container(name, id, cstr_or_empty(source)) ? MATCH_CONTAINER : MATCH_NONE;
}

/* NULL stands for a missing part of the address. */
static bool includes(const uint8_t *v4, const uint8_t *v6, const char *host, const struct address *wanted)
{
    if (wanted->host != NULL)
        return host != NULL && label_equal(host, wanted->host);
    if (wanted->has_v4 && (v4 == NULL || memcmp(v4, wanted->v4, sizeof(wanted->v4)) != 0))
        return false;
    return !wanted->has_v6 || (v6 != NULL && memcmp(v6, wanted->v6, sizeof(wanted->v6)) == 0);
}

bool match_address_text(const char *text, const struct address *wanted)
{
    struct address a;
    return address_parse(text, &a, NULL) == 0 &&
           includes(a.has_v4 ? a.v4 : NULL, a.has_v6 ? a.v6 : NULL, a.host, wanted);
}

bool match_address(const struct instance_spec *d, const struct address_set *resolved, const struct address *wanted)
{
    bool is_match =
        includes(d->has_v4 ? d->v4 : NULL, d->has_v6 ? d->more->v6 : NULL, d->has_host ? d->more->host : NULL, wanted);
    for (size_t k = 0; resolved != NULL && k < resolved->n_v4; k++)
        is_match |= includes(resolved->v4[k], NULL, NULL, wanted);
    for (size_t k = 0; resolved != NULL && k < resolved->n_v6; k++)
        is_match |= includes(NULL, resolved->v6[k], NULL, wanted);
    for (size_t k = 0; k < spec_extra(d)->n_addresses; k++) {
        const struct region_address *a = &spec_extra(d)->addresses[k];
        is_match |= includes(a->has_v4 ? a->v4 : NULL, a->has_v6 ? a->v6 : NULL, NULL, wanted);
    }
    return is_match;
}
