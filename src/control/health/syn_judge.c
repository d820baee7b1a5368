#include "control/health/syn_judge.h"

#include <string.h>

#include "base/text/cstr.h"
#include "control/health/suspicion.h"
#include "model/registry/addresses.h"
#include "model/registry/entry.h"
#include "model/registry/host.h"

enum syn_reply syn_reply_of(const struct probe_result *result)
{
    if (result->status == CHECK_NONE)
        return REPLY_TO_SYN_NOT_SENT;
    if (result->status != CHECK_CRITICAL)
        return REPLY_TO_SYN_ACCEPTED;
    if (result->kind == FAILURE_REFUSED)
        return REPLY_TO_SYN_RESET;
    if (result->is_rejected)
        return REPLY_TO_SYN_REJECTED;
    return result->kind == FAILURE_TIMEOUT && !result->is_unroutable ? REPLY_TO_SYN_NONE : REPLY_TO_SYN_BARRED;
}

/* ── what checks say ── */

bool syn_checks_pass(const struct instance *i)
{
    for (size_t k = 0; k < instance_n_checks(i); k++)
        if (!i->checks->specs[k].has_tag && i->checks->states[k].status != CHECK_PASSING)
            return false;
    return true;
}

/* Returns whether check `k` connects over TCP to the port at the instance's first served address. */
static bool is_check_of_port(const struct instance *i, size_t k)
{
    const struct check_spec *check = instance_check_spec(i, k);
    return check->host[0] == '\0' && check_port_cover(check, "", i->spec->port) == PORT_COVERED;
}

bool syn_is_needless(const struct health *h, const struct instance *i, unsigned address)
{
    unsigned omitted = syns_omitted(instance_shown_syns(i));
    bool is_first_served = address == (unsigned)__builtin_ctz(~omitted);
    for (size_t k = 0; is_first_served && k < instance_n_checks(i); k++)
        if (is_check_of_port(i, k) && check_has_just_passed(&i->checks->states[k]))
            return true;

    char text[IP_ADDRESS_TEXT_MAX];
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    return address_set_text(&tried, address, text) != NULL && health_finds_open(h, text, i->spec->port);
}

/* ── resets ── */

static bool is_known_to_use_tcp(const struct instance *i)
{
    uint32_t syns = instance_syns(i, i->spec);
    for (unsigned address = 0; syns != 0 && address < SYN_ADDRESSES_MAX; address++)
        if (syn_has_accepted(syns_get(syns, address)))
            return true;
    for (size_t k = 0; i->has_passed && k < instance_n_check_specs(i); k++)
        if (is_check_of_port(i, k))
            return true;
    return false;
}

/* An instance that has failed since counts too, or its crash would bring back one that has never started. */
static bool service_uses_tcp(const struct service *s)
{
    unsigned n_seen = 0;
    LIST_FOR_EACH (const struct instance, other, &s->ordered, link) {
        if (is_known_to_use_tcp(other))
            return true;
        if (++n_seen == INSTANCE_SEARCH_MAX)
            break;
    }
    return false;
}

/* Returns whether a reset counts although the port has never accepted. A client sees the listeners of its host, so if
 * it finds nothing wrong, the port uses UDP or is redirected. */
static bool should_be_open(const struct instance *i)
{
    if (is_known_to_use_tcp(i))
        return true;
    bool is_vouched_for = spec_has_keeper(i->spec) && syn_checks_pass(i);
    return !is_vouched_for && service_uses_tcp(i->service);
}

/* ── silence ── */

/* An agent may also register other machines, about which its heartbeats say nothing. */
static bool is_on_host_of_client(const struct instance *i, const struct address_set *addresses)
{
    char text[IP_ADDRESS_TEXT_MAX];
    if (!spec_has_keeper(i->spec))
        return false;
    if (attribute_count(i->spec, ATTRIBUTE_OWN_ADDRESS) > 0)
        return true;
    const char *stated = attribute_text(i->spec, ATTRIBUTE_HOST_ADDRESS);
    for (unsigned k = 0; address_set_text(addresses, k, text) != NULL; k++)
        if (strcmp(text, spec_keeper_host(i->spec)) == 0 || cstr_equal(text, stated))
            return true;
    return false;
}

bool syn_host_is_heard(const struct registry *r, const struct instance *i, unsigned address)
{
    char text[IP_ADDRESS_TEXT_MAX];
    const struct address_set addresses = instance_tried_addresses(i, i->spec);
    if (is_on_host_of_client(i, &addresses)) /* When its heartbeats end, the rules for silent clients apply. */
        return true;

    const struct client_host *host = NULL;
    if (address_set_text(&addresses, address, text) != NULL)
        host = registry_host(r, text);
    if (host == NULL)
        return false;
    LIST_FOR_EACH (const struct host_client, client, &host->clients, in_host)
        if (suspicions_hear(client))
            return true;
    return false;
}

enum syn_result syn_judge(const struct registry *r, const struct instance *i, unsigned address, enum syn_reply reply,
                          bool has_accepted)
{
    enum syn_result last = syns_get(instance_syns(i, i->spec), address);
    if (reply == REPLY_TO_SYN_NOT_SENT)
        return last;
    if (reply == REPLY_TO_SYN_ACCEPTED)
        return SYN_ACCEPTED;

    if (reply == REPLY_TO_SYN_REJECTED) /* The firewall would hide a recovery, so a failure cannot stand. */
        return syn_is_failure(last) ? SYN_UNKNOWN : last;

    if (!has_accepted && !syn_has_accepted(last))
        return reply == REPLY_TO_SYN_RESET && should_be_open(i) ? SYN_UNOPENED : SYN_UNKNOWN;
    if (reply == REPLY_TO_SYN_RESET)
        return SYN_REFUSED;
    if (reply == REPLY_TO_SYN_BARRED || last == SYN_REFUSED) /* Neither withdraws what is known. */
        return last;
    return syn_host_is_heard(r, i, address) ? SYN_ACCEPTED : SYN_SILENT;
}
