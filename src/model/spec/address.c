/* Parses, validates and formats the addresses of instances.
 * All input is untrusted: host names come from registering clients, and their addresses from name servers. */
#include "config.h" /* _GNU_SOURCE */
#include "model/spec/address.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/number.h"
#include "base/xalloc.h"

#define LABEL_MAX 63

/* These characters are allowed in a label, but not at its ends. */
static bool is_hyphen_or_underscore(char c)
{
    return c == '-' || c == '_';
}

/* Returns the length of the label at `at`, or 0 if it is invalid. */
static size_t label_len(const char *at)
{
    size_t len = 0;
    while (ascii_is_letter(at[len]) || ascii_is_digit(at[len]) || is_hyphen_or_underscore(at[len]))
        len++;
    if (len == 0 || len > LABEL_MAX)
        return 0;
    if (is_hyphen_or_underscore(at[0]) || is_hyphen_or_underscore(at[len - 1]))
        return 0;
    return len;
}

bool host_name_is_valid(const char *name)
{
    const char *label = name;
    size_t len = label_len(label);
    while (len > 0 && label[len] == '.') {
        label += len + 1;
        len = label_len(label);
    }
    if (len == 0 || label[len] != '\0')
        return false;
    bool is_last_label_numeric = number_is_digits(label);
    return !is_last_label_numeric && strlen(name) <= HOST_NAME_LEN_MAX;
}

/* ── instance addresses ── */

/* Excludes 0.0.0.0/8, multicast and reserved addresses, to which clients cannot connect. */
static bool is_unicast_v4(const uint8_t *v4)
{
    return v4[0] != 0 && v4[0] < 224;
}

/* Excludes the unspecified address (::) and multicast. */
static bool is_unicast_v6(const uint8_t *v6)
{
    static const uint8_t zero[16];
    return memcmp(v6, zero, 16) != 0 && v6[0] != 0xff;
}

/* Returns whether an IPv6 address is IPv4-mapped (::ffff:a.b.c.d). */
static bool is_mapped(const uint8_t *v6)
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    return memcmp(v6, mapped, sizeof(mapped)) == 0;
}

static int check_unicast(const struct address *a, const char *text, struct err *e)
{
    bool has_bad_v4 = a->has_v4 && !is_unicast_v4(a->v4);
    bool has_bad_v6 = a->has_v6 && !is_unicast_v6(a->v6);
    if (has_bad_v4 || has_bad_v6)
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
    if (!out->has_v4) {
        out->has_v4 = inet_pton(AF_INET, one, out->v4) == 1;
        if (out->has_v4)
            return true;
    }
    if (out->has_v6)
        return false;
    out->has_v6 = inet_pton(AF_INET6, one, out->v6) == 1;
    return out->has_v6;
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
    return check_unicast(out, text, e);
}

bool address_is_ip(const char *text)
{
    struct address address;
    return address_parse(text, &address, NULL) == 0 && address.host == NULL;
}

/* ── resolved addresses of a host name ── */

/* Inserts an address of `size` bytes into the sorted array `all` of *n, unless it is there already. A full array drops
 * its highest address. */
static void insert(uint8_t *all, uint8_t *n, size_t size, const uint8_t *address)
{
    size_t at = 0;
    for (; at < *n; at++) {
        int order = memcmp(address, all + at * size, size);
        if (order == 0)
            return;
        if (order < 0)
            break;
    }
    if (at == HOST_ADDRESSES_MAX)
        return;
    if (*n < HOST_ADDRESSES_MAX)
        (*n)++;
    memmove(all + (at + 1) * size, all + at * size, (*n - at - 1) * size);
    memcpy(all + at * size, address, size);
}

void host_addresses_add(struct host_addresses *a, bool is_v6, const uint8_t *address)
{
    if (is_v6) {
        if (is_unicast_v6(address) && !is_mapped(address))
            insert(a->v6[0], &a->n_v6, sizeof(a->v6[0]), address);
    } else if (is_unicast_v4(address)) {
        insert(a->v4[0], &a->n_v4, sizeof(a->v4[0]), address);
    }
}

char *host_addresses_text(const struct host_addresses *a, unsigned i, char out[IP_ADDRESS_TEXT_MAX])
{
    const struct address_set set = address_set_of(a);
    return address_set_text(&set, i, out);
}

/* ── shared address sets ── */

static int compare_v4(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct in_addr));
}

static int compare_v6(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct in6_addr));
}

/* Copies `n` addresses of `size` bytes each in ascending order, without duplicates. Returns how many that leaves. */
static uint16_t copy_distinct(uint8_t *to, const void *from, size_t n, size_t size)
{
    if (n == 0)
        return 0;
    memcpy(to, from, n * size);
    qsort(to, n, size, size == sizeof(struct in_addr) ? compare_v4 : compare_v6);
    uint8_t *last = to;
    uint16_t n_distinct = 1;
    for (size_t i = 1; i < n; i++) {
        if (memcmp(last, to + i * size, size) == 0)
            continue;
        last += size;
        memmove(last, to + i * size, size);
        n_distinct++;
    }
    return n_distinct;
}

struct address_set *address_set_new(const struct address_set *from)
{
    size_t v4_size = from->n_v4 * sizeof(from->v4[0]);
    size_t v6_size = from->n_v6 * sizeof(from->v6[0]);
    struct address_set *set = xmalloc(sizeof(*set) + v4_size + v6_size);
    uint8_t *v4 = (uint8_t *)(set + 1);
    uint8_t *v6 = v4 + v4_size;
    *set = *from;
    set->refs = 1;
    set->v4 = (const void *)v4;
    set->v6 = (const void *)v6;
    set->n_v4 = copy_distinct(v4, from->v4, from->n_v4, sizeof(from->v4[0]));
    set->n_v6 = copy_distinct(v6, from->v6, from->n_v6, sizeof(from->v6[0]));
    return set;
}

struct address_set *address_set_ref(struct address_set *set)
{
    if (set != NULL)
        set->refs++;
    return set;
}

void address_set_unref(struct address_set *set)
{
    if (set == NULL)
        return;
    set->refs--;
    if (set->refs == 0)
        free(set);
}

bool address_set_is_equal(const struct address_set *a, const struct address_set *b)
{
    if (a == NULL || b == NULL)
        return a == b;
    if (a->ttl_max_s != b->ttl_max_s || a->is_service != b->is_service)
        return false;
    if (a->n_v4 != b->n_v4 || a->n_v6 != b->n_v6)
        return false;
    if (memcmp(a->v4, b->v4, a->n_v4 * sizeof(a->v4[0])) != 0)
        return false;
    return memcmp(a->v6, b->v6, a->n_v6 * sizeof(a->v6[0])) == 0;
}

uint64_t address_set_hash(const struct address_set *set, uint64_t seed)
{
    uint64_t hash = hash_bytes(set->v4, set->n_v4 * sizeof(set->v4[0]), seed);
    return hash_bytes(set->v6, set->n_v6 * sizeof(set->v6[0]), hash);
}

char *address_set_text(const struct address_set *set, unsigned i, char out[IP_ADDRESS_TEXT_MAX])
{
    if (i >= set->n_v4 + set->n_v6)
        return NULL;
    if (i < set->n_v4)
        inet_ntop(AF_INET, set->v4[i], out, IP_ADDRESS_TEXT_MAX);
    else
        inet_ntop(AF_INET6, set->v6[i - set->n_v4], out, IP_ADDRESS_TEXT_MAX);
    return out;
}

/* ── loopback ── */

/* Returns true for 127.0.0.0/8 and 0.0.0.0. Linux treats a connection to 0.0.0.0 as one to the loopback interface. */
static bool is_loopback_v4(const uint8_t v4[4])
{
    static const uint8_t any[4];
    return v4[0] == IN_LOOPBACKNET || memcmp(v4, any, sizeof(any)) == 0;
}

/* For the names, see RFC 6761 section 6.3. */
bool host_is_loopback(const char *host)
{
    static const char *const names[] = {
        "localhost",     "localhost.",    "*.localhost", "*.localhost.", "localhost.localdomain",
        "localhost[46]", "ip6-localhost", "ip6-loopback"};
    struct in6_addr v6;
    struct in_addr v4;
    if (inet_pton(AF_INET6, host, &v6) == 1) {
        if (IN6_IS_ADDR_V4MAPPED(&v6))
            return is_loopback_v4(&v6.s6_addr[12]);
        return IN6_IS_ADDR_LOOPBACK(&v6) || IN6_IS_ADDR_UNSPECIFIED(&v6);
    }
    if (inet_aton(host, &v4) != 0) /* Unlike inet_pton, it accepts forms such as 127.1, as resolvers do. */
        return is_loopback_v4((const uint8_t *)&v4);
    if (strcasestr(host, "lo") == NULL) /* All the names have that, and fnmatch is slow. */
        return false;
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (fnmatch(names[i], host, FNM_CASEFOLD) == 0)
            return true;
    return false;
}

/* ── restricted networks ── */

static const struct {
    bool is_v6;
    uint8_t prefix_len, address[16];
} restricted[] = {
    {false, 16, {169, 254}},           /* link-local (RFC 3927), with the metadata service of most clouds */
    {false, 32, {100, 100, 100, 200}}, /* Alibaba Cloud */
    {false, 32, {168, 63, 129, 16}},   /* Azure */
    {false, 32, {192, 0, 0, 192}},     /* Oracle Cloud */
    {false, 4, {224}},                 /* Multicast also reaches the sockets of this host. */
    {true, 8, {0xff}},
    {true, 10, {0xfe, 0x80}},
    {true, 64, {0xfd, 0x00, 0x0e, 0xc2}},                /* AWS */
    {true, 64, {0xfd, 0x20, 0x00, 0xce}},                /* Google Cloud */
    {true, 64, {0xfd, 0x00, 0x00, 0xc1}},                /* Oracle Cloud */
    {true, 64, {0xfd, 0x00, 0xa9, 0xfe, 0xa9, 0xfe}},    /* Akamai */
    {true, 112, {0, 0x64, 0xff, 0x9b, [12] = 169, 254}}, /* link-local through NAT64 (RFC 6052) */
};

bool address_has_prefix(const uint8_t *address, const uint8_t *prefix, unsigned n_bits)
{
    unsigned n_whole_bytes = n_bits / 8;
    unsigned n_extra_bits = n_bits % 8;
    if (memcmp(address, prefix, n_whole_bytes) != 0)
        return false;
    if (n_extra_bits == 0)
        return true;
    unsigned differing_bits = address[n_whole_bytes] ^ prefix[n_whole_bytes];
    return differing_bits >> (8 - n_extra_bits) == 0;
}

int address_restricted_bits(bool is_v6, const uint8_t *address)
{
    for (size_t i = 0; i < ARRAY_LEN(restricted); i++)
        if (restricted[i].is_v6 == is_v6 &&
            address_has_prefix(address, restricted[i].address, restricted[i].prefix_len))
            return restricted[i].prefix_len;
    return -1;
}
