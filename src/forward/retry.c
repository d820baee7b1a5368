/* Sends and retries upstream queries, and matches their responses.
 *
 * A query goes to the best upstream, and after that upstream's retransmission timeout to the next. Each round over the
 * upstreams doubles the timeout, until `tries` attempts are used or the deadline passes. SERVFAIL, REFUSED, FORMERR and
 * NOTIMP cause an immediate retry on the next upstream, if any; the last response is relayed.
 *
 * To spoof a response, an attacker must guess the random ID and source port (upstream.c). A socket is closed when it
 * receives too many unmatched packets that are neither late responses nor duplicates. Its queries are retried over TCP,
 * or on another port if TCP is refused. A flood thus gets about UNMATCHED_MAX guesses instead of 65536. */
#include "forward/private.h"

#include "base/hash.h"
#include "dns/wire.h"
#include "forward/rename.h"

#define STRAYS_MAX 16
#define BUSY_MS    50 /* Retry delay while no TCP socket is free. */
#define ID_DRAWS   16 /* Attempts to pick an unused query ID. At most a few thousand of 65536 are in use. */

static uint64_t try_hash(const struct forward *f, uint32_t path, uint16_t id)
{
    return hash_mix(f->key ^ ((uint64_t)path << 16 | id), HASH_C1);
}

static struct forward_try *try_find(const struct forward *f, uint32_t path, uint16_t id)
{
    for (struct map_node *n = map_first(&f->tries, try_hash(f, path, id)); n != NULL; n = map_next(n)) {
        struct forward_try *t = CONTAINER_OF(n, struct forward_try, node);
        if (t->path == path && t->id == id)
            return t;
    }
    return NULL;
}

static void try_remove(struct forward *f, struct forward_try *t)
{
    t->is_open = false;
    map_remove(&f->tries, &t->node);
    list_remove(&t->link);
}

static void try_close(struct forward *f, struct forward_try *t, bool is_answered)
{
    struct forward_path *p = &f->paths[t->path];
    try_remove(f, t);
    p->owed += !is_answered;
    if (is_answered)
        p->answered[p->n_answered++ % FORWARD_ANSWERED] = t->id;
    if (!p->is_current && list_is_empty(&p->tries))
        forward_path_retire(f, t->path);
}

void forward_try_close_all(struct forward *f, struct forward_flight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN; i++)
        if (fl->tries[i].is_open)
            try_close(f, &fl->tries[i], false);
}

/* ── sending ── */

static struct forward_try *try_free(struct forward_flight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN; i++)
        if (!fl->tries[i].is_open)
            return &fl->tries[i];
    return NULL;
}

/* Returns the query as sent upstream. If the route has a remote_domain, the renamed query is built in `scratch`. */
static const struct forward_query *query_sent(const struct forward_flight *fl, struct forward_query *room)
{
    const struct forward_route *r = fl->route;
    bool is_other = r != NULL && r->as.len != 0 && forward_query_move(&fl->query, r->domain.len, &r->as, room);
    return is_other ? room : &fl->query;
}

static bool is_over_tcp(const struct forward_flight *fl)
{
    return fl->query.is_tcp || fl->is_careful;
}

/* Returns true if a TCP socket slot is available. Unresponsive upstreams tie up sockets until the timeout, so if all
 * slots are in use, the client with the most sockets loses its oldest to a client with fewer. */
static bool has_tcp_path(struct forward *f, const struct forward_flight *fl)
{
    const struct forward_path *most = NULL;
    for (size_t i = FORWARD_TCP_FROM; i < FORWARD_PATHS_MAX; i++) {
        const struct forward_path *p = &f->paths[i];
        if (!p->is_open)
            return true;
        int more = most != NULL ? f->tcp_shares[p->share] - f->tcp_shares[most->share] : 1;
        if (!list_is_empty(&p->tries) && (more > 0 || (more == 0 && p->opened_ms < most->opened_ms)))
            most = p;
    }
    if (most == NULL || f->tcp_shares[most->share] <= f->tcp_shares[fl->share] + 1)
        return false;
    try_close(f, CONTAINER_OF(most->tries.next, struct forward_try, link), false);
    return true;
}

/* Sends one attempt. Returns false if the upstream is unreachable or no socket is available. */
static bool ask(struct forward *f, struct forward_flight *fl, uint8_t server, uint64_t now_ms)
{
    uint8_t bytes[FORWARD_QUERY_MAX];
    struct forward_query room;
    const struct forward_query *query = query_sent(fl, &room);
    struct forward_try *t = try_free(fl);
    forward_server_asked(f, server, now_ms);
    uint16_t path = t != NULL && forward_server_is_there(f, server, now_ms)
                        ? forward_path_take(f, server, is_over_tcp(fl), now_ms)
                        : FORWARD_NO_PATH;
    if (path == FORWARD_NO_PATH)
        return false;
    uint16_t id = 0;
    for (int i = 0; i < ID_DRAWS && (i == 0 || try_find(f, path, id) != NULL); i++)
        id = (uint16_t)f->hooks.draw(f->hooks.arg);
    *t = (struct forward_try){
        .flight = fl, .sent_ms = now_ms, .path = path, .id = id, .server = server, .is_open = true};
    map_insert(&f->tries, &t->node, try_hash(f, path, id));
    list_push(&f->paths[path].tries, &t->link);
    f->paths[path].sent++;
    if (f->paths[path].is_tcp) {
        f->paths[path].share = fl->share;
        f->tcp_shares[fl->share]++;
    } else {
        f->peers[server].sent_ms = now_ms;
    }
    forward_query_mix(query, fl->seed, bytes);
    wire_put16(bytes, id);
    counter_add(&f->counters.sent, 1);
    f->hooks.send(f->hooks.arg, path, bytes, query->len);
    return true;
}

static bool is_waited_for(const struct forward_flight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN; i++)
        if (fl->tries[i].is_open && !fl->tries[i].is_silent)
            return true;
    return false;
}

static bool has_open(const struct forward_flight *fl)
{
    for (size_t i = 0; i < FORWARD_OPEN; i++)
        if (fl->tries[i].is_open)
            return true;
    return false;
}

void forward_try_next(struct forward *f, struct forward_flight *fl, uint64_t now_ms)
{
    uint64_t next_ms = has_open(fl) ? fl->end_ms : now_ms;
    while (fl->servers != 0 && fl->n_tries < f->o.tries) {
        if (is_over_tcp(fl) && !has_tcp_path(f, fl)) {
            next_ms = now_ms + BUSY_MS;
            break;
        }
        if (fl->untried == 0) {
            fl->untried = fl->servers;
            fl->round++;
        }
        uint8_t server = forward_server_best(f, fl->untried, is_over_tcp(fl));
        fl->untried &= ~(UINT32_C(1) << server);
        fl->n_tries++;
        if (!ask(f, fl, server, now_ms))
            continue;
        int due = fl->n_tries == 1 ? forward_server_due(f, fl->untried, now_ms) : -1;
        if (due >= 0)
            (void)ask(f, fl, (uint8_t)due, now_ms);
        next_ms = now_ms + ((uint64_t)forward_server_patience_ms(f, server) << fl->round);
        break;
    }
    wheel_arm(&f->wheel, &fl->timer, next_ms < fl->end_ms ? next_ms : fl->end_ms);
}

void forward_try_due(struct forward *f, struct forward_flight *fl, uint64_t now_ms)
{
    for (size_t i = 0; i < FORWARD_OPEN; i++) {
        struct forward_try *t = &fl->tries[i];
        if (!t->is_open || t->is_silent || now_ms - t->sent_ms < forward_server_patience_ms(f, t->server))
            continue;
        t->is_silent = true;
        if (f->paths[t->path].is_tcp)
            f->peers[t->server].silent_tcp++;
        else
            forward_server_silent(f, t->server, t->sent_ms, now_ms);
        counter_add(&f->counters.unanswered, 1);
    }
    if (now_ms >= fl->end_ms || (fl->n_tries >= f->o.tries && !has_open(fl)) || fl->servers == 0)
        forward_fail(f, fl, has_open(fl) ? EDE_NO_REACHABLE_AUTHORITY : EDE_NETWORK_ERROR, now_ms);
    else
        forward_try_next(f, fl, now_ms);
}

/* ── responses ── */

/* Closes a socket on which spoofing is suspected and resends its queries over TCP. */
static void suspect(struct forward *f, uint32_t path, uint64_t now_ms)
{
    struct forward_path *p = &f->paths[path];
    struct list tries;
    counter_add(&f->counters.suspected, 1);
    forward_path_leave(f, path);
    list_init(&tries);
    list_splice(&tries, &p->tries);
    while (!list_is_empty(&tries)) {
        struct forward_try *t = CONTAINER_OF(tries.next, struct forward_try, link);
        struct forward_flight *fl = t->flight;
        uint8_t server = t->server;
        try_remove(f, t);
        fl->is_careful = true;
        if (!ask(f, fl, server, now_ms) && !has_open(fl))
            forward_try_next(f, fl, now_ms);
    }
    forward_path_retire(f, path);
}

/* Some networks duplicate packets. Ignoring a recently answered ID is safe, because it is a wasted guess for a
 * spoofer. */
static bool is_double(const struct forward_path *p, const uint8_t *packet, size_t len)
{
    for (size_t i = 0; len >= DNS_HEADER_LEN && i < FORWARD_ANSWERED; i++)
        if (p->answered[i] == wire_get16(packet))
            return true;
    return false;
}

static void take_stray(struct forward *f, uint32_t path, const uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct forward_path *p = &f->paths[path];
    counter_add(&f->counters.strays, 1);
    if (is_double(p, packet, len))
        return;
    if (p->owed > 0) {
        p->owed--;
        forward_server_heard(f, p->server, now_ms);
    } else if (++p->strays >= STRAYS_MAX) {
        suspect(f, path, now_ms);
    }
}

/* Rewrites names from the route's remote_domain to the local domain. A malformed response becomes SERVFAIL. */
static uint8_t *take_names(struct forward *f, const struct forward_flight *fl, uint8_t *packet, size_t *len)
{
    const struct forward_status status = {.rcode = DNS_SERVFAIL, .ede = -1};
    if (fl->route == NULL || fl->route->as.len == 0)
        return packet;
    const struct forward_query *q = &fl->query;
    const struct forward_renaming r = {.from = &fl->route->as,
                                       .to = &fl->route->domain,
                                       .ttl_max_s = UINT32_MAX,
                                       .is_tcp = q->is_tcp || fl->is_careful};
    /* Apply the same size limit as the upstream did. */
    size_t cap = r.is_tcp ? DNS_TCP_MAX : q->len > q->end ? DNS_UDP_MAX : DNS_UDP_MIN;
    *len = forward_rename(&r, packet, *len, f->scratch, cap);
    if (*len == 0)
        *len = forward_write_status(&fl->query, &status, f->scratch);
    return f->scratch;
}

/* Rebuilds an error response that arrived without a question section. */
static uint8_t *take_bare_error(struct forward *f, const struct forward_flight *fl, const uint8_t *packet, size_t *len)
{
    const struct forward_status status = {.rcode = packet[3] & DNS_RCODE_MASK, .ede = -1};
    *len = forward_write_status(&fl->query, &status, f->scratch);
    return f->scratch;
}

void forward_receive(struct forward *f, uint32_t path, uint8_t *packet, size_t len, uint64_t now_ms)
{
    struct forward_query room;
    struct forward_try *t = len >= DNS_HEADER_LEN ? try_find(f, path, wire_get16(packet)) : NULL;
    bool is_bare = t != NULL && forward_is_bare_error(packet, len);
    if (t == NULL || (!is_bare && !forward_is_answer(query_sent(t->flight, &room), t->flight->seed, packet, len))) {
        take_stray(f, path, packet, len, now_ms);
        return;
    }
    struct forward_flight *fl = t->flight;
    packet = is_bare ? take_bare_error(f, fl, packet, &len) : take_names(f, fl, packet, &len);
    uint16_t rcode = wire_get16(packet + 2) & DNS_RCODE_MASK;
    bool is_good = rcode != DNS_FORMERR && rcode != DNS_SERVFAIL && rcode != DNS_REFUSED && rcode != DNS_NOTIMP;
    forward_server_answered(f, t, is_good ? 0 : rcode, now_ms);
    if (is_good)
        forward_loop_helped(f, &fl->query, t->server);
    try_close(f, t, true);
    if (!is_good && is_waited_for(fl))
        return;
    if (!is_good && fl->untried != 0 && fl->n_tries < f->o.tries) {
        forward_try_next(f, fl, now_ms);
        return;
    }
    for (size_t i = 0; i < FORWARD_OPEN; i++)
        if (fl->tries[i].is_open)
            forward_server_beaten(f, &fl->tries[i], now_ms);
    if (!is_good && forward_cache_has_stale(f->cache, &fl->query, now_ms)) {
        forward_fail(f, fl, -1, now_ms);
        return;
    }
    counter_add(&f->counters.answered, 1);
    if (!is_good)
        forward_cache_failed(f->cache, &fl->query, rcode, now_ms);
    forward_cache_put(f->cache, &fl->query, packet, len, now_ms);
    forward_land(f, fl, packet, len, now_ms);
}

void forward_lost(struct forward *f, uint32_t path, uint64_t now_ms)
{
    struct forward_path *p = &f->paths[path];
    struct list tries;
    forward_path_leave(f, path);
    list_init(&tries);
    list_splice(&tries, &p->tries);
    if (!p->is_tcp) { /* Many firewalls block TCP, so only UDP failures affect the upstream's health. */
        f->peers[p->server].lost_ms = now_ms;
        if (!list_is_empty(&tries))
            forward_server_silent(f, p->server, now_ms, now_ms);
    }
    while (!list_is_empty(&tries)) {
        struct forward_try *t = CONTAINER_OF(tries.next, struct forward_try, link);
        counter_add(&f->counters.unreachable, 1);
        try_remove(f, t);
        /* If TCP failed, use another UDP port, which the attacker has not found. */
        t->flight->is_careful &= !p->is_tcp;
        if (!is_waited_for(t->flight))
            forward_try_next(f, t->flight, now_ms);
    }
    forward_path_retire(f, path);
}
