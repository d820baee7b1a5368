/* How a server and the one that replaces it find each other and talk: a Unix socket whose name, in the kernel's
 * abstract namespace, is made of the first address for DNS. So it is there as long as its server, is no file that could
 * be left over, and is seen by who shares the network. Messages are lines of text that keep their borders, some with
 * descriptors. */
#ifndef DAEMON_UPGRADE_HANDOVER_H
#define DAEMON_UPGRADE_HANDOVER_H

#include <sys/types.h>

#include "base/err.h"
#include "config/config.h"

#define HANDOVER_TEXT_MAX 4352 /* a path and some words */
#define HANDOVER_FDS_MAX  64

/* Of the messages and of what they mean. A server of another number is not replaced but restarted. */
#define HANDOVER_FORMAT 2

struct handover_message {
    char text[HANDOVER_TEXT_MAX];
    int fds[HANDOVER_FDS_MAX]; /* received ones are the receiver's, close-on-exec */
    size_t n_fds;
};

/* Non-blocking. -1 with errno. */
int handover_listen(const struct config_listen *at) MUST_CHECK;
/* One who runs as root or as the same user; others are sent away. `pid`: who it is, 0 if that is another container's.
 * Non-blocking. -1: nobody. */
int handover_accept(int listener, pid_t *pid) MUST_CHECK;
/* `self`: the user whom this process is about to be. ERR_NOTFOUND: no server has this address. ERR_NOAUTH: one whom
 * this process should not believe. Blocks. */
int handover_connect(const struct config_listen *at, uid_t self, int *fd, struct err *e) MUST_CHECK;

/* ERR_IO. */
int handover_send(int fd, const struct handover_message *m) MUST_CHECK;
int handover_say(int fd,
                 const char *text); /* without descriptors; who waits for an answer will hear that there is none */
/* ERR_MORE: nothing has come yet (non-blocking). ERR_IO: the other one has gone. */
int handover_receive(int fd, struct handover_message *m) MUST_CHECK;

#endif
