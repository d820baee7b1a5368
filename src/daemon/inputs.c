/* Reads one file after the other; the first that is wrong ends it, with its own text. Scripts are made ready once for
 * the sake of the errors: a user that does not exist is found by -t, too. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/inputs.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "config/io/file.h"
#include "daemon/schema.h"
#include "etcd/options.h"
#include "http/options.h"
#include "nameserver/worker.h"
#include "net/tls.h"
#include "notify/options.h"
#include "protocol/io/password.h"
#include "servicefile/io/watch.h"
#include "sys/exec_table.h"
#include "sys/privileges.h"
#include "sys/secret.h"

#define TOKENS_MAX              (1024 * 1024) /* bytes of their file */
#define COOKIE_SECRETS_FILE_MAX 4096

static int check_scripts(const struct config *c, struct err *e)
{
    struct program_table *t;
    int rc = program_table_new(c->scripts, c->n_scripts, &t, e);
    if (rc == 0)
        program_table_free(t);
    return rc;
}

/* Who is started by root need not stay it. But the files of --dev are a developer's, and only root can run scripts as
 * others. */
static int default_user(struct config *c, bool is_dev, struct err *e)
{
    const char *user = !is_dev ? privileges_default_user() : NULL;
    for (size_t i = 0; i < c->n_scripts; i++)
        user = c->scripts[i].user == NULL ? user : NULL;
    if (user != NULL) {
        c->server.user = strdup(user);
        return c->server.user != NULL ? 0 : err_set(e, ERR_NOMEM, "%s", err_meaning(ERR_NOMEM));
    }
    return 0;
}

static int check_processors(const struct config *c, struct err *e)
{
    for (size_t i = 0; i < c->server.n_cpus; i++) {
        if (!worker_may_use(c->server.cpus[i])) {
            return err_set(e, ERR_BADARG,
                           "server.cpu_affinity: there is no processor %u, or this process may not use it",
                           c->server.cpus[i]);
        }
    }
    return 0;
}

static int load_tokens(const char *path, struct http_tokens **out, struct err *e)
{
    char *text;
    size_t len;
    int rc = secret_load(path, "tokens", TOKENS_MAX, true, &text, &len, e);
    if (rc == 0) {
        rc = http_tokens_parse(text, len, path, out, e);
        secret_free(text);
    }
    return rc;
}

static int load_cookie_secrets(const char *path, struct cookie_secrets *out, struct err *e)
{
    char *text;
    size_t len;
    struct err why;
    int rc = secret_load(path, "cookie_secret_file", COOKIE_SECRETS_FILE_MAX, true, &text, &len, e);
    if (rc == 0) {
        rc = cookie_secrets_parse(text, out, &why);
        secret_free(text);
        rc = rc != 0 ? err_set(e, rc, "cookie_secret_file %s: %s", path, why.text) : 0;
    }
    return rc;
}

/* In place of what the section would have said itself. */
static int load_secret(const struct config_notify *c, const char *path, char **out, struct err *e)
{
    struct err why;
    int rc = path != NULL ? password_load(path, out, &why) : 0;
    return rc == 0 ? 0 : err_set(e, rc, "[notify %.63s] %s", c->name, why.text);
}

static int load_notify_secrets(struct config *c, struct err *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < notify_config_count(c); i++) {
        struct config_notify *n = (struct config_notify *)config_values(c, &notify_section)->items + i;
        rc = load_secret(n, n->password_file, &n->password, e);
        if (rc == 0)
            rc = load_secret(n, n->secret_file, &n->secret, e);
    }
    return rc;
}

static int load_passwords(struct inputs *in, struct err *e)
{
    const struct config *c = in->config;
    int rc = c->registry.password_file != NULL ? password_load(c->registry.password_file, &in->password, e) : 0;
    if (rc == 0 && etcd_config(c)->password_file != NULL && config_uses_etcd(c))
        rc = password_load(etcd_config(c)->password_file, &in->etcd_password, e);
    return rc == 0 ? load_notify_secrets(in->config, e) : rc;
}

/* Certificates are read again when they are used; what is wrong with them now is told now. */
static int check_certificates(const struct config *c, struct err *e)
{
    const struct tls_files files = {
        .ca = etcd_config(c)->ca_file, .cert = etcd_config(c)->cert_file, .key = etcd_config(c)->key_file};
    struct tls *t;
    int rc = etcd_config(c)->has_tls && config_uses_etcd(c) ? tls_new(&files, &t, e) : ERR_NOTFOUND;
    if (rc == 0)
        tls_free(t);
    return rc == ERR_NOTFOUND ? 0 : rc;
}

static int on_service_file(void *arg, const char *name, const char *text, size_t len, const struct err *why)
{
    return err_set(arg, ERR_BADARG,
                   "%s is a service file: it belongs to one machine, and all nodes share this registry. Register what "
                   "it says once, for all of them, by `rollcall import FILE`, and take it out of the folder",
                   name);
}

/* With a store that nodes share nobody reads service files. Who has some would miss what they say. */
static int check_service_files(const struct config *c, struct err *e)
{
    if (!config_is_cluster(c) || c->registry.services_dir == NULL)
        return 0;
    int rc = services_dir_read(c->registry.services_dir, on_service_file, e, e);
    return rc == ERR_NOTFOUND ? 0 : rc;
}

int inputs_load(const struct config_source *src, struct inputs **out, struct err *e)
{
    struct inputs *in = calloc(1, sizeof(*in));
    if (in == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_meaning(ERR_NOMEM));
    int rc = config_load(src, &in->config, e);
    if (rc == 0)
        rc = names_load(in->config, &in->names, e);
    if (rc == 0)
        rc = load_passwords(in, e);
    if (rc == 0 && in->config->dns.cookie_secret_file != NULL)
        rc = load_cookie_secrets(in->config->dns.cookie_secret_file, &in->cookie_secrets, e);
    if (rc == 0)
        rc = check_certificates(in->config, e);
    if (rc == 0)
        rc = check_service_files(in->config, e);
    if (rc == 0 && http_config(in->config)->tokens != NULL)
        rc = load_tokens(http_config(in->config)->tokens, &in->tokens, e);
    if (rc == 0 && in->config->server.user != NULL)
        rc = privileges_check_user(in->config->server.user, e);
    else if (rc == 0)
        rc = default_user(in->config, src->is_dev, e);
    if (rc == 0)
        rc = check_scripts(in->config, e);
    if (rc == 0)
        rc = check_processors(in->config, e);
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
    password_free(in->password);
    http_tokens_free(in->tokens);
    password_free(in->etcd_password);
    names_fini(&in->names);
    config_free(in->config);
    free(in);
}
