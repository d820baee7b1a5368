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

#include "registry/setting/value.h"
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

/* Evicts the oldest change and records its revision, so that readers who still need it resynchronize. The changelog
 * must not be empty. */
static void drop_oldest(struct changelog *c)
{
    struct change *x = &c->ring[c->first];

    c->last_evicted = x->revision;
    free(x->service);
    free(x->setting);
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

/* Appends a change that has only its revision, time, service and actor. Returns NULL if out of memory. A full ring
 * drops its oldest change. */
static struct change *append(struct changelog *c, uint64_t revision, uint64_t wall_us, const char *service,
                             const char *actor)
{
    size_t service_size = strlen(service) + 1;
    size_t actor_size = actor != NULL ? strlen(actor) + 1 : 0;
    char *strings = malloc(service_size + actor_size);
    if (strings == NULL)
        return NULL;
    if (c->n == c->cap)
        drop_oldest(c);
    struct change *change = &c->ring[(c->first + c->n) % c->cap];
    c->n++;
    *change = (struct change){.revision = revision, .wall_us = wall_us, .service = strcpy(strings, service)};
    if (actor != NULL)
        change->actor = strcpy(strings + service_size, actor);
    return change;
}

/* Appends the change of an instance. If memory runs out, it clears the changelog, so that readers resynchronize. */
static void record_instance(struct changelog *c, const struct effect *x, uint64_t wall_us)
{
    struct change *change = append(c, x->u.change.revision, wall_us, x->u.change.service->name, x->u.change.actor);
    if (change == NULL) {
        changelog_reset(c, x->u.change.revision);
        return;
    }
    change->kind = x->u.change.kind;
    change->old_state = x->u.change.old_state;
    change->new_state = x->u.change.new_state;
    change->spec = spec_ref(x->u.change.new_spec != NULL ? x->u.change.new_spec : x->u.change.old_spec);
}

/* Appends the change of a setting. If memory runs out, it clears the changelog, so that readers resynchronize. */
static void record_setting(struct changelog *c, const struct setting_change *x, uint64_t wall_us)
{
    char service[SERVICE_NAME_MAX + 1];
    struct change *change = append(c, x->revision, wall_us, setting_service(x->setting, service), x->actor);
    if (change != NULL)
        change->setting = setting_copy(x->setting);
    if (change == NULL || change->setting == NULL)
        changelog_reset(c, x->revision);
}

void changelog_record(struct changelog *c, const struct effect *x, uint64_t wall_us)
{
    if (x->type == EFFECT_SETTING)
        record_setting(c, &x->u.setting, wall_us);
    else if (x->type == EFFECT_CHANGE && x->u.change.instance != NULL)
        record_instance(c, x, wall_us);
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
