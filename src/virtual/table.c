/* Keeps this host's table of virtual addresses and their targets equal to the server's reply to VIRTUAL. After a
 * change, only that service is read again.
 *
 * Names and addresses end up in firewall rules, so they are validated here, even those from the saved file. */
#include "virtual/table.h"

#include <ifaddrs.h>
#include <string.h>

#include "base/array.h"
#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "client/cmdline/cmdline.h"
#include "virtual/reach.h"
#include "model/spec/spec.h"
#include "platform/net/socket_address.h"

#define RETAIN_MS        30000
#define READ_ALL_MAX_MS  300000
#define READ_ALL_MS      60000 /* Neither WATCH nor INFO reveals that the shares of the regions drift. */
#define READ_TARGET_MS   60    /* The time per target between those bounds, which saves traffic in a large fleet. */
#define SINGLE_READS_MAX 16    /* If more addresses are stale, one request reads them all. */
#define HANDOVER_MS      15000 /* An instance that has shared a tag for longer has not newly gained it. */
#define WEIGHT_MAX       (UINT64_C(1) << 40)

void virtual_table_fini(struct virtual_table *t)
{
    for (size_t i = 0; i < t->n; i++)
        free(t->entries[i].targets);
    free(t->entries);
    buf_fini(&t->networks);
}

struct virtual_entry *virtual_find(const struct virtual_table *t, const struct ip_endpoint *at)
{
    for (size_t i = 0; i < t->n; i++)
        if (ip_endpoint_compare(&t->entries[i].at, at) == 0)
            return &t->entries[i];
    return NULL;
}

const struct rule_target *virtual_find_target(const struct virtual_entry *v, const struct ip_endpoint *at)
{
    for (size_t i = 0; i < v->n_targets; i++)
        if (ip_endpoint_is_equal(&v->targets[i].at, at))
            return &v->targets[i];
    return NULL;
}

/* ── this host ── */

/* Appends an interface's IP address to `networks`. Skips link-local ones, which come and go with containers. */
static void add_network(const struct ifaddrs *a, struct buf *networks)
{
    if (a->ifa_addr == NULL || a->ifa_netmask == NULL)
        return;
    if (a->ifa_addr->sa_family != AF_INET && a->ifa_addr->sa_family != AF_INET6)
        return;
    const struct ip_endpoint address = socket_address_endpoint(a->ifa_addr);
    const struct ip_endpoint mask = socket_address_endpoint(a->ifa_netmask);
    struct host_network network = {.is_v6 = address.is_v6};
    for (size_t i = 0; i < sizeof(mask.address); i++) {
        network.address[i] = address.address[i];
        network.prefix_len += (uint8_t)__builtin_popcount(mask.address[i]);
    }
    if (address_restricted_bits(network.is_v6, network.address) < 0)
        buf_append(networks, &network, sizeof(network));
}

/* Returns true if the address is in one of this host's networks or, with `is_exact`, is the host's own. */
static bool is_in_networks(const struct virtual_table *t, const struct ip_endpoint *at, bool is_exact)
{
    const struct host_network *networks = (const void *)t->networks.data;
    for (size_t i = 0; i < t->networks.len / sizeof(*networks); i++) {
        unsigned n_bits = is_exact ? 8 * sizeof(at->address) : networks[i].prefix_len;
        if (networks[i].is_v6 == at->is_v6 && address_has_prefix(at->address, networks[i].address, n_bits))
            return true;
    }
    return false;
}

bool virtual_is_own_address(const struct virtual_table *t, const struct ip_endpoint *at)
{
    return is_in_networks(t, at, true);
}

bool virtual_is_real_host(const struct virtual_table *t, const struct ip_endpoint *at)
{
    return is_in_networks(t, at, false) || ip_endpoint_compare(at, &t->server) == 0;
}

/* Rules for a mistyped address would cut this host off from a neighbour, or from the server that could correct them. */
static void omit_real_hosts(struct virtual_table *t)
{
    for (struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        char address[IP_ADDRESS_TEXT_MAX];
        bool is_real = virtual_is_real_host(t, &v->at);
        if (is_real && !v->is_omitted)
            cli_fail(CLI_OK, "%s: omitted %s, which " VIRTUAL_REAL_HOST, v->name, ip_endpoint_address(&v->at, address));
        t->needs_full_load |= is_real != v->is_omitted;
        v->is_omitted = is_real;
    }
}

void virtual_inspect_host(struct virtual_table *t)
{
    struct ifaddrs *all;
    struct buf networks = {0};
    if (getifaddrs(&all) != 0)
        return;
    for (const struct ifaddrs *a = all; a != NULL; a = a->ifa_next)
        add_network(a, &networks);
    freeifaddrs(all);
    if (networks.len != t->networks.len || memcmp(buf_cstr(&networks), buf_cstr(&t->networks), networks.len) != 0)
        t->needs_full_load = true;
    buf_fini(&t->networks);
    t->networks = networks;
    omit_real_hosts(t);
}

/* Returns true if the source address for `at` has changed. */
static bool update_source(const struct ip_endpoint *at, struct ip_endpoint *source)
{
    const struct ip_endpoint before = *source;
    reach_source(at, source);
    return !ip_endpoint_is_equal(&before, source);
}

void virtual_inspect_routes(struct virtual_table *t)
{
    for (struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        t->needs_full_load |= update_source(&v->at, &v->source);
        for (size_t i = 0; i < v->n_targets; i++)
            t->needs_full_load |= update_source(&v->targets[i].at, &v->targets[i].source);
    }
}

/* ── entries ── */

/* Sets the name and the address of a zeroed entry. Returns false if either is invalid. */
static bool parse_head(const char *name, const char *address, struct virtual_entry *v)
{
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.");
    if (name[len] != '\0' || len >= sizeof(v->name) || strncmp(name, "virtual.", strlen("virtual.")) != 0)
        return false;
    CSTR_COPY(v->name, name);
    return ip_endpoint_parse(address, &v->at) && ip_endpoint_is_ordinary(&v->at);
}

/* Appends a target. Returns false if it is invalid. */
static bool add_target(struct virtual_entry *v, const char *address, uint64_t weight, bool is_up)
{
    struct rule_target target = {.weight = weight, .is_up = is_up};
    if (!ip_endpoint_parse(address, &target.at) || !ip_endpoint_is_ordinary(&target.at))
        return false;
    if (target.at.is_v6 != v->at.is_v6 || weight == 0 || weight > WEIGHT_MAX)
        return false;
    v->targets = xrealloc(v->targets, (v->n_targets + 1) * sizeof(target));
    v->targets[v->n_targets++] = target;
    return true;
}

/* Notes how the targets of `next` differ from those of `v`, and finds their source addresses. */
static void compare_targets(struct virtual_entry *v, const struct virtual_entry *next)
{
    v->is_changed |= v->n_targets != next->n_targets;
    for (size_t i = 0; i < next->n_targets; i++) {
        struct rule_target *target = &next->targets[i];
        bool is_in_place = i < v->n_targets && ip_endpoint_is_equal(&v->targets[i].at, &target->at);
        const struct rule_target *old = is_in_place ? &v->targets[i] : virtual_find_target(v, &target->at);
        v->is_changed |= !is_in_place || old->weight != target->weight;
        v->has_doubtful |= !target->is_up && (old == NULL || old->is_up);
        if (old != NULL)
            target->source = old->source;
        else
            reach_source(&target->at, &target->source);
    }
    for (size_t i = 0; v->is_changed && i < v->n_targets && !v->has_lost_target; i++)
        v->has_lost_target = virtual_find_target(next, &v->targets[i].at) == NULL;
}

static bool is_retained(const struct virtual_table *t, const struct virtual_entry *v)
{
    return v->is_retained && clock_mono_ms() < t->retain_until_ms;
}

/* Adds a parsed entry, or updates the one with its address. Takes over its targets, and returns the entry. */
static struct virtual_entry *merge(struct virtual_table *t, const struct virtual_entry *next)
{
    struct virtual_entry *v = virtual_find(t, &next->at);
    if (v == NULL) {
        t->entries = array_reserve(t->entries, sizeof(*v), t->n, &t->cap, 16);
        v = &t->entries[t->n++];
        *v = (struct virtual_entry){.n_targets = 0};
        t->has_hooks = true;
    }

    if (strcmp(v->name, next->name) != 0 || v->at.port != next->at.port) {
        CSTR_COPY(v->name, next->name);
        v->at = next->at;
        reach_source(&v->at, &v->source);
        v->tag_holder = next->tag_holder;
        v->is_retained = false;
        t->needs_full_load = true;
    }

    if (next->has_unusable && !v->has_unusable)
        cli_fail(CLI_OK, "%s: omitted instances " VIRTUAL_UNUSABLE, v->name, v->at.is_v6 ? 6 : 4);
    v->has_unusable = next->has_unusable;
    v->is_stale = false;
    if (next->n_targets == 0 && is_retained(t, v))
        return v;

    v->is_retained = false;
    compare_targets(v, next);
    free(v->targets);
    v->targets = next->targets;
    v->n_targets = next->n_targets;
    return v;
}

/* Merges a line "# NAME ADDRESS [TARGET WEIGHT]...", and ignores any other. */
static void restore_line(struct virtual_table *t, char *rest)
{
    struct virtual_entry v = {.n_targets = 0};
    if (strcmp(strsep(&rest, " "), "#") != 0)
        return;
    const char *name = cstr_or_empty(strsep(&rest, " "));
    bool is_valid = parse_head(name, cstr_or_empty(strsep(&rest, " ")), &v);
    while (is_valid && rest != NULL) {
        const char *address = strsep(&rest, " ");
        is_valid = add_target(&v, address, number_or(strsep(&rest, " "), WEIGHT_MAX, 0), true);
    }
    if (is_valid)
        merge(t, &v);
    else
        free(v.targets);
}

void virtual_restore(struct virtual_table *t, char *text)
{
    while (text != NULL)
        restore_line(t, strsep(&text, "\n"));
}

/* ── reading ── */

static const char *service_of(const struct virtual_entry *v)
{
    return strrchr(v->name, '.') + 1;
}

void virtual_connected(struct virtual_table *t, const struct client *c)
{
    struct sockaddr_storage peer;
    socklen_t len = sizeof(peer);
    if (getpeername(c->fd, (struct sockaddr *)&peer, &len) == 0 && peer.ss_family != AF_UNIX)
        t->server = socket_address_endpoint(&peer);
    for (size_t i = 0; i < t->n; i++)
        t->entries[i].is_retained = t->entries[i].n_targets > 0;
    t->retain_until_ms = clock_mono_ms() + RETAIN_MS;
    t->read_all_ms = 0;
}

bool virtual_mark_stale(struct virtual_table *t, const char *service)
{
    if (service == NULL) {
        t->read_all_ms = 0;
        return true;
    }
    bool has_any = false;
    for (struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        if (label_equal(service_of(v), service)) {
            v->is_stale = true;
            has_any = true;
        }
    }
    return has_any;
}

static bool list_has_endpoint(const struct reply *list, const struct ip_endpoint *wanted)
{
    struct ip_endpoint at;
    for (size_t i = 0; i < list->n; i++)
        if (ip_endpoint_parse(reply_text(&list->items[i], ""), &at) && ip_endpoint_is_equal(&at, wanted))
            return true;
    return false;
}

/* Has the connections to a holder reset, and forgets it. */
static void replace_tag_holder(struct virtual_entry *v, struct ip_endpoint *tag_holder)
{
    v->replaced = *tag_holder;
    v->has_replaced = true;
    *tag_holder = (struct ip_endpoint){.port = 0};
}

/* Notices a failover: the sole holder of a tag has answered that it lacks the tag, and another has newly gained it.
 * Either may happen first. A holder that hangs answers only after it has returned, and may share the tag until then. */
static void follow_tag_holder(struct virtual_entry *v, const struct reply *item)
{
    struct tag_holder *tag_holder = &v->tag_holder;
    const struct reply *demoted = reply_field_list(item, "demoted");
    int64_t n_tag_holders = reply_field_number(item, "holders", 0);
    if (tag_holder->shared_ms != 0 && clock_mono_ms() - tag_holder->shared_ms >= HANDOVER_MS)
        *tag_holder = (struct tag_holder){.shared_ms = 0};
    if (v->n_targets > 0 && list_has_endpoint(demoted, &tag_holder->at))
        replace_tag_holder(v, &tag_holder->at);
    else if (v->n_targets > 0 && list_has_endpoint(demoted, &tag_holder->former))
        replace_tag_holder(v, &tag_holder->former);
    if (n_tag_holders == 1 && v->n_targets == 1) {
        if (tag_holder->at.port != 0 && !ip_endpoint_is_equal(&tag_holder->at, &v->targets[0].at))
            tag_holder->former = tag_holder->at;
        tag_holder->at = v->targets[0].at;
        tag_holder->shared_ms = 0;
    } else if (n_tag_holders > 1 && tag_holder->shared_ms == 0) {
        tag_holder->shared_ms = clock_mono_ms();
    }
}

/* Merges one item of the reply to VIRTUAL. Returns 0 or ERR_FORMAT. */
static int merge_item(struct virtual_table *t, const struct reply *item, struct err *e)
{
    const struct reply *targets = reply_field_list(item, "targets");
    struct virtual_entry v = {.has_unusable = reply_field_number(item, "unusable", 0) > 0};
    bool is_valid = parse_head(reply_field_text(item, "name", ""), reply_field_text(item, "address", ""), &v);
    for (size_t i = 0; is_valid && i < targets->n; i++) {
        const struct reply *target = &targets->items[i];
        bool is_up = reply_field_is_true(target, "up");
        is_valid = add_target(&v, reply_field_text(target, "address", ""),
                              (uint64_t)reply_field_number(target, "weight", 0), is_up);
    }
    if (!is_valid) {
        free(v.targets);
        return err_set(e, ERR_FORMAT, "invalid reply to VIRTUAL: expected names, addresses and weights");
    }
    follow_tag_holder(merge(t, &v), item);
    return 0;
}

/* Merges the addresses of a service, or of all services for NULL. */
static int fetch(struct virtual_table *t, struct client *c, const char *service, struct err *e)
{
    struct reply r;
    int rc = client_call(c, (const char *const[]){"VIRTUAL", service}, service != NULL ? 2 : 1, &r, e);
    if (rc == 0)
        rc = reply_expect(&r, REPLY_LIST, "VIRTUAL", e);
    if (rc != 0)
        return rc;
    reply_trim_padding(&r);
    for (size_t i = 0; rc == 0 && i < r.n; i++)
        rc = merge_item(t, &r.items[i], e);
    reply_fini(&r);
    return rc;
}

/* Reads all addresses, and removes those that the server lacks, unless they are retained. */
static int read_all(struct virtual_table *t, struct client *c, struct err *e)
{
    for (size_t i = 0; i < t->n; i++)
        t->entries[i].is_stale = true;
    int rc = fetch(t, c, NULL, e);
    if (rc != 0)
        return rc;

    uint64_t n_targets = 0;
    for (size_t i = 0; i < t->n; i++)
        n_targets += t->entries[i].n_targets;
    t->read_all_ms = clock_mono_ms() + MAX(READ_ALL_MS, MIN(n_targets * READ_TARGET_MS, READ_ALL_MAX_MS));

    size_t n_kept = 0;
    for (struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        if (is_retained(t, v)) {
            t->read_all_ms = t->retain_until_ms;
        } else if (v->is_stale) {
            free(v->targets);
            t->needs_full_load = true;
            continue;
        }
        v->is_stale = false;
        t->entries[n_kept++] = *v;
    }
    t->n = n_kept;
    return 0;
}

int virtual_read(struct virtual_table *t, struct client *c, struct err *e)
{
    size_t n_stale = 0;
    int rc = 0;
    for (size_t i = 0; i < t->n; i++)
        n_stale += t->entries[i].is_stale;
    if (n_stale > SINGLE_READS_MAX || clock_mono_ms() >= t->read_all_ms)
        rc = read_all(t, c, e);
    for (size_t i = 0; rc == 0 && i < t->n; i++) {
        if (t->entries[i].is_stale)
            rc = fetch(t, c, service_of(&t->entries[i]), e);
        t->entries[i].is_stale = false;
    }
    virtual_inspect_host(t);
    return rc;
}
