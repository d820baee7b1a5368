/* Keeps an outdated copy of the shared settings from undoing what another copy has changed.
 *
 * The stored text ends with comments that other releases ignore, the latest first:
 *
 *     # changed 5c0f31a709be22d1 in 7
 *
 * The hash stands for an option or a section, and version 7 was its last change. Or it stands for a copy, and version 7
 * came from that, so the copy has seen all changes until then, although its own version line is older.
 *
 * Each copy has an ID, because its contents cannot tell a second copy from the first one with an edit taken back, and a
 * path is lost in a pipe. */
#include "config.h" /* _GNU_SOURCE */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "daemon/shared.h"
#include "model/spec/spec.h"

#define RECORD   "# changed "
#define NAME_LEN (sizeof(RECORD "0123456789abcdef in ") - 1) /* A record's name is all but its version. */

static char *name_record(const char *first, const char *second, char out[NAME_LEN + 1])
{
    snprintf(out, NAME_LEN + 1, RECORD "%016" PRIx64 " in ", hash_text(second, hash_text(first, 0)));
    return out;
}

static char *name_change(const struct shared_change *change, char out[NAME_LEN + 1])
{
    char folded[ERR_TEXT_MAX];
    return name_record(label_fold(change->section, folded), cstr_or_empty(change->key), out);
}

/* Returns the version in the record, or 0 if there is none. */
static uint64_t look_up(const char *history, const char *name)
{
    const char *record = strstr(history, name);
    return record != NULL ? number_at_start(record + NAME_LEN) : 0;
}

const char *shared_history(const struct shared_text *t)
{
    if (t == NULL)
        return "";
    const char *end_of_settings = strstr(t->text, "\n" RECORD);
    return end_of_settings != NULL ? end_of_settings + 1 : t->text + strlen(t->text);
}

struct copy {
    uint64_t version; /* of the settings that it was made from */
    char name[NAME_LEN + 1];
};

/* Returns false if the text has no version line. The file's name tells apart the duplicates of one copy. Its directory
 * does not count, so that every checkout of a file in version control is the same copy. */
static bool identify_copy(const struct config_layer *file, struct copy *out)
{
    char *text = xstrndup(file->text, file->len), *rest = text;
    bool is_found = false;
    while (!is_found && rest != NULL) {
        const char *line = strsep(&rest, "\r\n");
        char number[20], id[17] = "";
        int end = 0;
        sscanf(line, SHARED_CONFIG_HEADER "%19[0-9] %n" SHARED_COPY " %16s %n", number, &end, id, &end);
        is_found = end > 0 && line[end] == '\0';
        if (is_found) {
            out->version = number_at_start(number);
            name_record(id, basename(file->label), out->name);
        }
    }
    free(text);
    return is_found;
}

/* ── checking ── */

struct undo_check {
    const char *history;
    uint64_t seen; /* The copy has all changes up to this version. */
    struct err *e;
    int rc;
};

static void check_change(void *arg, const struct shared_change *change)
{
    struct undo_check *c = arg;
    char name[NAME_LEN + 1];
    uint64_t version = look_up(c->history, name_change(change, name));
    if (c->rc == 0 && version > c->seen)
        c->rc = err_set(c->e, ERR_BADARG,
                        "the file would undo the change of [%.60s]%s%s in version %" PRIu64 ", which came from another "
                        "copy; edit a new copy from `rollcall config show`, or use --force",
                        change->section, change->key != NULL ? " " : "", cstr_or_empty(change->key), version);
}

int shared_history_check(const struct shared_text *published, const struct config_layer *file,
                         const struct ini_file *next, struct err *e)
{
    struct copy copy;
    if (published == NULL || !identify_copy(file, &copy))
        return 0;
    const char *history = shared_history(published);
    uint64_t applied = look_up(history, copy.name);
    struct undo_check c = {.history = history, .seen = MAX(copy.version, applied), .e = e};
    shared_each_change(published->ini, next, check_change, &c);
    return c.rc;
}

/* ── recording ── */

struct new_records {
    struct buf text;
    uint64_t version;
};

static void add_record(struct new_records *r, const char *name)
{
    buf_printf(&r->text, "%s%" PRIu64 "\n", name, r->version);
}

static void record_change(void *arg, const struct shared_change *change)
{
    char name[NAME_LEN + 1];
    add_record(arg, name_change(change, name));
}

/* Appends each line of `records` that fits and that `out` lacks. */
static void append_records(const char *records, struct buf *out)
{
    for (const char *end = strchr(records, '\n'); end != NULL; records = end + 1, end = strchr(records, '\n')) {
        size_t len = (size_t)(end + 1 - records);
        if (out->len + len > SETTING_VALUE_MAX)
            return;
        if (len > NAME_LEN && memmem(out->data, out->len, records, NAME_LEN) == NULL)
            buf_append(out, records, len);
    }
}

void shared_history_write(const struct shared_text *published, const struct config_layer *file,
                          const struct ini_file *next, uint64_t version, struct buf *out)
{
    struct new_records records = {.version = version};
    struct copy copy;
    if (identify_copy(file, &copy))
        add_record(&records, copy.name);
    shared_each_change(published != NULL ? published->ini : NULL, next, record_change, &records);
    buf_puts(&records.text, shared_history(published));
    append_records(buf_cstr(&records.text), out);
    buf_fini(&records.text);
}
