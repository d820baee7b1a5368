/* Drops root privileges and then restricts system calls. All privileged setup must be complete by this point. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/server.h"

#include <unistd.h>

#include "base/log.h"
#include "control/notify/io/notifier.h"
#include "control/notify/options.h"
#include "platform/sys/privileges.h"
#include "platform/sys/sandbox.h"

/* Switches to [server] user. If there is none, the process keeps its user, and warns if that is root outside --dev. */
static int drop_privileges(const struct server *s, struct err *e)
{
    const char *user = s->inputs->config->server.user;
    if (user == NULL && geteuid() == 0 && !s->source.is_dev) {
        log_event(LOG_LEVEL_WARN, "runs_as_root", "reason",
                  "the user rollcall does not exist, or a [script] section sets its own user", "remedy",
                  "set [server] user to an unprivileged user, or to root to suppress this warning", NULL);
    }
    if (user == NULL)
        return 0;
    return privileges_drop(user, e);
}

bool server_runs_programs(const struct config *c)
{
    for (size_t i = 0; i < notify_config_count(c); i++)
        if (notifier_runs_programs(&notify_config(c)[i]))
            return true;
    return c->n_scripts > 0;
}

/* Restricts system calls unless the sandbox is disabled, and records whether that forbids running programs. A failure
 * only logs a warning, because missing seccomp support should not prevent the server from serving DNS. */
static void enter_sandbox(struct server *s)
{
    const struct config *c = s->inputs->config;
    const struct sandbox_options o = {.runs_programs = server_runs_programs(c),
                                      .is_strict = c->server.sandbox == CONFIG_SANDBOX_STRICT};
    struct err e;
    if (c->server.sandbox == CONFIG_SANDBOX_NO)
        return;
    if (sandbox_enter(&o, &e) == 0)
        s->is_exec_denied = !o.runs_programs;
    else
        log_event(LOG_LEVEL_WARN, "no_sandbox", "reason", e.text, NULL);
}

int server_confine(struct server *s, struct err *e)
{
    int rc = drop_privileges(s, e);
    if (rc == 0)
        enter_sandbox(s);
    return rc;
}
