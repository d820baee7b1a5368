/* Recognises a service's full name to which a client has added a search domain, as in web.service.local.corp.example.
 * Clients try that after an empty response, and a wildcard would lead them to another machine. See "Search domains" in
 * docs/design/forwarding.md. */
#ifndef DNS_SEARCH_SUFFIX_H
#define DNS_SEARCH_SUFFIX_H

#include "dns/name.h"

#define PRIVATE_DOMAINS_MAX 32

/* The served domains to which the rule applies. Unused bytes are zero, so that memcmp can compare two lists. */
struct private_domains {
    size_t n;
    struct dns_name names[PRIVATE_DOMAINS_MAX];
};

/* Adds a served domain, if it is below .local, .internal or .consul. Real names contain the others. */
void private_domains_add(struct private_domains *list, const struct dns_name *domain);
/* Returns the length of the suffix in wire format if the name, in lower case, has labels both before and after one of
 * the domains. Otherwise returns 0. */
size_t search_suffix_len(const struct private_domains *list, const uint8_t *name, size_t len);

#endif
