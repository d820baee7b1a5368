#include "platform/net/dial_error.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/ip_icmp.h>
#include <string.h>
#include <time.h> /* for the next header */
#include <unistd.h>

#include <linux/errqueue.h>

#include "platform/net/sockopt.h"

void dial_keep_icmp_errors(int fd)
{
    sockopt_set(fd, IPPROTO_IP, IP_RECVERR, 1);
}

/* Returns whether the socket has kept an ICMP error that says "administratively prohibited". */
static bool is_prohibited(int fd)
{
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(struct sock_extended_err) + sizeof(struct sockaddr_in))];
    } control;
    struct msghdr message = {.msg_control = &control, .msg_controllen = sizeof(control)};
    struct sock_extended_err error;
    if (recvmsg(fd, &message, MSG_ERRQUEUE) < 0 || message.msg_controllen < CMSG_LEN(sizeof(error)))
        return false;

    memcpy(&error, CMSG_DATA(&control.header), sizeof(error));
    bool is_unreachable = error.ee_origin == SO_EE_ORIGIN_ICMP && error.ee_type == ICMP_DEST_UNREACH;
    return is_unreachable && (error.ee_code == ICMP_HOST_ANO || error.ee_code == ICMP_PKT_FILTERED);
}

int dial_result(int fd)
{
    int error = 0;
    socklen_t len = sizeof(error);
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0)
        return errno;
    if (error == EHOSTUNREACH && is_prohibited(fd))
        return DIAL_REJECTED;
    return error == ECONNREFUSED && connection_is_unanswered(fd) ? DIAL_REJECTED : error;
}

bool dial_is_local_error(int os_errno)
{
    return os_errno == EMFILE || os_errno == ENFILE || os_errno == ENOMEM || os_errno == ENOBUFS ||
           os_errno == EADDRNOTAVAIL; /* No local port is free. */
}

bool dial_lacks_ipv6_source(const struct sockaddr *to)
{
    if (to->sa_family != AF_INET6)
        return false;

    /* UDP sends nothing here, and has another error for a lack of ports. */
    int fd = socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    bool is_lacking = connect(fd, to, sizeof(struct sockaddr_in6)) != 0 && errno == EADDRNOTAVAIL;
    close(fd);
    return is_lacking;
}

const char *dial_strerror(int os_errno)
{
    switch (os_errno) { /* Common errors have their own lower-case messages. */
    case ECONNREFUSED:
        return "connection refused";
    case DIAL_REJECTED:
        return "rejected by a firewall (ICMP)";
    case ETIMEDOUT:
        return "request timed out";
    case ECONNRESET:
        return "connection reset by peer";
    case EHOSTUNREACH:
        return "no route to host";
    case ENETUNREACH:
        return "network is unreachable";
    case EMFILE:
        return "too many open files";
    }
    return strerror(os_errno);
}
