/* Creates and removes the parent directory of the store file or of a Unix socket.
 *
 * When root starts the server without its systemd unit, /run/rollcall does not exist. The server creates it for the
 * user that it is about to switch to, and removes it at shutdown.
 *
 * If creation fails, opening the socket reports the reason. Removal can fail because only root may modify /run. The
 * empty directory then remains, and the next start reuses it. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/sys/mkdir.h"

#include <fcntl.h>
#include <limits.h>
#include <pwd.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/cstr.h"

#define DIR_MODE 0755

/* Copies the directory part of `path` to `out`. Returns false if that part is missing, is "/", or is too long. */
static bool parent_dir(const char *path, char out[PATH_MAX])
{
    const char *slash = strrchr(path, '/');
    if (slash == NULL)
        return false;
    size_t len = (size_t)(slash - path);
    if (len == 0 || len >= PATH_MAX)
        return false;
    cstr_from_bytes(out, path, len);
    return true;
}

/* Gives a directory DIR_MODE, whatever the umask. Root also gives it to `user`, if that user exists. Returns false if
 * either change fails. */
static bool set_mode_and_owner(int fd, const char *user)
{
    if (fchmod(fd, DIR_MODE) != 0)
        return false;
    if (user == NULL || geteuid() != 0)
        return true;
    const struct passwd *pw = getpwnam(user);
    if (pw == NULL)
        return true;
    return fchown(fd, pw->pw_uid, pw->pw_gid) == 0;
}

bool parent_dir_create(const char *path, const char *user)
{
    char dir[PATH_MAX];
    if (!parent_dir(path, dir))
        return false;
    if (mkdir(dir, DIR_MODE) != 0)
        return false;
    bool is_ready = false;
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0) {
        is_ready = set_mode_and_owner(fd, user);
        close(fd);
    }
    if (!is_ready)
        (void)rmdir(dir);
    return is_ready;
}

void parent_dir_remove(const char *path)
{
    char dir[PATH_MAX];
    if (parent_dir(path, dir))
        (void)rmdir(dir);
}
