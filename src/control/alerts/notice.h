/* Notices are the events of the history that are no alerts: the changes of instances and settings, and the failures
 * whose alert comes later or never. A notice has a kind of its own, and keeps the fields that struct alert_event lacks
 * in `details`, each followed by a tab. A number follows '#', and a text '=':
 *
 *     event=host_drained→host=10.0.0.5→reason=new disk→token=ops→client=10.0.0.9→interface=resp→
 *
 * The first is the name of the event. A notice never has a secret. Control thread only. */
#ifndef CONTROL_ALERTS_NOTICE_H
#define CONTROL_ALERTS_NOTICE_H

#include "base/writer.h"
#include "control/alerts/alert_event.h"

#define NOTICE_VALUE_MAX 400 /* including the NUL; a longer text is cut */

/* The names that are no kind of change. */
#define NOTICE_FAILING   "failing"   /* A healthy instance has failed, but raises no alert yet. */
#define NOTICE_RECOVERED "recovered" /* It is healthy again, and has raised none. */
#define NOTICE_SILENT    "silent"    /* Its client has stopped renewing it. */
#define NOTICE_HEARD     "heard"     /* That client is back. */
/* Not in the history: the first item of a reply for a period that begins before the history is complete. */
#define NOTICE_INCOMPLETE "history_incomplete"

/* Adds a setting's change to the history, if a client has made it. Call it for every EFFECT_SETTING. */
void notice_setting(struct alert_tracker *tracker, const struct setting_change *x, uint64_t wall_us);

/* Copies a detail to `out`, or "" if the notice lacks it. Returns `out`. */
char *notice_detail(const struct alert_event *notice, const char *key, char out[NOTICE_VALUE_MAX]);
/* Returns true if the event, which may be of any kind, is a notice with this name. */
bool notice_is(const struct alert_event *event, const char *name);
bool notice_has_same_name(const struct alert_event *a, const struct alert_event *b);
/* Returns true for a notice that tells of a check's result or of a client's silence, rather than of a request. */
bool notice_is_about_health(const struct alert_event *notice);
/* Returns the client that made a change. Its token is "" if none did. */
struct actor notice_actor(const struct alert_event *notice);
/* Writes the fields into an open map. */
void notice_write(struct writer *w, const struct alert_event *notice);

#endif
