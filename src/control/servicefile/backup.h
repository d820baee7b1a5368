/* The parts of a service file that only `rollcall backup` writes. Errors are as in field.h. */
#ifndef CONTROL_SERVICEFILE_BACKUP_H
#define CONTROL_SERVICEFILE_BACKUP_H

#include "control/servicefile/field.h"
#include "control/servicefile/file.h"

/* Fails unless the object "backup" at `v` has the version BACKUP_VERSION. Sets d->is_backup. A field callback;
 * `target` is unused. */
int backup_check_version(struct decoder *d, const struct field_value *v, void *target) MUST_CHECK;
/* Releases up to 2.0 wrote U+FFFD for each byte that was not UTF-8, so their text can exceed its limit. If *text, which
 * is from `p`, has that character, this warns and points *text to a copy of the original length. */
int backup_shorten_text(struct decoder *d, const struct json_pos *p, const char **text) MUST_CHECK;
/* Decodes the list "overrides" at `list` into `file`. */
int backup_read_overrides(struct decoder *d, const struct json_pos *list, struct service_file *file) MUST_CHECK;
/* Decodes the list "tokens" at `list` into `file`. */
int backup_read_tokens(struct decoder *d, const struct json_pos *list, struct service_file *file) MUST_CHECK;

#endif
