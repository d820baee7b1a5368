#include "agent/io/port_memory.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/file.h"
#include "base/log.h"
#include "model/spec/spec_text.h"

#define DIRECTORY_NAME "open-ports"
#define RECORD_SIZE    sizeof("0123456789abcdef tcp\n")

static bool find_path(const char *state_path, uint64_t key, char out[PATH_MAX])
{
    return state_path != NULL &&
           snprintf(out, PATH_MAX, "%s/" DIRECTORY_NAME "/%016" PRIx64, state_path, key) < PATH_MAX;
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

void port_memory_save(const char *state_path, uint64_t key, const struct instance_spec *d, enum port_listener listener)
{
    char path[PATH_MAX], directory[PATH_MAX], record[RECORD_SIZE];
    if (!find_path(state_path, key, path))
        return;
    snprintf(directory, sizeof(directory), "%s/" DIRECTORY_NAME, state_path);
    (void)mkdir(directory, 0700); /* file_replace reports a failure. */
    format_record(d, listener, record);
    /* Waiting for the disk would delay the renewals. A file that a power failure has emptied matches nothing. */
    if (file_replace(path, record, strlen(record), 0600, FILE_NO_SYNC) != 0)
        log_event(LOG_LEVEL_WARN, "state_not_saved", "path", path, "reason", strerror(errno), NULL);
}

enum port_listener port_memory_load(const char *state_path, uint64_t key, const struct instance_spec *d)
{
    char path[PATH_MAX], saved[RECORD_SIZE], record[RECORD_SIZE];
    if (!find_path(state_path, key, path) || file_read_start(path, 0, saved, sizeof(saved)) < 0)
        return LISTENER_NONE;
    for (enum port_listener listener = LISTENER_TCP; listener <= LISTENER_UDP; listener++)
        if (strcmp(saved, format_record(d, listener, record)) == 0)
            return listener;
    (void)unlink(path);
    return LISTENER_NONE;
}

void port_memory_forget(const char *state_path, uint64_t key)
{
    char path[PATH_MAX];
    if (find_path(state_path, key, path))
        (void)unlink(path);
}
