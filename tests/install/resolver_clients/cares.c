/* A client of resolver_traffic that uses c-ares. Its one channel remembers each name server's cookie, failures and
 * speed, as in a long-running program. The query cache is off, because it would hide failures. */
#include <ares.h>
#include <arpa/inet.h>
#include <stdio.h>

static void print_result(void *context, int status, int timeouts, struct ares_addrinfo *result)
{
    if (status == ARES_SUCCESS)
        puts(inet_ntoa(((struct sockaddr_in *)result->nodes->ai_addr)->sin_addr));
    else
        puts(ares_strerror(status));
    ares_freeaddrinfo(result);
}

int main(void)
{
    const struct ares_addrinfo_hints hints = {.ai_socktype = SOCK_STREAM};
    struct ares_options options = {.evsys = ARES_EVSYS_DEFAULT, .qcache_max_ttl = 0};
    ares_channel_t *channel;
    char name[256];

    if (ares_init_options(&channel, &options, ARES_OPT_EVENT_THREAD | ARES_OPT_QUERY_CACHE) != ARES_SUCCESS)
        return 1;
    setlinebuf(stdout);
    puts("ready");
    while (scanf("%255s", name) == 1)
        ares_getaddrinfo(channel, name, NULL, &hints, print_result, NULL);
    return 0;
}
