/* Writes operators' settings, such as overrides and access tokens, to the store, and applies those that arrive from the
 * store. */
#ifndef MODEL_REGISTRY_SETTING_WRITE_H
#define MODEL_REGISTRY_SETTING_WRITE_H

#include "model/registry/private.h"

/* What the write path needs to know about one kind of setting. Any member may be NULL. */
struct setting_handler {
    /* Returns the setting to store if a client requests `requested` while the key has the value `current`. The caller
     * frees it. */
    struct registry_setting *(*merge)(const struct registry_setting *requested, const union setting_value *current);
    /* The message with which a request fails if the key gets another value before its write. */
    const char *conflict;
    /* Reports that a setting has been changed to `value`, or that one with this value has been deleted. */
    void (*changed)(struct registry *r, const union setting_value *value);
    /* Returns the seconds until caches have dropped the DNS records that `value` withdraws, or 0. */
    uint32_t (*safe_s)(const struct registry *r, const union setting_value *value, uint64_t now_ms);
};

/* Handles EVENT_CONFIG. */
void shared_config_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out);

/* Writes or deletes a setting for the client of `ev`, and replies after the commit, or at once with ERR_BADARG if the
 * setting cannot be decoded. In a cluster, the client must first have waited for EVENT_SYNC, because a request that
 * changes nothing is answered from the local replica. */
void setting_submit(struct registry *r, const struct event *ev, const struct registry_setting *s, uint64_t now_ms,
                    struct effects *out);
/* Returns whether an update of the store concerns a setting, and must be passed to setting_store_event. */
bool update_concerns_setting(const struct registry *r, const struct store_update *update);
/* Handles an update of the store that concerns a setting: another node's write, a setting that the store has lost and
 * that must be written again, or the result of a local write. */
void setting_store_event(struct registry *r, const struct store_update *update, uint64_t now_ms, struct effects *out);
/* Installs a stored setting at startup. Returns 0 or ERR_FORMAT. */
int setting_restore(struct registry *r, const struct registry_setting *s) MUST_CHECK;
/* Frees all settings and their writes at shutdown. */
void settings_free(struct registry *r);

#endif
