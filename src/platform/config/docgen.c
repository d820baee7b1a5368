/* Generates the sample configuration and the OPTIONS section of rollcalld.conf(5) from the option tables.
 *
 * Both outputs are committed to the repository. Tests check that they are up to date, and `make documents` regenerates
 * them. */
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "platform/config/option.h"

#define SAMPLE_WIDTH 100
#define MAN_WIDTH    78

/* Returns the start of the word that follows the one of `len` bytes at `text`. */
static const char *next_word(const char *text, size_t len)
{
    if (text[len] == ' ')
        return text + len + 1;
    return text + len;
}

static bool has_default(const struct option *row)
{
    return !cstr_is_empty(row->value);
}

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
        const char *separator = column == 0 ? "# " : " ";
        buf_puts(out, separator);
        column += strlen(separator) + len;
        buf_append(out, text, len);
        text = next_word(text, len);
    }
    buf_putc(out, '\n');
}

/* Appends a comment with the option's valid values and other properties, such as "(number: 1 to 64)", if it has any. */
static void sample_notes(struct buf *out, const struct option *row)
{
    char bounds[OPTION_BOUNDS_MAX];
    struct buf notes; /* each one after a space */
    buf_init(&notes, 0);
    option_bounds(row, bounds);
    if (strcmp(bounds, row->type->name) == 0) /* The type name ("yes|no") already lists the valid values. */
        buf_printf(&notes, " (%s)", bounds);
    else if (bounds[0] != '\0')
        buf_printf(&notes, " (%s: %s)", row->type->name, bounds);
    if (row->value != NULL && row->value[0] == '\0')
        buf_puts(&notes, " (empty by default)");
    if (row->is_fixed)
        buf_puts(&notes, " (requires a restart)");
    if (row->sharing != OPTION_LOCAL)
        buf_puts(&notes, " (can be shared)");

    const char *text = buf_cstr(&notes);
    if (text[0] != '\0')
        sample_paragraph(out, text + 1); /* skips the leading space */
    buf_fini(&notes);
}

/* Appends an option's documentation and a commented-out assignment of its default or, failing that, its example. */
static void sample_option(struct buf *out, const struct option *row)
{
    sample_paragraph(out, row->help);
    sample_notes(out, row);
    const char *value = "";
    if (has_default(row))
        value = row->value;
    else if (row->sample != NULL)
        value = row->sample;
    buf_printf(out, "#%s = %s\n\n", row->key, value);
}

static void sample_section(struct buf *out, const struct config_section *s)
{
    buf_puts(out, "# ──\n");
    sample_paragraph(out, s->help);
    if (s->sample_name != NULL)
        buf_printf(out, "#[%s %s]\n\n", s->name, s->sample_name);
    else
        buf_printf(out, "[%s]\n\n", s->name);
    for (size_t i = 0; i < s->n_rows; i++)
        if (s->rows[i].type != &option_removed)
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
    bool is_ellipsis = len >= 3 && ascii_has_prefix(word + len - 3, "...");
    return !is_ellipsis && (word[len - 1] == '.' || word[len - 1] == '?');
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
            if (text[i] == '\\')
                buf_puts(out, "\\e");
            else
                buf_putc(out, text[i]);
        column += len + 1;

        if (is_sentence_end(text, len)) {
            buf_putc(out, '\n');
            column = 0;
        }
        text = next_word(text, len);
    }

    if (column != 0)
        buf_putc(out, '\n');
}

/* Appends "LABEL: VALUE.", with the value on its own line if it is long. */
static void man_property(struct buf *out, const char *label, const char *value)
{
    bool is_long = strlen(value) + strlen("Default: .") > MAN_WIDTH;
    buf_printf(out, "%s:%c%s.\n", label, is_long ? '\n' : ' ', value);
}

static void man_option(struct buf *out, const struct option *row)
{
    char bounds[OPTION_BOUNDS_MAX];
    option_bounds(row, bounds);
    buf_printf(out, ".It Ic %s No = Ar %s\n", row->key, row->type->name);
    man_text(out, row->help);

    if (bounds[0] != '\0' || row->value != NULL || row->sharing != OPTION_LOCAL)
        buf_puts(out, ".br\n");
    if (bounds[0] != '\0' && strcmp(bounds, row->type->name) != 0)
        man_property(out, row->words != NULL ? "Values" : "Range", bounds);
    if (has_default(row))
        man_property(out, "Default", row->value);
    else if (row->value != NULL)
        buf_puts(out, "Default: empty.\n");
    if (row->dev_value != NULL)
        buf_printf(out, "With\n.Fl -dev :\n%s.\n", row->dev_value[0] != '\0' ? row->dev_value : "empty");

    if (row->is_fixed)
        buf_puts(out, "Changing this option requires a restart.\n");
    if (row->sharing == OPTION_SHARED)
        buf_puts(out, "Can be shared.\n");
    else if (row->sharing == OPTION_SHARED_SECRET)
        buf_puts(out, "Can be shared, as a secret.\n");
    else if (row->sharing == OPTION_SHARED_CONTENT)
        buf_puts(out, "The contents of the file can be shared, as a secret.\n");
}

static void man_section(struct buf *out, const struct config_section *s)
{
    buf_printf(out, ".Ss Section %s%s\n", s->name, s->sample_name != NULL ? " NAME" : "");
    man_text(out, s->help);
    buf_puts(out, ".Bl -tag -width Ds\n");
    for (size_t i = 0; i < s->n_rows; i++)
        if (s->rows[i].type != &option_removed)
            man_option(out, &s->rows[i]);
    buf_puts(out, ".El\n");
}

void config_write_man(const struct config_schema *schema, struct buf *out)
{
    for (size_t i = 0; i < schema->n_sections; i++)
        man_section(out, schema->sections[i]);
}
