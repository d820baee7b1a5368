/* rollcall restore: registers the instances of a backup that the registry has lost.
 *
 * Registered instances are left unchanged, because they are newer than the backup. The others are registered as by
 * `import`, except that an invalid record is skipped. If the registry ID still matches the backup, no data was lost:
 * the missing instances were deregistered or have expired. They are listed, but restored only with --deregistered.
 * So are those of an agent that is connected, because it knows better. Overrides, host drains, tokens and shared
 * settings follow the same rules.
 *
 * Static instances are only listed too. A copy would be permanent, and would outlive the file or key that defined it,
 * and the address of a lost server.
 *
 * An instance that registers between the comparison and the restore is overwritten with the backup's spec until it
 * registers again. */
#include <stdlib.h>
#include <string.h>

#include "base/writer.h"
#include "base/xalloc.h"
#include "cli/backup/private_settings.h"
#include "cli/cmd/table.h"
#include "cli/export/catalog.h"
#include "cli/json.h"
#include "cli/overrides.h"
#include "cli/import/registrar.h"
#include "client/server_info.h"

#define LISTED_MAX 20 /* skipped instances listed in text output; JSON output lists all */

enum { KEY_DRY_RUN = 1, KEY_DEREGISTERED, KEY_FORCE };

const struct arg_row restore_options[] = {
    {KEY_DRY_RUN, 'n', "dry-run", NULL, "show what would be restored without changing anything"},
    {KEY_DEREGISTERED, 0, "deregistered", NULL,
     "also restore deregistered and expired instances, and those of the server's files"},
    {KEY_FORCE, 0, "force", NULL, "accept shared settings that let clients without a token write"},
    {0, 0, NULL, NULL, NULL},
};

struct restore {
    struct registrar registrar;
    struct service_file_item **sorted; /* the file's items, sorted by service_file_compare */
    size_t n_present;
    struct service_file skipped; /* deregistered instances that will not be restored */
    struct service_file skipped_static;
    size_t n_overrides_present;
    struct override_list skipped_overrides; /* reset after the backup */
    struct private_restore private;
    bool is_dry_run, is_forced, includes_deregistered, is_same_registry;
};

/* ── comparison with the registry ── */

static int compare(const void *a, const void *b)
{
    return service_file_compare(*(struct service_file_item *const *)a, *(struct service_file_item *const *)b);
}

static bool accept_all(void *arg, const struct catalog_instance *i)
{
    return true;
}

/* Called for each registered service. Counts the backup's items that are already registered, and marks them for
 * select_items by setting their line number to 0. Always returns 0. */
static int mark_present(void *arg, const struct catalog_service *s, struct err *e)
{
    struct restore *r = arg;
    struct service_file_item key;
    struct service_file_item *key_ptr = &key;
    strcpy(key.service, s->folded);
    for (size_t i = 0; i < s->n; i++) {
        key.spec = s->instances[i].spec;
        struct service_file_item **found =
            bsearch(&key_ptr, r->sorted, r->registrar.file.n, sizeof(*r->sorted), compare);
        if (found != NULL) {
            r->n_present++;
            (*found)->line = 0;
        }
    }
    return 0;
}

/* `hosts` is the reply to HOSTS. The ID of an agent's instance ends with a hyphen and the agent's suffix. */
static bool is_of_listed_agent(const struct service_file_item *item, const struct reply *hosts)
{
    const char *hyphen = strrchr(item->spec->id, '-');
    for (size_t i = 0; hyphen != NULL && item->spec->lease_ms != 0 && i < hosts->n; i++)
        if (strcmp(reply_field_text(&hosts->items[i], "agent", ""), hyphen + 1) == 0)
            return true;
    return false;
}

/* Keeps only the items to restore in the registrar's file. Frees those already registered, which have line number 0.
 * Those that were deregistered move to `skipped`, and static ones to `skipped_static`, unless --deregistered is
 * given. */
static void select_items(struct restore *r)
{
    struct service_file *file = &r->registrar.file;
    service_file_drop_marked(file);
    r->skipped.items = xcalloc(file->n, sizeof(*file->items));
    r->skipped_static.items = xcalloc(file->n, sizeof(*file->items));
    if (r->includes_deregistered)
        return;

    struct reply hosts = {.type = REPLY_NULL};
    size_t n_selected = 0;
    if (!r->is_same_registry)
        cli_fetch_optional(r->registrar.cli, "HOSTS", NULL, &hosts);
    for (size_t i = 0; i < file->n; i++)
        if (r->is_same_registry || is_of_listed_agent(&file->items[i], &hosts))
            r->skipped.items[r->skipped.n++] = file->items[i];
        else if (file->items[i].is_static)
            r->skipped_static.items[r->skipped_static.n++] = file->items[i];
        else
            file->items[n_selected++] = file->items[i];
    file->n = n_selected;
    reply_fini(&hosts);
}

/* Fetches the server's overrides, and keeps only those to restore in the registrar's file. Those already set are
 * counted and dropped. If the backup is of this registry, the others were reset and move to skipped_overrides, unless
 * --deregistered is given. Returns 0 or an error. */
static int select_overrides(struct restore *r, struct client *c, struct err *e)
{
    struct service_file *file = &r->registrar.file;
    struct override_list *skipped = &r->skipped_overrides;
    struct override_list present;
    if (file->n_overrides == 0)
        return 0;

    skipped->items = xcalloc(file->n_overrides, sizeof(*skipped->items));
    int rc = overrides_fetch(c, &present, e);
    if (rc != 0)
        return rc;

    bool should_skip = r->is_same_registry && !r->includes_deregistered;
    size_t n_selected = 0;
    for (size_t i = 0; i < file->n_overrides; i++) {
        const struct override o = file->overrides[i];
        if (bsearch(&o, present.items, present.n, sizeof(o), override_compare) != NULL)
            r->n_overrides_present++;
        else if (should_skip)
            skipped->items[skipped->n++] = o;
        else
            file->overrides[n_selected++] = o;
    }
    file->n_overrides = n_selected;

    free(present.items);
    return 0;
}

/* Reads the registry, and reduces the backup's instances and overrides to those to restore. The others are counted as
 * present or listed as skipped. Changes nothing on the server. Prints any error and returns an exit status. */
static int compare_with_registry(struct restore *r, struct client *c)
{
    const struct catalog_reader reader = {.filter = accept_all, .on_service = mark_present, .arg = r};
    struct service_file *file = &r->registrar.file;
    struct server_info info = {.registry_id = ""};
    struct err e = {.code = 0};
    int rc = server_info_read(c, &info, &e);
    /* If the server reports no registry ID, assume a match, so that deregistered instances are not revived. */
    r->is_same_registry = info.registry_id[0] == '\0' || strcmp(info.registry_id, file->backup.registry) == 0;

    r->sorted = xcalloc(file->n, sizeof(struct service_file_item *));
    for (size_t i = 0; i < file->n; i++)
        r->sorted[i] = &file->items[i];
    qsort(r->sorted, file->n, sizeof(*r->sorted), compare);

    if (rc == 0)
        rc = catalog_read(c, NULL, 0, &reader, &e);
    if (rc == 0)
        rc = select_overrides(r, c, &e);
    if (rc != 0)
        return cli_fail_err(&e);
    select_items(r);
    return CLI_OK;
}

/* ── output ── */

/* Returns how many overrides were set, or would be. */
static size_t count_restored_overrides(const struct restore *r)
{
    return r->is_dry_run ? r->registrar.file.n_overrides : r->registrar.n_overrides_set;
}

/* Writes a JSON line for each override that is not restored because it was reset after the backup. */
static void write_skipped_overrides_json(const struct override_list *skipped, struct buf *out)
{
    for (size_t i = 0; i < skipped->n; i++) {
        struct json j = json_line(out);
        struct writer w = writer_json(&j);
        json_text(&j, "event", "override_reset");
        override_write_fields(&w, &skipped->items[i]);
        json_line_end(&j);
    }
}

/* Writes how many overrides were already set and how many are restored, and lists the first skipped ones. Writes
 * nothing if the backup has none. */
static void write_overrides_text(const struct restore *r, struct buf *out)
{
    const struct override_list *skipped = &r->skipped_overrides;
    if (r->n_overrides_present + r->registrar.file.n_overrides + skipped->n == 0)
        return;
    buf_printf(out, "overrides, drains and shares: %zu already set, %zu %s\n", r->n_overrides_present,
               count_restored_overrides(r), r->is_dry_run ? "would be restored" : "restored");
    if (skipped->n == 0)
        return;
    buf_printf(out, "skipped %zu removed after the backup (use --deregistered to restore):\n", skipped->n);
    for (size_t i = 0; i < skipped->n && i < LISTED_MAX; i++) {
        buf_puts(out, "  ");
        override_print_target(&skipped->items[i], out);
        buf_putc(out, '\n');
    }
    if (skipped->n > LISTED_MAX)
        buf_printf(out, "  and %zu more; --json lists all\n", skipped->n - LISTED_MAX);
}

static void write_skipped_json(const struct service_file *skipped, const char *event, struct buf *out)
{
    for (size_t i = 0; i < skipped->n; i++) {
        struct json j = json_line(out);
        json_text(&j, "event", event);
        json_text(&j, "service", skipped->items[i].service);
        json_text(&j, "id", skipped->items[i].spec->id);
        json_line_end(&j);
    }
}

/* Writes a JSON line for each skipped instance and override, and then one with the totals. */
static void write_json(const struct restore *r, struct buf *out)
{
    const struct registrar *g = &r->registrar;
    buf_append(out, r->private.report.data, r->private.report.len);
    write_skipped_json(&r->skipped, "deregistered", out);
    write_skipped_json(&r->skipped_static, "static", out);
    write_skipped_overrides_json(&r->skipped_overrides, out);

    struct json j = json_line(out);
    json_text(&j, "event", r->is_dry_run ? "checked" : "restored");
    json_text(&j, "file", g->label);
    json_text(&j, "time", g->file.backup.time);
    if (g->file.backup.is_stale)
        json_bool(&j, "stale", true);
    json_text(&j, "registry", r->is_same_registry ? "same" : "new");
    json_int(&j, "present", (int64_t)r->n_present);
    json_int(&j, "registered", (int64_t)(r->is_dry_run ? g->file.n : g->n_registered));
    json_int(&j, "leased", (int64_t)g->n_leased);
    json_int(&j, "deregistered", (int64_t)r->skipped.n);
    json_int(&j, "static", (int64_t)r->skipped_static.n);
    json_int(&j, "overrides_present", (int64_t)r->n_overrides_present);
    json_int(&j, "overrides_restored", (int64_t)count_restored_overrides(r));
    json_int(&j, "overrides_reset", (int64_t)r->skipped_overrides.n);
    json_int(&j, "refused", (int64_t)(g->n_refused + g->n_invalid + g->n_undrained + r->private.n_refused));
    json_line_end(&j);
}

static void write_skipped(const struct service_file *skipped, const char *reason, struct buf *out)
{
    if (skipped->n == 0)
        return;
    buf_printf(out, "skipped %zu instance%s %s (use --deregistered to restore):\n", skipped->n,
               skipped->n == 1 ? "" : "s", reason);
    for (size_t i = 0; i < skipped->n && i < LISTED_MAX; i++)
        buf_printf(out, "  %s %s\n", skipped->items[i].service, skipped->items[i].spec->id);
    if (skipped->n > LISTED_MAX)
        buf_printf(out, "  and %zu more; --json lists all\n", skipped->n - LISTED_MAX);
}

static void write_text(const struct restore *r, struct buf *out)
{
    const struct registrar *g = &r->registrar;
    size_t n = r->is_dry_run ? g->file.n : g->n_registered;
    buf_printf(out, "backup from %s, %s\n", g->file.backup.time,
               r->is_same_registry ? "taken from this registry" : "taken from a different or reinitialized registry");
    if (g->file.backup.is_stale)
        buf_puts(out, "it is stale: its server had lost etcd, so its data may be older than that\n");
    buf_printf(out, "%zu instance%s already registered\n", r->n_present, r->n_present == 1 ? " is" : "s are");
    const char *verb = r->is_dry_run ? "would register" : "registered";
    bool has_skipped_all = g->file.n == 0 && r->skipped.n + r->skipped_static.n > 0;
    if (!has_skipped_all)
        buf_printf(out, "%s %zu instance%s\n", verb, n, n == 1 ? "" : "s");
    if (g->n_leased > 0)
        buf_printf(out, "%zu of these instances will expire unless their leases are renewed\n", g->n_leased);
    write_skipped(&r->skipped, "deregistered or expired after the backup", out);
    write_skipped(&r->skipped_static, "that only the old server's service files or etcd imports defined", out);
    write_overrides_text(r, out);
    buf_append(out, r->private.report.data, r->private.report.len);
}

/* Prints the summary. Returns CLI_REFUSED if the server rejected anything or the output fails, and otherwise CLI_OK. */
static int print_result(const struct restore *r)
{
    struct buf out = {0};
    if (r->registrar.cli->is_json)
        write_json(r, &out);
    else
        write_text(r, &out);
    int status = cli_print(&out);
    int refused = registrar_end(&r->registrar);
    if (r->private.n_refused > 0)
        return CLI_REFUSED;
    return refused != CLI_OK ? refused : status;
}

/* ── command ── */

/* Comes before the instances, so that their clients can renew them and the service defaults apply to them. */
static int restore_private(struct restore *r, struct client *c)
{
    r->private = (struct private_restore){.cli = r->registrar.cli,
                                          .file = &r->registrar.file,
                                          .is_dry_run = r->is_dry_run,
                                          .is_forced = r->is_forced,
                                          .skips_missing = r->is_same_registry && !r->includes_deregistered};
    int status = private_settings_restore(&r->private, c);
    return status;
}

/* Compares the loaded backup with the registry and, unless this is a dry run, registers what is missing. Prints a
 * summary if the comparison succeeded. Rejects a file that is not a backup. Returns the exit status. */
static int restore(struct restore *r)
{
    struct client c;
    if (r->registrar.file.backup.registry[0] == '\0')
        return cli_fail(CLI_REFUSED,
                        "%s was not created by `rollcall backup`; use `rollcall import` to register its instances",
                        r->registrar.label);

    cli_connect_as_operator(r->registrar.cli);
    int status = cli_open(r->registrar.cli, &c);
    if (status != CLI_OK)
        return status;

    status = compare_with_registry(r, &c);
    if (status == CLI_OK)
        status = restore_private(r, &c);
    if (status == CLI_OK && !r->is_dry_run)
        status = registrar_run(&r->registrar, &c);
    client_close(&c);

    bool has_compared = r->skipped.items != NULL;
    if (!has_compared)
        return status;
    int print_status = print_result(r);
    return status != CLI_OK ? status : print_status;
}

int cli_cmd_restore(struct cli *cli, struct args *a)
{
    struct restore r = {.registrar = {.cli = cli, .is_restore = true}};
    const struct arg_row *row;
    while ((row = cli_next_option(cli, a)) != NULL) {
        r.is_dry_run |= row->key == KEY_DRY_RUN;
        r.is_forced |= row->key == KEY_FORCE;
        r.includes_deregistered |= row->key == KEY_DEREGISTERED;
    }
    if (cli_check_operands(cli, a, 1, 1) != CLI_OK)
        return CLI_USAGE;

    int status = registrar_read(&r.registrar, a->operands[0], NULL);
    if (status == CLI_OK)
        status = restore(&r);

    buf_fini(&r.private.report);
    free(r.sorted);
    free(r.skipped_overrides.items);
    service_file_fini(&r.skipped);
    service_file_fini(&r.skipped_static);
    registrar_fini(&r.registrar);
    return status;
}
