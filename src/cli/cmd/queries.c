/* rollcall queries: streams or ranks DNS queries. Each node logs only its own queries, so the client polls all nodes of
 * a cluster and merges the replies. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/duration.h"
#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "cli/cmd/table.h"
#include "cli/input/service.h"
#include "cli/json.h"
#include "cli/queries/callers.h"
#include "cli/queries/rankings.h"
#include "client/cmdline/screen.h"
#include "client/signals.h"

#define STREAM_POLL_MS   50 /* With the server's page size, this limits a stream to 5,000 lines per second and node. */
#define TOP_POLL_MS      1000
#define RETRY_MS         2000
#define TOP_DURATION_MS  10000
#define TOP_ROWS         10
#define TOP_ROWS_MAX     100
#define SOURCE_NAME_SIZE 300

enum { KEY_TOP = 1, KEY_CALLERS, KEY_DURATION, KEY_COUNT, KEY_LOCAL };

const struct arg_row queries_options[] = {
    {KEY_TOP, 0, "top", NULL, "rank names, clients and NXDOMAIN names instead of printing each query"},
    {KEY_CALLERS, 0, "callers", NULL, "list the clients that have most recently asked for the service NAME"},
    {KEY_DURATION, 0, "duration", "DURATION", "stop after this time (default: 10s with --top, otherwise never)"},
    {KEY_COUNT, 'n', "count", "N", "stop after N queries; with --top, print N rows per ranking (default: 10)"},
    {KEY_LOCAL, 0, "local", NULL, "do not include the other nodes of the cluster"},
    {0, 0, NULL, NULL, NULL},
};

/* A server whose query log is read. */
struct query_source {
    struct query_source *next;
    char *node;    /* owned; its name in the cluster, or NULL */
    char *address; /* owned; that of another node, or NULL while it is down */
    struct client_options options;
    struct client client;
    struct reply last; /* the latest reply, or REPLY_NULL if the server has no reader for this client */
    uint64_t retry_ms; /* 0 unless the latest poll failed */
    int status;        /* exit status of the latest poll */
};

struct query_view {
    struct cli *cli;
    const char *name;
    bool is_top, is_local, wants_callers;
    bool needs_socket; /* The server has refused the user at the default address. */
    uint64_t duration_ms, count, n_printed;
    struct query_source first; /* The server that the user named. The other nodes follow it. */
    struct rankings rankings;  /* the sums of all readers that have ended */
};

/* ── stream ── */

static void write_column(struct buf *out, const char *text)
{
    buf_puts(out, "  ");
    screen_text(out, text);
}

/* Appends a logged DNS query as one line. `node` is the cluster node that received it, or NULL. */
static void write_query_text(struct buf *out, const struct reply *query, const char *node)
{
    const struct reply *answer = reply_field_list(query, "answer");
    long long omitted = reply_field_number(query, "answer_count", 0) - (long long)answer->n;
    screen_time(out, reply_field_number(query, "time_us", 0), false);
    if (node != NULL)
        write_column(out, node);
    write_column(out, reply_field_text(query, "client", ""));
    write_column(out, reply_field_text(query, "name", ""));
    write_column(out, reply_field_text(query, "type", ""));
    write_column(out, reply_field_text(query, "rcode", ""));
    for (size_t i = 0; i < answer->n; i++) {
        buf_puts(out, i == 0 ? "  " : ", ");
        screen_text(out, reply_text(&answer->items[i], "?"));
    }
    if (omitted > 0)
        buf_printf(out, " (%lld more)", omitted);
    buf_putc(out, '\n');
}

static void write_query_json(struct buf *out, const struct reply *query, const char *node)
{
    struct json j = json_line(out);
    json_members(&j, query);
    if (node != NULL)
        json_text(&j, "node", node);
    json_line_end(&j);
}

/* Prints the queries in the source's latest reply, up to --count. */
static int print_queries(struct query_view *v, const struct query_source *s)
{
    const struct reply *queries = reply_field_list(&s->last, "queries");
    struct buf out = {0};
    for (size_t i = 0; i < queries->n && v->n_printed < v->count; i++) {
        if (v->cli->is_json)
            write_query_json(&out, &queries->items[i], s->node);
        else
            write_query_text(&out, &queries->items[i], s->node);
        v->n_printed++;
    }
    return cli_print(&out);
}

/* Merges and sorts the rankings of all sources, and prints their first --count rows. Returns an exit status. */
static int print_rankings(struct query_view *v)
{
    struct buf out = {0};
    rankings_finish(&v->rankings, v->count);
    if (v->cli->is_json)
        rankings_write_json(&v->rankings, &out);
    else
        rankings_write_text(&v->rankings, &out);
    return cli_print(&out);
}

/* ── polling ── */

/* Disconnects from a source and frees its latest reply. With --top, first adds that reply to the rankings, because it
 * has all counts since the connection began. */
static void disconnect_source(struct query_view *v, struct query_source *s)
{
    if (v->is_top)
        rankings_add(&v->rankings, &s->last);
    reply_fini(&s->last);
    client_close(&s->client);
}

/* Returns how messages call the source. The result may point into `buffer`. */
static const char *source_name(const struct query_source *s, char buffer[SOURCE_NAME_SIZE])
{
    if (s->node == NULL)
        return s->options.server;
    snprintf(buffer, SOURCE_NAME_SIZE, "node %s", s->node);
    return buffer;
}

/* Takes the address from the node's entry in a reply to NODES, which has none while the node is down. */
static void set_address(struct query_source *s, const struct reply *node)
{
    const char *address = reply_field_text(node, "address", NULL);
    if (address == NULL)
        return;
    s->address = xstrdup(address);
    s->options.server = s->address;
    client_init(&s->client, &s->options);
}

/* Asks the user's server whether a node that was down has returned, and sets its address if so. */
static void find_address(struct query_view *v, struct query_source *s)
{
    struct client *server = &v->first.client;
    struct reply nodes;
    struct err ignored;
    if (server->fd < 0 || client_call(server, (const char *const[]){"NODES"}, 1, &nodes, &ignored) != 0)
        return;
    for (size_t i = 0; i < nodes.n && s->address == NULL; i++)
        if (strcmp(reply_field_text(&nodes.items[i], "name", ""), s->node) == 0)
            set_address(s, &nodes.items[i]);
    reply_fini(&nodes);
}

static int poll_source(struct query_view *v, struct query_source *s, bool is_last);

static void remove_source(struct query_view *v, struct query_source **link)
{
    struct query_source *s = *link;
    *link = s->next;
    disconnect_source(v, s);
    free(s->node);
    free(s->address);
    free(s);
}

/* Gives each of the `nodes` exactly one source. The first may now be another node, even of a cluster that has grown. */
static void update_sources(struct query_view *v, const struct reply *nodes)
{
    free(v->first.node);
    v->first.node = NULL;
    for (size_t i = 0; i < nodes->n; i++) {
        const char *name = reply_field_text(&nodes->items[i], "name", "?");
        struct query_source **link = &v->first.next;
        while (*link != NULL && strcmp((*link)->node, name) != 0)
            link = &(*link)->next;

        if (reply_field_is_true(&nodes->items[i], "self")) {
            v->first.node = xstrdup(name);
            if (*link == NULL)
                continue;
            (void)poll_source(v, *link, true); /* If printing fails, it will fail again. */
            remove_source(v, link);
        } else if (*link == NULL) {
            struct query_source *s = *link = xcalloc(1, sizeof(*s));
            *s = (struct query_source){.node = xstrdup(name), .options = v->cli->client, .last.type = REPLY_NULL};
            s->options.timeout_ms = TOP_POLL_MS; /* A failed node must not delay the others for long. */
            client_init(&s->client, &s->options);
            set_address(s, &nodes->items[i]);
        }
    }
}

/* Connects if necessary, and sends QUERIES with the cursor of the previous reply, if there is one. Returns 0 or an
 * error of the client. */
static int request_queries(struct query_view *v, struct query_source *s, struct reply *out, struct err *e)
{
    const char *cursor = reply_field_text(&s->last, "cursor", NULL);
    const char *argv[5] = {"QUERIES", v->name};
    size_t n = 2;
    if (v->is_top)
        argv[n++] = "TOP";
    if (cursor != NULL) {
        argv[n++] = "CURSOR";
        argv[n++] = cursor;
    }

    if (s != &v->first && s->address == NULL) {
        find_address(v, s);
        if (s->address == NULL)
            return err_set(e, ERR_IO, "the node is down or disconnected");
    }
    if (s == &v->first && s->retry_ms != 0) {
        client_settings_reload(&v->cli->settings, &v->cli->client);
        s->options = v->cli->client;
        if (v->needs_socket)
            (void)client_use_default_socket(&s->options);
    }
    if (s->client.fd < 0) {
        int rc = client_open(&s->client, e);
        if (rc != 0)
            return rc;
        if (s == &v->first && !v->is_local) {
            rc = client_call(&s->client, (const char *const[]){"NODES"}, 1, out, e);
            if (rc != 0 || out->type != REPLY_LIST)
                return rc;
            update_sources(v, out);
            reply_fini(out);
        }
    }
    return client_call(&s->client, argv, n, out, e);
}

/* Replaces s->last with the next reply, and warns if the server has dropped entries since the previous one. Returns
 * CLI_OK, or CLI_UNREACHABLE or CLI_REFUSED with the reason in `e`, which is not printed. */
static int fetch(struct query_view *v, struct query_source *s, struct err *e)
{
    char name[SOURCE_NAME_SIZE];
    struct reply r;
    if (request_queries(v, s, &r, e) != 0)
        return CLI_UNREACHABLE;
    if (r.type != REPLY_LIST) {
        err_set(e, ERR_FORMAT, "%s", r.type == REPLY_ERROR ? r.text : "unexpected reply to QUERIES");
        reply_fini(&r);
        return CLI_REFUSED;
    }
    long long dropped = reply_field_number(&r, "dropped", 0) - reply_field_number(&s->last, "dropped", 0);
    if (dropped > 0)
        cli_fail(CLI_OK, "%s dropped %lld entries that were not read in time", source_name(s, name), dropped);
    reply_fini(&s->last);
    s->last = r;
    return CLI_OK;
}

/* Prints the first of a series of failures, disconnects from the source, and pauses it for RETRY_MS. Its counts so far
 * stay in the rankings. */
static void schedule_retry(struct query_view *v, struct query_source *s, const struct err *e)
{
    char name[SOURCE_NAME_SIZE];
    if (s->retry_ms == 0)
        cli_fail(CLI_OK, "queries at %s are missing: %s; retrying", source_name(s, name), e->text);
    s->retry_ms = clock_mono_ms() + RETRY_MS;
    disconnect_source(v, s);
}

/* Fetches one reply from the source and prints its queries. With `is_last`, continues until the backlog that this reply
 * reports has been read. A failure of the source is recorded in s->status and schedules a retry. Returns a failure
 * status only if printing fails. */
static int poll_source(struct query_view *v, struct query_source *s, bool is_last)
{
    long long unread = LLONG_MAX;
    struct err e;
    do {
        s->status = fetch(v, s, &e);
        if (s->status != CLI_OK) {
            schedule_retry(v, s, &e);
            return CLI_OK;
        }
        s->retry_ms = 0;
        int status = print_queries(v, s);
        if (status != CLI_OK)
            return status;
        long long backlog = reply_field_number(&s->last, "backlog", 0);
        unread -= (long long)reply_field_list(&s->last, "queries")->n;
        unread = MIN(unread, backlog);
    } while (is_last && unread > 0);
    return CLI_OK;
}

/* Reads and prints the new queries of each source that is not paused after a failure. With `is_last`, also reads their
 * backlog. Returns a failure status only if printing fails. */
static int poll_sources(struct query_view *v, bool is_last)
{
    for (struct query_source *s = &v->first; s != NULL; s = s->next) {
        if (clock_mono_ms() < s->retry_ms)
            continue;
        int status = poll_source(v, s, is_last);
        if (status != CLI_OK)
            return status;
    }
    return CLI_OK;
}

/* Returns false if a refused source cannot try the Unix socket instead. */
static bool switch_to_unix_socket(struct query_source *s)
{
    if (!client_use_default_socket(&s->options))
        return false;
    client_close(&s->client);
    client_init(&s->client, &s->options);
    return true;
}

/* Polls all sources and prints their queries until --count or --duration is reached, or a signal ends a ranking. Fails
 * at once if the first request to the user's server fails. Returns an exit status. */
static int follow(struct query_view *v)
{
    char duration[DURATION_TEXT_MAX];
    uint64_t interval_ms = v->is_top ? TOP_POLL_MS : STREAM_POLL_MS;
    bool is_last = false;
    struct err e;

    int status = fetch(v, &v->first, &e);
    v->needs_socket = status == CLI_REFUSED && switch_to_unix_socket(&v->first);
    if (v->needs_socket)
        status = fetch(v, &v->first, &e);
    if (status == CLI_REFUSED)
        return cli_fail(status, "%s", e.text);
    if (status != CLI_OK)
        return cli_fail_err(&e);

    status = poll_sources(v, false);
    uint64_t end_ms = v->duration_ms > 0 ? clock_mono_ms() + v->duration_ms : UINT64_MAX;
    if (v->is_top) {
        (void)signals_block(); /* An interrupt ends the count early. */
        cli_fail(CLI_OK, "counting queries for %s", duration_format(v->duration_ms, duration));
    }

    while (status == CLI_OK && v->n_printed < v->count && !is_last) {
        uint64_t next_ms = clock_mono_ms() + interval_ms;
        int signo = signals_wait(MIN(next_ms, end_ms));
        is_last = signo != 0 || clock_mono_ms() >= end_ms;
        status = poll_sources(v, is_last);
    }
    return status;
}

/* ── command ── */

static int parse_option(struct query_view *v, int key, const char *value)
{
    switch (key) {
    case KEY_TOP:
        v->is_top = true;
        return CLI_OK;
    case KEY_CALLERS:
        v->wants_callers = true;
        return CLI_OK;
    case KEY_LOCAL:
        v->is_local = true;
        return CLI_OK;
    case KEY_DURATION: {
        int rc = duration_parse(value, &v->duration_ms);
        if (rc != 0 || v->duration_ms == 0)
            return cli_usage(v->cli, "invalid --duration \"%s\": expected a duration such as 30s", value);
        return CLI_OK;
    }
    default:
        if (!number_parse(value, 1, UINT64_MAX, &v->count))
            return cli_usage(v->cli, "invalid --count \"%s\": expected a positive number", value);
        return CLI_OK;
    }
}

/* Parses the options into `v`, applies the defaults of --count and --duration, and checks the operands. Returns CLI_OK,
 * or CLI_USAGE after printing an error. */
static int parse_options(struct query_view *v, struct args *a)
{
    const struct arg_row *option;
    while ((option = cli_next_option(v->cli, a)) != NULL) {
        int status = parse_option(v, option->key, a->value);
        if (status != CLI_OK)
            return status;
    }
    if (v->wants_callers) {
        if (v->is_top || v->count > 0 || v->duration_ms > 0)
            return cli_usage(v->cli, "--callers cannot be combined with --top, --count or --duration");
        if (a->n_operands == 0)
            return cli_usage(v->cli, "--callers needs the name of a service");
    }
    if (v->is_top && v->count > TOP_ROWS_MAX)
        return cli_usage(v->cli, "invalid --count: a ranking has at most %d rows", TOP_ROWS_MAX);
    if (v->count == 0)
        v->count = v->is_top ? TOP_ROWS : UINT64_MAX;
    if (v->is_top && v->duration_ms == 0)
        v->duration_ms = TOP_DURATION_MS;
    return cli_check_operands(v->cli, a, 0, 1);
}

/* Streams or counts the queries, disconnects, and prints the rankings for --top. Returns an exit status, which is also
 * a failure if the last poll of the user's server failed. */
static int read_sources(struct query_view *v)
{
    int status = follow(v);
    disconnect_source(v, &v->first);
    while (v->first.next != NULL)
        remove_source(v, &v->first.next);
    if (status == CLI_OK && v->is_top)
        status = print_rankings(v);
    if (status == CLI_OK && v->first.status != CLI_OK)
        return cli_fail(v->first.status, "the output is incomplete");
    return status;
}

int cli_cmd_queries(struct cli *cli, struct args *a)
{
    struct query_view v = {.cli = cli, .name = "*"};
    int status = parse_options(&v, a);
    if (status != CLI_OK)
        return status;
    if (v.wants_callers) {
        status = service_operand_shorten(cli, a->operands[0]);
        return status != CLI_OK ? status : callers_print(cli, a->operands[0], v.is_local);
    }
    if (a->n_operands > 0)
        v.name = a->operands[0];
    v.first = (struct query_source){.options = cli->client, .last.type = REPLY_NULL};
    client_init(&v.first.client, &v.first.options);
    status = read_sources(&v);
    rankings_fini(&v.rankings);
    free(v.first.node);
    return status;
}
