#include "cli/list/steering.h"

#include <string.h>

#include "base/text/cstr.h"
#include "cli/overrides.h"

/* Appends `text` as a line, and frees it. */
static void append_line(const struct steering_lines *lines, struct buf *text, struct buf *out)
{
    buf_puts(out, cstr_or_empty(lines->indent));
    screen_text(out, buf_cstr(text));
    buf_putc(out, '\n');
    buf_fini(text);
}

static void append_effects(struct steering_lines *lines, const struct reply *effects, const char *tag)
{
    for (size_t k = 0; k < effects->n; k++) {
        const struct share_effect effect = share_effect_from_reply(&effects->items[k]);
        struct buf text = {0};
        buf_puts(&text, "  ");
        share_effect_describe(&effect, tag, &text);
        append_line(lines, &text, &lines->text);
    }
}

void steering_add(struct steering_lines *lines, const struct reply *item)
{
    struct override o;
    if (override_from_reply(item, &o, NULL) != 0 || !override_has_origin(&o))
        return;
    struct buf when = {0}, text = {0}, line = {0};
    screen_time(&when, (int64_t)o.time_s * 1000000, true);
    override_describe(&o, buf_cstr(&when), &text);
    append_line(lines, &text, &line);

    bool is_new = strstr(buf_cstr(&lines->text), buf_cstr(&line)) == NULL;
    if (is_new && lines->n++ < lines->max) {
        buf_puts(&lines->text, buf_cstr(&line));
        append_effects(lines, reply_field_list(item, "effects"), o.group);
    }
    buf_fini(&when);
    buf_fini(&line);
}

void steering_add_instance(struct steering_lines *lines, const struct reply *instance)
{
    const struct reply *drains = reply_field_list(instance, "drains");
    for (size_t k = 0; k < drains->n; k++)
        steering_add(lines, &drains->items[k]);
}

void steering_end(struct steering_lines *lines, struct buf *out)
{
    buf_puts(out, buf_cstr(&lines->text));
    if (lines->n > lines->max)
        buf_printf(out, "%sand more; run `rollcall ls --overrides`\n", cstr_or_empty(lines->indent));
    buf_fini(&lines->text);
}
