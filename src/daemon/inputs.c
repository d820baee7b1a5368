/* Loads the files in sequence and stops at the first error. The script table is built and discarded here only to
 * validate it, so that -t also detects an unknown user. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/inputs.h"

#include <stdlib.h>
#include <string.h>

#include "config/io/file.h"
#include "http/options.h"
#include "sys/exec_table.h"
#include "sys/privileges.h"
#include "sys/secret.h"

#define TOKEN_FILE_MAX (1024 * 1024)

static int load_tokens(const struct config *c, struct access_tokens **out, struct err *e)
{
    struct access_sources from = {.path = c->access.tokens != NULL ? c->access.tokens : http_config(c)->tokens,
                                  .anonymous = c->access.anonymous};
    char *text = NULL, *password = NULL;
    int rc = password_load(c->registry.password_file, "password_file", &password, e);
    if (rc == 0 && from.path != NULL)
        rc = secret_load(from.path, "tokens", TOKEN_FILE_MAX, true, &text, &from.len, e);
    from.text = text;
    from.password = password;
    if (rc == 0 && (text != NULL || password != NULL || from.anonymous != NULL))
        rc = access_tokens_new(&from, out, e);
    secret_free(text);
    secret_free(password);
    return rc;
}

static int check_scripts(const struct config *c, struct err *e)
{
    struct program_table *t;
    int rc = program_table_new(c->scripts, c->n_scripts, &t, e);
    if (rc == 0)
        program_table_free(t);
    return rc;
}

/* Sets [server] user to the default, so that a server started by root drops its privileges. Skipped with --dev, whose
 * files belong to the developer, and if a script has its own user, because only root can switch users. */
static int default_user(struct config *c, bool is_dev, struct err *e)
{
    const char *user = !is_dev ? privileges_default_user() : NULL;
    for (size_t i = 0; i < c->n_scripts; i++)
        user = c->scripts[i].user == NULL ? user : NULL;
    if (user != NULL) {
        c->server.user = strdup(user);
        return c->server.user != NULL ? 0 : err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    }
    return 0;
}

int inputs_load(const struct config_source *src, struct inputs **out, struct err *e)
{
    struct inputs *in = calloc(1, sizeof(*in));
    if (in == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    int rc = config_load(src, &in->config, e);
    if (rc == 0)
        rc = zones_load(in->config, &in->names, e);
    if (rc == 0)
        rc = load_tokens(in->config, &in->tokens, e);
    if (rc == 0)
        rc = modules_load(in->config, &in->files, e);
    if (rc == 0 && in->config->server.user != NULL)
        rc = privileges_check_user(in->config->server.user, e);
    else if (rc == 0)
        rc = default_user(in->config, src->is_dev, e);
    if (rc == 0)
        rc = check_scripts(in->config, e);
    if (rc != 0) {
        inputs_free(in);
        return rc;
    }
    *out = in;
    return 0;
}

void inputs_free(struct inputs *in)
{
    if (in == NULL)
        return;
    modules_unload(&in->files);
    access_tokens_free(in->tokens);
    zones_fini(&in->names);
    config_free(in->config);
    free(in);
}
