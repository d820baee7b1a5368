/* DNS load generator for the loopback interface. It reads one command per line from standard input and prints one line
 * of JSON for each.
 *
 *     generator NAMES_FILE [OTHERS_FILE]    See queries.h for the file format.
 *
 *     warm PORT                             Queries each name until it gets the expected response, because the
 *                                           server may build responses on demand.
 *     saturate PORT SECONDS WINDOW CHECK    Measures throughput with WINDOW queries in flight.
 *     fresh PORT SECONDS WINDOW             Like saturate, but rewrites the first letters to make each name unique.
 *     pace PORT SECONDS RATE CHECK          Measures latency at a fixed RATE of queries per second.
 *     beside PORT SECONDS RATE OTHERS       Like pace, plus OTHERS background queries per second for unique names
 *                                           based on OTHERS_FILE. Their results are reported as "others".
 *     upstream                              Starts the stub upstream (upstream.h), which responds while any of
 *                                           the other commands runs.
 *
 * Names are chosen uniformly at random with a fixed seed. With CHECK 1, each response must be NOERROR and have the
 * expected number of records. With CHECK 0, for the echo server, only the ID must match. Queries are sent from SOCKETS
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
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "tests/bench/latency.h"
#include "tests/bench/queries.h"
#include "tests/bench/upstream.h"

#define SOCKETS     8 /* Number of sockets per query stream. */
#define FRESH       8 /* Number of letters rewritten to make a name unique. */
#define FRESH_AT    13
#define BATCH       64
#define ANSWER_MAX  4096
#define SLOTS_MAX   16384
#define SLOTS_FEW   1024 /* Enough for one window, and small enough for the CPU cache. */
#define SECOND_NS   1000000000ULL
#define PATIENCE_NS (100 * 1000000ULL) /* In-flight queries count as lost after this long without any response. */
#define DRAIN_NS    (500 * 1000000ULL)
/* Replaces DRAIN_NS if no response has arrived at all, because the server may not have been scheduled yet. */
#define SILENCE_NS (5 * SECOND_NS)
#define WARM_NS    (10 * SECOND_NS) /* Warm-up ends after this long without progress. */
#define SEED       0x9e3779b97f4a7c15ULL

/* An in-flight query, stored at the index given by the low bits of its ID. It counts as lost if its slot is reused
 * before the response arrives. */
struct asked {
    uint64_t due_ns;
    uint32_t name;
    uint16_t id;
    bool open;
};

/* Results for the queries from one names file. */
struct tally {
    uint64_t sent, answers, wrong, missing, stray;
    struct latency latency;
};

struct lane {
    int fd;
    const struct queries *queries;
    struct tally *tally;
    bool is_fresh;
    uint16_t next_id;
    unsigned open;
    struct asked asked[SLOTS_MAX];
};

static struct queries queries, others;
static struct tally count, others_count;
static struct lane lanes[2 * SOCKETS]; /* The second half sends the background queries. */
static int n_lanes;
static struct upstream upstream;
static uint32_t n_fresh;
static bool check;
static unsigned slots = SLOTS_MAX;
static uint64_t rng;
static uint8_t *warm; /* Per-name flag, set once warm-up gets the expected response. */
static uint64_t warm_left;
/* Smallest and largest response size, indexed by query length. */
static uint16_t size_least[QUERY_MAX], size_most[QUERY_MAX];

static uint8_t out[BATCH][QUERY_MAX], in[BATCH][ANSWER_MAX];
static struct iovec out_iov[BATCH], in_iov[BATCH];
static struct mmsghdr out_msgs[BATCH], in_msgs[BATCH];

static uint64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * SECOND_NS + (uint64_t)t.tv_nsec;
}

static uint32_t any_name(const struct queries *q)
{
    rng ^= rng << 13;
    rng ^= rng >> 7;
    rng ^= rng << 17;
    return (uint32_t)(((rng >> 32) * q->n) >> 32);
}

static void write_fresh(uint8_t *letters)
{
    uint32_t number = n_fresh++;
    for (int i = 0; i < FRESH; i++, number >>= 4)
        letters[i] = (uint8_t)('a' + (number & 15));
}

static void lanes_close(void)
{
    for (int i = 0; i < n_lanes; i++) {
        if (lanes[i].fd > 0)
            close(lanes[i].fd);
        memset(&lanes[i], 0, sizeof(lanes[i]));
    }
}

static void lanes_open(uint16_t port, unsigned slots_wanted, int n)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    lanes_close();
    slots = slots_wanted;
    n_lanes = n;
    for (int i = 0; i < n; i++) {
        lanes[i].queries = i < SOCKETS ? &queries : &others;
        lanes[i].tally = i < SOCKETS ? &count : &others_count;
        lanes[i].is_fresh = i >= SOCKETS;
        lanes[i].fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        setsockopt(lanes[i].fd, SOL_SOCKET, SO_RCVBUF, &(int){4 * 1024 * 1024}, sizeof(int));
        if (lanes[i].fd < 0 || connect(lanes[i].fd, (struct sockaddr *)&to, sizeof(to)) != 0) {
            perror("generator");
            exit(EXIT_FAILURE);
        }
    }
    memset(&count, 0, sizeof(count));
    memset(&others_count, 0, sizeof(others_count));
    rng = SEED;
}

static void give_up(struct lane *l, struct asked *a)
{
    a->open = false;
    l->open--;
    l->tally->missing++;
}

/* Sends n <= BATCH queries for names[], scheduled for due_ns. Queries that the kernel rejects count as lost. */
static void ask(struct lane *l, const uint32_t *names, unsigned n, uint64_t due_ns)
{
    for (unsigned i = 0; i < n; i++) {
        const struct query *q = queries_at(l->queries, names[i]);
        struct asked *a = &l->asked[l->next_id % slots];
        if (a->open)
            give_up(l, a);
        *a = (struct asked){.due_ns = due_ns, .name = names[i], .id = l->next_id, .open = true};
        memcpy(out[i], q->bytes, q->len);
        out[i][0] = (uint8_t)(l->next_id >> 8);
        out[i][1] = (uint8_t)l->next_id;
        if (l->is_fresh)
            write_fresh(out[i] + FRESH_AT);
        out_iov[i].iov_len = q->len;
        l->next_id++;
    }
    l->open += n;
    l->tally->sent += n;
    for (unsigned at = 0; at < n;) {
        int sent = sendmmsg(l->fd, out_msgs + at, n - at, 0);
        if (sent < 0 && errno != EINTR && errno != ECONNREFUSED)
            return; /* The unsent queries are later counted as lost. */
        at += sent > 0 ? (unsigned)sent : 0;
    }
}

/* Sends queries for n <= BATCH random names. The messages are prefetched first, because a million of them do not fit in
 * the CPU caches. */
static void ask_any(struct lane *l, unsigned n, uint64_t due_ns)
{
    uint32_t names[BATCH];
    for (unsigned i = 0; i < n; i++) {
        names[i] = any_name(l->queries);
        __builtin_prefetch(queries_at(l->queries, names[i]));
    }
    ask(l, names, n, due_ns);
}

static bool is_right(const uint8_t *answer, size_t len, const struct query *q)
{
    return !check || (len > 12 && (answer[2] & 0x82) == 0x80 && (answer[3] & 0x0f) == 0 &&
                      (answer[6] << 8 | answer[7]) == q->expect);
}

static void note_warm(const struct asked *a, const struct query *q, size_t len)
{
    if (!warm[a->name]) {
        warm[a->name] = 1;
        warm_left--;
        size_least[q->len] = size_least[q->len] == 0 || len < size_least[q->len] ? (uint16_t)len : size_least[q->len];
        size_most[q->len] = len > size_most[q->len] ? (uint16_t)len : size_most[q->len];
    }
}

static void take(struct lane *l, const uint8_t *answer, size_t len, uint64_t at_ns)
{
    uint16_t id = len >= 2 ? (uint16_t)(answer[0] << 8 | answer[1]) : 0;
    struct asked *a = &l->asked[id % slots];
    if (len < 12 || !a->open || a->id != id) {
        l->tally->stray++;
        return;
    }
    const struct query *q = queries_at(l->queries, a->name);
    a->open = false;
    l->open--;
    l->tally->answers++;
    if (!is_right(answer, len, q))
        l->tally->wrong++;
    else if (warm != NULL)
        note_warm(a, q, len);
    latency_add(&l->tally->latency, at_ns > a->due_ns ? at_ns - a->due_ns : 0);
}

/* Processes pending responses without blocking. Returns how many were received. */
static unsigned hear(struct lane *l)
{
    upstream_serve(&upstream);
    int n = recvmmsg(l->fd, in_msgs, BATCH, 0, NULL);
    if (n <= 0)
        return 0;
    uint64_t at_ns = now_ns();
    for (int i = 0; i < n; i++)
        take(l, in[i], in_msgs[i].msg_len, at_ns);
    return (unsigned)n;
}

static void give_up_all(void)
{
    for (int i = 0; i < n_lanes; i++) {
        for (unsigned s = 0; s < slots && lanes[i].open > 0; s++)
            if (lanes[i].asked[s].open)
                give_up(&lanes[i], &lanes[i].asked[s]);
    }
}

static void drain(void)
{
    for (uint64_t start = now_ns(); now_ns() - start < (count.answers > 0 ? DRAIN_NS : SILENCE_NS);) {
        unsigned open = 0;
        for (int i = 0; i < n_lanes; i++) {
            hear(&lanes[i]);
            open += lanes[i].open;
        }
        if (open == 0)
            break;
    }
    give_up_all();
}

static void print_tally(const struct tally *t)
{
    const struct latency *l = &t->latency;
    printf("\"all_answers\": %" PRIu64 ", \"sent\": %" PRIu64 ", \"wrong\": %" PRIu64, t->answers, t->sent, t->wrong);
    printf(", \"missing\": %" PRIu64 ", \"stray\": %" PRIu64, t->missing, t->stray);
    printf(", \"p50\": %.1f, \"p99\": %.1f", latency_us(l, 0.5), latency_us(l, 0.99));
    printf(", \"p999\": %.1f, \"max\": %.1f", latency_us(l, 0.999), (double)l->max_ns / 1000);
}

/* Prints the results as JSON. "answers" counts responses within the measured period; "all_answers" also includes those
 * received while draining afterwards. */
static void print_counts(double seconds, uint64_t answers)
{
    printf("{\"seconds\": %.6f, \"answers\": %" PRIu64 ", ", seconds, answers);
    print_tally(&count);
    printf(", \"others\": {");
    print_tally(&others_count);
    printf("}}\n");
}

static void saturate(uint16_t port, double seconds, unsigned window, bool is_fresh)
{
    unsigned each = (window + SOCKETS - 1) / SOCKETS;
    each = each < SLOTS_FEW / 2 ? each : SLOTS_FEW / 2;
    lanes_open(port, SLOTS_FEW, SOCKETS);
    for (int i = 0; i < SOCKETS; i++)
        lanes[i].is_fresh = is_fresh;
    uint64_t start = now_ns(), end = start + (uint64_t)(seconds * 1e9), now = start, heard = start;
    for (; now < end; now = now_ns()) {
        for (int i = 0; i < SOCKETS; i++) {
            struct lane *l = &lanes[i];
            if (hear(l) > 0)
                heard = now;
            while (l->open < each) {
                unsigned room = each - l->open;
                ask_any(l, room < BATCH ? room : BATCH, now);
            }
        }
        if (now - heard > PATIENCE_NS) {
            give_up_all();
            heard = now;
        }
    }
    /* Exclude the responses that drain() receives, because the server is no longer saturated by then. */
    uint64_t answers = count.answers;
    drain();
    print_counts((double)(now - start) / 1e9, answers);
}

/* A fixed-rate query schedule. send_due() sends every query whose scheduled time has passed. */
struct schedule {
    uint64_t start_ns, n, total;
    double rate;
    struct lane *lanes;
};

static void keep_to(struct schedule *s)
{
    for (uint64_t now = now_ns(); s->n < s->total; s->n++) {
        uint64_t due = s->start_ns + (uint64_t)((double)s->n * 1e9 / s->rate);
        if (due > now)
            break;
        ask_any(&s->lanes[s->n % SOCKETS], 1, due);
    }
}

static void pace(uint16_t port, double seconds, double rate, double rate_of_others)
{
    /* Poll the background sockets even at a rate of 0, so that the generator's overhead is the same in all runs. */
    lanes_open(port, SLOTS_MAX, others.n > 0 ? 2 * SOCKETS : SOCKETS);
    uint64_t start = now_ns();
    struct schedule s = {.start_ns = start, .total = (uint64_t)(seconds * rate), .rate = rate, .lanes = lanes};
    struct schedule beside = {.start_ns = start,
                              .total = (uint64_t)(seconds * rate_of_others),
                              .rate = rate_of_others,
                              .lanes = lanes + SOCKETS};
    while (s.n < s.total) {
        keep_to(&s);
        keep_to(&beside);
        for (int i = 0; i < n_lanes; i++)
            hear(&lanes[i]);
    }
    double took = (double)(now_ns() - start) / 1e9;
    drain();
    print_counts(took, count.answers);
}

/* Queries each name that has not been answered yet. Few queries are in flight at a time, so that socket buffers do not
 * overflow. */
static void warm_pass(struct lane *l)
{
    uint32_t names[BATCH];
    unsigned n = 0;
    for (size_t i = 0; i <= queries.n; i++) {
        if (i < queries.n && !warm[i])
            names[n++] = (uint32_t)i;
        if (n == BATCH / 2 || i == queries.n) {
            ask(l, names, n, now_ns());
            n = 0;
            for (uint64_t end = now_ns() + PATIENCE_NS; l->open > 0 && now_ns() < end;)
                hear(l);
        }
    }
    give_up_all();
}

static void warm_up(uint16_t port)
{
    lanes_open(port, SLOTS_MAX, SOCKETS);
    warm = calloc(queries.n, 1);
    if (warm == NULL) {
        fprintf(stderr, "generator: no memory\n");
        exit(EXIT_FAILURE);
    }
    check = true;
    warm_left = queries.n;
    uint64_t start = now_ns(), progress = start, left = warm_left;
    while (warm_left > 0 && now_ns() - progress < WARM_NS) {
        warm_pass(&lanes[0]);
        if (warm_left < left) {
            left = warm_left;
            progress = now_ns();
        }
    }
    printf("{\"names\": %zu, \"unanswered\": %llu, \"asked\": %llu, \"seconds\": %.3f, \"sizes\": {", queries.n,
           (unsigned long long)warm_left, (unsigned long long)count.sent, (double)(now_ns() - start) / 1e9);
    const char *comma = "";
    for (unsigned i = 0; i < QUERY_MAX; i++) {
        if (size_most[i] > 0) {
            printf("%s\"%u\": [%u, %u]", comma, i, size_least[i], size_most[i]);
            comma = ", ";
        }
        size_least[i] = size_most[i] = 0;
    }
    printf("}}\n");
    free(warm);
    warm = NULL;
}

static void obey(const char *line)
{
    unsigned port, window, check_it = 1;
    double seconds, rate, others_rate;
    if (sscanf(line, "warm %u", &port) == 1) {
        warm_up((uint16_t)port);
    } else if (sscanf(line, "saturate %u %lf %u %u", &port, &seconds, &window, &check_it) == 4) {
        check = check_it != 0;
        saturate((uint16_t)port, seconds, window, false);
    } else if (sscanf(line, "fresh %u %lf %u", &port, &seconds, &window) == 3) {
        check = true;
        saturate((uint16_t)port, seconds, window, true);
    } else if (sscanf(line, "pace %u %lf %lf %u", &port, &seconds, &rate, &check_it) == 4) {
        check = check_it != 0;
        pace((uint16_t)port, seconds, rate, 0);
    } else if (sscanf(line, "beside %u %lf %lf %lf", &port, &seconds, &rate, &others_rate) == 4 && others.n > 0) {
        check = true;
        pace((uint16_t)port, seconds, rate, others_rate);
    } else if (strcmp(line, "upstream\n") == 0) {
        printf("{\"port\": %u}\n", upstream_open(&upstream));
    } else {
        fprintf(stderr, "generator: what is %s", line);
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
        queries_read(&others, argv[2]);
    for (int i = 0; i < BATCH; i++) {
        out_iov[i] = (struct iovec){.iov_base = out[i]};
        in_iov[i] = (struct iovec){.iov_base = in[i], .iov_len = ANSWER_MAX};
        out_msgs[i].msg_hdr = (struct msghdr){.msg_iov = &out_iov[i], .msg_iovlen = 1};
        in_msgs[i].msg_hdr = (struct msghdr){.msg_iov = &in_iov[i], .msg_iovlen = 1};
    }
    while (fgets(line, sizeof(line), stdin) != NULL)
        obey(line);
    lanes_close();
    return 0;
}
