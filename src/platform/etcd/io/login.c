/* Exchanges the user name and password for an authentication token. Calls wait until the token has arrived.
 *
 * A token becomes invalid after a few idle minutes, when the member that stores it restarts, and whenever etcd's users
 * change. The client then requests a new one. etcd 3.4 rejects a watch with an old token as "permission denied", so
 * that error also triggers a login.
 *
 * A wrong password fails all waiting calls. The login is retried only after a delay, because each attempt costs etcd
 * 0.1 s of CPU time. If etcd has authentication disabled, no token is used even if a user is configured. */
#include "platform/etcd/io/client_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/xalloc.h"

#define LOGIN_MS 5000 /* Timeout of a login request. */
#define RETRY_MS 1000 /* Delay before the next attempt after a rejected login. */

bool etcd_login_is_done(const struct etcd_client *c)
{
    return c->user == NULL || c->token != NULL;
}

void etcd_login_invalidate(struct etcd_client *c, unsigned token_serial)
{
    if (token_serial != c->token_serial)
        return;
    free(c->token);
    c->token = NULL;
}

bool etcd_is_auth_error(int status, const char *reason)
{
    return status == GRPC_UNAUTHENTICATED || strstr(reason, "invalid auth token") != NULL ||
           strstr(reason, "revision of auth store is old") != NULL || strstr(reason, "user name is empty") != NULL;
}

/* Completes a login. Stores the token, which is "" if etcd has authentication disabled, and sends the waiting calls. If
 * etcd has rejected the login, fails them with ERR_NOAUTH instead. Without a token, schedules a retry. */
static void finish(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    struct etcd_client *c = k->client;
    const char *token = "";
    c->is_logging_in = false;
    if (code == 0)
        code = etcd_decode_login(&c->in, response, &token);
    bool is_disabled = code != 0 && strstr(reason, "authentication is not enabled") != NULL;
    if (code == 0 || is_disabled) {
        c->token = xstrdup(token);
        c->token_serial++;
        etcd_rpc_send_waiting(c);
    } else if (code != ERR_UNAVAILABLE) {
        c->login_ms = clock_mono_ms() + RETRY_MS;
        etcd_rpc_fail_waiting(c, NULL, ERR_NOAUTH, reason);
    }
    if (!etcd_login_is_done(c))
        etcd_client_schedule(c, ETCD_RETRY_MS);
}

static const struct etcd_method method = {.path = "/etcdserverpb.Auth/Authenticate",
                                          .is_idempotent = true,
                                          .needs_leader = true,
                                          .needs_no_token = true,
                                          .finish = finish};

void etcd_login_begin(struct etcd_client *c)
{
    struct etcd_caller k = {.client = c, .method = &method};
    uint64_t now_ms = clock_mono_ms();
    if (c->is_logging_in)
        return;
    if (now_ms < c->login_ms) {
        etcd_client_schedule(c, (uint32_t)(c->login_ms - now_ms));
        return;
    }
    struct etcd_bytes message = etcd_encode_login(&c->out, c->user, c->password);
    etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = LOGIN_MS});
    c->is_logging_in = true;
}
