/* Sessions make instances expire soon after the connection that registered them closes.
 *
 * The first REGISTER with SESSION creates the session, and each committed one binds its instance to it. When the
 * connection closes, the leases of these instances are shortened to the session grace period.
 *
 * A registration that is still pending at the close is shortened when it commits. A session with many instances is
 * processed in batches by later EVENT_TIME steps. An instance that is renewed before its batch was renewed after the
 * close, so it keeps its full lease. */
#include "registry/private.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/must.h"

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

static struct session *session_make(struct registry *r, uint64_t id)
{
    struct session *s = calloc(1, sizeof(*s));
    if (s == NULL)
        return NULL;
    s->id = id;
    list_init(&s->link);
    list_init(&s->ties);
    map_insert(&r->sessions, &s->node, session_hash(r, id));
    return s;
}

int tie_new(struct registry *r, uint64_t session, struct tie **out)
{
    struct tie *t = calloc(1, sizeof(*t));
    if (t == NULL)
        return ERR_NOMEM;
    list_init(&t->link);
    t->session = session_find(r, session);
    if (t->session == NULL)
        t->session = session_make(r, session);
    if (t->session == NULL) {
        free(t);
        return ERR_NOMEM;
    }
    t->session->n_ties++;
    *out = t;
    return 0;
}

void tie_free(struct registry *r, struct tie *t)
{
    if (t == NULL)
        return;
    struct session *s = t->session;
    list_remove(&t->link);
    if (list_is_empty(&s->ties))
        list_remove(&s->link); /* No leases remain to shorten, but pending operations may have bindings. */
    free(t);
    must(s->n_ties > 0);
    if (--s->n_ties > 0)
        return;
    if (!s->is_closed)
        map_remove(&r->sessions, &s->node);
    free(s);
}

void entry_untie(struct registry *r, struct entry *e)
{
    tie_free(r, e->tie);
    e->tie = NULL;
}

void entry_tie(struct registry *r, struct entry *e, struct tie **t)
{
    entry_untie(r, e);
    if (*t == NULL || tie_is_closed(*t))
        return;
    e->tie = *t;
    *t = NULL;
    e->tie->entry = e;
    list_push(&e->tie->session->ties, &e->tie->link);
}

/* ── closing sessions ── */

static void cut(struct registry *r, struct entry *e, uint64_t cut_ms, uint64_t now_ms, struct effects *out)
{
    uint64_t old = e->pub.deadline_ms;
    entry_untie(r, e);
    if (cut_ms >= old)
        return;
    e->pub.deadline_ms = cut_ms;
    e->is_cut = true;
    lease_changed(out, e, old);
    entry_arm(r, e, now_ms);
}

int sessions_cut(struct registry *r, uint32_t max, uint64_t now_ms, struct effects *out)
{
    uint32_t n = 0;
    for (; n < max && !list_is_empty(&r->closing); n++) {
        struct session *s = CONTAINER_OF(r->closing.next, struct session, link);
        if (effects_reserve(out, 1, 0) != 0)
            return n > 0 ? (int)n : ERR_NOMEM;
        struct tie *t = CONTAINER_OF(s->ties.next, struct tie, link);
        cut(r, t->entry, s->cut_ms, now_ms, out);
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
    s->cut_ms = now_ms + r->options.session_grace_ms;
    if (!list_is_empty(&s->ties))
        list_push(&r->closing, &s->link);
    rc = sessions_cut(r, r->options.expiry_slice, now_ms, out);
    must(rc >= 0); /* One effect was reserved above, and later steps handle any remaining leases. */
    return 0;
}
