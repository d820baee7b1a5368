/* Fuzzes the gRPC client with HTTP/2 data from a server, in chunks of any size, while a unary call and a stream are in
 * flight. Each call must complete exactly once, and no bytes may remain counted as buffered afterwards. The event loop
 * never runs, so no socket is opened. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "platform/net/grpc_private.h"

struct completion_count {
    unsigned n;
};

static volatile uint8_t sum;

static void on_message(void *arg, const uint8_t *message, size_t len)
{
    for (size_t i = 0; i < len; i++)
        sum ^= message[i];
}

static void on_ended(void *arg, const struct grpc_end *end)
{
    must(++((struct completion_count *)arg)->n == 1 && strlen(end->reason) < ERR_TEXT_MAX);
    if (end->response != NULL)
        on_message(NULL, end->response, end->len);
}

static void on_opened(void *arg)
{
}

static void on_closed(void *arg, int code, const char *reason)
{
}

static void discard_output(struct grpc *g)
{
    const uint8_t *bytes;
    while (nghttp2_session_mem_send(g->h2, &bytes) > 0)
        ;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct ev_loop *loop;
    struct grpc *g;
    struct completion_count completions[2] = {{0}, {0}};
    if (size == 0)
        return 0;
    if (loop == NULL)
        loop = ev_loop_new(0);
    struct grpc_options o = {.loop = loop, .host = "127.0.0.1", .port = 1, .open_ms = 1000, .buffer_max = 100000};
    must(grpc_new(&o, &(struct grpc_callbacks){.opened = on_opened, .closed = on_closed}, &g) == 0);
    g->state = GRPC_OPEN;
    for (int i = 0; i < 2; i++) {
        struct grpc_request r = {.path = "/a/b", .message = "m", .len = 1, .is_stream = i == 1};
        must(grpc_call(g, &r,
                       &(struct grpc_handler){.arg = &completions[i], .message = on_message, .ended = on_ended}) !=
             NULL);
    }
    discard_output(g);
    size_t chunk = data[0] < 128 ? data[0] + 1u : size;
    for (size_t at = 1; at < size; at += chunk) {
        if (grpc_receive(g, data + at, size - at < chunk ? size - at : chunk) != 0)
            break;
        grpc_dispatch(g);
        discard_output(g);
    }
    grpc_end_all(g);
    grpc_dispatch(g);
    must(completions[0].n == 1 && completions[1].n == 1 && g->buffered == 0);
    grpc_free(g);
    return 0;
}
