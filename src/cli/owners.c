/* Sends the same LIST to every node that owns one of the instances, and merges the entries that the node owns.
 *
 * If a node is unreachable, is stalled or rejects the password, its instances are shown without a remaining lease time.
 * The essential data is already in the list, so the timeout is short. */
#include "config.h" /* _GNU_SOURCE */
#include "cli/owners.h"

#include <stdlib.h>
#include <string.h>

#include "cli/cluster_status.h"

#define PING_TIMEOUT_MS 500 /* timeout for connecting and PING; the LIST that follows may take longer */

/* ── fields ── */

static int copy_text(const char *text, struct reply *out)
{
    *out = (struct reply){.type = REPLY_TEXT, .text = strdup(text), .len = strlen(text)};
    return out->text != NULL ? 0 : ERR_NOMEM;
}

/* Adds an "owner" field unless the map has one. The field is omitted if out of memory. */
static void set_owner(struct reply *map, const char *owner)
{
    struct reply name, value, *items;
    if (reply_field(map, "owner") != NULL)
        return;
    items = reallocarray(map->items, map->n + 2, sizeof(*items));
    if (items == NULL)
        return;
    map->items = items;
    if (copy_text("owner", &name) != 0 || copy_text(owner, &value) != 0) {
        free(name.text);
        return;
    }
    map->items[map->n++] = name;
    map->items[map->n++] = value;
}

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
    for (size_t i = 0; i < remote->n; i++) {
        struct reply *entry = &remote->items[i], swap;
        if (reply_field(entry, "remaining") == NULL)
            continue; /* only the owner reports the remaining lease time */
        struct reply **found = bsearch(&entry, sorted, n, sizeof(*sorted), compare_ids);
        if (found == NULL || strcmp(owner_of(*found), node) != 0)
            continue;
        swap = **found;
        **found = *entry;
        *entry = swap;
        set_owner(*found, node);
    }
}

static bool owns_any(struct reply *const *sorted, size_t n, const char *node)
{
    for (size_t i = 0; i < n; i++)
        if (strcmp(owner_of(sorted[i]), node) == 0)
            return true;
    return false;
}

/* Sends PING, because the kernel accepts connections and data even for a stalled process. */
static bool is_live(struct client *c)
{
    static const char *const ping[] = {"PING"};
    struct reply pong;
    struct err e;
    if (client_open(c, &e) != 0 || client_call(c, ping, 1, &pong, &e) != 0)
        return false;
    reply_fini(&pong);
    return true;
}

static void query_node(const struct cli *cli, const char *service, const char *address, const char *node,
                       struct reply **sorted, size_t n)
{
    const char *argv[3];
    struct client_options o = cli->client;
    struct client c;
    struct reply remote;
    struct err e;
    o.server = address;
    o.timeout_ms = o.timeout_ms < PING_TIMEOUT_MS ? o.timeout_ms : PING_TIMEOUT_MS;
    client_init(&c, &o);
    bool has_answered = is_live(&c);
    o.timeout_ms = cli->client.timeout_ms;
    if (has_answered && client_call(&c, argv, client_list_request(service, argv), &remote, &e) == 0) {
        if (remote.type == REPLY_LIST)
            merge_instances(sorted, n, &remote, node);
        reply_fini(&remote);
    }
    client_close(&c);
}

/* ── querying all nodes ── */

static void query_nodes(const struct cli *cli, const char *service, const struct cluster_summary *f, struct reply *list)
{
    char name[INFO_ITEM_TEXT_MAX], address[INFO_ITEM_TEXT_MAX];
    struct reply **sorted = calloc(list->n + 1, sizeof(*sorted));
    if (sorted == NULL)
        return;
    for (size_t i = 0; i < list->n; i++)
        sorted[i] = &list->items[i];
    qsort(sorted, list->n, sizeof(*sorted), compare_ids);
    for (size_t i = 0; i < f->nodes.n; i++) {
        const char *node = f->nodes.items[i];
        info_item_text(node, "name", name);
        info_item_text(node, "address", address);
        if (info_item_number(node, "self") != 0)
            for (size_t k = 0; k < list->n; k++)
                set_owner(sorted[k], name); /* remote instances already have an owner and keep it */
        else if (info_item_number(node, "live") != 0 && owns_any(sorted, list->n, name))
            query_node(cli, service, address, name, sorted, list->n);
    }
    free(sorted);
}

/* Adds the server's INFO cluster to `f`, which stays empty if the request fails. */
static void fetch_summary(struct cluster_summary *f, const struct client_options *server)
{
    const char *const argv[] = {"INFO", "cluster"};
    struct client c;
    struct reply info = {.type = REPLY_NULL};
    struct err e;
    client_init(&c, server);
    if (client_open(&c, &e) == 0 && client_call(&c, argv, 2, &info, &e) == 0 && info.type == REPLY_TEXT)
        cluster_summary_parse(f, info.text);
    client_close(&c);
    reply_fini(&info);
}

bool owners_fetch(struct cli *cli, const char *service, struct reply *list)
{
    struct cluster_summary f;
    cluster_summary_init(&f);
    fetch_summary(&f, &cli->client);
    query_nodes(cli, service, &f, list);
    bool is_cluster = f.nodes.n > 0;
    cluster_summary_fini(&f);
    return is_cluster;
}
