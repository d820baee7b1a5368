#include "tests/fuzz/journey/spelling.h"

#include <string.h>

#define ATOMS_MAX 6
#define X15       "xxxxxxxxxxxxxxx"
#define X61       X15 X15 X15 X15 "x" /* Two more bytes fill a DNS label. */

/* Hostile names consist of these. The protocol and JSON both understand the escapes. */
/* clang-format off */
static const char *const atoms[] = {
    "a", "A", "b", "1", "2", ".1", ".a", ".", ".", "..", "-", "_", "*", "@", "/", "=", ":", ",", " ",
    "\xe9", "\xc3\xa9", "\\\\", "\\\"", "\\n",
    "all", "peers", "node", "ns", "tcp", "_tcp", "_udp", "main", "host-", "localhost", "a." BYSTANDER,
    X15, X61, X61 "xx." X61 "xx." X61 "xx.",
};
static const char *const plain_names[] = {
    "a", "b", "A", "a-b", "a_b", "1", "node", "all", "peers", "tcp", "host-a", X61 "x",
};
static const char *const addresses[] = {
    "10.0.0.1", "10.0.0.2", "10.128.0.1", "127.0.0.1", "::1", "fd00::1", "::1.2.3.4", "10.0.0.1,fd00::1", "x.example",
    "a.service.local", "b.a.service.local.", "all.a.service.local", "a.node.service.local",
};
/* clang-format on */
static const char *const numbers[] = {"1", "0", "2", "80", "256", "65534", "65535"};

unsigned choose(struct choices *c, size_t n)
{
    return c->at < c->end ? *c->at++ % n : 0;
}

static void spell_name(struct choices *c, struct buf *out)
{
    if (choose(c, 4) != 0) {
        buf_puts(out, CHOOSE(c, plain_names));
        return;
    }
    for (unsigned n = choose(c, ATOMS_MAX + 1); n > 0; n--)
        buf_puts(out, CHOOSE(c, atoms));
}

/* Repeats a character until the text is near one of the usual limits. */
static void spell_text(struct choices *c, struct buf *out)
{
    static const char *const characters[] = {"x", "\xe9", "\xc3\xa9", "\\\\", "\\n", " "};
    static const unsigned counts[] = {1, 63, 127, 128, 200, 255, 512, 3000};
    const char *character = CHOOSE(c, characters);
    for (unsigned n = CHOOSE(c, counts); n > 0; n--)
        buf_puts(out, character);
}

/* Returns an instance other than the bystander, or sometimes NULL. */
static const struct instance *choose_instance(struct choices *c, const struct registry *r)
{
    const struct instance *candidates[UINT8_MAX] = {NULL};
    size_t n = 1;
    for (const struct service *s = registry_each(r, NULL); s != NULL; s = registry_each(r, s)) {
        LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
            if (n < ARRAY_LEN(candidates) && strcmp(s->name, BYSTANDER) != 0)
                candidates[n++] = i;
    }
    return candidates[choose(c, n)];
}

void spell(struct choices *c, const struct registry *r, const char *pattern, struct buf *out)
{
    const struct instance *known = strpbrk(pattern, "$^") != NULL ? choose_instance(c, r) : NULL;
    for (const char *at = pattern; *at != '\0'; at++)
        if (*at == '$' && known != NULL)
            buf_puts(out, known->service->name);
        else if (*at == '^' && known != NULL)
            buf_puts(out, known->spec->id);
        else if (*at == '%' || *at == '$' || *at == '^')
            spell_name(c, out);
        else if (*at == '&')
            buf_puts(out, CHOOSE(c, addresses));
        else if (*at == '#')
            buf_puts(out, CHOOSE(c, numbers));
        else if (*at == '<')
            spell_text(c, out);
        else
            buf_putc(out, *at == '\'' ? '"' : *at);
}
