/* The token file is parsed at startup and on reload. Lookup is a linear search, because servers have few tokens. */
#include "http/tokens.h"

#include <stdlib.h>
#include <string.h>

#define WORDS_MAX 4

struct pattern {
    char text[SERVICE_NAME_MAX + 1]; /* normalized with label_fold, without the trailing '*' */
    bool is_prefix, can_write;
};

struct http_token {
    char name[64], secret[HTTP_TOKEN_MAX + 1]; /* `secret` is "" for the anonymous token */
    struct pattern *patterns;
    size_t n;
};

struct http_tokens {
    struct http_token *list;
    size_t n;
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

static int add_pattern(const struct token_position *p, struct http_token *t, char *word, bool can_write)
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
    if (len > SERVICE_NAME_MAX || strchr(word, '*') != NULL || (len == 0 && !new->is_prefix))
        return parse_error(p, "expected a service name, or a prefix followed by '*'", word);
    label_fold(word, new->text);
    return 0;
}

static int add_rights(const struct token_position *p, struct http_token *t, char *word)
{
    bool can_write = strncmp(word, "write=", 6) == 0;
    if (!can_write && strncmp(word, "read=", 5) != 0)
        return parse_error(p, "expected read=SERVICES or write=SERVICES", word);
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

static int set_secret(const struct token_position *p, const struct http_tokens *all, struct http_token *t,
                      const char *word)
{
    size_t len = strlen(word);
    if (strcmp(word, "-") == 0)
        len = 0;
    else if (len < HTTP_TOKEN_MIN || len > HTTP_TOKEN_MAX)
        return parse_error(p, "a token must have 8 to 255 characters (try `uuidgen`), or be '-' for anonymous requests",
                           NULL);
    memcpy(t->secret, word, len);
    for (size_t i = 0; i + 1 < all->n; i++)
        if (strcmp(all->list[i].secret, t->secret) == 0)
            return parse_error(p, "duplicate token, already used by", all->list[i].name);
    return 0;
}

static int add_line(const struct token_position *p, struct http_tokens *all, char *line)
{
    char *words[WORDS_MAX + 1], *rest = line;
    size_t n = 0;
    for (;;) {
        rest += strspn(rest, " \t\r");
        if (*rest == '\0' || *rest == '#' || n > WORDS_MAX)
            break;
        words[n++] = rest;
        rest += strcspn(rest, " \t\r");
        if (*rest != '\0')
            *rest++ = '\0';
    }
    if (n == 0)
        return 0;
    if (n < 3 || n > WORDS_MAX)
        return parse_error(p, "expected NAME TOKEN [read=SERVICES] [write=SERVICES]", NULL);
    struct http_token *list = realloc(all->list, (all->n + 1) * sizeof(*list));
    if (list == NULL)
        return nomem(p);
    all->list = list;
    struct http_token *t = &list[all->n++];
    memset(t, 0, sizeof(*t));
    if (strlen(words[0]) >= sizeof(t->name))
        return parse_error(p, "the token name is too long", words[0]);
    memcpy(t->name, words[0], strlen(words[0]) + 1);
    int rc = set_secret(p, all, t, words[1]);
    for (size_t i = 2; rc == 0 && i < n; i++)
        rc = add_rights(p, t, words[i]);
    return rc;
}

/* ── parsing the file ── */

int http_tokens_parse(const char *text, size_t len, const char *label, struct http_tokens **out, struct err *e)
{
    struct token_position p = {.label = label, .err = e};
    struct http_tokens *t = calloc(1, sizeof(*t));
    char *copy = malloc(len + 1);
    int rc = t == NULL || copy == NULL ? nomem(&p) : 0;
    if (rc == 0) {
        memcpy(copy, text, len);
        copy[len] = '\0';
        if (strlen(copy) != len)
            rc = err_set(e, ERR_BADARG, "%.100s: the token file contains a NUL byte", label);
    }
    for (char *line = copy; rc == 0 && line != NULL;) {
        char *next = strchr(line, '\n');
        if (next != NULL)
            *next++ = '\0';
        p.line++;
        rc = add_line(&p, t, line);
        line = next;
    }
    if (rc == 0 && t->n == 0)
        rc = err_set(e, ERR_BADARG, "%.100s: the token file contains no tokens", label);
    free(copy);
    if (rc != 0) {
        http_tokens_free(t);
        return rc;
    }
    *out = t;
    return 0;
}

void http_tokens_free(struct http_tokens *t)
{
    if (t == NULL)
        return;
    for (size_t i = 0; i < t->n; i++)
        free(t->list[i].patterns);
    free(t->list);
    free(t);
}

/* ── requests ── */

/* Compares in constant time, so that timing does not reveal how many bytes matched. */
static bool secret_matches(const char *secret, const char *candidate, size_t len)
{
    unsigned char differ = 0;
    if (strlen(secret) != len)
        return false;
    for (size_t i = 0; i < len; i++)
        differ |= (unsigned char)(secret[i] ^ candidate[i]);
    return differ == 0;
}

const struct http_token *http_tokens_find(const struct http_tokens *t, const char *token)
{
    const struct http_token *found = NULL;
    size_t len = token != NULL ? strlen(token) : 0;
    for (size_t i = 0; i < t->n; i++)
        if (secret_matches(t->list[i].secret, token != NULL ? token : "", len))
            found = &t->list[i];
    return found;
}

bool http_token_allows(const struct http_token *t, enum http_right right, const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
    if (right == RIGHT_NONE || right == RIGHT_ANY)
        return right == RIGHT_NONE || t->n > 0;
    if (service == NULL || strlen(service) > SERVICE_NAME_MAX)
        return false;
    label_fold(service, folded);
    for (size_t i = 0; i < t->n; i++) {
        const struct pattern *p = &t->patterns[i];
        bool matches = p->is_prefix ? strncmp(p->text, folded, strlen(p->text)) == 0 : strcmp(p->text, folded) == 0;
        if (matches && (p->can_write || right == RIGHT_READ))
            return true;
    }
    return false;
}
