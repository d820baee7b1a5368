/* Writes long JSON lists of services or instances to HTTP clients, a slice at a time. A writer follows a registry
 * cursor, which stays valid while services and instances are added and removed.
 *
 * A stream first sends the body of its `head`, a response that holds the start of the list. A shared head is in the
 * cache and owns the writer, and whichever stream reaches its end appends the next slice. If the cache has no room for
 * that, the stream continues alone with a copy of the writer. Slow clients therefore cost other clients only time. */
#include "api/http/list.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "api/http/cache.h"
#include "base/xalloc.h"

#define FIRST_BYTES 49152        /* size of the first slice */
#define STEPS_MAX   1024         /* services and instances per slice, including those without output */
#define COST_MAX    (192 * 1024) /* http_call.filter_cost per slice */

struct list_writer {
    const struct http_list_kind *kind;
    struct registry_cursor walk;
    struct json json;
    uint64_t last_order; /* Instances that were registered after this one are omitted. */
    uint64_t cursor;     /* for http_list_kind.other */
    unsigned pass;       /* becomes http_call.list_pass */
    struct list_memory memory;
    bool has_ended_others; /* kind->other has returned false. */
    bool is_done;
    bool lists_chosen_services; /* visits only the caller's service and those from kind->next, not all services */
};

struct list_stream {
    struct http_stream stream;
    struct http_call *call;
    struct http_response *head; /* NULL once it has been sent and `own` continues the list */
    size_t sent;                /* bytes of the head */
    struct list_writer own;
};

/* ── writing ── */

/* Starts the walk at the first instance of `s` or, if that is NULL, before all services. Notes the newest instance of
 * `s` in w->last_order. */
static void start_walk(struct list_writer *w, const struct http_call *call, struct service *s)
{
    registry_walk(call->server->deps->registry, s, &w->walk);
    if (w->kind->limit != NULL)
        w->kind->limit(call, &w->walk);
    w->last_order = 0;
    if (s != NULL && s->n_registered > 0)
        w->last_order = CONTAINER_OF(s->ordered.prev, struct instance, link)->order;
}

static void writer_copy(struct list_writer *to, const struct list_writer *from)
{
    *to = *from;
    registry_walk_copy(&to->walk, &from->walk);
    if (from->memory.block != NULL)
        to->memory.block = memcpy(xmalloc(from->memory.bytes), from->memory.block, from->memory.bytes);
}

static void writer_end(struct list_writer *w) /* It may be repeated. */
{
    registry_walk_end(&w->walk);
    free(w->memory.block);
    w->memory = (struct list_memory){.block = NULL};
}

/* Passes the next instance of the current service to kind->instance. Returns false if there is none, or no such
 * callback. A list of chosen services stops before the instances that were registered after it entered the service. */
static bool write_instance(struct list_writer *w, struct http_call *call)
{
    if (w->kind->instance == NULL)
        return false;
    struct instance *i = registry_walk_instance(&w->walk);
    if (i == NULL)
        return false;
    if (w->lists_chosen_services && i->order > w->last_order)
        return false;
    w->kind->instance(call, &w->json, i);
    return true;
}

/* Starts the next pass with the service that kind->next chooses, which may be the same one again. Returns false if
 * there is no such callback or it chooses none. */
static bool enter_chosen_service(struct list_writer *w, struct http_call *call)
{
    struct service *s = w->kind->next != NULL ? w->kind->next(call, &w->json) : NULL;
    call->list_pass++;
    if (s == NULL)
        return false;
    registry_walk_end(&w->walk);
    start_walk(w, call, s);
    return true;
}

/* Moves a list of all services to the next one, and passes it to kind->service. Skips an unreadable or unwanted empty
 * service with its instances. Returns false only if no service is left. */
static bool enter_next_service(struct list_writer *w, struct http_call *call)
{
    struct service *s = registry_walk_service(&w->walk);
    call->list_pass++;
    if (s == NULL)
        return false;
    bool is_wanted = s->n_registered > 0 || w->kind->lists_empty_services;
    if (!is_wanted || !http_is_allowed(call, RIGHT_READ, s->name))
        registry_walk_skip(&w->walk);
    else if (w->kind->service != NULL)
        w->kind->service(call, &w->json, s);
    return true;
}

/* Advances the list by one step, which may write nothing, and sets w->is_done at its end. A step handles the next
 * instance of the current service or, if there is none, enters the next service. */
static void write_next(struct list_writer *w, struct http_call *call)
{
    if (w->kind->other != NULL && !w->has_ended_others) { /* Such elements, as overrides, have their own iterator. */
        w->has_ended_others = !w->kind->other(call, &w->json, &w->cursor);
        w->is_done = w->has_ended_others && w->kind->instance == NULL;
        return;
    }
    if (write_instance(w, call))
        return;
    if (w->lists_chosen_services)
        w->is_done = !enter_chosen_service(w, call);
    else
        w->is_done = !enter_next_service(w, call);
}

/* Continues the list in `out` until it has grown by about `budget` bytes or the slice's work limit is reached. At the
 * end of the list, also closes the registry cursor and writes the closing part. */
static void write_slice(struct list_writer *w, struct http_call *call, struct buf *out, size_t budget)
{
    size_t end = out->len + budget;
    w->json.out = out;
    call->filter_cost = 0;
    call->list_pass = w->pass;
    call->list_memory = &w->memory;
    for (int n = 0; n < STEPS_MAX && !w->is_done; n++) {
        if (out->failed || out->len >= end || call->filter_cost >= COST_MAX)
            break;
        write_next(w, call);
    }
    w->pass = call->list_pass;
    if (!w->is_done)
        return;
    if (w->kind->last != NULL)
        w->kind->last(call, &w->json);
    json_close(&w->json, w->kind->bracket == '[' ? ']' : '}');
    writer_end(w);
}

/* Writes the first slice to call->response. If the list is longer, the response keeps the writer. */
static void write_first(struct http_call *call, struct list_writer *w)
{
    struct http_response *r = call->response;
    w->json = json_begin(&r->body, http_param(call, "pretty") != NULL);
    json_open(&w->json, NULL, w->kind->bracket);
    if (w->kind->first != NULL)
        w->kind->first(call, &w->json);
    write_slice(w, call, &r->body, FIRST_BYTES);
    if (!w->is_done) {
        r->writer = xmalloc(sizeof(*w));
        writer_copy(r->writer, w);
    }
    writer_end(w);
}

void http_list_writer_free(struct list_writer *w)
{
    if (w != NULL)
        writer_end(w);
    free(w);
}

/* ── streaming ── */

static void free_stream(struct http_stream *s)
{
    struct list_stream *l = CONTAINER_OF(s, struct list_stream, stream);
    if (l->head == NULL)
        writer_end(&l->own);
    http_response_unref(l->head);
    free(l);
}

/* Adds a slice to the head, the cached start of the list that streams share. If the head is not cached or the cache has
 * no room, the stream instead copies the writer, releases the head and sets l->head to NULL, to continue alone. */
static void extend_head(struct list_stream *l, struct http_cache *cache, struct buf *out, size_t budget)
{
    struct http_response *head = l->head;
    if (http_cache_has_room(cache, head)) {
        size_t len_before = head->body.len;
        write_slice(head->writer, l->call, &head->body, budget);
        *head->total_bytes += head->body.len - len_before;
        return;
    }
    writer_copy(&l->own, head->writer);
    out->failed |= head->body.failed;
    http_response_unref(head);
    l->head = NULL;
}

/* Copies up to `budget` unsent bytes of the head, the stored start of the list, to `out`. Returns HTTP_PUMP_END once
 * the head holds the whole list and all of it has been copied. */
static enum http_pump send_head(struct list_stream *l, struct buf *out, size_t budget)
{
    const struct http_response *head = l->head;
    size_t n = MIN(head->body.len - l->sent, budget);
    buf_append(out, head->body.data + l->sent, n);
    out->failed |= head->body.failed;
    l->sent += n;
    bool is_complete = l->sent == head->body.len && head->writer->is_done;
    return is_complete ? HTTP_PUMP_END : HTTP_PUMP_MORE;
}

/* Appends the next part of a streamed list to `out`: from the shared head while the stream has one, extending it if
 * necessary, and otherwise from the stream's own writer. */
static enum http_pump pump(struct http_stream *s, const struct http_server *server, struct buf *out, size_t budget)
{
    struct list_stream *l = CONTAINER_OF(s, struct list_stream, stream);
    bool is_at_end_of_head = l->head != NULL && l->sent == l->head->body.len;
    if (is_at_end_of_head && !l->head->writer->is_done)
        extend_head(l, server->cache, out, budget);
    if (l->head != NULL)
        return send_head(l, out, budget);
    write_slice(&l->own, l->call, out, budget);
    l->stream.n_bytes = l->own.memory.bytes;
    return l->own.is_done ? HTTP_PUMP_END : HTTP_PUMP_MORE;
}

enum http_outcome http_list_respond(struct http_call *call)
{
    struct http_response *head = call->response;
    if (head->body.failed || head->writer == NULL)
        return HTTP_RESPONDED;
    if (head->writer->is_done && head->body.len <= FIRST_BYTES)
        return HTTP_RESPONDED;
    struct list_stream *l = xmalloc(sizeof(*l));
    call->response = NULL; /* The stream takes over the reference to `head`. */
    http_response_begin(call, head->status, head->type);
    memcpy(call->response->headers, head->headers, sizeof(head->headers));
    call->response->n_headers = head->n_headers;
    *l = (struct list_stream){.stream = {.pump = pump, .free = free_stream}, .call = call, .head = head};
    if (head->total_bytes == NULL) /* It is not in the cache. */
        l->stream.n_bytes = head->body.len + head->writer->memory.bytes;
    call->stream = &l->stream;
    return HTTP_STREAM;
}

void http_list_begin_all(struct http_call *call, const struct http_list_kind *kind)
{
    struct list_writer w = {.kind = kind};
    start_walk(&w, call, NULL);
    write_first(call, &w);
}

enum http_outcome http_list(struct http_call *call, const struct http_list_kind *kind)
{
    http_list_begin_all(call, kind);
    return http_list_respond(call);
}

void http_list_begin(struct http_call *call, const struct http_list_kind *kind, struct service *s)
{
    struct list_writer w = {.kind = kind, .lists_chosen_services = true};
    start_walk(&w, call, s);
    write_first(call, &w);
}

enum http_outcome http_list_service(struct http_call *call, const struct http_list_kind *kind, struct service *s)
{
    http_list_begin(call, kind, s);
    return http_list_respond(call);
}
