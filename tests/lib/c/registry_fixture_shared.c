/* Cluster-mode commands of the registry fixture; see registry_fixture.h. No other nodes actually run: the script
 * supplies their writes and replies. A write gets the registry's next revision unless the script specifies one. */
#include "tests/lib/c/registry_fixture_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/must.h"
#include "base/text/cstr.h"

#define OWNER_LEASE_MS 30000 /* Lease duration that another node reports for a proxied renewal. */

static struct node_info *find_owner(struct registry_fixture *w, const char *name)
{
    static const char *const names[REGISTRY_FIXTURE_OWNERS] = {"north", "south", "east", "west"};
    for (size_t i = 0; name != NULL && i < REGISTRY_FIXTURE_OWNERS; i++) {
        if (strcmp(names[i], name) != 0)
            continue;
        w->owners[i].name = names[i];
        return &w->owners[i];
    }
    must(name == NULL);
    return NULL;
}

void script_print_shared_op(struct registry_fixture *w, const struct store_op *op)
{
    if (op->kind == STORE_PROXY)
        buf_printf(&w->out, " %s to %s",
                   op->report.status == CHECK_NONE ? "renewal" : check_status_name(op->report.status),
                   op->remote_owner->name);
    if (op->kind == STORE_PROXY || op->kind == STORE_SYNC)
        return;
    if (op->kind == STORE_DELETE)
        buf_printf(&w->out, " %s", change_kind_name((enum change_kind)op->reason));
    must((op->spec != NULL) == (op->kind != STORE_DELETE));
    buf_printf(&w->out, "%s%s%s%s, base %" PRIu64, op->drains ? " (draining)" : "", op->has_passed ? ", passed" : "",
               op->remote_owner != NULL ? ", of " : "", op->remote_owner != NULL ? op->remote_owner->name : "",
               op->base);
}

void script_complete_shared_op(struct registry_fixture *w, struct store_update *update)
{
    enum store_op_kind kind = w->ops[0].kind;
    if (update->kind != UPDATE_DONE || kind == STORE_SYNC)
        return;
    if (kind != STORE_PROXY) {
        update->revision = registry_revision(w->registry) + 1;
        return;
    }
    update->kind = w->owner_code == ERR_UNAVAILABLE ? UPDATE_FAILED : UPDATE_DONE;
    update->code = w->owner_code;
    update->text = "so says the owner";
    update->lease_ms = OWNER_LEASE_MS;
}

static void deliver_update(struct registry_fixture *w, enum store_update_kind kind, const struct store_record *record)
{
    const struct store_update update = {.kind = kind, .record = record};
    const struct event ev = {.type = EVENT_STORE, .u.update = &update};
    script_step(w, &ev);
}

/* Drops pending writes that are based on an older revision of the instance than `rec`. They have lost the write
 * conflict, and the store reports no result for them. */
static void drop_conflicting_ops(struct registry_fixture *w, const struct store_record *rec)
{
    char name[2 * FOLDED_TEXT_MAX];
    size_t n = 0;
    snprintf(name, sizeof(name), "%s/%s", rec->service, rec->id);
    for (size_t i = 0; i < w->n_ops; i++) {
        const struct fake_store_op *op = &w->ops[i];
        if (op->kind >= STORE_PROXY || strcmp(op->name, name) != 0 || op->base >= rec->revision)
            w->ops[n++] = *op;
    }
    w->n_ops = n;
}

static enum change_kind reason_of(const char *name)
{
    enum change_kind kind = CHANGE_REGISTERED;
    while (name != NULL && strcmp(change_kind_name(kind), name) != 0)
        kind++;
    return name != NULL ? kind : CHANGE_DEREGISTERED;
}

static void do_replicate(struct registry_fixture *w, const struct words *a)
{
    bool is_instance = a->n > 4 && strchr(a->at[4], '=') == NULL;
    const char *revision = script_option(a, "revision", 0), *hold = script_option(a, "hold", 0);
    struct store_record rec = {.service = a->at[1],
                               .actor = script_actor(w, a),
                               .id = a->at[2],
                               .spec = is_instance ? script_spec(w, a) : NULL,
                               .state = (uint8_t)script_state(script_option(a, "state", 0)),
                               .finding = (uint8_t)finding_parse(cstr_or_empty(script_option(a, "finding", 0))),
                               .evidence = stored_evidence_parse(script_option(a, "evidence", 0)),
                               .has_failed_since = script_option(a, "failed_since", 0) != NULL,
                               .drains = script_option(a, "draining", 0) != NULL,
                               .hold_ms = hold != NULL ? script_ms(hold) : 0,
                               .remote_owner = find_owner(w, script_option(a, "owner", 0)),
                               .reason = (uint8_t)reason_of(script_option(a, "reason", 0)),
                               .has_passed = script_option(a, "passed", 0) != NULL,
                               .revision =
                                   revision != NULL ? script_number(revision) : registry_revision(w->registry) + 1};
    if (rec.state == STATE_NONE)
        rec.state = STATE_PASSING;
    drop_conflicting_ops(w, &rec);
    deliver_update(w, UPDATE_REPLICATED, &rec);
    spec_unref(rec.spec);
}

static void do_orphan(struct registry_fixture *w, const struct words *a)
{
    deliver_update(w, UPDATE_ORPHANED, &(struct store_record){.service = a->at[1], .id = a->at[2]});
}

static void do_pause(struct registry_fixture *w, const struct words *a)
{
    deliver_update(w, a->at[0][0] == 'p' ? UPDATE_PAUSED : UPDATE_RESUMED, NULL);
}

static void do_owners(struct registry_fixture *w, const struct words *a)
{
    w->owner_code = strcmp(a->at[1], "ok") == 0      ? 0
                    : strcmp(a->at[1], "away") == 0  ? ERR_UNAVAILABLE
                    : strcmp(a->at[1], "moved") == 0 ? ERR_MOVED
                                                     : ERR_BADARG;
}

static void do_shared(struct registry_fixture *w, const struct words *a)
{
    const char *slack = script_option(a, "slack", 0);
    uint64_t revision = registry_revision(w->registry);
    registry_free(w->registry);
    w->options.is_shared = true;
    w->options.lease_slack_ms = slack != NULL ? (uint32_t)script_ms(slack) : 0;
    w->registry = registry_new(&w->options, &w->policy, revision, 7, w->now_ms);
}

static const struct {
    const char *name;
    size_t words;
    void (*run)(struct registry_fixture *w, const struct words *a);
} commands[] = {{"replicate", 4, do_replicate}, {"orphan", 3, do_orphan}, {"pause", 1, do_pause},
                {"resume", 1, do_pause},        {"owners", 2, do_owners}, {"shared", 1, do_shared}};

void script_shared_command(struct registry_fixture *w, const struct words *a)
{
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        if (strcmp(commands[i].name, a->at[0]) != 0)
            continue;
        must(a->n >= commands[i].words);
        commands[i].run(w, a);
        return;
    }
    must(!"a verb");
}
