#include "dns/search_suffix.h"

#include <string.h>

#include "base/array.h"

void private_domains_add(struct private_domains *list, const struct dns_name *domain)
{
    static const struct dns_name tlds[] = {{.len = sizeof("\5local"), .wire = "\5local"},
                                           {.len = sizeof("\10internal"), .wire = "\10internal"},
                                           {.len = sizeof("\6consul"), .wire = "\6consul"}};
    bool is_private = false;
    for (size_t i = 0; i < ARRAY_LEN(tlds); i++)
        is_private |= domain->len > tlds[i].len && dns_name_is_under(domain, &tlds[i]);
    if (!is_private || list->n == PRIVATE_DOMAINS_MAX)
        return;

    struct dns_name *copy = &list->names[list->n++];
    copy->len = domain->len;
    memcpy(copy->wire, domain->wire, domain->len);
    dns_name_fold_exact(copy);
}

size_t search_suffix_len(const struct private_domains *list, const uint8_t *name, size_t len)
{
    for (const struct dns_name *domain = list->names; domain < list->names + list->n; domain++) {
        size_t labels_len = domain->len - 1U; /* without the root */
        for (size_t at = 1U + name[0]; at + domain->len < len; at += 1U + name[at])
            if (name[at] == domain->wire[0] && memcmp(name + at, domain->wire, labels_len) == 0)
                return len - at - labels_len;
    }
    return 0;
}
