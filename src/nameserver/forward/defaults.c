#include "nameserver/forward/defaults.h"

#include <string.h>

#define UNDERLYING_SOURCES 4

static bool has_all_of(const struct server_list *list, const struct server_list *other)
{
    for (size_t i = 0; i < other->n; i++)
        if (!server_list_has(list, &other->servers[i]))
            return false;
    return true;
}

static bool has_records(const struct defaults_host *host)
{
    return host->vpn.n > 0 || host->uplink.n > 0;
}

/* Returns how many servers at the beginning of resolv.conf have displaced this server: all of them if the file does not
 * list it, and otherwise those before it, unless they were there when the file was switched. */
static size_t count_displacing(const struct defaults_memory *memory, const struct defaults_host *host)
{
    if (!host->lists_this_server)
        return host->listed.n;
    if (!memory->is_switched || server_list_has(&memory->peers, &host->listed.servers[0]))
        return 0;
    return host->n_before;
}

static bool is_on_record(const struct defaults_host *host, const struct forward_server *server)
{
    return server_list_has(&host->vpn, server) || server_list_has(&host->uplink, server);
}

static bool is_connected(enum defaults_reach reach)
{
    return reach == REACH_CONNECTED || reach == REACH_LAN;
}

/* Saves the servers in resolv.conf, of which there is at least one. What is known about an unchanged list is kept,
 * because its network or its record may go before it leaves the file. */
static void save_listed(struct defaults_memory *memory, const struct defaults_host *host)
{
    if (!server_list_equal(&memory->saved, &host->listed)) {
        if (!has_all_of(&host->listed, &memory->saved) && !memory->was_tunneled)
            memory->older = memory->saved;
        memory->saved = host->listed;
        memory->recorded.n = 0;
        memory->was_connected = false;
        memory->was_tunneled = false;
    }

    const struct forward_server *first = &memory->saved.servers[0];
    enum defaults_reach reach = host->reach_of(host->arg, first);
    if (is_connected(reach)) {
        memory->was_connected = true;
        memory->was_tunneled = false;
    } else if (reach == REACH_TUNNEL && !memory->was_connected) {
        memory->was_tunneled = true;
    }

    if (has_records(host) && !server_list_has(&memory->recorded, first)) {
        memory->recorded = host->uplink;
        server_list_add_all(&memory->recorded, &host->vpn);
    }
}

/* Returns true if the host is no longer on the network of the saved servers, or their tunnel is gone. */
static bool has_left_network(const struct defaults_memory *memory, const struct defaults_host *host)
{
    if (memory->was_tunneled)
        return host->reach_of(host->arg, &memory->saved.servers[0]) != REACH_TUNNEL;
    return memory->was_connected && !is_connected(host->reach_of(host->arg, &memory->saved.servers[0]));
}

/* Returns true if the saved servers were chosen by hand in place of the host's records, and that choice still applies.
 * A public resolver works on every network. Any other is presumed to belong with the records that it overrode. */
static bool overrides_records(const struct defaults_memory *memory, const struct defaults_host *host)
{
    const struct forward_server *first = &memory->saved.servers[0];
    if (memory->recorded.n == 0 || server_list_has(&memory->recorded, first))
        return false;
    if (has_left_network(memory, host))
        return false;
    return forward_server_is_public(first) || is_on_record(host, &memory->recorded.servers[0]);
}

/* Returns true if the host's records have superseded the saved servers, of which there is at least one. */
static bool is_saved_outdated(const struct defaults_memory *memory, const struct defaults_host *host)
{
    if (!has_records(host) || is_on_record(host, &memory->saved.servers[0]))
        return false;
    return !overrides_records(memory, host);
}

/* Returns true if this server was only added to the host's list, as by a DHCP client's `prepend`, now or at the
 * previous change. The rest of resolv.conf is then still maintained. */
static bool is_only_added(const struct defaults_memory *memory, const struct defaults_host *host)
{
    if (host->listed.n == 0)
        return false;
    return has_all_of(&host->listed, &memory->saved) || has_all_of(&memory->peers, &memory->saved);
}

/* Returns true if the servers in a resolv.conf without this server replace the saved ones permanently. After the switch
 * they are presumed to be a VPN's, unless they belong to a new network to which the host has moved. */
static bool supersedes_saved(const struct defaults_memory *memory, const struct defaults_host *host)
{
    if (host->listed.n == 0)
        return false;
    if (!memory->is_switched)
        return true;
    if (memory->saved.n == 0) /* The switch came before the first start. */
        return !has_records(host);
    if (server_list_equal(&host->listed, &memory->saved)) /* The switch has been undone. */
        return !is_saved_outdated(memory, host);
    return has_left_network(memory, host) && host->reach_of(host->arg, &host->listed.servers[0]) == REACH_LAN;
}

static void update_memory(struct defaults_memory *memory, const struct defaults_host *host)
{
    if (host->lists_this_server) {
        if (count_displacing(memory, host) > 0)
            return;
        if (is_only_added(memory, host))
            save_listed(memory, host);
        memory->is_switched = true;
        memory->peers = host->listed;
    } else if (supersedes_saved(memory, host)) {
        save_listed(memory, host);
        memory->is_switched = false;
        memory->peers.n = 0;
    }
}

static bool memory_equal(const struct defaults_memory *a, const struct defaults_memory *b)
{
    if (a->was_connected != b->was_connected || a->was_tunneled != b->was_tunneled)
        return false;
    if (a->is_switched != b->is_switched || !server_list_equal(&a->recorded, &b->recorded))
        return false;
    /* `older` changes only together with `saved`. */
    return server_list_equal(&a->saved, &b->saved) && server_list_equal(&a->peers, &b->peers);
}

bool defaults_remember(struct defaults_memory *memory, const struct defaults_host *host)
{
    const struct defaults_memory before = *memory;
    update_memory(memory, host);
    return !memory_equal(&before, memory);
}

bool defaults_remember_loop(struct defaults_memory *memory)
{
    if (memory->is_switched)
        return false;
    *memory = (struct defaults_memory){.saved = memory->older, .is_switched = true};
    return true;
}

/* Appends to `out` the most preferred list of underlying servers that has a server outside `used`, and returns its
 * source. Returns DEFAULTS_FILE if there is none. */
static enum defaults_source add_underlying(const struct defaults_memory *memory, const struct defaults_host *host,
                                           const struct server_list *used, struct server_list *out)
{
    static const enum defaults_source records_first[] = {DEFAULTS_VPN, DEFAULTS_UPLINK, DEFAULTS_SAVED, DEFAULTS_OLDER};
    static const enum defaults_source saved_first[] = {DEFAULTS_SAVED, DEFAULTS_VPN, DEFAULTS_UPLINK, DEFAULTS_OLDER};
    static const enum defaults_source saved_last[] = {DEFAULTS_VPN, DEFAULTS_UPLINK, DEFAULTS_OLDER, DEFAULTS_SAVED};
    const struct server_list *lists[] = {[DEFAULTS_VPN] = &host->vpn,
                                         [DEFAULTS_UPLINK] = &host->uplink,
                                         [DEFAULTS_SAVED] = &memory->saved,
                                         [DEFAULTS_OLDER] = &memory->older};
    const enum defaults_source *order = records_first;
    if (overrides_records(memory, host))
        order = saved_first;
    else if (memory->was_tunneled && has_left_network(memory, host))
        order = saved_last;

    for (size_t i = 0; i < UNDERLYING_SOURCES; i++) {
        if (!has_all_of(used, lists[order[i]])) {
            server_list_add_all(out, lists[order[i]]);
            return order[i];
        }
    }
    return DEFAULTS_FILE;
}

void defaults_choose(const struct defaults_memory *memory, const struct defaults_host *host,
                     struct defaults_choice *out)
{
    memset(out, 0, sizeof(*out));
    size_t n_displacing = count_displacing(memory, host);
    if (n_displacing > 0) {
        out->source = DEFAULTS_FILE;
        for (size_t i = 0; i < n_displacing; i++)
            server_list_add(&out->upstreams, &host->listed.servers[i]);
    } else {
        const struct server_list none = {.n = 0};
        out->source = add_underlying(memory, host, &none, &out->upstreams);
        server_list_add_all(&out->upstreams, &host->listed);
    }

    struct server_list next = {.n = 0};
    add_underlying(memory, host, &out->upstreams, &next);
    server_list_add_all(&next, &host->listed);
    for (size_t i = 0; i < next.n; i++)
        if (!server_list_has(&out->upstreams, &next.servers[i]))
            server_list_add(&out->fallback, &next.servers[i]);
}
