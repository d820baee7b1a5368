/* Finds and enumerates the access tokens that are stored in the registry. */
#include "model/registry/token/token.h"

#include "model/registry/private.h"

const struct stored_token *registry_next_token(const struct registry *r, uint64_t *cursor)
{
    const struct setting_entry *e = setting_entry_next(&r->settings, SETTING_TOKEN, cursor);
    return e != NULL ? &e->value.token : NULL;
}

const struct stored_token *registry_token(const struct registry *r, const char *name)
{
    const struct setting_entry *e = setting_entry_find(&r->settings, SETTING_TOKEN, name);
    if (e == NULL || e->stored == NULL)
        return NULL;
    return &e->value.token;
}
