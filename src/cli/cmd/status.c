/* rollcall status: prints a summary, or sections of the server's INFO as aligned text or JSON. For a cluster, adds node
 * and etcd tables. */
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/ascii.h"
#include "base/xalloc.h"
#include "cli/status/cluster_status.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/status/status_summary.h"
#include "client/cmdline/screen.h"

struct status_printer {
    const struct cli *cli;
    bool has_section;          /* a section has begun */
    bool is_in_cluster;        /* the current section is Cluster */
    struct screen_table table; /* fields of the current INFO section */
    const char *info;          /* the whole reply, for the nodes and members at the end of the Cluster section */
    struct buf *out;
    struct json json; /* JSON writer that appends to `out` */
};

/* Adds a field to the section's table or JSON object. Skips the node and member lists of the Cluster section. */
static void write_field(struct status_printer *p, const char *name, const char *value)
{
    if (p->is_in_cluster && cluster_field_is_listed(name))
        return;
    if (p->cli->is_json) {
        json_info_field(&p->json, name, value);
    } else {
        screen_cell(&p->table, name);
        screen_cell(&p->table, value);
    }
}

/* Fetches NODES from the server, and writes the nodes, the etcd members and any warnings as text or JSON. */
static void write_cluster(struct status_printer *p)
{
    struct reply nodes;
    cli_fetch_optional(p->cli, "NODES", NULL, &nodes);
    if (p->cli->is_json)
        cluster_summary_json(p->info, &nodes, &p->json);
    else
        cluster_summary_write(p->info, &nodes, p->out);
    reply_fini(&nodes);
}

/* Writes the table of the current section and starts an empty one, or closes the section's JSON object. The Cluster
 * section also gets its nodes, which takes a request to the server. */
static void end_section(struct status_printer *p)
{
    screen_table_end(&p->table, p->out);
    screen_table_init(&p->table, 2, false);
    if (p->is_in_cluster)
        write_cluster(p);
    if (p->cli->is_json && p->has_section)
        json_close(&p->json, '}');
}

/* Ends the current section, and starts a new one with the title of an INFO heading, such as "Registry". For JSON,
 * changes the title's first letter to lower case in place. */
static void begin_section(struct status_printer *p, char *title)
{
    end_section(p);
    p->is_in_cluster = strcmp(title, "Cluster") == 0;
    if (p->cli->is_json) {
        title[0] = ascii_to_lower(title[0]);
        json_name(&p->json, title);
        json_open(&p->json, NULL, '{');
    } else {
        if (p->has_section)
            buf_putc(p->out, '\n');
        screen_text(p->out, title);
        buf_putc(p->out, '\n');
    }
    p->has_section = true;
}

static void write_setting(struct status_printer *p, const char *name, const char *value)
{
    if (p->cli->is_json) {
        json_text(&p->json, name, value);
    } else {
        screen_cell(&p->table, name);
        screen_cell(&p->table, value);
    }
}

/* Writes a section with the client's own settings. */
static void write_connection(struct status_printer *p)
{
    const struct client_options *o = &p->cli->client;
    char title[] = "Connection";
    begin_section(p, title);
    write_setting(p, "servers", o->server);
    write_setting(p, "servers_from", client_settings_server_origin(&p->cli->settings, &p->cli->client));
    if (o->tls_ca != NULL)
        write_setting(p, "tls_ca", o->tls_ca);
    if (o->password_file != NULL)
        write_setting(p, "token_file", o->password_file);
    if (o->token_note != NULL)
        write_setting(p, "note", o->token_note);
}

/* Formats a reply to INFO as aligned sections, or as one JSON object. For a cluster, also fetches and writes
 * the list of nodes. */
static void write_info(const struct cli *cli, const char *info, bool has_connection, struct buf *out)
{
    struct status_printer p = {.cli = cli, .info = info, .out = out};
    char *copy = xstrdup(info), *text = copy;
    struct info_line line;
    screen_table_init(&p.table, 2, false);
    if (cli->is_json)
        p.json = json_line(out);

    if (has_connection)
        write_connection(&p);
    while (server_info_next(&text, &line))
        if (line.value == NULL)
            begin_section(&p, line.name);
        else
            write_field(&p, line.name, line.value);
    end_section(&p);
    if (cli->is_json)
        json_line_end(&p.json);

    screen_table_fini(&p.table);
    free(copy);
}

int cli_cmd_status(struct cli *cli, struct args *a)
{
    const char *argv[2] = {"INFO"};
    size_t n = 1;
    struct reply info;
    struct buf out = {0};

    int status = cli_check_operands(cli, a, 0, 1);
    if (status != CLI_OK)
        return status;

    if (a->n_operands > 0)
        argv[n++] = a->operands[0];
    status = cli_request(cli, argv, n, REPLY_TEXT, &info);
    if (status != CLI_OK)
        return status;

    if (cli->is_json)
        write_info(cli, info.text, a->n_operands == 0, &out);
    else if (a->n_operands > 0)
        write_info(cli, info.text, strcmp(a->operands[0], "all") == 0, &out);
    else
        status_summary_write(cli, info.text, &out);
    reply_fini(&info);
    return cli_print(&out);
}
