#include "http/options.h"

#include "config/option.h"

#define AT(field)      .offset = offsetof(struct config_http, field)
#define LIST_AT(field) AT(field), .count_offset = offsetof(struct config_http, n_##field)

static int finish(const struct draft_section *s, struct config *c, struct err *e)
{
    const struct config_http *http = s->values;
    bool is_open = http->tokens == NULL && !http->insecure;
    for (size_t i = 0; is_open && i < http->n_listen; i++) {
        if (!config_listen_is_local(&http->listen[i]))
            return draft_error(s, "listen", e,
                               "%.120s can be reached from other machines: set tokens, or insecure = yes",
                               http->listen[i].text);
    }
    for (size_t i = 0; is_open && http->tls_client_ca == NULL && i < http->n_tls_listen; i++) {
        if (!config_listen_is_local(&http->tls_listen[i]))
            return draft_error(
                s, "tls_listen", e,
                "%.120s can be reached from other machines: set tokens or tls_client_ca, or insecure = yes",
                http->tls_listen[i].text);
    }
    if (http->n_tls_listen > 0 && (http->tls_cert == NULL || http->tls_key == NULL))
        return draft_error(s, "tls_listen", e, "TLS needs tls_cert and tls_key");
    return 0;
}

static const struct option options[] = {
    {"http", "listen", &option_listen, LIST_AT(listen), .value = "127.0.0.1:8500", .is_fixed = true,
     .help = "Addresses of the HTTP interface: address:port, [v6]:port or unix:/path. Empty: there is none. An address "
             "that other machines can reach needs tokens or insecure."},
    {"http", "tls_listen", &option_listen, LIST_AT(tls_listen), .value = "", .sample = "0.0.0.0:8501", .is_fixed = true,
     .help = "Addresses where the same is spoken through TLS. They need tls_cert and tls_key."},
    {"http", "tls_cert", &option_path, AT(tls_cert), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/http.pem",
     .help = "PEM file of the server's certificate and those between it and its root."},
    {"http", "tls_key", &option_path, AT(tls_key), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/http.key", .help = "PEM file of its private key. It is read before root is given up."},
    {"http", "tls_client_ca", &option_path, AT(tls_client_ca), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/clients.pem",
     .help = "PEM file of those who sign the certificates of clients. With it a client without such a certificate is "
             "refused on tls_listen."},
    {"http", "tokens", &option_path, AT(tokens), .value = "", .max = PATH_BYTES, .sample = "/etc/rollcall/tokens",
     .help = "File of the tokens that clients send, and of what each may do, as rollcall-http(7) has it. A reload "
             "reads it again. Without it everybody may do everything."},
    {"http", "insecure", &option_yesno, AT(insecure), .value = "no",
     .help = "Allows addresses beyond the loopback without tokens: everybody who reaches them can register and "
             "deregister everything."},
    {"http", "allowed_hosts", &option_domains, LIST_AT(names), .value = "", .sample = "rollcall.example.com",
     .help = "Names by which this server is asked, with all below them. Who has no token and does not come through TLS "
             "is answered only if it asks for an address, a name without a dot, this server's own name, one in a "
             "domain of [dns] or one of these: a web page of a stranger can have a browser ask for any other."},
    {"http", "clients", &option_count, AT(clients), .value = "2000", .min = 1, .max = 1000000,
     .help = "Connections at most; one more is told so (429) and closed."},
    {"http", "clients_per_address", &option_count, AT(clients_per_address), .value = "1000", .min = 1, .max = 1000000,
     .help = "Of those, the connections from one address at most. Some that do not read replies of megabytes keep all "
             "others from large ones, for a minute: where strangers may read, fewer are better."},
    {"http", "body_max", &option_size, AT(body_max), .value = "512k", .min = KIB, .max = 64 * MIB,
     .help = "Bytes of the body of a request at most; a larger one is refused (413)."},
    {"http", "idle", &option_duration, AT(idle_ms), .value = "60s", .min = SECOND, .max = HOUR,
     .help = "How long a connection may take for its next whole request, before it is closed. Requests that wait for a "
             "change do not count."},
};

const struct config_section http_section = {"http", OPTIONS(options), .size = sizeof(struct config_http),
                                            .finish = finish,
                                            .help = "The HTTP interface: the paths of Consul's agent, so that its "
                                                    "clients work unchanged. rollcall-http(7) has them "
                                                    "all."};
