/* DNS over TCP for the load generator, with the calling conventions of sendmmsg and recvmmsg. Both functions take a
 * blocking socket, and messages that have one buffer each. */
#ifndef TESTS_BENCH_STREAM_H
#define TESTS_BENCH_STREAM_H

#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

/* Received bytes that have not been returned yet. A zeroed struct is empty. */
struct stream {
    size_t len;
    uint8_t bytes[16384];
};

/* Sends as many of the n messages as fit in one write. Returns their number, or -1 with errno set. */
int stream_send(int fd, const struct mmsghdr *msgs, unsigned n);
/* Returns up to n complete messages without blocking. A message is truncated to the size of its buffer. */
int stream_receive(struct stream *s, int fd, struct mmsghdr *msgs, unsigned n);

#endif
