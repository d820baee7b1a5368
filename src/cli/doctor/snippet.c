/* The texts are in the program, so that what `rollcall doctor` advises is what stands in contrib/resolver, and is
 * tested there. */
#include "cli/doctor/snippet.h"

#include <string.h>

#include "base/embed.h"

#define DOMAIN  "service.local"
#define ADDRESS "127.0.0.1"
#define CONFIG  "/etc/rollcall/rollcalld.conf"

extern const struct embedded_file snippet_files[]; /* by src/base/embed */

bool snippet_find(const char *name, struct buf *out)
{
    size_t len = strlen(name);
    for (const struct embedded_file *f = snippet_files; f->name != NULL; f++) {
        if (strcspn(f->name, ".") == len && memcmp(f->name, name, len) == 0) {
            buf_append(out, f->data, f->len);
            return true;
        }
    }
    return false;
}

void snippet_names(struct buf *out)
{
    for (const struct embedded_file *f = snippet_files; f->name != NULL; f++)
        buf_printf(out, "%s%.*s", f == snippet_files ? "" : ", ", (int)strcspn(f->name, "."), f->name);
}

/* The address, and the port where there is one: ":53", "@53", "#53", " port 53". Returns what follows. */
static const char *fill_address(const char *at, const struct snippet_values *v, struct buf *out)
{
    static const char *const before_port[] = {":", "@", "#", " port "};
    for (size_t i = 0; i < sizeof(before_port) / sizeof(before_port[0]); i++) {
        size_t len = strlen(before_port[i]), digits = 0;
        if (strncmp(at, before_port[i], len) == 0)
            digits = strspn(at + len, "0123456789");
        if (digits == 0)
            continue;
        bool has_brackets = i == 0 && strchr(v->address, ':') != NULL;
        buf_printf(out, has_brackets ? "[%s]%s%s" : "%s%s%s", v->address, before_port[i], v->port);
        return at + len + digits;
    }
    buf_puts(out, v->address);
    return at;
}

void snippet_fill(const char *text, const struct snippet_values *v, struct buf *out)
{
    while (*text != '\0') {
        if (strncmp(text, DOMAIN, strlen(DOMAIN)) == 0) {
            buf_puts(out, v->domain);
            text += strlen(DOMAIN);
        } else if (strncmp(text, CONFIG, strlen(CONFIG)) == 0) {
            buf_puts(out, v->config);
            text += strlen(CONFIG);
        } else if (strncmp(text, ADDRESS, strlen(ADDRESS)) == 0) {
            text = fill_address(text + strlen(ADDRESS), v, out);
        } else {
            buf_putc(out, *text++);
        }
    }
}

/* Cuts the first line off if it is the comment "WORD: ...". */
static const char *take_head(char **text, const char *word)
{
    char *at = *text + strspn(*text, "#/ "), *end = strchr(at, '\n');
    if (at == *text || end == NULL || strncmp(at, word, strlen(word)) != 0)
        return NULL;
    *end = '\0';
    *text = end + 1;
    return at + strlen(word);
}

void snippet_split(char *text, struct snippet *out)
{
    out->file = take_head(&text, "File: ");
    (void)take_head(&text, "With: ");
    out->command = take_head(&text, "Then: ");
    out->lines = text;
}
