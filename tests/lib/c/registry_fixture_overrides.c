/* The commands of the registry fixture for overrides; see registry_fixture.h. */
#include "tests/lib/c/registry_fixture_private.h"

#include <inttypes.h>
#include <string.h>

#include "base/must.h"

/* ── output ── */

static void print_setting(struct buf *out, const struct registry_setting *s)
{
    buf_puts(out, s->key);
    if (s->value == NULL) {
        buf_puts(out, " gone");
        return;
    }
    buf_puts(out, " \"");
    for (size_t i = 0; i < s->len; i++)
        buf_putc(out, s->value[i] == '\n' ? ';' : s->value[i]);
    buf_putc(out, '"');
}

void script_print_setting_op(struct registry_fixture *w, const struct store_op *op)
{
    buf_puts(&w->out, "store: setting ");
    print_setting(&w->out, op->setting);
    if (op->actor != NULL)
        buf_printf(&w->out, ", by %s", ACTOR_TEXT(op->actor));
    if (w->options.is_shared)
        buf_printf(&w->out, ", base %" PRIu64, op->base);
    buf_putc(&w->out, '\n');
}

void script_print_setting_change(struct registry_fixture *w, const struct setting_change *change)
{
    struct override o;
    int rc = override_decode(change->setting, &o, NULL);
    must(rc == 0);
    buf_printf(&w->out, "%s ", override_event_name(&o, change->setting->value == NULL));
    print_setting(&w->out, change->setting);
    if (change->actor != NULL)
        buf_printf(&w->out, ", by %s", ACTOR_TEXT(change->actor));
    buf_printf(&w->out, "%s, revision %" PRIu64 "\n", change->is_quiet ? ", quietly" : "", change->revision);
}

static void print_values_in_effect(struct buf *out, const struct service *s)
{
    buf_printf(out, "             %s: answer %s\n", s->name, answer_mode_names[service_answer_mode(s)]);
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        buf_printf(out, "             %s/%s: %s, weight %u, priority %u", s->name, i->spec->id,
                   instance_state_name(i->verdict.state), instance_weight(i), instance_priority(i));
        if (i->has_override)
            buf_puts(out, ", overridden");
        if (instance_drain_reason(i) != NULL)
            buf_printf(out, ", host drained for \"%s\"", instance_drain_reason(i));
        buf_putc(out, '\n');
    }
}

void script_list_overrides(struct registry_fixture *w, const struct words *a)
{
    uint64_t cursor = 0;
    for (const struct registry_setting *s; (s = registry_next_setting(w->registry, &cursor)) != NULL;) {
        buf_puts(&w->out, "             ");
        print_setting(&w->out, s);
        buf_putc(&w->out, '\n');
    }
    for (const struct service *s = NULL; (s = registry_each(w->registry, s)) != NULL;)
        print_values_in_effect(&w->out, s);
}

/* ── commands ── */

void script_override(struct registry_fixture *w, const struct words *a)
{
    struct event ev = {.type = EVENT_OVERRIDE,
                       .request = ++w->next_request,
                       .actor = script_actor(w, a),
                       .u.override = {.weight = script_option(a, "weight", 0),
                                      .priority = script_option(a, "priority", 0),
                                      .answer = script_option(a, "answer", 0),
                                      .reason = script_option(a, "reason", 0),
                                      .is_off = script_option(a, "reset", 0) != NULL,
                                      .is_forced = script_option(a, "force", 0) != NULL}};
    ev.u.override.is_unlimited = ev.u.override.is_forced; /* as for OVERRIDE */
    if (strcmp(a->at[0], "host") == 0) {
        ev.id = a->at[1];
    } else {
        ev.service = a->at[1];
        if (a->n > 2 && strchr(a->at[2], '=') == NULL)
            ev.id = a->at[2];
    }
    script_step(w, &ev);
}

/* Reads KEY and, if given, VALUE. The result points into the words. */
static struct registry_setting parse_setting(const struct words *a)
{
    struct registry_setting s = {.kind = SETTING_OVERRIDE, .key = a->at[1]};
    if (a->n == 2 || strcmp(a->at[2], "gone") == 0)
        return s;
    for (char *at; (at = strchr(a->at[2], ';')) != NULL;)
        *at = '\n';
    s.value = a->at[2];
    s.len = strlen(s.value);
    return s;
}

void script_restore_setting(struct registry_fixture *w, const struct words *a)
{
    const struct registry_setting s = parse_setting(a);
    int rc = registry_restore(w->registry, &(struct store_record){.setting = &s}, w->now_ms, &w->effects);
    if (rc != 0)
        buf_printf(&w->out, "             -%s\n", err_prefix(rc));
    script_flush_effects(w);
}

/* Drops the pending write that loses against `rec`, by the rule of UPDATE_REPLICATED. */
static void drop_conflicting_op(struct registry_fixture *w, const struct store_record *rec)
{
    size_t n = 0;
    for (size_t i = 0; i < w->n_ops; i++) {
        const struct fake_store_op *op = &w->ops[i];
        bool is_same_key = op->kind == STORE_SETTING && strcmp(op->name, rec->setting->key) == 0;
        bool are_both_absent = op->base == 0 && rec->setting->value == NULL;
        if (!is_same_key || op->base >= rec->revision || are_both_absent)
            w->ops[n++] = *op;
    }
    w->n_ops = n;
}

static void deliver(struct registry_fixture *w, enum store_update_kind kind, const struct store_record *rec)
{
    const struct store_update update = {.kind = kind, .record = rec};
    script_step(w, &(struct event){.type = EVENT_STORE, .u.update = &update});
}

void script_replicate_setting(struct registry_fixture *w, const struct words *a)
{
    const struct registry_setting s = parse_setting(a);
    struct store_record rec = {
        .setting = &s, .revision = script_number(script_option(a, "revision", 0)), .actor = script_actor(w, a)};
    if (rec.revision == 0)
        rec.revision = registry_revision(w->registry) + 1;
    drop_conflicting_op(w, &rec);
    deliver(w, UPDATE_REPLICATED, &rec);
}

void script_orphan_setting(struct registry_fixture *w, const struct words *a)
{
    const struct registry_setting s = parse_setting(a);
    deliver(w, UPDATE_ORPHANED, &(struct store_record){.setting = &s});
}
