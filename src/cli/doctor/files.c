/* Checks for `rollcall doctor` that the configuration and service files on disk are valid, because a running program
 * may not have read them yet. Each program tests its own. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/text/ascii.h"

#define ERRORS_MAX 5 /* of one program */

/* The programs that belong to this client come first. */
#define SET_PATH    "own=$(readlink /proc/$PPID/exe); PATH=${own%/*}:${own%/*}/../sbin:$PATH; "
#define TEST_SERVER SET_PATH "! command -v rollcalld >/dev/null || rollcalld -t -c \"$TESTED_FILE\" "
#define TEST_AGENT                                                                                                     \
    SET_PATH "! command -v rollcall-agent >/dev/null || rollcall-agent --dry-run --engine none --timeout 1s "
#define ONLY_ERRORS " 2>&1 >/dev/null </dev/null"

/* Returns the part of a program's line of output that describes an invalid file, or NULL. */
static const char *error_in(char *line)
{
    char *impact = strstr(line, " impact=");
    if (impact != NULL)
        *impact = '\0';
    const char *logged = strstr(line, " level=error event=service_file reason=");
    if (logged != NULL)
        return strstr(logged, "reason=") + strlen("reason=");

    const char *text = ascii_after_prefix(line, "rollcalld: ");
    if (text == NULL)
        text = ascii_after_prefix(line, "rollcall: ");
    if (text == NULL || ascii_has_prefix(text, "note: ") || ascii_has_prefix(text, "warning: "))
        return NULL;
    return text;
}

/* Runs the shell command. If it fails, reports its errors as those of `program`, and returns false. */
static bool passes(struct doctor *d, const char *program, const char *command)
{
    struct buf output = {0};
    FILE *f = popen(command, "re");
    if (f == NULL)
        return true;
    bool has_output = file_read_fd(fileno(f), &output) == 0;
    bool has_failed = pclose(f) != 0 && has_output;
    buf_cstr(&output);

    const size_t n_before = d->n_findings;
    char *rest = NULL;
    char *line = has_failed && output.len > 0 ? strtok_r((char *)output.data, "\n", &rest) : NULL;
    for (; line != NULL && d->n_findings < n_before + ERRORS_MAX; line = strtok_r(NULL, "\n", &rest)) {
        const char *error = error_in(line);
        if (error == NULL)
            continue;
        if (geteuid() != 0 && strstr(error, strerror(EACCES)) != NULL)
            doctor_report(d, DOCTOR_OK, "only root can check all files of %s", program);
        else
            doctor_report(d, DOCTOR_ERROR, "correct this before %s starts again: %s", program, error);
    }
    buf_fini(&output);
    return d->n_findings == n_before;
}

static bool server_passes(struct doctor *d, const char *program, const char *path, const char *command)
{
    return setenv("TESTED_FILE", path, 1) != 0 || passes(d, program, command);
}

static bool uses_agent(void)
{
    return system("{ systemctl is-enabled rollcall-agent || systemctl is-active rollcall-agent; } >/dev/null 2>&1") ==
           0;
}

static void test_own_files(struct doctor *d)
{
    char path[PATH_MAX];
    if (access(RESOLVER_CONFIG, F_OK) == 0)
        server_passes(d, "the local resolver", RESOLVER_CONFIG, TEST_SERVER "-o server.user=root" ONLY_ERRORS);

    doctor_info(d, "config_file", path, sizeof(path));
    bool is_running_here = d->is_server_local && path[0] == '/';
    if (!is_running_here)
        strcpy(path, ROLLCALL_CONFIG);
    bool has_server = is_running_here || access(path, F_OK) == 0;
    const char *command =
        is_running_here && doctor_is_dev(d) ? TEST_SERVER "--dev" ONLY_ERRORS : TEST_SERVER ONLY_ERRORS;
    if (has_server && !server_passes(d, "rollcalld", path, command))
        return; /* The agent may read the same service files. */

    /* For any other user, the agent refuses every file that has a script. */
    if (geteuid() == 0 && (!has_server || uses_agent()))
        passes(d, "the agent", TEST_AGENT ONLY_ERRORS);
}

static void check_unserved_file(struct doctor *d)
{
    char path[PATH_MAX];
    doctor_info(d, "service_file_unserved", path, sizeof(path));
    if (path[0] == '\0')
        return;

    buf_puts(&d->advice, "On the server's host, run: sudo systemctl enable --now rollcall-agent\n"
                         "If the agent is running there, see: sudo journalctl -u rollcall-agent -n 20\n");
    doctor_report(d, DOCTOR_ERROR, "%s needs the agent for a script check, but none on the server's host serves it",
                  path);
}

void doctor_files(struct doctor *d)
{
    if (d->root[0] == '\0')
        test_own_files(d);
    check_unserved_file(d);
    doctor_repeat_alerts(d, "configuration");
}
