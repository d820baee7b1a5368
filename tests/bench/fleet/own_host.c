/* A library for LD_PRELOAD that gives a program the host name in FLEET_NAME and the source address in FLEET_ADDRESS.
 * A network namespace for each host would overflow the kernel's neighbour table, which all namespaces share. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int gethostname(char *name, size_t len)
{
    snprintf(name, len, "%s", getenv("FLEET_NAME"));
    return 0;
}

int connect(int fd, const struct sockaddr *to, socklen_t len)
{
    const struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr.s_addr = inet_addr(getenv("FLEET_ADDRESS"))};
    if (to->sa_family == AF_INET && bind(fd, (const struct sockaddr *)&from, sizeof(from)) != 0)
        return -1;
    return (int)syscall(SYS_connect, fd, to, len);
}
