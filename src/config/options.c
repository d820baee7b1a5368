/* The shared sections [server], [registry] and [script NAME]. */
#include <string.h>

#include "base/duration.h"
#include "config/option.h"

#define AT(field)             .offset = offsetof(struct config, field)
#define LIST_AT(field, count) .offset = offsetof(struct config, field), .count_offset = offsetof(struct config, count)
#define SCRIPT_AT(field)      .offset = offsetof(struct config_script, field)
/* deadlines per step: a millisecond or two of work, with all that follows from them */
#define EXPIRY_SLICE 256

static int cpu_parse(const char *text, size_t len, unsigned *out)
{
    *out = 0;
    if (len == 0 || len > 4 || strspn(text, "0123456789") < len)
        return ERR_BADARG;
    for (size_t i = 0; i < len; i++)
        *out = *out * 10 + (unsigned)(text[i] - '0');
    return *out < CONFIG_CPUS_MAX ? 0 : ERR_BADARG;
}

static int cpu_add(struct config *c, unsigned cpu, struct err *e)
{
    for (size_t k = 0; k < c->server.n_cpus; k++)
        if (c->server.cpus[k] == cpu)
            return err_set(e, ERR_BADARG, "processor %u is named twice", cpu);
    c->server.cpus[c->server.n_cpus++] = (uint16_t)cpu;
    return 0;
}

static int cpus_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    size_t low_len = strcspn(element, "-");
    const char *high_text = element[low_len] == '-' ? element + low_len + 1 : element;
    unsigned low, high;
    if (cpu_parse(element, low_len, &low) != 0 || cpu_parse(high_text, strlen(high_text), &high) != 0 || low > high)
        return err_set(e, ERR_BADARG, "\"%.40s\" should be no, a processor or a range of them, as 0,2-5, up to %d",
                       element, CONFIG_CPUS_MAX - 1);
    for (unsigned cpu = low; cpu <= high; cpu++) {
        int rc = cpu_add(base, cpu, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static int cpus_set(const struct option *row, const char *value, void *base, struct err *e)
{
    size_t n;
    return option_list(row, strcmp(value, "no") == 0 ? "" : value, base, cpus_each, &n, e);
}

static bool cpus_is_equal(const struct option *row, const void *a, const void *b)
{
    const struct config *x = a, *y = b;
    return x->server.n_cpus == y->server.n_cpus &&
           memcmp(x->server.cpus, y->server.cpus, x->server.n_cpus * sizeof(x->server.cpus[0])) == 0;
}

static const struct option_type option_cpus = {"processors", cpus_set, cpus_is_equal, NULL};
static const char *const log_level_words[] = {"error", "warn", "info", "debug", NULL};
static const char *const sandbox_words[] = {"yes", "strict", "no", NULL};
static const char *const log_words[] = {"stderr", "syslog", NULL};

static const struct option server_options[] = {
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
};

const struct config_section server_section = {"server", OPTIONS(server_options), .help = "The process."};

static int verify_registry_listen(const struct draft_section *s, const struct config *c, struct err *e)
{
    for (size_t i = 0; i < c->registry.n_listen; i++) {
        const struct config_listen *l = &c->registry.listen[i];
        if (!config_listen_is_local(l) && c->registry.password_file == NULL && !c->registry.insecure)
            return draft_error(s, "listen", e,
                               "%.120s can be reached from other machines: set password_file, or insecure = yes",
                               l->text);
        for (size_t k = 0; k < c->dns.n_listen; k++) {
            const struct config_listen *dns = &c->dns.listen[k];
            if (!l->is_unix && l->port != 0 && l->port == dns->port && l->is_v6 == dns->is_v6 &&
                memcmp(l->address, dns->address, sizeof(l->address)) == 0)
                return draft_error(s, "listen", e, "%.120s is an address of [dns] listen", l->text);
        }
    }
    return 0;
}

static int registry_finish(const struct draft_section *s, struct config *c, struct err *e)
{
    const struct registry_options *o = &c->registry.options;
    char low[DURATION_TEXT_MAX], high[DURATION_TEXT_MAX];
    duration_format(o->lease_min_ms, low);
    duration_format(o->lease_max_ms, high);
    if (o->lease_min_ms > o->lease_max_ms)
        return draft_error(s, "lease_min", e, "%s is more than lease_max, which is %s", low, high);
    if (o->lease_default_ms < o->lease_min_ms || o->lease_default_ms > o->lease_max_ms)
        return draft_error(s, "lease_default", e, "is outside lease_min and lease_max, %s to %s", low, high);
    c->registry.options.expiry_slice = EXPIRY_SLICE;
    return verify_registry_listen(s, c, e);
}

static const struct option registry_options[] = {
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
    {"registry", "lease_default", &option_duration, AT(registry.options.lease_default_ms), .value = "30s",
     .min = SECOND, .max = DAY,
     .help = "The lease of a registration that asks for none. When it ends without a renewal the instance is removed."},
    {"registry", "lease_min", &option_duration, AT(registry.options.lease_min_ms), .value = "1s", .min = SECOND,
     .max = DAY, .help = "The shortest lease that may be asked for."},
    {"registry", "lease_max", &option_duration, AT(registry.options.lease_max_ms), .value = "24h", .min = SECOND,
     .max = DAY, .help = "The longest lease that may be asked for."},
    {"registry", "allow_permanent", &option_yesno, AT(registry.options.allow_permanent), .value = "yes",
     .help = "Whether TTL 0 may be asked for, a registration that stays until somebody deregisters it."},
    {"registry", "session_grace", &option_duration, AT(registry.options.session_grace_ms), .value = "5s", .max = HOUR,
     .help = "What is left of the lease of an instance registered with SESSION when its connection closes."},
    {"registry", "history", &option_count, AT(registry.history), .value = "10000", .min = 16, .max = 1000000,
     .is_fixed = true,
     .help = "Changes that are kept for WATCH ... FROM. A watcher that asks for older ones gets a snapshot first."},
    {"registry", "clients", &option_count, AT(registry.clients), .value = "10000", .min = 1, .max = 1000000,
     .help = "Connections at most; one more is told so and closed. With a password_file, the oldest one that has not "
             "given the password makes room for it."},
    {"registry", "line_max", &option_size, AT(registry.line_max), .value = "64k", .min = KIB, .max = 16 * MIB,
     .help = "Bytes of one request at most."},
    {"registry", "output_max", &option_size, AT(registry.output_max), .value = "8m", .min = 64 * KIB, .max = 1024 * MIB,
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
    {"registry", "max_meta_bytes", &option_size, AT(registry.options.limits.meta_bytes), .value = "4k", .max = 60 * KIB,
     .help = "Bytes of all its metadata at most."},
    {"registry", "max_ports", &option_count16, AT(registry.options.limits.ports), .value = "16", .max = 256,
     .help = "Named ports of one instance at most."},
    {"registry", "max_checks", &option_count16, AT(registry.options.limits.checks), .value = "8", .max = 64,
     .help = "Checks of one instance at most."},
};

const struct config_section registry_section = {
    "registry", OPTIONS(registry_options), .finish = registry_finish,
    .help = "The protocol by which services register, and the limits of what they may register."};

static int script_check_name(const char *name, struct err *e)
{
    return option_name_check(name, CHECK_SCRIPT_NAME_MAX, "a script's", e);
}

static int script_init(const struct draft_section *s, struct config *c, struct err *e)
{
    c->scripts = config_values(c, s->section)->items;
    strcpy(c->scripts[c->n_scripts++].name, s->name);
    return 0;
}

static int script_finish(const struct draft_section *s, struct config *c, struct err *e)
{
    const struct config_script *script = s->values;
    const char *user = c->server.user;
    if (script->command == NULL)
        return draft_error(s, NULL, e, "a script needs a command, as command = /usr/lib/rollcall/check-disk /srv");
    if (user == NULL || script->user == NULL || strcmp(script->user, user) == 0 || strcmp(user, "root") == 0)
        return 0;
    return draft_error(
        s, "user", e, "a server that runs as [server] user %.60s cannot run scripts as %.60s; leave one of the two out",
        user, script->user);
}

static const struct option script_options[] = {
    {"script", "command", &option_path, SCRIPT_AT(command), .max = 4000,
     .sample = "/usr/lib/rollcall/check-disk /srv 90",
     .help = "The program, by its absolute path, and its arguments, split at blanks. No shell reads it: quotes, "
             "variables and redirections mean nothing. What is checked is in its environment."},
    {"script", "user", &option_text, SCRIPT_AT(user), .value = "", .max = 31, .sample = "rollcall",
     .help = "The user that runs it. Without it the user of the server. Where [server] user is set it can be no other, "
             "because a server that gave up root cannot change users."},
    {"script", "timeout", &option_duration, SCRIPT_AT(timeout_ms), .value = "10s", .min = 100 * MS, .max = HOUR,
     .help = "The time it may take; a check can ask for less. Then it is killed with all that it started, and the "
             "check has failed."},
    {"script", "output_max", &option_size, SCRIPT_AT(output_max), .value = "64k", .min = KIB, .max = MIB,
     .help = "Bytes that it may write. A script that writes more is killed, and the check has failed. The first line "
             "is shown."},
};

const struct config_section script_section = {
    "script",
    OPTIONS(script_options),
    .size = sizeof(struct config_script),
    .sample_name = "disk",
    .check_name = script_check_name,
    .init = script_init,
    .finish = script_finish,
    .help = "A command that the check script:NAME runs. Checks can run only the commands named here; nobody can send "
            "one over the network.",
};
