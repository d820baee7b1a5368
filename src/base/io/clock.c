#include "base/io/clock.h"

#include <time.h>

#include "base/must.h"

static struct timespec read_clock(clockid_t id)
{
    struct timespec ts;
    int rc = clock_gettime(id, &ts);
    must(rc == 0);
    return ts;
}

uint64_t clock_mono_ms(void)
{
    struct timespec ts = read_clock(CLOCK_BOOTTIME);
    return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

uint64_t clock_wall_us(void)
{
    struct timespec ts = read_clock(CLOCK_REALTIME);
    return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}
