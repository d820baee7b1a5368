/* Implements Consul's ?filter expressions. It parses and evaluates an expression in one pass, again for each element,
 * because filtered lists are usually short.
 *
 *     or_expr := and_expr { "or" and_expr }          and_expr := term { "and" term }
 *     term    := "not" term | "(" or_expr ")" | value ["not"] "in" selector | selector test
 *     test    := ("==" | "!=") value | ["not"] ("contains" | "matches") value | "is" ["not"] "empty"
 *
 * Evaluation never short-circuits, so a pass without an element finds every error. */
#include "api/http/consul/filter.h"

#include <jansson.h>
#include <stdlib.h>

#include "api/http/consul/regex.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"

#define DEPTH_MAX   32
#define PARTS_MAX   6              /* names in a selector */
#define TEXT_MAX    1024           /* filter length limit; parsing it for each element blocks the control thread */
#define TESTS_MAX   (TEXT_MAX / 4) /* No test is shorter than that. */
#define REGEXES_MAX 4              /* bounds the time for matching one element */

struct parsed_member {
    const char *text;
    json_t *value; /* NULL if jansson has run out of memory */
};

struct filter_parser {
    const char *at;
    const struct http_selector *selectors;
    const char *element;          /* its JSON text, or NULL */
    struct parsed_member *parsed; /* the members that tests have needed; room for TESTS_MAX */
    size_t n_parsed;
    const char *const *tags, *found_tag; /* see http_filter_find_tag; no test is evaluated if there are tags */
    size_t n_tags;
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

static bool eval_or(struct filter_parser *p);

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

/* Appends the string in quotes or backticks to p->words. Returns false if it is not closed. */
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

/* Appends the text before the first of `delimiters` to p->words. Returns false if it is empty. */
static bool copy_token(struct filter_parser *p, const char *delimiters)
{
    size_t len = strcspn(p->at, delimiters);
    memcpy(p->end, p->at, len);
    p->at += len;
    p->end += len;
    return len > 0;
}

/* Reads a quoted string, or a token that ends before one of `delimiters`, into p->words. Returns the NUL-terminated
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

/* Reads a selector such as Service.Port or Meta["a.b"], and looks up the type of each name. Appends both to `t`.
 * Returns false after recording an error for an unknown selector. */
static bool read_selector(struct filter_parser *p, struct test *t)
{
    static const char unknown[] = "unknown selector for this endpoint";
    const struct http_selector *table = p->selectors;
    bool is_in_brackets = false;
    skip_spaces(p);

    for (;;) {
        const char *name = read_word(p, " \t\n()=!.[]");
        bool is_map_key = t->n > 0 && t->types[t->n - 1] == SELECT_MAP;
        const struct http_selector *row = table; /* A map has one row, which describes the value of any key. */
        if (!is_map_key)
            row = find_selector(table, name);
        if (row == NULL || t->n == PARTS_MAX)
            return fail(p, unknown);
        if (is_in_brackets) {
            if (!consume(p, "]"))
                return fail(p, unknown);
        }

        t->names[t->n] = name;
        t->types[t->n] = row->type;
        t->n++;

        if (*p->at != '.' && *p->at != '[')
            return true;
        is_in_brackets = *p->at == '[';
        p->at++;
        table = row->members;
    }
}

/* Reads the operator and the value that follow a selector. Returns false after recording an error if the operator is
 * invalid. */
static bool read_operator(struct filter_parser *p, struct test *t)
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
static bool read_test(struct filter_parser *p, struct test *t)
{
    p->end = p->words;
    t->value = read_value(p);
    t->is_negated = consume(p, "not");
    if (consume(p, "in")) {
        t->op = TEST_CONTAINS;
        return read_selector(p, t);
    }
    p->at = p->test_at;
    p->end = p->words;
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
static bool prepare_test(struct filter_parser *p, struct test *t)
{
    enum http_selector_type type = t->types[t->n - 1];
    if (!supports_operator(type, t->op))
        return fail(p, "the selector's type does not support this operator");

    if (type == SELECT_NUMBER) {
        char *end;
        t->number = strtoll(t->value, &end, 0);
        if (end == t->value || *end != '\0')
            return fail(p, "expected an integer");
    }
    if (type == SELECT_BOOL) {
        t->number = http_parse_bool(t->value);
        if (t->number < 0)
            return fail(p, "expected true or false");
    }

    if (t->op == TEST_MATCHES) {
        p->n_regexes++;
        if (p->n_regexes > REGEXES_MAX)
            return fail(p, "too many regular expressions");
        if (!regex_compile(t->regex, t->value))
            return fail(p, "invalid, unsupported or too long regular expression");
    }
    return true;
}

/* ── evaluating a test ── */

/* Returns whether `text` matches, equals or contains the test's value, depending on its operator. Ignores negation. */
static bool test_string(const struct test *t, const char *text)
{
    if (t->op == TEST_MATCHES)
        return regex_search(t->regex, text);
    if (t->op == TEST_EQUAL)
        return strcmp(text, t->value) == 0;
    return strstr(text, t->value) != NULL;
}

/* Returns true if `collection` is an array with this string, or an object with this key. */
static bool collection_contains(const json_t *collection, const char *text)
{
    for (size_t i = 0; i < json_array_size(collection); i++)
        if (strcmp(json_string_value(json_array_get(collection, i)), text) == 0)
            return true;
    return json_object_get(collection, text) != NULL;
}

/* Applies the operator without its negation. An absent `value` is the zero value of its type. */
static bool test_value(const struct test *t, const json_t *value)
{
    if (t->types[t->n - 1] == SELECT_STRING) {
        const char *text = json_string_value(value);
        return test_string(t, cstr_or_empty(text));
    }
    if (t->op == TEST_EMPTY)
        return json_array_size(value) == 0 && json_object_size(value) == 0;
    if (t->op == TEST_CONTAINS)
        return collection_contains(value, t->value);
    /* A number or a boolean must equal the test's value. */
    if (json_is_true(value))
        return t->number == 1;
    return t->number == json_integer_value(value);
}

/* Returns the result of the test, including its negation. Follows the selector from its name number `k`, which has this
 * value. */
static bool test_member(const struct test *t, const json_t *value, size_t k)
{
    bool is_map_key = k > 0 && t->types[k - 1] == SELECT_MAP;
    if (is_map_key && value == NULL)
        return t->is_negated || t->op == TEST_MATCHES; /* in Consul, a missing key matches any regular expression */
    if (k + 1 == t->n)
        return test_value(t, value) != t->is_negated;
    if (t->types[k] != SELECT_OBJECTS)
        return test_member(t, json_object_get(value, t->names[k + 1]), k + 1);
    for (size_t i = 0; i < json_array_size(value); i++)
        if (test_member(t, json_object_get(json_array_get(value, i), t->names[k + 1]), k + 1))
            return true;
    return false;
}

/* Returns the position after the JSON string that starts at `at`. */
static const char *skip_string(const char *at)
{
    for (at++; *at != '"'; at++)
        if (*at == '\\')
            at++;
    return at + 1;
}

/* Returns the value of a member in the text of an object that json.h has written, or NULL. `object` may be NULL or
 * null. `name` must need no escaping. */
static const char *find_member(const char *object, const char *name)
{
    size_t len = strlen(name);
    if (object == NULL || *object != '{')
        return NULL;
    const char *at = object + 1;
    for (unsigned depth = 1; depth > 0;) {
        if (*at != '"') {
            depth += (unsigned)(*at == '{') - (unsigned)(*at == '}');
            at++;
            continue;
        }
        const char *text = at + 1;
        at = skip_string(at);
        if (depth == 1 && *at == ':' && at == text + len + 1 && memcmp(text, name, len) == 0)
            return at + strspn(at, ": ");
    }
    return NULL;
}

/* Parses each member once, so that many tests cannot cost more than the whole element. */
static const json_t *parse_member(struct filter_parser *p, const char *text)
{
    for (size_t k = 0; k < p->n_parsed; k++)
        if (p->parsed[k].text == text)
            return p->parsed[k].value;
    json_t *value = json_loads(text, JSON_DECODE_ANY | JSON_DISABLE_EOF_CHECK, NULL);
    p->parsed[p->n_parsed++] = (struct parsed_member){text, value};
    return value;
}

/* Parses only the member that the test is about, because the whole element would take several times as long. */
static bool test_element(struct filter_parser *p, const struct test *t)
{
    size_t k = 0;
    const char *text = find_member(p->element, t->names[0]);
    while (t->types[k] == SELECT_OBJECT)
        text = find_member(text, t->names[++k]);
    return test_member(t, text != NULL ? parse_member(p, text) : NULL, k);
}

/* ── expressions ── */

static void find_tag(struct filter_parser *p, const struct test *t)
{
    if (t->types[t->n - 1] != SELECT_STRINGS || t->op != TEST_CONTAINS || t->is_negated)
        return;
    for (size_t k = 0; k < p->n_tags && p->found_tag == NULL; k++)
        if (strcmp(p->tags[k], t->value) == 0)
            p->found_tag = p->tags[k];
}

/* Parses the next comparison and returns whether p->element satisfies it. Errors are recorded in p->error. */
static bool eval_comparison(struct filter_parser *p)
{
    struct regex regex;
    struct test t = {.regex = &regex};
    skip_spaces(p);
    p->test_at = p->at;
    if (!read_test(p, &t))
        return false;
    if (p->n_tags > 0) {
        find_tag(p, &t);
        return false;
    }
    if (!prepare_test(p, &t))
        return false;
    return test_element(p, &t);
}

/* Parses a negation, an expression in parentheses or a comparison, and returns whether p->element satisfies it. The
 * result is meaningless if p->error is set. */
static bool eval_term(struct filter_parser *p)
{
    bool result;
    p->depth++;
    if (p->depth > DEPTH_MAX)
        return fail(p, "the expression is nested too deeply");
    if (consume(p, "not")) {
        result = !eval_term(p);
    } else if (consume(p, "(")) {
        result = eval_or(p);
        if (!consume(p, ")"))
            return fail(p, "missing closing parenthesis");
    } else {
        result = eval_comparison(p);
    }
    p->depth--;
    return result;
}

/* Parses terms joined by "and", and returns whether all hold for p->element. Stops early only if p->error is set. */
static bool eval_and(struct filter_parser *p)
{
    bool are_all_true = true;
    do {
        if (!eval_term(p))
            are_all_true = false;
        if (p->error != NULL)
            break;
    } while (consume(p, "and"));
    return are_all_true;
}

/* Parses operands joined by "or", and returns whether any holds for p->element. Stops early only if p->error is set. */
static bool eval_or(struct filter_parser *p)
{
    bool is_any_true = false;
    do {
        if (eval_and(p))
            is_any_true = true;
        if (p->error != NULL)
            break;
    } while (consume(p, "or"));
    return is_any_true;
}

int http_filter_check(const char *text, const struct http_selector *selectors, struct err *e)
{
    if (cstr_is_empty(text))
        return 0;
    if (selectors == NULL)
        return err_set(e, ERR_BADARG, "this endpoint does not support ?filter; remove the parameter");
    if (strlen(text) > TEXT_MAX)
        return err_set(e, ERR_BADARG, "the filter exceeds %d bytes", TEXT_MAX);
    struct filter_parser p = {.at = text, .test_at = text, .selectors = selectors};
    eval_or(&p);
    p.test_at = p.at;
    if (*p.at != '\0')
        fail(&p, "expected \"and\" or \"or\"");
    if (p.error == NULL)
        return 0;
    return err_set(e, ERR_BADARG, "Failed to create boolean expression evaluator at '%.80s': %s; see rollcall-http(7)",
                   p.error_at, p.error);
}

const char *http_filter_find_tag(const char *text, const struct http_selector *selectors, const char *const *tags,
                                 size_t n_tags)
{
    if (cstr_is_empty(text))
        return NULL;
    struct filter_parser p = {.at = text, .selectors = selectors, .tags = tags, .n_tags = n_tags};
    eval_or(&p);
    return p.found_tag;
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
    at = skip_string(at);
    return at + strspn(at, ": ");
}

void http_filter_rewind(struct json *j, const struct http_mark *mark)
{
    j->out->len = mark->len;
    *j = mark->before;
}

bool http_filter_apply(const char *text, const struct http_selector *selectors, struct json *j,
                       const struct http_mark *mark)
{
    if (cstr_is_empty(text) || j->out->failed)
        return true;
    struct parsed_member parsed[TESTS_MAX];
    const char *element = value_of(buf_cstr(j->out) + mark->len);
    struct filter_parser p = {.at = text, .selectors = selectors, .element = element, .parsed = parsed};
    bool matches = eval_or(&p);
    for (size_t k = 0; k < p.n_parsed; k++) {
        j->out->failed |= parsed[k].value == NULL; /* An incomplete list would look valid. */
        json_decref(parsed[k].value);
    }
    if (!matches)
        http_filter_rewind(j, mark);
    return matches;
}
