#include "control/health/syn_pace.h"

#include "base/hash.h"
#include "base/minmax.h"

#define INTERVAL_MS       10000
#define DOUBLINGS_MAX     6 /* about ten minutes */
#define OUT_DOUBLINGS_MAX 2 /* while an instance is out because of the destination */

#define LIMIT_WINDOW_S 30
#define LIMIT_TURN_S   (LIMIT_WINDOW_S + 2) /* The SYNs then take at most one of its five connections. */
/* The host's other limited ports are rejected within an interval. The firewall counts those SYNs too, so it may reject
 * checks and programs for this long. */
#define LIMIT_RECOVERY_S (INTERVAL_MS / 1000 + LIMIT_WINDOW_S + 10)
/* It counts each of their rejections twice, so a SYN has room only when it has forgotten them. */
#define LIMIT_PAUSE_S (LIMIT_RECOVERY_S + LIMIT_WINDOW_S)

/* A rejection may also come from a rule that soon goes away, so the caution ends. Each time that the limit turns out to
 * be still there, this host is locked out again for a moment, so the caution then lasts much longer. */
#define CAUTION_S           600
#define CAUTION_GROWTH_BITS 3
#define RELAPSES_MAX        4 /* four weeks */

static uint32_t seconds_of(uint64_t ms)
{
    return (uint32_t)(ms / 1000);
}

uint16_t syn_host_slot(const struct address_set *one, uint64_t seed)
{
    return (uint16_t)(address_set_hash(one, seed) % SYN_HOST_SLOTS);
}

bool syn_pace_is_limited(const struct syn_pace *p, const struct syn_hosts *hosts, uint64_t now_ms)
{
    return p->may_be_limited && seconds_of(now_ms) < hosts->slots[p->host_slot].cautious_until_s;
}

void syn_pace_note_sent(struct syn_pace *p, struct syn_hosts *hosts, uint64_t now_ms)
{
    p->sent_ms = now_ms;
    hosts->slots[p->host_slot].counted_until_s = seconds_of(now_ms) + LIMIT_WINDOW_S + 2; /* with rounding and delay */
}

static void begin_caution(struct syn_host *host, uint32_t now_s)
{
    bool is_relapse = host->cautious_until_s != 0 && now_s < host->cautious_until_s + CAUTION_S;
    host->n_relapses = is_relapse ? MIN(host->n_relapses + 1, RELAPSES_MAX) : 0;
    host->cautious_until_s = now_s + (CAUTION_S << (host->n_relapses * CAUTION_GROWTH_BITS));
}

static bool has_passed_firewall(enum syn_reply reply)
{
    return reply == REPLY_TO_SYN_ACCEPTED || reply == REPLY_TO_SYN_RESET;
}

void syn_pace_note_reply(struct syn_pace *p, struct syn_hosts *hosts, enum syn_reply reply, uint64_t now_ms)
{
    if (reply == REPLY_TO_SYN_NOT_SENT)
        return;
    struct syn_host *host = &hosts->slots[p->host_slot];
    bool is_cautious = seconds_of(now_ms) < host->cautious_until_s;
    bool has_begun_to_reject = reply == REPLY_TO_SYN_REJECTED && has_passed_firewall(p->last_reply);
    if (has_begun_to_reject && !is_cautious)
        begin_caution(host, seconds_of(now_ms));
    if (reply == REPLY_TO_SYN_REJECTED && p->has_replied)
        host->paused_until_s = seconds_of(now_ms) + LIMIT_PAUSE_S;

    /* The other ports may have used up the limit before this one had its first SYN. */
    bool has_shared_rejection =
        is_cautious && (reply == REPLY_TO_SYN_REJECTED || p->last_reply == REPLY_TO_SYN_REJECTED);
    p->may_be_limited |= has_begun_to_reject || has_shared_rejection;
    p->has_replied |= has_passed_firewall(reply);
    p->last_reply = (uint8_t)reply;
}

/* The limited ports of a host take turns, so that its checks and real connections get most of the limit. */
static uint64_t take_turn_ms(struct syn_host *host, uint64_t earliest_ms, uint64_t now_ms)
{
    uint32_t latest_s = seconds_of(now_ms + ((uint64_t)INTERVAL_MS << DOUBLINGS_MAX));
    uint32_t turn_s = MAX(seconds_of(now_ms) + LIMIT_TURN_S, host->paused_until_s);
    turn_s = MIN(MAX(turn_s, host->next_turn_s), latest_s);
    if (turn_s < seconds_of(earliest_ms)) /* It is rejected for good, and must not keep the others waiting. */
        return earliest_ms;

    host->next_turn_s = turn_s + LIMIT_TURN_S;
    return turn_s * UINT64_C(1000);
}

uint64_t syn_pace_postpone_ms(const struct syn_pace *p, struct syn_hosts *hosts, uint64_t now_ms)
{
    struct syn_host *host = &hosts->slots[p->host_slot];
    bool is_paused = syn_pace_is_limited(p, hosts, now_ms) && seconds_of(now_ms) < host->paused_until_s;
    return is_paused ? take_turn_ms(host, now_ms, now_ms) : 0;
}

static void update_doublings(struct syn_pace *p, enum syn_reply reply, enum syn_outcome outcome)
{
    bool may_not_exist = reply == REPLY_TO_SYN_NONE && !p->has_replied && outcome == OUTCOME_OF_SYN_NONE;
    bool is_unwelcome = reply == REPLY_TO_SYN_BARRED || reply == REPLY_TO_SYN_REJECTED;
    if (may_not_exist || is_unwelcome)
        p->n_doublings = MIN(p->n_doublings + 1, DOUBLINGS_MAX);
    else if (reply != REPLY_TO_SYN_NOT_SENT)
        p->n_doublings = 0;
}

uint64_t syn_pace_next_ms(struct syn_pace *p, struct syn_hosts *hosts, enum syn_reply reply, enum syn_outcome outcome,
                          uint64_t now_ms)
{
    update_doublings(p, reply, outcome);
    unsigned n_doublings = p->n_doublings;
    if (outcome >= OUTCOME_OF_SYN_FAILURE)
        n_doublings = MIN(n_doublings, OUT_DOUBLINGS_MAX);
    uint64_t regular_ms = p->sent_ms + ((uint64_t)INTERVAL_MS << n_doublings);

    if (syn_pace_is_limited(p, hosts, now_ms))
        return take_turn_ms(&hosts->slots[p->host_slot], regular_ms, now_ms);

    /* A crash then costs exactly the five connections: two before it, two that find it, and this one. */
    return outcome == OUTCOME_OF_SYN_NEW_FAILURE ? p->sent_ms + SYN_RESTART_MS : regular_ms;
}

bool syn_may_have_caused_rejection(const struct syn_host *host, const struct check_spec *spec,
                                   const struct check_state *state, uint64_t now_ms)
{
    bool has_had_syns = seconds_of(now_ms) < host->counted_until_s;

    /* A rejection that outlasts the pause of the SYNs has another cause. */
    uint64_t recovered_ms = state->passed_ms + spec->interval_ms + LIMIT_RECOVERY_S * UINT64_C(1000);
    bool has_passed_lately = state->has_succeeded && state->status != CHECK_CRITICAL && now_ms < recovered_ms;
    return check_is_within_rate_limit(spec) && has_had_syns && has_passed_lately;
}
