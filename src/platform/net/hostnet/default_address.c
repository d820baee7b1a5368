#include "config.h" /* _GNU_SOURCE */

#include "platform/net/hostnet/default_address.h"

#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"

static const char *const basis_texts[] = {
    [HOSTNET_BY_PEER] = "reaches etcd",
    [HOSTNET_BY_LISTENER] = "network on which the server listens",
    [HOSTNET_BY_ROUTE] = "source of the default route",
    [HOSTNET_BY_UPLINK] = "address of the uplink",
    [HOSTNET_BY_FALLBACK] = "no uplink has an address",
    [HOSTNET_BY_MEMORY] = "last known address; its interface has none now",
    [HOSTNET_BY_NOTHING] = "no uplink has an address",
};

static void explain(struct default_address *a, const struct hostnet *h, const struct hostnet_choice *choice)
{
    const char *basis = basis_texts[choice->basis];
    const struct hostnet_link *link = hostnet_find_link(h, choice->link);
    char where[IF_NAMESIZE + sizeof(" ()")] = "";
    char alternative[ADDRESS_TEXT_MAX];
    if (link != NULL)
        snprintf(where, sizeof(where), " (%s)", link->name);
    if (!a->is_ambiguous) {
        snprintf(a->reason, sizeof(a->reason), "%s%s", basis, where);
        return;
    }
    snprintf(a->reason, sizeof(a->reason), "%s%s, but ambiguous: %.45s is as likely; set [registry] services_address",
             basis, where, hostnet_ip_text(&choice->alternative, alternative));
}

/* Returns true if a move would publish a public address in place of a private one, or needlessly end the A records. */
static bool is_worse(const struct hostnet_ip *to, const struct hostnet_ip *from)
{
    if (hostnet_ip_is_private(to) != hostnet_ip_is_private(from))
        return hostnet_ip_is_private(from);
    return hostnet_ip_is_v6(to) && !hostnet_ip_is_v6(from);
}

static struct hostnet_choice apply_rule(struct default_address *a, const struct hostnet *h,
                                        const struct default_address_options *o)
{
    const struct hostnet_choice by_routes = hostnet_choose(h, &a->last_chosen);
    struct hostnet_choice choice = by_routes;
    /* The web page may be on a network for operators alone, so HTTP is no reason to leave a private address. */
    size_t n_protocols = hostnet_ip_is_private(&by_routes.ip) ? PROTOCOL_HTTP : N_PROTOCOLS;
    bool is_settled = choice.basis == HOSTNET_BY_PEER;
    for (size_t i = 0; i < n_protocols && !is_settled; i++)
        is_settled = hostnet_follow_listeners(h, o->listeners[i], &a->by_listener, &choice);
    a->by_listener.len = 0;
    if (hostnet_ip_equal(&choice.ip, &by_routes.ip) || is_worse(&choice.ip, &by_routes.ip))
        return by_routes;
    if (hostnet_ip_equal(&by_routes.ip, &o->kept)) {
        hostnet_ip_text(&choice.ip, a->better);
        return by_routes;
    }
    a->by_listener = choice.ip;
    return choice;
}

static bool is_loopback_only(const struct default_address_options *o)
{
    for (size_t i = 0; i < N_PROTOCOLS; i++)
        for (size_t k = 0; k < o->listeners[i].n; k++)
            if (!config_listen_is_local(&o->listeners[i].at[k]))
                return false;
    return true;
}

static void choose(struct default_address *a, const struct hostnet *h, const struct default_address_options *o)
{
    struct hostnet_choice choice = apply_rule(a, h, o);
    if (choice.basis != HOSTNET_BY_NOTHING)
        a->last_chosen = choice.ip;
    hostnet_ip_text(&choice.ip, a->text);
    a->is_ambiguous = choice.alternative.len != 0;
    explain(a, h, &choice);
}

bool default_address_update(struct default_address *a, const struct hostnet *h, const struct default_address_options *o)
{
    const struct default_address before = *a;
    a->is_configured = o->services_address != NULL || o->node.len != 0;
    a->is_ambiguous = false;
    a->better[0] = '\0';
    if (o->services_address != NULL) {
        CSTR_COPY(a->text, o->services_address);
        strcpy(a->reason, "set by [registry] services_address");
    } else if (o->node.len != 0) {
        hostnet_ip_text(&o->node, a->text);
        strcpy(a->reason, "address of this cluster node");
    } else {
        choose(a, h, o);
    }

    strcpy(a->for_local_clients, a->text);
    a->for_local_clients[strcspn(a->text, ",")] = '\0';
    if (is_loopback_only(o) && !a->is_configured)
        strcpy(a->for_local_clients, "127.0.0.1");

    if (strcmp(a->text, before.text) != 0 || strcmp(a->for_local_clients, before.for_local_clients) != 0)
        return true;
    return a->is_ambiguous != before.is_ambiguous;
}

/* ── metrics ── */

struct default_address_values {
    const char *text, *reason, *better, *for_local_clients;
    bool is_configured;
};

#define AT(member) METRIC_MEMBER(struct default_address_values, member)
static const struct metric rows[] = {
    {"default_address", NULL, "This host's default address, for instances that have no address of their own.",
     AT(text)},
    {"default_address_reason", NULL, "Why that address was chosen, and whether the choice is ambiguous.", AT(reason)},
    {"default_address_better", NULL, "A better address than the one that an upgraded server has kept, or empty.",
     AT(better)},
    {"default_address_configured", NULL, "1 if the configuration sets that address, otherwise 0.", AT(is_configured)},
    {"local_client_address", NULL, "Default for local clients, which is 127.0.0.1 if all listeners are local.",
     AT(for_local_clients)},
};
const struct metric_table default_address_metrics = METRIC_TABLE(INFO_SERVER, rows);

void default_address_collect(const struct default_address *a, struct metric_sink *sink)
{
    const struct default_address_values values = {a->text, a->reason, a->better, a->for_local_clients,
                                                  a->is_configured};
    metrics_emit(sink, &default_address_metrics, &values);
}
