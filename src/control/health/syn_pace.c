#include "control/health/syn_pace.h"

#include "base/minmax.h"

#define INTERVAL_MS       10000
#define DOUBLINGS_MAX     6 /* about ten minutes */
#define OUT_DOUBLINGS_MAX 2 /* while an instance is out because of the destination */

#define COUNTED_S   32 /* the window of a rate limit, with room for rounding and delay */
#define REJECTING_S 4  /* covers the repetitions of a SYN */

/* A rate limit leaves all its connections to checks and programs only if the SYNs pause. A rejection may also come from
 * a rule that soon goes away, so the first pause is short. Each time that the limit turns out to be still there, this
 * host is locked out again, so the next pause is much longer. */
#define PAUSE_S           90
#define PAUSE_GROWTH_BITS 3
#define RELAPSES_MAX      5 /* five weeks */
#define RELAPSE_WITHIN_S  600

static uint32_t seconds_of(uint64_t ms)
{
    return (uint32_t)(ms / 1000);
}

/* ── hosts ── */

uint16_t syn_host_slot(const struct address_set *one, uint64_t seed)
{
    return (uint16_t)(address_set_hash(one, seed) % SYN_HOST_SLOTS);
}

bool syn_host_has_had_syns(const struct syn_host *host, uint64_t now_ms)
{
    return seconds_of(now_ms) < host->counted_until_s;
}

static void begin_pause(struct syn_host *host, uint32_t now_s)
{
    bool is_relapse = host->paused_until_s != 0 && now_s < host->paused_until_s + RELAPSE_WITHIN_S;
    host->n_relapses = is_relapse ? MIN(host->n_relapses + 1, RELAPSES_MAX) : 0;
    host->paused_until_s = now_s + (PAUSE_S << (host->n_relapses * PAUSE_GROWTH_BITS));
}

/* ── replies ── */

void syn_pace_note_sent(struct syn_pace *p, struct syn_hosts *hosts, uint64_t now_ms)
{
    p->sent_ms = now_ms;
    hosts->slots[p->host_slot].counted_until_s = seconds_of(now_ms) + COUNTED_S;
}

static bool has_passed_firewall(enum syn_reply reply)
{
    return reply == REPLY_TO_SYN_ACCEPTED || reply == REPLY_TO_SYN_RESET;
}

static void note_rejection(struct syn_pace *p, struct syn_host *host, uint32_t now_s)
{
    host->rejecting_until_s = now_s + REJECTING_S;
    if (has_passed_firewall(p->last_reply) && now_s >= host->paused_until_s)
        begin_pause(host, now_s);
    p->may_be_limited = true;
}

enum syn_reply syn_pace_note_reply(struct syn_pace *p, struct syn_hosts *hosts, enum syn_reply reply, uint64_t now_ms)
{
    /* A kernel sends only a few ICMP errors at once, so some of its firewall's rejections look like silence. */
    struct syn_host *host = &hosts->slots[p->host_slot];
    bool may_lack_rejection =
        reply == REPLY_TO_SYN_NONE && p->has_replied && seconds_of(now_ms) < host->rejecting_until_s;
    if (reply == REPLY_TO_SYN_NOT_SENT || may_lack_rejection)
        return REPLY_TO_SYN_NOT_SENT;

    if (reply == REPLY_TO_SYN_REJECTED)
        note_rejection(p, host, seconds_of(now_ms));
    p->has_replied |= has_passed_firewall(reply);
    p->last_reply = (uint8_t)reply;
    return reply;
}

/* ── the next SYN ── */

static void update_doublings(struct syn_pace *p, enum syn_reply reply, enum syn_outcome outcome)
{
    bool may_not_exist = reply == REPLY_TO_SYN_NONE && !p->has_replied && outcome == OUTCOME_OF_SYN_NONE;
    bool is_unwelcome = reply == REPLY_TO_SYN_BARRED || reply == REPLY_TO_SYN_DENIED || reply == REPLY_TO_SYN_REJECTED;
    if (may_not_exist || is_unwelcome)
        p->n_doublings = MIN(p->n_doublings + 1, DOUBLINGS_MAX);
    else if (reply != REPLY_TO_SYN_NOT_SENT)
        p->n_doublings = 0;
}

uint64_t syn_pace_next_ms(struct syn_pace *p, enum syn_reply reply, enum syn_outcome outcome)
{
    update_doublings(p, reply, outcome);
    p->has_failure = outcome >= OUTCOME_OF_SYN_FAILURE;

    /* A crash then costs exactly the five connections: two before it, two that find it, and this one. */
    if (outcome == OUTCOME_OF_SYN_NEW_FAILURE)
        return p->sent_ms + SYN_RESTART_MS;
    unsigned n_doublings = p->has_failure ? MIN(p->n_doublings, OUT_DOUBLINGS_MAX) : p->n_doublings;
    return p->sent_ms + ((uint64_t)INTERVAL_MS << n_doublings);
}

uint64_t syn_pace_paused_until_ms(const struct syn_pace *p, const struct syn_hosts *hosts, uint64_t now_ms)
{
    uint64_t until_ms = hosts->slots[p->host_slot].paused_until_s * UINT64_C(1000);
    return p->may_be_limited && !p->has_failure && now_ms < until_ms ? until_ms : 0;
}
