/* Loads the nftables rules for the virtual addresses into the kernel, and keeps them up to date.
 *
 * The table is loaded in one transaction if possible, and afterwards only the chains that have changed. If nft rejects
 * a transaction, it is divided until the parts succeed or the failing address is found. That is routine in a user
 * namespace, where a transaction is limited to about 300 rules.
 *
 * Without any NAT chain, the host answers an instance's packets with a reset, so lost rules are reloaded at once. A
 * table with `flags owner` would survive a flush, but `nft list ruleset` includes it, and a firewall file that is saved
 * that way fails to load. */
#include "virtual/loader.h"

#include <errno.h>
#include <inttypes.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/xalloc.h"
#include "client/cmdline/cmdline.h"
#include "platform/net/netlink.h"
#include "virtual/netfilter/ruleset.h"

#define TICK_MS     500
#define RETRY_MS    2000
#define PIECE_LINES 200  /* These fit into a transaction in a user namespace. */
#define SAVE_MS     5000 /* Waiting for the disk after every change would delay the next one. */

/* Prints an error unless the previous attempt has failed too. */
static void report(bool *has_failed, int rc, const struct err *e, const char *impact)
{
    if (rc != 0 && !*has_failed)
        cli_fail(CLI_REFUSED, "%s; %s", e->text, impact);
    *has_failed = rc != 0;
}

/* Loads the rules, if there are any, and empties the buffer. */
static int load(struct rule_loader *l, struct buf *rules, struct err *e)
{
    if (rules->len == 0)
        return 0;
    l->is_unsaved = true;
    int rc = netfilter_load(rules, e);
    buf_reset(rules);
    return rc;
}

/* Loads the change of one entry in as many transactions as its size needs. */
static void load_entry(struct rule_loader *l, struct virtual_entry *v)
{
    struct buf rules = {0}, piece = {0};
    struct err e = {.code = 0};
    int rc = 0;

    nftables_write_changes(l->table, v, 1, &rules);
    char *rest = (char *)(uintptr_t)buf_cstr(&rules);
    for (size_t n_lines = 1; rc == 0 && *rest != '\0'; n_lines++) {
        buf_printf(&piece, "%s\n", strsep(&rest, "\n"));
        if (n_lines % PIECE_LINES != 0 && *rest != '\0')
            continue;
        rc = load(l, &piece, &e);
        v->is_in_kernel |= rc == 0;
    }

    if (rc != 0 && !v->has_failed)
        cli_fail(CLI_REFUSED, "%s: %s; retrying", v->name, e.text);
    if (rc != 0)
        l->retry_ms = clock_mono_ms() + RETRY_MS;
    v->has_failed = rc != 0;
    v->is_changed = false;

    buf_fini(&rules);
    buf_fini(&piece);
}

static void mark_loaded(struct virtual_entry *first, size_t n)
{
    for (struct virtual_entry *v = first; v < first + n; v++) {
        if (v->is_changed) {
            v->is_in_kernel = true;
            v->has_failed = false;
            v->is_changed = false;
        }
    }
}

/* Loads the changes of `n` entries. Sets has_failed in those that nft rejects. */
static void load_changes(struct rule_loader *l, struct virtual_entry *first, size_t n)
{
    struct buf rules = {0};
    if (n == 1 && first->is_changed) {
        load_entry(l, first);
        return;
    }
    nftables_write_changes(l->table, first, n, &rules);
    int rc = load(l, &rules, NULL);
    buf_fini(&rules);
    if (rc == 0) {
        mark_loaded(first, n);
    } else {
        load_changes(l, first, n / 2);
        load_changes(l, first + n / 2, n - n / 2);
    }
}

/* Returns whether nft accepts a new table with only these entries. */
static bool is_acceptable(const struct virtual_table *t, struct virtual_entry *first, size_t n)
{
    struct virtual_table part = *t;
    struct buf rules = {0};
    part.entries = first;
    part.n = n;
    nftables_write_table(&part, &rules);
    bool is_accepted = netfilter_accepts(&rules);
    buf_fini(&rules);
    return is_accepted;
}

/* Appends shallow copies of the entries that nft accepts to `part`. */
static void add_acceptable(struct virtual_table *part, struct virtual_entry *first, size_t n)
{
    if (n > 0 && is_acceptable(part, first, n)) {
        memcpy(part->entries + part->n, first, n * sizeof(*first));
        part->n += n;
    } else if (n > 1) {
        add_acceptable(part, first, n / 2);
        add_acceptable(part, first + n / 2, n - n / 2);
    }
}

/* Replaces the kernel's table with `part` in one transaction, and marks the remaining entries as changed.
 * Another program may replace it again before the handle is read, so an empty chain with a new name identifies it. */
static int load_part(struct rule_loader *l, const struct virtual_table *part, struct err *e)
{
    struct virtual_table *t = l->table;
    struct buf rules = {0};
    char mark[32];
    snprintf(mark, sizeof(mark), "loaded_%" PRIu64, clock_wall_us());
    nftables_write_table(part, &rules);
    buf_printf(&rules, "add chain inet " NFTABLES_TABLE " %s\n", mark);
    int rc = load(l, &rules, e);
    buf_fini(&rules);
    if (rc == 0) {
        uint64_t handle = netfilter_table_handle();
        l->handle = netfilter_has_chain(mark) ? handle : 0;
    }
    for (struct virtual_entry *v = t->entries; rc == 0 && v < t->entries + t->n; v++) {
        v->is_in_kernel = part == t || virtual_find(part, &v->at) != NULL;
        v->is_changed = !v->is_in_kernel;
        v->has_failed &= v->is_changed;
    }
    return rc;
}

/* Replaces the table. An address has no rules for a moment unless it is in the first transaction, so that has as many
 * as possible. Returns 0, or ERR_UNAVAILABLE if nft rejects even a table without addresses. */
static int load_table(struct rule_loader *l, struct err *e)
{
    struct virtual_table *t = l->table;
    struct virtual_table part = *t;
    part.n = 0;
    int rc = load_part(l, t, e);
    if (rc != 0 && is_acceptable(t, t->entries, 0)) {
        part.entries = xcalloc(t->n, sizeof(*t->entries));
        add_acceptable(&part, t->entries, t->n);
        while ((rc = load_part(l, &part, e)) != 0 && part.n > 0)
            part.n /= 2;
        free(part.entries);
    }
    if (rc != 0)
        return rc;

    load_changes(l, t->entries, t->n);
    t->needs_full_load = false;
    l->has_new_routes = false;
    connections_move_untranslated(&l->connections, t);
    return 0;
}

static bool has_failed_entry(const struct virtual_table *t)
{
    for (size_t i = 0; i < t->n; i++)
        if (t->entries[i].has_failed)
            return true;
    return false;
}

/* Returns whether a new table may cure a failed entry. After a change of the routes, the map of source addresses may
 * still have a different one for a target that has returned. */
static bool has_curable_entry(const struct virtual_table *t)
{
    for (struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        bool is_too_large_to_try = v->n_targets > PIECE_LINES / 4;
        if (v->has_failed && (is_too_large_to_try || is_acceptable(t, v, 1)))
            return true;
    }
    return false;
}

/* Reviews the connections if a loaded change may concern them. */
static void review_connections(struct rule_loader *l, bool is_due)
{
    const struct virtual_table *t = l->table;
    for (const struct virtual_entry *v = t->entries; v < t->entries + t->n; v++)
        if (!v->has_failed)
            is_due |= v->has_lost_target || v->has_doubtful || v->has_replaced;
    if (is_due)
        connections_review(&l->connections, t);
    for (struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        if (!v->has_failed) {
            v->has_lost_target = false;
            v->has_doubtful = false;
            v->has_replaced = false;
        }
    }
}

void loader_apply(struct rule_loader *l)
{
    struct virtual_table *t = l->table;
    struct err e = {.code = 0};
    bool is_taking_over = l->is_inherited; /* The earlier process may have had suspects. */
    if (l->has_load_failed && clock_mono_ms() < l->retry_ms)
        return;
    t->needs_full_load |= l->is_inherited || netfilter_table_handle() != l->handle;
    l->is_inherited = false;
    if (!t->needs_full_load) {
        load_changes(l, t->entries, t->n);
        t->needs_full_load = l->has_new_routes && has_curable_entry(t);
    }
    int rc = t->needs_full_load ? load_table(l, &e) : 0;
    report(&l->has_load_failed, rc, &e, "the previous rules remain; retrying");
    if (rc == 0)
        review_connections(l, is_taking_over);
    else
        l->retry_ms = clock_mono_ms() + RETRY_MS;
}

static void save(struct rule_loader *l)
{
    struct buf rules = {0};
    struct err e = {.code = 0};
    nftables_write_table(l->table, &rules);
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
    l->routes_fd = netlink_subscribe(NETLINK_ROUTE, RTMGRP_IPV4_ROUTE | RTMGRP_IPV6_ROUTE);
    l->handle = netfilter_table_handle();
    l->is_inherited = l->handle != 0;
    if (file_read(l->path, &saved) == 0) {
        const char *text = buf_cstr(&saved);
        l->table->has_hooks = l->is_inherited && strstr(text, " hook ") != NULL;
        virtual_restore(l->table, (char *)saved.data);
    }
    buf_fini(&saved);
    virtual_inspect_host(l->table);
    l->table->needs_full_load = !l->is_inherited;
    if (l->is_inherited)
        return 0;
    return load_table(l, e);
}

uint64_t loader_tick(void *loader)
{
    struct rule_loader *l = loader;
    /* Only a missing table is urgent. Two processes would otherwise replace each other's table without a pause. */
    bool is_missing = netlink_discard(l->changes_fd) && netfilter_table_handle() == 0;
    if (!is_missing && clock_mono_ms() < l->tick_ms)
        return l->tick_ms;

    virtual_inspect_host(l->table);
    if (netlink_discard(l->routes_fd)) {
        l->has_new_routes = true;
        virtual_inspect_routes(l->table);
    }

    uint64_t handle = netfilter_table_handle();
    bool is_replaced = handle == 0 || handle != l->handle;
    if (is_replaced && !l->has_load_failed)
        cli_fail(CLI_OK, "the table inet " NFTABLES_TABLE " was deleted or replaced; loading it again");
    l->table->needs_full_load |= is_replaced;

    bool is_retry_due = has_failed_entry(l->table) && clock_mono_ms() >= l->retry_ms;
    for (size_t i = 0; is_retry_due && i < l->table->n; i++)
        l->table->entries[i].is_changed |= l->table->entries[i].has_failed;
    if (l->table->needs_full_load || is_retry_due)
        loader_apply(l);

    connections_tick(&l->connections, l->table);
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
    close(l->routes_fd);
}
