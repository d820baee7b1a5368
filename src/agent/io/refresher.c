#include "config.h"

#include "agent/io/refresher.h"

#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/log.h"
#include "client/server_info.h"

/* A refresh that changes the list restarts the agent. One may change nothing, because it asks a server that has yet to
 * learn of the change, or because systemd has merged it with a running one. After the last, the timer takes over. */
#define STARTS   6
#define PAUSE_MS 3000

/* The agent of a server or a node talks to its own node, which knows no more than client.conf. */
static bool is_application_host(void)
{
    char identity[512], role[16];
    file_read_start(ROLLCALL_CONFIG_DIR "/cluster/identity", 0, identity, sizeof(identity));
    return sscanf(identity, "%*s %*s %15s", role) == 1 && strcmp(role, "host") == 0;
}

static bool are_same_servers(const char *a, const char *b)
{
    return client_servers_are_among(a, b) && client_servers_are_among(b, a);
}

int refresher_compare(struct refresher *r, struct client *c, struct err *e)
{
    if (!is_application_host())
        return 0;
    struct reply info;
    int rc = client_call(c, (const char *const[]){"INFO", "server"}, 2, &info, e);
    if (rc != 0)
        return rc;
    char servers[SERVER_INFO_HOSTS_MAX];
    server_info_field(reply_text(&info, ""), "etcd_hosts", servers, sizeof(servers));
    reply_fini(&info);

    bool is_current = servers[0] == '\0' || are_same_servers(servers, c->options->server);
    r->n_starts_left = is_current ? 0 : STARTS;
    if (!is_current)
        log_event(LOG_LEVEL_INFO, "servers_changed", "servers", servers, NULL);
    return 0;
}

/* The agent's sandbox cannot write the files, so systemd has to run the command. Returns 0 or an error number. */
static int start_refresh(pid_t *out)
{
    static char words[][40] = {"systemctl", "start", "--no-block", "rollcall-cluster-refresh.service"};
    char *const argv[] = {words[0], words[1], words[2], words[3], NULL};
    posix_spawnattr_t attributes;
    sigset_t none;
    sigemptyset(&none);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none); /* This thread blocks all signals. */
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    int error = posix_spawnp(out, argv[0], NULL, &attributes, argv, environ);
    posix_spawnattr_destroy(&attributes);
    return error;
}

void refresher_tend(struct refresher *r)
{
    if (r->systemctl != 0 && waitpid(r->systemctl, NULL, WNOHANG) == 0)
        return;
    r->systemctl = 0;
    if (r->n_starts_left == 0 || clock_mono_ms() < r->next_ms)
        return;
    r->n_starts_left--;
    r->next_ms = clock_mono_ms() + PAUSE_MS;

    pid_t pid;
    int error = start_refresh(&pid);
    if (error == 0)
        r->systemctl = pid;
    else
        log_event(LOG_LEVEL_WARN, "refresh_failed", "reason", strerror(error), "remedy",
                  "run `sudo rollcall cluster refresh`", NULL);
}
