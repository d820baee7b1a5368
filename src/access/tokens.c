/* The token file is parsed at startup and on reload. Lookup is a linear search, because servers have few tokens. */
#include "access/access.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "spec/spec.h"

#define TOKEN_MIN 8 /* bytes; shorter tokens can be guessed */
#define TOKEN_MAX 255
#define BLANKS    " \t\r"

struct pattern {
    char text[SERVICE_NAME_MAX + 1]; /* normalized with label_fold, without the trailing '*' */
    bool is_prefix, can_write;
};

struct access_token {
    const char *name, *secret; /* `secret` is "" for the anonymous token */
    bool is_admin, is_http_only;
    struct pattern *patterns;
    size_t n;
};

struct access_tokens {
    struct access_token *list;
    size_t n;
    char text[]; /* copy of the sources, which the tokens point into */
};

struct token_position {
    const char *label;
    unsigned line;
    struct err *err;
};

static int parse_error(const struct token_position *p, const char *reason, const char *word)
{
    return err_set(p->err, ERR_BADARG, "%.100s:%u: %s%s%.64s%s", p->label, p->line, reason, word != NULL ? ": \"" : "",
                   word != NULL ? word : "", word != NULL ? "\"" : "");
}

static int nomem(const struct token_position *p)
{
    return err_set(p->err, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
}

/* ── parsing a line ── */

static int add_pattern(const struct token_position *p, struct access_token *t, char *word, bool can_write)
{
    size_t len = strlen(word);
    struct pattern *patterns = realloc(t->patterns, (t->n + 1) * sizeof(*patterns));
    if (patterns == NULL)
        return nomem(p);
    t->patterns = patterns;
    struct pattern *new = &patterns[t->n++];
    *new = (struct pattern){.is_prefix = len > 0 && word[len - 1] == '*', .can_write = can_write};
    len -= new->is_prefix;
    word[len] = '\0';
    if (len > SERVICE_NAME_MAX || strpbrk(word, "*?[\\=") != NULL || (len == 0 && !new->is_prefix))
        return parse_error(p, "expected a service name, or a prefix followed by '*'", word);
    label_fold(word, new->text);
    return 0;
}

static int add_rights(const struct token_position *p, struct access_token *t, char *word)
{
    if (strcmp(word, "admin") == 0) {
        t->is_admin = true;
        return 0;
    }
    bool can_write = strncmp(word, "write=", 6) == 0;
    if (!can_write && strncmp(word, "read=", 5) != 0)
        /* The word may be a misplaced secret, which must not reach the log. */
        return parse_error(p, "expected read=SERVICES, write=SERVICES or admin", NULL);
    char *at = word + (can_write ? 6 : 5);
    int rc = 0;
    while (rc == 0 && at != NULL) {
        char *next = strchr(at, ',');
        if (next != NULL)
            *next++ = '\0';
        rc = add_pattern(p, t, at, can_write);
        at = next;
    }
    return rc;
}

/* Returns the next word of a line, or NULL at its end or at a comment. */
static char *next_word(char **rest)
{
    if (*rest == NULL)
        return NULL;
    *rest += strspn(*rest, BLANKS);
    return **rest == '\0' || **rest == '#' ? NULL : strsep(rest, BLANKS);
}

static int add_token(const struct token_position *p, struct access_tokens *all, struct access_token token, char *rights)
{
    struct access_token *list = realloc(all->list, (all->n + 1) * sizeof(*list));
    if (list == NULL)
        return nomem(p);
    all->list = list;
    struct access_token *t = &list[all->n++];
    *t = token;
    int rc = 0;
    for (char *word; rc == 0 && (word = next_word(&rights)) != NULL;)
        rc = add_rights(p, t, word);
    return rc == 0 && t->n == 0 && !t->is_admin ? parse_error(p, "expected NAME TOKEN RIGHTS", NULL) : rc;
}

static const struct access_token *find(const struct access_tokens *t, const char *secret)
{
    const struct access_token *found = NULL;
    for (size_t i = 0; i < t->n; i++)
        if (access_secret_equals(t->list[i].secret, secret))
            found = &t->list[i];
    return found;
}

static int add_line(const struct token_position *p, struct access_tokens *all, char *line, bool has_password)
{
    struct access_token t = {.name = next_word(&line)};
    if (t.name == NULL)
        return 0;
    if ((t.secret = next_word(&line)) == NULL)
        return parse_error(p, "expected NAME TOKEN RIGHTS", NULL);
    if (strlen(t.name) > TOKEN_NAME_MAX)
        return parse_error(p, "the token name exceeds 63 characters", NULL);
    if (strcmp(t.secret, "-") == 0) {
        t.secret = "";
        t.is_http_only = has_password; /* A file written for HTTP must not open a port that the password protects. */
    } else if (strlen(t.secret) < TOKEN_MIN || strlen(t.secret) > TOKEN_MAX || strncmp(t.secret, "read=", 5) == 0 ||
               strncmp(t.secret, "write=", 6) == 0) {
        return parse_error(
            p, "a token must have 8 to 255 characters and precede the rights; use `rollcall token create`", NULL);
    }
    const struct access_token *other = find(all, t.secret);
    return other != NULL ? parse_error(p, "duplicate token, already used by", other->name) : add_token(p, all, t, line);
}

/* ── the token set ── */

static int add_file(struct access_tokens *t, const struct access_sources *from, struct err *e)
{
    struct token_position p = {.label = from->path, .err = e};
    size_t n_before = t->n;
    int rc = 0;
    memcpy(t->text, from->text, from->len);
    if (strlen(t->text) != from->len)
        return err_set(e, ERR_BADARG, "%.100s: the token file contains a NUL byte", from->path);
    for (char *rest = t->text; rc == 0 && rest != NULL;) {
        p.line++;
        rc = add_line(&p, t, strsep(&rest, "\n"), from->password != NULL);
    }
    return rc == 0 && t->n == n_before ? err_set(e, ERR_BADARG, "%.100s: the token file contains no tokens", from->path)
                                       : rc;
}

int access_tokens_new(const struct access_sources *from, struct access_tokens **out, struct err *e)
{
    const struct token_position p = {.label = "[access] anonymous", .line = 1, .err = e};
    const char *password = from->password != NULL ? from->password : "";
    const char *anonymous = from->anonymous != NULL ? from->anonymous : "";
    struct access_tokens *t = calloc(1, sizeof(*t) + from->len + strlen(password) + strlen(anonymous) + 3);
    if (t == NULL)
        return nomem(&p);
    char *secret = t->text + from->len + 1, *rights = strcpy(stpcpy(secret, password) + 1, anonymous);
    int rc = rights[0] != '\0' ? add_token(&p, t, (struct access_token){.name = "anonymous", .secret = ""}, rights) : 0;
    if (rc == 0 && from->text != NULL)
        rc = add_file(t, from, e);
    if (rc == 0 && secret[0] != '\0') /* last, so that it takes precedence over a token with the same secret */
        rc = add_token(&p, t, (struct access_token){.name = PASSWORD_NAME, .secret = secret}, (char[]){"admin"});
    if (rc != 0)
        access_tokens_free(t);
    *out = rc == 0 ? t : NULL;
    return rc;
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

/* ── clients ── */

static const struct access_token unrestricted = {.name = "anonymous", .secret = "", .is_admin = true};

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
    c->token = t != NULL ? find(t, secret != NULL ? secret : "") : &unrestricted;
    if (c->token != NULL && c->token->is_http_only && !c->is_http)
        c->token = NULL;
    snprintf(c->actor, sizeof(c->actor), "%s %s %s", access_name(c), c->address, c->is_http ? "http" : "resp");
}

struct actor_fields actor_split(const char *actor)
{
    struct actor_fields f = {.token = ""};
    if (actor != NULL)
        (void)sscanf(actor, "%63s %45s %7s", f.token, f.client, f.interface);
    return f;
}

bool access_reload(struct access_client *c, const struct access_tokens *t)
{
    const struct access_token *old = c->token;
    access_login(c, t, old != NULL ? old->secret : NULL);
    const struct access_token *new = c->token;
    if (new == NULL)
        access_login(c, t, NULL);
    return old != NULL && new != NULL && old->is_admin == new->is_admin && old->n == new->n &&
           (old->n == 0 || memcmp(old->patterns, new->patterns, old->n * sizeof(*old->patterns)) == 0);
}

bool access_is_authenticated(const struct access_client *c)
{
    return c->token != NULL && c->token->secret[0] != '\0';
}

const char *access_name(const struct access_client *c)
{
    return c->token != NULL ? c->token->name : "anonymous";
}

bool access_allows(const struct access_client *c, enum access_right right, const char *service)
{
    const struct access_token *t = c->token;
    char folded[SERVICE_NAME_MAX + 1];
    if (right <= RIGHT_NONE || t == NULL)
        return right == RIGHT_NONE;
    if (t->is_admin || (right != RIGHT_READ && right != RIGHT_WRITE))
        return t->is_admin || right != RIGHT_ADMIN;
    bool is_one = service != NULL && strlen(service) <= SERVICE_NAME_MAX && !service_name_is_internal(service);
    label_fold(is_one ? service : "*", folded);
    for (size_t i = 0; i < t->n; i++) {
        const struct pattern *p = &t->patterns[i];
        bool matches = p->is_prefix ? strncmp(p->text, folded, strlen(p->text)) == 0 : strcmp(p->text, folded) == 0;
        if (matches && (p->can_write || right == RIGHT_READ))
            return true;
    }
    return false;
}

const char *access_author(const struct access_client *c, const char *given, char out[AUTHOR_SIZE])
{
    if (c->token == &unrestricted && !c->is_local && (given == NULL || author_check(given, NULL) == 0))
        return author_reach(given) == REACH_NETWORK ? given : AUTHOR_NO_TOKEN;
    if (access_allows(c, RIGHT_ADMIN, NULL) || (given != NULL && author_check(given, NULL) != 0))
        return given; /* spec_new reports an invalid one. */
    _Static_assert(sizeof("remote:") + TOKEN_NAME_MAX <= AUTHOR_SIZE, "every token name fits");
    strcpy(stpcpy(out, c->is_local && author_reach(given) >= REACH_LOOPBACK ? "local:" : "remote:"), access_name(c));
    return out;
}

bool access_is_author(const struct access_client *c, const struct instance_spec *d)
{
    return spec_token(d) != NULL ? strcmp(spec_token(d), access_name(c)) == 0 : access_allows(c, RIGHT_ADMIN, NULL);
}
