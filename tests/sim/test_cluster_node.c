/* Runs the transcripts in tests/sim/cluster_node, which specify what one node does in response to etcd, its peers and
 * its registry (see lone_node.h). The node is "a", with a session of 6 s, max_staleness of 3 s and a grace period of
 * 15 s. With the argument --record, the program rewrites the transcripts with the actual output; review the diff.
 *
 * Backoffs and other jitter come from a fixed seed. Keys are relative to the cluster's prefix. In a value, ';' stands
 * for a newline. A word with spaces needs double quotes. `commands` at the end of this file describes the commands. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "nameserver/answer/db/db.h"
#include "base/hash.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "cluster/store/feed.h"
#include "model/registry/backlog.h"
#include "model/registry/setting/setting.h"
#include "tests/lib/c/heap.h"
#include "tests/sim/lone_module.h"
#include "tests/sim/transcript.h"

#define WORDS_MAX     24
#define KILOBYTES_MAX 60
#define OPS_MAX       128
#define OTHER_LEASE   99 /* The lease of all keys that other nodes attach to their sessions. */

static struct lone_node node;
static bool is_recording;

/* The current command. Missing words are "". */
static const char *words[WORDS_MAX];
static struct arena scratch;

/* The transaction of another client, between `begin` and `commit`. */
static struct {
    bool is_open;
    struct etcd_op ops[OPS_MAX];
    size_t n;
} foreign;

/* The instances whose clients renew at this node. */
static struct {
    const char *paths[WORDS_MAX];
    size_t n;
} renewing;

static uint64_t busy_since_ms; /* See the command "busy". 0 if the node is not. */

#define RESULT(...) trace(&node.trace, TOPIC_RESULT, __VA_ARGS__)

/* ── arguments ── */

static bool is_word(size_t index, const char *text)
{
    return strcmp(words[index], text) == 0;
}

/* Returns the value of the word NAME=VALUE, or `fallback`. */
static const char *option(const char *name, const char *fallback)
{
    for (size_t i = 1; i < WORDS_MAX; i++)
        if (strncmp(words[i], name, strlen(name)) == 0 && words[i][strlen(name)] == '=')
            return words[i] + strlen(name) + 1;
    return fallback;
}

static uint64_t number_option(const char *name, uint64_t fallback)
{
    const char *text = option(name, NULL);
    return text != NULL ? strtoull(text, NULL, 10) : fallback;
}

static uint64_t parse_ms(const char *seconds)
{
    return (uint64_t)(strtod(seconds, NULL) * 1000 + 0.5);
}

static int64_t parse_signed_ms(const char *seconds)
{
    if (seconds[0] == '-')
        return -(int64_t)parse_ms(seconds + 1);
    return (int64_t)parse_ms(seconds);
}

static int parse_code(const char *name)
{
    static const struct {
        const char *name;
        int code;
    } codes[] = {{"unavailable", ERR_UNAVAILABLE}, {"full", ERR_LIMIT},      {"denied", ERR_NOAUTH},
                 {"compacted", ERR_NOTFOUND},      {"too-large", ERR_SPACE}, {"nolease", ERR_NOLEASE},
                 {"invalid", ERR_BADARG}};
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++)
        if (strcmp(name, codes[i].name) == 0)
            return codes[i].code;
    fprintf(stderr, "unknown error \"%s\"\n", name);
    exit(99);
}

/* Returns a string that lasts until the end of the transcript. */
static char *PRINTF_LIKE(1, 2) format(const char *template, ...)
{
    char text[2048];
    va_list args;
    va_start(args, template);
    (void)vsnprintf(text, sizeof(text), template, args);
    va_end(args);
    return arena_copy(&scratch, text, strlen(text));
}

struct names {
    const char *service, *id;
};

static struct names split_path(const char *path)
{
    int len = (int)strcspn(path, "/");
    return (struct names){format("%.*s", len, path), path[len] == '/' ? path + len + 1 : ""};
}

/* Replaces ';' with a newline, '^' with a NUL, and "x*N" at the end with N times that character. */
static const char *expand(const char *text, size_t *len)
{
    size_t plain_len = strcspn(text, "*");
    size_t n_repeats = text[plain_len] == '*' ? strtoul(text + plain_len + 1, NULL, 10) - 1 : 0;
    char *out = arena_zalloc(&scratch, plain_len + n_repeats + 1);
    for (size_t i = 0; i < plain_len; i++)
        if (text[i] == ';')
            out[i] = '\n';
        else if (text[i] != '^')
            out[i] = text[i];
    if (n_repeats > 0)
        memset(out + plain_len, text[plain_len - 1], n_repeats);
    *len = plain_len + n_repeats;
    return out;
}

/* ── the node and the trace ── */

static void set_levels(enum trace_level level)
{
    for (size_t i = 1; !is_word(i, ""); i++)
        node.trace.levels[topic_parse(words[i])] = level;
}

static void run_show(void)
{
    set_levels(TRACE_SHOWN);
}

static void run_count(void)
{
    set_levels(TRACE_COUNTED);
}

static void run_hide(void)
{
    set_levels(TRACE_HIDDEN);
}

static void run_start(void)
{
    struct err e;
    size_t len;
    struct cluster_options *o = &node.options;
    o->node = option("node", "a");
    o->address = expand(option("address", "10.0.0.1:5380"), &len);
    o->prefix = format("%s%s", expand(option("prefix", SCRIPTED_PREFIX), &len), option("prefix-end", ""));
    o->etcd_quota = strtoull(option("quota", "0"), NULL, 10);
    o->compact_ms = (uint32_t)parse_ms(option("compact", "0"));
    o->stale_ms = (uint32_t)parse_ms(option("stale", "10"));
    o->imbalance = (uint32_t)number_option("imbalance", 100);
    o->replaces = number_option("replaces", 0) != 0;
    if (option("check", NULL) != NULL)
        must(check_spec_new(option("check", NULL), &node.default_check, NULL) == 0);
    int rc = lone_node_start(&node, is_word(1, "registry"), &e);
    if (rc != 0)
        RESULT("%s", e.text);
    if (node.cluster != NULL && is_word(1, "only")) {
        RESULT("ok");
        cluster_free(node.cluster);
        node.cluster = NULL;
    }
}

static void run_renewing(void)
{
    for (renewing.n = 0; !is_word(renewing.n + 1, ""); renewing.n++)
        renewing.paths[renewing.n] = words[renewing.n + 1];
}

static void run_full_second(void)
{
    lone_node_begin(&node);
    if (busy_since_ms != 0)
        registry_note_busy_loop(node.registry, busy_since_ms, node.time.now_ms);
    for (size_t i = 0; i < renewing.n; i++) {
        const struct names names = split_path(renewing.paths[i]);
        const struct event renewal = {.type = EVENT_RENEW, .service = names.service, .id = names.id};
        core_event(node.core, &renewal, &node.time);
    }
    lone_node_end(&node);
}

static void run_at(void)
{
    uint64_t until_ms = parse_ms(words[1]);
    must(until_ms >= node.trace.now_ms);
    bool has_work = renewing.n > 0 || busy_since_ms != 0;
    for (uint64_t second = node.trace.now_ms / 1000 + 1; has_work && second * 1000 <= until_ms; second++) {
        lone_node_run(&node, second * 1000);
        run_full_second();
    }
    lone_node_run(&node, until_ms);
}

static void run_busy(void)
{
    busy_since_ms = is_word(1, "on") ? node.time.now_ms : 0;
}

static void run_clock(void)
{
    node.clock_error_ms = parse_signed_ms(words[1]);
    node.is_woken = true;
}

static void run_skip(void)
{
    node.trace.now_ms = parse_ms(words[1]);
}

static void run_poll(void)
{
    node.is_polling = is_word(1, "on");
}

static void on_left(void *arg)
{
    RESULT("has left");
}

static void run_leave(void)
{
    cluster_leave(node.cluster, on_left, NULL);
}

static void on_resigned(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    RESULT("has resigned");
}

static void run_resign(void)
{
    if (!cluster_resign(node.cluster, on_resigned, NULL))
        RESULT("not the leader");
}

static void run_reclaim(void)
{
    cluster_retake_name(node.cluster, (LONE_WALL_MS + node.trace.now_ms) * 1000);
}

/* ── status ── */

static void print_flag(struct buf *out, bool is_set, const char *name)
{
    if (is_set)
        buf_printf(out, " %s", name);
}

static void print_count(struct buf *out, uint64_t count, const char *name)
{
    if (count != 0)
        buf_printf(out, " %s=%" PRIu64, name, count);
}

static void print_result(struct buf *text)
{
    RESULT("%s", text->len > 0 ? buf_cstr(text) + 1 : "none");
    buf_fini(text);
}

static void run_status(void)
{
    struct cluster_status s;
    struct buf text = {0};
    cluster_status(node.cluster, &s);
    print_flag(&text, cluster_is_ready(node.cluster), "ready");
    print_flag(&text, s.is_fresh, "fresh");
    print_flag(&text, s.is_stale, "stale");
    print_flag(&text, s.is_full, "full");
    print_flag(&text, cluster_is_leader(node.cluster), "leads");
    print_flag(&text, cluster_is_superseded(node.cluster), "superseded");
    print_flag(&text, cluster_may_preload(node.cluster), "may-preload");
    if (s.leader != NULL)
        buf_printf(&text, " leader=%s", s.leader);
    if (s.error[0] != '\0')
        buf_printf(&text, " error=\"%s\"", s.error);
    if (s.partition[0] != '\0')
        buf_printf(&text, " partition=\"%s\"", s.partition);
    print_result(&text);
}

static void run_recovering(void)
{
    struct cluster_status s;
    cluster_status(node.cluster, &s);
    RESULT("%s", s.is_recovering ? "yes" : "no");
}

static void run_revisions(void)
{
    struct cluster_status s;
    char applied[LONE_NAME_SIZE], received[LONE_NAME_SIZE];
    struct store *store = cluster_store(node.cluster);
    cluster_status(node.cluster, &s);
    RESULT("applied %s, received %s, etcd %" PRId64 ", lag %" PRId64 ", age %" PRId64 " ms, offset %" PRIu64,
           lone_node_format_revision(&node, s.applied_revision, applied),
           lone_node_format_revision(&node, store_cluster.revision(store), received), s.etcd_revision, s.lag,
           (int64_t)s.age_ms, store_cluster.first_revision(store));
}

static void run_counters(void)
{
    struct cluster_status s;
    struct store_status store;
    struct buf text = {0};
    cluster_status(node.cluster, &s);
    store_cluster.status(cluster_store(node.cluster), &store);
    must(store.writes == s.counts.writes && store.commits == s.counts.transactions &&
         strcmp(store.error, s.error) == 0);
    must(store.registry_id == store_cluster.first_revision(cluster_store(node.cluster)));
    print_count(&text, store.waiting, "waiting");
    print_count(&text, s.counts.writes, "writes");
    print_count(&text, s.counts.transactions, "transactions");
    print_count(&text, s.counts.conflicts, "conflicts");
    print_count(&text, s.counts.unknown_outcomes, "unknown");
    print_count(&text, s.counts.refused, "refused");
    print_count(&text, s.counts.proxied, "proxied");
    print_count(&text, s.counts.taken_over, "taken_over");
    print_count(&text, s.counts.adopted, "adopted");
    print_count(&text, s.counts.resyncs, "resyncs");
    print_count(&text, s.counts.repaired, "repaired");
    print_count(&text, s.confirmations, "confirmations");
    print_count(&text, s.refuted, "refuted");
    print_result(&text);
}

static void run_nodes(void)
{
    const struct node_list *list = cluster_nodes(node.cluster);
    struct cluster_node n;
    must(list->find(list, "unknown") == NULL && cluster_token_of(node.cluster, "unknown") == NULL);
    for (const void *at = NULL; cluster_node_next(node.cluster, &at, &n);) {
        struct buf text = {0};
        buf_printf(&text, " %s", n.name);
        print_flag(&text, n.address[0] != '\0', n.address);
        print_flag(&text, n.is_live, "live");
        print_flag(&text, n.is_leader, "leader");
        print_flag(&text, n.is_self, "self");
        print_flag(&text, n.is_self && list->is_one_host, "one-host");
        print_count(&text, n.n_instances, "instances");
        print_count(&text, list->find(list, n.name)->unreachable_ms, "unreachable_ms");
        print_result(&text);
    }
}

static void run_members(void)
{
    struct cluster_member m;
    for (size_t i = 0; cluster_member_at(node.cluster, i, &m); i++) {
        struct buf text = {0};
        buf_printf(&text, " %s version=%s", m.endpoint, m.version);
        print_flag(&text, m.is_leader, "leader");
        print_flag(&text, m.has_no_space, "full");
        print_flag(&text, m.is_restricted, "restricted");
        print_count(&text, (uint64_t)m.db_bytes, "bytes");
        print_flag(&text, m.error[0] != '\0', m.error);
        print_result(&text);
    }
}

static void run_stalled(void)
{
    RESULT("%s", cluster_is_stalled(node.cluster, LONE_BOOT_MS + parse_ms(words[1])) ? "yes" : "no");
}

static void run_preload_nodes(void)
{
    cluster_preload_nodes(node.cluster, words[1]);
}

static void run_saved_nodes(void)
{
    struct buf text = {0};
    buf_putc(&text, ' ');
    cluster_save_nodes(node.cluster, &text);
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] == '\n')
            text.data[i] = ';';
    buf_printf(&text, " version %" PRIu64, cluster_saved_nodes_version(node.cluster));
    print_result(&text);
}

static void run_ns_offer(void)
{
    cluster_set_ns_offer(node.cluster, words[1]);
    node.is_woken = true;
}

static void run_token(void)
{
    const char *token = option("token", cluster_token_of(node.cluster, words[1]));
    RESULT("%zu characters, %s", strlen(token), cluster_verify_token(node.cluster, token) ? "accepted" : "rejected");
}

/* ── etcd ── */

static void run_etcd(void)
{
    struct call_rule rule = {.mode = CALL_OK};
    if (is_word(1, "holds"))
        rule.mode = CALL_HELD;
    else if (is_word(1, "delays"))
        rule.mode = CALL_DELAYED;
    else if (!is_word(1, "serves"))
        rule = (struct call_rule){.mode = CALL_FAILS, .code = parse_code(words[1])};
    rule.key = option("key", NULL);
    for (enum topic kind = 0; kind < N_CALL_TOPICS && is_word(2, ""); kind++)
        node.etcd.rules[kind] = rule;
    for (size_t i = 2; !is_word(i, "") && strchr(words[i], '=') == NULL; i++)
        node.etcd.rules[topic_parse(words[i])] = rule;
}

static void run_watch(void)
{
    node.etcd.event_mode = EVENTS_DELIVERED;
    if (is_word(1, "holds"))
        node.etcd.event_mode = EVENTS_HELD;
    else if (is_word(1, "drops"))
        node.etcd.event_mode = EVENTS_DROPPED;
    else if (is_word(1, "repeats"))
        node.etcd.next_event = atoi(words[2]);
    else if (is_word(1, "ends"))
        node.etcd.end_code = parse_code(words[2]);
}

static void run_begin(void)
{
    foreign.is_open = true;
}

static void run_commit(void)
{
    scripted_etcd_commit(&node.etcd, foreign.ops, foreign.n);
    foreign.n = 0;
    foreign.is_open = false;
}

/* Adds an operation to the foreign transaction. A NULL value deletes the key. */
static void add_op(const char *key, const char *value, int64_t lease)
{
    must(foreign.n < OPS_MAX);
    struct etcd_op *op = &foreign.ops[foreign.n++];
    *op = (struct etcd_op){.type = value != NULL ? ETCD_PUT : ETCD_DELETE, .lease = lease};
    op->key = expand(key[0] == '/' ? key : format(SCRIPTED_PREFIX "%s", key), &op->key_len);
    if (value != NULL)
        op->value = expand(value, &op->value_len);
    if (lease == OTHER_LEASE && etcd_store_lease(&node.etcd.store, lease) == NULL)
        (void)etcd_store_grant(&node.etcd.store, lease, 6, 0);
}

static void commit_unless_open(void)
{
    if (!foreign.is_open)
        run_commit();
}

static void run_put(void)
{
    add_op(words[1], words[2], (int64_t)number_option("lease", 0));
    commit_unless_open();
}

static void run_del(void)
{
    add_op(words[1], NULL, 0);
    commit_unless_open();
}

static void run_get(void)
{
    const char *key = format(SCRIPTED_PREFIX "%s", words[1]);
    const struct etcd_kv *kv = etcd_store_get(&node.etcd.store, key, strlen(key), INT64_MAX);
    char *value = kv != NULL ? format("%.*s", (int)kv->value_len, kv->value) : format("absent");
    for (char *at = strchr(value, '\n'); at != NULL; at = strchr(at, '\n'))
        *at = ';';
    RESULT("%s", value);
}

static void run_node(void)
{
    for (size_t i = 1; !is_word(i, "") && strchr(words[i], '=') == NULL; i++) {
        const char *address = option("address", format("10.0.0.%d:5380", words[i][0] - 'a' + 1));
        uint64_t incarnation = (LONE_WALL_MS + parse_ms(option("started", "0"))) << 20;
        add_op(format("nodes/%s", words[i]),
               format("address %s;token %s;incarnation %" PRIu64, address, option("token", "secret"), incarnation),
               OTHER_LEASE);
    }
    commit_unless_open();
}

/* Returns the path for step `i` of the option n=COUNT, which appends numbers to the first argument. */
static const char *numbered_path(uint64_t i)
{
    return option("n", NULL) != NULL ? format("%s%" PRIu64, words[1], i) : words[1];
}

static void run_instance(void)
{
    uint64_t n = number_option("n", 1);
    for (uint64_t i = 0; i < n; i++) {
        struct names names = split_path(numbered_path(i));
        add_op(format("instances/%s", numbered_path(i)),
               format("owner %s;state %s;service %s;id %s;address %s;port 80;%s", words[2], option("state", "passing"),
                      names.service, names.id, option("address", "192.0.2.1"), option("more", "")),
               0);
        if (foreign.n == 100 && i + 1 < n)
            run_commit();
    }
    if (!foreign.is_open)
        add_op("last", format("node %s;batch %" PRId64, words[2], node.etcd.store.revision), 0);
    commit_unless_open();
}

static void run_expire(void)
{
    const struct etcd_author by = {.now_us = node.trace.now_ms * 1000};
    etcd_store_revoke(&node.etcd.store, etcd_store_lease(&node.etcd.store, atoi(words[1])), &by);
}

static void run_restore(void)
{
    struct etcd_store old = node.etcd.store;
    etcd_store_restore(&node.etcd.store, &old, parse_ms(words[1]) * 1000, node.trace.now_ms * 1000,
                       number_option("cluster", old.cluster));
    etcd_store_fini(&old);
    node.etcd.next_event = node.etcd.store.revision + 1;
}

static void run_compact(void)
{
    node.etcd.store.compacted = node.etcd.store.revision;
}

static void run_member(void)
{
    size_t first = strtoul(words[1], NULL, 10);
    node.etcd.n_members = number_option("of", first + 1);
    for (size_t i = first; i < first + number_option("n", 1); i++)
        node.etcd.members[i] = (struct etcd_status){.header.member = i + 1,
                                                    .leader = 1,
                                                    .endpoint = format("etcd%zu", i),
                                                    .version = is_word(2, "down") ? NULL : "3.5",
                                                    .db_bytes = (int64_t)number_option("bytes", 0),
                                                    .is_restricted = is_word(2, "restricted"),
                                                    .has_no_space = is_word(2, "full")};
}

/* ── in place of a registry ── */

static uint8_t parse_state(const char *name)
{
    uint8_t state = STATE_STARTING;
    while (strcmp(instance_state_name(state), name) != 0)
        state++;
    return state;
}

static struct instance_spec *create_spec(const char *id)
{
    static const struct spec_limits limits = {.meta = KILOBYTES_MAX, .meta_bytes = 60 * 1024};
    struct meta meta[KILOBYTES_MAX];
    size_t n_meta = number_option("kilobytes", 0);
    size_t len;
    for (size_t i = 0; i < n_meta; i++)
        meta[i] = (struct meta){format("k%zu", i), expand("x*1000", &len)};
    const char *bound = option("bound", NULL);
    const struct spec_input in = {.id = id,
                                  .address = "192.0.2.1",
                                  .port = "80",
                                  .node = bound,
                                  .bound = bound != NULL ? ATTRIBUTE_FLAG_SET : NULL,
                                  .lease_ms = number_option("lease_ms", 0),
                                  .renew_timeout = option("renew_timeout", NULL),
                                  .meta = meta,
                                  .n_meta = n_meta};
    struct instance_spec *spec;
    must(spec_new(&in, &limits, &spec, NULL) == 0);
    return spec;
}

static uint8_t parse_reason(const char *name)
{
    uint8_t reason = 0;
    while (strcmp(change_kind_name(reason), name) != 0)
        reason++;
    return reason;
}

static uint64_t new_ticket(const char *path)
{
    must(node.n_tickets + 1 < LONE_TICKETS_MAX);
    node.n_tickets++;
    (void)snprintf(node.tickets[node.n_tickets], LONE_NAME_SIZE, "%s", path);
    return node.n_tickets;
}

static void submit_op(const struct store_op *op)
{
    int rc = store_cluster.submit(cluster_store(node.cluster), op);
    if (rc != 0)
        RESULT("%s", err_string(rc));
}

static void preload(const struct store_record *r)
{
    int rc = cluster_preload(node.cluster, r, number_option("revision", 0));
    if (rc != 0)
        RESULT("%s", err_string(rc));
}

static void submit_one(enum store_op_kind kind, const char *path)
{
    const struct names names = split_path(path);
    const struct known_record known = lone_node_record(&node, path);
    const struct actor actor = actor_parse(option("actor", NULL));
    struct store_op op = {.kind = kind,
                          .ticket = new_ticket(path),
                          .service = names.service,
                          .id = names.id,
                          .base = known.revision,
                          .state = parse_state(option("state", "passing")),
                          .hold_ms = parse_ms(option("hold", "0")),
                          .actor = actor.token[0] != '\0' ? &actor : NULL,
                          .report.note = option("note", NULL),
                          .report.check = option("check", NULL),
                          .report.status = check_status_parse(option("status", NULL)),
                          .is_deregistration = is_word(2, "deregisters"),
                          .prefers_takeover = is_word(2, "takeover")};
    if (option("base", NULL) != NULL)
        op.base = lone_node_parse_revision(&node, option("base", NULL));
    if (kind == STORE_PROXY || kind == STORE_STATE)
        op.remote_owner = known.owner;
    if (kind == STORE_DELETE)
        op.reason = parse_reason(option("reason", "deregistered"));
    if (kind == STORE_PUT || kind == STORE_STATE)
        op.spec = create_spec(names.id);
    submit_op(&op);
    spec_unref(op.spec);
}

static void submit(enum store_op_kind kind)
{
    for (uint64_t i = 0; i < number_option("n", 1); i++)
        submit_one(kind, numbered_path(i));
}

static void run_write(void)
{
    submit(STORE_PUT);
}

static void run_write_state(void)
{
    submit(STORE_STATE);
}

static void run_delete(void)
{
    submit(STORE_DELETE);
}

static void run_proxy(void)
{
    submit(STORE_PROXY);
}

static void run_sync(void)
{
    submit(STORE_SYNC);
}

/* Returns the override with the key in the first argument. The second is its value, unless it is to be deleted. */
static struct registry_setting parse_setting(void)
{
    struct registry_setting setting = {.kind = SETTING_OVERRIDE, .key = words[1]};
    if (!is_word(2, "deleted"))
        setting.value = expand(words[2], &setting.len);
    return setting;
}

static void run_write_setting(void)
{
    const struct registry_setting setting = parse_setting();
    const struct store_op op = {.kind = STORE_SETTING,
                                .ticket = new_ticket(setting.key),
                                .setting = &setting,
                                .base = lone_node_record(&node, setting.key).revision};
    submit_op(&op);
}

static void run_preload_setting(void)
{
    const struct registry_setting setting = parse_setting();
    preload(&(struct store_record){.setting = &setting});
}

static void run_records(void)
{
    struct buf text = {0};
    for (size_t i = 1; !is_word(i, ""); i++) {
        const struct known_record r = lone_node_record(&node, words[i]);
        if (r.revision != 0)
            buf_printf(&text, " %s=%s", words[i], r.owner != NULL ? r.owner->name : "-");
    }
    print_result(&text);
}

static void run_preload(void)
{
    const struct names names = split_path(words[1]);
    struct store_record r = {.service = names.service, .id = names.id, .state = parse_state(words[2])};
    if (!is_word(3, "without-spec"))
        r.spec = create_spec("x");
    preload(&r);
    spec_unref(r.spec);
}

static void run_kv_put(void)
{
    size_t len;
    const char *value = expand(words[2], &len);
    for (uint64_t i = 0; i < number_option("n", 1); i++) {
        const char *key = numbered_path(i);
        int rc = store_cluster.kv_put(cluster_store(node.cluster), key, value, len);
        if (rc != 0)
            RESULT("%s", err_string(rc));
    }
}

static int print_kv(void *text, const char *key, const void *value, size_t len)
{
    buf_printf(text, " %s=%.*s", key, (int)len, (const char *)value);
    return strcmp(key, option("stop", "")) == 0 ? ERR_IO : 0;
}

static void run_kv_load(void)
{
    struct buf text = {0};
    int rc = store_cluster.kv_load(cluster_store(node.cluster), print_kv, &text, NULL);
    print_flag(&text, rc != 0, "(stopped)");
    print_result(&text);
}

/* ── peers and probe targets ── */

static void run_peer(void)
{
    struct peer_behaviour *b = lone_node_set_peer(&node, words[1]);
    b->is_slow = is_word(2, "hangs") || is_word(2, "offline");
    if (is_word(2, "offline"))
        b->code = ERR_IO;
    else if (is_word(2, "hangs") || is_word(2, "refuses"))
        b->code = ERR_UNAVAILABLE;
    else if (!is_word(2, "replies"))
        b->code = parse_code(words[2]);
}

static void run_result(void)
{
    if (lone_node_end_probes(&node, words[1], check_status_parse(words[2]), words[3]) == 0)
        RESULT("no probe is running");
}

/* Computes the fingerprint of a check independently of the node, because it is part of the peer protocol. */
static uint64_t fingerprint(struct names names, const char *check)
{
    const char *const parts[] = {names.service, names.id, option("address", "192.0.2.1"), check};
    uint64_t hash = 80 << 16 | number_option("index", 0);
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        hash = hash_bytes(parts[i], strlen(parts[i]), hash);
    return hash;
}

/* Returns a response without events, in hexadecimal. */
static const char *empty_feed_response(void)
{
    static char hex[256];
    struct buf encoded = {0};
    feed_encode(&(struct feed_response){.epoch = lone_node_parse_revision(&node, "0.0")}, &encoded);
    must(!encoded.failed && 2 * encoded.len < sizeof(hex));
    ascii_to_hex(encoded.data, encoded.len, hex);
    buf_fini(&encoded);
    return hex;
}

static void run_from(void)
{
    static const char *const kinds[PEER_KINDS] = {"",       "probe",       "takeover", "verdict", "state", "ping",
                                                  "failed", "find-feeder", "watch",    "range",   "feed",  "heard"};
    struct proxy_request q = {.from = words[1], .service = "", .id = "", .serial = number_option("serial", 0)};
    while (!is_word(2, kinds[q.kind]))
        q.kind++;
    const struct names names = split_path(words[3]);
    if (q.kind == PEER_VERDICT) {
        q.status = (uint8_t)check_status_parse(words[3]);
        q.value = node.last_probe_request.value;
        q.serial = number_option("serial", node.last_probe_request.serial);
    } else if (q.kind == PEER_FAILED) {
        q.id = words[3];
        q.value = is_word(4, "offline");
    } else if (q.kind == PEER_FEED) {
        q.id = empty_feed_response();
        q.serial = number_option("serial", node.feed_serial);
    } else if (q.kind == PEER_PING) {
        q.value = number_option("value", 0);
        if (option("clock", NULL) != NULL)
            q.value = LONE_WALL_MS + node.trace.now_ms + (uint64_t)parse_signed_ms(option("clock", NULL));
        node.is_woken |= q.value != 0; /* The clock is chosen when an iteration begins. */
    } else if (q.kind == PEER_PROBE || q.kind == PEER_TAKEOVER) {
        q.value = fingerprint(names, words[4]);
    } else {
        q.status = (uint8_t)check_status_parse(words[4]);
        q.value = lone_node_parse_revision(&node, words[5]);
        q.finding = finding_rules[finding_parse(words[6])].number;
    }
    if (strchr(words[3], '/') != NULL) {
        q.service = names.service;
        q.id = names.id;
    }
    bool is_accepted = true;
    for (uint64_t i = 0; i < number_option("times", 1); i++)
        if (node.is_in_module)
            lone_module_receive(&q);
        else
            is_accepted = cluster_receive(node.cluster, &q);
    if (!is_accepted)
        RESULT("refused");
}

/* ── the module ── */

/* Returns the index of word `index` in the list, which ends with NULL. */
static unsigned choose(size_t index, const char *const choices[])
{
    unsigned i = 0;
    while (choices[i] != NULL && !is_word(index, choices[i]))
        i++;
    must(choices[i] != NULL);
    return i;
}

static void run_start_module(void)
{
    struct err e;
    size_t len;
    if (lone_node_start_module(&node, expand(words[1], &len), &e) != 0)
        RESULT("%s", e.text);
}

static void run_emit(void)
{
    static const enum module_event events[] = {
        MODULE_SELF_CHECK, MODULE_CERTIFICATE_CHECK, MODULE_ADDRESSES_CHANGED, MODULE_RETAKE, MODULE_FINISH,
        MODULE_LEAVE};
    static const char *const names[] = {"self-check", "certificates", "addresses", "retake", "finish", "leave", NULL};
    lone_module_event(events[choose(1, names)]);
}

static void run_upgrade(void)
{
    module_world.lifecycle.upgrade =
        choose(1, (const char *const[]){"none", "taking-over", "settling", "handed-over", NULL});
    module_world.lifecycle.replaces_loaded = module_world.lifecycle.upgrade == UPGRADE_TAKING_OVER;
}

static void run_stop(void)
{
    module_world.lifecycle.stop = is_word(1, "signal") ? STOP_SIGNAL : STOP_REPLACED;
    lone_module_stop();
}

static void run_reload(void)
{
    size_t len;
    lone_module_reload(expand(words[1], &len));
}

static void run_world(void)
{
    module_world.is_disk_failing = is_word(1, "disk-fails");
    module_world.is_disk_slow = is_word(1, "disk-hangs");
    module_world.are_threads_failing = is_word(1, "threads-fail");
    module_world.has_snapshot = is_word(1, "snapshot");
    module_world.snapshot_age_ms = atoi(option("age_ms", "0"));
    module_world.clock_lead_ms = number_option("clock_lead_ms", 0);
}

/* ── commands ── */

static const struct script_command {
    const char *name;
    void (*run)(void);
    bool is_in_iteration; /* It runs within an iteration of the node. */
} commands[] = {
    /* show | count | hide TOPIC...: see trace.h. All topics start hidden. Counts are printed after each command. */
    {"show", run_show, false},
    {"count", run_count, false},
    {"hide", run_hide, false},
    /* start [registry | only] [node= address= prefix= compact= quota= stale= imbalance= check= replaces=]
     * `only` frees it again. */
    {"start", run_start, false},
    {"at", run_at, false},             /* at SECONDS: runs until then */
    {"skip", run_skip, false},         /* skip SECONDS: the process is stopped until then */
    {"poll", run_poll, true},          /* poll on | off: whether the store's updates are taken */
    {"clock", run_clock, false},       /* clock SECONDS: by how much the host's wall clock is ahead from now on */
    {"renewing", run_renewing, false}, /* renewing [PATH...]: the clients that renew here at every full second */
    {"busy", run_busy, false},         /* busy on | off: whether the event loop keeps clients waiting */
    {"leave", run_leave, true},
    {"resign", run_resign, true},
    {"reclaim", run_reclaim, false},
    {"ns-offer", run_ns_offer, true}, /* ns-offer OFFER */

    {"status", run_status, true},
    {"recovering", run_recovering, false},
    {"revisions", run_revisions, true},
    {"counters", run_counters, false},
    {"nodes", run_nodes, false},
    {"saved-nodes", run_saved_nodes, false},
    {"members", run_members, false},
    {"stalled", run_stalled, false}, /* stalled SECONDS: whether the latest iteration may still acknowledge then */
    {"token", run_token, false},     /* token NODE [token=]: whether this node accepts the token of that one */

    {"etcd", run_etcd, false},   /* etcd serves | holds | delays | ERROR [CALL...] [key=]: see struct call_rule */
    {"watch", run_watch, false}, /* watch delivers | holds | drops | repeats REVISION | ends ERROR */
    {"begin", run_begin, false}, /* begin ... commit: the writes of other clients in between are one transaction */
    {"commit", run_commit, false},
    {"put", run_put, false}, /* put KEY VALUE [lease=99] */
    {"del", run_del, false},
    {"get", run_get, false},
    {"node", run_node, false},         /* node NAME... [address= token= started=SECONDS]: writes node keys */
    {"instance", run_instance, false}, /* instance PATH OWNER [state= address= more=FIELDS n=]: another node's write */
    {"expire", run_expire, false},     /* expire LEASE */
    {"restore", run_restore, false},   /* restore SECONDS [cluster=ID]: from a backup of that time */
    {"compact", run_compact, false},
    {"member", run_member, false}, /* member INDEX up | down | full | restricted [of=MEMBERS bytes= n=] */

    /* Each takes PATH [n=COUNT] and members of struct store_op, such as actor=. kilobytes= pads the instance. */
    {"write", run_write, true},
    {"write-state", run_write_state, true},
    {"delete", run_delete, true}, /* delete PATH [deregisters] */
    {"proxy", run_proxy, true},
    {"sync", run_sync, true},                   /* sync PATH [deregisters] */
    {"write-setting", run_write_setting, true}, /* write-setting KEY VALUE|deleted */
    {"preload-setting", run_preload_setting, true},
    {"preload-nodes", run_preload_nodes, true}, /* preload-nodes "NAME ADDRESS TOKEN..." */
    {"records", run_records, false},            /* records PATH...: those of them that exist, with their owners */
    {"preload", run_preload, true},  /* preload PATH STATE [without-spec] [revision=] [lease_ms= renew_timeout=] */
    {"kv-put", run_kv_put, true},    /* kv-put KEY [VALUE] [n=] */
    {"kv-load", run_kv_load, false}, /* kv-load [stop=KEY] */

    {"peer", run_peer, false},    /* peer NODE|* replies | refuses | hangs | offline | ERROR */
    {"result", run_result, true}, /* result PATTERN STATUS [OUTPUT]: ends the running probes */
    /* from NODE probe|takeover PATH CHECK [index= address=] | verdict STATUS |
     *           state PATH STATUS REVISION [FINDING] |
     *           failed NODE [offline] | ping [clock=SECONDS-AHEAD | value=] | feed | heard PATH;
     * all with [serial= times=] */
    {"from", run_from, true},

    {"start-module", run_start_module, false}, /* start-module [CONFIGURATION]: see lone_module.h */
    {"emit", run_emit, true},        /* emit self-check | certificates | addresses | retake | finish | leave */
    {"upgrade", run_upgrade, false}, /* upgrade none | taking-over | settling | handed-over */
    {"stop", run_stop, false},       /* stop signal | replaced */
    {"reload", run_reload, false},   /* reload CONFIGURATION */
    /* world works | disk-fails | disk-hangs | threads-fail | snapshot [age_ms=] [clock_lead_ms=] */
    {"world", run_world, false},
    {"module-status", lone_module_print_status, true},
    {"metrics", lone_module_print_metrics, true},
};

/* Splits the line into `words`, and removes the quotes. */
static void split(const char *line)
{
    char *to = format("%s", line);
    for (size_t i = 0; i < WORDS_MAX; i++) {
        bool is_quoted = false;
        words[i] = *line != '\0' ? to : "";
        if (*line == '\0')
            continue;
        for (; *line != '\0' && (is_quoted || *line != ' '); line++)
            if (*line == '"')
                is_quoted = !is_quoted;
            else
                *to++ = *line;
        *to++ = '\0';
        line += strspn(line, " ");
    }
}

static void run_command(void *arg, const char *line)
{
    split(line);
    const struct script_command *c = commands;
    const struct script_command *end = commands + sizeof(commands) / sizeof(commands[0]);
    while (c < end && !is_word(0, c->name))
        c++;
    if (c == end) {
        fprintf(stderr, "unknown command: %s\n", line);
        exit(99);
    }
    if (c->is_in_iteration)
        lone_node_begin(&node);
    c->run();
    if (c->is_in_iteration)
        lone_node_end(&node);
    lone_node_run(&node, node.trace.now_ms);
    trace_counts(&node.trace);
}

/* Runs the commands of a transcript, and returns the output, which is valid until the next call. Exits after a leak. */
static const char *play(const char *path, char *text)
{
    static char output[LONE_OUTPUT_MAX];
    long n_blocks = heap_live();
    lone_node_init(&node);
    renewing.n = busy_since_ms = 0;
    transcript_play(text, &node.trace.out, run_command, NULL);
    lone_node_fini(&node);
    arena_fini(&scratch);
    (void)snprintf(output, sizeof(output), "%s", buf_cstr(&node.trace.out));
    buf_fini(&node.trace.out);
    long n_leaked = heap_live() - n_blocks;
    if (n_leaked != 0) {
        fprintf(stderr, "%s: %ld blocks of memory have leaked\n", path, n_leaked);
        exit(1);
    }
    return output;
}

static bool replay(const char *path)
{
    char *expected = transcript_read(path);
    const char *actual = play(path, expected);
    bool is_ok = true;
    if (is_recording) {
        FILE *file = fopen(path, "w");
        must(file != NULL && fputs(actual, file) >= 0 && fclose(file) == 0);
    } else if (strcmp(expected, actual) != 0) {
        transcript_print_diff(path, expected, actual);
        is_ok = false;
    }
    free(expected);
    return is_ok;
}

int main(int argc, char **argv)
{
    is_recording = argc > 1 && strcmp(argv[1], "--record") == 0;
    return transcript_each("tests/sim/cluster_node", replay);
}
