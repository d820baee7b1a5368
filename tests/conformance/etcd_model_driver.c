/* Driver that runs test_etcd.c against the etcd model, on virtual time. */
#include <stdlib.h>

#include "base/must.h"
#include "tests/lib/fakes/etcd_model.h"

#include "tests/conformance/etcd_driver.h"

struct fixture {
    struct vtime time;
    struct etcd_model *model;
    struct etcd *client;
};

static void *model_open(struct etcd **client)
{
    struct fixture *b = calloc(1, sizeof(*b));
    must(b != NULL);
    vtime_init(&b->time);
    b->model = etcd_model_new(&b->time, 1, 1);
    *etcd_model_faults(b->model) = (struct etcd_faults){.delay_us = 2000, .late_permille = 50, .late_us = 50000};
    *client = b->client = etcd_model_connect(b->model, NULL);
    return b;
}

static bool model_run(void *fixture, bool (*is_done)(void *arg), void *arg, uint32_t timeout_ms)
{
    struct fixture *b = fixture;
    uint64_t end_us = b->time.now_us + timeout_ms * UINT64_C(1000);
    while (!is_done(arg))
        if (!vtime_step(&b->time, end_us))
            return is_done(arg);
    return true;
}

static void model_close(void *fixture)
{
    struct fixture *b = fixture;
    etcd_model_shutdown(b->client);
    etcd_model_disconnect(b->client);
    while (vtime_step(&b->time, UINT64_MAX)) /* Let requests that are still in flight finish, which frees them. */
        ;
    etcd_model_free(b->model);
    vtime_fini(&b->time);
    free(b);
}

const struct etcd_driver etcd_driver = {"model", model_open, model_run, model_close};
