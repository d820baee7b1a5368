/* Generates the nftables rules that translate each service's virtual IP address to the addresses of its instances. Each
 * address has a chain with a rule for each target, so that a change rewrites one chain. Sets and maps per address would
 * make nft much slower.
 *
 *     output, prerouting ─► translate ─► the address's chain ─► [other tables] ─► finish ─► refuse ─► postrouting
 *
 * The rules use only what nft 0.9.8 and Linux 5.10 have.
 *
 * A source address that does not fit the target's route is replaced through a map. Masquerading would also change a
 * bound address, and ends connections when a link flaps. There is no `notrack` rule for DNS, because an untracked
 * response fails a stateful firewall, and `be_liberal` would weaken the host's firewall. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/file.h"
#include "base/minmax.h"
#include "virtual/table.h"

#define TABLE          "inet " NFTABLES_TABLE
#define CHAIN_NAME_MAX (VIRTUAL_NAME_MAX + IP_ADDRESS_TEXT_MAX)
#define RANDOM_RANGE   1000000
#define HOST_TEXT_MAX  256

/* Connections from outside are translated only if they come from containers or virtual machines: from a bridge or a
 * veth other than the uplink. The host would otherwise be a router for its neighbours.
 *
 * A segment that conntrack finds invalid is not translated, so its receiver answers with a reset. The chain `ignore`
 * drops that on its way to an instance that is in use through a virtual address. It lacks the flag ACK, unlike an abort
 * or a refusal. Merely loading `enable_accounting` makes conntrack count packets, which connections.c needs. */
static const char hooks[] =
    "table " TABLE " {\n"
    "    set virtual_ip { type ipv4_addr; }\n"
    "    set virtual_ip6 { type ipv6_addr; }\n"
    "    set used_ip { type ipv4_addr . inet_service; size 65535; flags dynamic, timeout; timeout 5d; }\n"
    "    set used_ip6 { type ipv6_addr . inet_service; size 65535; flags dynamic, timeout; timeout 5d; }\n"
    "    map chains_ip { type ipv4_addr . inet_service : verdict; }\n"
    "    map chains_ip6 { type ipv6_addr . inet_service : verdict; }\n"
    "    map sources_ip { type ipv4_addr . ipv4_addr : ipv4_addr; }\n"
    "    map sources_ip6 { type ipv6_addr . ipv6_addr : ipv6_addr; }\n"
    "    chain enable_accounting { ct packets 0; }\n"
    "    chain translate {\n"
    "        tcp flags & (syn | ack) != syn return\n"
    "        ip daddr . tcp dport vmap @chains_ip\n"
    "        ip6 daddr . tcp dport vmap @chains_ip6\n"
    "    }\n"
    "    chain finish {\n"
    "        meta l4proto tcp ct original ip daddr @virtual_ip fib daddr type local dnat ip to ip daddr : tcp dport\n"
    "        meta l4proto tcp ct original ip6 daddr @virtual_ip6 fib daddr type local"
    " dnat ip6 to ip6 daddr : tcp dport\n"
    "    }\n"
    "    chain ignore {\n"
    "        tcp flags & (rst | ack) == rst ip daddr . tcp dport @used_ip drop\n"
    "        tcp flags & (rst | ack) == rst ip6 daddr . tcp dport @used_ip6 drop\n"
    "        ip daddr @virtual_ip meta l4proto tcp drop\n"
    "        ip6 daddr @virtual_ip6 meta l4proto tcp drop\n"
    "    }\n"
    "    chain refuse {\n"
    "        ct direction reply return\n"
    "        ct state invalid goto ignore\n"
    "        ip daddr @virtual_ip meta l4proto tcp reject with tcp reset\n"
    "        ip6 daddr @virtual_ip6 meta l4proto tcp reject with tcp reset\n"
    "        ct original ip daddr @virtual_ip update @used_ip { ip daddr . tcp dport }\n"
    "        ct original ip6 daddr @virtual_ip6 update @used_ip6 { ip6 daddr . tcp dport }\n"
    "    }\n"
    "    chain output { type nat hook output priority -110; jump translate; }\n"
    "    chain prerouting {\n"
    "        type nat hook prerouting priority -110;\n"
    "        meta iifkind \"bridge\" fib daddr . iif oif missing jump translate\n"
    "        meta iifkind \"veth\" fib daddr . iif oif missing jump translate\n"
    "    }\n"
    "    chain finish_output { type nat hook output priority -80; jump finish; }\n"
    "    chain finish_prerouting { type nat hook prerouting priority -80; jump finish; }\n"
    "    chain refuse_output { type filter hook output priority -10; jump refuse; }\n"
    "    chain refuse_forward { type filter hook forward priority -10; jump refuse; }\n"
    "    chain source {\n"
    "        meta l4proto tcp snat ip to ip saddr . ip daddr map @sources_ip\n"
    "        meta l4proto tcp snat ip6 to ip6 saddr . ip6 daddr map @sources_ip6\n"
    "        fib saddr type local accept\n"
    "        fib daddr type local accept\n"
    "    }\n"
    "    chain postrouting {\n"
    "        type nat hook postrouting priority 120;\n"
    "        ct status dnat ct original ip daddr @virtual_ip goto source\n"
    "        ct status dnat ct original ip6 daddr @virtual_ip6 goto source\n"
    "    }\n"
    "}\n";

struct chain_writer {
    const struct virtual_table *table;
    struct buf *out;
    uint64_t seed;    /* differs between hosts */
    bool may_rewrite; /* Linux forbids rules that rewrite packets in a user namespace, as in an LXC container. */
    char chain[CHAIN_NAME_MAX];
    const char *ip; /* "ip" or "ip6" */
};

static struct chain_writer chain_writer(const struct virtual_table *t, struct buf *out)
{
    char host[HOST_TEXT_MAX] = "", users[HOST_TEXT_MAX];
    (void)gethostname(host, sizeof(host) - 1);
    bool has_namespaces = file_read_line("/proc/self/uid_map", users, sizeof(users)) > 0;
    return (struct chain_writer){.table = t,
                                 .out = out,
                                 .seed = hash_text(host, 0),
                                 .may_rewrite = !has_namespaces || strstr(users, " 4294967295") != NULL};
}

/* Makes the following commands those of `v`. */
static void select_entry(struct chain_writer *w, const struct virtual_entry *v)
{
    char address[IP_ADDRESS_TEXT_MAX];
    snprintf(w->chain, sizeof(w->chain), "%s/%s", v->name, ip_endpoint_address(&v->at, address));
    for (char *colon = strchr(w->chain, ':'); colon != NULL; colon = strchr(colon, ':'))
        *colon = '-';
    w->ip = v->at.is_v6 ? "ip6" : "ip";
}

/* Gives connections from the address `from` to the target the source address that a direct one would have. */
static void write_source(const struct chain_writer *w, const struct ip_endpoint *from, const struct rule_target *target)
{
    char before[IP_ADDRESS_TEXT_MAX], address[IP_ADDRESS_TEXT_MAX], after[IP_ADDRESS_TEXT_MAX];
    bool has_routes = ip_endpoint_is_ordinary(from) && ip_endpoint_is_ordinary(&target->source);
    if (!has_routes || ip_endpoint_compare(from, &target->source) == 0 || virtual_is_own_address(w->table, &target->at))
        return;
    buf_printf(w->out, "add element " TABLE " sources_%s { %s . %s : %s }\n", w->ip, ip_endpoint_address(from, before),
               ip_endpoint_address(&target->at, address), ip_endpoint_address(&target->source, after));
}

/* Writes a condition that holds for `weight` of every `total` connections. Counting is exact, and is used where it
 * needs no runs of connections to one target. The turn differs between hosts, or their first connections would all go
 * to the same target. */
static void write_share(const struct chain_writer *w, uint64_t weight, uint64_t total)
{
    uint64_t period = total / weight;
    if (weight == total)
        return;
    if (total % weight == 0 && period <= RANDOM_RANGE) {
        uint64_t turn = hash_text(w->chain, w->seed + total) % period;
        buf_printf(w->out, "numgen inc mod %" PRIu64 " == %" PRIu64 " ", period, turn);
    } else {
        uint64_t limit = MAX(weight * RANDOM_RANGE / total, 1);
        buf_printf(w->out, "numgen random mod %d < %" PRIu64 " ", RANDOM_RANGE, limit);
    }
}

/* Writes a rule that gives a target its share of the connections that reach the rule. `total` is 0 for the last resort.
 *
 * A connection gets only one DNAT, but a port of this host may need that of a container engine. The rule for such a
 * target therefore only rewrites the packet, and the chain `finish` translates it if no other table has.
 * Other rules skip a container's own connections, which a bridge does not send back to it. */
static void write_rule(const struct chain_writer *w, const struct rule_target *target, uint64_t total)
{
    char address[IP_ADDRESS_TEXT_MAX], endpoint[IP_ENDPOINT_TEXT_MAX];
    bool is_own = virtual_is_own_address(w->table, &target->at);
    ip_endpoint_address(&target->at, address);
    buf_printf(w->out, "insert rule " TABLE " %s meta l4proto tcp ", w->chain);
    if (total > 0 && !is_own)
        buf_printf(w->out, "%s saddr != %s ", w->ip, address);
    if (total > 0)
        write_share(w, target->weight, total);
    if (is_own && w->may_rewrite)
        buf_printf(w->out, "%s daddr set %s tcp dport set %u accept\n", w->ip, address, target->at.port);
    else
        buf_printf(w->out, "dnat %s to %s\n", w->ip, ip_endpoint_text(&target->at, endpoint));
}

/* Inserts the rules from the last to the first, so that the chain is usable after each of them. */
static void write_rules(const struct chain_writer *w, const struct virtual_entry *v)
{
    uint64_t total = 0;
    if (v->n_targets == 0)
        return;
    write_source(w, &v->targets[0].at, &v->targets[0]); /* for a container that reaches itself */
    write_source(w, &v->source, &v->targets[0]);
    write_rule(w, &v->targets[0], 0);
    for (size_t i = v->n_targets; v->n_targets > 1 && i > 0; i--) {
        const struct rule_target *target = &v->targets[i - 1];
        total += target->weight;
        write_source(w, &v->source, target);
        write_rule(w, target, total);
    }
}

/* Creates the chain of an address, and leads the address there. */
static void write_chain(const struct chain_writer *w, const struct virtual_entry *v)
{
    char address[IP_ADDRESS_TEXT_MAX];
    ip_endpoint_address(&v->at, address);
    buf_printf(w->out, "add chain " TABLE " %s\n", w->chain);
    buf_printf(w->out, "add element " TABLE " virtual_%s { %s }\n", w->ip, address);
    buf_printf(w->out, "add element " TABLE " chains_%s { %s . %u : goto %s }\n", w->ip, address, v->at.port, w->chain);
}

/* A target would send its reply directly to a client in its own network, past the translation. */
static void write_neighbours(const struct virtual_table *t, struct buf *out)
{
    const struct host_network *all = (const void *)t->networks.data;
    for (size_t i = 0; i < t->networks.len / sizeof(*all); i++) {
        char address[IP_ADDRESS_TEXT_MAX];
        const struct ip_endpoint own = ip_endpoint_of(all[i].is_v6, all[i].address, 0);
        const char *ip = own.is_v6 ? "ip6" : "ip";
        ip_endpoint_address(&own, address);
        buf_printf(out, "add rule " TABLE " source %s saddr %s/%u %s daddr %s/%u snat %s to %s\n", ip, address,
                   all[i].prefix_len, ip, address, all[i].prefix_len, ip, address);
    }
}

/* Writes the comment that virtual_restore reads. */
static void write_summary(const struct virtual_entry *v, struct buf *out)
{
    char text[IP_ENDPOINT_TEXT_MAX];
    buf_printf(out, "\n# %s %s", v->name, ip_endpoint_text(&v->at, text));
    for (size_t i = 0; i < v->n_targets; i++)
        buf_printf(out, " %s %" PRIu64, ip_endpoint_text(&v->targets[i].at, text), v->targets[i].weight);
    buf_putc(out, '\n');
}

static void write_base(const struct virtual_table *t, struct buf *out)
{
    buf_puts(out, "# Generated by rollcall export. Do not edit.\n"
                  "add table " TABLE "\ndelete table " TABLE "\n");
    buf_puts(out, t->has_hooks ? hooks : "add table " TABLE "\n"); /* The hooks turn connection tracking on. */
    if (t->has_hooks)
        write_neighbours(t, out);
}

void nftables_write_table(const struct virtual_table *t, struct buf *out)
{
    struct chain_writer w = chain_writer(t, out);
    write_base(t, out);
    for (const struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        if (v->is_omitted)
            continue;
        write_summary(v, out);
        select_entry(&w, v);
        write_chain(&w, v);
        write_rules(&w, v);
    }
}

void nftables_write_changes(const struct virtual_table *t, const struct virtual_entry *first, size_t n, struct buf *out)
{
    struct chain_writer w = chain_writer(t, out);
    for (const struct virtual_entry *v = first; v < first + n; v++) {
        if (!v->is_changed || v->is_omitted)
            continue;
        select_entry(&w, v);
        if (v->is_in_kernel)
            buf_printf(out, "flush chain " TABLE " %s\n", w.chain);
        else
            write_chain(&w, v);
        write_rules(&w, v);
    }
}
