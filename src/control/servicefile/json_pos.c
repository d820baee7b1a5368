/* Finds the line of each value in a JSON file for error messages, by traversing jansson's tree and the source text in
 * parallel.
 *
 * jansson yields members in source order, so an iterator only has to skip over each value in the text. The file is
 * scanned once per nesting level visited. Lines are counted on demand.
 *
 * jansson reports syntax errors, and misreports a failed string allocation as one. The scanner only sees text that
 * jansson has accepted, so it can assume that every string, array and object is terminated. */
#include "control/servicefile/json_pos.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/saved.h"
#include "base/text/utf8.h"

#define DEPTH_MAX      6 /* maximum path depth shown; services[0].checks[1].interval needs 5 */
#define PATH_MAX_BYTES (32 * DEPTH_MAX)

/* ── skipping values ── */

static const char *skip_space(const char *at)
{
    while (*at == ' ' || *at == '\t' || *at == '\n' || *at == '\r')
        at++;
    return at;
}

/* Returns the position after the string whose opening quote is at `at`. */
static const char *skip_string(const char *at)
{
    for (at++; *at != '"'; at++)
        if (*at == '\\')
            at++;
    return at + 1;
}

/* Returns the position after the value that starts at `at`, including everything nested in it. */
static const char *skip_value(const char *at)
{
    size_t depth = 0;
    do {
        if (*at == '"') {
            at = skip_string(at);
            continue;
        }
        if (*at == '[' || *at == '{')
            depth++;
        if (*at == ']' || *at == '}')
            depth--;
        at++;
    } while (depth > 0 || strchr(",]} \t\r\n", *at) == NULL);
    return at;
}

/* ── parsing ── */

/* Turns jansson's error into a message in t->err. Returns ERR_BADARG, or ERR_NOMEM if jansson ran out of memory. */
static int syntax_error(const struct json_source *t, const json_error_t *j)
{
    if (j->text[0] == '\0' || json_error_code(j) == json_error_out_of_memory)
        return err_set(t->err, ERR_NOMEM, "%s: %s", t->label, err_string(ERR_NOMEM));
    unsigned line = t->lines_before + (unsigned)MAX(j->line, 1);
    if (json_error_code(j) == json_error_duplicate_key)
        return err_at_line(t->err, ERR_BADARG, t->label, line, "%s", j->text);
    /* Omit a string that jansson quotes, because it may be a check's secret. */
    int len = JSON_ERROR_TEXT_LENGTH;
    const char *quotation = strstr(j->text, " near '\"");
    if (quotation != NULL)
        len = (int)(quotation - j->text);
    return err_at_line(t->err, ERR_BADARG, t->label, line, "invalid JSON: %.*s%s", len, j->text,
                       json_error_code(j) == json_error_invalid_utf8 ? "; " SAVED_ADVICE : "");
}

int json_source_parse(struct json_source *t, size_t len, struct json_pos *out)
{
    json_error_t j = {.text = ""};
    const char *zero = NULL;
    if (len > 0)
        zero = memchr(t->text, '\0', len);
    if (zero != NULL) /* jansson would silently skip a NUL that follows an unquoted token */
        return json_pos_error(t, &(struct json_pos){.at = zero}, ERR_BADARG,
                              "invalid JSON: unexpected NUL byte; " SAVED_ADVICE);
    t->root = json_loadb(t->text, len, JSON_REJECT_DUPLICATES, &j);
    if (t->root == NULL)
        return syntax_error(t, &j);
    *out = (struct json_pos){.value = t->root, .at = skip_space(t->text)};
    if (json_is_object(t->root))
        return 0;
    int rc = json_pos_error(t, out, ERR_BADARG, "expected {\"service\": {...}} or {\"services\": ...}");
    json_source_fini(t);
    return rc;
}

void json_source_fini(struct json_source *t)
{
    json_decref(t->root);
    t->root = NULL;
}

/* ── iteration ── */

struct json_pos_iter json_pos_iter(const struct json_pos *in)
{
    struct json_pos_iter iter = {.in = in, .member = json_object_iter(in->value)};
    if (in->at != NULL)
        iter.at = in->at + 1; /* after the opening bracket */
    return iter;
}

/* Returns the start of the next value in the text, and moves past it. */
static const char *advance_text(struct json_pos_iter *w)
{
    const char *at = skip_space(w->at);
    if (*at == ',')
        at = skip_space(at + 1);
    if (json_is_object(w->in->value)) {
        at = skip_space(skip_string(at));
        must(*at == ':');
        at = skip_space(at + 1);
    }
    w->at = skip_value(at);
    return at;
}

bool json_pos_next(struct json_pos_iter *w, struct json_pos *out)
{
    json_t *in = w->in->value;
    *out = (struct json_pos){.up = w->in, .index = w->index};
    if (json_is_object(in)) {
        if (w->member == NULL)
            return false;
        out->key = json_object_iter_key(w->member);
        out->value = json_object_iter_value(w->member);
        w->member = json_object_iter_next(in, w->member);
    } else {
        if (w->index >= json_array_size(in))
            return false;
        out->value = json_array_get(in, w->index);
    }
    if (w->at != NULL)
        out->at = advance_text(w);
    w->index++;
    return true;
}

/* ── strings ── */

void json_pos_bytes(const struct json_pos *p, char *out)
{
    enum { ESCAPE_LEN = sizeof("\\u0000") - 1 };
    const char *source = p->at + 1;
    const char *value = json_string_value(p->value);
    const char *end = value + json_string_length(p->value);

    while (value < end) {
        if (source[0] != '\\' || source[1] != 'u') {
            source += source[0] == '\\' ? 2 : 1;
            *out++ = *value++;
            continue;
        }

        size_t len = utf8_char_len((const uint8_t *)value, (size_t)(end - value));
        int low_byte = ascii_hex_byte(source + 4);
        if (ascii_hex_byte(source + 2) == 0xef && low_byte >= 0x80) {
            *out++ = (char)low_byte;
        } else {
            memcpy(out, value, len);
            out += len;
        }

        bool is_surrogate_pair = len == 4;
        source += is_surrogate_pair ? 2 * ESCAPE_LEN : ESCAPE_LEN;
        value += len;
    }
    *out = '\0';
}

/* ── error locations ── */

static unsigned count_newlines(const char *from, const char *end)
{
    unsigned n = 0;
    for (; (from = memchr(from, '\n', (size_t)(end - from))) != NULL; from++)
        n++;
    return n;
}

unsigned json_pos_line(struct json_source *t, const struct json_pos *p)
{
    if (t->counted == NULL) {
        t->counted = t->text;
        t->line = t->lines_before + 1;
    }
    if (t->counted <= p->at)
        t->line += count_newlines(t->counted, p->at);
    else /* as from a warning about a field to the start of its service */
        t->line -= count_newlines(p->at, t->counted);
    t->counted = p->at;
    return t->line;
}

bool json_pos_is_empty(const struct json_pos *p)
{
    const json_t *v = p->value;
    if (json_is_string(v))
        return json_string_length(v) == 0;
    if (json_is_number(v))
        return json_number_value(v) == 0;
    if (json_is_array(v))
        return json_array_size(v) == 0;
    if (json_is_object(v))
        return json_object_size(v) == 0;
    return json_is_null(v) || json_is_false(v);
}

/* Formats the value's path, such as "services[1].tags[0]: ". The root yields "". */
static void write_path(const struct json_pos *p, char out[PATH_MAX_BYTES])
{
    const struct json_pos *chain[DEPTH_MAX];
    size_t n = 0, len = 0;
    for (; p->up != NULL && n < DEPTH_MAX; p = p->up)
        chain[n++] = p;

    out[0] = '\0';
    while (n-- > 0) {
        size_t room = PATH_MAX_BYTES - len;
        int more;
        if (chain[n]->key == NULL)
            more = snprintf(out + len, room, "[%zu]", chain[n]->index);
        else if (len == 0)
            more = snprintf(out, room, "%.30s", chain[n]->key);
        else
            more = snprintf(out + len, room, ".%.30s", chain[n]->key);
        len += (size_t)more;
        must(more >= 0 && len + 2 < PATH_MAX_BYTES);
    }
    if (len > 0)
        memcpy(out + len, ": ", 3);
}

int json_pos_error(struct json_source *t, const struct json_pos *p, int code, const char *fmt, ...)
{
    char path[PATH_MAX_BYTES], message[ERR_TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    vsnprintf(message, sizeof(message), fmt, args);
    va_end(args);
    write_path(p, path);
    if (p->at == NULL)
        return err_set(t->err, code, "%s: %s%s", t->label, path, message);
    return err_at_line(t->err, code, t->label, json_pos_line(t, p), "%s%s", path, message);
}

void json_pos_warn(struct json_source *t, const struct json_pos *p, const char *fmt, ...)
{
    char path[PATH_MAX_BYTES], message[ERR_TEXT_MAX];
    if (t->warnings == NULL)
        return;
    va_list args;
    va_start(args, fmt);
    vsnprintf(message, sizeof(message), fmt, args);
    va_end(args);
    write_path(p, path);
    buf_printf(t->warnings, "%s:%u: %s%s\n", t->label, json_pos_line(t, p), path, message);
}
