#include "config.h" /* _GNU_SOURCE */

#include "etcd/io/open.h"

#include "etcd/io/client.h"
#include "etcd/options.h"

int etcd_open(struct ev_loop *loop, const struct inputs *in, uint64_t seed, struct etcd **out, struct err *e)
{
    const struct config *c = in->config;
    const struct tls_files tls = {
        .ca = etcd_config(c)->ca_file, .cert = etcd_config(c)->cert_file, .key = etcd_config(c)->key_file};
    const struct etcd_client_options o = {
        .loop = loop,
        .endpoints = (const char *const *)etcd_config(c)->endpoints,
        .n_endpoints = etcd_config(c)->n_endpoints,
        .tls = etcd_config(c)->has_tls ? &tls : NULL,
        .user = etcd_config(c)->user,
        .password = in->etcd_password,
        .seed = seed,
    };
    return etcd_client_new(&o, out, e);
}
