#include "platform/net/netlink.h"

#include <errno.h>
#include <string.h>

#include "base/array.h"

struct mnl_socket *netlink_open(int protocol)
{
    return mnl_socket_open2(protocol, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

void netlink_close(struct mnl_socket *nl)
{
    int error = errno;
    if (nl != NULL)
        mnl_socket_close(nl);
    errno = error;
}

void netlink_prepare(union netlink_request *r, uint16_t type, uint16_t flags, const void *body, size_t len)
{
    memset(r, 0, sizeof(*r)); /* libmnl 1.0.4 does not clear the padding of attributes. */
    struct nlmsghdr *header = mnl_nlmsg_put_header(r);
    header->nlmsg_type = type;
    header->nlmsg_flags = NLM_F_REQUEST | flags;
    memcpy(mnl_nlmsg_put_extra_header(header, len), body, len);
}

/* Both messages that end a reply begin with an error code. libmnl would ignore that of NLMSG_DONE, so a kernel that
 * cannot list UDP sockets would seem to have none. */
static int on_end(const struct nlmsghdr *message, void *arg)
{
    const int *code = mnl_nlmsg_get_payload(message);
    if (mnl_nlmsg_get_payload_len(message) < sizeof(*code) || *code >= 0)
        return MNL_CB_STOP;
    errno = -*code;
    return MNL_CB_ERROR;
}

int netlink_ask(struct mnl_socket *nl, const union netlink_request *r, mnl_cb_t each, void *arg)
{
    mnl_cb_t controls[] = {[NLMSG_ERROR] = on_end, [NLMSG_DONE] = on_end};
    _Alignas(struct nlmsghdr) uint8_t datagram[NETLINK_DATAGRAM_MAX];
    if (mnl_socket_sendto(nl, r, r->header.nlmsg_len) < 0)
        return ERR_IO;

    for (;;) {
        ssize_t len = mnl_socket_recvfrom(nl, datagram, sizeof(datagram));
        if (len <= 0)
            return ERR_IO;
        int result = mnl_cb_run2(datagram, (size_t)len, 0, 0, each, arg, controls, ARRAY_LEN(controls));
        if (result == MNL_CB_ERROR)
            return errno == EINTR ? ERR_MORE : ERR_UNAVAILABLE;
        if (result == MNL_CB_STOP || (r->header.nlmsg_flags & NLM_F_DUMP) == 0)
            return 0;
    }
}

struct netlink_span netlink_attributes(const struct nlmsghdr *message, size_t len)
{
    const uint8_t *start = mnl_nlmsg_get_payload_offset(message, len), *end = mnl_nlmsg_get_payload_tail(message);
    return (struct netlink_span){start, end > start ? (size_t)(end - start) : 0};
}

struct netlink_span netlink_find(struct netlink_span attributes, uint16_t type)
{
    const struct nlattr *a = (const void *)attributes.data;
    for (; a != NULL && mnl_attr_ok(a, (int)(attributes.data + attributes.len - (const uint8_t *)a));
         a = mnl_attr_next(a))
        if (mnl_attr_get_type(a) == type)
            return (struct netlink_span){mnl_attr_get_payload(a), mnl_attr_get_payload_len(a)};
    return (struct netlink_span){NULL, 0};
}

int netlink_subscribe(int protocol, uint32_t groups)
{
    const struct sockaddr_nl address = {.nl_family = AF_NETLINK, .nl_groups = groups};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, protocol);
    if (fd < 0 || bind(fd, (const void *)&address, sizeof(address)) == 0)
        return fd;
    int error = errno;
    close(fd);
    errno = error;
    return -1;
}

bool netlink_discard(int fd)
{
    bool has_any = false;
    char start;
    while (recv(fd, &start, sizeof(start), 0) > 0 || errno == ENOBUFS)
        has_any = true;
    return has_any;
}
