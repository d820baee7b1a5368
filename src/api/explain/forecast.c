#include "api/explain/forecast.h"

#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "model/registry/served.h"

#define TAGS_MAX  16 /* Each costs some passes over the service. */
#define NAMED_MAX 3  /* instances in a sentence */

struct instance_array {
    const struct instance **items;
    size_t n;
};

/* The instances of a service, divided by a drain. */
struct division {
    const struct service *service;
    struct instance_array taken, left;
};

/* What one name will have. */
struct forecast {
    const char *tag; /* NULL for the service's own name */
    uint32_t n_served, n_up;
    const char *ids[NAMED_MAX]; /* of the first that are served */
    bool may_fail_over;
};

/* ── the choice of a name ── */

static bool is_member(const struct instance *i, const char *tag)
{
    for (size_t k = 0; tag != NULL && k < i->spec->n_tags; k++)
        if (label_equal(i->spec->more->tags[k], tag))
            return true;
    return tag == NULL;
}

static void count_members(struct name_tally *tally, struct instance_array all, const char *tag)
{
    for (size_t k = 0; k < all.n; k++) {
        const struct instance *i = all.items[k];
        if (!is_member(i, tag))
            continue;
        name_count(tally, i->spec, instance_finding(i), 1);
        if (instance_grade(i) == GRADE_UP)
            tally->up_priority = MIN(tally->up_priority, instance_priority(i));
    }
}

static struct forecast choose_among(struct instance_array all, const char *tag, struct served_name name)
{
    struct forecast result = {.tag = tag};
    for (size_t k = 0; k < all.n; k++) {
        const struct instance *i = all.items[k];
        if (!is_member(i, tag) || !served_rules[instance_reason(i, name)].is_in_name)
            continue;
        if (result.n_served < NAMED_MAX)
            result.ids[result.n_served] = i->spec->id;
        result.n_served++;
        result.n_up += instance_grade(i) == GRADE_UP;
    }
    return result;
}

/* Returns false if the name has none of the instances that the drain takes. */
static bool forecast_name(const struct division *d, const char *tag, struct forecast *out)
{
    struct name_tally after = {.up_priority = UINT16_MAX};
    count_members(&after, d->left, tag);
    struct name_tally before = after;
    count_members(&before, d->taken, tag);
    if (choose_among(d->taken, tag, served_name_from(&before, d->service)).n_served == 0)
        return false;

    *out = choose_among(d->left, tag, served_name_from(&after, d->service));
    bool has_at_best_last_resorts = after.n[GRADE_UP] == 0 && after.n[GRADE_DOUBTFUL] == 0;
    out->may_fail_over = has_at_best_last_resorts && d->service->policy.failover[0] != 0;
    return true;
}

/* ── output ── */

static void describe_ids(const struct forecast *f, struct buf *out)
{
    for (size_t k = 0; k < MIN(f->n_served, NAMED_MAX); k++)
        buf_printf(out, "%s%s", k > 0 ? ", " : "", f->ids[k]);
    if (f->n_served > NAMED_MAX)
        buf_printf(out, " and %u more", f->n_served - NAMED_MAX);
}

static void describe(const struct forecast *f, const char *name, struct buf *out)
{
    if (f->n_up > 0) {
        buf_printf(out, "%s will have %u healthy instance%s.", name, f->n_up, f->n_up == 1 ? "" : "s");
    } else if (f->n_served > 0) {
        buf_printf(out, "%s will have only ", name);
        describe_ids(f, out);
        buf_printf(out, ", which %s failing or doubtful.", f->n_served == 1 ? "is" : "are");
    } else {
        buf_printf(out, "%s will have no instance.", name);
    }
    if (f->may_fail_over)
        buf_puts(out, " A failover cluster may answer instead.");
}

static void write_name(struct writer *w, const struct division *d, const char *tag)
{
    struct forecast f;
    if (!forecast_name(d, tag, &f))
        return;

    struct buf name = {0}, text = {0};
    buf_puts(&name, tag != NULL ? tag : "");
    buf_puts(buf_separate(&name, "."), d->service->name);
    describe(&f, buf_cstr(&name), &text);

    writer_open_map(w, NULL);
    writer_text(w, "name", buf_cstr(&name));
    writer_number(w, "served", f.n_served);
    writer_number(w, "up", f.n_up);
    writer_text(w, "text", buf_cstr(&text));
    writer_close_map(w);
    buf_fini(&name);
    buf_fini(&text);
}

/* ── the names of a service ── */

struct tag_set {
    const char *items[TAGS_MAX];
    size_t n;
};

static void add_tag(struct tag_set *tags, const char *tag)
{
    for (size_t k = 0; k < tags->n; k++)
        if (label_equal(tags->items[k], tag))
            return;
    if (tags->n < TAGS_MAX)
        tags->items[tags->n++] = tag;
}

/* A tag with symbols, such as key=value, is metadata. The drained tag is meant to become empty. */
static bool is_worth_a_forecast(const char *tag, const char *drained_tag)
{
    bool is_host_name = tag_is_name(tag) && !tag_has_symbol(tag);
    bool is_drained = drained_tag != NULL && label_equal(tag, drained_tag);
    return is_host_name && !is_drained;
}

/* The tags from checks come first, so that the limit never hides a role such as primary. */
static struct tag_set tags_of(struct instance_array all, const char *drained_tag)
{
    struct tag_set tags = {.n = 0};
    for (size_t k = 0; k < all.n; k++) {
        const struct instance_spec *spec = all.items[k]->spec;
        for (size_t at = spec_n_registered_tags(spec); at < spec->n_tags; at++)
            add_tag(&tags, spec->more->tags[at]);
    }
    for (size_t k = 0; k < all.n && tags.n < TAGS_MAX; k++) {
        const struct instance_spec *spec = all.items[k]->spec;
        for (size_t at = 0; at < spec_n_registered_tags(spec); at++)
            if (is_worth_a_forecast(spec->more->tags[at], drained_tag))
                add_tag(&tags, spec->more->tags[at]);
    }
    return tags;
}

void forecast_write(struct writer *w, const struct service *s, struct drain_selection drain)
{
    struct division d = {.service = s};
    d.taken.items = xcalloc(s->n_registered + 1, sizeof(const struct instance *));
    d.left.items = xcalloc(s->n_registered + 1, sizeof(const struct instance *));
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        struct instance_array *side = drain.takes(drain.arg, i) ? &d.taken : &d.left;
        side->items[side->n++] = i;
    }

    write_name(w, &d, NULL);
    const struct tag_set tags = tags_of(d.taken, drain.tag);
    for (size_t k = 0; k < tags.n; k++)
        write_name(w, &d, tags.items[k]);
    free(d.taken.items);
    free(d.left.items);
}
