/* Sends one DNS query for `rollcall doctor`, and parses the response.
 *
 * ldns builds and parses the messages. Its resolver is not used, because it reports a closed UDP port as a timeout and
 * does not return the cause of a network error. The doctor's advice depends on both. */
#include "cli/doctor/dns_query.h"

#include <errno.h>
#include <fcntl.h>
#include <ldns/ldns.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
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
    uint8_t *bytes;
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

/* Encodes a recursive EDNS query with a random ID, which the caller frees. Returns 0, or an error for an invalid
 * name. */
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
    if (ldns_pkt2wire(&out->bytes, query, &out->len) != LDNS_STATUS_OK)
        exit_out_of_memory();
    ldns_pkt_free(query);
    return 0;
}

/* Returns a socket that is connected to the name server, or a negative error code. */
static int open_udp(const struct dns_query *q, struct err *e)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    struct addrinfo *to;
    int failure = getaddrinfo(q->address, q->port, &hints, &to);
    if (failure != 0)
        return err_set(e, ERR_BADARG, "%s", gai_strerror(failure));
    int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    int rc = fd;
    if (fd < 0 || connect(fd, to->ai_addr, to->ai_addrlen) != 0) {
        rc = err_set(e, ERR_IO, "%s", strerror(errno));
        close(fd);
    }
    freeaddrinfo(to);
    return rc;
}

/* Receives one datagram, or `len` bytes of a stream, from a blocking socket. Returns the length, which is less if the
 * stream ends or stalls, ERR_MORE if nothing has arrived at `until_ms`, or ERR_IO. */
static int receive(int fd, uint8_t *to, size_t len, uint64_t until_ms, struct err *e)
{
    int left_ms = clock_left_ms(until_ms) + 1; /* 0 would mean no limit. */
    const struct timeval limit = {.tv_sec = left_ms / 1000, .tv_usec = left_ms % 1000 * 1000};
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
    ssize_t n = recv(fd, to, len, MSG_WAITALL);
    if (n > 0)
        return (int)n;
    if (n == 0)
        return err_set(e, ERR_IO, "the connection was closed");
    if (errno == EAGAIN || errno == EINTR)
        return err_set(e, ERR_MORE, "no response");
    return err_set(e, ERR_IO, "%s", strerror(errno));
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
    uint64_t resend_ms = 0;
    for (;;) {
        uint64_t now_ms = clock_mono_ms();
        if (now_ms >= resend_ms) {
            resend_ms = now_ms + RETRANSMIT_MS;
            if (send(fd, query->bytes, query->len, 0) < 0)
                return err_set(e, ERR_IO, "%s", strerror(errno));
        }
        int n = receive(fd, response, DNS_TCP_MAX, MIN(resend_ms, end_ms), e);
        bool should_resend = n == ERR_MORE && clock_mono_ms() < end_ms;
        if (should_resend)
            continue;
        if (n < 0 || is_response(response, n, wire_get16(query->bytes)))
            return n;
    }
}

/* Sends the query and receives one length-prefixed response by `end_ms`. Returns its length or a negative error
 * code. */
static int exchange_tcp(int fd, const struct packet *query, uint64_t end_ms, uint8_t response[DNS_TCP_MAX],
                        struct err *e)
{
    uint8_t prefix[FRAME_LEN];
    wire_put16(prefix, (uint16_t)query->len);
    (void)fcntl(fd, F_SETFL, 0); /* Makes the socket block. */
    if (send(fd, prefix, sizeof(prefix), MSG_MORE | MSG_NOSIGNAL) < 0 ||
        send(fd, query->bytes, query->len, MSG_NOSIGNAL) < 0)
        return err_set(e, ERR_IO, "%s", strerror(errno));
    int n = receive(fd, prefix, sizeof(prefix), end_ms, e);
    if (n < 0)
        return n;
    return receive(fd, response, wire_get16(prefix), end_ms, e); /* A part of a message fails to parse. */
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
    free(query.bytes);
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
