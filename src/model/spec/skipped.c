#include "model/spec/skipped.h"

#include <stdio.h>
#include <string.h>

#include "base/text/utf8.h"

#define LAST_LINE_MAX 100

/* Appends up to `size` - 1 bytes, with a question mark for each byte that would end the field early. */
static void add_field(struct buf *list, const char *text, size_t size, char end)
{
    if (*text == '\0')
        text = "-";
    for (int i = 0, len = utf8_fit(text, size - 1); i < len; i++)
        buf_putc(list, (char)((uint8_t)text[i] < ' ' || text[i] == end ? '?' : text[i]));
    buf_putc(list, end);
}

void skipped_add(struct buf *list, const char *service, const char *container, const char *reason)
{
    struct skipped s;
    add_field(list, service, sizeof(s.service), ' ');
    add_field(list, container, sizeof(s.container), ' ');
    add_field(list, reason, sizeof(s.reason), '\n');
}

void skipped_shorten(struct buf *list)
{
    size_t n = 0;
    if (list->len <= SKIPPED_BYTES_MAX)
        return;
    while (list->len > SKIPPED_BYTES_MAX - LAST_LINE_MAX || list->data[list->len - 1] != '\n')
        n += list->data[--list->len] == '\n';
    buf_printf(list, "- ... %zu more; see the agent's log\n", n);
}

bool skipped_next(const char **list, struct skipped *out)
{
    int len = 0;
    if (*list != NULL)
        sscanf(*list, "%100[^ \n] %100[^ \n] %400[^\n]%*1[\n]%n", out->service, out->container, out->reason, &len);
    if (len > 0)
        *list += len;
    return len > 0;
}
