/* Writes the summary of `rollcall status`, which answers an operator's first questions on one screen. The totals come
 * from INFO, which every token may read. The other requests only add details, so a token with few rights still gets a
 * summary.
 *
 * Long lines are cut and long lists are counted. The last lines name the commands that show everything. Warnings are
 * never cut, because they end with the cause or the fix. */
#include "cli/status/status_summary.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/utf8.h"
#include "cli/status/cluster_status.h"
#include "cli/list/steering.h"
#include "client/cmdline/screen.h"
#include "model/registry/kv.h"
#include "model/spec/spec.h"

#define COLUMNS        80
#define LABEL_WIDTH    11
#define LABEL_INDENT   "           "
#define ALERTS_SHOWN   4
#define STEERING_SHOWN 4
#define WARNINGS_SHOWN 4
#define VALUE_MAX      256
#define ELLIPSIS       "..."

enum health { HEALTHY, PARTLY_HEALTHY, NOT_HEALTHY, N_HEALTHS };

/* Its details are empty if the server has not given them. */
struct summary {
    const char *info;
    struct reply nodes, alerts; /* lists; the latter has only those that are shown */
    struct kv alerted; /* by folded name, the services with an alert; the mark is the health that the worst implies */
    uint64_t n_listed, n_vanished, n_by_health[N_HEALTHS];
    struct steering_lines steering;
    size_t n_warnings;
    struct buf line; /* the line that is being written */
    struct buf *out;
};

/* ── lines ── */

static void begin_line(struct summary *s, const char *label)
{
    buf_printf(&s->line, "%-*s", LABEL_WIDTH, label);
}

/* Appends the line to the output, without control characters and cut to the width of the screen. */
static void end_line(struct summary *s)
{
    size_t start = s->out->len;
    screen_text(s->out, buf_cstr(&s->line));
    buf_reset(&s->line);
    if (s->out->len - start > COLUMNS) {
        size_t end = s->out->len;
        size_t cut = start + COLUMNS - strlen(ELLIPSIS);
        while (utf8_char_len(s->out->data + cut, end - cut) == 0) /* The cut is inside a character. */
            cut--;
        s->out->len = cut;
        buf_puts(s->out, ELLIPSIS);
    }
    buf_putc(s->out, '\n');
}

/* Appends a field of INFO after `prefix`, unless the field is missing or empty. */
static void put_field(struct summary *s, const char *prefix, const char *name)
{
    char value[VALUE_MAX];
    server_info_field(s->info, name, value, sizeof(value));
    if (value[0] != '\0')
        buf_printf(&s->line, "%s%s", prefix, value);
}

/* Appends an item such as "2 critical" after *separator, which then becomes a comma. Omits a count of 0. */
static void put_count(struct summary *s, const char **separator, uint64_t n, const char *what)
{
    if (n == 0)
        return;
    buf_printf(&s->line, "%s%" PRIu64 " %s", *separator, n, what);
    *separator = ", ";
}

/* ── the server ── */

static void write_server(struct summary *s, const struct cli *cli)
{
    char uptime[DURATION_TEXT_MAX];
    begin_line(s, "server");
    buf_printf(&s->line, "%s (from %s)", cli->client.server,
               client_settings_server_origin(&cli->settings, &cli->client));
    end_line(s);

    begin_line(s, "version");
    put_field(s, "", "rollcall_version");
    buf_printf(&s->line, ", up %s",
               duration_format_approx(server_info_number(s->info, "uptime_in_seconds") * 1000, uptime));
    end_line(s);

    begin_line(s, "mode");
    if (server_info_cluster(s->info) == NULL) {
        put_field(s, "standalone, store: ", "store");
    } else {
        put_field(s, "cluster; this is node ", "node");
        put_field(s, ", the leader is ", "leader");
    }
    end_line(s);
}

/* Appends the names of the nodes that are live, or else of the others with their states. */
static void put_nodes(struct summary *s, const char **separator, bool are_live)
{
    for (size_t i = 0; i < s->nodes.n; i++) {
        const char *state = reply_field_text(&s->nodes.items[i], "state", "?");
        if ((strcmp(state, "live") == 0) != are_live)
            continue;
        buf_printf(&s->line, "%s%s %s", *separator, reply_field_text(&s->nodes.items[i], "name", "?"), state);
        *separator = ", ";
    }
}

static void write_nodes(struct summary *s)
{
    const char *separator = ": ";
    if (s->nodes.n == 0)
        return;
    begin_line(s, "nodes");
    buf_printf(&s->line, "%zu", s->nodes.n);
    put_nodes(s, &separator, false); /* These come first, because the line may be cut. */
    put_nodes(s, &separator, true);
    end_line(s);
}

static void write_listener(struct summary *s, const char *label, const char *field)
{
    char addresses[VALUE_MAX];
    server_info_field(s->info, field, addresses, sizeof(addresses));
    begin_line(s, label);
    buf_puts(&s->line, addresses[0] != '\0' ? addresses : "off");
    end_line(s);
}

/* ── the registry ── */

/* Judges an item of LIST. A passing instance is missing from DNS if its host name has no address, or if it is doubtful.
 * The page applies the same rule in api/http/page/model.js. */
static enum health health_by_instances(const struct reply *service)
{
    const struct reply *states = reply_field_list(service, "states");
    int64_t n_passing = reply_field_number(states, "passing", 0);
    bool has_working = n_passing > 0 || reply_field_number(states, "warning", 0) > 0;
    int64_t n_served = reply_field_number(service, "served", 0);
    if (!has_working || n_served == 0)
        return NOT_HEALTHY;
    bool is_incomplete = MIN(n_served, n_passing) < reply_field_number(service, "registered", 0);
    return is_incomplete || reply_field(service, "silent") != NULL ? PARTLY_HEALTHY : HEALTHY;
}

/* Counts the services that `rollcall ls` lists by health, and the others as hidden from this client. */
static void write_services(struct summary *s)
{
    const uint64_t *n = s->n_by_health;
    uint64_t n_known = server_info_number(s->info, "services");
    uint64_t n_hidden = n_known > s->n_listed ? n_known - s->n_listed : 0;
    const char *separator = ": ";
    begin_line(s, "services");
    buf_printf(&s->line, "%" PRIu64, s->n_listed + s->n_vanished + n_hidden);
    put_count(s, &separator, n[HEALTHY], "healthy");
    put_count(s, &separator, n[PARTLY_HEALTHY], "partly healthy");
    put_count(s, &separator, n[NOT_HEALTHY] + s->n_vanished, "not healthy");
    put_count(s, &separator, n_hidden, "not readable");
    end_line(s);
}

static void write_instances(struct summary *s)
{
    static const char *const fields[] = {"state_passing", "state_critical", "state_lost",     "state_held",
                                         "state_warning", "state_starting", "state_draining", "state_maintenance"};
    const char *separator = ": ";
    begin_line(s, "instances");
    put_field(s, "", "instances");
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        put_count(s, &separator, server_info_number(s->info, fields[i]), ascii_after_prefix(fields[i], "state_"));
    end_line(s);
}

/* These lines are not cut, because the reason comes last. */
static void write_steering(struct summary *s)
{
    if (s->steering.n > 0) {
        begin_line(s, "steering");
        buf_printf(&s->line, "%zu %s", s->steering.n, s->steering.n == 1 ? "drain or share" : "drains or shares");
        end_line(s);
    }
    steering_end(&s->steering, s->out);
}

/* ── alerts and warnings ── */

/* Writes a line such as "service_down web: web-1 has crashed". */
static void write_alert(struct summary *s, const struct reply *alert)
{
    const char *service = reply_field_text(alert, "service", "");
    const char *subject = reply_field_text(alert, "id", "");
    const char *reason = reply_field_text(alert, "reason", "");
    bool has_both_names = service[0] != '\0' && subject[0] != '\0';
    begin_line(s, "");
    buf_printf(&s->line, "%s %s%s%s", reply_field_text(alert, "event", "?"), service, has_both_names ? "/" : "",
               subject);
    if (reason[0] != '\0')
        buf_printf(&s->line, ": %s", reason);
    end_line(s);
}

/* Counts the active alerts, and lists the first ones, which are the most severe. */
static void write_alerts(struct summary *s)
{
    uint64_t n_active = server_info_number(s->info, "alerts_active");
    size_t n_shown = s->alerts.n;
    begin_line(s, "alerts");
    if (n_active == 0 && n_shown == 0)
        buf_puts(&s->line, "none");
    else if (n_active <= n_shown)
        buf_printf(&s->line, "%zu active", n_shown);
    else
        buf_printf(&s->line, "%" PRIu64 " active, %zu shown", n_active, n_shown);
    end_line(s);
    for (size_t i = 0; i < n_shown; i++)
        write_alert(s, &s->alerts.items[i]);
}

/* `summary` is a struct summary. */
static void write_warning(void *summary, const char *text)
{
    struct summary *s = summary;
    s->n_warnings++;
    if (s->n_warnings > WARNINGS_SHOWN)
        return;
    buf_puts(s->out, "warning: ");
    screen_text(s->out, text);
    buf_putc(s->out, '\n');
}

/* The fields of INFO that report a fault unless they are empty or 0. */
static const struct fault {
    const char *field, *text;
} faults[] = {
    {"etcd_failing", "cannot use etcd"},
    {"store_failing", "cannot write to the store"},
    {"store_damaged", "the store is damaged"},
    {"missing_listen", "this host lacks listening addresses"},
    {"service_files_in_error", "service files with errors"},
    {"notify_failing", "notifiers that cannot deliver"},
    {"consul_import_stalled", "the import from Consul is stalled"},
    {"import_stalled", "the import from etcd is stalled"},
    {"export_stalled", "the export to etcd is stalled"},
};

static void warn_of_faults(struct summary *s)
{
    char value[VALUE_MAX], text[2 * VALUE_MAX];
    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        server_info_field(s->info, faults[i].field, value, sizeof(value));
        if (value[0] == '\0' || strcmp(value, "0") == 0)
            continue;
        snprintf(text, sizeof(text), "%s: %s", faults[i].text, value);
        write_warning(s, text);
    }
}

/* ── requests ── */

static void add_node(struct summary *s, struct reply *node)
{
    reply_append(&s->nodes, node);
}

/* A missing primary, for example, shows only in an alert. */
static void add_alert(struct summary *s, struct reply *alert)
{
    char key[SERVICE_NAME_MAX + 1];
    CSTR_COPY(key, reply_field_text(alert, "service", ""));
    if (kv_find(&s->alerted, label_fold(key, key)) != NULL || kv_set(&s->alerted, key, "", 1) == 0) {
        struct kv_entry *e = kv_find(&s->alerted, key);
        bool is_critical = strcmp(reply_field_text(alert, "severity", ""), "critical") == 0;
        e->mark = is_critical || e->mark == NOT_HEALTHY ? NOT_HEALTHY : PARTLY_HEALTHY;
    }
    if (s->alerts.n < ALERTS_SHOWN)
        reply_append(&s->alerts, alert);
}

static void add_service(struct summary *s, struct reply *service)
{
    char key[SERVICE_NAME_MAX + 1];
    CSTR_COPY(key, reply_field_text(service, "name", "?"));
    const struct kv_entry *e = kv_find(&s->alerted, label_fold(key, key));
    enum health by_alerts = e != NULL ? e->mark : HEALTHY;
    enum health by_instances = health_by_instances(service);
    s->n_by_health[MAX(by_alerts, by_instances)]++;
    s->n_listed++;
}

static void add_vanished(struct summary *s, struct reply *service)
{
    s->n_vanished++;
}

static void add_override(struct summary *s, struct reply *item)
{
    steering_add(&s->steering, item);
}

/* Uses one connection, because each new one would wait again for a server that is down. Returns false if it fails. */
static bool fetch_details(struct summary *s, const struct cli *cli)
{
    static const struct {
        const char *command;
        void (*add)(struct summary *s, struct reply *item);
    } requests[] = {{"NODES", add_node},       {"ALERTS", add_alert},      {"LIST", add_service},
                    {"EXPLAIN", add_vanished}, {"OVERRIDE", add_override}, {"DRAINS", add_override}};
    struct client c;
    struct err e;
    client_init(&c, &cli->client);
    bool has_details = client_open(&c, &e) == 0;
    for (size_t i = 0; has_details && i < ARRAY_LEN(requests); i++) {
        struct pager list;
        pager_call(&list, &c, &requests[i].command, 1, 0);
        for (struct reply *item; (item = pager_next(&list)) != NULL;)
            requests[i].add(s, item);
        has_details = pager_fini(&list) == 0;
    }
    client_close(&c);
    return has_details;
}

void status_summary_write(const struct cli *cli, const char *info, struct buf *out)
{
    struct summary s = {.info = info, .steering = {.max = STEERING_SHOWN, .indent = LABEL_INDENT}, .out = out};
    kv_init(&s.alerted);
    bool has_details = fetch_details(&s, cli);
    write_server(&s, cli);
    write_nodes(&s);
    write_listener(&s, "dns", "dns_listen");
    write_listener(&s, "registry", "registry_listen");
    write_listener(&s, "http", "http_listen");
    write_services(&s);
    write_instances(&s);
    write_steering(&s);
    write_alerts(&s);

    if (!has_details)
        write_warning(&s, "the server has stopped responding, so this summary is incomplete");
    if (cli->client.token_note != NULL)
        write_warning(&s, cli->client.token_note);
    warn_of_faults(&s);
    cluster_summary_warn(info, write_warning, &s);
    cluster_nodes_warn(&s.nodes, write_warning, &s);
    if (s.n_warnings > WARNINGS_SHOWN)
        buf_printf(out, "warning: and %zu more\n", s.n_warnings - WARNINGS_SHOWN);
    buf_puts(out, "\nRun `rollcall ls` for the services, `rollcall alerts` for the alerts, and\n"
                  "`rollcall status all` or `rollcall status SECTION` for all details.\n");

    reply_fini(&s.nodes);
    kv_fini(&s.alerted);
    reply_fini(&s.alerts);
    buf_fini(&s.line);
}
