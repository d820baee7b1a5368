/* Detects TLS on a connection of the rollcall protocol, and runs the handshake.
 *
 * TLS shares the port with cleartext connections, so a node keeps its address when a cluster moves to TLS. The first
 * byte tells them apart: no request starts like a TLS handshake record (RFC 8446, 5.1). */
#include <sys/socket.h>

#include "api/resp/io/server_private.h"

#define HANDSHAKE_RECORD 22

static bool is_from_node_host(const struct conn *c)
{
    const struct command_cluster *cluster = c->server->shared.cluster;
    if (cluster == NULL || c->client.access.is_local)
        return false;
    return nodes_find_at(cluster->nodes, c->client.access.address) != NULL;
}

/* Stops the connection's ordinary I/O, and schedules conn_handshake for when the socket is ready for `events`. */
static void wait_for(struct conn *c, int events)
{
    const struct handshakes *queue = is_from_node_host(c) ? &c->server->node_handshakes : &c->server->handshakes;
    ev_io_stop(c->server->loop, &c->io);
    handshake_wait(queue, &c->handshake, c->io.fd, events, c->admission.source);
}

/* Decides with the current CAs whether the client may act as a node, and ends the connection of a node that may not. */
static void check_certificate(struct conn *c)
{
    c->client.is_uncertified = c->server->requires_tls && !tls_trusts_node(c->server->tls, c->tls);
    if (c->client.is_uncertified && c->client.is_node)
        conn_finish(c);
}

/* Continues the TLS handshake, and first creates the session if necessary. Returns a positive number when it is
 * complete, 0 if it must wait, or a negative error. */
static int advance_handshake(struct conn *c)
{
    if (c->tls == NULL) {
        if (c->server->tls == NULL) /* A reload has disabled TLS meanwhile. */
            return ERR_IO;
        if (handshake_is_abandoned(&c->handshake))
            return ERR_IO;
        if (tls_open(c->server->tls, c->io.fd, NULL, &c->tls) != 0)
            return ERR_IO;
    }
    return tls_handshake(c->tls, NULL);
}

void conn_handshake(struct slice *slice)
{
    struct conn *c = CONTAINER_OF(slice, struct conn, handshake.slice);
    struct protocol_server *server = c->server;
    int rc = advance_handshake(c);

    if (rc == 0) {
        wait_for(c, tls_wants_write(c->tls) ? EV_WRITE : EV_READ);
        conn_charge_buffers(c);
    } else if (rc > 0) {
        check_certificate(c);
        conn_mark_dirty(c);
        main_loop_wake(server->main_loop); /* The flush of this iteration is over. */
    } else {
        server->counts.tls_failures++;
        conn_release(c);
    }
}

bool conn_detect_tls(struct conn *c)
{
    uint8_t first;

    if (recv(c->io.fd, &first, 1, MSG_PEEK) != 1) { /* The socket was readable, so the client has disconnected. */
        conn_release(c);
    } else if (first == HANDSHAKE_RECORD && c->server->tls != NULL) {
        wait_for(c, EV_READ);
    } else if (first == HANDSHAKE_RECORD) {
        conn_refuse(c, "-BADARG TLS is not configured; set [registry] tls_cert and tls_key\r\n");
    } else if (c->server->requires_tls && !c->is_unix) {
        c->server->counts.tls_failures++;
        conn_refuse(c, "-UNAVAILABLE this server requires TLS; use rollcall --tls-ca FILE or redis-cli --tls\r\n");
    } else {
        c->is_cleartext = true;
        check_certificate(c);
        if (!c->is_unix)
            c->server->counts.cleartext++;
        return true;
    }
    return false;
}

void protocol_server_set_tls(struct protocol_server *c, struct tls *tls, bool is_required)
{
    c->tls = tls;
    c->requires_tls = is_required;
    for (uint32_t i = 0; i < c->n_slots; i++) {
        struct conn *conn = c->slots[i].conn;
        if (conn == NULL)
            continue;
        check_certificate(conn);
        if (is_required && conn->is_cleartext && !conn->is_unix)
            conn_finish(conn);
    }
}
