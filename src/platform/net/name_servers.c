/* Reads the host's name servers from resolv.conf and from the files of its network software.
 *
 * Other programs write these files at any time, so a reader must expect them to be missing or incomplete, and read them
 * again after a change. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/name_servers.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fnmatch.h>
#include <glob.h>
#include <limits.h>
#include <net/if.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/io/file.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "dns/resolv_conf.h"
#include "platform/net/dns_socket.h"

#define RESOLVED_FILE    "/run/systemd/resolve/resolv.conf" /* Lists the upstreams of systemd-resolved. */
#define RESOLVED_DROP_IN "/etc/systemd/resolved.conf.d/zz-rollcall_resolver.conf"
#define NETWORKD_FILE    "/run/systemd/netif/state"
#define STUB_TIMEOUT_S   5 /* The default of glibc, musl and Go. */
#define SEPARATORS       " \t\r\n,;"

void name_servers_add(struct server_list *list, const char *text)
{
    struct forward_server server;
    if (name_server_parse(text, &server))
        server_list_add(list, &server);
}

void name_servers_print(struct buf *out, const char *keyword, const struct server_list *list)
{
    for (const struct forward_server *s = list->servers; s < list->servers + list->n; s++) {
        char address[INET6_ADDRSTRLEN], interface[IF_NAMESIZE];
        inet_ntop(s->is_v6 ? AF_INET6 : AF_INET, s->address, address, sizeof(address));
        if (s->scope != 0 && if_indextoname(s->scope, interface) != NULL)
            buf_printf(out, "%s %s%%%s\n", keyword, address, interface);
        else
            buf_printf(out, "%s %s\n", keyword, address);
    }
}

#define FILE_MAX (16 * 1024 * 1024)

/* Passes each line of a file to `each`, without its newline. Returns 0 or ERR_IO. */
static int read_lines(const char *path, void (*each)(char *line, void *arg), void *arg)
{
    struct buf text;
    buf_init(&text, FILE_MAX);
    int rc = file_read(path, &text);
    (void)buf_cstr(&text);
    for (char *rest = (char *)text.data; rc == 0 && rest != NULL;)
        each(strsep(&rest, "\n"), arg);
    buf_fini(&text);
    return rc == 0 ? 0 : ERR_IO;
}

/* Appends the addresses that follow `prefix`, if the line begins with it after any indentation. */
static void add_addresses_after(const char *prefix, char *line, struct server_list *out)
{
    line += strspn(line, " \t");
    if (!ascii_has_prefix(line, prefix))
        return;
    char *rest = NULL;
    const char *word = strtok_r(line + strlen(prefix), SEPARATORS, &rest);
    while (word != NULL) {
        name_servers_add(out, word);
        word = strtok_r(NULL, SEPARATORS, &rest);
    }
}

static void on_networkd_line(char *line, void *list)
{
    add_addresses_after("DNS=", line, list);
}

/* ── resolv.conf ── */

struct marked_resolv_conf {
    struct resolv_conf active, own;
};

static void on_marked_line(char *line, void *arg)
{
    struct marked_resolv_conf *conf = arg;
    if (ascii_has_prefix(line, RESOLV_OWN_SERVER_MARK))
        resolv_conf_read_line(line + strlen(RESOLV_OWN_SERVER_MARK), &conf->own);
    else
        resolv_conf_read_line(line, &conf->active);
}

/* Returns 0, or ERR_IO without changing `out`. The default server of glibc, 127.0.0.1, is not applied, because it is
 * usually this server. */
static int read_resolv_conf(const char *path, struct server_list *out)
{
    struct marked_resolv_conf conf = {.active.n_servers = 0};
    if (read_lines(path, on_marked_line, &conf) != 0)
        return ERR_IO;
    /* NetworkManager has stopped updating the file, so only its records are current. They omit its own dnsmasq. */
    if (conf.active.is_from_networkmanager && !ascii_has_prefix(conf.own.servers[0], "127."))
        conf.own.n_servers = 0;
    out->n = 0;
    for (size_t i = 0; i < conf.active.n_servers; i++) {
        if (conf.own.n_servers == 0 || !resolv_conf_is_local_resolver(&conf.active.addresses[i])) {
            name_servers_add(out, conf.active.servers[i]);
            continue;
        }
        for (size_t k = 0; k < conf.own.n_servers; k++)
            name_servers_add(out, conf.own.servers[k]);
    }
    return 0;
}

/* Returns true for 127.0.0.53, the stub listener of systemd-resolved. */
static bool is_systemd_resolved(const struct forward_server *s)
{
    return !s->is_v6 && memcmp(s->address, (const uint8_t[]){127, 0, 0, 53}, 4) == 0;
}

/* The marked lines of RESOLVED_DROP_IN; see setup/resolver/resolved.sh. A file that has none has no effect here. */
struct resolved_marks {
    bool is_marked;
    bool hides_links;          /* RESOLVED_FILE lacks the servers of systemd-networkd. */
    struct server_list global; /* The operator's DNS=. */
    bool has_cache;
};

static void on_drop_in_line(char *line, void *arg)
{
    struct resolved_marks *marks = arg;
    marks->is_marked |= ascii_has_prefix(line, RESOLV_OWN_SERVER_MARK);
    marks->hides_links |= ascii_has_prefix(line, RESOLV_OWN_SERVER_MARK "links hidden");
    marks->has_cache |= ascii_has_prefix(line, RESOLV_OWN_SERVER_MARK "cache on");
    add_addresses_after(RESOLV_OWN_SERVER_MARK "nameserver ", line, &marks->global);
}

/* Turns the list of systemd-resolved into the servers for which the local resolver stands in: the global ones, and
 * then those of the links, unless the global ones are the only source. */
static void select_replaced_servers(struct server_list *list)
{
    struct resolved_marks marks = {.is_marked = false};
    struct server_list links = {.n = 0};
    if (read_lines(RESOLVED_DROP_IN, on_drop_in_line, &marks) != 0 || !marks.is_marked)
        return;
    if (marks.hides_links)
        (void)read_lines(NETWORKD_FILE, on_networkd_line, &links);
    for (size_t i = 0; i < list->n; i++)
        if (!resolv_conf_is_local_resolver(&list->servers[i]))
            server_list_add(&links, &list->servers[i]);
    struct server_list replaced = marks.global;
    if (replaced.n == 0 || !marks.hides_links)
        server_list_add_all(&replaced, &links);
    if (replaced.n > 0)
        *list = replaced;
}

/* systemd-resolved is bypassed because it sends us queries for many names besides our domains. Using it as an upstream
 * would create a forwarding loop. */
int name_servers_read(const char *path, struct server_list *out)
{
    memset(out, 0, sizeof(*out));
    if (read_resolv_conf(path, out) != 0)
        return ERR_IO;
    if (out->n == 1 && is_systemd_resolved(&out->servers[0]))
        (void)read_resolv_conf(RESOLVED_FILE, out);
    if (out->n > 0 && resolv_conf_is_local_resolver(&out->servers[0]))
        select_replaced_servers(out);
    return 0;
}

bool name_servers_has_several_sources(void)
{
    struct resolved_marks marks = {.is_marked = false};
    return read_lines(RESOLVED_DROP_IN, on_drop_in_line, &marks) == 0 && marks.is_marked && !marks.hides_links;
}

void name_servers_read_private_domains(struct private_domains *out)
{
    char kind[sizeof("server")], text[DNS_NAME_MAX + 1], line[2 * DNS_NAME_MAX];
    unsigned n_routes = 0;
    FILE *f = fopen(RESOLVER_ROUTES, "re");
    if (f == NULL)
        return;

    while (fgets(line, sizeof(line), f) != NULL) {
        struct dns_name domain;
        if (sscanf(line, "%6s %255s", kind, text) != 2 || dns_name_parse(text, &domain, NULL) != 0)
            continue;
        bool is_first_route = strcmp(kind, "domain") == 0 && n_routes++ == 0; /* It is always served. */
        if (is_first_route || strcmp(kind, "served") == 0)
            private_domains_add(out, &domain);
    }
    fclose(f);
}

bool name_servers_has_resolved_cache(void)
{
    struct resolved_marks marks = {.has_cache = false};
    return read_lines(RESOLVED_DROP_IN, on_drop_in_line, &marks) == 0 && marks.has_cache;
}

void name_servers_read_search(const char *path, struct search_list *out)
{
    struct marked_resolv_conf conf = {.active.n_servers = 0};
    memset(out, 0, sizeof(*out));
    if (read_lines(path, on_marked_line, &conf) != 0)
        return;
    char *rest = NULL;
    const char *word = strtok_r(conf.active.search, " ", &rest);
    while (word != NULL && out->n < SEARCH_DOMAINS_MAX) {
        struct dns_name domain;
        if (dns_name_parse(word, &domain, NULL) == 0 && domain.len > 1) {
            dns_name_fold_exact(&domain);
            struct dns_name *slot = &out->domains[out->n++]; /* Its unused bytes stay zero. */
            slot->len = domain.len;
            memcpy(slot->wire, domain.wire, domain.len);
        }
        word = strtok_r(NULL, " ", &rest);
    }
}

uint32_t name_servers_read_timeout_ms(const char *path)
{
    struct marked_resolv_conf conf = {.active.n_servers = 0};
    if (read_lines(path, on_marked_line, &conf) != 0 || conf.active.timeout_s == 0)
        return STUB_TIMEOUT_S * 1000;
    return MIN(conf.active.timeout_s, STUB_TIMEOUT_S) * 1000;
}

/* ── the records of other programs ── */

struct lease_reader {
    const struct name_servers_host *host;
    struct server_list address, servers; /* Of the lease that is being read. */
    struct server_list *out;
};

/* dhclient appends to its file and keeps it across reboots. The current lease is therefore the last one whose address
 * the host has (dhclient.leases(5)). */
static void on_lease_line(char *line, void *arg)
{
    struct lease_reader *reader = arg;
    if (line[0] != '}') {
        add_addresses_after("fixed-address ", line, &reader->address);
        add_addresses_after("option domain-name-servers ", line, &reader->servers);
        return;
    }
    if (reader->address.n == 1 && reader->host->has_address(reader->host->arg, &reader->address.servers[0]))
        *reader->out = reader->servers;
    reader->address.n = 0;
    reader->servers.n = 0;
}

enum record_format { FORMAT_RESOLV_CONF, FORMAT_NETWORKD, FORMAT_DHCLIENT };

/* Programs that collect the name servers of several others come first. systemd-resolved is an exception, because it
 * also repeats the servers of resolv.conf, even some time after they have been removed. */
static const struct record_source {
    const char *pattern;
    enum record_format format;
} record_sources[] = {
    {"/run/NetworkManager/no-stub-resolv.conf", FORMAT_RESOLV_CONF},
    {"/run/NetworkManager/resolv.conf", FORMAT_RESOLV_CONF},
    {"/run/resolvconf/interface/*", FORMAT_RESOLV_CONF},
    {"/run/resolvconf/interfaces/*", FORMAT_RESOLV_CONF}, /* openresolv */
    {"/run/resolvconf/keys/*", FORMAT_RESOLV_CONF},       /* newer versions of openresolv */
    {"/run/dhcpcd/hook-state/resolv.conf/*", FORMAT_RESOLV_CONF},
    {NETWORKD_FILE, FORMAT_NETWORKD},
    {RESOLVED_FILE, FORMAT_RESOLV_CONF},
    {"/var/lib/dhcp/dhclient*.leases", FORMAT_DHCLIENT},
    {"/var/lib/dhclient/dhclient*.lease*", FORMAT_DHCLIENT},
};
#define RECORD_SOURCES ARRAY_LEN(record_sources)

/* Returns true if the file is named after an interface that resolvconf ranks above the uplinks (interface-order(5)). */
static bool is_vpn_record(const char *path)
{
    static const char *const patterns[] = {"lo", "lo.*", "tun*", "tap*", "vpn*", "wg*", "tailscale*"};
    const char *name = strrchr(path, '/') + 1;
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++)
        if (fnmatch(patterns[i], name, 0) == 0)
            return true;
    return false;
}

/* Appends the servers in one file, except this server, to the record. */
static void read_record(const struct name_servers_host *host, const char *path, enum record_format format,
                        struct name_servers_record *out)
{
    struct server_list list = {.n = 0};
    int rc;
    if (format == FORMAT_RESOLV_CONF)
        rc = name_servers_read(path, &list);
    else if (format == FORMAT_NETWORKD)
        rc = read_lines(path, on_networkd_line, &list);
    else
        rc = read_lines(path, on_lease_line, &(struct lease_reader){.host = host, .out = &list});
    if (rc != 0)
        return;
    for (size_t i = 0; i < list.n; i++) {
        if (host->is_this_server(host->arg, &list.servers[i]))
            continue;
        if (out->list.n == 0)
            CSTR_COPY(out->path, path);
        server_list_add(&out->list, &list.servers[i]);
    }
}

/* Reads the files of one source into those of the two records that are still empty. */
static void read_source(const struct name_servers_host *host, const struct record_source *source,
                        struct name_servers_records *out)
{
    bool needs_vpn = out->vpn.list.n == 0;
    bool needs_uplink = out->uplink.list.n == 0;
    char pattern[PATH_MAX];
    glob_t files = {.gl_pathc = 0};
    snprintf(pattern, sizeof(pattern), "%s%s", host->root, source->pattern);
    (void)glob(pattern, 0, NULL, &files);
    for (size_t i = 0; i < files.gl_pathc; i++) {
        const char *path = files.gl_pathv[i];
        bool is_vpn = is_vpn_record(path);
        if (is_vpn && needs_vpn)
            read_record(host, path, source->format, &out->vpn);
        if (!is_vpn && needs_uplink)
            read_record(host, path, source->format, &out->uplink);
    }
    globfree(&files);
}

void name_servers_read_records(const struct name_servers_host *host, struct name_servers_records *out)
{
    memset(out, 0, sizeof(*out));
    for (size_t i = 0; i < RECORD_SOURCES; i++)
        read_source(host, &record_sources[i], out);
}

void name_servers_each_record_path(void (*each)(void *arg, const char *path), void *arg)
{
    for (size_t i = 0; i < RECORD_SOURCES; i++)
        each(arg, record_sources[i].pattern);
}
