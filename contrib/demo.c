/* A minimal HTTP server that is independent of rollcall. contrib/try registers several instances of it, checks their
 * health and kills one.
 *
 *     demo ADDRESS PORT NAME
 *
 * Every request gets status 200 and a line with NAME. SIGUSR1 toggles between healthy and unhealthy (503), and SIGTERM
 * stops the server. It handles one connection at a time, with one request each and a timeout of one second. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

static volatile sig_atomic_t is_unhealthy;

static void on_usr1(int signo)
{
    is_unhealthy = !is_unhealthy;
}

static int listen_on(const char *address, const char *port)
{
    struct sockaddr_in sa = {.sin_family = AF_INET, .sin_port = htons((uint16_t)strtoul(port, NULL, 10))};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;

    if (fd < 0 || inet_pton(AF_INET, address, &sa.sin_addr) != 1 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) < 0 ||
        bind(fd, (struct sockaddr *)&sa, sizeof(sa)) < 0 || listen(fd, 64) < 0) {
        fprintf(stderr, "demo: cannot listen on %s:%s: %s\n", address, port, strerror(errno));
        exit(1);
    }
    return fd;
}

/* Reads and discards the request up to the empty line that ends the headers. */
static void read_request(int fd)
{
    char head[4096];
    size_t len = 0;

    while (len < sizeof(head) - 1) {
        ssize_t n = recv(fd, head + len, sizeof(head) - 1 - len, 0);
        if (n <= 0)
            return;
        len += (size_t)n;
        head[len] = '\0';
        if (strstr(head, "\r\n\r\n"))
            return;
    }
}

static void respond(int fd, const char *name)
{
    char body[256], text[512];
    int body_len, len;

    body_len = snprintf(body, sizeof(body), is_unhealthy ? "%.100s is unhealthy\n" : "hello from %.100s\n", name);
    len = snprintf(text, sizeof(text), "HTTP/1.1 %s\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
                   is_unhealthy ? "503 Service Unavailable" : "200 OK", body_len, body);
    if (send(fd, text, (size_t)len, MSG_NOSIGNAL) < 0)
        perror("demo: send");
}

int main(int argc, char **argv)
{
    struct sigaction usr1 = {.sa_handler = on_usr1, .sa_flags = SA_RESTART};
    const struct timeval timeout = {.tv_sec = 1};
    int listener;

    if (argc != 4) {
        fputs("usage: demo ADDRESS PORT NAME\n", stderr);
        return 2;
    }
    sigaction(SIGUSR1, &usr1, NULL);
    listener = listen_on(argv[1], argv[2]);
    for (;;) {
        int fd = accept(listener, NULL, NULL);
        if (fd < 0)
            continue;
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
        setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
        read_request(fd);
        respond(fd, argv[3]);
        close(fd);
    }
}
