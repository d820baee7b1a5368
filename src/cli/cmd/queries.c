/* rollcall queries: streams or ranks DNS queries. Each node logs only its own queries, so the client polls all nodes of
 * a cluster and merges the replies. */
#include <jansson.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/duration.h"
#include "base/io/clock.h"
#include "cli/cluster_status.h"
#include "cli/cmd/table.h"
#include "cli/screen.h"
#include "cli/signals.h"

#define STREAM_POLL_MS  50 /* With the server's page size, this limits a stream to 5,000 lines per second and node. */
#define TOP_POLL_MS     1000
#define RETRY_MS        2000
#define TOP_DURATION_MS 10000
#define TOP_ROWS        10
#define TOP_ROWS_MAX    100

enum { KEY_TOP = 1, KEY_DURATION, KEY_COUNT, KEY_LOCAL };

const struct arg_row queries_options[] = {
    {KEY_TOP, 0, "top", NULL, "rank names, clients and NXDOMAIN names instead of printing each query"},
    {KEY_DURATION, 0, "duration", "DURATION", "stop after this time (default: 10s with --top, otherwise never)"},
    {KEY_COUNT, 'n', "count", "N", "stop after N queries; with --top, print N rows per ranking (default: 10)"},
    {KEY_LOCAL, 0, "local", NULL, "do not include the other nodes of the cluster"},
    {0, 0, NULL, NULL, NULL},
};

struct query_source {
    char node[INFO_ITEM_TEXT_MAX], address[INFO_ITEM_TEXT_MAX]; /* `node` is empty for a standalone server */
    struct client_options options;
    struct client client;
    json_t *last;      /* the latest reply, or NULL */
    uint64_t retry_ms; /* 0 unless the latest poll failed */
    int status;        /* exit status of the latest poll */
};

struct query_view {
    struct cli *cli;
    const char *name;
    bool is_top, is_local;
    uint64_t duration_ms, count, n_printed;
    struct query_source *sources; /* The first is the server that the user named. */
    size_t n_sources;
    json_t *replies; /* the latest reply of each reader that has ended */
};

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

static long long number_of(const json_t *object, const char *key)
{
    return json_integer_value(json_object_get(object, key));
}

static void write_json(struct buf *out, const json_t *object)
{
    char *text = json_dumps(object, JSON_COMPACT);
    out->failed |= text == NULL;
    buf_printf(out, "%s\n", text != NULL ? text : "");
    free(text);
}

/* ── stream ── */

static void write_query(struct buf *out, const json_t *query)
{
    static const char *const columns[] = {"node", "client", "name", "type", "rcode"};
    const json_t *answer = json_object_get(query, "answer");
    long long omitted = number_of(query, "answer_count") - (long long)json_array_size(answer);
    screen_time(out, number_of(query, "time_us"), false);
    for (size_t i = json_object_get(query, "node") == NULL; i < sizeof(columns) / sizeof(columns[0]); i++) {
        buf_puts(out, "  ");
        screen_text(out, text_of(query, columns[i]));
    }
    for (size_t i = 0; json_is_string(json_array_get(answer, i)); i++) {
        buf_puts(out, i == 0 ? "  " : ", ");
        screen_text(out, json_string_value(json_array_get(answer, i)));
    }
    if (omitted > 0)
        buf_printf(out, " (%lld more)", omitted);
    buf_putc(out, '\n');
}

static int print_queries(struct query_view *v, const struct query_source *s)
{
    const json_t *queries = json_object_get(s->last, "queries");
    struct buf out;
    buf_init(&out, 0);
    for (size_t i = 0; i < json_array_size(queries) && v->n_printed < v->count; i++, v->n_printed++) {
        if (s->node[0] != '\0')
            json_object_set_new(json_array_get(queries, i), "node", json_string(s->node));
        (v->cli->is_json ? write_json : write_query)(&out, json_array_get(queries, i));
    }
    return cli_print(&out);
}

/* ── rankings ── */

static void add_number(json_t *sums, const char *key, long long n)
{
    json_object_set_new(sums, key, json_integer(number_of(sums, key) + n));
}

/* Sums one ranking over all replies, and returns a new array of its first rows. */
static json_t *merge_ranking(const struct query_view *v, const char *ranking, const char *key)
{
    json_t *sums = json_object(), *rows = json_array(), *reply, *row;
    const char *item;
    size_t i, k;
    json_array_foreach (v->replies, i, reply)
        json_array_foreach (json_object_get(reply, ranking), k, row)
            add_number(sums, text_of(row, key), number_of(row, "count"));
    json_object_foreach (sums, item, row) {
        for (i = json_array_size(rows); i > 0; i--)
            if (number_of(json_array_get(rows, i - 1), "count") >= json_integer_value(row))
                break;
        json_array_insert_new(rows, i, json_pack("{sssO}", key, item, "count", row));
        json_array_remove(rows, v->count);
    }
    json_decref(sums);
    return rows;
}

static int print_rankings(const struct query_view *v)
{
    static const char *const rankings[3][3] = {
        {"names", "name", "NAME"}, {"clients", "client", "CLIENT"}, {"nxdomains", "name", "NXDOMAIN"}};
    json_t *result = json_object(), *item;
    struct buf out;
    size_t i;
    buf_init(&out, 0);
    json_array_foreach (v->replies, i, item) {
        add_number(result, "total", number_of(item, "total"));
        add_number(result, "dropped", number_of(item, "dropped"));
    }
    buf_printf(&out, "queries: %lld\n", number_of(result, "total"));
    for (size_t k = 0; k < 3; k++) {
        json_t *rows = merge_ranking(v, rankings[k][0], rankings[k][1]);
        buf_printf(&out, "\n%10s  %s\n", "COUNT", rankings[k][2]);
        json_array_foreach (rows, i, item) {
            buf_printf(&out, "%10lld  ", number_of(item, "count"));
            screen_text(&out, text_of(item, rankings[k][1]));
            buf_putc(&out, '\n');
        }
        json_object_set_new(result, rankings[k][0], rows);
    }
    if (v->cli->is_json) {
        buf_reset(&out);
        write_json(&out, result);
    }
    json_decref(result);
    return cli_print(&out);
}

/* ── polling ── */

static void end_reader(struct query_view *v, struct query_source *s)
{
    if (v->is_top && s->last != NULL)
        json_array_append(v->replies, s->last);
    json_decref(s->last);
    s->last = NULL;
    client_close(&s->client);
}

/* Replaces s->last with the next reply. Returns an exit status, with the reason for a failure in `e`. */
static int fetch(const struct query_view *v, struct query_source *s, struct err *e)
{
    const char *argv[5] = {"QUERIES", v->name, "TOP"};
    size_t n = v->is_top ? 3 : 2;
    struct reply r;
    argv[n] = "CURSOR";
    argv[n + 1] = text_of(s->last, "cursor");
    if ((s->client.fd < 0 && client_open(&s->client, e) != 0) ||
        client_call(&s->client, argv, s->last != NULL ? n + 2 : n, &r, e) != 0)
        return CLI_UNREACHABLE;
    json_t *reply = r.type == REPLY_TEXT ? json_loadb(r.text, r.len, 0, NULL) : NULL;
    (void)err_set(e, ERR_FORMAT, "%s", r.type == REPLY_ERROR ? r.text : "unexpected reply to QUERIES");
    reply_fini(&r);
    if (reply == NULL)
        return CLI_REFUSED;
    long long dropped = number_of(reply, "dropped") - number_of(s->last, "dropped");
    if (dropped > 0)
        cli_fail(CLI_OK, "%s dropped %lld entries that were not read in time", s->options.server, dropped);
    json_decref(s->last);
    s->last = reply;
    return CLI_OK;
}

/* Reads one reply from each source. The last poll also reads the backlog that this reply reports. */
static int poll_sources(struct query_view *v, bool is_last)
{
    int status = CLI_OK;
    struct err e;
    for (struct query_source *s = v->sources; status == CLI_OK && s < v->sources + v->n_sources; s++) {
        if (clock_mono_ms() < s->retry_ms)
            continue;
        long long left = LLONG_MAX;
        while (left > 0 && status == CLI_OK && (s->status = fetch(v, s, &e)) == CLI_OK) {
            s->retry_ms = 0;
            status = print_queries(v, s);
            left -= (long long)json_array_size(json_object_get(s->last, "queries"));
            left = is_last ? MIN(left, number_of(s->last, "backlog")) : 0;
        }
        if (left <= 0 || status != CLI_OK)
            continue;
        if (s->retry_ms == 0)
            cli_fail(CLI_OK, "queries at %s are missing: %s; retrying", s->options.server, e.text);
        s->retry_ms = clock_mono_ms() + RETRY_MS;
        end_reader(v, s);
    }
    return status;
}

/* Adds the nodes of the server's cluster, if it has one, to `cluster`. */
static int fetch_nodes(struct cli *cli, struct cluster_summary *cluster)
{
    struct reply info;
    int status = cli_request(cli, (const char *const[]){"INFO"}, 1, REPLY_TEXT, &info);
    if (status != CLI_OK)
        return status;
    cluster_summary_parse(cluster, info.text);
    reply_fini(&info);
    return CLI_OK;
}

static int find_sources(struct query_view *v)
{
    struct cluster_summary cluster;
    cluster_summary_init(&cluster);
    if (!v->is_local) {
        int status = fetch_nodes(v->cli, &cluster);
        if (status != CLI_OK)
            return status;
    }
    v->sources = calloc(cluster.nodes.n + 1, sizeof(*v->sources));
    v->n_sources = v->sources != NULL;
    for (size_t i = 0; v->sources != NULL && i < cluster.nodes.n; i++) {
        const char *node = cluster.nodes.items[i];
        struct query_source *s = &v->sources[info_item_number(node, "self") != 0 ? 0 : v->n_sources++];
        info_item_text(node, "name", s->node);
        info_item_text(node, "address", s->address);
    }
    for (size_t i = 0; i < v->n_sources; i++) {
        struct query_source *s = &v->sources[i];
        s->options = v->cli->client;
        if (i > 0) {
            s->options.server = s->address;
            s->options.timeout_ms = TOP_POLL_MS; /* A failed node must not delay the others for long. */
        }
        client_init(&s->client, &s->options);
    }
    cluster_summary_fini(&cluster);
    return v->sources != NULL ? CLI_OK : cli_fail(CLI_REFUSED, "%s", err_string(ERR_NOMEM));
}

static int follow(struct query_view *v)
{
    char duration[DURATION_TEXT_MAX];
    struct err e;
    int status = fetch(v, &v->sources[0], &e);
    if (status != CLI_OK)
        return status == CLI_REFUSED ? cli_fail(status, "%s", e.text) : cli_fail_err(&e);
    status = poll_sources(v, false);
    uint64_t end_ms = v->duration_ms > 0 ? clock_mono_ms() + v->duration_ms : UINT64_MAX;
    if (v->is_top) {
        (void)signals_block(); /* An interrupt ends the count early. */
        cli_fail(CLI_OK, "counting queries for %s", duration_format(v->duration_ms, duration));
    }
    for (bool is_last = false; status == CLI_OK && v->n_printed < v->count && !is_last;) {
        uint64_t next_ms = clock_mono_ms() + (v->is_top ? TOP_POLL_MS : STREAM_POLL_MS);
        is_last = signals_wait(MIN(next_ms, end_ms)) != 0 || clock_mono_ms() >= end_ms;
        status = poll_sources(v, is_last);
    }
    return status;
}

static int parse_options(struct query_view *v, struct args *a)
{
    for (const struct arg_row *o; (o = cli_next_option(v->cli, a)) != NULL;) {
        v->is_top |= o->key == KEY_TOP;
        v->is_local |= o->key == KEY_LOCAL;
        if (o->key == KEY_DURATION && (duration_parse(a->value, &v->duration_ms) != 0 || v->duration_ms == 0))
            return cli_usage(v->cli, "invalid --duration \"%s\": expected a duration such as 30s", a->value);
        if (o->key == KEY_COUNT &&
            (a->value[strspn(a->value, "0123456789")] != '\0' || (v->count = strtoull(a->value, NULL, 10)) == 0))
            return cli_usage(v->cli, "invalid --count \"%s\": expected a positive number", a->value);
    }
    if (v->is_top && v->count > TOP_ROWS_MAX)
        return cli_usage(v->cli, "invalid --count: a ranking has at most %d rows", TOP_ROWS_MAX);
    if (v->count == 0)
        v->count = v->is_top ? TOP_ROWS : UINT64_MAX;
    if (v->is_top && v->duration_ms == 0)
        v->duration_ms = TOP_DURATION_MS;
    return cli_check_operands(v->cli, a, 0, 1);
}

int cli_cmd_queries(struct cli *cli, struct args *a)
{
    struct query_view v = {.cli = cli};
    int status = parse_options(&v, a);
    if (status != CLI_OK || (status = find_sources(&v)) != CLI_OK)
        return status;
    v.name = a->n_operands > 0 ? a->operands[0] : "*";
    v.replies = json_array();
    status = follow(&v);
    for (size_t i = 0; i < v.n_sources; i++)
        end_reader(&v, &v.sources[i]);
    if (status == CLI_OK && v.is_top)
        status = print_rankings(&v);
    if (status == CLI_OK && v.sources[0].status != CLI_OK)
        status = cli_fail(v.sources[0].status, "the output is incomplete");
    json_decref(v.replies);
    free(v.sources);
    return status;
}
