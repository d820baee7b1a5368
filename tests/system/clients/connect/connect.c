/* The glibc and musl client of connection_counter.py, which describes the protocol. */
#include <netdb.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

static bool connect_to(const char *name)
{
    struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM};
    if (getaddrinfo(name, "80", &hints, &found) != 0)
        return false;
    bool is_connected = false;
    for (const struct addrinfo *at = found; at != NULL && !is_connected; at = at->ai_next) {
        int fd = socket(at->ai_family, SOCK_STREAM, 0);
        is_connected = connect(fd, at->ai_addr, at->ai_addrlen) == 0;
        close(fd);
    }
    freeaddrinfo(found);
    return is_connected;
}

int main(void)
{
    char name[256];
    for (int count; scanf("%255s %d", name, &count) == 2; fflush(stdout)) {
        int connected = 0;
        while (count-- > 0)
            connected += connect_to(name);
        printf("%d\n", connected);
    }
    return 0;
}
