/* Runs the agents of many hosts in one process. Each has the agent's own directory source, inventory and uplink, on two
 * threads, so it sends the same requests as rollcall-agent. Its checks pass without a probe.
 *
 * Each line of standard input is a command, with tabs between the words:
 *
 *     NUMBER NAME ADDRESS OPTION...    starts a host, with the options of rollcall-agent
 *     NUMBER                           cuts its power
 *
 * The events ready, connected and stopped name the host's address in the log. Preload own_host.so, which takes the
 * source address from the name of the thread. The program exits when standard input closes. */
#include "config.h" /* _GNU_SOURCE */

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "agent/inventory.h"
#include "agent/io/directory.h"
#include "agent/io/identity.h"
#include "agent/io/options.h"
#include "agent/io/uplink.h"
#include "base/io/timer.h"
#include "base/log.h"
#include "base/must.h"
#include "base/xalloc.h"
#include "platform/sys/random.h"
#include "platform/sys/thread.h"

#define HOSTS_MAX 65536
#define WORDS_MAX 32

enum { WORD_NUMBER, WORD_NAME, WORD_ADDRESS, WORD_OPTIONS };

struct host {
    char *line; /* owns the words */
    char *words[WORDS_MAX + 1];
    int n_words;
    int power_fd; /* an eventfd that becomes readable when the power is cut */
    struct cli cli;
    struct agent_options options;
    struct ev_loop *loop;
    struct inventory *inventory;
    struct directory *directory;
    struct uplink *uplink;
    bool has_facts, has_new_facts;
};

static _Thread_local bool is_powered_off;

/* The client turns off its reset on close before it disconnects. The kernel would then repeat a FIN until the host's
 * network returns, whereas a host without power forgets its connections. */
int setsockopt(int fd, int level, int name, const void *value, socklen_t len)
{
    if (is_powered_off && level == SOL_SOCKET && name == SO_LINGER)
        return 0;
    return (int)syscall(SYS_setsockopt, fd, level, name, value, len);
}

/* The client ignores SIGPIPE around each transfer. The kernel then visits every thread, which took most of a core. */
sighandler_t signal(int number, sighandler_t handler)
{
    return SIG_IGN;
}

/* ── one host ── */

static void on_status(const char *service, const struct instance_spec *spec, size_t check,
                      const struct check_state *state)
{
}

static void on_facts(void *arg, const struct agent_facts *facts)
{
    struct host *h = arg;
    directory_set_facts(h->directory, facts);
    inventory_set_address(h->inventory, facts->own.text, "");
    h->has_facts = h->has_new_facts = true;
}

static void on_power_cut(struct ev_loop *loop, ev_io *watcher, int revents)
{
    is_powered_off = true;
}

/* The timer only ends the loop's wait. */
static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
}

static void start_agent(struct host *h)
{
    const char *name = h->words[WORD_NAME];
    const struct inventory_options inventory = {.host_name = name,
                                                .identity = identity_find(name, h->options.services),
                                                .seed = random_u64(),
                                                .on_status = on_status};
    h->loop = xcheck(ev_loop_new(EVBACKEND_POLL | EVFLAG_NOENV));
    h->inventory = inventory_new(&inventory, clock_mono_ms());
    const struct directory_options files = {.path = h->options.services, .host_name = name};
    h->directory = directory_start(h->loop, h->inventory, &files);
    const struct uplink_options uplink = {.loop = h->loop,
                                          .host_name = name,
                                          .settings = &h->cli.settings,
                                          .client_options = &h->cli.client,
                                          .on_facts = on_facts,
                                          .arg = h};
    struct err e;
    if (uplink_start(&uplink, &h->uplink, &e) != 0)
        exit(cli_fail(CLI_REFUSED, "%s", e.text));
}

static void pass_due_checks(struct inventory *inventory)
{
    const struct probe_result passed = {.status = CHECK_PASSING, .round_trip_ms = 1, .summary = "connected"};
    struct inventory_probe probe;
    while (inventory_due(inventory, clock_mono_ms(), &probe))
        inventory_done(inventory, probe.job.probe, &passed, clock_mono_ms());
}

static void serve(struct host *h)
{
    ev_io power;
    ev_timer timer;
    ev_io_init(&power, on_power_cut, h->power_fd, EV_READ);
    ev_io_start(h->loop, &power);
    ev_init(&timer, on_timer);
    while (!is_powered_off) {
        pass_due_checks(h->inventory);
        if (h->has_new_facts || (h->has_facts && inventory_has_changed(h->inventory)))
            uplink_submit(h->uplink, inventory_manifest(h->inventory), false);
        h->has_new_facts = false;
        timer_restart_at(h->loop, &timer, inventory_next_ms(h->inventory));
        ev_run(h->loop, EVRUN_ONCE);
    }
    ev_timer_stop(h->loop, &timer);
    ev_io_stop(h->loop, &power);
}

static void host_free(struct host *h)
{
    directory_free(h->directory);
    inventory_free(h->inventory);
    ev_loop_destroy(h->loop);
    cli_fini(&h->cli);
    close(h->power_fd);
    free(h->line);
    free(h);
}

static void *run_host(void *arg)
{
    struct host *h = arg;
    const char *address = h->words[WORD_ADDRESS];
    prctl(PR_SET_NAME, address); /* The uplink's thread inherits it. */
    start_agent(h);
    log_event(LOG_LEVEL_INFO, "ready", "address", address, NULL);
    serve(h);
    uplink_stop(h->uplink, false);
    log_event(LOG_LEVEL_INFO, "stopped", "address", address, NULL);
    host_free(h);
    return NULL;
}

/* ── commands ── */

/* Returns the host's power_fd, which stays open until it is written. */
static int power_on(const char *command)
{
    struct host *h = xcalloc(1, sizeof(*h));
    char *rest = h->line = xstrdup(command);
    while (rest != NULL && h->n_words < WORDS_MAX)
        h->words[h->n_words++] = strsep(&rest, "\t");
    must(h->n_words > WORD_OPTIONS);
    cli_init(&h->cli); /* Not on the host's thread, because getopt has global state. */
    if (agent_options_parse(&h->cli, h->n_words - WORD_OPTIONS, h->words + WORD_OPTIONS, &h->options) != CLI_OK)
        exit(CLI_USAGE);
    h->power_fd = eventfd(0, 0);
    pthread_t thread;
    if (h->power_fd < 0 || thread_start(&thread, NULL, run_host, h) != 0)
        exit(cli_fail(CLI_REFUSED, "out of descriptors or threads; lower --agents-per-process"));
    pthread_detach(thread);
    return h->power_fd;
}

int main(void)
{
    static int power_fds[HOSTS_MAX];
    char command[4 * PATH_MAX];
    sigaction(SIGPIPE, &(struct sigaction){.sa_handler = SIG_IGN}, NULL);
    while (fgets(command, sizeof(command), stdin) != NULL) {
        char *rest;
        command[strcspn(command, "\n")] = '\0';
        unsigned long number = strtoul(command, &rest, 10);
        must(number < HOSTS_MAX);
        if (*rest == '\0')
            (void)eventfd_write(power_fds[number], 1);
        else
            power_fds[number] = power_on(command);
    }
    _exit(EXIT_SUCCESS); /* The exit handlers of libraries must not run beside the hosts' threads. */
}
