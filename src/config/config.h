/* The configuration. A schema lists the sections; the rows of each section drive the parser, the defaults, the reload
 * check, the sample file and the man page. The sections that several features read are members of struct config. Each
 * other section is defined in FEATURE/options.[ch], with an accessor whose result lives as long as the config. */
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

#define CONFIG_CPUS_MAX     1024 /* the kernel's cpu_set_t */
#define CONFIG_LIST_MAX     32
#define CONFIG_SUBNETS_MAX  256     /* of a region: as many as fit a line */
#define CONFIG_HOST_MAX     255     /* bytes of a host's name */
#define CONFIG_DOMAIN_MAX   120     /* bytes of a domain in wire form: room for ID.NAME before it */
#define CONFIG_LINE_MAX     4096    /* bytes of one line; a longer one is refused */
#define CONFIG_FILE_MAX     1048576 /* bytes of the file */
#define CONFIG_SECTIONS_MAX 4096    /* sections */
#define CONFIG_REGIONS_MAX  64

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

struct draft_section;

/* The values of a section: an array of its struct. The unnamed section comes first, then named ones in file order. */
struct config_values {
    void *items;
    size_t n;
};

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
    const struct dns_name *clusters[CONFIG_SECTIONS_MAX]; /* the subdomains that are forwarded to other clusters */
    size_t n_clusters;
    struct config_service *services;
    size_t n_services;
    struct config_region *regions;
    size_t n_regions;
    struct config_script *scripts;
    size_t n_scripts;
    bool is_dev;
    const struct config_schema *schema;
    struct config_values values[]; /* one for each section of the schema */
};

/* "section.key=value" of a -o option or a short form; applied after the file. */
struct config_override {
    const char *section, *key, *value;
};

extern const struct config_section server_section, dns_section, registry_section, service_section, region_section,
    script_section;

struct config_source {
    const struct config_schema *schema; /* must outlive the configuration */
    const char *path;                   /* NULL: defaults only */
    bool is_dev;                        /* --dev: its defaults in place of the ordinary ones; no file unless given */
    const struct config_override *overrides;
    size_t n_overrides;
};

/* Parses and validates `text`, which messages call `label`. Returns 0, ERR_NOMEM, or ERR_BADARG with a message such as
 * "FILE:LINE: unknown key \"tll\" in [dns]; did you mean \"ttl\"?". The caller frees the result. */
int config_parse(const char *text, size_t len, const char *label, const struct config_source *src, struct config **out,
                 struct err *e) MUST_CHECK;
void config_free(struct config *c); /* NULL is allowed */
/* The section must be in the schema of `c`. */
const struct config_values *config_values(const struct config *c, const struct config_section *section);

/* Names, as "section.key", of options that differ between the two but cannot be changed without a restart;
 * comma-separated. */
void config_fixed_changes(const struct config *now, const struct config *next, struct buf *out);

/* The commented sample with every option; the OPTIONS section of rollcalld.conf(5) as mdoc. */
void config_write_sample(const struct config_schema *schema, struct buf *out);
void config_write_man(const struct config_schema *schema, struct buf *out);

int config_listen_parse(const char *text, struct config_listen *out, struct err *e) MUST_CHECK;
bool config_listen_is_local(const struct config_listen *l); /* a Unix socket, or loopback */

#endif
