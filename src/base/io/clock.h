/* Reads the system clocks, from any thread. Pure code receives the time as an argument instead. */
#ifndef BASE_IO_CLOCK_H
#define BASE_IO_CLOCK_H

#include <limits.h>

#include "base/clock.h"

uint64_t clock_mono_ms(void); /* CLOCK_BOOTTIME, which includes time spent suspended */
uint64_t clock_wall_us(void); /* Unix time; used for display and as the initial registry revision */

/* Returns the time until a deadline on the monotonic clock as a timeout for poll(2): from 0 to INT_MAX. */
static inline int clock_left_ms(uint64_t deadline_ms)
{
    uint64_t now_ms = clock_mono_ms();
    return deadline_ms > now_ms ? (int)clock_earlier(deadline_ms - now_ms, INT_MAX) : 0;
}

#endif
