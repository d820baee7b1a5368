/* Renders an alert notification as plain text and for mail, syslog, chat services and Alertmanager. Performs no I/O.
 *
 * Names and check output are untrusted. They are sanitised so that they cannot inject headers, lines or terminal
 * control sequences. */
#ifndef CONTROL_NOTIFY_TEXT_H
#define CONTROL_NOTIFY_TEXT_H

#include "control/notify/message.h"
#include "control/notify/options.h"

#define NOTIFY_SUMMARY_MAX 60 /* including the NUL; keeps a mail subject within 70 characters */

/* Writes a one-line ASCII summary, such as "web: 3 of 5 instances critical". Returns `out`. */
char *notify_summary(const struct notify_message *m, char out[NOTIFY_SUMMARY_MAX]);
/* Appends the human-readable message as newline-terminated lines. Lists at most `max` events and `max` services. */
void notify_text(const struct notify_message *m, size_t max, struct buf *out);
/* Appends the summary and as many events as fit in one syslog line, without a newline. */
void notify_line(const struct notify_message *m, struct buf *out);

struct notify_mail {
    const char *from; /* all addresses must have been validated by the configuration parser */
    const char *const *to;
    size_t n_to;
};
/* Appends an RFC 5322 message in ASCII with CRLF line endings. No line begins with a dot. */
void notify_mail(const struct notify_message *m, const struct notify_mail *mail, struct buf *out);
/* Appends the webhook request body in the format configured in `to`. */
void notify_body(const struct notify_message *m, const struct config_notify *to, struct buf *out);

#endif
