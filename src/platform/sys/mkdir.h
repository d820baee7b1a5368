/* Creates the parent directory of the store file or of a Unix socket, such as /run/rollcall, which a reboot removes. */
#ifndef PLATFORM_SYS_MKDIR_H
#define PLATFORM_SYS_MKDIR_H

#include <stdbool.h>

/* Creates the parent directory of `path`, not recursively, with mode 0755. Its owner is `user`, or the current user if
 * that is NULL or unknown. Returns true if it was created. False is not an error, because opening `path` will report
 * any problem. Call before starting threads. */
bool parent_dir_create(const char *path, const char *user);
/* Removes a directory that parent_dir_create created for `path`, if it is empty and permissions allow. */
void parent_dir_remove(const char *path);

#endif
