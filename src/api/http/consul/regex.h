/* Regular expressions for filters, matched in linear time and without allocating memory. The syntax is a subset of
 * RE2: ASCII literals . [] [^] ^ $ | () (?:) * + ? {n,m} \d \s \w \D \S \W and a leading (?i). Private to http/. */
#ifndef API_HTTP_CONSUL_REGEX_H
#define API_HTTP_CONSUL_REGEX_H

#include <stdbool.h>
#include <stdint.h>

#define REGEX_STATES_MAX 64 /* one for each literal, class and anchor, after expanding {n,m} */

/* Each uint64_t is a set of states. */
struct regex_part {
    uint64_t first, last; /* the states at which a match can begin and end */
    bool is_optional;     /* also matches the empty string */
};

struct regex {
    struct regex_part whole;
    uint64_t follow[REGEX_STATES_MAX]; /* the successors of each state */
    uint64_t accepts[128];     /* the states that accept a character; index 0 stands for all non-ASCII characters */
    uint64_t at_start, at_end; /* the states of ^ and $ */
};

/* Returns false if the pattern is invalid, unsupported or too large. */
bool regex_compile(struct regex *re, const char *pattern);
/* Returns true if the expression matches any part of the UTF-8 text. */
bool regex_search(const struct regex *re, const char *text);

#endif
