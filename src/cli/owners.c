/* Completes the instance list of `rollcall ls` with lease times and check results from the cluster nodes that own the
 * instances. It sends the same LIST to every node that owns one of the instances, and merges the entries that the node
 * owns. The instances of an explanation are completed in the same way.
 *
 * If a node is unreachable, is stalled or rejects the password, its instances are shown without a remaining lease time.
 * The essential data is already in the list, so the timeout is short. */
#include "cli/owners.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/xalloc.h"

#define OPEN_TIMEOUT_MS 500 /* for connecting and HELLO; the LIST that follows may take longer */

struct owner_request {
    const char *argv[3];
    size_t argc;
    const char *field; /* of the reply, which has the instances; NULL if the reply is their list */
};

/* ── fields ── */

static struct reply *instances_in(struct reply *reply, const char *field)
{
    const struct reply *list = field != NULL ? reply_field(reply, field) : NULL;
    return list != NULL ? &reply->items[list - reply->items] : reply;
}

/* Sets the instance's field "owner" to `node` if it is null, which is how a server lists the instances that it owns
 * itself. */
static void name_owner(struct reply *instance, const char *node)
{
    const struct reply *field = reply_field(instance, "owner");
    if (field == NULL || field->type != REPLY_NULL)
        return;
    instance->items[field - instance->items] =
        (struct reply){.type = REPLY_TEXT, .text = xstrdup(node), .len = strlen(node)};
}

/* Returns the node that owns an instance, or "" if that is the node that listed it. */
static const char *owner_of(const struct reply *instance)
{
    return reply_field_text(instance, "owner", "");
}

/* ── querying one node ── */

static int compare_ids(const void *a, const void *b)
{
    const struct reply *const *x = a, *const *y = b;
    return strcmp(reply_field_text(*x, "id", ""), reply_field_text(*y, "id", ""));
}

/* Swaps the entries that `node` owns from its reply `remote` into `sorted`, which is ordered by instance ID. */
static void merge_instances(struct reply **sorted, size_t n, struct reply *remote, const char *node)
{
    reply_trim_padding(remote);
    for (size_t i = 0; i < remote->n; i++) {
        struct reply *entry = &remote->items[i];
        bool is_owned_by_node = owner_of(entry)[0] == '\0';
        if (!is_owned_by_node)
            continue;
        struct reply **found = bsearch(&entry, sorted, n, sizeof(*sorted), compare_ids);
        if (found == NULL || strcmp(owner_of(*found), node) != 0)
            continue;
        struct reply replaced = **found;
        **found = *entry;
        *entry = replaced; /* freed with `remote` */
        name_owner(*found, node);
    }
}

static bool owns_any(struct reply *const *sorted, size_t n, const char *node)
{
    for (size_t i = 0; i < n; i++)
        if (strcmp(owner_of(sorted[i]), node) == 0)
            return true;
    return false;
}

/* Sends the request to the cluster node `node`, and replaces the entries of `sorted` that this node owns with its
 * versions. Changes nothing, silently, if the request fails. */
static void query_node(const struct cli *cli, const struct owner_request *request, const char *address,
                       const char *node, struct reply **sorted, size_t n)
{
    struct client_options options = cli->client;
    struct client c;
    struct reply remote;
    struct err e;
    options.server = address;
    options.timeout_ms = MIN(options.timeout_ms, OPEN_TIMEOUT_MS);
    client_init(&c, &options);
    if (client_open(&c, &e) != 0)
        return;
    options.timeout_ms = cli->client.timeout_ms;
    if (client_call(&c, request->argv, request->argc, &remote, &e) == 0) {
        merge_instances(sorted, n, instances_in(&remote, request->field), node);
        reply_fini(&remote);
    }
    client_close(&c);
}

/* ── querying all nodes ── */

/* Completes the instances in `list` from their owners. `nodes` is the reply to NODES. The node that sent `list` is only
 * named as the owner of its instances; every other live node that owns any is queried. */
static void query_nodes(const struct cli *cli, const struct owner_request *request, const struct reply *nodes,
                        struct reply *list)
{
    struct reply **sorted = xcalloc(list->n, sizeof(*sorted));
    for (size_t i = 0; i < list->n; i++)
        sorted[i] = &list->items[i];
    qsort(sorted, list->n, sizeof(*sorted), compare_ids);
    for (size_t i = 0; i < nodes->n; i++) {
        const struct reply *node = &nodes->items[i];
        const char *name = reply_field_text(node, "name", "?");
        const char *address = reply_field_text(node, "address", NULL); /* NULL unless the node is live */
        if (reply_field_is_true(node, "self"))
            for (size_t k = 0; k < list->n; k++)
                name_owner(sorted[k], name); /* Instances of other nodes keep their owner. */
        else if (address != NULL && owns_any(sorted, list->n, name))
            query_node(cli, request, address, name, sorted, list->n);
    }
    free(sorted);
}

static bool complete(const struct cli *cli, const struct owner_request *request, struct reply *list)
{
    struct reply nodes;
    cli_fetch_optional(cli, "NODES", NULL, &nodes);
    bool is_cluster = nodes.n > 0;
    if (is_cluster)
        query_nodes(cli, request, &nodes, list);
    reply_fini(&nodes);
    return is_cluster;
}

bool owners_fetch(struct cli *cli, const char *service, struct reply *list)
{
    struct owner_request request = {.field = NULL};
    request.argc = client_list_request(service, request.argv);
    return complete(cli, &request, list);
}

void owners_explain(const struct cli *cli, const char *name, struct reply *explanation)
{
    const struct owner_request request = {.argv = {"EXPLAIN", name}, .argc = 2, .field = "instances"};
    struct reply *list = instances_in(explanation, request.field);
    bool has_owner = false;
    for (size_t i = 0; i < list->n; i++)
        has_owner |= owner_of(&list->items[i])[0] != '\0';
    if (has_owner)
        (void)complete(cli, &request, list);
}
