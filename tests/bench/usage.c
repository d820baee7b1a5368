/* usage FILE PROGRAM ARGUMENT...
 *
 * Runs a program, writes its CPU time in microseconds and its peak memory in KiB to FILE, and exits with its status.
 * It passes SIGTERM on. A direct child of the benchmark would report Python's memory: the peak survives exec. */
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

static pid_t child;

static void pass_on(int number)
{
    kill(child, number);
}

static long microseconds(struct timeval t)
{
    return t.tv_sec * 1000000 + t.tv_usec;
}

int main(int argc, char **argv)
{
    if (argc < 3 || (child = fork()) < 0)
        return 127;
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        execv(argv[2], argv + 2);
        _exit(127);
    }
    signal(SIGTERM, pass_on);
    int status;
    struct rusage used;
    FILE *out = wait4(child, &status, 0, &used) == child ? fopen(argv[1], "w") : NULL;
    if (out == NULL)
        return 127;
    fprintf(out, "%ld %ld\n", microseconds(used.ru_utime) + microseconds(used.ru_stime), used.ru_maxrss);
    if (fclose(out) != 0)
        return 127;
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
