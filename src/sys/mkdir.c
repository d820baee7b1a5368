/* When root starts the server without its systemd unit, /run/rollcall does not exist. The server creates it for the
 * user that it is about to switch to, and removes it at shutdown.
 *
 * If creation fails, opening the socket reports the reason. Removal can fail because only root may modify /run. The
 * empty directory then remains, and the next start reuses it. */
#include "config.h" /* _GNU_SOURCE */

#include "sys/mkdir.h"

#include <fcntl.h>
#include <limits.h>
#include <pwd.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define DIR_MODE 0755

/* Copies the directory part of `path` to `out`. Returns false if that part is missing, is "/", or is too long. */
static bool parent_dir(const char *path, char out[PATH_MAX])
{
    const char *slash = strrchr(path, '/');
    size_t len = slash != NULL ? (size_t)(slash - path) : 0;
    if (len == 0 || len >= PATH_MAX)
        return false;
    memcpy(out, path, len);
    out[len] = '\0';
    return true;
}

bool parent_dir_create(const char *path, const char *user)
{
    char dir[PATH_MAX];
    if (!parent_dir(path, dir) || mkdir(dir, DIR_MODE) != 0)
        return false;
    const struct passwd *pw = user != NULL ? getpwnam(user) : NULL;
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    bool is_ready = fd >= 0 && fchmod(fd, DIR_MODE) == 0 && /* override the umask */
                    (pw == NULL || geteuid() != 0 || fchown(fd, pw->pw_uid, pw->pw_gid) == 0);
    if (fd >= 0)
        close(fd);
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
