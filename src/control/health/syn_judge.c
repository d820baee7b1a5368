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
    if (result->is_denied)
        return REPLY_TO_SYN_DENIED;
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

/* The scheduler knows the checks of all instances by their target, but only at the addresses that were registered. */
bool syn_is_needless(const struct health *h, const struct instance *i, unsigned address)
{
    bool is_checked_address = instance_n_checks(i) > 0 && address == instance_first_served(i);
    for (size_t k = 0; is_checked_address && k < instance_n_checks(i); k++)
        if (is_check_of_port(i, k) && check_has_just_passed(&i->checks->states[k]))
            return true;

    char text[IP_ADDRESS_TEXT_MAX];
    const struct address_set all = instance_addresses(i, i->spec);
    return address_set_text(&all, address, text) != NULL && health_finds_open(h, text, i->spec->port);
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

/* Returns whether a client's heartbeats speak for the host of that address, so that silence must be a firewall's. */
static bool is_host_heard(const struct registry *r, const struct instance *i, unsigned address)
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

/* ── resets of a port that has never accepted ── */

static bool is_known_to_use_tcp(const struct instance *i)
{
    if (i->has_accepted_syn)
        return true;
    uint32_t syns = instance_syns(i, i->spec);
    for (unsigned address = 0; syns != 0 && address < SYN_ADDRESSES_MAX; address++)
        if (syn_has_accepted(syns_get(syns, address)))
            return true;
    for (size_t k = 0; i->has_passed && k < instance_n_check_specs(i); k++)
        if (is_check_of_port(i, k))
            return true;
    return false;
}

/* A port check also passes for UDP, and keeps the SYNs away from its instance. */
static bool is_watched_by_client(const struct instance *i)
{
    return spec_has_check_of_port(i->spec) && spec_may_accept_tcp(i->spec);
}

static bool is_reference(const struct instance *i)
{
    return is_watched_by_client(i) && instance_grade(i) == GRADE_UP;
}

struct instance *syn_find_reference(const struct service *s, unsigned index)
{
    LIST_FOR_EACH (struct instance, i, &s->ordered, link)
        if (is_reference(i) && index-- == 0)
            return i;
    return NULL;
}

/* What the instances of a service show about its protocol. */
struct tcp_use {
    bool is_known;
    bool has_watched_port;
    unsigned n_references;
};

/* An instance that has failed since counts too, or its crash would bring back one that has never started. */
static struct tcp_use find_tcp_use(const struct service *s)
{
    struct tcp_use use = {.is_known = false};
    unsigned n_seen = 0;
    LIST_FOR_EACH (const struct instance, other, &s->ordered, link) {
        use.is_known = is_known_to_use_tcp(other);
        if (use.is_known || ++n_seen == INSTANCE_SEARCH_MAX)
            break;
        use.has_watched_port |= is_watched_by_client(other);
        use.n_references += is_reference(other);
    }
    return use;
}

static struct syn_verdict judge_unopened(const struct instance *i, enum syn_result last, struct syn_history history)
{
    if (is_known_to_use_tcp(i))
        return (struct syn_verdict){.result = SYN_UNOPENED};

    /* Other hosts may reach the program through a redirect, so its checks have the last word. */
    bool may_be_redirected = history.skips_prerouting && instance_n_checks(i) > 0 && syn_checks_pass(i);
    if (may_be_redirected)
        return (struct syn_verdict){.result = SYN_UNKNOWN};

    const struct tcp_use use = find_tcp_use(i->service);
    bool was_known = last == SYN_UNOPENED && use.has_watched_port; /* The reply of a reference is not stored. */
    if (use.is_known || was_known)
        return (struct syn_verdict){.result = SYN_UNOPENED};
    return (struct syn_verdict){.result = SYN_UNKNOWN, .n_references = use.n_references};
}

/* ── verdicts ── */

static enum syn_result judge_loss(const struct registry *r, const struct instance *i, unsigned address,
                                  enum syn_reply reply, enum syn_result last)
{
    if (reply == REPLY_TO_SYN_RESET)
        return SYN_REFUSED;
    if (reply == REPLY_TO_SYN_BARRED || last == SYN_REFUSED) /* Neither withdraws what is known. */
        return last;
    return is_host_heard(r, i, address) ? SYN_ACCEPTED : SYN_SILENT;
}

struct syn_verdict syn_judge(const struct registry *r, const struct instance *i, unsigned address, enum syn_reply reply,
                             struct syn_history history)
{
    enum syn_result last = syns_get(instance_syns(i, i->spec), address);
    if (reply == REPLY_TO_SYN_NOT_SENT)
        return (struct syn_verdict){.result = last};
    if (reply == REPLY_TO_SYN_ACCEPTED)
        return (struct syn_verdict){.result = SYN_ACCEPTED};
    bool hides_recovery = reply == REPLY_TO_SYN_REJECTED || reply == REPLY_TO_SYN_DENIED;
    if (hides_recovery) /* A failure would stand for ever. */
        return (struct syn_verdict){.result = syn_is_failure(last) ? SYN_UNKNOWN : last};

    if (history.has_accepted || syn_has_accepted(last))
        return (struct syn_verdict){.result = judge_loss(r, i, address, reply, last)};
    if (reply == REPLY_TO_SYN_RESET)
        return judge_unopened(i, last, history);
    return (struct syn_verdict){.result = SYN_UNKNOWN};
}

enum check_status syn_peer_status(const struct registry *r, const struct instance *i, unsigned address,
                                  const struct probe_result *result)
{
    enum syn_reply reply = syn_reply_of(result);
    if (reply == REPLY_TO_SYN_ACCEPTED)
        return CHECK_PASSING;
    if (reply == REPLY_TO_SYN_NONE)
        return is_host_heard(r, i, address) ? CHECK_WARNING : CHECK_CRITICAL;
    return reply == REPLY_TO_SYN_RESET ? CHECK_CRITICAL : CHECK_NONE;
}
