/* Reads the file of `rollcall config apply` and `rollcall config diff`, and the secret files that it names.
 *
 * The server parses and validates the text. This file only recognizes the lines that name a secret file. If it misses
 * one, the server rejects the path. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/config/config_file.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/text/ascii.h"
#include "base/text/saved.h"
#include "model/registry/setting/shared_config.h"
#include "platform/config/shared.h"

#define TEXT_MAX (192 * 1024) /* fits in a request */
#define FILE_MAX (16 << 20)
#define SPACES   " \t"

struct file_filter {
    const char *path;
    unsigned line;
    bool is_in_notifier; /* Other sections have secret files too, which must never leave this host. */
    struct buf *out;
};

/* Returns the start of the value if `line` sets `key`, or NULL. */
static char *value_of(char *line, const char *key)
{
    if (!ascii_has_prefix(line, key))
        return NULL;
    char *at = line + strlen(key);
    at += strspn(at, SPACES);
    if (*at != '=' && *at != ':')
        return NULL;
    return at + 1;
}

/* Removes a trailing comment and the surrounding spaces, and returns the rest. */
static char *trim_value(char *value)
{
    size_t len = 0; /* up to the last character that is not a space */
    for (size_t i = 0; value[i] != '\0'; i++) {
        bool follows_space = i > len;
        if (follows_space && (value[i] == '#' || value[i] == ';'))
            break;
        if (value[i] != ' ' && value[i] != '\t')
            len = i + 1;
    }
    value[len] = '\0';
    return value + strspn(value, SPACES);
}

/* Appends the encoded first line of the file `name`. */
static int append_secret(struct file_filter *r, const char *name, struct err *e)
{
    char path[PATH_MAX], secret[2 * SHARED_CONTENT_MAX];
    const char *slash = strrchr(r->path, '/');
    int directory_len = 0;
    if (name[0] != '/' && slash != NULL)
        directory_len = (int)(slash + 1 - r->path);
    snprintf(path, sizeof(path), "%.*s%s", directory_len, r->path, name);
    ssize_t len = file_read_line(path, secret, sizeof(secret));
    if (len < 0)
        return err_set(e, ERR_IO, "%s:%u: cannot read %s: %s", r->path, r->line, path, file_error(len));
    if (len == 0 || len > SHARED_CONTENT_MAX)
        return err_set(e, ERR_BADARG, "%s:%u: the first line of %s must be the secret, 1 to %d bytes", r->path, r->line,
                       path, SHARED_CONTENT_MAX);
    buf_puts(r->out, SHARED_CONTENT_PREFIX);
    for (ssize_t i = 0; i < len; i++)
        buf_printf(r->out, "%02x", (unsigned char)secret[i]);
    return 0;
}

static bool is_notifier_heading(const char *line)
{
    const char *word = line + 1 + strspn(line + 1, SPACES);
    return ascii_has_prefix(word, "notify");
}

/* Appends one line, which has no indentation and no line ending. */
static int append_line(struct file_filter *r, char *line, struct err *e)
{
    if (ascii_has_prefix(line, SHARED_CONFIG_HEADER))
        buf_puts(r->out, line);
    if (line[0] == '#' || line[0] == ';')
        return 0;
    if (line[0] == '[')
        r->is_in_notifier = is_notifier_heading(line);

    char *value = value_of(line, "password_file");
    if (value == NULL)
        value = value_of(line, "secret_file");
    if (value == NULL || !r->is_in_notifier) {
        buf_puts(r->out, line);
        return 0;
    }

    buf_append(r->out, line, (size_t)(value - line));
    value = trim_value(value);
    bool is_encoded = ascii_has_prefix(value, SHARED_CONTENT_PREFIX);
    if (value[0] != '\0' && !is_encoded && strcmp(value, SHARED_REDACTED) != 0)
        return append_secret(r, value, e);
    buf_puts(r->out, value);
    return 0;
}

/* Handles a line of `len` bytes without its newline. */
static int read_line(struct file_filter *r, char *line, size_t len, struct err *e)
{
    r->line++;
    if (memchr(line, '\0', len) != NULL)
        return err_set(e, ERR_BADARG, "%s:%u: the line contains a NUL byte; " SAVED_ADVICE, r->path, r->line);
    while (len > 0 && line[len - 1] == '\r')
        len--;
    line[len] = '\0';
    int rc = append_line(r, line + strspn(line, SPACES), e);
    buf_putc(r->out, '\n');
    if (rc == 0 && r->out->len > TEXT_MAX)
        return err_set(e, ERR_LIMIT, "%s is too large for shared settings: the limit is %d KiB without comments",
                       r->path, TEXT_MAX >> 10);
    return rc;
}

int config_file_read(const char *path, struct buf *out, struct err *e)
{
    struct file_filter r = {.path = path, .out = out};
    struct buf text;
    buf_init(&text, FILE_MAX);
    int rc = strcmp(path, "-") == 0 ? file_read_fd(STDIN_FILENO, &text) : file_read(path, &text);
    if (rc == ERR_LIMIT)
        err_set(e, rc, "cannot read %s: the file is larger than %d MiB", path, FILE_MAX >> 20);
    else if (rc != 0)
        err_set(e, rc, "cannot read %s: %s", path, strerror(errno));

    for (size_t at = 0, len; rc == 0 && at < text.len; at += len + 1) {
        char *line = (char *)text.data + at;
        const char *end = memchr(line, '\n', text.len - at);
        len = end != NULL ? (size_t)(end - line) : text.len - at; /* A buffer always has a spare byte. */
        rc = read_line(&r, line, len, e);
    }
    buf_fini(&text);
    return rc;
}
