/* A message for people, and in the forms that others expect: mail, syslog, chat rooms, Alertmanager. Pure.
 *
 * Names, and above all what checks have said, come from the network. No byte of them can end a header, begin a line, or
 * talk to a terminal. */
#ifndef NOTIFY_TEXT_H
#define NOTIFY_TEXT_H

#include "notify/message.h"
#include "notify/options.h"

#define NOTIFY_SUMMARY_MAX 60 /* with its NUL: a subject of 70 characters */

/* "web: 3 of 5 instances critical": ASCII, one line. Returns out. */
char *notify_summary(const struct notify_message *m, char out[NOTIFY_SUMMARY_MAX]);
/* What an operator wants to know at night, in a few lines that end with '\n'; at most `max` notices are listed, and as
 * many services. */
void notify_text(const struct notify_message *m, size_t max, struct buf *out);
/* The summary and the reasons, as many as fit in a line of syslog, without its end. */
void notify_line(const struct notify_message *m, struct buf *out);

struct notify_mail {
    const char *from; /* addresses as the configuration lets them pass */
    const char *const *to;
    size_t n_to;
};
/* RFC 5322, ASCII only, with CRLF. No line begins with a dot. */
void notify_mail(const struct notify_message *m, const struct notify_mail *mail, struct buf *out);
/* What the webhook `to` gets, in its format. */
void notify_body(const struct notify_message *m, const struct config_notify *to, struct buf *out);

#endif
