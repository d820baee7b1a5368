/* Validates and decodes a stored setting according to its kind: an operator's override, the shared configuration or an
 * access token. */
#ifndef MODEL_REGISTRY_SETTING_VALUE_H
#define MODEL_REGISTRY_SETTING_VALUE_H

#include "model/registry/override/override.h"
#include "model/registry/setting/setting.h"
#include "model/registry/setting/shared_config.h"
#include "model/registry/token/token.h"

/* One member per enum setting_kind. */
union setting_value {
    struct override override;
    struct shared_version config;
    struct stored_token token;
};

/* Validates and decodes an untrusted setting. Of a deletion, it decodes only the key. Returns 0 or ERR_FORMAT. */
int setting_decode(const struct registry_setting *s, union setting_value *out, struct err *e) MUST_CHECK;
/* Finds the folded name of the service that a valid setting concerns, or "" if it concerns no single service. A client
 * may see changes of the setting only if it may read that service, or all services. Returns `out`. */
char *setting_service(const struct registry_setting *s, char out[SERVICE_NAME_MAX + 1]);
/* Returns a number that increases with each change of a valid setting's key, or 0 for a deletion or a kind without
 * versions. */
uint64_t setting_version(const struct registry_setting *s);
/* Returns the lowest version that may replace a valid setting. A cluster node that finds a lower one in etcd stores its
 * own value again. */
uint64_t setting_version_floor(const struct registry_setting *s);
/* Returns the name of the event that a valid setting or its deletion is, for the log and the audit trail. */
const char *setting_event_name(const struct registry_setting *s);

/* Returns whether the setting's value may hold secrets. Watchers do not see its changes. The log and the history show
 * only a summary, and the history only to admins. */
static inline bool setting_is_private(const struct registry_setting *s)
{
    return s->kind != SETTING_OVERRIDE;
}

#endif
