#include "config.h" /* _GNU_SOURCE */
#include "tests/bench/upstream.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#define BATCH    64
#define SLOT_LEN 512
#define OPT_LEN  11

uint16_t upstream_open(struct upstream *u)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    u->fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    setsockopt(u->fd, SOL_SOCKET, SO_RCVBUF, &(int){4 * 1024 * 1024}, sizeof(int));
    if (u->fd < 0 || bind(u->fd, (struct sockaddr *)&at, len) != 0 ||
        getsockname(u->fd, (struct sockaddr *)&at, &len) != 0) {
        perror("upstream");
        exit(EXIT_FAILURE);
    }
    return ntohs(at.sin_port);
}

/* Converts a query, with or without an OPT record, into its response in place. Returns the new length. */
static size_t make_response(uint8_t *packet, size_t len)
{
    static const uint8_t address[16] = {0xc0, 12, 0, 1, 0, 1, 0, 0, 14, 16, 0, 4, 192, 0, 2, 1};
    size_t end = len - (packet[11] != 0 ? OPT_LEN : 0);
    memmove(packet + end + sizeof(address), packet + end, len - end);
    memcpy(packet + end, address, sizeof(address));
    packet[2] |= 0x80;
    packet[3] |= 0x80;
    packet[7] = 1;
    return len + sizeof(address);
}

void upstream_serve(const struct upstream *u)
{
    static uint8_t slots[BATCH][SLOT_LEN];
    static struct mmsghdr msgs[BATCH];
    static struct iovec iov[BATCH];
    static struct sockaddr_in peers[BATCH];
    static int n = BATCH; /* Number of message headers that the last call used and that need resetting. */
    for (int i = 0; i < n; i++) {
        iov[i] = (struct iovec){.iov_base = slots[i], .iov_len = SLOT_LEN / 2};
        msgs[i].msg_hdr = (struct msghdr){
            .msg_name = &peers[i], .msg_namelen = sizeof(peers[i]), .msg_iov = &iov[i], .msg_iovlen = 1};
    }
    n = u->fd > 0 ? recvmmsg(u->fd, msgs, BATCH, 0, NULL) : 0;
    for (int i = 0; i < n; i++)
        iov[i].iov_len = make_response(slots[i], msgs[i].msg_len);
    for (int at = 0; at < n;) {
        int sent = sendmmsg(u->fd, msgs + at, (unsigned)(n - at), 0);
        at += sent > 0 ? sent : 1;
    }
}
