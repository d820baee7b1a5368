/* Evaluates a parsed ?filter expression against an element. The element arrives as a sequence of keys and values, from
 * the function that would write it as JSON. Each test follows its own path through them, and that function skips the
 * members which lie on no path. */
#include "api/http/consul/filter_tree.h"

#include "base/list.h"
#include "base/text/cstr.h"

/* Efforts, as the number of bytes of JSON that take as long to write. */
#define ELEMENT_COST 512
#define STEP_COST    2  /* for one test to look at one member */
#define REGEX_COST   64 /* for each byte, with the slowest regular expressions */

/* ── the result of one test ── */

/* Applies the operator to a string, without its negation. */
static bool test_string(struct http_filter *f, const struct filter_test *t, const char *text)
{
    if (t->op == TEST_EQUAL)
        return strcmp(text, t->value) == 0;
    if (t->op == TEST_CONTAINS) {
        f->cost += strlen(text);
        return strstr(text, t->value) != NULL;
    }
    f->cost += REGEX_COST * strlen(text);
    return regex_search(t->regex, text);
}

/* Applies the operator and its negation to the value at the end of the test's path. For an array or a map, that is in
 * t->progress. With NULL, 0 and no items, it is the zero value of any type. */
static bool test_value(struct http_filter *f, const struct filter_test *t, const char *text, int64_t number)
{
    bool holds;
    if (t->type == SELECT_STRING)
        holds = test_string(f, t, cstr_or_empty(text));
    else if (t->op == TEST_EMPTY)
        holds = !t->progress.has_items;
    else if (t->op == TEST_CONTAINS)
        holds = t->progress.has_value;
    else
        holds = number == t->number;
    return holds != t->is_negated;
}

/* A path through an array leads to a value in each item, and the test succeeds if it does for any of them. */
static void record_value(struct http_filter *f, struct filter_test *t, const char *text, int64_t number)
{
    struct test_progress *progress = &t->progress;
    if (!progress->result)
        progress->result = test_value(f, t, text, number);
    progress->has_result = true;
    progress->has_items = progress->has_value = false;
}

static bool result_of_test(struct http_filter *f, const struct filter_test *t)
{
    if (t->progress.has_result)
        return t->progress.result;
    if (t->is_in_array)
        return false;
    if (t->is_in_map) /* In Consul, a missing key matches any regular expression. */
        return t->is_negated || t->op == TEST_MATCHES;
    return test_value(f, t, NULL, 0);
}

/* ── following the element ── */

/* Returns true if the next member is an item of the array or map that the test is about. */
static bool is_at_item(const struct http_filter *f, const struct filter_test *t)
{
    return t->progress.n_entered == f->depth && f->depth == t->path_len;
}

/* Returns true if the next member, which has this key, lies on the test's path. */
static bool is_on_path(const struct http_filter *f, const struct filter_test *t, const char *key)
{
    if (t->progress.n_entered != f->depth || f->depth == t->path_len)
        return false;
    const char *wanted = t->path[f->depth];
    if (wanted == NULL)
        return true;
    return key != NULL && key[0] == wanted[0] && strcmp(key, wanted) == 0;
}

/* `identity` is the key of a map's item, or the text of an array's. */
static void record_item(struct filter_test *t, const char *identity)
{
    t->progress.has_items = true;
    if (t->op == TEST_CONTAINS && cstr_equal(identity, t->value))
        t->progress.has_value = true;
}

/* Returns a string as the response would show it, which is all that a client can know. Accepts NULL. */
static const char *as_shown(struct http_filter *f, const char *text)
{
    if (text == NULL)
        return NULL;
    buf_reset(&f->repaired);
    buf_put_utf8(&f->repaired, text);
    f->cost += f->repaired.len;
    return buf_cstr(&f->repaired);
}

static bool wants(struct json_visitor *v, const char *key)
{
    struct http_filter *f = CONTAINER_OF(v, struct http_filter, visitor);
    f->cost += STEP_COST * f->n_tests;
    for (struct filter_test *t = f->tests; t < f->tests + f->n_tests; t++)
        if (is_on_path(f, t, key) || is_at_item(f, t))
            return true;
    return false;
}

static void on_open(struct json_visitor *v, const char *key)
{
    struct http_filter *f = CONTAINER_OF(v, struct http_filter, visitor);
    f->cost += STEP_COST * f->n_tests;
    for (struct filter_test *t = f->tests; t < f->tests + f->n_tests; t++)
        if (is_at_item(f, t))
            record_item(t, key);
        else if (is_on_path(f, t, key))
            t->progress.n_entered++;
    f->depth++;
}

static void on_close(struct json_visitor *v)
{
    struct http_filter *f = CONTAINER_OF(v, struct http_filter, visitor);
    f->cost += STEP_COST * f->n_tests;
    for (struct filter_test *t = f->tests; t < f->tests + f->n_tests; t++) {
        if (is_at_item(f, t))
            record_value(f, t, NULL, 0);
        if (t->progress.n_entered == f->depth)
            t->progress.n_entered--;
    }
    f->depth--;
}

static void on_scalar(struct json_visitor *v, const char *key, const char *text, int64_t number)
{
    struct http_filter *f = CONTAINER_OF(v, struct http_filter, visitor);
    f->cost += STEP_COST * f->n_tests;
    for (struct filter_test *t = f->tests; t < f->tests + f->n_tests; t++) {
        bool is_last_step = f->depth + 1 == t->path_len;
        if (is_at_item(f, t))
            record_item(t, as_shown(f, key != NULL ? key : text));
        else if (is_last_step && is_on_path(f, t, key))
            record_value(f, t, as_shown(f, text), number);
    }
}

struct json *http_filter_begin(struct http_filter *f)
{
    for (struct filter_test *t = f->tests; t < f->tests + f->n_tests; t++)
        t->progress = (struct test_progress){.n_entered = 0};
    f->cost = ELEMENT_COST;
    f->visitor = (struct json_visitor){.wants = wants, .open = on_open, .close = on_close, .scalar = on_scalar};
    f->writer = json_visit(&f->visitor);
    return &f->writer;
}

/* ── the result of the expression ── */

static bool result_of_node(struct http_filter *f, size_t index)
{
    const struct filter_node *node = &f->nodes[index];
    switch (node->kind) {
    case FILTER_TEST:
        return result_of_test(f, &f->tests[node->left]);
    case FILTER_NOT:
        return !result_of_node(f, node->left);
    case FILTER_AND:
        return result_of_node(f, node->left) && result_of_node(f, node->right);
    case FILTER_OR:
        return result_of_node(f, node->left) || result_of_node(f, node->right);
    }
    return false;
}

bool http_filter_matches(struct http_filter *f, size_t *cost)
{
    bool is_match = result_of_node(f, f->n_nodes - 1);
    *cost += f->cost;
    return is_match;
}
