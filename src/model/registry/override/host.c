/* Decides which instances run on a host. An instance has several names for its host, and a drain of any one drains
 * it. */
#include "model/registry/override/apply.h"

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
    if (address->has_v4)
        inet_ntop(AF_INET, address->v4, out->text, sizeof(out->text));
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

static void format_own_host(const char *token, const char *host, char out[ADDRESS_TEXT_MAX])
{
    char stem[OVERRIDE_TOKEN_MAX + 1];
    snprintf(out, ADDRESS_TEXT_MAX, "%.63s@%.160s", token_stem(token, strnlen(token, OVERRIDE_TOKEN_MAX), stem), host);
}

size_t override_own_hosts(const struct instance *i, char out[OWN_HOSTS_MAX][ADDRESS_TEXT_MAX])
{
    char text[ADDRESS_TEXT_MAX];
    size_t n = 0;
    if (spec_has_keeper(i->spec)) {
        char token[KEEPER_MAX + 1];
        format_own_host(spec_keeper_token(i->spec, token), label_fold(spec_keeper_host(i->spec), text), out[n++]);
        return n;
    }
    const char *author = spec_token(i->spec);
    for (char *rest = spec_address(i->spec, text); author != NULL && rest != NULL && n < OWN_HOSTS_MAX;)
        format_own_host(author, strsep(&rest, ","), out[n++]);
    return n;
}

static bool is_own_host(const struct override_host *h, const struct instance *i)
{
    char hosts[OWN_HOSTS_MAX][ADDRESS_TEXT_MAX];
    for (size_t n = override_own_hosts(i, hosts); n > 0; n--)
        if (strcmp(hosts[n - 1], h->text) == 0)
            return true;
    return false;
}

const struct address_set *override_resolved_host(const struct instance *i)
{
    const struct address_set *addresses = registry_addresses(registry_of(i->service), i);
    if (addresses == NULL)
        return NULL;
    bool may_be_several_hosts = addresses->is_service || addresses->n_v4 > 1 || addresses->n_v6 > 1;
    if (may_be_several_hosts)
        return NULL;
    return addresses;
}

static bool has_address(const struct instance_spec *spec, const struct address *address)
{
    if (address->has_v4)
        return spec->has_v4 && memcmp(address->v4, spec->v4, sizeof(address->v4)) == 0;
    if (address->has_v6)
        return spec->has_v6 && memcmp(address->v6, spec->more->v6, sizeof(address->v6)) == 0;
    return false;
}

/* Returns whether the instance's host name resolves to the address that is spelled `text`. */
static bool resolves_to(const struct instance *i, const char *text)
{
    char address[IP_ADDRESS_TEXT_MAX];
    const struct address_set *addresses = override_resolved_host(i);
    if (addresses == NULL)
        return false;
    for (unsigned k = 0; address_set_text(addresses, k, address) != NULL; k++)
        if (strcmp(address, text) == 0)
            return true;
    return false;
}

bool override_host_has(const struct override_host *h, const struct instance *i)
{
    const struct instance_spec *spec = i->spec;
    if (h->prefix_len > 0)
        return is_own_host(h, i);
    if (has_address(spec, &h->address))
        return true;
    const char *node = spec_local_node(spec);
    if (node != NULL && label_equal(node, h->text))
        return true;
    if (!spec->has_host)
        return false;
    return label_equal(spec->more->host, h->text) || resolves_to(i, h->text);
}
