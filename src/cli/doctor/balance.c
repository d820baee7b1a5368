/* Compares the addresses that getaddrinfo returns first with the weights in the service's SRV records.
 *
 * To find the cause of a skew, the check also samples the host's name server. A cache skews every short sample but not
 * the long-term shares, so a warning requires evidence that the C library reorders the addresses. */
#include "cli/doctor/doctor.h"

#include <ldns/ldns.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/xalloc.h"
#include "model/spec/address.h"
#include "model/spec/spec.h"

struct balance {
    struct doctor *d;
    uint16_t type;         /* DNS_A or DNS_AAAA, whichever the C library prefers */
    size_t n_other_family; /* instances that have only addresses of the other type */
    bool is_cached;        /* a response of the host's name server was not authoritative */
    uint32_t ttl_s;        /* of the service */
    struct shares shares;
};

/* ── sampling ── */

/* Divides the weight of an SRV record among its target's addresses of type b->type in `records`, and adds these as the
 * configured shares. Counts a target that has only other records in n_other_family. Returns false if `records` has
 * nothing for the target. */
static bool add_instance(struct balance *b, const ldns_rr *srv, const ldns_rr_list *records)
{
    const ldns_rr *found[HOST_ADDRESSES_MAX];
    unsigned n_found = 0;
    bool has_address = false;
    for (size_t i = 0; i < ldns_rr_list_rr_count(records) && n_found < HOST_ADDRESSES_MAX; i++) {
        const ldns_rr *rr = ldns_rr_list_rr(records, i);
        if (ldns_dname_compare(ldns_rr_owner(rr), ldns_rr_rdf(srv, SRV_TARGET)) != 0)
            continue;
        has_address = true;
        if (ldns_rr_get_type(rr) == b->type)
            found[n_found++] = rr;
    }

    unsigned weight = ldns_rdf2native_int16(ldns_rr_rdf(srv, SRV_WEIGHT));
    for (unsigned i = 0; i < n_found; i++) {
        char *address = ldns_rdf2str(ldns_rr_a_address(found[i]));
        if (address != NULL) /* HOST_WEIGHT_UNIT makes the division exact. */
            shares_add(&b->shares, SHARES_CONFIGURED, address, weight * HOST_WEIGHT_UNIT / n_found);
        free(address);
    }

    if (has_address && n_found == 0)
        b->n_other_family++;
    return has_address;
}

/* Queries the addresses of an SRV record's target, and adds its weight to their configured shares, or counts it in
 * n_other_family if it has none of b->type. Caches drop the additional section, and a very large service overflows it.
 * Returns 0 or the error of the query. */
static int resolve_instance(struct balance *b, const ldns_rr *srv)
{
    char *target = xcheck(ldns_rdf2str(ldns_rr_rdf(srv, SRV_TARGET)));
    struct dns_response r;
    int rc = doctor_query(b->d, (struct dns_query){.name = target, .type = b->type}, &r, NULL);
    free(target);
    if (rc != 0)
        return rc;
    bool has_address = add_instance(b, srv, ldns_pkt_answer(r.packet));
    if (!has_address && ldns_pkt_get_rcode(r.packet) == LDNS_RCODE_NOERROR)
        b->n_other_family++;
    dns_response_fini(&r);
    return 0;
}

/* Adds the configured shares of the instances with the lowest priority value in an SRV response, and queries any
 * addresses that it lacks. Sorts the answer section. Returns 0 or a query's error. */
static int add_instances(struct balance *b, const ldns_pkt *response)
{
    ldns_rr_list *answer = ldns_pkt_answer(response);
    ldns_rr_list_sort(answer); /* by RDATA, and therefore by priority */

    const ldns_rdf *lowest = NULL;
    for (size_t i = 0; i < ldns_rr_list_rr_count(answer); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(answer, i);
        if (!dns_record_is_srv(rr))
            continue;
        b->ttl_s = ldns_rr_ttl(rr);
        if (lowest == NULL)
            lowest = ldns_rr_rdf(rr, SRV_PRIORITY);
        if (ldns_rdf_compare(lowest, ldns_rr_rdf(rr, SRV_PRIORITY)) != 0)
            continue;

        bool has_address = add_instance(b, rr, ldns_pkt_additional(response));
        if (has_address)
            continue;
        int rc = resolve_instance(b, rr);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Fills the configured shares from the SRV records which, unlike LIST, reflect tags, health and regions. A static
 * name has none. Returns 0, or an error if a query fails. */
static int read_weights(struct balance *b)
{
    struct dns_response r;
    if (doctor_query(b->d, (struct dns_query){.name = b->d->service, .type = DNS_SRV, .is_tcp = true}, &r, NULL) != 0)
        return ERR_IO;
    int rc = add_instances(b, r.packet);
    dns_response_fini(&r);
    return rc;
}

/* Repeatedly queries a name server, and replaces the column with how often each address came first. Stops at the first
 * failed query. */
static void sample_responses(struct balance *b, enum shares_column column, const char *address)
{
    const struct dns_query q = {.address = address, .name = b->d->service, .type = b->type};
    uint64_t start_ms = clock_mono_ms();
    shares_clear(&b->shares, column);
    for (unsigned n = 0; doctor_should_keep_sampling(b->d, n, start_ms); n++) {
        struct dns_response r;
        if (doctor_query(b->d, q, &r, NULL) != 0)
            return;
        char *first = dns_response_find(&r, b->type, DNS_IN);
        if (first != NULL)
            shares_add(&b->shares, column, first, 1);
        free(first);
        b->is_cached |= !ldns_pkt_aa(r.packet);
        dns_response_fini(&r);
    }
}

/* Replaces SHARES_LOOKUPS with the first addresses of many getaddrinfo calls, up to the first error. The very first
 * address sets b->type. */
static void sample_lookups(struct balance *b)
{
    struct buf lines;
    doctor_resolve(b->d, b->d->service, true, &lines);
    buf_cstr(&lines); /* terminates the data */
    shares_clear(&b->shares, SHARES_LOOKUPS);
    char *line = NULL;
    char *rest = NULL;
    if (lines.len > 0)
        line = strtok_r((char *)lines.data, "\n", &rest);
    for (; line != NULL && line[0] != '!'; line = strtok_r(NULL, "\n", &rest)) {
        shares_add(&b->shares, SHARES_LOOKUPS, line, 1);
        if (b->type == 0)
            b->type = strchr(line, ':') != NULL ? DNS_AAAA : DNS_A;
    }
    buf_fini(&lines);
}

/* ── causes ── */

/* Samples the host's name server before and after a round of lookups. Returns true if the C library has reordered the
 * addresses of its responses. A round proves nothing if those have changed during it, or may have expired. */
static bool is_sorted_by_library(struct balance *b, const char *server)
{
    const struct shares *s = &b->shares;
    uint64_t expiry_ms = clock_mono_ms() + b->ttl_s * UINT64_C(1000);
    sample_responses(b, SHARES_BEFORE, server);
    sample_lookups(b);
    sample_responses(b, SHARES_AFTER, server);
    bool may_have_expired = b->is_cached && clock_mono_ms() >= expiry_ms;
    if (may_have_expired || shares_differ(s, SHARES_BEFORE, SHARES_AFTER))
        return false;
    if (!shares_differ(s, SHARES_LOOKUPS, SHARES_CONFIGURED)) /* The skew has ended. */
        return false;
    return shares_differ(s, SHARES_LOOKUPS, SHARES_BEFORE) && shares_differ(s, SHARES_LOOKUPS, SHARES_AFTER);
}

/* Balancing predicts the sorting from the client's address, so it does not work behind a cache on another host. */
static void report_sorting(struct doctor *d, bool is_client_hidden)
{
    char service[DOCTOR_NAME_MAX];
    buf_printf(&d->advice,
               "# Then: rollcall set %s --answer %s\n"
               "The command below evens out the shares by omitting addresses. Clients that need them all must\n"
               "use all.%s first: proxies such as nginx, gRPC, database drivers that\n"
               "look for the primary, and cluster members that look for each other.\n"
               "If the service is balanced already, it needs --answer one. That mode ignores priorities; for a\n"
               "service with standbys, use balanced with max_answers = 1 instead.\n",
               doctor_service_label(d, service), is_client_hidden ? "one" : "balanced", d->service);
    doctor_report(d, DOCTOR_WARNING,
                  "lookups do not follow the weights: the C library sorts the addresses (RFC 6724)%s",
                  is_client_hidden ? ", and a cache hides this host's address from rollcalld" : "");
}

/* Reports why the lookups do not follow the weights. One cached response may be immune to sorting, so this sleeps for
 * the TTL and repeats while --timeout allows. */
static void explain_skew(struct balance *b)
{
    struct doctor *d = b->d;
    const char *server = d->uses_resolved ? RESOLVED_STUB : d->resolv.servers[0];
    uint64_t end_ms = clock_mono_ms() + d->cli->client.timeout_ms;

    if (d->uses_nscd) {
        buf_puts(&d->advice, NSCD_ADVICE);
        doctor_report(d, DOCTOR_WARNING, "lookups do not follow the weights: nscd reuses one result for all programs");
        return;
    }

    while (!is_sorted_by_library(b, server)) {
        if (!b->is_cached) {
            doctor_report(
                d, DOCTOR_OK,
                "lookups follow rollcalld's selection, which also depends on regions, priorities and `order`");
            return;
        }
        if (b->ttl_s > d->cli->client.timeout_ms / 1000 || clock_mono_ms() >= end_ms) {
            buf_puts(&d->advice, "To examine more responses, test for longer with --timeout 1m.\n"
                                 "With the answer mode all, a cache that shuffles addresses defeats unequal weights.\n"
                                 "Behind a cache on another host, only answer = one rules out a skew from sorting.\n");
            doctor_report(d, DOCTOR_OK, "a cache reuses each response for %u s, so the shares even out only over time",
                          b->ttl_s);
            return;
        }
        sleep(b->ttl_s);
    }
    report_sorting(d, b->is_cached && !doctor_is_loopback(server));
}

void doctor_balance(struct doctor *d)
{
    if (d->requested_name == NULL || !d->is_name_resolved || label_is_reserved(d->service))
        return;

    struct balance *b = xcalloc(1, sizeof(*b));
    b->d = d;
    sample_lookups(b);
    int rc = 0;
    if (b->type != 0) /* At least one lookup has succeeded. */
        rc = read_weights(b);

    if (b->n_other_family > 0) {
        buf_puts(&d->advice, "Register all instances with the same address families.\n");
        doctor_report(d, DOCTOR_WARNING, "this host prefers IPv%d, so it skips instances without such an address: %zu",
                      b->type == DNS_A ? 4 : 6, b->n_other_family);
    }

    d->shares = &b->shares;
    if (rc != 0)
        doctor_report(d, DOCTOR_WARNING, "cannot read the weights: a DNS query for the SRV records or a target failed");
    else if (shares_differ(&b->shares, SHARES_LOOKUPS, SHARES_CONFIGURED))
        explain_skew(b);
    else if (b->shares.n > 1 && b->shares.totals[SHARES_CONFIGURED] > 0)
        doctor_report(d, DOCTOR_OK, "%u lookups follow the weights", (unsigned)b->shares.totals[SHARES_LOOKUPS]);
    d->shares = NULL;

    free(b);
}
