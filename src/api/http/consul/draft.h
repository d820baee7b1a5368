/* Builds and validates a draft of the registration that a request to the Consul-compatible API asks for. A draft starts
 * from a request (control/servicefile/definition.h decodes it) or from a registered instance whose checks change, and
 * adds what only the HTTP API has: Consul's IDs and the retention of checks.
 *
 * Functions that return int return 0, or ERR_BADARG or ERR_LIMIT with a message for the client. The JSON and the
 * instance that a draft is given must outlive it. */
#ifndef API_HTTP_CONSUL_DRAFT_H
#define API_HTTP_CONSUL_DRAFT_H

#include "api/http/consul/ids.h"
#include "api/http/consul/nodes.h"
#include "api/http/http.h"
#include "control/servicefile/definition.h"

struct consul_draft {
    struct decoder decoder;
    struct definition definition;
    struct err error;                        /* the message of the function that failed */
    const char *service, *service_id, *node; /* from the client; `node` is an external node or NULL */
    bool names_this_server;                  /* a catalog request puts the instance on this server's node */
    bool has_id_conflict;                    /* another instance uses the derived instance ID */
    const struct instance *old;              /* the current holder of the ServiceID, or NULL */
    bool is_copy;                            /* consul_draft_copy filled the draft */
    bool omits_node_meta;                    /* consul_draft_copy must skip META_NODE_META */
    uint16_t status;                         /* the HTTP status for `error`, or 0 for the default */
};

/* Initializes an empty draft of a registration. */
void consul_draft_init(struct consul_draft *d);
/* Frees the strings that the draft has allocated, but not `d` itself. */
void consul_draft_fini(struct consul_draft *d);
/* Decodes and validates the service in a request into the draft. The ServiceID defaults to the service name, and the
 * port to 0. `name_key` is "name" for agent/service/register and "service" for catalog/register. Returns 0, or an error
 * with its message in d->error. */
int consul_draft_read(struct consul_draft *d, json_t *json, const char *name_key) MUST_CHECK;
/* Completes a draft after consul_draft_read: applies the default `address`, and sets d->old to the instance that the
 * registration replaces. Unless `replaces_checks` is set, keeps those of its checks that the request does not redefine
 * and may inherit. Returns 0, or an error with its message in d->error. */
int consul_draft_merge(struct consul_draft *d, const struct http_call *call, const char *address,
                       bool replaces_checks) MUST_CHECK;
/* Fills an empty draft from a registered instance, which must outlive it. Omits the check with the CheckID `without`,
 * which may be NULL. Returns 0, or an error with its message in d->error. */
int consul_draft_copy(struct consul_draft *d, const struct instance *i, const char *without) MUST_CHECK;
/* Adds a check from a request, or replaces the one with the same CheckID. Any but a TTL check needs an interval.
 * Returns 0, or an error with its message in d->error. */
int consul_draft_add_check(struct consul_draft *d, const struct definition_check *c) MUST_CHECK;
/* Validates the draft and creates its instance spec, whose reference in *out the caller owns. Call it once, because it
 * adds Consul's IDs to the draft's metadata. Returns 0, or an error with its message in d->error. */
int consul_draft_build(struct consul_draft *d, const struct http_call *call, struct instance_spec **out) MUST_CHECK;

/* Returns the member of an object whose key matches by field_key_equals, or NULL if it is missing or null. */
json_t *consul_member(const json_t *object, const char *key);
/* Sets *out to a string member, or to NULL if it is missing or empty. Another type is an error. */
int consul_text(const json_t *object, const char *key, const char **out, struct err *e) MUST_CHECK;

/* ── helpers for handlers that read a request body (register.c) ── */

/* Parses the body as a JSON object, which the caller releases. On error, sets a 400 response and returns NULL. */
json_t *consul_body(struct http_call *call);
/* Fills the draft from the body, which is NULL for CONSUL_NO_BODY. Returns 0, or an error with a message in `d`. */
typedef int consul_prepare_fn(struct http_call *call, json_t *body, struct consul_draft *d);
enum consul_write_kind { CONSUL_AGENT, CONSUL_NO_BODY, CONSUL_CATALOG };
/* Runs one step of a request that ends in a registration: returns HTTP_EVENT while events remain, and then responds.
 * `prepare` is called again after a conflict. If it sets no service, the request succeeds without a change. */
enum http_outcome consul_run_registration(struct http_call *call, enum consul_write_kind kind,
                                          consul_prepare_fn *prepare);
enum http_outcome consul_fail_draft(struct http_call *call, const struct consul_draft *d); /* responds with d->error */
/* Responds with a failed event's message: 400 for an invalid request or a limit, 404 for an unknown instance, and
 * otherwise 500. */
enum http_outcome consul_fail_event(struct http_call *call, const struct effect *result);
/* Responds with 200. As in Consul, the body is `true` for a catalog endpoint and otherwise empty. */
enum http_outcome consul_respond_ok(struct http_call *call, bool is_catalog);

#endif
