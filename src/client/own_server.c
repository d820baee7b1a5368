#include "config.h" /* _GNU_SOURCE */

#include "client/own_server.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/number.h"
#include "model/spec/address.h"
#include "platform/config/config.h"
#include "platform/net/peer_user.h"

bool own_server_is_installed(void)
{
    return access("/run/systemd/system", F_OK) == 0 && access(CONFIG_STATE_DIR, F_OK) == 0;
}

static bool is_trusted(uid_t user)
{
    struct stat state_dir;
    if (user == 0 || user == number_or(getenv("SUDO_UID"), UINT32_MAX, 0))
        return true;
    return stat(CONFIG_STATE_DIR, &state_dir) == 0 && user == state_dir.st_uid;
}

int own_server_check_listener(const struct addrinfo *address, struct err *e)
{
    char host[NI_MAXHOST];
    uid_t user;
    int rc = getnameinfo(address->ai_addr, address->ai_addrlen, host, sizeof(host), NULL, 0, NI_NUMERICHOST);
    if (rc == 0 && !host_is_loopback(host))
        return 0;
    if (!peer_listener_user(address->ai_addr, address->ai_addrlen, &user))
        return err_set(e, ERR_IO, "%s", strerror(ECONNREFUSED));
    if (!is_trusted(user))
        return err_set(e, ERR_IO, "user %u has the server's TCP port; to trust that program, name it with --server",
                       (unsigned)user);
    return 0;
}

static bool is_same_file(const char *path_a, const char *path_b)
{
    struct stat a, b;
    if (stat(path_a, &a) != 0 || stat(path_b, &b) != 0)
        return false;
    return a.st_dev == b.st_dev && a.st_ino == b.st_ino;
}

bool own_server_may_send_token(int fd, const char *path)
{
    struct sockaddr local;
    socklen_t len = sizeof(local);
    if (getsockname(fd, &local, &len) == 0 && local.sa_family == AF_UNIX)
        return true;
    return !is_same_file(path, LOCAL_TOKEN_FILE(LOCAL_ADMIN)) && !is_same_file(path, LOCAL_TOKEN_FILE(LOCAL_AGENT));
}
