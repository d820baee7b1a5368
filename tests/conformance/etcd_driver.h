/* Interface between test_etcd.c and the etcd under test. Each test program links one driver: etcd_server_driver.c uses
 * a real server and client in real time, and etcd_model_driver.c uses the model on virtual time. */
#ifndef TESTS_CONFORMANCE_ETCD_DRIVER_H
#define TESTS_CONFORMANCE_ETCD_DRIVER_H

#include <stdbool.h>
#include <stdint.h>

#include "platform/etcd/etcd.h"

struct etcd_driver {
    const char *name;
    /* Starts an empty single-member etcd and stores a client for it in *client. Returns the fixture to pass to run and
     * close, or NULL if etcd is not installed, in which case the tests are skipped. */
    void *(*open)(struct etcd **client);
    /* Processes events until is_done(arg) is true. Returns false if timeout_ms passes first. Calls is_done before the
     * first event and after each one. */
    bool (*run)(void *fixture, bool (*is_done)(void *arg), void *arg, uint32_t timeout_ms);
    void (*close)(void *fixture);
};

extern const struct etcd_driver etcd_driver;

#endif
