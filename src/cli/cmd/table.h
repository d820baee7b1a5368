/* Entry points and option tables of the CLI commands, which table.c describes. Each function parses its arguments,
 * prints any error and returns the exit status. */
#ifndef CLI_CMD_TABLE_H
#define CLI_CMD_TABLE_H

#include "cli/cli.h"

int cli_cmd_register(struct cli *cli, struct args *a);
int cli_cmd_renew(struct cli *cli, struct args *a);
int cli_cmd_deregister(struct cli *cli, struct args *a);
int cli_cmd_drain(struct cli *cli, struct args *a);
int cli_cmd_set(struct cli *cli, struct args *a);
int cli_cmd_report(struct cli *cli, struct args *a);
int cli_cmd_pick(struct cli *cli, struct args *a);
int cli_cmd_explain(struct cli *cli, struct args *a);
int cli_cmd_ls(struct cli *cli, struct args *a);
int cli_cmd_watch(struct cli *cli, struct args *a);
int cli_cmd_events(struct cli *cli, struct args *a);
int cli_cmd_queries(struct cli *cli, struct args *a);
int cli_cmd_silence(struct cli *cli, struct args *a);
int cli_cmd_run(struct cli *cli, struct args *a);
int cli_cmd_status(struct cli *cli, struct args *a);
int cli_cmd_export(struct cli *cli, struct args *a);
int cli_cmd_import(struct cli *cli, struct args *a);
int cli_cmd_backup(struct cli *cli, struct args *a);
int cli_cmd_restore(struct cli *cli, struct args *a);
int cli_cmd_notify(struct cli *cli, struct args *a);
int cli_cmd_token(struct cli *cli, struct args *a);
int cli_cmd_doctor(struct cli *cli, struct args *a);

extern const struct arg_row register_options[], deregister_options[], drain_options[], report_options[], pick_options[],
    watch_options[], events_options[], silence_options[], run_options[], export_options[], import_options[],
    restore_options[], token_options[], set_options[], ls_options[], queries_options[], doctor_options[];

#endif
