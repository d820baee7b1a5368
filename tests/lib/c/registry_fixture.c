/* See registry_fixture.h. Each command becomes one registry event. The fixture then completes store operations
 * according to the store mode and runs due timers until no work is left. A malformed script aborts the test. */
#include "tests/lib/c/registry_fixture_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "tests/lib/c/sample_result.h"

#define FIRST_REVISION 100

/* ── command parsing ── */

static void split(struct words *w, const char *line)
{
    bool is_quoted = false;
    int n = snprintf(w->text, sizeof(w->text), "%s", line);
    must(n >= 0 && (size_t)n < sizeof(w->text));
    char *to = w->text;
    w->n = 0;
    for (char *from = w->text; *from != '\0';) {
        if (*from == ' ') {
            from++;
            continue;
        }
        must(w->n < WORDS_MAX);
        w->at[w->n++] = to;
        for (; *from != '\0' && (is_quoted || *from != ' '); from++)
            if (*from == '"')
                is_quoted = !is_quoted;
            else
                *to++ = *from;
        if (*from == ' ')
            from++;
        *to++ = '\0';
    }
}

char *script_option(const struct words *w, const char *key, size_t n)
{
    size_t len = strlen(key);
    for (size_t i = 1; i < w->n; i++)
        if (strncmp(w->at[i], key, len) == 0 && w->at[i][len] == '=' && n-- == 0)
            return w->at[i] + len + 1;
    return NULL;
}

const struct actor *script_actor(struct registry_fixture *w, const struct words *a)
{
    const char *text = script_option(a, "by", 0);
    w->actor = actor_parse(text);
    return text != NULL ? &w->actor : NULL;
}

uint64_t script_ms(const char *text)
{
    uint64_t out;
    int rc = duration_parse(text, &out);
    must(rc == 0);
    return out;
}

uint64_t script_number(const char *text)
{
    return text != NULL ? strtoull(text, NULL, 10) : 0;
}

static enum check_status parse_status(const char *name)
{
    for (int s = CHECK_PASSING; s <= CHECK_CRITICAL; s++)
        if (strcmp(name, check_status_name((enum check_status)s)) == 0)
            return (enum check_status)s;
    must(!"a status");
    return CHECK_NONE;
}

/* ── output ── */

static void print_time(struct registry_fixture *w)
{
    buf_printf(&w->out, "%7" PRIu64 ".%03" PRIu64 "  ", w->now_ms / 1000, w->now_ms % 1000);
}

static void print_reply(struct registry_fixture *w, const struct effect *x)
{
    char text[DURATION_TEXT_MAX];
    buf_printf(&w->out, "reply %" PRIu64 ": ", x->u.reply.request);
    if (x->u.reply.code != 0) {
        buf_printf(&w->out, "-%s %s\n", err_prefix(x->u.reply.code), x->u.reply.text);
        return;
    }
    buf_puts(&w->out, "ok");
    if (x->u.reply.spec != NULL)
        buf_printf(&w->out, ", id %s", x->u.reply.spec->id);
    if (x->u.reply.lease_ms != 0)
        buf_printf(&w->out, ", lease %s", duration_format(x->u.reply.lease_ms, text));
    if (x->u.reply.safe_s != 0)
        buf_printf(&w->out, ", safe in %us", x->u.reply.safe_s);
    if (x->u.reply.removed)
        buf_puts(&w->out, ", removed");
    buf_printf(&w->out, ", revision %" PRIu64 "\n", x->u.reply.revision);
}

static void print_change(struct registry_fixture *w, const struct effect *x)
{
    const struct instance_spec *d = x->u.change.new_spec != NULL ? x->u.change.new_spec : x->u.change.old_spec;
    must(x->u.change.kind != CHANGE_REGISTERED || x->u.change.old_spec == NULL);
    buf_printf(&w->out, "%s %s", change_kind_name(x->u.change.kind), x->u.change.service->name);
    if (x->u.change.instance != NULL)
        buf_printf(&w->out, "/%s %s -> %s", d->id, instance_state_name(x->u.change.old_state),
                   instance_state_name(x->u.change.new_state));
    else if (x->u.change.kind == CHANGE_POLICY)
        buf_printf(&w->out, "%s", x->u.change.service->is_hidden ? " hidden" : "");
    if (x->u.change.instance != NULL && finding_is_notable(x->u.change.instance->verdict.finding))
        buf_printf(&w->out, " (%s)", finding_rules[x->u.change.instance->verdict.finding].name);
    char tags[CHECK_TAGS_SIZE];
    if (d != NULL && d->n_check_tags > 0)
        buf_printf(&w->out, " [%s]", spec_check_tags(d, tags));
    if (x->u.change.actor != NULL)
        buf_printf(&w->out, ", by %s", ACTOR_TEXT(x->u.change.actor));
    buf_printf(&w->out, "%s%s%s, revision %" PRIu64 "\n", x->u.change.is_quiet ? ", quietly" : "",
               x->u.change.is_removed ? ", gone" : "", x->u.change.is_service_removed ? ", service gone" : "",
               x->u.change.revision);
}

static void print_persist(struct registry_fixture *w, const struct store_op *op)
{
    static const char *const kinds[] = {"put", "delete", "state", "note", "setting", "pass", "sync"};
    if (op->kind == STORE_SETTING) {
        script_print_setting_op(w, op);
        return;
    }
    buf_printf(&w->out, "store: %s %s/%s", kinds[op->kind], op->service, op->id);
    if (op->kind <= STORE_STATE && op->kind != STORE_DELETE)
        buf_printf(&w->out, " %s", instance_state_name((enum instance_state)op->state));
    if (w->options.is_shared)
        script_print_shared_op(w, op);
    buf_puts(&w->out, "\n");
}

static void print_lease(struct registry_fixture *w, const struct instance *i)
{
    buf_printf(&w->out, "lease of %s/%s ", i->service->name, i->spec->id);
    if (i->deadline_ms == UINT64_MAX)
        buf_puts(&w->out, "is permanent\n");
    else
        buf_printf(&w->out, "ends at %" PRIu64 ".%03" PRIu64 "\n", i->deadline_ms / 1000, i->deadline_ms % 1000);
}

static void queue_op(struct registry_fixture *w, const struct store_op *op)
{
    struct fake_store_op *grown = realloc(w->ops, (w->n_ops + 1) * sizeof(*grown));
    must(grown != NULL);
    w->ops = grown;
    struct fake_store_op *to = &w->ops[w->n_ops++];
    *to = (struct fake_store_op){.ticket = op->ticket, .kind = op->kind, .base = op->base};
    if (op->kind == STORE_SETTING)
        snprintf(to->name, sizeof(to->name), "%s", op->setting->key);
    else
        snprintf(to->name, sizeof(to->name), "%s/%s", op->service, op->id);
}

/* Prints and clears the pending effects. Store operations are queued, and are printed only if the fake store is set to
 * fail or delay them. */
void script_flush_effects(struct registry_fixture *w)
{
    for (size_t i = 0; i < w->effects.n; i++) {
        const struct effect *x = &w->effects.items[i];
        if (x->type == EFFECT_CHANGE && w->change != NULL)
            w->change(&x->u.change);
        if (x->type == EFFECT_PERSIST)
            queue_op(w, &x->u.persist);
        if ((x->type == EFFECT_PERSIST && w->store == FAKE_STORE_OK) || (x->type == EFFECT_LEASE && w->is_quiet))
            continue;
        print_time(w);
        if (x->type == EFFECT_REPLY)
            print_reply(w, x);
        else if (x->type == EFFECT_PERSIST)
            print_persist(w, &x->u.persist);
        else if (x->type == EFFECT_CHANGE)
            print_change(w, x);
        else if (x->type == EFFECT_SETTING)
            script_print_setting_change(w, &x->u.setting);
        else if (x->type == EFFECT_GAP)
            buf_printf(&w->out, "watchers resynchronize at revision %" PRIu64 "\n", x->u.gap.revision);
        else
            print_lease(w, x->u.lease.instance);
    }
    effects_clear(&w->effects);
}

/* ── registry steps ── */

void script_step(struct registry_fixture *w, const struct event *ev)
{
    registry_step(w->registry, ev, w->now_ms, &w->effects);
    script_flush_effects(w);
    overrides_apply(w->registry, NULL, &w->effects); /* as the core does in each iteration */
    script_flush_effects(w);
}

static void complete(struct registry_fixture *w, enum store_update_kind kind)
{
    must(w->n_ops > 0);
    struct store_update update = {.kind = kind, .ticket = w->ops[0].ticket};
    const struct event ev = {.type = EVENT_STORE, .u.update = &update};
    if (w->options.is_shared)
        script_complete_shared_op(w, &update);
    memmove(w->ops, w->ops + 1, --w->n_ops * sizeof(*w->ops));
    script_step(w, &ev);
}

static void run_until_idle(struct registry_fixture *w)
{
    const struct event tick = {.type = EVENT_TIME};
    for (;;)
        if (w->n_ops > 0 && w->store != FAKE_STORE_QUEUEING)
            complete(w, w->store == FAKE_STORE_OK ? UPDATE_DONE : UPDATE_FAILED);
        else if (registry_next_ms(w->registry) <= w->now_ms)
            script_step(w, &tick);
        else
            return;
}

static void advance(struct registry_fixture *w, uint64_t until_ms)
{
    must(until_ms >= w->now_ms);
    for (uint64_t next; (next = registry_next_ms(w->registry)) < until_ms;) {
        w->now_ms = next > w->now_ms ? next : w->now_ms;
        run_until_idle(w);
    }
    w->now_ms = until_ms;
    run_until_idle(w);
}

/* ── commands ── */

/* Storage for the arrays that the result of parse_spec_input points to. It must outlive that result. */
struct spec_arrays {
    const char *tags[8], *checks[8];
    struct meta meta[8];
    struct port_input ports[8];
};

static char *split_at(char *text, char separator)
{
    char *value = strchr(text, separator);
    must(value != NULL);
    *value = '\0';
    return value + 1;
}

static struct spec_input parse_spec_input(const struct words *a, struct spec_arrays *l,
                                          const struct registry_options *o)
{
    must(a->n >= 5);
    const char *ttl = script_option(a, "ttl", 0);
    struct spec_input in = {.id = strcmp(a->at[2], "-") != 0 ? a->at[2] : NULL,
                            .address = a->at[3],
                            .port = a->at[4],
                            .weight = script_option(a, "weight", 0),
                            .priority = script_option(a, "priority", 0),
                            .author = script_option(a, "author", 0),
                            .renew_timeout = script_option(a, "renew_timeout", 0),
                            .holder = script_option(a, "holder", 0),
                            .keeper = script_option(a, "keeper", 0),
                            .silent = script_option(a, "silent", 0),
                            .lease_ms = ttl != NULL ? (uint32_t)script_ms(ttl) : o->lease_default_ms,
                            .tags = l->tags,
                            .checks = l->checks,
                            .meta = l->meta,
                            .ports = l->ports};
    for (const char *tag; (tag = script_option(a, "tag", in.n_tags)) != NULL;)
        l->tags[in.n_tags++] = tag;
    for (const char *check; (check = script_option(a, "check", in.n_checks)) != NULL;)
        l->checks[in.n_checks++] = check;
    for (char *meta; (meta = script_option(a, "meta", in.n_meta)) != NULL; in.n_meta++)
        l->meta[in.n_meta] = (struct meta){.value = split_at(meta, '='), .key = meta};
    for (char *port; (port = script_option(a, "port", in.n_ports)) != NULL; in.n_ports++)
        l->ports[in.n_ports] = (struct port_input){.number = split_at(port, ':'), .name = port};
    return in;
}

struct instance_spec *script_spec(struct registry_fixture *w, const struct words *a)
{
    struct spec_arrays lists;
    struct instance_spec *d;
    struct err e;
    struct spec_input in = parse_spec_input(a, &lists, &w->options);
    in.check_tags = script_option(a, "check_tags", 0);
    if (spec_new(&in, &spec_default_limits, &d, &e) == 0)
        return d;
    buf_printf(&w->out, "             -%s %s\n", err_prefix(e.code), e.text);
    return NULL;
}

static void do_register(struct registry_fixture *w, const struct words *a)
{
    struct instance_spec *d = script_spec(w, a);
    if (d == NULL)
        return;
    struct event ev = {.type = EVENT_REGISTER,
                       .request = ++w->next_request,
                       .service = a->at[1],
                       .actor = script_actor(w, a),
                       .u.reg = {.spec = d, .is_imported = script_option(a, "imported", 0) != NULL}};
    script_step(w, &ev);
    spec_unref(d);
}

enum instance_state script_state(const char *name)
{
    enum instance_state s = STATE_NONE;
    while (name != NULL && strcmp(instance_state_name(s), name) != 0)
        s++;
    return s;
}

static void do_restore(struct registry_fixture *w, const struct words *a)
{
    const char *hold = script_option(a, "hold", 0), *downtime = script_option(a, "away", 0);
    struct instance_spec *d = hold == NULL ? script_spec(w, a) : NULL;
    must(d != NULL || hold != NULL);
    struct store_record rec = {.service = a->at[1],
                               .id = a->at[2],
                               .spec = d,
                               .state = (uint8_t)script_state(script_option(a, "state", 0)),
                               .finding = (uint8_t)finding_parse(cstr_or_empty(script_option(a, "finding", 0))),
                               .evidence = stored_evidence_parse(script_option(a, "evidence", 0)),
                               .drains = script_option(a, "draining", 0) != NULL,
                               .downtime_ms = downtime != NULL ? script_ms(downtime) : UINT64_MAX,
                               .hold_ms = hold != NULL ? script_ms(hold) : 0};
    int rc = registry_restore(w->registry, &rec, w->now_ms, &w->effects);
    if (rc != 0)
        buf_printf(&w->out, "             -%s\n", err_prefix(rc));
    script_flush_effects(w);
    spec_unref(d);
}

static void do_restore_health(struct registry_fixture *w, const struct words *a)
{
    const char *tags = script_option(a, "check_tags", 0);
    struct store_record saved = {.service = a->at[1],
                                 .id = a->at[2],
                                 .is_saved_health = true,
                                 .check_tags = tags != NULL ? tags : "",
                                 .state = (uint8_t)script_state(script_option(a, "state", 0)),
                                 .finding = (uint8_t)finding_parse(cstr_or_empty(script_option(a, "finding", 0))),
                                 .evidence = stored_evidence_parse(script_option(a, "evidence", 0)),
                                 .drains = script_option(a, "draining", 0) != NULL,
                                 .downtime_ms = script_ms(script_option(a, "away", 0))};
    int rc = registry_restore_health(w->registry, &saved, w->now_ms, &w->effects);
    if (rc != 0)
        buf_printf(&w->out, "             -%s\n", err_prefix(rc));
    script_flush_effects(w);
}

static void do_write(struct registry_fixture *w, const struct words *a)
{
    const char *name = a->at[0];
    struct event ev = {.type = EVENT_RENEW, .request = ++w->next_request, .service = a->at[1], .id = a->at[2]};
    ev.actor = script_actor(w, a);
    ev.is_proxied = strcmp(a->at[a->n - 1], "passed") == 0;
    ev.holder = script_option(a, "holder", 0);
    must(a->n >= 3);
    if (strcmp(name, "deregister") == 0) {
        const char *hold = script_option(a, "hold", 0);
        ev.type = EVENT_DEREGISTER;
        ev.u.deregister.hold_ms = hold != NULL ? script_ms(hold) : 0;
        ev.u.deregister.ends_hold = script_option(a, "unhold", 0) != NULL;
        ev.u.deregister.has_crashed = script_option(a, "crashed", 0) != NULL;
    } else if (strcmp(name, "drain") == 0 || strcmp(name, "undrain") == 0) {
        ev.type = EVENT_DRAIN;
        ev.u.drain.off = name[0] == 'u';
    } else if (strcmp(name, "report") == 0) {
        must(a->n >= 4);
        ev.type = EVENT_REPORT;
        ev.u.report.status = parse_status(a->at[3]);
        ev.u.report.note = a->n > 4 ? a->at[4] : NULL;
        ev.u.report.check = script_option(a, "check", 0);
        ev.u.report.is_provisional = script_option(a, "provisional", 0) != NULL;
        ev.u.report.failing_s = (uint8_t)atoi(cstr_or_empty(script_option(a, "failing", 0)));
    }
    script_step(w, &ev);
}

static void do_probe(struct registry_fixture *w, const struct words *a)
{
    must(a->n >= 5);
    const struct service *s = registry_service(w->registry, a->at[1]);
    const struct instance *i = s != NULL ? registry_instance(s, a->at[2]) : NULL;
    const char *epoch = script_option(a, "epoch", 0);
    struct event ev = {.type = EVENT_PROBE_RESULT, .service = a->at[1], .id = a->at[2]};
    ev.u.probe.check = (uint16_t)script_number(a->at[3]);
    ev.u.probe.result = sample_result(parse_status(a->at[4]), a->n > 5 ? a->at[5] : NULL);
    ev.u.probe.epoch = epoch != NULL                    ? (uint32_t)script_number(epoch)
                       : i != NULL && i->checks != NULL ? i->checks->epoch
                                                        : 0;
    script_step(w, &ev);
}

static void do_sync(struct registry_fixture *w, const struct words *a)
{
    const struct event ev = {.type = EVENT_SYNC, .request = ++w->next_request};
    script_step(w, &ev);
}

static void do_store(struct registry_fixture *w, const struct words *a)
{
    w->store = strcmp(a->at[1], "ok") == 0        ? FAKE_STORE_OK
               : strcmp(a->at[1], "failing") == 0 ? FAKE_STORE_FAILING
                                                  : FAKE_STORE_QUEUEING;
}

static void do_commit(struct registry_fixture *w, const struct words *a)
{
    for (uint64_t n = script_number(a->at[1]); n > 0; n--)
        complete(w, a->at[0][0] == 'c' ? UPDATE_DONE : a->at[0][0] == 'r' ? UPDATE_FAILED : UPDATE_OUTCOME_UNKNOWN);
}

static void configure(struct registry_fixture *w)
{
    int rc =
        registry_configure(w->registry, &w->options, &w->policy, w->sections, w->n_sections, w->now_ms, &w->effects);
    must(rc == 0);
    script_flush_effects(w);
}

static size_t section_find(const struct registry_fixture *w, const char *name)
{
    size_t i = 0;
    while (i < w->n_sections && strcmp(w->section_names[i], name) != 0)
        i++;
    return i;
}

static void do_section(struct registry_fixture *w, const struct words *a)
{
    size_t i = section_find(w, a->at[1]);
    const char *ttl = script_option(a, "ttl", 0), *check = script_option(a, "check", 0);
    must(i < REGISTRY_FIXTURE_SECTIONS);
    w->n_sections += i == w->n_sections;
    snprintf(w->section_names[i], sizeof(w->section_names[i]), "%s", a->at[1]);
    w->sections[i] = (struct service_section){.name = w->section_names[i], .policy = w->policy};
    if (ttl != NULL)
        w->sections[i].policy.ttl_s = (uint32_t)script_number(ttl);
    if (check != NULL) {
        int rc = check_spec_parse(check, w->section_strings[i], &w->section_checks[i], NULL);
        must(rc == 0);
        w->sections[i].policy.check = &w->section_checks[i];
    }
    configure(w);
}

static void do_unsection(struct registry_fixture *w, const struct words *a)
{
    size_t i = section_find(w, a->at[1]);
    must(w->n_sections == 1 && i == 0); /* The existing scripts only ever remove the sole section. */
    w->n_sections = 0;
    configure(w);
}

static void do_options(struct registry_fixture *w, const struct words *a)
{
    struct registry_options *o = &w->options;
    for (size_t i = 1; i < a->n; i++) {
        char *value = split_at(a->at[i], '=');
        if (strcmp(a->at[i], "slice") == 0)
            o->expiry_slice = (uint32_t)script_number(value);
        else if (strcmp(a->at[i], "permanent") == 0)
            o->allow_permanent = script_number(value) != 0;
        else if (strcmp(a->at[i], "services") == 0)
            o->max_services = (uint32_t)script_number(value);
        else if (strcmp(a->at[i], "instances") == 0)
            o->max_instances = (uint32_t)script_number(value);
        else if (strcmp(a->at[i], "flaps") == 0)
            o->flap_changes = (uint32_t)script_number(value);
        else if (strcmp(a->at[i], "window") == 0)
            o->flap_window_ms = (uint32_t)script_ms(value);
        else if (strcmp(a->at[i], "hold") == 0)
            o->flap_suppress_ms = (uint32_t)script_ms(value);
        else
            must(!"an option");
    }
    configure(w);
}

static void do_reserve(struct registry_fixture *w, const struct words *a)
{
    reserved_fini(&w->reserved);
    for (size_t i = 1; i < a->n; i++)
        reserved_add(&w->reserved, a->at[i]);
    registry_reserve(w->registry, &w->reserved, &w->effects);
    script_flush_effects(w);
}

/* Adds a static instance. The option file=NAME names the service file that defines it. */
static void do_add_static(struct registry_fixture *w, const struct words *a)
{
    struct instance_spec *d = script_spec(w, a);
    struct err e = {.code = 0};
    must(d != NULL);
    d->lease_ms = 0;
    int rc = registry_add_static(w->registry, a->at[1], d, script_option(a, "file", 0), w->now_ms, &w->effects, &e);
    if (rc != 0)
        buf_printf(&w->out, "             -%s %s\n", err_prefix(rc), e.text);
    script_flush_effects(w);
    spec_unref(d);
}

static void do_remove_static(struct registry_fixture *w, const struct words *a)
{
    registry_remove_static(w->registry, a->at[1], a->at[2], w->now_ms, &w->effects);
    script_flush_effects(w);
}

static void do_counts(struct registry_fixture *w, const struct words *a)
{
    struct registry_counts c;
    registry_counts(w->registry, &c);
    buf_printf(&w->out,
               "             %" PRIu64 " services, %" PRIu64 " instances, %" PRIu64 " served; registers %" PRIu64
               " renews %" PRIu64 " deregisters %" PRIu64 " expiries %" PRIu64 " states %" PRIu64
               " store failures %" PRIu64 "\n",
               c.services, c.instances, c.served, c.registers, c.renews, c.deregisters, c.expiries, c.state_changes,
               c.store_failures);
}

static void do_show(struct registry_fixture *w, const struct words *a)
{
    registry_fixture_dump(w, &w->out);
}

static void do_at(struct registry_fixture *w, const struct words *a)
{
    advance(w, script_ms(a->at[1]));
}

static void do_quiet(struct registry_fixture *w, const struct words *a)
{
    w->is_quiet = a->at[0][0] == 'q';
}

static const struct {
    const char *name;
    size_t words;
    void (*run)(struct registry_fixture *w, const struct words *a);
} commands[] = {{"at", 2, do_at},
                {"register", 5, do_register},
                {"renew", 3, do_write},
                {"deregister", 3, do_write},
                {"drain", 3, do_write},
                {"undrain", 3, do_write},
                {"report", 4, do_write},
                {"probe", 5, do_probe},
                {"store", 2, do_store},
                {"commit", 2, do_commit},
                {"refuse", 2, do_commit},
                {"restore", 4, do_restore},
                {"restore-health", 5, do_restore_health},
                {"section", 2, do_section},
                {"reserve", 1, do_reserve},
                {"unsection", 2, do_unsection},
                {"options", 2, do_options},
                {"show", 1, do_show},
                {"counts", 1, do_counts},
                {"quiet", 1, do_quiet},
                {"loud", 1, do_quiet},
                {"add-static", 6, do_add_static},
                {"remove-static", 3, do_remove_static},
                {"undecided", 2, do_commit},
                {"sync", 1, do_sync},
                {"set", 2, script_override},
                {"host", 2, script_override},
                {"overrides", 1, script_list_overrides},
                {"restore-setting", 3, script_restore_setting},
                {"replicate-setting", 3, script_replicate_setting},
                {"orphan-setting", 2, script_orphan_setting}};

void registry_fixture_command(struct registry_fixture *w, const char *line)
{
    struct words a;
    split(&a, line);
    must(a.n > 0);
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        if (strcmp(commands[i].name, a.at[0]) != 0)
            continue;
        must(a.n >= commands[i].words);
        commands[i].run(w, &a);
        run_until_idle(w);
        return;
    }
    script_shared_command(w, &a);
    run_until_idle(w);
}

/* ── setup, teardown and state dump ── */

void registry_fixture_init(struct registry_fixture *w)
{
    *w = (struct registry_fixture){
        .options = {.lease_default_ms = 30000,
                    .lease_min_ms = 1000,
                    .lease_max_ms = 86400000,
                    .allow_permanent = true,
                    .max_services = 1000,
                    .max_instances = 100000,
                    .expiry_slice = 1000},
        .policy = {.ttl_s = 5, .max_answers = 8},
    };
    effects_init(&w->effects);
    buf_init(&w->out, 0);
    w->registry = registry_new(&w->options, &w->policy, FIRST_REVISION, 7, 0);
}

void registry_fixture_fini(struct registry_fixture *w)
{
    registry_free(w->registry);
    reserved_fini(&w->reserved);
    effects_fini(&w->effects);
    buf_fini(&w->out);
    free(w->ops);
}

static void dump_instance(const struct instance *i, const char *file, struct buf *out)
{
    char address[ADDRESS_TEXT_MAX];
    buf_printf(out, "             %s/%s %s:%u %s%s%s", i->service->name, i->spec->id, spec_address(i->spec, address),
               i->spec->port, instance_state_name(i->verdict.state),
               i->drains && i->verdict.state != STATE_DRAINING ? " (draining)" : "",
               i->remote_owner != NULL        ? " of "
               : i->deadline_ms == UINT64_MAX ? " permanent"
                                              : "");
    if (i->remote_owner != NULL)
        buf_puts(out, i->remote_owner->name);
    if (i->deadline_ms != UINT64_MAX)
        buf_printf(out, " until %" PRIu64 ".%03" PRIu64, i->deadline_ms / 1000, i->deadline_ms % 1000);
    uint64_t state_end = instance_state_end_ms(i);
    if (state_end != UINT64_MAX && state_end != i->deadline_ms)
        buf_printf(out, ", %s until %" PRIu64 ".%03" PRIu64, instance_state_name(i->verdict.state), state_end / 1000,
                   state_end % 1000);
    if (i->verdict.state != STATE_PASSING && instance_is_served(i))
        buf_puts(out, ", served");
    for (size_t c = 0; c < instance_n_checks(i); c++)
        buf_printf(out, "; %s: %s since %" PRIu64 ".%03" PRIu64 "%s%s", i->checks->specs[c].text,
                   check_status_name(i->checks->states[c].status), i->checks->states[c].since_ms / 1000,
                   i->checks->states[c].since_ms % 1000, i->checks->states[c].output != NULL ? ", " : "",
                   i->checks->states[c].output != NULL ? i->checks->states[c].output : "");
    buf_printf(out, "%s%s; revision %" PRIu64 "\n", file != NULL ? "; file " : "", file != NULL ? file : "",
               i->revision);
}

void registry_fixture_dump(const struct registry_fixture *w, struct buf *out)
{
    const struct service *s = NULL;
    while ((s = registry_each(w->registry, s)) != NULL) {
        buf_printf(out, "             %s: %u registered, %u served, %u starting%s%s", s->name, s->n_registered,
                   s->n_healthy, s->by_state[STATE_STARTING], s->is_configured ? ", configured" : "",
                   s->is_hidden ? ", hidden" : "");
        buf_puts(out, "\n");
        for (struct list *at = s->ordered.next; at != &s->ordered; at = at->next)
            dump_instance(CONTAINER_OF(at, struct instance, link),
                          registry_file(w->registry, CONTAINER_OF(at, struct instance, link)), out);
    }
}
