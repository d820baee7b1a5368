/* All input is untrusted: host names come from registering clients, and their addresses from name servers. */
#include "config.h" /* _GNU_SOURCE */
#include "spec/address.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <string.h>

#include "base/text/ascii.h"

#define LABEL_MAX 63

static bool is_inner(char c)
{
    return c == '-' || c == '_';
}

/* Returns the length of the label at `at`, or 0 if it is invalid. */
static size_t label_len(const char *at)
{
    size_t len = 0;
    while (ascii_is_letter(at[len]) || ascii_is_digit(at[len]) || is_inner(at[len]))
        len++;
    return len > LABEL_MAX || (len > 0 && (is_inner(at[0]) || is_inner(at[len - 1]))) ? 0 : len;
}

bool host_name_is_valid(const char *name)
{
    const char *at = name;
    size_t len = label_len(at);
    for (; len > 0 && at[len] == '.'; len = label_len(at))
        at += len + 1;
    return len > 0 && at[len] == '\0' && strlen(name) <= HOST_NAME_LEN_MAX && strspn(at, "0123456789") < len;
}

/* ── instance addresses ── */

/* Excludes 0.0.0.0/8, multicast and reserved addresses, to which clients cannot connect. */
static bool is_unicast_v4(const uint8_t *v4)
{
    return v4[0] != 0 && v4[0] < 224;
}

static bool is_unicast_v6(const uint8_t *v6)
{
    static const uint8_t zero[16];
    return memcmp(v6, zero, 16) != 0 && v6[0] != 0xff;
}

static bool is_mapped(const uint8_t *v6)
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    return memcmp(v6, mapped, sizeof(mapped)) == 0;
}

static int check(const struct address *a, const char *text, struct err *e)
{
    if ((a->has_v4 && !is_unicast_v4(a->v4)) || (a->has_v6 && !is_unicast_v6(a->v6)))
        return err_set(e, ERR_BADARG, "invalid address \"%.64s\": expected the unicast address of a host", text);
    if (a->has_v6 && is_mapped(a->v6))
        return err_set(e, ERR_BADARG, "invalid address \"%.64s\": use plain IPv4 instead of an IPv4-mapped address",
                       text);
    return 0;
}

/* Parses one IP address. Returns false if it is invalid or `out` already has an address of that family. */
static bool parse_one(const char *text, size_t len, struct address *out)
{
    char one[INET6_ADDRSTRLEN];
    if (len >= sizeof(one))
        return false;
    memcpy(one, text, len);
    one[len] = '\0';
    if (!out->has_v4 && inet_pton(AF_INET, one, out->v4) == 1)
        return out->has_v4 = true;
    if (!out->has_v6 && inet_pton(AF_INET6, one, out->v6) == 1)
        return out->has_v6 = true;
    return false;
}

int address_parse(const char *text, struct address *out, struct err *e)
{
    size_t len = strcspn(text, ",");
    *out = (struct address){.host = NULL};
    bool is_valid = parse_one(text, len, out);
    if (!is_valid && host_name_is_valid(text)) {
        out->host = text;
        return 0;
    }
    if (is_valid && text[len] == ',')
        is_valid = parse_one(text + len + 1, strlen(text + len + 1), out);
    if (!is_valid)
        return err_set(
            e, ERR_BADARG,
            "invalid address \"%.64s\": expected an IPv4 address, an IPv6 address, both as v4,v6, or a host name",
            text);
    return check(out, text, e);
}

/* ── resolved addresses of a host name ── */

static void insert(uint8_t *all, uint8_t *n, size_t size, const uint8_t *address)
{
    size_t at = 0;
    int order = 1;
    while (at < *n && (order = memcmp(address, all + at * size, size)) > 0)
        at++;
    if (at == HOST_ADDRESSES_MAX || (at < *n && order == 0))
        return;
    *n += *n < HOST_ADDRESSES_MAX;
    memmove(all + (at + 1) * size, all + at * size, (*n - at - 1) * size);
    memcpy(all + at * size, address, size);
}

void host_addresses_add(struct host_addresses *a, bool is_v6, const uint8_t *address)
{
    if (!(is_v6 ? is_unicast_v6(address) && !is_mapped(address) : is_unicast_v4(address)))
        return;
    if (is_v6)
        insert(a->v6[0], &a->n_v6, sizeof(a->v6[0]), address);
    else
        insert(a->v4[0], &a->n_v4, sizeof(a->v4[0]), address);
}

char *host_addresses_text(const struct host_addresses *a, unsigned i, char out[IP_ADDRESS_TEXT_MAX])
{
    if (i >= a->n_v4 + a->n_v6)
        return NULL;
    if (i < a->n_v4)
        inet_ntop(AF_INET, a->v4[i], out, IP_ADDRESS_TEXT_MAX);
    else
        inet_ntop(AF_INET6, a->v6[i - a->n_v4], out, IP_ADDRESS_TEXT_MAX);
    return out;
}

/* For the names, see RFC 6761 section 6.3. */
bool host_is_loopback(const char *host)
{
    static const char *const names[] = {
        "localhost",     "localhost.",    "*.localhost", "*.localhost.", "localhost.localdomain",
        "localhost[46]", "ip6-localhost", "ip6-loopback"};
    struct in6_addr a;
    bool is_v6 = inet_pton(AF_INET6, host, &a) == 1;
    if (is_v6 && !IN6_IS_ADDR_V4MAPPED(&a))
        return IN6_IS_ADDR_LOOPBACK(&a) || IN6_IS_ADDR_UNSPECIFIED(&a);
    if (is_v6 || inet_aton(host, (struct in_addr *)&a.s6_addr32[3]) != 0)
        return a.s6_addr[12] == 127 || a.s6_addr32[3] == 0;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (fnmatch(names[i], host, FNM_CASEFOLD) == 0)
            return true;
    return false;
}
