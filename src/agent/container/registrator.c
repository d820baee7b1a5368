/* Warns of a container's SERVICE_ settings for the tool registrator, and names the labels that replace them.
 *
 * A setting is such as SERVICE_TAGS=a or SERVICE_80_TAGS=a. Only known ones are printed, because other variables may
 * hold secrets. */
#include "agent/container/registrator.h"

#include <stdio.h>
#include <string.h>

#include "agent/container/objects.h"
#include "base/array.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"

#define SETTING_MAX  160 /* bytes that are shown */
#define WARNINGS_MAX 8

static const struct equivalent {
    const char *name, *label;
    const char *scheme; /* of a check, whose path is the setting's value */
    const char *value;  /* replaces the setting's, unless it is NULL */
} equivalents[] = {
    {.name = "NAME=", .label = "rollcall.service"},
    {.name = "TAGS=", .label = "rollcall.tags"},
    {.name = "IGNORE=", .label = "rollcall.ignore", .value = "true"},
    {.name = "CHECK_HTTP=", .label = "rollcall.check", .scheme = "http"},
    {.name = "CHECK_HTTPS=", .label = "rollcall.check", .scheme = "https"},
    {.name = "CHECK_TCP=", .label = "rollcall.check", .scheme = "tcp", .value = ""},
};

struct advice {
    json_t *labels;
    struct buf *warnings;
    unsigned n_warnings;
    bool has_main_port;
};

static void write_labels(struct advice *a, const struct equivalent *row, unsigned port, const char *value)
{
    if (row->scheme != NULL) {
        buf_printf(a->warnings, "%s=%s://", row->label, row->scheme);
        if (port != 0)
            buf_printf(a->warnings, ":%u", port);
        buf_puts(a->warnings, value);
    } else if (port == 0 || strcmp(row->name, "NAME=") != 0) {
        buf_printf(a->warnings, "%s=%s", row->label, value);
    } else if (a->has_main_port) { /* A container has only one service. */
        buf_printf(a->warnings, "rollcall.port.%s=%u", value, port);
    } else {
        buf_printf(a->warnings, "%s=%s and rollcall.port=%u", row->label, value, port);
        a->has_main_port = true;
    }
}

static void advise(struct advice *a, char *setting)
{
    setting[strcspn(setting, "\n")] = '\0';
    const char *name = ascii_after_prefix(setting, "SERVICE_");
    if (name == NULL || a->n_warnings == WARNINGS_MAX)
        return;

    uint64_t port = 0;
    if (number_scan(&name, UINT16_MAX, &port) && *name == '_')
        name++;

    for (const struct equivalent *row = equivalents; row < equivalents + ARRAY_LEN(equivalents); row++) {
        const char *value = ascii_after_prefix(name, row->name);
        if (value == NULL || *value == '\0')
            continue;
        bool ignores_one_port = port != 0 && strcmp(row->name, "IGNORE=") == 0;
        if (ignores_one_port || json_object_get(a->labels, row->label) != NULL)
            continue;
        buf_printf(a->warnings, "registrator's %.*s is ignored; set the label ", (int)strcspn(setting, "="), setting);
        write_labels(a, row, (unsigned)port, row->value != NULL ? row->value : value);
        buf_putc(a->warnings, '\n');
        a->n_warnings++;
    }
}

void registrator_warn(const json_t *container, struct buf *warnings)
{
    struct advice a = {.labels = object_child(container, "Config", "Labels"), .warnings = warnings};
    char setting[SETTING_MAX + 1];
    size_t i;
    const char *key;
    const json_t *value;
    json_array_foreach (object_child(container, "Config", "Env"), i, value) {
        snprintf(setting, sizeof(setting), "%s", cstr_or_empty(json_string_value(value)));
        advise(&a, setting);
    }
    json_object_foreach (a.labels, key, value) {
        snprintf(setting, sizeof(setting), "%s=%s", key, object_text(a.labels, key));
        advise(&a, setting);
    }
}

bool registrator_is_used(const json_t *container)
{
    struct buf warnings = {0};
    registrator_warn(container, &warnings);
    bool is_used = warnings.len > 0;
    buf_fini(&warnings);
    return is_used;
}
