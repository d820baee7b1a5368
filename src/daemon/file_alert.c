/* Raises the alert "configuration" while a file that the server reads has an error. The alert names only a position,
 * because an error message may quote a secret. That of a flaw (see struct config) quotes only a name.
 *
 * Service files are watched. The other files are loaded again for as long as they fail, so that a correction ends the
 * alert even without a reload.
 *
 * Edits that have not been reloaded are left to `rollcall doctor`: a load can take seconds, and a server that root has
 * started may be unable to read its keys again. */
#include "daemon/file_alert.h"

#include <stdio.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/minmax.h"
#include "daemon/server.h"
#include "platform/net/hostnet/module.h"

#define REMEDY          "see `sudo rollcall doctor` or the log on the server's host"
#define START_WILL_FAIL "is invalid or unreadable, so the next start will fail; " REMEDY
#define PAUSE_FACTOR    200 /* A load can take seconds of CPU time, so a pause this many times as long follows it. */

static void judge_service_files(struct server *s)
{
    struct file_alert *a = &s->file_alert;
    const char *service_file = modules_status(&s->modules).invalid_file;
    if (a->reason.code == 0 && service_file != NULL)
        err_set(&a->reason, ERR_BADARG, "%.120s is invalid or unreadable, so its changes have no effect; " REMEDY,
                service_file);
}

void file_alert_loaded(struct server *s, struct inputs *in, const struct err *e)
{
    struct file_alert *a = &s->file_alert;
    a->reason.code = 0;
    a->has_failed_reload = in == NULL;
    if (in == NULL && e->code == ERR_BLOCKED)
        err_set(&a->reason, ERR_BADARG, "%s is empty, so the next start will drop its records", e->file);
    else if (in == NULL && e->line != 0)
        err_set(&a->reason, ERR_BADARG, "%s:%u " START_WILL_FAIL, e->file, e->line);
    else if (in == NULL)
        err_set(&a->reason, ERR_BADARG, "%s " START_WILL_FAIL, e->file[0] != '\0' ? e->file : "a file");
    inputs_free(in);
    judge_service_files(s);

    uint64_t pause_ms = (clock_mono_ms() - a->load_start_ms) * PAUSE_FACTOR;
    timer_restart_from_now(s->loop, &a->timer, MAX(pause_ms, INVALID_FILE_WAIT_MS));
}

static void on_timer(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct server *s = CONTAINER_OF(timer, struct server, file_alert.timer);
    struct file_alert *a = &s->file_alert;
    a->has_waited = true;
    timer_restart_from_now(loop, timer, INVALID_FILE_WAIT_MS);
    if (!a->has_failed_reload) {
        a->reason.code = 0;
        judge_service_files(s);
    } else if (s->loader.purpose == LOAD_NONE) {
        a->load_start_ms = clock_mono_ms();
        loader_start(s, LOAD_TRIAL);
    }
}

void file_alert_start(struct server *s)
{
    ev_init(&s->file_alert.timer, on_timer);
    judge_service_files(s);
}

static void describe_unserved(const char *file, char *out, size_t cap)
{
    snprintf(out, cap,
             "%.120s needs the agent for a script check, but none on the server's host serves it; see the agent's "
             "log there, or start the agent: sudo systemctl enable --now rollcall-agent",
             file);
}

void file_alert_self_check(struct server *s)
{
    struct file_alert *a = &s->file_alert;
    const struct module_status status = modules_status(&s->modules);
    if (!a->has_failed_reload && status.invalid_file == NULL && status.unserved_file == NULL) {
        a->reason.code = 0;
        a->has_waited = false;
        ev_timer_stop(s->loop, &a->timer);
    } else if (!ev_is_active(&a->timer)) {
        timer_restart_from_now(s->loop, &a->timer, INVALID_FILE_WAIT_MS);
    }

    char text[2 * ERR_TEXT_MAX];
    struct condition c = {.subject = "configuration", .severity = SEVERITY_WARNING, .updates_reason = true};
    const struct err *shared_flaw = &s->inputs->config->shared_flaw;
    const struct err *flaw = shared_flaw->code != 0 ? shared_flaw : &s->tokens.flaw;
    if (a->reason.code != 0) {
        c.reason = a->reason.text;
    } else if (flaw->code != 0 && (status.unserved_file == NULL || !a->has_waited)) {
        snprintf(text, sizeof(text), "a value has no effect: %s", flaw->text);
        c.reason = text;
    } else if (status.unserved_file != NULL) {
        describe_unserved(status.unserved_file, text, sizeof(text));
        c.reason = text;
        c.is_tentative = !a->has_waited; /* Also at startup, because the agent starts after the server. */
    }
    alerting_delegate(s->alerting, &c);
}
