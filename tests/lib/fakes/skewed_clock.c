/* A preloaded library that shifts the wall clock by as many seconds as the link $SKEWED_CLOCK names. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t id, struct timespec *out)
{
    char seconds[32] = "";
    int rc = (int)syscall(SYS_clock_gettime, id, out);
    const char *path = getenv("SKEWED_CLOCK");
    if (rc == 0 && id == CLOCK_REALTIME && path != NULL && readlink(path, seconds, sizeof(seconds) - 1) > 0)
        out->tv_sec += strtol(seconds, NULL, 10);
    return rc;
}

time_t time(time_t *out)
{
    struct timespec now = {0};
    clock_gettime(CLOCK_REALTIME, &now);
    if (out != NULL)
        *out = now.tv_sec;
    return now.tv_sec;
}
