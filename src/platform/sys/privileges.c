/* Drops the server's privileges, and raises its limit of open files. Privileges are dropped once and permanently,
 * after the server has opened the sockets and before it reads from the network. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/sys/privileges.h"

#include <errno.h>
#include <grp.h>
#include <linux/capability.h>
#include <pwd.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/minmax.h"

#define DEFAULT_USER "rollcall"

static int lookup_user(const char *user, const struct passwd **out, struct err *e)
{
    errno = 0;
    *out = getpwnam(user);
    if (*out != NULL)
        return 0;
    if (errno != 0)
        return err_set(e, ERR_BADARG, "[server] user: unknown user \"%s\": %s", user, strerror(errno));
    return err_set(e, ERR_BADARG, "[server] user: unknown user \"%s\"", user);
}

int privileges_check_user(const char *user, struct err *e)
{
    const struct passwd *pw;
    return lookup_user(user, &pw, e);
}

uid_t privileges_uid(const char *user)
{
    if (user == NULL)
        return geteuid();
    const struct passwd *pw = getpwnam(user);
    if (pw == NULL)
        return geteuid();
    return pw->pw_uid;
}

const char *privileges_default_user(void)
{
    const struct passwd *pw = getpwnam(DEFAULT_USER);
    if (pw == NULL)
        return NULL;
    bool can_run_as_user = geteuid() == 0 || geteuid() == pw->pw_uid;
    return can_run_as_user ? DEFAULT_USER : NULL;
}

/* Changes the groups first, because that needs root. Returns 0, or -1 with errno set. */
static int switch_user(const struct passwd *pw)
{
    if (initgroups(pw->pw_name, pw->pw_gid) != 0)
        return -1;
    if (setresgid(pw->pw_gid, pw->pw_gid, pw->pw_gid) != 0)
        return -1;
    return setresuid(pw->pw_uid, pw->pw_uid, pw->pw_uid);
}

int privileges_drop(const char *user, struct err *e)
{
    const struct passwd *pw;
    int rc = lookup_user(user, &pw, e);
    if (rc != 0)
        return rc;
    if (pw->pw_uid == geteuid() && pw->pw_uid == getuid())
        return 0;
    if (switch_user(pw) != 0)
        return err_set(e, ERR_IO, "[server] user: cannot switch to \"%s\": %s; start the server as root", user,
                       strerror(errno));
    if (pw->pw_uid == 0)
        return 0;
    if (setuid(0) == 0)
        return err_set(e, ERR_IO, "[server] user: root privileges could still be regained after switching to \"%s\"",
                       user);
    return 0;
}

/* Such a namespace maps its owner alone, to root, or with Podman's keep-id from the root of an outer one. LXC and
 * Docker's userns-remap, whose networks are real, map a whole range. */
bool privileges_are_rootless(void)
{
    char map[1024];
    unsigned long inside, outside, count;
    int len;
    if (file_read_start("/proc/self/uid_map", 0, map, sizeof(map)) < 0)
        return false;
    for (const char *at = map; sscanf(at, "%lu %lu %lu%n", &inside, &outside, &count, &len) == 3; at += len)
        if (count == 1 && (inside == 0) != (outside == 0))
            return true;
    return false;
}

int privileges_seal(struct err *e)
{
    struct __user_cap_header_struct self = {.version = _LINUX_CAPABILITY_VERSION_3};
    const struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};
    long rc = prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    if (rc == 0 && geteuid() != 0)
        rc = syscall(SYS_capset, &self, none);
    if (rc != 0)
        return err_set(e, ERR_IO, "cannot drop capabilities: %s", strerror(errno));
    return 0;
}

uint64_t privileges_raise_files(uint64_t target)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return 0;
    struct rlimit raised = limit;
    if (limit.rlim_cur < target)
        raised.rlim_cur = MIN(limit.rlim_max, target);
    if (raised.rlim_max < target) {
        struct rlimit root = {.rlim_cur = target, .rlim_max = target}; /* Only root may raise the hard limit. */
        if (setrlimit(RLIMIT_NOFILE, &root) == 0)
            return target;
    }
    if (setrlimit(RLIMIT_NOFILE, &raised) != 0)
        return limit.rlim_cur;
    return raised.rlim_cur;
}
