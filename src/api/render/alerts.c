/* Describes silences and notifiers. */
#include "control/notify/notify.h"
#include "api/render/render.h"

#define US_PER_MS 1000

static void write_silence(struct writer *w, const struct notify_silence *silence, uint64_t now_us)
{
    uint64_t remaining_us = silence->until_us > now_us ? silence->until_us - now_us : 0;

    writer_open_map(w, NULL);
    writer_text(w, "service", silence->service);
    writer_number(w, "until_us", silence->until_us);
    writer_number(w, "remaining_ms", remaining_us / US_PER_MS);
    writer_text(w, "note", silence->note);
    writer_close_map(w);
}

void render_silences(struct writer *w, const char *key, const struct render_context *context)
{
    struct notify_silence silence;

    writer_open_array(w, key);
    for (size_t i = 0; context->notify != NULL && notify_silence_at(context->notify, i, &silence); i++)
        if (access_allows(context->client, RIGHT_READ, silence.service))
            write_silence(w, &silence, context->time->wall_us);
    writer_close_array(w);
}

void render_notifiers(struct writer *w, const struct render_context *context)
{
    struct notify_counts notifier;

    writer_open_array(w, NULL);
    for (size_t i = 0; context->notify != NULL && notify_counts_at(context->notify, i, &notifier); i++) {
        writer_open_map(w, NULL);
        writer_text(w, "name", notifier.name);
        writer_number(w, "sent", notifier.sent);
        writer_number(w, "failed", notifier.failed);
        writer_number(w, "waiting", notifier.waiting);
        writer_text(w, "failing", notifier.failing);
        writer_close_map(w);
    }
    writer_close_array(w);
}
