/* The parts of a backup that only admins may see: stored tokens and shared settings. */
#ifndef CLI_BACKUP_PRIVATE_SETTINGS_H
#define CLI_BACKUP_PRIVATE_SETTINGS_H

#include "cli/cli.h"
#include "control/servicefile/file.h"

/* Appends the members "tokens" and "settings" of a backup, each after a comma and only if the server has any. Returns
 * 0, an error of client_call, ERR_NOAUTH or ERR_UNAVAILABLE if the server rejects a request, or ERR_FORMAT. */
int private_settings_save(struct client *c, struct buf *out, struct err *e) MUST_CHECK;

struct private_restore {
    struct cli *cli;
    const struct service_file *file;
    bool is_dry_run;
    bool is_forced;     /* The settings may let clients without a token write. */
    bool skips_missing; /* The backup is of this registry, so what the server lacks was removed on purpose. */
    struct buf report;  /* Receives a line for each token and for the settings, unless the server has them already. */
    size_t n_refused;
};

/* Restores the tokens and shared settings that the server lacks, and leaves those that it has. Revokes a token that the
 * backup knows as revoked. Prints any error. A refusal only counts in n_refused; the result is an exit status. */
int private_settings_restore(struct private_restore *r, struct client *c);

#endif
