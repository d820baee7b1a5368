/* An application that is built with musl. For each name on standard input, it prints a line with the addresses that
 * getaddrinfo finds, which may be none, or with "failed" if no name server has responded. */
#define _GNU_SOURCE /* EAI_NODATA */
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>

static void print_addresses(const char *name)
{
    struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM};
    int error = getaddrinfo(name, NULL, &hints, &found);
    if (error == EAI_NONAME || error == EAI_NODATA)
        return;
    if (error != 0) {
        printf("failed");
        return;
    }
    for (const struct addrinfo *at = found; at != NULL; at = at->ai_next) {
        char text[NI_MAXHOST];
        if (getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0)
            printf("%s ", text);
    }
    freeaddrinfo(found);
}

int main(void)
{
    char name[256];
    while (scanf("%255s", name) == 1) {
        print_addresses(name);
        putchar('\n');
        fflush(stdout);
    }
    return 0;
}
