/* Keeps the set of access tokens, and looks up the token that a client presents and its rights.
 *
 * A set holds hashes instead of secrets, so the time of a lookup reveals nothing about a secret. The maps need no
 * secret seed, because admins choose the keys. */
#include "model/access/private.h"

#include <fnmatch.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/visible.h"
#include "base/xalloc.h"

#define LIST_MIN 8

/* A registration records only the start of a hash, its credential, so that is the key. */
#define FOR_EACH_WITH_CREDENTIAL(token, t, digits)                                                                     \
    MAP_FOR_EACH_HASH (struct access_token, token, &(t)->by_hash, by_hash, credential_hash(digits))
#define FOR_EACH_WITH_NAME(token, t, text)                                                                             \
    MAP_FOR_EACH_HASH (struct access_token, token, &(t)->by_name, by_name, hash_text(text, 0))

static uint64_t credential_hash(const char *digits)
{
    return hash_bytes(digits, strnlen(digits, CREDENTIAL_LEN), 0);
}

static bool hash_secret(const char *secret, size_t len, char out[TOKEN_HASH_LEN + 1])
{
    unsigned char digest[SHA256_DIGEST_LENGTH];
    if (SHA256((const unsigned char *)secret, len, digest) == NULL)
        return false;
    ascii_to_hex(digest, sizeof(digest), out);
    return true;
}

bool access_hash(const char *secret, char out[TOKEN_HASH_LEN + 1])
{
    return hash_secret(secret, strlen(secret), out);
}

struct access_token token_of(const char *name, const char *hash, enum token_source source)
{
    struct access_token t = {.source = source};
    CSTR_COPY(t.name, name);
    memcpy(t.hash, hash, strnlen(hash, TOKEN_HASH_LEN));
    return t;
}

void token_fini(struct access_token *t)
{
    free(t->rights);
    free(t->patterns);
}

/* ── the token set ── */

static void append_configured(struct access_tokens *all, struct access_token *t)
{
    all->configured = array_reserve(all->configured, sizeof(t), all->n_configured, &all->cap, LIST_MIN);
    all->configured[all->n_configured++] = t;
}

void tokens_insert(struct access_tokens *all, const struct access_token *t)
{
    struct access_token *added = xmalloc(sizeof(*added));
    *added = *t;
    map_insert(&all->by_hash, &added->by_hash, credential_hash(t->hash));
    map_insert(&all->by_name, &added->by_name, hash_text(t->name, 0));
    if (all->records_usage && t->source != SOURCE_ANONYMOUS)
        added->usage = usage_keep(&all->usage, t->name);
    if (t->source != SOURCE_STORE)
        append_configured(all, added);
}

static void end_token(struct access_tokens *all, struct access_token *t)
{
    map_remove(&all->by_hash, &t->by_hash);
    map_remove(&all->by_name, &t->by_name);
    t->next_ended = all->ended;
    all->ended = t;
}

int tokens_compare(const struct access_token *a, const struct access_token *b)
{
    int order = strcmp(a->hash, b->hash);
    if (order == 0)
        order = (int)a->source - (int)b->source;
    return order != 0 ? order : strcmp(a->name, b->name);
}

const struct access_token *tokens_find(const struct access_tokens *t, const char *hash)
{
    const struct access_token *first = NULL;
    FOR_EACH_WITH_CREDENTIAL (token, t, hash)
        if (strcmp(token->hash, hash) == 0 && (first == NULL || tokens_compare(token, first) < 0))
            first = token;
    return first;
}

struct access_token *tokens_find_stored(const struct access_tokens *t, const char *name)
{
    FOR_EACH_WITH_NAME (token, t, name)
        if (token->source == SOURCE_STORE && strcmp(token->name, name) == 0)
            return token;
    return NULL;
}

static void add_stored(struct access_tokens *t, const struct stored_token *from)
{
    if (from == NULL || from->is_revoked)
        return;
    struct access_token token = token_of(from->name, from->hash, SOURCE_STORE);
    token.always_had_credentials = from->author[0] != '\0';
    tokens_add_if_valid(t, token, from->rights, from->rights_len);
}

void access_tokens_configure(struct access_tokens *t, const struct access_tokens *configured,
                             enum access_fallback fallback)
{
    struct access_token **old = t->configured;
    size_t n_old = t->n_configured, k = 0;
    t->configured = NULL;
    t->n_configured = t->cap = 0;
    if (fallback == FALLBACK_STATUS && (configured == NULL || tokens_find(configured, "") == NULL)) {
        const struct access_token without_services = token_of(ACTOR_ANONYMOUS, "", SOURCE_ANONYMOUS);
        tokens_insert(t, &without_services);
    }
    for (size_t i = 0; configured != NULL && i < configured->n_configured; i++) { /* Both lists are sorted. */
        const struct access_token *from = configured->configured[i];
        while (k < n_old && tokens_compare(old[k], from) < 0)
            end_token(t, old[k++]);
        if (k < n_old && tokens_compare(old[k], from) == 0 && cstr_equal(old[k]->rights, from->rights))
            append_configured(t, old[k++]);
        else
            tokens_add_if_valid(t, token_of(from->name, from->hash, from->source), from->rights, strlen(from->rights));
    }
    while (k < n_old)
        end_token(t, old[k++]);
    free(old);
}

struct access_tokens *access_tokens_merge(const struct access_tokens *configured, const struct registry *r,
                                          enum access_fallback fallback)
{
    struct access_tokens *t = xcalloc(1, sizeof(*t));
    t->records_usage = true;
    uint64_t cursor = 0;
    for (const struct stored_token *from; (from = registry_next_token(r, &cursor)) != NULL;)
        add_stored(t, from);
    access_tokens_configure(t, configured, fallback);
    return t;
}

bool access_tokens_update(struct access_tokens *t, const struct registry *r, const char *name)
{
    struct access_token *old = tokens_find_stored(t, name);
    if (old != NULL)
        end_token(t, old);
    add_stored(t, registry_token(r, name));
    return old != NULL;
}

static bool has_name(const struct access_tokens *t, const char *name)
{
    FOR_EACH_WITH_NAME (token, t, name)
        if (strcmp(token->name, name) == 0)
            return true;
    return false;
}

void access_tokens_free_ended(struct access_tokens *t)
{
    while (t != NULL && t->ended != NULL) {
        struct access_token *token = t->ended;
        t->ended = token->next_ended;
        if (!has_name(t, token->name))
            usage_drop(&t->usage, usage_find(&t->usage, token->name));
        token_fini(token);
        free(token);
    }
}

void access_tokens_free(struct access_tokens *t)
{
    if (t == NULL)
        return;
    access_tokens_free_ended(t);
    MAP_FOR_EACH_SAFE (struct access_token, token, &t->by_name, by_name) {
        token_fini(token);
        free(token);
    }
    map_fini(&t->by_name);
    map_fini(&t->by_hash);
    usage_free_all(&t->usage);
    free(t->configured);
    free(t);
}

const struct token_usage *access_usage(const struct access_tokens *t, const char *name)
{
    return t != NULL ? usage_find(&t->usage, name) : NULL;
}

void access_note_request(const struct access_client *c, uint64_t mono_ms)
{
    if (c->token != NULL && c->token->usage != NULL)
        usage_note(c->token->usage, c->address, mono_ms);
}

bool access_has_tokens(const struct access_tokens *t)
{
    return t != NULL && t->by_hash.len > (tokens_find(t, "") != NULL ? 1 : 0);
}

bool access_next_configured(const struct access_tokens *t, size_t *cursor, struct configured_token *out)
{
    while (t != NULL && *cursor < t->n_configured) {
        const struct access_token *token = t->configured[*cursor];
        *cursor += 1;
        if (token->source == SOURCE_ANONYMOUS)
            continue;
        const char *source = token->source == SOURCE_FILE ? "file" : "password";
        *out = (struct configured_token){.name = token->name, .rights = token->rights, .source = source};
        return true;
    }
    return false;
}

bool access_quota(const struct access_tokens *t, const char *name, struct quota *out)
{
    if (t == NULL)
        return false;
    struct quota largest = {0};
    FOR_EACH_WITH_NAME (token, t, name) {
        if (strcmp(token->name, name) != 0)
            continue;
        if (token->is_admin)
            return false;
        largest.storage_bytes = MAX(largest.storage_bytes, token->quota.storage_bytes);
        largest.bytes_per_s = MAX(largest.bytes_per_s, token->quota.bytes_per_s);
    }
    bool is_known = largest.storage_bytes > 0;
    *out = is_known ? largest : DEFAULT_QUOTA;
    out->is_revoked = !is_known;
    return true;
}

/* ── clients ── */

/* The token of every client while access control is off. local_token limits what it permits. */
static const struct access_token unrestricted = {.name = ACTOR_ANONYMOUS, .source = SOURCE_ANONYMOUS, .is_admin = true};

bool access_secret_equals(const char *secret, const char *candidate)
{
    size_t len = strlen(secret);
    unsigned char differ = 0;
    if (strnlen(candidate, len + 1) != len)
        return false;
    for (size_t i = 0; i < len; i++)
        differ |= (unsigned char)(secret[i] ^ candidate[i]);
    return differ == 0;
}

/* Like access_login, for the hash of a secret. "" selects the anonymous rights, and NULL no token. */
static void login_by_hash(struct access_client *c, const struct access_tokens *t, const char *hash)
{
    if (t == NULL)
        c->token = &unrestricted;
    else
        c->token = hash != NULL ? tokens_find(t, hash) : NULL;
    strcpy(c->actor.token, access_name(c));
    memset(c->actor.credential, 0, sizeof(c->actor.credential));
    if (access_is_authenticated(c))
        memcpy(c->actor.credential, c->token->hash, CREDENTIAL_LEN);
    strcpy(c->actor.client, c->address);
    strcpy(c->actor.interface, c->is_http ? "http" : "resp");
}

void access_login(struct access_client *c, const struct access_tokens *t, const char *secret)
{
    char hash[TOKEN_HASH_LEN + 1] = "";
    bool needs_hash = t != NULL && !cstr_is_empty(secret);
    bool has_hash = !needs_hash || access_hash(secret, hash);
    login_by_hash(c, t, has_hash ? hash : NULL);
    if (!needs_hash || c->token != NULL) /* The secret of a stored token may itself end in white space. */
        return;
    size_t len = strlen(secret);
    secret = visible_trim(secret, &len);
    if (hash_secret(secret, len, hash))
        login_by_hash(c, t, hash);
}

bool access_may_create_first(const struct access_client *c, const struct access_tokens *t)
{
    return c->is_privileged && !access_has_tokens(t);
}

static bool has_same_rights(const struct access_token *a, const struct access_token *b)
{
    if (a->is_admin != b->is_admin || a->n != b->n)
        return false;
    return a->n == 0 || memcmp(a->patterns, b->patterns, a->n * sizeof(*a->patterns)) == 0;
}

bool access_reload(struct access_client *c, const struct access_tokens *t)
{
    const struct access_token *old = c->token;
    if (old != NULL) {
        login_by_hash(c, t, old->hash);
        if (c->token != NULL)
            return has_same_rights(old, c->token);
    }
    access_login(c, t, NULL);
    return false;
}

bool access_is_authenticated(const struct access_client *c)
{
    return c->token != NULL && c->token->source != SOURCE_ANONYMOUS;
}

const char *access_name(const struct access_client *c)
{
    if (c->token == NULL)
        return ACTOR_ANONYMOUS;
    return c->token->name;
}

const char *access_credential(const struct access_client *c)
{
    return access_is_authenticated(c) ? c->actor.credential : NULL;
}

static bool pattern_matches(const struct pattern *p, const char *folded)
{
    if (p->is_prefix)
        return strncmp(p->text, folded, strlen(p->text)) == 0;
    return strcmp(p->text, folded) == 0;
}

/* Returns whether the token grants RIGHT_READ or RIGHT_WRITE to the service. */
static bool has_service_right(const struct access_token *t, enum access_right right, const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
    if (t->is_admin)
        return true;
    if (service == NULL || strlen(service) > SERVICE_NAME_MAX)
        service = "*"; /* Only the pattern * matches it. */
    label_fold(service, folded);
    for (size_t i = 0; i < t->n; i++) {
        bool is_sufficient = t->patterns[i].can_write || right == RIGHT_READ;
        if (is_sufficient && pattern_matches(&t->patterns[i], folded))
            return true;
    }
    return false;
}

bool access_is_operator(const struct access_client *c)
{
    if (c->operators == NULL)
        return false;
    if (*c->verdict == OPERATOR_UNSURE)
        *c->verdict = c->operators->ask(c->operators->arg, c->fd);
    return *c->verdict == OPERATOR_YES;
}

/* Returns the rights that a client of a server without access control has unless it is an operator. Its address plays
 * no part, because a local user can connect to loopback from any address of the host. */
static const struct access_token *local_token(const struct access_client *c)
{
    static const struct access_token nothing = {.rights = NULL};
    const struct operator_test *o = c->operators;
    if (o == NULL || o->local_rights == NULL || c->has_certificate)
        return &unrestricted;
    const struct access_tokens *local = o->local_rights(o->arg, c->is_http);
    if (local == NULL)
        return &unrestricted;
    return local->n_configured > 0 ? local->configured[0] : &nothing;
}

/* Like has_service_right, without access control. The kernel is asked last, and a known operator costs no search. */
static bool has_local_right(const struct access_client *c, enum access_right right, const char *service)
{
    if (c->operators != NULL && *c->verdict == OPERATOR_YES)
        return true;
    return has_service_right(local_token(c), right, service) || access_is_operator(c);
}

static enum access_overlap overlap_with(const struct pattern *right, const char *pattern)
{
    bool matches_text = fnmatch(pattern, right->text, 0) == 0;
    if (!right->is_prefix)
        return matches_text ? OVERLAP_CERTAIN : OVERLAP_NONE;
    if (matches_text && pattern[strlen(pattern) - 1] == '*')
        return OVERLAP_CERTAIN;
    size_t literal_len = strcspn(pattern, "*");
    bool starts_alike = pattern[literal_len] == '*' && strncmp(pattern, right->text, literal_len) == 0;
    return starts_alike ? OVERLAP_POSSIBLE : OVERLAP_NONE;
}

enum access_overlap access_read_overlap(const struct access_client *c, const char *pattern)
{
    const struct access_token *t = c->token == &unrestricted ? local_token(c) : c->token;
    enum access_overlap most = OVERLAP_NONE;
    for (size_t i = 0; t != NULL && i < t->n; i++)
        most = MAX(most, overlap_with(&t->patterns[i], pattern));
    return most;
}

bool access_is_limited_by_user(const struct access_client *c)
{
    return c->token == &unrestricted && !has_service_right(local_token(c), RIGHT_WRITE, NULL);
}

int access_explain_refusal(const struct access_client *c, enum access_right right, const char *service, struct err *e)
{
    enum { QUOTED_RIGHTS_MAX = 40 }; /* so that the message has room for any service name */
    if (right == RIGHT_OPERATOR)
        return err_set(e, ERR_NOPERM,
                       "on a server without tokens, this needs root, the server's user or the group " OPERATOR_GROUP
                       " on the server's host; use sudo there, or create an admin token. "
                       "The group counts only on the Unix socket");
    if (*c->verdict == OPERATOR_UNSURE)
        return err_set(e, ERR_UNAVAILABLE, "the server cannot identify this user now; try again, or use a Unix socket");
    const char *rights = cstr_or_empty(local_token(c)->rights);
    return err_set(e, ERR_NOPERM,
                   "this needs root, or the group " OPERATOR_GROUP " on the Unix socket; use sudo, or set in "
                   "rollcalld.conf: [access] local = %s%s%s=%.63s",
                   strlen(rights) <= QUOTED_RIGHTS_MAX ? rights : "...", rights[0] != '\0' ? " " : "",
                   right == RIGHT_WRITE ? "write" : "read", service != NULL && right != RIGHT_ADMIN ? service : "*");
}

bool access_allows(const struct access_client *c, enum access_right right, const char *service)
{
    const struct access_token *t = c->token;
    if (right == RIGHT_NONE)
        return true;
    if (t == NULL)
        return false;
    switch (right) {
    case RIGHT_ANY:
    case RIGHT_CUSTOM:
        return true;
    case RIGHT_READ:
    case RIGHT_WRITE:
        return t == &unrestricted ? has_local_right(c, right, service) : has_service_right(t, right, service);
    case RIGHT_ADMIN:
        return t == &unrestricted ? has_local_right(c, RIGHT_READ, NULL) : t->is_admin;
    case RIGHT_OPERATOR:
        return t == &unrestricted ? access_is_operator(c) : t->is_admin;
    default: /* A table row that names no right has 0. */
        return false;
    }
}

/* Returns whether the client's registrations count as an administrator's. */
static bool writes_as_admin(const struct access_client *c)
{
    return access_allows(c, c->token == &unrestricted ? RIGHT_WRITE : RIGHT_ADMIN, NULL);
}

bool access_may_write_some(const struct access_client *c)
{
    const struct access_token *t = c->token == &unrestricted ? local_token(c) : c->token;
    for (size_t i = 0; t != NULL && i < t->n; i++)
        if (t->patterns[i].can_write)
            return true;
    return writes_as_admin(c);
}

bool access_may_drain_own_host(const struct access_client *c)
{
    /* Without access control, root's instances have the same name and host as those of every other user. */
    return c->token == &unrestricted ? writes_as_admin(c) : access_may_write_some(c);
}

bool access_may_still_write(const struct access_tokens *t, const struct registrant *registrant, const char *service)
{
    if (t == NULL)
        return true;
    if (registrant->credential == NULL) {
        FOR_EACH_WITH_NAME (token, t, registrant->name) {
            if (token->always_had_credentials) /* The registrant had an earlier secret. */
                continue;
            if (registrant_is(registrant, token->name, token->hash) && has_service_right(token, RIGHT_WRITE, service))
                return true;
        }
        return false;
    }

    FOR_EACH_WITH_CREDENTIAL (token, t, registrant->credential)
        if (registrant_is(registrant, token->name, token->hash) && has_service_right(token, RIGHT_WRITE, service))
            return true;
    return false;
}

void access_begin_write(struct access_client *c)
{
    bool is_of_host = c->token == &unrestricted && (c->is_local || local_token(c) != &unrestricted);
    c->actor.is_local_user = is_of_host && c->operators != NULL && !access_is_operator(c);
}

const char *access_author(const struct access_client *c, const char *given, char out[AUTHOR_SIZE])
{
    if (given == NULL)
        given = AUTHOR_ADMIN; /* The client gets as much as it may. */
    if (author_check(given, NULL) != 0)
        return given; /* spec_new reports the error. */
    enum probe_reach requested = author_reach(given);
    bool is_unchecked_remote = c->token == &unrestricted && !c->is_local;
    if (c->actor.is_local_user) {
        if (c->is_local && requested == REACH_SERVERS && writes_as_admin(c))
            return AUTHOR_ANY_USER;
    } else if (is_unchecked_remote && requested > REACH_NETWORK) { /* It must not make the server contact its host. */
        return AUTHOR_NO_TOKEN;
    } else if (writes_as_admin(c)) {
        return given;
    }
    const char *place = AUTHOR_REMOTE;
    if (c->is_local && requested >= REACH_LOOPBACK)
        place = AUTHOR_LOCAL;
    _Static_assert(sizeof(AUTHOR_REMOTE) + TOKEN_NAME_MAX <= AUTHOR_SIZE, "every token name fits");
    strcpy(stpcpy(out, place), access_name(c));
    return out;
}

bool access_is_author(const struct access_client *c, const struct instance_spec *d)
{
    const char *token = spec_token(d);
    if (token == NULL)
        return writes_as_admin(c);
    return strcmp(token, access_name(c)) == 0;
}
