/* Passes the resolved addresses of instances' host names to the next server process, in a graceful upgrade or a
 * restart. Without this resolver cache, instances registered by host name would be missing from DNS until their names
 * were resolved again. The file is a memfd for an upgrade, and is in the state directory for a restart. It has a header
 * with the version of the format, and then one line per address:
 *
 *     rollcall-resolver-cache 1
 *     db.example 10.0.0.1
 *
 * If the file cannot be written or a line cannot be parsed, the affected names have no addresses until resolved. A file
 * with an unknown version is neither used nor overwritten. */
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

#include "base/io/file.h"
#include "base/log.h"
#include "daemon/server.h"
#include "nameserver/forward/io/module.h"

#define FORMAT_NAME     "rollcall-resolver-cache"
#define FORMAT_VERSION  1
#define FIRST_LOOKUPS_S 1. /* limits the delay that an unreachable upstream adds to the startup */

/* Like fdopen, but accepts -1, and closes `fd` on failure. */
static FILE *open_stream(int fd, const char *mode)
{
    if (fd < 0)
        return NULL;
    FILE *f = fdopen(fd, mode);
    if (f == NULL)
        close(fd);
    return f;
}

/* ── writing ── */

/* Appends the header and one line per address in the resolver cache. */
static void write_hosts(const struct server *s, struct buf *out)
{
    char text[IP_ADDRESS_TEXT_MAX];
    buf_printf(out, FORMAT_NAME " %d\n", FORMAT_VERSION);
    for (const struct host *h = host_cache_each(s->host_cache, NULL); h != NULL; h = host_cache_each(s->host_cache, h))
        for (unsigned i = 0; host_addresses_text(host_cache_known(h), i, text) != NULL; i++)
            buf_printf(out, "%s %s\n", host_cache_name(h), text);
}

FILE *server_hosts_write(const struct server *s)
{
    FILE *f = open_stream(memfd_create("hosts", MFD_CLOEXEC), "w");
    if (f == NULL)
        return NULL;
    struct buf text = {0};
    write_hosts(s, &text);
    fputs(buf_cstr(&text), f);
    (void)fflush(f);
    buf_fini(&text);
    return f;
}

/* ── reading ── */

/* Runs the core until all host names have been resolved as far as possible without a lookup, so that the first query
 * already sees their addresses. It also subscribes to the external names, which the cache restores only then. */
static void publish_addresses(struct server *s)
{
    do {
        core_tick(s->core, s->time);
    } while (host_instances_has_work(s->host_instances) && core_next_ms(s->core) == 0);
}

/* Reads the header. Returns the version of the format, or 0 if there is no header, as after an interrupted write. */
static unsigned read_version(FILE *f)
{
    unsigned version;
    rewind(f);
    if (fscanf(f, FORMAT_NAME " %9u", &version) != 1)
        return 0;
    return version;
}

/* Puts the lines after the header into the resolver cache, and publishes the result. A host's lines are adjacent. */
static void read_hosts(struct server *s, FILE *f)
{
    char name[HOST_NAME_LEN_MAX + 1], text[IP_ADDRESS_TEXT_MAX];
    char current[HOST_NAME_LEN_MAX + 1] = ""; /* the host that `addresses` belongs to */
    struct host_addresses addresses = {.n_v4 = 0};
    while (fscanf(f, "%253s %45s", name, text) == 2) {
        if (feof(f))
            break; /* The line has no newline, so it may be truncated. */
        if (strcmp(name, current) != 0) {
            host_cache_restore(s->host_cache, current, &addresses, s->time->mono_ms);
            memset(&addresses, 0, sizeof(addresses));
            strcpy(current, name);
        }

        uint8_t address[16];
        bool is_v6 = strchr(text, ':') != NULL;
        if (inet_pton(is_v6 ? AF_INET6 : AF_INET, text, address) == 1)
            host_addresses_add(&addresses, is_v6, address);
    }

    host_cache_restore(s->host_cache, current, &addresses, s->time->mono_ms);
    publish_addresses(s);
}

void server_hosts_read(struct server *s, int fd)
{
    FILE *f = open_stream(fd, "r");
    if (f == NULL)
        return;
    publish_addresses(s);
    if (read_version(f) == FORMAT_VERSION)
        read_hosts(s, f);
    fclose(f);
}

/* ── the file in the state directory ── */

static const char *saved_path(const struct server *s, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/resolver-cache", s->initial->config->server.state_dir);
    return out;
}

/* Opens the resolver cache file in the state directory. Returns NULL if the file cannot be opened, and with --dev,
 * which keeps no state. */
static FILE *open_saved(const struct server *s)
{
    char path[PATH_MAX];
    if (s->source.is_dev)
        return NULL;
    return open_stream(open(saved_path(s, path), O_RDONLY | O_CLOEXEC | O_NOFOLLOW), "r");
}

/* Returns true for a format version that this server cannot read. 0 means that the file has no header. */
static bool is_unknown(unsigned version)
{
    return version != 0 && version != FORMAT_VERSION;
}

static bool saved_version_is_unknown(const struct server *s)
{
    FILE *f = open_saved(s);
    if (f == NULL)
        return false;
    unsigned version = read_version(f);
    fclose(f);
    return is_unknown(version);
}

void server_hosts_save(const struct server *s)
{
    char path[PATH_MAX];
    if (s->source.is_dev || saved_version_is_unknown(s))
        return;
    saved_path(s, path);
    bool is_empty = host_cache_each(s->host_cache, NULL) == NULL;
    if (is_empty && access(path, F_OK) != 0) /* An empty cache only clears an existing file. */
        return;
    struct buf text = {0};
    write_hosts(s, &text);
    (void)!file_replace(path, text.data, text.len, 0640, FILE_NO_SYNC);
    buf_fini(&text);
}

/* Returns true if the file was modified recently enough for its addresses to be used. */
static bool is_recent(FILE *f)
{
    struct stat st;
    if (fstat(fileno(f), &st) != 0)
        return false;
    return time(NULL) - st.st_mtime < (time_t)(HOST_CACHE_STALE_MS / 1000);
}

/* Loads the resolver cache from the state directory, unless the file is missing or too old. Warns about a file of an
 * unknown version. */
static void read_saved(struct server *s)
{
    char path[PATH_MAX];
    FILE *f = open_saved(s);
    if (f == NULL)
        return;
    unsigned version = read_version(f);
    if (is_unknown(version))
        log_event(LOG_LEVEL_WARN, "resolver_cache_ignored", "file", saved_path(s, path), "version", LOG_NUM(version),
                  "reason", "this server does not know that version of the format", "remedy",
                  "delete the file, so that resolved host names survive a restart", NULL);
    else if (version == FORMAT_VERSION && is_recent(f))
        read_hosts(s, f);
    fclose(f);
}

static void on_timeout(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    /* The timer only interrupts the poll in wait_for_lookups. */
}

/* Runs the event loop until the pending lookups end, for at most FIRST_LOOKUPS_S. Queries wait in the sockets. The
 * server is paused meanwhile, and the addresses are published at the end. */
static void wait_for_lookups(struct server *s)
{
    struct ev_timer limit;
    forwarding_configure_resolver(s->resolver, s->inputs->config, &s->sockets, &s->network->current);
    server_pause(s, true);
    ev_now_update(s->loop);
    ev_timer_init(&limit, on_timeout, FIRST_LOOKUPS_S, 0.);
    ev_timer_start(s->loop, &limit);
    while (host_cache_is_busy(s->host_cache) && ev_is_active(&limit) && s->lifecycle.stop == STOP_NONE)
        ev_run(s->loop, EVRUN_ONCE);
    ev_timer_stop(s->loop, &limit);
    server_pause(s, false);
    publish_addresses(s);
}

void server_hosts_restore(struct server *s)
{
    publish_addresses(s);
    read_saved(s);
    bool is_standalone = s->local_node == NULL;
    if (is_standalone && host_cache_is_busy(s->host_cache)) /* After a crash the file is missing or outdated. */
        wait_for_lookups(s);
}
