/* Passes the remaining time of each lease to the new server process in a graceful upgrade, because stores do not record
 * deadlines. The format is one line of text per lease, in a memfd.
 *
 * If the memfd cannot be created or a line cannot be parsed, the affected leases start over, as after a restart. */
#include "config.h" /* _GNU_SOURCE */

#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/minmax.h"
#include "daemon/server.h"

#define RECONNECT_MS 5000 /* Every lease keeps at least this time, because its client has to reconnect. */

/* Writes the line "REMAINING_MS SERVICE ID" for each instance of the service whose lease can expire. */
static void write_service(const struct server *s, struct service *service, FILE *f)
{
    LIST_FOR_EACH (struct instance, i, &service->ordered, link) {
        if (i->deadline_ms == UINT64_MAX)
            continue;
        uint64_t end_ms = MAX(i->deadline_ms, s->time->now_ms + RECONNECT_MS);
        fprintf(f, "%" PRIu64 " %s %s\n", end_ms - s->time->now_ms, service->name, i->spec->id);
    }
}

FILE *server_leases_write(const struct server *s)
{
    int fd = memfd_create("leases", MFD_CLOEXEC);
    if (fd < 0)
        return NULL;
    FILE *f = fdopen(fd, "w");
    if (f == NULL) {
        close(fd);
        return NULL;
    }
    if (s->store_vtable->is_shared)
        return f; /* A cluster tracks its leases itself, so write none. */
    for (struct service *v = registry_each(s->registry, NULL); v != NULL; v = registry_each(s->registry, v))
        write_service(s, v, f);
    (void)fflush(f);
    return f;
}

void server_leases_read(struct server *s, int fd)
{
    const struct loop_time *t = s->time;
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
    uint64_t remaining_ms;
    struct effects x;
    FILE *f = fdopen(fd, "r");
    if (f == NULL) {
        close(fd);
        return;
    }
    rewind(f);
    effects_init(&x);
    while (fscanf(f, "%" SCNu64 " %62s %63s", &remaining_ms, service, id) == 3) {
        registry_shorten(s->registry, service, id, remaining_ms, t->now_ms, &x);
        core_effects(s->core, &x, t);
    }
    effects_fini(&x);
    fclose(f);
}
