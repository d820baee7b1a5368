/* Implements sd_notify(3) without libsystemd. Nothing is sent if there is no service manager. */
#ifndef PLATFORM_SYS_SD_NOTIFY_H
#define PLATFORM_SYS_SD_NOTIFY_H

/* Sends one or more state lines, such as "READY=1". Errors are ignored, because an unreachable service manager must not
 * stop the server. */
void sd_notify_send(const char *state);
/* Also passes the descriptor `attached`, unless it is -1. */
void sd_notify_send_fd(const char *state, int attached);
/* Returns the address of the service manager's socket, or NULL if there is none. */
const char *sd_notify_socket(void);
/* Sets the socket address. In an upgrade it comes from the old process, because systemd does not pass it to the reload
 * command. Call before starting threads. */
void sd_notify_set_socket(const char *name);
/* Sends RELOADING=1 with the timestamp that Type=notify-reload requires. */
void sd_notify_reloading(void);

#endif
