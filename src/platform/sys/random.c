#include "platform/sys/random.h"

#include <sys/random.h>
#include <unistd.h>

#include "base/io/clock.h"

uint64_t random_u64(void)
{
    uint64_t n;
    if (getrandom(&n, sizeof(n), 0) != sizeof(n))
        n = clock_wall_us() * UINT64_C(0x9e3779b97f4a7c15) ^ (uint64_t)getpid();
    return n;
}
