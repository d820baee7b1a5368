/* Entry points and option tables of the CLI commands, which table.c describes. Each function parses its arguments,
 * prints any error and returns the exit status. */
#ifndef CLI_CMD_TABLE_H
#define CLI_CMD_TABLE_H

#include "cli/cli.h"

/* Registers an instance. With --keep, renews it until a stop signal, and then deregisters it. */
int cli_cmd_register(struct cli *cli, struct args *a);
/* Renews an instance's lease once, and prints its duration. */
int cli_cmd_renew(struct cli *cli, struct args *a);
/* Removes an instance. Succeeds even if it was not registered. */
int cli_cmd_deregister(struct cli *cli, struct args *a);
/* Starts or ends the drain of an instance or a host. With --wait, protects the affected services. */
int cli_cmd_drain(struct cli *cli, struct args *a);
/* Sets or resets the override of an instance's weight or priority, or of a service's answer mode. */
int cli_cmd_set(struct cli *cli, struct args *a);
/* Sets the status of an instance's TTL check. */
int cli_cmd_report(struct cli *cli, struct args *a);
/* Prints the address and port of one instance, which the server selects by load balancing. */
int cli_cmd_pick(struct cli *cli, struct args *a);
/* Prints why a name does or does not resolve. */
int cli_cmd_explain(struct cli *cli, struct args *a);
/* Lists the services, the instances of a service or a host, or the overrides. */
int cli_cmd_ls(struct cli *cli, struct args *a);
/* Prints the current instances, or the changes after --from, and then streams changes. Returns only after an error. */
int cli_cmd_watch(struct cli *cli, struct args *a);
/* Prints recent alerts and changes. With --follow, then streams new ones. */
int cli_cmd_events(struct cli *cli, struct args *a);
/* Streams the DNS queries that the cluster receives or, with --top, ranks their names and clients. */
int cli_cmd_queries(struct cli *cli, struct args *a);
/* Lists the active alerts, or dismisses those of instances that are gone. */
int cli_cmd_alerts(struct cli *cli, struct args *a);
/* Silences a service's alerts for a duration or, without operands, lists the silences. */
int cli_cmd_silence(struct cli *cli, struct args *a);
/* Runs a program, and keeps it registered until it exits. Returns the program's exit status, or CLI_OK if a requested
 * SIGTERM ended it. A timeout waiting for its port or an invalid registration terminates it, with a failure status. */
int cli_cmd_run(struct cli *cli, struct args *a);
/* Prints the server's INFO, or one section of it. */
int cli_cmd_status(struct cli *cli, struct args *a);
/* Flushes the server's cache, or one domain from it, and prints the number of responses that were removed. */
int cli_cmd_flush(struct cli *cli, struct args *a);
/* Tells the cluster that a node is gone on purpose, or is about to go. */
int cli_cmd_forget(struct cli *cli, struct args *a);
int cli_cmd_hosts(struct cli *cli, struct args *a);
/* Writes the registry in the chosen format, once or, with --watch, after every change. */
int cli_cmd_export(struct cli *cli, struct args *a);
/* Registers the instances of a service file or, with --dry-run, only validates the file. */
int cli_cmd_import(struct cli *cli, struct args *a);
/* Writes all instances and overrides to a file or to standard output. If no instance is registered, writes nothing and
 * returns CLI_TOO_FEW. */
int cli_cmd_backup(struct cli *cli, struct args *a);
/* Registers the instances and sets the overrides of a backup that the registry has lost. */
int cli_cmd_restore(struct cli *cli, struct args *a);
/* Shows the shared settings, compares them with a file, or replaces them. */
int cli_cmd_config(struct cli *cli, struct args *a);
/* Lists the notifiers or, with "test NAME", sends a test message. */
int cli_cmd_notify(struct cli *cli, struct args *a);
/* Creates, lists or revokes tokens. */
int cli_cmd_token(struct cli *cli, struct args *a);
/* Diagnoses name resolution on this host or, with --snippet, prints a resolver's configuration. */
int cli_cmd_doctor(struct cli *cli, struct args *a);
/* Serves the scripts in src/setup, and is not in the table. `argv` has the words after "internal". */
int cli_cmd_internal(int argc, char **argv);

extern const struct arg_row register_options[], deregister_options[], drain_options[], report_options[], pick_options[],
    watch_options[], events_options[], silence_options[], run_options[], export_options[], import_options[],
    backup_options[], restore_options[], token_options[], set_options[], ls_options[], queries_options[],
    doctor_options[], config_options[];

#endif
