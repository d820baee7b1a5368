/* Warns if the instances behind a service name have different ports. The check reads SRV records, so it also works on a
 * host that has only DNS access to the server. */
#include "cli/doctor/doctor.h"

#include <ldns/ldns.h>

#include "model/registry/port_set.h"

/* Returns true if the service is known to have a virtual address without a tag. */
static bool has_virtual(const struct doctor *d, const char *service)
{
    struct reply r;
    char name[2 * DOCTOR_NAME_MAX];
    if (d->info.len == 0)
        return false;
    snprintf(name, sizeof(name), "virtual.%s", service);
    cli_fetch_optional(d->cli, "VIRTUAL", service, &r);
    bool is_found = r.n > 0 && label_equal(reply_field_text(&r.items[0], "name", ""), name);
    reply_fini(&r);
    return is_found;
}

void doctor_ports(struct doctor *d)
{
    const struct dns_query q = {.name = d->service, .type = DNS_SRV, .is_tcp = true};
    struct dns_response r;
    bool has_addresses = d->service[0] != '\0' && d->service[0] != '_';
    if (!has_addresses)
        return;
    if (doctor_query(d, q, &r, NULL) != 0)
        return; /* The other checks report why. */

    struct port_set ports = {.n = 0};
    const ldns_rr_list *answer = ldns_pkt_answer(r.packet);
    for (size_t i = 0; i < ldns_rr_list_rr_count(answer); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(answer, i);
        if (dns_record_is_srv(rr))
            port_set_add(&ports, ldns_rdf2native_int16(ldns_rr_rdf(rr, SRV_PORT)));
    }
    dns_response_fini(&r);

    char label[DOCTOR_NAME_MAX], warning[PORT_SET_TEXT_MAX];
    const char *service = doctor_service_label(d, label);
    if (ports.n > 1 && port_set_warning(&ports, service, has_virtual(d, service), warning))
        doctor_report(d, DOCTOR_WARNING, "%s: %s", d->service, warning);
}
