/* Looks up virtual addresses, which are fixed IP addresses for services, and the instances to which they lead. See
 * "Virtual addresses" in docs/design/host-setup.md. Pointers to a struct config_virtual are valid until the next
 * publish_configure. Control thread only. */
#ifndef NAMESERVER_PUBLISH_VIRTUAL_H
#define NAMESERVER_PUBLISH_VIRTUAL_H

#include "nameserver/publish/publish.h"

#define VIRTUAL_DEMOTED_MAX 64

struct virtual_target {
    struct ip_endpoint at;
    uint64_t weight; /* Positive, and relative to the other targets of the address. */
    bool is_up;      /* Its instance has that grade. */
};

struct virtual_targets {
    struct virtual_target *items; /* The caller frees it. */
    size_t n;
    uint32_t n_unusable;    /* Served instances that have no port, or no ordinary address of the right family. */
    uint32_t n_tag_holders; /* Instances of the name, whether or not they are served. */
    /* For a tag, the first instances that lack it by their own answer. */
    struct ip_endpoint demoted[VIRTUAL_DEMOTED_MAX];
    size_t n_demoted;
};

/* Returns the addresses of a service in any spelling, or of all services for NULL, and sets *n. */
const struct config_virtual *publish_virtuals(const struct publisher *p, const char *service, size_t *n);
/* Gets the targets of `v` for a host, whose address of 4 or 16 bytes selects its region. `client_len` is 0 if it is
 * unknown. */
void publish_virtual_targets(struct publisher *p, const struct config_virtual *v, const uint8_t *client,
                             size_t client_len, struct virtual_targets *out);

#endif
