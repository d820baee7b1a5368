/* Random numbers from the kernel, for seeds, hash keys and secrets. */
#ifndef PLATFORM_SYS_RANDOM_H
#define PLATFORM_SYS_RANDOM_H

#include <stdint.h>

/* Returns 64 random bits. Falls back to the clock and the process ID if getrandom(2) fails. Any thread. */
uint64_t random_u64(void);

#endif
