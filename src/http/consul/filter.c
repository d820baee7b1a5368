/* Parses and evaluates the expression in one pass, again for each element, because filtered lists are usually short.
 *
 *     or_expr := and_expr { "or" and_expr }          and_expr := term { "and" term }
 *     term    := "not" term | "(" or_expr ")" | value ["not"] "in" selector | selector test
 *     test    := ("==" | "!=") value | ["not"] "contains" value | "is" ["not"] "empty"
 *
 * Expressions that are malformed, too long or nested too deeply are rejected. */
#include "http/consul/filter.h"

#include <jansson.h>
#include <stdio.h>

#define DEPTH_MAX 32
#define WORD_MAX  256
#define TEXT_MAX  1024 /* filter length limit; parsing it for each element blocks the control thread */

struct filter_parser {
    const char *at;
    const json_t *element;
    unsigned depth;
    bool is_invalid;
    char word[WORD_MAX]; /* the most recently read token */
    bool is_quoted;
};

static bool eval_or(struct filter_parser *r);

/* ── tokens ── */

static void skip_spaces(struct filter_parser *r)
{
    r->at += strspn(r->at, " \t\n");
}

static void set_word(struct filter_parser *r, const char *from, size_t len)
{
    if (len >= WORD_MAX) {
        r->is_invalid = true;
        len = 0;
    }
    memcpy(r->word, from, len);
    r->word[len] = '\0';
}

/* Reads a quoted string, or a token that ends at white space or an operator, into r->word. */
static bool word(struct filter_parser *r)
{
    skip_spaces(r);
    r->is_quoted = *r->at == '"' || *r->at == '`';
    if (r->is_quoted) {
        const char *from = r->at + 1, *end = strchr(from, *r->at);
        if (end == NULL)
            return false;
        set_word(r, from, (size_t)(end - from));
        r->at = end + 1;
        return true;
    }
    size_t len = 0;
    while (r->at[len] != '\0' && strchr(" \t\n()=!", r->at[len]) == NULL) {
        const char *end = r->at[len] == '[' ? strchr(r->at + len, ']') : NULL;
        len = end != NULL ? (size_t)(end - r->at) + 1 : len + 1;
    }
    set_word(r, r->at, len);
    r->at += len;
    return len > 0;
}

static bool consume(struct filter_parser *r, const char *text)
{
    size_t len = strlen(text);
    skip_spaces(r);
    bool is_name = text[0] >= 'a' && text[0] <= 'z';
    if (strncmp(r->at, text, len) != 0 || (is_name && r->at[len] != '\0' && strchr(" \t\n(\"`", r->at[len]) == NULL))
        return false;
    r->at += len;
    return true;
}

/* ── values ── */

/* Resolves the selector in r->word, such as Service.Port or Meta["a.b"], and clobbers it. Returns NULL if absent. */
static const json_t *resolve_selector(struct filter_parser *r)
{
    const json_t *at = r->element;
    char *name = r->word;
    while (at != NULL && *name != '\0') {
        size_t len = strcspn(name, ".[");
        char end = name[len];
        if (name[0] == '[') {
            char *close = strchr(name, ']');
            size_t quoted = close != NULL && name[1] == '"' && close > name + 2;
            if (close == NULL)
                return NULL;
            *(close - quoted) = '\0';
            at = json_object_get(at, name + 1 + quoted);
            name = close + 1 + (close[1] == '.');
            continue;
        }
        name[len] = '\0';
        at = json_object_get(at, name);
        if (end == '[') {
            name[len] = '[';
            name += len;
        } else {
            name += len + (end == '.');
        }
    }
    return at;
}

static bool is_equal(const json_t *value, const char *text)
{
    char number[32];
    if (json_is_integer(value)) {
        snprintf(number, sizeof(number), "%" JSON_INTEGER_FORMAT, json_integer_value(value));
        return strcmp(number, text) == 0;
    }
    if (json_is_boolean(value))
        return strcmp(json_is_true(value) ? "true" : "false", text) == 0;
    return json_is_string(value) && strcmp(json_string_value(value), text) == 0;
}

/* Tests for an array element, an object key or a substring, depending on the type of `value`. */
static bool contains(const json_t *value, const char *text)
{
    for (size_t i = 0; i < json_array_size(value); i++)
        if (is_equal(json_array_get(value, i), text))
            return true;
    return json_object_get(value, text) != NULL ||
           (json_is_string(value) && strstr(json_string_value(value), text) != NULL);
}

static bool is_empty(const json_t *value)
{
    return json_array_size(value) + json_object_size(value) + json_string_length(value) == 0;
}

/* ── expressions ── */

static bool syntax_error(struct filter_parser *r)
{
    r->is_invalid = true;
    return false;
}

/* Evaluates the operator and operand that follow a selector. */
static bool eval_test(struct filter_parser *r, const json_t *value)
{
    if (consume(r, "is")) {
        bool is_negated = consume(r, "not");
        return consume(r, "empty") ? is_empty(value) != is_negated : syntax_error(r);
    }
    bool is_negated = consume(r, "!=");
    if (is_negated || consume(r, "=="))
        return word(r) ? is_equal(value, r->word) != is_negated : syntax_error(r);
    is_negated = consume(r, "not");
    if (consume(r, "contains"))
        return word(r) ? contains(value, r->word) != is_negated : syntax_error(r);
    return syntax_error(r);
}

static bool eval_comparison(struct filter_parser *r)
{
    char value[WORD_MAX];
    if (!word(r))
        return syntax_error(r);
    const char *after = r->at;
    bool is_negated = consume(r, "not");
    if (consume(r, "in")) {
        memcpy(value, r->word, sizeof(value));
        return word(r) ? contains(resolve_selector(r), value) != is_negated : syntax_error(r);
    }
    r->at = after;
    return r->is_quoted ? syntax_error(r) : eval_test(r, resolve_selector(r));
}

static bool eval_term(struct filter_parser *r)
{
    bool result;
    if (r->is_invalid || ++r->depth > DEPTH_MAX)
        return syntax_error(r);
    if (consume(r, "not")) {
        result = !eval_term(r);
    } else if (consume(r, "(")) {
        result = eval_or(r);
        if (!consume(r, ")"))
            return syntax_error(r);
    } else {
        result = eval_comparison(r);
    }
    r->depth--;
    return result;
}

static bool eval_and(struct filter_parser *r)
{
    bool result = eval_term(r);
    while (!r->is_invalid && consume(r, "and"))
        result = eval_term(r) && result;
    return result;
}

static bool eval_or(struct filter_parser *r)
{
    bool result = eval_and(r);
    while (!r->is_invalid && consume(r, "or"))
        result = eval_and(r) || result;
    return result;
}

static bool evaluate(const char *text, const json_t *element, bool *is_invalid)
{
    struct filter_parser r = {.at = text, .element = element};
    bool result = eval_or(&r);
    skip_spaces(&r);
    *is_invalid = r.is_invalid || *r.at != '\0';
    return result && !*is_invalid;
}

int http_filter_check(const char *text, struct err *e)
{
    bool is_invalid = false;
    if (text != NULL && strlen(text) > TEXT_MAX)
        return err_set(e, ERR_BADARG, "the filter exceeds %d bytes", TEXT_MAX);
    if (text != NULL && text[0] != '\0')
        (void)evaluate(text, NULL, &is_invalid);
    return is_invalid ? err_set(e, ERR_BADARG, "Failed to create boolean expression evaluator: \"%.100s\"", text) : 0;
}

/* ── elements ── */

struct http_mark http_filter_mark(const struct json *j)
{
    return (struct http_mark){.before = *j, .len = j->out->len};
}

/* Skips a leading comma, white space and member name. Returns the start of the JSON value. */
static const char *value_of(const char *at)
{
    at += strspn(at, ", \n");
    if (*at != '"')
        return at;
    for (at++; *at != '"'; at++)
        at += *at == '\\';
    return at + 1 + strspn(at + 1, ": ");
}

void http_filter_apply(const char *text, struct json *j, const struct http_mark *mark)
{
    bool is_invalid;
    if (text == NULL || text[0] == '\0' || j->out->failed)
        return;
    json_t *element = json_loads(value_of(buf_cstr(j->out) + mark->len), JSON_DECODE_ANY, NULL);
    bool matches = element != NULL && evaluate(text, element, &is_invalid);
    json_decref(element);
    if (!matches) {
        j->out->len = mark->len;
        *j = mark->before;
    }
}
