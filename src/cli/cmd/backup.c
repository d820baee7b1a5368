/* rollcall backup: exports all instances, overrides, stored tokens and shared settings, with the registry ID and time.
 *
 * The previous backup is kept if the export fails. It is also kept if no instance is registered, because that suggests
 * a server that has lost its data and needs that backup. That of another registry is copied first. A new backup that
 * cannot be restored in full is kept, because its other records are newer.
 *
 * If no server is in contact with etcd, the command fails. A rescue may need what they still have, so it writes that
 * all the same, but marks it as stale, and replaces no good backup with it.
 *
 * A backup contains secrets, so unlike an export it takes no mode or owner from the file that it replaces, which
 * another user may have created. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/io/trust.h"
#include "base/text/ascii.h"
#include "base/writer.h"
#include "cli/backup/private_settings.h"
#include "cli/backup/rotation.h"
#include "cli/backup/source.h"
#include "cli/cmd/table.h"
#include "cli/export/export.h"
#include "cli/overrides.h"
#include "cli/import/registrar.h"
#include "client/server_info.h"
#include "client/signals.h"
#include "control/servicefile/file.h"

#define REGISTRY_MEMBER   "\"registry\": \""
#define NO_CURRENT_SERVER "no server could catch up with etcd"

struct backup {
    struct export export;
    const char *directory; /* with --rotate; otherwise NULL */
    char path[PATH_MAX];   /* holds export.path if that is not the operand */
    bool is_stale;
};

const struct arg_row backup_options[] = {
    {1, 0, "rotate", NULL, "add a dated backup to a directory, and delete old ones there"},
    {0, 0, NULL, NULL, NULL},
};

static void write_override(struct override o, struct buf *out)
{
    struct json j = json_begin(out, false);
    struct writer w = writer_json(&j);
    bool has_reason = o.has_reason;
    o.has_reason = false; /* The writer would not preserve its bytes. */
    writer_open_map(&w, NULL);
    override_write_fields(&w, &o);
    override_write_origin(&w, &o);
    if (has_reason) {
        buf_puts(out, ",\"reason\":");
        buf_json_bytes(out, o.reason);
    }
    writer_close_map(&w);
}

/* Appends a member with one override per line, unless there is none. */
static void write_overrides(const char *name, const struct override_list *overrides, struct buf *out)
{
    if (overrides->n == 0)
        return;
    buf_printf(out, ",\n \"%s\": [", name);
    for (size_t i = 0; i < overrides->n; i++) {
        buf_puts(out, i > 0 ? ",\n  " : "\n  ");
        write_override(overrides->items[i], out);
    }
    buf_puts(out, "\n ]");
}

/* Writes the JSON members that precede the services: the description of the backup, and any overrides, tokens and
 * shared settings. Sets *has_private if there is one of the last two. Returns 0 or an error. */
static int write_head(struct client *c, const struct server_info *info, bool is_stale, struct buf *out,
                      bool *has_private, struct err *e)
{
    char when[CLOCK_TEXT_MAX];
    struct override_list overrides, drains;
    int rc = overrides_fetch(c, &overrides, e);
    if (rc == 0)
        rc = overrides_fetch_drains(c, &drains, e);
    if (rc != 0) {
        free(overrides.items);
        return rc;
    }

    buf_printf(out, "\"backup\": {\"version\": %d, " REGISTRY_MEMBER "%s\", \"time\": \"%s\"%s}", BACKUP_VERSION,
               info->registry_id, clock_format(clock_wall_us(), CLOCK_ISO, when), is_stale ? ", \"stale\": true" : "");
    write_overrides("overrides", &overrides, out);
    write_overrides("drains", &drains, out);
    free(overrides.items);
    free(drains.items);

    size_t public_len = out->len;
    rc = private_settings_save(c, out, e);
    if (rc != 0)
        return rc;
    *has_private = out->len > public_len;
    buf_cstr(out); /* terminates the data */
    return 0;
}

static const char *label_of(const struct export *x)
{
    return x->path != NULL ? x->path : "standard output";
}

/* Reads the new backup as `restore` would. The file is mapped instead of copied, because the server usually shares this
 * host's memory. Prints any error and returns an exit status. */
static int read_back(const struct export *x, int fd)
{
    struct registrar r = {.cli = x->cli, .label = label_of(x), .is_restore = true, .is_read_back = true};
    size_t len = (size_t)lseek(fd, 0, SEEK_END);
    void *text = mmap(NULL, len, PROT_READ, MAP_PRIVATE, fd, 0);
    if (text == MAP_FAILED)
        return cli_fail(CLI_REFUSED, "the backup was written, but cannot be read back: %s", strerror(errno));
    int status = registrar_parse(&r, text, len, NULL);
    registrar_fini(&r);
    munmap(text, len);
    if (status != CLI_OK)
        return cli_fail(status, "the backup was written, but `rollcall restore` would reject it");
    if (r.n_invalid > 0)
        return cli_fail(CLI_REFUSED, "the backup was written, but `rollcall restore` would skip %zu record%s",
                        r.n_invalid, r.n_invalid == 1 ? "" : "s");
    return CLI_OK;
}

/* Copies the file at `path` to PATH.REGISTRY if it is the backup of another registry, which may have been lost. */
static int keep_other_registry(const char *path, const char *registry_id, struct err *e)
{
    char head[128], old_id[BACKUP_TEXT_MAX], kept[PATH_MAX + BACKUP_TEXT_MAX];
    struct stat st;
    if (stat(path, &st) != 0 || !S_ISREG(st.st_mode) || file_read_start(path, 0, head, sizeof(head)) < 0)
        return 0;
    const char *member = strstr(head, REGISTRY_MEMBER);
    if (member == NULL || sscanf(member, REGISTRY_MEMBER "%31[0-9a-f-]", old_id) != 1 ||
        strcmp(old_id, registry_id) == 0)
        return 0;

    struct buf text = {0};
    int rc = 0;
    snprintf(kept, sizeof(kept), "%s.%s", path, old_id);
    if (file_read(path, &text) != 0 || file_replace(kept, text.data, text.len, 0600, FILE_SYNC) != 0)
        rc =
            err_set(e, ERR_UNAVAILABLE, "cannot keep the backup of another store as %.150s: %s", kept, strerror(errno));
    else
        cli_fail(CLI_OK, "%s is from another store, and is kept as %s", path, kept);
    buf_fini(&text);
    return rc;
}

/* Stale data must not replace a file, which may be newer. Returns 0 or an error. */
static int avoid_existing_file(struct backup *b, struct err *e)
{
    struct stat st;
    if (stat(b->export.path, &st) != 0 || !S_ISREG(st.st_mode))
        return 0;
    if (snprintf(b->path, sizeof(b->path), "%s" STALE_SUFFIX, b->export.path) >= (int)sizeof(b->path))
        return err_set(e, ERR_UNAVAILABLE, "the name of the file is too long");
    b->export.path = b->path;
    return 0;
}

/* Decides to which file the backup goes, and saves what that must not replace. Returns 0 or an error. */
static int prepare_file(struct backup *b, const struct server_info *info, struct err *e)
{
    if (b->directory != NULL) {
        b->export.path = b->path;
        return rotation_begin(b->directory, info->registry_id, b->is_stale, b->path, e);
    }
    if (b->export.path == NULL)
        return 0;
    int rc = b->is_stale ? avoid_existing_file(b, e) : 0;
    if (rc == 0 && info->instances > 0)
        rc = keep_other_registry(b->export.path, info->registry_id, e);
    return rc;
}

/* Reads the registry over an open connection, and writes it. Returns 0 or an error. */
static int write_backup(struct backup *b, struct client *c, enum export_outcome *outcome, struct err *e)
{
    struct export *x = &b->export;
    struct server_info info;
    struct buf head = {0};
    bool has_private = false;
    int rc = server_info_read(c, &info, e);
    if (rc != 0)
        return rc;
    info.registry_id[strspn(info.registry_id, "0123456789abcdef-")] = '\0';

    rc = write_head(c, &info, b->is_stale, &head, &has_private, e);
    if (rc == 0)
        rc = prepare_file(b, &info, e);
    if (rc == 0) {
        x->options.backup = buf_cstr(&head);
        bool replaces_file = x->path != NULL && access(x->path, F_OK) == 0;
        x->requires_instances = replaces_file || !has_private;
        x->expected = info.instances;
        rc = export_write(x, c, outcome, e);
    }
    buf_fini(&x->last_warnings);
    buf_fini(&head);
    return rc;
}

/* A server that greets the client may still fail to send it the registry, as over a path that loses large packets. */
static int write_from_best_server(struct backup *b, enum export_outcome *outcome, struct err *e)
{
    struct backup_source source;
    struct client *c = &source.tour.client;
    int rc;
    backup_source_init(&source, &b->export.cli->client);
    while ((rc = backup_source_next(&source, e)) == 0) {
        b->is_stale = source.is_stale;
        rc = write_backup(b, c, outcome, e);
        bool has_lost_server = rc == ERR_IO && c->fd < 0;
        if (!has_lost_server || source.is_stale)
            break;
    }
    client_close(c);
    return rc;
}

/* Checks the new backup, and deletes the old ones that it supersedes. Returns an exit status. */
static int finish(const struct backup *b, enum export_outcome outcome, int fd)
{
    struct err e = {.code = 0};
    if (outcome == EXPORT_TOO_FEW && b->is_stale)
        return cli_fail(CLI_REFUSED, NO_CURRENT_SERVER ", so the registry may not be empty");
    if (outcome == EXPORT_TOO_FEW)
        return CLI_TOO_FEW;

    int status = read_back(&b->export, fd);
    if (status == CLI_OK && b->directory != NULL && rotation_prune(b->directory, b->path, &e) != 0)
        status = cli_fail_err(&e);
    if (b->is_stale)
        return cli_fail(CLI_REFUSED,
                        NO_CURRENT_SERVER ", so the backup may lack the latest changes; it is marked as "
                                          "stale, and was written to %s",
                        label_of(&b->export));
    return status;
}

/* A host without an admin token is not meant to take backups. A token that the server rejects is a fault. */
static bool lacks_admin_token(const struct err *e)
{
    bool is_rejected = ascii_has_prefix(e->text, "NOAUTH invalid");
    return !is_rejected && (ascii_has_prefix(e->text, "NOAUTH") || ascii_has_prefix(e->text, "NOPERM"));
}

int cli_cmd_backup(struct cli *cli, struct args *a)
{
    bool rotates = false;
    while (cli_next_option(cli, a) != NULL)
        rotates = true;
    int status = cli_check_operands(cli, a, 1, 1);
    if (status != CLI_OK)
        return status;

    int fd = -1;
    const char *target = a->operands[0];
    struct backup b = {.export = {.cli = cli, .format = &format_services, .path = target, .written_fd = &fd},
                       .directory = rotates ? target : NULL};
    struct err e = {.code = 0};
    if (strcmp(target, "-") == 0) {
        if (rotates)
            return cli_usage(cli, "--rotate needs a directory, not standard output");
        if (file_protect_stdout(&e) != 0)
            return cli_fail(CLI_REFUSED, "%s", e.text);
        b.export.path = NULL;
    } else {
        /* The directory or the copy of the old file would come first. */
        if (trust_resolve(target, TRUST_OWN_LINKS, b.path, &e) != 0)
            return cli_fail_err(&e);
        cli->client.interrupt_fd = signals_block(); /* A signal would leave a partial temporary file behind. */
    }

    enum export_outcome outcome = EXPORT_WRITTEN;
    cli_connect_as_operator(cli);
    int rc = write_from_best_server(&b, &outcome, &e);

    if (rc != 0 && rotates && lacks_admin_token(&e))
        status = cli_fail(CLI_TOO_FEW, "no backup written, because that needs an admin token: %s", e.text);
    else if (rc != 0 && rotation_has_hit_limit())
        status = cli_fail(CLI_REFUSED, "no backup written, because the disk of %s is nearly full", b.directory);
    else if (rc != 0)
        status = cli_fail_err(&e);
    else
        status = finish(&b, outcome, fd);
    if (fd >= 0)
        close(fd);
    return status;
}
