#include "base/text/saved.h"

#include <string.h>
#include <strings.h>

#include "base/text/utf8.h"
#include "base/text/visible.h"

size_t saved_mark_len(const void *text, size_t len)
{
    size_t n = 0;
    while (len - n >= strlen(SAVED_MARK) && memcmp((const char *)text + n, SAVED_MARK, strlen(SAVED_MARK)) == 0)
        n += strlen(SAVED_MARK);
    return n;
}

bool saved_is_blank(const char *text, size_t len)
{
    for (size_t i = saved_mark_len(text, len); i < len; i++)
        if (text[i] == '\0' || strchr(" \t\r\n", text[i]) == NULL)
            return false;
    return true;
}

size_t saved_normalize(char *text, size_t len)
{
    size_t mark_len = saved_mark_len(text, len);
    len -= mark_len;
    memmove(text, text + mark_len, len);
    if (memchr(text, '\n', len) == NULL)
        for (char *at = text; (at = memchr(at, '\r', len - (size_t)(at - text))) != NULL;)
            *at = '\n';
    return len;
}

bool saved_keep_first_line(char *text, size_t len)
{
    bool is_text = strlen(text) == len;
    size_t n = strcspn(text, "\r\n");
    const char *line = visible_trim(text, &n);
    memmove(text, line, n);
    memset(text + n, 0, len - n);
    return is_text;
}

int saved_blame_encoding(int rc, const char *text, size_t len, struct err *e)
{
    static const char advice[] = "; " SAVED_ADVICE;
    if (rc == 0 || e == NULL || strstr(e->text, advice) != NULL)
        return rc;
    for (size_t i = 0, n; i < len; i += n) {
        n = utf8_char_len((const uint8_t *)text + i, len - i);
        if (n == 0 || text[i] == '\0') {
            strcpy(e->text + utf8_fit(e->text, sizeof(e->text) - sizeof(advice)), advice);
            break;
        }
    }
    return rc;
}

/* Removes `suffix`, in any case, from the first *len bytes of `name`. Returns false if they do not end with it. */
static bool drop_suffix(const char *name, size_t *len, const char *suffix)
{
    size_t n = strlen(suffix);
    if (*len < n || strncasecmp(name + *len - n, suffix, n) != 0)
        return false;
    *len -= n;
    return true;
}

bool saved_is_misnamed(const char *name, const char *extension)
{
    const char *actual = strrchr(name, '.');
    if (name[0] == '.' || actual == NULL || strcmp(actual, extension) == 0)
        return false;
    size_t len = strlen(name);
    name = visible_trim(name, &len);
    drop_suffix(name, &len, ".txt");
    return drop_suffix(name, &len, extension);
}
