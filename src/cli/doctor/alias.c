/* Finds out whether the requested name is an alias: a name in the site's own DNS whose CNAME records lead to a service.
 * The other checks then examine that service, and the lookup covers both names.
 *
 * This asks for the CNAME records themselves. getaddrinfo would report the canonical name only if the lookup works,
 * and a failure is what the doctor has to explain. */
#include "cli/doctor/doctor.h"

#include <ldns/ldns.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/minmax.h"

#define CNAMES_MAX 8 /* in a row; this also ends a loop */

/* Gets the target of the name's CNAME record, without its final dot, from the first name server of the host that
 * responds. Returns false if there is none. `name` may be the same as `target`. */
static bool query_cname(const struct doctor *d, const char *name, char target[DOCTOR_NAME_MAX])
{
    for (size_t i = 0; i < MIN(d->resolv.n_servers, RESOLV_SERVERS_USED); i++) {
        const struct dns_query q = {.address = d->resolv.servers[i], .name = name, .type = DNS_CNAME};
        struct dns_response r;
        if (doctor_query(d, q, &r, NULL) != 0)
            continue;
        char *found = dns_response_find(&r, DNS_CNAME, DNS_IN);
        dns_response_fini(&r);
        if (found == NULL)
            return false;
        snprintf(target, DOCTOR_NAME_MAX, "%.*s", (int)strlen(found) - 1, found);
        free(found);
        return true;
    }
    return false;
}

/* Follows the CNAME records from `name`. If they lead to a service, makes that d->service and returns true. */
static bool follow(struct doctor *d, const char *name)
{
    char target[DOCTOR_NAME_MAX];
    for (unsigned n = 0; n < CNAMES_MAX && query_cname(d, n == 0 ? name : target, target); n++) {
        if (!doctor_adopt_service(d, target))
            continue;
        d->is_alias = true;
        doctor_report(d, DOCTOR_OK, "%s is an alias of %s", name, d->service);
        return true;
    }
    return false;
}

/* A wildcard answers for every mistyped or vanished service too, which must remain an error. */
static bool is_from_wildcard(const struct doctor *d, const char *name, const char *domain)
{
    char wildcard[DOCTOR_SEARCH_MAX + sizeof("*.")], its_target[DOCTOR_NAME_MAX], target[DOCTOR_NAME_MAX];
    snprintf(wildcard, sizeof(wildcard), "*.%s", domain);
    return query_cname(d, wildcard, its_target) && query_cname(d, name, target) && strcasecmp(target, its_target) == 0;
}

static void follow_search_list(struct doctor *d)
{
    char list[DOCTOR_SEARCH_MAX], name[DOCTOR_NAME_MAX + DOCTOR_SEARCH_MAX], *rest = NULL;
    doctor_search_list(d, list);
    for (char *domain = strtok_r(list, " \t", &rest); domain != NULL; domain = strtok_r(NULL, " \t", &rest)) {
        snprintf(name, sizeof(name), "%s.%s", d->requested_name, domain);
        if (!is_from_wildcard(d, name, domain) && follow(d, name))
            return;
    }
}

static bool is_unknown_service(const struct doctor *d)
{
    struct dns_response r;
    if (doctor_query(d, (struct dns_query){.name = d->service, .type = DNS_A}, &r, NULL) != 0)
        return false;
    bool is_unknown = ldns_pkt_get_rcode(r.packet) == LDNS_RCODE_NXDOMAIN;
    dns_response_fini(&r);
    return is_unknown;
}

void doctor_alias(struct doctor *d)
{
    if (d->requested_name == NULL || strcmp(d->requested_name, d->service) == 0)
        return;
    if (strchr(d->requested_name, '.') != NULL && follow(d, d->requested_name))
        return;
    if (is_unknown_service(d))
        follow_search_list(d);
}
