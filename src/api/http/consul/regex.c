/* Matches regular expressions in linear time. It builds a Glushkov automaton and simulates it with bit sets. regcomp(3)
 * is unsuitable for patterns from the network, because a few bytes can make it use exponential time and memory. */
#include "api/http/consul/regex.h"

#include <limits.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/number.h"

#define STEPS_MAX 256 /* atoms and class members after expanding {n,m}; bounds the compile time and the recursion */
#define N_ASCII   128
#define CASE_BIT  0x20 /* the difference between an upper-case and a lower-case letter */
#define NO_COUNT  (-1) /* a missing number in {n,m}; as the maximum, it means no limit */
#define EMPTY     ((struct regex_part){.is_optional = true})

struct regex_parser {
    struct regex *re;
    const char *at;
    unsigned n_states, n_steps;
    bool ignores_case, is_invalid;
};

static struct regex_part parse_choice(struct regex_parser *p);

/* Skips `text` if it is next. */
static bool consume(struct regex_parser *p, const char *text)
{
    size_t len = strlen(text);
    if (strncmp(p->at, text, len) != 0)
        return false;
    p->at += len;
    return true;
}

/* Counts a step of the compilation. Returns false if there have been too many. */
static bool take_step(struct regex_parser *p)
{
    p->n_steps++;
    return p->n_steps <= STEPS_MAX;
}

/* Consumes and returns the next ASCII character, which may be escaped punctuation. Returns 0, with p->is_invalid set,
 * if there is no such character or the pattern is already invalid. */
static int parse_literal(struct regex_parser *p)
{
    bool is_escaped = consume(p, "\\");
    unsigned char c = (unsigned char)*p->at;
    bool is_unknown_escape = is_escaped && ascii_is_alnum(c);
    if (c == '\0' || c >= N_ASCII || is_unknown_escape)
        p->is_invalid = true;
    if (p->is_invalid)
        return 0;
    p->at++;
    return c;
}

/* Returns true if `c` belongs to the class \d, \w or \s, given by its letter. */
static bool is_in_class(int letter, int c)
{
    if (letter == 'd')
        return ascii_is_digit(c);
    if (letter == 'w')
        return ascii_is_alnum(c) || c == '_';
    return c != '\0' && strchr(" \t\n\f\r", c) != NULL;
}

/* Makes `state` accept the class with this letter. An upper-case letter selects the complement. */
static void accept_class(struct regex *re, uint64_t state, int letter)
{
    int lower_case = letter | CASE_BIT;
    bool is_complement = letter != lower_case;
    for (int c = 0; c < N_ASCII; c++)
        if (is_in_class(lower_case, c) != is_complement)
            re->accepts[c] |= state;
}

/* Parses a literal, a class such as \d or, inside brackets, a range, and makes the state with the bit `state` accept
 * its characters. Errors set p->is_invalid. */
static void parse_member(struct regex_parser *p, uint64_t state, bool is_in_brackets)
{
    if (p->at[0] == '\\' && p->at[1] != '\0' && strchr("dswDSW", p->at[1]) != NULL) {
        accept_class(p->re, state, p->at[1]);
        p->at += 2;
        return;
    }

    int low = parse_literal(p);
    int high = low;
    bool is_range = is_in_brackets && p->at[0] == '-' && p->at[1] != ']';
    if (is_range) {
        p->at++;
        high = parse_literal(p);
    }
    if (high < low)
        p->is_invalid = true;

    for (int c = low; c <= high; c++) {
        p->re->accepts[c] |= state;
        if (p->ignores_case && ascii_is_letter(c))
            p->re->accepts[c ^ CASE_BIT] |= state;
    }
}

/* Parses the members after an opening bracket, and the closing bracket, and makes `state` accept them. Errors set
 * p->is_invalid. */
static void parse_bracket_members(struct regex_parser *p, uint64_t state)
{
    do {
        if (!take_step(p))
            p->is_invalid = true;
        if (consume(p, "[:")) /* Classes such as [:alpha:] are not supported. */
            p->is_invalid = true;
        parse_member(p, state, true);
        if (p->is_invalid)
            return;
    } while (!consume(p, "]"));
}

/* Makes `state` accept exactly the characters that it does not accept now. */
static void complement(struct regex *re, uint64_t state)
{
    for (int c = 0; c < N_ASCII; c++)
        re->accepts[c] ^= state;
}

/* Makes `state` accept the characters of a dot, a bracket expression, a class or a literal. */
static void parse_characters(struct regex_parser *p, uint64_t state)
{
    if (consume(p, ".")) {
        p->re->accepts['\n'] |= state;
        complement(p->re, state);
    } else if (consume(p, "[^")) {
        parse_bracket_members(p, state);
        complement(p->re, state);
    } else if (consume(p, "[")) {
        parse_bracket_members(p, state);
    } else {
        parse_member(p, state, false);
    }
}

/* Parses a group, or an anchor or set of characters, which gets a new state. Returns the automaton fragment for it.
 * Errors set p->is_invalid. */
static struct regex_part parse_atom(struct regex_parser *p)
{
    if (!take_step(p))
        p->is_invalid = true;
    bool is_missing = *p->at == '\0' || strchr("*+?{", *p->at) != NULL;
    if (is_missing || p->n_states == REGEX_STATES_MAX)
        p->is_invalid = true;
    if (p->is_invalid)
        return EMPTY;

    if (consume(p, "(")) {
        consume(p, "?:"); /* No group captures. */
        struct regex_part group = parse_choice(p);
        if (!consume(p, ")"))
            p->is_invalid = true;
        return group;
    }

    uint64_t state = UINT64_C(1) << p->n_states;
    p->n_states++;
    if (consume(p, "^"))
        p->re->at_start |= state;
    else if (consume(p, "$"))
        p->re->at_end |= state;
    else
        parse_characters(p, state);
    return (struct regex_part){.first = state, .last = state};
}

/* Lets the first states of `b` follow the last states of `a`. */
static void link_parts(struct regex *re, struct regex_part a, struct regex_part b)
{
    for (uint64_t rest = a.last; rest != 0; rest &= rest - 1) /* clears the lowest bit */
        re->follow[__builtin_ctzll(rest)] |= b.first;
}

/* Returns the automaton fragment that matches `a` followed by `b`, and adds the transitions between them to `re`. */
static struct regex_part concatenate(struct regex *re, struct regex_part a, struct regex_part b)
{
    link_parts(re, a, b);
    struct regex_part both = {.first = a.first, .last = b.last, .is_optional = a.is_optional && b.is_optional};
    if (a.is_optional)
        both.first |= b.first;
    if (b.is_optional)
        both.last |= a.last;
    return both;
}

/* Consumes and returns a decimal number. Returns NO_COUNT if none is next. */
static long parse_count(struct regex_parser *p)
{
    uint64_t n;
    return number_scan(&p->at, LONG_MAX, &n) ? (long)n : NO_COUNT;
}

/* Parses *, +, ? or {n,m} into the smallest and largest number of repetitions; a *max of NO_COUNT means no limit.
 * Returns false if no quantifier is next. A malformed {n,m} sets p->is_invalid and still returns true. */
static bool parse_quantifier(struct regex_parser *p, long *min, long *max)
{
    *min = 0;
    *max = NO_COUNT;
    if (consume(p, "+")) {
        *min = 1;
    } else if (consume(p, "?")) {
        *max = 1;
    } else if (consume(p, "{")) {
        *min = parse_count(p);
        *max = *min;
        if (consume(p, ","))
            *max = parse_count(p);
        bool is_closed = consume(p, "}");
        bool is_reversed = *max != NO_COUNT && *max < *min;
        if (*min == NO_COUNT || is_reversed || !is_closed)
            p->is_invalid = true;
    } else if (!consume(p, "*")) {
        return false;
    }

    consume(p, "?"); /* A lazy quantifier matches the same texts. */
    return true;
}

/* Parses an atom and its optional quantifier, and returns the automaton fragment for both. A count is unrolled by
 * parsing the atom again for each copy: a{2,3} becomes aaa?, and a{2,} becomes aa+. Errors set p->is_invalid. */
static struct regex_part parse_repetition(struct regex_parser *p)
{
    const char *start = p->at;
    struct regex_part copy = parse_atom(p);
    long min, max;
    if (!parse_quantifier(p, &min, &max))
        return copy;
    if (max == 0) /* a{0} matches only the empty string. */
        return EMPTY;

    const char *end = p->at;
    bool is_unbounded = max == NO_COUNT;
    long n_copies = MAX(min, max); /* `min` if unbounded, as NO_COUNT is negative; for a*, one copy is still made */
    struct regex_part all = EMPTY;
    for (long n = 1; !p->is_invalid; n++) {
        if (n > min)
            copy.is_optional = true;
        all = concatenate(p->re, all, copy);
        if (n >= n_copies)
            break;
        p->at = start;
        copy = parse_atom(p);
    }
    if (is_unbounded) /* The last copy can repeat. */
        link_parts(p->re, copy, copy);
    p->at = end;
    return all;
}

/* Parses one alternative, which ends at a bar, a closing parenthesis or the end of the pattern. */
static struct regex_part parse_sequence(struct regex_parser *p)
{
    struct regex_part sequence = EMPTY;
    while (!p->is_invalid && strchr("|)", *p->at) == NULL) /* strchr also finds the NUL */
        sequence = concatenate(p->re, sequence, parse_repetition(p));
    return sequence;
}

/* Parses alternatives separated by bars, and returns the automaton fragment that matches any of them. Stops early when
 * the step limit is reached. */
static struct regex_part parse_choice(struct regex_parser *p)
{
    struct regex_part all = {.is_optional = false};
    do {
        struct regex_part one = parse_sequence(p);
        all.first |= one.first;
        all.last |= one.last;
        all.is_optional |= one.is_optional;
        if (!take_step(p))
            break;
    } while (consume(p, "|"));
    return all;
}

bool regex_compile(struct regex *re, const char *pattern)
{
    memset(re, 0, sizeof(*re));
    struct regex_parser p = {.re = re, .at = pattern};
    p.ignores_case = consume(&p, "(?i)");
    re->whole = parse_choice(&p);
    return !p.is_invalid && *p.at == '\0';
}

/* Returns the set of states that can follow any of `states`. It always includes the pattern's first states, because a
 * match can begin anywhere. */
static uint64_t successors(const struct regex *re, uint64_t states)
{
    uint64_t next = re->whole.first;
    for (; states != 0; states &= states - 1)
        next |= re->follow[__builtin_ctzll(states)];
    return next;
}

/* `states` holds the states that have matched the text before the current position. */
bool regex_search(const struct regex *re, const char *text)
{
    uint64_t states = 0;
    for (const char *at = text;; at++) {
        unsigned char c = (unsigned char)*at;
        uint64_t anchors = 0;
        if (at == text)
            anchors |= re->at_start;
        if (c == '\0')
            anchors |= re->at_end;

        /* An anchor consumes no character, and may be followed by another. */
        uint64_t next = successors(re, states);
        while ((next & anchors & ~states) != 0) {
            states |= next & anchors;
            next = successors(re, states);
        }

        if (re->whole.is_optional || (states & re->whole.last) != 0)
            return true;
        if (c == '\0')
            return false;

        bool is_continuation = (c & 0xc0) == 0x80; /* This UTF-8 byte belongs to the previous character. */
        if (!is_continuation)
            states = next & re->accepts[c < N_ASCII ? c : 0];
    }
}
