/* Notices as lines of text, for who goes on after this process or node.
 *
 *     0 1 3588300000000002 1797715814000000 0 2 3 web a-1 http://:80/: connection refused
 *     │ │ └ number         └ time           │ │ └ registered       └ why, behind a tab
 *     │ └ severity                          │ └ served
 *     └ kind                                └ since when, if it is over */
#ifndef NOTIFY_ALERT_LINE_H
#define NOTIFY_ALERT_LINE_H

#include "base/buf.h"
#include "notify/alert_event.h"

#define NOTICE_LINE_MAX 1024

/* With its newline. */
void notice_line_write(const struct notice *n, struct buf *out);
/* The line at `at`, which ends before `end`, as a string; one that is too long is "". Returns where the next one
 * begins; NULL: there was none. */
const char *notice_line_next(const char *at, const char *end, char out[NOTICE_LINE_MAX]) MUST_CHECK;
/* Without its newline; it is changed, and the names point into it. False: it is none. */
bool notice_line_read(char *line, struct notice *out);

#endif
