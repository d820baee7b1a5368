/* What test_etcd.c needs of the etcd that it tests. A program is that body linked with one driver: etcd_server_driver.c
 * has a real member and the real client, on the clock; the model has its own, on virtual time. */
#ifndef CONFORMANCE_ETCD_DRIVER_H
#define CONFORMANCE_ETCD_DRIVER_H

#include <stdbool.h>
#include <stdint.h>

#include "etcd/etcd.h"

struct etcd_driver {
    const char *name;
    /* An etcd of one member without keys, and a client that knows its endpoint alone, in *client. Returns what the
     * others are given; NULL: there is no such etcd on this host, and the tests are skipped. */
    void *(*open)(struct etcd **client);
    /* Lets time pass and things happen until `is_done(arg)`; false if it is not after most_ms. is_done is asked at
     * once, too, and then after each thing that may have changed it. */
    bool (*run)(void *bench, bool (*is_done)(void *arg), void *arg, uint32_t most_ms);
    void (*close)(void *bench);
};

extern const struct etcd_driver etcd_driver;

#endif
