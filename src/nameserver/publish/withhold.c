/* Keeps a service out of DNS without touching its data, because publishing that has crashed the server. The publisher
 * skips the service, and workers give SERVFAIL for its missing names. A release publishes it from the registry. */
#include "nameserver/publish/private.h"

#include <string.h>

#include "base/text/cstr.h"
#include "base/xalloc.h"

const char *publish_current_service(const struct publisher *p)
{
    return p->current_service;
}

/* Returns the entry of a service that the publisher skips, or NULL. */
static struct withheld_service *find_skipped(const struct publisher *p, const char *folded)
{
    for (struct withheld_service *w = p->db->withheld; w != NULL; w = w->next)
        if (w->is_skipped && strcmp(w->folded, folded) == 0)
            return w;
    return NULL;
}

bool publish_is_withheld(const struct publisher *p, const char *folded)
{
    return find_skipped(p, folded) != NULL;
}

void publish_withhold(struct publisher *p, const char *folded)
{
    struct withheld_service *w = xmalloc(sizeof(*w));
    *w = (struct withheld_service){.next = p->db->withheld, .is_skipped = true, .has_servfail = true};
    CSTR_COPY(w->folded, folded);
    p->db->withheld = w;
}

void publish_release(struct publisher *p, const char *folded)
{
    struct withheld_service *w = find_skipped(p, folded);
    if (w == NULL)
        return;
    w->is_skipped = false;
    struct service *s = registry_service(p->registry, folded);
    if (s != NULL)
        pub_service_add(p, s);
    pub_flush_names(p);
    w->has_servfail = false; /* Only now, because resolvers would cache an NXDOMAIN. */
    p->serial.is_outdated = true;
    p->zone_version++; /* Aliases may lead to the service. */
}
