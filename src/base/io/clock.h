/* Reads the system clocks, from any thread. Pure code receives the time as an argument instead. */
#ifndef BASE_IO_CLOCK_H
#define BASE_IO_CLOCK_H

#include "base/clock.h"

uint64_t clock_mono_ms(void); /* CLOCK_BOOTTIME, which includes time spent suspended */
uint64_t clock_wall_us(void); /* Unix time; used for display and as the initial registry revision */

#endif
