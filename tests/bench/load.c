/* Generates registry changes over the rollcall protocol, on one or more pipelined connections.
 *
 *     load [-c CONNECTIONS] [-w WINDOW] TO WHAT FIRST COUNT RATE SECONDS [WORD...]
 *
 * TO is a port on 127.0.0.1 or the path of a Unix socket. WINDOW limits the requests in flight per connection; 1
 * disables pipelining. WHAT names an entry of `workloads`. Requests cycle through the instances numbered FIRST to FIRST
 * + COUNT - 1. RATE is in requests per second, or 0 for the maximum rate. The run ends after SECONDS, or after one
 * cycle if SECONDS is 0. The WORDs are appended to each REGISTER. Prints one line of JSON.
 *
 * Instance i belongs to service svc-<i / 10>, padded to six digits, or to "big" in the workloads big, flap and pass.
 * Its address is 10.x.y.z, where x, y and z are each 100 plus seven of the low 21 bits of i, so that all names of a
 * kind have the same length. Its ID is the server's default, 10-x-y-z-8080. tests/bench/names.py uses the same
 * scheme. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define OUT_MAX         (256 * 1024)
#define REQUEST_MAX     1024
#define WINDOW_MAX      8192 /* Maximum number of in-flight requests per connection. */
#define CONNECTIONS_MAX 256
#define SECOND_NS       1000000000ULL
#define TICK_NS         1000000ULL
#define TIMEOUT_MS      30000
#define PER_SERVICE     10
#define CHURN_STAY      500
#define STRIDE          7919

struct load {
    uint64_t first, n, epoch; /* `epoch` is the Unix time at which the run started, in seconds. */
    const char *words;
    int (*write)(const struct load *l, char *to, uint64_t k);
    size_t n_connections, window;
    int epoll_fd;
    uint64_t due; /* Number of requests that should have been sent by now. */
    uint64_t sent, replies, errors, longest_ns;
    char first_error[256], in[OUT_MAX];
};

struct connection {
    struct load *load;
    int fd;
    uint64_t sent, replies;
    char out[OUT_MAX], line[512];
    size_t out_len, line_len, skip;
    uint64_t n_elements;        /* RESP elements still expected in the current reply. */
    uint64_t times[WINDOW_MAX]; /* Creation times of the in-flight requests, in nanoseconds. */
};

static uint64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * SECOND_NS + (uint64_t)t.tv_nsec;
}

/* ── Workloads: each function formats the k-th request ── */

#define X(i) (100 + (unsigned)((i) >> 14 & 127))
#define Y(i) (100 + (unsigned)((i) >> 7 & 127))
#define Z(i) (100 + (unsigned)((i)&127))

static unsigned long long instance_number(const struct load *l, uint64_t k)
{
    return l->first + k % l->n;
}

static int write_register(const struct load *l, char *to, uint64_t k)
{
    unsigned long long i = instance_number(l, k);
    return snprintf(to, REQUEST_MAX, "REGISTER svc-%06llu 10.%u.%u.%u 8080%s\r\n", i / PER_SERVICE, X(i), Y(i), Z(i),
                    l->words);
}

static int write_renew(const struct load *l, char *to, uint64_t k)
{
    unsigned long long i = instance_number(l, k);
    return snprintf(to, REQUEST_MAX, "RENEW svc-%06llu 10-%u-%u-%u-8080\r\n", i / PER_SERVICE, X(i), Y(i), Z(i));
}

/* Re-registers an instance with a new port. The port depends on the cycle and on the run's start time, so that each
 * request is a real change. */
static int write_replace(const struct load *l, char *to, uint64_t k)
{
    unsigned long long i = instance_number(l, k);
    unsigned port = 1024 + (unsigned)((l->epoch + k / l->n) % 60000);
    return snprintf(to, REQUEST_MAX, "REGISTER svc-%06llu 10.%u.%u.%u %u ID 10-%u-%u-%u-8080%s\r\n", i / PER_SERVICE,
                    X(i), Y(i), Z(i), port, X(i), Y(i), Z(i), l->words);
}

/* Registers instances and deregisters each one CHURN_STAY instances later. Their services are never queried. */
static int write_churn(const struct load *l, char *to, uint64_t k)
{
    bool is_removal = k % 2 == 1 && k / 2 >= CHURN_STAY;
    unsigned long long i = instance_number(l, k / 2 - (is_removal ? CHURN_STAY : 0));
    if (is_removal) {
        return snprintf(to, REQUEST_MAX, "DEREGISTER churn-%06llu 10-%u-%u-%u-8080\r\n", i / PER_SERVICE, X(i), Y(i),
                        Z(i));
    }
    return snprintf(to, REQUEST_MAX, "REGISTER churn-%06llu 10.%u.%u.%u 8080%s\r\n", i / PER_SERVICE, X(i), Y(i), Z(i),
                    l->words);
}

/* Repeats the sequence: renewal, replacement, renewal, registration or deregistration. The prime stride spreads the
 * requests over all services. */
static int write_mix(const struct load *l, char *to, uint64_t k)
{
    uint64_t step = k / 4, i = step * STRIDE % l->n;
    if (k % 2 == 0)
        return write_renew(l, to, k % 4 == 0 ? i : i + l->n / 2);
    return k % 4 == 1 ? write_replace(l, to, step / l->n * l->n + i) : write_churn(l, to, step);
}

static int write_big(const struct load *l, char *to, uint64_t k)
{
    unsigned long long i = instance_number(l, k);
    return snprintf(to, REQUEST_MAX, "REGISTER big 10.%u.%u.%u 8080%s\r\n", X(i), Y(i), Z(i), l->words);
}

static int write_flap(const struct load *l, char *to, uint64_t k)
{
    unsigned long long i = instance_number(l, k / 2);
    return snprintf(to, REQUEST_MAX, "REPORT big 10-%u-%u-%u-8080 %s\r\n", X(i), Y(i), Z(i),
                    k % 2 == 0 ? "CRITICAL" : "PASSING");
}

static int write_pass(const struct load *l, char *to, uint64_t k)
{
    return write_flap(l, to, 2 * k + 1);
}

/* Registers a health check target with a unique address 127.1.y.z. The first WORD argument is its port. */
static int write_target(const struct load *l, char *to, uint64_t k)
{
    unsigned long long i = instance_number(l, k);
    return snprintf(to, REQUEST_MAX, "REGISTER checked-%04llu 127.1.%llu.%llu%s\r\n", i / PER_SERVICE, i / 250 % 250,
                    i % 250 + 1, l->words);
}

static const struct {
    const char *name;
    int (*write)(const struct load *l, char *to, uint64_t k);
} workloads[] = {
    {"register", write_register}, {"renew", write_renew}, {"replace", write_replace},
    {"churn", write_churn},       {"mix", write_mix},     {"big", write_big},
    {"flap", write_flap},         {"pass", write_pass},   {"target", write_target},
};

/* ── Reply counting ── */

static void reply_done(struct connection *c)
{
    struct load *l = c->load;
    uint64_t waited = now_ns() - c->times[c->replies % WINDOW_MAX];
    l->longest_ns = waited > l->longest_ns ? waited : l->longest_ns;
    c->replies++;
    l->replies++;
}

static void record_error(struct load *l, const char *line)
{
    if (l->errors++ > 0)
        return;
    snprintf(l->first_error, sizeof(l->first_error), "%.200s", line);
    for (char *c = strpbrk(l->first_error, "\"\\"); c != NULL; c = strpbrk(c, "\"\\"))
        *c = '\''; /* Keep the message safe to embed in a JSON string. */
}

/* Handles one RESP2 line. Each line is one element of a reply; an array header adds further elements, and a bulk string
 * header is followed by a payload to skip. */
static void handle_line(struct connection *c)
{
    c->n_elements = c->n_elements > 0 ? c->n_elements - 1 : 0;
    if (c->line[0] == '*')
        c->n_elements += strtoul(c->line + 1, NULL, 10);
    else if (c->line[0] == '$' && c->line[1] != '-')
        c->skip = strtoul(c->line + 1, NULL, 10) + 2;
    else if (c->line[0] == '-')
        record_error(c->load, c->line);
    if (c->n_elements == 0)
        reply_done(c);
}

static void consume(struct connection *c, const char *at, size_t len)
{
    for (const char *end = at + len; at < end;) {
        if (c->skip > 0) {
            size_t n = c->skip < (size_t)(end - at) ? c->skip : (size_t)(end - at);
            c->skip -= n;
            at += n;
            continue;
        }
        const char *eol = memchr(at, '\n', (size_t)(end - at));
        size_t n = (size_t)((eol != NULL ? eol + 1 : end) - at);
        size_t room = sizeof(c->line) - 1 - c->line_len, n_copy = n < room ? n : room;
        memcpy(c->line + c->line_len, at, n_copy);
        c->line_len += n_copy;
        at += n;
        if (eol != NULL) {
            c->line[c->line_len] = '\0';
            c->line[strcspn(c->line, "\r\n")] = '\0';
            handle_line(c);
            c->line_len = 0;
        }
    }
}

/* ── Connections ── */

static void die(const char *context)
{
    fprintf(stderr, "load: %s: %s\n", context, strerror(errno));
    exit(EXIT_FAILURE);
}

static bool has_room(const struct connection *c)
{
    return c->sent - c->replies < c->load->window && c->out_len + REQUEST_MAX <= OUT_MAX;
}

/* Queues requests until none is due, the connection's window is full, or the output buffer is full. */
static void make_requests(struct connection *c)
{
    struct load *l = c->load;
    uint64_t now = now_ns();
    while (l->sent < l->due && has_room(c)) {
        c->times[c->sent++ % WINDOW_MAX] = now;
        c->out_len += (size_t)l->write(l, c->out + c->out_len, l->sent++);
    }
}

static void flush(struct connection *c)
{
    ssize_t n = c->out_len > 0 ? send(c->fd, c->out, c->out_len, MSG_NOSIGNAL | MSG_DONTWAIT) : 0;
    if (n < 0 && errno != EAGAIN)
        die("send");
    if (n > 0) {
        memmove(c->out, c->out + n, c->out_len - (size_t)n);
        c->out_len -= (size_t)n;
    }
}

static void send_requests(struct connection *c)
{
    make_requests(c);
    flush(c);
}

/* Reads until the socket is drained, because epoll is edge-triggered. */
static void receive(struct connection *c)
{
    struct load *l = c->load;
    ssize_t n;
    do {
        n = recv(c->fd, l->in, sizeof(l->in), MSG_DONTWAIT);
        if (n == 0 || (n == -1 && errno != EINTR && errno != EAGAIN)) {
            errno = n == 0 ? EPIPE : errno;
            die("receive");
        }
        consume(c, l->in, n > 0 ? (size_t)n : 0);
    } while (n == (ssize_t)sizeof(l->in) || (n == -1 && errno == EINTR));
}

/* Services only the connections that are ready, so that the load generator does not become the bottleneck. */
static void poll_connections(const struct load *l, int wait_ms)
{
    struct epoll_event events[CONNECTIONS_MAX];
    int ready = epoll_wait(l->epoll_fd, events, CONNECTIONS_MAX, wait_ms);
    if (ready == 0 && wait_ms == TIMEOUT_MS) {
        errno = ETIMEDOUT;
        die("no reply");
    }
    for (int i = 0; i < ready; i++) {
        struct connection *c = events[i].data.ptr;
        if (events[i].events & (EPOLLIN | EPOLLHUP | EPOLLERR))
            receive(c);
        send_requests(c);
    }
}

/* Sends requests until `due` have been sent in total, or all connections are full. */
static void send_due(struct load *l, struct connection *all, uint64_t due)
{
    l->due = due;
    for (size_t i = 0; i < l->n_connections && l->sent < due; i++)
        send_requests(&all[i]);
}

/* Runs the workload and prints the results. At a fixed rate, requests are sent in one batch per millisecond. */
static void run(struct load *l, struct connection *all, double rate, double seconds)
{
    uint64_t start = now_ns(), end = seconds > 0 ? start + (uint64_t)(seconds * 1e9) : UINT64_MAX;
    uint64_t last = seconds > 0 ? UINT64_MAX : l->n;
    send_due(l, all, rate > 0 ? 0 : last);
    for (uint64_t now = start; now < end && l->replies < last; now = now_ns()) {
        if (rate > 0) {
            uint64_t due = (uint64_t)((double)(now - start) / 1e9 * rate);
            send_due(l, all, due < last ? due : last);
        }
        bool is_early = l->sent == l->due && l->sent < last;
        if (is_early) {
            struct timespec tick = {.tv_nsec = TICK_NS};
            nanosleep(&tick, NULL);
        }
        poll_connections(l, is_early ? 0 : TIMEOUT_MS);
    }
    l->due = l->sent; /* Stop sending, and wait for the outstanding replies. */
    while (l->replies < l->sent)
        poll_connections(l, TIMEOUT_MS);
    printf("{\"seconds\": %.6f, \"requests\": %llu, \"errors\": %llu, \"longest_ms\": %.1f, \"first_error\": \"%s\"}\n",
           (double)(now_ns() - start) / 1e9, (unsigned long long)l->replies, (unsigned long long)l->errors,
           (double)l->longest_ns / 1e6, l->first_error);
}

static int connect_to(const struct sockaddr *to, socklen_t len)
{
    int fd = socket(to->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, to, len) != 0)
        die("connect");
    return fd;
}

static int connect_port(uint16_t port)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = connect_to((struct sockaddr *)&to, sizeof(to));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    return fd;
}

static int connect_path(const char *path)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    snprintf(to.sun_path, sizeof(to.sun_path), "%s", path);
    return connect_to((struct sockaddr *)&to, sizeof(to));
}

static const char *join(char **words, int n)
{
    static char all[REQUEST_MAX / 2];
    size_t len = 0;
    for (int i = 0; i < n && len < sizeof(all); i++)
        len += (size_t)snprintf(all + len, sizeof(all) - len, " %s", words[i]);
    if (len >= sizeof(all)) {
        fprintf(stderr, "load: too many arguments\n");
        exit(2);
    }
    return all;
}

static int usage(void)
{
    fprintf(stderr, "usage: load [-c CONNECTIONS] [-w WINDOW] TO WHAT FIRST COUNT RATE SECONDS [WORD...]\n");
    return 2;
}

static struct connection *connect_all(struct load *l, const char *to)
{
    struct connection *all = calloc(l->n_connections, sizeof(*all));
    if (all == NULL)
        die("memory");
    l->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    for (size_t i = 0; i < l->n_connections; i++) {
        struct epoll_event interest = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.ptr = &all[i]};
        all[i].load = l;
        all[i].fd = to[0] == '/' ? connect_path(to) : connect_port((uint16_t)atoi(to));
        if (epoll_ctl(l->epoll_fd, EPOLL_CTL_ADD, all[i].fd, &interest) != 0)
            die("epoll");
    }
    return all;
}

int main(int argc, char **argv)
{
    static struct load l = {.n_connections = 1, .window = WINDOW_MAX};
    for (int option; (option = getopt(argc, argv, "+c:w:")) != -1;) {
        if (option == '?')
            return usage();
        *(option == 'c' ? &l.n_connections : &l.window) = strtoul(optarg, NULL, 10);
    }
    argv += optind;
    argc -= optind;
    for (size_t i = 0; argc >= 6 && i < sizeof(workloads) / sizeof(workloads[0]); i++)
        if (strcmp(workloads[i].name, argv[1]) == 0)
            l.write = workloads[i].write;
    l.n = argc >= 6 ? strtoull(argv[3], NULL, 10) : 0;
    if (l.write == NULL || l.n == 0 || l.n_connections - 1 >= CONNECTIONS_MAX || l.window - 1 >= WINDOW_MAX)
        return usage();
    l.epoch = (uint64_t)time(NULL);
    l.first = strtoull(argv[2], NULL, 10);
    l.words = join(argv + 6, argc - 6);
    struct connection *all = connect_all(&l, argv[0]);
    run(&l, all, atof(argv[4]), atof(argv[5]));
    free(all);
    return l.errors == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
