/* Sends one DNS query for `rollcall doctor`, and parses the response.
 *
 * ldns builds and parses the messages. Its resolver is not used, because it reports a closed UDP port as a timeout and
 * does not return the cause of a network error. The doctor's advice depends on both. */
#include "cli/doctor/dns_query.h"

#include <errno.h>
#include <ldns/ldns.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "dns/name.h"
#include "dns/test_spelling.h"
#include "dns/wire.h"
#include "platform/net/dns_socket.h"

#define RETRANSMIT_MS     1000
#define OPTION_PADDING    12 /* RFC 7830 */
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

/* Encodes a recursive EDNS query with a random ID, which the caller frees. */
static void build_query(const struct dns_query *q, struct dns_name name, struct packet *out)
{
    bool may_be_service = q->class == DNS_IN && q->type != DNS_SOA; /* Only domains are asked for their SOA. */
    if (may_be_service)
        test_spelling_apply(name.wire, name.len);
    ldns_rdf *owner = xcheck(ldns_dname_new_frm_data(name.len, name.wire));
    ldns_pkt *query = xcheck(ldns_pkt_query_new(owner, q->type, q->class, LDNS_RD));
    ldns_pkt_set_random_id(query); /* Unbound derives the order of records from the ID */
    ldns_pkt_set_edns_udp_size(query, DNS_UDP_MAX);
    pad_query(query, &name, q->size);
    if (ldns_pkt2wire(&out->bytes, query, &out->len) != LDNS_STATUS_OK)
        exit_out_of_memory();
    ldns_pkt_free(query);
}

/* Gives the question its original spelling. Other names in the response point into it, and appear in reports. */
static void restore_spelling(const struct packet *query, const struct dns_name *name, uint8_t *response, size_t len)
{
    bool has_question = len >= DNS_HEADER_LEN + (size_t)name->len &&
                        memcmp(response + DNS_HEADER_LEN, query->bytes + DNS_HEADER_LEN, name->len) == 0;
    if (has_question)
        memcpy(response + DNS_HEADER_LEN, name->wire, name->len);
}

static int fail_to_send(struct err *e)
{
    return err_set(e, ERR_IO, "%s", errno == EAGAIN ? "timed out" : strerror(errno));
}

static bool is_response(const uint8_t *packet, int len, uint16_t id)
{
    return len >= DNS_HEADER_LEN && wire_get16(packet) == id && (wire_get16(packet + 2) & DNS_QR) != 0;
}

/* Repeats the query every RETRANSMIT_MS until its response arrives, and ignores other datagrams. Returns the length of
 * the response or a negative error code. */
static int await_datagram(int fd, const struct packet *query, uint64_t end_ms, uint8_t response[DNS_TCP_MAX],
                          struct err *e)
{
    uint64_t resend_ms = clock_mono_ms() + RETRANSMIT_MS;
    for (;;) {
        int n = dns_receive(fd, false, response, clock_left_ms(MIN(resend_ms, end_ms)), e);
        bool keeps_waiting = n == ERR_MORE && clock_mono_ms() < end_ms;
        if (!keeps_waiting && (n < 0 || is_response(response, n, wire_get16(query->bytes))))
            return n;
        if (clock_mono_ms() < resend_ms)
            continue;
        resend_ms = clock_mono_ms() + RETRANSMIT_MS;
        if (!dns_send(fd, false, query->bytes, query->len, 0))
            return fail_to_send(e);
    }
}

/* Sends the query and receives the response. Returns its length or a negative error code. */
static int exchange(const struct dns_query *q, const struct packet *query, uint8_t response[DNS_TCP_MAX], struct err *e)
{
    uint64_t end_ms = clock_mono_ms() + q->timeout_ms;
    struct forward_server server;
    if (!name_server_parse(q->address, &server) || !number_parse_u16(q->port, 0, &server.port))
        return err_set(e, ERR_BADARG, "expected an IP address and a port");
    int fd = name_server_ask(&server, q->is_tcp, query->bytes, query->len, clock_left_ms(end_ms));
    if (fd < 0)
        return fail_to_send(e);

    int len;
    if (q->is_tcp)
        len = dns_receive(fd, true, response, clock_left_ms(end_ms), e);
    else
        len = await_datagram(fd, query, end_ms, response, e);
    close(fd);
    return len;
}

int dns_query(const struct dns_query *q, struct dns_response *out, struct err *e)
{
    struct packet query;
    struct err cause = {.code = 0}; /* keeps a retried timeout out of `e` */
    uint8_t response[DNS_TCP_MAX];
    struct dns_name name;
    int rc = dns_name_parse(q->name, &name, e);
    if (rc != 0)
        return rc;
    build_query(q, name, &query);
    int n = exchange(q, &query, response, &cause);
    if (n > 0)
        restore_spelling(&query, &name, response, (size_t)n);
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
