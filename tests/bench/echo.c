/* A minimal UDP server that serves as the performance baseline. It receives datagrams in batches and, without parsing
 * them, returns each at the size of a real DNS response. Any cost above this baseline is rollcalld's own overhead.
 *
 *     echo blocking|libev SECONDS LENGTH:SIZE...
 *         Prints its port on 127.0.0.1 and exits after SECONDS. A datagram of LENGTH bytes is sent back with SIZE
 *         bytes; others are sent back unchanged. The server waits in recvmmsg, or in a libev loop with epoll. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <ev.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define BATCH       32
#define SLOT_STRIDE (2048 + 64)

static uint8_t slots[BATCH][SLOT_STRIDE];
static struct mmsghdr msgs[BATCH];
static struct iovec iov[BATCH];
static struct sockaddr_in peers[BATCH];
static uint16_t sizes[SLOT_STRIDE + 1]; /* Response size, indexed by request length. */

static int open_socket(void)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &(int){1024 * 1024}, sizeof(int));
    if (fd < 0 || bind(fd, (struct sockaddr *)&at, len) != 0 || getsockname(fd, (struct sockaddr *)&at, &len) != 0) {
        perror("echo");
        exit(EXIT_FAILURE);
    }
    printf("%u\n", ntohs(at.sin_port));
    fflush(stdout);
    return fd;
}

static bool read_sizes(char **words, int n)
{
    for (unsigned i = 0; i <= SLOT_STRIDE; i++)
        sizes[i] = (uint16_t)i;
    for (int i = 0; i < n; i++) {
        unsigned length, size;
        if (sscanf(words[i], "%u:%u", &length, &size) != 2 || length > SLOT_STRIDE || size > SLOT_STRIDE)
            return false;
        sizes[length] = (uint16_t)size;
    }
    return true;
}

static void reset_headers(int n)
{
    for (int i = 0; i < n; i++) {
        iov[i] = (struct iovec){.iov_base = slots[i], .iov_len = SLOT_STRIDE};
        msgs[i].msg_hdr = (struct msghdr){
            .msg_name = &peers[i], .msg_namelen = sizeof(peers[i]), .msg_iov = &iov[i], .msg_iovlen = 1};
    }
}

static void echo_batch(int fd, int flags)
{
    int n = recvmmsg(fd, msgs, BATCH, flags, NULL);
    for (int i = 0; i < n; i++)
        iov[i].iov_len = sizes[msgs[i].msg_len];
    for (int at = 0; at < n;) {
        int sent = sendmmsg(fd, msgs + at, (unsigned)(n - at), 0);
        at += sent > 0 ? sent : 1;
    }
    reset_headers(n);
}

static void on_readable(struct ev_loop *loop, struct ev_io *io, int events)
{
    echo_batch(io->fd, MSG_DONTWAIT);
}

static void run_libev(int fd)
{
    struct ev_loop *loop = ev_loop_new(EVBACKEND_EPOLL | EVFLAG_NOENV);
    struct ev_io io;
    ev_io_init(&io, on_readable, fd, EV_READ);
    ev_io_start(loop, &io);
    ev_run(loop, 0);
}

int main(int argc, char **argv)
{
    bool is_libev = argc > 1 && strcmp(argv[1], "libev") == 0;
    if (argc < 3 || !(is_libev || strcmp(argv[1], "blocking") == 0) || !read_sizes(argv + 3, argc - 3)) {
        fprintf(stderr, "usage: echo blocking|libev SECONDS LENGTH:SIZE...\n");
        return 2;
    }
    alarm((unsigned)atoi(argv[2]));
    int fd = open_socket();
    reset_headers(BATCH);
    if (is_libev)
        run_libev(fd);
    for (;;)
        echo_batch(fd, MSG_WAITFORONE);
}
