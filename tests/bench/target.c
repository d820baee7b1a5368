/* Target server for the benchmark of 10,000 HTTP health checks. It listens on all loopback addresses, responds to every
 * request with status 200, and keeps connections open. The path /large has a body of 150 kB.
 *
 *     target [PORT...]
 *
 * With ports, it listens on all addresses, so run it in a network namespace. The program prints its ports at startup.
 * It exits when standard input closes. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#define EVENTS         256
#define BACKLOG        4096
#define LARGE_BODY_LEN 150000

static void die(const char *context)
{
    perror(context);
    exit(EXIT_FAILURE);
}

/* For port 0, binds the listener to the loopback device, so that other hosts cannot reach it. */
static int open_listener(uint16_t port)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons(port)};
    socklen_t len = sizeof(at);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0 || (port == 0 && setsockopt(fd, SOL_SOCKET, SO_BINDTODEVICE, "lo", sizeof("lo")) != 0) ||
        bind(fd, (struct sockaddr *)&at, len) != 0 || listen(fd, BACKLOG) != 0 ||
        getsockname(fd, (struct sockaddr *)&at, &len) != 0)
        die("target");
    printf("%u\n", ntohs(at.sin_port));
    fflush(stdout);
    return fd;
}

static void watch(int epoll, int fd)
{
    struct epoll_event ev = {.events = EPOLLIN, .data.fd = fd};
    if (epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &ev) != 0)
        die("target: epoll");
}

static void accept_all(int epoll, int listener)
{
    for (int fd; (fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) >= 0;)
        watch(epoll, fd);
    if (errno != EAGAIN && errno != ECONNABORTED)
        die("target: accept");
}

/* Ends the program unless the socket's buffer takes the whole response, because a rest would never be sent. */
static void send_large(int fd)
{
    static char response[LARGE_BODY_LEN + 64];
    int len = sprintf(response, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", LARGE_BODY_LEN) + LARGE_BODY_LEN;
    setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &(int){2 * len}, sizeof(int));
    ssize_t n = send(fd, response, (size_t)len, MSG_NOSIGNAL);
    if (n < 0)
        close(fd);
    else if (n < len)
        die("target: short write");
}

/* A probe sends one small request at a time, so each read is treated as one request and hardly parsed. */
static void respond(int fd)
{
    static const char ok[] = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
    char in[2048];
    ssize_t n = recv(fd, in, sizeof(in), 0);
    if (n <= 0) {
        if (n == 0 || errno != EAGAIN)
            close(fd);
        return;
    }
    if (memmem(in, (size_t)n, " /large ", strlen(" /large ")) != NULL)
        send_large(fd);
    else if (send(fd, ok, sizeof(ok) - 1, MSG_NOSIGNAL) < 0)
        close(fd);
}

int main(int argc, char **argv)
{
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    int last_listener = open_listener(argc > 1 ? (uint16_t)atoi(argv[1]) : 0); /* Connections get higher numbers. */
    watch(epoll, last_listener);
    for (int i = 2; i < argc; i++) {
        last_listener = open_listener((uint16_t)atoi(argv[i]));
        watch(epoll, last_listener);
    }
    watch(epoll, STDIN_FILENO);
    for (;;) {
        struct epoll_event events[EVENTS];
        int n = epoll_wait(epoll, events, EVENTS, -1);
        for (int i = 0; i < n; i++) {
            if (events[i].data.fd == STDIN_FILENO)
                return 0;
            if (events[i].data.fd <= last_listener)
                accept_all(epoll, events[i].data.fd);
            else
                respond(events[i].data.fd);
        }
    }
}
