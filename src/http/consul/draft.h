/* A registration in preparation. It starts from a request (servicefile/definition.h decodes it) or from a registered
 * instance whose checks change, and adds what only the HTTP API has: Consul's IDs, check names and an initial status.
 *
 * Functions that return int return 0, or ERR_BADARG, ERR_LIMIT or ERR_NOMEM with a message for the client. The JSON and
 * the instance that a draft is given must outlive it. */
#ifndef HTTP_CONSUL_DRAFT_H
#define HTTP_CONSUL_DRAFT_H

#include "http/consul/ids.h"
#include "http/http.h"
#include "servicefile/definition.h"

#define DRAFT_CHECKS_MAX 64 /* no configuration allows more checks per instance */

struct draft_check {
    const char *spec;
    const char *id, *name; /* NULL selects Consul's default */
    bool is_registered;    /* copied from the registered instance rather than the request */
};

struct consul_draft {
    struct decoder decoder;
    struct definition definition;            /* the decoded service, except for its checks */
    struct err error;                        /* the message of the function that failed */
    const char *service, *service_id, *node; /* from the client; `node` is an external node or NULL */
    const char *id_suffix;                   /* this node's name if another agent uses the same ID, or NULL */
    const struct instance_spec *registered;  /* the existing instance's spec, if consul_draft_copy was called */
    struct draft_check checks[DRAFT_CHECKS_MAX];
    size_t n_checks;
    enum check_status initial; /* the initial status of the TTL checks, or CHECK_NONE */
};

/* Initializes an empty draft; consul_draft_fini frees the strings that it has allocated. */
void consul_draft_init(struct consul_draft *d);
void consul_draft_fini(struct consul_draft *d);
/* Reads a service. `name_key` is "name" for agent/service/register and "service" for catalog/register. */
int consul_draft_read(struct consul_draft *d, json_t *json, const char *name_key) MUST_CHECK;
/* Copies a registered instance. Each check keeps its CheckID. */
int consul_draft_copy(struct consul_draft *d, const struct instance *i) MUST_CHECK;
/* Adds a check, or replaces the one with the same CheckID. */
int consul_draft_add_check(struct consul_draft *d, json_t *json) MUST_CHECK;
/* Validates the draft; call it once. `address` is the default address. The caller owns the reference in *out. */
int consul_draft_build(struct consul_draft *d, const struct http_server *server, const char *address,
                       struct instance_spec **out) MUST_CHECK;

/* Returns the member of an object whose key matches by field_key_equals, or NULL if it is missing or null. */
json_t *consul_member(const json_t *object, const char *key);
/* Sets *out to a string member, or to NULL if it is missing. Another type is an error. */
int consul_text(const json_t *object, const char *key, const char **out, struct err *e) MUST_CHECK;

/* ── helpers for handlers that read a request body (register.c) ── */

/* Parses the body as a JSON object; free it with consul_free_json. On error, sets a 400 response and returns NULL. */
json_t *consul_body(struct http_call *call);
void consul_free_json(void *json);
enum check_status consul_read_status(const char *text); /* returns CHECK_NONE for an invalid status name */
/* These respond to a failed and to a successful event. The success body is `true` if is_catalog, otherwise empty. */
enum http_outcome consul_fail_event(struct http_call *call, const struct effect *result);
enum http_outcome consul_done(struct http_call *call, bool is_catalog);

#endif
