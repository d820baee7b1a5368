/* Compares the addresses that getaddrinfo returns first with the weights in the service's SRV records.
 *
 * To find the cause of a skew, the check also samples rollcalld and the host's name server. A cache skews every short
 * sample but not the long-term shares, so a warning requires evidence that addresses are reordered. */
#include "cli/doctor/doctor.h"

#include <ldns/ldns.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "model/spec/address.h"
#include "model/spec/spec.h"

struct balance {
    struct doctor *d;
    uint16_t type;         /* DNS_A or DNS_AAAA, whichever the C library prefers */
    size_t n_other_family; /* instances that have only addresses of the other type */
    bool omits_addresses;  /* a response showed that load balancing omits addresses */
    bool is_cached;        /* a response was not authoritative */
    bool is_indirect;      /* rollcalld itself can be sampled only through a cache, which drops the EDE */
    uint32_t ttl_s;        /* the largest TTL seen */
    struct shares shares;
};

/* ── sampling ── */

/* Adds `count` to the column for the address in an A or AAAA record. */
static void add_record(struct balance *b, enum shares_column column, const ldns_rr *rr, unsigned count)
{
    char *address = ldns_rdf2str(ldns_rr_a_address(rr));
    if (address != NULL)
        shares_add(&b->shares, column, address, count);
    free(address);
}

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
    for (unsigned i = 0; i < n_found; i++) /* HOST_WEIGHT_UNIT makes the division exact. */
        add_record(b, SHARES_CONFIGURED, found[i], weight * HOST_WEIGHT_UNIT / n_found);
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
 * addresses that it lacks. Sorts the answer section. Returns 0, ERR_NOTFOUND without SRV records, or a query's
 * error. */
static int add_instances(struct balance *b, const ldns_pkt *response)
{
    ldns_rr_list *answer = ldns_pkt_answer(response);
    ldns_rr_list_sort(answer); /* by RDATA, and therefore by priority */
    const ldns_rdf *lowest = NULL;
    for (size_t i = 0; i < ldns_rr_list_rr_count(answer); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(answer, i);
        if (!dns_record_is_srv(rr))
            continue;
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
    if (lowest == NULL)
        return ERR_NOTFOUND;
    return 0;
}

/* Fills the configured shares from the SRV records which, unlike LIST, reflect tags, health and regions. Returns
 * ERR_NOTFOUND if the name has no SRV records, and another error if a query fails. */
static int read_weights(struct balance *b)
{
    struct dns_response r;
    if (doctor_query(b->d, (struct dns_query){.name = b->d->service, .type = DNS_SRV, .is_tcp = true}, &r, NULL) != 0)
        return ERR_IO;
    int rc = add_instances(b, r.packet);
    dns_response_fini(&r);
    return rc;
}

/* Counts the first address of a response in the column. Also records in `b` the largest TTL, whether the response came
 * from a cache, and whether load balancing omitted addresses. Ignores a response without an address. */
static void count_response(struct balance *b, enum shares_column column, struct dns_response *r)
{
    ldns_rr_list *records = ldns_pkt_rr_list_by_type(r->packet, b->type, LDNS_SECTION_ANSWER);
    const ldns_rr *first = ldns_rr_list_rr(records, 0);
    if (first != NULL) {
        add_record(b, column, first, 1);
        uint32_t ttl_s = ldns_rr_ttl(first);
        b->ttl_s = MAX(b->ttl_s, ttl_s);
        if (!ldns_pkt_aa(r->packet))
            b->is_cached = true;
        if (strstr(buf_cstr(&r->reason), " all.") != NULL) /* The EDE of a balanced response points to all.NAME. */
            b->omits_addresses = true;
    }
    ldns_rr_list_deep_free(records);
}

/* Repeatedly queries a name server, or rollcalld if `address` is NULL, and replaces the column with how often each
 * address came first. Also notes the TTL, caching and balancing in `b`. Stops at the first failed query. */
static void sample_responses(struct balance *b, enum shares_column column, const char *address)
{
    const struct dns_query q = {.address = address, .name = b->d->service, .type = b->type};
    uint64_t start_ms = clock_mono_ms();
    shares_clear(&b->shares, column);
    for (unsigned n = 0; doctor_should_keep_sampling(b->d, n, start_ms); n++) {
        struct dns_response r;
        if (doctor_query(b->d, q, &r, NULL) != 0)
            return;
        count_response(b, column, &r);
        dns_response_fini(&r);
    }
}

/* Counts the first address of many getaddrinfo calls, up to the first error. The counts replace SHARES_LOOKUPS and add
 * to SHARES_OBSERVED. The very first address sets b->type. */
static void sample_lookups(struct balance *b)
{
    struct buf lines;
    doctor_resolve(b->d, b->d->service, true, &lines);
    xbuf_cstr(&lines); /* terminates the data */
    shares_clear(&b->shares, SHARES_LOOKUPS);
    char *line = NULL;
    char *rest = NULL;
    if (lines.len > 0)
        line = strtok_r((char *)lines.data, "\n", &rest);
    for (; line != NULL && line[0] != '!'; line = strtok_r(NULL, "\n", &rest)) {
        shares_add(&b->shares, SHARES_LOOKUPS, line, 1);
        shares_add(&b->shares, SHARES_OBSERVED, line, 1);
        if (b->type == 0)
            b->type = strchr(line, ':') != NULL ? DNS_AAAA : DNS_A;
    }
    buf_fini(&lines);
}

/* ── causes ── */

/* Advises putting `lines` into the service's section of the server's configuration file. */
static void advise_option(struct doctor *d, const char *lines)
{
    char service[DOCTOR_NAME_MAX];
    doctor_advise_config(d, "reload");
    buf_printf(&d->advice, "[service %s]\n%s\n", doctor_service_label(d, service), lines);
}

/* Advises setting the service's answer mode with `rollcall set`, and says which clients must first switch to
 * all.NAME. */
static void advise_answer(struct doctor *d, const char *mode)
{
    char service[DOCTOR_NAME_MAX];
    buf_printf(&d->advice, "# Then: rollcall set %s --answer %s\n", doctor_service_label(d, service), mode);
    buf_printf(&d->advice,
               "The command below evens out the shares by omitting addresses. Clients that need them all must\n"
               "use all.%s first: proxies such as nginx, gRPC, database drivers that\n"
               "look for the primary, and cluster members that look for each other.\n",
               d->service);
}

/* Returns what reorders the addresses according to the samples of the current round, or NULL if nothing does. */
static const char *reordering_cause(const struct balance *b)
{
    const struct shares *s = &b->shares;
    if (shares_differ(s, SHARES_BEFORE, SHARES_AFTER)) /* The name server's responses changed during the round. */
        return NULL;
    if (!shares_differ(s, SHARES_LOOKUPS, SHARES_SERVER)) /* The skew has ended. */
        return NULL;
    if (shares_differ(s, SHARES_LOOKUPS, SHARES_BEFORE) && shares_differ(s, SHARES_LOOKUPS, SHARES_AFTER))
        return "the C library sorts the addresses (RFC 6724)";
    /* Shuffling does no harm to balanced responses. Only rollcalld's own responses show whether they are balanced. */
    bool is_known_unbalanced = !b->omits_addresses && !b->is_indirect;
    if (b->is_cached && is_known_unbalanced && shares_has_mixed_weights(s))
        return "a cache shuffles addresses that have different weights";
    return NULL;
}

/* Samples the host's name server before and after a round of getaddrinfo lookups. If the samples show that the C
 * library or a cache reorders the addresses, reports a warning with advice and returns true. Returns false without a
 * report otherwise, or if a cached response expired during the round. */
static bool check_reordering(struct balance *b)
{
    const char *server = b->d->uses_resolved ? RESOLVED_STUB : b->d->resolv.servers[0];
    uint64_t expiry_ms = clock_mono_ms() + b->ttl_s * UINT64_C(1000);
    sample_responses(b, SHARES_BEFORE, server);
    sample_lookups(b);
    sample_responses(b, SHARES_AFTER, server);
    if (b->is_cached && clock_mono_ms() >= expiry_ms) /* The cached response expired during the round. */
        return false;
    const char *cause = reordering_cause(b);
    if (cause == NULL)
        return false;

    bool hides_client = b->is_cached && (b->omits_addresses || !doctor_is_loopback(server));
    if (hides_client || b->omits_addresses) {
        advise_answer(b->d, "one");
        buf_puts(&b->d->advice, "If instances have different priorities, use balanced with max_answers = 1 instead.\n");
    } else {
        advise_answer(b->d, "balanced");
    }
    doctor_report(b->d, DOCTOR_WARNING, "lookups do not follow the weights: %s%s", cause,
                  hides_client ? ", and a cache hides this host's address from rollcalld" : "");
    return true;
}

/* Reports, as a harmless finding with advice, that a cache explains the uneven shares. */
static void report_cache(struct balance *b)
{
    struct doctor *d = b->d;
    if (b->ttl_s > 1)
        buf_puts(&d->advice, "Lower the service's `ttl` to even them out sooner.\n");
    buf_puts(&d->advice, "To examine more responses, test for longer with --timeout 1m.\n");
    if (!doctor_is_loopback(d->resolv.servers[0]))
        buf_puts(&d->advice, "Behind a cache on another host, only answer = one rules out a skew from sorting.\n");
    doctor_report(d, DOCTOR_OK, "a cache reuses each response for %u s, so the shares even out only over time",
                  b->ttl_s);
}

/* Reports whether the skew comes from reordered addresses (a warning), from a cache, or from a change during the test.
 * One cached response may be immune to reordering, so this sleeps for the TTL and repeats while --timeout allows. */
static void check_name_server(struct balance *b)
{
    uint64_t timeout_ms = b->d->cli->client.timeout_ms;
    uint64_t end_ms = clock_mono_ms() + timeout_ms;
    while (!check_reordering(b)) {
        if (!b->is_cached) {
            doctor_report(b->d, DOCTOR_OK, "the shares changed during the test; run it again");
            return;
        }
        if (b->ttl_s > timeout_ms / 1000 || clock_mono_ms() >= end_ms) {
            report_cache(b);
            return;
        }
        sleep(b->ttl_s);
    }
}

/* Reports why the lookups do not follow the weights: because of rollcalld, nscd, or the host's name server. */
static void explain_skew(struct balance *b)
{
    struct doctor *d = b->d;
    sample_responses(b, SHARES_SERVER, NULL);
    b->is_indirect = b->is_cached;
    bool is_server_skewed = !b->is_indirect && shares_differ(&b->shares, SHARES_SERVER, SHARES_CONFIGURED);
    if (is_server_skewed && shares_is_constant(&b->shares, SHARES_SERVER)) {
        advise_option(d, "order = rotate");
        doctor_report(d, DOCTOR_WARNING, "rollcalld always returns the same address first, as with order = fixed");
    } else if (is_server_skewed && !shares_differ(&b->shares, SHARES_LOOKUPS, SHARES_SERVER)) {
        doctor_report(d, DOCTOR_OK,
                      "lookups follow rollcalld's selection, which also depends on regions and priorities");
    } else if (d->uses_nscd) {
        buf_puts(&d->advice, NSCD_ADVICE);
        doctor_report(d, DOCTOR_WARNING, "lookups do not follow the weights: nscd reuses one result for all programs");
    } else {
        check_name_server(b);
    }
}

/* Checks a name without SRV records, which is static: its addresses rotate, but responses always have them all. Takes
 * rollcalld's responses as the expected shares, and warns if the lookups differ and no cache is involved. */
static void check_static(struct balance *b)
{
    sample_responses(b, SHARES_CONFIGURED, NULL);
    if (b->is_cached || !shares_differ(&b->shares, SHARES_LOOKUPS, SHARES_CONFIGURED))
        return;
    buf_puts(&b->d->advice, "Replace the records with a service; see rollcall-services(5).\n");
    doctor_report(b->d, DOCTOR_WARNING, "lookups are uneven: rollcalld does not balance the records of a zone file");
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
    if (rc == ERR_NOTFOUND)
        check_static(b);
    else if (rc != 0)
        doctor_report(d, DOCTOR_WARNING, "cannot read the weights: a DNS query for the SRV records or a target failed");
    else if (shares_differ(&b->shares, SHARES_LOOKUPS, SHARES_CONFIGURED))
        explain_skew(b);
    else if (b->shares.n > 1 && b->shares.totals[SHARES_CONFIGURED] > 0)
        doctor_report(d, DOCTOR_OK, "%u lookups follow the weights", (unsigned)b->shares.totals[SHARES_OBSERVED]);
    d->shares = NULL;
    free(b);
}
