/* The control thread appends an entry for each instance change and evicts the oldest when the ring is full. Each
 * watcher requests the changes after the last revision that it has seen.
 *
 *     ring:  [rev 57][rev 58][rev 61][rev 62]      last_evicted = 55
 *              ^first                              changelog_covers is true for 55 and above, false for 54
 *
 * If a change cannot be stored for lack of memory, watchers would not notice the gap. The ring is therefore cleared and
 * last_evicted is advanced, which makes them resynchronize from a snapshot. */
#include "registry/changelog.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"

struct changelog {
    struct change *ring; /* owned, `cap` entries */
    uint32_t cap, first, n;
    uint64_t last_evicted;
};

int changelog_new(uint32_t cap, uint64_t first_revision, struct changelog **out)
{
    struct changelog *c = malloc(sizeof(*c));

    if (c == NULL)
        return ERR_NOMEM;
    *c = (struct changelog){.cap = MAX(cap, 1), .last_evicted = first_revision};
    c->ring = calloc(c->cap, sizeof(*c->ring));
    if (c->ring == NULL) {
        free(c);
        return ERR_NOMEM;
    }
    *out = c;
    return 0;
}

static void drop_oldest(struct changelog *c)
{
    struct change *x = &c->ring[c->first];

    c->last_evicted = x->revision;
    free(x->service);
    spec_unref(x->spec);
    c->first = (c->first + 1) % c->cap;
    c->n--;
}

static void drop_all(struct changelog *c)
{
    while (c->n > 0)
        drop_oldest(c);
}

void changelog_reset(struct changelog *c, uint64_t revision)
{
    drop_all(c);
    c->last_evicted = revision;
}

void changelog_free(struct changelog *c)
{
    if (c == NULL)
        return;
    drop_all(c);
    free(c->ring);
    free(c);
}

void changelog_record(struct changelog *c, const struct effect *x, uint64_t wall_us)
{
    if (x->type != EFFECT_CHANGE || x->u.change.instance == NULL)
        return;
    const char *actor = x->u.change.actor;
    size_t name_size = strlen(x->u.change.service->name) + 1;
    size_t actor_size = 0;
    if (actor != NULL)
        actor_size = strlen(actor) + 1;
    char *strings = malloc(name_size + actor_size);
    if (strings == NULL) {
        changelog_reset(c, x->u.change.revision);
        return;
    }
    struct instance_spec *spec = x->u.change.new_spec;
    if (spec == NULL)
        spec = x->u.change.old_spec;
    if (c->n == c->cap)
        drop_oldest(c);
    struct change *added = &c->ring[(c->first + c->n) % c->cap];
    c->n++;
    *added = (struct change){
        .revision = x->u.change.revision,
        .wall_us = wall_us,
        .kind = x->u.change.kind,
        .old_state = x->u.change.old_state,
        .new_state = x->u.change.new_state,
        .service = strcpy(strings, x->u.change.service->name),
        .spec = spec_ref(spec),
    };
    if (actor != NULL)
        added->actor = strcpy(strings + name_size, actor);
}

/* Returns the change at index `i`, counted from the oldest. */
static const struct change *entry(const struct changelog *c, uint32_t i)
{
    return &c->ring[((uint64_t)c->first + i) % c->cap];
}

const struct change *changelog_after(const struct changelog *c, uint64_t after)
{
    uint32_t low = 0, high = c->n; /* Invariant: revision <= after below `low`, and > after from `high` on. */

    if (c->n == 0 || entry(c, c->n - 1)->revision <= after)
        return NULL;
    if (c->n > 1 && entry(c, c->n - 2)->revision <= after)
        return entry(c, c->n - 1);
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (entry(c, middle)->revision <= after)
            low = middle + 1;
        else
            high = middle;
    }
    return entry(c, low);
}

uint64_t changelog_before(const struct changelog *c, uint32_t n)
{
    if (n >= c->n)
        return c->last_evicted;
    return entry(c, c->n - n - 1)->revision;
}

bool changelog_covers(const struct changelog *c, uint64_t after)
{
    return after >= c->last_evicted;
}

/* ── individual changes ── */

struct change change_present(const struct instance *i, uint64_t wall_us)
{
    return (struct change){.revision = i->revision,
                           .wall_us = wall_us,
                           .old_state = STATE_NONE,
                           .new_state = i->state,
                           .service = (char *)(uintptr_t)i->service->name, /* The string is never modified. */
                           .spec = i->spec};
}
