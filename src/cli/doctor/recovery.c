/* Checks what a recovery needs: recent backups, a server that still has its address, and a completed restore. */
#include "cli/doctor/doctor.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/minmax.h"
#include "cli/backup/rotation.h"
#include "platform/net/socket_address.h"

#define ENABLED_TIMER "/etc/systemd/system/timers.target.wants/rollcall-backup.timer"
#define DAY_S         (24 * 3600)
#define OVERDUE_DAYS  3

/* A node of an application host has no admin token, and so takes no backups. */
static bool should_have_backups(struct doctor *d)
{
    struct cluster_identity self;
    bool has_data = d->is_server_local && server_info_number(buf_cstr(&d->info), "instances") > 0;
    bool is_mere_node = doctor_read_identity(d, &self) && strcmp(self.role, "server") != 0;
    return has_data && !is_mere_node && !doctor_is_dev(d);
}

void doctor_backup(struct doctor *d)
{
    char path[PATH_MAX];
    struct stat link;
    snprintf(path, sizeof(path), "%s" ENABLED_TIMER, d->root);
    if (!should_have_backups(d) || lstat(path, &link) != 0)
        return;

    snprintf(path, sizeof(path), "%s" ROTATION_DIR, d->root);
    if (access(path, F_OK) == 0 && access(path, R_OK) != 0)
        return; /* Only root can list the backups. */
    long days = (long)(time(NULL) - MAX(link.st_mtime, rotation_newest(path))) / DAY_S;
    if (days < OVERDUE_DAYS)
        return;

    buf_puts(&d->advice, "# Then: sudo systemctl start rollcall-backup; sudo journalctl -u rollcall-backup -n 10\n"
                         "If the server needs a token, set [client] token_file in client.conf to an admin's.\n");
    doctor_report(d, DOCTOR_WARNING, "rollcall-backup.timer has written no backup to %s for %ld days", ROTATION_DIR,
                  days);
}

static void check_own_address(struct doctor *d)
{
    char text[DOCTOR_FILE_MAX];
    struct cluster_identity self;
    struct ip_endpoint at;
    if (d->root[0] != '\0' || !doctor_read_identity(d, &self) || strcmp(self.role, "server") != 0)
        return;
    snprintf(text, sizeof(text), strchr(self.address, ':') != NULL ? "[%s]:53" : "%s:53", self.address);
    if (!ip_endpoint_parse(text, &at) || !socket_address_is_missing(socket_address_of(at.is_v6, at.address, 0)))
        return;

    doctor_read(d, CLUSTER_DIR "/servers", text);
    bool is_only_server = strchr(text, '\n') == strrchr(text, '\n');
    buf_printf(&d->advice, "# Then: sudo rollcall cluster init\nIf its new address is to stay, this command %s.\n",
               is_only_server ? "moves the cluster there, with all its data" : "names the steps");
    doctor_report(d, DOCTOR_ERROR, "this host no longer has the address %s of the server %s", self.address, self.name);
}

void doctor_cluster(struct doctor *d)
{
    check_own_address(d);
    if (!doctor_can_access(d, CLUSTER_DIR "/restoring", F_OK))
        return;
    buf_puts(&d->advice, "Unless it is still running, repeat the command.\n");
    doctor_report(d, DOCTOR_ERROR, "`rollcall cluster init --restore` has not finished, so other hosts get no DNS");
}
