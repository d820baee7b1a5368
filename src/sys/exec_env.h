/* The environment of a program: a clean one, and what it is about. Of a script, the instance that is checked:
 *
 *     PATH LANG          fixed
 *     ROLLCALL_SERVICE   ROLLCALL_ID         as shown
 *     ROLLCALL_ADDRESS   IPv4 if it has one, like the other checks; also ROLLCALL_ADDRESS_V4 and _V6, those it has
 *     ROLLCALL_PORT      and ROLLCALL_PORT_HTTP=8080 for the named port `http` (upper case, '-' as '_')
 *     ROLLCALL_TAGS      a,b,c
 *     ROLLCALL_META_KEY  one per metadata pair whose key is made of letters, digits, '-' and '_'
 *
 * Of a notifier's program, the message, and the worst of its notices, which is all of it where one thing happened:
 *
 *     ROLLCALL_NOTIFIER ROLLCALL_MESSAGE ROLLCALL_SEVERITY ROLLCALL_SUMMARY ROLLCALL_TEXT
 *     ROLLCALL_EVENT    ROLLCALL_SERVICE ROLLCALL_ID       ROLLCALL_WHY     ROLLCALL_LASTED_MS
 *
 * Values come from the network: a script must quote them. */
#ifndef SYS_EXEC_ENV_H
#define SYS_EXEC_ENV_H

#include "base/err.h"
#include "health/scheduler.h"
#include "notify/message.h"

/* One block, to be freed: NULL-terminated, for execve. NULL: no memory. */
char **program_env_of_probe(const struct probe_job *job);
char **program_env_of_message(const struct notify_message *m);

#endif
