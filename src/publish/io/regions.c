/* An instance may say any region: its section may come later, or be another node's. So an unknown one is not refused;
 * but it is most likely misspelled, and its clients are then those of all regions. One line for each name says so,
 * whoever uses it. */
#include "publish/io/regions.h"

#include <string.h>

#include "base/log.h"
#include "base/nearest.h"
#include "daemon/server.h"

/* ── names ── */

/* Remembers the name; false: it was there, or there are too many. */
static bool note(struct unknown_regions *u, const char *name)
{
    for (size_t i = 0; i < u->n; i++)
        if (strcmp(u->names[i], name) == 0)
            return false;
    if (u->n == REGIONS_UNKNOWN_MAX)
        return false;
    strcpy(u->names[u->n++], name);
    return true;
}

static void look_at_name(struct server *s, const char *service, const char *id, const char *name, const char *so)
{
    const struct config *c = s->inputs->config;
    struct nearest near;
    nearest_init(&near, name);
    for (size_t i = 0; i < c->n_regions; i++) {
        if (strcmp(c->regions[i].name, name) == 0)
            return;
        nearest_offer(&near, c->regions[i].name);
    }
    if (note(&s->unknown_regions, name)) {
        const char *meant = nearest_best(&near);
        log_event(LOG_LEVEL_WARN, "region_unknown", "region", name, "service", service, "id", id, "why", so,
                  meant != NULL ? "did_you_mean" : NULL, meant, NULL);
    }
}

static void look_at(struct server *s, const char *service, const struct description *d)
{
    const struct description_extra *r = description_extra(d);
    const char *region = attribute_text(d, ATTRIBUTE_REGION);
    if (region != NULL) {
        look_at_name(s, service, d->id, region,
                     "it has no section [region NAME]: clients of all regions get the instance");
    }
    for (size_t i = 0; i < r->n_addresses; i++) {
        look_at_name(s, service, d->id, r->addresses[i].region,
                     "it has no section [region NAME]: nobody gets its ADDR");
    }
}

void regions_change(struct server *s, const struct effect *change)
{
    const struct description *d = change->u.change.new_desc;
    if (s->inputs->config->n_regions > 0 && d != NULL && change->u.change.kind != CHANGE_STATE)
        look_at(s, change->u.change.service->name, d);
}

void regions_look(struct server *s)
{
    s->unknown_regions.n = 0;
    if (s->inputs->config->n_regions == 0)
        return;
    for (struct service *of = registry_each(s->registry, NULL); of != NULL; of = registry_each(s->registry, of))
        for (struct list *at = of->ordered.next; at != &of->ordered; at = at->next)
            look_at(s, of->name, CONTAINER_OF(at, struct instance, link)->desc);
}

/* ── who spills over ── */

/* "eu-west 47%, us-east 53%": whose instances the region's clients get, their own first. */
static void write_shares(const struct server *s, size_t region, const struct publish_shares *now, struct buf *out)
{
    for (size_t i = 0; i < now->n; i++) {
        size_t k = (region + i) % now->n;
        unsigned percent = spill_percent(now->shares[region * now->n + k]);
        if (percent > 0)
            buf_printf(out, "%s%s %u%%", out->len > 0 ? ", " : "", publish_region_name(s->publisher, k), percent);
    }
}

static const char *why(const struct publish_shares *now, size_t region, bool begins)
{
    if (!begins)
        return "region_threshold is reached again";
    return now->present[region] < now->expected[region] ? "below region_threshold, with what the region has lost lately"
                                                        : "below region_threshold";
}

void regions_spilled(void *server, const struct service *service, size_t region, const struct publish_shares *now)
{
    struct server *s = server;
    struct buf shares;
    buf_init(&shares, 0);
    write_shares(s, region, now, &shares);
    bool begins = publish_is_spilling(service, region);
    log_event(LOG_LEVEL_WARN, begins ? "spill_began" : "spill_ended", "service", service->name, "region",
              publish_region_name(s->publisher, region), "served", LOG_NUM(now->served[region]), "registered",
              LOG_NUM(now->present[region]), "expected", LOG_NUM(now->expected[region]), "answered_by",
              buf_cstr(&shares), "why", why(now, region, begins), NULL);
    buf_fini(&shares);
}
