/* HTTP load generator: http_load HOST PORT CONNECTIONS SECONDS METHOD TARGET [BODY]
 *
 * Each connection has one request in flight. "@" in TARGET and BODY is replaced by the request number. The output is
 * JSON with requests, seconds and errors (responses with a status other than 200). */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define REQUEST_MAX 4096
#define READ_MAX    (256 * 1024)
#define HEAD_MAX    2048
#define EVENTS      256
#define LAST_CHUNK  "\r\n0\r\n\r\n"

struct connection {
    int fd;
    size_t head_len, body_left;
    bool in_body, is_chunked;
    char tail[sizeof(LAST_CHUNK) - 1]; /* the last bytes of a chunked body so far */
    char head[HEAD_MAX + 1];
};

struct load {
    struct sockaddr_in to;
    const char *method, *target, *body;
    int epoll;
    unsigned long sent, done, errors;
    bool is_stopping;
};

static void die(const char *context)
{
    fprintf(stderr, "http_load: %s: %s\n", context, strerror(errno));
    exit(1);
}

static double now_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Copies `from` to `out`, replacing each "@" with `number`. Returns the length. */
static size_t expand(const char *from, unsigned long number, char *out)
{
    size_t len = 0;
    for (; *from != '\0' && len < REQUEST_MAX / 2; from++)
        if (*from == '@')
            len += (size_t)sprintf(out + len, "%lu", number);
        else
            out[len++] = *from;
    out[len] = '\0';
    return len;
}

static void send_next(struct load *l, struct connection *c)
{
    char target[REQUEST_MAX], body[REQUEST_MAX], request[3 * REQUEST_MAX];
    expand(l->target, l->sent, target);
    size_t len = expand(l->body, l->sent, body);
    l->sent++;
    int n = snprintf(request, sizeof(request), "%s %s HTTP/1.1\r\nHost: bench\r\nContent-Length: %zu\r\n\r\n%s",
                     l->method, target, len, body);
    if (send(c->fd, request, (size_t)n, MSG_NOSIGNAL) != n)
        die("send");
}

/* Parses the complete response header for the status and the body length. */
static void parse_header(struct load *l, struct connection *c)
{
    const char *length = strcasestr(c->head, "\r\nContent-Length:");
    c->is_chunked = length == NULL;
    c->body_left = length == NULL ? 0 : strtoul(length + 17, NULL, 10);
    memset(c->tail, 0, sizeof(c->tail));
    l->errors += strncmp(c->head, "HTTP/1.1 200", 12) != 0;
    c->head_len = 0;
    c->in_body = true;
}

/* Notes the end of `data`, and returns true if the last chunk has arrived. No JSON text resembles it. */
static bool ends_chunks(struct connection *c, const char *data, size_t len)
{
    size_t added = len < sizeof(c->tail) ? len : sizeof(c->tail);
    size_t kept = sizeof(c->tail) - added;
    memmove(c->tail, c->tail + added, kept);
    memcpy(c->tail + kept, data + len - added, added);
    return memcmp(c->tail, LAST_CHUNK, sizeof(c->tail)) == 0;
}

/* Consumes received bytes and returns true once the response is complete. No bytes can follow it, because requests are
 * not pipelined. */
static bool consume(struct load *l, struct connection *c, const char *data, size_t len)
{
    while (!c->in_body && len > 0 && c->head_len < HEAD_MAX) {
        c->head[c->head_len++] = *data++;
        len--;
        if (c->head_len >= 4 && memcmp(c->head + c->head_len - 4, "\r\n\r\n", 4) == 0) {
            c->head[c->head_len] = '\0';
            parse_header(l, c);
        }
    }
    if (!c->in_body)
        return false;
    if (c->is_chunked) {
        c->in_body = !ends_chunks(c, data, len);
        return !c->in_body;
    }
    c->body_left -= len < c->body_left ? len : c->body_left;
    c->in_body = c->body_left > 0;
    return !c->in_body;
}

static void on_readable(struct load *l, struct connection *c)
{
    static char data[READ_MAX];
    ssize_t n = recv(c->fd, data, sizeof(data), 0);
    if (n <= 0)
        die(n == 0 ? "the server has closed a connection" : "recv");
    if (!consume(l, c, data, (size_t)n))
        return;
    l->done++;
    if (!l->is_stopping)
        send_next(l, c);
}

static void open_one(struct load *l, struct connection *c)
{
    struct epoll_event ev = {.events = EPOLLIN, .data.ptr = c};
    c->fd = socket(AF_INET, SOCK_STREAM, 0);
    if (c->fd < 0 || connect(c->fd, (struct sockaddr *)&l->to, sizeof(l->to)) != 0)
        die("connect");
    if (epoll_ctl(l->epoll, EPOLL_CTL_ADD, c->fd, &ev) != 0)
        die("epoll_ctl");
    send_next(l, c);
}

int main(int argc, char **argv)
{
    if (argc < 7) {
        fprintf(stderr, "usage: http_load HOST PORT CONNECTIONS SECONDS METHOD TARGET [BODY]\n");
        return 2;
    }
    size_t n = strtoul(argv[3], NULL, 10);
    double seconds = strtod(argv[4], NULL);
    struct load l = {.method = argv[5], .target = argv[6], .body = argc > 7 ? argv[7] : ""};
    l.to = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(argv[2]))};
    struct connection *connections = calloc(n, sizeof(*connections));
    l.epoll = epoll_create1(0);
    if (inet_pton(AF_INET, argv[1], &l.to.sin_addr) != 1 || connections == NULL || l.epoll < 0)
        die("start");
    for (size_t i = 0; i < n; i++)
        open_one(&l, &connections[i]);
    double begin = now_s();
    while (l.done < l.sent) {
        struct epoll_event ready[EVENTS];
        int got = epoll_wait(l.epoll, ready, EVENTS, -1);
        for (int i = 0; i < got; i++)
            on_readable(&l, ready[i].data.ptr);
        l.is_stopping |= now_s() - begin >= seconds;
    }
    printf("{\"requests\": %lu, \"seconds\": %.6f, \"errors\": %lu}\n", l.done, now_s() - begin, l.errors);
    free(connections);
    return l.errors > 0;
}
