/* Gives the agent the instances that a directory of service files defines. Use only on the event loop's thread. */
#ifndef AGENT_IO_DIRECTORY_H
#define AGENT_IO_DIRECTORY_H

#include <ev.h>

#include "agent/io/facts.h"
#include "agent/source.h"

struct directory;

struct directory_options { /* The strings are borrowed. */
    const char *path;
    const char *state_path; /* a private directory for the last valid contents of the files, or NULL */
    const char *host_name;
    const char *script_refusal; /* why the agent cannot run scripts, or NULL if it can */
    const char *script_user;    /* A dry run names it for each file with a script. */
    bool is_dry_run;            /* An HCL file without a JSON file of the same name is an error, not a warning. */
};

/* Reads the directory and follows its changes. Problems with files are logged. */
struct directory *directory_start(struct ev_loop *loop, struct inventory *inventory, const struct directory_options *o);
void directory_free(struct directory *d); /* accepts NULL */
/* Reads the directory again, and leaves those files to the server that it loads according to `facts`. */
void directory_set_facts(struct directory *d, const struct agent_facts *facts);
/* Reads the directory again, and repeats all messages about it. */
void directory_reload(struct directory *d);
bool directory_has_failed(const struct directory *d); /* Returns whether the last scan could not list it. */
/* Returns whether it is unreadable or has an invalid file, other than one that the server reports itself. */
bool directory_has_invalid_file(const struct directory *d);
/* Returns whether any file is left to the server. */
bool directory_is_shared(const struct directory *d);

#endif
