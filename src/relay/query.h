/* Relays one DNS query to the rollcall servers or the host's own name servers. The calls block, and read the host's
 * files each time, so the relay has no settings to go stale.
 *
 * Each query has its own process, which sees neither a repetition nor an earlier silence, so a response must come
 * within one attempt of the client. */
#ifndef RELAY_QUERY_H
#define RELAY_QUERY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dns/proto.h"

struct message {
    size_t len;
    uint8_t bytes[DNS_TCP_MAX];
};

/* These transfer a message on a connected socket, with its length if that is TCP (RFC 1035 section 4.2.2). They return
 * false after an error or a few seconds. */
bool message_send(int fd, bool is_tcp, const struct message *m);
bool message_receive(int fd, bool is_tcp, struct message *out);

/* Creates the memory that the processes of all queries share. Call it once before they fork. */
void relay_init(void);
/* Gets the response to a client's query from the rollcall servers or the host's own, or else SERVFAIL. Returns false if
 * the message is not an ordinary query, which then gets no response. */
bool relay_query(const struct message *query, bool is_tcp, struct message *out);

#endif
