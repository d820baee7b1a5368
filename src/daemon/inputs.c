/* Loads the files in sequence and stops at the first error. The script table is built and discarded here only to
 * validate it, so that -t also detects an unknown user. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/inputs.h"

#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "config/io/file.h"
#include "daemon/server.h"
#include "health/options.h"
#include "net/tls.h"
#include "notify/options.h"
#include "sys/exec_table.h"
#include "sys/privileges.h"
#include "sys/secret.h"

#define TOKEN_FILE_MAX (1024 * 1024)

static int load_tokens(const struct config *c, struct access_tokens **out, struct err *e)
{
    struct access_sources from = {.path = c->access.tokens, .anonymous = c->access.anonymous};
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

/* Appends the fix to a permission error. */
static int explain(int rc, struct err *e)
{
    const struct group *group = getgrgid(getegid());
    size_t len = strlen(e->text);
    if (strcasestr(e->text, strerror(EACCES)) != NULL)
        snprintf(e->text + len, sizeof(e->text) - len,
                 "; give the server's user access to it and its directories (chgrp %s, chmod g+rX)",
                 group != NULL ? group->gr_name : "GROUP");
    return rc;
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
        return explain(rc, e);
    }
    *out = in;
    return 0;
}

static int check_program(const char *command, struct err *e)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%.*s", (int)strcspn(command, " \t"), command);
    return access(path, X_OK) == 0 ? 0 : explain(err_set(e, ERR_IO, "command %s: %s", path, strerror(errno)), e);
}

static int check_ca(const char *path, struct err *e)
{
    struct tls *t = NULL;
    int rc = path != NULL ? tls_new(&(struct tls_files){.ca = path}, &t, e) : 0;
    tls_free(t);
    return rc == 0 ? 0 : explain(rc, e);
}

/* Checks the files that the server opens only after inputs_load. */
static int check_late_files(const struct config *c, struct err *e)
{
    int rc = check_ca(health_config(c)->ca_file, e);
    for (size_t i = 0; rc == 0 && i < c->n_scripts; i++)
        rc = check_program(c->scripts[i].command, e);
    for (size_t i = 0; rc == 0 && i < notify_config_count(c); i++) {
        const struct config_notify *n = &notify_config(c)[i];
        rc = n->command != NULL ? check_program(n->command, e) : check_ca(n->ca_file, e);
    }
    return rc == 0 && c->server.user != NULL && privileges_uid(c->server.user) == geteuid() ? server_store_check(c, e)
                                                                                            : rc;
}

int inputs_test(const struct config_source *src, struct inputs **out, struct err *e)
{
    int rc = inputs_load(src, out, e);
    if (rc == 0 && geteuid() == 0 && privileges_uid((*out)->config->server.user) != 0) {
        rc = privileges_drop((*out)->config->server.user, e);
        inputs_free(*out);
        rc = rc == 0 ? inputs_load(src, out, e) : rc;
    }
    if (rc == 0 && (rc = check_late_files((*out)->config, e)) != 0)
        inputs_free(*out);
    return rc;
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
