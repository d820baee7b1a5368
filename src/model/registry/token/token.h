/* Defines how the registry stores an access token. A token is a setting of the kind SETTING_TOKEN. Its key is the
 * token's name, and its value is one of:
 *
 *     TIME HASH[,ENDED]... valid RIGHTS...[ #by AUTHOR]
 *     TIME HASH[,ENDED]... revoked
 *
 * TIME is the Unix time of the change in microseconds. It increases with each change of a name, so that a node can tell
 * that a restored etcd has an older value. A revocation is a value and not a deletion for the same reason, and so that
 * a backup cannot undo it. HASH is the SHA-256 digest of the secret. Each ENDED is the start of the digest of an
 * earlier secret of the name, newest first, which cannot be used again. AUTHOR is the token that has created this one.
 * The registry does not interpret the rights; see model/access/access.h. */
#ifndef MODEL_REGISTRY_TOKEN_TOKEN_H
#define MODEL_REGISTRY_TOKEN_TOKEN_H

#include <stdint.h>

#include "base/buf.h"
#include "model/registry/actor.h"
#include "model/registry/setting/setting.h"

#define TOKEN_HASH_LEN     64 /* lower-case hexadecimal digits */
#define TOKEN_RIGHTS_MAX   1024
#define TOKEN_ENDED_MAX    32 /* earlier secrets that a name remembers */
#define TOKEN_ENDED_DIGITS 16
#define TOKEN_ENDED_LEN    (1 + TOKEN_ENDED_DIGITS) /* with its comma */
#define TOKEN_VALUE_MAX    (TOKEN_HASH_LEN + TOKEN_ENDED_MAX * TOKEN_ENDED_LEN + TOKEN_RIGHTS_MAX + TOKEN_NAME_MAX + 40)
#define TOKEN_REMAINS_MAX  10000     /* items in a reply to TOKEN REMAINS */
#define TOKEN_CLIENTS_MAX  100       /* items in each list of TOKEN CLIENTS */
#define STORED_TOKENS_MAX  20000     /* names, including revoked ones; at the limit, the oldest revocation is deleted */
#define PASSWORD_NAME      "default" /* the password's token name, which is the default user of Redis clients */

struct registry;

/* A decoded setting. The pointers refer to the setting. */
struct stored_token {
    const char *name;
    const char *hash;   /* TOKEN_HASH_LEN bytes, not NUL-terminated */
    const char *rights; /* `rights_len` bytes, not NUL-terminated; words that are separated by spaces */
    size_t rights_len;  /* 0 if the token is revoked */
    const char *ended;  /* `n_ended` items of TOKEN_ENDED_LEN bytes each */
    size_t n_ended;
    char author[TOKEN_NAME_MAX + 1]; /* "" if it is not recorded */
    uint64_t time_us;
    bool is_revoked;
};

enum token_action {
    TOKEN_CREATE,  /* Fails if the name has a valid token with another secret or other rights. */
    TOKEN_REPLACE, /* Ends the name's previous secret, if it has one. */
    TOKEN_REVOKE,
    TOKEN_GRANT, /* Adds one right to a valid token, which keeps its secret. */
};

/* The arguments of EVENT_TOKEN. Repeating a request that has succeeded changes nothing, and succeeds again. */
struct token_request {
    enum token_action action;
    const char *name;
    const char *hash;   /* NULL for TOKEN_GRANT, and for TOKEN_REVOKE unless it must record an unknown name. */
    const char *rights; /* NULL for TOKEN_REVOKE. */
    const char *author; /* the name to record as that of the token's creator, or NULL */
    uint64_t wall_us;
};

/* Returns 0, or ERR_BADARG for a name that a stored token cannot have. */
int token_name_check(const char *name, struct err *e) MUST_CHECK;
bool token_hash_is_valid(const char *hash, size_t len);
/* Returns the setting for a token with a valid name and hash, and rights of at most TOKEN_RIGHTS_MAX bytes. It points
 * to t->name and into `value`. */
struct registry_setting token_encode(const struct stored_token *t, char value[TOKEN_VALUE_MAX]);
/* Validates and decodes an untrusted setting. Of a deletion, it decodes only the name. Returns 0 or ERR_FORMAT. */
int token_decode(const struct registry_setting *s, struct stored_token *out, struct err *e) MUST_CHECK;
/* Appends `rights` with one more right. A right that is among them already keeps its place, except for a quota, of
 * which the last one applies. */
void token_rights_add(const char *rights, size_t len, const char *right, struct buf *out);
const char *token_event_name(const struct stored_token *t, bool is_deletion);

/* Iterates over the valid and revoked tokens like registry_next_setting. The result is valid until the next step. */
const struct stored_token *registry_next_token(const struct registry *r, uint64_t *cursor);
/* Returns the valid or revoked token with this name, or NULL. The result is valid until the next step. */
const struct stored_token *registry_token(const struct registry *r, const char *name);
/* Returns whether the token has this hash, which is NUL-terminated. */
bool token_has_hash(const struct stored_token *t, const char *hash);
/* Returns whether an earlier secret of the token's name has a hash that starts with these `len` digits. `len` is at
 * most TOKEN_ENDED_DIGITS. */
bool token_had_hash(const struct stored_token *t, const char *digits, size_t len);

#endif
