/* Lets CLI commands block signals and wait for them synchronously. The saved mask is a global because it belongs to the
 * whole process. */
#include "client/signals.h"

#include <errno.h>
#include <stddef.h>
#include <sys/signalfd.h>
#include <time.h>

#include "base/array.h"
#include "base/io/clock.h"

static sigset_t saved_mask;

static sigset_t handled_signals(void)
{
    static const int list[] = {SIGTERM, SIGINT, SIGCHLD, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2};
    sigset_t set;
    sigemptyset(&set);
    for (size_t i = 0; i < ARRAY_LEN(list); i++)
        sigaddset(&set, list[i]);
    return set;
}

int signals_block(void)
{
    sigset_t set = handled_signals();
    sigprocmask(SIG_BLOCK, &set, &saved_mask);
    return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK); /* only polled; signals_wait consumes the signals */
}

const sigset_t *signals_saved_mask(void)
{
    return &saved_mask;
}

int signals_wait(uint64_t deadline_ms)
{
    sigset_t set = handled_signals();
    for (;;) {
        int left_ms = clock_left_ms(deadline_ms);
        const struct timespec timeout = {.tv_sec = left_ms / 1000, .tv_nsec = left_ms % 1000 * 1000000};
        int signo = sigtimedwait(&set, NULL, &timeout);
        if (signo > 0)
            return signo;
        if (errno == EAGAIN && clock_mono_ms() >= deadline_ms)
            return 0;
    }
}

bool signals_is_stop(int signo)
{
    return signo == SIGTERM || signo == SIGINT || signo == SIGHUP || signo == SIGQUIT;
}
