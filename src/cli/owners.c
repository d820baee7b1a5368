/* Sends the same LIST to every node that owns one of the instances, and merges the entries that the node owns.
 *
 * If a node is unreachable, is stalled or rejects the password, its instances are shown without a remaining lease time.
 * The essential data is already in the list, so the timeout is short. */
#include "cli/owners.h"

#include <stdlib.h>
#include <string.h>

#include "cli/cluster_status.h"

#define LIVE_MS 500 /* timeout for connecting and PING; the LIST that follows may take longer */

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
static void take_answers(struct reply **ours, size_t n, struct reply *theirs, const char *node)
{
    for (size_t i = 0; i < theirs->n; i++) {
        struct reply *said = &theirs->items[i], swap;
        if (reply_field(said, "remaining") == NULL)
            continue; /* only the owner reports the remaining lease time */
        struct reply **found = bsearch(&said, ours, n, sizeof(*ours), compare_ids);
        if (found == NULL || strcmp(owner_of(*found), node) != 0)
            continue;
        swap = **found;
        **found = *said;
        *said = swap;
        set_owner(*found, node);
    }
}

static bool owns_some(struct reply *const *ours, size_t n, const char *node)
{
    for (size_t i = 0; i < n; i++)
        if (strcmp(owner_of(ours[i]), node) == 0)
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

static void ask_node(const struct cli *cli, const char *service, const char *address, const char *node,
                     struct reply **ours, size_t n)
{
    const char *const words[] = {"LIST", service};
    struct client_options o = cli->client;
    struct client c;
    struct reply theirs;
    struct err e;
    o.server = address;
    o.timeout_ms = o.timeout_ms < LIVE_MS ? o.timeout_ms : LIVE_MS;
    client_init(&c, &o);
    bool has_answered = is_live(&c);
    o.timeout_ms = cli->client.timeout_ms;
    if (has_answered && client_call(&c, words, 2, &theirs, &e) == 0) {
        if (theirs.type == REPLY_LIST)
            take_answers(ours, n, &theirs, node);
        reply_fini(&theirs);
    }
    client_close(&c);
}

/* ── querying all nodes ── */

static void ask_nodes(const struct cli *cli, const char *service, const struct cluster_figures *f, struct reply *list)
{
    char name[FIGURE_TEXT_MAX], address[FIGURE_TEXT_MAX];
    struct reply **ours = calloc(list->n + 1, sizeof(*ours));
    if (ours == NULL)
        return;
    for (size_t i = 0; i < list->n; i++)
        ours[i] = &list->items[i];
    qsort(ours, list->n, sizeof(*ours), compare_ids);
    for (size_t i = 0; i < f->nodes.n; i++) {
        const char *node = f->nodes.items[i];
        figure_text(node, "name", name);
        figure_text(node, "address", address);
        if (figure_number(node, "self") != 0)
            for (size_t k = 0; k < list->n; k++)
                set_owner(ours[k], name); /* remote instances already have an owner and keep it */
        else if (figure_number(node, "live") != 0 && owns_some(ours, list->n, name))
            ask_node(cli, service, address, name, ours, list->n);
    }
    free(ours);
}

bool owners_ask(struct cli *cli, const char *service, struct reply *list)
{
    const char *const words[] = {"INFO", "cluster"};
    struct cluster_figures f;
    struct client c;
    struct reply info = {.type = REPLY_NULL};
    struct err e;
    client_init(&c, &cli->client);
    cluster_figures_init(&f);
    if (client_open(&c, &e) == 0 && client_call(&c, words, 2, &info, &e) == 0 && info.type == REPLY_TEXT) {
        cluster_figures_take_info(&f, info.text);
        ask_nodes(cli, service, &f, list);
    }
    bool is_cluster = f.nodes.n > 0;
    client_close(&c);
    reply_fini(&info);
    cluster_figures_fini(&f);
    return is_cluster;
}
