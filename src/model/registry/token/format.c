/* Validates the names of access tokens, and encodes and decodes the text in which the registry stores a token.
 *
 * The earlier secrets are part of the value. A setting for each would need a second write, and let one name displace
 * the others. */
#include "model/registry/token/token.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "model/registry/store.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-@"
#define TIME_DIGITS_MAX 18 /* so that adding 1 cannot overflow */
#define HEX_DIGITS      "0123456789abcdef"
#define VALID           " valid "
#define REVOKED         " revoked"
#define BY              " #by "

int token_name_check(const char *name, struct err *e)
{
    size_t len = strspn(name, NAME_CHARACTERS);
    if (len == 0 || len > TOKEN_NAME_MAX || name[len] != '\0')
        return err_set(e, ERR_BADARG, "invalid token name: expected 1 to %d letters, digits, '.', '_', '-' or '@'",
                       TOKEN_NAME_MAX);
    if (strcmp(name, ACTOR_ANONYMOUS) == 0 || strcmp(name, PASSWORD_NAME) == 0)
        return err_set(e, ERR_BADARG, "the token name \"%s\" is reserved; choose another", name);
    return 0;
}

bool token_hash_is_valid(const char *hash, size_t len)
{
    return len == TOKEN_HASH_LEN && strspn(hash, HEX_DIGITS) == TOKEN_HASH_LEN;
}

bool token_has_hash(const struct stored_token *t, const char *hash)
{
    return strlen(hash) == TOKEN_HASH_LEN && memcmp(t->hash, hash, TOKEN_HASH_LEN) == 0;
}

bool token_had_hash(const struct stored_token *t, const char *digits, size_t len)
{
    for (size_t i = 0; i < t->n_ended; i++)
        if (strncmp(t->ended + i * TOKEN_ENDED_LEN + 1, digits, len) == 0)
            return true;
    return false;
}

struct registry_setting token_encode(const struct stored_token *t, char value[TOKEN_VALUE_MAX])
{
    int len = snprintf(value, TOKEN_VALUE_MAX, "%" PRIu64 " %.*s%.*s%s%.*s%s%s", t->time_us, TOKEN_HASH_LEN, t->hash,
                       (int)(t->n_ended * TOKEN_ENDED_LEN), t->ended, t->is_revoked ? REVOKED : VALID,
                       (int)t->rights_len, t->rights, t->author[0] != '\0' ? BY : "", t->author);
    must(len < TOKEN_VALUE_MAX);
    return (struct registry_setting){.kind = SETTING_TOKEN, .key = t->name, .value = value, .len = (size_t)len};
}

/* Copies a value to `out` with a NUL. Returns false if it is too long, or contains a control character. */
static bool copy_text(const struct registry_setting *s, char out[TOKEN_VALUE_MAX])
{
    if (s->len >= TOKEN_VALUE_MAX)
        return false;
    for (size_t i = 0; i < s->len; i++)
        if ((unsigned char)s->value[i] < ' ')
            return false;
    memcpy(out, s->value, s->len);
    out[s->len] = '\0';
    return true;
}

static bool decode_value(const struct registry_setting *s, struct stored_token *out)
{
    char text[TOKEN_VALUE_MAX];
    if (!copy_text(s, text))
        return false;
    const char *after_time = text;
    if (!number_scan(&after_time, UINT64_MAX, &out->time_us))
        return false;
    if (after_time - text > TIME_DIGITS_MAX || *after_time != ' ')
        return false;

    const char *hash = after_time + 1;
    if (!token_hash_is_valid(hash, strcspn(hash, ", ")))
        return false;
    out->hash = s->value + (hash - text);

    const char *state = hash + TOKEN_HASH_LEN;
    out->ended = s->value + (state - text);
    while (out->n_ended < TOKEN_ENDED_MAX && state[0] == ',' && strspn(state + 1, HEX_DIGITS) == TOKEN_ENDED_DIGITS) {
        out->n_ended++;
        state += TOKEN_ENDED_LEN;
    }

    out->is_revoked = strcmp(state, REVOKED) == 0;
    if (out->is_revoked)
        return true;
    if (!ascii_has_prefix(state, VALID))
        return false;

    const char *rights = state + strlen(VALID);
    out->rights = s->value + (rights - text);
    out->rights_len = strlen(rights);
    const char *by = strstr(rights, BY);
    if (by != NULL) {
        out->rights_len = (size_t)(by - rights);
        CSTR_COPY(out->author, by + strlen(BY));
    }
    return out->rights_len > 0 && out->rights_len <= TOKEN_RIGHTS_MAX;
}

int token_decode(const struct registry_setting *s, struct stored_token *out, struct err *e)
{
    *out = (struct stored_token){.name = s->key, .rights = "", .ended = ""};
    if (token_name_check(s->key, NULL) != 0)
        return err_set(e, ERR_FORMAT, "invalid token name");
    if (s->value != NULL && !decode_value(s, out))
        return err_set(e, ERR_FORMAT, "invalid token");
    return 0;
}

const char *token_event_name(const struct stored_token *t, bool is_deletion)
{
    if (is_deletion)
        return "token_deleted";
    return t->is_revoked ? "token_revoked" : "token_created";
}

void token_rights_add(const char *rights, size_t len, const char *right, struct buf *out)
{
    char words[TOKEN_RIGHTS_MAX + 1], *rest = words;
    bool is_quota = strstr(right, "_quota=") != NULL;
    bool is_present = false;
    cstr_from_bytes(words, rights, len);
    for (const char *word; (word = strsep(&rest, " ")) != NULL;) {
        bool is_same = strcmp(word, right) == 0;
        if (is_same && is_quota)
            continue;
        is_present |= is_same;
        buf_printf(out, "%s%s", out->len > 0 ? " " : "", word);
    }
    if (!is_present)
        buf_printf(out, " %s", right);
}
