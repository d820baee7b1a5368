/* The token file is parsed at startup and on reload. Lookup is a linear search, because servers have few tokens. */
#include "access/access.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/size.h"
#include "spec/spec.h"

#define TOKEN_MIN 8 /* bytes; shorter tokens can be guessed */
#define TOKEN_MAX 255
#define SPACES    " \t\r"

struct pattern {
    char text[SERVICE_NAME_MAX + 1]; /* normalized with label_fold, without the trailing '*' */
    bool is_prefix, can_write;
};

struct access_token {
    const char *name, *secret; /* `secret` is "" for the anonymous token */
    bool is_admin;
    struct quota quota;
    struct pattern *patterns;
    size_t n;
};

struct access_tokens {
    struct access_token *list;
    size_t n;
    char text[]; /* The file, the password and the anonymous rights, each with a NUL. The tokens point into them. */
};

static const struct quota default_quota = {.storage_bytes = QUOTA_STORAGE_DEFAULT, .bytes_per_s = QUOTA_RATE_DEFAULT};

/* The line that is being parsed, for error messages. */
struct token_position {
    const char *label;
    unsigned line;
    struct err *err;
};

/* Sets an error for the line. `word` is quoted after the reason, and may be NULL. */
static int parse_error(const struct token_position *p, const char *reason, const char *word)
{
    if (word == NULL)
        return err_set(p->err, ERR_BADARG, "%.100s:%u: %s", p->label, p->line, reason);
    return err_set(p->err, ERR_BADARG, "%.100s:%u: %s: \"%.64s\"", p->label, p->line, reason, word);
}

static int nomem(const struct token_position *p)
{
    return err_set(p->err, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
}

static const char *empty_if_null(const char *text)
{
    if (text == NULL)
        return "";
    return text;
}

/* ── parsing a line ── */

/* Adds a service name or a prefix pattern to the token's rights. Modifies `word`. */
static int add_pattern(const struct token_position *p, struct access_token *t, char *word, bool can_write)
{
    size_t len = strlen(word);
    bool is_prefix = len > 0 && word[len - 1] == '*';
    if (is_prefix) {
        len--;
        word[len] = '\0';
    }
    bool is_empty = len == 0 && !is_prefix;
    if (is_empty || len > SERVICE_NAME_MAX || strpbrk(word, "*?[\\=") != NULL)
        return parse_error(p, "expected a service name, or a prefix followed by '*'", word);
    struct pattern *patterns = realloc(t->patterns, (t->n + 1) * sizeof(*patterns));
    if (patterns == NULL)
        return nomem(p);
    t->patterns = patterns;
    struct pattern *added = &patterns[t->n++];
    *added = (struct pattern){.is_prefix = is_prefix, .can_write = can_write};
    label_fold(word, added->text);
    return 0;
}

/* Returns whether the word has the form read=SERVICES or write=SERVICES. */
static bool is_service_list(const char *word)
{
    return strncmp(word, "read=", strlen("read=")) == 0 || strncmp(word, "write=", strlen("write=")) == 0;
}

/* Returns the quota of the token that a word such as storage_quota=1g sets, or NULL for any other word. */
static uint64_t *quota_named_by(struct access_token *t, const char *word)
{
    if (strncmp(word, "storage_quota=", strlen("storage_quota=")) == 0)
        return &t->quota.storage_bytes;
    if (strncmp(word, "rate_quota=", strlen("rate_quota=")) == 0)
        return &t->quota.bytes_per_s;
    return NULL;
}

/* Parses the size in a word that quota_named_by has recognized. */
static int parse_quota(const struct token_position *p, const char *word, uint64_t *out)
{
    int rc = size_parse(strchr(word, '=') + 1, out);
    if (rc != 0 || *out == 0 || *out > QUOTA_MAX)
        return parse_error(p, "expected a number of bytes from 1 to 1024g, such as 512k or 256m", word);
    return 0;
}

/* Applies one word: admin, read=SERVICES, write=SERVICES or a quota. Modifies `word`. */
static int add_rights(const struct token_position *p, struct access_token *t, char *word)
{
    if (strcmp(word, "admin") == 0) {
        t->is_admin = true;
        return 0;
    }
    uint64_t *quota = quota_named_by(t, word);
    if (quota != NULL)
        return parse_quota(p, word, quota);
    if (!is_service_list(word)) /* The word may be a misplaced secret, which must not reach the log. */
        return parse_error(p, "expected read=SERVICES, write=SERVICES, admin, storage_quota=SIZE or rate_quota=SIZE",
                           NULL);
    char *services = word;
    const char *right = strsep(&services, "=");
    bool can_write = strcmp(right, "write") == 0;
    while (services != NULL) {
        int rc = add_pattern(p, t, strsep(&services, ","), can_write);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Returns the next word of a line, or NULL at its end or at a comment. */
static char *next_word(char **rest)
{
    if (*rest == NULL)
        return NULL;
    *rest += strspn(*rest, SPACES);
    if (**rest == '\0' || **rest == '#')
        return NULL;
    return strsep(rest, SPACES);
}

/* Appends `token` to the set, with the rights that the words of `rights` grant. Modifies `rights`. */
static int add_token(const struct token_position *p, struct access_tokens *all, struct access_token token, char *rights)
{
    struct access_token *list = realloc(all->list, (all->n + 1) * sizeof(*list));
    if (list == NULL)
        return nomem(p);
    all->list = list;
    struct access_token *t = &list[all->n++];
    *t = token;
    t->quota = default_quota;
    for (char *word = next_word(&rights); word != NULL; word = next_word(&rights)) {
        int rc = add_rights(p, t, word);
        if (rc != 0)
            return rc;
    }
    if (t->n == 0 && !t->is_admin)
        return parse_error(p, "expected NAME TOKEN RIGHTS", NULL);
    return 0;
}

/* Returns the last token with this secret, or NULL. It compares all tokens, so its duration does not reveal which. */
static const struct access_token *find(const struct access_tokens *t, const char *secret)
{
    const struct access_token *found = NULL;
    for (size_t i = 0; i < t->n; i++)
        if (access_secret_equals(t->list[i].secret, secret))
            found = &t->list[i];
    return found;
}

/* Returns whether a secret has an acceptable length. A word such as read=web is refused, because it means that the line
 * lacks its secret. */
static bool is_valid_secret(const char *secret)
{
    size_t len = strlen(secret);
    return len >= TOKEN_MIN && len <= TOKEN_MAX && !is_service_list(secret);
}

/* Adds the token on one line of the file, if the line has one. Modifies `line`. */
static int add_line(const struct token_position *p, struct access_tokens *all, char *line)
{
    struct access_token t = {.name = next_word(&line)};
    if (t.name == NULL)
        return 0;
    t.secret = next_word(&line);
    if (t.secret == NULL)
        return parse_error(p, "expected NAME TOKEN RIGHTS", NULL);
    if (strlen(t.name) > TOKEN_NAME_MAX)
        return parse_error(p, "the token name exceeds 63 characters", NULL);
    if (strcmp(t.secret, "-") == 0)
        return parse_error(p, "\"-\" is not a token; set the rights of clients without one in [access] anonymous",
                           NULL);
    if (!is_valid_secret(t.secret))
        return parse_error(
            p, "a token must have 8 to 255 characters and precede the rights; use `rollcall token create`", NULL);
    const struct access_token *other = find(all, t.secret);
    if (other != NULL)
        return parse_error(p, "duplicate token, already used by", other->name);
    return add_token(p, all, t, line);
}

/* ── the token set ── */

/* Copies the token file to the start of t->text, and adds its tokens. */
static int add_file(struct access_tokens *t, const struct access_sources *from, struct err *e)
{
    struct token_position p = {.label = from->path, .err = e};
    size_t n_before = t->n;
    memcpy(t->text, from->text, from->len);
    if (strlen(t->text) != from->len)
        return err_set(e, ERR_BADARG, "%.100s: the token file contains a NUL byte", from->path);
    char *rest = t->text;
    while (rest != NULL) {
        p.line++;
        int rc = add_line(&p, t, strsep(&rest, "\n"));
        if (rc != 0)
            return rc;
    }
    if (t->n == n_before)
        return err_set(e, ERR_BADARG, "%.100s: the token file contains no tokens", from->path);
    return 0;
}

int access_tokens_new(const struct access_sources *from, struct access_tokens **out, struct err *e)
{
    const struct token_position p = {.label = "[access] anonymous", .line = 1, .err = e};
    const char *password = empty_if_null(from->password);
    const char *anonymous = empty_if_null(from->anonymous);
    size_t file_size = from->len + 1;
    size_t password_size = strlen(password) + 1;
    *out = NULL;
    struct access_tokens *t = calloc(1, sizeof(*t) + file_size + password_size + strlen(anonymous) + 1);
    if (t == NULL)
        return nomem(&p);
    char *password_copy = strcpy(t->text + file_size, password);
    char *anonymous_copy = strcpy(password_copy + password_size, anonymous);
    char admin_rights[] = "admin";
    int rc = 0;
    if (anonymous[0] != '\0')
        rc = add_token(&p, t, (struct access_token){.name = ACTOR_ANONYMOUS, .secret = ""}, anonymous_copy);
    if (rc == 0 && from->text != NULL)
        rc = add_file(t, from, e);
    if (rc == 0 && password[0] != '\0') /* last, so that it takes precedence over a token with the same secret */
        rc = add_token(&p, t, (struct access_token){.name = PASSWORD_NAME, .secret = password_copy}, admin_rights);
    if (rc != 0) {
        access_tokens_free(t);
        return rc;
    }
    *out = t;
    return 0;
}

void access_tokens_free(struct access_tokens *t)
{
    if (t == NULL)
        return;
    for (size_t i = 0; i < t->n; i++)
        free(t->list[i].patterns);
    free(t->list);
    free(t);
}

bool access_quota(const struct access_tokens *t, const char *name, struct quota *out)
{
    if (t == NULL)
        return false;
    struct quota largest = {0};
    for (size_t i = 0; i < t->n; i++) {
        const struct access_token *token = &t->list[i];
        if (strcmp(token->name, name) != 0)
            continue;
        if (token->is_admin)
            return false;
        largest.storage_bytes = MAX(largest.storage_bytes, token->quota.storage_bytes);
        largest.bytes_per_s = MAX(largest.bytes_per_s, token->quota.bytes_per_s);
    }
    bool is_known = largest.storage_bytes > 0;
    *out = is_known ? largest : default_quota;
    return true;
}

/* ── clients ── */

/* The token of every client while access control is off. */
static const struct access_token unrestricted = {.name = ACTOR_ANONYMOUS, .secret = "", .is_admin = true};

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

void access_login(struct access_client *c, const struct access_tokens *t, const char *secret)
{
    if (t == NULL)
        c->token = &unrestricted;
    else
        c->token = find(t, empty_if_null(secret));
    snprintf(c->actor, sizeof(c->actor), "%s %s %s", access_name(c), c->address, c->is_http ? "http" : "resp");
}

struct actor_fields actor_split(const char *actor)
{
    struct actor_fields f = {.token = ""};
    if (actor != NULL)
        (void)sscanf(actor, "%63s %45s %7s", f.token, f.client, f.interface);
    return f;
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
        access_login(c, t, old->secret);
        if (c->token != NULL)
            return has_same_rights(old, c->token);
    }
    access_login(c, t, NULL);
    return false;
}

bool access_is_authenticated(const struct access_client *c)
{
    return c->token != NULL && c->token->secret[0] != '\0';
}

const char *access_name(const struct access_client *c)
{
    if (c->token == NULL)
        return ACTOR_ANONYMOUS;
    return c->token->name;
}

static bool pattern_matches(const struct pattern *p, const char *folded)
{
    if (p->is_prefix)
        return strncmp(p->text, folded, strlen(p->text)) == 0;
    return strcmp(p->text, folded) == 0;
}

/* Returns whether a pattern of the token grants RIGHT_READ or RIGHT_WRITE to the service. */
static bool has_service_right(const struct access_token *t, enum access_right right, const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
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
        return t->is_admin || has_service_right(t, right, service);
    case RIGHT_ADMIN:
        return t->is_admin;
    default: /* A table row that names no right has 0. */
        return false;
    }
}

const char *access_author(const struct access_client *c, const char *given, char out[AUTHOR_SIZE])
{
    if (given == NULL)
        given = AUTHOR_ADMIN; /* The client gets as much as it may. */
    if (author_check(given, NULL) != 0)
        return given; /* spec_new reports the error. */
    enum probe_reach requested = author_reach(given);
    if (c->token == &unrestricted && !c->is_local && requested > REACH_NETWORK)
        return AUTHOR_NO_TOKEN;
    if (access_allows(c, RIGHT_ADMIN, NULL))
        return given;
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
        return access_allows(c, RIGHT_ADMIN, NULL);
    return strcmp(token, access_name(c)) == 0;
}
