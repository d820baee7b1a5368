/* Registers the instances of a service file, for `import` and `restore`. */
#ifndef CLI_IMPORT_REGISTRAR_H
#define CLI_IMPORT_REGISTRAR_H

#include <stdbool.h>
#include <stddef.h>

#include "base/io/backoff.h"
#include "cli/cli.h"
#include "control/servicefile/file.h"

struct registrar {
    struct cli *cli;
    const char *label;        /* the file's name in messages */
    const char *ttl;          /* lease duration for all instances, or NULL to use those in the file */
    bool may_use_own_address; /* If there is no default address and one is needed, own_address.h supplies it. */
    bool is_restore;          /* Tokens and shared settings are read too, and invalid records are skipped. */
    bool is_read_back;        /* The file is a new backup of the server. This changes only messages. */
    struct service_file file;
    size_t n_registered, n_refused, n_leased;
    size_t n_invalid;   /* records of a backup that were skipped while reading it */
    size_t n_undrained; /* registered instances whose DRAIN was rejected */
    size_t n_overrides_set;
    struct backoff backoff; /* for requests that the server asks to repeat; any success resets it */
};

/* Reads and validates a file; "-" is standard input. `address` is the default instance address, or NULL. Prints any
 * error and returns an exit status. Call registrar_fini even after a failure. */
int registrar_read(struct registrar *r, const char *path, const char *address);
/* Like registrar_read, for text that is in memory. The caller sets r->label. */
int registrar_parse(struct registrar *r, const char *text, size_t len, const char *address);
void registrar_fini(struct registrar *r);

/* Sets the overrides of a backup, and then registers all instances over an open connection, with pipelining, and drains
 * those marked as draining. Requests that a busy server refuses are repeated until it has accepted none for about
 * 11 s. A rejected override, instance or drain is reported and does not stop the others. A
 * connection, protocol or authentication error is printed, with the instances that it may have left undrained, and
 * returned as an exit status. */
int registrar_run(struct registrar *r, struct client *c);
/* Prints how many rejections were not listed individually. Returns CLI_REFUSED if anything was rejected or invalid. */
int registrar_end(const struct registrar *r);

#endif
