/* Checks for `rollcall doctor` whether the cluster's TLS certificates are missing, have expired or expire too early. */
#include "cli/doctor/doctor.h"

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

/* `node` is an item of INFO cluster. */
static bool expires_before_ca(const struct doctor *d, const char *node)
{
    char address[INFO_ITEM_TEXT_MAX], own[INFO_ITEM_TEXT_MAX], ca[INFO_ITEM_TEXT_MAX];
    struct client_options options = d->cli->client;
    struct buf info = {0};
    struct client c;
    struct err e;
    options.server = info_item_text(node, "address", address);
    client_init(&c, &options);
    bool has_info = info_item_number(node, "live") && doctor_fetch_info(&c, &info, &e) == 0;
    client_close(&c);

    find_expiry(buf_cstr(&info), "etcd client certificate", own);
    find_expiry(buf_cstr(&info), "etcd CA certificate", ca);
    buf_fini(&info);
    return has_info && own[0] != '\0' && strcmp(own, ca) < 0;
}

/* Warns of certificates that end before the CA, because a renewal makes them last as long. */
static void check_lifetimes(struct doctor *d, const char *own_name)
{
    char node[DOCTOR_LISTEN_MAX], name[INFO_ITEM_TEXT_MAX];
    bool has_ca_key = doctor_can_access(d, CLUSTER_DIR "/ca-key.pem", F_OK);

    for (unsigned i = 0; server_info_row(buf_cstr(&d->info), "node", i, node, sizeof(node)); i++) {
        if (!expires_before_ca(d, node))
            continue;
        info_item_text(node, "name", name);
        if (has_ca_key && strcmp(name, own_name) == 0)
            buf_puts(&d->advice, "sudo rollcall cluster renew\n");
        else
            buf_printf(&d->advice, "sudo rollcall cluster renew %s | ssh %s sudo rollcall cluster join\n", name, name);
    }
    if (d->advice.len > 0)
        doctor_report(d, DOCTOR_WARNING,
                      "some certificates expire before the cluster's CA, and no host can register then; to make them "
                      "last as long, run this %s",
                      has_ca_key ? "here" : "on the server that has the CA key");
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
    bool runs_node = doctor_read_identity(d, &self) && strcmp(self.role, "host") != 0;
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
}
