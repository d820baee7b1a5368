/* Tracks the health of the upstream DNS servers, and selects the server and the socket for each forwarded query.
 * `server` is an index into forward.upstreams, and `servers` is a bit mask of such indexes. */
#ifndef NAMESERVER_FORWARD_UPSTREAM_H
#define NAMESERVER_FORWARD_UPSTREAM_H

#include "nameserver/forward/state.h"

#define FORWARD_RECHECK_MS 10000 /* A healthy upstream receives a duplicate query after being idle this long. */

/* Puts a server of unknown health into a slot that has no open attempts. Closes the sockets of the slot's previous
 * server. */
void forward_server_assign(struct forward *f, size_t slot, const struct forward_server *server);
/* Returns the upstream that is expected to respond fastest. The bit mask `servers` must not be 0. */
uint8_t forward_server_best(const struct forward *f, uint32_t servers, bool is_tcp);
/* Returns one of `servers` that has been idle so long that it should receive a duplicate of the query to update its
 * health, or -1 if there is none. */
int forward_server_to_recheck(const struct forward *f, uint32_t servers, uint64_t now_ms);
/* Returns the retransmission timeout: how long to wait for this upstream before trying the next. */
uint32_t forward_server_rto_ms(const struct forward *f, uint8_t server);
/* Returns how long to wait for this upstream if there will be no retry, and a worse response is at hand. */
uint32_t forward_server_last_wait_ms(const struct forward *f, uint8_t server);
/* Returns false if the upstream should be skipped briefly, because a flood of queries has found it unreachable. */
bool forward_server_is_reachable(const struct forward *f, uint8_t server, uint64_t now_ms);
/* Records a network error over UDP, such as a closed port. It also counts as a timeout. */
void forward_server_unreachable(struct forward *f, uint8_t server, uint64_t now_ms);
/* Returns true if the upstream has had a timeout since its last response. */
bool forward_server_has_timed_out(const struct forward *f, uint8_t server, bool is_tcp);
/* Returns true if all of `servers` are timing out, so that clients should not wait for them. */
bool forward_servers_are_down(const struct forward *f, uint32_t servers, bool is_tcp);
/* Returns true if all of `servers` are down and have not responded for 3 s, so that they are not merely slow. */
bool forward_servers_are_silent(const struct forward *f, uint32_t servers, uint64_t now_ms);
/* Returns when the upstream will have left all queries unanswered for forward_patience_ms, which may be in the past, or
 * UINT64_MAX if it owes no response. Only UDP queries count, because a late response over TCP is never read. */
uint64_t forward_server_silent_at_ms(const struct forward *f, uint8_t server);
/* Returns the time since any of `servers` was last queried. */
uint64_t forward_servers_idle_ms(const struct forward *f, uint32_t servers, uint64_t now_ms);
/* Records a response in the upstream's health. `error` is the error RCODE, or 0 for a usable response. */
void forward_server_responded(struct forward *f, const struct forward_attempt *attempt, uint16_t error,
                              uint64_t now_ms);
/* Records the timeout of a query sent at `sent_ms`. It is ignored if the upstream has responded since, because the
 * fault then lies with the queried name, or if another timeout has been recorded since. */
void forward_server_timed_out(struct forward *f, uint8_t server, uint64_t sent_ms, uint64_t now_ms);
/* Records that the upstream is being queried. Counts a timeout if its previous query is still unanswered, which goes
 * unnoticed when a faster upstream completes that query. */
void forward_server_queried(struct forward *f, uint8_t server, uint64_t now_ms);
/* Records a late response to a closed attempt, which shows that the upstream is alive. */
void forward_server_late_response(struct forward *f, uint8_t server, uint64_t now_ms);
/* Records that another upstream responded while `attempt` was still open, by raising the round-trip time of the
 * attempt's upstream to at least the time waited. Does nothing for TCP, or if that upstream has no estimate yet. */
void forward_server_lost_race(struct forward *f, const struct forward_attempt *attempt, uint64_t now_ms);
/* Returns a socket for one attempt, or FORWARD_NO_SOCKET on failure. A TCP socket is always new. So is a UDP socket,
 * and thus its source port (RFC 5452 section 9.2), except under load: it is then a recent one. */
uint16_t forward_socket_get(struct forward *f, uint8_t server, bool is_tcp, uint64_t now_ms);
/* Stops using the socket for new queries. */
void forward_socket_deactivate(struct forward *f, uint32_t sock);
/* Deactivates the socket and closes it as soon as it has no open attempts. */
void forward_socket_retire(struct forward *f, uint32_t sock);

#endif
