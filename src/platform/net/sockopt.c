/* Socket options common to incoming and outgoing connections. */
#include "platform/net/sockopt.h"

#include <linux/tcp.h> /* The C library's struct tcp_info lacks the counters. */

#define KEEPALIVE_IDLE_S     60
#define KEEPALIVE_INTERVAL_S 15
#define KEEPALIVE_COUNT      4

void tune_connection(int fd)
{
    /* On a Unix socket these fail, and are not needed. */
    sockopt_set(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    sockopt_set(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    sockopt_set(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
    sockopt_set(fd, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
    sockopt_set(fd, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_COUNT);
}

void hide_connection(int fd)
{
    sockopt_set(fd, IPPROTO_TCP, TCP_QUICKACK, 0);
    sockopt_reset_on_close(fd, true);
}

/* The error queue could tell the same, but IP_RECVERR also makes a stray ICMP error end an established connection. */
bool connection_is_unanswered(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len);
    return info.tcpi_segs_out > 0 && info.tcpi_segs_in == 0;
}
