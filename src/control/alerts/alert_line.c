/* Formats and parses the lines in which alert events are saved. Saved lines may have been edited by hand, so they are
 * parsed as untrusted input. */
#include "control/alerts/alert_line.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "model/spec/author.h"

#define NO_NAME "-"

void alert_line_write(const struct alert_event *event, struct buf *out)
{
    const char *service = event->service != NULL ? event->service : NO_NAME;
    const char *subject = cstr_or_empty(event->subject);
    buf_printf(out, "%d %d %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu32 " %" PRIu32 " %s %s\t%s", (int)event->kind,
               (int)event->severity, event->number, event->wall_us, event->since_us, event->n_served,
               event->n_registered, service, subject, event->reason);
    if (event->details != NULL) {
        buf_putc(out, '\t');
        buf_puts(out, event->details);
    }
    buf_putc(out, '\n');
}

bool alert_line_next(const char **at, const char *end, char *out, size_t size)
{
    if (*at == end)
        return false;
    const char *newline = memchr(*at, '\n', (size_t)(end - *at));
    if (newline == NULL)
        return false;
    size_t len = (size_t)(newline - *at);
    if (len >= size)
        len = 0;
    cstr_from_bytes(out, *at, len);
    *at = newline + 1;
    return true;
}

static bool has_valid_names(const struct alert_event *event)
{
    if (event->kind == NOTICE_INSTANCE && !alert_event_is_about_instance(event))
        return false;
    if (event->service == NULL) /* The subject of an alert is then a component of the server. */
        return (event->subject == NULL) == alert_kind_is_notice(event->kind);
    if (stored_service_name_check(event->service, NULL) != 0)
        return false;
    if (alert_event_is_about_instance(event))
        return instance_id_check(event->subject, NULL) == 0;
    if (event->subject == NULL || strcmp(event->subject, SHORTAGE_OF_INSTANCES) == 0)
        return true;
    const char *tag = ascii_after_prefix(event->subject, SHORTAGE_OF_TAG);
    return tag != NULL && tag_is_name(tag);
}

bool alert_line_parse(char *line, struct alert_event *out)
{
    unsigned kind, severity;
    int numbers_len = 0;
    *out = (struct alert_event){0};
    int n_numbers =
        sscanf(line, "%u %u %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu32 " %" SCNu32 " %n", &kind, &severity,
               &out->number, &out->wall_us, &out->since_us, &out->n_served, &out->n_registered, &numbers_len);
    if (n_numbers != 7 || numbers_len == 0)
        return false;
    if (kind > NOTICE_PRIVATE || severity > SEVERITY_CRITICAL)
        return false;

    char *service = line + numbers_len;
    char *space = strchr(service, ' ');
    if (space == NULL)
        return false;
    char *subject = space + 1;
    char *tab = strchr(subject, '\t');
    if (tab == NULL)
        return false;
    *space = '\0';
    *tab = '\0';

    out->kind = (enum alert_kind)kind;
    out->severity = (enum alert_severity)severity;
    if (strcmp(service, NO_NAME) != 0)
        out->service = service;
    if (subject[0] != '\0')
        out->subject = subject;
    out->reason = tab + 1;
    if (alert_kind_is_notice(out->kind)) {
        tab = strchr(tab + 1, '\t');
        if (tab == NULL)
            return false;
        *tab = '\0';
        out->details = tab + 1;
    }
    return has_valid_names(out);
}

void alert_line_write_lost(const struct instance_spec *spec, struct buf *out)
{
    char address[ADDRESS_TEXT_MAX];
    buf_printf(out, "lost %s %s %u %s", spec->id, spec_address(spec, address), spec->port, spec_author(spec));
    if (spec_has_keeper(spec) && spec_is_silent(spec))
        buf_printf(out, " %s", attribute_text(spec, ATTRIBUTE_KEEPER));
    buf_putc(out, '\n');
}

struct instance_spec *alert_line_parse_lost(const char *line)
{
    char id[256], address[256], port[256], author[256], keeper[256] = "";
    if (sscanf(line, "lost %255s %255s %255s %255s %255s", id, address, port, author, keeper) < 4)
        return NULL;
    struct spec_input input = {.id = id, .address = address, .port = port, .author = author};
    if (keeper[0] != '\0') {
        input.keeper = keeper;
        input.silent = SILENT_UNPROBED;
    }
    struct instance_spec *spec;
    return spec_new(&input, &spec_default_limits, &spec, NULL) == 0 ? spec : NULL;
}
