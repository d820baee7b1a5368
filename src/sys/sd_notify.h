/* What the service manager is told (sd_notify(3), without its library). All of it is nothing when there is none. */
#ifndef SYS_SD_NOTIFY_H
#define SYS_SD_NOTIFY_H

/* "READY=1", "STOPPING=1", also several lines. Failures are ignored: a manager that cannot hear must not stop the
 * server. */
void supervisor_tell(const char *state);
/* Where it listens; NULL: there is none. */
const char *supervisor_name(void);
/* That of the server whose place this process takes: what systemd runs for a reload is not told. Before threads
 * start. */
void supervisor_set_name(const char *name);
/* RELOADING=1 with the time that Type=notify-reload asks for. */
void supervisor_tell_reloading(void);

#endif
