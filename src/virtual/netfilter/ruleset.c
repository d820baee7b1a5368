#include "config.h" /* _GNU_SOURCE */

#include "virtual/netfilter/ruleset.h"

#include <endian.h>
#include <errno.h>
#include <netinet/in.h> /* With musl, it must precede the kernel's headers. */
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/rtnetlink.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "virtual/netfilter/program.h"

int netfilter_load(const struct buf *rules, struct err *e)
{
    struct buf output = {0};
    int rc = netfilter_run((const char *const[]){"nft", "-f", "-", NULL}, rules, &output, e);
    buf_fini(&output);
    return rc;
}

bool netfilter_accepts(const struct buf *rules)
{
    struct buf output = {0};
    int rc = netfilter_run((const char *const[]){"nft", "-c", "-f", "-", NULL}, rules, &output, NULL);
    buf_fini(&output);
    return rc == 0;
}

/* ── netlink ── */

#define NFTABLES_MESSAGE(type) (NFNL_SUBSYS_NFTABLES << 8 | (type))

struct table_message {
    struct nlmsghdr header;
    struct nfgenmsg body;
    uint8_t attributes[512];
};

#define HEADER_LEN offsetof(struct table_message, attributes)

static void add_name(struct table_message *m, uint16_t type, const char *name)
{
    const struct nlattr a = {sizeof(a) + strlen(name) + 1, type};
    uint8_t *at = m->attributes + (m->header.nlmsg_len - HEADER_LEN);
    memcpy(at, &a, sizeof(a));
    strcpy((char *)at + sizeof(a), name);
    m->header.nlmsg_len += NLMSG_ALIGN(a.nla_len);
}

/* Puts the kernel's description of our table, or of a chain in it, into `m`. Returns its length, or 0 if there is no
 * such object. It does not use nft, because this is polled and nft would read the whole rule set. */
static size_t describe(const char *chain, struct table_message *m)
{
    *m = (struct table_message){
        .header = {.nlmsg_len = HEADER_LEN,
                   .nlmsg_type = NFTABLES_MESSAGE(chain != NULL ? NFT_MSG_GETCHAIN : NFT_MSG_GETTABLE),
                   .nlmsg_flags = NLM_F_REQUEST},
        .body.nfgen_family = NFPROTO_INET};
    add_name(m, chain != NULL ? (int)NFTA_CHAIN_TABLE : (int)NFTA_TABLE_NAME, NFTABLES_TABLE);
    if (chain != NULL)
        add_name(m, NFTA_CHAIN_NAME, chain);

    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
    ssize_t len = -1;
    if (send(fd, m, m->header.nlmsg_len, 0) > 0)
        len = recv(fd, m, sizeof(*m), MSG_DONTWAIT);
    close(fd);
    return len < 0 || m->header.nlmsg_type == NLMSG_ERROR ? 0 : (size_t)len;
}

bool netfilter_has_chain(const char *name)
{
    struct table_message m;
    return describe(name, &m) > 0;
}

uint64_t netfilter_table_handle(void)
{
    struct table_message m;
    struct nlattr a;
    uint64_t handle;
    size_t len = describe(NULL, &m);
    for (size_t at = 0; HEADER_LEN + at + sizeof(a) + sizeof(handle) <= len; at += NLMSG_ALIGN(a.nla_len)) {
        memcpy(&a, m.attributes + at, sizeof(a));
        memcpy(&handle, m.attributes + at + sizeof(a), sizeof(handle));
        if (a.nla_type == NFTA_TABLE_HANDLE)
            return be64toh(handle);
        if (a.nla_len == 0)
            break;
    }
    return 0;
}

static int subscribe(int protocol, uint32_t groups)
{
    const struct sockaddr_nl address = {.nl_family = AF_NETLINK, .nl_groups = groups};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, protocol);
    if (fd < 0 || bind(fd, (const void *)&address, sizeof(address)) == 0)
        return fd;
    close(fd);
    return -1;
}

int netfilter_subscribe(void)
{
    return subscribe(NETLINK_NETFILTER, 1 << (NFNLGRP_NFTABLES - 1));
}

int netfilter_subscribe_routes(void)
{
    return subscribe(NETLINK_ROUTE, RTMGRP_IPV4_ROUTE | RTMGRP_IPV6_ROUTE);
}

bool netfilter_has_changed(int fd)
{
    bool has_changed = false;
    char start;
    while (recv(fd, &start, sizeof(start), 0) > 0 || errno == ENOBUFS)
        has_changed = true;
    return has_changed;
}
