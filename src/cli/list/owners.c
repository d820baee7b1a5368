/* Completes the instance list of `rollcall ls` with lease times and check results from the cluster nodes that own the
 * instances. It sends the same LIST to every node that owns one of the instances, and merges the entries that the node
 * owns. The instances of an explanation are completed in the same way.
 *
 * If a node is unreachable, is stalled or rejects the password, its instances are shown without a remaining lease time.
 * The essential data is already in the list, so the timeout is short. */
#include "cli/list/owners.h"

#include <string.h>

#include "base/minmax.h"

#define OPEN_TIMEOUT_MS 500 /* for connecting and HELLO; the LIST that follows may take longer */

/* Returns the node that owns an instance, or "" if that is the node that listed it. */
static const char *owner_of(const struct reply *instance)
{
    return reply_field_text(instance, "owner", "");
}

/* Returns true if `entry`, which is from `node`, is a better version of `known`. */
static bool is_from_owner(const struct reply *entry, const struct reply *known, const char *node)
{
    return owner_of(entry)[0] == '\0' && strcmp(owner_of(known), node) == 0 &&
           strcmp(reply_field_text(entry, "id", ""), reply_field_text(known, "id", "")) == 0;
}

/* Connects to an item of NODES, if that is live and not staler than its peers. The client borrows `options`. */
static bool open_node(const struct cli *cli, const struct reply *node, struct client_options *options, struct client *c)
{
    struct err e;
    *options = cli->client;
    options->server = reply_field_text(node, "address", NULL);
    options->timeout_ms = MIN(options->timeout_ms, OPEN_TIMEOUT_MS);
    client_init(c, options);
    bool is_open = options->server != NULL && client_open(c, &e) == 0;
    options->timeout_ms = cli->client.timeout_ms;
    if (is_open && c->freshness.is_stale && !c->freshness.is_outage) {
        client_close(c);
        return false;
    }
    return is_open;
}

/* ── listings ── */

/* Sets the instance's field "owner" to `node` if it is null, which is how a server lists the instances that it owns
 * itself. */
static void name_owner(struct packed_list *list, size_t index, const struct reply *node)
{
    const struct reply *instance = packed_get(list, index);
    const struct reply *field = reply_field(instance, "owner");
    if (field == NULL || field->type != REPLY_NULL)
        return;
    instance->items[field - instance->items] = *node;
    packed_replace(list, index, instance);
}

static bool owns_any(const struct packed_list *list, const char *node)
{
    for (size_t i = 0; i < list->n; i++)
        if (strcmp(owner_of(packed_get(list, i)), node) == 0)
            return true;
    return false;
}

static void merge_listing(struct client *c, const struct reply *node, const char *service, struct packed_list *list)
{
    const char *argv[3];
    struct pager remote;
    pager_call(&remote, c, argv, client_list_request(service, argv), 0);
    for (const struct reply *entry; (entry = pager_next(&remote)) != NULL;) {
        size_t i = packed_find(list, entry);
        if (i == list->n || !is_from_owner(entry, packed_get(list, i), node->text))
            continue;
        packed_replace(list, i, entry);
        name_owner(list, i, node);
    }
    pager_fini(&remote);
}

bool owners_fetch(const struct cli *cli, const char *service, struct packed_list *list)
{
    struct reply nodes;
    cli_fetch_optional(cli, "NODES", NULL, &nodes);
    for (size_t i = 0; i < nodes.n; i++) {
        const struct reply *name = reply_field(&nodes.items[i], "name");
        struct client_options options;
        struct client c;
        if (reply_text(name, NULL) == NULL)
            continue;
        if (reply_field_is_true(&nodes.items[i], "self")) {
            for (size_t k = 0; k < list->n; k++)
                name_owner(list, k, name);
        } else if (owns_any(list, name->text) && open_node(cli, &nodes.items[i], &options, &c)) {
            merge_listing(&c, name, service, list);
            client_close(&c);
        }
    }
    bool is_cluster = nodes.n > 0;
    reply_fini(&nodes);
    return is_cluster;
}

/* ── explanations ── */

/* A NULL `node` stands for any other node. */
static bool has_row_of(const struct reply *rows, const char *node)
{
    for (size_t i = 0; i < rows->n; i++)
        if (node != NULL ? strcmp(owner_of(&rows->items[i]), node) == 0 : owner_of(&rows->items[i])[0] != '\0')
            return true;
    return false;
}

static void merge_explanation(struct client *c, const char *node, const char *name, const struct reply *rows)
{
    struct reply remote;
    if (client_call(c, (const char *const[]){"EXPLAIN", name}, 2, &remote, NULL) != 0)
        return;
    const struct reply *entries = reply_field_list(&remote, "instances");
    for (size_t i = 0; i < rows->n; i++) {
        for (size_t k = 0; k < entries->n && strcmp(owner_of(&rows->items[i]), node) == 0; k++) {
            if (!is_from_owner(&entries->items[k], &rows->items[i], node))
                continue;
            reply_fini(&rows->items[i]);
            rows->items[i] = reply_take(&entries->items[k]);
        }
    }
    reply_fini(&remote);
}

void owners_explain(const struct cli *cli, const char *name, struct reply *explanation)
{
    const struct reply *rows = reply_field_list(explanation, "instances");
    struct reply nodes = {.type = REPLY_NULL};
    if (has_row_of(rows, NULL))
        cli_fetch_optional(cli, "NODES", NULL, &nodes);
    for (size_t i = 0; i < nodes.n; i++) {
        const char *node = reply_field_text(&nodes.items[i], "name", "?");
        struct client_options options;
        struct client c;
        if (!has_row_of(rows, node) || !open_node(cli, &nodes.items[i], &options, &c))
            continue;
        merge_explanation(&c, node, name, rows);
        client_close(&c);
    }
    reply_fini(&nodes);
}
