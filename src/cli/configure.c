/* Decides where a command connects and with which credential: the options override the environment, which overrides
 * client.conf. The token in client.conf belongs to the servers in client.conf, so it is not sent just anywhere. */
#include "config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cli.h"
#include "platform/config/io/file.h"

/* Returns an environment variable, or NULL if it is unset or empty. */
static const char *variable(const char *name)
{
    const char *value = getenv(name);
    if (value == NULL || value[0] == '\0')
        return NULL;
    return value;
}

void cli_init(struct cli *cli)
{
    *cli = (struct cli){
        .client = {.server = CLIENT_DEFAULT_SERVER, .timeout_ms = CLI_TIMEOUT_MS, .interrupt_fd = -1},
        .overrides.server = variable("ROLLCALL_SERVER"),
        .overrides.server_origin = "ROLLCALL_SERVER",
        .overrides.token_file = variable("ROLLCALL_TOKEN_FILE"),
        .overrides.tls_ca = variable("ROLLCALL_TLS_CA"),
        .uses_client_conf = true,
    };
    if (cli->overrides.token_file == NULL)
        cli->overrides.token_file = variable("ROLLCALL_PASSWORD_FILE");
}

void cli_fini(struct cli *cli)
{
    config_free(cli->settings.config);
    cli->settings.config = NULL;
}

const char *cli_server_origin(const struct cli *cli)
{
    if (cli->overrides.server != NULL)
        return cli->overrides.server_origin;
    if (cli->client.server_file != NULL)
        return cli->client.server_file;
    return "default";
}

/* Returns true if the command connects only to servers that client.conf lists, or to the default if it lists none. */
static bool uses_listed_servers(const struct cli *cli, const struct client_config *file)
{
    const char *listed = file->server != NULL ? file->server : CLIENT_DEFAULT_SERVER;
    return client_servers_are_among(cli->client.server, listed);
}

static void choose_server(struct cli *cli, const struct client_config *file)
{
    struct cli_settings *s = &cli->settings;
    cli->client.server_file = NULL;
    if (cli->overrides.server != NULL) {
        cli->client.server = cli->overrides.server;
    } else if (file->server != NULL) {
        snprintf(s->server, sizeof(s->server), "%s", file->server);
        snprintf(s->server_file, sizeof(s->server_file), "%s", file->server_file);
        cli->client.server = s->server;
        cli->client.server_file = s->server_file;
    } else {
        cli->client.server = CLIENT_DEFAULT_SERVER;
    }
}

/* The file's TLS settings also apply to a server that it does not list, which is usually another node. */
static void choose_tls(struct cli *cli, const struct client_config *file)
{
    struct cli_settings *s = &cli->settings;
    cli->client.has_tls = cli->overrides.has_tls || file->has_tls;
    cli->client.tls_ca = cli->overrides.tls_ca;
    cli->client.tls_note = NULL;
    if (cli->overrides.tls_ca != NULL || !file->has_tls)
        return;
    if (file->tls_ca != NULL) {
        snprintf(s->tls_ca, sizeof(s->tls_ca), "%s", file->tls_ca);
        cli->client.tls_ca = s->tls_ca;
    }
    if (uses_listed_servers(cli, file))
        return;
    snprintf(s->tls_note, sizeof(s->tls_note), "ROLLCALL_CONFIG=/dev/null ignores the TLS settings in %s",
             file->tls_file);
    cli->client.tls_note = s->tls_note;
}

/* Returns true if the file lists the servers, or if the file's CA will vouch for them before they see the token. */
static bool may_send_token(const struct cli *cli, const struct client_config *file)
{
    if (uses_listed_servers(cli, file))
        return true;
    if (file->tls_ca == NULL || strcmp(cli->client.tls_ca, file->tls_ca) != 0)
        return false;
    bool has_unix_socket = strchr(cli->client.server, '/') != NULL; /* It would be used without TLS. */
    return !has_unix_socket;
}

/* Looks for the credential rollcall.token of a systemd unit (systemd.exec(5)). A single byte does not count: a unit
 * makes a credential optional by giving it a default, which cannot be empty. */
static bool find_credential(char path[PATH_BYTES + 1])
{
    struct stat st;
    const char *directory = variable("CREDENTIALS_DIRECTORY");
    if (directory == NULL)
        return false;
    snprintf(path, PATH_BYTES + 1, "%s/rollcall.token", directory);
    return stat(path, &st) == 0 && st.st_size > 1;
}

/* Without the file's token, the command is anonymous, and the note explains that if the server refuses it. */
static void choose_token(struct cli *cli, const struct client_config *file)
{
    struct cli_settings *s = &cli->settings;
    cli->client.password_file = cli->overrides.token_file;
    cli->client.token_note = NULL;
    if (cli->overrides.token_file != NULL)
        return;
    if (find_credential(s->token_file)) {
        cli->client.password_file = s->token_file;
        return;
    }
    if (file->token_file == NULL)
        return;
    if (!may_send_token(cli, file)) {
        cli->client.token_note = "no token was sent, because client.conf does not list this server";
    } else if (access(file->token_file, R_OK) != 0 && errno == EACCES) {
        snprintf(s->token_note, sizeof(s->token_note), "no token was sent, because this user may not read %s",
                 file->token_file);
        cli->client.token_note = s->token_note;
    } else {
        snprintf(s->token_file, sizeof(s->token_file), "%s", file->token_file);
        cli->client.password_file = s->token_file;
    }
}

static void apply(struct cli *cli, const struct client_config *file)
{
    choose_server(cli, file);
    choose_tls(cli, file);
    choose_token(cli, file);
}

int cli_configure(struct cli *cli)
{
    struct cli_settings *s = &cli->settings;
    struct err e = {.code = 0};
    if (!cli->uses_client_conf || s->config != NULL)
        return CLI_OK;
    client_schema_init(&s->schema, cli->section);
    if (config_load_client(&s->schema.schema, &s->config, &e) != 0)
        return cli_fail(CLI_USAGE, "%s", e.text);
    apply(cli, client_config(s->config));
    if (cli->section != NULL)
        memcpy(cli->section_values, config_values(s->config, cli->section)->items, cli->section->size);
    return CLI_OK;
}

void cli_reconfigure(struct cli *cli)
{
    struct client_schema schema;
    struct config *config;
    struct err e = {.code = 0};
    if (!cli->uses_client_conf)
        return;
    client_schema_init(&schema, NULL);
    if (config_load_client(&schema.schema, &config, &e) != 0) {
        if (strcmp(cli->settings.error, e.text) != 0)
            (void)cli_fail(CLI_USAGE, "%s; keeping the previous settings", e.text);
        strcpy(cli->settings.error, e.text);
        return;
    }
    cli->settings.error[0] = '\0';
    apply(cli, client_config(config));
    config_free(config);
}
