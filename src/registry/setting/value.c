/* Passes a setting to the decoder of its kind. */
#include "registry/setting/value.h"

#include <string.h>

#include "base/must.h"
#include "registry/setting/shared_config.h"

int setting_decode(const struct registry_setting *s, union setting_value *out, struct err *e)
{
    switch (s->kind) {
    case SETTING_OVERRIDE:
        return override_decode(s, &out->override, e);
    case SETTING_CONFIG:
        return shared_config_decode(s, &out->config_version, e);
    case SETTING_TOKEN:
        return token_decode(s, &out->token, e);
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
    struct stored_token token;
    if (s->kind != SETTING_TOKEN || token_decode(s, &token, NULL) != 0)
        return 0;
    return token.time_us;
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
    case N_SETTING_KINDS:
        break;
    }
    return "";
}
