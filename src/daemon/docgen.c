/* Generates parts of the man pages from the tables of options, HTTP routes and metrics. `docgen FILE` prints FILE with
 * the text between its markers regenerated.
 *
 * `make documents` runs this program, which is not installed. A test checks that the committed files match its
 * output. */
#include <stdio.h>

#include "api/http/io/server.h"
#include "api/http/manual.h"
#include "api/http/native/native.h"
#include "api/resp/io/server.h"
#include "base/array.h"
#include "base/text/ascii.h"
#include "cluster/io/module.h"
#include "control/sync/io/consul_module.h"
#include "control/sync/io/module.h"
#include "control/alerts/certificates.h"
#include "control/alerts/history.h"
#include "control/notify/notify.h"
#include "control/servicefile/io/module.h"
#include "control/store/metrics.h"
#include "daemon/schema.h"
#include "daemon/server.h"
#include "nameserver/querylog/io/module.h"
#include "nameserver/workers/worker.h"

/* In the order of the INFO sections. */
static const struct metric_table *const metric_tables[] = {
    &process_metrics,  &default_address_metrics, &protocol_metrics,    &domain_metrics,
    &answer_metrics,   &nameserver_metrics,      &publish_metrics,     &querylog_metrics,
    &region_metrics,   &forward_metrics,         &health_metrics,      &resolver_metrics,
    &store_metrics,    &store_status_metrics,    &cluster_metrics,     &servicefile_metrics,
    &import_metrics,   &consul_metrics,          &export_metrics,      &http_metrics,
    &notify_metrics,   &history_metrics,         &certificate_metrics, &alert_metrics,
    &registry_metrics, &service_metrics,         &token_metrics,       NULL};

static void write_metrics(struct buf *out)
{
    metrics_write_man(metric_tables, out);
}

static void write_options(struct buf *out)
{
    config_write_man(&daemon_schema, out);
}

static const struct doc_block {
    const char *begin, *end;
    void (*write)(struct buf *out);
} blocks[] = {{".\\\" options begin", ".\\\" options end", write_options},
              {".\\\" paths begin", ".\\\" paths end", http_write_man},
              {".\\\" metrics begin", ".\\\" metrics end", write_metrics}};

/* Prints `text` to standard output. Returns an exit status: 0, or 1 after reporting an error. */
static int write_text(struct buf *text)
{
    if (fwrite(text->data, 1, text->len, stdout) != text->len || fflush(stdout) != 0) {
        fprintf(stderr, "docgen: cannot write to standard output\n");
        return 1;
    }
    return 0;
}

/* Returns the generated block whose opening marker begins `line`, or NULL. */
static const struct doc_block *block_starting_at(const char *line)
{
    for (size_t i = 0; i < ARRAY_LEN(blocks); i++)
        if (ascii_has_prefix(line, blocks[i].begin))
            return &blocks[i];
    return NULL;
}

/* Prints `page`, with the lines between the markers of each block generated again. `text` is scratch space. Returns 1
 * if the page has no block or an unterminated one, or after a write error, and 0 otherwise. */
static int splice_page(FILE *page, struct buf *text)
{
    char line[4096];
    const struct doc_block *inside = NULL;
    bool has_block = false;
    while (fgets(line, sizeof(line), page) != NULL) {
        if (inside != NULL && !ascii_has_prefix(line, inside->end))
            continue; /* Skip the old contents. */
        fputs(line, stdout);
        inside = block_starting_at(line);
        if (inside == NULL)
            continue;
        has_block = true;
        buf_reset(text);
        inside->write(text);
        if (write_text(text) != 0)
            return 1;
    }

    if (!has_block || inside != NULL)
        return 1;
    return fflush(stdout) != 0;
}

/* Prints the man page at `path` with its generated blocks renewed; the file is not changed. Returns an exit status. */
static int write_page(const char *path, struct buf *text)
{
    int status = 1;
    FILE *page = fopen(path, "re");
    if (page != NULL) {
        status = splice_page(page, text);
        fclose(page);
    }
    if (status != 0)
        fprintf(stderr, "docgen: %s cannot be read, or lacks its markers\n", path);
    return status;
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: docgen FILE\n");
        return 2;
    }

    struct buf text = {0};
    int status = write_page(argv[1], &text);
    buf_fini(&text);
    return status;
}
