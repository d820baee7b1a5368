/* Both engines copy the host's resolv.conf into a container, without the loopback addresses and, unless the network has
 * IPv6, without the IPv6 addresses. If it names only a well-known local resolver, they copy that resolver's list of
 * upstreams instead. A setting of the engine overrides both. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/engines.h"

#include <arpa/inet.h>
#include <glob.h>
#include <jansson.h>
#include <net/if.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/array.h"
#include "base/text/cstr.h"

#define RESOLVED_UPSTREAMS       "/run/systemd/resolve/resolv.conf"
#define NETWORKMANAGER_UPSTREAMS "/run/NetworkManager/no-stub-resolv.conf"
#define PODMAN_CONFIG            "/etc/containers/containers.conf"

static bool has_program(const struct doctor *d, const char *name)
{
    static const char *const directories[] = {"/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin"};
    for (size_t i = 0; i < ARRAY_LEN(directories); i++) {
        char path[64];
        snprintf(path, sizeof(path), "%s/%s", directories[i], name);
        if (doctor_can_access(d, path, X_OK))
            return true;
    }
    return false;
}

/* If the interface exists and has an IPv4 address, records it as the engine's bridge. */
static void find_bridge(const char *interface, struct engine *e)
{
    struct ifreq request = {.ifr_name = ""};
    CSTR_COPY(request.ifr_name, interface);
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return;
    int rc = ioctl(fd, SIOCGIFADDR, &request);
    close(fd);
    if (rc != 0)
        return;
    struct sockaddr_in address;
    memcpy(&address, &request.ifr_addr, sizeof(address));
    inet_ntop(AF_INET, &address.sin_addr, e->gateway, sizeof(e->gateway));
    e->has_bridge = true;
}

/* Sets the gateway to the IPv4 address of "ADDRESS/LENGTH" plus `offset`. Ignores invalid text. */
static void set_gateway(struct engine *e, const char *cidr, uint32_t offset)
{
    char text[INET_ADDRSTRLEN];
    struct in_addr address;
    CSTR_COPY_UNTIL(text, cidr, "/");
    if (inet_pton(AF_INET, text, &address) != 1)
        return;
    address.s_addr = htonl(ntohl(address.s_addr) + offset);
    inet_ntop(AF_INET, &address, e->gateway, sizeof(e->gateway));
}

/* Adds a name server, unless the list has as many as the C library uses. */
static void add_server(struct engine *e, const char *address)
{
    if (e->n_servers < RESOLV_SERVERS_USED)
        snprintf(e->servers[e->n_servers++], RESOLV_ADDRESS_MAX, "%s", address);
}

static bool names_only(const struct resolv_conf *r, const char *address)
{
    return r->n_servers == 1 && strcmp(r->servers[0], address) == 0;
}

/* Takes the name servers from the file `upstreams` or, if that is NULL or unreadable, from resolv.conf. */
static void inherit_servers(const struct doctor *d, const char *upstreams, struct engine *e)
{
    char text[DOCTOR_FILE_MAX];
    struct resolv_conf r = d->resolv;
    if (upstreams != NULL && doctor_read(d, upstreams, text))
        resolv_conf_read(text, &r);
    for (size_t i = 0; i < r.n_servers; i++)
        if (!r.addresses[i].is_v6 && !doctor_is_loopback(r.servers[i]))
            add_server(e, r.servers[i]);
}

/* ── Docker ── */

/* Applies the keys bip, bridge and dns of daemon.json. `config` is NULL if there is no valid file. */
static void read_docker_config(const json_t *config, struct engine *e)
{
    const char *bip = json_string_value(json_object_get(config, "bip"));
    if (bip != NULL)
        set_gateway(e, bip, 0);
    const char *bridge = json_string_value(json_object_get(config, "bridge"));
    if (cstr_is_empty(bridge))
        bridge = "docker0";
    find_bridge(bridge, e);
    if (strcmp(bridge, "none") == 0) /* Docker's other networks reach the host's loopback addresses. */
        e->is_installed = false;
    const json_t *dns = json_object_get(config, "dns");
    for (size_t i = 0; i < json_array_size(dns); i++) {
        const char *address = json_string_value(json_array_get(dns, i));
        if (address != NULL)
            add_server(e, address);
    }
    if (e->n_servers > 0)
        strcpy(e->dns_file, DOCKER_CONFIG);
}

void engine_find_docker(const struct doctor *d, struct engine *out)
{
    char text[DOCTOR_FILE_MAX];
    *out = (struct engine){.name = "Docker", .gateway = DOCKER_GATEWAY};
    /* The program `docker` proves nothing, because it may talk to another machine. */
    out->is_installed = has_program(d, "dockerd") || doctor_can_access(d, "/run/docker", F_OK);
    doctor_read(d, DOCKER_CONFIG, text);
    json_t *config = json_loads(text, 0, NULL);
    read_docker_config(config, out);
    json_decref(config);
    if (out->n_servers > 0)
        return;
    const char *upstreams = NULL;
    if (names_only(&d->resolv, RESOLVED_STUB))
        upstreams = RESOLVED_UPSTREAMS;
    inherit_servers(d, upstreams, out);
}

/* ── Podman ── */

/* Returns the text after "KEY =" at the start of a line of a TOML file, or NULL. The table is not checked, because the
 * keys of interest are unique in containers.conf(5). */
static const char *find_toml_value(const char *text, const char *key)
{
    const char *line = text;
    while (*line != '\0') {
        line += strspn(line, " \t\r\n");
        size_t key_len = strcspn(line, " \t=\n");
        const char *equals = line + key_len + strspn(line + key_len, " \t");
        bool is_key = key_len == strlen(key) && strncmp(line, key, key_len) == 0;
        if (is_key && *equals == '=')
            return equals + 1;
        line += strcspn(line, "\n");
    }
    return NULL;
}

/* Replaces the name servers with the strings of a TOML array, which may span lines and have comments. */
static void read_toml_servers(const char *at, struct engine *e)
{
    e->n_servers = 0;
    for (;;) {
        char address[RESOLV_ADDRESS_MAX];
        int len = 0;
        at += strspn(at, "[, \t\r\n");
        if (*at == '#') {
            at += strcspn(at, "\n");
            continue;
        }
        if (sscanf(at, "%*1[\"']%63[^\"']%*1[\"']%n", address, &len) != 1 || len == 0)
            return;
        add_server(e, address);
        at += len;
    }
}

/* Applies the keys default_subnet and dns_servers of one file, which override those of earlier files. */
static void read_podman_config(const struct doctor *d, const char *path, struct engine *e)
{
    char text[DOCTOR_FILE_MAX];
    doctor_read(d, path, text);
    const char *subnet = find_toml_value(text, "default_subnet");
    if (subnet != NULL)
        set_gateway(e, subnet + strspn(subnet, " \t\"'"), 1);
    const char *servers = find_toml_value(text, "dns_servers");
    if (servers == NULL)
        return;
    read_toml_servers(servers, e);
    e->dns_file[0] = '\0';
    if (e->n_servers > 0)
        CSTR_COPY(e->dns_file, path);
}

/* Reads the system's configuration files in Podman's order. */
static void read_podman_configs(const struct doctor *d, struct engine *e)
{
    char pattern[PATH_MAX];
    glob_t found = {.gl_pathc = 0};
    read_podman_config(d, "/usr/share/containers/containers.conf", e);
    read_podman_config(d, PODMAN_CONFIG, e);
    snprintf(pattern, sizeof(pattern), "%s" PODMAN_CONFIG ".d/*.conf", d->root);
    if (glob(pattern, 0, NULL, &found) == 0)
        for (size_t i = 0; i < found.gl_pathc; i++)
            read_podman_config(d, strstr(found.gl_pathv[i], PODMAN_CONFIG), e);
    globfree(&found);
}

void engine_find_podman(const struct doctor *d, struct engine *out)
{
    *out = (struct engine){.name = "Podman", .gateway = PODMAN_GATEWAY};
    out->is_installed = has_program(d, "podman") || doctor_can_access(d, "/run/libpod", F_OK);
    read_podman_configs(d, out);
    find_bridge("cni-podman0", out); /* before Podman 4 */
    find_bridge("podman0", out);
    if (out->n_servers > 0)
        return;
    const char *upstreams = NULL;
    if (names_only(&d->resolv, RESOLVED_STUB))
        upstreams = RESOLVED_UPSTREAMS;
    else if (names_only(&d->resolv, "127.0.0.1"))
        upstreams = NETWORKMANAGER_UPSTREAMS;
    inherit_servers(d, upstreams, out);
}
