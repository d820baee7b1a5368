/* libfstrm provides the framing and the socket handshake. Its own I/O thread is not used, because it discards messages
 * without counting them, and its file writer truncates the file and never flushes. */
#include "config.h" /* _GNU_SOURCE */

#include "querylog/io/dnstap.h"

#include <endian.h>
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
#include "sys/thread.h"

#define CONTENT_TYPE "protobuf:dnstap.Dnstap"
#define BATCH        128 /* messages per write */
#define IDLE_US      10000
#define REOPEN_MS    1000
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

static const char *socket_path(const char *target)
{
    return strncmp(target, "unix:", 5) == 0 ? target + 5 : NULL;
}

int dnstap_check(const char *target, struct err *e)
{
    const char *path = socket_path(target), *problem = NULL;
    char copy[PATH_MAX];
    struct stat st;
    snprintf(copy, sizeof(copy), "%s", target);
    if ((path != NULL ? path : target)[0] != '/')
        problem = "expected /PATH for a file, or unix:/PATH for a socket";
    else if (path != NULL && strlen(path) >= sizeof(((struct sockaddr_un *)NULL)->sun_path))
        problem = "the path is too long for a socket";
    else if (path == NULL && lstat(target, &st) == 0 && !S_ISREG(st.st_mode))
        problem = "not a regular file; use unix:/PATH for a socket";
    else if (path == NULL && access(dirname(copy), W_OK | X_OK) != 0)
        problem = "the directory does not exist or is not writable";
    return problem != NULL ? err_set(e, ERR_BADARG, "invalid [dns] dnstap \"%.100s\": %s", target, problem) : 0;
}

/* ── Protocol Buffers encoding of dnstap.proto ── */

enum { TYPE_VARINT = 0, TYPE_BYTES = 2, TYPE_FIXED32 = 5 };

static uint8_t *put_varint(uint8_t *at, uint64_t n)
{
    for (; n >= 0x80; n >>= 7)
        *at++ = (uint8_t)(n | 0x80);
    *at = (uint8_t)n;
    return at + 1;
}

/* Writes a field number below 16, followed by its value or length. */
static uint8_t *put_field(uint8_t *at, unsigned number, unsigned type, uint64_t n)
{
    *at++ = (uint8_t)(number << 3 | type);
    return type == TYPE_FIXED32 ? mempcpy(at, &(uint32_t){htole32((uint32_t)n)}, 4) : put_varint(at, n);
}

static void encode(void *arg, const struct query_entry *e)
{
    struct dnstap *d = arg;
    uint8_t fields[64], *end = fields, *frame = buf_reserve(&d->frames, OVERHEAD_MAX + e->len), *at = frame;
    if (frame == NULL)
        return;
    end = put_field(end, 1, TYPE_VARINT, 6);                           /* type = CLIENT_RESPONSE */
    end = put_field(end, 2, TYPE_VARINT, e->address_len == 4 ? 1 : 2); /* socket_family */
    end = put_field(end, 3, TYPE_VARINT, e->is_tcp ? 2 : 1);           /* socket_protocol */
    end = put_field(end, 4, TYPE_BYTES, e->address_len);               /* query_address */
    end = mempcpy(end, e->address, e->address_len);
    end = put_field(end, 6, TYPE_VARINT, e->port);                       /* query_port */
    end = put_field(end, 12, TYPE_VARINT, e->wall_us / 1000000);         /* response_time_sec */
    end = put_field(end, 13, TYPE_FIXED32, e->wall_us % 1000000 * 1000); /* response_time_nsec */
    end = put_field(end, 14, TYPE_BYTES, e->len);                        /* response_message */
    size_t len = (size_t)(end - fields), identity_len = strlen(d->identity);
    at = mempcpy(put_field(at, 1, TYPE_BYTES, identity_len), d->identity, identity_len);
    at = mempcpy(put_field(at, 14, TYPE_BYTES, len + e->len), fields, len); /* message */
    at = put_field(mempcpy(at, e->message, e->len), 15, TYPE_VARINT, 1);    /* type = MESSAGE */
    d->frames.len += d->batch[d->n_batch++].iov_len = (size_t)(at - frame);
}

/* ── targets ── */

/* A file holds one stream, so an existing one is renamed. During an upgrade, the old process is still writing it. */
static fstrm_res file_open(void *arg)
{
    struct dnstap *d = arg;
    char previous[PATH_MAX + 24];
    struct stat st;
    snprintf(previous, sizeof(previous), "%s.%" PRIu64, d->target, clock_wall_us());
    if (stat(d->target, &st) == 0 && st.st_size > 0 && rename(d->target, previous) != 0)
        return fstrm_res_failure;
    d->fd = open(d->target, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    return d->fd >= 0 ? fstrm_res_success : fstrm_res_failure;
}

static fstrm_res file_close(void *arg)
{
    return close(((struct dnstap *)arg)->fd) == 0 ? fstrm_res_success : fstrm_res_failure;
}

static fstrm_res file_write(void *arg, const struct iovec *parts, int n)
{
    struct dnstap *d = arg;
    buf_reset(&d->output);
    for (int i = 0; i < n; i++)
        buf_append(&d->output, parts[i].iov_base, parts[i].iov_len);
    errno = ENOSPC; /* A short write does not set it. */
    bool is_written = !d->output.failed && write(d->fd, d->output.data, d->output.len) == (ssize_t)d->output.len;
    return is_written ? fstrm_res_success : fstrm_res_failure;
}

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

/* Opens the target if it is closed, or if log rotation has moved the file. */
static void reopen(struct dnstap *d)
{
    struct stat st;
    if (socket_path(d->target) == NULL && (stat(d->target, &st) != 0 || st.st_size == 0))
        (void)fstrm_writer_destroy(&d->writer);
    if (d->writer == NULL) {
        d->writer = writer_new(d);
        record_result(d, d->writer != NULL && fstrm_writer_open(d->writer) == fstrm_res_success);
    }
}

/* ── thread ── */

static size_t write_batch(struct dnstap *d)
{
    buf_reset(&d->frames);
    d->n_batch = 0;
    size_t n = query_ring_drain(d->ring, BATCH, encode, d);
    for (size_t i = 0, at = 0; i < d->n_batch; at += d->batch[i++].iov_len)
        d->batch[i].iov_base = d->frames.data + at;
    if (d->writer != NULL && d->n_batch > 0)
        record_result(d, fstrm_writer_writev(d->writer, d->batch, (int)d->n_batch) == fstrm_res_success);
    counter_add(&d->unwritten, d->writer != NULL ? n - d->n_batch : n);
    return n;
}

static void *run(void *arg)
{
    struct dnstap *d = arg;
    pthread_setname_np(pthread_self(), "dnstap");
    for (uint64_t reopen_ms = 0;;) {
        bool is_stopping = d->is_stopping;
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
    struct dnstap *d = calloc(1, sizeof(*d));
    if (d == NULL)
        return ERR_NOMEM;
    snprintf(d->target, sizeof(d->target), "%s", target);
    snprintf(d->identity, sizeof(d->identity), "%s", identity);
    d->ring = query_ring_new();
    int rc = d->ring != NULL ? thread_start(&d->thread, NULL, run, d) : ENOMEM;
    if (rc != 0) {
        dnstap_free(d);
        return err_set(e, ERR_IO, "cannot start the dnstap thread: %s", strerror(rc));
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
    if (pthread_timedjoin_np(d->thread, NULL, &(struct timespec){.tv_sec = time(NULL) + 2}) == 0)
        dnstap_free(d);
    else
        pthread_detach(d->thread);
}
