/* Runs the commands of `rollcall` in this process. The linker redirects their connections to the server's fixture. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/minmax.h"
#include "base/must.h"
#include "cli/cli.h"
#include "platform/net/tls.h"
#include "tests/fuzz/journey/journey.h"

#define ARGV_MAX 8

/* A command has one request or pipeline outstanding at a time, so all its connections can share the fixture's. */
static struct protocol_fixture *peer;

int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len);
ssize_t __wrap_transport_write(int fd, struct tls_conn *c, const void *from, size_t len, struct err *e);
ssize_t __wrap_transport_read(int fd, struct tls_conn *c, void *to, size_t cap, struct err *e);

int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len)
{
    return 0;
}

ssize_t __wrap_transport_write(int fd, struct tls_conn *c, const void *from, size_t len, struct err *e)
{
    protocol_feed(peer, from, len);
    return (ssize_t)len;
}

ssize_t __wrap_transport_read(int fd, struct tls_conn *c, void *to, size_t cap, struct err *e)
{
    if (peer->out.len == 0)
        protocol_advance(peer, 1); /* A write may be queued behind another. */
    must(peer->out.len > 0);
    size_t len = MIN(cap, peer->out.len);
    memcpy(to, peer->out.data, len);
    buf_consume(&peer->out, len);
    return (ssize_t)len;
}

int client_run(struct server *s, const char *const *argv)
{
    char *words[ARGV_MAX] = {NULL}; /* The parser may reorder them. */
    int argc = 0;
    fputs("# rollcall", stdout);
    for (; argv[argc] != NULL; argc++) {
        must(argc + 1 < ARGV_MAX);
        memcpy(&words[argc], &argv[argc], sizeof(*words));
        printf(" %s", argv[argc]);
    }
    fputs("\n", stdout);

    struct cli cli;
    cli_init(&cli);
    cli.settings = (struct client_settings){.overrides.server = "unix:/fixture"}; /* ignores this host's settings */
    cli.command = cli_find_command(argv[0]);
    struct args args;
    args_init(&args, argc - 1, words + 1, cli.command->options);
    peer = &s->protocol;
    buf_reset(&peer->out);

    /* A command may block signals and leave it to its exit to clean up. */
    sigset_t mask;
    sigprocmask(SIG_BLOCK, NULL, &mask);
    int status = cli.command->run(&cli, &args);
    connections_close(&cli);
    sigprocmask(SIG_SETMASK, &mask, NULL);
    if (cli.client.interrupt_fd >= 0)
        close(cli.client.interrupt_fd);
    cli_fini(&cli);
    return status;
}
