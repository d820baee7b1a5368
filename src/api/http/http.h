/* Declares the HTTP API's requests, responses and routes, and runs a request through its handler without any I/O.
 *
 *     request ──► http_call_begin: route, token, permissions
 *                      │
 *                      ▼
 *                 http_call_run ─┬─► HTTP_RESPONDED: send call->response
 *                      ▲         ├─► HTTP_STREAM: send the headers now and the body incrementally
 *                      │         ├─► HTTP_EVENT: submit call->event to the core; ──────────────┐
 *                      │         │               its EFFECT_REPLY becomes call->result         │
 *                      │         └─► HTTP_WAIT: suspend until call->wait ends ─────────────────┤
 *                      └───────────────────────────────────────────────────────────────────────┘
 *
 * A handler never blocks. It returns HTTP_EVENT or HTTP_WAIT and is run again later; each event result increments
 * `step`. The caller (io/server.h or a test) drives this loop. Control thread only. */
#ifndef API_HTTP_HTTP_H
#define API_HTTP_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model/access/access.h"
#include "nameserver/answer/db/db.h"
#include "base/period.h"
#include "base/buf.h"
#include "base/metrics.h"
#include "base/rng.h"
#include "control/core/core.h"
#include "api/http/target.h"
#include "model/registry/registry.h"

struct http_cache;
struct http_ids;
struct http_selector;
struct alert_tracker;

enum http_method {
    HTTP_GET = 1 << 0, /* also used for HEAD */
    HTTP_PUT = 1 << 1,
    HTTP_POST = 1 << 2,
    HTTP_DELETE = 1 << 3,
    HTTP_OPTIONS = 1 << 4,
    HTTP_OTHER = 1 << 5,
};

struct http_method_name {
    enum http_method method;
    const char *name, *lower_case;
};

/* All methods except HTTP_OTHER, in alphabetical order. The table ends with a NULL name. */
extern const struct http_method_name http_methods[];

/* All pointers must remain valid for the lifetime of the http_call. */
struct http_request {
    enum http_method method;
    const char *method_name;
    struct http_target target;
    struct access_client client; /* the connection's identity, without a token */
    const char *token;           /* from X-Consul-Token, Authorization: Bearer or ?token=; NULL if absent */
    const char *last_event_id;   /* Last-Event-ID header, or NULL */
    const char *if_none_match, *accept;
    const char *namespace_name, *partition; /* X-Consul-Namespace and X-Consul-Partition headers, or NULL */
    const char *peer;                       /* the client's IP address, or NULL if the client is on this machine */
    const char *forwarded_for;              /* X-Forwarded-For header, or NULL; it grants no permission */
    const char *host;                       /* Host header; NULL if absent or over TLS, where it needs no validation */
    const char *origin;                     /* Origin header, or NULL; browsers may omit it for reads */
    bool is_cross_site;                     /* Sec-Fetch-Site shows that a page of another origin sent the request */
    bool is_probe;                          /* a health check of a rollcall server sent the request */
    bool is_browser;  /* the User-Agent is a browser's; a page cannot hide this in a cross-site request */
    const char *body; /* NUL-terminated; "" if there is no body */
    size_t body_len;
    uint64_t number; /* http_server.n_requests after it has been received */
};

/* ── responses ── */

#define HTTP_HEADERS_MAX 10

struct http_header {
    const char *name; /* static string */
    char value[80];
};

/* A reference-counted response. It is immutable once complete, so that many requests can share it. */
struct http_response {
    uint32_t refs;
    uint16_t status;
    const char *type; /* Content-Type as a static string, or NULL */
    struct http_header headers[HTTP_HEADERS_MAX];
    size_t n_headers;
    struct buf body;         /* marked as failed if an error in jansson leaves a list incomplete; it is then not sent */
    const char *static_body; /* if not NULL, static_len bytes to send instead of `body` */
    size_t static_len;
    void *io_response; /* the I/O layer's response object, created once and shared */
    void (*free_io_response)(void *io_response);
    size_t *total_bytes;        /* the cache's total of body bytes, reduced on free; NULL if it was never cached */
    struct list_writer *writer; /* owned; continues a list that exceeds its first slice (list.c), otherwise NULL */
};

/* Adds a reference, and returns `r`. */
struct http_response *http_response_ref(struct http_response *r);
/* Drops a reference. Dropping the last one frees the response and subtracts its body from *total_bytes. Accepts
 * NULL. */
void http_response_unref(struct http_response *r);
/* Adds a header; `name` must be static. Long values are truncated, and headers beyond the limit are dropped. */
void http_response_header(struct http_response *r, const char *name, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* ── waiting ── */

enum http_topic {
    TOPIC_SERVICE, /* any change of this service or one of its instances */
    TOPIC_CATALOG, /* an instance of any service is registered, replaced or removed, or a node changes */
    TOPIC_ALL,     /* any registry change */
};

struct http_wait {
    enum http_topic topic;
    char service[SERVICE_NAME_MAX + 1]; /* for TOPIC_SERVICE; normalized with label_fold */
    uint64_t until_ms;                  /* time at which the wait expires, on the lease clock */
};

/* ── streams: incrementally generated bodies, such as server-sent events ── */

enum http_pump {
    HTTP_PUMP_IDLE, /* up to date; call pump again when stream->wait ends */
    HTTP_PUMP_MORE, /* budget exhausted; call pump again when the output has been sent */
    HTTP_PUMP_END,  /* the response is complete */
};

struct http_server;

/* A streaming handler embeds this as the first member of its stream state. */
struct http_stream {
    /* Appends about `budget` bytes to `out`. */
    enum http_pump (*pump)(struct http_stream *s, const struct http_server *server, struct buf *out, size_t budget);
    void (*free)(struct http_stream *s);
    struct http_wait wait; /* the condition to wait for after HTTP_PUMP_IDLE; pump may update it */
    size_t n_bytes;        /* size of the buffers that only this stream holds */
    bool is_endless;       /* pump never returns HTTP_PUMP_END */
};

/* ── server, call, route ── */

/* Callbacks into the daemon. Each may be NULL. */
struct http_app {
    void *arg;
    metrics_collect_fn *collect;                /* writes the body of /metrics */
    const char *(*not_ready_reason)(void *arg); /* returns NULL if the server is ready */
    const bool *is_joining;                     /* true until a cluster node has loaded the registry */
};

/* A borrowed list of domains. Each also matches its subdomains. */
struct http_names {
    const struct dns_name *items;
    size_t n;
};

/* Two hosts that use one Consul ServiceID. */
struct http_conflict {
    const char *service, *id;
    const char *registered_by, *caller; /* the host that registered the instance, and the one that would remove it */
};

/* State shared by all requests. Pointers are borrowed unless noted otherwise. */
struct http_server {
    const struct core_deps *deps;       /* registry, publisher, change log, health scheduler and store */
    const struct loop_time *time;       /* time of the current event loop iteration */
    const struct access_tokens *tokens; /* NULL if access is unrestricted */
    struct http_names names[2];         /* valid Host names besides `node`: DNS domains and [http] names */
    const char *version;
    const char *datacenter;
    const char *node;              /* the name of this server */
    const char *node_address;      /* this server's IP address, such as "10.0.0.5" */
    const struct node_list *nodes; /* NULL on a standalone server */
    bool has_agent_per_host;       /* see consul/nodes.h */
    bool are_guests_local;         /* its containers and virtual machines share this host's agent */
    struct rng rng;                /* for timeout jitter */
    struct http_ids *ids;          /* the creator of this struct frees `ids` and `cache` */
    struct http_cache *cache;
    uint64_t catalog_revision, removal_revision; /* last TOPIC_CATALOG change; last removal of a service */
    uint64_t node_revision; /* last change that may have altered the nodes that a reader of all services sees */
    /* The indexes of all checks, of the services, of the nodes for a reader of all or of some services, and of any
     * service without instances. Other services have their own. */
    struct blocking_index all_index, catalog_index, node_index, some_nodes_index, missing_index;
    uint64_t foreign_index;                   /* the highest that a client has brought from a node that was ahead */
    uint64_t names_hash, liveness_hash;       /* see http_server_review */
    uint64_t generation;                      /* increases when the settings, the tokens or the servers change */
    uint64_t n_requests;                      /* that have been received completely */
    const struct alert_tracker *alert_events; /* alert events for /v1/history */
    period_parse_fn *parse_period;
    const struct host_reports *host_reports; /* may be NULL */
    struct notify *notify;                   /* for the silences; may be NULL */
    struct querylog *querylog;
    struct answer_reader *reader; /* answers DNS queries for /v1/query on this thread; may be NULL */
    struct http_app app;
    void (*on_conflict)(struct http_server *s, const struct http_conflict *conflict); /* may be NULL */
    /* Returns true if the address is behind a bridge for this host's containers or virtual machines. May be NULL. */
    bool (*is_guest_address)(const struct http_server *s, const char *address);
};

/* Call after every registry change. Updates the revisions behind the indexes and the ID index, and calls
 * http_server_touch. Returns true if the change also affects TOPIC_CATALOG. */
bool http_server_changed(struct http_server *s, const struct registry_change *change);
/* Makes the indexes of a service, which may be NULL, and of the lists that have it rise, with or without a revision. */
void http_server_touch(struct http_server *s, struct service *service, bool is_catalog);
/* Call when the settings or the servers may have changed. If responses show the change, calls `touch` for NULL and for
 * each service that it may concern. */
void http_server_review(struct http_server *s, registry_observer_fn *touch, void *arg);
/* Converts a revision to an X-Consul-Index, which is positive and below 10^14. Each revision adds 2. */
uint64_t http_index(const struct http_server *s, uint64_t revision);
/* Returns the index of a response whose last change with a revision was at `revision`. It is higher than the previous
 * result if the response has changed since. */
uint64_t http_current_index(struct http_server *s, struct blocking_index *index, uint64_t revision);
uint64_t http_latest_index(struct http_server *s);                           /* for TOPIC_ALL */
uint64_t http_service_index(struct http_server *s, struct service *service); /* `service` is NULL if unknown */
/* Returns false if a client's index is from before a restart or from another cluster. Otherwise the next change gets
 * a higher one. */
bool http_accept_index(struct http_server *s, uint64_t known);

enum http_outcome { HTTP_RESPONDED, HTTP_EVENT, HTTP_WAIT, HTTP_STREAM };

/* The value of http_call.step until a handler has the result of an event. A handler that must tell several results
 * apart names the following steps itself. */
enum { HTTP_STEP_START };

struct http_call {
    struct http_server *server;
    const struct http_request *request;
    const struct http_route *route;
    struct access_client access;      /* request->client with the token that matched */
    char client[IP_ADDRESS_TEXT_MAX]; /* on a Consul route: the calling host's address, or "" for this host */
    char guest[IP_ADDRESS_TEXT_MAX];  /* its name if it is a guest of this cluster node (consul/nodes.h), or "" */
    const char *args[HTTP_ARGS_MAX];  /* values of the :name placeholders in the route's pattern */
    struct http_response *response;   /* owned reference for HTTP_RESPONDED and HTTP_STREAM */
    struct http_stream *stream;       /* body generator for HTTP_STREAM; owned by the call */
    /* For HTTP_EVENT. The caller sets its `request`, submits it with core_event, then calls http_event_release. */
    struct event event;
    char check_number[sizeof("65535")]; /* storage for event.u.report.check */
    struct http_wait wait;              /* the condition to wait for after HTTP_WAIT */
    unsigned step;                      /* HTTP_STEP_START, plus one for each event result */
    unsigned n_writes;               /* completed runs of consul_run_registration, for a request that needs several */
    const struct effect *result;     /* result of the previous event; valid only while the handler runs */
    bool is_consul;                  /* the route is in http_consul_routes, so responses get Consul's headers */
    bool is_timed_out;               /* the wait expired without a change */
    bool is_synced;                  /* for ?consistent: this node has caught up with earlier cluster writes */
    struct http_filter *filter;      /* owned; the parsed ?filter, or NULL */
    size_t filter_cost;              /* time spent on ?filter, as the number of bytes that could be written instead */
    unsigned list_pass;              /* for the callbacks of a list: the number of services that it has left behind */
    struct list_memory *list_memory; /* likewise: what they remember */
    void *state;                     /* handler data that persists between runs */
    void (*free_state)(void *state);
};

struct http_route {
    unsigned methods;    /* bit mask of enum http_method */
    const char *pattern; /* for example "/v1/health/service/:service" */
    enum access_right right;
    enum http_outcome (*run)(struct http_call *call);
    bool is_write;              /* the route modifies state even though it accepts GET */
    bool can_wait;              /* supports blocking queries, with the parameters index, wait, consistent and stale */
    const char *query;          /* space-separated names of the query parameters, or NULL */
    const char *help;           /* one-line summary for the man page and OpenAPI */
    const char *body, *returns; /* types of the JSON request and response (openapi/schema.h), or NULL */
    const char *media;          /* space-separated media types of a response that is not JSON, or NULL */
    const struct http_selector *selectors; /* what ?filter can select, or NULL if the route has no filter */
};

/* NULL-terminated list of route tables, each ending with a NULL pattern. A path that matches a literal pattern is not
 * matched against patterns with placeholders. */
extern const struct http_route *const http_routes[];
/* Declares `route`, and visits all routes in order. `break` only skips the rest of a table. */
#define HTTP_FOR_EACH_ROUTE(route)                                                                                     \
    for (const struct http_route *const *table = http_routes; *table != NULL; table++)                                 \
        for (const struct http_route *route = *table; route->pattern != NULL; route++)

#define HTTP_WORD_SIZE 64
/* Copies the first word of a space-separated *list, such as http_route.query, to `word`, and removes it from the list.
 * Returns false if the list is empty or NULL. */
bool http_take_word(const char **list, char word[HTTP_WORD_SIZE]);

/* Routes and authorizes a request. Returns true if http_call_run may follow, or false with an error response. */
bool http_call_begin(struct http_call *call, struct http_server *server, struct http_request *request) MUST_CHECK;
/* Runs the handler once. `result` is the core's reply to the previous HTTP_EVENT, or NULL. Before a ?consistent read or
 * an override, returns HTTP_EVENT with an EVENT_SYNC instead. Until a cluster node has loaded the registry, the routes
 * with blocking queries and most Consul routes get 503. */
enum http_outcome http_call_run(struct http_call *call, const struct effect *result, bool is_timed_out);
/* Looks up the request's token again, updates call->access, and returns true if it permits the route. Otherwise returns
 * false and sets a 403 response, unless the call is already streaming. */
bool http_call_authorize(struct http_call *call) MUST_CHECK;
/* Releases the response, the stream, the filter and the handler's state. */
void http_call_fini(struct http_call *call);
void http_event_release(struct event *ev); /* drops the references that call->event holds */

/* ── for handlers ── */

/* Replaces call->response with a plain-text one, which is Consul's format for errors. Returns HTTP_RESPONDED. */
enum http_outcome http_fail(struct http_call *call, uint16_t status, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Replaces call->response with an empty one, which has Consul's common headers on a Consul route. */
void http_response_begin(struct http_call *call, uint16_t status, const char *type);
/* Returns true if the client has the given permission for the service. */
bool http_is_allowed(const struct http_call *call, enum access_right right, const char *service);
/* Responds to a client that lacks this permission. */
enum http_outcome http_deny(struct http_call *call, enum access_right right, const char *service);
bool http_is_host_trusted(const struct http_call *call); /* false if the request may come from DNS rebinding */
/* Returns the value of a query parameter: "" if it has no value, or NULL if it is absent. */
const char *http_param(const struct http_call *call, const char *name);
/* Returns the origin of a drain or a share that the client makes now. */
static inline struct override_origin http_origin_of_override(const struct http_call *call)
{
    return (struct override_origin){.time_s = call->server->time->wall_us / 1000000};
}
/* Returns ?index, or 0 if the request is not a blocking query. */
uint64_t http_client_index(const struct http_call *call);
/* Implements a blocking query. Returns true, with call->wait prepared, if the handler must return HTTP_WAIT because
 * `index`, the last change of the requested data, is not newer than ?index. Returns false once the wait has timed out,
 * and for an ?index that is 0 or ahead of this server. http_call_begin has already validated ?index and ?wait. */
bool http_wait_if_unchanged(struct http_call *call, enum http_topic topic, const char *service, uint64_t index);
/* Prepares call->wait for a handler that detects changes itself. Returns false if the wait has already timed out. The
 * first call sets the deadline from ?wait, with jitter, unless the handler has set one. */
bool http_prepare_wait(struct http_call *call, enum http_topic topic, const char *service);

#endif
