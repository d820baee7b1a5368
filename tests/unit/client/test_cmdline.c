/* Tests what a client makes of its command line, the environment and client.conf, in a temporary working directory. */
#include "config.h" /* _GNU_SOURCE */

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/io/file.h"
#include "base/text/cstr.h"
#include "client/cmdline/cmdline.h"

#define USAGE "[--if [NOT] FILE] SERVICE PORT [ID] WORD"

static struct {
    char directory[32], line[128], errors[512];
    struct cli cli;
    int real_stderr, access_errno;
} f;

int __wrap_access(const char *path, int mode);

/* Only the token file /token is affected. A failure by permissions cannot be arranged for root. */
int __wrap_access(const char *path, int mode)
{
    if (strcmp(path, "/token") != 0)
        return faccessat(AT_FDCWD, path, mode, 0);
    errno = f.access_errno != 0 ? f.access_errno : EACCES; /* It means nothing after a success. */
    return f.access_errno != 0 ? -1 : 0;
}

static void put(const char *path, const char *text)
{
    assert_int_equal(file_replace(path, text, strlen(text), 0600, FILE_NO_SYNC), 0);
}

static int set_up(void **state)
{
    static const char *const variables[] = {"ROLLCALL_SERVER", "ROLLCALL_TOKEN_FILE", "ROLLCALL_PASSWORD_FILE",
                                            "ROLLCALL_TLS_CA", "CREDENTIALS_DIRECTORY"};
    for (size_t i = 0; i < ARRAY_LEN(variables); i++)
        unsetenv(variables[i]);
    setenv("ROLLCALL_CONFIG", "client.conf", 1);
    memset(&f, 0, sizeof(f));
    strcpy(f.directory, "/tmp/rollcall-test-XXXXXX");
    assert_non_null(mkdtemp(f.directory));
    assert_int_equal(chdir(f.directory), 0);
    put("client.conf", "");
    return 0;
}

static int tear_down(void **state)
{
    cli_fini(&f.cli);
    unlink("client.conf");
    unlink("rollcall.token");
    unlink("errors");
    return rmdir(f.directory);
}

static void capture_errors(void)
{
    int fd = open("errors", O_WRONLY | O_CREAT | O_TRUNC, 0600);
    f.real_stderr = dup(STDERR_FILENO);
    dup2(fd, STDERR_FILENO);
    close(fd);
}

static void collect_errors(void)
{
    dup2(f.real_stderr, STDERR_FILENO);
    close(f.real_stderr);
    file_read_start("errors", 0, f.errors, sizeof(f.errors));
}

/* Parses the arguments of a command that takes `n_operands`. Returns the exit status, and sets f.errors. */
static int parse_operands(const char *line, int n_operands)
{
    static const struct arg_row options[] = {{1, 0, "force", NULL, ""}, {2, 0, "host", "HOST", ""}, {0}};
    static const struct cli_command command = {.name = "try", .usage = USAGE};
    char *argv[16];
    int argc = 0;
    CSTR_COPY(f.line, line);
    for (char *word = strtok(f.line, " "); word != NULL; word = strtok(NULL, " "))
        argv[argc++] = word;
    struct args a;
    args_init(&a, argc, argv, options);
    a.usage = USAGE;
    cli_fini(&f.cli);
    cli_init(&f.cli);
    f.cli.command = &command;
    capture_errors();
    int status = cli_check_operands(&f.cli, &a, n_operands, n_operands);
    collect_errors();
    return status;
}

static void parse(const char *line)
{
    assert_int_equal(parse_operands(line, 0), CLI_OK);
}

static void reload(const char *text)
{
    put("client.conf", text);
    capture_errors();
    client_settings_reload(&f.cli.settings, &f.cli.client);
    collect_errors();
}

static const char *or_dash(const char *text)
{
    return text != NULL ? text : "-";
}

/* Returns "SERVER tls|plain CA TOKEN". */
static const char *connection(void)
{
    static char text[256];
    const struct client_options *o = &f.cli.client;
    snprintf(text, sizeof(text), "%s %s %s %s", o->server, o->has_tls ? "tls" : "plain", or_dash(o->tls_ca),
             or_dash(o->password_file));
    return text;
}

static const char *origin(void)
{
    return client_settings_server_origin(&f.cli.settings, &f.cli.client);
}

/* ── the command line ── */

static void usage_errors_say_what_is_wrong(void **state)
{
    static const struct {
        const char *line, *error;
    } rows[] = {
        {"", "rollcall try: missing service name (usage: rollcall try " USAGE ")\n"},
        {"web", "rollcall try: missing port (usage: rollcall try " USAGE ")\n"},
        {"--force web --force 80", "rollcall try: missing argument (usage: rollcall try " USAGE ")\n"},
        {"web 80 x y z", "rollcall try: unexpected argument \"y\" (usage: rollcall try " USAGE ")\n"},
        {"--port=80", "rollcall: unknown option --port=80; give PORT without an option name: " USAGE "\n"},
        {"--address", "rollcall: unknown option --address; did you mean --host?\n"},
        {"--url=x", "rollcall: unknown option --url=x; did you mean --server?\n"},
        {"--forse", "rollcall: unknown option --forse; did you mean --force?\n"},
        {"--name", "rollcall: unknown option --name; expected " USAGE "\n"},
        {"--po", "rollcall: unknown option --po; expected " USAGE "\n"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(parse_operands(rows[i].line, 3), CLI_USAGE);
        assert_string_equal(f.errors, rows[i].error);
    }
}

static void timeout_is_from_1_ms_to_1_h(void **state)
{
    parse("--timeout 1ms");
    assert_int_equal(f.cli.client.timeout_ms, 1);
    parse("--timeout 1h");
    assert_int_equal(f.cli.client.timeout_ms, 3600000);
    assert_int_equal(parse_operands("--timeout 0s", 0), CLI_USAGE);
    assert_int_equal(parse_operands("--timeout 3600001ms", 0), CLI_USAGE);
    assert_int_equal(parse_operands("--timeout x", 0), CLI_USAGE);
    assert_string_equal(f.errors,
                        "rollcall: invalid --timeout \"x\": expected a duration such as 500ms or 5s, at most 1h\n");
}

static void each_option_sets_only_its_own_setting(void **state)
{
    static const struct {
        const char *line, *connection;
    } rows[] = {{"", CLIENT_DEFAULT_SERVER " plain - -"},
                {"--server s", "s plain - -"},
                {"--json", CLIENT_DEFAULT_SERVER " plain - -"},
                {"--token-file /t", CLIENT_DEFAULT_SERVER " plain - /t"},
                {"--server s --tls", "s tls - -"},
                {"--tls-ca /ca", CLIENT_DEFAULT_SERVER " plain /ca -"}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        parse(rows[i].line);
        assert_string_equal(connection(), rows[i].connection);
        assert_int_equal(f.cli.is_json, strcmp(rows[i].line, "--json") == 0);
        assert_int_equal(f.cli.client.interrupt_fd, -1);
    }
}

static void errors_have_their_exit_statuses(void **state)
{
    static const int rows[][2] = {{ERR_BADARG, CLI_USAGE},
                                  {ERR_NOAUTH, CLI_REFUSED},
                                  {ERR_UNAVAILABLE, CLI_REFUSED},
                                  {ERR_FORMAT, CLI_UNREACHABLE}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        capture_errors();
        int status = cli_fail_err(&(struct err){.code = rows[i][0], .text = "why"});
        collect_errors();
        assert_int_equal(status, rows[i][1]);
        assert_string_equal(f.errors, "rollcall: why\n");
    }
}

/* ── settings ── */

static void option_overrides_environment_which_overrides_the_file(void **state)
{
    parse("");
    assert_string_equal(origin(), "default");
    put("client.conf", "[client]\nserver = a\ntls_ca = /ca\ntoken_file = /token\n");
    parse("");
    assert_string_equal(connection(), "a tls /ca /token");
    assert_non_null(strstr(origin(), "client.conf"));
    setenv("ROLLCALL_SERVER", "b", 1);
    setenv("ROLLCALL_TLS_CA", "/b-ca", 1);
    setenv("ROLLCALL_TOKEN_FILE", "", 1);
    setenv("ROLLCALL_PASSWORD_FILE", "/password", 1);
    parse("");
    assert_string_equal(connection(), "b tls /b-ca /password");
    assert_string_equal(origin(), "ROLLCALL_SERVER");
    setenv("ROLLCALL_TOKEN_FILE", "/b-token", 1);
    parse("--server c");
    assert_string_equal(connection(), "c tls /b-ca /b-token");
    assert_string_equal(origin(), "--server");
}

static void token_goes_only_to_servers_that_the_file_lists_or_its_ca_vouches_for(void **state)
{
    put("client.conf", "[client]\ntoken_file = /token\n");
    parse("");
    assert_string_equal(connection(), CLIENT_DEFAULT_SERVER " plain - /token");
    parse("--server b");
    assert_string_equal(connection(), "b plain - -");
    assert_string_equal(f.cli.client.token_note, "no token was sent, because client.conf does not list this server");
    put("client.conf", "[client]\nserver = a\ntls_ca = /ca\ntoken_file = /token\n");
    parse("--server b");
    assert_string_equal(connection(), "b tls /ca /token");
    parse("--server b --tls-ca /other");
    assert_string_equal(connection(), "b tls /other -");
    parse("--server b,/socket");
    assert_string_equal(connection(), "b,/socket tls /ca -");
}

static void forbidden_token_is_skipped_but_a_missing_one_is_not(void **state)
{
    put("client.conf", "[client]\ntoken_file = /token\n");
    f.access_errno = EACCES;
    parse("");
    assert_null(f.cli.client.password_file);
    assert_string_equal(f.cli.client.token_note,
                        "no token was sent, because this user may not read /token; use sudo, or a token of your own");
    f.access_errno = ENOENT;
    reload("[client]\ntoken_file = /token\n");
    assert_string_equal(f.cli.client.password_file, "/token");
    assert_null(f.cli.client.token_note);
}

static void credential_of_more_than_one_byte_replaces_the_files_token(void **state)
{
    put("client.conf", "[client]\nserver = a\ntoken_file = /token\n");
    setenv("CREDENTIALS_DIRECTORY", ".", 1);
    parse("");
    assert_string_equal(connection(), "a plain - /token");
    put("rollcall.token", "-");
    parse("");
    assert_string_equal(connection(), "a plain - /token");
    put("rollcall.token", "ab");
    parse("");
    assert_string_equal(connection(), "a plain - ./rollcall.token");
    parse("--token-file /own");
    assert_string_equal(connection(), "a plain - /own");
}

static void note_about_tls_is_for_a_server_that_the_file_does_not_list(void **state)
{
    parse("--server b");
    assert_null(f.cli.client.tls_note);
    reload("[client]\nserver = a\ntls = yes\n");
    assert_string_equal(connection(), "b tls - -");
    assert_non_null(strstr(f.cli.client.tls_note, "ROLLCALL_CONFIG=/dev/null ignores the TLS settings in "));
    reload("[client]\nserver = a, b\ntls = yes\n");
    assert_null(f.cli.client.tls_note);
}

static void reload_forgets_what_the_file_no_longer_sets(void **state)
{
    put("client.conf", "[client]\nserver = a\ntls_ca = /ca\ntoken_file = /token\n");
    parse("");
    reload("");
    assert_string_equal(connection(), CLIENT_DEFAULT_SERVER " plain - -");
    assert_string_equal(origin(), "default");
}

static void invalid_file_is_reported_once_and_changes_nothing(void **state)
{
    static const char valid[] = "[client]\nserver = a\n";
    static const char invalid[] = "[client]\nserver = b\ntls = perhaps\n";
    put("client.conf", valid);
    parse("");
    for (int i = 0; i < 2; i++) {
        reload(invalid);
        assert_non_null(strstr(f.errors, "; keeping the previous settings\n"));
        reload(invalid);
        assert_string_equal(f.errors, "");
        assert_string_equal(connection(), "a plain - -");
        reload(valid);
    }
}

static void invalid_file_is_a_usage_error_only_when_it_is_read(void **state)
{
    struct err e;
    parse("");
    put("client.conf", "[client]\ntls = perhaps\n");
    assert_int_equal(client_settings_load(&f.cli.settings, &f.cli.client, &e), 0);
    assert_int_equal(parse_operands("", 0), CLI_USAGE);
    assert_non_null(strstr(f.errors, "perhaps"));
    f.cli.settings.uses_client_conf = false;
    assert_int_equal(client_settings_load(&f.cli.settings, &f.cli.client, &e), 0);
    reload("[client]\nserver = a\n");
    assert_string_equal(f.cli.client.server, CLIENT_DEFAULT_SERVER);
    put("client.conf", "[client]\ntls = perhaps\n");
    assert_int_equal(parse_operands("--timeout x", 0), CLI_USAGE);
    assert_null(strstr(f.errors, "perhaps"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(usage_errors_say_what_is_wrong, set_up, tear_down),
        cmocka_unit_test_setup_teardown(timeout_is_from_1_ms_to_1_h, set_up, tear_down),
        cmocka_unit_test_setup_teardown(each_option_sets_only_its_own_setting, set_up, tear_down),
        cmocka_unit_test_setup_teardown(errors_have_their_exit_statuses, set_up, tear_down),
        cmocka_unit_test_setup_teardown(option_overrides_environment_which_overrides_the_file, set_up, tear_down),
        cmocka_unit_test_setup_teardown(token_goes_only_to_servers_that_the_file_lists_or_its_ca_vouches_for, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(forbidden_token_is_skipped_but_a_missing_one_is_not, set_up, tear_down),
        cmocka_unit_test_setup_teardown(credential_of_more_than_one_byte_replaces_the_files_token, set_up, tear_down),
        cmocka_unit_test_setup_teardown(note_about_tls_is_for_a_server_that_the_file_does_not_list, set_up, tear_down),
        cmocka_unit_test_setup_teardown(reload_forgets_what_the_file_no_longer_sets, set_up, tear_down),
        cmocka_unit_test_setup_teardown(invalid_file_is_reported_once_and_changes_nothing, set_up, tear_down),
        cmocka_unit_test_setup_teardown(invalid_file_is_a_usage_error_only_when_it_is_read, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
