#include "tests/sim/etcd_log.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

const char *etcd_log_field(const struct etcd_kv *kv, const char *name, char out[32])
{
    size_t len = strlen(name);
    out[0] = '\0';
    for (size_t at = 0, end; at < kv->value_len && kv->value[at] != '\n'; at = end + 1) {
        for (end = at; end < kv->value_len && kv->value[end] != '\n';)
            end++;
        if (end - at > len && memcmp(kv->value + at, name, len) == 0 && kv->value[at + len] == ' ')
            (void)snprintf(out, 32, "%.*s", (int)(end - at - len - 1), kv->value + at + len + 1);
    }
    return out;
}

uint64_t etcd_log_number(const struct etcd_kv *kv, const char *name)
{
    char text[32];
    return strtoull(etcd_log_field(kv, name, text), NULL, 10);
}

bool etcd_log_is_instance(const struct etcd_change *c)
{
    char text[32];
    return c != NULL && !c->is_delete && etcd_log_field(&c->kv, "owner", text)[0] != '\0';
}

static bool has_key_suffix(const struct etcd_kv *kv, const char *suffix)
{
    size_t len = strlen(suffix);
    return kv->key_len >= len && memcmp(kv->key + kv->key_len - len, suffix, len) == 0;
}

enum change_kind etcd_log_reason(const struct etcd_store *s, const struct etcd_change *c)
{
    const struct etcd_change *at = c;
    while (at > s->log && at[-1].kv.mod_revision == c->kv.mod_revision)
        at--;
    for (; at < s->log + s->n && at->kv.mod_revision == c->kv.mod_revision; at++)
        if (has_key_suffix(&at->kv, "/last"))
            return (enum change_kind)etcd_log_number(&at->kv, "reason");
    return CHANGE_REGISTERED;
}
