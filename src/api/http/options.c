#include "api/http/options.h"

#include <string.h>

#include "platform/config/option.h"

#define AT(field)      .offset = offsetof(struct config_http, field)
#define LIST_AT(field) AT(field), .count_offset = offsetof(struct config_http, n_##field)

/* Derives this cluster's subdomain from the datacenter name and the served domain of the first remote cluster.
 * The default name does not count, because every cluster that sets none has it. */
static int set_own_subdomain(const struct ini_section *s, struct config *c, struct err *e)
{
    const struct config_http *http = s->values;
    if (c->n_clusters == 0 || ini_value(s, "datacenter") == NULL)
        return 0;
    struct dns_name name = {.len = 1};
    for (size_t i = 0; i < c->dns.n_domains; i++) {
        name = c->dns.domains[i];
        dns_name_fold_exact(&name);
        if (dns_name_is_under(c->clusters[0], &name))
            break;
    }
    if (dns_name_prepend(&name, http->datacenter, strlen(http->datacenter)) != 0)
        return ini_error(s, "datacenter", e, "too long for a subdomain of the [dns] domain");
    c->own_subdomain = name;
    c->clusters[c->n_clusters++] = &c->own_subdomain;
    return 0;
}

/* Validates [http]: a listener that other machines can reach needs authentication or insecure = yes, and HTTPS needs a
 * certificate and a key. */
static int finish(const struct ini_section *s, struct config *c, struct err *e)
{
    const struct config_http *http = s->values;
    bool is_open = !config_is_closed(c) && !http->insecure;
    for (size_t i = 0; is_open && i < http->n_listen; i++) {
        if (!config_listen_is_local(&http->listen[i]))
            return ini_error(s, "listen", e,
                             "%.120s can be reached from other machines: set [access] closed = yes, "
                             "or [http] insecure = yes",
                             http->listen[i].text);
    }
    for (size_t i = 0; is_open && http->tls_client_ca == NULL && i < http->n_tls_listen; i++) {
        if (!config_listen_is_local(&http->tls_listen[i]))
            return ini_error(s, "tls_listen", e,
                             "%.120s can be reached from other machines: set [access] closed = yes, "
                             "[http] tls_client_ca or [http] insecure = yes",
                             http->tls_listen[i].text);
    }
    if (http->n_tls_listen > 0 && (http->tls_cert == NULL || http->tls_key == NULL))
        return ini_error(s, "tls_listen", e, "TLS requires tls_cert and tls_key");
    return set_own_subdomain(s, c, e);
}

static int datacenter_set(const struct option *row, const char *value, void *base, struct err *e)
{
    if (value[0] == '\0' || value[strspn(value, "abcdefghijklmnopqrstuvwxyz0123456789-_")] != '\0')
        return err_set(e, ERR_BADARG, "expected a name of lowercase letters, digits, '-' and '_'");
    return option_text.set(row, value, base, e);
}

static const struct option_type option_datacenter = {"word", .set = datacenter_set,
                                                     .is_portable = option_always_portable, .clear = option_text_clear};

static const char *const agent_per_host_words[] = {"auto", "yes", "no", NULL};

static const struct option options[] = {
    {"http", "listen", &option_listen, LIST_AT(listen), .value = "127.0.0.1:8500", .is_fixed = true,
     .help = "Addresses on which the server accepts plain HTTP, as address:port, [v6]:port or unix:/path. An empty "
             "value disables plain HTTP. A non-loopback address requires [access] closed = yes, a token file or "
             "insecure = yes."},
    {"http", "tls_listen", &option_listen, LIST_AT(tls_listen), .value = "", .is_fixed = true,
     .help =
         "Addresses on which the server accepts HTTPS. Requires tls_cert and tls_key. If empty, HTTPS is disabled."},
    {"http", "tls_cert", &option_path, AT(tls_cert), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the HTTPS server certificate and its intermediate certificates."},
    {"http", "tls_key", &option_path, AT(tls_key), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the private key for tls_cert. The server's user must be able to read it on reload."},
    {"http", "tls_client_ca", &option_path, AT(tls_client_ca), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the CA certificates used to verify HTTPS clients. If set, clients on tls_listen must "
             "present a certificate signed by one of these CAs. If it has an extended key usage, that must include "
             "clientAuth or anyExtendedKeyUsage."},
    {"http", "insecure", &option_yesno, AT(insecure), .value = "no",
     .help = "The same as [registry] insecure, for HTTP."},
    {"http", "allowed_hosts", &option_domains, LIST_AT(names), .value = "",
     .help =
         "Additional domain names, including their subdomains, that are accepted in the HTTP Host header. IP "
         "addresses, single-label names, this server's name and names in the served domains are always accepted. To "
         "prevent DNS rebinding attacks, requests for other hosts are rejected unless they carry a token or use TLS."},
    {"http", "datacenter", &option_datacenter, AT(datacenter), .value = "dc1", .max = 63, .sharing = OPTION_SHARED,
     .help = "Datacenter name that the Consul API reports. Requests for any other datacenter fail. Use the same name "
             "on all nodes of a cluster. If it is set, and a [forward DOMAIN] section leads to another cluster, it "
             "also names this cluster's subdomain: with dc2, web.dc2.service.local returns the local instances."},
    {"http", "agent_per_host", &option_choice, AT(agent_per_host), .value = "auto", .words = agent_per_host_words,
     .sharing = OPTION_SHARED,
     .help = "Whether each host that calls the Consul API is an agent of its own, with its own IDs and listings. With "
             "no, each server is one agent, as programs that share a Consul agent expect. The value auto means yes, "
             "except that the containers and virtual machines on a standalone server's own host share its agent."},
    {"http", "clients", &option_count, AT(clients), .value = "2000", .min = 1, .max = 1000000,
     .help = "Maximum number of HTTP connections, which is enforced like [registry] clients."},
    {"http", "clients_per_address", &option_count, AT(clients_per_address), .value = "1000", .min = 1, .max = 1000000,
     .help = "Maximum number of HTTP connections without a token from one client address, counted separately for "
             "new, reading and writing connections. Lower it if untrusted clients have read access."},
};

const struct config_section http_section = {
    "http", OPTIONS(options), .size = sizeof(struct config_http), .finish = finish,
    .help = "The HTTP server, which provides a Consul-compatible API, the native API, Prometheus metrics and the web "
            "page. See rollcall-http(7)."};
