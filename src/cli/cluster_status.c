/* Tables of cluster nodes and etcd members, with warnings. etcd rejects writes when it reaches its quota, which is
 * inevitable without compaction, so the warnings start well before that. */
#include "config.h" /* _GNU_SOURCE */
#include "cli/cluster_status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"
#include "cluster/cluster.h"

#define MEGABYTE           (1024 * 1024)
#define INTEGER_DIGITS_MAX 17

/* ── reading ── */

void cluster_summary_init(struct cluster_summary *f)
{
    *f = (struct cluster_summary){.quota = -1, .compact_s = -1};
}

void cluster_summary_fini(struct cluster_summary *f)
{
    for (size_t i = 0; i < f->n_members; i++)
        free(f->members[i]);
    free(f->members);
}

/* Inserts a copy of `value`, keeping the members sorted by their first field, the name. */
static void add_member(struct cluster_summary *f, const char *value)
{
    f->members = xrealloc(f->members, (f->n_members + 1) * sizeof(*f->members));
    size_t at = f->n_members++;
    for (; at > 0 && strcmp(f->members[at - 1], value) > 0; at--)
        f->members[at] = f->members[at - 1];
    f->members[at] = xstrdup(value);
}

/* Returns true if `name` is `kind` followed by a number, such as "node12". */
static bool is_item(const char *name, const char *kind)
{
    return ascii_has_prefix(name, kind) && number_is_digits(name + strlen(kind));
}

bool cluster_summary_add(struct cluster_summary *f, const char *name, const char *value)
{
    if (is_item(name, "node")) /* The reply to NODES replaces these lines. */
        return true;
    if (is_item(name, "member")) {
        add_member(f, value);
        return true;
    }
    if (strcmp(name, "etcd_quota") == 0)
        f->quota = (long long)number_at_start(value);
    else if (strcmp(name, "compact_seconds") == 0)
        f->compact_s = (long long)number_at_start(value);
    else if (strcmp(name, "compaction_failing") == 0)
        CSTR_COPY(f->compaction_error, value);
    else if (strcmp(name, "relay") == 0)
        CSTR_COPY(f->relay, value);
    else if (strcmp(name, "partition") == 0)
        CSTR_COPY(f->partition, value);
    return strcmp(name, "nodes") == 0 || strcmp(name, "members") == 0; /* the lengths of the lists */
}

void cluster_summary_parse(struct cluster_summary *f, char *text)
{
    struct info_line line;
    while (server_info_next(&text, &line))
        if (line.value != NULL)
            cluster_summary_add(f, line.name, line.value);
}

/* ── warnings ── */

/* Calls `callback` with at most one warning about an etcd member: it is not responding, has exceeded its quota, or is
 * close to it. */
static void warn_member(const struct cluster_summary *f, const char *member,
                        void (*callback)(void *arg, const char *text), void *arg)
{
    char name[INFO_ITEM_TEXT_MAX], failing[INFO_ITEM_TEXT_MAX], text[2 * INFO_ITEM_TEXT_MAX + 200];
    long long used = info_item_number(member, "db_bytes");
    info_item_text(member, "endpoint", name);
    if (info_item_text(member, "failing", failing)[0] != '\0')
        snprintf(text, sizeof(text), "etcd %s is not responding (run `systemctl start etcd` on its host): %s", name,
                 failing);
    else if (info_item_number(member, "no_space") != 0)
        snprintf(text, sizeof(text),
                 "etcd %s has exceeded its quota and rejects writes; compact it, then run `etcdctl defrag` and "
                 "`etcdctl alarm disarm`",
                 name);
    else if (f->quota > 0 && used * 100 >= f->quota * CLUSTER_QUOTA_WARN_PERCENT)
        snprintf(text, sizeof(text),
                 "etcd %s has used %lld %% of its quota and will reject writes at 100 %%; run `etcdctl defrag`", name,
                 used * 100 / f->quota);
    else
        return;
    callback(arg, text);
}

static bool has_restricted_member(const struct cluster_summary *f)
{
    for (size_t i = 0; i < f->n_members; i++)
        if (info_item_number(f->members[i], "restricted") != 0)
            return true;
    return false;
}

void cluster_summary_warn(const struct cluster_summary *f, void (*callback)(void *arg, const char *text), void *arg)
{
    if (f->relay[0] != '\0') {
        char text[INFO_ITEM_TEXT_MAX + 100];
        snprintf(text, sizeof(text),
                 "this node cannot use etcd; it rejects writes, and receives changes through the node %s", f->relay);
        callback(arg, text);
    }
    if (f->partition[0] != '\0') {
        char text[INFO_ITEM_TEXT_MAX + 100];
        snprintf(text, sizeof(text), "network partition: %s; check the firewalls and routes", f->partition);
        callback(arg, text);
    }
    if (f->compact_s == 0)
        callback(arg,
                 "etcd compaction is disabled ([etcd] compact = 0); the database will exceed its quota unless etcd "
                 "runs with --auto-compaction-retention");
    if (f->compaction_error[0] != '\0') {
        char text[sizeof(CLUSTER_COMPACTION_ADVICE) + sizeof(": ") + INFO_ITEM_TEXT_MAX];
        snprintf(text, sizeof(text), "%s: %s", CLUSTER_COMPACTION_ADVICE, f->compaction_error);
        callback(arg, text);
    }
    if (has_restricted_member(f))
        callback(arg, "etcd hides its size from [etcd] user, so there will be no warning before it is full; give that "
                      "user the role root");
    for (size_t i = 0; i < f->n_members; i++)
        warn_member(f, f->members[i], callback, arg);
}

static void warn_clock(const struct reply *node, void (*callback)(void *arg, const char *text), void *arg)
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

void cluster_nodes_warn(const struct reply *nodes, void (*callback)(void *arg, const char *text), void *arg)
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
static void write_member_size(struct screen_table *t, const struct cluster_summary *f, const char *member)
{
    if (info_item_number(member, "restricted") != 0) {
        screen_cell(t, "unknown");
        screen_cell(t, "unknown");
        screen_cell(t, "unknown");
        return;
    }
    long long size = info_item_number(member, "db_bytes");
    cell_megabytes(t, size);
    cell_megabytes(t, info_item_number(member, "db_in_use_bytes"));
    char text[32];
    snprintf(text, sizeof(text), "%lld %%", f->quota > 0 ? size * 100 / f->quota : 0);
    screen_cell(t, text);
}

static void write_members(const struct cluster_summary *f, struct buf *out)
{
    static const char *const headers[] = {"ETCD", "VERSION", "STATE", "SIZE", "IN USE", "QUOTA USED", NULL};
    char text[INFO_ITEM_TEXT_MAX];
    struct screen_table t;
    screen_table_begin(&t, headers, false);
    for (size_t i = 0; i < f->n_members; i++) {
        const char *member = f->members[i];
        screen_cell(&t, info_item_text(member, "endpoint", text));
        screen_cell(&t, info_item_text(member, "version", text));
        screen_cell(&t, member_state(member));
        write_member_size(&t, f, member);
    }
    buf_putc(out, '\n');
    screen_table_end(&t, out);
}

static void write_warning(void *arg, const char *text)
{
    buf_puts(arg, "\nwarning: ");
    screen_text(arg, text);
}

void cluster_summary_write(const struct cluster_summary *f, const struct reply *nodes, struct buf *out)
{
    if (nodes->n > 0)
        write_nodes(nodes, out);
    if (f->n_members > 0)
        write_members(f, out);
    size_t before = out->len;
    cluster_summary_warn(f, write_warning, out);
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

void cluster_summary_json(const struct cluster_summary *f, const struct reply *nodes, struct json *j)
{
    json_open(j, "nodes", '[');
    for (size_t i = 0; i < nodes->n; i++)
        json_value(j, &nodes->items[i]);
    json_close(j, ']');
    json_open(j, "members", '[');
    for (size_t i = 0; i < f->n_members; i++)
        json_member(j, f->members[i]);
    json_close(j, ']');
    json_open(j, "warnings", '[');
    cluster_summary_warn(f, json_warning, j);
    cluster_nodes_warn(nodes, json_warning, j);
    json_close(j, ']');
}
