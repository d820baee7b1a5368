/* Starts a thread with signals blocked, so that the control thread receives them. */
#ifndef PLATFORM_SYS_THREAD_H
#define PLATFORM_SYS_THREAD_H

#include <pthread.h>
#include <signal.h>

/* Like pthread_create, but leaves all signals to the control thread, except SIGSYS, through which the strict sandbox
 * reports a denied call (platform/sys/sandbox.c). */
static inline int thread_start(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
    sigset_t all, before;
    sigfillset(&all);
    sigdelset(&all, SIGSYS);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int rc = pthread_create(thread, attributes, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc;
}

#endif
