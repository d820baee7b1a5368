/* Checks for `rollcall doctor` whether the cluster's TLS certificates are missing, have expired, expire too early or
 * lack a name. */
#include "cli/doctor/doctor.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Copies the expiry of a certificate in INFO, which sorts like a time, or "" if the server has no such certificate. */
static char *find_expiry(const char *info, const char *name, char out[INFO_ITEM_TEXT_MAX])
{
    char item[DOCTOR_LISTEN_MAX];
    for (unsigned i = 0; server_info_row(info, "certificate", i, item, sizeof(item)); i++)
        if (strcmp(info_item_text(item, "name", out), name) == 0)
            return info_item_text(item, "expires", out);
    out[0] = '\0';
    return out;
}

/* Fetches INFO from a node, which is an item of INFO cluster. Its certificate must have `tls_name`, if any. */
static bool ask_node(const struct doctor *d, const char *node, const char *tls_name, struct buf *info)
{
    char address[INFO_ITEM_TEXT_MAX];
    struct client_options options = d->cli->client;
    struct client c;
    struct err e;
    options.server = info_item_text(node, "address", address);
    options.tls_name = tls_name;
    client_init(&c, &options);
    bool has_info = info_item_number(node, "live") && doctor_fetch_info(&c, info, &e) == 0;
    client_close(&c);
    return has_info;
}

static bool expires_before_ca(const struct doctor *d, const char *node)
{
    char own[INFO_ITEM_TEXT_MAX], ca[INFO_ITEM_TEXT_MAX];
    struct buf info = {0};
    bool has_info = ask_node(d, node, NULL, &info);

    find_expiry(buf_cstr(&info), "etcd client certificate", own);
    find_expiry(buf_cstr(&info), "etcd CA certificate", ca);
    buf_fini(&info);
    return has_info && own[0] != '\0' && strcmp(own, ca) < 0;
}

/* Returns true if the node accepts a connection by its address, but not by that name. */
static bool lacks_name(const struct doctor *d, const char *node, const char *tls_name)
{
    struct buf info = {0};
    bool is_missing = !ask_node(d, node, tls_name, &info) && ask_node(d, node, NULL, &info);
    buf_fini(&info);
    return is_missing;
}

/* Gives the command that renews each node whose certificate lacks `tls_name` or, if that is NULL, ends before the CA.
 * Returns where to run them, or NULL if there is no such node. */
static const char *advise_renewals(struct doctor *d, const char *own_name, const char *tls_name)
{
    char node[DOCTOR_LISTEN_MAX], name[INFO_ITEM_TEXT_MAX];
    bool has_ca_key = doctor_can_access(d, CLUSTER_DIR "/ca-key.pem", F_OK);

    for (unsigned i = 0; server_info_row(buf_cstr(&d->info), "node", i, node, sizeof(node)); i++) {
        bool is_due = tls_name != NULL ? lacks_name(d, node, tls_name) : expires_before_ca(d, node);
        if (!is_due)
            continue;
        info_item_text(node, "name", name);
        if (has_ca_key && strcmp(name, own_name) == 0)
            buf_puts(&d->advice, "sudo rollcall cluster renew\n");
        else
            buf_printf(&d->advice, "sudo rollcall cluster renew %s | ssh %s sudo rollcall cluster join\n", name, name);
    }
    if (d->advice.len == 0)
        return NULL;
    return has_ca_key ? "here" : "on the server that has the CA key";
}

/* Warns of certificates that end before the CA, because a renewal makes them last as long. */
static void check_lifetimes(struct doctor *d, const char *own_name)
{
    const char *where = advise_renewals(d, own_name, NULL);
    if (where != NULL)
        doctor_report(d, DOCTOR_WARNING,
                      "some certificates expire before the cluster's CA, and no host can register then; to make them "
                      "last as long, run this %s",
                      where);
}

/* Like `rollcall cluster`, it skips a domain that no certificate can have, such as that of a classless reverse zone. */
static void check_ns_names(struct doctor *d, const char *own_name)
{
    char domain[DOCTOR_NAME_MAX], name[sizeof("ns.") + DOCTOR_NAME_MAX];
    for (unsigned i = 0; server_info_row(buf_cstr(&d->info), "domain_", i, domain, sizeof(domain)); i++) {
        if (fnmatch("*[!A-Za-z0-9_.-]*", domain, 0) == 0)
            continue;
        snprintf(name, sizeof(name), "ns.%s", domain);
        const char *where = advise_renewals(d, own_name, name);
        if (where != NULL)
            doctor_report(
                d, DOCTOR_WARNING,
                "some certificates lack the name %s, so programs cannot connect by it; to add it, run this %s", name,
                where);
    }
}

/* A running program keeps the certificate that it has loaded. */
static void check_file(struct doctor *d, const char *path)
{
    char command[PATH_MAX];
    snprintf(command, sizeof(command), "openssl x509 -checkend 0 -in '%s' >/dev/null 2>&1", path);
    if (system(command) == 0)
        return;
    buf_puts(&d->advice, RENEWAL_ADVICE);
    doctor_report(d, DOCTOR_ERROR, "%s is missing or has expired", path);
}

void doctor_certificates(struct doctor *d)
{
    struct cluster_identity self;
    bool has_joined = doctor_read_identity(d, &self);
    bool runs_node = has_joined && strcmp(self.role, "host") != 0;
    bool is_server = runs_node && strcmp(self.role, "server") == 0;
    bool can_read_files = d->root[0] == '\0' && geteuid() == 0;

    if (runs_node && can_read_files)
        check_file(d, CLUSTER_DIR "/node.pem");
    if (is_server && can_read_files)
        check_file(d, CLUSTER_DIR "/member.pem");
    if (is_server && can_read_files && access(CLUSTER_DIR "/etcd.env", F_OK) != 0) {
        buf_puts(&d->advice, RENEWAL_ADVICE); /* A renewal writes that file too. */
        doctor_report(d, DOCTOR_ERROR, CLUSTER_DIR "/etcd.env is missing, so etcd cannot start again");
    }

    doctor_repeat_alerts(d, "certificate");
    if (is_server)
        check_lifetimes(d, self.name);
    if (has_joined)
        check_ns_names(d, self.name);
}
