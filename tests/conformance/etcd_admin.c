/* Encodes a few etcdserverpb.Auth requests by hand, because the etcd client does not implement them. */
#include "tests/conformance/etcd_admin.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/must.h"
#include "platform/net/grpc.h"

struct admin {
    struct grpc *grpc;
    bool is_open, has_response, is_done;
};

static void on_opened(void *arg)
{
    ((struct admin *)arg)->is_open = true;
}

static void on_closed(void *arg, int code, const char *reason)
{
    fprintf(stderr, "%s\n", reason);
    abort();
}

/* On a busy host, etcd may time out before or after applying a request. The caller then retries, so "already exists"
 * counts as success. */
static void on_ended(void *arg, const struct grpc_end *end)
{
    struct admin *a = arg;
    a->has_response = true;
    a->is_done = end->status == GRPC_OK || strstr(end->reason, "already exists") != NULL;
    if (!a->is_done)
        fprintf(stderr, "%s\n", end->reason);
    must(a->is_done || end->status == GRPC_UNAVAILABLE);
}

static void add_field(struct buf *m, unsigned field, const void *bytes, size_t len)
{
    buf_putc(m, (char)(field << 3 | 2));
    buf_putc(m, (char)len);
    buf_append(m, bytes, len);
}

static void call(struct etcd_fixture *b, struct admin *a, const char *path, struct buf *m)
{
    struct grpc_request r = {.path = path, .message = m->data, .len = m->len, .timeout_ms = FIXTURE_WAIT_MS};
    do {
        a->has_response = false;
        must(grpc_call(a->grpc, &r, &(struct grpc_handler){.arg = a, .ended = on_ended}) != NULL);
        while (!a->has_response)
            ev_run(b->loop, EVRUN_ONCE);
    } while (!a->is_done);
    buf_reset(m);
}

static void call_with(struct etcd_fixture *b, struct admin *a, const char *path, const char *first, const char *second)
{
    struct buf m;
    buf_init(&m, 0);
    add_field(&m, 1, first, strlen(first));
    if (second != NULL)
        add_field(&m, 2, second, strlen(second));
    call(b, a, path, &m);
    buf_fini(&m);
}

void etcd_admin_enable(struct etcd_fixture *b, const struct tls_files *files)
{
    /* Protobuf encoding of a Permission message: type READWRITE, key and range end. */
    static const char permission[] = "\x08\x02\x12\x09rollcall/\x1a\x09rollcall0";
    struct admin a = {0};
    struct tls *tls = NULL;
    struct buf m;
    char host[32];
    unsigned port;
    must(sscanf(etcd_members_endpoint(b->members, 0), "%31[^:]:%u", host, &port) == 2);
    must(files == NULL || tls_new(files, &tls, NULL) == 0);
    struct grpc_options o = {.loop = b->loop,
                             .host = host,
                             .port = (uint16_t)port,
                             .tls = tls,
                             .open_ms = FIXTURE_WAIT_MS,
                             .buffer_max = 1 << 20};
    must(grpc_new(&o, &(struct grpc_callbacks){.arg = &a, .opened = on_opened, .closed = on_closed}, &a.grpc) == 0);
    while (!a.is_open)
        ev_run(b->loop, EVRUN_ONCE);
    call_with(b, &a, "/etcdserverpb.Auth/UserAdd", "root", "root");
    call_with(b, &a, "/etcdserverpb.Auth/RoleAdd", "root", NULL);
    call_with(b, &a, "/etcdserverpb.Auth/UserGrantRole", "root", "root");
    call_with(b, &a, "/etcdserverpb.Auth/UserAdd", "rollcall", "sesame");
    call_with(b, &a, "/etcdserverpb.Auth/RoleAdd", "rollcall", NULL);
    call_with(b, &a, "/etcdserverpb.Auth/UserGrantRole", "rollcall", "rollcall");
    buf_init(&m, 0);
    add_field(&m, 1, "rollcall", 8);
    add_field(&m, 2, permission, sizeof(permission) - 1);
    call(b, &a, "/etcdserverpb.Auth/RoleGrantPermission", &m);
    call(b, &a, "/etcdserverpb.Auth/AuthEnable", &m);
    buf_fini(&m);
    grpc_free(a.grpc);
    tls_free(tls);
}
