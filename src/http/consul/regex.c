/* Builds a Glushkov automaton and simulates it with bit sets. regcomp(3) is unsuitable for patterns from the network,
 * because a few bytes can make it use exponential time and memory. */
#include "http/consul/regex.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/ascii.h"

#define STEPS_MAX 256 /* atoms and class members after expanding {n,m}; bounds the compile time and the recursion */
#define EMPTY     ((struct regex_part){.is_optional = true})

struct regex_parser {
    struct regex *re;
    const char *at;
    unsigned n_states, n_steps;
    bool ignores_case, is_invalid;
};

static struct regex_part parse_choice(struct regex_parser *p);

static bool consume(struct regex_parser *p, const char *text)
{
    bool is_next = strncmp(p->at, text, strlen(text)) == 0;
    p->at += is_next ? strlen(text) : 0;
    return is_next;
}

static int parse_literal(struct regex_parser *p)
{
    bool is_escaped = consume(p, "\\");
    unsigned char c = (unsigned char)*p->at;
    p->is_invalid |= c == '\0' || c > 127 || (is_escaped && ascii_is_alnum(c));
    return p->is_invalid ? 0 : *p->at++;
}

/* Makes `state` accept a literal, a class such as \d or, inside brackets, a range. */
static void parse_member(struct regex_parser *p, uint64_t state, bool is_in_brackets)
{
    if (p->at[0] == '\\' && memchr("dswDSW", p->at[1], 6) != NULL) {
        int name = p->at[1] | 0x20;
        for (int c = 0; c < 128; c++) {
            bool is_member = name == 'd'   ? ascii_is_digit(c)
                             : name == 'w' ? ascii_is_alnum(c) || c == '_'
                                           : memchr(" \t\n\f\r", c, 5) != NULL;
            p->re->accepts[c] |= is_member == (name == p->at[1]) ? state : 0;
        }
        p->at += 2;
        return;
    }
    int low = parse_literal(p);
    int high = is_in_brackets && strncmp(p->at, "-]", 2) != 0 && consume(p, "-") ? parse_literal(p) : low;
    p->is_invalid |= high < low;
    for (int c = low; c <= high; c++) {
        p->re->accepts[c] |= state;
        p->re->accepts[c ^ 0x20] |= p->ignores_case && ascii_is_letter(c) ? state : 0;
    }
}

static void parse_characters(struct regex_parser *p, uint64_t state)
{
    bool is_dot = consume(p, "."), is_negated = is_dot || consume(p, "[^");
    if (is_dot)
        p->re->accepts['\n'] |= state;
    else if (is_negated || consume(p, "["))
        do {
            p->is_invalid |= consume(p, "[:") || ++p->n_steps > STEPS_MAX;
            parse_member(p, state, true);
        } while (!p->is_invalid && !consume(p, "]"));
    else
        parse_member(p, state, false);
    for (int c = 0; is_negated && c < 128; c++)
        p->re->accepts[c] ^= state;
}

static struct regex_part parse_atom(struct regex_parser *p)
{
    p->is_invalid |= ++p->n_steps > STEPS_MAX || p->n_states == REGEX_STATES_MAX || strchr("*+?{", *p->at) != NULL;
    if (p->is_invalid)
        return EMPTY;
    if (consume(p, "(?:") || consume(p, "(")) {
        struct regex_part group = parse_choice(p);
        p->is_invalid |= !consume(p, ")");
        return group;
    }
    uint64_t state = UINT64_C(1) << p->n_states++;
    if (consume(p, "^"))
        p->re->at_start |= state;
    else if (consume(p, "$"))
        p->re->at_end |= state;
    else
        parse_characters(p, state);
    return (struct regex_part){.first = state, .last = state};
}

static struct regex_part concatenate(struct regex *re, struct regex_part a, struct regex_part b)
{
    for (uint64_t rest = a.last; rest != 0; rest &= rest - 1)
        re->follow[__builtin_ctzll(rest)] |= b.first;
    return (struct regex_part){a.first | (a.is_optional ? b.first : 0), b.last | (b.is_optional ? a.last : 0),
                               a.is_optional && b.is_optional};
}

/* Returns -1 if there is no number. */
static long parse_count(struct regex_parser *p)
{
    long n = ascii_is_digit(*p->at) ? strtol(p->at, NULL, 10) : -1;
    p->at += strspn(p->at, "0123456789");
    return n;
}

/* Parses an atom and its quantifier. A counted repetition parses the atom again for each copy. */
static struct regex_part parse_repetition(struct regex_parser *p)
{
    const char *start = p->at;
    struct regex_part copy = parse_atom(p), all = EMPTY;
    long min = *p->at == '+', max = *p->at == '?' ? 1 : -1; /* -1 is unlimited */
    if (consume(p, "{")) {
        min = parse_count(p);
        max = consume(p, ",") ? parse_count(p) : min;
        p->is_invalid |= min < 0 || (max >= 0 && max < min) || !consume(p, "}");
    } else if (!consume(p, "*") && !consume(p, "+") && !consume(p, "?")) {
        return copy;
    }
    const char *end = p->at + (*p->at == '?'); /* a lazy quantifier matches the same texts */
    for (long n = 1; max != 0 && !p->is_invalid; n++) {
        copy.is_optional |= n > min;
        all = concatenate(p->re, all, copy);
        if (n >= min && n >= max)
            break;
        p->at = start;
        copy = parse_atom(p);
    }
    if (max < 0)
        (void)concatenate(p->re, copy, copy);
    p->at = end;
    return all;
}

static struct regex_part parse_choice(struct regex_parser *p)
{
    struct regex_part all = {.is_optional = false};
    do {
        struct regex_part one = EMPTY;
        while (!p->is_invalid && strchr("|)", *p->at) == NULL)
            one = concatenate(p->re, one, parse_repetition(p));
        all = (struct regex_part){all.first | one.first, all.last | one.last, all.is_optional || one.is_optional};
    } while (++p->n_steps <= STEPS_MAX && consume(p, "|"));
    return all;
}

bool regex_compile(struct regex *re, const char *pattern)
{
    struct regex_parser p = {.re = memset(re, 0, sizeof(*re)), .at = pattern};
    p.ignores_case = consume(&p, "(?i)");
    re->whole = parse_choice(&p);
    return !p.is_invalid && *p.at == '\0';
}

/* The result includes the first states, because a match can begin anywhere. */
static uint64_t successors(const struct regex *re, uint64_t states)
{
    uint64_t next = re->whole.first;
    for (; states != 0; states &= states - 1)
        next |= re->follow[__builtin_ctzll(states)];
    return next;
}

bool regex_search(const struct regex *re, const char *text)
{
    uint64_t states = 0, next;
    for (const char *at = text;; at++) {
        unsigned char c = (unsigned char)*at;
        uint64_t anchors = (at == text ? re->at_start : 0) | (c == '\0' ? re->at_end : 0);
        while (((next = successors(re, states)) & anchors & ~states) != 0)
            states |= next & anchors;
        bool is_match = re->whole.is_optional || (states & re->whole.last) != 0;
        if (is_match || c == '\0')
            return is_match;
        if ((c & 0xc0) != 0x80) /* a UTF-8 continuation byte belongs to the previous character */
            states = next & re->accepts[c < 128 ? c : 0];
    }
}
