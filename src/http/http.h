/* HTTP without sockets: a request is a plain struct, a route is a row of a table, a handler is a function.
 *
 *     request ──► http_call_begin: route, token, rights
 *                      │
 *                      ▼
 *                 http_call_run ─┬─► HTTP_REPLIED: call->reply
 *                      ▲         ├─► HTTP_STREAM: the head now, the body as it is produced
 *                      │         ├─► HTTP_EVENT: call->event goes to core_event, ────────────┐
 *                      │         │               its EFFECT_REPLY returns as call->answer    │
 *                      │         └─► HTTP_WAIT: until call->wait ends ───────────────────────┤
 *                      └─────────────────────────────────────────────────────────────────────┘
 *
 * A handler never blocks. What it has to wait for it returns; then it is run again, with `step` one higher for each
 * answer. Who calls (io/http.h, or a test) owns the loop. Control thread only. */
#ifndef HTTP_HTTP_H
#define HTTP_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "answer/db/db.h"
#include "base/buf.h"
#include "base/metrics.h"
#include "base/rng.h"
#include "core/core.h"
#include "http/target.h"
#include "registry/registry.h"

struct http_cache;
struct http_ids;
struct http_tokens;
struct http_token;
struct notices;

enum http_method {
    HTTP_GET = 1 << 0, /* HEAD, too */
    HTTP_PUT = 1 << 1,
    HTTP_POST = 1 << 2,
    HTTP_DELETE = 1 << 3,
    HTTP_OPTIONS = 1 << 4,
    HTTP_OTHER = 1 << 5,
};

/* All pointers live as long as the call. */
struct http_request {
    enum http_method method;
    const char *method_name;
    struct http_target target;
    const char *token;         /* of X-Consul-Token, Authorization: Bearer, or ?token=; NULL: none */
    const char *last_event_id; /* headers as they came; NULL: none */
    const char *if_none_match;
    const char *peer; /* the address of who asks, if that is another machine; NULL: this one */
    const char *host; /* the name or address by which this server is asked; NULL: none is said, or TLS has proved it */
    const char *origin; /* of the page that made a browser ask; NULL: none, or it only reads */
    bool is_cross_site; /* a browser says that a page of somebody else made it ask */
    bool is_browser;    /* which a page cannot hide from other sites */
    const char *body;   /* NUL-terminated; "" */
    size_t body_len;
};

/* ── replies ── */

#define HTTP_HEADERS_MAX 10

struct http_header {
    const char *name; /* a constant */
    char value[80];
};

/* Immutable once it was given; many requests may share one. */
struct http_reply {
    uint32_t refs;
    uint16_t status;
    const char *type; /* Content-Type, a constant; NULL: none */
    struct http_header headers[HTTP_HEADERS_MAX];
    size_t n_headers;
    struct buf body;
    const char *fixed; /* if not NULL the body is this constant, of fixed_len bytes */
    size_t fixed_len;
    void *sent; /* of who sends it, made once for all that share it */
    void (*free_sent)(void *sent);
    size_t *held; /* of who sends it: bytes of all bodies that are there; NULL: not counted */
};

struct http_reply *http_reply_ref(struct http_reply *r);
void http_reply_unref(struct http_reply *r); /* NULL is allowed */
void http_reply_header(struct http_reply *r, const char *name, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* ── waiting ── */

enum http_topic {
    TOPIC_SERVICE, /* any change of this service or one of its instances */
    TOPIC_CATALOG, /* a registration, a new description or an end, of any service */
    TOPIC_ALL,     /* any change */
};

struct http_wait {
    enum http_topic topic;
    char service[SERVICE_NAME_MAX + 1]; /* folded (label_fold); TOPIC_SERVICE */
    uint64_t until_ms;                  /* lease clock */
};

/* ── streams: a body without an end, such as server-sent events ── */

enum http_pump {
    HTTP_PUMP_CURRENT, /* all is written: again when stream->wait is over */
    HTTP_PUMP_MORE,    /* the budget is used up: again when there is room */
    HTTP_PUMP_END,     /* the response is complete */
};

struct http_server;

/* The first member of whatever a handler makes for its stream. */
struct http_stream {
    /* Writes about `budget` bytes. `is_over`: the wait ended by its time, without a change. */
    enum http_pump (*pump)(struct http_stream *s, const struct http_server *server, bool is_over, struct buf *out,
                           size_t budget);
    void (*free)(struct http_stream *s);
    struct http_wait wait; /* what is waited for after HTTP_PUMP_CURRENT; pump may change it */
};

/* ── server, call, route ── */

/* What is known above this layer; each may be NULL. */
struct http_app {
    void *arg;
    metrics_collect_fn *collect;          /* for /metrics */
    const char *(*is_unready)(void *arg); /* why the answers may be wrong; NULL: they are right */
};

#define HTTP_GUARDS_KEPT 64

/* Services whose guard began or ended: that has no revision, because each node has guards of its own. */
struct http_guards {
    uint64_t n; /* since the start; the newest HTTP_GUARDS_KEPT are here, number i at i % HTTP_GUARDS_KEPT */
    char services[HTTP_GUARDS_KEPT][SERVICE_NAME_MAX + 1];
};

/* With all below them; borrowed. */
struct http_names {
    const struct dns_name *at;
    size_t n;
};

/* What all calls share; everything is borrowed but what is said to be owned. */
struct http_server {
    const struct core_parts *parts;         /* registry, publisher, changes, health, store */
    const struct registry_options *options; /* bounds of leases, sizes of descriptions */
    const struct loop_time *time;           /* of this turn */
    const struct http_tokens *tokens;       /* NULL: everybody may do everything */
    struct http_names names[2];             /* of this server, beside `node`: its domains, and [http] names */
    const char *version;
    const char *node;         /* the name of this server */
    const char *node_address; /* "10.0.0.5": where it is */
    struct rng rng;           /* jitter */
    struct http_ids *ids;     /* this and the cache are owned by who made the server */
    struct http_cache *cache;
    uint64_t catalog_revision, end_revision; /* of the last change of TOPIC_CATALOG; of the last end of a service */
    struct http_guards guards;
    const struct notices *notices; /* for /v1/history */
    struct answer_reader *reader;  /* of this thread, for questions that are asked over HTTP; NULL: there is none */
    struct http_app app;
};

/* After each change of the registry. True: TOPIC_CATALOG has changed, too. */
bool http_server_changed(struct http_server *s, const struct effect *change);

enum http_outcome { HTTP_REPLIED, HTTP_EVENT, HTTP_WAIT, HTTP_STREAM };

struct http_call {
    struct http_server *server;
    const struct http_request *request;
    const struct http_route *route;
    const struct http_token *token;  /* whose rights hold; NULL: all rights */
    const char *args[HTTP_ARGS_MAX]; /* what stands for :name in the path */
    struct http_reply *reply;        /* HTTP_REPLIED, HTTP_STREAM: a reference. NULL: out of memory */
    struct http_stream *stream;      /* HTTP_STREAM: owned */
    struct event event;              /* HTTP_EVENT: all but `request`. http_event_release after core_event */
    struct http_wait wait;           /* HTTP_WAIT */
    unsigned step;                   /* answers that came */
    const struct effect *answer;     /* to the event of the step before; valid during the run */
    bool is_consul;                  /* of http_consul_routes: its replies have Consul's headers */
    bool is_over;                    /* the wait ended by its time */
    bool is_synced;                  /* ?consistent: what others committed before is known here */
    void *state;                     /* of the handler, between runs */
    void (*free_state)(void *state);
};

enum http_right {
    RIGHT_NONE,  /* everybody, also without a token */
    RIGHT_ANY,   /* who may read or write anything */
    RIGHT_READ,  /* to read the service that is the first argument of the path */
    RIGHT_WRITE, /* to write it */
    RIGHT_OWN,   /* the handler looks itself, by http_may, because the service is in the body or follows from an id */
};

struct http_route {
    unsigned methods;    /* enum http_method, several */
    const char *pattern; /* "/v1/health/service/:service" */
    enum http_right right;
    enum http_outcome (*run)(struct http_call *call);
    bool is_write;     /* though it takes GET, too */
    bool can_wait;     /* a read that may wait for a change: takes index, wait, consistent and stale, too */
    const char *query; /* names of its parameters, split at blanks; NULL: none */
    const char *help;  /* one line */
};

/* Every table of routes; a path that fits a pattern without arguments fits no other. Each ends with a NULL pattern. The
 * last is NULL. */
extern const struct http_route *const http_routes[];

/* Finds the route and looks at the token. True: http_call_run is next. False: call->reply says why not. */
bool http_call_begin(struct http_call *call, struct http_server *server, struct http_request *request) MUST_CHECK;
/* One run of the handler. `answer`: to its event, or NULL. */
enum http_outcome http_call_run(struct http_call *call, const struct effect *answer, bool is_over);
/* The server has other tokens now. False: the token lost its right, and call->reply says so, unless there is a
 * stream. */
bool http_call_renew(struct http_call *call) MUST_CHECK;
void http_call_fini(struct http_call *call);
void http_event_release(struct event *ev); /* what the event of HTTP_EVENT holds */

/* ── for handlers ── */

/* Replies with a text, as Consul does with errors; returns HTTP_REPLIED. */
enum http_outcome http_fail(struct http_call *call, uint16_t status, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Makes call->reply with that type, for the handler to fill its body. False: out of memory; return HTTP_REPLIED. */
bool http_reply_begin(struct http_call *call, uint16_t status, const char *type) MUST_CHECK;
/* May this call read (or write) that service? */
bool http_may(const struct http_call *call, enum http_right right, const char *service);
/* The value of a query parameter; "" if it has none, NULL if it is not there. */
const char *http_param(const struct http_call *call, const char *name);
/* A blocking query: true if the handler must return HTTP_WAIT now, because nothing has changed since ?index.
 * `revision`: the last change of what is asked for. A bad index or wait was refused before the first run. */
bool http_must_wait(struct http_call *call, enum http_topic topic, const char *service, uint64_t revision);
/* Prepares call->wait; false: the wait is over. For handlers that know by themselves that nothing has changed. */
bool http_may_wait(struct http_call *call, enum http_topic topic, const char *service);

#endif
