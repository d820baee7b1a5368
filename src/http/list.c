/* A list stream uses a registry cursor, which stays valid while services and instances are added and removed. */
#include "http/list.h"

#include <stdlib.h>

struct list_stream {
    struct http_stream stream;
    struct http_call *call;
    const struct http_list_kind *kind;
    struct registry_cursor walk;
    struct json json;
    bool has_begun, is_done, is_one_service;
};

static void free_list(struct http_stream *s)
{
    struct list_stream *l = CONTAINER_OF(s, struct list_stream, stream);
    registry_walk_end(&l->walk);
    free(l);
}

/* Writes the next instance of the current service, or advances to the next service. */
static void write_next(struct list_stream *l)
{
    struct instance *i = l->kind->instance != NULL ? registry_walk_instance(&l->walk) : NULL;
    if (i != NULL) {
        l->kind->instance(l->call, &l->json, i);
        return;
    }
    struct service *s = l->is_one_service ? NULL : registry_walk_service(&l->walk);
    l->is_done = s == NULL;
    if (s == NULL)
        return;
    if ((s->n_registered == 0 && !l->kind->has_empty) || !http_is_allowed(l->call, RIGHT_READ, s->name))
        registry_walk_skip(&l->walk);
    else if (l->kind->service != NULL)
        l->kind->service(l->call, &l->json, s);
}

#define STEPS_MAX 1024         /* services and instances per pump call, including those without output */
#define COST_MAX  (512 * 1024) /* http_call.filter_cost per pump call */

static enum http_pump pump(struct http_stream *s, const struct http_server *server, bool is_timed_out, struct buf *out,
                           size_t budget)
{
    struct list_stream *l = CONTAINER_OF(s, struct list_stream, stream);
    size_t end = out->len + budget;
    l->json.out = out;
    if (!l->has_begun) {
        l->has_begun = true;
        json_open(&l->json, NULL, l->kind->bracket);
        if (l->kind->first != NULL)
            l->kind->first(l->call, &l->json);
    }
    l->call->filter_cost = 0;
    for (size_t n = 0;
         !l->is_done && !out->failed && out->len < end && n < STEPS_MAX && l->call->filter_cost < COST_MAX; n++)
        write_next(l);
    if (!l->is_done)
        return HTTP_PUMP_MORE;
    if (l->kind->last != NULL)
        l->kind->last(l->call, &l->json);
    json_close(&l->json, l->kind->bracket == '[' ? ']' : '}');
    return HTTP_PUMP_END;
}

enum http_outcome http_list(struct http_call *call, const struct http_list_kind *kind, struct service *only)
{
    struct list_stream *l = calloc(1, sizeof(*l));
    if (l == NULL) {
        http_response_unref(call->response);
        call->response = NULL;
        return HTTP_RESPONDED;
    }
    l->stream = (struct http_stream){.pump = pump, .free = free_list};
    l->call = call;
    l->kind = kind;
    l->json = json_begin(NULL, http_param(call, "pretty") != NULL);
    l->is_one_service = only != NULL;
    registry_walk(call->server->deps->registry, only, &l->walk);
    call->stream = &l->stream;
    return HTTP_STREAM;
}
