#include "model/registry/setting/shared_config.h"

#include <string.h>

#include "base/minmax.h"
#include "model/registry/private.h"

#define DIGITS_MAX 18 /* fits the signed integers of RESP */

/* Reads `prefix` and a number at offset *at of the value, and advances past them. Returns 0 if they are not there. */
static uint64_t read_number(const struct registry_setting *s, const char *prefix, size_t *at)
{
    size_t start = *at + strlen(prefix);
    if (start > s->len || memcmp(s->value + *at, prefix, strlen(prefix)) != 0)
        return 0;
    uint64_t number = 0;
    size_t end = MIN(s->len, start + DIGITS_MAX);
    for (*at = start; *at < end && s->value[*at] >= '0' && s->value[*at] <= '9'; (*at)++)
        number = number * 10 + (uint64_t)(s->value[*at] - '0');
    return number;
}

int shared_config_decode(const struct registry_setting *s, struct shared_version *out, struct err *e)
{
    *out = (struct shared_version){.number = 0};
    if (strcmp(s->key, SHARED_CONFIG_KEY) != 0)
        return err_set(e, ERR_FORMAT, "unknown key of shared settings");
    if (s->value == NULL)
        return 0;
    size_t at = 0;
    out->number = read_number(s, SHARED_CONFIG_HEADER, &at);
    out->time_us = read_number(s, SHARED_CONFIG_TIME, &at);
    bool ends_line = at < s->len && s->value[at] == '\n';
    bool has_version = out->number != 0 && out->time_us != 0 && ends_line;
    if (!has_version || s->len > SETTING_VALUE_MAX)
        return err_set(e, ERR_FORMAT, "the shared settings lack a version or are too long");
    return 0;
}

const struct registry_setting *registry_shared_config(const struct registry *r, struct shared_version *version)
{
    const struct setting_entry *e = setting_entry_find(&r->settings, SETTING_CONFIG, SHARED_CONFIG_KEY);
    *version = (struct shared_version){.number = 0};
    if (e == NULL || e->stored == NULL)
        return NULL;
    *version = e->value.config;
    return e->stored;
}
