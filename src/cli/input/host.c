#include "cli/input/host.h"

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

/* ── a server of the previous release ──
 *
 * Operators drain hosts in order to upgrade them, so the client may reach a node that cannot find the keys yet. */

static void keeper_of(const struct reply *agent, char out[ADDRESS_TEXT_MAX])
{
    override_format_own_host(reply_field_text(agent, "token", ""), reply_field_text(agent, "client", ""), out);
}

/* Returns true if an agent at another address has this TOKEN@HOST too, as behind NAT. */
static bool is_keeper_shared(const struct packed_list *agents, const char *keeper, const char *address)
{
    char other[ADDRESS_TEXT_MAX];
    for (size_t i = 0; i < agents->n; i++) {
        const struct reply *agent = packed_get(agents, i);
        keeper_of(agent, other);
        if (strcmp(other, keeper) == 0 && strcmp(reply_field_text(agent, "address", ""), address) != 0)
            return true;
    }
    return false;
}

/* Adds the address and the TOKEN@HOST of each agent on the host. */
static int add_agents(struct cli *cli, const char *host, struct host_keys *out)
{
    struct packed_list agents = {0};
    struct pager list;
    cli_list(cli, (const char *const[]){"HOSTS"}, 1, &list);
    packed_add_all(&agents, &list);
    int status = cli_end_list(cli, "HOSTS", &list);

    for (size_t i = 0; i < agents.n && status == CLI_OK; i++) {
        char address[ADDRESS_TEXT_MAX], keeper[ADDRESS_TEXT_MAX];
        const struct reply *agent = packed_get(&agents, i);
        CSTR_COPY(address, reply_field_text(agent, "address", ""));
        bool is_on_node = host_name_is_valid(host) && label_equal(reply_field_text(agent, "client", ""), host);
        if (!is_on_node && !label_equal(address, host) && !label_equal(reply_field_text(agent, "name", ""), host))
            continue;
        if (out->n > 0 && strcmp(out->items[0], address) != 0)
            status = cli_fail(CLI_REFUSED, "both %s and %s are named %s; give one of these addresses", out->items[0],
                              address, host);

        keeper_of(agent, keeper);
        host_keys_add(out, address);
        if (!is_keeper_shared(&agents, keeper, address))
            host_keys_add(out, keeper);
    }
    packed_fini(&agents);
    return status;
}

static int find_at_old_server(struct cli *cli, const char *host, bool is_release, struct host_operand *out)
{
    struct pager instances;
    cli_list(cli, (const char *const[]){"HOST", host}, 2, &instances);
    bool is_in_use = pager_next(&instances) != NULL;
    int status = cli_end_list(cli, "HOST", &instances);
    if (status == CLI_OK)
        status = add_agents(cli, host, &out->keys);
    if (status != CLI_OK)
        return status;

    is_in_use |= is_listed(cli, "NODES", "name", host);
    out->is_known = is_in_use || out->keys.n > 0;
    if (is_in_use || is_release || out->keys.n == 0)
        host_keys_add(&out->keys, host);
    return CLI_OK;
}

/* ── the request ── */

static void read_keys(const struct reply *list, struct host_keys *out)
{
    for (size_t k = 0; k < list->n; k++)
        host_keys_add(out, reply_text(&list->items[k], ""));
}

static int read_reply(const struct reply *r, struct host_operand *out)
{
    read_keys(reply_field_list(r, "keys"), &out->keys);
    read_keys(reply_field_list(r, "drained"), &out->drained);
    out->is_known = reply_field_is_true(r, "known");
    CSTR_COPY(out->obstacle, reply_field_text(r, "obstacle", ""));
    return out->keys.n > 0 ? CLI_OK : cli_fail(CLI_REFUSED, "%s", out->obstacle);
}

int host_operand_find(struct cli *cli, const char *host, bool is_release, struct host_operand *out)
{
    struct reply r;
    *out = (struct host_operand){.is_known = false};
    int status = cli_request_unchecked(cli, (const char *const[]){"HOST", host, "KEYS", "OFF"}, is_release ? 4 : 3, &r);
    if (status != CLI_OK)
        return status;

    /* An invalid host fails there too, with the server's message. */
    if (reply_is_error(&r, "BADARG") || reply_is_error(&r, "NOPERM"))
        status = find_at_old_server(cli, host, is_release, out);
    else if ((status = cli_check("HOST", REPLY_LIST, &r)) == CLI_OK)
        status = read_reply(&r, out);
    reply_fini(&r);

    if (status == CLI_OK && !out->is_known)
        out->is_known = is_known_address(cli, host);
    return status;
}
