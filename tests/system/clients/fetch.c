/* Usage: fetch NAME. This minimal client is built with musl, whose resolver differs from that of glibc. */
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM};
    int error = getaddrinfo(argc > 1 ? argv[1] : "", "80", &hints, &found);
    if (error != 0) {
        fprintf(stderr, "%s\n", gai_strerror(error));
        return 1;
    }
    static const char request[] = "GET / HTTP/1.1\r\nConnection: close\r\n\r\n";
    char text[4096];
    int s = socket(found->ai_family, SOCK_STREAM, 0);
    if (connect(s, found->ai_addr, found->ai_addrlen) != 0 || write(s, request, strlen(request)) < 0) {
        perror("connect");
        return 1;
    }
    for (ssize_t n; (n = read(s, text, sizeof text)) > 0;)
        fwrite(text, 1, (size_t)n, stdout);
    return 0;
}
