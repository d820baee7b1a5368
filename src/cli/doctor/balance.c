/* Compares the addresses that getaddrinfo returns first with the weights in the service's SRV records.
 *
 * To find the cause of a skew, the check also samples rollcalld and the host's name server. A cache skews every short
 * sample but not the long-term shares, so a warning requires evidence that addresses are reordered. */
#include "cli/doctor/doctor.h"

#include <ldns/ldns.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "spec/address.h"
#include "spec/spec.h"

struct balance {
    struct doctor *d;
    uint16_t type;         /* DNS_A or DNS_AAAA, whichever the C library prefers */
    size_t n_other_family; /* instances that have only addresses of the other type */
    bool is_narrowed;      /* a response showed that load balancing omits addresses */
    bool is_cached;        /* a response was not authoritative */
    bool is_indirect;      /* rollcalld itself can be sampled only through a cache, which drops the EDE */
    uint32_t ttl_s;        /* the largest TTL seen */
    struct shares shares;
};

/* ── sampling ── */

static void add_record(struct balance *b, enum shares_column column, const ldns_rr *rr, unsigned count)
{
    char *address = ldns_rdf2str(ldns_rr_a_address(rr));
    if (address != NULL)
        shares_add(&b->shares, column, address, count);
    free(address);
}

/* Returns false if the records include no address of the SRV target. */
static bool add_instance(struct balance *b, const ldns_rr *srv, const ldns_rr_list *records)
{
    const ldns_rr *found[HOST_ADDRESSES_MAX];
    unsigned n = 0, weight = ldns_rdf2native_int16(ldns_rr_rdf(srv, 1));
    bool has_address = false;
    for (size_t i = 0; i < ldns_rr_list_rr_count(records) && n < HOST_ADDRESSES_MAX; i++) {
        const ldns_rr *rr = ldns_rr_list_rr(records, i);
        if (ldns_dname_compare(ldns_rr_owner(rr), ldns_rr_rdf(srv, 3)) != 0)
            continue;
        has_address = true;
        if (ldns_rr_get_type(rr) == b->type)
            found[n++] = rr;
    }
    for (unsigned i = 0; i < n; i++)
        add_record(b, SHARES_CONFIGURED, found[i], weight * HOST_WEIGHT_UNIT / n);
    b->n_other_family += has_address && n == 0;
    return has_address;
}

/* Caches drop the additional section, and a very large service overflows it. */
static int resolve_instance(struct balance *b, const ldns_rr *srv)
{
    struct dns_response r;
    char *target = ldns_rdf2str(ldns_rr_rdf(srv, 3));
    const struct dns_query q = {.name = target, .type = b->type};
    int rc = target != NULL ? doctor_query(b->d, q, &r, NULL) : ERR_NOMEM;
    if (rc == 0) {
        if (!add_instance(b, srv, ldns_pkt_answer(r.packet)))
            b->n_other_family += ldns_pkt_get_rcode(r.packet) == LDNS_RCODE_NOERROR;
        dns_response_fini(&r);
    }
    free(target);
    return rc;
}

/* Unlike LIST, SRV records reflect tags, health and regions. Only the lowest priority value counts.
 * Returns ERR_NOTFOUND if the name has no SRV records, and another error if a query fails. */
static int read_weights(struct balance *b)
{
    struct dns_response r;
    if (doctor_query(b->d, (struct dns_query){.name = b->d->service, .type = DNS_SRV, .is_tcp = true}, &r, NULL) != 0)
        return ERR_IO;
    ldns_rr_list *answer = ldns_pkt_answer(r.packet);
    ldns_rr_list_sort(answer);
    const ldns_rdf *priority = NULL;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < ldns_rr_list_rr_count(answer); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(answer, i);
        if (ldns_rr_get_type(rr) != LDNS_RR_TYPE_SRV || ldns_rr_rd_count(rr) != 4)
            continue;
        priority = priority != NULL ? priority : ldns_rr_rdf(rr, 0);
        if (ldns_rdf_compare(priority, ldns_rr_rdf(rr, 0)) == 0 && !add_instance(b, rr, ldns_pkt_additional(r.packet)))
            rc = resolve_instance(b, rr);
    }
    rc = priority != NULL ? rc : ERR_NOTFOUND;
    dns_response_fini(&r);
    return rc;
}

/* Counts the first address in the responses of a name server, or of rollcalld if `address` is NULL. */
static void sample_responses(struct balance *b, enum shares_column column, const char *address)
{
    const struct dns_query q = {.address = address, .name = b->d->service, .type = b->type};
    struct dns_response r;
    uint64_t start_ms = clock_mono_ms();
    shares_clear(&b->shares, column);
    for (unsigned n = 0; doctor_needs_sample(b->d, n, start_ms) && doctor_query(b->d, q, &r, NULL) == 0; n++) {
        ldns_rr_list *records = ldns_pkt_rr_list_by_type(r.packet, b->type, LDNS_SECTION_ANSWER);
        const ldns_rr *first = ldns_rr_list_rr(records, 0);
        if (first != NULL) {
            add_record(b, column, first, 1);
            b->ttl_s = ldns_rr_ttl(first) > b->ttl_s ? ldns_rr_ttl(first) : b->ttl_s;
            b->is_cached |= !ldns_pkt_aa(r.packet);
            b->is_narrowed |= strstr(buf_cstr(&r.reason), " all.") != NULL;
        }
        ldns_rr_list_deep_free(records);
        dns_response_fini(&r);
    }
}

static void sample_lookups(struct balance *b)
{
    struct buf lines;
    char *rest = NULL;
    doctor_resolve(b->d, b->d->service, true, &lines);
    (void)buf_cstr(&lines);
    shares_clear(&b->shares, SHARES_LOOKUPS);
    char *line = lines.len > 0 && !lines.failed ? strtok_r((char *)lines.data, "\n", &rest) : NULL;
    for (; line != NULL && line[0] != '!'; line = strtok_r(NULL, "\n", &rest)) {
        shares_add(&b->shares, SHARES_LOOKUPS, line, 1);
        shares_add(&b->shares, SHARES_OBSERVED, line, 1);
        if (b->type == 0)
            b->type = strchr(line, ':') != NULL ? DNS_AAAA : DNS_A;
    }
    buf_fini(&lines);
}

/* ── causes ── */

static void advise_option(struct doctor *d, const char *lines)
{
    char service[DOCTOR_NAME_MAX];
    doctor_advise_config(d, "reload");
    buf_printf(&d->advice, "[service %s]\n%s\n", doctor_service_label(d, service), lines);
}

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

/* Samples the name server around a round of lookups. Warns and returns true if addresses are reordered. */
static bool check_reordering(struct balance *b)
{
    const char *server = b->d->uses_resolved ? RESOLVED_STUB : b->d->resolv.servers[0], *cause;
    const struct shares *s = &b->shares;
    uint64_t expiry_ms = clock_mono_ms() + b->ttl_s * UINT64_C(1000);
    sample_responses(b, SHARES_BEFORE, server);
    sample_lookups(b);
    sample_responses(b, SHARES_AFTER, server);
    if ((b->is_cached && clock_mono_ms() >= expiry_ms) || shares_differ(s, SHARES_BEFORE, SHARES_AFTER) ||
        !shares_differ(s, SHARES_LOOKUPS, SHARES_SERVER))
        return false; /* the cached response expired during the round, or the skew has ended */
    if (shares_differ(s, SHARES_LOOKUPS, SHARES_BEFORE) && shares_differ(s, SHARES_LOOKUPS, SHARES_AFTER))
        cause = "the C library sorts the addresses (RFC 6724)";
    else if (b->is_cached && !b->is_narrowed && !b->is_indirect && shares_mix_weights(s))
        cause = "a cache shuffles addresses that have different weights"; /* harmless for balanced responses */
    else
        return false;
    bool is_hidden = b->is_cached && (b->is_narrowed || !doctor_is_loopback(server));
    if (is_hidden || b->is_narrowed) {
        advise_answer(b->d, "one");
        buf_puts(&b->d->advice, "If instances have different priorities, use balanced with max_answers = 1 instead.\n");
    } else {
        advise_answer(b->d, "balanced");
    }
    doctor_report(b->d, DOCTOR_WARNING, "lookups do not follow the weights: %s%s", cause,
                  is_hidden ? ", and a cache hides this host's address from rollcalld" : "");
    return true;
}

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

/* One cached response may be immune to reordering, so this examines as many as --timeout allows. */
static void check_name_server(struct balance *b)
{
    uint64_t timeout_ms = b->d->cli->client.timeout_ms, end_ms = clock_mono_ms() + timeout_ms;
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

/* A name without SRV records is static. Its addresses rotate, but responses always have them all. */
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
    struct balance *b = calloc(1, sizeof(*b));
    if (b == NULL) {
        doctor_report(d, DOCTOR_WARNING, "check skipped: %s", err_string(ERR_NOMEM));
        return;
    }
    b->d = d;
    sample_lookups(b);
    int rc = b->type != 0 ? read_weights(b) : 0;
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
