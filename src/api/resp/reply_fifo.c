/* Queues the replies of one rollcall protocol connection, so that they are sent in the order of the requests.
 *
 * In the common case, a stream of renewals, requests complete in order and each reply is written straight to the output
 * without copying or allocating. A reply that completes early is buffered in its slot.
 *
 * If a reply is too long to be buffered, the client could no longer match replies to requests, so the connection must
 * close. */
#include "api/resp/reply_fifo.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "api/resp/command.h"
#include "base/xalloc.h"

#define CAP_MIN   16
#define REPLY_MAX 1024 /* maximum size of the reply to a write command, in bytes */
#define SEQ_MASK  ((1U << REPLY_SEQ_BITS) - 1)

struct reply_slot {
    char *text; /* owned; the encoded reply, or NULL while the request is pending */
    uint32_t len;
    uint8_t type; /* enum event_type */
};

void reply_fifo_init(struct reply_fifo *f)
{
    *f = (struct reply_fifo){0};
}

static struct reply_slot *slot(const struct reply_fifo *f, uint32_t seq)
{
    return &f->slots[seq & (f->cap - 1)];
}

void reply_fifo_fini(struct reply_fifo *f)
{
    for (; f->head != f->tail; f->head++)
        free(slot(f, f->head)->text);
    free(f->slots);
    reply_fifo_init(f);
}

/* Doubles the ring if it is full, repositioning the slots by sequence number. */
static void grow_if_full(struct reply_fifo *f)
{
    struct reply_fifo larger = {
        .cap = f->cap == 0 ? CAP_MIN : f->cap * 2, .head = f->head, .tail = f->tail, .buffered = f->buffered};

    if (f->tail - f->head < f->cap)
        return;
    larger.slots = xcalloc(larger.cap, sizeof(*larger.slots));
    for (uint32_t seq = f->head; seq != f->tail; seq++)
        *slot(&larger, seq) = *slot(f, seq);
    free(f->slots);
    *f = larger;
}

uint32_t reply_fifo_push(struct reply_fifo *f, enum event_type type)
{
    uint32_t seq = f->tail & SEQ_MASK;

    must(reply_fifo_len(f) < REPLY_FIFO_MAX);
    grow_if_full(f);
    *slot(f, f->tail++) = (struct reply_slot){.type = (uint8_t)type};
    return seq;
}

/* Completes a slot with a copy of an encoded reply. */
static void buffer_bytes(struct reply_fifo *f, struct reply_slot *s, const void *data, size_t len)
{
    s->text = xmalloc(len);
    memcpy(s->text, data, len);
    s->len = (uint32_t)len;
    f->buffered += len;
}

void reply_fifo_push_ready(struct reply_fifo *f, const void *data, size_t len)
{
    must(reply_fifo_len(f) < REPLY_FIFO_MAX);
    grow_if_full(f);
    buffer_bytes(f, slot(f, f->tail++), data, len);
}

/* Writes the buffered replies at the head of the queue and removes them, up to the first request that is still
 * pending. */
static void write_ready(struct reply_fifo *f, struct resp_writer *out)
{
    for (; f->head != f->tail && slot(f, f->head)->text != NULL; f->head++) {
        struct reply_slot *s = slot(f, f->head);
        buf_append(out->out, s->text, s->len);
        f->buffered -= s->len;
        free(s->text);
        s->text = NULL;
    }
}

/* Encodes a reply that is ready before its turn, and stores it in its slot. `out` only supplies the RESP version.
 * Returns 0, or ERR_SPACE if the reply exceeds REPLY_MAX. */
static int buffer_reply(struct reply_fifo *f, struct reply_slot *s, const struct effect *reply,
                        const struct resp_writer *out)
{
    struct buf text;
    struct resp_writer w = {.out = &text, .is_resp3 = out->is_resp3};

    buf_init(&text, REPLY_MAX);
    command_reply((enum event_type)s->type, reply, &w);
    int rc = text.failed ? ERR_SPACE : 0;
    if (rc == 0)
        buffer_bytes(f, s, text.data, text.len);
    buf_fini(&text);
    return rc;
}

/* Sets *ahead to the distance of request `seq` from the head. Returns false if that request is not pending. */
static bool find_pending(const struct reply_fifo *f, uint32_t seq, uint32_t *ahead)
{
    *ahead = (seq - f->head) & SEQ_MASK;
    return *ahead < f->tail - f->head && slot(f, f->head + *ahead)->text == NULL;
}

bool reply_fifo_awaits(const struct reply_fifo *f, uint32_t seq, enum event_type type)
{
    uint32_t ahead;

    return find_pending(f, seq, &ahead) && slot(f, f->head + ahead)->type == type;
}

void reply_fifo_fill_ready(struct reply_fifo *f, uint32_t seq, const void *data, size_t len, struct resp_writer *out)
{
    uint32_t ahead;

    if (!find_pending(f, seq, &ahead))
        return;
    buffer_bytes(f, slot(f, f->head + ahead), data, len);
    write_ready(f, out);
}

int reply_fifo_fill(struct reply_fifo *f, uint32_t seq, const struct effect *reply, struct resp_writer *out)
{
    uint32_t ahead;

    if (!find_pending(f, seq, &ahead))
        return 0;
    if (ahead > 0)
        return buffer_reply(f, slot(f, f->head + ahead), reply, out);
    command_reply((enum event_type)slot(f, f->head)->type, reply, out);
    f->head++;
    write_ready(f, out);
    return 0;
}
