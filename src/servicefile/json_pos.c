/* Traverses a jansson tree and its source text in parallel.
 *
 * jansson yields members in source order, so an iterator only has to skip over each value in the text. The file is
 * scanned once per nesting level visited. Lines are counted on demand.
 *
 * jansson reports syntax errors, and misreports a failed string allocation as one. The scanner only sees text that
 * jansson has accepted, so it can assume that every string, array and object is terminated. */
#include "servicefile/json_pos.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/must.h"

#define DEPTH_MAX      6 /* maximum path depth shown; services[0].checks[1].interval needs 5 */
#define PATH_MAX_BYTES (32 * DEPTH_MAX)

/* ── skipping values ── */

static const char *skip_blanks(const char *at)
{
    while (*at == ' ' || *at == '\t' || *at == '\n' || *at == '\r')
        at++;
    return at;
}

static const char *skip_string(const char *at)
{
    for (at++; *at != '"'; at++)
        at += *at == '\\';
    return at + 1;
}

static const char *skip_value(const char *at)
{
    size_t depth = 0;
    do {
        if (*at == '"') {
            at = skip_string(at);
            continue;
        }
        depth += *at == '[' || *at == '{';
        depth -= *at == ']' || *at == '}';
        at++;
    } while (depth > 0 || strchr(",]} \t\r\n", *at) == NULL);
    return at;
}

/* ── parsing ── */

static int refuse_json(const struct place_text *t, const json_error_t *j)
{
    if (j->text[0] == '\0' || json_error_code(j) == json_error_out_of_memory)
        return err_set(t->err, ERR_NOMEM, "out of memory");
    const char *what = json_error_code(j) == json_error_duplicate_key ? "" : "invalid JSON: ";
    return err_set(t->err, ERR_BADARG, "%s:%d: %s%s", t->label, j->line < 1 ? 1 : j->line, what, j->text);
}

int place_text_read(struct place_text *t, size_t len, struct place *out)
{
    json_error_t j = {.text = ""};
    const char *zero = len > 0 ? memchr(t->text, '\0', len) : NULL;
    if (zero != NULL) /* jansson would silently skip a NUL that follows an unquoted token */
        return place_refuse(t, &(struct place){.at = zero}, ERR_BADARG, "invalid JSON: unexpected NUL byte");
    t->root = json_loadb(t->text, len, JSON_REJECT_DUPLICATES, &j);
    if (t->root == NULL)
        return refuse_json(t, &j);
    *out = (struct place){.value = t->root, .at = skip_blanks(t->text)};
    if (json_is_object(t->root))
        return 0;
    int rc = place_refuse(t, out, ERR_BADARG, "expected {\"service\": {...}} or {\"services\": ...}");
    place_text_fini(t);
    return rc;
}

void place_text_fini(struct place_text *t)
{
    json_decref(t->root);
    t->root = NULL;
}

/* ── iteration ── */

struct place_walk place_walk(const struct place *in)
{
    return (struct place_walk){
        .in = in, .at = in->at != NULL ? in->at + 1 : NULL, .member = json_object_iter(in->value)};
}

/* Returns the start of the next value in the text, and moves past it. */
static const char *advance_text(struct place_walk *w)
{
    const char *at = skip_blanks(w->at);
    if (*at == ',')
        at = skip_blanks(at + 1);
    if (json_is_object(w->in->value)) {
        at = skip_blanks(skip_string(at));
        must(*at == ':');
        at = skip_blanks(at + 1);
    }
    w->at = skip_value(at);
    return at;
}

bool place_next(struct place_walk *w, struct place *out)
{
    json_t *in = w->in->value;
    *out = (struct place){.up = w->in, .index = w->index};
    if (json_is_object(in) ? w->member == NULL : w->index >= json_array_size(in))
        return false;
    if (json_is_object(in)) {
        out->key = json_object_iter_key(w->member);
        out->value = json_object_iter_value(w->member);
        w->member = json_object_iter_next(in, w->member);
    } else {
        out->value = json_array_get(in, w->index);
    }
    out->at = w->at != NULL ? advance_text(w) : NULL;
    w->index++;
    return true;
}

/* ── error locations ── */

unsigned place_line(struct place_text *t, const struct place *p)
{
    if (t->counted == NULL || t->counted > p->at) {
        t->counted = t->text;
        t->line = 1;
    }
    while ((t->counted = memchr(t->counted, '\n', (size_t)(p->at - t->counted))) != NULL) {
        t->counted++;
        t->line++;
    }
    t->counted = p->at;
    return t->line;
}

bool place_is_empty(const struct place *p)
{
    const json_t *v = p->value;
    return json_is_null(v) || json_is_false(v) || (json_is_string(v) && json_string_length(v) == 0) ||
           (json_is_number(v) && json_number_value(v) == 0) || (json_is_array(v) && json_array_size(v) == 0) ||
           (json_is_object(v) && json_object_size(v) == 0);
}

/* Formats the value's path, such as "services[1].tags[0]: ". The root yields "". */
static void write_path(const struct place *p, char out[PATH_MAX_BYTES])
{
    const struct place *chain[DEPTH_MAX];
    size_t n = 0, len = 0;
    for (; p->up != NULL && n < DEPTH_MAX; p = p->up)
        chain[n++] = p;
    out[0] = '\0';
    while (n-- > 0) {
        size_t room = PATH_MAX_BYTES - len;
        int more = chain[n]->key == NULL ? snprintf(out + len, room, "[%zu]", chain[n]->index)
                                         : snprintf(out + len, room, "%s%.30s", len > 0 ? "." : "", chain[n]->key);
        len += (size_t)more;
        must(more >= 0 && len + 2 < PATH_MAX_BYTES);
    }
    if (len > 0)
        memcpy(out + len, ": ", 3);
}

int place_refuse(struct place_text *t, const struct place *p, int code, const char *fmt, ...)
{
    char path[PATH_MAX_BYTES], why[ERR_TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    vsnprintf(why, sizeof(why), fmt, args);
    va_end(args);
    write_path(p, path);
    if (p->at == NULL)
        return err_set(t->err, code, "%s: %s%s", t->label, path, why);
    return err_set(t->err, code, "%s:%u: %s%s", t->label, place_line(t, p), path, why);
}

void place_warn(struct place_text *t, const struct place *p, const char *fmt, ...)
{
    char path[PATH_MAX_BYTES], why[ERR_TEXT_MAX];
    if (t->warnings == NULL)
        return;
    va_list args;
    va_start(args, fmt);
    vsnprintf(why, sizeof(why), fmt, args);
    va_end(args);
    write_path(p, path);
    buf_printf(t->warnings, "%s:%u: %s%s\n", t->label, place_line(t, p), path, why);
}
