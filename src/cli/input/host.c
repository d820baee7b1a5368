#include "cli/input/host.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "cli/packed.h"

/* Returns true if the reply to `command` has an item with this host in `field`. Ignores a port there. */
static bool is_listed(struct cli *cli, const char *command, const char *field, const char *host)
{
    struct pager list;
    bool is_found = false;
    cli_list(cli, &command, 1, &list);
    for (const struct reply *item; !is_found && (item = pager_next(&list)) != NULL;) {
        struct host_port at;
        is_found = host_port_split(reply_field_text(item, field, ""), NULL, &at) && label_equal(at.host, host);
    }
    connection_finish(cli, &list);
    return is_found;
}

const char *host_key_without_token(const char *key)
{
    const char *token_end = strrchr(key, '@');
    return token_end != NULL ? token_end + 1 : key;
}

/* Returns true if an agent, a node or an alert has the address in ADDRESS or TOKEN@ADDRESS. */
static bool is_known_address(struct cli *cli, const char *host)
{
    const char *address = host_key_without_token(host);
    return is_listed(cli, "HOSTS", "address", address) || is_listed(cli, "NODES", "address", address) ||
           is_listed(cli, "ALERTS", "address", address);
}

/* Sets *has_instance if `key` selects an instance whose address is not `except`, which may be "". */
static int find_instance(struct cli *cli, const char *key, const char *except, bool *has_instance)
{
    struct pager listing;
    cli_list(cli, (const char *const[]){"HOST", key}, 2, &listing);
    for (const struct reply *item; !*has_instance && (item = pager_next(&listing)) != NULL;)
        *has_instance = !cstr_list_contains(reply_field_text(item, "address", ""), except);
    return cli_end_list(cli, "HOST", &listing);
}

/* Gets an agent's TOKEN@HOST in the canonical spelling, which is the same for the successors of a token. */
static char *keeper_of(const struct reply *agent, char out[ADDRESS_TEXT_MAX])
{
    struct override_host parsed;
    snprintf(out, ADDRESS_TEXT_MAX, "%s@%s", reply_field_text(agent, "token", ""),
             reply_field_text(agent, "client", ""));
    return override_host_parse(out, &parsed, NULL) == 0 ? strcpy(out, parsed.text) : out;
}

/* Returns true if an agent at another address has this TOKEN@HOST too, as behind NAT. */
static bool is_keeper_shared(const struct packed_list *hosts, const char *keeper, const char *address)
{
    char other[ADDRESS_TEXT_MAX];
    for (size_t i = 0; i < hosts->n; i++)
        if (strcmp(keeper_of(packed_get(hosts, i), other), keeper) == 0 &&
            strcmp(reply_field_text(packed_get(hosts, i), "address", ""), address) != 0)
            return true;
    return false;
}

/* Gives `out` the address and the TOKEN@HOST of the agent that has this name, or is on the node with it. Sets
 * *is_shared if the latter selects another host too. */
static int find_agent(struct cli *cli, const char *name, bool is_node, struct host_keys *out, bool *is_shared)
{
    struct packed_list hosts = {0};
    struct pager list;
    cli_list(cli, (const char *const[]){"HOSTS"}, 1, &list);
    packed_add_all(&hosts, &list);
    int status = cli_end_list(cli, "HOSTS", &list);

    for (size_t i = 0; i < hosts.n && status == CLI_OK; i++) {
        const struct reply *agent = packed_get(&hosts, i);
        const char *address = reply_field_text(agent, "address", "");
        const char *client = reply_field_text(agent, "client", "");
        bool is_on_node = is_node && label_equal(client, name);
        if (!is_on_node && !label_equal(reply_field_text(agent, "name", ""), name))
            continue;
        if (out->n > 0 && strcmp(out->items[0], address) != 0)
            status = cli_fail(CLI_REFUSED, "both %s and %s are named %s; give one of these addresses", out->items[0],
                              address, name);
        CSTR_COPY(out->items[0], address);
        keeper_of(agent, out->items[1]);
        *is_shared = is_keeper_shared(&hosts, out->items[1], out->items[0]);
        out->n = 2;
    }
    packed_fini(&hosts);
    return status;
}

int host_keys_find(struct cli *cli, const char *host, bool wants_all, struct host_keys *out)
{
    *out = (struct host_keys){.n = 0};
    bool is_node = is_listed(cli, "NODES", "name", host);
    bool is_shared = false;
    int status = host_name_is_valid(host) ? find_agent(cli, host, is_node, out, &is_shared) : CLI_OK;
    bool is_agent = out->n > 0;

    /* A drain of the address alone can be ended by that address too. */
    bool needs_keeper = wants_all;
    if (status == CLI_OK && is_agent)
        status = find_instance(cli, out->items[1], out->items[0], &needs_keeper);
    if (is_agent && !needs_keeper)
        out->n--;
    if (status == CLI_OK && is_shared && needs_keeper && !wants_all)
        return cli_fail(CLI_REFUSED,
                        "%s and another host both connect as %s, so nothing was drained; use --host %s, and drain its "
                        "instances at other addresses by their IDs",
                        host, out->items[1], out->items[0]);

    bool is_in_use = is_node;
    if (status == CLI_OK)
        status = find_instance(cli, host, "", &is_in_use);
    if (status != CLI_OK)
        return status;
    if (is_in_use || wants_all || !is_agent) {
        CSTR_COPY(out->items[out->n], host);
        out->n++;
    }

    out->is_known = is_agent || is_in_use || is_known_address(cli, host);
    return CLI_OK;
}

static int compare_services(const void *a, const void *b)
{
    return strcmp(reply_field_text(a, "service", ""), reply_field_text(b, "service", ""));
}

int host_keys_list(struct cli *cli, const struct host_keys *keys, struct reply *out)
{
    *out = (struct reply){.type = REPLY_LIST};
    for (size_t k = 0; k < keys->n; k++) {
        struct reply part;
        int status = cli_request(cli, (const char *const[]){"HOST", keys->items[k]}, 2, REPLY_LIST, &part);
        if (status != CLI_OK)
            return status;
        reply_trim_padding(&part);
        reply_move_items(out, &part);
    }
    if (out->n > 1)
        qsort(out->items, out->n, sizeof(*out->items), compare_services);
    return CLI_OK;
}
