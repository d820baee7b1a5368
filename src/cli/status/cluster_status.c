/* Prints the cluster's nodes and etcd members as tables, with warnings about their state. etcd rejects writes when it
 * reaches its quota, which is inevitable without compaction, so the warnings start well before that. */
#include "config.h" /* _GNU_SOURCE */
#include "cli/status/cluster_status.h"

#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/text/ascii.h"
#include "base/text/host_port.h"
#include "base/text/number.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"
#include "cluster/cluster.h"

#define MEGABYTE           (1024 * 1024)
#define INTEGER_DIGITS_MAX 17
#define MEMBER_MAX         1024
#define WARNING_MAX        (2 * INFO_ITEM_TEXT_MAX + 400)

/* ── reading ── */

static bool read_member(const char *info, unsigned index, char out[MEMBER_MAX])
{
    return server_info_row(info, "member", index, out, MEMBER_MAX);
}

/* Returns how much of etcd's quota the member uses, or 0 if that is unknown. */
static long long quota_percent(const char *info, const char *member)
{
    long long quota = (long long)server_info_number(info, "etcd_quota");
    return quota > 0 ? info_item_number(member, "db_bytes") * 100 / quota : 0;
}

/* Returns true if `name` is `kind` followed by a number, such as "node12". */
static bool is_item(const char *name, const char *kind)
{
    return ascii_has_prefix(name, kind) && number_is_digits(name + strlen(kind));
}

bool cluster_field_is_listed(const char *name)
{
    bool is_count = strcmp(name, "nodes") == 0 || strcmp(name, "members") == 0;
    return is_count || is_item(name, "node") || is_item(name, "member");
}

/* ── warnings ── */

/* Copies the name of the node at an IP address to `out`, or a placeholder if it is down. Returns `out`. */
static const char *find_node_name(const char *info, const char *ip, char out[INFO_ITEM_TEXT_MAX])
{
    char node[MEMBER_MAX];
    struct host_port at;
    for (unsigned i = 0; server_info_row(info, "node", i, node, sizeof(node)); i++)
        if (host_port_split(info_item_text(node, "address", out), "0", &at) && strcmp(at.host, ip) == 0)
            return info_item_text(node, "name", out);
    return strcpy(out, "NAME");
}

/* A member whose data has gone back in time panics at every start. Replacing it needs the quorum of the others. */
static void describe_failing_member(const char *info, const char *endpoint, const char *cause, char out[WARNING_MAX])
{
    char name[INFO_ITEM_TEXT_MAX];
    struct host_port at;
    struct buf text = {0};
    buf_printf(&text, "etcd %s is not responding (run `sudo systemctl start etcd` on its host", endpoint);
    bool do_others_have_quorum = server_info_number(info, "fresh") == 1 && server_info_number(info, "members") > 2;
    if (do_others_have_quorum && host_port_split(endpoint, "0", &at)) {
        find_node_name(info, at.host, name);
        buf_printf(&text,
                   "; if it keeps failing, run `sudo rollcall cluster replace %s=%s | ssh %s sudo rollcall cluster "
                   "join` on another server",
                   name, at.host, name);
    }
    snprintf(out, WARNING_MAX, "%s): %s", buf_cstr(&text), cause);
    buf_fini(&text);
}

/* Calls `callback` with at most one warning about an etcd member: it is not responding, has exceeded its quota, or is
 * close to it. */
static void warn_member(const char *info, const char *member, cluster_warning_fn *callback, void *arg)
{
    char name[INFO_ITEM_TEXT_MAX], failing[INFO_ITEM_TEXT_MAX], text[WARNING_MAX];
    long long percent = quota_percent(info, member);
    info_item_text(member, "endpoint", name);
    if (info_item_text(member, "failing", failing)[0] != '\0')
        describe_failing_member(info, name, failing, text);
    else if (info_item_number(member, "no_space") != 0)
        snprintf(text, sizeof(text),
                 "etcd %s has exceeded its quota and rejects writes; compact it, then run `etcdctl defrag` and "
                 "`etcdctl alarm disarm`",
                 name);
    else if (percent >= CLUSTER_QUOTA_WARN_PERCENT)
        snprintf(text, sizeof(text),
                 "etcd %s has used %lld %% of its quota and will reject writes at 100 %%; run `etcdctl defrag`", name,
                 percent);
    else
        return;
    callback(arg, text);
}

/* A node that lacks etcd itself has a warning about that, which covers the others. */
static void warn_stale_nodes(const char *info, cluster_warning_fn *callback, void *arg)
{
    char node[MEMBER_MAX], name[INFO_ITEM_TEXT_MAX], text[WARNING_MAX];
    if (server_info_number(info, "fresh") != 1)
        return;

    for (unsigned i = 0; server_info_row(info, "node", i, node, sizeof(node)); i++) {
        if (info_item_number(node, "stale") == 0)
            continue;
        snprintf(text, sizeof(text),
                 "node %s is stale, because it receives no changes from etcd; check etcd on its host, and the path to "
                 "it, also with large packets",
                 info_item_text(node, "name", name));
        callback(arg, text);
    }
}

void cluster_summary_warn(const char *info, cluster_warning_fn *callback, void *arg)
{
    /* Each of these fields reports a fault unless it is empty. Its value goes between the two texts. */
    static const struct {
        const char *field, *before, *after;
    } faults[] = {
        {"relay", "this node cannot use etcd; it rejects writes, and receives changes through the node ", ""},
        {"partition", "network partition: ", "; check the firewalls and routes"},
        {"compaction_failing", CLUSTER_COMPACTION_ADVICE ": ", ""},
    };
    char value[INFO_ITEM_TEXT_MAX], text[WARNING_MAX], member[MEMBER_MAX];

    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        server_info_field(info, faults[i].field, value, sizeof(value));
        snprintf(text, sizeof(text), "%s%s%s", faults[i].before, value, faults[i].after);
        if (value[0] != '\0')
            callback(arg, text);
    }

    warn_stale_nodes(info, callback, arg);

    server_info_field(info, "compact_seconds", value, sizeof(value));
    if (strcmp(value, "0") == 0)
        callback(arg,
                 "etcd compaction is disabled ([etcd] compact = 0); the database will exceed its quota unless etcd "
                 "runs with --auto-compaction-retention");

    bool is_restricted = false;
    for (unsigned i = 0; read_member(info, i, member); i++) {
        warn_member(info, member, callback, arg);
        is_restricted |= info_item_number(member, "restricted") != 0;
    }
    if (is_restricted)
        callback(arg, "etcd hides its size from [etcd] user, so there will be no warning before it is full; give that "
                      "user the role root");
}

static void warn_clock(const struct reply *node, cluster_warning_fn *callback, void *arg)
{
    char text[INFO_ITEM_TEXT_MAX + 100];
    long long ahead_s = reply_field_number(node, "clock_ahead_seconds", 0);
    long long behind_s = reply_field_number(node, "clock_behind_seconds", 0);
    if (ahead_s == 0 && behind_s == 0)
        return;
    snprintf(text, sizeof(text), "the clock of node %s is %lld s %s the cluster's; synchronise the hosts with NTP",
             reply_field_text(node, "name", "?"), ahead_s != 0 ? ahead_s : behind_s,
             ahead_s != 0 ? "ahead of" : "behind");
    callback(arg, text);
}

void cluster_nodes_warn(const struct reply *nodes, cluster_warning_fn *callback, void *arg)
{
    for (const struct reply *node = nodes->items; node != NULL && node < nodes->items + nodes->n; node++) {
        warn_clock(node, callback, arg);
        const struct reply *differences = reply_field(node, "differences");
        if (differences == NULL || differences->n == 0)
            continue;
        struct buf text = {0};
        buf_printf(&text, "node %s differs from node %s in", reply_field_text(node, "name", "?"),
                   reply_field_text(node, "differs_from", "?"));
        for (size_t i = 0; i < differences->n; i++)
            if (differences->items[i].type == REPLY_TEXT)
                buf_printf(&text, "%s %s", i > 0 ? "," : "", differences->items[i].text);
        buf_puts(&text, "; these settings should agree on all nodes (see `rollcall help config`)");
        callback(arg, buf_cstr(&text));
        buf_fini(&text);
    }
}

/* ── text output ── */

static void write_nodes(const struct reply *nodes, struct buf *out)
{
    static const char *const headers[] = {"NODE", "ADDRESS", "STATE", "INSTANCES", NULL};
    struct screen_table t;
    screen_table_begin(&t, headers, false);
    for (const struct reply *node = nodes->items; node < nodes->items + nodes->n; node++) {
        char state[64];
        snprintf(state, sizeof(state), "%s%s", reply_field_text(node, "state", "?"),
                 reply_field_is_true(node, "leader") ? ", leader" : "");
        screen_cell(&t, reply_field_text(node, "name", "?"));
        screen_cell(&t, reply_field_text(node, "address", ""));
        screen_cell(&t, state);
        screen_cell_number(&t, reply_field_number(node, "instances", 0));
    }
    buf_putc(out, '\n');
    screen_table_end(&t, out);
}

static void cell_megabytes(struct screen_table *t, long long bytes)
{
    char text[32];
    snprintf(text, sizeof(text), "%.1f MB", (double)bytes / MEGABYTE);
    screen_cell(t, text);
}

static const char *member_state(const char *member)
{
    char failing[INFO_ITEM_TEXT_MAX];
    if (info_item_text(member, "failing", failing)[0] != '\0')
        return "unreachable";
    if (info_item_number(member, "restricted") != 0)
        return "reachable";
    return info_item_number(member, "leader") != 0 ? "leader" : "follower";
}

/* Adds the cells SIZE, IN USE and QUOTA USED. */
static void write_member_size(struct screen_table *t, const char *info, const char *member)
{
    if (info_item_number(member, "restricted") != 0) {
        screen_cell(t, "unknown");
        screen_cell(t, "unknown");
        screen_cell(t, "unknown");
        return;
    }
    cell_megabytes(t, info_item_number(member, "db_bytes"));
    cell_megabytes(t, info_item_number(member, "db_in_use_bytes"));
    char text[32];
    snprintf(text, sizeof(text), "%lld %%", quota_percent(info, member));
    screen_cell(t, text);
}

static void write_members(const char *info, struct buf *out)
{
    static const char *const headers[] = {"ETCD", "VERSION", "STATE", "SIZE", "IN USE", "QUOTA USED", NULL};
    char text[INFO_ITEM_TEXT_MAX], member[MEMBER_MAX];
    struct screen_table t;
    if (!read_member(info, 0, member))
        return;
    screen_table_begin(&t, headers, false);
    for (unsigned i = 0; read_member(info, i, member); i++) {
        screen_cell(&t, info_item_text(member, "endpoint", text));
        screen_cell(&t, info_item_text(member, "version", text));
        screen_cell(&t, member_state(member));
        write_member_size(&t, info, member);
    }
    buf_putc(out, '\n');
    screen_table_end(&t, out);
}

static void write_warning(void *arg, const char *text)
{
    buf_puts(arg, "\nwarning: ");
    screen_text(arg, text);
}

void cluster_summary_write(const char *info, const struct reply *nodes, struct buf *out)
{
    if (nodes->n > 0)
        write_nodes(nodes, out);
    write_members(info, out);
    size_t before = out->len;
    cluster_summary_warn(info, write_warning, out);
    cluster_nodes_warn(nodes, write_warning, out);
    if (out->len > before)
        buf_putc(out, '\n');
}

/* ── JSON output ── */

/* INFO has no types. Digits count as a number, unless it would be too large or lose a leading zero. */
static bool is_integer(const char *value)
{
    size_t len = strlen(value);
    if (len == 0 || len > INTEGER_DIGITS_MAX || strspn(value, "0123456789") != len)
        return false;
    return len == 1 || value[0] != '0';
}

void json_info_field(struct json *j, const char *name, const char *value)
{
    json_name(j, name);
    if (is_integer(value))
        json_int(j, NULL, (long long)number_at_start(value));
    else
        json_text(j, NULL, value);
}

static void json_member(struct json *j, const char *item)
{
    char key[INFO_ITEM_TEXT_MAX], value[INFO_ITEM_TEXT_MAX];
    json_open(j, NULL, '{');
    while (info_item_next(&item, key, value))
        json_info_field(j, key, value);
    json_close(j, '}');
}

static void json_warning(void *arg, const char *text)
{
    json_text(arg, NULL, text);
}

void cluster_summary_json(const char *info, const struct reply *nodes, struct json *j)
{
    json_items(j, "nodes", nodes);
    json_open(j, "members", '[');
    char member[MEMBER_MAX];
    for (unsigned i = 0; read_member(info, i, member); i++)
        json_member(j, member);
    json_close(j, ']');
    json_open(j, "warnings", '[');
    cluster_summary_warn(info, json_warning, j);
    cluster_nodes_warn(nodes, json_warning, j);
    json_close(j, ']');
}
