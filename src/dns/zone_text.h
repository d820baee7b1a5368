/* Splits a zone file (RFC 1035 section 5.1) into logical lines. It strips comments, joins lines in parentheses and
 * tracks line numbers, but does not interpret records. */
#ifndef DNS_ZONE_TEXT_H
#define DNS_ZONE_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/minmax.h"

#define ZONE_LINE_MAX (300 * 1024) /* Holds 64 KiB of RDATA as \DDD escapes. */

struct zone_text {
    const char *at, *end; /* Remaining input; borrowed and not NUL-terminated. */
    size_t line;          /* Line number of `at`, starting at 1. */
    struct buf record;    /* Current logical line, NUL-terminated. Leading white space is preserved. */
    size_t record_line;   /* Line number at which `record` starts. */
    const char *error;    /* Static error message, set when parsing fails. */
    size_t error_line;
};

/* Starts reading `text`, which must stay valid until zone_text_fini. */
void zone_text_init(struct zone_text *t, const char *text, size_t len);
/* Frees the buffer of the logical line, but not the input text. */
void zone_text_fini(struct zone_text *t);
/* Reads the next non-empty logical line into t->record and returns 1, or 0 at the end. Returns ERR_FORMAT with t->error
 * for unbalanced parentheses or quotes, NUL bytes, or a line over ZONE_LINE_MAX. */
int zone_text_next(struct zone_text *t) MUST_CHECK;

/* A token of a logical line, with its quotes and escapes intact. Not NUL-terminated. */
struct zone_word {
    const char *at;
    size_t len;
};

#define WORD_ARGS(w) (int)MIN((w)->len, 60), (w)->at /* Arguments for "%.*s" in a message. */

/* Returns the word without its enclosing quotes, if it has any. */
struct zone_word zone_word_unquote(struct zone_word w);
/* Reads the next word and advances `*at`. Returns false at the end of the line. */
bool zone_word_next(const char **at, struct zone_word *w);
bool zone_word_is(const struct zone_word *w, const char *text); /* Case-insensitive comparison. */
/* Parses a TTL such as "300" or "1h30m" (units w, d, h, m, s). Returns ERR_BADARG if it is invalid or above 2^32-1. */
int zone_word_ttl(const struct zone_word *w, uint32_t *ttl_s) MUST_CHECK;

#endif
