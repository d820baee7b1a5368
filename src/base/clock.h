/* Declares the event loop's time values and the clock that times leases, and formats and parses timestamps. The
 * functions that read a clock are in base/io/clock.h. */
#ifndef BASE_CLOCK_H
#define BASE_CLOCK_H

#include <stdint.h>

/* The clocks as read at the start of an event loop iteration. */
struct loop_time {
    uint64_t now_ms;  /* Lease clock; see struct lease_clock. */
    uint64_t mono_ms; /* monotonic clock */
    uint64_t wall_us; /* Unix time in microseconds. In a cluster, it follows the peers if the host's clock is wrong. */
    int64_t skew_ms;  /* How far the host's clock is ahead of wall_us. */
};

static inline uint64_t loop_time_host_us(const struct loop_time *t) /* The wall clock without the correction. */
{
    return t->wall_us + (uint64_t)t->skew_ms * 1000;
}

static inline uint64_t clock_earlier(uint64_t a, uint64_t b) /* Both times must use the same clock and unit. */
{
    return a < b ? a : b;
}

/* Converts a deadline between two clocks, given the current time on each. UINT64_MAX (never) is preserved. A deadline
 * that has passed becomes `to_now`. */
static inline uint64_t clock_convert(uint64_t deadline, uint64_t from_now, uint64_t to_now)
{
    if (deadline == UINT64_MAX)
        return UINT64_MAX;
    if (deadline <= from_now)
        return to_now;
    return to_now + (deadline - from_now);
}

#define CLOCK_TEXT_MAX 40
enum clock_form {
    CLOCK_SHORT, /* "Dec 19 21:30:14" */
    CLOCK_ISO,   /* "2026-12-19T21:30:14Z" */
    CLOCK_MAIL,  /* "Sat, 19 Dec 2026 21:30:14 +0000", RFC 5322 */
};
/* Formats microseconds since 1970 as UTC. Returns `out`. */
char *clock_format(uint64_t wall_us, enum clock_form form, char out[CLOCK_TEXT_MAX]);
/* Parses a time of RFC 3339, such as "2026-01-31T23:59:59.25+01:00". Returns Unix time in seconds, or 0 if the text is
 * malformed, the month, day or hour does not exist, or the year is before 1970. */
double clock_parse_iso(const char *text);

/* The clock for lease deadlines. It follows the monotonic clock but advances by at most LEASE_CLOCK_STEP_MS at a time,
 * so that a stopped or suspended process does not expire all leases when it resumes. Only the control thread advances
 * it, once per event loop iteration. */
#define LEASE_CLOCK_STEP_MS 1000

struct lease_clock {
    uint64_t now_ms;
    uint64_t mono_ms; /* Monotonic time of the last advance. */
};

/* Starts the lease clock at the current monotonic time. */
void lease_clock_init(struct lease_clock *c, uint64_t mono_ms);
/* Advances the lease clock by the monotonic time since the last call, but by at most LEASE_CLOCK_STEP_MS. Returns the
 * new lease clock time. */
uint64_t lease_clock_advance(struct lease_clock *c, uint64_t mono_ms);

#endif
