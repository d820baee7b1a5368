#include "tests/lib/fakes/clock.h"

#include <time.h>

uint64_t fake_now_ms;

int clock_gettime(clockid_t clock, struct timespec *out)
{
    *out = (struct timespec){.tv_sec = (time_t)(fake_now_ms / 1000), .tv_nsec = (long)(fake_now_ms % 1000) * 1000000};
    return 0;
}
