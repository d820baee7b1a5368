/* A client of resolver_traffic that uses the C library, which is glibc or musl. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(void)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    char name[256];

    setlinebuf(stdout);
    puts("ready");
    while (scanf("%255s", name) == 1) {
        struct addrinfo *result;
        int error = getaddrinfo(name, NULL, &hints, &result);
        if (error != 0) {
            puts(gai_strerror(error));
            continue;
        }
        puts(inet_ntoa(((struct sockaddr_in *)result->ai_addr)->sin_addr));
        freeaddrinfo(result);
    }
    return 0;
}
