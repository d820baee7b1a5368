/* Writes the registry's settings back to etcd after it was restored from a backup that lacks them or has an older
 * version.
 *
 * A lost instance is written again by its owner. A setting has none, so every node that has it tries, and the
 * compare-and-swap lets one of them win. */
#include "cluster/store/private.h"

#include "model/registry/setting/value.h"

#define REWRITE_MS 1000 /* Interval between attempts to write a lost setting. */

void settings_track_value(struct cluster_store *s, struct key *k, const char *value, size_t len)
{
    struct registry_setting setting;
    k->is_recoverable = value != NULL && setting_path_parse(k->path, &setting);
    if (!k->is_recoverable) { /* The registry deletes its value. */
        k->version = 0;
        return;
    }
    setting.value = value;
    setting.len = len;
    if (setting_version(&setting) >= k->version) {
        k->version = setting_version_floor(&setting);
        return;
    }
    k->is_lost = true; /* The registry keeps the newer value. */
    s->keys.n_lost++;
}

/* The key has no revision and no value to recover, so the initial load replaces or removes it. */
int settings_preload(struct cluster_store *s, const struct store_record *saved)
{
    union setting_value value;
    int rc = setting_decode(saved->setting, &value, NULL);
    if (rc != 0)
        return rc;
    char path[KEY_MAX];
    setting_path(saved->setting, path);
    struct key *k = key_find_or_add(s, path);
    k->version = setting_version_floor(saved->setting);
    updates_add(s, path, saved, 0, 1); /* The lowest public revision that is not 0. */
    return 0;
}

/* A node that learns late of a restore may have missed the deletion of a setting, and writing it again would undo that.
 * The nodes that were in time have recovered the settings by then. */
void settings_end_recovery_if_late(struct cluster_store *s)
{
    uint64_t epoch_start_us = s->epoch.offset; /* An epoch's offset is the wall clock at its start. */
    bool is_in_time = s->ctx->wall_us < epoch_start_us + epoch_recovery_ms(s) * 1000;
    if (is_in_time)
        return;
    LIST_FOR_EACH (struct key, k, &s->keys.settings, link)
        if (k->is_lost)
            k->is_recoverable = false;
}

void settings_rewrite_lost(struct cluster_store *s, size_t max)
{
    if (!context_due_or_schedule(s->ctx, s->adoption.rewrite_ms))
        return;
    s->adoption.rewrite_ms = context_schedule_in(s->ctx, REWRITE_MS);
    size_t n_started = 0;
    LIST_FOR_EACH (const struct key, k, &s->keys.settings, link) {
        if (n_started == max)
            return;
        if (!k->is_lost || write_find(s, k->path) != NULL)
            continue;
        updates_request_rewrite(s, k->path);
        n_started++;
    }
}
