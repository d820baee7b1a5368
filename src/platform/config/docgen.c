/* Generates the OPTIONS section of rollcalld.conf(5) from the option tables.
 *
 * The output is committed to the repository. A test checks that it is up to date, and `make documents` regenerates
 * it. */
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "platform/config/option.h"

#define MAN_WIDTH 78

/* Returns the start of the word that follows the one of `len` bytes at `text`. */
static const char *next_word(const char *text, size_t len)
{
    if (text[len] == ' ')
        return text + len + 1;
    return text + len;
}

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

    if (bounds[0] != '\0' || !cstr_is_empty(row->value) || row->is_fixed || row->sharing != OPTION_LOCAL)
        buf_puts(out, ".br\n");
    if (bounds[0] != '\0' && strcmp(bounds, row->type->name) != 0)
        man_property(out, row->words != NULL ? "Values" : "Range", bounds);
    if (!cstr_is_empty(row->value))
        man_property(out, "Default", row->value);
    if (row->dev_value != NULL)
        buf_printf(out, "With\n.Fl -dev :\n%s.\n", row->dev_value[0] != '\0' ? row->dev_value : "empty");

    if (row->is_fixed)
        buf_puts(out, "Needs a restart.\n");
    if (row->sharing == OPTION_SHARED)
        buf_puts(out, "Shareable.\n");
    else if (row->sharing == OPTION_SHARED_SECRET)
        buf_puts(out, "Shareable as a secret.\n");
    else if (row->sharing == OPTION_SHARED_CONTENT)
        buf_puts(out, "The contents are shareable as a secret.\n");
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
