/* Verifies the local replica against etcd, because watches in some etcd versions lose events. About every AUDIT_MS, the
 * audit reads the number of instances and the keys modified since the previous audit, at the replica's revision. It
 * then does the same for the settings, and reads the node keys. A mismatch triggers a resync, which repairs and counts
 * the differences.
 *
 * A key that is updated during the request is not a mismatch. A key that is deleted during the request can no longer be
 * verified, so the next audit covers the same revisions again. */
#include "cluster/store/private.h"

#include <string.h>

#include "base/text/cstr.h"

#define AUDIT_MS  60000
#define AUDIT_MAX 10000 /* Maximum modified keys verified per audit; the rest are skipped. */
#define AUDITORS  10    /* Above this many nodes, the interval grows with their number. */

/* Copies the part of the key after the cluster's prefix and `directory` to `out`. Returns false if rollcall cannot have
 * written such a key. */
static bool copy_name(const struct cluster_store *s, const struct etcd_kv *kv, const char *directory, char out[KEY_MAX])
{
    size_t skipped = s->ctx->prefix_len + strlen(directory);
    if (kv->key_len <= skipped || kv->key_len - s->ctx->prefix_len >= KEY_MAX)
        return false;
    size_t len = kv->key_len - skipped;
    cstr_from_bytes(out, kv->key + skipped, len);
    return strlen(out) == len;
}

/* Starts to read the keys below `directory`, and marks the audit as pending. `range` supplies the other parameters. */
static void read_directory(struct cluster_store *s, const char *directory, struct etcd_range range,
                           etcd_range_done *done)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    char key[KEY_MAX], end[KEY_MAX];
    range.key = key;
    range.key_len = context_key(s->ctx, directory, "", key);
    range.end = end;
    range.end_len = etcd_prefix_end(key, range.key_len, end);
    s->audit.is_pending = true;
    etcd->vtable->range(etcd, &range, CALL_MS, done, s);
}

/* ── node keys ── */

/* Returns true if the valid node keys in the result are exactly those that the membership has. */
static bool do_nodes_match(const struct cluster_store *s, const struct etcd_range_result *result)
{
    char name[KEY_MAX];
    uint32_t n_valid = 0;
    for (size_t i = 0; i < result->n; i++) {
        const struct etcd_kv *kv = &result->kvs[i];
        if (!copy_name(s, kv, KEY_NODES, name))
            continue;
        if (strlen(name) > NODE_NAME_MAX || !node_key_is_valid(kv))
            continue;
        const struct node *n = node_find(s->membership, name);
        if (n == NULL || n->key_revision != kv->mod_revision)
            return false;
        n_valid++;
    }
    return n_valid == membership_session_count(s->membership);
}

/* Verifies the node keys, and triggers a resync if they differ from the membership. If this node wrongly considered a
 * peer dead, it would take over that peer's instances on every renewal. Node keys rarely change, so if one changed
 * during the request, the check is left to the next audit. */
static void on_nodes_read(void *arg, int code, const char *reason, const struct etcd_range_result *result)
{
    struct cluster_store *s = arg;
    s->audit.is_pending = false;
    context_record_outcome(s->ctx, code, reason);
    if (code != 0 || !replica_is_generation(s, s->audit.generation) || s->audit.has_node_changed)
        return;
    if (!do_nodes_match(s, result))
        replica_resync(s, "the local node list differs from etcd");
    context_wake(s->ctx);
}

/* Starts the last read of an audit, that of the node keys, and resets the stage for the next audit. */
static void read_nodes(struct cluster_store *s)
{
    s->audit.stage = AUDIT_INSTANCES;
    s->audit.has_node_changed = false;
    read_directory(s, KEY_NODES, (struct etcd_range){.revision = s->replica.received}, on_nodes_read);
}

/* ── instance and setting keys ── */

/* Verifies the result for a directory in which the replica has `n_keys`, and resets the audit to its first stage.
 * Returns true if the keys match. Returns false after an error or an intervening resync, or after a mismatch, which
 * triggers a resync. */
static bool verify_keys(struct cluster_store *s, int code, const char *reason, const struct etcd_range_result *result,
                        uint64_t n_keys)
{
    s->audit.is_pending = false;
    s->audit.stage = AUDIT_INSTANCES;
    context_record_outcome(s->ctx, code, reason);
    if (code != 0 || !replica_is_generation(s, s->audit.generation))
        return false;
    bool do_match = result->count == (int64_t)n_keys;
    for (size_t i = 0; i < result->n && do_match; i++)
        do_match = !event_is_missing(s, &result->kvs[i]);
    if (!do_match)
        replica_resync(s, "the local list of instances or settings differs from etcd");
    context_wake(s->ctx);
    return do_match;
}

/* Verifies the instance keys that an audit has read. If they match the replica, the audit continues with the
 * settings. */
static void on_instances_read(void *arg, int code, const char *reason, const struct etcd_range_result *result)
{
    struct cluster_store *s = arg;
    if (verify_keys(s, code, reason, result, s->audit.n_instances))
        s->audit.stage = AUDIT_SETTINGS;
}

/* Verifies the setting keys, after which the audit continues with the node keys. The next audit starts after the
 * verified revisions, unless a key was deleted meanwhile. */
static void on_settings_read(void *arg, int code, const char *reason, const struct etcd_range_result *result)
{
    struct cluster_store *s = arg;
    struct audit *audit = &s->audit;
    if (!verify_keys(s, code, reason, result, audit->n_settings))
        return;
    if (!audit->has_deletes)
        audit->from = audit->at;
    audit->stage = AUDIT_NODES;
}

/* Reads the number of keys below `directory`, and those that were modified in the audited revisions. */
static void read_modified(struct cluster_store *s, const char *directory, etcd_range_done *done)
{
    const struct etcd_range range = {
        .revision = s->audit.at, .min_mod_revision = s->audit.from + 1, .limit = AUDIT_MAX, .keys_only = true};
    read_directory(s, directory, range, done);
}

/* Records the replica's revision and its numbers of keys, and starts to read the instance keys at that revision. */
static void start_audit(struct cluster_store *s)
{
    struct audit *audit = &s->audit;
    audit->generation = s->replica.generation;
    audit->at = s->replica.received;
    audit->n_settings = s->keys.n_settings;
    audit->n_instances = s->keys.by_path.len - s->keys.n_settings;
    audit->has_deletes = false;
    read_modified(s, KEY_INSTANCES, on_instances_read);
}

/* Returns the interval between audits, which grows with the number of live nodes above AUDITORS. An audit makes etcd
 * read every instance and node, so a fixed interval would cost the square of the cluster size. */
static uint32_t interval_ms(const struct cluster_store *s)
{
    uint32_t n_sessions = membership_session_count(s->membership);
    if (n_sessions <= AUDITORS)
        return AUDIT_MS;
    return n_sessions * (AUDIT_MS / AUDITORS);
}

void audit_begin(struct cluster_store *s)
{
    struct audit *audit = &s->audit;
    if (!replica_is_watching(s) || s->keys.n_lost > 0 || audit->is_pending)
        return;
    if (!replica_is_generation(s, audit->generation))
        audit->stage = AUDIT_INSTANCES; /* A resync has overtaken the audit. */
    if (audit->stage == AUDIT_SETTINGS) {
        read_modified(s, KEY_SETTINGS "/", on_settings_read);
        return;
    }
    if (audit->stage == AUDIT_NODES) {
        read_nodes(s);
        return;
    }

    if (!context_due_or_schedule(s->ctx, audit->due_ms))
        return;
    bool is_just_loaded = audit->due_ms == 0;
    audit->due_ms = context_schedule_in(s->ctx, context_jitter(s->ctx, interval_ms(s)));
    if (!is_just_loaded)
        start_audit(s);
}
