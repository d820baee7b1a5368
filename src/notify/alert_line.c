/* Saved lines may have been edited by hand or written by another version, so they are parsed as untrusted input. */
#include "notify/alert_line.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define NO_NAME "-"

void alert_line_write(const struct alert_event *n, struct buf *out)
{
    buf_printf(out, "%d %d %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu32 " %" PRIu32 " %s %s\t%s\n", (int)n->kind,
               (int)n->severity, n->number, n->wall_us, n->since_us, n->n_served, n->n_registered,
               n->service != NULL ? n->service : NO_NAME, n->subject != NULL ? n->subject : "", n->reason);
}

const char *alert_line_next(const char *at, const char *end, char out[ALERT_LINE_MAX])
{
    const char *newline = at < end ? memchr(at, '\n', (size_t)(end - at)) : NULL;
    if (newline == NULL)
        return NULL;
    size_t len = (size_t)(newline - at) < ALERT_LINE_MAX ? (size_t)(newline - at) : 0;
    memcpy(out, at, len);
    out[len] = '\0';
    return newline + 1;
}

bool alert_line_parse(char *line, struct alert_event *out)
{
    unsigned kind, severity;
    int at = 0;
    *out = (struct alert_event){0};
    if (sscanf(line, "%u %u %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu32 " %" SCNu32 " %n", &kind, &severity,
               &out->number, &out->wall_us, &out->since_us, &out->n_served, &out->n_registered, &at) != 7 ||
        at == 0)
        return false;
    char *service = line + at, *subject = strchr(service, ' '),
         *reason = subject != NULL ? strchr(subject, '\t') : NULL;
    if (reason == NULL || kind >= ALERT_KINDS || severity > SEVERITY_CRITICAL)
        return false;
    *subject++ = *reason++ = '\0';
    out->kind = (enum alert_kind)kind;
    out->severity = (enum alert_severity)severity;
    out->service = strcmp(service, NO_NAME) != 0 ? service : NULL;
    out->subject = subject[0] != '\0' ? subject : NULL;
    out->reason = reason;
    return out->service == NULL ? out->subject != NULL
                                : service_name_check(service, NULL) == 0 &&
                                      (out->subject == NULL || instance_id_check(subject, NULL) == 0);
}
