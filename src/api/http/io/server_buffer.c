/* Lets a connection receive large headers without keeping the memory for them.
 *
 * libmicrohttpd gives each connection one buffer of a fixed size, and fills it with zeros after each request, which
 * makes all its pages resident. The server returns those pages to the kernel once a connection is no longer among the
 * most recently used. That cannot change the contents, because it returns only pages of zeros.
 *
 * The library maps a buffer of this size anew for each connection, so its page faults are the price of large
 * headers. */
#include "config.h" /* _GNU_SOURCE */

#include <linux/tcp.h> /* The C libraries' struct tcp_info lacks the counters. */
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "api/http/io/server_private.h"

#define RECENT_MAX 128 /* These connections save the page faults, and hold 5.5 MiB. */

/* Returns zeros for a Unix socket. */
static struct tcp_info tcp_info_of(const struct http_connection *p)
{
    struct tcp_info info = {.tcpi_state = 0};
    (void)getsockopt(p->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof(info)});
    return info;
}

void buffer_locate(struct http_connection *p, const char *method)
{
    if (p->buffer != NULL)
        return;
    /* The first request is read to the start of the buffer, but empty lines may precede its method. */
    p->buffer = (char *)(uintptr_t)method;
    uint64_t offset_max = tcp_info_of(p).tcpi_bytes_received;
    if (offset_max > 0 && offset_max < BUFFER_BYTES)
        p->buffer_len = BUFFER_BYTES - (size_t)offset_max;
}

/* libmicrohttpd frees the buffer some time before it reports the end of the connection. But it first completes any
 * request and, except with TLS, shuts the socket down. */
static bool has_buffer(const struct http_connection *p)
{
    enum { ESTABLISHED = 1 };
    return p->exchange != NULL || (p->tls == NULL && tcp_info_of(p).tcpi_state == ESTABLISHED);
}

static bool is_zero(const char *page, size_t len)
{
    return page[0] == 0 && memcmp(page, page + 1, len - 1) == 0;
}

/* A request that is in progress has its data at both ends of the buffer. */
static void release_pages(const struct http_connection *p)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t start = page - (uintptr_t)p->buffer % page;
    while (start + page <= p->buffer_len && !is_zero(p->buffer + start, page))
        start += page;
    size_t end = start;
    while (end + page <= p->buffer_len && is_zero(p->buffer + end, page))
        end += page;
    if (end > start)
        (void)madvise(p->buffer + start, end - start, MADV_DONTNEED);
}

void buffer_forget(struct http_connection *p)
{
    if (!list_is_empty(&p->recent))
        p->httpd->n_recent--;
    list_remove(&p->recent);
}

void buffer_use(struct http_connection *p)
{
    struct httpd *h = p->httpd;
    buffer_forget(p);
    list_push(&h->recent, &p->recent);
    h->n_recent++;
    if (h->n_recent <= RECENT_MAX)
        return;
    struct http_connection *oldest = CONTAINER_OF(h->recent.next, struct http_connection, recent);
    buffer_forget(oldest);
    if (has_buffer(oldest))
        release_pages(oldest);
}
