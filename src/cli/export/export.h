/* What `rollcall export` was asked for, and one file of it. */
#ifndef CLI_EXPORT_EXPORT_H
#define CLI_EXPORT_EXPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "cli/cli.h"
#include "cli/export/format.h"

#define EXPORT_MINIMUMS_MAX 64

/* --min-instances */
struct export_minimum {
    const char *service; /* NULL: all of the file */
    uint64_t wanted;
};

struct export
{
    struct cli *cli;
    const struct format *format;
    struct format_options options;
    const char *tag;  /* NULL: any */
    bool is_all;      /* instances in every state */
    const char *path; /* NULL: standard output */
    const char *const *names;
    size_t n_names; /* 0: every service */
    struct export_minimum minimums[EXPORT_MINIMUMS_MAX];
    size_t n_minimums;
    bool wants_any;    /* write nothing if nobody is registered, in whatever state */
    uint64_t expected; /* instances, for the progress; 0: none is shown */
    char **command;    /* what to run when the file has another text, ends with NULL; NULL: nothing */
    bool is_watch;
    uint32_t interval_ms;
    struct buf warned; /* the warnings that were said last: they are said once, */
    bool said_too_few; /* as this is */
};

enum export_outcome { EXPORT_WRITTEN, EXPORT_UNCHANGED, EXPORT_TOO_FEW };

/* Reads the registry over the open connection and replaces the file. EXPORT_TOO_FEW is said, and so are warnings.
 * ERR_IO and others of catalog_read and output_commit: nothing was written. */
int export_write(struct export *x, struct client *c, enum export_outcome *outcome, struct err *e) MUST_CHECK;
/* Runs the command, if there is one, and waits for its end. SIGTERM and its like end it, and are returned; 0: none
 * came. *status is the command's. Signals are blocked (signals_block). */
int export_command(const struct export *x, int *status);
/* --watch: until a signal. CLI_OK, or a status that is said. */
int export_follow(struct export *x);

#endif
