/* The command table, from which the help and the shell completion derive. A test checks the man page against it. */
#include <stddef.h>

#include "cli/cmd/table.h"

#define INSTANCE_DETAILS                                                                                               \
    "In place of ID, give an address as `ls` or `pick` prints it. SERVICE is optional if the rest is unique.\n"
#define SELECTION_DETAILS                                                                                              \
    "SELECTION is SERVICE ID, SERVICE --tag TAG, [SERVICE] --region REGION, --host HOST or --self.\n"
/* The server normally sets these attributes itself. */
#define REGISTRATION_INTERNAL "author node bound client own-address host-name host-address stated-id"

const struct cli_command cli_commands[] = {
    {
        .heading = "register instances",
        .name = "register",
        .usage = "[--keep] [OPTIONS] SERVICE [ADDRESS] PORT",
        .summary = "register or update an instance",
        .details = "ADDRESS is an IPv4 address, an IPv6 address, both as v4,v6, or a host name; ADDRESS:PORT is also\n"
                   "accepted.\n"
                   "Repeating a registration renews the lease. With --keep, the client keeps renewing the lease,\n"
                   "registers again if the lease is lost, and deregisters the instance on SIGTERM or SIGINT.\n",
        .example = "--ttl 0 --check http://:8080/healthz web 10.0.0.5:8080",
        .options = register_options,
        .common_options = "keep id ttl tag check",
        .internal_options = REGISTRATION_INTERNAL,
        .run = cli_cmd_register,
    },
    {
        .name = "run",
        .usage = "--service SERVICE --port PORT [OPTIONS] -- COMMAND...",
        .summary = "run a program and keep it registered until it exits",
        .details =
            "Registers and starts the program, reports when its port accepts connections, renews the lease, and\n"
            "deregisters it when it exits. On SIGTERM or SIGINT, the client drains the instance, waits for cached DNS\n"
            "responses to expire, and then forwards the signal. A second signal is forwarded immediately, as are\n"
            "SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2.\n"
            "Without --check, the instance fails if its port closes; --meta rollcall-port-check=no prevents that.\n"
            "The exit status is that of the program, or 128 + n if it was terminated by signal n.\n",
        .example = "--service web --port 8080 --check http://:8080/healthz -- ./server",
        .options = run_options,
        .common_options = "service port address tag check",
        .internal_options = REGISTRATION_INTERNAL,
        .run = cli_cmd_run,
    },
    {
        .name = "renew",
        .usage = "SERVICE ID",
        .summary = "renew the lease of an instance",
        .details = INSTANCE_DETAILS,
        .example = "web 10.0.0.5:8080",
        .run = cli_cmd_renew,
    },
    {
        .name = "report",
        .usage = "[--check CHECK] SERVICE ID passing|warning|critical [NOTE]",
        .summary = "report the health of an instance that has a ttl check",
        .details = INSTANCE_DETAILS,
        .example = "web 10.0.0.5:8080 warning 'disk is almost full'",
        .options = report_options,
        .run = cli_cmd_report,
    },
    {
        .name = "deregister",
        .usage = "[--hold DURATION] SERVICE ID",
        .summary = "remove an instance",
        .details = INSTANCE_DETAILS,
        .example = "web 10.0.0.5:8080",
        .options = deregister_options,
        .run = cli_cmd_deregister,
    },
    {
        .name = "agent",
        .usage = "[OPTIONS]",
        .summary = "keep this host's service files and containers registered",
    },
    {
        .heading = "find instances",
        .name = "ls",
        .usage = "[[--checks] SERVICE | PATTERN | SELECTION | --overrides]",
        .summary = "list all services, or the instances of one service and their problems",
        .details = "SERVICE may be a DNS name. An address in its place stands for --host, and 'web-*' is a PATTERN.\n"
                   "A SELECTION lists what `rollcall drain` would take.\n" SELECTION_DETAILS,
        .example = "web",
        .options = ls_options,
        .run = cli_cmd_ls,
    },
    {
        .name = "pick",
        .usage = "[--tag TAG] [--port NAME] SERVICE",
        .summary = "select a healthy instance by load balancing and print its address and port",
        .details = "The output is a single line: address:port, or [address]:port for IPv6.\n",
        .example = "--tag v2 web",
        .options = pick_options,
        .run = cli_cmd_pick,
    },
    {
        .name = "watch",
        .usage = "[--from REVISION] [SERVICE]",
        .summary = "print the current instances, then stream changes",
        .details = "If the connection is lost, the client reconnects and resumes from the last revision it received.\n",
        .example = "--json web",
        .options = watch_options,
        .run = cli_cmd_watch,
    },
    {
        .heading = "steer traffic",
        .name = "drain",
        .usage = "[--off] [--wait] [OPTIONS] SELECTION",
        .summary = "remove an instance, tag, region or host from DNS but keep it registered",
        .details = SELECTION_DETAILS
        "Prints the number of seconds until all cached responses that contain the instances have expired.\n"
        "--wait never takes a service's last working instance, unless you add --except or --force.\n"
        "It exits with 1 if no other works in time, so chain the next step with &&.\n" INSTANCE_DETAILS,
        .example = "--wait web 10.0.0.5:8080",
        .options = drain_options,
        .run = cli_cmd_drain,
    },
    {
        .name = "set",
        .usage = "[OPTIONS] SERVICE [ID | --tag TAG]",
        .summary = "set an instance's weight or priority, a tag's share, or how a service is balanced",
        .details = "The override lasts until --reset, even if the instance registers again. --answer is for a whole\n"
                   "service, and --reset without an ID or a tag undoes only that and the share.\n" INSTANCE_DETAILS,
        .example = "--weight 3 web 10.0.0.5:8080",
        .options = set_options,
        .run = cli_cmd_set,
    },
    {
        .heading = "troubleshoot",
        .name = "explain",
        .usage = "NAME",
        .summary = "show why a service or a name is or is not in DNS",
        .details = "NAME may also be an instance: SERVICE ID, or an address as `ls` or `pick` prints it.\n",
        .example = "web.service.local",
        .run = cli_cmd_explain,
    },
    {
        .name = "doctor",
        .usage = "[OPTIONS] [NAME]",
        .summary = "diagnose service name resolution on this host and suggest fixes",
        .details = "Checks the server, /etc/nsswitch.conf, /etc/resolv.conf and the resolvers listed there, then\n"
                   "resolves NAME (default: a registered service). If NAME is given, also compares the results of\n"
                   "many lookups with the weights.\n"
                   "Nothing is modified. The exit status is 1 if a check reports an error.\n",
        .example = "web",
        .options = doctor_options,
        .is_about_node = true,
        .run = cli_cmd_doctor,
    },
    {
        .name = "events",
        .usage = "[--count N] [--since TIME] [--until TIME] [--follow] [--alerts] [SERVICE | PATTERN]",
        .summary = "print recent changes, failures and recoveries, oldest first",
        .details =
            "Changes show their authors, and durations count from the failure. The list outlasts a restart, and\n"
            "includes alerts about the server itself. A warning says if it does not reach back to --since. With\n"
            "--follow, the client streams new events and reconnects if the connection is lost.\n",
        .example = "--since 1d --until 18:00 web",
        .options = events_options,
        .run = cli_cmd_events,
    },
    {
        .name = "queries",
        .usage = "[--top] [--callers] [OPTIONS] [NAME]",
        .summary = "stream or rank DNS queries, or list the callers of a service",
        .details = "NAME is a service or, if it contains a dot, a domain name with its subdomains. Each line shows\n"
                   "the client, name, type, response code and answer. In a cluster, the client reads the queries of\n"
                   "all nodes. --callers also shows the clients that asked before the command started.\n",
        .example = "--top --duration 5s",
        .options = queries_options,
        .is_about_node = true,
        .run = cli_cmd_queries,
    },
    {
        .name = "status",
        .usage = "[SECTION]",
        .summary = "summarize the server's status, or print a section of its metrics",
        .details = "The SECTION `all` prints every section. Without a SECTION, --json prints all but `tokens`.\n",
        .example = "registry",
        .is_about_node = true,
        .run = cli_cmd_status,
    },
    {
        .name = "hosts",
        .usage = "",
        .summary = "list the hosts that run an agent, with their versions and problems",
        .details = "RESOLVER is `fresh` if a lookup through the host's own resolv.conf reaches a server, `failing` or\n"
                   "`bypassed` if it does not, and `off` without `rollcall resolver enable`. `leaking` and `partial`\n"
                   "concern Docker's networks.\n",
        .example = "--json",
        .run = cli_cmd_hosts,
    },
    {
        .name = "flush",
        .usage = "[NAME]",
        .summary = "remove the responses that the server has cached from its upstreams",
        .details = "With NAME, removes only the responses for that name and the names below it, of all types, and\n"
                   "those for aliases that lead there. Host names of instances are looked up again. In a cluster,\n"
                   "each node has its own cache.\n",
        .example = "example.com",
        .is_about_node = true,
        .run = cli_cmd_flush,
    },
    {
        .heading = "manage alerts",
        .name = "alerts",
        .usage = "[SERVICE] | dismiss SERVICE [ID|ADDRESS]",
        .summary = "list the active alerts, or dismiss those of instances that are gone",
        .details = "SERVICE may be a pattern such as 'db-*'. A dismissal applies on all nodes. It also ends the alert\n"
                   "of a service that is down only because these instances are gone.\n",
        .example = "dismiss web",
        .run = cli_cmd_alerts,
    },
    {
        .name = "silence",
        .usage = "[[--note TEXT] SERVICE DURATION]",
        .summary = "silence the alerts of a service temporarily, or list active silences",
        .details = "SERVICE may be a pattern such as 'db-*' or '*'. Alerts that are still active when the silence\n"
                   "expires are sent then. A DURATION of 0 removes the silence.\n",
        .example = "--note deploying web 2h",
        .options = silence_options,
        .run = cli_cmd_silence,
    },
    {
        .name = "notify",
        .usage = "[test NAME]",
        .summary = "list the configured notifiers, or send a test notification",
        .details =
            "NAME identifies a [notify NAME] section in the server configuration. The test notification is sent\n"
            "immediately, regardless of the notifier's schedule. If delivery fails, the client prints the delivery\n"
            "transcript without passwords and exits with status 1.\n",
        .example = "test pager",
        .is_about_node = true,
        .run = cli_cmd_notify,
    },
    {
        .heading = "export and back up",
        .name = "export",
        .usage = "[--format FORMAT] [OPTIONS] [SERVICE...] [-- COMMAND...]",
        .summary = "export the registered instances for `rollcall import` or another tool",
        .details =
            "The services format contains every instance and is read by `rollcall import` and rollcalld. The hosts,\n"
            "zone, prometheus (file_sd), haproxy and nginx formats contain only the instances served in DNS.\n"
            "The nftables format has the rules for the virtual addresses, which --load keeps in this host's kernel.\n"
            "With --output, the file is replaced atomically if its content has changed, and then COMMAND is run.\n"
            "With --watch, the file is kept up to date until SIGTERM or SIGINT.\n"
            "If fewer than --min-instances instances are served, nothing is written and the exit status is 4.\n",
        .example = "--format nginx --watch -o services.conf web -- nginx -s reload",
        .options = export_options,
        .common_options = "format output tag watch",
        .run = cli_cmd_export,
    },
    {
        .name = "import",
        .usage = "[--dry-run] [--ttl DURATION] FILE",
        .summary = "register the instances defined in a service file",
        .details =
            "FILE contains JSON service definitions in Consul's format; - means standard input. Nothing is registered\n"
            "unless the whole file is valid, but a service with consecutive dots in its name is only skipped.\n"
            "Instances with a lease expire unless it is renewed; the others are permanent. Importing an instance that\n"
            "is already registered renews its lease.\n",
        .example = "web.json",
        .options = import_options,
        .run = cli_cmd_import,
    },
    {
        .name = "backup",
        .usage = "FILE | --rotate DIRECTORY",
        .summary = "save the instances, shared settings and tokens for `rollcall restore`",
        .details =
            "The backup is a service file that also records the time and the registry ID; - means standard output.\n"
            "FILE is replaced atomically. If the registry is empty, FILE is left unchanged and the exit status is 4.\n"
            "A FILE from another store is kept beside the new one. --rotate keeps the last seven backups, and the\n"
            "newest of each of the last five stores.\n"
            "If no server is in contact with etcd, the exit status is 1. The backup is then marked as stale, and goes\n"
            "to FILE.stale if FILE exists.\n",
        .example = "rollcall.json",
        .options = backup_options,
        .run = cli_cmd_backup,
    },
    {
        .name = "restore",
        .usage = "[--dry-run] [--deregistered] [--force] FILE",
        .summary = "restore missing instances, shared settings and tokens from a backup",
        .details = "Registered instances are not modified. If the registry ID still matches the backup, missing\n"
                   "instances were deregistered or expired rather than lost. They are listed, but restored only with\n"
                   "--deregistered.\n"
                   "Shared settings and tokens follow the same rules. Each restored token is listed; a revoked one\n"
                   "stays revoked.\n",
        .example = "--dry-run rollcall.json",
        .options = restore_options,
        .run = cli_cmd_restore,
    },
    {
        .heading = "administer servers",
        .name = "config",
        .usage = "apply [--dry-run] [--force] FILE | diff FILE | show [--sources]",
        .summary = "publish, compare or print the settings that all nodes share",
        .details = "FILE has the format of rollcalld.conf(5), which marks the options that can be shared; - means\n"
                   "standard input. It replaces all shared settings, and these override the local ones of every\n"
                   "node. The client sends the contents of a notifier's password_file and secret_file. Secrets are\n"
                   "printed as <redacted>, and applying that value keeps the secret. The exit status is 1 if a node\n"
                   "cannot apply the settings.\n",
        .example = "apply --dry-run shared.conf",
        .options = config_options,
        .run = cli_cmd_config,
    },
    {
        .name = "token",
        .usage = "create [OPTIONS] NAME RIGHTS... | grant NAME RIGHT | list | revoke [--purge] NAME",
        .summary = "create, list or revoke access tokens",
        .details =
            "RIGHTS are read=SERVICES, write=SERVICES or admin. SERVICES is a list of names or prefixes, such\n"
            "as 'web,api-*'. grant adds one right to a token. Changes take effect at all nodes within a second.\n"
            "The first token closes an open server. It must be an admin token, and root creates it on the\n"
            "server's host.\n"
            "storage_quota=SIZE (default: 96m) and rate_quota=SIZE (per second, default: 100k) change its\n"
            "quotas.\n"
            "`rollcall status tokens` shows what each token uses.\n",
        .example = "create deploy 'write=web,api-*'",
        .options = token_options,
        .run = cli_cmd_token,
    },
    {
        .name = "cluster",
        .usage = "COMMAND ...",
        .summary = "set up a cluster, and add or remove its hosts",
    },
    {
        .name = "resolver",
        .usage = "COMMAND",
        .summary = "let this host's programs resolve service names",
    },
    {
        .name = "forget",
        .usage = "NODE",
        .summary = "tell the cluster that a node is gone on purpose",
        .details = "The node raises no alert and leaves `rollcall status cluster`. The instances that only it could\n"
                   "check are deregistered, and other nodes adopt the rest. For a running node, this takes effect\n"
                   "when it stops.\n"
                   "A node that starts again is a normal member. Its etcd member is not removed.\n",
        .example = "node-3",
        .run = cli_cmd_forget,
    },
    {.name = NULL},
};
