/* The server: everything that runs, made once, handed down narrowly.
 *
 *     inputs ──► sockets ──► (privileges dropped, sandbox) ──► core and its parts ──► workers ──► ready
 *
 * All of it belongs to the control thread, which is the thread that calls server_run. */
#ifndef DAEMON_SERVER_H
#define DAEMON_SERVER_H

#include <stdio.h>

#include <ev.h>

#include "cluster/io/module.h"
#include "core/core.h"
#include "daemon/inputs.h"
#include "daemon/upgrade/new_process.h"
#include "daemon/upgrade/old_process.h"
#include "etcdsync/io/exports.h"
#include "etcdsync/io/imports.h"
#include "forward/io/module.h"
#include "health/io/prober.h"
#include "http/io/server.h"
#include "nameserver/rrl.h"
#include "nameserver/worker.h"
#include "net/sockets.h"
#include "notify/io/module.h"
#include "notify/io/notifiers.h"
#include "protocol/io/server.h"
#include "publish/io/regions.h"
#include "resolver/io/cares.h"
#include "servicefile/io/module.h"
#include "sys/loop.h"

enum server_end {
    SERVER_GOES_ON,
    SERVER_IS_TOLD,       /* by a signal */
    SERVER_IS_SUPERSEDED, /* its place in the cluster is taken */
    SERVER_IS_REPLACED,   /* by a process that goes on with all it had */
    SERVER_HAS_FAILED,
};

struct upstreams { /* that are asked for what no section [forward DOMAIN] has */
    struct ev_timer look;
    uint32_t servers; /* bit i: forwarding.servers[i] */
    uint32_t looks;   /* in a row that found all of them failing */
    bool are_failing; /* as the log was told */
};

struct server {
    struct config_source source; /* read again on reload; borrowed */
    struct inputs *inputs;       /* what holds now */
    struct inputs *first;        /* what it was started with: the options that a reload cannot change */
    struct sockets sockets;
    struct predecessor predecessor;
    struct successor successor;
    char *id; /* for CHAOS questions; lives as long as the answers */

    struct ev_loop *loop;
    struct ev_signal on_term, on_int, on_hup;
    struct turn *turn;
    uint64_t started_ms;

    struct answers *answers;
    struct publisher *publisher;
    struct registry *registry;
    struct health *health;
    struct hosts *hosts; /* names that are followed, by whomever */
    struct residents *residents;
    struct resolver *resolver;
    struct changes *changes;
    const struct store_vtable *store_vtable;
    struct store *store;
    char *store_path;
    uint64_t registry_id; /* of a store that keeps nothing: another one in each process */
    struct list notes;    /* between server_store_load and server_store_presume */
    struct node *node;    /* of a cluster; NULL: this server is alone */
    struct core *core;
    struct prober *prober;
    struct notifiers *notifiers;
    struct command_notifiers notifier_hooks;
    struct notifying notifying;
    struct control *control;
    struct httpd *httpd;                 /* NULL: no address of [http] */
    struct http_secrets *http_secrets;   /* between server_http_secrets and server_http_new */
    uint64_t http_certificate;           /* digest of its file as it was read; 0: none */
    char http_address[ADDRESS_TEXT_MAX]; /* of this machine */
    struct services *services;
    struct etcd *etcd;       /* for these two; a cluster has a client of its own. NULL: none */
    struct imports *imports; /* likewise */
    struct exports *exports; /* likewise */
    struct forwarding forwarding;
    uint64_t mark; /* forward_options.mark */
    struct upstreams upstreams;
    struct limits limits;
    struct unknown_regions unknown_regions;

    struct worker **workers; /* n_workers of them, NULL: not made yet */
    unsigned n_workers;
    enum server_end end;
    bool is_leaving; /* the cluster has still to hear it */
    uint64_t reloads, failed_reloads;
    bool runs_no_programs;    /* the sandbox forbids it: none was configured at the start */
    size_t kept_probes;       /* connections of probes that may be kept */
    uint64_t probe_warned_ms; /* when a probe that could not be made was last told of */
    uint64_t late_warned_ms;  /* when late probes were */
    bool has_warned_kept;     /* that there are more checks than connections to keep */
    uint64_t behind_told_ms;  /* since when the answers are behind, if the log knows; 0: it does not */
};

/* Takes `in` over, also when it fails. Opens, drops privileges, starts; `replaces`: with the sockets and the registry
 * of the running server. The caller stops and frees it in any case. */
int server_start(struct server *s, const struct config_source *src, struct inputs *in, bool replaces,
                 struct err *e) MUST_CHECK;
int server_start_workers(struct server *s, struct err *e) MUST_CHECK;
/* One line of JSON with the real addresses, then closes `fd`. -1: nothing. */
void server_tell_ready(const struct server *s, int fd);
/* Until SIGTERM or SIGINT, or until another process takes this one's place; see `end`. */
void server_run(struct server *s);
/* Ends all that can be seen from outside of the process: workers, connections, probes, sockets, store. */
void server_stop(struct server *s);
/* After server_stop: gives memory back, block by block. */
void server_free(struct server *s);

/* reload.c: reads all files again and applies them, or changes nothing and says why in the log. */
void server_reload(struct server *s);
/* Makes `in` hold: scripts, policies, static names, domains, limits. At start and on reload. */
int server_apply(struct server *s, const struct inputs *in, struct err *e) MUST_CHECK;

/* confine.c. Does that configuration need programs? And: gives up root and most system calls. ERR_BADARG, ERR_IO. */
bool server_runs_programs(const struct config *c);
int server_confine(struct server *s, struct err *e) MUST_CHECK;

/* join.c. Waits for the cluster's registry, for as long as it takes, and for what is imported, for seconds; false: the
 * server is to end before. */
bool server_join(struct server *s);
void server_imported(void *s, bool is_complete); /* a hook of imports */
/* After the last turn: gives the node's place up; at most a second. */
void server_leave(struct server *s);
/* Hooks of a node: when a turn begins, and before it replies. */
void server_begin_turn(void *s);
bool server_is_outrun(void *s);

/* core/io/probes.c: hooks of the core and of the prober; `arg`: a struct server */
void server_probe(void *arg, const struct probe_job *job);
void server_probe_done(void *arg, uint64_t probe, enum check_status status, const char *output);

/* daemon/upgrade/new_process.c. All listening sockets; those of the service manager and of the running server are not
 * opened anew. */
int server_open_sockets(struct server *s, bool replaces, struct err *e) MUST_CHECK;
/* After server_join: the end of the server that this one replaces, if any. From now on it can be replaced itself. */
int server_take_over(struct server *s, struct err *e) MUST_CHECK;
/* While it is paused no request of a client begins, but for DNS, and no lease ends. */
void server_pause(struct server *s, bool is_paused);

/* The options of the registry, with what follows from the store. */
void server_registry_options(const struct server *s, const struct config *c, struct registry_options *out);
/* The options that concern workers. */
void server_worker_options(struct server *s, const struct inputs *in, struct worker_options *out);
/* Anew, with what holds: other upstreams stand in the files, or behind the names, that [forward] has; or there is
 * another secret for cookies. `arg`: a struct server */
void server_configure_workers(void *arg);

/* storage.c, in this order: which store and where (before privileges are dropped: a server started by root makes the
 * folder for the user whom it becomes), opening it, and, once all else is made, taking back what it holds. */
int server_store_find(struct server *s) MUST_CHECK;
int server_store_open(struct server *s, struct err *e) MUST_CHECK;
int server_store_load(struct server *s, struct err *e) MUST_CHECK;
void server_store_presume(struct server *s); /* once all that is not in the store is placed */
void server_store_close(struct server *s);   /* waits for what was submitted */
/* Writes all that is registered into a new file, for who goes on with it; server_store_discard removes it. */
int server_store_save(struct server *s, char **path, struct err *e) MUST_CHECK;
void server_store_discard(char **path); /* *path may be NULL */
/* What is kept beside the registry goes from one store to the other, too. */
int server_store_carry(struct store *from, struct store *to, struct err *e) MUST_CHECK;
/* Writes it into the file that another process has had, and may have changed. */
void server_store_mend(struct server *s);
/* daemon/upgrade/leases.c. What is left of them, to be closed by the caller; NULL: no memory. And taking them over;
 * owns `fd`. */
FILE *server_leases_write(const struct server *s);
void server_leases_take(struct server *s, int fd);
/* daemon/upgrade/hosts.c. Likewise what the names of hosts stand for. `fd` may be -1. */
FILE *server_hosts_write(const struct server *s);
void server_hosts_take(struct server *s, int fd);
void server_store_free(struct server *s); /* what is left of all this; the store is closed before */

/* http/io/module.c: the files of [http] that only root may read, before it is given up; then, once all is restored, the
 * interface. */
int server_http_secrets(struct server *s, struct err *e) MUST_CHECK;
int server_http_new(struct server *s, struct err *e) MUST_CHECK;
void server_http_forget(struct server *s);     /* the files, if the start came no further */
void server_http_look(const struct server *s); /* warns if the certificate's file is another one now */
void server_http_limits(const struct config *c, struct httpd_limits *out);

/* forward/io/metrics.c */
void server_forward_collect(const struct server *s, struct metric_sink *sink);
/* Tells the log when none of the upstreams is of any help, until the loop ends. */
void server_watch_upstreams(struct server *s);

/* metrics.c: `arg` is the server. */
extern const struct metric_table process_metrics, domain_metrics;
void server_collect(void *arg, struct metric_sink *sink);
const char *server_is_unready(void *arg);

#endif
