#include "cli/token/file.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/cstr.h"
#include "model/access/access.h"

static int fail_write(const char *path)
{
    return cli_fail(CLI_REFUSED, "token create: cannot write %s: %s", path, strerror(errno));
}

/* ── a client's secret ── */

int secret_generate(char out[SECRET_LEN + 1])
{
    uint64_t bits[2];
    if (getrandom(bits, sizeof(bits), 0) != sizeof(bits))
        return cli_fail(CLI_REFUSED, "token create: cannot obtain random bytes: %s", strerror(errno));
    snprintf(out, SECRET_LEN + 1, "%016" PRIx64 "%016" PRIx64, bits[0], bits[1]);
    return CLI_OK;
}

/* Returns whether the open file is a regular one that no other user can have written. Whoever planted a secret in a
 * shared directory would otherwise get the token. */
static bool is_own_file(int fd)
{
    struct stat st;
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode))
        return false;
    return st.st_uid == geteuid() && (st.st_mode & (S_IWGRP | S_IWOTH)) == 0;
}

static int fail_foreign(const char *path)
{
    return cli_fail(CLI_REFUSED, "token create: %s must be a file that you own and that only you can write", path);
}

int secret_read(const char *path, char out[SECRET_LEN + 1])
{
    char text[SECRET_LEN + 3] = "";
    out[0] = '\0';
    int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT)
        return CLI_OK;
    if (fd < 0)
        return cli_fail(CLI_REFUSED, "token create: cannot read %s: %s", path, strerror(errno));

    bool is_own = is_own_file(fd);
    ssize_t len = read(fd, text, sizeof(text) - 1);
    close(fd);
    if (!is_own)
        return fail_foreign(path);
    if (len == 0)
        return CLI_OK;
    /* The server stores a fast hash, which protects only a secret that cannot be guessed. */
    if (strspn(text, "0123456789abcdef") != SECRET_LEN || strcmp(text + SECRET_LEN, "\n") != 0)
        return cli_fail(CLI_REFUSED, "token create: %s does not contain a generated token; name another file", path);
    cstr_from_bytes(out, text, SECRET_LEN);
    return CLI_OK;
}

int secret_write(const char *path, const char *secret)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    if (fd < 0)
        return fail_write(path);
    int status = CLI_OK;
    if (!is_own_file(fd))
        status = fail_foreign(path);
    else if (fchmod(fd, 0600) != 0 || dprintf(fd, "%s\n", secret) != SECRET_LEN + 1 || fsync(fd) != 0)
        status = fail_write(path);
    close(fd);
    return status;
}

/* ── a server's token file ── */

/* Lets the server's group read a new file, because a reload reads it without root privileges. */
static void share_with_server(int fd)
{
    const struct group *server = getgrnam("rollcall");
    if (server == NULL)
        return;
    if (fchown(fd, (uid_t)-1, server->gr_gid) == 0)
        (void)fchmod(fd, 0640);
}

/* Appends a line, after completing an unterminated last line. Returns false with errno set on failure. An empty file is
 * first made readable for the server's group, and the result is synced. */
static bool write_line(int fd, const char *line)
{
    char last = '\n';
    off_t size = lseek(fd, 0, SEEK_END);
    if (size < 0)
        return false;
    if (size == 0)
        share_with_server(fd);
    else if (pread(fd, &last, 1, size - 1) != 1)
        return false;
    if (dprintf(fd, "%s%s\n", last == '\n' ? "" : "\n", line) <= 0)
        return false;
    return fsync(fd) == 0;
}

/* Appends a line to the token file, which is created if necessary. Prints any error and returns an exit status. */
static int append(const char *path, const char *line)
{
    int status = CLI_OK;
    int fd = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        return fail_write(path);
    if (!write_line(fd, line))
        status = fail_write(path);
    close(fd);
    return status;
}

int token_file_append(const struct cli *cli, const char *path, const char *name, const char *secret, const char *rights)
{
    struct access_tokens *parsed = NULL;
    struct err e;
    struct buf line = {0};
    buf_printf(&line, "%s %s %s", name, secret, rights);
    const struct access_sources from = {.path = "new token", .text = buf_cstr(&line), .len = line.len};
    int status;
    if (access_tokens_new(&from, &parsed, &e) != 0)
        status = cli_usage(cli, "%s", e.text);
    else
        status = append(path, from.text);
    access_tokens_free(parsed);
    buf_fini(&line);
    return status;
}
