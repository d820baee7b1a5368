/* Each node knows only the clients that have asked it, so the client merges the lists of all nodes. */
#include "cli/queries/callers.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "cli/input/service.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"

#define NODE_TIMEOUT_MS 2000 /* A failed node must not delay the others for long. */

struct merged_callers {
    struct reply callers; /* a list of the maps that the nodes have sent */
    int64_t since_us;
    bool is_complete;
};

/* ── merging ── */

static const char *client_of(const struct reply *caller)
{
    return reply_field_text(caller, "client", "");
}

static int64_t time_of(const struct reply *caller)
{
    return reply_field_number(caller, "time_us", 0);
}

/* A loopback address stands for another host on each node. */
static int compare_identities(const struct reply *a, const struct reply *b)
{
    int order = strcmp(client_of(a), client_of(b));
    if (order != 0 || !host_is_loopback(client_of(a)))
        return order;
    return strcmp(reply_field_text(a, "host", ""), reply_field_text(b, "host", ""));
}

static int compare_newest_first(const void *a, const void *b)
{
    if (time_of(a) != time_of(b))
        return time_of(a) > time_of(b) ? -1 : 1;
    return compare_identities(a, b);
}

static int compare_by_identity(const void *a, const void *b)
{
    int order = compare_identities(a, b);
    return order != 0 ? order : compare_newest_first(a, b);
}

/* Keeps only the latest query of each client, and puts the newest first. */
static void sort_callers(struct reply *list)
{
    if (list->n == 0)
        return;
    qsort(list->items, list->n, sizeof(*list->items), compare_by_identity);
    size_t n_kept = 1;
    for (size_t i = 1; i < list->n; i++)
        if (compare_identities(&list->items[n_kept - 1], &list->items[i]) == 0)
            reply_fini(&list->items[i]);
        else
            list->items[n_kept++] = list->items[i];
    list->n = n_kept;
    qsort(list->items, list->n, sizeof(*list->items), compare_newest_first);
}

/* Takes the callers out of a reply to CALLERS, and frees it. */
static void merge_reply(struct merged_callers *all, struct reply *reply)
{
    all->since_us = MAX(all->since_us, reply_field_number(reply, "since_us", 0));
    for (size_t i = 0; i + 1 < reply->n; i += 2)
        if (strcmp(reply_text(&reply->items[i], ""), "callers") == 0)
            reply_move_items(&all->callers, &reply->items[i + 1]);
    reply_fini(reply);
}

/* ── requests ── */

/* Sends a request whose reply is a list or a map. Returns an exit status, and the reason for a failure in `e`. */
static int request_list(struct client *c, const char *const *argv, size_t n, struct reply *out, struct err *e)
{
    if (c->fd < 0 && client_open(c, e) != 0)
        return CLI_UNREACHABLE;
    if (client_call(c, argv, n, out, e) != 0)
        return CLI_UNREACHABLE;
    if (out->type == REPLY_LIST)
        return CLI_OK;

    const char *reason = out->type == REPLY_ERROR ? out->text : "unexpected reply";
    if (strstr(reason, "unknown command") != NULL)
        reason = "the server is too old to record callers; upgrade it";
    err_set(e, ERR_FORMAT, "%s", reason);
    reply_fini(out);
    return CLI_REFUSED;
}

static int request_callers(struct client *c, const char *service, struct reply *out, struct err *e)
{
    return request_list(c, (const char *const[]){"CALLERS", service}, 2, out, e);
}

/* Adds the callers of a node in the reply to NODES. Returns an exit status, and prints the reason for a failure. */
static int merge_node(const struct cli *cli, const struct reply *node, const char *service, struct merged_callers *all)
{
    const char *name = reply_field_text(node, "name", "?");
    struct client_options options = cli->client;
    options.server = reply_field_text(node, "address", NULL);
    options.timeout_ms = MIN(options.timeout_ms, NODE_TIMEOUT_MS);
    if (options.server == NULL)
        return cli_fail(CLI_UNREACHABLE, "the callers at node %s are missing: the node is down or disconnected", name);

    struct client client;
    struct reply reply;
    struct err e;
    client_init(&client, &options);
    int status = request_callers(&client, service, &reply, &e);
    client_close(&client);
    if (status != CLI_OK)
        return cli_fail(status, "the callers at node %s are missing: %s", name, e.text);
    merge_reply(all, &reply);
    return CLI_OK;
}

/* Asks all nodes but `server`, even after one has failed. Returns an exit status. */
static int merge_other_nodes(const struct cli *cli, struct client *server, const char *service,
                             struct merged_callers *all)
{
    struct reply nodes;
    struct err e;
    int status = request_list(server, (const char *const[]){"NODES"}, 1, &nodes, &e);
    if (status != CLI_OK)
        return cli_fail(status, "the callers at the other nodes are missing: %s", e.text);

    for (size_t i = 0; i < nodes.n; i++) {
        if (reply_field_is_true(&nodes.items[i], "self"))
            continue;
        int node_status = merge_node(cli, &nodes.items[i], service, all);
        if (node_status != CLI_OK)
            status = node_status;
    }
    reply_fini(&nodes);
    return status;
}

/* ── output ── */

static void write_json(const struct merged_callers *all, struct buf *out)
{
    struct json j = json_line(out);
    json_int(&j, "since_us", all->since_us);
    json_bool(&j, "complete", all->is_complete);
    json_items(&j, "callers", &all->callers);
    json_line_end(&j);
}

static void write_table(const struct reply *callers, struct buf *out)
{
    struct screen_table table;
    screen_table_begin(&table, (const char *const[]){"CLIENT", "HOST", "LAST QUERY", NULL}, false);
    for (size_t i = 0; i < callers->n; i++) {
        const struct reply *caller = &callers->items[i];
        struct buf time = {0};
        screen_time(&time, time_of(caller), true);
        screen_cell(&table, client_of(caller));
        screen_cell(&table, reply_field_text(caller, "host", "-"));
        screen_cell(&table, buf_cstr(&time));
        buf_fini(&time);
    }
    screen_table_end(&table, out);
}

static void write_text(const struct merged_callers *all, struct buf *out)
{
    if (all->callers.n > 0) {
        write_table(&all->callers, out);
        buf_putc(out, '\n');
    }
    buf_printf(out, "No %sDNS client has asked %ssince ", all->callers.n > 0 ? "other " : "",
               all->is_complete ? "" : "the nodes that answered ");
    screen_time(out, all->since_us, true);
    buf_puts(out, all->is_complete ? ".\n" : ". The list is incomplete.\n");
    buf_puts(out, "Users of exports and APIs send no query, and a forwarding name server hides its clients.\n");
}

static int print_merged(const struct cli *cli, struct merged_callers *all)
{
    struct buf out = {0};
    sort_callers(&all->callers);
    if (cli->is_json)
        write_json(all, &out);
    else
        write_text(all, &out);
    return cli_print(&out);
}

/* Returns an exit status. Prints no list unless the user's own server has answered. */
static int ask_and_print(struct cli *cli, struct client *server, const char *service, bool is_local)
{
    struct reply reply;
    struct err e;
    int status = request_callers(server, service, &reply, &e);
    if (status == CLI_UNREACHABLE)
        return cli_fail_err(&e);
    if (status != CLI_OK)
        return cli_fail(status, "%s", e.text);

    struct merged_callers all = {.callers.type = REPLY_LIST, .is_complete = reply_field_is_true(&reply, "complete")};
    merge_reply(&all, &reply);
    if (!all.is_complete && !is_local) {
        status = merge_other_nodes(cli, server, service, &all);
        all.is_complete = status == CLI_OK;
    }

    /* A misspelled name has no callers either. */
    if (all.callers.n == 0 && !service_is_registered(cli, service))
        cli_fail(CLI_OK, "note: the service %s has no instances", service);
    int print_status = print_merged(cli, &all);
    reply_fini(&all.callers);
    return status != CLI_OK ? status : print_status;
}

int callers_print(struct cli *cli, const char *service, bool is_local)
{
    struct client server;
    client_init(&server, &cli->client);
    int status = ask_and_print(cli, &server, service, is_local);
    client_close(&server);
    return status;
}
