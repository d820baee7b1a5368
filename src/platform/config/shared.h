/* The shared settings: an INI text that an administrator publishes in the store, and that every node merges over its
 * local configuration. See "Shared settings" in docs/design/cluster.md.
 *
 * - A shared value replaces the local one, whether that is from a file, the environment or the command line.
 * - A shared [section NAME] replaces the local section of that name as a whole, so it never inherits a local secret.
 * - The text comes from the network. It may set only the options whose row and whose type both allow that.
 *
 * An OPTION_SHARED_CONTENT value is SHARED_CONTENT_PREFIX and the secret in hexadecimal, which survives INI syntax. */
#ifndef PLATFORM_CONFIG_SHARED_H
#define PLATFORM_CONFIG_SHARED_H

#include "base/writer.h"
#include "platform/config/ini.h"

#define SHARED_LABEL          "shared settings" /* the name of the published text in messages */
#define SHARED_REDACTED       "<redacted>"
#define SHARED_COPY           "copy" /* precedes the ID of a copy, in the version line of `rollcall config show` */
#define SHARED_CONTENT_PREFIX "hex:"
#define SHARED_CONTENT_MAX    512 /* bytes of a secret */

struct option_type;
/* Parses the shared value of an OPTION_SHARED_CONTENT row, and stores it as it is written. */
extern const struct option_type option_content;
/* Returns true if the field of an OPTION_SHARED_CONTENT row holds the secret, and not a path. Accepts NULL. */
bool shared_is_content(const char *value);
/* Returns the secret in such a field as a string that the caller frees. */
char *shared_content_decode(const char *value);

/* Reads shared settings, and checks that the network may set them. Their values are validated only when they are
 * loaded as config_source.shared. Returns 0, ERR_NOMEM from inih, or ERR_BADARG with a message that starts with
 * "LABEL:LINE:". */
int shared_read(const struct config_schema *schema, const struct config_layer *layer, struct ini_file **out,
                struct err *e) MUST_CHECK;
void shared_free(struct ini_file *shared); /* accepts NULL */
/* Gives the values their quotes and spaces back, so that shared_write reproduces what was read. */
void shared_use_typed_values(struct ini_file *shared);

/* Replaces each redacted value with the secret that `published`, which may be NULL, has for that option. Returns 0,
 * or ERR_BADARG if it has none. */
int shared_keep_secrets(struct ini_file *shared, const struct ini_file *published, struct err *e) MUST_CHECK;
/* Gives the options the authors that `text` records, which is in SHARED_FORM_STORED and was read into `shared`. */
void shared_read_authors(struct ini_file *shared, const char *text);
/* Makes `token` the author of the options that differ from `published`. The others keep their authors. Both may be
 * NULL. */
void shared_set_authors(struct ini_file *shared, const struct ini_file *published, const char *token);
bool shared_is_empty(const struct ini_file *shared); /* Returns true if the settings have no effect. */
/* Puts shared settings over the local ones in `file`; with `is_literal`, as they were typed. Returns 0, or ERR_BADARG
 * for too many sections. */
int shared_merge(struct ini_file *file, const struct ini_file *shared, bool is_literal, struct err *e) MUST_CHECK;
/* Returns true if the shared settings decide an option of an unnamed section. */
bool shared_decides(const struct config *c, const struct config_section *section, const char *key);
/* Returns what the node's own configuration says of such an option, as it is written, or NULL. */
const char *shared_local_value(const struct config *c, const struct config_section *section, const char *key);

enum shared_form {
    SHARED_FORM_REDACTED,
    SHARED_FORM_SECRETS,
    SHARED_FORM_STORED, /* with the secrets, and with the authors in comments */
};
/* Appends the settings as INI text, with each section's keys in the order of its table. */
void shared_write(const struct ini_file *shared, enum shared_form form, struct buf *out);

/* A change of an option, with secrets redacted. A value that is not set is NULL. A named section that appears, and any
 * that disappears, also has a change whose key is NULL. */
struct shared_change {
    const char *section, *key, *old, *next;
};
typedef void shared_change_fn(void *arg, const struct shared_change *change);
/* `old` may be NULL. */
void shared_each_change(const struct ini_file *old, const struct ini_file *next, shared_change_fn *visit, void *arg);
/* Writes these changes as an array "changes" of {section, key, old, new}. */
void shared_write_changes(struct writer *w, const struct ini_file *old, const struct ini_file *next);
/* Writes an array "options" of {section, key, value, source, author, overrides}, with secrets redacted: each shareable
 * option that `c` sets, the place that sets it, the token that has published it, and the place of a different local
 * value that it has replaced. The last two may be null. */
void shared_write_sources(struct writer *w, const struct config *c);

#endif
