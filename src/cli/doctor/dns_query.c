/* ldns builds and parses the messages. Its resolver is not used, because it reports a closed UDP port as a timeout and
 * does not return the cause of a network error. The doctor's advice depends on both. */
#include "cli/doctor/dns_query.h"

#include <errno.h>
#include <ldns/ldns.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "cli/client.h"
#include "dns/name.h"
#include "dns/wire.h"

#define RETRANSMIT_MS     1000
#define OPTION_PADDING    12 /* RFC 7830 */
#define FRAME_LEN         2  /* size of the length prefix of a TCP message */
#define OPTION_HEADER_LEN 4U

struct packet {
    uint8_t bytes[FRAME_LEN + DNS_UDP_MAX];
    size_t len;
};

/* Pads the query to `size` bytes, if that leaves room for the option. Returns false if memory runs out. */
static bool pad_query(ldns_pkt *query, const struct dns_name *name, size_t size)
{
    size_t len = DNS_HEADER_LEN + name->len + 4U + DNS_OPT_LEN;
    if (size <= len + OPTION_HEADER_LEN || size > DNS_UDP_MAX)
        return true;
    uint8_t option[DNS_UDP_MAX] = {0, OPTION_PADDING};
    wire_put16(option + 2, (uint16_t)(size - len - OPTION_HEADER_LEN));
    ldns_pkt_set_edns_data(query, ldns_rdf_new_frm_data(LDNS_RDF_TYPE_UNKNOWN, size - len, option));
    return ldns_pkt_edns_data(query) != NULL;
}

static int build_query(const struct dns_query *q, struct packet *out, struct err *e)
{
    struct dns_name name;
    int rc = dns_name_parse(q->name, &name, e);
    if (rc != 0)
        return rc;
    ldns_rdf *owner = ldns_dname_new_frm_data(name.len, name.wire);
    ldns_pkt *query = owner != NULL ? ldns_pkt_query_new(owner, q->type, q->class, LDNS_RD) : NULL;
    if (query == NULL) {
        ldns_rdf_deep_free(owner);
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    }
    ldns_pkt_set_random_id(query); /* Unbound derives the order of records from the ID */
    ldns_pkt_set_edns_udp_size(query, DNS_UDP_MAX);
    uint8_t *wire = NULL;
    size_t len = 0;
    if (pad_query(query, &name, q->size) && ldns_pkt2wire(&wire, query, &len) == LDNS_STATUS_OK)
        memcpy(out->bytes + FRAME_LEN, wire, len);
    else
        rc = err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    wire_put16(out->bytes, (uint16_t)len);
    out->len = FRAME_LEN + len;
    free(wire);
    ldns_pkt_free(query);
    return rc;
}

static int open_udp(const struct dns_query *q, struct err *e)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    struct addrinfo *to;
    int failure = getaddrinfo(q->address, q->port, &hints, &to);
    if (failure != 0)
        return err_set(e, ERR_BADARG, "%s", gai_strerror(failure));
    int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, to->ai_addr, to->ai_addrlen) != 0) {
        (void)err_set(e, ERR_IO, "%s", strerror(errno));
        if (fd >= 0)
            close(fd);
        fd = ERR_IO;
    }
    freeaddrinfo(to);
    return fd;
}

/* Returns 0 when `fd` is readable, ERR_MORE on timeout, or ERR_IO. */
static int wait_until_readable(int fd, uint64_t until_ms, struct err *e)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    for (;;) {
        uint64_t now = clock_mono_ms();
        int n = poll(&p, 1, now < until_ms ? (int)(until_ms - now) : 0);
        if (n > 0)
            return 0;
        if (n == 0)
            return err_set(e, ERR_MORE, "no response");
        if (errno != EINTR)
            return err_set(e, ERR_IO, "%s", strerror(errno));
    }
}

/* Receives up to `cap` bytes, or one datagram over UDP. Returns the length or a negative error code. */
static int receive(int fd, uint8_t *to, size_t cap, uint64_t until_ms, struct err *e)
{
    int rc;
    while ((rc = wait_until_readable(fd, until_ms, e)) == 0) {
        ssize_t n = recv(fd, to, cap, 0);
        if (n > 0)
            return (int)n;
        if (n == 0)
            return err_set(e, ERR_IO, "the connection was closed");
        if (errno != EAGAIN && errno != EINTR)
            return err_set(e, ERR_IO, "%s", strerror(errno));
    }
    return rc;
}

static bool is_response(const uint8_t *packet, int len, uint16_t id)
{
    return len >= DNS_HEADER_LEN && wire_get16(packet) == id && (wire_get16(packet + 2) & DNS_QR) != 0;
}

static int query_udp(const struct dns_query *q, const struct packet *query, uint8_t response[DNS_TCP_MAX],
                     struct err *e)
{
    uint64_t now = clock_mono_ms(), end = now + q->timeout_ms, resend_ms = now;
    int fd = open_udp(q, e), rc = fd < 0 ? fd : 0;
    while (rc == 0) {
        now = clock_mono_ms();
        if (now >= resend_ms) {
            resend_ms = now + RETRANSMIT_MS;
            if (send(fd, query->bytes + FRAME_LEN, query->len - FRAME_LEN, 0) < 0)
                rc = err_set(e, ERR_IO, "%s", strerror(errno));
            continue;
        }
        int n = receive(fd, response, DNS_TCP_MAX, resend_ms < end ? resend_ms : end, e);
        if (is_response(response, n, wire_get16(query->bytes + FRAME_LEN)))
            rc = n;
        else if (n < 0 && (n != ERR_MORE || clock_mono_ms() >= end))
            rc = n;
    }
    if (fd >= 0)
        close(fd);
    return rc;
}

static int query_tcp(const struct dns_query *q, const struct packet *query, uint8_t response[DNS_TCP_MAX],
                     struct err *e)
{
    uint64_t end = clock_mono_ms() + q->timeout_ms;
    int fd = client_connect(q->address, q->port, q->timeout_ms, e);
    if (fd < 0)
        return fd;
    int rc = 0, n = 0;
    size_t needed = FRAME_LEN, received = 0;
    uint8_t head[FRAME_LEN];
    if (send(fd, query->bytes, query->len, MSG_NOSIGNAL) != (ssize_t)query->len)
        rc = err_set(e, ERR_IO, "%s", strerror(errno));
    for (; rc == 0 && received < needed;
         received += (size_t)n) { /* read the two-byte length prefix, then the message */
        n = receive(fd, received < FRAME_LEN ? head + received : response + received - FRAME_LEN, needed - received,
                    end, e);
        if (n < 0)
            rc = n;
        else if (needed == FRAME_LEN && received + (size_t)n == FRAME_LEN)
            needed += wire_get16(head);
    }
    close(fd);
    return rc < 0 ? rc : (int)(received - FRAME_LEN);
}

int dns_query(const struct dns_query *q, struct dns_response *out, struct err *e)
{
    struct packet query;
    struct err cause = {.code = 0}; /* keeps a retried timeout out of `e` */
    uint8_t response[DNS_TCP_MAX];
    int rc = build_query(q, &query, e);
    if (rc != 0)
        return rc;
    int n = (q->is_tcp ? query_tcp : query_udp)(q, &query, response, &cause);
    if (n < 0)
        return err_set(e, n, "%s", cause.text);
    out->len = (size_t)n;
    ldns_status status = ldns_wire2pkt(&out->packet, response, out->len);
    if (status != LDNS_STATUS_OK)
        return err_set(e, status == LDNS_STATUS_MEM_ERR ? ERR_NOMEM : ERR_BADARG,
                       "the response is not a valid DNS message");
    buf_init(&out->reason, 0);
    message_status(out->packet, &out->reason, out->status);
    return 0;
}

void dns_response_fini(struct dns_response *r)
{
    ldns_pkt_free(r->packet);
    buf_fini(&r->reason);
}

char *dns_response_find(const struct dns_response *r, uint16_t type, uint16_t class)
{
    const ldns_rr_list *answer = ldns_pkt_answer(r->packet);
    for (size_t i = 0; i < ldns_rr_list_rr_count(answer); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(answer, i);
        if (ldns_rr_get_type(rr) == type && ldns_rr_get_class(rr) == class && ldns_rr_rd_count(rr) > 0)
            return ldns_rdf2str(ldns_rr_rdf(rr, 0));
    }
    return NULL;
}

void dns_response_addresses(const struct dns_response *r, struct buf *out)
{
    ldns_rr_list *records = ldns_pkt_all_noquestion(r->packet);
    for (size_t i = 0; i < ldns_rr_list_rr_count(records); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(records, i);
        const ldns_rdf *address = ldns_rr_a_address(rr); /* NULL unless the type is A or AAAA */
        char *text = address != NULL && ldns_rr_get_class(rr) == LDNS_RR_CLASS_IN ? ldns_rdf2str(address) : NULL;
        if (text != NULL)
            buf_printf(out, "%s\n", text);
        free(text);
    }
    ldns_rr_list_deep_free(records);
}
