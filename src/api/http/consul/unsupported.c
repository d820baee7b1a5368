/* Responds to requests for the parts of Consul's API that rollcall does not implement. The key-value store appears
 * empty, because proxies and frameworks watch optional keys. Everything else fails with a message that names the
 * feature. */
#include "api/http/consul/consul.h"

#include "base/array.h"
#include "api/http/consul/handlers.h"

#define KV_INDEX         1    /* the index of an empty store in Consul */
#define REFUSAL_DELAY_MS 1000 /* limits the request rate of clients that retry without a backoff */
#define NO_SERVICE       ""   /* a wait for this service can only time out */

static const struct unsupported_feature {
    const char *path; /* matches itself and the paths below it */
    uint16_t status;  /* not 500, which clients retry, or 404, which they take for an empty result */
    const char *message;
} features[] = {
    {"/v1/kv", 501, "Key-value writes are not supported"},
    {"/v1/txn", 501, "Transactions are not supported"},
    {"/v1/session", 501, "Sessions and locks are not supported"},
    {"/v1/query", 501, "Prepared queries are not supported"},
    {"/v1/acl", 401, "ACL support disabled: the ACL API is not supported"}, /* clients recognize Consul's prefix */
    {"/v1/connect", 501, "Connect is not supported"},
    {"/v1/agent/connect", 501, "Connect is not supported"},
    {"/v1/catalog/connect", 501, "Connect is not supported"},
    {"/v1/catalog/gateway-services", 501, "Connect is not supported"},
    {"/v1/health/connect", 501, "Connect is not supported"},
    {"/v1/health/ingress", 501, "Connect is not supported"},
    {"/v1/discovery-chain", 501, "Connect is not supported"},
    {"/v1/config", 501, "Configuration entries are not supported"},
    {"/v1/event", 501, "User events are not supported"},
    {"/v1/coordinate", 501, "Network coordinates are not supported"},
    {"/v1/operator", 501, "The operator API is not supported"},
    {"/v1/snapshot", 501, "Snapshots are not supported"},
};

static const struct unsupported_feature *find_feature(const char *path)
{
    for (size_t i = 0; i < ARRAY_LEN(features); i++) {
        size_t len = strlen(features[i].path);
        if (strncmp(path, features[i].path, len) == 0 && (path[len] == '\0' || path[len] == '/'))
            return &features[i];
    }
    return NULL;
}

/* Handles a request for an unsupported Consul feature. Returns HTTP_WAIT to delay the client by REFUSAL_DELAY_MS, and
 * responds with the feature's error when it runs again after the wait has timed out. */
static enum http_outcome refuse(struct http_call *call)
{
    const struct unsupported_feature *f = find_feature(call->request->target.path);
    call->wait.until_ms = call->server->time->now_ms + REFUSAL_DELAY_MS;
    if (http_prepare_wait(call, TOPIC_SERVICE, NO_SERVICE))
        return HTTP_WAIT;
    return http_fail(call, f->status, "%s: rollcall implements only Consul's service discovery; see rollcall-http(7)",
                     f->message);
}

const struct http_route *consul_unsupported_route(const char *path)
{
    static const struct http_route route = {.pattern = "", .right = RIGHT_ANY, .run = refuse};
    if (find_feature(path) == NULL)
        return NULL;
    return &route;
}

/* GET /v1/kv/...: emulates an empty key-value store. A blocking query waits until it times out. The response is 404, or
 * an empty array for the list of all keys. */
enum http_outcome consul_kv(struct http_call *call)
{
    bool is_root = call->args[0] == NULL;
    bool lists_keys = http_param(call, "keys") != NULL;
    struct json j;
    if (is_root && !lists_keys && http_param(call, "recurse") == NULL)
        return http_fail(call, 400, "Missing key name");

    if (http_client_index(call) >= KV_INDEX) {
        bool must_wait = http_prepare_wait(call, TOPIC_SERVICE, NO_SERVICE);
        if (must_wait)
            return HTTP_WAIT;
    }

    consul_begin(call, KV_INDEX, &j);
    if (is_root && lists_keys) {
        buf_puts(j.out, "[]");
    } else { /* the body is empty, because scripts use the output of `curl -s` as the value */
        call->response->status = 404;
        call->response->type = NULL;
    }
    return HTTP_RESPONDED;
}
