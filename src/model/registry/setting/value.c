/* Validates and decodes a stored setting according to its kind: an operator's override, the shared configuration or an
 * access token. */
#include "model/registry/setting/value.h"

#include <string.h>

#include "base/must.h"

/* The key names services, as a pattern. The feature that uses the value validates it. */
static int check_opaque(const struct registry_setting *s, struct err *e)
{
    size_t key_len = strspn(s->key, "abcdefghijklmnopqrstuvwxyz0123456789-.*");
    bool is_valid_key = key_len > 0 && key_len <= SERVICE_NAME_MAX && s->key[key_len] == '\0';
    if (!is_valid_key || s->len > OPAQUE_VALUE_MAX)
        return err_set(e, ERR_FORMAT, "invalid key or overlong value of a %s", setting_kind_name(s->kind));
    return 0;
}

int setting_decode(const struct registry_setting *s, union setting_value *out, struct err *e)
{
    switch (s->kind) {
    case SETTING_OVERRIDE:
        return override_decode(s, &out->override, e);
    case SETTING_CONFIG:
        return shared_config_decode(s, &out->config, e);
    case SETTING_TOKEN:
        return token_decode(s, &out->token, e);
    case SETTING_DISMISSAL:
    case SETTING_SILENCE:
        return check_opaque(s, e);
    case N_SETTING_KINDS:
        break;
    }
    return err_set(e, ERR_FORMAT, "unknown kind of setting");
}

char *setting_service(const struct registry_setting *s, char out[SERVICE_NAME_MAX + 1])
{
    struct override override;
    out[0] = '\0';
    if (s->kind != SETTING_OVERRIDE)
        return out;
    if (override_decode(s, &override, NULL) == 0)
        strcpy(out, override.service);
    return out;
}

uint64_t setting_version(const struct registry_setting *s)
{
    union setting_value value;
    bool has_versions = s->kind == SETTING_TOKEN || s->kind == SETTING_CONFIG;
    if (!has_versions || setting_decode(s, &value, NULL) != 0)
        return 0;
    return s->kind == SETTING_TOKEN ? value.token.time_us : value.config.time_us;
}

/* The first shared settings have replaced no others. They are those of a new cluster, and must give way when it is
 * restored from the snapshot of a lost one. */
uint64_t setting_version_floor(const struct registry_setting *s)
{
    struct shared_version version;
    if (s->kind == SETTING_CONFIG && shared_config_decode(s, &version, NULL) == 0 && version.number == 1)
        return 0;
    return setting_version(s);
}

const char *setting_event_name(const struct registry_setting *s)
{
    union setting_value value;
    int rc = setting_decode(s, &value, NULL);
    must(rc == 0);
    bool is_deletion = s->value == NULL;
    switch (s->kind) {
    case SETTING_OVERRIDE:
        return override_event_name(&value.override, is_deletion);
    case SETTING_CONFIG:
        return is_deletion ? "config_removed" : "config_applied";
    case SETTING_TOKEN:
        return token_event_name(&value.token, is_deletion);
    case SETTING_DISMISSAL:
        return "alerts_dismissed";
    case SETTING_SILENCE:
        return is_deletion ? "silence_removed" : "silence_saved";
    case N_SETTING_KINDS:
        break;
    }
    return "";
}
