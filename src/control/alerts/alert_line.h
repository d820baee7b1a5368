/* Defines the line format in which alert events are saved for a restarted server or the next cluster leader.
 *
 *     0 1 3588300000000002 1797715814000000 0 2 3 web a-1 http://:80/: connection refused
 *     │ │ └ number         └ time           │ │ └ registered       └ reason, after a tab
 *     │ └ severity                          │ └ served
 *     └ kind                                └ when the failure began, or 0
 *
 * A notice adds another tab and its details.
 *
 * In the history, the event of a lost instance follows a line with what the registry no longer knows. It ends with
 * the KEEPER if the client was silent.
 *
 *     lost a-1 10.0.0.5 80 remote:app1 */
#ifndef CONTROL_ALERTS_ALERT_LINE_H
#define CONTROL_ALERTS_ALERT_LINE_H

#include "base/buf.h"
#include "control/alerts/alert_event.h"

#define ALERT_LINE_MAX   1024
#define HISTORY_LINE_MAX 2048 /* also holds a notice */

/* Appends the event as one line, including the newline. */
void alert_line_write(const struct alert_event *event, struct buf *out);
/* Copies the first line of [*at, end) to `out`, and advances *at to the next one. An overlong line yields "". Returns
 * false if there is no complete line. */
bool alert_line_next(const char **at, const char *end, char *out, size_t size) MUST_CHECK;
/* Parses a line (without newline) in place; the strings in `out` point into it. Returns false if it is invalid. */
bool alert_line_parse(char *line, struct alert_event *out);

/* Appends the line of a lost instance, including the newline. */
void alert_line_write_lost(const struct instance_spec *spec, struct buf *out);
/* Returns a new spec with the ID, address, port and author in such a line, or NULL for any other line. */
struct instance_spec *alert_line_parse_lost(const char *line);

#endif
