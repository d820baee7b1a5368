/* A notice as JSON. EVENTS, GET /v1/history, what a webhook gets and the environment of a program have the same names
 * for the same things: programs of others read them, so a name that is there stays. */
#ifndef NOTIFY_ALERT_JSON_H
#define NOTIFY_ALERT_JSON_H

#include "base/json.h"
#include "notify/alert_event.h"

/* The members of an object that is open. What does not apply, or is not known, is null. */
void notice_json(struct json *j, const struct notice *n);

#endif
