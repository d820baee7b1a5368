#include "registry/setting/shared_config.h"

#include <string.h>

#include "base/must.h"
#include "registry/setting/write.h"

#define HEADER_LEN (sizeof(SHARED_CONFIG_HEADER) - 1)
#define DIGITS_MAX 18 /* fits the signed integers of RESP */

/* Returns the version in the first line, or 0 if that line is invalid. */
static uint64_t read_version(const char *text, size_t len)
{
    if (len < HEADER_LEN || memcmp(text, SHARED_CONFIG_HEADER, HEADER_LEN) != 0)
        return 0;
    uint64_t version = 0;
    for (size_t i = HEADER_LEN; i < len && i <= HEADER_LEN + DIGITS_MAX; i++) {
        if (text[i] == '\n')
            return version;
        if (text[i] < '0' || text[i] > '9')
            return 0;
        version = version * 10 + (uint64_t)(text[i] - '0');
    }
    return 0;
}

int shared_config_decode(const struct registry_setting *s, uint64_t *version, struct err *e)
{
    *version = 0;
    if (strcmp(s->key, SHARED_CONFIG_KEY) != 0)
        return err_set(e, ERR_FORMAT, "unknown key of shared settings");
    if (s->value == NULL)
        return 0;
    *version = read_version(s->value, s->len);
    if (*version == 0 || s->len > SETTING_VALUE_MAX)
        return err_set(e, ERR_FORMAT, "the shared settings lack a version or are too long");
    return 0;
}

const struct registry_setting *registry_shared_config(const struct registry *r, uint64_t *version)
{
    const struct setting_entry *e = setting_entry_find(&r->settings, SETTING_CONFIG, SHARED_CONFIG_KEY);
    *version = 0;
    if (e == NULL || e->stored == NULL)
        return NULL;
    *version = e->value.config_version;
    return e->stored;
}

/* ── the handler for SETTING_CONFIG ── */

const struct setting_handler shared_config_handler = {
    .conflict = "another client has just changed the shared settings; try again"};

int shared_config_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    const struct registry_setting setting = {
        .kind = SETTING_CONFIG, .key = SHARED_CONFIG_KEY, .value = ev->u.config.text, .len = ev->u.config.len};
    must(read_version(setting.value, setting.len) != 0);
    return setting_submit(r, ev, &setting, now_ms, out);
}
