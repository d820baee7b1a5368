/* Transfers the remaining time of each lease to the new process, because stores do not record deadlines. The format is
 * one line of text per lease, in a memfd.
 *
 * If the memfd cannot be created or a line cannot be parsed, the affected leases start over, as after a restart. */
#include "config.h" /* _GNU_SOURCE */

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "daemon/server.h"

FILE *server_leases_write(const struct server *s)
{
    int fd = memfd_create("leases", MFD_CLOEXEC);
    FILE *f = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (f == NULL)
        return NULL;
    bool is_shared = s->store_vtable->is_shared; /* A cluster tracks its leases itself, so write none. */
    for (struct service *v = is_shared ? NULL : registry_each(s->registry, NULL); v != NULL;
         v = registry_each(s->registry, v)) {
        LIST_FOR_EACH (struct instance, i, &v->ordered, link) {
            uint64_t left_ms = registry_remaining_ms(s->registry, i, s->time->now_ms);
            if (left_ms != UINT64_MAX)
                fprintf(f, "%" PRIu64 " %s %s\n", left_ms, v->name, i->spec->id);
        }
    }
    (void)fflush(f);
    return f;
}

void server_leases_read(struct server *s, int fd)
{
    const struct loop_time *t = s->time;
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
    uint64_t left_ms;
    struct effects x;
    FILE *f = fdopen(fd, "r");
    if (f == NULL) {
        close(fd);
        return;
    }
    rewind(f);
    effects_init(&x);
    while (fscanf(f, "%" SCNu64 " %62s %63s", &left_ms, service, id) == 3 &&
           registry_shorten(s->registry, service, id, left_ms, t->now_ms, &x) == 0)
        core_effects(s->core, &x, t);
    effects_fini(&x);
    fclose(f);
}
