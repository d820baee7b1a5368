/* TOKEN REMAINS lists what a token was the last to write, and what does not soon end by itself. */
#include <string.h>

#include "api/resp/command_private.h"
#include "api/resp/resp_backend.h"
#include "control/notify/notify.h"

#define SHORT_LEASE_MS 60000

struct remains {
    struct writer *w;
    const struct registry *registry;
    const char *token;
    uint32_t author; /* See drain_author. */
    size_t n;
};

/* Opens the map of an item, unless the list is full. `service` and `id` may be NULL. */
static bool open_item(struct remains *l, const char *kind, const char *service, const char *id)
{
    if (l->n == TOKEN_REMAINS_MAX)
        return false;
    l->n++;
    writer_open_map(l->w, NULL);
    writer_text(l->w, "kind", kind);
    if (service != NULL)
        writer_text(l->w, "service", service);
    if (id != NULL)
        writer_text(l->w, "id", id);
    return true;
}

/* Adds a lasting instance of the token, or its drain of another's. A drain keeps an instance for a day, and an instance
 * on a drained host would return to DNS when the drain is undone. */
static void add_instance(struct remains *l, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    const struct instance_spec *d = i->spec;
    const char *author = spec_token(d);
    bool is_own = author != NULL && strcmp(author, l->token) == 0 && registry_file(l->registry, i) == NULL;
    bool has_long_lease = d->lease_ms == 0 || d->lease_ms > SHORT_LEASE_MS;
    bool lasts = has_long_lease || instance_keeps_drain(i) || i->is_host_drained;
    bool is_listed = is_own ? lasts : (i->drains & DRAIN_AUTHOR) == l->author;

    if (!is_listed || !open_item(l, is_own ? "instance" : "drain", i->service->name, d->id))
        return;
    writer_text(l->w, "address", spec_address(d, address));
    writer_number(l->w, "port", d->port);
    if (is_own)
        writer_number(l->w, "lease_ms", d->lease_ms);
    writer_close_map(l->w);
}

static void add_hold(void *arg, const char *service, const char *id)
{
    struct remains *l = arg;

    if (open_item(l, "hold", service, id))
        writer_close_map(l->w);
}

static void add_override(struct remains *l, const struct override *o)
{
    const char *kind = o->target == OVERRIDE_HOST ? "host_drain" : "override";

    if (strcmp(o->token, l->token) != 0 || !open_item(l, kind, NULL, NULL))
        return;
    override_write_fields(l->w, o);
    writer_close_map(l->w);
}

/* The items are in the order in which to undo them: an instance goes before what keeps it out of DNS, and a silence
 * covers the removals. */
enum command_outcome command_token_remains(struct command_call *call)
{
    const struct command_server *s = call->server;
    const char *token = call->argv[2].text;
    struct resp_backend backend;
    struct notify_silence silence;
    const struct override *o;
    uint64_t cursor = 0;

    if (token[0] == '\0')
        return command_bad_arg(call, 2, "the name of a token");
    struct remains l = {.w = resp_backend_init(&backend, &call->reply),
                        .registry = s->registry,
                        .token = token,
                        .author = drain_author(token)};
    writer_open_array(l.w, NULL);
    for (const struct service *service = registry_each(s->registry, NULL); service != NULL;
         service = registry_each(s->registry, service))
        LIST_FOR_EACH (const struct instance, i, &service->ordered, link)
            add_instance(&l, i);
    registry_each_hold(s->registry, l.author, s->time->now_ms, add_hold, &l);
    while ((o = registry_next_override(s->registry, &cursor)) != NULL)
        add_override(&l, o);
    for (size_t i = 0; s->notify != NULL && notify_silence_at(s->notify, i, &silence); i++)
        if (strcmp(silence.author, token) == 0 && open_item(&l, "silence", silence.service, NULL))
            writer_close_map(l.w);
    writer_close_array(l.w);
    return COMMAND_REPLIED;
}
