#include "config.h" /* _GNU_SOURCE */

#include "etcd/io/open.h"

#include "etcd/io/client.h"

int etcd_open(struct ev_loop *loop, const struct inputs *in, uint64_t seed, struct etcd **out, struct err *e)
{
    const struct config *c = in->config;
    const struct tls_files tls = {.ca = c->etcd.ca_file, .cert = c->etcd.cert_file, .key = c->etcd.key_file};
    const struct etcd_client_options o = {
        .loop = loop,
        .endpoints = (const char *const *)c->etcd.endpoints,
        .n_endpoints = c->etcd.n_endpoints,
        .tls = c->etcd.has_tls ? &tls : NULL,
        .user = c->etcd.user,
        .password = in->etcd_password,
        .seed = seed,
    };
    return etcd_client_new(&o, out, e);
}
