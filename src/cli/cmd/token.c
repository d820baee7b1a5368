/* rollcall token create: appends a random token to the token file and prints it. It needs no server, so it can create
 * the first token. */
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/access.h"
#include "cli/cmd/table.h"

#define DEFAULT_FILE "/etc/rollcall/tokens"

const struct arg_row token_options[] = {
    {1, 0, "file", "FILE", "the file that [access] tokens names (default: " DEFAULT_FILE ")"},
    {0, 0, NULL, NULL, NULL},
};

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

static int fail_write(const char *path)
{
    return cli_fail(CLI_REFUSED, "token create: cannot write %s: %s; run as root or use --file", path, strerror(errno));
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

/* Builds the token's line from the operands, validates it as the server would, and appends it to the file. Prints any
 * error and returns an exit status. */
static int create(const struct cli *cli, const struct args *a, const char *path, const char *secret)
{
    struct access_tokens *parsed = NULL;
    struct err e;
    struct buf line;
    buf_init(&line, 0);
    buf_printf(&line, "%s %s", a->operands[1], secret);
    for (int i = 2; i < a->n_operands; i++)
        buf_printf(&line, " %s", a->operands[i]);
    const struct access_sources from = {.path = "new token", .text = buf_cstr(&line), .len = line.len};
    int status;
    if (line.failed)
        status = cli_usage(cli, "out of memory");
    else if (access_tokens_new(&from, &parsed, &e) != 0)
        status = cli_usage(cli, "%s", e.text);
    else
        status = append(path, from.text);
    access_tokens_free(parsed);
    buf_fini(&line);
    return status;
}

int cli_cmd_token(struct cli *cli, struct args *a)
{
    const char *path = DEFAULT_FILE;
    uint64_t bits[2];
    char secret[2 * sizeof(bits) + 1];
    while (cli_next_option(cli, a) != NULL)
        path = a->value;
    int status = cli_check_operands(cli, a, 3, a->argc);
    if (status != CLI_OK)
        return status;
    if (strcmp(a->operands[0], "create") != 0)
        return cli_usage(cli, "unknown operation \"%s\"; to revoke a token, delete its line and reload",
                         a->operands[0]);
    for (int i = 1; i < a->n_operands; i++)
        if (a->operands[i][0] == '\0' || strpbrk(a->operands[i], " \t\r\n#") != NULL)
            return cli_usage(cli, "invalid argument \"%s\": expected one word without '#'", a->operands[i]);
    if (getrandom(bits, sizeof(bits), 0) != sizeof(bits))
        return cli_fail(CLI_REFUSED, "token create: cannot obtain random bytes: %s", strerror(errno));
    snprintf(secret, sizeof(secret), "%016" PRIx64 "%016" PRIx64, bits[0], bits[1]);
    status = create(cli, a, path, secret);
    if (status != CLI_OK)
        return status;
    printf(cli->is_json ? "{\"token\":\"%s\"}\n" : "%s\n", secret);
    return cli_fail(CLI_OK, "added %s to %s; reload the server to activate the token", a->operands[1], path);
}
