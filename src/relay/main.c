/* rollcall-relay is the fallback for this host's local DNS resolver: it shares the resolver's sockets, and answers the
 * queries that the resolver leaves unread. That one rule covers a resolver that cannot start, hangs, restarts or has
 * been disabled. See rollcall-resolver(8).
 *
 * Each query or connection gets a process of its own. The unit limits their number. */
#include "config.h" /* _GNU_SOURCE */

#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "dns/resolv_conf.h"
#include "platform/net/inherited.h"
#include "relay/query.h"

#define PATIENCE_MS   200  /* A resolver that works reads a query well within this time. */
#define SAMPLE_MS     20   /* A busy listener often has a connection waiting, but not in every sample. */
#define BATCH_MAX     1024 /* The relay then waits again, in case the resolver has returned. */
#define SOCKETS_MAX   16
#define CONNECTION_MS 10000 /* A client that keeps its connection returns to the resolver after this time. */
#define CHILD_MAX_S   60
#define LOG_EVERY_MS  60000

static struct message query, response;

static bool is_listening(int fd)
{
    int value = 0;
    socklen_t len = sizeof(value);
    return getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &value, &len) == 0 && value != 0;
}

/* Returns a number that identifies what is first in the socket's queue, or 0 if that is empty. Connections cannot be
 * told apart. */
static uint64_t peek(int fd)
{
    if (is_listening(fd))
        return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) > 0;
    struct sockaddr_storage peer;
    socklen_t peer_len = sizeof(peer);
    ssize_t len = recvfrom(fd, query.bytes, DNS_UDP_MIN, MSG_PEEK | MSG_DONTWAIT, (struct sockaddr *)&peer, &peer_len);
    return len < 0 ? 0 : hash_bytes(query.bytes, (size_t)len, hash_bytes(&peer, peer_len, 0)) | 1;
}

/* Returns true in the child. If there can be none, the client has to retry. */
static bool enter_child(void)
{
    if (fork() != 0)
        return false;
    alarm(CHILD_MAX_S);
    return true;
}

/* These take the first item of the queue, and return false if there is none. */

static bool take_datagram(int fd)
{
    struct sockaddr_storage peer;
    socklen_t peer_len = sizeof(peer);
    ssize_t len = recvfrom(fd, query.bytes, sizeof(query.bytes), MSG_DONTWAIT, (struct sockaddr *)&peer, &peer_len);
    if (len >= DNS_HEADER_LEN && enter_child()) {
        query.len = (size_t)len;
        if (relay_query(&query, false, &response))
            (void)sendto(fd, response.bytes, response.len, MSG_DONTWAIT, (struct sockaddr *)&peer, peer_len);
        _exit(EXIT_SUCCESS);
    }
    return len >= 0;
}

static bool take_connection(int listener)
{
    int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0)
        return false;
    if (enter_child()) {
        uint64_t end_ms = clock_mono_ms() + CONNECTION_MS;
        while (clock_mono_ms() < end_ms && message_receive(fd, true, &query))
            if (!relay_query(&query, true, &response) || !message_send(fd, true, &response))
                break;
        _exit(EXIT_SUCCESS);
    }
    close(fd);
    return true;
}

static void take_queue(int fd)
{
    bool (*take)(int) = is_listening(fd) ? take_connection : take_datagram;
    for (unsigned n = 0; n < BATCH_MAX; n++)
        if (!take(fd))
            return;
}

static void log_outage(void)
{
    static uint64_t next_ms;
    if (clock_mono_ms() < next_ms)
        return;
    next_ms = clock_mono_ms() + LOG_EVERY_MS;
    log_event(LOG_LEVEL_WARN, "relaying", "reason", "the local resolver does not read its queries", "remedy",
              "see systemctl status rollcall-resolver", NULL);
}

/* Waits for a query, and takes the queues that do not move. */
static void serve(struct pollfd *sockets, size_t n)
{
    uint64_t firsts[SOCKETS_MAX];
    (void)poll(sockets, n, -1);
    for (size_t i = 0; i < n; i++)
        firsts[i] = peek(sockets[i].fd);

    bool has_resolver = access(RESOLVER_ROUTES, F_OK) == 0;
    for (unsigned ms = 0; has_resolver && ms < PATIENCE_MS; ms += SAMPLE_MS) {
        usleep(SAMPLE_MS * 1000);
        for (size_t i = 0; i < n; i++)
            if (firsts[i] != 0 && peek(sockets[i].fd) != firsts[i])
                firsts[i] = 0;
    }

    for (size_t i = 0; i < n; i++) {
        if (firsts[i] == 0)
            continue;
        if (has_resolver)
            log_outage();
        take_queue(sockets[i].fd);
    }
}

int main(void)
{
    struct inherited inherited = {.n = 0};
    struct pollfd sockets[SOCKETS_MAX];
    log_open_stderr();
    inherited_from_systemd(&inherited);
    if (inherited.n == 0) {
        log_event(LOG_LEVEL_ERROR, "start_failed", "reason", "no sockets; only rollcall-relay.service can run this",
                  NULL);
        return EXIT_FAILURE;
    }
    size_t n = MIN(inherited.n, (size_t)SOCKETS_MAX);
    for (size_t i = 0; i < n; i++)
        sockets[i] = (struct pollfd){.fd = inherited.sockets[i].fd, .events = POLLIN};
    relay_init();
    signal(SIGCHLD, SIG_IGN); /* The kernel reaps the children. */
    for (;;)
        serve(sockets, n);
}
