/* Why does a program not find a service by name? `rollcall doctor` goes the way of a lookup; each step is a check, a
 * row of a table, and says what it found:
 *
 *     doctor_advise(d, "unbound"); // what mends it: a file of contrib/resolver; or text in d->advice
 *     doctor_say(d, DOCTOR_WRONG, "unbound does not ...");
 *
 * Checks run one after the other and may use what earlier ones have learnt. Every wait has the time limit of --timeout.
 */
#ifndef CLI_DOCTOR_DOCTOR_H
#define CLI_DOCTOR_DOCTOR_H

#include <limits.h>
#include <stdbool.h>
#include <stdio.h>

#include "base/buf.h"
#include "cli/cli.h"
#include "cli/doctor/dns_query.h"
#include "cli/doctor/host_files.h"
#include "dns/proto.h"
#include "dns/resolv_conf.h"

#define DOCTOR_NAME_MAX   256
#define DOCTOR_PORT_MAX   8
#define DOCTOR_LISTEN_MAX 1024
#define DOCTOR_FILE_MAX   65536

enum doctor_state { DOCTOR_OK, DOCTOR_WARNING, DOCTOR_WRONG };

struct doctor {
    const struct cli *cli;
    const char *root;              /* before the paths of the host's files; "": this host */
    const char *wanted;            /* the name on the command line; NULL: none */
    char domain[DOCTOR_NAME_MAX];  /* of the server */
    char service[DOCTOR_NAME_MAX]; /* a full name to look up, "web.service.local"; "": nobody is registered */
    char address[CLIENT_ADDRESS_MAX], port[DOCTOR_PORT_MAX]; /* where the server answers DNS; "": not known */
    char server[CLIENT_ADDRESS_MAX];                         /* where the protocol found it */
    struct buf info;                                         /* what the server says of itself; empty: not asked */
    bool is_own_host;                                        /* the protocol found it on this host */
    struct resolv_conf resolv;

    const char *check; /* the one that runs */
    struct buf advice;
    size_t n_findings;
    enum doctor_state worst;
    bool is_output_lost;
};

/* ── findings ── */

/* Adds to what the next finding advises. */
void doctor_advise(struct doctor *d, const char *snippet);
/* The configuration file that the server reads, or would read if it were there; with --dev, if it were told to. */
void doctor_config_path(struct doctor *d, char out[PATH_MAX]);
/* Lines of that file follow; `how` they take effect: "reload", "restart". */
void doctor_advise_config(struct doctor *d, const char *how);
/* The server should answer on port 53 of this address, too. */
void doctor_advise_listen(struct doctor *d, const char *address);
/* `allow` of that section should have this host, and `others`: "local, ". */
void doctor_advise_allow(struct doctor *d, const char *section, const char *others);
void doctor_say(struct doctor *d, enum doctor_state state, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* ── helpers of the checks ── */

/* Fills domain, service and address from what the command line and the server say. Errors as client_call's. */
int doctor_find_server(struct doctor *d, struct err *e) MUST_CHECK;

/* A file of the host; NULL: it cannot be read. */
FILE *doctor_open(const struct doctor *d, const char *path);
/* Its text, or the beginning of a long one. False, and "", if it cannot be read. */
bool doctor_read(const struct doctor *d, const char *path, char out[DOCTOR_FILE_MAX]);
/* Does somebody listen on this Unix socket of the host? */
bool doctor_is_alive(const struct doctor *d, const char *path);
/* As dns_query; NULL in `address`: the server. */
int doctor_ask(const struct doctor *d, struct dns_query q, struct dns_response *out, struct err *e) MUST_CHECK;
/* Does this name server, as above, know the domain? If not, `why` says what it answered; ERR_NOAUTH: this host may not
 * ask; ERR_UNAVAILABLE: it is starting. */
bool doctor_knows_domain(const struct doctor *d, const char *address, struct err *why);
/* What an answer without the wanted records says: "REFUSED, EDE 20", "2 registered, 0 served". */
void doctor_reason(struct dns_response *r, char out[DOCTOR_NAME_MAX]);
/* The name servers that rollcalld has from the resolv.conf which is looked at, "10.0.0.6, 10.0.0.7": it loses them when
 * that file names rollcalld alone. "": none. */
void doctor_find_upstreams(struct doctor *d, char out[DOCTOR_LISTEN_MAX]);
/* Advises what completes short names. */
void doctor_advise_search(struct doctor *d);
/* What the name server on port 53 of an address says it is, "unbound 1.17.1"; "": it does not say. */
void doctor_find_program(const struct doctor *d, const char *address, char out[DOCTOR_NAME_MAX]);
bool doctor_is_loopback(const char *address);
/* "10.0.0.53", "10.0.0.53:53", "[2001:db8::53]:53"; without a port it is 53. False: it is none of these. */
bool doctor_split_address(const char *text, size_t len, char host[CLIENT_ADDRESS_MAX], char port[DOCTOR_PORT_MAX]);

/* ── checks ── */

void doctor_server(struct doctor *d);   /* the server's own words: its domain and DNS addresses */
void doctor_dns(struct doctor *d);      /* it answers here, by UDP and TCP, in large packets, too */
void doctor_etcd(struct doctor *d);     /* what the server says of it */
void doctor_nsswitch(struct doctor *d); /* names get as far as DNS */
void doctor_hosts(struct doctor *d);    /* /etc/hosts does not know better */
void doctor_resolv(struct doctor *d);   /* the name servers of the host know the domain */
void doctor_nscd(struct doctor *d);     /* nobody keeps old answers */
void doctor_outside(struct doctor *d);  /* a server that is the only one forwards the rest */
void doctor_lookup(struct doctor *d);   /* what a program is told */

#endif
