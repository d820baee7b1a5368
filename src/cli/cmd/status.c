/* rollcall status: prints the server's INFO as aligned text or JSON. For a cluster, adds node and etcd tables. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "cli/cluster_status.h"
#include "cli/cmd/table.h"
#include "cli/json.h"
#include "cli/screen.h"

static bool is_integer(const char *text)
{
    size_t len = strlen(text);
    return len > 0 && len < 18 && strspn(text, "0123456789") == len && (len == 1 || text[0] != '0');
}

struct status_printer {
    bool is_json, is_first, is_in_cluster;
    struct screen_table table;      /* fields of the current INFO section */
    struct cluster_summary cluster; /* nodes and etcd members, printed at the end of the Cluster section */
    struct buf *out;
    struct json json; /* JSON writer that appends to `out` */
};

/* Outputs one "name:value" line of INFO. */
static void write_line(struct status_printer *p, char *line)
{
    char *colon = strchr(line, ':');
    if (colon == NULL)
        return;
    *colon = '\0';
    if (p->is_in_cluster && cluster_summary_add(&p->cluster, line, colon + 1))
        return;
    if (!p->is_json) {
        screen_cell(&p->table, line);
        screen_cell(&p->table, colon + 1);
        return;
    }
    json_name(&p->json, line);
    if (is_integer(colon + 1))
        json_int(&p->json, NULL, atoll(colon + 1));
    else
        json_text(&p->json, NULL, colon + 1);
}

static void end_section(struct status_printer *p)
{
    screen_table_write(&p->table, p->out);
    p->out->failed |= p->table.failed;
    screen_table_fini(&p->table);
    screen_table_init(&p->table, 2, false);
    if (p->is_in_cluster && p->is_json)
        cluster_summary_json(&p->cluster, &p->json);
    else if (p->is_in_cluster)
        cluster_summary_write(&p->cluster, p->out);
    if (p->is_json && !p->is_first)
        json_close(&p->json, '}');
}

/* Starts a new section at an INFO heading such as "# Registry". */
static void begin_section(struct status_printer *p, char *title)
{
    end_section(p);
    p->is_in_cluster = strcmp(title, "Cluster") == 0;
    if (!p->is_json) {
        buf_puts(p->out, p->is_first ? "" : "\n");
        screen_text(p->out, title);
        buf_putc(p->out, '\n');
    } else {
        title[0] = (char)tolower((unsigned char)title[0]);
        json_name(&p->json, title);
        json_open(&p->json, NULL, '{');
    }
    p->is_first = false;
}

static void write_info(char *text, bool is_json, struct buf *out)
{
    struct status_printer p = {.is_json = is_json, .is_first = true, .out = out, .json = json_begin(out, false)};
    char *rest = NULL;
    screen_table_init(&p.table, 2, false);
    cluster_summary_init(&p.cluster);
    if (is_json)
        json_open(&p.json, NULL, '{');
    for (char *line = strtok_r(text, "\r\n", &rest); line != NULL; line = strtok_r(NULL, "\r\n", &rest))
        if (line[0] == '#')
            begin_section(&p, line + 1 + strspn(line + 1, " "));
        else
            write_line(&p, line);
    end_section(&p);
    if (is_json)
        json_line_end(&p.json);
    screen_table_fini(&p.table);
    cluster_summary_fini(&p.cluster);
}

int cli_cmd_status(struct cli *cli, struct args *a)
{
    struct reply r;
    struct buf out;
    int status = cli_check_operands(cli, a, 0, 1);
    if (status != CLI_OK)
        return status;
    const char *const argv[] = {"INFO", a->n_operands > 0 ? a->operands[0] : NULL};
    status = cli_request(cli, argv, a->n_operands > 0 ? 2 : 1, REPLY_TEXT, &r);
    if (status != CLI_OK)
        return status;
    buf_init(&out, 0);
    write_info(r.text, cli->is_json, &out);
    status = cli_print(&out);
    reply_fini(&r);
    return status;
}
