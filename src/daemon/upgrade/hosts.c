/* Transfers the resolver cache to the new process. Without it, instances registered by host name would be missing from
 * DNS until their names were resolved again. The format is one line of text per address, in a memfd for an upgrade
 * or in the state directory for a restart.
 *
 * If the file cannot be written or a line cannot be parsed, the affected names have no addresses until resolved. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "daemon/server.h"
#include "forward/io/module.h"

#define FIRST_LOOKUPS_S 1. /* limits the delay that an unreachable upstream adds to the startup */

static FILE *write_hosts(const struct server *s, int fd)
{
    char text[IP_ADDRESS_TEXT_MAX];
    FILE *f = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (f == NULL)
        return NULL;
    for (const struct host *h = host_cache_each(s->host_cache, NULL); h != NULL; h = host_cache_each(s->host_cache, h))
        for (unsigned i = 0; host_addresses_text(host_cache_known(h), i, text) != NULL; i++)
            fprintf(f, "%s %s\n", host_cache_name(h), text);
    (void)fflush(f);
    return f;
}

FILE *server_hosts_write(const struct server *s)
{
    return write_hosts(s, memfd_create("hosts", MFD_CLOEXEC));
}

/* Runs the core until the transferred addresses are published, so that the first query already sees them. */
static void publish(struct server *s)
{
    struct event ev;
    do {
        core_tick(s->core, s->time);
    } while (host_instances_peek(s->host_instances, &ev) && core_next_ms(s->core) == 0);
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
    while (fscanf(f, "%253s %45s", name, text) == 2 && !feof(f) /* a truncated line */) {
        bool is_v6 = strchr(text, ':') != NULL;
        if (strcmp(name, last) != 0) {
            host_cache_restore(s->host_cache, last, &all, s->time->mono_ms);
            memset(&all, 0, sizeof(all));
            strcpy(last, name);
        }
        if (inet_pton(is_v6 ? AF_INET6 : AF_INET, text, address) == 1)
            host_addresses_add(&all, is_v6, address);
    }
    host_cache_restore(s->host_cache, last, &all, s->time->mono_ms);
    fclose(f);
    publish(s);
}

static int open_saved(const struct server *s, int flags)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/resolver-cache", s->initial->config->server.state_dir);
    return s->source.is_dev ? -1 : open(path, flags | O_CLOEXEC | O_NOFOLLOW, 0640);
}

void server_hosts_save(const struct server *s)
{
    int create = host_cache_each(s->host_cache, NULL) != NULL ? O_CREAT : 0;
    FILE *f = write_hosts(s, open_saved(s, O_WRONLY | O_TRUNC | create));
    if (f != NULL)
        fclose(f);
}

static void on_timeout(struct ev_loop *loop, struct ev_timer *timer, int events)
{
}

void server_hosts_restore(struct server *s)
{
    struct stat st;
    struct ev_timer limit;
    int fd = open_saved(s, O_RDONLY);
    if (fd >= 0 && fstat(fd, &st) == 0 && time(NULL) - st.st_mtime < (time_t)(HOST_CACHE_STALE_MS / 1000))
        server_hosts_read(s, fd);
    else if (fd >= 0)
        close(fd);
    if (s->local_node != NULL || !host_cache_is_busy(s->host_cache))
        return;
    /* After a crash the file is missing or outdated. Queries wait in the sockets until the first lookups end. */
    forwarding_configure_resolver(s->resolver, s->inputs->config, &s->sockets);
    server_pause(s, true);
    ev_now_update(s->loop);
    ev_timer_init(&limit, on_timeout, FIRST_LOOKUPS_S, 0.);
    ev_timer_start(s->loop, &limit);
    while (host_cache_is_busy(s->host_cache) && ev_is_active(&limit) && s->lifecycle.stop == STOP_NONE)
        ev_run(s->loop, EVRUN_ONCE);
    ev_timer_stop(s->loop, &limit);
    server_pause(s, false);
    publish(s);
}
