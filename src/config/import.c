/* The type of [etcd] import and export: how programs write to etcd, and where. */
#include <string.h>

#include "config/option.h"

#define WHERE_MAX sizeof(((struct config_import *)NULL)->where)

static const char *const forms[] = {
    [IMPORT_SKYDNS] = "skydns", [IMPORT_ENDPOINTS] = "endpoints", [IMPORT_PLAIN] = "plain"};

/* "plain:/svc", "plain:=user_service|video_service" */
static int import_parse(const char *text, struct config_import *out, struct err *e)
{
    size_t form = 0, len = strcspn(text, ":");
    while (form < sizeof(forms) / sizeof(forms[0]) &&
           (strlen(forms[form]) != len || strncmp(forms[form], text, len) != 0))
        form++;
    if (form == sizeof(forms) / sizeof(forms[0]) || text[len] == '\0')
        return err_set(e, ERR_BADARG,
                       "\"%.60s\" should be skydns:, endpoints: or plain: with the beginning of the keys behind it, as "
                       "skydns:/skydns",
                       text);
    const char *where = text + len + 1;
    *out = (struct config_import){.form = (enum config_import_form)form, .is_names = where[0] == '='};
    if (out->is_names && out->form == IMPORT_SKYDNS)
        return err_set(e, ERR_BADARG,
                       "\"%.60s\": SkyDNS has no keys that are names of services alone; skydns:/skydns is expected",
                       text);
    where += out->is_names;
    if (where[0] == '\0' || where[0] == '|' || strlen(where) >= WHERE_MAX || strstr(where, "||") != NULL)
        return err_set(e, ERR_BADARG, "\"%.60s\": 1 to %zu bytes are expected behind the colon, as %s", text,
                       WHERE_MAX - 1, out->is_names ? "plain:=user_service|video_service" : "plain:/svc");
    if (strpbrk(where, out->is_names ? " =/" : " =|") != NULL)
        return err_set(e, ERR_BADARG,
                       "\"%.60s\" should be the beginning of keys, as plain:/svc, or names of services that are keys "
                       "themselves, as plain:=user_service|video_service",
                       text);
    strcpy(out->where, where);
    return 0;
}

static int import_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    return import_parse(element, (struct config_import *)option_field(row, base) + i, e);
}

static int imports_set(const struct option *row, const char *value, void *base, struct err *e)
{
    memset(option_field(row, base), 0, sizeof(struct config_import) * CONFIG_LIST_MAX);
    return option_list(row, value, base, import_each, (size_t *)(void *)((char *)base + row->count_offset), e);
}

static bool imports_is_equal(const struct option *row, const void *a, const void *b)
{
    return memcmp(option_field_const(row, a), option_field_const(row, b),
                  sizeof(struct config_import) * CONFIG_LIST_MAX) == 0;
}

const struct option_type option_imports = {"imports", imports_set, imports_is_equal, NULL};
