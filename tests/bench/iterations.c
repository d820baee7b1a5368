/* A library for LD_PRELOAD that records the longest iteration of the main thread's event loop, in CPU time of that
 * thread. Wall time would include other processes.
 *
 * The file that ITERATIONS_FILE names holds one uint64_t: the maximum in nanoseconds. The reader may reset it. */
#include "config.h" /* _GNU_SOURCE */

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static _Thread_local volatile uint64_t *longest_ns; /* NULL in other threads */

__attribute__((constructor)) static void map_file(void)
{
    const char *path = getenv("ITERATIONS_FILE");
    int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    void *map = mmap(NULL, sizeof(*longest_ns), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED)
        abort();
    longest_ns = map;
    close(fd);
}

static uint64_t cpu_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

int epoll_wait(int fd, struct epoll_event *events, int max, int timeout_ms)
{
    static int loop_fd = -1;
    static uint64_t began_ns;
    if (longest_ns != NULL && timeout_ms != 0) /* The thread polls its other epoll sets without waiting. */
        loop_fd = fd;
    if (longest_ns == NULL || fd != loop_fd)
        return epoll_pwait(fd, events, max, timeout_ms, NULL);
    uint64_t spent_ns = cpu_ns() - began_ns;
    if (spent_ns > *longest_ns)
        *longest_ns = spent_ns;
    int n = epoll_pwait(fd, events, max, timeout_ms, NULL);
    began_ns = cpu_ns();
    return n;
}
