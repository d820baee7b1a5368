/* Parses Consul's ?filter expressions, once for each request.
 *
 *     or_expr := and_expr { "or" and_expr }          and_expr := term { "and" term }
 *     term    := "not" term | "(" or_expr ")" | value ["not"] "in" selector | selector test
 *     test    := ("==" | "!=") value | ["not"] ("contains" | "matches") value | "is" ["not"] "empty" */
#include "api/http/consul/filter_tree.h"

#include <stdlib.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define DEPTH_MAX   32
#define TEXT_MAX    1024 /* This and REGEXES_MAX bound the time for matching one element. */
#define REGEXES_MAX 4

struct filter_parser {
    const char *at;
    const struct http_selector *selectors;
    struct http_filter *filter;
    char *end; /* of filter->words */
    unsigned depth, n_regexes;
    const char *error, *error_at; /* the first error and its position, or NULL */
    const char *test_at;          /* start of the current test */
};

static size_t parse_or(struct filter_parser *p);

/* Records the first error. Returns false, so that a parsing function can return the result. */
static bool fail(struct filter_parser *p, const char *error)
{
    if (p->error == NULL) {
        p->error = error;
        p->error_at = p->test_at;
    }
    return false;
}

/* ── tokens ── */

static void skip_spaces(struct filter_parser *p)
{
    p->at += strspn(p->at, " \t\n");
}

/* Decodes the escape sequence after a backslash. Records an error and returns NUL for an unsupported one. */
static char read_escape(struct filter_parser *p)
{
    static const char names[] = "\\\"nrt";
    static const char values[] = "\\\"\n\r\t";
    const char *name = memchr(names, *p->at, sizeof(names) - 1);
    if (name != NULL) {
        p->at++;
        return values[name - names];
    }
    if (*p->at == 'x') {
        int byte = ascii_hex_byte(p->at + 1);
        if (byte > 0) {
            p->at += strlen("x00");
            return (char)byte;
        }
    }
    fail(p, "unsupported escape sequence; quote the value with backticks");
    return '\0';
}

/* Appends the string in quotes or backticks at p->end. Returns false if it is not closed. */
static bool copy_quoted(struct filter_parser *p)
{
    char quote = *p->at++;
    while (*p->at != quote) {
        if (*p->at == '\0')
            return false;
        char c = *p->at++;
        if (c == '\\' && quote == '"')
            c = read_escape(p);
        *p->end++ = c;
    }
    p->at++;
    return true;
}

/* Appends the text before the first of `delimiters` at p->end. Returns false if it is empty. */
static bool copy_token(struct filter_parser *p, const char *delimiters)
{
    size_t len = strcspn(p->at, delimiters);
    memcpy(p->end, p->at, len);
    p->at += len;
    p->end += len;
    return len > 0;
}

/* Reads a quoted string, or a token that ends before one of `delimiters`, to p->end. Returns the NUL-terminated
 * copy, even after recording an error for an empty token or an unclosed quote. */
static const char *read_word(struct filter_parser *p, const char *delimiters)
{
    const char *word = p->end;
    bool is_valid;
    if (*p->at == '"' || *p->at == '`')
        is_valid = copy_quoted(p);
    else
        is_valid = copy_token(p, delimiters);
    if (!is_valid)
        fail(p, "expected a name, a value or a closing quote");
    *p->end++ = '\0';
    return word;
}

static const char *read_value(struct filter_parser *p)
{
    skip_spaces(p);
    return read_word(p, " \t\n()=!");
}

/* Skips spaces, and then skips `text` and returns true if it is next. A keyword matches only a whole word. */
static bool consume(struct filter_parser *p, const char *text)
{
    size_t len = strlen(text);
    skip_spaces(p);
    if (strncmp(p->at, text, len) != 0)
        return false;
    bool is_keyword = text[0] >= 'a' && text[0] <= 'z';
    bool word_ends = p->at[len] == '\0' || strchr(" \t\n(\"`", p->at[len]) != NULL;
    if (is_keyword && !word_ends)
        return false;
    p->at += len;
    return true;
}

/* Returns true if `name` is one of the space-separated `names`. */
static bool is_listed(const char *names, const char *name)
{
    while (*names != '\0') {
        size_t len = strcspn(names, " ");
        if (strncmp(names, name, len) == 0 && name[len] == '\0')
            return true;
        names += len;
        if (*names == ' ')
            names++;
    }
    return false;
}

int http_parse_bool(const char *text)
{
    if (is_listed("1 t T true True TRUE", text))
        return 1;
    if (is_listed("0 f F false False FALSE", text))
        return 0;
    return -1;
}

/* ── parsing a test ── */

/* Returns the row of `table` that lists `name`, or NULL. A NULL table has no rows. */
static const struct http_selector *find_selector(const struct http_selector *table, const char *name)
{
    for (const struct http_selector *row = table; row != NULL && row->names != NULL; row++)
        if (is_listed(row->names, name))
            return row;
    return NULL;
}

/* Reads a selector such as Service.Port or Meta["a.b"] into the test's path, and looks up its type. Returns false after
 * recording an error for an unknown selector. */
static bool read_selector(struct filter_parser *p, struct filter_test *t)
{
    static const char unknown[] = "unknown selector for this endpoint";
    const struct http_selector *table = p->selectors;
    bool is_in_brackets = false;
    skip_spaces(p);
    t->path[t->path_len++] = NULL;
    t->type = SELECT_OBJECT;

    for (;;) {
        const char *name = read_word(p, " \t\n()=!.[]");
        const struct http_selector *row = table; /* A map has one row, which describes the value of any key. */
        if (t->type != SELECT_MAP)
            row = find_selector(table, name);
        if (row == NULL || t->path_len + 2 > FILTER_PATH_MAX)
            return fail(p, unknown);
        if (is_in_brackets) {
            if (!consume(p, "]"))
                return fail(p, unknown);
        }

        if (t->type == SELECT_MAP)
            t->is_in_map = true;
        if (t->type == SELECT_OBJECTS) {
            t->is_in_array = true;
            t->path[t->path_len++] = NULL;
        }
        t->path[t->path_len++] = name;
        t->type = row->type;

        if (*p->at != '.' && *p->at != '[')
            return true;
        is_in_brackets = *p->at == '[';
        p->at++;
        table = row->members;
    }
}

/* Reads the operator and the value that follow a selector. Returns false after recording an error if the operator is
 * invalid. */
static bool read_operator(struct filter_parser *p, struct filter_test *t)
{
    static const char no_operator[] = "expected ==, !=, in, contains, matches or is empty";
    bool has_is = consume(p, "is");
    t->is_negated = consume(p, "not");
    if (has_is) {
        t->op = TEST_EMPTY;
        if (!consume(p, "empty"))
            return fail(p, "expected \"is empty\" or \"is not empty\"");
        return true;
    }

    if (consume(p, "contains")) {
        t->op = TEST_CONTAINS;
    } else if (consume(p, "matches")) {
        t->op = TEST_MATCHES;
    } else if (t->is_negated) { /* "not" cannot precede == or != */
        return fail(p, no_operator);
    } else if (consume(p, "!=")) {
        t->op = TEST_EQUAL;
        t->is_negated = true;
    } else if (consume(p, "==")) {
        t->op = TEST_EQUAL;
    } else {
        return fail(p, no_operator);
    }

    t->value = read_value(p);
    return true;
}

/* Parses one comparison into `t`, and returns false after recording an error in its selector or operator. Tries `value
 * [not] in selector` first, and otherwise starts again to read `selector operator value`. */
static bool read_test(struct filter_parser *p, struct filter_test *t)
{
    char *first_word = p->end;
    t->value = read_value(p);
    t->is_negated = consume(p, "not");
    if (consume(p, "in")) {
        t->op = TEST_CONTAINS;
        return read_selector(p, t);
    }
    p->at = p->test_at;
    p->end = first_word;
    if (!read_selector(p, t))
        return false;
    return read_operator(p, t);
}

static bool supports_operator(enum http_selector_type type, enum test_operator op)
{
    switch (op) {
    case TEST_EQUAL:
        return type == SELECT_STRING || type == SELECT_NUMBER || type == SELECT_BOOL;
    case TEST_CONTAINS:
        return type == SELECT_STRING || type == SELECT_STRINGS || type == SELECT_MAP;
    case TEST_EMPTY:
        return type == SELECT_STRINGS || type == SELECT_MAP || type == SELECT_OBJECTS;
    case TEST_MATCHES:
        return type == SELECT_STRING;
    }
    return false;
}

/* Checks the operator against the selector's type, and converts the value to a number, a boolean or a compiled regular
 * expression as needed. Returns false after recording an error. */
static bool prepare_test(struct filter_parser *p, struct filter_test *t)
{
    if (!supports_operator(t->type, t->op))
        return fail(p, "the selector's type does not support this operator");

    if (t->type == SELECT_NUMBER) {
        char *end;
        t->number = strtoll(t->value, &end, 0);
        if (end == t->value || *end != '\0')
            return fail(p, "expected an integer");
    }
    if (t->type == SELECT_BOOL) {
        t->number = http_parse_bool(t->value);
        if (t->number < 0)
            return fail(p, "expected true or false");
    }

    if (t->op == TEST_MATCHES) {
        p->n_regexes++;
        if (p->n_regexes > REGEXES_MAX)
            return fail(p, "too many regular expressions");
        t->regex = xmalloc(sizeof(*t->regex));
        if (!regex_compile(t->regex, t->value))
            return fail(p, "invalid, unsupported or too long regular expression");
    }
    return true;
}

/* ── expressions ── */

/* Each of these functions returns the index of the node that it has added last. That is meaningless after an error. */

static size_t add_node(struct filter_parser *p, enum filter_node_kind kind, size_t left, size_t right)
{
    struct http_filter *f = p->filter;
    f->nodes = xreallocarray(f->nodes, f->n_nodes + 1, sizeof(*f->nodes));
    f->nodes[f->n_nodes] = (struct filter_node){.kind = kind, .left = left, .right = right};
    return f->n_nodes++;
}

static size_t parse_comparison(struct filter_parser *p)
{
    struct http_filter *f = p->filter;
    f->tests = xreallocarray(f->tests, f->n_tests + 1, sizeof(*f->tests));
    struct filter_test *t = &f->tests[f->n_tests];
    *t = (struct filter_test){.regex = NULL};

    skip_spaces(p);
    p->test_at = p->at;
    if (read_test(p, t))
        prepare_test(p, t);
    return add_node(p, FILTER_TEST, f->n_tests++, 0);
}

/* Parses a negation, an expression in parentheses or a comparison. */
static size_t parse_term(struct filter_parser *p)
{
    size_t node = 0;
    p->depth++;
    if (p->depth > DEPTH_MAX) {
        fail(p, "the expression is nested too deeply");
    } else if (consume(p, "not")) {
        node = add_node(p, FILTER_NOT, parse_term(p), 0);
    } else if (consume(p, "(")) {
        node = parse_or(p);
        if (!consume(p, ")"))
            fail(p, "missing closing parenthesis");
    } else {
        node = parse_comparison(p);
    }
    p->depth--;
    return node;
}

static size_t parse_and(struct filter_parser *p)
{
    size_t node = parse_term(p);
    while (p->error == NULL && consume(p, "and"))
        node = add_node(p, FILTER_AND, node, parse_term(p));
    return node;
}

static size_t parse_or(struct filter_parser *p)
{
    size_t node = parse_and(p);
    while (p->error == NULL && consume(p, "or"))
        node = add_node(p, FILTER_OR, node, parse_and(p));
    return node;
}

int http_filter_parse(const char *text, const struct http_selector *selectors, struct http_filter **out, struct err *e)
{
    *out = NULL;
    if (cstr_is_empty(text))
        return 0;
    if (selectors == NULL)
        return err_set(e, ERR_BADARG, "this endpoint does not support ?filter; remove the parameter");
    if (strlen(text) > TEXT_MAX)
        return err_set(e, ERR_BADARG, "the filter exceeds %d bytes", TEXT_MAX);

    size_t words_size = 2 * strlen(text) + 2; /* Each byte can end a word, and two empty words can follow the last. */
    struct http_filter *f = xcalloc(1, sizeof(*f) + words_size);
    struct filter_parser p = {.at = text, .test_at = text, .selectors = selectors, .filter = f, .end = f->words};
    parse_or(&p);
    p.test_at = p.at;
    if (*p.at != '\0')
        fail(&p, "expected \"and\" or \"or\"");
    if (p.error == NULL) {
        *out = f;
        return 0;
    }
    http_filter_free(f);
    return err_set(e, ERR_BADARG, "Failed to create boolean expression evaluator at '%.80s': %s; see rollcall-http(7)",
                   p.error_at, p.error);
}

void http_filter_free(struct http_filter *f)
{
    if (f == NULL)
        return;
    for (size_t k = 0; k < f->n_tests; k++)
        free(f->tests[k].regex);
    free(f->tests);
    free(f->nodes);
    buf_fini(&f->repaired);
    free(f);
}

const char *http_filter_find_tag(const struct http_filter *f, const char *const *tags, size_t n_tags)
{
    for (const struct filter_test *t = f->tests; t < f->tests + f->n_tests; t++) {
        bool asks_for_tag = t->type == SELECT_STRINGS && t->op == TEST_CONTAINS && !t->is_negated;
        for (size_t k = 0; asks_for_tag && k < n_tags; k++)
            if (strcmp(tags[k], t->value) == 0)
                return tags[k];
    }
    return NULL;
}
