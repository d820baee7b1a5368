/* DNS load generator for the loopback interface. It reads one command per line from standard input and prints one line
 * of JSON for each.
 *
 *     generator NAMES_FILE [OTHERS_FILE]    See queries.h for the file format.
 *
 *     warm PORT                             Queries each name until it gets the expected response.
 *     saturate PORT SECONDS WINDOW CHECK    Measures throughput with WINDOW queries in flight.
 *     fresh PORT SECONDS WINDOW             Like saturate, but rewrites the first letters to make each name unique.
 *     stream PORT SECONDS WINDOW            Like saturate, but with pipelined queries over TCP.
 *     once PORT FIRST COUNT WINDOW          Like saturate, but queries COUNT names from line FIRST on, once each.
 *     pace PORT SECONDS RATE CHECK          Measures latency at a fixed RATE of queries per second.
 *     singly PORT SECONDS RATE CHECK        Like pace, but waits for each response and never catches up.
 *     walk PORT RATE CHECK                  Like pace, but queries every name once.
 *     beside PORT SECONDS RATE OTHERS       Like pace, plus OTHERS background queries per second for unique names
 *                                           based on OTHERS_FILE. Their results are reported as "others".
 *     upstream                              Starts the stub upstream (upstream.h), which responds while any of
 *                                           the other commands runs.
 *
 * The other commands choose names uniformly at random with a fixed seed. Each response must have the expected response
 * code and number of records. With CHECK 0, for the echo server, only the ID must match. Queries are sent from SOCKETS
 * source ports.
 *
 * The generator busy-polls for responses. Waking a sleeping client would cost the server time, and would penalize a
 * fast server most because its client sleeps more often.
 *
 * Latency is measured from a query's scheduled time, not its send time. This avoids coordinated omission, where a
 * generator delayed by a slow server skips the queries that would have waited longest. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "tests/bench/latency.h"
#include "tests/bench/queries.h"
#include "tests/bench/stream.h"
#include "tests/bench/upstream.h"

#define SOCKETS       8 /* Number of sockets per query stream. */
#define UNIQUE_LEN    8 /* Number of letters rewritten to make a name unique. */
#define UNIQUE_OFFSET 13
#define BATCH         64
#define RESPONSE_MAX  4096
#define SLOTS_MAX     16384
#define SLOTS_SMALL   1024 /* Enough for one window, and small enough for the CPU cache. */
#define SECOND_NS     1000000000ULL
#define TIMEOUT_NS    (100 * 1000000ULL) /* In-flight queries count as lost after this long without any response. */
#define DRAIN_NS      (500 * 1000000ULL)
/* Replaces DRAIN_NS if no response has arrived at all, because the server may not have been scheduled yet. */
#define LONG_DRAIN_NS     (5 * SECOND_NS)
#define WARMUP_TIMEOUT_NS (10 * SECOND_NS) /* Warm-up ends after this long without progress. */
#define NXDOMAIN          3
#define ONCE_TIMEOUT_S    60
#define SEED              0x9e3779b97f4a7c15ULL

/* An in-flight query, stored at the index given by the low bits of its ID. It counts as lost if its slot is reused
 * before the response arrives. */
struct pending_query {
    uint64_t due_ns;
    uint32_t name;
    uint16_t id;
    bool is_pending;
};

/* Results for the queries from one names file. */
struct query_stats {
    uint64_t sent, responses, invalid, lost, unmatched;
    struct latency latency;
};

struct sender {
    int fd;
    const struct queries *queries;
    struct query_stats *stats;
    bool is_unique;
    uint16_t next_id;
    unsigned in_flight;
    struct stream stream;
    struct pending_query pending[SLOTS_MAX];
};

static struct queries queries, background;
static struct query_stats main_stats, background_stats;
static struct sender senders[2 * SOCKETS]; /* The second half sends the background queries. */
static int n_senders;
static struct upstream upstream;
static uint32_t n_unique;
/* How the current command sends its queries. */
static struct mode {
    unsigned is_checked;
    bool is_tcp, is_unique;
    unsigned next, end; /* The range of names to query in order. If `end` is 0, names are chosen at random. */
} mode;
static unsigned slots = SLOTS_MAX;
static uint64_t rng;
static uint8_t *warm; /* Per-name flag, set once warm-up gets the expected response. */
static uint64_t warm_left;
/* Smallest and largest response size, indexed by query length. */
static uint16_t size_min[QUERY_MAX], size_max[QUERY_MAX];

static uint8_t out[BATCH][QUERY_MAX], in[BATCH][RESPONSE_MAX];
static struct iovec out_iov[BATCH], in_iov[BATCH];
static struct mmsghdr out_msgs[BATCH], in_msgs[BATCH];

static uint64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * SECOND_NS + (uint64_t)t.tv_nsec;
}

static uint32_t next_name(const struct queries *q)
{
    if (mode.end > 0)
        return mode.next++;
    rng ^= rng << 13;
    rng ^= rng >> 7;
    rng ^= rng << 17;
    return (uint32_t)(((rng >> 32) * q->n) >> 32);
}

static void write_unique(uint8_t *letters)
{
    uint32_t number = n_unique++;
    for (int i = 0; i < UNIQUE_LEN; i++, number >>= 4)
        letters[i] = (uint8_t)('a' + (number & 15));
}

static void senders_close(void)
{
    for (int i = 0; i < n_senders; i++) {
        if (senders[i].fd > 0)
            close(senders[i].fd);
        memset(&senders[i], 0, sizeof(senders[i]));
    }
}

static void senders_open(uint16_t port, unsigned n_slots, int n)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    senders_close();
    slots = n_slots;
    n_senders = n;
    for (int i = 0; i < n; i++) {
        senders[i].queries = i < SOCKETS ? &queries : &background;
        senders[i].stats = i < SOCKETS ? &main_stats : &background_stats;
        senders[i].is_unique = mode.is_unique || i >= SOCKETS;
        senders[i].fd = socket(AF_INET, SOCK_CLOEXEC | (mode.is_tcp ? SOCK_STREAM : SOCK_DGRAM | SOCK_NONBLOCK), 0);
        if (mode.is_tcp)
            setsockopt(senders[i].fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        setsockopt(senders[i].fd, SOL_SOCKET, SO_RCVBUF, &(int){4 * 1024 * 1024}, sizeof(int));
        if (senders[i].fd < 0 || connect(senders[i].fd, (struct sockaddr *)&to, sizeof(to)) != 0) {
            perror("generator");
            exit(EXIT_FAILURE);
        }
    }
    memset(&main_stats, 0, sizeof(main_stats));
    memset(&background_stats, 0, sizeof(background_stats));
    rng = SEED;
}

static void mark_lost(struct sender *l, struct pending_query *a)
{
    a->is_pending = false;
    l->in_flight--;
    l->stats->lost++;
}

/* Sends n <= BATCH queries for names[], scheduled for due_ns. Queries that the kernel rejects count as lost. */
static void send_queries(struct sender *l, const uint32_t *names, unsigned n, uint64_t due_ns)
{
    for (unsigned i = 0; i < n; i++) {
        const struct query *q = queries_at(l->queries, names[i]);
        struct pending_query *a = &l->pending[l->next_id % slots];
        if (a->is_pending)
            mark_lost(l, a);
        *a = (struct pending_query){.due_ns = due_ns, .name = names[i], .id = l->next_id, .is_pending = true};
        memcpy(out[i], q->bytes, q->len);
        out[i][0] = (uint8_t)(l->next_id >> 8);
        out[i][1] = (uint8_t)l->next_id;
        if (l->is_unique)
            write_unique(out[i] + UNIQUE_OFFSET);
        out_iov[i].iov_len = q->len;
        l->next_id++;
    }
    l->in_flight += n;
    l->stats->sent += n;
    for (unsigned at = 0; at < n;) {
        int sent = mode.is_tcp ? stream_send(l->fd, out_msgs + at, n - at) : sendmmsg(l->fd, out_msgs + at, n - at, 0);
        if (sent < 0 && errno != EINTR && errno != ECONNREFUSED)
            return; /* The unsent queries are later counted as lost. */
        at += sent > 0 ? (unsigned)sent : 0;
    }
}

/* Sends queries for the next n <= BATCH names. The messages are prefetched first, because a million of them do not fit
 * in the CPU caches. */
static void send_next(struct sender *l, unsigned n, uint64_t due_ns)
{
    uint32_t names[BATCH];
    for (unsigned i = 0; i < n; i++) {
        names[i] = next_name(l->queries);
        __builtin_prefetch(queries_at(l->queries, names[i]));
    }
    send_queries(l, names, n, due_ns);
}

static bool is_expected(const uint8_t *response, size_t len, const struct query *q)
{
    int rcode = q->n_expected > 0 ? 0 : NXDOMAIN;
    return !mode.is_checked || (len > 12 && (response[2] & 0x82) == 0x80 && (response[3] & 0x0f) == rcode &&
                                (response[6] << 8 | response[7]) == q->n_expected);
}

static void mark_warm(const struct pending_query *a, const struct query *q, size_t len)
{
    if (!warm[a->name]) {
        warm[a->name] = 1;
        warm_left--;
        size_min[q->len] = size_min[q->len] == 0 || len < size_min[q->len] ? (uint16_t)len : size_min[q->len];
        size_max[q->len] = len > size_max[q->len] ? (uint16_t)len : size_max[q->len];
    }
}

static void handle_response(struct sender *l, const uint8_t *response, size_t len, uint64_t at_ns)
{
    uint16_t id = len >= 2 ? (uint16_t)(response[0] << 8 | response[1]) : 0;
    struct pending_query *a = &l->pending[id % slots];
    if (len < 12 || !a->is_pending || a->id != id) {
        l->stats->unmatched++;
        return;
    }
    const struct query *q = queries_at(l->queries, a->name);
    a->is_pending = false;
    l->in_flight--;
    l->stats->responses++;
    if (!is_expected(response, len, q))
        l->stats->invalid++;
    else if (warm != NULL)
        mark_warm(a, q, len);
    latency_add(&l->stats->latency, at_ns > a->due_ns ? at_ns - a->due_ns : 0);
}

/* Processes pending responses without blocking. Returns how many were received. */
static unsigned receive(struct sender *l)
{
    upstream_serve(&upstream);
    int n = mode.is_tcp ? stream_receive(&l->stream, l->fd, in_msgs, BATCH) : recvmmsg(l->fd, in_msgs, BATCH, 0, NULL);
    if (n <= 0)
        return 0;
    uint64_t at_ns = now_ns();
    for (int i = 0; i < n; i++)
        handle_response(l, in[i], in_msgs[i].msg_len, at_ns);
    return (unsigned)n;
}

static void mark_all_lost(void)
{
    for (int i = 0; i < n_senders; i++) {
        for (unsigned s = 0; s < slots && senders[i].in_flight > 0; s++)
            if (senders[i].pending[s].is_pending)
                mark_lost(&senders[i], &senders[i].pending[s]);
    }
}

static void drain(void)
{
    for (uint64_t start = now_ns(); now_ns() - start < (main_stats.responses > 0 ? DRAIN_NS : LONG_DRAIN_NS);) {
        unsigned in_flight = 0;
        for (int i = 0; i < n_senders; i++) {
            receive(&senders[i]);
            in_flight += senders[i].in_flight;
        }
        if (in_flight == 0)
            break;
    }
    mark_all_lost();
}

static void print_stats(const struct query_stats *t)
{
    const struct latency *l = &t->latency;
    printf("\"all_answers\": %" PRIu64 ", \"sent\": %" PRIu64 ", \"wrong\": %" PRIu64, t->responses, t->sent,
           t->invalid);
    printf(", \"missing\": %" PRIu64 ", \"stray\": %" PRIu64, t->lost, t->unmatched);
    printf(", \"p50\": %.1f, \"p99\": %.1f", latency_us(l, 0.5), latency_us(l, 0.99));
    printf(", \"p999\": %.1f, \"max\": %.1f", latency_us(l, 0.999), (double)l->max_ns / 1000);
}

/* Prints the results as JSON. "answers" counts responses within the measured period; "all_answers" also includes those
 * received while draining afterwards. */
static void print_counts(double seconds, uint64_t responses)
{
    printf("{\"seconds\": %.6f, \"answers\": %" PRIu64 ", ", seconds, responses);
    print_stats(&main_stats);
    printf(", \"others\": {");
    print_stats(&background_stats);
    printf("}}\n");
}

static unsigned names_left(void)
{
    return mode.end > 0 ? mode.end - MIN(mode.next, mode.end) : UINT32_MAX;
}

static void saturate(uint16_t port, double seconds, unsigned window)
{
    unsigned per_socket = (window + SOCKETS - 1) / SOCKETS;
    per_socket = per_socket < SLOTS_SMALL / 2 ? per_socket : SLOTS_SMALL / 2;
    senders_open(port, SLOTS_SMALL, SOCKETS);
    uint64_t start = now_ns(), end = start + (uint64_t)(seconds * 1e9), now = start, last_response = start;
    /* On a loaded machine, the server may not be scheduled in time, so the period lasts until it has responded. */
    for (; now < end + (main_stats.responses > 0 ? 0 : LONG_DRAIN_NS) && names_left() > 0; now = now_ns()) {
        for (int i = 0; i < SOCKETS; i++) {
            struct sender *l = &senders[i];
            if (receive(l) > 0)
                last_response = now;
            while (l->in_flight < per_socket && names_left() > 0)
                send_next(l, MIN(MIN(per_socket - l->in_flight, BATCH), names_left()), now);
        }
        if (now - last_response > TIMEOUT_NS) {
            mark_all_lost();
            last_response = now;
        }
    }
    /* Exclude the responses that drain() receives, because the server is no longer saturated by then. */
    uint64_t responses = main_stats.responses;
    drain();
    print_counts((double)(now - start) / 1e9, responses);
}

/* A fixed-rate query schedule. send_due() sends every query whose scheduled time has passed. */
struct schedule {
    uint64_t start_ns, n, total;
    double rate;
    struct sender *senders;
};

static void send_due(struct schedule *s)
{
    for (uint64_t now = now_ns(); s->n < s->total; s->n++) {
        uint64_t due = s->start_ns + (uint64_t)((double)s->n * 1e9 / s->rate);
        if (due > now)
            break;
        send_next(&s->senders[s->n % SOCKETS], 1, due);
    }
}

static void pace(uint16_t port, double seconds, double rate, double background_rate)
{
    /* Poll the background sockets even at a rate of 0, so that the generator's overhead is the same in all runs. */
    senders_open(port, SLOTS_MAX, background.n > 0 ? 2 * SOCKETS : SOCKETS);
    uint64_t start = now_ns();
    struct schedule s = {
        .start_ns = start, .total = (uint64_t)(seconds * rate + 0.5), .rate = rate, .senders = senders};
    struct schedule others = {start, 0, (uint64_t)(seconds * background_rate), background_rate, senders + SOCKETS};
    while (s.n < s.total) {
        send_due(&s);
        send_due(&others);
        for (int i = 0; i < n_senders; i++)
            receive(&senders[i]);
    }
    double elapsed = (double)(now_ns() - start) / 1e9;
    drain();
    print_counts(elapsed, main_stats.responses);
}

/* Each query wakes the server once. After a stall, pace() would send a burst, which costs less per query. */
static void singly(uint16_t port, double seconds, double rate)
{
    senders_open(port, SLOTS_SMALL, SOCKETS);
    uint64_t start = now_ns(), now = start;
    while (main_stats.sent < (uint64_t)(seconds * rate) && main_stats.lost == 0) {
        send_next(&senders[main_stats.sent % SOCKETS], 1, now);
        drain();
        for (uint64_t due = now + (uint64_t)(1e9 / rate); (now = now_ns()) < due;)
            continue;
    }
    print_counts((double)(now - start) / 1e9, main_stats.responses);
}

/* Queries each name that has not been answered yet. Few queries are in flight at a time, so that socket buffers do not
 * overflow. */
static void warm_pass(struct sender *l)
{
    uint32_t names[BATCH];
    unsigned n = 0;
    for (size_t i = 0; i <= queries.n; i++) {
        if (i < queries.n && !warm[i])
            names[n++] = (uint32_t)i;
        if (n == BATCH / 2 || i == queries.n) {
            send_queries(l, names, n, now_ns());
            n = 0;
            for (uint64_t end = now_ns() + TIMEOUT_NS; l->in_flight > 0 && now_ns() < end;)
                receive(l);
        }
    }
    mark_all_lost();
}

static void warm_up(uint16_t port)
{
    senders_open(port, SLOTS_MAX, SOCKETS);
    warm = calloc(queries.n, 1);
    if (warm == NULL) {
        fprintf(stderr, "generator: out of memory\n");
        exit(EXIT_FAILURE);
    }
    warm_left = queries.n;
    uint64_t start = now_ns(), progress = start, left = warm_left;
    while (warm_left > 0 && now_ns() - progress < WARMUP_TIMEOUT_NS) {
        warm_pass(&senders[0]);
        if (warm_left < left) {
            left = warm_left;
            progress = now_ns();
        }
    }
    printf("{\"names\": %zu, \"unanswered\": %llu, \"sent\": %llu, \"seconds\": %.3f, \"sizes\": {", queries.n,
           (unsigned long long)warm_left, (unsigned long long)main_stats.sent, (double)(now_ns() - start) / 1e9);
    const char *comma = "";
    for (unsigned i = 0; i < QUERY_MAX; i++) {
        if (size_max[i] > 0) {
            printf("%s\"%u\": [%u, %u]", comma, i, size_min[i], size_max[i]);
            comma = ", ";
        }
        size_min[i] = size_max[i] = 0;
    }
    printf("}}\n");
    free(warm);
    warm = NULL;
}

static void run_command(const char *line)
{
    uint16_t port;
    unsigned window, count;
    double seconds, rate, background_rate;
    mode = (struct mode){.is_checked = 1};
    if (sscanf(line, "warm %hu", &port) == 1) {
        warm_up(port);
    } else if (sscanf(line, "saturate %hu %lf %u %u", &port, &seconds, &window, &mode.is_checked) == 4) {
        saturate(port, seconds, window);
    } else if (sscanf(line, "fresh %hu %lf %u", &port, &seconds, &window) == 3) {
        mode.is_unique = true;
        saturate(port, seconds, window);
    } else if (sscanf(line, "stream %hu %lf %u", &port, &seconds, &window) == 3) {
        mode.is_tcp = true;
        saturate(port, seconds, window);
    } else if (sscanf(line, "once %hu %u %u %u", &port, &mode.next, &count, &window) == 4) {
        mode.end = (unsigned)MIN(mode.next + count, queries.n);
        saturate(port, ONCE_TIMEOUT_S, window);
    } else if (sscanf(line, "pace %hu %lf %lf %u", &port, &seconds, &rate, &mode.is_checked) == 4) {
        pace(port, seconds, rate, 0);
    } else if (sscanf(line, "singly %hu %lf %lf %u", &port, &seconds, &rate, &mode.is_checked) == 4) {
        singly(port, seconds, rate);
    } else if (sscanf(line, "walk %hu %lf %u", &port, &rate, &mode.is_checked) == 3) {
        mode.end = (unsigned)queries.n;
        pace(port, mode.end / rate, rate, 0);
    } else if (sscanf(line, "beside %hu %lf %lf %lf", &port, &seconds, &rate, &background_rate) == 4 &&
               background.n > 0) {
        pace(port, seconds, rate, background_rate);
    } else if (strcmp(line, "upstream\n") == 0) {
        printf("{\"port\": %u}\n", upstream_open(&upstream));
    } else {
        fprintf(stderr, "generator: invalid command: %s", line);
        exit(2);
    }
    fflush(stdout);
}

int main(int argc, char **argv)
{
    char line[128];
    if (argc != 2 && argc != 3) {
        fprintf(stderr, "usage: generator NAMES_FILE [OTHERS_FILE]\n");
        return 2;
    }
    queries_read(&queries, argv[1]);
    if (argc == 3)
        queries_read(&background, argv[2]);
    for (int i = 0; i < BATCH; i++) {
        out_iov[i] = (struct iovec){.iov_base = out[i]};
        in_iov[i] = (struct iovec){.iov_base = in[i], .iov_len = RESPONSE_MAX};
        out_msgs[i].msg_hdr = (struct msghdr){.msg_iov = &out_iov[i], .msg_iovlen = 1};
        in_msgs[i].msg_hdr = (struct msghdr){.msg_iov = &in_iov[i], .msg_iovlen = 1};
    }
    while (fgets(line, sizeof(line), stdin) != NULL)
        run_command(line);
    senders_close();
    return 0;
}
