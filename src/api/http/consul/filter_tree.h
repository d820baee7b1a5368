/* A parsed ?filter expression, which filter.c builds and filter_match.c evaluates. */
#ifndef API_HTTP_CONSUL_FILTER_TREE_H
#define API_HTTP_CONSUL_FILTER_TREE_H

#include "api/http/consul/filter.h"
#include "api/http/consul/regex.h"

#define FILTER_PATH_MAX 8

enum test_operator { TEST_EQUAL, TEST_CONTAINS, TEST_EMPTY, TEST_MATCHES };

/* What a test has seen of the current element. */
struct test_progress {
    size_t n_entered; /* open objects and arrays that lie on its path */
    bool has_result, result;
    bool has_items, has_value; /* of the array or map that the test is about, while that is open */
};

/* One comparison. */
struct filter_test {
    /* The keys that lead to the value. NULL stands for the element itself, and for each item of an array. */
    const char *path[FILTER_PATH_MAX];
    size_t path_len;
    enum http_selector_type type; /* of the value */
    bool is_in_map, is_in_array;  /* The path passes through a SELECT_MAP or a SELECT_OBJECTS. */
    enum test_operator op;
    bool is_negated;
    const char *value;
    long long number;    /* the value, for a number or a boolean */
    struct regex *regex; /* owned; for TEST_MATCHES */
    struct test_progress progress;
};

enum filter_node_kind { FILTER_TEST, FILTER_NOT, FILTER_AND, FILTER_OR };

struct filter_node {
    enum filter_node_kind kind;
    size_t left, right; /* the indexes of its operands; `left` is that of the test for FILTER_TEST */
};

struct http_filter {
    struct filter_test *tests; /* in the order of the text */
    struct filter_node *nodes; /* The last is the root. */
    size_t n_tests, n_nodes;

    /* The evaluation of the current element. */
    struct json_visitor visitor;
    struct json writer;
    size_t depth; /* open objects and arrays */
    size_t cost;
    struct buf repaired; /* a string of the element that was not valid UTF-8 */

    char words[]; /* the decoded names and values of the tests, each with a NUL */
};

#endif
