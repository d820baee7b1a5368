/* Packets of the forwarder: what goes to an upstream, whether an answer belongs to it, and answers of our own.
 *
 * An upstream gets the client's question with its flags RD, AD and CD, and an OPT if the client sent one, with its DO.
 * The rest of the client's OPT ends here: it is between two neighbours (RFC 6891 section 6.1.1).
 *
 * The name is in lower case in all that is here: a thousand spellings of it are one question, else they were as many
 * queries, and answers to guess. Each client gets its own spelling back at the end. */
#ifndef FORWARD_WIRE_H
#define FORWARD_WIRE_H

#include "dns/name.h"
#include "dns/query.h"

#define FORWARD_QUERY_MAX (DNS_HEADER_LEN + DNS_NAME_MAX + 4 + DNS_OPT_LEN)

struct forward_query {
    uint16_t len, end;                /* end: behind the question; less than len if there is an OPT */
    bool is_tcp;                      /* as the client came, so it goes on */
    uint8_t bytes[FORWARD_QUERY_MAX]; /* the id is 0 */
};

static inline uint8_t forward_query_name_len(const struct forward_query *q)
{
    return (uint8_t)(q->end - DNS_HEADER_LEN - 4);
}
void forward_query_make(struct forward_query *out, const struct question *q, const uint8_t *packet, bool is_tcp);
/* The same question, without RD, for a name with `to` in place of the last `n` bytes. False: it is too long. */
bool forward_query_move(const struct forward_query *q, size_t n, const struct dns_name *to, struct forward_query *out);
/* Gives it an OPT if it has none. */
void forward_query_extend(struct forward_query *q);
bool forward_query_is_same(const struct forward_query *a, const struct forward_query *b);
/* The letters of its name in cases that depend on `seed`; 0: all are lower. */
void forward_query_mix(const struct forward_query *q, uint64_t seed, uint8_t out[FORWARD_QUERY_MAX]);

/* How a client spells the name of its query, in few bytes. */
struct forward_spelling {
    uint64_t upper[DNS_NAME_MAX / 64 + 1]; /* a bit for each byte of the name */
};
struct forward_spelling forward_spelling_read(const struct forward_query *q, const uint8_t *packet);
/* Into an answer: records whose names point to the question's follow. */
void forward_spelling_write(const struct forward_spelling *s, const struct forward_query *q, uint8_t *packet);

/* Is this the answer to the query, as it was sent with `seed`? Servers may change the case of the name where seed is 0.
 * If it is, it gets RA. */
bool forward_is_answer(const struct forward_query *q, uint64_t seed, uint8_t *packet, size_t len);
/* Is it an error without the question? Servers send these to who may not ask them, or if they know no EDNS. */
bool forward_is_bare_error(const uint8_t *packet, size_t len);
/* Does it answer with more than a CNAME? */
bool forward_has_records(const uint8_t *packet, size_t len);
/* The info code of its first EDE; -1: it has none. */
int forward_ede(const uint8_t *packet, size_t len);
/* Puts an option into the OPT that an answer ends with; returns the new length. The answer stays as it is where there
 * is none, or no room for it. */
size_t forward_add_option(uint8_t *packet, size_t len, size_t cap, const uint8_t *option, size_t option_len);

/* Answers of our own; the client's id is `id`. Both return the length; cap: at least DNS_UDP_MIN. */
enum forward_status_flags { FORWARD_TRUNCATED = DNS_TC, FORWARD_OURS = DNS_AA };
struct forward_status {
    uint16_t id, rcode, flags;
    int ede; /* -1: none */
};
size_t forward_write_status(const struct forward_query *q, const struct forward_status *status, uint8_t *out);

/* Names that never leave this host (RFC 6761, 6762, 6303, 7686): NULL: the name is none of them. `exact`: folded. */
struct forward_kept;
const struct forward_kept *forward_kept_find(const uint8_t *exact, size_t len, size_t *at);
/* `at`: where in the name its domain begins. */
size_t forward_write_kept(const struct forward_query *q, uint16_t id, const struct forward_kept *kept, size_t at,
                          uint8_t *out);

#endif
