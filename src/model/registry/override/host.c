/* Parses the names under which a host can be drained, and spells them canonically. */
#include "model/registry/override/override.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"

/* Recognizes a mistyped IPv4 address, such as 10.0.0.l, which is also a valid host name. */
static bool resembles_ipv4(const char *name)
{
    bool has_three_numbers = fnmatch("[0-9]*.[0-9]*.[0-9]*.*", name, 0) == 0;
    bool has_five_labels = fnmatch("*.*.*.*.*", name, 0) == 0;
    return has_three_numbers && !has_five_labels;
}

static int parse_plain(const char *text, struct override_host *out, struct err *e)
{
    struct address *address = &out->address;
    if (strchr(text, ',') != NULL)
        return err_set(e, ERR_BADARG, "invalid host \"%.64s\": give only one of its addresses", text);
    int rc = address_parse(text, address, e);
    if (rc != 0)
        return rc;
    if (address->has_v4) /* inet_pton accepts only one spelling, and inet_ntop is slow. */
        strcpy(out->text, text);
    else if (address->has_v6)
        inet_ntop(AF_INET6, address->v6, out->text, sizeof(out->text));
    else if (resembles_ipv4(text))
        return err_set(e, ERR_BADARG, "invalid address \"%.64s\": an IPv4 address consists of four numbers", text);
    else
        label_fold(text, out->text);
    return 0;
}

/* Returns whether the first `len` bytes can be a token's name in the key of a setting. */
static bool is_token_name(const char *text, size_t len)
{
    for (size_t k = 0; k < len; k++)
        if (text[k] <= ' ' || text[k] > '~' || text[k] == '/')
            return false;
    return len > 0 && len <= OVERRIDE_TOKEN_MAX;
}

/* Returns the length of a token's name without a number such as ".2". `rollcall cluster` names the successors of a
 * host's token so, and the host's clients change to a new one at different times. */
static size_t without_number(const char *name, size_t len)
{
    size_t start = len;
    while (start > 0 && name[start - 1] >= '0' && name[start - 1] <= '9')
        start--;
    bool has_number = start < len && start > 1 && name[start - 1] == '.';
    return has_number ? start - 1 : len;
}

/* Writes what stands for the token in TOKEN@HOST, given the first `len` bytes of its name. The result is the key of a
 * drain and is parsed again, so it must not end with a number. A name with several numbers, such as shop-v2.1.0, is
 * no successor and stays apart from other tokens, as shop-v2.1~0. */
static char *token_stem(const char *name, size_t len, char out[OVERRIDE_TOKEN_MAX + 1])
{
    size_t stem_len = without_number(name, len);
    cstr_from_bytes(out, name, len);
    bool has_several_numbers = without_number(name, stem_len) < stem_len;
    out[stem_len] = has_several_numbers ? '~' : '\0';
    return out;
}

int override_host_parse(const char *text, struct override_host *out, struct err *e)
{
    const char *at = strrchr(text, '@');
    out->prefix_len = 0;
    int rc = parse_plain(at != NULL ? at + 1 : text, out, e);
    if (rc != 0 || at == NULL)
        return rc;
    char stem[OVERRIDE_TOKEN_MAX + 1] = "";
    if (is_token_name(text, (size_t)(at - text)))
        token_stem(text, (size_t)(at - text), stem);
    size_t size = strlen(out->text) + 1;
    out->prefix_len = strlen(stem) + 1;
    if (stem[0] == '\0' || out->prefix_len + size > sizeof(out->text))
        return err_set(e, ERR_BADARG, "invalid host \"%.64s\": expected ADDRESS or TOKEN@ADDRESS", text);
    memmove(out->text + out->prefix_len, out->text, size);
    memcpy(out->text, stem, strlen(stem));
    out->text[strlen(stem)] = '@';
    return 0;
}

void override_format_own_host(const char *token, const char *host, char out[ADDRESS_TEXT_MAX])
{
    char stem[OVERRIDE_TOKEN_MAX + 1];
    snprintf(out, ADDRESS_TEXT_MAX, "%.63s@%.160s", token_stem(token, strnlen(token, OVERRIDE_TOKEN_MAX), stem), host);
}

bool host_keys_contain(const struct host_keys *keys, const char *key)
{
    for (size_t k = 0; k < keys->n; k++)
        if (strcmp(keys->items[k], key) == 0)
            return true;
    return false;
}

void host_keys_add(struct host_keys *keys, const char *key)
{
    bool fits = keys->n < HOST_KEYS_MAX && strlen(key) < ADDRESS_TEXT_MAX;
    if (fits && !host_keys_contain(keys, key))
        strcpy(keys->items[keys->n++], key);
}
