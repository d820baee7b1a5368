/* The settings of `rollcall export`, and the functions that write its output. */
#ifndef CLI_EXPORT_EXPORT_H
#define CLI_EXPORT_EXPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "cli/cli.h"
#include "cli/export/format.h"
#include "virtual/table.h"

#define EXPORT_MINIMUMS_MAX 64

/* One --min-instances requirement. */
struct export_minimum {
    char *service; /* the service to count, or NULL to count all exported services */
    uint64_t count;
};

struct export
{
    struct cli *cli;
    const struct format *format;
    struct format_options options;
    const char *tag;  /* export only instances with this tag; NULL disables the filter */
    const char *path; /* output file, or NULL for standard output */
    const char *const *names;
    size_t n_names; /* number of services in `names`; 0 exports all services */
    struct export_minimum minimums[EXPORT_MINIMUMS_MAX];
    size_t n_minimums;
    bool requires_instances; /* write nothing if there are no instances in any state */
    uint64_t expected;       /* instance total for the progress display; 0 disables it */
    char **command;          /* NULL-terminated argv to run after the file changes, or NULL */
    int *written_fd;         /* if not NULL, receives a descriptor of the new contents, which the caller closes */
    bool is_watch;
    bool is_loaded; /* --load */
    uint32_t interval_ms;
    struct virtual_table *virtuals; /* for the nftables format, otherwise NULL */
    struct buf last_warnings;       /* the warnings printed last, to avoid repeating them */
    bool has_hosts;                 /* the latest export had an instance with a host name */
    bool has_reported_too_few;      /* the current --min-instances violation has already been printed */
};

enum export_outcome { EXPORT_WRITTEN, EXPORT_UNCHANGED, EXPORT_TOO_FEW };

/* Reads the registry over an open connection and replaces the file. Prints warnings and the reason for EXPORT_TOO_FEW.
 * Returns 0, or an error from catalog_read or output_commit. */
int export_write(struct export *x, struct client *c, enum export_outcome *outcome, struct err *e) MUST_CHECK;
/* Runs x->command, if set, waits for it and stores its exit status in *status. Forwards a termination signal to the
 * command and returns that signal, or 0 if none arrived. Call signals_block first. A command that runs for more than a
 * minute is killed. */
int export_command(const struct export *x, int *status);
/* Implements --watch: keeps the file up to date, and reconnects with backoff, until a termination signal arrives.
 * Returns CLI_OK then. Invalid options or credentials at the start are printed and return a failure status instead. */
int export_follow(struct export *x);

#endif
