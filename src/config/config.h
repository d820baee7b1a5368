/* The configuration: one table of options (config/options.c) whose rows feed the parser, the sample file, the man page
 * and --help. A new option is one row and one field here. INI through inih. */
#ifndef CONFIG_CONFIG_H
#define CONFIG_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/log.h"
#include "dns/name.h"
#include "registry/check_spec.h"
#include "registry/registry.h"

#define CONFIG_CPUS_MAX        1024 /* the kernel's cpu_set_t */
#define CONFIG_LIST_MAX        32
#define CONFIG_SUBNETS_MAX     256     /* of a region: as many as fit a line */
#define CONFIG_HOST_MAX        255     /* bytes of a host's name */
#define CONFIG_DOMAIN_MAX      120     /* bytes of a domain in wire form: room for ID.NAME before it */
#define CONFIG_LINE_MAX        4096    /* bytes of one line; a longer one is refused */
#define CONFIG_FILE_MAX        1048576 /* bytes of the file */
#define CONFIG_SECTIONS_MAX    4096    /* sections */
#define CONFIG_REGIONS_MAX     64
#define CONFIG_NOTIFY_NAME_MAX 63
#define CONFIG_NOTIFY_MAX      64 /* sections [notify NAME]: one bit each in a word */

/* An address to listen on: `address:port`, `[v6]:port` or `unix:/path`. */
struct config_listen {
    bool is_unix, is_v6;
    uint8_t address[16]; /* v4 in the first 4 */
    uint16_t port;
    char path[108];
    char text[128]; /* as written */
};

struct config_network { /* "10.0.0.0/8" */
    bool is_v6;
    uint8_t prefix_len;
    uint8_t address[16];
};

struct config_clients { /* "local, 10.0.0.0/8" */
    bool has_local;     /* loopback and the networks of this host */
    struct config_network networks[CONFIG_LIST_MAX];
    size_t n;
};

struct config_upstream {              /* "192.0.2.53", "[2001:db8::53]:5353", "dns.example.com", "/etc/resolv.conf" */
    char file[128];                   /* whose name servers are meant, in the form of resolv.conf(5); "": the host */
    char host[HOST_NAME_LEN_MAX + 1]; /* "": the address */
    bool is_v6;
    uint8_t address[16];
    uint16_t port;
};

enum config_import_form { IMPORT_SKYDNS, IMPORT_ENDPOINTS, IMPORT_PLAIN };

struct config_import { /* "skydns:/skydns", "plain:=user_service|video_service" */
    enum config_import_form form;
    bool is_names;   /* `where` has names of services, which are keys themselves */
    char where[256]; /* the beginning of the keys */
};

struct config_forward {     /* [forward]; of [forward DOMAIN] only the first three and upstreams */
    struct dns_name domain; /* folded exact; the root for [forward] */
    struct dns_name as;     /* folded exact: what its upstreams call the domain; len 0: the same */
    bool is_cluster;        /* it lies in a domain of ours: another cluster has that part */
    struct config_upstream upstreams[CONFIG_LIST_MAX];
    size_t n_upstreams; /* 0: nothing is forwarded */
    struct config_clients allow;
    uint32_t timeout_ms, tries;
    bool has_random_case;
    uint32_t cache; /* bytes */
    uint32_t serve_stale_ms;
};

enum config_sandbox { CONFIG_SANDBOX_YES, CONFIG_SANDBOX_STRICT, CONFIG_SANDBOX_NO };

struct config_clusters {                   /* "dc2.service.local, dc3.service.local" */
    struct dns_name domains[FAILOVER_MAX]; /* folded exact */
    size_t n;
};

struct config_service { /* [service NAME] */
    char name[SERVICE_NAME_MAX + 1];
    struct service_policy policy; /* [dns] values where the section gives none; .check is `check` */
    struct check_spec *check;     /* owned; NULL: none */
    struct config_clusters failover;
};

struct config_region { /* [region NAME]; names are folded */
    char name[REGION_NAME_MAX + 1];
    struct config_network subnets[CONFIG_SUBNETS_MAX];
    size_t n_subnets;
    char near[CONFIG_LIST_MAX][REGION_NAME_MAX + 1];
    size_t n_near;
};

struct config_script { /* [script NAME]: the only commands a check can run */
    char name[CHECK_SCRIPT_NAME_MAX + 1];
    char *command; /* absolute path and arguments, split at blanks; no shell */
    char *user;    /* NULL: the server's */
    uint32_t timeout_ms;
    uint32_t output_max;
};

enum config_notify_type { CONFIG_NOTIFY_MAIL, CONFIG_NOTIFY_WEBHOOK, CONFIG_NOTIFY_EXEC, CONFIG_NOTIFY_SYSLOG };
enum config_notify_format { CONFIG_FORMAT_JSON, CONFIG_FORMAT_SLACK, CONFIG_FORMAT_MATRIX, CONFIG_FORMAT_ALERTMANAGER };

struct config_notify { /* [notify NAME]; texts are NULL where nothing is given */
    char name[CONFIG_NOTIFY_NAME_MAX + 1];
    enum config_notify_type type;
    char *url; /* webhook */
    enum config_notify_format format;
    char *server; /* mail: "smtp.example.com:587", "smtps://smtp.example.com"; NULL: this host. syslog: its socket */
    bool has_tls; /* of a mail server */
    char *to[CONFIG_LIST_MAX];
    size_t n_to;
    char *from;
    /* of mail and webhook; with a file `password` is its first line (daemon/inputs.c) */
    char *user, *password, *password_file;
    char *secret, *secret_file; /* signs what a webhook gets; likewise */
    char *ca_file;              /* PEM; NULL: whom the system trusts */
    char *command;              /* exec: absolute path and arguments, split at blanks; no shell */
    char *services[CONFIG_LIST_MAX], *tags[CONFIG_LIST_MAX]; /* names, and patterns with '*' */
    size_t n_services, n_tags;                               /* 0: all */
    uint32_t events;                                         /* a bit for each of config_event_words */
    unsigned severity;                                       /* index of config_severity_words: the least one */
    uint32_t group_ms, repeat_ms;
    struct config_hours {
        uint16_t from, to;
    } quiet; /* minutes of the day, local time; the same: never */
};

/* As an operator writes them, in the order of enum notice_kind and enum notice_severity; each ends with NULL. */
extern const char *const config_event_words[], *const config_severity_words[];

struct config {
    struct {
        unsigned workers;               /* 0: as many as cpus, or as cores if there are none */
        uint16_t cpus[CONFIG_CPUS_MAX]; /* cpu_affinity, in its order, none twice */
        size_t n_cpus;                  /* 0: workers are not pinned */
        char *user, *state_dir, *log, *id;
        enum config_sandbox sandbox;
        enum log_level log_level;
    } server;
    struct {
        struct config_listen listen[CONFIG_LIST_MAX];
        size_t n_listen;
        struct dns_name domains[CONFIG_LIST_MAX];
        char *zone_files[CONFIG_LIST_MAX]; /* of the domain of the same index; NULL: none */
        size_t n_domains;
        struct config_network allow[CONFIG_LIST_MAX];
        size_t n_allow; /* 0: everybody */
        uint8_t ns_v4[CONFIG_LIST_MAX][4], ns_v6[CONFIG_LIST_MAX][16];
        size_t n_ns_v4, n_ns_v6;
        uint32_t ttl_min_s, negative_ttl_s;
        /* ttl max_answers answer order on_empty protect_threshold protect_time failover */
        struct service_policy policy;
        struct config_clusters failover;
        bool ra_always, chaos;
        uint32_t tcp_idle_ms;
        uint32_t tcp_clients, tcp_clients_per_address; /* of a worker */
        uint32_t rate_limit;                           /* of a worker; 0: none */
        struct config_clients rate_limit_except;
        char *cookie_secret_file; /* NULL: a secret of its own */
        char *region;             /* of clients in no subnet; NULL: none */
        uint16_t region_threshold;
        struct config_clients client_subnet_from;
    } dns;
    struct {
        struct config_listen listen[CONFIG_LIST_MAX];
        size_t n_listen;
        char *password_file;
        char *services_dir;     /* of service files; NULL: none */
        char *services_address; /* of their instances that give none; NULL: they must */
        bool insecure;
        struct registry_options options;
        uint32_t history;    /* changes kept for WATCH ... FROM */
        uint32_t clients;    /* connections at most */
        uint32_t line_max;   /* bytes of one inline line or one argument */
        uint32_t output_max; /* bytes waiting for a slow reader before it is dropped */
    } registry;
    struct {
        struct config_listen listen[CONFIG_LIST_MAX], tls_listen[CONFIG_LIST_MAX];
        size_t n_listen, n_tls_listen;
        char *tls_cert, *tls_key, *tls_client_ca; /* PEM files; NULL: none */
        char *tokens;                             /* a file; NULL: everybody may do everything */
        bool insecure;
        struct dns_name names[CONFIG_LIST_MAX]; /* by which a browser may ask without a token */
        size_t n_names;
        uint32_t clients, clients_per_address;
        uint32_t body_max;
        uint32_t idle_ms; /* until a whole request must have come */
    } http;
    struct {
        uint32_t max_probes;
        char *ca_file; /* for https checks; NULL: whom the system trusts */
    } health;
    struct {
        char *type, *path;
    } store;
    struct {
        char *endpoints[CONFIG_LIST_MAX]; /* "10.0.0.5:2379", "[2001:db8::5]:2379", "etcd-1.example:2379" */
        size_t n_endpoints;
        char *prefix;
        char *node;    /* NULL: the host's name */
        char *address; /* "10.0.0.5:5380"; NULL: config_node_listener finds one */
        uint32_t session_s, freshness_ms, stale_ms, compact_ms;
        uint64_t quota; /* bytes */
        bool has_tls;
        char *ca_file, *cert_file, *key_file;
        char *user, *password_file;
        struct config_import import[CONFIG_LIST_MAX];
        size_t n_import;
        struct config_import export[CONFIG_LIST_MAX];
        size_t n_export;
    } etcd;
    struct config_forward forward;
    struct config_forward *forward_domains; /* sections [forward DOMAIN] */
    size_t n_forward_domains;
    struct config_service *services;
    size_t n_services;
    struct config_region *regions;
    size_t n_regions;
    struct config_script *scripts;
    size_t n_scripts;
    struct config_notify *notify;
    size_t n_notify;
    bool is_dev;
};

/* "section.key=value" of a -o option or a short form; applied after the file. */
struct config_override {
    const char *section, *key, *value;
};

struct config_source {
    const char *path; /* NULL: defaults only */
    bool is_dev;      /* --dev: its defaults in place of the ordinary ones; no file unless given */
    const struct config_override *overrides;
    size_t n_overrides;
};

/* Reads everything or nothing. ERR_BADARG with "FILE:LINE: unknown key \"tll\" in [dns]; did you mean \"ttl\"?" for
 * unknown keys and sections, bad values (the text says what would be right), clashes between options. */
int config_load(const struct config_source *src, struct config **out, struct err *e) MUST_CHECK;
/* The same from memory, for tests and fuzzing. */
int config_parse(const char *text, size_t len, const char *label, const struct config_source *src, struct config **out,
                 struct err *e) MUST_CHECK;
void config_free(struct config *c); /* NULL is allowed */

/* Names, as "section.key", of options that differ between the two but cannot be changed without a restart;
 * comma-separated. */
void config_fixed_changes(const struct config *now, const struct config *next, struct buf *out);

/* The commented sample with every option; the OPTIONS section of rollcalld.conf(5) as mdoc. */
void config_write_sample(struct buf *out);
void config_write_man(struct buf *out);

/* The first listener of the protocol that other machines can reach; with --dev, where all is on one machine, one on
 * loopback will do. Its index, or -1. */
int config_node_listener(const struct config *c);
bool config_uses_etcd(const struct config *c); /* as the store, or for what is imported */

int config_listen_parse(const char *text, struct config_listen *out, struct err *e) MUST_CHECK;
bool config_listen_is_local(const struct config_listen *l); /* a Unix socket, or loopback */

#endif
