/* Implements the lock-free ring buffer that carries logged DNS responses from one thread to another.
 *
 * Entries are contiguous. One that starts near the end of the ring extends into spare memory after it, and the same
 * number of bytes at the start of the ring remains unused. */
#include "nameserver/querylog/ring.h"

#include <netinet/in.h>
#include <string.h>

#include "base/xalloc.h"

#define RING_BYTES  (2 << 20)
#define SPARE_BYTES (65 << 10)

/* Returns the bytes that an entry takes in the ring, which keeps the next one aligned. */
static size_t entry_size(const struct query_entry *e)
{
    return (sizeof(*e) + e->len + 7) / 8 * 8;
}

struct query_ring *query_ring_new(void)
{
    struct query_ring *r = xaligned_alloc(64, sizeof(*r) + RING_BYTES + SPARE_BYTES);
    memset(r, 0, sizeof(*r));
    return r;
}

bool query_ring_push(struct query_ring *r, const struct query_entry *e, const uint8_t *message)
{
    uint64_t head = counter_get(&r->head);
    uint64_t tail = atomic_load_explicit(&r->tail, memory_order_acquire);
    if (head - tail + entry_size(e) > RING_BYTES) {
        counter_add(&r->dropped, 1);
        return false;
    }
    struct query_entry *copy = (void *)&r->data[head % RING_BYTES];
    *copy = *e;
    memcpy(copy->message, message, e->len);
    atomic_store_explicit(&r->head, head + entry_size(e), memory_order_release);
    return true;
}

/* Sets the entry's address and port from a sockaddr_in or sockaddr_in6. An IPv4-mapped address is stored as IPv4. */
static void set_client(struct query_entry *e, const void *peer)
{
    const struct sockaddr_in *v4 = peer;
    if (v4->sin_family != AF_INET6) {
        e->port = ntohs(v4->sin_port);
        e->address_len = 4;
        memcpy(e->address, &v4->sin_addr, 4);
        return;
    }
    const struct sockaddr_in6 *v6 = peer;
    e->port = ntohs(v6->sin6_port);
    e->address_len = IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr) ? 4 : 16;
    memcpy(e->address, v6->sin6_addr.s6_addr + 16 - e->address_len, e->address_len);
}

void query_ring_log(struct query_ring *r, const void *peer, bool is_tcp, const uint8_t *message, size_t len)
{
    if (r->wall_us == 0 || len == 0)
        return;
    struct query_entry e = {.wall_us = r->wall_us, .len = (uint16_t)len, .is_tcp = is_tcp};
    set_client(&e, peer);
    query_ring_push(r, &e, message);
}

size_t query_ring_drain(struct query_ring *r, size_t max, void (*callback)(void *arg, const struct query_entry *e),
                        void *arg)
{
    uint64_t tail = counter_get(&r->tail);
    uint64_t head = atomic_load_explicit(&r->head, memory_order_acquire);
    size_t n = 0;
    for (; n < max && tail != head; n++) {
        const struct query_entry *e = (void *)&r->data[tail % RING_BYTES];
        tail += entry_size(e);
        callback(arg, e);
    }
    atomic_store_explicit(&r->tail, tail, memory_order_release);
    return n;
}
