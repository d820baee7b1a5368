/* Writes DNS responses to a file or socket in the dnstap format.
 *
 * libfstrm provides the framing and the socket handshake. Its own I/O thread is not used, because it discards messages
 * without counting them, and its file writer truncates the file and never flushes. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/querylog/io/dnstap.h"

#include <errno.h>
#include <fcntl.h>
#include <fstrm.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "platform/sys/thread.h"
#include "proto/dnstap.pb-c.h"

#define CONTENT_TYPE "protobuf:dnstap.Dnstap"
#define BATCH        128 /* messages per write */
#define IDLE_US      10000
#define REOPEN_MS    1000
#define STOP_WAIT_S  2   /* The thread is abandoned if a write blocks for longer. */
#define OVERHEAD_MAX 512 /* bytes of a frame besides the DNS message */

struct dnstap {
    struct query_ring *ring;
    pthread_t thread;
    _Atomic bool is_stopping;
    _Atomic uint64_t unwritten;
    char target[PATH_MAX], identity[256];
    /* The remaining members belong to the thread. */
    struct fstrm_writer *writer; /* NULL while the target is not open */
    int fd;                      /* of a file target */
    bool is_failing;
    struct buf frames, output; /* the current batch, before and after framing */
    struct iovec batch[BATCH];
    size_t n_batch;
};

/* Returns the PATH of "unix:PATH", or NULL if the target is a file. */
static const char *socket_path(const char *target)
{
    return ascii_after_prefix(target, "unix:");
}

/* Returns why the target cannot be used, or NULL if it can. */
static const char *target_error(const char *target)
{
    const char *socket = socket_path(target);
    const char *path = socket != NULL ? socket : target;
    if (path[0] != '/')
        return "expected /PATH for a file, or unix:/PATH for a socket";
    if (socket != NULL) {
        if (strlen(path) >= sizeof(((struct sockaddr_un *)NULL)->sun_path))
            return "the path is too long for a socket";
        return NULL;
    }

    struct stat st;
    bool exists = lstat(path, &st) == 0;
    if (exists && !S_ISREG(st.st_mode))
        return "not a regular file; use unix:/PATH for a socket";
    char copy[PATH_MAX];
    CSTR_COPY(copy, path);
    if (access(dirname(copy), W_OK | X_OK) != 0)
        return "the directory does not exist or is not writable";
    return NULL;
}

int dnstap_check(const char *target, struct err *e)
{
    const char *reason = target_error(target);
    if (reason != NULL)
        return err_set(e, ERR_BADARG, "invalid [dns] dnstap \"%.100s\": %s", target, reason);
    return 0;
}

/* ── messages ── */

/* Appends the entry's Dnstap message to d->frames, and its length to d->batch. */
static void encode(void *arg, const struct query_entry *e)
{
    enum { INET = 1, INET6 = 2, UDP = 1, TCP = 2 };
    struct dnstap *d = arg;
    Pb__DnstapMessage message = PB__DNSTAP_MESSAGE__INIT;
    message.socket_family = e->address_len == 4 ? INET : INET6;
    message.socket_protocol = e->is_tcp ? TCP : UDP;
    message.query_address = (ProtobufCBinaryData){e->address_len, (uint8_t *)(uintptr_t)e->address};
    message.query_port = e->port;
    message.response_time_sec = e->wall_us / 1000000;
    message.response_time_nsec = (uint32_t)(e->wall_us % 1000000 * 1000);
    message.response_message = (ProtobufCBinaryData){e->len, (uint8_t *)(uintptr_t)e->message};

    Pb__Dnstap frame = PB__DNSTAP__INIT;
    frame.identity = d->identity;
    frame.message = &message;
    /* A bound saves the second pass that the exact size would take. */
    size_t len = pb__dnstap__pack(&frame, buf_reserve(&d->frames, OVERHEAD_MAX + e->len));
    d->frames.len += len;
    d->batch[d->n_batch++].iov_len = len;
}

/* ── targets ── */

static bool has_contents(const char *path)
{
    struct stat st;
    if (stat(path, &st) != 0)
        return false;
    return st.st_size > 0;
}

/* The libfstrm callback that opens a file target. A file holds one stream, so an existing one is renamed. During an
 * upgrade, the old process is still writing it. */
static fstrm_res file_open(void *arg)
{
    struct dnstap *d = arg;
    if (has_contents(d->target)) {
        char previous[PATH_MAX + 24];
        snprintf(previous, sizeof(previous), "%s.%" PRIu64, d->target, clock_wall_us());
        if (rename(d->target, previous) != 0)
            return fstrm_res_failure;
    }
    d->fd = open(d->target, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    return d->fd >= 0 ? fstrm_res_success : fstrm_res_failure;
}

static fstrm_res file_close(void *arg)
{
    struct dnstap *d = arg;
    if (close(d->fd) != 0)
        return fstrm_res_failure;
    return fstrm_res_success;
}

/* The libfstrm callback that writes to a file target, with one write for all parts. A short write is a failure. */
static fstrm_res file_write(void *arg, const struct iovec *parts, int n)
{
    struct dnstap *d = arg;
    buf_reset(&d->output);
    for (int i = 0; i < n; i++)
        buf_append(&d->output, parts[i].iov_base, parts[i].iov_len);
    errno = ENOSPC; /* A short write does not set it. */
    if (write(d->fd, d->output.data, d->output.len) != (ssize_t)d->output.len)
        return fstrm_res_failure;
    return fstrm_res_success;
}

/* Returns a libfstrm writer for the socket or file target, which is not open yet, or NULL on failure. */
static struct fstrm_writer *writer_new(struct dnstap *d)
{
    struct fstrm_writer *w;
    struct fstrm_writer_options *options = fstrm_writer_options_init();
    (void)fstrm_writer_options_add_content_type(options, CONTENT_TYPE, strlen(CONTENT_TYPE));
    if (socket_path(d->target) != NULL) {
        struct fstrm_unix_writer_options *socket = fstrm_unix_writer_options_init();
        fstrm_unix_writer_options_set_socket_path(socket, socket_path(d->target));
        w = fstrm_unix_writer_init(socket, options);
        fstrm_unix_writer_options_destroy(&socket);
    } else {
        struct fstrm_rdwr *file = fstrm_rdwr_init(d);
        fstrm_rdwr_set_open(file, file_open);
        fstrm_rdwr_set_close(file, file_close);
        fstrm_rdwr_set_write(file, file_write);
        w = fstrm_writer_init(options, &file);
    }
    fstrm_writer_options_destroy(&options);
    return w;
}

/* Logs a change between success and failure, and closes the target after a failure. */
static void record_result(struct dnstap *d, bool is_success)
{
    if (!is_success && !d->is_failing)
        log_event(LOG_LEVEL_WARN, "dnstap_failing", "target", d->target, "reason", strerror(errno), NULL);
    else if (is_success && d->is_failing)
        log_event(LOG_LEVEL_INFO, "dnstap_recovered", "target", d->target, NULL);
    d->is_failing = !is_success;
    if (!is_success)
        (void)fstrm_writer_destroy(&d->writer);
}

/* Opens the target unless it is open. A file that is missing or empty, as after log rotation, is closed and opened
 * again. Logs when opening starts to fail or recovers. */
static void reopen(struct dnstap *d)
{
    bool is_file = socket_path(d->target) == NULL;
    if (is_file && !has_contents(d->target))
        (void)fstrm_writer_destroy(&d->writer);
    if (d->writer != NULL)
        return;
    d->writer = writer_new(d);
    bool is_open = false;
    if (d->writer != NULL)
        is_open = fstrm_writer_open(d->writer) == fstrm_res_success;
    record_result(d, is_open);
}

/* ── thread ── */

/* Takes up to BATCH entries from the ring and writes them, or counts them as unwritten. Returns their number. */
static size_t write_batch(struct dnstap *d)
{
    buf_reset(&d->frames);
    d->n_batch = 0;
    size_t n = query_ring_drain(d->ring, BATCH, encode, d);
    size_t at = 0; /* The buffer may have moved while it was filled, so the addresses are set only now. */
    for (size_t i = 0; i < n; i++) {
        d->batch[i].iov_base = d->frames.data + at;
        at += d->batch[i].iov_len;
    }
    bool is_written = false;
    if (d->writer != NULL && n > 0) {
        is_written = fstrm_writer_writev(d->writer, d->batch, (int)n) == fstrm_res_success;
        record_result(d, is_written);
    }
    if (!is_written)
        counter_add(&d->unwritten, n);
    return n;
}

/* The dnstap thread. Writes the queued entries, and reopens the target when necessary, until it is told to stop and the
 * queue is empty. */
static void *run(void *arg)
{
    struct dnstap *d = arg;
    pthread_setname_np(pthread_self(), "dnstap");
    uint64_t reopen_ms = 0;
    for (;;) {
        bool is_stopping = d->is_stopping; /* Read before the ring, so that no earlier entry is left behind. */
        if (clock_mono_ms() >= reopen_ms) {
            reopen(d);
            reopen_ms = clock_mono_ms() + REOPEN_MS;
        }
        if (write_batch(d) == BATCH)
            continue;
        if (is_stopping)
            break;
        usleep(IDLE_US);
    }
    (void)fstrm_writer_destroy(&d->writer);
    return NULL;
}

static void dnstap_free(struct dnstap *d)
{
    buf_fini(&d->frames);
    buf_fini(&d->output);
    free(d->ring);
    free(d);
}

int dnstap_start(const char *target, const char *identity, struct dnstap **out, struct err *e)
{
    struct dnstap *d = xcalloc(1, sizeof(*d));
    CSTR_COPY(d->target, target);
    CSTR_COPY(d->identity, identity);
    d->ring = query_ring_new();
    int rc = thread_start(&d->thread, NULL, run, d);
    if (rc != 0) {
        dnstap_free(d);
        return err_set(e, ERR_IO, "cannot start the dnstap thread: %s; check the limits on memory and tasks",
                       strerror(rc));
    }
    *out = d;
    return 0;
}

void dnstap_add(struct dnstap *d, const struct query_entry *entry)
{
    query_ring_push(d->ring, entry, entry->message);
}

uint64_t dnstap_dropped(const struct dnstap *d)
{
    return d->ring->dropped + d->unwritten;
}

void dnstap_stop(struct dnstap *d)
{
    d->is_stopping = true;
    if (pthread_timedjoin_np(d->thread, NULL, &(struct timespec){.tv_sec = time(NULL) + STOP_WAIT_S}) == 0)
        dnstap_free(d);
    else
        pthread_detach(d->thread);
}
