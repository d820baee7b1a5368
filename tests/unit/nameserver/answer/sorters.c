#include "tests/unit/nameserver/answer/sorters.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/must.h"

enum { SCOPE_LINK = 2, SCOPE_SITE = 5, SCOPE_GLOBAL = 14 };

struct ip ip_parse(const char *text)
{
    char address[64];
    struct ip ip = {.len = strchr(text, ':') != NULL ? 16 : 4};
    ip.prefix = 8 * ip.len;
    must(sscanf(text, "%63[^/]/%u", address, &ip.prefix) >= 1);
    must(inet_pton(ip.len == 4 ? AF_INET : AF_INET6, address, ip.bytes) == 1);
    return ip;
}

static unsigned common_prefix(const struct ip *a, const struct ip *b)
{
    unsigned n = 0;
    while (n < 8 * a->len && ((a->bytes[n / 8] ^ b->bytes[n / 8]) & 0x80 >> n % 8) == 0)
        n++;
    return n;
}

static bool contains(const struct ip *network, const struct ip *a)
{
    return network->len == a->len && common_prefix(network, a) >= network->prefix;
}

struct policy {
    struct ip network;
    unsigned scope, precedence, label;
};

static const struct policy *policy_of(const struct ip *a)
{
    static const struct policy table[] = {
        {{{127}, 4, 8}, SCOPE_LINK, 35, 4},          {{{169, 254}, 4, 16}, SCOPE_LINK, 35, 4},
        {{{0}, 4, 0}, SCOPE_GLOBAL, 35, 4},          {{{0x20, 1}, 16, 32}, SCOPE_GLOBAL, 5, 5},
        {{{0x20, 2}, 16, 16}, SCOPE_GLOBAL, 30, 2},  {{{0x3f, 0xfe}, 16, 16}, SCOPE_GLOBAL, 1, 12},
        {{{0xfe, 0xc0}, 16, 10}, SCOPE_SITE, 1, 11}, {{{0xfe, 0x80}, 16, 10}, SCOPE_LINK, 40, 1},
        {{{0xfc}, 16, 7}, SCOPE_GLOBAL, 3, 13},      {{{0}, 16, 0}, SCOPE_GLOBAL, 40, 1},
    };
    const struct policy *p = table;
    while (!contains(&p->network, a))
        p++;
    return p;
}

/* IPv4 takes the source address of the route. IPv6 prefers the same label, and then the longest prefix. */
static const struct ip *source_for(const struct sorter_host *host, const struct ip *to)
{
    const struct ip *best = NULL;
    unsigned best_score = 0;
    for (const struct ip *s = host->interfaces; s < host->interfaces + host->n; s++) {
        unsigned score = contains(s, to) ? s->prefix : 0;
        if (to->len == 16)
            score = 256U * (policy_of(s)->label == policy_of(to)->label) + common_prefix(s, to);
        if (s->len == to->len && (best == NULL || score > best_score)) {
            best = s;
            best_score = score;
        }
    }
    return best;
}

unsigned sorter_key(enum sorter sorter, const struct sorter_host *host, const struct ip *to, bool has_v6)
{
    const struct ip *from = source_for(host, to);
    const struct policy *d = policy_of(to), *s = policy_of(from);
    if (sorter == SORTER_RESOLVED)
        return d->scope != SCOPE_LINK;
    if (sorter == SORTER_MUSL && !has_v6)
        return 0;
    unsigned prefix = common_prefix(from, to);
    if (to->len == 4 && (sorter == SORTER_GO || (sorter == SORTER_GLIBC && !contains(from, to))))
        prefix = 0;
    if (sorter == SORTER_GO && prefix > 64)
        prefix = 64;
    unsigned matches = 2U * (d->scope == s->scope) + (d->label == s->label);    /* rules 2 and 5 */
    return matches << 24 | d->precedence << 16 | (15 - d->scope) << 8 | prefix; /* rules 6, 8 and 9 */
}
