/* Counts the crashes that occur while a service is being published, and withholds a service that repeats them.
 *
 * A signal handler appends the service that was being published to a file, and the next process adds the lines up:
 *
 *     VERSION SERVICE CRASHES IS_DEREGISTERED RELEASED_S
 *
 * A line that is damaged or has another version is dropped. The file is not synced, because it need only outlive the
 * process. If it cannot be written, the server crashes as it would without this module.
 *
 * Releasing a service can crash every node at once, so a deregistration releases it only after its time is in the file,
 * and the service keeps one crash. */
#include "config.h" /* _GNU_SOURCE, PACKAGE_VERSION */

#include "daemon/crashes.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "control/notify/io/module.h"
#include "daemon/server.h"

#define CRASHES_TO_WITHHOLD 2
#define TRIAL_S             60  /* Serving for this long ends a row of crashes. */
#define RELEASE_INTERVAL_S  600 /* between releases by deregistration */
#define RECORD_TEXT_MAX     (sizeof(PACKAGE_VERSION) + SERVICE_NAME_MAX + 40)
#define FILE_MODE           0600

#define REMEDY                                                                                                         \
    "remove its newest instance at the source or with `rollcall deregister --hold 1h`, then reload this server, and "  \
    "report the bug"

/* ── the signal handler ── */

static const int fault_signals[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL};

static const struct server *watched;            /* A handler has no argument. */
static struct sigaction previous_actions[NSIG]; /* the defaults, or those of a sanitizer */
static char handler_stack[1 << 16];             /* for a stack overflow */

/* Appends a crash to the file if the calling thread is publishing a service. Async-signal-safe. */
static void blame_current_service(const struct server *s)
{
    char line[RECORD_TEXT_MAX];
    if (!pthread_equal(pthread_self(), s->crashes.control_thread))
        return;
    const char *service = publish_current_service(s->publisher);
    if (service == NULL || strnlen(service, SERVICE_NAME_MAX + 1) > SERVICE_NAME_MAX) /* Memory may be corrupt. */
        return;
    char *end = stpcpy(line, PACKAGE_VERSION " ");
    end = stpcpy(end, service);
    end = stpcpy(end, " 1 0 0\n");
    int fd = open(s->crashes.path, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, FILE_MODE);
    if (fd < 0)
        return;
    (void)!write(fd, line, (size_t)(end - line));
    close(fd);
}

/* Records the process's own faults, and passes the signal on to the previous action. A faulting instruction runs again
 * when the handler returns, so a core dump or a sanitizer shows the original fault. */
static void on_fault(int signo, siginfo_t *info, void *context)
{
    bool is_from_instruction = info->si_code > 0;
    bool is_from_abort = info->si_code == SI_TKILL && info->si_pid == getpid();
    if (is_from_instruction || is_from_abort)
        blame_current_service(watched);
    sigaction(signo, &previous_actions[signo], NULL);
    if (!is_from_instruction)
        raise(signo);
}

static void watch_faults(const struct server *s)
{
    const struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    stack_t stack;
    if (sigaltstack(NULL, &stack) == 0 && (stack.ss_flags & SS_DISABLE) != 0) /* A sanitizer has its own. */
        sigaltstack(&(stack_t){.ss_sp = handler_stack, .ss_size = sizeof(handler_stack)}, NULL);
    watched = s;
    for (size_t i = 0; i < ARRAY_LEN(fault_signals); i++)
        sigaction(fault_signals[i], &action, &previous_actions[fault_signals[i]]);
}

/* ── the records and their file ── */

static uint64_t wall_s(void)
{
    return clock_wall_us() / 1000000;
}

/* Also returns true if the clock was set back to before `start_s`, so that no wait is longer than intended. */
static bool has_elapsed(uint64_t start_s, uint64_t duration_s)
{
    uint64_t now_s = wall_s();
    return now_s < start_s || now_s - start_s >= duration_s;
}

static bool is_withheld(const struct crash_record *r)
{
    return r->n_crashes >= CRASHES_TO_WITHHOLD;
}

static bool is_in_use(const struct crash_record *r)
{
    return r->n_crashes > 0 || !has_elapsed(r->released_s, RELEASE_INTERVAL_S);
}

static struct crash_record *find_record(struct crashes *c, const char *service)
{
    for (struct crash_record *r = c->records; r < c->records + c->n; r++)
        if (strcmp(r->service, service) == 0)
            return r;
    return NULL;
}

/* Adds a line of the file to the record of its service. Modifies the line. */
static void load_line(struct crashes *c, char *line)
{
    const char *version = strsep(&line, " ");
    const char *service = strsep(&line, " ");
    uint64_t n_crashes = number_or(strsep(&line, " "), CRASHES_TO_WITHHOLD, 0);
    bool is_deregistered = cstr_equal(strsep(&line, " "), "1");
    uint64_t released_s;
    if (line == NULL || !number_parse(line, 0, UINT64_MAX, &released_s))
        return;
    if (strcmp(version, PACKAGE_VERSION) != 0 || strlen(service) > SERVICE_NAME_MAX)
        return;

    struct crash_record *r = find_record(c, service);
    if (r == NULL) {
        if (c->n == CRASH_RECORDS_MAX)
            return;
        r = &c->records[c->n++];
        *r = (struct crash_record){.is_deregistered = is_deregistered, .released_s = released_s};
        CSTR_COPY(r->service, service);
    }
    r->n_crashes = MIN(r->n_crashes + (unsigned)n_crashes, CRASHES_TO_WITHHOLD);
}

static void load(struct crashes *c)
{
    char text[2 * CRASH_RECORDS_MAX * RECORD_TEXT_MAX];
    (void)file_read_start(c->path, O_NOFOLLOW | O_NONBLOCK, text, sizeof(text));
    for (char *rest = text; rest != NULL;)
        load_line(c, strsep(&rest, "\n"));
}

/* Replaces the file, or removes it if no record is in use. Logs a failure, and then returns false. */
static bool save(const struct crashes *c)
{
    char text[CRASH_RECORDS_MAX * RECORD_TEXT_MAX];
    size_t len = 0;
    for (const struct crash_record *r = c->records; r < c->records + c->n; r++)
        if (is_in_use(r))
            len += (size_t)snprintf(text + len, RECORD_TEXT_MAX, PACKAGE_VERSION " %s %u %d %" PRIu64 "\n", r->service,
                                    r->n_crashes, r->is_deregistered, r->released_s);
    if (len == 0) {
        (void)unlink(c->path);
        return true;
    }
    if (file_replace(c->path, text, len, FILE_MODE, FILE_NO_SYNC) == 0)
        return true;
    log_event(LOG_LEVEL_WARN, "crashes_not_saved", "file", c->path, "reason", strerror(errno), "impact",
              "only a reload releases a withheld service", NULL);
    return false;
}

/* In a graceful upgrade, the file passes to the new process with the registry. */
static bool owns_file(const struct server *s)
{
    return s->lifecycle.upgrade != UPGRADE_HANDED_OVER && s->lifecycle.stop != STOP_REPLACED;
}

/* ── releases ── */

/* Publishes a withheld service. It keeps one crash, so that a fault that remains costs only one more. */
static void release(struct server *s, struct crash_record *r, const char *reason)
{
    log_event(LOG_LEVEL_INFO, "service_released", "service", r->service, "reason", reason, NULL);
    publish_release(s->publisher, r->service);
    r->n_crashes = CRASHES_TO_WITHHOLD - 1;
    r->is_deregistered = false;
    r->trial_start_s = wall_s();
    save(&s->crashes);
}

/* Ends the row of a service that has passed its trial, or releases one after a deregistration, if that is due. */
static void review(struct server *s, struct crash_record *r)
{
    if (r->n_crashes > 0 && !is_withheld(r) && has_elapsed(r->trial_start_s, TRIAL_S)) {
        r->n_crashes = 0;
        save(&s->crashes);
    }
    if (is_withheld(r) && r->is_deregistered && has_elapsed(r->released_s, RELEASE_INTERVAL_S)) {
        r->is_deregistered = false;
        r->released_s = wall_s();
        if (save(&s->crashes)) /* Otherwise the next process would not know of the attempt, and might repeat it. */
            release(s, r, "deregistration");
    }
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct server *s = CONTAINER_OF(timer, struct server, crashes.timer);
    struct crashes *c = &s->crashes;
    bool has_work = false;
    if (!owns_file(s))
        return;
    for (struct crash_record *r = c->records; r < c->records + c->n; r++) {
        review(s, r);
        has_work |= r->n_crashes > 0;
    }
    if (!has_work)
        ev_timer_stop(loop, timer);
}

void crashes_note_change(struct server *s, const struct registry_change *change)
{
    if (change->kind != CHANGE_DEREGISTERED)
        return;
    struct crash_record *r = find_record(&s->crashes, change->service->folded);
    bool awaits_deregistration = r != NULL && is_withheld(r) && !r->is_deregistered;
    if (!awaits_deregistration || !owns_file(s))
        return;
    r->is_deregistered = true;
    save(&s->crashes);
}

void crashes_release_all(struct server *s)
{
    struct crashes *c = &s->crashes;
    for (struct crash_record *r = c->records; r < c->records + c->n; r++)
        if (is_withheld(r) && owns_file(s))
            release(s, r, "reload");
}

/* ── the life of the process ── */

void crashes_start(struct server *s)
{
    struct crashes *c = &s->crashes;
    const char *directory = s->initial->config->server.state_dir;
    if (!server_has_state_dir(s))
        return;
    if (s->store_vtable->is_shared) /* Nodes may share the directory. */
        snprintf(c->path, sizeof(c->path), "%s/crashes-%s", directory, s->node.name);
    else
        snprintf(c->path, sizeof(c->path), "%s/crashes", directory);

    load(c);
    save(c); /* Drops any damage, which could swallow the handler's line. */
    for (const struct crash_record *r = c->records; r < c->records + c->n; r++) {
        if (!is_withheld(r))
            continue;
        publish_withhold(s->publisher, r->service);
        log_event(LOG_LEVEL_ERROR, "service_withheld", "service", r->service, "reason",
                  "publishing it has crashed this server twice in a row", "remedy", REMEDY, NULL);
    }

    c->control_thread = pthread_self();
    watch_faults(s);
}

void crashes_serve(struct server *s)
{
    struct crashes *c = &s->crashes;
    for (struct crash_record *r = c->records; r < c->records + c->n; r++)
        r->trial_start_s = wall_s();
    ev_timer_init(&c->timer, on_timer, 1., 1.);
    if (c->n > 0)
        ev_timer_start(s->loop, &c->timer);
}

void crashes_self_check(struct server *s)
{
    const struct crashes *c = &s->crashes;
    char subject[sizeof("publishing ") + SERVICE_NAME_MAX];
    for (const struct crash_record *r = c->records; r < c->records + c->n; r++) {
        struct condition condition = {.subject = subject, .severity = SEVERITY_CRITICAL};
        snprintf(subject, sizeof(subject), "publishing %.*s", SERVICE_NAME_MAX, r->service);
        if (is_withheld(r))
            condition.reason = "the service has crashed this server twice, and its names get SERVFAIL; " REMEDY;
        alerting_report(s->alerting, &condition);
    }
}

void crashes_stop(struct server *s)
{
    struct crashes *c = &s->crashes;
    if (watched == NULL)
        return;
    for (size_t i = 0; i < ARRAY_LEN(fault_signals); i++)
        sigaction(fault_signals[i], &previous_actions[fault_signals[i]], NULL);
    if (s->lifecycle.stop != STOP_SIGNAL || !owns_file(s))
        return;
    for (struct crash_record *r = c->records; r < c->records + c->n; r++)
        if (!is_withheld(r))
            r->n_crashes = 0; /* An orderly stop ends the row. */
    save(c);
}
