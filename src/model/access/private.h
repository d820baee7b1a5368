/* The access tokens and their sets, as parse.c and tokens.c share them. */
#ifndef MODEL_ACCESS_PRIVATE_H
#define MODEL_ACCESS_PRIVATE_H

#include "model/access/access.h"

#define DEFAULT_QUOTA ((struct quota){.storage_bytes = QUOTA_STORAGE_DEFAULT, .bytes_per_s = QUOTA_RATE_DEFAULT})

struct pattern {
    char text[SERVICE_NAME_MAX + 1]; /* normalized with label_fold, without the trailing '*' */
    bool is_prefix, can_write;
};

/* Of the tokens with one secret, that of the first source applies. */
enum token_source { SOURCE_PASSWORD, SOURCE_FILE, SOURCE_STORE, SOURCE_ANONYMOUS };

struct access_token {
    struct map_node by_hash, by_name;
    struct access_token *next_ended;
    char name[TOKEN_NAME_MAX + 1];
    char hash[TOKEN_HASH_LEN + 1]; /* "" for the anonymous token */
    enum token_source source;
    unsigned line; /* in the token file */
    char *rights;  /* owned; the words, separated by single spaces */
    bool is_admin;
    bool always_had_credentials; /* The token has an author, so all its registrations have a credential. */
    struct quota quota;
    struct pattern *patterns;
    size_t n;
    struct token_usage *usage; /* in the set's map, or NULL */
};

struct access_tokens {
    struct map by_hash, by_name;      /* Several tokens can have one hash, or one name. */
    struct access_token **configured; /* those that are not stored, sorted by tokens_compare */
    size_t n_configured, cap;
    struct access_token *ended; /* removed, but clients may still point to them */
    struct map usage;           /* each struct token_usage */
    bool records_usage;
};

/* Returns a token without rights. `hash` is "", or has TOKEN_HASH_LEN bytes. */
struct access_token token_of(const char *name, const char *hash, enum token_source source);
void token_fini(struct access_token *t);
/* Adds a copy of `t` to the set, which owns its memory. */
void tokens_insert(struct access_tokens *all, const struct access_token *t);
/* Like tokens_insert, with the rights that the `len` bytes at `rights` grant. Adds nothing if they are invalid. */
void tokens_add_if_valid(struct access_tokens *all, struct access_token t, const char *rights, size_t len);
/* Orders tokens by hash, and then by precedence. Concurrent requests can give two stored tokens one secret; the name
 * then decides, so that all nodes agree. */
int tokens_compare(const struct access_token *a, const struct access_token *b);
/* Returns the token that applies to this hash, or NULL. */
const struct access_token *tokens_find(const struct access_tokens *t, const char *hash);
struct access_token *tokens_find_stored(const struct access_tokens *t, const char *name);

#endif
