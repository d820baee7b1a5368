/* Defines the configuration sections that several features read: [server], [access], [registry] and [script NAME]. */
#include <string.h>

#include "base/duration.h"
#include "base/text/number.h"
#include "platform/config/option.h"

#define AT(field)             .offset = offsetof(struct config, field)
#define LIST_AT(field, count) .offset = offsetof(struct config, field), .count_offset = offsetof(struct config, count)
#define SCRIPT_AT(field)      .offset = offsetof(struct config_script, field)
/* Deadlines handled per registry step. This takes 1 to 2 ms, including the resulting effects. */
#define EXPIRY_SLICE 256

/* Parses the first `len` bytes as a CPU number. */
static bool cpu_parse(const char *text, size_t len, uint64_t *out)
{
    return len <= 4 && number_parse_bytes(text, len, 0, CONFIG_CPUS_MAX - 1, out);
}

static int cpu_add(struct config *c, unsigned cpu, struct err *e)
{
    for (size_t k = 0; k < c->server.n_cpus; k++)
        if (c->server.cpus[k] == cpu)
            return err_set(e, ERR_BADARG, "CPU %u is listed twice", cpu);
    c->server.cpus[c->server.n_cpus++] = (uint16_t)cpu;
    return 0;
}

/* Adds one element of cpu_affinity: a CPU number, or a range such as 2-5. */
static int cpus_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    size_t low_len = strcspn(element, "-");
    const char *high_text = element; /* A single number is both ends of its range. */
    if (element[low_len] == '-')
        high_text += low_len + 1;
    uint64_t low, high;
    bool are_numbers = cpu_parse(element, low_len, &low) && cpu_parse(high_text, strlen(high_text), &high);
    if (!are_numbers || low > high)
        return err_set(e, ERR_BADARG,
                       "invalid value \"%.40s\": expected no, or CPU numbers and ranges (such as 0,2-5) up to %d",
                       element, CONFIG_CPUS_MAX - 1);
    for (unsigned cpu = (unsigned)low; cpu <= high; cpu++) {
        int rc = cpu_add(base, cpu, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Parses cpu_affinity. The value "no" leaves the list empty, so that the workers are not pinned. */
static int cpus_set(const struct option *row, const char *value, void *base, struct err *e)
{
    size_t n;
    if (strcmp(value, "no") == 0)
        return 0;
    return option_list(row, value, base, cpus_each, &n, e);
}

static const struct option_type option_cpus = {"processors", .set = cpus_set};
static const char *const log_level_words[] = {"error", "warn", "info", "debug", NULL};
static const char *const tls_mode_words[] = {"require", "prefer", "allow", NULL};
static const char *const log_format_words[] = {"text", "json", NULL};
static const char *const sandbox_words[] = {"yes", "strict", "no", NULL};
static const char *const log_words[] = {"stderr", "syslog", NULL};

static const struct option server_options[] = {
    {"server", "workers", &option_count, AT(server.workers), .value = "0", .dev_value = "1", .max = 256,
     .is_fixed = true,
     .help = "Number of threads that answer DNS queries. 0 starts one thread for each CPU listed in cpu_affinity or, "
             "without that list, for each CPU available to the process."},
    {"server", "cpu_affinity", &option_cpus, .value = "no", .is_fixed = true,
     .help = "CPUs to which the DNS worker threads are pinned in order, as numbers and ranges such as 0,2-5. The "
             "kernel prefers the worker on the CPU that received a datagram, so assign the network card's receive "
             "queues to the same CPUs. Other threads are not pinned. The value no disables pinning."},
    {"server", "user", &option_text, AT(server.user), .value = "", .max = 31, .is_fixed = true,
     .help = "User account to which the server switches after opening its sockets. If empty, a server started as root "
             "switches to the user rollcall. It remains root and logs a warning if that user does not exist or a "
             "[script] section sets its own user. It also remains root with --dev. "
             "Set this option to root to run as root deliberately."},
    {"server", "sandbox", &option_choice, AT(server.sandbox), .value = "yes", .words = sandbox_words, .is_fixed = true,
     .help = "Whether the server drops its capabilities and restricts its system calls with seccomp after opening its "
             "sockets. With yes, a forbidden system call fails and the kernel logs it. With strict, the server logs "
             "the call and exits. The value no disables the sandbox. Check scripts have fewer restrictions, but "
             "cannot gain privileges through sudo or other setuid programs, and programs for another architecture are "
             "killed."},
    {"server", "state_dir", &option_path, AT(server.state_dir), .value = CONFIG_STATE_DIR, .max = PATH_BYTES,
     .is_fixed = true, .help = "Directory for persistent data, such as the SQLite database."},
    {"server", "log", &option_choice, AT(server.log), .value = "stderr", .words = log_words, .is_fixed = true,
     .help = "Destination of log messages."},
    {"server", "log_level", &option_choice, AT(server.log_level), .value = "info", .dev_value = "debug",
     .words = log_level_words, .help = "Minimum severity of the messages that are logged."},
    {"server", "log_format", &option_choice, AT(server.log_format), .value = "text", .words = log_format_words,
     .help = "Format of log messages: key=value pairs, or one JSON object per line with the same keys."},
    {"server", "id", &option_text, AT(server.id), .value = "", .max = 255, .is_fixed = true,
     .help = "Server name returned for the CHAOS class queries id.server and hostname.bind. If empty, "
             "the host name is used."},
};

const struct config_section server_section = {
    "server", OPTIONS(server_options), .help = "Settings of the server process: threads, privileges and logging."};

static const struct option access_options[] = {
    {"access", "closed", &option_yesno, AT(access.is_closed), .value = "no",
     .help = "Whether clients need a token even while the server has none. Otherwise, the option local applies until "
             "rollcall token create has stored the first token, or a token file, a password or anonymous rights are "
             "configured."},
    {"access", "tokens", &option_path, AT(access.tokens), .value = "", .max = PATH_BYTES,
     .help = "File with one line NAME TOKEN RIGHTS per token, as written by rollcall token create --file. These "
             "tokens are valid on this server, in addition to the stored ones. Comments start with # or a semicolon, "
             "but TOKEN may begin with a semicolon."},
    {"access", "anonymous", &option_rights, AT(access.anonymous), .value = "", .max = PATH_BYTES,
     .sharing = OPTION_SHARED,
     .help = "Rights of clients without a token: read=SERVICES, write=SERVICES or admin, separated by spaces; see "
             "TOKENS in rollcall-http(7). These clients share one storage_quota=SIZE and one rate_quota=SIZE, which "
             "can be added as for a token."},
    {"access", "local", &option_rights, AT(access.local), .value = "read=*", .dev_value = "write=*", .max = PATH_BYTES,
     .help = "Rights of this host's users on a server without tokens, such as read=* write=web. Operators have all "
             "rights; see rollcall-protocol(7). The option has no effect on an interface with insecure = yes, on "
             "clients that [http] tls_client_ca admits, or once clients need a token. All other users of this host "
             "share one storage_quota=SIZE and one rate_quota=SIZE, even on such an interface. These can be added as "
             "for a token."},
};

const struct config_section access_section = {
    "access", OPTIONS(access_options),
    .help = "Access control for the rollcall protocol and HTTP. DNS queries never require a token."};

/* Rejects a listener that other machines can reach without credentials, unless insecure is set, and one that DNS
 * uses. */
static int verify_registry_listen(const struct ini_section *s, const struct config *c, struct err *e)
{
    for (size_t i = 0; i < c->registry.n_listen; i++) {
        const struct config_listen *l = &c->registry.listen[i];
        if (!config_listen_is_local(l) && !config_is_closed(c) && !c->registry.insecure)
            return ini_error(s, "listen", e,
                             "%.120s can be reached from other machines: set [access] closed = yes, "
                             "or [registry] insecure = yes",
                             l->text);
        for (size_t k = 0; k < c->dns.n_listen; k++)
            if (!l->is_unix && config_listen_is_same(l, &c->dns.listen[k]))
                return ini_error(s, "listen", e, "%.120s is already used by [dns] listen", l->text);
    }
    return 0;
}

/* Validates the lease limits, the TLS files and the listeners of [registry], and sets the fixed expiry_slice. */
static int registry_finish(const struct ini_section *s, struct config *c, struct err *e)
{
    const struct registry_options *o = &c->registry.options;
    char low[DURATION_TEXT_MAX], high[DURATION_TEXT_MAX];
    duration_format(o->lease_min_ms, low);
    duration_format(o->lease_max_ms, high);
    if (o->lease_min_ms > o->lease_max_ms)
        return ini_error(s, "lease_min", e, "%s exceeds lease_max, which is %s", low, high);
    if (!registry_allows_lease(o, o->lease_default_ms))
        return ini_error(s, "lease_default", e, "must be between lease_min and lease_max (%s to %s)", low, high);
    if (c->registry.tls_cert != NULL && c->registry.tls_key == NULL)
        return ini_error(s, "tls_key", e, "required when tls_cert is set");
    if (c->registry.tls_cert == NULL && (c->registry.tls_key != NULL || c->registry.tls_ca != NULL))
        return ini_error(s, "tls_cert", e, "required when tls_key or tls_ca is set");
    c->registry.options.expiry_slice = EXPIRY_SLICE;
    return verify_registry_listen(s, c, e);
}

static const struct option registry_options[] = {
    {"registry", "listen", &option_listen, LIST_AT(registry.listen, registry.n_listen),
     .value = "127.0.0.1:5380, unix:/run/rollcall/rollcall.sock", .dev_value = "127.0.0.1:5380", .is_fixed = true,
     .help = "Addresses on which the server accepts rollcall protocol connections, as address:port, [v6]:port or "
             "unix:/path. A non-loopback address requires [access] closed = yes, a token file or insecure = yes. The "
             "directory of a Unix "
             "socket is created if its parent exists."},
    {"registry", "password_file", &option_text, AT(registry.password_file), .value = "", .max = PATH_BYTES,
     .help = "File whose first line is a password. The password acts as an admin token named default, on the rollcall "
             "protocol and on HTTP. See [access] tokens."},
    {"registry", "tls_cert", &option_path, AT(registry.tls_cert), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the server certificate and its intermediate certificates. It enables TLS on the listen "
             "addresses. In a cluster, it must contain the node's IP address."},
    {"registry", "tls_key", &option_path, AT(registry.tls_key), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the private key for tls_cert. The server's user must be able to read it."},
    {"registry", "tls_ca", &option_path, AT(registry.tls_ca), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the CA certificates used to verify other nodes."},
    {"registry", "tls_mode", &option_choice, AT(registry.tls_mode), .value = "require", .words = tls_mode_words,
     .help = "How the server uses TLS if tls_cert is set. With require, it accepts cleartext only on Unix sockets. "
             "With prefer, it also accepts cleartext over TCP. With allow, it also connects to other nodes in "
             "cleartext."},
    {"registry", "services_dir", &option_path, AT(registry.services_dir), .value = "/etc/rollcall/services.d",
     .dev_value = "", .max = PATH_BYTES,
     .help = "Directory of service definition files (*.json), described in rollcall-services(5). The directory does "
             "not have to exist."},
    {"registry", "services_address", &option_address, AT(registry.services_address), .value = "", .max = 253,
     .help =
         "This host's default address, for instances in service files and for clients on this host that register "
         "without an address: an IPv4 address, an IPv6 address, both separated by a comma, or a host name. If "
         "empty, it is the address of this cluster node, else the one that reaches etcd, else the source of the "
         "default route, ignoring tunnels, else the address of the only uplink. If the server listens only in another "
         "network than that of this route or uplink, it is the host's address there, unless that would replace a "
         "private address with a public one. The server follows changes of the network, and rollcall status server "
         "shows its choice."},
    {"registry", "insecure", &option_yesno, AT(registry.insecure), .value = "no",
     .help = "Whether the rollcall protocol may listen on non-loopback addresses without tokens. Any client that "
             "can connect can then register and deregister any instance."},
    {"registry", "lease_default", &option_duration, AT(registry.options.lease_default_ms), .value = "30s",
     .min = SECOND, .max = DAY, .sharing = OPTION_SHARED,
     .help = "Lease duration for registrations that do not specify one. An instance is removed if its lease is not "
             "renewed within this time."},
    {"registry", "lease_min", &option_duration, AT(registry.options.lease_min_ms), .value = "1s", .min = SECOND,
     .max = DAY, .sharing = OPTION_SHARED, .help = "Minimum lease duration that a registration may request."},
    {"registry", "lease_max", &option_duration, AT(registry.options.lease_max_ms), .value = "24h", .min = SECOND,
     .max = DAY, .sharing = OPTION_SHARED, .help = "Maximum lease duration that a registration may request."},
    {"registry", "allow_permanent", &option_yesno, AT(registry.options.allow_permanent), .value = "yes",
     .sharing = OPTION_SHARED,
     .help = "Whether clients may register permanent instances (TTL 0), "
             "which never expire and must be deregistered explicitly."},
    {"registry", "session_grace", &option_removed, .sharing = OPTION_SHARED,
     .help = "Register with a check or a short lease."},
    {"registry", "history", &option_count, AT(registry.history), .value = "10000", .min = 16, .max = 1000000,
     .is_fixed = true,
     .help = "Number of recent registry changes retained so that clients can resume the WATCH command from an earlier "
             "revision. A client that has missed an older change receives a full snapshot first. A change takes about "
             "200 bytes, and at most about 1 KiB."},
    {"registry", "clients", &option_count, AT(registry.clients), .value = "30000", .min = 1, .max = 1000000,
     .help = "Maximum number of rollcall protocol connections, plus one eighth for new clients. At the limit, the "
             "server closes unauthenticated connections first, then those of the token that has the most."},
    {"registry", "max_services", &option_count, AT(registry.options.max_services), .value = "100000", .min = 1,
     .max = 10000000, .sharing = OPTION_SHARED, .help = "Maximum number of services in the registry."},
    {"registry", "max_instances", &option_count, AT(registry.options.max_instances), .value = "10000", .min = 1,
     .max = 1000000, .sharing = OPTION_SHARED, .help = "Maximum number of instances per service."},
};

const struct config_section registry_section = {"registry", OPTIONS(registry_options), .finish = registry_finish,
                                                .help = "Listeners for the rollcall protocol, which clients use to "
                                                        "register service instances, and limits on registrations."};

static int script_check_name(const char *name, struct err *e)
{
    return option_name_check(name, CHECK_SCRIPT_NAME_MAX, "a script", e);
}

/* Adds a [script NAME] section to c->scripts and stores its name, before its options are parsed. */
static int script_init(const struct ini_section *s, struct config *c, struct err *e)
{
    c->scripts = config_values(c, s->section)->items;
    strcpy(c->scripts[c->n_scripts++].name, s->name);
    return 0;
}

/* Checks that the script has a command, and that the server's user will be able to run it as the script's user. */
static int script_finish(const struct ini_section *s, struct config *c, struct err *e)
{
    const struct config_script *script = s->values;
    const char *user = c->server.user;
    if (script->command == NULL)
        return ini_error(s, NULL, e, "missing script command, such as command = /usr/lib/rollcall/check-disk /srv");
    if (user == NULL || script->user == NULL)
        return 0;
    if (strcmp(script->user, user) == 0 || strcmp(user, "root") == 0)
        return 0;
    return ini_error(
        s, "user", e,
        "a server that runs as [server] user %.60s cannot run scripts as %.60s; remove one of the two user options",
        user, script->user);
}

static const struct option script_options[] = {
    {"script", "command", &option_path, SCRIPT_AT(command), .max = 4000,
     .help = "Absolute path of the check program, followed by its arguments, separated by spaces. No shell is used, "
             "so quotes, variables and redirections are not interpreted. See rollcall-health(7) for its environment "
             "and exit status."},
    {"script", "user", &option_text, SCRIPT_AT(user), .value = "", .max = 31,
     .help = "User account that runs the script. If empty, the script runs as the server's user. If [server] user is "
             "set, the two must match, because the server cannot switch users after dropping root privileges."},
    {"script", "timeout", &option_duration, SCRIPT_AT(timeout_ms), .value = "10s", .min = 100 * MS, .max = HOUR,
     .help = "Maximum run time of the script. An individual check can set a shorter timeout. On timeout, the script "
             "and its child processes are killed and the check fails."},
};

const struct config_section script_section = {
    "script",
    OPTIONS(script_options),
    .size = sizeof(struct config_script),
    .sample_name = "disk",
    .check_name = script_check_name,
    .init = script_init,
    .finish = script_finish,
    .help = "Defines the command run by the health check script:NAME. Health checks can run only commands defined in "
            "the configuration; clients cannot supply their own. A script that writes more than 1 MiB is killed, and "
            "the check fails.",
};
