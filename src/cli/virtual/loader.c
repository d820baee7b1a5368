#include "cli/virtual/loader.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/xalloc.h"
#include "cli/cli.h"

#define TICK_MS  500
#define RETRY_MS 2000
#define SAVE_MS  5000 /* Waiting for the disk after every change would delay the next one. */

/* Prints an error unless the previous attempt has failed too. */
static void report(bool *has_failed, int rc, const struct err *e, const char *impact)
{
    if (rc != 0 && !*has_failed)
        cli_fail(CLI_REFUSED, "%s; %s", e->text, impact);
    *has_failed = rc != 0;
}

static void report_conntrack(struct rule_loader *l, int rc, const struct err *e)
{
    if (rc != 0)
        report(&l->has_conntrack_failed, rc, e, "connections to a dead host wait for their timeout");
}

/* Loads the whole table if that is needed, and otherwise the chains that have changed, if any. */
static int load(struct rule_loader *l, struct err *e)
{
    struct virtual_table *t = l->table;
    struct buf rules = {0};
    int rc = 0;
    t->needs_full_load |= l->is_inherited;
    l->is_inherited = false;
    if (t->needs_full_load)
        nftables_write_table(t, &rules);
    else
        nftables_write_changes(t, &rules);
    xbuf_check(&rules);
    if (rules.len > 0) {
        rc = netfilter_load(&rules, e);
        l->is_unsaved = true;
    }
    buf_fini(&rules);
    if (rc == 0 && t->needs_full_load) {
        l->handle = netfilter_table_handle();
        report_conntrack(l, netfilter_move_untranslated(t, e), e);
    }
    t->needs_full_load = rc != 0;
    return rc;
}

void loader_apply(struct rule_loader *l)
{
    struct virtual_table *t = l->table;
    struct err e = {.code = 0};
    if (clock_mono_ms() < l->retry_ms)
        return;
    bool is_partial = !t->needs_full_load;
    int rc = load(l, &e);
    if (rc != 0 && is_partial) /* The table may have been deleted. */
        rc = load(l, &e);
    report(&l->has_load_failed, rc, &e, "the previous rules remain; retrying");
    if (rc != 0) {
        l->retry_ms = clock_mono_ms() + RETRY_MS;
        return;
    }
    report_conntrack(l, netfilter_move_pending(t, &l->probes, &e), &e);
    for (size_t i = 0; i < t->n; i++) {
        t->entries[i].is_changed = false;
        t->entries[i].has_lost_target = false;
    }
}

static void save(struct rule_loader *l)
{
    struct buf rules = {0};
    struct err e = {.code = 0};
    nftables_write_table(l->table, &rules);
    xbuf_check(&rules);
    int rc = file_replace(l->path, rules.data, rules.len, 0666, FILE_SYNC);
    if (rc != 0)
        err_set(&e, rc, "cannot write %s: %s", l->path, strerror(errno));
    report(&l->has_save_failed, rc, &e, "a reboot would start with older rules; retrying");
    buf_fini(&rules);
    l->is_unsaved = rc != 0;
    l->save_ms = clock_mono_ms() + SAVE_MS;
}

int loader_start(struct rule_loader *l, struct err *e)
{
    struct buf saved = {0};
    l->changes_fd = netfilter_subscribe();
    l->handle = netfilter_table_handle();
    l->is_inherited = l->handle != 0;
    if (file_read(l->path, &saved) == 0) {
        const char *text = xbuf_cstr(&saved);
        l->table->has_hooks = l->is_inherited && strstr(text, " hook ") != NULL;
        virtual_restore(l->table, (char *)saved.data);
    }
    buf_fini(&saved);
    virtual_inspect_host(l->table);
    l->table->needs_full_load = !l->is_inherited;
    if (l->is_inherited)
        return 0;
    return load(l, e);
}

uint64_t loader_tick(void *loader)
{
    struct rule_loader *l = loader;
    /* Only a missing table is urgent. Two processes would otherwise replace each other's table without a pause. */
    bool is_missing = netfilter_has_changed(l->changes_fd) && netfilter_table_handle() == 0;
    if (!is_missing && clock_mono_ms() < l->tick_ms)
        return l->tick_ms;
    virtual_inspect_host(l->table);
    uint64_t handle = netfilter_table_handle();
    bool is_replaced = handle == 0 || handle != l->handle;
    if (is_replaced && !l->has_load_failed)
        cli_fail(CLI_OK, "the table inet " NFTABLES_TABLE " was deleted or replaced; loading it again");
    l->table->needs_full_load |= is_replaced;
    if (l->table->needs_full_load)
        loader_apply(l);
    netfilter_reset_dead(l->table, &l->probes);
    if (l->is_unsaved && clock_mono_ms() >= l->save_ms)
        save(l);
    l->tick_ms = clock_mono_ms() + TICK_MS;
    return l->tick_ms;
}

void loader_stop(struct rule_loader *l, bool removes_rules)
{
    struct buf rules = {0};
    struct err e = {.code = 0};
    if (l->is_unsaved)
        save(l);
    buf_puts(&rules, "add table inet " NFTABLES_TABLE "\ndelete table inet " NFTABLES_TABLE "\n");
    if (removes_rules && netfilter_load(&rules, &e) != 0)
        cli_fail(CLI_REFUSED, "%s; the rules remain", e.text);
    buf_fini(&rules);
    close(l->changes_fd);
}
