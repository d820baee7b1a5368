/* Tests script checks: arguments and environment, exit status and timeouts, and the cleanup of child processes. */
#include "config.h" /* _GNU_SOURCE */

#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/log.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/temporary.h"
#include "tests/unit/control/health/probe_fixture.h"

#define SCRIPTS_MAX 8

/* A prober and a temporary directory that holds the test's shell scripts. */
struct fixture {
    struct probe_fixture probes;
    char dir[96], path[SCRIPTS_MAX][128], out[128];
    struct config_script scripts[SCRIPTS_MAX];
    size_t n;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(mkdtemp(temporary_template(f->dir, sizeof(f->dir))));
    assert_int_equal(chmod(f->dir, 0755), 0);
    snprintf(f->out, sizeof(f->out), "%s/out", f->dir);
    log_set_level(LOG_LEVEL_ERROR); /* Hide the warning about scripts without a user when run as root. */
    fixture_init(&f->probes, (struct prober_options){.n_scripts = 0});
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    fixture_fini(&f->probes);
    for (size_t i = 0; i < f->n; i++)
        unlink(f->path[i]);
    unlink(f->out);
    rmdir(f->dir);
    assert_int_equal(waitpid(-1, NULL, WNOHANG), -1); /* No child process remains, not even a zombie. */
    assert_int_equal(errno, ECHILD);
    free(f);
    return 0;
}

/* Writes `text` to a shell script and configures it in the prober as [script NAME]. */
static struct config_script *add_script(struct fixture *f, const char *name, const char *text)
{
    struct config_script *s = &f->scripts[f->n];
    char *path = f->path[f->n];
    snprintf(path, sizeof(f->path[0]), "%s/%s", f->dir, name);
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    fprintf(file, "#!/bin/sh\n%s\n", text);
    fclose(file);
    assert_int_equal(chmod(path, 0755), 0);
    snprintf(s->name, sizeof(s->name), "%s", name);
    s->command = path;
    s->timeout_ms = 20000;
    f->n++;
    struct err e;
    if (prober_set_scripts(f->probes.prober, f->scripts, f->n, &e) != 0)
        fail_msg("%s", e.text);
    return s;
}

static struct check_spec script(const char *name)
{
    return (struct check_spec){.type = CHECK_SCRIPT, .host = "", .script = name};
}

static void expect(struct fixture *f, const char *text, enum check_status status, const char *output)
{
    char name[8];
    snprintf(name, sizeof(name), "s%zu", f->n);
    add_script(f, name, text);
    fixture_expect(&f->probes, script(name), status, output);
}

static const char *read_output(const struct fixture *f)
{
    static char text[4096];
    int fd = open(f->out, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd < 0 ? 0 : read(fd, text, sizeof(text) - 1);
    text[n] = '\0';
    close(fd);
    return text;
}

static void exit_code_determines_status(void **state)
{
    struct fixture *f = *state;
    expect(f, "exit 0", CHECK_PASSING, "exit 0");
    expect(f, "echo load 0.3; exit 0", CHECK_PASSING, "exit 0: load 0.3");
    expect(f, "echo disk 91% full; exit 1", CHECK_WARNING, "exit 1: disk 91% full");
    expect(f, "echo no route >&2; echo second line; exit 2", CHECK_CRITICAL, "exit 2: no route");
    expect(f, "exit 77", CHECK_CRITICAL, "exit 77");
}

static void signal_is_critical(void **state)
{
    struct fixture *f = *state;
    expect(f, "kill -SEGV $$", CHECK_CRITICAL, "killed by signal 11 (Segmentation fault)");
}

static void output_is_made_printable(void **state)
{
    struct fixture *f = *state;
    expect(f, "printf '\\n\\n  a\\033[31mb\\r\\nsecond\\n'", CHECK_PASSING, "exit 0: a?[31mb");
}

static void unknown_name_is_critical(void **state)
{
    struct fixture *f = *state;
    fixture_expect(&f->probes, script("nobody"), CHECK_CRITICAL, "there is no [script nobody] in the configuration");
}

static void exec_failure_reports_reason(void **state)
{
    struct fixture *f = *state;
    add_script(f, "gone", "exit 0");
    unlink(f->path[0]);
    char expected[256];
    snprintf(expected, sizeof(expected), "exit 127: cannot run %s: No such file or directory", f->path[0]);
    fixture_expect(&f->probes, script("gone"), CHECK_CRITICAL, expected);
}

static bool wait_for_exit(pid_t pid)
{
    for (int i = 0; i < 3000; i++) { /* A killed orphan may not have been reaped yet, so accept a zombie. */
        char path[64], line[256] = "";
        snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
        int fd = open(path, O_RDONLY | O_CLOEXEC);
        if (fd < 0)
            return true;
        ssize_t n = read(fd, line, sizeof(line) - 1);
        close(fd);
        if (n <= 0 || strstr(line, ") Z ") != NULL)
            return true;
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    }
    return false;
}

static void timeout_kills_the_group(void **state)
{
    struct fixture *f = *state;
    char text[256];
    snprintf(text, sizeof(text), "echo waiting; sleep 100 & echo $! $$ > %s; wait", f->out);
    add_script(f, "slow", text);
    struct check_spec s = script("slow");
    s.timeout_ms = 300;
    int child = 0, self = 0;
    /* Retry with longer timeouts: a busy machine may be slow to start the script. */
    for (int i = 0; i < 10 && self == 0; i++) {
        s.timeout_ms += (uint32_t)i * 500;
        assert_int_equal(fixture_probe(&f->probes, s)->status, CHECK_CRITICAL);
        (void)sscanf(read_output(f), "%d %d", &child, &self);
    }
    assert_true(child != 0 && self != 0);
    const char *output = f->probes.results[f->probes.n - 1].output;
    assert_memory_equal(output, "timeout after ", strlen("timeout after "));
    assert_non_null(strstr(output, ": waiting"));
    assert_true(wait_for_exit(child));
    assert_true(wait_for_exit(self));
    ev_run(f->probes.loop, EVRUN_ONCE); /* Reap the killed script. */
}

static void configuration_bounds_the_timeout(void **state)
{
    struct fixture *f = *state;
    struct config_script *c = add_script(f, "slow", "sleep 100");
    c->timeout_ms = 50;
    assert_int_equal(prober_set_scripts(f->probes.prober, f->scripts, f->n, NULL), 0);
    struct check_spec s = script("slow");
    s.timeout_ms = 4000;
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 50ms");
    ev_run(f->probes.loop, EVRUN_ONCE);
    s.timeout_ms = 0; /* The check sets no timeout of its own. */
    fixture_expect(&f->probes, s, CHECK_CRITICAL, "timeout after 50ms");
    ev_run(f->probes.loop, EVRUN_ONCE);
}

/* If a script leaves a background process, the script's exit completes the probe and its process group is killed. */
static void background_processes_are_killed(void **state)
{
    struct fixture *f = *state;
    char text[256];
    snprintf(text, sizeof(text), "sleep 100 & echo $! > %s; exit 0", f->out);
    expect(f, text, CHECK_PASSING, "exit 0");
    int child = 0;
    assert_int_equal(sscanf(read_output(f), "%d", &child), 1);
    assert_true(wait_for_exit(child));
}

static void output_is_capped(void **state)
{
    struct fixture *f = *state;
    expect(f, "head -c 1048576 /dev/zero | tr '\\0' x; exit 0", CHECK_PASSING,
           /* Only the first 256 bytes of output are reported. */
           "exit 0: xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
           "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
           "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx");
    expect(f, "yes", CHECK_CRITICAL, "killed after 1048576 bytes of output: y");
    ev_run(f->probes.loop, EVRUN_ONCE);
}

static void environment_describes_instance(void **state)
{
    struct fixture *f = *state;
    const struct named_port ports[] = {{.name = "http-alt", .number = 8081}};
    const char *const tags[] = {"blue", "v2"};
    const struct meta meta[] = {{.key = "rack-id", .value = "a b; $(c)"}, {.key = "LD_PRELOAD=x", .value = "no"}};
    struct instance_spec *d = f->probes.spec;
    struct spec_more *more = &f->probes.more;
    d->port = 8080;
    d->has_v6 = true;
    more->v6[15] = 1;
    more->ports = ports;
    d->n_ports = 1;
    more->tags = tags;
    d->n_tags = 2;
    more->meta = meta;
    d->n_meta = 2;
    setenv("SECRET", "of the server", 1);
    char text[256];
    snprintf(text, sizeof(text), "/usr/bin/env | grep -v -e '^PWD=' -e '^_=' -e '^SHLVL=' -e '^OLDPWD=' | sort > %s",
             f->out);
    expect(f, text, CHECK_PASSING, "exit 0");
    unsetenv("SECRET");
    assert_string_equal(read_output(f), "LANG=C.UTF-8\n"
                                        "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n"
                                        "ROLLCALL_ADDRESS=127.0.0.1\n"
                                        "ROLLCALL_ADDRESS_V4=127.0.0.1\n"
                                        "ROLLCALL_ADDRESS_V6=::1\n"
                                        "ROLLCALL_ID=w1\n"
                                        "ROLLCALL_META_RACK_ID=a b; $(c)\n"
                                        "ROLLCALL_PORT=8080\n"
                                        "ROLLCALL_PORT_HTTP_ALT=8081\n"
                                        "ROLLCALL_SERVICE=web\n"
                                        "ROLLCALL_TAGS=blue,v2\n");
}

static void environment_includes_host_name(void **state)
{
    struct fixture *f = *state;
    const struct host_addresses found = {.n_v4 = 2, .v4 = {{10, 0, 0, 7}, {10, 0, 0, 8}}};
    const struct address_set resolved = address_set_of(&found);
    char text[256];
    f->probes.spec->has_v4 = false;
    f->probes.spec->has_host = true;
    f->probes.more.host = "db.example";
    snprintf(text, sizeof(text), "/usr/bin/env | grep -e ^ROLLCALL_ADDRESS -e ^ROLLCALL_HOST | sort > %s", f->out);
    expect(f, text, CHECK_PASSING, "exit 0");
    /* While the host name is unresolved, it is also passed as the address. */
    assert_string_equal(read_output(f), "ROLLCALL_ADDRESS=db.example\nROLLCALL_HOST=db.example\n");
    f->probes.resolved = &resolved;
    expect(f, text, CHECK_PASSING, "exit 0");
    assert_string_equal(read_output(f),
                        "ROLLCALL_ADDRESS=10.0.0.7\nROLLCALL_ADDRESS_V4=10.0.0.7\nROLLCALL_HOST=db.example\n");
}

static void command_has_arguments_and_no_shell(void **state)
{
    struct fixture *f = *state;
    struct config_script *c = add_script(f, "args", "echo \"$#:$1:$2\"");
    char command[256];
    snprintf(command, sizeof(command), "%s  -w\t$(id);ls ", f->path[0]);
    c->command = command;
    assert_int_equal(prober_set_scripts(f->probes.prober, f->scripts, f->n, NULL), 0);
    fixture_expect(&f->probes, script("args"), CHECK_PASSING, "exit 0: 2:-w:$(id);ls");
}

/* A script inherits only stdin, stdout and stderr, even if the server has descriptors without O_CLOEXEC. Running the
 * script leaks no descriptor in the server. */
static void descriptors_are_closed(void **state)
{
    struct fixture *f = *state;
    expect(f, "exit 0", CHECK_PASSING, "exit 0");
    unsigned before = fixture_open_fds();
    int leaky = dup(STDIN_FILENO);
    expect(f, "exec ls -m /proc/self/fd", CHECK_PASSING, "exit 0: 0, 1, 2, 3"); /* ls itself opens descriptor 3. */
    close(leaky);
    assert_int_equal(fixture_open_fds(), before);
}

static bool lacks_close_range;

#ifdef HAVE_CLOSE_RANGE
/* Overrides the C library's function, to imitate Linux before 5.9. */
int close_range(unsigned first, unsigned last, int flags)
{
    errno = ENOSYS;
    return lacks_close_range ? -1 : (int)syscall(SYS_close_range, first, last, flags);
}
#endif

static void descriptors_are_closed_without_close_range(void **state)
{
    int leaky[500]; /* more than one read of /proc/self/fd returns */
    for (size_t i = 0; i < 500; i++)
        leaky[i] = dup(STDIN_FILENO);
    lacks_close_range = true;
    descriptors_are_closed(state);
    lacks_close_range = false;
    for (size_t i = 0; i < 500; i++)
        assert_int_equal(close(leaky[i]), 0);
}

static void signals_are_default(void **state)
{
    struct fixture *f = *state;
    signal(SIGPIPE, SIG_IGN);
    sigset_t block, old;
    sigemptyset(&block);
    sigaddset(&block, SIGTERM);
    sigprocmask(SIG_BLOCK, &block, &old);
    /* Check only the first 28 signals: libc reserves 32 and 33, and make(1) starts its children with those two
     * ignored. The shell must not fork, because it blocks all signals meanwhile. */
    expect(f, "exec awk '/^Sig(Blk|Ign)/ { printf \"%s\", substr($2, 10) }' /proc/self/status", CHECK_PASSING,
           "exit 0: 00000000000000");
    sigprocmask(SIG_SETMASK, &old, NULL);
    signal(SIGPIPE, SIG_DFL);
}

static void scripts_run_concurrently(void **state)
{
    struct fixture *f = *state;
    add_script(f, "ok", "exit 0");
    for (int i = 0; i < 20; i++)
        fixture_start(&f->probes, script("ok"));
    fixture_wait(&f->probes, 20);
    for (int i = 0; i < 20; i++)
        assert_int_equal(f->probes.results[i].status, CHECK_PASSING);
}

static void prober_free_kills_scripts(void **state)
{
    struct fixture *f = *state;
    char text[256];
    snprintf(text, sizeof(text), "echo $$ > %s; echo up; exec sleep 100", f->out);
    add_script(f, "slow", text);
    fixture_start(&f->probes, script("slow"));
    while (strchr(read_output(f), '\n') == NULL && f->probes.n == 0)
        ev_run(f->probes.loop, EVRUN_ONCE); /* The script's output wakes the event loop. */
    int pid = 0;
    assert_int_equal(sscanf(read_output(f), "%d", &pid), 1);
    prober_free(f->probes.prober);
    f->probes.prober = NULL;
    assert_true(wait_for_exit(pid));
}

static void unknown_user_is_rejected(void **state)
{
    struct fixture *f = *state;
    struct err e;
    const struct config_script s = {.name = "disk", .command = (char[]){"/bin/df"}, .user = (char[]){"no-such-user"}};
    assert_int_equal(prober_set_scripts(f->probes.prober, &s, 1, &e), ERR_BADARG);
    assert_string_equal(e.text, "[script disk] user: unknown user \"no-such-user\"");
}

static void script_runs_as_configured_user(void **state)
{
    struct fixture *f = *state;
    const struct passwd *other = getpwnam("nobody");
    if (other != NULL && other->pw_uid == geteuid())
        other = getpwnam("daemon");
    if (other == NULL)
        skip();
    char user[32], expected[128];
    snprintf(user, sizeof(user), "%s", other->pw_name);
    add_script(f, "who", "id -u; id -g")->user = user;
    struct err e;
    int rc = prober_set_scripts(f->probes.prober, f->scripts, f->n, &e);
    if (geteuid() != 0) {
        snprintf(expected, sizeof(expected),
                 "[script who] user: only root can switch to \"%s\"; under systemd, add the drop-in script-users.conf",
                 user);
        assert_int_equal(rc, ERR_BADARG);
        assert_string_equal(e.text, expected);
        return;
    }
    assert_int_equal(rc, 0);
    snprintf(expected, sizeof(expected), "exit 0: %u", (unsigned)other->pw_uid);
    fixture_expect(&f->probes, script("who"), CHECK_PASSING, expected);
}

/* ── lifecycle ── */

static void prober_frees_its_memory(void **state)
{
    struct fixture *f = *state;
    add_script(f, "ok", "exit 0");
    long live = heap_live();
    struct prober_options o = {
        .loop = f->probes.loop, .ca_file = "/dev/null", .scripts = f->scripts, .n_scripts = f->n};
    struct prober *p = NULL;
    assert_int_equal(prober_new(&o, &p, NULL), 0);
    prober_free(p);
    assert_int_equal(heap_live(), live);

    struct config_script rejected = f->scripts[0];
    rejected.user = (char[]){"no such user"};
    o.scripts = &rejected;
    o.n_scripts = 1;
    assert_int_equal(prober_new(&o, &p, NULL), ERR_BADARG);
    assert_int_equal(heap_live(), live);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(exit_code_determines_status),
        TEST(signal_is_critical),
        TEST(output_is_made_printable),
        TEST(unknown_name_is_critical),
        TEST(exec_failure_reports_reason),
        TEST(timeout_kills_the_group),
        TEST(configuration_bounds_the_timeout),
        TEST(background_processes_are_killed),
        TEST(output_is_capped),
        TEST(environment_describes_instance),
        TEST(environment_includes_host_name),
        TEST(command_has_arguments_and_no_shell),
        TEST(descriptors_are_closed),
        TEST(descriptors_are_closed_without_close_range),
        TEST(signals_are_default),
        TEST(scripts_run_concurrently),
        TEST(prober_free_kills_scripts),
        TEST(unknown_user_is_rejected),
        TEST(script_runs_as_configured_user),
        TEST(prober_frees_its_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
