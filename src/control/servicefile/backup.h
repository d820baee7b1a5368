/* Decodes the parts of a service file that only `rollcall backup` writes. Errors are as in field.h. */
#ifndef CONTROL_SERVICEFILE_BACKUP_H
#define CONTROL_SERVICEFILE_BACKUP_H

#include "control/servicefile/definition.h"
#include "control/servicefile/file.h"

#define BACKUP_END "]}\n"

/* Fails unless the object "backup" at `v` has the version BACKUP_VERSION. Sets d->is_backup. A field callback;
 * `target` is unused. */
int backup_check_version(struct decoder *d, const struct field_value *v, void *target) MUST_CHECK;
/* Releases up to 2.0 wrote U+FFFD for each byte that was not UTF-8, so their text can exceed its limit. This gives
 * the attributes their original length, with a warning. Returns whether any has changed. */
bool backup_fit_text(struct decoder *d, struct definition *def);
/* Decodes the list "overrides" or "drains" at `list` into a new array. */
int backup_read_overrides(struct decoder *d, const struct json_pos *list, const struct service_file_options *o,
                          struct override **items, size_t *n_items) MUST_CHECK;
/* Decodes the list "tokens" at `list` into `file`. */
int backup_read_tokens(struct decoder *d, const struct json_pos *list, const struct service_file_options *o,
                       struct service_file *file) MUST_CHECK;
/* Takes the result `rc` of decoding `record`, which may be NULL. If that is an error for which a backup skips the
 * record, calls o->on_invalid and returns 0. Otherwise returns `rc`. */
int backup_skip_invalid(struct decoder *d, const struct service_file_options *o, const char *kind, const json_t *record,
                        int rc) MUST_CHECK;

/* Returns the first line with an instance if `text` is a complete backup in the layout that `rollcall backup` writes,
 * and otherwise NULL. Each line from there on has one object, up to the final BACKUP_END. */
const char *backup_find_instances(const char *text, size_t len);
/* Likewise for the layout of `rollcall export`. The text is then valid JSON if each of those lines is. */
const char *export_find_instances(const char *text, size_t len);

#endif
