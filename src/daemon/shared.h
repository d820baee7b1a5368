/* Applies the settings that all nodes share through the store (platform/config/shared.h) to the running server.
 *
 *     SHARED APPLY ──► trial load ──► store ──► at every node: reload ──► copy in the state directory
 *
 * A node that fails to reload keeps the settings that it has, and raises an alert. Control thread only. */
#ifndef DAEMON_SHARED_H
#define DAEMON_SHARED_H

#include "platform/config/shared.h"
#include "api/resp/command.h"
#include "model/registry/setting/shared_config.h"

struct server;

/* One version of the shared settings. */
struct shared_text {
    struct shared_version version;
    bool is_partial; /* `ini` has only [access]. */
    struct ini_file *ini;
    struct buf ignored; /* For each section that `ini` omits as unusable: the reason, with a NUL. */
    char text[];        /* as in the store, with a NUL */
};

/* Reads the stored form. Returns 0, ERR_FORMAT, or the error of shared_read. */
int shared_text_new(const struct config_schema *schema, const struct registry_setting *setting,
                    struct shared_text **out, struct err *e) MUST_CHECK;
void shared_text_free(struct shared_text *t); /* accepts NULL */
/* Warns about each section that shared_text_new has left out. Call it when the settings take effect. */
void shared_text_log_ignored(const struct shared_text *t);
/* Reduces the settings to [access], for a process that cannot start with all of them. */
void shared_text_keep_access(struct shared_text *t);

struct shared_state {
    struct shared_text *applied;    /* in effect, or NULL; server.source.shared points into it */
    bool may_differ;                /* The registry's settings must be compared with `applied`. */
    bool is_lost;                   /* The store lacks `applied`, and this node is writing it back. */
    uint64_t failed_version;        /* the number that `error` refers to */
    struct err error;               /* why the registry's settings are not in effect; its code is 0 if they are */
    struct buf prepared;            /* see command_shared.prepare */
    struct command_shared commands; /* for the protocol module */
};

/* Initializes s->shared. Takes ownership of `copy`, with which s->inputs was loaded and which may be NULL. */
void server_shared_init(struct server *s, struct shared_text *copy);
void server_shared_fini(struct server *s);
/* Reloads with the registry's shared settings if `may_differ` is set and they are not in effect. If the store has
 * lost them, writes them back instead. Returns true if it has left work for the next core_tick. */
bool server_shared_update(struct server *s);
void server_shared_self_check(struct server *s); /* raises or resolves the alert about `error` or `is_lost` */

/* ── shared_copy.c ── */

/* Reads the copy for the local configuration of `src`, and makes `src` use it. Returns NULL if there is none. */
struct shared_text *shared_copy_load(struct config_source *src);
/* Replaces the copy. Logs a failure. */
void shared_copy_save(const struct config *c, const struct shared_text *shared);

/* ── shared_history.c: `next` is what the client's `file` contains, and `published` may be NULL. ── */

/* Returns the end of the text, from the first line of its history. */
const char *shared_history(const struct shared_text *t);
/* Returns ERR_BADARG if the file is a copy that would undo a change which it has not seen. */
int shared_history_check(const struct shared_text *published, const struct config_layer *file,
                         const struct ini_file *next, struct err *e) MUST_CHECK;
/* Appends the history to the stored form of a new version in `out`. Omits the oldest part if there is no room. */
void shared_history_write(const struct shared_text *published, const struct config_layer *file,
                          const struct ini_file *next, uint64_t version, struct buf *out);

#endif
