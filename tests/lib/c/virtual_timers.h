/* Runs libev's timers on the fake clock, in a test that is linked with $(WRAP_TIMERS). The timers need
 * no event loop, and fire only in virtual_timers_advance. */
#ifndef TESTS_LIB_C_VIRTUAL_TIMERS_H
#define TESTS_LIB_C_VIRTUAL_TIMERS_H

#include <stdint.h>

#include "tests/lib/fakes/clock.h"

/* Forgets all timers, and sets the clock. */
void virtual_timers_reset(uint64_t now_ms);
/* Returns when the next timer is due, or UINT64_MAX if none is running. */
uint64_t virtual_timers_next_ms(void);
/* Advances the clock, and fires the timers in the order of their deadlines. */
void virtual_timers_advance(uint64_t ms);

#endif
