/* Generates the sample configuration and the OPTIONS section of rollcalld.conf(5) from the option tables.
 *
 * Both outputs are committed to the repository. Tests check that they are up to date, and `make documents` regenerates
 * them. */
#include <stdio.h>
#include <string.h>

#include "config/option.h"

#define SAMPLE_WIDTH 100
#define MAN_WIDTH    78

/* Appends `text` as comment lines that start with "# ", wrapped at SAMPLE_WIDTH bytes. */
static void sample_paragraph(struct buf *out, const char *text)
{
    size_t column = 0;
    while (*text != '\0') {
        size_t len = strcspn(text, " ");
        if (column != 0 && column + 1 + len > SAMPLE_WIDTH) {
            buf_putc(out, '\n');
            column = 0;
        }
        buf_puts(out, column == 0 ? "# " : " ");
        column += column == 0 ? 2 + len : 1 + len;
        buf_append(out, text, len);
        text += len;
        text += *text == ' ';
    }
    buf_putc(out, '\n');
}

static void sample_option(struct buf *out, const struct option *row)
{
    char bounds[OPTION_BOUNDS_MAX], note[2 * OPTION_BOUNDS_MAX] = "";
    option_bounds(row, bounds);
    sample_paragraph(out, row->help);
    size_t len = 0;
    if (strcmp(bounds, row->type->name) == 0) /* The type name ("yes|no") already lists the valid values. */
        len = (size_t)snprintf(note, sizeof(note), "(%s)", bounds);
    else if (bounds[0] != '\0')
        len = (size_t)snprintf(note, sizeof(note), "(%s: %s)", row->type->name, bounds);
    if (row->value != NULL && row->value[0] == '\0')
        len += (size_t)snprintf(note + len, sizeof(note) - len, "%s(empty by default)", len > 0 ? " " : "");
    if (row->is_fixed)
        snprintf(note + len, sizeof(note) - len, "%s(requires a restart)", len > 0 ? " " : "");
    if (note[0] != '\0')
        sample_paragraph(out, note);
    const char *value = row->value != NULL && row->value[0] != '\0' ? row->value : row->sample;
    buf_printf(out, "#%s = %s\n\n", row->key, value != NULL ? value : "");
}

static void sample_section(struct buf *out, const struct config_section *s)
{
    buf_puts(out, "# ──\n");
    sample_paragraph(out, s->help);
    buf_printf(out, s->sample_name != NULL ? "#[%s %s]\n\n" : "[%s]\n\n", s->name, s->sample_name);
    for (size_t i = 0; i < s->n_rows; i++)
        sample_option(out, &s->rows[i]);
}

void config_write_sample(const struct config_schema *schema, struct buf *out)
{
    buf_puts(out, "# rollcalld.conf: all options, with their default or an example value. See rollcalld.conf(5).\n"
                  "# Validate changes with `rollcalld -t -c FILE`, then send SIGHUP to reload the server.\n"
                  "#\n"
                  "# Lists are comma-separated. Example durations: 500ms, 30s, 5m, 1h. Example sizes: 4096, 64k, 8m.\n"
                  "# A comment begins with # or ; at the start of a line or after a space.\n\n");
    for (size_t i = 0; i < schema->n_sections; i++)
        sample_section(out, schema->sections[i]);
}

/* ── rollcalld.conf(5) ── */

static bool is_sentence_end(const char *word, size_t len)
{
    return (word[len - 1] == '.' || word[len - 1] == '?') && (len < 3 || strncmp(word + len - 3, "...", 3) != 0);
}

/* Appends `text` in mdoc format: wraps it at MAN_WIDTH bytes, starts each sentence on a new line, and escapes
 * backslashes and line starts that would be read as a roff request. */
static void man_text(struct buf *out, const char *text)
{
    size_t column = 0;
    while (*text != '\0') {
        size_t len = strcspn(text, " ");
        if (column != 0 && column + 1 + len > MAN_WIDTH) {
            buf_putc(out, '\n');
            column = 0;
        }
        if (column == 0 && (*text == '.' || *text == '\''))
            buf_puts(out, "\\&");
        else if (column != 0)
            buf_putc(out, ' ');
        for (size_t i = 0; i < len; i++)
            text[i] == '\\' ? buf_puts(out, "\\e") : buf_putc(out, text[i]);
        column += len + 1;
        if (is_sentence_end(text, len)) {
            buf_putc(out, '\n');
            column = 0;
        }
        text += len;
        text += *text == ' ';
    }
    if (column != 0)
        buf_putc(out, '\n');
}

static void man_option(struct buf *out, const struct option *row)
{
    char bounds[OPTION_BOUNDS_MAX];
    option_bounds(row, bounds);
    buf_printf(out, ".It Ic %s No = Ar %s\n", row->key, row->type->name);
    man_text(out, row->help);
    if (bounds[0] != '\0' || row->value != NULL)
        buf_puts(out, ".br\n");
    if (bounds[0] != '\0' && strcmp(bounds, row->type->name) != 0)
        buf_printf(out, "%s:%c%s.\n", row->words != NULL ? "Values" : "Range",
                   strlen(bounds) + 10 > MAN_WIDTH ? '\n' : ' ', bounds);
    if (row->value != NULL && row->value[0] != '\0')
        buf_printf(out, "Default:%c%s.\n", strlen(row->value) + 10 > MAN_WIDTH ? '\n' : ' ', row->value);
    else if (row->value != NULL)
        buf_puts(out, "Default: empty.\n");
    if (row->dev_value != NULL)
        buf_printf(out, "With\n.Fl -dev :\n%s.\n", row->dev_value[0] != '\0' ? row->dev_value : "empty");
    if (row->is_fixed)
        buf_puts(out, "Changing this option requires a restart.\n");
}

static void man_section(struct buf *out, const struct config_section *s)
{
    buf_printf(out, ".Ss Section %s%s\n", s->name, s->sample_name != NULL ? " NAME" : "");
    man_text(out, s->help);
    buf_puts(out, ".Bl -tag -width Ds\n");
    for (size_t i = 0; i < s->n_rows; i++)
        man_option(out, &s->rows[i]);
    buf_puts(out, ".El\n");
}

void config_write_man(const struct config_schema *schema, struct buf *out)
{
    for (size_t i = 0; i < schema->n_sections; i++)
        man_section(out, schema->sections[i]);
}
