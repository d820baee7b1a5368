/* Converts, normalizes and compares domain names, for the control plane and for building responses.
 *
 * A `struct dns_name` always holds a valid name, and the functions that iterate over labels rely on this. Create names
 * with dns_name_parse or dns_name_prepend, or validate untrusted wire data with dns_name_len first.
 *
 * Loose folding exists because names such as user_service are common, although some clients refuse underscores in a
 * host name. A leading one is kept, so that -http cannot match the label _http (RFC 2782). */
#include "dns/name.h"

#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/number.h"

/* Decodes the character or escape sequence at *at and advances past it. Returns -1 for an invalid escape. */
static int next_byte(const char **at)
{
    const char *p = *at;
    if (*p != '\\') {
        *at = p + 1;
        return (unsigned char)*p;
    }
    if (p[1] == '\0')
        return -1;
    if (!ascii_is_digit(p[1])) {
        *at = p + 2;
        return (unsigned char)p[1];
    }
    uint64_t value;
    if (!number_parse_bytes(p + 1, 3, 0, UINT8_MAX, &value))
        return -1;
    *at = p + 4;
    return (int)value;
}

/* Parses the label at *at into `wire`, with its length byte, and advances past the following dot. */
static int parse_label(const char *text, const char **at, uint8_t wire[1 + DNS_LABEL_MAX], struct err *e)
{
    size_t len = 0;
    while (**at != '\0' && **at != '.') {
        bool is_escaped = **at == '\\';
        int c = next_byte(at);
        if (c < 0)
            return err_set(e, ERR_BADARG,
                           "invalid name '%.120s': an escape must be \\DDD (000 to 255) or \\ before a character",
                           text);
        if (!is_escaped && (c <= ' ' || c == 0x7f))
            return err_set(e, ERR_BADARG,
                           "invalid name '%.120s': spaces and control characters must be escaped as \\DDD", text);
        if (len == DNS_LABEL_MAX)
            return err_set(e, ERR_BADARG, "invalid name '%.120s': a label exceeds 63 bytes", text);
        wire[1 + len++] = (uint8_t)c;
    }
    if (len == 0)
        return err_set(e, ERR_BADARG, "invalid name '%.120s': empty label", text);

    wire[0] = (uint8_t)len;
    if (**at == '.')
        (*at)++;
    return 0;
}

int dns_name_parse(const char *text, struct dns_name *out, struct err *e)
{
    struct dns_name name;
    size_t len = 0;
    if (*text == '\0')
        return err_set(e, ERR_BADARG, "the name is empty; use '.' for the root");

    const char *at = text;
    if (strcmp(text, ".") == 0) /* The root has no labels. */
        at++;
    while (*at != '\0') {
        uint8_t label[1 + DNS_LABEL_MAX];
        int rc = parse_label(text, &at, label, e);
        if (rc != 0)
            return rc;
        if (len + 1 + label[0] + 1 > DNS_NAME_MAX) /* With its length byte and the root label. */
            return err_set(e, ERR_BADARG, "invalid name '%.120s': exceeds 255 bytes in wire format", text);
        memcpy(name.wire + len, label, 1 + (size_t)label[0]);
        len += 1 + (size_t)label[0];
    }

    name.wire[len++] = 0;
    name.len = (uint8_t)len;
    *out = name;
    return 0;
}

/* Writes one byte of a label, escaped as required in a zone file. Returns the position after it. */
static char *put_byte(char *to, uint8_t c)
{
    if (c <= ' ' || c >= 0x7f)
        return to + snprintf(to, 5, "\\%03u", c);
    if (strchr(".\\\"();@$", c) != NULL)
        *to++ = '\\';
    *to++ = (char)c;
    return to;
}

char *dns_name_text(const uint8_t *wire, char out[DNS_NAME_TEXT_MAX])
{
    char *to = out;
    if (*wire == 0)
        *to++ = '.';
    for (const uint8_t *label = wire; *label != 0; label += 1 + *label) {
        for (size_t i = 1; i <= *label; i++)
            to = put_byte(to, label[i]);
        *to++ = '.';
    }
    *to = '\0';
    return out;
}

char *dns_name_text_undotted(const uint8_t *wire, char out[DNS_NAME_TEXT_MAX])
{
    dns_name_text(wire, out);
    out[strlen(out) - 1] = '\0';
    return out;
}

size_t dns_name_len(const uint8_t *wire, size_t cap)
{
    size_t len = 0;
    if (cap > DNS_NAME_MAX)
        cap = DNS_NAME_MAX;
    while (len < cap && wire[len] != 0) {
        if (wire[len] > DNS_LABEL_MAX)
            return 0;
        len += 1 + (size_t)wire[len];
    }
    return len < cap ? len + 1 : 0;
}

int dns_name_prepend(struct dns_name *name, const char *label, size_t len)
{
    if (len == 0 || len > DNS_LABEL_MAX)
        return ERR_BADARG;
    if (name->len + 1 + len > DNS_NAME_MAX)
        return ERR_SPACE;
    memmove(name->wire + 1 + len, name->wire, name->len);
    name->wire[0] = (uint8_t)len;
    memcpy(name->wire + 1, label, len);
    name->len = (uint8_t)(name->len + 1 + len);
    return 0;
}

/* Converts to lower case (RFC 4343). Length bytes are less than 'A', so they are not affected. */
void dns_name_fold_exact(struct dns_name *n)
{
    for (size_t i = 0; i < n->len; i++)
        if (n->wire[i] >= 'A' && n->wire[i] <= 'Z')
            n->wire[i] |= 0x20;
}

void dns_name_fold_loose(struct dns_name *n)
{
    dns_name_fold_exact(n);
    for (uint8_t *label = n->wire; *label != 0; label += 1 + *label)
        for (size_t i = 2; i <= *label; i++) /* Skips the length byte and the first character. */
            if (label[i] == '_')
                label[i] = '-';
}

bool dns_name_is_equal(const struct dns_name *a, const struct dns_name *b)
{
    return a->len == b->len && memcmp(a->wire, b->wire, a->len) == 0;
}

bool dns_name_is_under(const struct dns_name *name, const struct dns_name *suffix)
{
    if (name->len < suffix->len)
        return false;
    size_t boundary = (size_t)name->len - suffix->len;
    size_t at = 0;
    while (at < boundary) /* The suffix must begin at a label. */
        at += 1 + (size_t)name->wire[at];
    return at == boundary && memcmp(name->wire + at, suffix->wire, suffix->len) == 0;
}
