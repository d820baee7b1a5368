/* The clock of a test that adds $(fake_clock) to its sources. It replaces clock_gettime, so libraries see it too, and
 * it moves only when the test or another fake sets it. The wall clock shows the same time, counted from 1970. */
#ifndef TESTS_LIB_FAKES_CLOCK_H
#define TESTS_LIB_FAKES_CLOCK_H

#include <stdint.h>

extern uint64_t fake_now_ms;

#endif
