/* Declares the state of the rollcalld process, and the functions that start, run, reload and stop it. This header is
 * private to daemon/; features use platform/sys/module.h.
 *
 *     inputs ──► sockets ──► (privileges dropped, sandbox) ──► store, core, modules ──► workers ──► ready
 *
 * All functions run on the control thread. Those that return an int return 0 or ERR_*. */
#ifndef DAEMON_SERVER_H
#define DAEMON_SERVER_H

#include <stdio.h>

#include "cluster/io/module.h"
#include "control/core/core.h"
#include "daemon/crashes.h"
#include "daemon/file_alert.h"
#include "daemon/inputs.h"
#include "daemon/listen_watch.h"
#include "daemon/loader.h"
#include "daemon/shared.h"
#include "daemon/upgrade/new_process.h"
#include "daemon/upgrade/old_process.h"
#include "platform/net/hostnet/module.h"
#include "platform/net/peer_user.h"
#include "platform/net/sockets.h"

struct server_tokens {
    struct access_tokens *current; /* NULL while the server is open */
    bool is_outdated;              /* The configuration or the node's role has changed. */
    struct buf changed;  /* the names of the stored tokens that have changed since its update, each with a NUL */
    bool has_had_stored; /* The store has or once had a token. */
    bool needs_marker;   /* The state directory does not record that yet. */
    uint64_t marker_retry_ms;
    bool has_warned; /* The log says that there is no token. */
    struct err flaw; /* a right of a stored token that matches no service; the code is 0 if there is none */
    char flawed[TOKEN_NAME_MAX + 1]; /* that token */
    uint64_t domains_hash;           /* of the domains with which the rights were vetted */
};

struct server {
    struct lifecycle lifecycle;
    struct config_source source; /* borrowed; read again on reload */
    struct inputs *inputs;       /* the current configuration */
    struct inputs *initial;      /* the startup configuration, for options that a reload cannot change */
    struct inputs *at_workers;   /* what the modules of MODULE_STAGE_DNS started with; kept like `initial` */
    struct shared_state shared;
    struct server_tokens tokens;
    struct crashes crashes;
    struct file_alert file_alert;
    struct peer_operators operators;
    struct sockets sockets;
    struct listen_watch listen_watch; /* which addresses of `sockets` the host lacks */
    unsigned n_workers;
    struct connection_limits limits;   /* follow the current configuration */
    size_t max_idle_probe_connections; /* fixed at startup */
    struct incoming_upgrade upgrade_in;
    struct outgoing_upgrade upgrade_out;
    struct ev_signal on_term, on_int, on_hup, on_usr1, on_usr2;
    unsigned n_stop_signals;
    struct ev_io on_reload_request;
    struct input_loader loader;
    bool is_reload_due;       /* A request awaits a load that begins after it. */
    int reload_client;        /* the connection of --reload that waits for its reply, or -1 */
    unsigned pending_reloads; /* accepted reloads that a module has not completed yet */
    pid_t main_pid;           /* the PID that the supervisor knows: 1 after daemonize_under_init */
    char *id;                 /* server name returned for CHAOS queries */

    struct ev_loop *loop;
    struct main_loop *main_loop;
    const struct loop_time *time;
    uint64_t headroom_due_ms; /* when to test for free memory again, on the monotonic clock */
    bool is_overloaded;
    struct host_cache *host_cache;
    struct resolver *resolver;

    /* The core and its parts. */
    struct core *core;
    struct registry *registry;
    struct answer_db *answer_db;
    struct publisher *publisher;
    struct health *health;
    struct host_instances *host_instances;
    struct changelog *changelog;

    const struct store_vtable *store_vtable;
    struct store *store; /* belongs to the cluster module if it is shared */
    char *store_path;
    bool has_run_before;      /* The registry comes from an earlier process or its file. */
    uint64_t registry_id;     /* used if the store has no ID of its own */
    struct list saved_health; /* held from server_store_load until server_restore_health */

    /* The modules, and those of them that the daemon or another module uses. Each is NULL until it starts. */
    struct modules modules;
    struct hostnet_monitor *network;
    struct local_node *local_node;      /* NULL on a standalone server */
    struct cluster_module_outputs node; /* On a standalone server, only `name` and `role` are set. */
    struct probes *probes;
    struct alerting *alerting;
    struct querylog_state *querylog;
    struct protocol_state *protocol;
    struct forwarding *forwarding;
    struct flusher *flusher;
    struct nameserver *nameserver;

    uint64_t started_ms, reloads, failed_reloads;
    bool is_exec_denied; /* The sandbox forbids exec, because no program was configured at startup. */
};

/* ── server.c ── */

/* Applies SIG_BLOCK or SIG_UNBLOCK to the signals that must not terminate the server. server_start unblocks them once
 * it can handle them. */
void server_defer_signals(int how);
/* Starts the server; with `replaces`, on the sockets and the registry of a running one. Takes ownership of `in`,
 * and of the result `copy` of shared_copy_load. The caller must call server_stop even after a failure. */
int server_start(struct server *s, const struct config_source *src, struct inputs *in, struct shared_text *copy,
                 bool replaces, struct err *e) MUST_CHECK;
/* Opens the remaining DNS sockets and starts the modules of MODULE_STAGE_DNS. */
int server_start_workers(struct server *s, struct err *e) MUST_CHECK;
/* Runs the event loop until the initial state has arrived from etcd or is overdue, if any is expected. Returns false if
 * the server must shut down instead. */
bool server_join(struct server *s);
/* If a node still lacks the registry, lets systemd continue the boot, and runs the event loop until it has arrived.
 * Returns false if the server must shut down instead. */
bool server_await_registry(struct server *s);
/* Reports readiness to the log and to systemd. Unless `fd` is -1, also writes the listening addresses to it as JSON and
 * closes it. */
void server_report_ready(const struct server *s, int fd);
/* Runs the event loop until server_shut_down. Then tells systemd of the stop, unless a new process has taken over. */
void server_run(struct server *s);
void server_shut_down(struct server *s, enum stop_reason reason); /* makes the event loop return */
/* Leaves the cluster, waiting at most one second. Does nothing if another process has taken this node's place. */
void server_leave(struct server *s);
void server_stop(struct server *s); /* stops the modules, and closes the sockets and the store */
void server_free(struct server *s); /* frees the memory, after server_stop */

/* Returns the callbacks through which modules reach the server. */
struct daemon_callbacks server_callbacks(struct server *s);

/* ── wiring.c ── */

/* Returns the store that the cluster module provides with this configuration, or NULL for a standalone server. */
const struct store_vtable *server_shared_store(const struct config *c);
/* Gives the cluster module, if it runs, the objects of MODULE_STAGE_CORE. */
void server_connect_cluster(struct server *s);

/* ── reload.c ── */

/* Requests a reload. After an error, the previous configuration stays in effect, and the reason goes to the log and to
 * systemd. */
void server_reload(struct server *s);
/* Handles the result of the loader, and starts it for a requested reload. Call it before the core runs. */
void server_reload_advance(struct server *s);
/* Loads all files at once with these shared settings, which may be NULL, and applies them even with a flaw. On failure
 * the current inputs and s->source.shared stay. Reports nothing. */
int server_apply_shared(struct server *s, const struct ini_file *shared, struct err *e) MUST_CHECK;
void server_reload_tick(struct server *s); /* Reports successful reloads once all modules have completed them. */
/* Starts to accept `rollcalld --reload` clients, each of which causes a reload. Logs a warning if that fails. */
void server_reload_listen(struct server *s);
void server_reload_stop(struct server *s); /* Abandons a reload, and tells its client. */
/* Makes the server with this PID reload, and waits for the result. Returns 0, ERR_IO if there is no reply, or
 * ERR_BADARG with the server's reason if the reload has failed. */
int server_reload_request(pid_t pid, struct err *e) MUST_CHECK;

/* ── tokens.c ── */

/* Builds the first token set, once a local store has been loaded. */
void server_tokens_start(struct server *s);
/* Brings the token set up to date, and passes it to the modules if their clients may be affected. */
void server_tokens_update(struct server *s);

/* ── limits.c ── */

/* Raises the open file limit to fit `c`, and sets s->limits to fit the result. The first call also fixes the number of
 * idle probe connections, and later calls warn if they reduce a limit. */
void server_fit_limits(struct server *s, const struct config *c);

/* ── apply.c ── */

/* Applies the options that can fail, at startup and on reload. */
int server_apply(struct server *s, struct inputs *in, struct err *e) MUST_CHECK;
/* Applies the domains, zone files, regions and response options, which also depend on the networks and the nodes. */
void server_apply_names(struct server *s, struct inputs *in);
/* Derives the registry's options from `c` and the store type. `out` points into `c`. */
void server_registry_options(const struct server *s, const struct config *c, struct registry_options *out);

/* ── confine.c ── */

/* Returns true if the configuration has a script, or a notifier that runs a program. */
bool server_runs_programs(const struct config *c);
int server_confine(struct server *s, struct err *e) MUST_CHECK; /* drops privileges and enters the sandbox */

/* ── storage.c, in calling order ── */

/* --dev shares nothing with an installed server, so it uses only a state directory of its own. */
bool server_has_state_dir(const struct server *s);
int server_store_check(const struct config *c, struct err *e) MUST_CHECK; /* for -t: checks write access */
/* For --repair: switches to the server's user, repairs the SQLite file and prints the outcome. */
int server_store_salvage(const struct config *c, struct err *e) MUST_CHECK;
void server_store_select(struct server *s); /* selects the store and creates directories, still as root */
/* Opens the store. In an upgrade, first blocks until the old process has released the registry. A shared store (etcd)
 * is not opened here, because the cluster module does that. */
int server_store_open(struct server *s, struct err *e) MUST_CHECK;
/* Loads the store into the registry. In an upgrade, uses the old process's temporary file if there is one, and applies
 * its remaining lease times. Does nothing for a shared store (etcd), whose contents arrive later. */
int server_store_load(struct server *s, struct err *e) MUST_CHECK;
/* Returns the path of the file that holds the registry, or "" for a memory store and a shared store. */
const char *server_store_file(const struct server *s);
void server_restore_health(struct server *s); /* restores the health of static instances once they are all loaded */
void server_store_close(struct server *s);    /* waits for pending writes */
void server_store_free(struct server *s);
/* Submits the failed writes again before a standalone store is closed, since it may have recovered. */
void server_store_retry(struct server *s);

/* ── graceful upgrade ── */

/* Opens the listening sockets, reusing those of systemd and of the old process. */
int server_open_sockets(struct server *s, bool replaces, struct err *e) MUST_CHECK;
/* After server_join: takes over from the old process, if any, and starts to accept upgrade requests. */
int server_take_over(struct server *s, struct err *e) MUST_CHECK;
/* Pauses or resumes the server. While it is paused, it serves only DNS and no lease expires. */
void server_pause(struct server *s, bool is_paused);
/* Writes the registry and the key-value state to a new temporary SQLite file, and blocks until that is done. `*path`
 * receives its allocated name. Call server_store_discard afterwards, also after a failure. */
int server_store_save(struct server *s, char **path, struct err *e) MUST_CHECK;
/* Removes the temporary file of server_store_save and its directory, frees `*path` and sets it to NULL. Does nothing if
 * it is NULL already. */
void server_store_discard(char **path);
int server_store_copy_kv(struct store *from, struct store *to, struct err *e) MUST_CHECK; /* copies key-value state */
void server_store_repair(struct server *s); /* rewrites a store that a failed new process may have changed */
/* Returns a memfd with the remaining lease times for the new process, or NULL on failure. It is empty in a cluster. The
 * caller closes it. */
FILE *server_leases_write(const struct server *s);
/* Shortens the leases to the remaining times that the old process has written to `fd`, and closes `fd`. */
void server_leases_read(struct server *s, int fd);
/* Returns a memfd with the resolver cache for the new process, or NULL on failure. The caller closes it. */
FILE *server_hosts_write(const struct server *s);
/* Loads and publishes the old process's resolver cache from `fd`, unless its version is unknown, and closes `fd`. Does
 * nothing if `fd` is -1. */
void server_hosts_read(struct server *s, int fd);
/* Saves the resolver cache in the state directory for the next start. Does nothing with --dev, or if the existing file
 * has an unknown version. Errors are ignored. */
void server_hosts_save(const struct server *s);
/* Loads the resolver cache from the state directory, if the file is usable. On a standalone server, then runs the event
 * loop for up to a second to finish pending lookups. */
void server_hosts_restore(struct server *s);

/* ── metrics.c ── */

extern const struct metric_table process_metrics, domain_metrics;
/* Emits the metrics of the process and of all features. `server` is a struct server. */
void server_collect(void *server, struct metric_sink *sink);

#endif
