/* The table of options: everything that a configuration file can say, one row each.
 *
 * A new option is one row here and one field in config.h; parser, defaults, reload check, sample and manual follow. */
#include "config/option.h"

#include <string.h>

#include "config/config.h"

#define MS         UINT64_C(1)
#define S          (1000 * MS)
#define H          (3600 * S)
#define DAY        (24 * H)
#define K          UINT64_C(1024)
#define M          (K * K)
#define G          (K * M)
#define ETCD_PORT  2379
#define PATH_BYTES 1023

#define AT(field)             .offset = offsetof(struct config, field)
#define LIST_AT(field, count) .offset = offsetof(struct config, field), .count_offset = offsetof(struct config, count)
#define SERVICE_AT(field)     .offset = offsetof(struct config_service, field)
#define FORWARD_AT(field)     .offset = offsetof(struct config_forward, field)
#define REGION_AT(field, count)                                                                                        \
    .offset = offsetof(struct config_region, field), .count_offset = offsetof(struct config_region, count)
#define SCRIPT_AT(field)   .offset = offsetof(struct config_script, field)
#define NOTIFY_AT(field)   .offset = offsetof(struct config_notify, field)
#define NOTIFY_LIST(field) NOTIFY_AT(field), .count_offset = offsetof(struct config_notify, n_##field)

static const char *const log_level_words[] = {"error", "warn", "info", "debug", NULL};
static const char *const sandbox_words[] = {"yes", "strict", "no", NULL};
static const char *const log_words[] = {"stderr", "syslog", NULL};
static const char *const answer_words[] = {"few", "all", "one", NULL};
static const char *const order_words[] = {"rotate", "random", "fixed", NULL};
static const char *const on_empty_words[] = {"nodata", "nxdomain", "all", NULL};
static const char *const ra_words[] = {"auto", "always", NULL};
static const char *const store_words[] = {"memory", "sqlite", "etcd", NULL};
static const char *const notify_type_words[] = {"mail", "webhook", "exec", "syslog", NULL};
static const char *const notify_format_words[] = {"json", "slack", "matrix", "alertmanager", NULL};

const struct section section_table[] = {
    {"server", SECTION_PLAIN, SECTION_NAME_NONE, NULL, "The process."},
    {"dns", SECTION_PLAIN, SECTION_NAME_NONE, NULL,
     "What is answered, and how. The values of ttl, max_answers, answer, order, on_empty, protect_threshold and "
     "protect_time hold for every service that has no section of its own."},
    {"forward", SECTION_FORWARD, SECTION_NAME_MAY, NULL,
     "Questions outside the domains: other servers answer them. A section [forward corp.example] with upstreams of its "
     "own sends the names of that domain there. One inside a domain of [dns], as [forward dc2.service.local], has the "
     "names of another cluster: whoever may ask this server may ask for them, and they are asked for without the flag "
     "RD. Names that mean nothing outside of this host or network are answered here unless a section has them: "
     "localhost, invalid, onion, local, and the reverse zones of private addresses."},
    {"registry", SECTION_PLAIN, SECTION_NAME_NONE, NULL,
     "The protocol by which services register, and the limits of what they may register."},
    {"http", SECTION_PLAIN, SECTION_NAME_NONE, NULL,
     "The HTTP interface: the paths of Consul's agent, so that its clients work unchanged. rollcall-http(7) has them "
     "all."},
    {"health", SECTION_PLAIN, SECTION_NAME_NONE, NULL, "Health checks."},
    {"store", SECTION_PLAIN, SECTION_NAME_NONE, NULL, "Where registrations are kept."},
    {"etcd", SECTION_PLAIN, SECTION_NAME_NONE, NULL,
     "The cluster: several nodes that share one registry, which etcd keeps, with type = etcd in [store]. `import` and "
     "`export` hold with any store."},
    {"service", SECTION_SERVICE, SECTION_NAME_MUST, "web",
     "One service: a section for each. The service exists even while it has no instance. What the section does not "
     "give comes from [dns]."},
    {"region", SECTION_REGION, SECTION_NAME_MUST, "eu-west",
     "A place with clients and instances: a data centre, a zone of a cloud. Clients are answered with the instances of "
     "their own region, and with those of others as far as too few are well at home. An instance is in the region that "
     "it was registered with, else in that of its address, else in that of the server where it registered ([dns] "
     "region), else at home everywhere. All nodes need the same sections."},
    {"script", SECTION_SCRIPT, SECTION_NAME_MUST, "disk",
     "A command that the check script:NAME runs. Checks can run only the commands named here; nobody can send one over "
     "the network."},
    {"notify", SECTION_NOTIFY, SECTION_NAME_MUST, "ops",
     "Somebody who is told when something fails, lasts, or is over: a section for each. In a cluster all nodes need "
     "the same sections, and one of them sends. Its type decides which other keys it takes. `rollcall notify test "
     "NAME` tries one."},
    {NULL, SECTION_PLAIN, SECTION_NAME_NONE, NULL, NULL},
};

const struct option option_table[] = {
    /* ── [server] ── */
    {"server", "workers", &option_count, AT(server.workers), .value = "0", .dev_value = "1", .max = 256,
     .is_fixed = true,
     .help = "Threads that answer DNS. 0 is one for each processor that the process may use, or that "
             "cpu_affinity names."},
    {"server", "cpu_affinity", &option_cpus, .value = "no", .sample = "2-5", .is_fixed = true,
     .help = "Processors to pin the workers to, one after the other: numbers and ranges, as 0,2-5. With workers = 0 "
             "there is one worker for each. A pinned worker is preferred for the datagrams that arrive on its "
             "processor, so spread the network card's queues over the same ones. All other threads stay free. no: the "
             "kernel places everything."},
    {"server", "user", &option_text, AT(server.user), .value = "", .max = 31, .sample = "rollcall", .is_fixed = true,
     .help = "The user to become once the sockets are open. Without it a server that root started becomes rollcall. It "
             "stays root, and warns, if there is no such user or if a script has a user of its own; and with --dev. "
             "root: it stays root."},
    {"server", "sandbox", &option_choice, AT(server.sandbox), .value = "yes", .words = sandbox_words, .is_fixed = true,
     .help = "Once the sockets are open, the process gives up its capabilities, can gain none, and may make only the "
             "system calls that it needs. yes: others fail, and the kernel's log tells of them. strict: the server's "
             "log names the call, and the server ends. no: nothing is taken away. Check scripts are held less tightly, "
             "but gain nothing by sudo or other setuid programs."},
    {"server", "state_dir", &option_path, AT(server.state_dir), .value = "/var/lib/rollcall", .max = PATH_BYTES,
     .is_fixed = true, .help = "The directory for what must outlive the process."},
    {"server", "log", &option_word, AT(server.log), .value = "stderr", .words = log_words, .is_fixed = true,
     .help = "Where log lines go."},
    {"server", "log_level", &option_choice, AT(server.log_level), .value = "info", .dev_value = "debug",
     .words = log_level_words, .help = "The least important lines that are still written."},
    {"server", "id", &option_text, AT(server.id), .value = "", .max = 255, .sample = "resolver-1", .is_fixed = true,
     .help = "The name of this server, as it answers the questions id.server and hostname.bind (class CHAOS). Without "
             "it the host's name."},

    /* ── [dns] ── */
    {"dns", "listen", &option_listen, LIST_AT(dns.listen, dns.n_listen), .value = "127.0.0.1:53",
     .dev_value = "127.0.0.1:5300", .is_fixed = true,
     .help = "Addresses to answer DNS on, UDP and TCP: address:port or [v6]:port. For other machines give an address "
             "that they can reach, or 0.0.0.0:53 and [::]:53 for all."},
    {"dns", "domain", &option_domains, LIST_AT(dns.domains, dns.n_domains), .value = "service.local",
     .help = "The domains that are served, all of them from one registry. They may not be nested, and each has at most "
             "120 bytes."},
    {"dns", "zone_file", &option_files, AT(dns.zone_files), .value = "", .sample = "/etc/rollcall/service.local.zone",
     .help =
         "Zone files with the static names of the domains: the first file belongs to the first domain and so on. An "
         "empty place in the list is a domain without a file. Records of one name and type that do not fit a DNS "
         "message of 64 KiB are refused. A CNAME that leads out of the domains is answered alone, and most programs do "
         "not go on from there: register the host name as an instance instead. A reload reads the files again."},
    {"dns", "ns_address", &option_addresses, .value = "", .sample = "192.0.2.53, 2001:db8::53",
     .help = "Addresses of the name ns.DOMAIN, for domains whose zone file does not define it. Without it the listen "
             "addresses are given; a wildcard is none."},
    {"dns", "ttl", &option_seconds, AT(dns.policy.ttl_s), .value = "5s", .min = S, .max = DAY,
     .help = "How long clients may keep an answer. An answer that a lease could end sooner is given a shorter time."},
    {"dns", "ttl_min", &option_seconds, AT(dns.ttl_min_s), .value = "1s", .min = S, .max = H,
     .help = "No answer is given a shorter time than this, not even one whose lease is about to end."},
    {"dns", "negative_ttl", &option_seconds, AT(dns.negative_ttl_s), .value = "5s", .max = DAY,
     .help = "How long clients may keep the answer that a name or its records do not exist; at most the TTL of the "
             "zone's SOA record."},
    {"dns", "max_answers", &option_count16, AT(dns.policy.max_answers), .value = "8", .min = 1, .max = 4096,
     .help = "The addresses of one answer at most, while answer is few."},
    {"dns", "answer", &option_choice, AT(dns.policy.answer), .value = "few", .words = answer_words,
     .help = "How many addresses a question gets: few (at most max_answers, each query another fair part), all, or "
             "one. Questions for SRV records always get all that fits."},
    {"dns", "order", &option_choice, AT(dns.policy.order), .value = "rotate", .words = order_words,
     .help = "How load is spread: rotate (successive queries start at successive instances, by weight), random (by "
             "weight), or fixed."},
    {"dns", "on_empty", &option_choice, AT(dns.policy.on_empty), .value = "nodata", .words = on_empty_words,
     .help = "The answer for a service none of whose instances can be served: nodata (the name exists, without "
             "records), nxdomain (it does not exist), or all (every registered instance, whatever its state). Clusters "
             "of failover are asked before."},
    {"dns", "failover", &option_clusters, AT(dns.failover), .value = "",
     .help = "Other clusters that are asked, in this order, for a service that has nobody to serve here, in whatever "
             "region; the first that has somebody answers: failover = dc2.service.local, dc3.service.local with a "
             "section [forward dc2.service.local] and one for the other. In [dns] it holds for services that nobody "
             "here has heard of, too. Clients keep such an answer for ttl at most. It is for DNS: PICK and the HTTP "
             "interface know this cluster only."},
    {"dns", "protect_threshold", &option_count16, AT(dns.policy.protect_threshold), .value = "0", .max = 100,
     .help = "The guard against mass failure: when a failure takes the instances that pass below this many percent of "
             "those that pass or failed, the failed ones are served, too, because it is likelier that the network is "
             "at fault. Failed are those that passed before and whose checks then failed or whose lease ended; who was "
             "deregistered, drains, or never passed is not served. With a guard an instance whose lease ends stays as "
             "lost for protect_time. 0: no guard."},
    {"dns", "protect_time", &option_duration, AT(dns.policy.protect_time_ms), .value = "10m", .min = S, .max = DAY,
     .help = "How long a guard lasts at most, and how long a lost instance stays after the end of its lease. A guard "
             "that ended has its full time again when the service was above protect_threshold for as long."},
    {"dns", "ra", &option_switch, AT(dns.ra_always), .value = "auto", .words = ra_words,
     .help =
         "The flag RA, \"recursion available\": auto sets it for clients whose questions are forwarded, always sets it "
         "for everybody, for stub resolvers that refuse answers without it."},
    {"dns", "allow", &option_networks, LIST_AT(dns.allow, dns.n_allow), .value = "",
     .sample = "127.0.0.0/8, 10.0.0.0/8",
     .help = "Networks whose questions are answered; others are refused. Empty: everybody."},
    {"dns", "chaos", &option_yesno, AT(dns.chaos), .value = "yes",
     .help = "Whether the questions version.bind, hostname.bind and id.server of class CHAOS are answered."},
    {"dns", "tcp_idle", &option_duration, AT(dns.tcp_idle_ms), .value = "10s", .min = 100 * MS, .max = H,
     .help = "How long a TCP connection may be silent before it is closed."},
    {"dns", "tcp_clients", &option_count, AT(dns.tcp_clients), .value = "2000", .min = 1, .max = 1000000,
     .help = "TCP connections of one worker at most; the longest idle one is closed for a new one."},
    {"dns", "tcp_clients_per_address", &option_count, AT(dns.tcp_clients_per_address), .value = "200", .min = 1,
     .max = 1000000, .help = "Of those, the connections from one address, or one /64 of IPv6, at most."},
    {"dns", "rate_limit", &option_count, AT(dns.rate_limit), .value = "1000", .max = 1000000,
     .help = "Answers a second that each worker gives over UDP to one network (/24, or /56 of IPv6), because the "
             "address of a query may be forged, and answers then hit somebody else. Beyond them a query gets a short "
             "answer that sends the client to TCP. Clients with a DNS cookie are not limited. 0: nobody is."},
    {"dns", "rate_limit_except", &option_clients, AT(dns.rate_limit_except),
     .value = "local, 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, fc00::/7",
     .help = "Networks that rate_limit is not for, beside those whose questions are forwarded. local: as in [forward] "
             "allow."},
    {"dns", "cookie_secret_file", &option_path, AT(dns.cookie_secret_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/cookie-secret",
     .help = "A file with the secret of DNS cookies, for servers that share an address: 32 hexadecimal digits, as "
             "openssl rand -hex 16 writes them. A second line is accepted, too. To change the secret add the new one "
             "as the second line everywhere, then swap the lines, and an hour later take the old one out. Without a "
             "file each server has a secret of its own, and another one each day."},
    {"dns", "region", &option_region, AT(dns.region), .value = "", .max = REGION_NAME_MAX, .sample = "eu-west",
     .help = "The region of this server, a [region NAME]. Clients in no subnet of a region are there, and so is what "
             "registers here, from no such subnet and without a region. Without it such clients are answered with the "
             "instances of all regions."},
    {"dns", "region_threshold", &option_count16, AT(dns.region_threshold), .value = "70", .min = 1, .max = 100,
     .help = "While at least this many percent of a region's instances, by weight, are well, all its clients are "
             "answered with them. Below it a growing part of the clients is answered with those of other regions, so "
             "that nobody is overloaded."},
    {"dns", "client_subnet_from", &option_clients, AT(dns.client_subnet_from), .value = "", .sample = "10.0.0.53",
     .help = "Resolvers that are believed when they say for whose subnet they ask (EDNS Client Subnet), which then "
             "decides the region in place of their own address. local: as in [forward] allow."},

    /* ── [forward] ── */
    {"forward", "upstreams", &option_upstreams, FORWARD_AT(upstreams), .value = "/etc/resolv.conf", .dev_value = "no",
     .sample = "192.0.2.53, [2001:db8::53]:5353",
     .help = "Servers that answer what is asked outside the domains: addresses or host names, with a port if it is not "
             "53, or files like resolv.conf(5) whose name servers are taken, this server itself left out. Such a file "
             "is watched. One that names systemd-resolved stands for the servers that this one asks. Which server is "
             "asked first depends on how they answer, and what it says holds, also that there is no such name: all "
             "must know the same names. Those that only some know need a section [forward DOMAIN]. If names outside "
             "have a CNAME that leads into the domains served here, the upstreams must forward these domains to this "
             "server, for it is they who follow it. no: nothing is forwarded, and such questions are refused. The host "
             "names of instances are asked of the same servers, but for those that have a name themselves or a "
             "link-local address; where there are no others, of those in /etc/resolv.conf."},
    {"forward", "as", &option_domain, FORWARD_AT(as), .value = "",
     .help =
         "Only in a section [forward DOMAIN]: what its upstreams call the domain. With as = service.local in [forward "
         "dc2.service.local] the question web.dc2.service.local is asked there as web.service.local, and the names in "
         "the answer come back as names in dc2.service.local. Signatures of DNSSEC do not survive that."},
    {"forward", "allow", &option_clients, FORWARD_AT(allow), .value = "local", .sample = "local, 10.0.0.0/8",
     .help = "Networks whose questions are forwarded; others are refused, because a server that forwards for everybody "
             "is used for attacks. local: this host, and the networks that it is directly connected to."},
    {"forward", "timeout", &option_duration, FORWARD_AT(timeout_ms), .value = "4s", .min = 100 * MS, .max = 60 * S,
     .help =
         "The time that a question may take, however many servers are asked. Then the client is told that it failed."},
    {"forward", "tries", &option_count, FORWARD_AT(tries), .value = "4", .min = 1, .max = 8,
     .help = "How often a question is sent within that time: to one server after the other, then around again."},
    {"forward", "random_case", &option_yesno, FORWARD_AT(has_random_case), .value = "no",
     .help = "Whether names are sent in mixed case, which makes answers harder to forge. Some servers do not give the "
             "name back as it was asked; their answers are then dropped."},
    {"forward", "cache", &option_size, FORWARD_AT(cache), .value = "8m", .max = 1024 * M,
     .help =
         "Memory of each worker for answers of upstreams, which are kept as long as they say. What nobody has asked "
         "for longest goes first; what is popular is asked for again before its time is over. 0: none are kept."},
    {"forward", "serve_stale", &option_duration, FORWARD_AT(serve_stale_ms), .value = "0", .max = 7 * DAY,
     .sample = "1d",
     .help = "How long after its time an answer is still given when no upstream answers, marked as stale. 0: never."},

    /* ── [registry] ── */
    {"registry", "listen", &option_listen, LIST_AT(registry.listen, registry.n_listen),
     .value = "127.0.0.1:5380, unix:/run/rollcall/rollcall.sock", .dev_value = "127.0.0.1:5380", .is_fixed = true,
     .help =
         "Addresses of the rollcall protocol: address:port, [v6]:port or unix:/path. An address that other machines "
         "can reach needs password_file or insecure. The folder of a Unix socket is made if only that one is missing."},
    {"registry", "password_file", &option_text, AT(registry.password_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/password",
     .help = "A file whose first line is the password that clients must give by AUTH."},
    {"registry", "services_dir", &option_path, AT(registry.services_dir), .value = "/etc/rollcall/services.d",
     .dev_value = "", .max = PATH_BYTES, .sample = "/etc/rollcall/services.d",
     .help = "The folder of service files, *.json, as rollcall-services(5) has them. It need not be there. It is "
             "watched: what changes in it holds a moment later."},
    {"registry", "services_address", &option_address, AT(registry.services_address), .value = "", .max = 253,
     .sample = "10.0.0.5",
     .help = "The address of instances in service files that give none: an IPv4 address, an IPv6 address, both as "
             "v4,v6, or the name of a host. Without it they must have their own."},
    {"registry", "insecure", &option_yesno, AT(registry.insecure), .value = "no",
     .help = "Allows listeners beyond the loopback without a password: everybody who reaches them can register and "
             "deregister everything."},
    {"registry", "lease_default", &option_duration, AT(registry.options.lease_default_ms), .value = "30s", .min = S,
     .max = DAY,
     .help = "The lease of a registration that asks for none. When it ends without a renewal the instance is removed."},
    {"registry", "lease_min", &option_duration, AT(registry.options.lease_min_ms), .value = "1s", .min = S, .max = DAY,
     .help = "The shortest lease that may be asked for."},
    {"registry", "lease_max", &option_duration, AT(registry.options.lease_max_ms), .value = "24h", .min = S, .max = DAY,
     .help = "The longest lease that may be asked for."},
    {"registry", "allow_permanent", &option_yesno, AT(registry.options.allow_permanent), .value = "yes",
     .help = "Whether TTL 0 may be asked for, a registration that stays until somebody deregisters it."},
    {"registry", "session_grace", &option_duration, AT(registry.options.session_grace_ms), .value = "5s", .max = H,
     .help = "What is left of the lease of an instance registered with SESSION when its connection closes."},
    {"registry", "history", &option_count, AT(registry.history), .value = "10000", .min = 16, .max = 1000000,
     .is_fixed = true,
     .help = "Changes that are kept for WATCH ... FROM. A watcher that asks for older ones gets a snapshot first."},
    {"registry", "clients", &option_count, AT(registry.clients), .value = "10000", .min = 1, .max = 1000000,
     .help = "Connections at most; one more is told so and closed. With a password_file, the oldest one that has not "
             "given the password makes room for it."},
    {"registry", "line_max", &option_size, AT(registry.line_max), .value = "64k", .min = K, .max = 16 * M,
     .help = "Bytes of one request at most."},
    {"registry", "output_max", &option_size, AT(registry.output_max), .value = "8m", .min = 64 * K, .max = 1024 * M,
     .help = "Bytes of one reply at most; a larger one is an error. A client that does not read its replies is not "
             "read from."},
    {"registry", "max_services", &option_count, AT(registry.options.max_services), .value = "100000", .min = 1,
     .max = 10000000, .help = "Services at most."},
    {"registry", "max_instances", &option_count, AT(registry.options.max_instances), .value = "10000", .min = 1,
     .max = 1000000, .help = "Instances of one service at most."},
    {"registry", "max_tags", &option_count16, AT(registry.options.limits.tags), .value = "32", .max = 256,
     .help = "Tags of one instance at most."},
    {"registry", "max_meta", &option_count16, AT(registry.options.limits.meta), .value = "64", .max = 1024,
     .help = "Pairs of metadata of one instance at most."},
    {"registry", "max_meta_bytes", &option_size, AT(registry.options.limits.meta_bytes), .value = "4k", .max = 60 * K,
     .help = "Bytes of all its metadata at most."},
    {"registry", "max_ports", &option_count16, AT(registry.options.limits.ports), .value = "16", .max = 256,
     .help = "Named ports of one instance at most."},
    {"registry", "max_checks", &option_count16, AT(registry.options.limits.checks), .value = "8", .max = 64,
     .help = "Checks of one instance at most."},

    /* ── [http] ── */
    {"http", "listen", &option_listen, LIST_AT(http.listen, http.n_listen), .value = "127.0.0.1:8500", .is_fixed = true,
     .help = "Addresses of the HTTP interface: address:port, [v6]:port or unix:/path. Empty: there is none. An address "
             "that other machines can reach needs tokens or insecure."},
    {"http", "tls_listen", &option_listen, LIST_AT(http.tls_listen, http.n_tls_listen), .value = "",
     .sample = "0.0.0.0:8501", .is_fixed = true,
     .help = "Addresses where the same is spoken through TLS. They need tls_cert and tls_key."},
    {"http", "tls_cert", &option_path, AT(http.tls_cert), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/http.pem",
     .help = "PEM file of the server's certificate and those between it and its root."},
    {"http", "tls_key", &option_path, AT(http.tls_key), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/http.key", .help = "PEM file of its private key. It is read before root is given up."},
    {"http", "tls_client_ca", &option_path, AT(http.tls_client_ca), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/clients.pem",
     .help = "PEM file of those who sign the certificates of clients. With it a client without such a certificate is "
             "refused on tls_listen."},
    {"http", "tokens", &option_path, AT(http.tokens), .value = "", .max = PATH_BYTES, .sample = "/etc/rollcall/tokens",
     .help = "File of the tokens that clients send, and of what each may do, as rollcall-http(7) has it. A reload "
             "reads it again. Without it everybody may do everything."},
    {"http", "insecure", &option_yesno, AT(http.insecure), .value = "no",
     .help = "Allows addresses beyond the loopback without tokens: everybody who reaches them can register and "
             "deregister everything."},
    {"http", "names", &option_domains, LIST_AT(http.names, http.n_names), .value = "", .sample = "rollcall.example.com",
     .help = "Names by which this server is asked, with all below them. Who has no token and does not come through TLS "
             "is answered only if it asks for an address, a name without a dot, this server's own name, one in a "
             "domain of [dns] or one of these: a web page of a stranger can have a browser ask for any other."},
    {"http", "clients", &option_count, AT(http.clients), .value = "2000", .min = 1, .max = 1000000,
     .help = "Connections at most; one more is told so (429) and closed."},
    {"http", "clients_per_address", &option_count, AT(http.clients_per_address), .value = "1000", .min = 1,
     .max = 1000000,
     .help = "Of those, the connections from one address at most. Some that do not read replies of megabytes keep all "
             "others from large ones, for a minute: where strangers may read, fewer are better."},
    {"http", "body_max", &option_size, AT(http.body_max), .value = "512k", .min = K, .max = 64 * M,
     .help = "Bytes of the body of a request at most; a larger one is refused (413)."},
    {"http", "idle", &option_duration, AT(http.idle_ms), .value = "60s", .min = S, .max = H,
     .help = "How long a connection may take for its next whole request, before it is closed. Requests that wait for a "
             "change do not count."},

    /* ── [health] ── */
    {"health", "max_probes", &option_count, AT(health.max_probes), .value = "2048", .min = 1, .max = 10000,
     .help = "Checks that run at the same time at most; the others wait for their turn."},
    {"health", "flap_changes", &option_count, AT(registry.options.flap_changes), .value = "0", .max = 100,
     .help = "How often the checks may take an instance in and out of the answers within flap_window; with one change "
             "more it is held, out of the answers, for a while. 0: nobody is held."},
    {"health", "flap_window", &option_duration, AT(registry.options.flap_window_ms), .value = "5m", .min = 10 * S,
     .max = DAY,
     .help = "The time in which flap_changes changes are forgotten, one after the other; also the time without a hold "
             "after which the next hold is half as long."},
    {"health", "flap_hold", &option_duration, AT(registry.options.flap_hold_ms), .value = "30s", .min = S, .max = DAY,
     .help =
         "How long the first hold lasts; each further one lasts twice as long. Then the state is what the checks say."},
    {"health", "flap_hold_max", &option_duration, AT(registry.options.flap_hold_max_ms), .value = "10m", .min = S,
     .max = DAY, .help = "How long a hold lasts at most."},
    {"health", "ca_file", &option_path, AT(health.ca_file), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/ca.pem",
     .help = "PEM file of those who may sign the certificates that https and grpcs checks meet, in place of those that "
             "the system trusts."},

    /* ── [store] ── */
    {"store", "type", &option_word, AT(store.type), .value = "sqlite", .dev_value = "memory", .words = store_words,
     .is_fixed = true,
     .help = "What keeps the registrations. sqlite: a file; what was acknowledged survives a crash and a power cut. "
             "memory: nothing is kept past the end of the process. etcd: a cluster's common registry; see [etcd]."},
    {"store", "path", &option_path, AT(store.path), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/var/lib/rollcall/registry.db",
     .help = "The file of an sqlite store, on a local disk; FILE.lock, FILE-wal and FILE-shm lie beside it. Without it "
             "registry.db in state_dir. The folder is made if only that one is missing. Other stores have no file."},

    /* ── [etcd] ── */
    {"etcd", "endpoints", &option_hosts, LIST_AT(etcd.endpoints, etcd.n_endpoints), .value = "127.0.0.1:2379",
     .min = ETCD_PORT, .is_fixed = true,
     .help = "The members of etcd: host:port, or a host alone for port 2379. Name them all: when one does not answer "
             "another one is asked."},
    {"etcd", "prefix", &option_text, AT(etcd.prefix), .value = "/rollcall/", .max = 200, .is_fixed = true,
     .help = "What all keys of this cluster begin with. Clusters with other prefixes may share the same etcd."},
    {"etcd", "node", &option_text, AT(etcd.node), .value = "", .max = 200, .sample = "node-1", .is_fixed = true,
     .help = "The name of this node, unique in the cluster. Without it the host's name. A process that starts under "
             "the name of another one takes its place, and the other one ends."},
    {"etcd", "address", &option_text, AT(etcd.address), .value = "", .max = 63, .sample = "10.0.0.5:5380",
     .is_fixed = true,
     .help = "Where other nodes reach the protocol of this one, address:port. Without it the first address of "
             "[registry] listen that other machines can reach. It must be given where that listens on all addresses, "
             "or on loopback only."},
    {"etcd", "session", &option_seconds, AT(etcd.session_s), .value = "6s", .min = 2 * S, .max = H, .is_fixed = true,
     .help = "How long a node may be silent before others take its instances over. They are answered meanwhile."},
    {"etcd", "freshness", &option_duration, AT(etcd.freshness_ms), .value = "2s", .min = 300 * MS, .max = H,
     .is_fixed = true,
     .help = "A node that has not heard for so long what etcd holds acknowledges nothing and ends no lease; its "
             "clients go to another one. At most half of session."},
    {"etcd", "stale", &option_duration, AT(etcd.stale_ms), .value = "10s", .max = DAY, .is_fixed = true,
     .help = "After so long the answers carry the Extended DNS Error \"stale answer\"; they are given all the same. "
             "0: never."},
    {"etcd", "compact", &option_duration, AT(etcd.compact_ms), .value = "1h", .max = 30 * DAY, .is_fixed = true,
     .help = "etcd keeps all that ever was until somebody compacts it. One of the nodes does so, and leaves this much. "
             "It concerns the whole etcd, other prefixes included. 0: none does; then let etcd do it by "
             "--auto-compaction-retention."},
    {"etcd", "quota", &option_size64, AT(etcd.quota), .value = "2g", .min = M, .max = 1024 * G, .is_fixed = true,
     .help = "What etcd's members have as --quota-backend-bytes, for the warning that most of it is used."},
    {"etcd", "tls", &option_yesno, AT(etcd.has_tls), .value = "no", .is_fixed = true,
     .help = "Whether etcd is spoken to by TLS. Its certificates must name the hosts of endpoints."},
    {"etcd", "ca_file", &option_path, AT(etcd.ca_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/etcd-ca.pem", .is_fixed = true,
     .help = "PEM file of those who may sign the certificates of etcd, in place of those that the system trusts."},
    {"etcd", "cert_file", &option_path, AT(etcd.cert_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/etcd-client.pem", .is_fixed = true,
     .help = "PEM file with the certificate that this node shows to etcd, where that wants one (--client-cert-auth)."},
    {"etcd", "key_file", &option_path, AT(etcd.key_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/etcd-client.key", .is_fixed = true, .help = "PEM file with the key of cert_file."},
    {"etcd", "user", &option_text, AT(etcd.user), .value = "", .max = 200, .sample = "rollcall", .is_fixed = true,
     .help = "The user of etcd, where that has authentication switched on. It must be able to read and write below "
             "prefix."},
    {"etcd", "password_file", &option_text, AT(etcd.password_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/etcd-password", .is_fixed = true,
     .help = "A file whose first line is the password of user."},
    {"etcd", "import", &option_imports, LIST_AT(etcd.import, etcd.n_import), .value = "",
     .sample = "skydns:/skydns, endpoints:/services, plain:/svc, plain:=user_service|video_service", .is_fixed = true,
     .help = "Instances that others write to etcd, with any store: the form of their values, and where the keys begin. "
             "skydns:/skydns is for SkyDNS, CoreDNS and ExternalDNS, endpoints:/services for etcd's own package for "
             "Go. plain:/svc is for keys like /svc/web or /svc/web/a with values like 10.0.0.5:8080; where programs "
             "write such values to keys without a prefix, plain:=web|user_service names the keys. An instance is there "
             "as long as its key, so the key's lease is its lease. Of SkyDNS, NAME and LABEL.NAME are answered below "
             "each [dns] domain; where names have more labels, a domain for each branch is needed."},
    {"etcd", "export", &option_imports, LIST_AT(etcd.export, etcd.n_export), .value = "",
     .sample = "skydns:/skydns, endpoints:/services, plain:/svc", .is_fixed = true,
     .help = "Where our instances are written to, with any store, for programs that look into etcd: forms and keys are "
             "those of import. An instance is there while it is answered by DNS. The last part of each key is "
             "rollcall- and the instance's id; no import reads such keys, and what was imported is not written. The "
             "keys outlive the server by a minute. In a cluster the leader writes them; servers that are alone need "
             "keys of their own each if they have the same instances."},

    /* ── [service NAME] ── */
    {"service", "ttl", &option_seconds, SERVICE_AT(policy.ttl_s), .sample = "10s", .min = S, .max = DAY,
     .help = "As in [dns]."},
    {"service", "max_answers", &option_count16, SERVICE_AT(policy.max_answers), .sample = "3", .min = 1, .max = 4096,
     .help = "As in [dns]."},
    {"service", "answer", &option_choice, SERVICE_AT(policy.answer), .sample = "few", .words = answer_words,
     .help = "As in [dns]."},
    {"service", "order", &option_choice, SERVICE_AT(policy.order), .sample = "random", .words = order_words,
     .help = "As in [dns]."},
    {"service", "on_empty", &option_choice, SERVICE_AT(policy.on_empty), .sample = "all", .words = on_empty_words,
     .help = "As in [dns]."},
    {"service", "failover", &option_clusters, SERVICE_AT(failover),
     .help = "As in [dns]. Empty: nobody else is asked."},
    {"service", "protect_threshold", &option_count16, SERVICE_AT(policy.protect_threshold), .sample = "50", .max = 100,
     .help = "As in [dns]."},
    {"service", "protect_time", &option_duration, SERVICE_AT(policy.protect_time_ms), .sample = "10m", .min = S,
     .max = DAY, .help = "As in [dns]."},
    {"service", "check", &option_check, SERVICE_AT(check), .sample = "http://:8080/healthz interval=10s",
     .help =
         "The check of each instance that brings none of its own, as in the command REGISTER of rollcall-protocol(7)."},

    /* ── [region NAME] ── */
    {"region", "subnets", &option_networks, REGION_AT(subnets, n_subnets), .value = "", .len_max = CONFIG_SUBNETS_MAX,
     .sample = "10.1.0.0/16, 2001:db8:1::/48",
     .help = "Networks of its clients and instances. An address belongs to the region whose network is the smallest "
             "around it. At most 256 networks: where a cloud has more, give the one around them, and the exceptions to "
             "other regions."},
    {"region", "near", &option_regions, REGION_AT(near, n_near), .value = "",
     .help = "The regions that take over first when too few instances are well here, the nearest first, as near = "
             "eu-central, us-east."},

    /* ── [script NAME] ── */
    {"script", "command", &option_path, SCRIPT_AT(command), .max = 4000,
     .sample = "/usr/lib/rollcall/check-disk /srv 90",
     .help = "The program, by its absolute path, and its arguments, split at blanks. No shell reads it: quotes, "
             "variables and redirections mean nothing. What is checked is in its environment."},
    {"script", "user", &option_text, SCRIPT_AT(user), .value = "", .max = 31, .sample = "rollcall",
     .help = "The user that runs it. Without it the user of the server. Where [server] user is set it can be no other, "
             "because a server that gave up root cannot change users."},
    {"script", "timeout", &option_duration, SCRIPT_AT(timeout_ms), .value = "10s", .min = 100 * MS, .max = H,
     .help = "The time it may take; a check can ask for less. Then it is killed with all that it started, and the "
             "check has failed."},
    {"script", "output_max", &option_size, SCRIPT_AT(output_max), .value = "64k", .min = K, .max = M,
     .help = "Bytes that it may write. A script that writes more is killed, and the check has failed. The first line "
             "is shown."},

    /* ── [notify NAME] ── */
    {"notify", "type", &option_choice, NOTIFY_AT(type), .sample = "webhook", .words = notify_type_words,
     .help = "How: mail, webhook (an HTTP POST), exec (a program on this host) or syslog."},
    {"notify", "url", &option_url, NOTIFY_AT(url), .max = 2000, .sample = "https://hooks.example.com/rollcall",
     .help = "Where a webhook is, http or https."},
    {"notify", "format", &option_choice, NOTIFY_AT(format), .value = "json", .words = notify_format_words,
     .help = "What a webhook gets: json (all that is known), or what Slack, Mattermost and their like (slack), a room "
             "of Matrix, or version 2 of Alertmanager's interface expect."},
    {"notify", "server", &option_server, NOTIFY_AT(server), .value = "", .max = 300, .sample = "smtp.example.com:587",
     .help = "The mail server, host:port, or smtps://host for one that is encrypted from the beginning, as those on "
             "port 465 are. Without it the one of this host. Of syslog: its socket, if that is not /dev/log."},
    {"notify", "tls", &option_yesno, NOTIFY_AT(has_tls), .value = "yes",
     .help = "Mail goes only to servers that encrypt (STARTTLS) and have a valid certificate, but for one on this "
             "host. no: it goes in the clear, and a password, too."},
    {"notify", "to", &option_mails, NOTIFY_LIST(to), .value = "", .max = 254, .sample = "ops@example.com",
     .help = "Who gets the mail."},
    {"notify", "from", &option_mail, NOTIFY_AT(from), .value = "", .max = 254, .sample = "rollcall@example.com",
     .help = "Who the mail is from. Without it rollcall at the domain of who gets it."},
    {"notify", "user", &option_text, NOTIFY_AT(user), .value = "", .max = 254, .sample = "rollcall",
     .help = "The user of the mail server or of the webhook, where they ask for one. A webhook that has a password and "
             "no user gets that as a token (Authorization: Bearer)."},
    {"notify", "password", &option_text, NOTIFY_AT(password), .value = "", .max = 1000,
     .help = "The password of user. Better keep it in a file of its own."},
    {"notify", "password_file", &option_path, NOTIFY_AT(password_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/mail-password", .help = "A file whose first line is the password."},
    {"notify", "secret", &option_text, NOTIFY_AT(secret), .value = "", .max = 1000,
     .help = "Signs what a webhook gets, so that it knows who sent it. Better keep it in a file of its own."},
    {"notify", "secret_file", &option_path, NOTIFY_AT(secret_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/hook-secret", .help = "A file whose first line is the secret."},
    {"notify", "ca_file", &option_path, NOTIFY_AT(ca_file), .value = "", .max = PATH_BYTES,
     .sample = "/etc/rollcall/ca.pem",
     .help = "PEM file of those who may sign the certificate of the mail server or the webhook, in place of those that "
             "the system trusts."},
    {"notify", "command", &option_path, NOTIFY_AT(command), .value = "", .max = 4000,
     .sample = "/usr/local/bin/page-somebody",
     .help = "The program of exec, by its absolute path, and its arguments, split at blanks. No shell reads it. It "
             "gets the same JSON as a webhook on its standard input, and the most important of it in its environment. "
             "Of mail: a program like sendmail in place of a server, as /usr/bin/msmtp. Most that are called sendmail "
             "gain rights when they start, which they cannot in the [server] sandbox."},
    {"notify", "services", &option_texts, NOTIFY_LIST(services), .value = "", .max = SERVICE_NAME_MAX,
     .sample = "web, db-*",
     .help = "The services that are told of; a * stands for any letters. Without it all, and the registry itself."},
    {"notify", "tags", &option_texts, NOTIFY_LIST(tags), .value = "", .max = INSTANCE_ID_MAX, .sample = "prod",
     .help = "Only instances that have one of these tags, and services that have such an instance."},
    {"notify", "events", &option_words, NOTIFY_AT(events), .value = "", .words = config_event_words,
     .sample = "critical, empty, back",
     .help = "What is told: critical (an instance fails its checks), expired (its lease ended), flapping (it is held, "
             "because it changes too often), passing (it is served again), gone (it was taken away while it had "
             "failed), empty (a service has nobody left), back (it has again), degraded (the registry itself: its "
             "store, etcd, a node, a certificate) and restored (that is over). Without it all. What is over is told "
             "only to who heard of its beginning."},
    {"notify", "severity", &option_choice, NOTIFY_AT(severity), .value = "info", .words = config_severity_words,
     .help = "How bad it must be at least. critical: clients find nobody, or nothing can be registered. warning: a "
             "failure that others make up for. The end of a failure is told to who heard of its beginning."},
    {"notify", "group", &option_duration, NOTIFY_AT(group_ms), .value = "30s", .max = H,
     .help = "What happens within this time is one message. What is over before it ends is not told."},
    {"notify", "repeat", &option_duration, NOTIFY_AT(repeat_ms), .value = "4h", .max = 30 * DAY,
     .help = "What still fails is told again after this time. 0: never."},
    {"notify", "quiet", &option_hours, NOTIFY_AT(quiet), .value = "", .sample = "22:00-07:00",
     .help = "Hours, in the time zone of this host, in which only what is critical is told, and its end. What still "
             "fails when they end is told then."},

    {.section = NULL},
};

const struct section *section_find(const char *name)
{
    for (const struct section *s = section_table; s->name != NULL; s++)
        if (strcmp(s->name, name) == 0)
            return s;
    return NULL;
}

const struct option *option_find(const char *section, const char *key)
{
    for (const struct option *o = option_table; o->section != NULL; o++)
        if (strcmp(o->section, section) == 0 && strcmp(o->key, key) == 0)
            return o;
    return NULL;
}

void *option_base(const struct option *row, struct config *c)
{
    return section_find(row->section)->kind == SECTION_FORWARD ? (void *)&c->forward : c;
}
