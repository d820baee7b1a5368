/* Sends and retries upstream queries, and matches their responses.
 *
 * A query goes to the best upstream, and after that upstream's retransmission timeout to the next. Each round over the
 * upstreams doubles the timeout, until `tries` attempts are used or the deadline passes. SERVFAIL, REFUSED, FORMERR and
 * NOTIMP cause an immediate retry on the next upstream, if any; the last response is passed on.
 *
 * On an ordered route, the later upstreams are spares, which may not know internal names. Every query therefore begins
 * at the first, as in a stub resolver. The next one gets its *turn* after an error, when the client repeats its query,
 * or at turn_end_ms.
 *
 * A query that has had a response with the stale mark follows the rules of stale.c from then on.
 *
 * To spoof a response, an attacker must guess the random ID and source port (upstream.c). A socket is closed when it
 * receives too many unmatched packets that are neither late responses nor duplicates. Its queries are retried over TCP,
 * or on another port if TCP is refused. A flood thus gets about UNMATCHED_MAX guesses instead of 65536. */
#include "nameserver/forward/retry.h"

#include "base/hash.h"
#include "base/minmax.h"
#include "nameserver/forward/chain.h"
#include "nameserver/forward/delegation.h"
#include "nameserver/forward/inflight.h"
#include "nameserver/forward/host_ptr.h"
#include "nameserver/forward/loop.h"
#include "nameserver/forward/share.h"
#include "nameserver/forward/stale.h"
#include "nameserver/forward/upstream.h"

#define UNMATCHED_MAX 16
#define BUSY_MS       50   /* Retry delay while no TCP socket is free. */
#define TURN_SENDS    4    /* How often a query is sent in a full turn, if `tries` allows. */
#define TURN_MIN_MS   200  /* The turn of a silent upstream. Copies of a query within this time are no repetition. */
#define REPEAT_SEARCH 16   /* Waiters that are examined for an earlier copy of a client's query. */
#define SPARE_MS      5000 /* How long the response of a spare is cached. */
#define ID_ATTEMPTS   16   /* Attempts to pick an unused query ID. At most a few thousand of 65536 are in use. */

static uint64_t attempt_hash(const struct forward *f, uint32_t sock, uint16_t id)
{
    return hash_mix(f->key ^ ((uint64_t)sock << 16 | id), HASH_C1);
}

static struct forward_attempt *attempt_find(const struct forward *f, uint32_t sock, uint16_t id)
{
    MAP_FOR_EACH_HASH (struct forward_attempt, attempt, &f->attempts, node, attempt_hash(f, sock, id))
        if (attempt->sock == sock && attempt->id == id)
            return attempt;
    return NULL;
}

/* Marks an attempt as closed and unlinks it, so that no response matches it. Leaves its socket open. */
static void attempt_remove(struct forward *f, struct forward_attempt *attempt)
{
    attempt->is_open = false;
    map_remove(&f->attempts, &attempt->node);
    list_remove(&attempt->link);
}

/* Ends an attempt, so that no response matches it. Its socket then tolerates duplicates of the response if
 * `is_answered`, and otherwise one late response. Closes the socket if it has no other attempt, unless it is active and
 * may receive a late response, which would show that the upstream is alive. */
static void attempt_close(struct forward *f, struct forward_attempt *attempt, bool is_answered)
{
    struct forward_socket *socket = &f->sockets[attempt->sock];
    attempt_remove(f, attempt);
    if (is_answered) {
        socket->recent_ids[socket->n_answered % FORWARD_RECENT_IDS] = attempt->id;
        socket->n_answered++;
    } else {
        socket->n_late++;
    }
    bool awaits_late_response = socket->is_active && socket->n_late > 0;
    if (list_is_empty(&socket->attempts) && !awaits_late_response)
        forward_socket_retire(f, attempt->sock);
}

void forward_attempts_close(struct forward *f, struct forward_inflight *inflight)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (inflight->attempts[i].is_open)
            attempt_close(f, &inflight->attempts[i], false);
    forward_stale_release(inflight);
}

/* Closes the query's attempts at one upstream that were sent at `since_ms` or later, except on the socket `spared`. */
static void close_attempts_at(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint64_t since_ms,
                              uint32_t spared)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++) {
        struct forward_attempt *attempt = &inflight->attempts[i];
        bool is_pending = attempt->is_open && attempt->server == server;
        if (is_pending && attempt->sent_ms >= since_ms && attempt->sock != spared)
            attempt_close(f, attempt, false);
    }
}

/* ── sending ── */

/* Returns an unused attempt of the query, or NULL. */
static struct forward_attempt *attempt_alloc(struct forward_inflight *inflight)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (!inflight->attempts[i].is_open)
            return &inflight->attempts[i];
    return NULL;
}

/* Returns the query as sent upstream. If the route has a remote_domain, the renamed query is built in `scratch`. */
static const struct forward_query *query_sent(const struct forward_inflight *inflight, struct forward_query *scratch)
{
    const struct forward_route *route = inflight->route;
    if (route == NULL || route->remote_domain.len == 0)
        return &inflight->query;
    if (!forward_query_rename(&inflight->query, route->domain.len, &route->remote_domain, scratch))
        return &inflight->query;
    return scratch;
}

/* Returns true if the attempts have an OPT record that the client's query lacks, so that a server can mark its response
 * as stale. Most stub resolvers do not use EDNS. */
static bool adds_opt(const struct forward_inflight *inflight)
{
    return forward_route_heeds_mark(inflight->route) && !forward_query_has_opt(&inflight->query);
}

/* Returns true if TCP socket `a` should be closed before `b`: its client has more sockets, or as many and `a` is
 * older. */
static bool is_better_victim(const struct forward *f, const struct forward_socket *a, const struct forward_socket *b)
{
    if (f->tcp_usage[a->bucket] != f->tcp_usage[b->bucket])
        return f->tcp_usage[a->bucket] > f->tcp_usage[b->bucket];
    return a->opened_ms < b->opened_ms;
}

/* Returns the shares of the query's first waiter, or NULL if it has none. */
static const struct forward_shares *first_shares(const struct forward_inflight *inflight)
{
    if (list_is_empty(&inflight->waiters))
        return NULL;
    return &CONTAINER_OF(inflight->waiters.next, struct forward_waiter, link)->shares;
}

/* Closes the attempt on a random TCP socket if it belongs to a flood and `inflight` does not. This separates the
 * programs that have one address. Returns true if it has closed one. */
static bool displace_tcp_attempt(struct forward *f, const struct forward_inflight *inflight)
{
    size_t sock = FORWARD_TCP_FROM + forward_random(f) % (FORWARD_SOCKETS_MAX - FORWARD_TCP_FROM);
    if (list_is_empty(&f->sockets[sock].attempts))
        return false;
    struct forward_attempt *attempt = CONTAINER_OF(f->sockets[sock].attempts.next, struct forward_attempt, link);
    const struct forward_shares *theirs = first_shares(attempt->inflight);
    const struct forward_shares *mine = first_shares(inflight);
    if (theirs == NULL || mine == NULL || !forward_shares_outweigh(f, theirs, mine))
        return false;
    attempt_close(f, attempt, false);
    return !f->sockets[sock].is_open;
}

/* Returns true if a TCP socket slot is free or has been freed. Unresponsive upstreams tie up sockets until the timeout,
 * so if all are in use, this closes the oldest attempt of the client with the most sockets, provided that it has at
 * least two more than the query's client, or else an attempt of a flood. */
static bool reserve_tcp_socket(struct forward *f, const struct forward_inflight *inflight)
{
    const struct forward_socket *victim = NULL;
    for (size_t i = FORWARD_TCP_FROM; i < FORWARD_SOCKETS_MAX; i++) {
        const struct forward_socket *socket = &f->sockets[i];
        if (!socket->is_open)
            return true;
        if (list_is_empty(&socket->attempts))
            continue;
        if (victim == NULL || is_better_victim(f, socket, victim))
            victim = socket;
    }
    if (victim == NULL || f->tcp_usage[victim->bucket] <= f->tcp_usage[inflight->bucket] + 1)
        return displace_tcp_attempt(f, inflight);
    attempt_close(f, CONTAINER_OF(victim->attempts.next, struct forward_attempt, link), false);
    return true;
}

/* Returns a random query ID that is almost certainly unused on the socket. */
static uint16_t pick_id(const struct forward *f, uint16_t sock)
{
    uint16_t id = 0;
    for (int i = 0; i < ID_ATTEMPTS; i++) {
        id = (uint16_t)forward_random(f);
        if (attempt_find(f, sock, id) == NULL)
            break;
    }
    return id;
}

/* Records a new attempt in the statistics of its socket and upstream, and in its client's TCP quota. */
static void count_attempt(struct forward *f, const struct forward_attempt *attempt)
{
    struct forward_socket *socket = &f->sockets[attempt->sock];
    struct forward_upstream *upstream = &f->upstreams[attempt->server];
    counter_add(&f->counters.sent, 1);
    if (socket->is_tcp) {
        socket->bucket = attempt->inflight->bucket;
        f->tcp_usage[socket->bucket]++;
    } else {
        upstream->sent_ms = attempt->sent_ms;
        bool is_probe = attempt->inflight->route == &f->probe_route; /* A healthy upstream may ignore such a name. */
        if (upstream->waiting_since_ms == 0 && !is_probe)
            upstream->waiting_since_ms = attempt->sent_ms;
    }
}

bool forward_attempt_send(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint64_t now_ms)
{
    forward_server_queried(f, server, now_ms);
    inflight->asked |= forward_server_bit(server);
    struct forward_attempt *attempt = attempt_alloc(inflight);
    if (attempt == NULL || !forward_server_is_reachable(f, server, now_ms))
        return false;
    uint16_t sock = forward_socket_get(f, server, forward_inflight_uses_tcp(inflight), now_ms);
    if (sock == FORWARD_NO_SOCKET)
        return false;

    uint16_t id = pick_id(f, sock);
    *attempt = (struct forward_attempt){
        .inflight = inflight, .sent_ms = now_ms, .sock = sock, .id = id, .server = server, .is_open = true};
    map_insert(&f->attempts, &attempt->node, attempt_hash(f, sock, id));
    list_push(&f->sockets[sock].attempts, &attempt->link);
    count_attempt(f, attempt);

    struct forward_query scratch;
    const struct forward_query *query = query_sent(inflight, &scratch);
    uint8_t bytes[FORWARD_QUERY_MAX];
    if (inflight->omits_opt) {
        scratch = *query;
        forward_query_remove_opt(&scratch);
        query = &scratch;
    } else if (adds_opt(inflight)) {
        scratch = *query;
        forward_query_allow_mark(&scratch);
        query = &scratch;
    }
    forward_query_mix_case(query, inflight->seed, bytes);
    wire_put16(bytes, id);
    f->callbacks.send(f->callbacks.arg, sock, bytes, query->len);
    return true;
}

/* Returns true if an open attempt is still within its retransmission timeout or, on an ordered route, has the turn. */
static bool has_current_attempt(const struct forward_inflight *inflight)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++) {
        const struct forward_attempt *attempt = &inflight->attempts[i];
        if (!attempt->is_open)
            continue;
        if (inflight->route->is_ordered ? attempt->server == inflight->turn : !attempt->is_timed_out)
            return true;
    }
    return false;
}

static bool has_open_attempt(const struct forward_inflight *inflight)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (inflight->attempts[i].is_open)
            return true;
    return false;
}

/* Selects the upstream of the next attempt and marks it as tried. Begins a new round when all have been tried. */
static uint8_t take_next_server(const struct forward *f, struct forward_inflight *inflight)
{
    if (inflight->untried == 0) {
        inflight->untried = inflight->servers;
        inflight->round++;
    }
    bool is_tcp = forward_inflight_uses_tcp(inflight);
    uint32_t candidates = inflight->untried;
    if (forward_route_heeds_mark(inflight->route))
        candidates = forward_stale_preferred(f, candidates, is_tcp);
    uint8_t server;
    if (inflight->route->is_ordered)
        server = (uint8_t)__builtin_ctz(candidates);
    else
        server = forward_server_best(f, candidates, is_tcp);
    inflight->untried &= ~forward_server_bit(server);
    return server;
}

/* Duplicates the first attempt to an idle upstream whose health is due for a recheck, if there is one. */
static void recheck_idle_server(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    int due = forward_server_to_recheck(f, inflight->untried, now_ms);
    if (due >= 0)
        forward_attempt_send(f, inflight, (uint8_t)due, now_ms);
}

/* Returns when the turn passes on by itself. The spares share the time that the first upstream has left, so that the
 * last one is reached too. An upstream that has long been silent gets only enough time to show that it has returned. */
static uint64_t turn_end_ms(const struct forward *f, const struct forward_inflight *inflight)
{
    uint64_t start_ms = inflight->turn_started_ms;
    uint64_t length_ms = forward_patience_ms(f);
    if (f->options.turn_max_ms != 0)
        length_ms = MIN(length_ms, f->options.turn_max_ms);
    if (inflight->untried == 0)
        return start_ms + length_ms;
    uint64_t share_ms = (inflight->deadline_ms - start_ms) / (1 + (uint64_t)__builtin_popcount(inflight->untried));
    if (inflight->n_attempts > 1)
        length_ms = MIN(length_ms, share_ms);
    uint64_t silent_ms = forward_server_silent_at_ms(f, inflight->turn);
    return MIN(start_ms + length_ms, MAX(silent_ms, start_ms + TURN_MIN_MS));
}

static uint64_t copy_interval_ms(const struct forward *f)
{
    return forward_patience_ms(f) / MIN(f->options.tries, TURN_SENDS) + 1;
}

/* Returns when the query is next sent within the turn, or else when that ends. */
static uint64_t turn_timer_ms(const struct forward *f, const struct forward_inflight *inflight, uint64_t now_ms)
{
    return MIN(now_ms + copy_interval_ms(f), turn_end_ms(f, inflight));
}

/* A silent upstream and one that returns errors use up the turns at once. A stub resolver would ask both again, so
 * after a pause, a query that has been to all of them may do that too. */
static void renew_turns(struct forward_inflight *inflight)
{
    if (inflight->round > 0)
        inflight->n_attempts = 1;
}

/* Tries upstreams until an attempt is sent or none is left. Returns when the query's timer should fire: at the next
 * retry, soon if no TCP socket is free, or when the query fails. A first attempt may also be duplicated to check an
 * idle upstream. */
static uint64_t send_next_attempt(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    bool has_open = has_open_attempt(inflight);
    while (inflight->servers != 0 && inflight->n_attempts < f->options.tries) {
        if (forward_inflight_uses_tcp(inflight)) {
            bool has_socket = reserve_tcp_socket(f, inflight);
            if (!has_socket)
                return now_ms + BUSY_MS;
        }

        uint8_t server = take_next_server(f, inflight);
        inflight->n_attempts++;
        if (!forward_attempt_send(f, inflight, server, now_ms))
            continue;

        if (inflight->route->is_ordered) {
            inflight->turn = server;
            inflight->turn_started_ms = now_ms;
            return turn_timer_ms(f, inflight, now_ms);
        }
        if (inflight->n_attempts == 1)
            recheck_idle_server(f, inflight, now_ms);
        return now_ms + ((uint64_t)forward_server_rto_ms(f, server) << inflight->round);
    }

    if (!has_open)
        return now_ms; /* The query fails. */
    return forward_inflight_is_ordered(inflight) ? now_ms + copy_interval_ms(f) : inflight->deadline_ms;
}

void forward_attempt_next(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    uint64_t next_ms;
    if (inflight->held != NULL)
        next_ms = forward_stale_ask_others(f, inflight, now_ms);
    else
        next_ms = send_next_attempt(f, inflight, now_ms);
    wheel_arm(&f->wheel, &inflight->timer, MIN(next_ms, inflight->deadline_ms));
}

/* Returns true if the client of `w` has sent the query before. Only the ID shows that: stub resolvers and Docker change
 * their port, and with the name server also their address. */
static bool is_repetition(const struct forward_waiter *w)
{
    unsigned n_examined = 0;
    LIST_FOR_EACH (const struct forward_waiter, earlier, &w->inflight->waiters, link) {
        if (earlier->id == w->id)
            return w->started_ms >= earlier->started_ms + TURN_MIN_MS;
        if (++n_examined == REPEAT_SEARCH)
            break;
    }
    return false;
}

void forward_attempt_joined(struct forward *f, const struct forward_waiter *w, uint64_t now_ms)
{
    struct forward_inflight *inflight = w->inflight;
    if (!forward_inflight_is_ordered(inflight) || now_ms < inflight->turn_started_ms + TURN_MIN_MS || !is_repetition(w))
        return;
    renew_turns(inflight);
    forward_attempt_next(f, inflight, now_ms);
}

/* Caches the response to a query, unless a flush has happened since it began. A spare's response expires soon. */
static void cache_response(struct forward *f, const struct forward_inflight *inflight, const uint8_t *packet,
                           size_t len, bool is_spare, uint64_t now_ms)
{
    if (forward_inflight_is_flushed(f, inflight) || (is_spare && inflight->query.is_backup))
        return;
    bool is_partial = forward_chain_is_partial(f, &inflight->query, packet, len);
    forward_cache_put(f->cache, &inflight->query, packet, len, is_partial, now_ms);
    if (is_spare)
        forward_cache_expire(f->cache, &inflight->query, now_ms + SPARE_MS);
}

/* Marks the attempts whose retransmission timeout has passed, and charges each to its upstream once. */
static void mark_timed_out(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    /* A distant server's timeout may exceed the deadline. It must still come to count as down, or every query would
     * wait for it instead of using a stale server. */
    bool has_waited_in_vain = now_ms >= inflight->deadline_ms && forward_stale_is_among(f, inflight->servers);
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++) {
        struct forward_attempt *attempt = &inflight->attempts[i];
        if (!attempt->is_open || attempt->is_timed_out)
            continue;
        if (now_ms - attempt->sent_ms < forward_server_rto_ms(f, attempt->server) && !has_waited_in_vain)
            continue;
        attempt->is_timed_out = true;
        if (f->sockets[attempt->sock].is_tcp)
            f->upstreams[attempt->server].tcp_timeouts++;
        else
            forward_server_timed_out(f, attempt->server, attempt->sent_ms, now_ms);
        counter_add(&f->counters.timeouts, 1);
    }
}

/* Probes the upstreams of a slow or failing query for a forwarding loop, if its route has a fallback. */
static void suspect_loop(struct forward *f, const struct forward_inflight *inflight, uint64_t now_ms)
{
    if (inflight->route != NULL && inflight->route->fallback != 0)
        forward_loop_probe_replaceable(f, inflight->servers, now_ms);
}

/* Sends the query again to the upstream that has the turn, or passes the turn on. That upstream may have sent the query
 * back to this server. A spare would hide such a loop, because the query does not fail. */
static void continue_turn(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    if (inflight->is_coalesced && inflight->untried != 0)
        forward_loop_probe(f, forward_server_bit(inflight->turn), now_ms);
    if (now_ms >= turn_end_ms(f, inflight)) {
        forward_attempt_next(f, inflight, now_ms);
        return;
    }
    if (!forward_inflight_uses_tcp(inflight))
        forward_attempt_send(f, inflight, inflight->turn, now_ms);
    wheel_arm(&f->wheel, &inflight->timer, MIN(turn_timer_ms(f, inflight, now_ms), inflight->deadline_ms));
}

void forward_attempt_timeout(struct forward *f, struct forward_inflight *inflight, uint64_t now_ms)
{
    mark_timed_out(f, inflight, now_ms);
    if (inflight->held != NULL) {
        forward_stale_continue(f, inflight, now_ms);
        return;
    }
    suspect_loop(f, inflight, now_ms);
    bool has_open = has_open_attempt(inflight);
    bool is_exhausted = inflight->n_attempts >= f->options.tries && !has_open;
    bool has_failed = now_ms >= inflight->deadline_ms || is_exhausted || inflight->servers == 0;
    if (forward_inflight_is_ordered(inflight) && now_ms >= inflight->turn_started_ms + copy_interval_ms(f))
        renew_turns(inflight);
    if (has_failed)
        forward_fail(f, inflight, has_open ? EDE_NO_REACHABLE_AUTHORITY : EDE_NETWORK_ERROR, now_ms);
    else if (inflight->route->is_ordered && has_current_attempt(inflight))
        continue_turn(f, inflight, now_ms);
    else
        forward_attempt_next(f, inflight, now_ms);
}

/* ── responses ── */

/* Closes a socket on which spoofing is suspected and resends its queries over TCP. */
static void handle_spoofing(struct forward *f, uint32_t sock, uint64_t now_ms)
{
    struct forward_socket *socket = &f->sockets[sock];
    struct list attempts;
    counter_add(&f->counters.spoofing_suspected, 1);
    forward_socket_deactivate(f, sock);
    list_init(&attempts);
    list_splice(&attempts, &socket->attempts);
    LIST_WHILE_FIRST (struct forward_attempt, attempt, &attempts, link) {
        struct forward_inflight *inflight = attempt->inflight;
        uint8_t server = attempt->server;
        attempt_remove(f, attempt);
        inflight->force_tcp = true;
        bool is_sent = forward_attempt_send(f, inflight, server, now_ms);
        if (!is_sent && !has_open_attempt(inflight))
            forward_attempt_next(f, inflight, now_ms);
    }
    forward_socket_retire(f, sock);
}

/* Returns true if the packet has the ID of a recent response on this socket. Some networks duplicate packets, and
 * ignoring such an ID is safe, because it is a wasted guess for a spoofer. */
static bool is_duplicate(const struct forward_socket *socket, const uint8_t *packet, size_t len)
{
    if (len < DNS_HEADER_LEN)
        return false;
    for (size_t i = 0; i < FORWARD_RECENT_IDS; i++)
        if (socket->recent_ids[i] == wire_get16(packet))
            return true;
    return false;
}

/* Handles a packet that matches no open attempt: a duplicate, a late response, or else a possible forgery. A late
 * response shows that the upstream is alive, and whether it is stale: a distant one loses every race, so all its
 * responses to duplicates are late. After UNMATCHED_MAX possible forgeries, the socket is closed and its queries move
 * to TCP. */
static void handle_unmatched(struct forward *f, uint32_t sock, const uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct forward_socket *socket = &f->sockets[sock];
    counter_add(&f->counters.unmatched_responses, 1);
    if (is_duplicate(socket, packet, len))
        return;
    if (socket->n_late > 0) {
        socket->n_late--;
        forward_server_late_response(f, socket->server, now_ms);
        forward_stale_note_late(f, socket->server, packet, len, now_ms);
        return;
    }
    socket->n_unmatched++;
    if (socket->n_unmatched >= UNMATCHED_MAX)
        handle_spoofing(f, sock, now_ms);
}

/* Translates the names of a response from the route's remote_domain. Returns the length, or 0 if the response is
 * malformed. The result is in f->scratch. */
static size_t rename_response(struct forward *f, const struct forward_inflight *inflight, const uint8_t *packet,
                              size_t len)
{
    const struct forward_renaming rule = {.from = &inflight->route->remote_domain,
                                          .to = &inflight->route->domain,
                                          .ttl_max_s = UINT32_MAX,
                                          .is_tcp = forward_inflight_uses_tcp(inflight)};
    return forward_rename(&rule, packet, len, f->scratch, forward_inflight_limit(inflight));
}

/* Prepares a response for the cache and the clients: translates its names if the route has a remote_domain, limits its
 * TTLs, and removes any cookie and the records that the server may not send. Returns `packet` or f->scratch, and
 * updates `*len`, which becomes 0 if the response is unusable. */
static uint8_t *sanitize_response(struct forward *f, const struct forward_inflight *inflight, uint8_t *packet,
                                  size_t *len)
{
    *len = adds_opt(inflight) ? forward_remove_opt(packet, *len) : forward_remove_cookie(packet, *len);
    if (inflight->route->remote_domain.len != 0) {
        *len = rename_response(f, inflight, packet, *len);
        if (*len == 0)
            return packet;
        packet = f->scratch;
    }
    forward_cap_ttls(packet, *len, inflight->query.end);
    if (inflight->route == &f->zone_route)
        return forward_zone_filter(f, inflight, packet, len);
    return forward_filter_local(f, inflight, packet, len);
}

/* Returns the sanitized response, in `packet` or f->scratch, and updates `*len`. An unusable one becomes SERVFAIL. If
 * it is truncated, and so may end anywhere, it only loses its records. */
static uint8_t *rewrite_response(struct forward *f, const struct forward_inflight *inflight, uint8_t *packet,
                                 size_t *len)
{
    bool is_truncated = forward_is_truncated(packet);
    packet = sanitize_response(f, inflight, packet, len);
    if (*len > 0)
        return packet;
    if (is_truncated)
        *len = forward_write_truncated(&inflight->query, f->scratch);
    else
        *len = forward_write_error(&inflight->query, DNS_SERVFAIL, FORWARD_NO_EDE, f->scratch);
    return f->scratch;
}

/* Records, for each attempt that is still open, that another upstream was faster. */
static void end_race(struct forward *f, const struct forward_inflight *inflight, uint64_t now_ms)
{
    for (size_t i = 0; i < FORWARD_OPEN_MAX; i++)
        if (inflight->attempts[i].is_open)
            forward_server_lost_race(f, &inflight->attempts[i], now_ms);
}

void forward_attempt_accept(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint8_t *packet,
                            size_t len, uint64_t now_ms)
{
    forward_loop_mark_usable(f, &inflight->query, server);
    end_race(f, inflight, now_ms);
    bool is_spare = inflight->route->is_ordered && server != __builtin_ctz(inflight->servers);
    if (is_spare && inflight->query.is_backup && forward_cache_has_stale(f->cache, &inflight->query, now_ms)) {
        forward_fail(f, inflight, FORWARD_NO_EDE, now_ms); /* The backup is what the first upstream has said. */
        return;
    }
    counter_add(&f->counters.answered, 1);
    cache_response(f, inflight, packet, len, is_spare, now_ms);
    forward_complete(f, inflight, packet, len, now_ms);
}

/* Handles an error response, such as SERVFAIL, from `server`. Waits for another attempt or retries if it can. Otherwise
 * ends the query with a stale response, or else passes on the error, which is cached as a failure if it has no answer
 * records. */
static void handle_error(struct forward *f, struct forward_inflight *inflight, uint8_t server, uint8_t *packet,
                         size_t len, uint64_t now_ms)
{
    bool has_opt = (forward_query_has_opt(&inflight->query) || adds_opt(inflight)) && !inflight->omits_opt;
    if (dns_rcode(packet) == DNS_FORMERR && has_opt) { /* The upstream lacks EDNS (RFC 6891 section 7). */
        inflight->omits_opt = true;
        forward_attempt_send(f, inflight, server, now_ms);
    }

    if (inflight->held != NULL) {
        forward_stale_continue(f, inflight, now_ms);
        return;
    }

    suspect_loop(f, inflight, now_ms);
    if (has_current_attempt(inflight))
        return;
    bool can_retry = inflight->untried != 0 && inflight->n_attempts < f->options.tries;
    if (can_retry || (inflight->route->is_ordered && has_open_attempt(inflight))) {
        forward_attempt_next(f, inflight, now_ms);
        return;
    }

    end_race(f, inflight, now_ms);
    if (forward_cache_has_stale(f->cache, &inflight->query, now_ms)) {
        forward_fail(f, inflight, FORWARD_NO_EDE, now_ms);
        return;
    }

    counter_add(&f->counters.answered, 1);
    bool follows_cname = dns_answer_count(packet) > 0; /* Such an error may concern only a local target. */
    if (!follows_cname && !forward_inflight_is_flushed(f, inflight))
        forward_cache_failed(f->cache, &inflight->query, dns_rcode(packet), now_ms);
    forward_complete(f, inflight, packet, len, now_ms);
}

/* Returns the open attempt to which the packet responds, or NULL. The socket, the ID and the question must match,
 * except that an error response may lack the question. */
static struct forward_attempt *match_attempt(const struct forward *f, uint32_t sock, const uint8_t *packet, size_t len)
{
    if (len < DNS_HEADER_LEN)
        return NULL;
    struct forward_attempt *attempt = attempt_find(f, sock, wire_get16(packet));
    if (attempt == NULL)
        return NULL;
    if (forward_is_bare_error(packet, len))
        return attempt;
    struct forward_query scratch;
    const struct forward_query *sent = query_sent(attempt->inflight, &scratch);
    return forward_match_response(sent, attempt->inflight->seed, packet, len) ? attempt : NULL;
}

void forward_receive(struct forward *f, uint32_t sock, uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct forward_attempt *attempt = match_attempt(f, sock, packet, len);
    if (attempt == NULL) {
        handle_unmatched(f, sock, packet, len, now_ms);
        return;
    }

    struct forward_inflight *inflight = attempt->inflight;
    uint8_t server = attempt->server;
    bool is_stale = forward_stale_note(f, inflight, server, packet, len, now_ms);
    bool has_alternative = inflight->route->is_ordered && inflight->servers != forward_server_bit(server);
    if (has_alternative && forward_is_lame(&inflight->query, packet))
        dns_set_flags(packet, DNS_REFUSED);
    if (forward_is_bare_error(packet, len)) { /* Clients need the question. */
        len = forward_write_error(&inflight->query, dns_rcode(packet), FORWARD_NO_EDE, f->scratch);
        packet = f->scratch;
    } else {
        dns_set_flags(packet, DNS_RA);
        packet = rewrite_response(f, inflight, packet, &len);
    }
    forward_ptr_convert_refusal(f, inflight, packet);

    bool is_error = forward_is_server_error(dns_rcode(packet));
    forward_server_responded(f, attempt, is_error ? dns_rcode(packet) : 0, now_ms);
    attempt_close(f, attempt, true);
    if (is_error && inflight->route->is_ordered) /* Only an earlier copy may still succeed. */
        close_attempts_at(f, inflight, server, attempt->sent_ms, FORWARD_NO_SOCKET);

    if (is_error)
        handle_error(f, inflight, server, packet, len, now_ms);
    else if (is_stale)
        forward_stale_receive(f, inflight, server, packet, len, now_ms);
    else
        forward_attempt_accept(f, inflight, server, packet, len, now_ms);
}

void forward_socket_failed(struct forward *f, uint32_t sock, uint64_t now_ms)
{
    struct forward_socket *socket = &f->sockets[sock];
    struct forward_upstream *upstream = &f->upstreams[socket->server];
    struct list attempts;
    forward_socket_deactivate(f, sock);
    list_init(&attempts);
    list_splice(&attempts, &socket->attempts);

    /* Many firewalls block TCP, so only UDP failures affect the upstream's health. */
    if (!socket->is_tcp && !list_is_empty(&attempts))
        forward_server_unreachable(f, socket->server, now_ms);

    LIST_WHILE_FIRST (struct forward_attempt, attempt, &attempts, link) {
        counter_add(&f->counters.unreachable, 1);
        attempt_remove(f, attempt);
        /* A closed port begins no silence, so an upstream that is about to start may be slow at first. It ends none
         * either, because hosts limit the rate of their ICMP errors. */
        if (upstream->waiting_since_ms == attempt->sent_ms)
            upstream->waiting_since_ms = 0;

        if (socket->is_tcp) /* If TCP was forced, return to UDP, on a port that the attacker has not found. */
            attempt->inflight->force_tcp = false;
        else /* An upstream that has stopped will not answer what it had received before. */
            close_attempts_at(f, attempt->inflight, attempt->server, 0, sock);
        if (attempt->inflight->held != NULL || !has_current_attempt(attempt->inflight))
            forward_attempt_next(f, attempt->inflight, now_ms);
    }

    forward_socket_retire(f, sock);
}
