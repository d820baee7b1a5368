/* Handles TOKEN REMAINS and TOKEN LEASES, the commands that show the effects of revoking an access token.
 *
 * TOKEN REMAINS lists the items that a token was the last to write and that do not soon end by themselves.
 * TOKEN LEASES lists the instances that need its secret to stay registered. */
#include <string.h>

#include "api/resp/command_private.h"
#include "api/resp/resp_backend.h"
#include "base/text/cstr.h"
#include "control/notify/notify.h"

#define SHORT_LEASE_MS 60000

struct remains {
    struct writer *w;
    const struct registry *registry;
    const char *token;
    const struct stored_token *stored; /* NULL unless the store has that name */
    uint32_t author;                   /* See drain_author. */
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

/* Returns whether the token's name has registered the instance, with its latest secret or an earlier one. */
static bool is_own(const struct remains *l, const struct instance *i)
{
    struct registrant by;
    if (registry_file(l->registry, i) != NULL || !spec_registrant(i->spec, &by))
        return false;
    if (cstr_equal(spec_token(i->spec), l->token)) /* A restore keeps the author, but has its own credential. */
        return true;
    if (by.credential == NULL)
        return strcmp(by.name, l->token) == 0;
    if (l->stored == NULL) /* The secret of a configured token is forgotten with it. */
        return false;
    return registrant_is(&by, l->token, l->stored->hash) || token_had_hash(l->stored, by.credential, CREDENTIAL_LEN);
}

/* Returns whether an instance of a revoked token can outlast a minute. */
static bool may_last(const struct instance *i)
{
    if (i->spec->lease_ms == 0 || i->spec->lease_ms > SHORT_LEASE_MS)
        return true;
    if (attribute_count(i->spec, ATTRIBUTE_HOLDER) == 0) /* The renewals of any client keep it. */
        return true;
    /* A drain keeps it for a day, and on a drained host it would return to DNS when the drain is undone. */
    return instance_keeps_drain(i) || i->maintenance != 0;
}

/* Adds an instance of the token, or else its drain of another's. */
static void add_instance(struct remains *l, const struct instance *i, bool is_drain)
{
    char address[ADDRESS_TEXT_MAX];

    if (!open_item(l, is_drain ? "drain" : "instance", i->service->name, i->spec->id))
        return;
    writer_text(l->w, "address", spec_address(i->spec, address));
    writer_number(l->w, "port", i->spec->port);
    if (!is_drain)
        writer_number(l->w, "lease_ms", i->spec->lease_ms);
    writer_close_map(l->w);
}

static void add_if_left(struct remains *l, const struct instance *i)
{
    if (is_own(l, i)) {
        if (may_last(i))
            add_instance(l, i, false);
    } else if ((i->drains & DRAIN_AUTHOR) == l->author) {
        add_instance(l, i, true);
    }
}

static void add_if_leased(struct remains *l, const struct instance *i)
{
    if (i->spec->lease_ms != 0 && i->verdict.state != STATE_LOST && is_own(l, i))
        add_instance(l, i, false);
}

static void add_instances(struct remains *l, void (*add)(struct remains *l, const struct instance *i))
{
    for (const struct service *s = registry_each(l->registry, NULL); s != NULL; s = registry_each(l->registry, s))
        LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
            add(l, i);
}

static void add_hold(void *arg, const char *service, const char *id)
{
    struct remains *l = arg;

    if (open_item(l, "hold", service, id))
        writer_close_map(l->w);
}

static void add_override(struct remains *l, const struct override *o)
{
    static const char *const kinds[] = {
        [OVERRIDE_INSTANCE] = "override", [OVERRIDE_SERVICE] = "override",    [OVERRIDE_HOST] = "host_drain",
        [OVERRIDE_TAG] = "tag_drain",     [OVERRIDE_REGION] = "region_drain", [OVERRIDE_SHARE] = "share",
    };

    if (strcmp(o->token, l->token) != 0 || !open_item(l, kinds[o->target], NULL, NULL))
        return;
    override_write_fields(l->w, o);
    writer_close_map(l->w);
}

/* The items are in the order in which to undo them: an instance goes before what keeps it out of DNS, and a silence
 * covers the removals. */
static void add_remains(struct remains *l, const struct command_server *s)
{
    struct notify_silence silence;
    const struct override *o;
    uint64_t cursor = 0;

    add_instances(l, add_if_left);
    registry_each_hold(s->registry, l->author, s->time->now_ms, add_hold, l);
    while ((o = registry_next_override(s->registry, &cursor)) != NULL)
        add_override(l, o);
    for (size_t i = 0; s->notify != NULL && notify_silence_at(s->notify, i, &silence); i++)
        if (strcmp(silence.author, l->token) == 0 && open_item(l, "silence", silence.service, NULL))
            writer_close_map(l->w);
}

enum command_outcome command_token_remains(struct command_call *call)
{
    const struct command_server *s = call->server;
    const char *token = call->argv[2].text;
    struct resp_backend backend;

    if (token[0] == '\0')
        return command_bad_arg(call, 2, "the name of a token");
    struct remains l = {.w = resp_backend_init(&backend, &call->reply),
                        .registry = s->registry,
                        .token = token,
                        .stored = registry_token(s->registry, token),
                        .author = drain_author(token)};
    writer_open_array(l.w, NULL);
    if (command_is(&call->argv[1], "LEASES"))
        add_instances(&l, add_if_leased);
    else
        add_remains(&l, s);
    writer_close_array(l.w);
    return COMMAND_REPLIED;
}
