/* DNS messages as one line of text, for the tests of forwarding. A query is a name, a type and any of these words:
 *
 *     nord cd ad                       the header flags; RD is the default
 *     opt do size=N nsid cookie subnet an OPT record, with the DO bit, a UDP size or an option
 *
 * A response is its RCODE, its flags and EDNS state, and then its sections. The question is left out:
 *
 *     NOERROR aa rd opt ede=3 | www CNAME cdn, cdn 5 A 10.0.0.1 | example SOA | ns.example A 10.0.0.2
 *
 * Names are absolute without a final dot. The TTL is 60 unless it is given, and so is the minimum of a bare SOA. */
#ifndef TESTS_UNIT_NAMESERVER_FORWARD_PACKETS_H
#define TESTS_UNIT_NAMESERVER_FORWARD_PACKETS_H

#include "nameserver/forward/wire.h"

#define PACKET_SUBNET "\0\10\0\7\0\1\30\0\12\1\2" /* The option for the word subnet: 10.1.2.0/24. */

struct packet {
    size_t len;
    size_t question_end;
    uint8_t bytes[DNS_TCP_MAX];
};

/* The results of these functions stay valid until the same function has been called four more times. */
struct packet *packet_query(const char *text);
struct packet *packet_respond(const uint8_t *query, const char *text); /* Has the ID and question of `query`. */
struct packet *packet_response(const char *query, const char *text);
/* Format a query or a response. They fail the test if the message is malformed. */
const char *packet_query_text(const uint8_t *bytes, size_t len);
const char *packet_text(const uint8_t *bytes, size_t len);
/* Returns `head` followed by `n` records. In each, a number from 1 to `n` replaces every # in `record`. */
const char *packet_repeat(const char *head, const char *record, unsigned n);

/* Returns a copy that ends at an inaccessible page, so that reading beyond it crashes. Valid until the next call. */
uint8_t *packet_guarded(const uint8_t *bytes, size_t len);

struct forward_query packet_upstream_query(const char *text); /* The query as the forwarder would send it over UDP. */
struct dns_name packet_name(const char *text);

#endif
