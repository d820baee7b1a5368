/* Transfers the resolver cache to the new process. Without it, instances registered by host name would be missing from
 * DNS until their names were resolved again. The format is one line of text per address, in a memfd.
 *
 * If the memfd cannot be created or a line cannot be parsed, the affected names are resolved again, as after a
 * restart. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "daemon/server.h"

FILE *server_hosts_write(const struct server *s)
{
    char text[IP_ADDRESS_TEXT_MAX];
    int fd = memfd_create("hosts", MFD_CLOEXEC);
    FILE *f = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (f == NULL)
        return NULL;
    for (const struct host *h = host_cache_each(s->env.host_cache, NULL); h != NULL;
         h = host_cache_each(s->env.host_cache, h))
        for (unsigned i = 0; host_addresses_text(host_cache_known(h), i, text) != NULL; i++)
            fprintf(f, "%s %s\n", host_cache_name(h), text);
    (void)fflush(f);
    return f;
}

/* Runs the core until the transferred addresses are published, so that the first query already sees them. */
static void publish(struct server *s)
{
    struct event ev;
    do {
        core_tick(s->env.core, s->env.time);
    } while (host_instances_peek(s->host_instances, &ev) && core_next_ms(s->env.core) == 0);
}

void server_hosts_read(struct server *s, int fd)
{
    char name[HOST_NAME_LEN_MAX + 1], last[HOST_NAME_LEN_MAX + 1] = "", text[IP_ADDRESS_TEXT_MAX];
    struct host_addresses all = {.n_v4 = 0};
    uint8_t address[16];
    FILE *f = fd >= 0 ? fdopen(fd, "r") : NULL;
    if (f == NULL)
        return;
    rewind(f);
    while (fscanf(f, "%253s %45s", name, text) == 2) {
        bool is_v6 = strchr(text, ':') != NULL;
        if (strcmp(name, last) != 0) {
            host_cache_restore(s->env.host_cache, last, &all, s->env.time->mono_ms);
            memset(&all, 0, sizeof(all));
            strcpy(last, name);
        }
        if (inet_pton(is_v6 ? AF_INET6 : AF_INET, text, address) == 1)
            host_addresses_add(&all, is_v6, address);
    }
    host_cache_restore(s->env.host_cache, last, &all, s->env.time->mono_ms);
    fclose(f);
    publish(s);
}
