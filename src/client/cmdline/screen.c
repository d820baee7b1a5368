/* Formats the command-line programs' output for a terminal, with aligned columns and colors. */
#include "client/cmdline/screen.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/utf8.h"
#include "model/spec/address.h"

#define GREEN  "\x1b[32m"
#define YELLOW "\x1b[33m"
#define RED    "\x1b[31m"
#define CYAN   "\x1b[36m"

#define COLUMN_GAP   2
#define PROGRESS_MIN 5000
#define SPILL_BYTES  65536

bool screen_has_color(void)
{
    const char *no_color = getenv("NO_COLOR");
    const char *term = getenv("TERM");
    if (!cstr_is_empty(no_color))
        return false;
    if (cstr_equal(term, "dumb"))
        return false;
    return isatty(STDOUT_FILENO) == 1;
}

const char *screen_color(const char *word)
{
    static const struct {
        const char *word, *color;
    } colors[] = {
        {"passing", GREEN},      {"warning", YELLOW},  {"critical", RED},  {"starting", CYAN}, {"draining", YELLOW},
        {"maintenance", YELLOW}, {"held", YELLOW},     {"lost", RED},      {"ok", GREEN},      {"error", RED},
        {"failing", RED},        {"recovered", GREEN}, {"silent", YELLOW},
    };
    for (size_t i = 0; i < ARRAY_LEN(colors); i++) {
        size_t len = strlen(colors[i].word);
        if (strncmp(colors[i].word, word, len) == 0 && strchr(" ,", word[len]) != NULL)
            return colors[i].color;
    }
    return "";
}

void screen_text(struct buf *out, const char *text)
{
    const uint8_t *at = (const uint8_t *)text;
    const uint8_t *end = at + strlen(text);
    while (at < end) {
        size_t len = utf8_char_len(at, (size_t)(end - at));
        if (len == 0 || utf8_is_control(at, len))
            buf_putc(out, '?');
        else
            buf_append(out, at, len);
        at += MAX(len, 1);
    }
}

void screen_endpoint(struct buf *out, const char *address, int64_t port)
{
    char host[HOST_NAME_LEN_MAX + 1];
    for (;;) {
        size_t len = strcspn(address, ",");
        CSTR_COPY_N(host, address, len);
        if (strchr(host, ':') != NULL) {
            buf_putc(out, '[');
            screen_text(out, host);
            buf_putc(out, ']');
        } else {
            screen_text(out, host);
        }
        buf_printf(out, ":%" PRId64, port);
        if (address[len] == '\0')
            return;
        buf_putc(out, ',');
        address += len + 1;
    }
}

uint64_t screen_whole_seconds_ms(int64_t ms)
{
    if (ms <= 0)
        return 0;
    return ((uint64_t)ms + 999) / 1000 * 1000;
}

void screen_time(struct buf *out, int64_t wall_us, bool has_date)
{
    char text[32];
    time_t seconds = (time_t)(wall_us / 1000000);
    struct tm parts = {0};
    localtime_r(&seconds, &parts);
    strftime(text, sizeof(text), has_date ? "%Y-%m-%d %H:%M:%S" : "%H:%M:%S", &parts);
    buf_puts(out, text);
}

/* Approximates the display width as the number of UTF-8 code points. */
static size_t width_of(const char *text)
{
    size_t width = 0;
    for (; *text != '\0'; text++) {
        bool is_continuation = ((unsigned char)*text & 0xc0) == 0x80;
        if (!is_continuation)
            width++;
    }
    return width;
}

void screen_table_init(struct screen_table *t, size_t n_columns, bool has_color)
{
    *t = (struct screen_table){.n_columns = n_columns, .has_color = has_color};
}

void screen_table_fini(struct screen_table *t)
{
    buf_fini(&t->cells);
}

void screen_cell(struct screen_table *t, const char *text)
{
    size_t start = t->cells.len;
    size_t *width = &t->widths[t->n_cells++ % t->n_columns];
    screen_text(&t->cells, text);
    buf_putc(&t->cells, '\0');
    size_t own_width = width_of((const char *)t->cells.data + start);
    *width = MAX(*width, own_width);
}

void screen_cell_number(struct screen_table *t, long long n)
{
    char text[32];
    snprintf(text, sizeof(text), "%lld", n);
    screen_cell(t, text);
}

/* A cell that names a state is colored if the table has color. Padding is written only before more text, so that no
 * line ends with spaces. */
void screen_table_write(const struct screen_table *t, struct buf *out)
{
    const char *cell = (const char *)t->cells.data;
    size_t padding = 0;
    for (size_t i = 0; i < t->n_cells; i++, cell += strlen(cell) + 1) {
        size_t column = i % t->n_columns;
        const char *color = t->has_color ? screen_color(cell) : "";
        if (cell[0] != '\0') {
            buf_printf(out, "%*s%s%s%s", (int)padding, "", color, cell, color[0] != '\0' ? SCREEN_RESET : "");
            padding = 0;
        }
        padding += t->widths[column] - width_of(cell) + COLUMN_GAP;
        if (column + 1 == t->n_columns || i + 1 == t->n_cells) {
            buf_putc(out, '\n');
            padding = 0;
        }
        if (t->spills)
            screen_spill(out);
    }
}

void screen_table_begin(struct screen_table *t, const char *const *headers, bool has_color)
{
    size_t n_columns = 0;
    while (headers[n_columns] != NULL)
        n_columns++;
    screen_table_init(t, n_columns, has_color);
    for (size_t i = 0; i < n_columns; i++)
        screen_cell(t, headers[i]);
}

void screen_table_end(struct screen_table *t, struct buf *out)
{
    screen_table_write(t, out);
    screen_table_fini(t);
}

void screen_progress(size_t n, size_t total)
{
    if (total < PROGRESS_MIN || !isatty(STDERR_FILENO))
        return;
    fprintf(stderr, "\r%zu of %zu%s", n, total, n == total ? "\n" : "");
    fflush(stderr);
}

bool screen_print_to(FILE *to, const struct buf *text)
{
    if (text->len > 0) {
        if (fwrite(text->data, 1, text->len, to) != text->len)
            return false;
    }
    return fflush(to) == 0;
}

bool screen_print(const struct buf *text)
{
    return screen_print_to(stdout, text) && !ferror(stdout);
}

void screen_spill(struct buf *text)
{
    if (text->len < SPILL_BYTES)
        return;
    screen_print(text);
    buf_reset(text);
}
