/* ldns builds and parses the messages. Its resolver is not used, because it reports a closed UDP port as a timeout and
 * does not return the cause of a network error. The doctor's advice depends on both. */
#include "cli/doctor/dns_query.h"

#include <errno.h>
#include <ldns/ldns.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "client/client.h"
#include "dns/name.h"
#include "dns/wire.h"

#define RETRANSMIT_MS     1000
#define OPTION_PADDING    12 /* RFC 7830 */
#define FRAME_LEN         2  /* size of the length prefix of a TCP message */
#define OPTION_HEADER_LEN 4U
#define TYPE_CLASS_LEN    4U /* the rest of a question after its name */

struct packet {
    uint8_t bytes[FRAME_LEN + DNS_UDP_MAX];
    size_t len;
};

/* Pads the query to `size` bytes. Leaves it as it is if that size has no room for the option or exceeds DNS_UDP_MAX. */
static void pad_query(ldns_pkt *query, const struct dns_name *name, size_t size)
{
    size_t len = DNS_HEADER_LEN + name->len + TYPE_CLASS_LEN + DNS_OPT_LEN;
    if (size <= len + OPTION_HEADER_LEN || size > DNS_UDP_MAX)
        return;
    uint8_t option[DNS_UDP_MAX] = {0, OPTION_PADDING};
    wire_put16(option + 2, (uint16_t)(size - len - OPTION_HEADER_LEN));
    ldns_pkt_set_edns_data(query, xcheck(ldns_rdf_new_frm_data(LDNS_RDF_TYPE_UNKNOWN, size - len, option)));
}

/* Writes the query with the length prefix of TCP. */
static void encode_query(const ldns_pkt *query, struct packet *out)
{
    uint8_t *wire = NULL;
    size_t len = 0;
    if (ldns_pkt2wire(&wire, query, &len) != LDNS_STATUS_OK)
        exit_out_of_memory();
    wire_put16(out->bytes, (uint16_t)len);
    memcpy(out->bytes + FRAME_LEN, wire, len);
    out->len = FRAME_LEN + len;
    free(wire);
}

/* Encodes a recursive EDNS query with a random ID, after the length prefix of TCP. Returns 0, or an error for an
 * invalid name. */
static int build_query(const struct dns_query *q, struct packet *out, struct err *e)
{
    struct dns_name name;
    int rc = dns_name_parse(q->name, &name, e);
    if (rc != 0)
        return rc;
    ldns_rdf *owner = xcheck(ldns_dname_new_frm_data(name.len, name.wire));
    ldns_pkt *query = xcheck(ldns_pkt_query_new(owner, q->type, q->class, LDNS_RD));
    ldns_pkt_set_random_id(query); /* Unbound derives the order of records from the ID */
    ldns_pkt_set_edns_udp_size(query, DNS_UDP_MAX);
    pad_query(query, &name, q->size);
    encode_query(query, out);
    ldns_pkt_free(query);
    return 0;
}

/* Returns a UDP socket that is connected to `to`, or ERR_IO. */
static int connect_udp(const struct addrinfo *to, struct err *e)
{
    int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return err_set(e, ERR_IO, "%s", strerror(errno));
    if (connect(fd, to->ai_addr, to->ai_addrlen) != 0) {
        int rc = err_set(e, ERR_IO, "%s", strerror(errno));
        close(fd);
        return rc;
    }
    return fd;
}

/* Returns a socket that is connected to the name server, or a negative error code. */
static int open_udp(const struct dns_query *q, struct err *e)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    struct addrinfo *to;
    int failure = getaddrinfo(q->address, q->port, &hints, &to);
    if (failure != 0)
        return err_set(e, ERR_BADARG, "%s", gai_strerror(failure));
    int fd = connect_udp(to, e);
    freeaddrinfo(to);
    return fd;
}

/* Returns 0 when `fd` is readable, ERR_MORE on timeout, or ERR_IO. */
static int wait_until_readable(int fd, uint64_t until_ms, struct err *e)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    for (;;) {
        uint64_t now_ms = clock_mono_ms();
        int timeout_ms = 0;
        if (now_ms < until_ms)
            timeout_ms = (int)(until_ms - now_ms);
        int n = poll(&p, 1, timeout_ms);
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
    for (;;) {
        int rc = wait_until_readable(fd, until_ms, e);
        if (rc != 0)
            return rc;
        ssize_t n = recv(fd, to, cap, 0);
        if (n > 0)
            return (int)n;
        if (n == 0)
            return err_set(e, ERR_IO, "the connection was closed");
        if (errno != EAGAIN && errno != EINTR)
            return err_set(e, ERR_IO, "%s", strerror(errno));
    }
}

static bool is_response(const uint8_t *packet, int len, uint16_t id)
{
    return len >= DNS_HEADER_LEN && wire_get16(packet) == id && (wire_get16(packet + 2) & DNS_QR) != 0;
}

/* Sends the query every RETRANSMIT_MS until its response arrives, and ignores other datagrams. Returns the length of
 * the response or a negative error code. */
static int exchange_udp(int fd, const struct packet *query, uint64_t end_ms, uint8_t response[DNS_TCP_MAX],
                        struct err *e)
{
    const uint8_t *message = query->bytes + FRAME_LEN;
    uint64_t resend_ms = 0;
    for (;;) {
        uint64_t now_ms = clock_mono_ms();
        if (now_ms >= resend_ms) {
            resend_ms = now_ms + RETRANSMIT_MS;
            if (send(fd, message, query->len - FRAME_LEN, 0) < 0)
                return err_set(e, ERR_IO, "%s", strerror(errno));
        }
        int n = receive(fd, response, DNS_TCP_MAX, MIN(resend_ms, end_ms), e);
        bool should_resend = n == ERR_MORE && clock_mono_ms() < end_ms;
        if (should_resend)
            continue;
        if (n < 0 || is_response(response, n, wire_get16(message)))
            return n;
    }
}

/* Receives exactly `len` bytes of a stream. Returns 0 or a negative error code. */
static int receive_all(int fd, uint8_t *to, size_t len, uint64_t end_ms, struct err *e)
{
    size_t received = 0;
    while (received < len) {
        int n = receive(fd, to + received, len - received, end_ms, e);
        if (n < 0)
            return n;
        received += (size_t)n;
    }
    return 0;
}

/* Sends the query and receives one length-prefixed response by `end_ms`. Returns its length or a negative error
 * code. */
static int exchange_tcp(int fd, const struct packet *query, uint64_t end_ms, uint8_t response[DNS_TCP_MAX],
                        struct err *e)
{
    if (send(fd, query->bytes, query->len, MSG_NOSIGNAL) != (ssize_t)query->len)
        return err_set(e, ERR_IO, "%s", strerror(errno));
    uint8_t prefix[FRAME_LEN];
    int rc = receive_all(fd, prefix, sizeof(prefix), end_ms, e);
    if (rc != 0)
        return rc;
    uint16_t len = wire_get16(prefix);
    rc = receive_all(fd, response, len, end_ms, e);
    if (rc != 0)
        return rc;
    return len;
}

/* Connects, sends the query and receives the response. Returns its length or a negative error code. */
static int exchange(const struct dns_query *q, const struct packet *query, uint8_t response[DNS_TCP_MAX], struct err *e)
{
    uint64_t end_ms = clock_mono_ms() + q->timeout_ms;
    int fd;
    if (q->is_tcp)
        fd = client_connect(q->address, q->port, q->timeout_ms, e);
    else
        fd = open_udp(q, e);
    if (fd < 0)
        return fd;
    int len;
    if (q->is_tcp)
        len = exchange_tcp(fd, query, end_ms, response, e);
    else
        len = exchange_udp(fd, query, end_ms, response, e);
    close(fd);
    return len;
}

int dns_query(const struct dns_query *q, struct dns_response *out, struct err *e)
{
    struct packet query;
    struct err cause = {.code = 0}; /* keeps a retried timeout out of `e` */
    uint8_t response[DNS_TCP_MAX];
    int rc = build_query(q, &query, e);
    if (rc != 0)
        return rc;
    int n = exchange(q, &query, response, &cause);
    if (n < 0)
        return err_set(e, n, "%s", cause.text);
    out->len = (size_t)n;
    if (ldns_wire2pkt(&out->packet, response, out->len) != LDNS_STATUS_OK)
        return err_set(e, ERR_BADARG, "the response is not a valid DNS message");
    buf_init(&out->reason, 0);
    out->ede = message_status(out->packet, &out->reason, out->status);
    return 0;
}

bool dns_record_is_srv(const ldns_rr *rr)
{
    return ldns_rr_get_type(rr) == LDNS_RR_TYPE_SRV && ldns_rr_rd_count(rr) == SRV_FIELDS;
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
        if (address == NULL || ldns_rr_get_class(rr) != LDNS_RR_CLASS_IN)
            continue;
        char *text = ldns_rdf2str(address);
        if (text != NULL)
            buf_printf(out, "%s\n", text);
        free(text);
    }
    ldns_rr_list_deep_free(records);
}
