/* Compares plain etcd with rollcall on top of etcd. Both are measured from one process during the same period.
 *
 *     beside_etcd visible COUNT PAUSE_US ETCD_A ETCD_B NODE_A NODE_B
 *         Alternates two measurements, COUNT times each: from a put at member A until a watch at member B sees
 *         it, and from a REGISTER at node A until a WATCH at node B sees it. Members are given as host:port, and
 *         nodes as ports on 127.0.0.1.
 *     beside_etcd found COUNT PAUSE_US ETCD DNS
 *         Alternately measures from a put until a watch sees it, and from a put until DNS serves it. The server
 *         at port DNS imports plain:/bench, and each key is a service that has not been queried before.
 *     beside_etcd batch SECONDS ETCD...
 *         Writes at the maximum rate, with TXNS_IN_FLIGHT concurrent transactions of BATCH puts per member.
 *     beside_etcd fill COUNT ETCD
 *         Writes COUNT instances (a multiple of BATCH), ten per service, as self-registering programs do.
 *
 * Prints one line of JSON. Latencies are in microseconds. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/log.h"
#include "platform/etcd/io/client.h"
#include "tests/bench/latency.h"

#define PREFIX         "/bench/"
#define VALUE_BYTES    200 /* Approximate size of a stored instance. */
#define BATCH          100
#define TXNS_IN_FLIGHT 4
#define MEMBERS_MAX    5
#define TIMEOUT_MS     10000
#define WARMUP         20 /* Number of initial rounds excluded from the results. */
#define WORD_MAX       64
#define POLL_NS        100000 /* Delay before repeating a query that returned no address. */

static uint64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000U + (uint64_t)t.tv_nsec;
}

static _Noreturn void die(const char *context, const char *reason)
{
    fprintf(stderr, "beside_etcd: %s: %s\n", context, reason);
    exit(EXIT_FAILURE);
}

static struct etcd *client(struct ev_loop *loop, const char *endpoint)
{
    const struct etcd_client_options o = {.loop = loop, .endpoints = &endpoint, .n_endpoints = 1, .seed = now_ns()};
    struct etcd *out;
    struct err e = {.text = ""};
    if (etcd_client_new(&o, &out, &e) != 0)
        die(endpoint, e.text);
    return out;
}

static char value[VALUE_BYTES];

/* ── Propagation latency between nodes ── */

struct propagation {
    struct ev_loop *loop;
    struct etcd *a;
    int node_a, node_b, dns;
    char marker[WORD_MAX]; /* Unique string that identifies the current write. */
    bool is_acked, is_seen;
    bool is_polling_dns; /* Detect the write by polling DNS instead of through the watch. */
    uint64_t begin, seen;
    int64_t revision; /* etcd revision of the latest put. */
};

static void scan_for_marker(struct propagation *v, const void *bytes, size_t len)
{
    if (!v->is_seen && memmem(bytes, len, v->marker, strlen(v->marker)) != NULL) {
        v->seen = now_ns();
        v->is_seen = true;
    }
}

static void on_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct propagation *v = arg;
    for (size_t i = 0; i < n && !v->is_polling_dns; i++)
        scan_for_marker(v, events[i].kv.key, events[i].kv.key_len);
}

static void on_watch_ended(void *arg, int code, const char *reason)
{
    die("the watch ended", reason);
}

static void on_put(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    if (code != 0)
        die("put", reason);
    struct propagation *v = arg;
    v->revision = result->header.revision;
    v->is_acked = true;
}

/* Handles input from either node. Watch events and REGISTER replies are far smaller than the buffer. */
static void on_readable(struct ev_loop *loop, ev_io *w, int events)
{
    struct propagation *v = w->data;
    char in[65536];
    ssize_t n = recv(w->fd, in, sizeof(in), 0);
    if (n <= 0)
        die("a node closed its connection", n < 0 ? strerror(errno) : "");
    if (w->fd == v->node_b)
        scan_for_marker(v, in, (size_t)n);
    else if (in[0] == '-')
        die("REGISTER", in);
    else
        v->is_acked = true;
}

static int connect_to(const char *port, int type)
{
    struct sockaddr_in to = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(port)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, (struct sockaddr *)&to, sizeof(to)) != 0)
        die(port, strerror(errno));
    if (type == SOCK_STREAM)
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    return fd;
}

static void send_text(int fd, const char *text)
{
    if (send(fd, text, strlen(text), MSG_NOSIGNAL) != (ssize_t)strlen(text))
        die("send", strerror(errno));
}

static void put(struct propagation *v, int number)
{
    char key[WORD_MAX];
    int len = snprintf(key, sizeof(key), PREFIX "%s", v->marker);
    const struct etcd_op op = {
        .type = ETCD_PUT, .key = key, .key_len = (size_t)len, .value = value, .value_len = sizeof(value)};
    v->a->vtable->txn(v->a, &(struct etcd_txn){.then = &op, .n_then = 1}, TIMEOUT_MS, on_put, v);
}

static void register_one(struct propagation *v, int number)
{
    char request[2 * WORD_MAX];
    snprintf(request, sizeof(request), "REGISTER bench 10.0.0.1 %d ID %s TTL 1h\r\n", 1 + number % 65535, v->marker);
    send_text(v->node_a, request);
}

static void on_pause_over(struct ev_loop *loop, ev_timer *timer, int events)
{
    ev_break(loop, EVBREAK_ONE);
}

/* Performs one write at A, waits until it is acknowledged and visible at B, records the latency, and pauses. */
static void measure_write(struct propagation *v, const char *kind, int number,
                          void (*write)(struct propagation *v, int number), struct latency *out, double pause_s)
{
    ev_timer pause;
    /* Include the process ID, because repeating a registration from an earlier run would produce no watch event. */
    snprintf(v->marker, sizeof(v->marker), "%s-%d-%07d", kind, (int)getpid(), number);
    v->is_acked = v->is_seen = false;
    v->begin = now_ns();
    write(v, number);
    while (!v->is_acked || !v->is_seen)
        ev_run(v->loop, EVRUN_ONCE);
    latency_add(out, v->seen - v->begin);
    ev_now_update(v->loop);
    ev_timer_init(&pause, on_pause_over, pause_s, 0.);
    ev_timer_start(v->loop, &pause);
    ev_run(v->loop, 0);
}

/* Starts a watch on `b` that reports all later writes under PREFIX. */
static void watch_all(struct propagation *v, struct etcd *b)
{
    put(v, 0);
    while (!v->is_acked)
        ev_run(v->loop, EVRUN_ONCE);
    char end[sizeof(PREFIX)];
    size_t end_len = etcd_prefix_end(PREFIX, strlen(PREFIX), end);
    const struct etcd_watch w = {
        .key = PREFIX, .key_len = strlen(PREFIX), .end = end, .end_len = end_len, .from = v->revision + 1};
    const struct etcd_watch_handler h = {.arg = v, .events = on_events, .ended = on_watch_ended};
    b->vtable->watch(b, &w, &h);
}

static void print_latency(const char *name, const struct latency *l, const char *end)
{
    printf("\"%s\": {\"p50\": %.1f, \"p99\": %.1f, \"longest\": %.1f}%s", name, latency_us(l, 0.5), latency_us(l, 0.99),
           (double)l->max_ns / 1000, end);
}

static int bench_propagation(struct ev_loop *loop, char **argv)
{
    static struct latency warmup, etcd, registry;
    int count = atoi(argv[0]);
    double pause_s = atof(argv[1]) / 1e6;
    struct propagation v = {.loop = loop,
                            .a = client(loop, argv[2]),
                            .node_a = connect_to(argv[4], SOCK_STREAM),
                            .node_b = connect_to(argv[5], SOCK_STREAM)};
    struct etcd *b = client(loop, argv[3]);
    ev_io ios[2];
    for (int i = 0; i < 2; i++) {
        ev_io_init(&ios[i], on_readable, i == 0 ? v.node_a : v.node_b, EV_READ);
        ios[i].data = &v;
        ev_io_start(loop, &ios[i]);
    }
    watch_all(&v, b);
    send_text(v.node_b, "WATCH bench\r\n");
    for (int i = 0; i < WARMUP; i++)
        measure_write(&v, "warm", i, register_one, &warmup, pause_s);
    for (int i = 0; i < count; i++) {
        measure_write(&v, "put", i, put, &etcd, pause_s);
        measure_write(&v, "reg", i, register_one, &registry, pause_s);
    }
    printf("{");
    print_latency("etcd", &etcd, ", ");
    print_latency("registry", &registry, "}\n");
    etcd_client_free(v.a);
    etcd_client_free(b);
    return EXIT_SUCCESS;
}

/* ── Latency from etcd to DNS ── */

/* Sends an A query for <marker>.service.local (message format: RFC 1035 section 4.1). */
static void send_query(struct propagation *v)
{
    static const uint8_t header[12] = {0, 1, 1, 0, 0, 1}, end[] = "\7service\5local\0\0\1\0\1";
    uint8_t query[sizeof(header) + 1 + WORD_MAX + sizeof(end)];
    size_t len = strlen(v->marker), at = sizeof(header);
    memcpy(query, header, sizeof(header));
    query[at++] = (uint8_t)len;
    memcpy(query + at, v->marker, len);
    memcpy(query + at + len, end, sizeof(end) - 1);
    at += len + sizeof(end) - 1;
    if (send(v->dns, query, at, 0) != (ssize_t)at)
        die("question", strerror(errno));
}

static void on_dns(struct ev_loop *loop, ev_io *w, int events)
{
    struct propagation *v = w->data;
    uint8_t in[512];
    if (recv(w->fd, in, sizeof(in), 0) < 12)
        die("DNS", strerror(errno));
    v->is_seen = (in[6] | in[7]) != 0;
    v->seen = now_ns();
    if (!v->is_seen) {
        nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
        send_query(v);
    }
}

static void put_and_query(struct propagation *v, int number)
{
    put(v, number);
    send_query(v);
}

static int bench_dns(struct ev_loop *loop, char **argv)
{
    static const char address[] = "10.0.0.1:80";
    static struct latency warmup, etcd, dns;
    int count = atoi(argv[0]);
    double pause_s = atof(argv[1]) / 1e6;
    struct propagation v = {.loop = loop, .a = client(loop, argv[2]), .dns = connect_to(argv[3], SOCK_DGRAM)};
    struct etcd *b = client(loop, argv[2]);
    ev_io io;
    ev_io_init(&io, on_dns, v.dns, EV_READ);
    io.data = &v;
    ev_io_start(loop, &io);
    /* Pad the address with trailing spaces, which the importer accepts, to the size used in the other modes. */
    memset(value, ' ', sizeof(value));
    memcpy(value, address, strlen(address));
    watch_all(&v, b);
    for (int i = 0; i < WARMUP + count; i++) {
        v.is_polling_dns = false;
        measure_write(&v, "put", i, put, i < WARMUP ? &warmup : &etcd, pause_s);
        v.is_polling_dns = true;
        measure_write(&v, "dns", i, put_and_query, i < WARMUP ? &warmup : &dns, pause_s);
    }
    printf("{");
    print_latency("etcd", &etcd, ", ");
    print_latency("dns", &dns, "}\n");
    etcd_client_free(v.a);
    etcd_client_free(b);
    return EXIT_SUCCESS;
}

/* ── Write throughput ── */

struct batches {
    struct ev_loop *loop;
    uint64_t end, written, in_flight, number;
    uint64_t count; /* Number of instances to write, or 0 to write filler keys until `end`. */
};

struct writer {
    struct batches *all;
    struct etcd *client;
};

static void write_batch(struct writer *w);

static void on_batch(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct writer *w = arg;
    if (code != 0)
        die("transaction", reason);
    w->all->in_flight--;
    w->all->written += BATCH;
    if (w->all->count > 0 ? w->all->number < w->all->count : now_ns() < w->all->end)
        write_batch(w);
    else if (w->all->in_flight == 0)
        ev_break(w->all->loop, EVBREAK_ALL);
}

static void write_batch(struct writer *w)
{
    char keys[BATCH][WORD_MAX], addresses[BATCH][WORD_MAX];
    struct etcd_op ops[BATCH];
    for (int i = 0; i < BATCH; i++) {
        unsigned n = (unsigned)w->all->number++;
        int len = snprintf(keys[i], WORD_MAX, w->all->count > 0 ? PREFIX "%06u/%u" : PREFIX "%06u%u", n / 10, n % 10);
        ops[i] = (struct etcd_op){
            .type = ETCD_PUT, .key = keys[i], .key_len = (size_t)len, .value = value, .value_len = sizeof(value)};
        if (w->all->count > 0) {
            ops[i].value = addresses[i];
            ops[i].value_len =
                (size_t)snprintf(addresses[i], WORD_MAX, "10.%u.%u.%u:80", n >> 16 & 255, n >> 8 & 255, n & 255);
        }
    }
    w->all->in_flight++;
    w->client->vtable->txn(w->client, &(struct etcd_txn){.then = ops, .n_then = BATCH}, TIMEOUT_MS, on_batch, w);
}

static int bench_throughput(struct ev_loop *loop, int argc, char **argv, bool is_fill)
{
    struct writer writers[MEMBERS_MAX];
    uint64_t begin = now_ns();
    struct batches all = {.loop = loop};
    if (is_fill)
        all.count = (uint64_t)atoll(argv[0]);
    else
        all.end = begin + (uint64_t)(atof(argv[0]) * 1e9);
    for (int i = 0; i < argc - 1; i++) {
        writers[i] = (struct writer){&all, client(loop, argv[i + 1])};
        for (int n = 0; n < TXNS_IN_FLIGHT && (!is_fill || all.number < all.count); n++)
            write_batch(&writers[i]);
    }
    ev_run(loop, 0);
    printf("{\"writes\": %llu, \"seconds\": %.3f}\n", (unsigned long long)all.written,
           (double)(now_ns() - begin) / 1e9);
    for (int i = 0; i < argc - 1; i++)
        etcd_client_free(writers[i].client);
    return EXIT_SUCCESS;
}

int main(int argc, char **argv)
{
    struct ev_loop *loop = ev_default_loop(0);
    log_set_level(LOG_LEVEL_ERROR);
    memset(value, 'v', sizeof(value));
    if (argc == 8 && strcmp(argv[1], "visible") == 0)
        return bench_propagation(loop, argv + 2);
    if (argc == 6 && strcmp(argv[1], "found") == 0)
        return bench_dns(loop, argv + 2);
    if (argc > 3 && argc <= 3 + MEMBERS_MAX && strcmp(argv[1], "batch") == 0)
        return bench_throughput(loop, argc - 2, argv + 2, false);
    if (argc == 4 && strcmp(argv[1], "fill") == 0)
        return bench_throughput(loop, 2, argv + 2, true);
    fprintf(stderr, "usage: beside_etcd visible COUNT PAUSE_US ETCD_A ETCD_B NODE_A NODE_B\n"
                    "       beside_etcd found COUNT PAUSE_US ETCD DNS\n"
                    "       beside_etcd batch SECONDS ETCD...\n"
                    "       beside_etcd fill COUNT ETCD\n");
    return 2;
}
