/* The command table. Tests check the help, the shell completion and the man page against it. */
#include <stddef.h>

#include "cli/cmd/table.h"

const struct cli_command cli_commands[] = {
    {"register", "[--keep] [OPTIONS] SERVICE [ADDRESS] PORT", "register or update an instance",
     "ADDRESS is an IPv4 address, an IPv6 address, both as v4,v6, or a host name. Repeating a registration renews\n"
     "the lease. With --keep, the client keeps renewing the lease, registers again if the lease is lost, and\n"
     "deregisters the instance on SIGTERM or SIGINT.\n",
     register_options, cli_cmd_register},
    {"renew", "SERVICE ID", "renew the lease of an instance", NULL, NULL, cli_cmd_renew},
    {"deregister", "[--hold DURATION] SERVICE ID", "remove an instance", NULL, deregister_options, cli_cmd_deregister},
    {"drain", "[--off] [--wait] SERVICE ID | --host ADDRESS",
     "remove an instance or host from DNS responses but keep it registered",
     "Prints the number of seconds until all cached responses that contain the instance have expired.\n", drain_options,
     cli_cmd_drain},
    {"set", "[--weight N] [--priority N] [--answer MODE] [--reset] SERVICE [ID]",
     "override the weight or priority of an instance, or how a service is balanced",
     "The override lasts until --reset, even if the instance registers again. --answer is for a whole service, and\n"
     "--reset without an ID undoes only that.\n",
     set_options, cli_cmd_set},
    {"report", "[--check CHECK] SERVICE ID passing|warning|critical [NOTE]",
     "report the health of an instance that has a ttl check", NULL, report_options, cli_cmd_report},
    {"explain", "NAME", "show why a service or a name is or is not in DNS", NULL, NULL, cli_cmd_explain},
    {"pick", "[--tag TAG] [--port NAME] SERVICE",
     "select a healthy instance by load balancing and print its address and port",
     "The output is a single line: address:port, or [address]:port for IPv6.\n", pick_options, cli_cmd_pick},
    {"ls", "[SERVICE | --host ADDRESS | --overrides]",
     "list all services, or the instances and health checks of one service", NULL, ls_options, cli_cmd_ls},
    {"watch", "[--from REVISION] [SERVICE]", "print the current instances, then stream changes",
     "If the connection is lost, the client reconnects and resumes from the last revision it received.\n",
     watch_options, cli_cmd_watch},
    {"events", "[--count N] [--follow] [--alerts] [SERVICE]",
     "print recent changes, failures and recoveries, oldest first",
     "The list includes alerts about the server itself. With --follow, the client streams new events and\n"
     "reconnects if the connection is lost.\n",
     events_options, cli_cmd_events},
    {"queries", "[--top] [OPTIONS] [NAME]", "stream DNS queries, or rank their names and clients",
     "NAME is a service or, if it contains a dot, a domain name with its subdomains. Each line shows the client,\n"
     "name, type, response code and answer. In a cluster, the client reads the queries of all nodes.\n",
     queries_options, cli_cmd_queries},
    {"silence", "[[--note TEXT] SERVICE DURATION]",
     "silence the alerts of a service temporarily, or list active silences",
     "SERVICE may be a pattern such as 'db-*' or '*'. Alerts that are still active when the silence expires are\n"
     "sent then. A DURATION of 0 removes the silence.\n",
     silence_options, cli_cmd_silence},
    {"run", "--service SERVICE --port PORT [OPTIONS] -- COMMAND...",
     "run a program and keep it registered until it exits",
     "Starts the program, waits until its port accepts connections, registers it, renews the lease, and\n"
     "deregisters it when it exits. On SIGTERM or SIGINT, the client drains the instance, waits for cached DNS\n"
     "responses to expire, and then forwards the signal. A second signal is forwarded immediately, as are\n"
     "SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2.\n"
     "The exit status is that of the program, or 128 + n if it was terminated by signal n.\n",
     run_options, cli_cmd_run},
    {"export", "[--format FORMAT] [OPTIONS] [SERVICE...] [-- COMMAND...]",
     "export the registered instances for `rollcall import` or another tool",
     "The services format contains every instance and is read by `rollcall import` and rollcalld. The hosts,\n"
     "zone, prometheus (file_sd), haproxy and nginx formats contain only the instances served in DNS.\n"
     "With --output, the file is replaced atomically if its content has changed, and then COMMAND is run.\n"
     "With --watch, the file is kept up to date until SIGTERM or SIGINT.\n"
     "If fewer than --min-instances instances are served, nothing is written and the exit status is 4.\n",
     export_options, cli_cmd_export},
    {"import", "[--dry-run] [--ttl DURATION] FILE", "register the instances defined in a service file",
     "FILE contains JSON service definitions in Consul's format; - means standard input. Nothing is registered\n"
     "unless the whole file is valid. Instances with a lease expire unless it is renewed; the others are\n"
     "permanent. Importing an instance that is already registered renews its lease.\n",
     import_options, cli_cmd_import},
    {"backup", "FILE", "save the instances, shared settings and tokens for `rollcall restore`",
     "The backup is a service file that also records the time and the registry ID; - means standard output.\n"
     "FILE is replaced atomically. If the registry is empty, FILE is left unchanged and the exit status is 4.\n",
     NULL, cli_cmd_backup},
    {"restore", "[--dry-run] [--deregistered] [--force] FILE",
     "restore missing instances, shared settings and tokens from a backup",
     "Registered instances are not modified. If the registry ID still matches the backup, missing instances were\n"
     "deregistered or expired rather than lost. They are listed, but restored only with --deregistered.\n"
     "Shared settings and tokens follow the same rules. Each restored token is listed; a revoked one stays revoked.\n",
     restore_options, cli_cmd_restore},
    {"status", "[SECTION]", "print the server's status and metrics", NULL, NULL, cli_cmd_status},
    {"flush", "[NAME]", "remove the responses that the server has cached from its upstreams",
     "With NAME, removes only the responses for that name and the names below it, of all types, and those for\n"
     "aliases that lead there. Host names of instances are looked up again. In a cluster, each node has its own "
     "cache.\n",
     NULL, cli_cmd_flush},
    {"forget", "NODE", "tell the cluster that a node is gone on purpose",
     "The node raises no alert and leaves `rollcall status cluster`. The instances that only it could check are\n"
     "deregistered, and other nodes adopt the rest. For a running node, this takes effect when it stops.\n"
     "A node that starts again is a normal member. Its etcd member is not removed.\n",
     NULL, cli_cmd_forget},
    {"config", "apply [--dry-run] [--force] FILE | diff FILE | show [--sources]",
     "publish, compare or print the settings that all nodes share",
     "FILE has the format of rollcalld.conf(5), which marks the options that can be shared; - means standard\n"
     "input. It replaces all shared settings, and these override the local ones of every node. The client sends\n"
     "the contents of a notifier's password_file and secret_file. Secrets are printed as <redacted>, and\n"
     "applying that value keeps the secret. The exit status is 1 if a node cannot apply the settings.\n",
     config_options, cli_cmd_config},
    {"notify", "[test NAME]", "list the configured notifiers, or send a test notification",
     "NAME identifies a [notify NAME] section in the server configuration. The test notification is sent\n"
     "immediately, regardless of the notifier's schedule. If delivery fails, the client prints the delivery\n"
     "transcript without passwords and exits with status 1.\n",
     NULL, cli_cmd_notify},
    {"token", "create [OPTIONS] NAME RIGHTS... | list | revoke NAME", "create, list or revoke access tokens",
     "RIGHTS are read=SERVICES, write=SERVICES or admin. SERVICES is a list of names or prefixes, such as\n"
     "'web,api-*'. Changes take effect at all nodes within a second.\n"
     "The first token closes an open server. It must be an admin token, and root creates it on the server's host.\n"
     "storage_quota=SIZE (default: 96m) and rate_quota=SIZE (per second, default: 100k) change its quotas.\n"
     "`rollcall status registry` shows what each token uses.\n",
     token_options, cli_cmd_token},
    {"doctor", "[OPTIONS] [NAME]", "diagnose service name resolution on this host and suggest fixes",
     "Checks the server, /etc/nsswitch.conf, /etc/resolv.conf and the resolvers listed there, then resolves NAME\n"
     "(default: a registered service). If NAME is given, also compares the results of many lookups with the weights.\n"
     "Nothing is modified. The exit status is 1 if a check reports an error.\n",
     doctor_options, cli_cmd_doctor},
    {"agent", "[OPTIONS]", "keep this host's service files and containers registered", NULL, NULL, NULL},
    {"cluster", "COMMAND ...", "set up a cluster, and add or remove its hosts", NULL, NULL, NULL},
    {NULL, NULL, NULL, NULL, NULL, NULL},
};
