/* Suspends a thread at whichever instruction it has reached, so that another thread can make a whole change between two
 * of its steps. The scheduler does that too rarely for a short test. Uses SIGUSR1. */
#ifndef TESTS_LIB_C_SUSPEND_H
#define TESTS_LIB_C_SUSPEND_H

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/select.h>

#define SUSPEND_US 100

static _Atomic bool is_suspended;

static inline void on_suspend(int signal)
{
    int saved = errno;
    select(0, NULL, NULL, NULL, &(struct timeval){.tv_usec = SUSPEND_US});
    atomic_store(&is_suspended, false);
    errno = saved;
}

/* Call before each test, because a thread may have exited with its signal pending. */
static inline void suspend_init(void)
{
    signal(SIGUSR1, on_suspend);
    atomic_store(&is_suspended, false);
}

/* Suspends the thread for about SUSPEND_US microseconds, unless a thread is already suspended. Does not wait. */
static inline void suspend(pthread_t thread)
{
    if (!atomic_exchange(&is_suspended, true))
        pthread_kill(thread, SIGUSR1);
}

#endif
