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

static int append(const char *path, const char *line)
{
    int fd = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    off_t size = fd >= 0 ? lseek(fd, 0, SEEK_END) : -1;
    const struct group *server = size == 0 ? getgrnam("rollcall") : NULL;
    if (server != NULL && fchown(fd, (uid_t)-1, server->gr_gid) == 0)
        (void)fchmod(fd, 0640); /* A reload reads the file without root privileges. */
    char last = '\n';
    bool is_written = size >= 0 && (size == 0 || pread(fd, &last, 1, size - 1) == 1) &&
                      dprintf(fd, "%s%s\n", last == '\n' ? "" : "\n", line) > 0 && fsync(fd) == 0;
    int status = is_written ? CLI_OK
                            : cli_fail(CLI_REFUSED, "token create: cannot write %s: %s; run as root or use --file",
                                       path, strerror(errno));
    if (fd >= 0)
        close(fd);
    return status;
}

static int create(const struct cli *cli, const struct args *a, const char *path, const char *secret)
{
    struct access_tokens *parsed = NULL;
    struct err e = {.text = "out of memory"};
    struct buf line;
    buf_init(&line, 0);
    buf_printf(&line, "%s %s", a->operands[1], secret);
    for (int i = 2; i < a->n_operands; i++)
        buf_printf(&line, " %s", a->operands[i]);
    const struct access_sources from = {.path = "new token", .text = buf_cstr(&line), .len = line.len};
    int status = !line.failed && access_tokens_new(&from, &parsed, &e) == 0 ? append(path, from.text)
                                                                            : cli_usage(cli, "%s", e.text);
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
