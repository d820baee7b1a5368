#include "config.h" /* _GNU_SOURCE */

#include "virtual/netfilter/ruleset.h"

#include <endian.h>
#include <netinet/in.h> /* With musl, it must precede the kernel's headers. */
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <string.h>

#include "platform/net/netlink.h"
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

/* Passes the kernel's description of our table, or of a chain in it, to `each`, which may be NULL. Returns false if
 * there is no such object. It does not use nft, because this is polled and nft would read the whole rule set. */
static bool describe(const char *chain, mnl_cb_t each, void *arg)
{
    const struct nfgenmsg body = {.nfgen_family = NFPROTO_INET};
    union netlink_request request;
    netlink_prepare(&request, NFTABLES_MESSAGE(chain != NULL ? NFT_MSG_GETCHAIN : NFT_MSG_GETTABLE), 0, &body,
                    sizeof(body));
    mnl_attr_put_strz(&request.header, chain != NULL ? (int)NFTA_CHAIN_TABLE : (int)NFTA_TABLE_NAME, NFTABLES_TABLE);
    if (chain != NULL)
        mnl_attr_put_strz(&request.header, NFTA_CHAIN_NAME, chain);

    struct mnl_socket *nl = netlink_open(NETLINK_NETFILTER);
    bool exists = nl != NULL && netlink_ask(nl, &request, each, arg) == 0;
    netlink_close(nl);
    return exists;
}

bool netfilter_has_chain(const char *name)
{
    return describe(name, NULL, NULL);
}

static int copy_handle(const struct nlmsghdr *message, void *out)
{
    struct netlink_span value = netlink_find(netlink_attributes(message, sizeof(struct nfgenmsg)), NFTA_TABLE_HANDLE);
    if (value.len == sizeof(uint64_t))
        memcpy(out, value.data, value.len);
    return MNL_CB_OK;
}

uint64_t netfilter_table_handle(void)
{
    uint64_t handle = 0;
    describe(NULL, copy_handle, &handle);
    return be64toh(handle);
}

int netfilter_subscribe(void)
{
    return netlink_subscribe(NETLINK_NETFILTER, 1 << (NFNLGRP_NFTABLES - 1));
}
