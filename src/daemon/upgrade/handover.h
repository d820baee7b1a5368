/* The channel between the old and the new process in a graceful upgrade: an abstract Unix socket named after the first
 * DNS listening address. It exists only while the server runs, leaves no stale file, and is visible within the network
 * namespace. Each message is one line of text in its own packet and may carry descriptors. A second socket, named after
 * the PID, serves --reload. */
#ifndef DAEMON_UPGRADE_HANDOVER_H
#define DAEMON_UPGRADE_HANDOVER_H

#include <sys/types.h>

#include "base/err.h"

#define HANDOVER_TEXT_MAX 4352 /* room for a path and a few short fields */
#define HANDOVER_FDS_MAX  64

/* Version of the handover protocol, including the formats of its two memfds. A server with a different version must be
 * restarted instead of upgraded. */
#define HANDOVER_VERSION 1

/* A message is one of these words, followed by its arguments with a space before each. old_process.h shows the
 * order. */
#define HANDOVER_GREETING   "rollcalld"         /* HANDOVER_VERSION PACKAGE_VERSION; the same in all versions */
#define HANDOVER_SUPERVISOR "supervisor"        /* the address of systemd's notification socket */
#define HANDOVER_SOCKETS    "sockets"           /* one letter per attached descriptor: s if systemd opened it, else r */
#define HANDOVER_STORE      "store"             /* TYPE PATH */
#define HANDOVER_RELEASE    "release_registry"  /* no arguments */
#define HANDOVER_RELEASED   "registry_released" /* REGISTRY_ID REVISION PATH, with the resolver cache and the leases */
#define HANDOVER_SERVING    "serving"           /* no arguments */
#define HANDOVER_STOPPED    "stopped_serving"   /* no arguments */
#define HANDOVER_ERROR      "error"             /* the reason why the old process refuses the upgrade */

#define HANDOVER_NOT_LOADED 0 /* the REVISION of a node that is still waiting for etcd */

struct handover_message {
    char text[HANDOVER_TEXT_MAX];
    int fds[HANDOVER_FDS_MAX]; /* The receiver owns received descriptors, which are close-on-exec. */
    size_t n_fds;
};

/* `at` names the socket. Returns a non-blocking listening socket, or -1 with errno set. */
int handover_listen(const char *at) MUST_CHECK;
/* Accepts a peer that runs as root or as the same user, and rejects all others. Returns a non-blocking socket, or -1.
 * Sets *pid to the peer's PID, or to 0 if the peer is in another container. */
int handover_accept(int listener, pid_t *pid) MUST_CHECK;
/* Connects to the running server with a blocking socket. `self` is the UID that this process will switch to. Returns 0,
 * ERR_NOTFOUND if no server has this address, ERR_NOAUTH if it runs as a different user, or ERR_IO. */
int handover_connect(const char *at, uid_t self, int *fd, struct err *e) MUST_CHECK;

pid_t handover_peer(int fd); /* Returns the PID at the other end, or 0 if that is in another container. */

/* Sends a message with its descriptors. Returns 0 or ERR_IO. */
int handover_send(int fd, const struct handover_message *m) MUST_CHECK;
/* Sends a message without descriptors. The result may be ignored, because the next receive also detects a dead peer. */
int handover_send_text(int fd, const char *text);
/* Receives a message. Returns 0, ERR_MORE if none has arrived yet, or ERR_IO if the peer has disconnected. */
int handover_receive(int fd, struct handover_message *m) MUST_CHECK;
/* Returns the arguments of `m` if it starts with `word` and a space, and NULL otherwise. */
const char *handover_arguments(const struct handover_message *m, const char *word);

#endif
