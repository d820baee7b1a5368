#include "api/explain/steering.h"

#include <ctype.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/duration.h"

static void describe(const struct render_context *context, const struct override *o, struct buf *out)
{
    char age[DURATION_TEXT_MAX], when[DURATION_TEXT_MAX + sizeof(" ago")];
    snprintf(when, sizeof(when), "%s ago", duration_format_approx(render_age_ms(context, o->time_s * 1000000), age));
    override_describe(o, when, out);
}

const char *steering_describe_drains(const struct render_context *context, const struct instance *i, char *out,
                                     size_t size)
{
    struct instance_drains drains;
    struct buf text = {0};
    instance_list_drains(i, &drains);
    for (size_t k = 0; k < drains.n; k++)
        describe(context, drains.items[k], buf_separate(&text, "; "));
    snprintf(out, size, "%s", buf_cstr(&text));
    buf_fini(&text);
    return out;
}

/* Frees the text, which must not be empty. */
static void write_as_sentence(struct writer *w, struct buf *text)
{
    text->data[0] = (uint8_t)toupper(text->data[0]);
    buf_putc(text, '.');
    writer_text(w, NULL, buf_cstr(text));
    buf_fini(text);
}

static void write_sentence(struct writer *w, const struct render_context *context, const struct override *o)
{
    struct buf text = {0};
    describe(context, o, &text);
    write_as_sentence(w, &text);
}

struct effect_writer {
    struct writer *w;
    const char *tag;
};

static void write_effect(void *arg, const struct share_effect *effect)
{
    const struct effect_writer *to = arg;
    struct buf text = {0};
    share_effect_describe(effect, to->tag, &text);
    write_as_sentence(to->w, &text);
}

void steering_write_sentences(struct writer *w, const struct render_context *context, const struct service *s)
{
    if (s->share != NULL) {
        write_sentence(w, context, s->share);
        service_each_share_effect(s, write_effect, &(struct effect_writer){w, s->share->group});
    }

    uint64_t cursor = 0;
    for (const struct override *o; (o = registry_next_override(context->registry, &cursor)) != NULL;) {
        bool is_group_drain = o->target == OVERRIDE_TAG || o->target == OVERRIDE_REGION;
        if (is_group_drain && label_equal(o->service, s->folded))
            write_sentence(w, context, o);
    }
}
