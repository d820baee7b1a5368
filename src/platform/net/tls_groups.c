/* Makes TLS prefer X25519 to the other classical key exchange groups.
 *
 * With P-384, a handshake costs the server several times as much as with X25519, and all agents may connect at once.
 *
 * OpenSSL can replace the list of groups, but has no function that returns it. The context therefore sends itself a
 * ClientHello in memory. That lists what remains after openssl.cnf, the security level and the providers, such as that
 * for FIPS, have had their say. */
#include "platform/net/tls_groups.h"

#include <openssl/err.h>
#include <string.h>

#include "base/buf.h"
#include "base/compat.h"

/* From IANA's registry "TLS Supported Groups". The elliptic curves and the finite fields have the lower numbers. */
#define GROUP_X25519           29
#define GROUP_POST_QUANTUM_MIN 512

#define GROUPS_MAX 128
#define ORDER_MAX  1024

struct groups {
    uint16_t ids[GROUPS_MAX];
    size_t n;
};

/* Copies the groups of a ClientHello to `arg`, and ends the handshake. */
static int on_client_hello(SSL *ssl, int *alert, void *arg)
{
    struct groups *out = arg;
    const unsigned char *data;
    size_t len;
    if (SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_supported_groups, &data, &len) != 1 || len / 2 > GROUPS_MAX)
        return SSL_CLIENT_HELLO_ERROR;
    for (size_t at = 2; at + 1 < len; at += 2) /* The list begins with its length. */
        out->ids[out->n++] = (uint16_t)(data[at] << 8 | data[at + 1]);
    return SSL_CLIENT_HELLO_ERROR;
}

/* Returns the groups that `client` offers, in its order, or none after an error. It cannot connect afterwards. */
static struct groups offered_groups(SSL *client)
{
    struct groups offered = {.n = 0};
    SSL_CTX *ctx = SSL_get_SSL_CTX(client);
    SSL *server = SSL_new(ctx);
    BIO *client_end, *server_end;
    if (server != NULL && BIO_new_bio_pair(&client_end, 0, &server_end, 0) == 1) {
        SSL_set_bio(client, client_end, client_end);
        SSL_set_bio(server, server_end, server_end);
        SSL_CTX_set_client_hello_cb(ctx, on_client_hello, &offered);
        SSL_connect(client);
        SSL_accept(server);
        SSL_CTX_set_client_hello_cb(ctx, NULL, NULL);
    }
    SSL_free(server);
    return offered;
}

static bool is_post_quantum(uint16_t id)
{
    return id >= GROUP_POST_QUANTUM_MIN;
}

static bool has_x25519_after_classical(const struct groups *g)
{
    bool has_seen_classical = false;
    for (size_t i = 0; i < g->n; i++) {
        if (g->ids[i] == GROUP_X25519)
            return has_seen_classical;
        has_seen_classical |= !is_post_quantum(g->ids[i]);
    }
    return false;
}

/* Writes the new order for SSL_CTX_set1_groups_list. Returns false if a group has no name.
 *
 * Since OpenSSL 3.5, a client sends a key share for each group with a star, and a slash ends a tuple of groups among
 * which a server takes any share. The classical groups form one tuple, so that the share of an older client causes no
 * HelloRetryRequest. The library that the program runs with may be newer than the headers. */
static bool format_order(SSL *ssl, const struct groups *g, struct buf *out)
{
    bool has_tuples = OpenSSL_version_num() >= 0x30500000;
    const char *share = has_tuples ? "*" : "";
    struct buf others = {0};
    bool has_names = true;
    for (size_t i = 0; i < g->n && has_names; i++) {
        const char *name = SSL_group_to_name(ssl, TLSEXT_nid_unknown | g->ids[i]);
        if (name == NULL)
            has_names = false;
        else if (is_post_quantum(g->ids[i]))
            buf_printf(out, "%s%s", out->len == 0 ? share : ":", name);
        else if (g->ids[i] != GROUP_X25519)
            buf_printf(&others, ":%s", name);
    }
    buf_separate(out, has_tuples ? "/" : ":");
    buf_printf(out, "%sX25519%s", share, buf_cstr(&others));
    buf_fini(&others);
    return has_names;
}

/* Leaves `out` empty if the order needs no change, and after an error. */
static void find_order(SSL_CTX *ctx, char out[ORDER_MAX])
{
    SSL *client = SSL_new(ctx);
    if (client == NULL)
        return;
    const struct groups offered = offered_groups(client);
    struct buf order = {0};
    if (has_x25519_after_classical(&offered) && format_order(client, &offered, &order) && order.len < ORDER_MAX)
        strcpy(out, buf_cstr(&order));
    buf_fini(&order);
    SSL_free(client);
}

/* A client has a new context for each connection, but OpenSSL reads openssl.cnf only once. */
void tls_prefer_x25519(SSL_CTX *ctx)
{
    static _Thread_local char order[ORDER_MAX];
    static _Thread_local bool is_known;
    if (!is_known)
        find_order(ctx, order);
    is_known = true;
    if (order[0] != '\0')
        SSL_CTX_set1_groups_list(ctx, order);
    ERR_clear_error();
}
