/* Sessions make instances expire soon after the connection that registered them closes.
 *
 * The first REGISTER with SESSION creates the session, and each committed one binds its instance to it. When the
 * connection closes, the leases of these instances are shortened to the session grace period.
 *
 * A registration that is still pending at the close is shortened when it commits. A session with many instances is
 * processed in batches by later EVENT_TIME steps. An instance that is renewed before its batch was renewed after the
 * close, so it keeps its full lease. */
#include "model/registry/lease/session.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/must.h"
#include "model/registry/emit.h"
#include "model/registry/entry.h"
#include "model/registry/lease/timer.h"
#include "model/registry/private.h"

static uint64_t session_hash(const struct registry *r, uint64_t id)
{
    return hash_mix(id ^ r->key, UINT64_C(0xd6e8feb86659fd93));
}

static struct session *session_find(const struct registry *r, uint64_t id)
{
    MAP_FOR_EACH_HASH (struct session, session, &r->sessions, node, session_hash(r, id))
        if (session->id == id)
            return session;
    return NULL;
}

static struct session *session_create(struct registry *r, uint64_t id)
{
    struct session *s = calloc(1, sizeof(*s));
    if (s == NULL)
        return NULL;
    s->id = id;
    list_init(&s->link);
    list_init(&s->bindings);
    map_insert(&r->sessions, &s->node, session_hash(r, id));
    return s;
}

int binding_new(struct registry *r, uint64_t session, struct binding **out)
{
    struct binding *binding = calloc(1, sizeof(*binding));
    if (binding == NULL)
        return ERR_NOMEM;
    list_init(&binding->link);
    binding->session = session_find(r, session);
    if (binding->session == NULL)
        binding->session = session_create(r, session);
    if (binding->session == NULL) {
        free(binding);
        return ERR_NOMEM;
    }
    binding->session->n_bindings++;
    *out = binding;
    return 0;
}

void binding_free(struct registry *r, struct binding *binding)
{
    if (binding == NULL)
        return;
    struct session *s = binding->session;
    list_remove(&binding->link);
    if (list_is_empty(&s->bindings))
        list_remove(&s->link); /* No leases remain to shorten, but pending operations may have bindings. */
    free(binding);
    must(s->n_bindings > 0);
    s->n_bindings--;
    if (s->n_bindings > 0)
        return;
    if (!s->is_closed)
        map_remove(&r->sessions, &s->node);
    free(s);
}

void entry_unbind(struct registry *r, struct entry *e)
{
    binding_free(r, e->binding);
    e->binding = NULL;
}

void entry_bind(struct registry *r, struct entry *e, struct binding **binding)
{
    entry_unbind(r, e);
    if (*binding == NULL || binding_is_closed(*binding))
        return;
    e->binding = *binding;
    *binding = NULL;
    e->binding->entry = e;
    list_push(&e->binding->session->bindings, &e->binding->link);
}

/* ── closing sessions ── */

/* Unbinds an instance from its closed session, and moves its deadline to `expiry_ms` if that is earlier. */
static void shorten_lease(struct registry *r, struct entry *e, uint64_t expiry_ms, uint64_t now_ms, struct effects *out)
{
    uint64_t old = e->pub.deadline_ms;
    entry_unbind(r, e);
    if (expiry_ms >= old)
        return;
    e->pub.deadline_ms = expiry_ms;
    e->is_shortened = true;
    lease_changed(out, e, old);
    entry_arm(r, e, now_ms);
}

int sessions_shorten_leases(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out)
{
    uint32_t n = 0;
    for (; n < max && !list_is_empty(&r->closing); n++) {
        struct session *s = CONTAINER_OF(r->closing.next, struct session, link);
        int rc = effects_reserve(out, 1, 0);
        if (rc != 0 && n == 0)
            return rc;
        if (rc != 0)
            break;
        struct binding *binding = CONTAINER_OF(s->bindings.next, struct binding, link);
        shorten_lease(r, binding->entry, s->expiry_ms, now_ms, out);
    }
    return (int)n;
}

int session_closed_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct session *s = session_find(r, ev->u.closed.session);
    if (s == NULL)
        return 0;
    int rc = effects_reserve(out, 1, 0);
    if (rc != 0)
        return rc;
    map_remove(&r->sessions, &s->node);
    s->is_closed = true;
    s->expiry_ms = now_ms + r->options.session_grace_ms;
    if (!list_is_empty(&s->bindings))
        list_push(&r->closing, &s->link);
    rc = sessions_shorten_leases(r, r->options.expiry_slice, now_ms, out);
    must(rc >= 0); /* One effect was reserved above, and later steps handle any remaining leases. */
    return 0;
}
