/* Indexes the present and earlier secrets of the stored tokens, so that a new one is not compared with each. */
#ifndef MODEL_REGISTRY_TOKEN_SECRETS_H
#define MODEL_REGISTRY_TOKEN_SECRETS_H

#include "base/hash.h"
#include "model/registry/setting/table.h"

/* An array of these ends with one that has no token. */
struct token_secret {
    struct map_node node;
    const struct stored_token *token;
};

static inline uint64_t token_secret_hash(const struct setting_table *t, const char *digits)
{
    return hash_bytes(digits, TOKEN_ENDED_DIGITS, t->seed);
}

/* Updates the index of secrets after a token's entry has got another value, or has lost it. */
void token_index(struct setting_table *table, struct setting_entry *e);

#endif
