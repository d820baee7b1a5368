/* Reads the INI text of the configuration and the command-line overrides into sections, keys and unparsed values.
 *
 * inih recognizes the keys. Its buffers are small, and only Debian's build can be configured, so our line reader
 * handles indentation, comments and section headings, and keeps each value.
 *
 * Reading stops at the first error, because after an invalid section heading every key would be reported as well.
 *
 * A later file overrides an earlier one. Rejecting a key that two files set would keep an operator from overriding a
 * generated file, so the log names each such key instead. */
#include "platform/config/ini.h"

#include <ctype.h>
#include <ini.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/text/nearest.h"
#include "base/text/saved.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "platform/config/option.h"

struct ini_input {
    struct ini_file *ini;
    struct err *e;
    const char *at, *end;           /* the text not yet read */
    struct ini_origin origin;       /* the current line; the first is 1 */
    struct ini_section *section;    /* current section, or NULL before the first heading */
    char line[CONFIG_LINE_MAX + 1]; /* the current line without its comment */
    int rc;
};

static void section_free(struct ini_section *s)
{
    for (size_t i = 0; i < s->section->n_rows; i++) {
        free(s->settings[i].value);
        free(s->settings[i].typed);
        free(s->settings[i].author);
        free(s->settings[i].local_value);
    }
    free(s->name);
    free(s);
}

void ini_fini(struct ini_file *file)
{
    while (file->first != NULL) {
        struct ini_section *s = file->first;
        file->first = s->next;
        section_free(s);
    }
    map_fini(&file->index);
    array_free_texts(file->labels, file->n_labels);
    free(file->shared_label);
    buf_fini(&file->overridden);
    buf_fini(&file->removed);
    buf_fini(&file->misnamed);
}

struct ini_section *ini_find_section(const struct ini_file *file, const struct config_section *section)
{
    return ini_find_named(file, section, NULL);
}

void ini_keep_sections(struct ini_file *file, bool (*is_kept)(const struct ini_section *s))
{
    struct ini_section **link = &file->first;
    file->last = NULL;
    while (*link != NULL) {
        struct ini_section *s = *link;
        if (is_kept(s)) {
            file->last = s;
            link = &s->next;
            continue;
        }
        *link = s->next;
        map_remove(&file->index, &s->node);
        section_free(s);
    }
}

/* Returns the index of the row, or -1. */
static int row_index(const struct config_section *section, const char *key)
{
    for (size_t i = 0; i < section->n_rows; i++)
        if (strcmp(section->rows[i].key, key) == 0)
            return (int)i;
    return -1;
}

const struct setting *ini_setting(const struct ini_section *s, const char *key)
{
    int i = row_index(s->section, key);
    must(i >= 0);
    return &s->settings[i];
}

const char *ini_value(const struct ini_section *s, const char *key)
{
    return ini_setting(s, key)->value;
}

const char *ini_label(const struct ini_section *s, const char *key)
{
    return ini_setting(s, key)->origin.label;
}

const char *ini_origin_text(struct ini_origin origin, char out[ERR_TEXT_MAX])
{
    if (origin.label == NULL)
        return "command line or environment";
    snprintf(out, ERR_TEXT_MAX, "%s:%u", origin.label, origin.line);
    return out;
}

const char *ini_heading_text(const struct ini_section *s, char out[ERR_TEXT_MAX])
{
    if (s->name != NULL)
        snprintf(out, ERR_TEXT_MAX, "%s %s", s->section->name, s->name);
    else
        snprintf(out, ERR_TEXT_MAX, "%s", s->section->name);
    return out;
}

int ini_error(const struct ini_section *s, const char *key, struct err *e, const char *fmt, ...)
{
    char reason[ERR_TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    vsnprintf(reason, sizeof(reason), fmt, args);
    va_end(args);
    char heading[ERR_TEXT_MAX];
    ini_heading_text(s, heading);

    struct ini_origin origin = s->origin;
    if (key != NULL && ini_value(s, key) != NULL) {
        origin = s->settings[row_index(s->section, key)].origin;
        if (origin.label == NULL) /* The value comes from the command line. */
            return err_set(e, ERR_BADARG, "-o %s.%s: %s", heading, key, reason);
    }
    if (origin.label == NULL) /* The section is in no layer. */
        return err_set(e, ERR_BADARG, "[%s] %s: %s", heading, cstr_or_empty(key), reason);
    if (key == NULL)
        return err_at_line(e, ERR_BADARG, origin.label, origin.line, "%s", reason);
    const char *value = cstr_or_empty(ini_value(s, key));
    err_at_line(e, ERR_BADARG, origin.label, origin.line, "[%s] %s: %s", heading, key, reason);
    return saved_blame_encoding(ERR_BADARG, value, strlen(value), e);
}

const char *config_overridden(const struct config *c)
{
    return buf_cstr(&c->ini->overridden);
}

const char *config_removed(const struct config *c)
{
    return buf_cstr(&c->ini->removed);
}

/* Appends the heading of `s` and the keys that are set, each with its origin. Appends nothing if there are none. */
static void section_write(const struct ini_section *s, struct buf *out)
{
    char heading[ERR_TEXT_MAX], origin[ERR_TEXT_MAX];
    bool has_heading = false;
    for (size_t i = 0; i < s->section->n_rows; i++) {
        const struct setting *at = &s->settings[i];
        if (at->value == NULL)
            continue;
        if (!has_heading)
            buf_printf(out, "[%s]\n", ini_heading_text(s, heading));
        has_heading = true;
        buf_printf(out, "%s = %s  # %s\n", s->section->rows[i].key, at->value, ini_origin_text(at->origin, origin));
    }
}

void config_write_settings(const struct config *c, struct buf *out)
{
    for (const struct ini_section *s = c->ini->first; s != NULL; s = s->next)
        section_write(s, out);
}

/* ── sections ── */

static const char *manual_of(const struct config_schema *schema)
{
    return schema->manual != NULL ? schema->manual : "rollcalld.conf(5)";
}

/* Returns the section of the schema that is called `word`, or NULL with a suggestion in `e`. */
static const struct config_section *section_find(const struct config_schema *schema, const char *word, struct err *e)
{
    struct nearest near;
    nearest_init(&near, word);
    for (size_t i = 0; i < schema->n_sections; i++) {
        if (strcmp(schema->sections[i]->name, word) == 0)
            return schema->sections[i];
        nearest_offer(&near, schema->sections[i]->name);
    }
    const char *best = nearest_best(&near);
    if (best != NULL)
        err_set(e, ERR_BADARG, "unknown section [%.40s]; did you mean [%s]?", word, best);
    else
        err_set(e, ERR_BADARG, "unknown section [%.40s]; see %s", word, manual_of(schema));
    return NULL;
}

/* Validates the NAME of a [section NAME] heading, which is "" if absent. Returns 0 or ERR_BADARG. */
static int section_name_check(const struct config_section *s, const char *name, struct err *e)
{
    if (s->check_name == NULL && name[0] != '\0')
        return err_set(e, ERR_BADARG, "section [%s] does not take a name; remove \"%.40s\"", s->name, name);
    if (s->sample_name != NULL && name[0] == '\0')
        return err_set(e, ERR_BADARG, "section [%s] requires a name, for example [%s %s]", s->name, s->name,
                       s->sample_name);
    if (name[0] == '\0')
        return 0;
    return s->check_name(name, e);
}

static bool is_same_name(const struct config_section *s, const char *a, const char *b)
{
    if (!s->folds_name)
        return strcmp(a, b) == 0;
    return label_equal(a, b);
}

/* `name` is "" for an unnamed section. The hash needs no secret key, because only administrators write headings. */
static uint64_t heading_hash(const struct config_section *section, const char *name)
{
    char folded[REGION_NAME_MAX + 1]; /* also large enough for service names */
    if (section->folds_name)
        name = label_fold(name, folded);
    return hash_text(name, (uintptr_t)section);
}

struct ini_section *ini_find_named(const struct ini_file *file, const struct config_section *section, const char *name)
{
    if (name == NULL)
        name = "";
    uint64_t hash = heading_hash(section, name);
    MAP_FOR_EACH_HASH (struct ini_section, s, &file->index, node, hash)
        if (s->section == section && is_same_name(section, cstr_or_empty(s->name), name))
            return s;
    return NULL;
}

struct ini_section *ini_section_get(struct ini_file *file, const struct config_section *section, const char *name,
                                    struct ini_origin origin)
{
    struct ini_section *s = ini_find_named(file, section, name);
    if (s != NULL)
        return s;
    s = xcalloc(1, sizeof(*s) + section->n_rows * sizeof(s->settings[0]));
    *s = (struct ini_section){.section = section, .ini = file, .origin = origin};
    if (file->last != NULL)
        file->last->next = s;
    else
        file->first = s;
    file->last = s;
    map_insert(&file->index, &s->node, heading_hash(section, name));
    if (name[0] != '\0')
        s->name = xstrdup(name);
    return s;
}

/* Finds or creates the section for `heading`, which is the text between the brackets, such as "service web". Returns 0,
 * or ERR_BADARG for an invalid heading or too many sections. */
static int section_open(struct ini_file *file, const char *heading, struct ini_origin origin, struct ini_section **out,
                        struct err *e)
{
    char word[64];
    size_t len = strcspn(heading, " \t");
    snprintf(word, sizeof(word), "%.*s", (int)MIN(len, sizeof(word) - 1), heading);
    const char *name = heading + len + strspn(heading + len, " \t");
    const struct config_section *section = section_find(file->schema, word, e);
    if (section == NULL)
        return ERR_BADARG;
    int rc = section_name_check(section, name, e);
    if (rc != 0)
        return rc;
    *out = ini_section_get(file, section, name, origin);
    if (file->index.len > CONFIG_SECTIONS_MAX)
        return err_set(e, ERR_BADARG, "too many sections: at most %d", CONFIG_SECTIONS_MAX);
    return 0;
}

/* ── keys ── */

/* Returns ERR_BADARG, and suggests a similar key or the section that has this one. */
static int unknown_key(const struct ini_section *s, const char *key, struct err *e)
{
    struct nearest near;
    nearest_init(&near, key);
    for (size_t i = 0; i < s->section->n_rows; i++)
        if (s->section->rows[i].type != &option_removed)
            nearest_offer(&near, s->section->rows[i].key);
    if (nearest_best(&near) != NULL)
        return err_set(e, ERR_BADARG, "unknown key \"%.40s\" in [%s]; did you mean \"%s\"?", key, s->section->name,
                       nearest_best(&near));
    for (size_t i = 0; i < s->ini->schema->n_sections; i++) {
        const struct config_section *other = s->ini->schema->sections[i];
        if (row_index(other, key) >= 0)
            return err_set(e, ERR_BADARG, "unknown key \"%.40s\" in [%s]; it belongs in [%s]", key, s->section->name,
                           other->name);
    }
    return err_set(e, ERR_BADARG, "unknown key \"%.40s\" in [%s]; see %s", key, s->section->name,
                   manual_of(s->ini->schema));
}

/* Stores a value, which replaces that of an earlier layer. A duplicate key within one layer is an error. */
static int setting_put(struct ini_file *file, struct ini_section *s, const char *key, const char *typed,
                       struct ini_origin origin, struct err *e)
{
    char heading[ERR_TEXT_MAX];
    int i = row_index(s->section, key);
    if (i < 0)
        return unknown_key(s, key, e);
    struct setting *at = &s->settings[i];
    bool is_repeated = origin.label != NULL && at->value != NULL;
    if (is_repeated && at->origin.label == origin.label)
        return err_set(e, ERR_BADARG, "duplicate key \"%s\" in [%s], first set on line %u", key,
                       ini_heading_text(s, heading), at->origin.line);
    char *value = option_clean(&s->section->rows[i], typed);
    if (is_repeated && strcmp(at->value, value) != 0)
        buf_printf(&file->overridden, "%s:%u: [%s] %s is overridden by %s:%u\n", at->origin.label, at->origin.line,
                   ini_heading_text(s, heading), key, origin.label, origin.line);
    free(at->value);
    free(at->typed);
    *at = (struct setting){.value = value, .typed = xstrdup(typed), .origin = origin};
    return 0;
}

/* ── line reader ── */

/* Records the first error, prefixed with the file name and line number. */
static void reader_fail(struct ini_input *r, int rc, const struct err *reason)
{
    if (rc != 0 && r->rc == 0)
        r->rc = err_at_line(r->e, rc, r->origin.label, r->origin.line, "%s", reason->text);
}

static bool is_space(char c)
{
    return c == ' ' || c == '\t';
}

/* Parses a section heading such as "[service web] ; comment". `line` starts at the opening bracket. Makes that section
 * the current one, and creates it if it is new. */
static int heading_read(struct ini_input *r, const char *line, size_t len, struct err *e)
{
    const char *close = memchr(line, ']', len);
    if (close == NULL)
        return err_set(e, ERR_BADARG, "missing ] at the end of the section header");
    const char *rest = close + 1;
    while (rest < line + len && is_space(*rest))
        rest++;
    if (rest < line + len && *rest != ';' && *rest != '#')
        return err_set(e, ERR_BADARG, "unexpected text after the section header");
    const char *begin = line + 1;
    while (begin < close && is_space(*begin))
        begin++;
    while (close > begin && is_space(close[-1]))
        close--;
    char heading[CONFIG_LINE_MAX];
    CSTR_COPY_N(heading, begin, close - begin);
    return section_open(r->ini, heading, r->origin, &r->section, e);
}

/* Returns ERR_BADARG if the line is too long or has a control character other than a tab. */
static int line_check(const char *line, size_t len, struct err *e)
{
    if (len > CONFIG_LINE_MAX)
        return err_set(e, ERR_BADARG, "line too long: %zu bytes, at most %d are allowed", len, CONFIG_LINE_MAX);
    for (size_t i = 0; i < len; i++)
        if (iscntrl((unsigned char)line[i]) && line[i] != '\t')
            return err_set(e, ERR_BADARG, "byte %zu of the line is the control character <U+%04X>", i + 1, line[i]);
    return 0;
}

/* Advances to the next line, and returns it without its indentation and its line ending. */
static const char *next_line(struct ini_input *r, size_t *len)
{
    const char *line = r->at;
    const char *end = memchr(line, '\n', (size_t)(r->end - line));
    if (end != NULL) {
        r->at = end + 1;
    } else { /* The last line has no newline. */
        end = r->end;
        r->at = r->end;
    }
    r->origin.line++;
    if (end > line && end[-1] == '\r')
        end--;
    while (line < end && is_space(*line))
        line++;
    *len = (size_t)(end - line);
    return line;
}

/* Returns the length of a line without its comment and its trailing spaces. */
static size_t content_length(const char *line, size_t len)
{
    size_t end = 0;
    for (size_t i = 0; i < len; i++) {
        if ((line[i] == ';' || line[i] == '#') && (i == 0 || is_space(line[i - 1])))
            break;
        if (!is_space(line[i]))
            end = i + 1;
    }
    return end;
}

/* The fgets-style callback that supplies inih with the next line, up to its value. Returns NULL at the end and after an
 * error. Handles section headings itself, and records errors in the input's `rc`. */
static char *reader_line(char *out, int cap, void *arg)
{
    struct ini_input *r = arg;
    if (r->rc != 0 || r->at == r->end)
        return NULL;

    size_t len;
    const char *line = next_line(r, &len);
    struct err reason = {.code = 0};
    int rc = line_check(line, len, &reason);
    if (rc == 0 && len > 0 && line[0] == '[') {
        rc = heading_read(r, line, len, &reason);
        if (rc == 0)
            len = 0; /* The heading is handled, so pass inih an empty line. */
    }
    reader_fail(r, rc, &reason);
    if (saved_blame_encoding(rc, line, content_length(line, len), r->e) != 0)
        return NULL;

    CSTR_COPY_N(r->line, line, content_length(line, len));
    size_t key_len = strcspn(r->line, "=:");
    /* inih would take a full buffer for a part of a line. */
    snprintf(out, (size_t)cap - 1, "%.*s%.1s", (int)content_length(line, key_len), line, r->line + key_len);
    return out;
}

/* Called by inih for each key. Stores the value in the current section. Returns 1, or 0 after recording an error. */
static int reader_key(void *arg, const char *inih_section, const char *key, const char *inih_value)
{
    struct ini_input *r = arg;
    const char *value = r->line + strcspn(r->line, "=:") + 1;
    value += strspn(value, " \t");
    struct err reason = {.code = 0};
    int rc = 0;
    if (r->rc != 0)
        return 0;
    if (key[0] == '\0')
        rc = err_set(&reason, ERR_BADARG, "missing key before the =");
    else if (r->section == NULL)
        rc = err_set(&reason, ERR_BADARG, "key \"%.40s\" must follow a section header, such as [%s]", key,
                     r->ini->schema->sections[0]->name);
    else if (r->section->section->rows != NULL)
        rc = setting_put(r->ini, r->section, key, value, r->origin, &reason);
    reader_fail(r, rc, &reason);
    return saved_blame_encoding(rc, r->line, strlen(r->line), r->e) == 0;
}

/* Reports the line `number` of `text`, which inih could not parse. It may hold a secret, so the message quotes only its
 * first character outside ASCII, such as a full-width equals sign. */
static int syntax_error(struct ini_input *r, const char *text, unsigned number)
{
    const char *line = text;
    size_t len = 0, i = 0;
    for (r->at = text, r->origin.line = 0; r->origin.line < number;)
        line = next_line(r, &len);
    len = content_length(line, len);
    while (i < len && (uint8_t)line[i] < 0x80)
        i++;
    err_at_line(r->e, ERR_BADARG, r->origin.label, number,
                "syntax error: expected [section], \"key = value\" or a comment%s%.*s", i < len ? "; found " : "",
                (int)utf8_char_len((const uint8_t *)line + i, len - i), line + i);
    return saved_blame_encoding(ERR_BADARG, line, len, r->e);
}

/* Adds the sections and keys of a layer to `file`, and stops at the first invalid one. Returns 0, ERR_BADARG, or
 * ERR_NOMEM from inih. */
static int layer_read(struct ini_file *file, const struct config_layer *layer, struct err *e)
{
    char *label = xstrdup(layer->label);
    file->labels[file->n_labels++] = label;

    const char *text = layer->text + saved_mark_len(layer->text, layer->len); /* A client may send the mark. */
    struct ini_input r = {.ini = file, .e = e, .at = text, .end = layer->text + layer->len, .origin.label = label};
    int line = ini_parse_stream(reader_line, &r, reader_key, &r);
    if (line < 0)
        return err_set_code(e, ERR_NOMEM);
    if (line > 0 && (r.rc == 0 || (unsigned)line < r.origin.line)) /* inih reads on after a syntax error. */
        return syntax_error(&r, text, (unsigned)line);
    return r.rc;
}

/* Applies a command-line setting, which replaces the file's value and creates its section if necessary. */
static int override_read(struct ini_file *file, const struct config_override *o, struct err *e)
{
    struct ini_section *s;
    struct err reason = {.code = 0};
    const struct ini_origin command_line = {.label = NULL};
    int rc = section_open(file, o->section, command_line, &s, &reason);
    if (rc == 0)
        rc = setting_put(file, s, o->key, o->value, command_line, &reason);
    if (rc != 0)
        return err_set(e, rc, "-o %.60s.%.60s: %s", o->section, o->key, reason.text);
    return 0;
}

/* Adds the unnamed sections that are not mentioned, so that their options receive the defaults. */
static void add_missing_sections(struct ini_file *file)
{
    for (size_t i = 0; i < file->schema->n_sections; i++) {
        const struct config_section *section = file->schema->sections[i];
        bool requires_name = section->sample_name != NULL;
        if (!requires_name)
            ini_section_get(file, section, "", (struct ini_origin){.label = NULL});
    }
}

int ini_read(struct ini_file *file, const struct config_layer *layers, size_t n_layers, const struct config_source *src,
             struct err *e)
{
    *file = (struct ini_file){.schema = src->schema};
    file->labels = xcalloc(n_layers, sizeof(*file->labels));
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < n_layers; i++)
        rc = layer_read(file, &layers[i], e);
    for (size_t i = 0; rc == 0 && i < src->n_overrides; i++)
        rc = override_read(file, &src->overrides[i], e);
    if (rc == 0)
        add_missing_sections(file);
    return rc;
}
