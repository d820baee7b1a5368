#include "client/server_info.h"

#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"

#define LINE_ENDS "\r\n"
#define LAST_KEY  "failing" /* Its value extends to the end of the item and may contain commas. */

/* ── lines ── */

bool server_info_next(char **rest, struct info_line *out)
{
    while (*rest != NULL) {
        char *line = strsep(rest, LINE_ENDS);
        if (line[0] == '#') {
            *out = (struct info_line){.name = line + strspn(line, "# ")};
            return true;
        }
        out->name = strsep(&line, ":");
        out->value = line;
        if (out->value != NULL)
            return true;
    }
    return false;
}

/* Returns the text after the first line start that consists of `name` and `separator`, or NULL. */
static const char *find_line(const char *info, const char *name, char separator)
{
    size_t len = strlen(name);
    const char *line = info;
    while (*line != '\0') {
        if (ascii_has_prefix(line, name) && line[len] == separator)
            return line + len + 1;
        line += strcspn(line, LINE_ENDS);
        line += strspn(line, LINE_ENDS);
    }
    return NULL;
}

const char *server_info_cluster(const char *info)
{
    return find_line(info, "# Cluster", '\r');
}

bool server_info_field(const char *info, const char *name, char *out, size_t cap)
{
    const char *value = find_line(info, name, ':');
    out[0] = '\0';
    if (value == NULL)
        return false;
    cstr_copy_until(out, cap, value, LINE_ENDS);
    return true;
}

bool server_info_row(const char *info, const char *prefix, unsigned index, char *out, size_t cap)
{
    char name[32];
    snprintf(name, sizeof(name), "%s%u", prefix, index);
    return server_info_field(info, name, out, cap);
}

uint64_t server_info_number(const char *info, const char *name)
{
    char text[32];
    server_info_field(info, name, text, sizeof(text));
    return number_at_start(text);
}

/* ── items ── */

bool info_item_next(const char **rest, char key[INFO_ITEM_TEXT_MAX], char value[INFO_ITEM_TEXT_MAX])
{
    const char *equals = strchr(*rest, '=');
    if (equals == NULL)
        return false;
    snprintf(key, INFO_ITEM_TEXT_MAX, "%.*s", (int)(equals - *rest), *rest);
    const char *start = equals + 1;
    size_t len = strcmp(key, LAST_KEY) == 0 ? strlen(start) : strcspn(start, ",");
    snprintf(value, INFO_ITEM_TEXT_MAX, "%.*s", (int)len, start);
    *rest = start + len + strspn(start + len, ",");
    return true;
}

char *info_item_text(const char *item, const char *key, char out[INFO_ITEM_TEXT_MAX])
{
    char found[INFO_ITEM_TEXT_MAX];
    while (info_item_next(&item, found, out))
        if (strcmp(found, key) == 0)
            return out;
    out[0] = '\0';
    return out;
}

long long info_item_number(const char *item, const char *key)
{
    char text[INFO_ITEM_TEXT_MAX];
    return (long long)number_at_start(info_item_text(item, key, text));
}

/* ── the request ── */

int server_info_read(struct client *c, struct server_info *out, struct err *e)
{
    struct reply r;
    int rc = client_call(c, (const char *const[]){"INFO"}, 1, &r, e);
    if (rc == 0)
        rc = reply_expect(&r, REPLY_TEXT, "INFO", e);
    if (rc != 0)
        return rc;
    server_info_field(r.text, "registry_id", out->registry_id, sizeof(out->registry_id));
    out->instances = server_info_number(r.text, "instances");
    reply_fini(&r);
    return 0;
}
