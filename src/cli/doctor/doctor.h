/* `rollcall doctor` checks each step of resolving a service name. A check reports findings with optional advice:
 *
 *     doctor_advise(d, "unbound"); // a file from contrib/resolver; or append text to d->advice
 *     doctor_report(d, DOCTOR_ERROR, "unbound does not ...");
 *
 * Checks run in order and may use the results of earlier ones. Every wait is limited by --timeout. */
#ifndef CLI_DOCTOR_DOCTOR_H
#define CLI_DOCTOR_DOCTOR_H

#include <limits.h>
#include <stdbool.h>
#include <stdio.h>

#include "base/buf.h"
#include "cli/cli.h"
#include "cli/doctor/dns_query.h"
#include "cli/doctor/host_files.h"
#include "cli/doctor/snippet.h"
#include "cli/doctor/shares.h"
#include "client/server_info.h"
#include "dns/proto.h"
#include "dns/resolv_conf.h"

#define DOCTOR_NAME_MAX   256
#define DOCTOR_PORT_MAX   8
#define DOCTOR_LISTEN_MAX 1024
#define DOCTOR_NODES_MAX  15 /* CoreDNS accepts no more upstreams */
#define DOCTOR_SEARCH_MAX 1536
#define DOCTOR_FILE_MAX   65536

#define LOCAL_RESOLVER "127.0.0.80"
/* Exists wherever the local resolver runs, even if only containers use it. */
#define RESOLVER_CONFIG ROLLCALL_CONFIG_DIR "/resolver/rollcalld.conf"
/* Exists after `rollcall resolver enable` has pointed the host's own lookups to it. */
#define RESOLVER_ADDRESSES ROLLCALL_CONFIG_DIR "/resolver/name-servers"

#define CLUSTER_DIR ROLLCALL_CONFIG_DIR "/cluster"
#define RENEWAL_ADVICE                                                                                                 \
    "On the server that has the CA key, run: sudo rollcall cluster renew\n"                                            \
    "Then, for each other server and node: sudo rollcall cluster renew NAME | ssh NAME sudo rollcall cluster join\n"

#define NSCD_ADVICE "# File: /etc/nscd.conf\n# Then: sudo systemctl restart nscd\nenable-cache hosts no\n"

enum doctor_state { DOCTOR_OK, DOCTOR_WARNING, DOCTOR_ERROR };

struct doctor {
    const struct cli *cli;
    const char *root;              /* --root: prefix for the paths of system files, or "" */
    const char *requested_name;    /* the name on the command line, or NULL */
    char domain[DOCTOR_NAME_MAX];  /* the server's service domain */
    char service[DOCTOR_NAME_MAX]; /* full name to look up, such as "web.service.local", or "" if none */
    char address[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX]; /* the server's DNS listener, or "" if unknown */
    char server[CLIENT_ADDRESS_MAX];                         /* IP address of the server's rollcall protocol listener */
    struct buf info;                                         /* the server's INFO reply; empty if not fetched */
    bool is_server_local;                                    /* the server runs on this host */
    struct resolv_conf resolv;
    bool uses_resolved, uses_nscd; /* the C library sends lookups to this daemon, regardless of resolv.conf */
    bool has_resolver_advice;      /* the check of the local resolver has found a problem */
    bool is_alias;                 /* CNAME records lead from `requested_name` to `service` */
    bool is_name_resolved;         /* the C library resolves `service` correctly */

    const char *check; /* name of the running check */
    struct buf advice;
    const struct shares *shares; /* printed with each finding, or NULL */
    size_t n_findings;
    enum doctor_state worst;
    bool has_output_failed;
};

/* ── findings ── */

/* Appends the named configuration snippet, which must exist, to the advice for the next finding. To fill in the
 * addresses, it connects to the other nodes of a cluster. */
void doctor_advise(struct doctor *d, const char *snippet);
/* Gets the path of the server's configuration file or, if it has none, the path at which to create one. */
void doctor_config_path(struct doctor *d, char out[PATH_MAX]);
/* Starts advice to edit the server's configuration file. `action` is a verb of systemctl, such as "reload". */
void doctor_advise_config(struct doctor *d, const char *action);
/* Advises enabling the local resolver, in a sentence that `more` ends. Beside a --dev server, replaces all advice. */
void doctor_advise_resolver(struct doctor *d, const char *more);
/* Advises adding a DNS listener on port 53 of `address`. */
void doctor_advise_listen(struct doctor *d, const char *address);
/* Advises adding this host to the section's `allow` list. `others` precedes it, for example "local, ". */
void doctor_advise_allow(struct doctor *d, const char *section, const char *others);
/* Prints a finding of the running check with the accumulated advice, then clears the advice. Also counts the finding
 * and raises d->worst to its state. */
void doctor_report(struct doctor *d, enum doctor_state state, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Reports the first few alerts about rollcall itself that have `word` in their subject. A critical one is an error. */
void doctor_repeat_alerts(struct doctor *d, const char *word);

/* ── helpers for the checks ── */

/* Sets d->domain, d->service and d->address from the command line and from the server's INFO, which is stored in
 * d->info. With --dns, the server is not contacted. Returns 0, or the error with which fetching INFO failed. */
int doctor_find_server(struct doctor *d, struct err *e) MUST_CHECK;
/* If the full name is in one of the server's domains, sets d->service and d->domain accordingly, and returns true. */
bool doctor_adopt_service(struct doctor *d, const char *name);
/* Gets the DNS listeners of the server and of the other nodes of its cluster, and returns their number. Warns on stderr
 * about a node that is omitted. Unless `is_for_this_host`, a node's own address is preferred to loopback. */
size_t doctor_find_nodes(struct doctor *d, bool is_for_this_host, struct snippet_server out[DOCTOR_NODES_MAX]);
/* Gets the search domains of resolv.conf, separated by spaces, without those in the service domain. Gets "." if the
 * host searches only such domains, because an empty list stands for the domain of the host's name. */
void doctor_safe_search_list(const struct doctor *d, char out[DOCTOR_SEARCH_MAX]);
/* Gets the domains that the C library searches in this process, separated by blanks. */
void doctor_search_list(const struct doctor *d, char out[DOCTOR_SEARCH_MAX]);
/* Returns true if the C library searches the service domain, so that short names such as "web" resolve. */
bool doctor_searches_services(const struct doctor *d);

/* Connects, and appends the reply to INFO. Leaves the connection for the caller to close. Returns 0, ERR_UNAVAILABLE
 * from a node that has not loaded its tokens from etcd, ERR_LIMIT from a full server, or another error. */
int doctor_fetch_info(struct client *c, struct buf *out, struct err *e) MUST_CHECK;
/* Returns true if the server runs with --dev. It is then not managed by systemd, and reads no configuration file by
 * default. */
bool doctor_is_dev(struct doctor *d);
/* Copies a field of the server's INFO, like server_info_field. */
bool doctor_info(struct doctor *d, const char *name, char *out, size_t cap);
/* Returns true if access(2) permits `mode` for a system file under --root. */
bool doctor_can_access(const struct doctor *d, const char *path, int mode);
/* Opens a system file under --root for reading. Returns NULL on failure. */
FILE *doctor_open(const struct doctor *d, const char *path);
/* Reads a system file under --root, truncating it to fit. On failure, sets `out` to "" and returns false. */
bool doctor_read(const struct doctor *d, const char *path, char out[DOCTOR_FILE_MAX]);
/* What `rollcall cluster` has made of this host. */
struct cluster_identity {
    char name[64], role[64], address[64];
};
/* Returns false if this host is not part of such a cluster. */
bool doctor_read_identity(const struct doctor *d, struct cluster_identity *out);
/* Returns true if a process listens on the Unix socket at `path` under --root. */
bool doctor_is_listening(const struct doctor *d, const char *path);
/* Calls dns_query for q.address (by default on port 53), or for rollcalld's DNS listener if q.address is NULL. */
int doctor_query(const struct doctor *d, struct dns_query q, struct dns_response *out, struct err *e) MUST_CHECK;
/* Returns true if the name server (rollcalld if NULL) resolves the service domain's SOA. Otherwise sets `cause`, with
 * ERR_NOAUTH if this host is not allowed to query and ERR_UNAVAILABLE if the server is still starting. */
bool doctor_resolves_domain(const struct doctor *d, const char *address, struct err *cause);
/* Calls doctor_query, and returns true if the response says that an access list excludes this host (EDE 18). */
bool doctor_is_prohibited(const struct doctor *d, struct dns_query q);
/* Summarizes the RCODE and EDE of a negative response, such as "REFUSED, EDE 20" or "2 registered, 0 served". */
void doctor_reason(struct dns_response *r, char out[DOCTOR_NAME_MAX]);
/* Queries version.bind on port 53 of `address`. Yields a string such as "unbound 1.17.1", or "" if unavailable. */
void doctor_query_version(const struct doctor *d, const char *address, char out[DOCTOR_NAME_MAX]);
/* Returns true if the name server on port 53 of `address` says that it is rollcalld. */
bool doctor_is_rollcalld(const struct doctor *d, const char *address);
/* Returns true if `address` is the default one of a container engine's bridge which does not exist at present, and
 * rollcalld will respond on its port 53 when it does. That is no fault, and a query to it would only time out. */
bool doctor_awaits_bridge(struct doctor *d, const char *address);
/* Returns true for 127.0.0.0/8 and ::1. */
bool doctor_is_loopback(const char *address);
/* Parses "10.0.0.53", "10.0.0.53:53" or "[2001:db8::53]:53". The default port is 53. Returns false if invalid. */
bool doctor_split_address(const char *text, char host[CLIENT_ADDRESS_MAX], char port[DOCTOR_PORT_MAX]);
/* Returns the service's label in d->service, such as "web" in "v2.web.service.local". It is stored in `buffer`. */
const char *doctor_service_label(const struct doctor *d, char buffer[DOCTOR_NAME_MAX]);
/* Calls getaddrinfo and initializes `out` with one address per line; a line that starts with '!' is an error message.
 * With `is_sample`, repeats the call and lists only the first address of each result. */
void doctor_resolve(const struct doctor *d, const char *name, bool is_sample, struct buf *out);
/* Returns true if a sample of `n` requests that began at `start_ms` should continue: until it has a minimum size or
 * reaches --timeout, and beyond that size only for a short time and up to a maximum. */
bool doctor_should_keep_sampling(const struct doctor *d, unsigned n, uint64_t start_ms);

/* ── checks ── */

/* Fetches the server's domain and DNS address into `d`, and reports whether this host can reach the server. */
void doctor_server(struct doctor *d);
/* Reports whether the server responds over UDP and TCP, also to large packets. If it does not resolve the service
 * domain at all, clears d->address, so that the checks that need it are skipped. */
void doctor_dns(struct doctor *d);
/* If CNAME records lead from the requested name to a service, makes that d->service, and sets is_alias. */
void doctor_alias(struct doctor *d);
/* Checks the set-up of `rollcall resolver enable`, if the host has one. */
void doctor_local_resolver(struct doctor *d);
void doctor_files(struct doctor *d); /* has this host's programs test their files, and repeats alerts about files */
void doctor_certificates(struct doctor *d); /* says which certificates need a renewal */
void doctor_access(struct doctor *d);       /* warns if every local user may change all services */
void doctor_backup(struct doctor *d);       /* warns if the enabled timer has written no backup for days */
void doctor_cluster(struct doctor *d);      /* finds a server's lost address, and an unfinished restore */
void doctor_consul(struct doctor *d);       /* warns of a stalled or filtered import */
void doctor_address(struct doctor *d);      /* suggests a better address than one that was kept at an upgrade */
void doctor_agents(struct doctor *d);       /* says what the agents report on their hosts */
void doctor_services(struct doctor *d);     /* says why services fail or are hidden, and how URLs must spell them */
void doctor_etcd(struct doctor *d);         /* reports the etcd status seen by the server */
void doctor_nsswitch(struct doctor *d);     /* checks that nsswitch.conf lets lookups reach DNS; sets uses_resolved */
void doctor_hosts(struct doctor *d);        /* checks that /etc/hosts does not override the service name */
void doctor_resolv(struct doctor *d);       /* checks that the host's name servers resolve the service domain */
void doctor_nscd(struct doctor *d);         /* warns and sets uses_nscd if nscd caches host lookups */
void doctor_forwarding(struct doctor *d);   /* checks forwarding if rollcalld is the host's only name server */
void doctor_search(struct doctor *d);     /* checks the search domains, and the per-link domains of systemd-resolved */
void doctor_containers(struct doctor *d); /* checks the name servers that Docker and Podman give to containers */
void doctor_lookup(struct doctor *d);     /* compares getaddrinfo with the server's response; sets is_name_resolved */
void doctor_ports(struct doctor *d);      /* warns if the name's instances have different ports */
void doctor_virtual(struct doctor *d);    /* checks that the host has the rules for the virtual addresses, if any */
/* Compares the results of many lookups with the weights, and reports the cause of a skew. Runs only for a name that
 * the user gave, that resolves, and that does not start with a reserved label such as "all". */
void doctor_balance(struct doctor *d);

#endif
