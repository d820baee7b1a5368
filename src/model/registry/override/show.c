/* Shows an operator's override to programs and to people. The server and the client share it. */
#include "model/registry/override/override.h"

#include "base/buf.h"
#include "base/writer.h"

/* ── for programs ── */

void override_write_fields(struct writer *w, const struct override *o)
{
    if (o->target == OVERRIDE_HOST)
        writer_text(w, "host", o->host);
    if (o->service[0] != '\0')
        writer_text(w, "service", o->service);
    if (o->id[0] != '\0')
        writer_text(w, "id", o->id);
    if (o->group[0] != '\0')
        writer_text(w, o->target == OVERRIDE_REGION ? "region" : "tag", o->group);

    if (o->target == OVERRIDE_DRAIN)
        writer_bool(w, "draining", true);
    if (o->target == OVERRIDE_SHARE && o->group[0] != '\0') /* The deletion of a share has only the service. */
        writer_number(w, "share", o->share);
    if (o->has_weight)
        writer_number(w, "weight", o->weight);
    if (o->has_priority)
        writer_number(w, "priority", o->priority);
    if (o->has_answer)
        writer_text(w, "answer", answer_mode_names[o->answer]);
    if (o->has_reason)
        writer_text(w, "reason", o->reason);
}

void override_write_origin(struct writer *w, const struct override *o)
{
    if (override_has_origin(o) && o->token[0] != '\0')
        writer_text(w, "author", o->token);
    if (o->time_s != 0)
        writer_number(w, "time_us", o->time_s * 1000000);
}

const char *override_event_name(const struct override *o, bool is_deleted)
{
    if (o->target == OVERRIDE_HOST)
        return is_deleted ? "host_undrained" : "host_drained";
    if (o->target == OVERRIDE_TAG)
        return is_deleted ? "tag_undrained" : "tag_drained";
    if (o->target == OVERRIDE_REGION)
        return is_deleted ? "region_undrained" : "region_drained";
    if (o->target == OVERRIDE_SHARE)
        return is_deleted ? "share_reset" : "share_set";
    return is_deleted ? "override_reset" : "override_set";
}

/* ── for people ── */

static void describe_target(const struct override *o, struct buf *out)
{
    if (o->target == OVERRIDE_HOST)
        buf_printf(out, "the host %s", o->host);
    else if (o->target == OVERRIDE_DRAIN)
        buf_printf(out, "the instance %s", o->id);
    else
        buf_printf(out, "the %s %s", o->target == OVERRIDE_REGION ? "region" : "tag", o->group);
    if (o->service[0] != '\0')
        buf_printf(out, " of %s", o->service);
}

void override_describe(const struct override *o, const char *when, struct buf *out)
{
    describe_target(o, out);
    if (o->target == OVERRIDE_SHARE)
        buf_printf(out, " has a share of %u%%", o->share);
    else
        buf_puts(out, " is drained");

    bool has_author = o->token[0] != '\0';
    if (has_author && o->time_s != 0)
        buf_printf(out, " (by %s, %s)", o->token, when);
    else if (has_author)
        buf_printf(out, " (by %s)", o->token);
    else if (o->time_s != 0)
        buf_printf(out, " (%s)", when);
    if (o->reason[0] != '\0')
        buf_printf(out, ": %s", o->reason);
}

static const char *plural_of(uint32_t n)
{
    return n == 1 ? "" : "s";
}

void share_effect_describe(const struct share_effect *effect, const char *tag, struct buf *out)
{
    if (effect->region != NULL)
        buf_printf(out, "in %s, ", effect->region);
    if (effect->n_tagged + effect->n_others == 0) {
        buf_puts(out, "no instance is served");
        return;
    }
    buf_printf(out, "the tag %s gets %u%% on %u instance%s, and %u%% goes to %u other%s", tag, effect->percent,
               effect->n_tagged, plural_of(effect->n_tagged), 100 - effect->percent, effect->n_others,
               plural_of(effect->n_others));
}
