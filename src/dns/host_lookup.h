/* The lookup by which an agent tests its host's resolver: a TXT query for _rollcall-probe-RANDOM.DOMAIN.
 *
 * No cache has that name, so a denial with the SOA record of DOMAIN has just come from a server. A name that exists
 * would not do, because systemd-resolved removes the Extended DNS Error that marks a stale response. */
#ifndef DNS_HOST_LOOKUP_H
#define DNS_HOST_LOOKUP_H

#include "dns/name.h"

#define HOST_LOOKUP_MAX (DNS_HEADER_LEN + DNS_NAME_MAX + 4) /* bytes of a query */

enum lookup_state {
    LOOKUP_UNKNOWN,  /* There is no result. */
    LOOKUP_OFF,      /* The resolver is not enabled. */
    LOOKUP_FRESH,    /* A server has responded. */
    LOOKUP_FAILING,  /* There was an error, or no response. */
    LOOKUP_BYPASSED, /* A name server that does not know the domain has responded. */
    /* The agent reports these in place of LOOKUP_FRESH; see agent/container/io/network_watch.h. */
    LOOKUP_LEAKING, /* An internal network of Docker resolves outside names. */
    LOOKUP_PARTIAL, /* A macvlan or ipvlan network of Docker resolves nothing. */
    N_LOOKUP_STATES,
};

const char *lookup_state_name(enum lookup_state state);            /* such as "fresh" */
bool lookup_state_parse(const char *name, enum lookup_state *out); /* Returns false for an unknown name. */
/* Returns what is wrong with the host, as a clause for a message, or NULL if the state is no fault. */
const char *lookup_state_fault(enum lookup_state state);

/* Writes a query whose ID and name derive from `random`. Returns its length, or 0 if the domain is too long. */
size_t host_lookup_query(const struct dns_name *domain, uint64_t random, uint8_t out[HOST_LOOKUP_MAX]);
/* Judges an untrusted message. Returns LOOKUP_UNKNOWN unless it is the response to `query`. */
enum lookup_state host_lookup_judge(const uint8_t *query, const uint8_t *response, size_t len);
/* Returns DOMAIN if a valid name in wire format is that of such a lookup, and otherwise NULL. */
const uint8_t *host_lookup_domain(const uint8_t *name);

#endif
