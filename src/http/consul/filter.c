/* Parses and evaluates the expression in one pass, again for each element, because filtered lists are usually short.
 *
 *     or_expr := and_expr { "or" and_expr }          and_expr := term { "and" term }
 *     term    := "not" term | "(" or_expr ")" | value ["not"] "in" selector | selector test
 *     test    := ("==" | "!=") value | ["not"] ("contains" | "matches") value | "is" ["not"] "empty"
 *
 * Evaluation never short-circuits, so a pass without an element finds every error. */
#include "http/consul/filter.h"

#include <jansson.h>
#include <stdlib.h>

#include "base/text/ascii.h"
#include "http/consul/regex.h"

#define DEPTH_MAX   32
#define PARTS_MAX   6    /* names in a selector */
#define TEXT_MAX    1024 /* filter length limit; parsing it for each element blocks the control thread */
#define REGEXES_MAX 4    /* bounds the time for matching one element */

struct filter_parser {
    const char *at;
    const struct http_selector *selectors;
    const json_t *element;
    unsigned depth, n_regexes;
    const char *error, *error_at;       /* the first error and its position, or NULL */
    const char *test_at;                /* start of the current test */
    char words[2 * TEXT_MAX + 2], *end; /* the decoded names and value of the current test, each with a NUL */
};

enum test_operator { TEST_EQUAL, TEST_CONTAINS, TEST_EMPTY, TEST_MATCHES };

struct test {
    const char *names[PARTS_MAX]; /* the selector */
    enum http_selector_type types[PARTS_MAX];
    size_t n;
    enum test_operator op;
    bool is_negated;
    const char *value;
    long long number; /* the value, for a number or a boolean */
    struct regex *regex;
};

static bool eval_or(struct filter_parser *r);

static bool fail(struct filter_parser *r, const char *error)
{
    if (r->error == NULL) {
        r->error = error;
        r->error_at = r->test_at;
    }
    return false;
}

/* ── tokens ── */

static void skip_spaces(struct filter_parser *r)
{
    r->at += strspn(r->at, " \t\n");
}

/* Decodes the escape sequence after a backslash. */
static char read_escape(struct filter_parser *r)
{
    static const char names[] = "\\\"nrt", values[] = "\\\"\n\r\t";
    const char *name = memchr(names, *r->at, sizeof(names) - 1);
    int high = *r->at == 'x' ? ascii_hex_value(r->at[1]) : -1, low = high < 0 ? -1 : ascii_hex_value(r->at[2]);
    if (name == NULL && (low < 0 || high + low == 0))
        return (char)fail(r, "unsupported escape sequence; quote the value with backticks");
    r->at += name != NULL ? 1 : 3;
    return name != NULL ? values[name - names] : (char)(16 * high + low);
}

/* Reads a quoted string, or a token that ends before one of `delimiters`, into r->words. */
static const char *read_word(struct filter_parser *r, const char *delimiters)
{
    const char *word = r->end;
    char quote = *r->at == '"' || *r->at == '`' ? *r->at++ : '\0';
    while (*r->at != '\0' && (quote != '\0' ? *r->at != quote : strchr(delimiters, *r->at) == NULL)) {
        char c = *r->at++;
        *r->end++ = c == '\\' && quote == '"' ? read_escape(r) : c;
    }
    if (quote != '\0' ? *r->at != quote : r->end == word)
        fail(r, "expected a name, a value or a closing quote");
    else
        r->at += quote != '\0';
    *r->end++ = '\0';
    return word;
}

static const char *read_value(struct filter_parser *r)
{
    skip_spaces(r);
    return read_word(r, " \t\n()=!");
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

static bool is_listed(const char *names, const char *name)
{
    for (size_t len; *names != '\0'; names += len + (names[len] == ' ')) {
        len = strcspn(names, " ");
        if (strncmp(names, name, len) == 0 && name[len] == '\0')
            return true;
    }
    return false;
}

int http_parse_bool(const char *text)
{
    return is_listed("1 t T true True TRUE", text) ? 1 : is_listed("0 f F false False FALSE", text) ? 0 : -1;
}

/* ── parsing a test ── */

/* Reads a selector such as Service.Port or Meta["a.b"], and looks up the type of each name. */
static bool read_selector(struct filter_parser *r, struct test *t)
{
    const struct http_selector *row = r->selectors;
    skip_spaces(r);
    for (char separator = '.';; separator = *r->at++) {
        const char *name = read_word(r, " \t\n()=!.[]");
        bool is_key = t->n > 0 && t->types[t->n - 1] == SELECT_MAP;
        while (!is_key && row != NULL && row->names != NULL && !is_listed(row->names, name))
            row++;
        if (row == NULL || row->names == NULL || t->n == PARTS_MAX || (separator == '[' && !consume(r, "]")))
            return fail(r, "unknown selector for this endpoint");
        t->names[t->n] = name;
        t->types[t->n++] = row->type;
        row = row->members;
        if (*r->at != '.' && *r->at != '[')
            return true;
    }
}

/* Reads the operator and the value that follow a selector. */
static bool read_operator(struct filter_parser *r, struct test *t)
{
    bool has_is = consume(r, "is");
    t->is_negated = consume(r, "not");
    if (has_is) {
        t->op = TEST_EMPTY;
        return consume(r, "empty") || fail(r, "expected \"is empty\" or \"is not empty\"");
    }
    if (consume(r, "contains"))
        t->op = TEST_CONTAINS;
    else if (consume(r, "matches"))
        t->op = TEST_MATCHES;
    else if (!t->is_negated && ((t->is_negated = consume(r, "!=")) || consume(r, "==")))
        t->op = TEST_EQUAL;
    else
        return fail(r, "expected ==, !=, in, contains, matches or is empty");
    t->value = read_value(r);
    return true;
}

static bool read_test(struct filter_parser *r, struct test *t)
{
    r->end = r->words;
    t->value = read_value(r);
    t->is_negated = consume(r, "not");
    t->op = TEST_CONTAINS;
    if (consume(r, "in"))
        return read_selector(r, t);
    r->at = r->test_at;
    r->end = r->words;
    return read_selector(r, t) && read_operator(r, t);
}

/* Checks the operator against the selector's type, and converts the value to that type. */
static bool prepare_test(struct filter_parser *r, struct test *t)
{
    static const unsigned types[] = {
        [TEST_EQUAL] = 1 << SELECT_STRING | 1 << SELECT_NUMBER | 1 << SELECT_BOOL,
        [TEST_CONTAINS] = 1 << SELECT_STRING | 1 << SELECT_STRINGS | 1 << SELECT_MAP,
        [TEST_EMPTY] = 1 << SELECT_STRINGS | 1 << SELECT_MAP | 1 << SELECT_OBJECTS,
        [TEST_MATCHES] = 1 << SELECT_STRING,
    };
    enum http_selector_type type = t->types[t->n - 1];
    char *end;
    if ((types[t->op] >> type & 1) == 0)
        return fail(r, "the selector's type does not support this operator");
    t->number = strtoll(t->value, &end, 0);
    if (type == SELECT_NUMBER && (end == t->value || *end != '\0'))
        return fail(r, "expected an integer");
    if (type == SELECT_BOOL && (t->number = http_parse_bool(t->value)) < 0)
        return fail(r, "expected true or false");
    if (t->op == TEST_MATCHES && ++r->n_regexes > REGEXES_MAX)
        return fail(r, "too many regular expressions");
    return t->op != TEST_MATCHES || regex_compile(t->regex, t->value) ||
           fail(r, "invalid, unsupported or too long regular expression");
}

/* ── evaluating a test ── */

/* Applies the operator without its negation. An absent `value` is the zero value of its type. */
static bool test_value(const struct test *t, const json_t *value)
{
    const char *text = json_is_string(value) ? json_string_value(value) : "";
    if (t->op == TEST_MATCHES)
        return regex_search(t->regex, text);
    if (t->types[t->n - 1] == SELECT_STRING)
        return t->op == TEST_EQUAL ? strcmp(text, t->value) == 0 : strstr(text, t->value) != NULL;
    if (t->op == TEST_EQUAL)
        return (json_is_true(value) ? 1 : json_integer_value(value)) == t->number;
    if (t->op == TEST_EMPTY)
        return json_array_size(value) + json_object_size(value) == 0;
    for (size_t i = 0; i < json_array_size(value); i++)
        if (strcmp(json_string_value(json_array_get(value, i)), t->value) == 0)
            return true;
    return json_object_get(value, t->value) != NULL;
}

/* Follows the selector from its name number `k`, which is a member of `parent`. */
static bool test_member(const struct test *t, const json_t *parent, size_t k)
{
    const json_t *value = json_object_get(parent, t->names[k]);
    if (value == NULL && k > 0 && t->types[k - 1] == SELECT_MAP)
        return t->is_negated || t->op == TEST_MATCHES; /* in Consul, a missing key matches any regular expression */
    if (k + 1 == t->n)
        return test_value(t, value) != t->is_negated;
    if (t->types[k] != SELECT_OBJECTS)
        return test_member(t, value, k + 1);
    for (size_t i = 0; i < json_array_size(value); i++)
        if (test_member(t, json_array_get(value, i), k + 1))
            return true;
    return false;
}

/* ── expressions ── */

static bool eval_comparison(struct filter_parser *r)
{
    struct regex regex;
    struct test t = {.regex = &regex};
    skip_spaces(r);
    r->test_at = r->at;
    return read_test(r, &t) && prepare_test(r, &t) && test_member(&t, r->element, 0);
}

static bool eval_term(struct filter_parser *r)
{
    bool result;
    if (++r->depth > DEPTH_MAX)
        return fail(r, "the expression is nested too deeply");
    if (consume(r, "not")) {
        result = !eval_term(r);
    } else if (consume(r, "(")) {
        result = eval_or(r);
        if (!consume(r, ")"))
            return fail(r, "missing closing parenthesis");
    } else {
        result = eval_comparison(r);
    }
    r->depth--;
    return result;
}

static bool eval_and(struct filter_parser *r)
{
    bool result = eval_term(r);
    while (r->error == NULL && consume(r, "and"))
        result = eval_term(r) && result;
    return result;
}

static bool eval_or(struct filter_parser *r)
{
    bool result = eval_and(r);
    while (r->error == NULL && consume(r, "or"))
        result = eval_and(r) || result;
    return result;
}

int http_filter_check(const char *text, const struct http_selector *selectors, struct err *e)
{
    if (text == NULL || text[0] == '\0')
        return 0;
    if (selectors == NULL)
        return err_set(e, ERR_BADARG, "this endpoint does not support ?filter; remove the parameter");
    if (strlen(text) > TEXT_MAX)
        return err_set(e, ERR_BADARG, "the filter exceeds %d bytes", TEXT_MAX);
    struct filter_parser r = {.at = text, .test_at = text, .selectors = selectors};
    (void)eval_or(&r);
    r.test_at = r.at;
    if (*r.at != '\0')
        fail(&r, "expected \"and\" or \"or\"");
    return r.error == NULL
               ? 0
               : err_set(e, ERR_BADARG,
                         "Failed to create boolean expression evaluator at '%.80s': %s; see rollcall-http(7)",
                         r.error_at, r.error);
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

void http_filter_rewind(struct json *j, const struct http_mark *mark)
{
    j->out->len = mark->len;
    *j = mark->before;
}

bool http_filter_apply(const char *text, const struct http_selector *selectors, struct json *j,
                       const struct http_mark *mark)
{
    if (text == NULL || text[0] == '\0' || j->out->failed)
        return true;
    json_t *element = json_loads(value_of(buf_cstr(j->out) + mark->len), JSON_DECODE_ANY, NULL);
    bool matches = eval_or(&(struct filter_parser){.at = text, .selectors = selectors, .element = element});
    j->out->failed |= element == NULL; /* out of memory; an incomplete list would look valid */
    json_decref(element);
    if (!matches)
        http_filter_rewind(j, mark);
    return matches;
}
