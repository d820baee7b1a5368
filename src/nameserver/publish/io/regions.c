/* Logs when DNS clients are sent to another region's instances (spillover), and when an instance names an unknown
 * region.
 *
 * An instance may name an unknown region, because the [region] section may be added later or exist on another node. The
 * name is more likely a typo, however, and the instance is then served to clients in all regions. A warning is
 * therefore logged once per unknown name. */
#include "nameserver/publish/io/regions.h"

#include <string.h>

#include "base/log.h"
#include "base/text/nearest.h"

#define REGIONS_UNKNOWN_MAX 32

struct region_log {
    struct regions_module_deps deps;
    const struct config *config;
    char names[REGIONS_UNKNOWN_MAX][REGION_NAME_MAX + 1]; /* Unknown regions that were already logged. */
    size_t n;
};

/* ── unknown regions ── */

/* Records an unknown region name. Returns false if it is already recorded or the list is full. */
static bool record_unknown(struct region_log *u, const char *name)
{
    for (size_t i = 0; i < u->n; i++)
        if (strcmp(u->names[i], name) == 0)
            return false;
    if (u->n == REGIONS_UNKNOWN_MAX)
        return false;
    strcpy(u->names[u->n++], name);
    return true;
}

/* Logs a warning if no region of this name is configured, and it was not logged before. */
static void check_name(struct region_log *s, const char *service, const char *id, const char *name, const char *reason)
{
    const struct config *c = s->config;
    struct nearest near;
    nearest_init(&near, name);
    for (size_t i = 0; i < c->n_regions; i++) {
        if (strcmp(c->regions[i].name, name) == 0)
            return;
        nearest_offer(&near, c->regions[i].name);
    }
    if (!record_unknown(s, name))
        return;
    const char *suggestion = nearest_best(&near);
    const char *last_key = suggestion != NULL ? "did_you_mean" : NULL; /* A NULL key ends the list. */
    log_event(LOG_LEVEL_WARN, "region_unknown", "region", name, "service", service, "id", id, "reason", reason,
              last_key, suggestion, NULL);
}

/* Warns about each region that the instance names, as its own or for an address, but that is not configured. */
static void check_instance(struct region_log *s, const char *service, const struct instance_spec *d)
{
    const struct spec_extra *r = spec_extra(d);
    const char *region = attribute_text(d, ATTRIBUTE_REGION);
    if (region != NULL) {
        check_name(s, service, d->id, region,
                   "the region has no [region NAME] section, so the instance is served to clients of all regions");
    }
    for (size_t i = 0; i < r->n_addresses; i++)
        check_name(s, service, d->id, r->addresses[i].region,
                   "the region has no [region NAME] section, so the instance's ADDR for it is unused");
}

/* Called for each registry change. If regions are configured, warns about unknown ones in the instance's new spec. */
static void on_change(void *self, const struct registry_change *change)
{
    struct region_log *s = self;
    const struct instance_spec *d = change->new_spec;
    if (s->config->n_regions > 0 && d != NULL && change->kind != CHANGE_STATE)
        check_instance(s, change->service->name, d);
}

/* Forgets which unknown regions were logged and, if regions are configured, checks all instances again. */
static void check_all(struct region_log *s)
{
    s->n = 0;
    if (s->config->n_regions == 0)
        return;
    for (struct service *service = registry_each(s->deps.registry, NULL); service != NULL;
         service = registry_each(s->deps.registry, service))
        LIST_FOR_EACH (struct instance, instance, &service->ordered, link)
            check_instance(s, service->name, instance->spec);
}

/* ── spillover ── */

/* Formats the regions that serve this region's clients, local region first: "eu-west 47%, us-east 53%". */
static void write_shares(const struct region_log *s, size_t region, const struct publish_shares *now, struct buf *out)
{
    for (size_t i = 0; i < now->n; i++) {
        size_t k = (region + i) % now->n;
        unsigned percent = spillover_percent(now->shares[region * now->n + k]);
        if (percent > 0)
            buf_printf(out, "%s%s %u%%", out->len > 0 ? ", " : "", publish_region_name(s->deps.publisher, k), percent);
    }
}

static const char *spillover_reason(const struct publish_shares *now, size_t region, bool begins)
{
    if (!begins)
        return "healthy capacity has returned to region_threshold";
    if (now->present[region] < now->expected[region])
        return "healthy capacity is below region_threshold, counting recently removed instances";
    return "healthy capacity is below region_threshold";
}

/* Logs that a service has started or stopped spilling over from a region, which is a zero-based index. */
static void on_spillover(void *self, const struct service *service, size_t region, const struct publish_shares *now)
{
    struct region_log *s = self;
    struct buf shares = {0};
    write_shares(s, region, now, &shares);
    bool begins = publish_has_spillover(service, region);
    log_event(LOG_LEVEL_WARN, begins ? "spillover_started" : "spillover_ended", "service", service->name, "region",
              publish_region_name(s->deps.publisher, region), "served", LOG_NUM(now->served[region]), "registered",
              LOG_NUM(now->present[region]), "expected", LOG_NUM(now->expected[region]), "answered_by",
              buf_cstr(&shares), "reason", spillover_reason(now, region, begins), NULL);
    buf_fini(&shares);
}

/* ── module ── */

void regions_module_start(struct region_log *s, const struct regions_module_deps *deps,
                          const struct module_settings *settings)
{
    s->deps = *deps;
    s->config = settings->config;
    check_all(s);
    publish_on_spillover(deps->publisher, on_spillover, s);
}

/* Returns true if both configurations list the same region names in the same order. */
static bool has_same_regions(const struct config *a, const struct config *b)
{
    if (a->n_regions != b->n_regions)
        return false;
    for (size_t i = 0; i < a->n_regions; i++)
        if (strcmp(a->regions[i].name, b->regions[i].name) != 0)
            return false;
    return true;
}

/* Adopts the new configuration, and checks all instances for unknown regions again if the region names have changed. */
static void reloaded(void *self, const struct module_settings *settings)
{
    struct region_log *s = self;
    bool is_same = has_same_regions(s->config, settings->config);
    s->config = settings->config;
    if (!is_same)
        check_all(s);
}

const struct module regions_module = {
    .size = sizeof(struct region_log),
    .reloaded = reloaded,
    .on_change = on_change,
};
