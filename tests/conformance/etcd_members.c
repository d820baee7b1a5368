#include "config.h" /* _GNU_SOURCE */
#include "tests/conformance/etcd_members.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <ftw.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/must.h"
#include "base/rng.h"

#define ARGUMENTS_MAX 48
#define PORT_FIRST    10240 /* Test ports are chosen below Linux's ephemeral port range. */
#define PORT_LAST     32767

struct etcd_members {
    unsigned n;
    const char *const *extra_args;
    int port_locks[2 * ETCD_MEMBERS_MAX]; /* Sockets that reserve the members' ports; see reserve_port. */
    unsigned n_port_locks;
    char program[512], directory[64], cluster[256];
    struct {
        pid_t pid; /* 0 if the member is not running. */
        char client[32], peer[32];
    } members[ETCD_MEMBERS_MAX];
};

static bool find_program(char *out, size_t cap)
{
    const char *tools = getenv("ROLLCALL_TEST_TOOLS");
    const char *const roots[] = {tools != NULL ? tools : "", ""};
    for (int i = 0; i < 2; i++) {
        snprintf(out, cap, "%s/usr/bin/etcd", roots[i]);
        if (access(out, X_OK) == 0)
            return true;
    }
    return false;
}

static bool can_bind(int type, uint16_t port)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK), .sin_port = htons(port)};
    int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    must(fd >= 0);
    int rc = bind(fd, (struct sockaddr *)&address, sizeof(address));
    close(fd);
    return rc == 0;
}

/* Reserves a port by binding a Unix socket named after it. Returns the socket, or -1 if another test has reserved the
 * port. */
static int reserve_port(uint16_t port)
{
    /* The leading '\0' in sun_path selects the abstract namespace. */
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    int len = snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "rollcall-test-port-%u", port);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    must(fd >= 0);
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
    if (bind(fd, (struct sockaddr *)&name, size) == 0)
        return fd;
    close(fd);
    return -1;
}

/* Picks a free port and reserves it, so that no other test takes it while a member restarts. tests/lib/python/ports.py
 * describes the scheme. */
static void pick_address(struct etcd_members *m, struct rng *rng, char out[32])
{
    for (;;) {
        uint16_t port = (uint16_t)(PORT_FIRST + rng_below(rng, PORT_LAST - PORT_FIRST + 1));
        int fd = reserve_port(port);
        if (fd >= 0 && can_bind(SOCK_STREAM, port)) {
            m->port_locks[m->n_port_locks++] = fd;
            snprintf(out, 32, "127.0.0.1:%u", port);
            return;
        }
        if (fd >= 0)
            close(fd);
    }
}

static bool has_tls(const struct etcd_members *m)
{
    for (const char *const *a = m->extra_args; a != NULL && *a != NULL; a++)
        if (strcmp(*a, "--cert-file") == 0)
            return true;
    return false;
}

/* Executes etcd in the child process, with errors logged to DIRECTORY/log. fsync is disabled because other processes
 * may keep the disk busy; data written by a killed process survives without it. */
static _Noreturn void exec_member(const struct etcd_members *m, unsigned i, pid_t parent)
{
    char name[8], data[80], client[48], peer[48], log[80];
    snprintf(name, sizeof(name), "m%u", i);
    snprintf(data, sizeof(data), "%s/%s", m->directory, name);
    snprintf(log, sizeof(log), "%s/log", m->directory);
    snprintf(client, sizeof(client), "%s://%s", has_tls(m) ? "https" : "http", m->members[i].client);
    snprintf(peer, sizeof(peer), "http://%s", m->members[i].peer);
    const char *arguments[ARGUMENTS_MAX] = {m->program, "--name",
                                            name,       "--data-dir",
                                            data,       "--listen-client-urls",
                                            client,     "--advertise-client-urls",
                                            client,     "--listen-peer-urls",
                                            peer,       "--initial-advertise-peer-urls",
                                            peer,       "--initial-cluster",
                                            m->cluster, "--heartbeat-interval",
                                            "50",       "--election-timeout",
                                            "500",      "--logger",
                                            "zap",      "--log-level",
                                            "error",    "--unsafe-no-fsync"};
    size_t n = 0;
    while (arguments[n] != NULL)
        n++;
    for (const char *const *a = m->extra_args; a != NULL && *a != NULL; a++) {
        must(n < ARGUMENTS_MAX - 1);
        arguments[n++] = *a;
    }
    int fd = open(log, O_WRONLY | O_CREAT | O_APPEND, 0600);
    dup2(fd, 1);
    dup2(fd, 2);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() == parent)
        execv(m->program, (char **)(uintptr_t)arguments);
    _exit(127);
}

void etcd_members_start(struct etcd_members *m, unsigned i)
{
    pid_t parent = getpid();
    m->members[i].pid = fork();
    must(m->members[i].pid >= 0);
    if (m->members[i].pid == 0)
        exec_member(m, i, parent);
}

struct etcd_members *etcd_members_new(unsigned n, const char *const *arguments)
{
    struct etcd_members *m = calloc(1, sizeof(*m));
    must(m != NULL && n <= ETCD_MEMBERS_MAX);
    m->n = n;
    m->extra_args = arguments;
    if (!find_program(m->program, sizeof(m->program))) {
        free(m);
        return NULL;
    }
    strcpy(m->directory, "/tmp/rollcall-etcd-XXXXXX");
    must(mkdtemp(m->directory) != NULL);
    struct rng rng = {.state = clock_wall_us() ^ ((uint64_t)getpid() << 40)};
    for (unsigned i = 0; i < n; i++) {
        size_t len = strlen(m->cluster);
        pick_address(m, &rng, m->members[i].client);
        pick_address(m, &rng, m->members[i].peer);
        snprintf(m->cluster + len, sizeof(m->cluster) - len, "%sm%u=http://%s", i > 0 ? "," : "", i,
                 m->members[i].peer);
    }
    for (unsigned i = 0; i < n; i++)
        etcd_members_start(m, i);
    return m;
}

const char *etcd_members_endpoint(const struct etcd_members *m, unsigned i)
{
    return m->members[i].client;
}

void etcd_members_signal(struct etcd_members *m, unsigned i, int signal)
{
    must(m->members[i].pid > 0 && kill(m->members[i].pid, signal) == 0);
    /* Wait for the stop: other threads keep running until one thread has handled the signal. */
    if (signal == SIGSTOP) {
        int status;
        must(waitpid(m->members[i].pid, &status, WUNTRACED) == m->members[i].pid && WIFSTOPPED(status));
    }
}

void etcd_members_terminate(struct etcd_members *m, unsigned i, int signal)
{
    etcd_members_signal(m, i, signal);
    waitpid(m->members[i].pid, NULL, 0);
    m->members[i].pid = 0;
}

static int delete_one(const char *path, const struct stat *st, int type, struct FTW *at)
{
    return remove(path);
}

void etcd_members_free(struct etcd_members *m)
{
    if (m == NULL)
        return;
    for (unsigned i = 0; i < m->n; i++)
        if (m->members[i].pid > 0)
            etcd_members_terminate(m, i, SIGKILL);
    while (m->n_port_locks > 0)
        close(m->port_locks[--m->n_port_locks]);
    nftw(m->directory, delete_one, 16, FTW_DEPTH | FTW_PHYS);
    free(m);
}
