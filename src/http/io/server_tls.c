/* Verifies client certificates. libmicrohttpd requests one if [http] tls_client_ca is set, but does not verify it. */
#include "config.h" /* _GNU_SOURCE */

#include <gnutls/gnutls.h>

#include "http/io/server_private.h"

static gnutls_session_t session_of(struct MHD_Connection *connection)
{
    const union MHD_ConnectionInfo *info = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);
    return info != NULL ? info->tls_session : NULL;
}

bool peer_is_tls(struct MHD_Connection *connection)
{
    return session_of(connection) != NULL;
}

bool peer_verify(struct http_connection *p, struct MHD_Connection *connection)
{
    unsigned status = 0;
    if (!p->httpd->requires_client_cert || p->is_verified)
        return true;
    gnutls_session_t session = session_of(connection);
    p->is_verified = session == NULL || (gnutls_certificate_verify_peers2(session, &status) == 0 && status == 0);
    return p->is_verified;
}
