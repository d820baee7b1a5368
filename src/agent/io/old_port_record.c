#include "agent/io/old_port_record.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/file.h"
#include "base/log.h"
#include "model/spec/spec_text.h"

#define RECORD_SIZE sizeof("0123456789abcdef tcp\n")

static bool find_path(const char *state_path, uint64_t key, char out[PATH_MAX])
{
    return state_path != NULL &&
           snprintf(out, PATH_MAX, "%s/" PORT_MEMORY_DIR "/%016" PRIx64, state_path, key) < PATH_MAX;
}

static const char *format_record(const struct instance_spec *d, enum port_listener listener, char out[RECORD_SIZE])
{
    char address[ADDRESS_TEXT_MAX];
    struct buf definition = {0};
    buf_printf(&definition, "%s %u %u %u\n", spec_address(d, address), d->port, d->weight, d->priority);
    spec_text_write(d, &definition);
    snprintf(out, RECORD_SIZE, "%016" PRIx64 " %s\n", hash_bytes(definition.data, definition.len, 0),
             listener == LISTENER_UDP ? "udp" : "tcp");
    buf_fini(&definition);
    return out;
}

void old_port_record_sync(struct port_check *p, uint64_t key, const struct instance_spec *d)
{
    char path[PATH_MAX], saved[RECORD_SIZE], record[RECORD_SIZE];
    if (!find_path(p->state_path, key, path))
        return;

    (void)file_read_start(path, 0, saved, sizeof(saved));
    for (enum port_listener listener = LISTENER_TCP; listener <= LISTENER_UDP; listener++)
        if (p->listener == LISTENER_NONE && strcmp(saved, format_record(d, listener, record)) == 0)
            port_check_learn(p, listener);

    if (p->listener == LISTENER_NONE || strcmp(saved, format_record(d, p->listener, record)) == 0)
        return;
    if (file_replace(path, record, strlen(record), 0600, FILE_NO_SYNC) != 0)
        log_event(LOG_LEVEL_WARN, "state_not_saved", "path", path, "reason", strerror(errno), NULL);
}

void old_port_record_remove(const char *state_path, uint64_t key)
{
    char path[PATH_MAX];
    if (find_path(state_path, key, path))
        (void)unlink(path);
}
