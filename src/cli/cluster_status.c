/* Tables of cluster nodes and etcd members, with warnings. etcd rejects writes when it reaches its quota, which is
 * inevitable without compaction, so the warnings start well before that. */
#include "config.h" /* _GNU_SOURCE */
#include "cli/cluster_status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cli/screen.h"
#include "cluster/cluster.h"

#define MEGABYTE (1024 * 1024)

/* ── reading ── */

void cluster_summary_init(struct cluster_summary *f)
{
    *f = (struct cluster_summary){.quota = -1, .compact_s = -1};
}

static void items_fini(struct info_item_list *list)
{
    for (size_t i = 0; i < list->n; i++)
        free(list->items[i]);
    free(list->items);
}

void cluster_summary_fini(struct cluster_summary *f)
{
    items_fini(&f->nodes);
    items_fini(&f->members);
}

static void items_push(struct cluster_summary *f, struct info_item_list *list, const char *value)
{
    char **items = reallocarray(list->items, list->n + 1, sizeof(*items));
    if (items != NULL)
        list->items = items;
    char *item = items != NULL ? strdup(value) : NULL;
    f->failed |= item == NULL;
    if (item == NULL)
        return;
    size_t at = list->n++;
    for (; at > 0 && strcmp(list->items[at - 1], item) > 0; at--) /* sort by name, the first field */
        list->items[at] = list->items[at - 1];
    list->items[at] = item;
}

/* Returns true if `name` is `kind` followed by a number, such as "node12". */
static bool is_item(const char *name, const char *kind)
{
    size_t len = strlen(kind);
    return strncmp(name, kind, len) == 0 && name[len] != '\0' && strspn(name + len, "0123456789") == strlen(name + len);
}

bool cluster_summary_add(struct cluster_summary *f, const char *name, const char *value)
{
    if (is_item(name, "node")) {
        items_push(f, &f->nodes, value);
        return true;
    }
    if (is_item(name, "member")) {
        items_push(f, &f->members, value);
        return true;
    }
    if (strcmp(name, "etcd_quota") == 0)
        f->quota = atoll(value);
    else if (strcmp(name, "compact_seconds") == 0)
        f->compact_s = atoll(value);
    return strcmp(name, "nodes") == 0 || strcmp(name, "members") == 0; /* the lengths of the lists */
}

void cluster_summary_parse(struct cluster_summary *f, char *text)
{
    char *rest = NULL;
    for (char *line = strtok_r(text, "\r\n", &rest); line != NULL; line = strtok_r(NULL, "\r\n", &rest)) {
        char *colon = strchr(line, ':');
        if (colon == NULL)
            continue;
        *colon = '\0';
        (void)cluster_summary_add(f, line, colon + 1);
    }
}

char *info_item_text(const char *item, const char *key, char out[INFO_ITEM_TEXT_MAX])
{
    size_t key_len = strlen(key);
    for (const char *at = item; at != NULL; at = strchr(at, ',')) {
        at += *at == ',';
        if (strncmp(at, key, key_len) != 0 || at[key_len] != '=')
            continue;
        at += key_len + 1;
        size_t len = strcmp(key, "failing") == 0 ? strlen(at) : strcspn(at, ",");
        snprintf(out, INFO_ITEM_TEXT_MAX, "%.*s", (int)len, at);
        return out;
    }
    out[0] = '\0';
    return out;
}

long long info_item_number(const char *item, const char *key)
{
    char text[INFO_ITEM_TEXT_MAX];
    return atoll(info_item_text(item, key, text));
}

/* ── warnings ── */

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

void cluster_summary_warn(const struct cluster_summary *f, void (*callback)(void *arg, const char *text), void *arg)
{
    if (f->compact_s == 0)
        callback(arg,
                 "etcd compaction is disabled ([etcd] compact = 0); the database will exceed its quota unless etcd "
                 "runs with --auto-compaction-retention");
    for (size_t i = 0; i < f->members.n; i++)
        warn_member(f, f->members.items[i], callback, arg);
}

/* ── text output ── */

static void write_table(struct screen_table *t, struct buf *out)
{
    buf_putc(out, '\n');
    screen_table_write(t, out);
    out->failed |= t->failed;
    screen_table_fini(t);
}

static void add_row(struct screen_table *t, const char *const *texts)
{
    for (size_t i = 0; i < t->n_columns; i++)
        screen_cell(t, texts[i]);
}

static void write_nodes(const struct info_item_list *nodes, struct buf *out)
{
    static const char *const headers[] = {"NODE", "ADDRESS", "STATE", "INSTANCES"};
    char text[INFO_ITEM_TEXT_MAX];
    struct screen_table t;
    screen_table_init(&t, sizeof(headers) / sizeof(headers[0]), false);
    add_row(&t, headers);
    for (size_t i = 0; i < nodes->n; i++) {
        const char *node = nodes->items[i];
        screen_cell(&t, info_item_text(node, "name", text));
        screen_cell(&t, info_item_text(node, "address", text));
        screen_cell(&t, info_item_number(node, "live") == 0     ? "down"
                        : info_item_number(node, "leader") != 0 ? "live, leader"
                                                                : "live");
        screen_cell_number(&t, info_item_number(node, "instances"));
    }
    write_table(&t, out);
}

static void megabytes(struct screen_table *t, long long bytes)
{
    char text[32];
    snprintf(text, sizeof(text), "%.1f MB", (double)bytes / MEGABYTE);
    screen_cell(t, text);
}

static void write_members(const struct cluster_summary *f, struct buf *out)
{
    static const char *const headers[] = {"ETCD", "VERSION", "STATE", "SIZE", "IN USE", "QUOTA USED"};
    char text[INFO_ITEM_TEXT_MAX];
    struct screen_table t;
    screen_table_init(&t, sizeof(headers) / sizeof(headers[0]), false);
    add_row(&t, headers);
    for (size_t i = 0; i < f->members.n; i++) {
        const char *member = f->members.items[i];
        long long size = info_item_number(member, "db_bytes");
        screen_cell(&t, info_item_text(member, "endpoint", text));
        screen_cell(&t, info_item_text(member, "version", text));
        bool is_failing = info_item_text(member, "failing", text)[0] != '\0';
        screen_cell(&t, is_failing ? "unreachable" : info_item_number(member, "leader") != 0 ? "leader" : "follower");
        megabytes(&t, size);
        megabytes(&t, info_item_number(member, "db_in_use_bytes"));
        snprintf(text, sizeof(text), "%lld %%", f->quota > 0 ? size * 100 / f->quota : 0);
        screen_cell(&t, text);
    }
    write_table(&t, out);
}

static void write_warning(void *arg, const char *text)
{
    buf_puts(arg, "\nwarning: ");
    screen_text(arg, text);
}

void cluster_summary_write(const struct cluster_summary *f, struct buf *out)
{
    if (f->nodes.n > 0)
        write_nodes(&f->nodes, out);
    if (f->members.n > 0)
        write_members(f, out);
    size_t before = out->len;
    cluster_summary_warn(f, write_warning, out);
    if (out->len > before)
        buf_putc(out, '\n');
    out->failed |= f->failed;
}

/* ── JSON output ── */

static bool is_number(const char *text)
{
    size_t len = strlen(text);
    return len > 0 && len < 18 && strspn(text, "0123456789") == len;
}

static void json_item(struct json *j, const char *item)
{
    char key[INFO_ITEM_TEXT_MAX], value[INFO_ITEM_TEXT_MAX];
    json_open(j, NULL, '{');
    for (const char *at = item; at != NULL && *at != '\0'; at = strchr(at, ',')) {
        at += *at == ',';
        snprintf(key, sizeof(key), "%.*s", (int)strcspn(at, "="), at);
        info_item_text(at, key, value);
        json_name(j, key);
        if (is_number(value) && strcmp(key, "name") != 0)
            json_int(j, NULL, atoll(value));
        else
            json_text(j, NULL, value);
        if (strcmp(key, "failing") == 0)
            break;
    }
    json_close(j, '}');
}

static void json_items(struct json *j, const char *key, const struct info_item_list *list)
{
    json_open(j, key, '[');
    for (size_t i = 0; i < list->n; i++)
        json_item(j, list->items[i]);
    json_close(j, ']');
}

static void json_warning(void *arg, const char *text)
{
    json_text(arg, NULL, text);
}

void cluster_summary_json(const struct cluster_summary *f, struct json *j)
{
    json_items(j, "nodes", &f->nodes);
    json_items(j, "members", &f->members);
    json_open(j, "warnings", '[');
    cluster_summary_warn(f, json_warning, j);
    json_close(j, ']');
    j->out->failed |= f->failed;
}
