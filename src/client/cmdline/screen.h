/* Human-readable output: aligned columns, terminal colors, and removal of control characters from untrusted strings. */
#ifndef CLIENT_CMDLINE_SCREEN_H
#define CLIENT_CMDLINE_SCREEN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/buf.h"

#define SCREEN_COLUMNS_MAX 12

/* Returns true if stdout is a terminal, TERM is not "dumb", and NO_COLOR is unset or empty (https://no-color.org). */
bool screen_has_color(void);
/* Returns the ANSI color sequence for a state or status name, or "" if it has no color. Text after a space or comma is
 * ignored. */
const char *screen_color(const char *word);
#define SCREEN_RESET "\x1b[0m"

/* Appends `text`, replacing control characters and invalid UTF-8 with '?'. */
void screen_text(struct buf *out, const char *text);
/* Appends "10.0.0.5:80" or "[2001:db8::1]:80". For a "v4,v6" address, appends both, separated by a comma. */
void screen_endpoint(struct buf *out, const char *address, int64_t port);

/* Appends the local time as "12:00:01", or as "2026-12-19 12:00:01" if has_date. */
void screen_time(struct buf *out, int64_t wall_us, bool has_date);
/* Rounds a remaining time up to a multiple of 1000 ms, so that a running countdown never shows 0. The result is in
 * milliseconds, and is 0 for a negative time. */
uint64_t screen_whole_seconds_ms(int64_t ms);

/* A text table. Cells are buffered, because the column widths depend on all rows. */
struct screen_table {
    size_t n_columns, n_cells;
    size_t widths[SCREEN_COLUMNS_MAX];
    struct buf cells; /* strings in row-major order, each with its NUL */
    bool has_color;   /* color the cells that screen_color recognizes */
    bool spills;      /* The table is for stdout, and may be printed in parts by screen_spill. */
};

/* Initializes an empty table of up to SCREEN_COLUMNS_MAX columns; screen_table_fini frees its cells. */
void screen_table_init(struct screen_table *t, size_t n_columns, bool has_color);
void screen_table_fini(struct screen_table *t);
/* Appends the next cell in row-major order, as a copy of `text` that is sanitized with screen_text. */
void screen_cell(struct screen_table *t, const char *text);
/* Appends the next cell in row-major order, with a decimal number. */
void screen_cell_number(struct screen_table *t, long long n);
/* Starts a table with its row of headers, which ends with NULL and gives the number of columns. */
void screen_table_begin(struct screen_table *t, const char *const *headers, bool has_color);
/* Appends the table to `out` and frees it. */
void screen_table_end(struct screen_table *t, struct buf *out);
/* Appends all rows, with two spaces between columns and no trailing spaces. */
void screen_table_write(const struct screen_table *t, struct buf *out);
/* Updates an "N of TOTAL" line on stderr, but only on a terminal and for a large total. */
void screen_progress(size_t n, size_t total);
/* Writes a buffer to stdout and flushes it. Returns false if the write fails. */
bool screen_print(const struct buf *text);
/* Prints and empties a buffer that has grown long. A later screen_print reports any failure. */
void screen_spill(struct buf *text);
/* Like screen_print, for any stream. */
bool screen_print_to(FILE *to, const struct buf *text);

#endif
