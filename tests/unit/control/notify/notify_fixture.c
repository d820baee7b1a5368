#include "tests/unit/control/notify/notify_fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "platform/config/option.h"
#include "tests/lib/c/config_text.h"

#define STEP_MS   100
#define DELAY_MS  100 /* Time from sending a message until its outcome is reported. */
#define SHOWN_MAX 6   /* Messages with more events are logged as counts only. */

struct loop_time notify_now(const struct notify_fixture *f)
{
    return (struct loop_time){.now_ms = f->dns.now_ms,
                              .mono_ms = f->dns.now_ms + DNS_FIXTURE_LAG_MS,
                              .wall_us = NOTIFY_EPOCH_US + f->dns.now_ms * 1000 + f->wall_offset_us};
}

/* Counts a step and kills the node at step `kill_at`. Returns false if the node is dead, in which case the caller skips
 * the operation. */
static bool step(struct notify_node *node)
{
    if (!node->is_dead && ++node->fixture->steps == node->fixture->kill_at) {
        node->is_dead = true;
        node->fixture->died_ms = node->fixture->dns.now_ms;
    }
    return !node->is_dead;
}

/* ── fake receiver ── */

static void write_event(struct notify_fixture *f, const struct alert_event *x)
{
    buf_printf(&f->log, " %s %s%s%s", alert_kind_name(x->kind), x->service != NULL ? x->service : "",
               x->service != NULL && x->subject != NULL ? "/" : "", x->subject != NULL ? x->subject : "");
    uint64_t duration_ms;
    if (alert_event_duration(x, &duration_ms))
        buf_printf(&f->log, " after %llus", (unsigned long long)(duration_ms / 1000));
}

/* Records the message's ID. Returns true if the notifier's previous message had the same ID. */
static bool is_duplicate(struct notify_fixture *f, const struct notify_message *m)
{
    size_t i = 0;
    while (strcmp(f->last[i].notifier, m->notifier) != 0 && f->last[i].id != 0)
        must(++i < NOTIFY_SLOTS);
    bool is_duplicate = f->last[i].id == m->id;
    snprintf(f->last[i].notifier, sizeof(f->last[i].notifier), "%s", m->notifier);
    f->last[i].id = m->id;
    return is_duplicate;
}

static void receive(struct notify_fixture *f, const struct notify_message *m)
{
    buf_printf(&f->log, "%llu %s%s:", (unsigned long long)((f->dns.now_ms - f->start_ms) / 1000), m->notifier,
               m->is_repeat         ? " again"
               : is_duplicate(f, m) ? " twice"
                                    : "");
    f->n_received++;
    if (f->on_message != NULL)
        f->on_message(m);
    if (m->n_events > SHOWN_MAX) {
        for (enum alert_kind k = 0; k < ALERT_KINDS; k++)
            if (m->n_by_kind[k] > 0)
                buf_printf(&f->log, " %u %s", m->n_by_kind[k], alert_kind_name(k));
        buf_printf(&f->log, " of %u, %zu listed, first", m->n_services, m->n_events);
        write_event(f, &m->events[0]);
    }
    for (size_t i = 0; i < m->n_events && m->n_events <= SHOWN_MAX; i++)
        write_event(f, &m->events[i]);
    buf_putc(&f->log, '\n');
}

const char *notify_log(struct notify_fixture *f)
{
    static char out[8192];
    snprintf(out, sizeof(out), "%s", buf_cstr(&f->log));
    buf_reset(&f->log);
    return out;
}

static bool is_down(const struct notify_fixture *f, const char *notifier)
{
    return f->down != NULL && (strcmp(f->down, "*") == 0 || strcmp(f->down, notifier) == 0);
}

/* ── node callbacks ── */

static void on_send(void *arg, const struct config_notify *to, const struct notify_message *m)
{
    struct notify_node *node = arg;
    size_t i = 0;
    must(strcmp(to->name, m->notifier) == 0);
    if (!step(node))
        return;
    while (node->deliveries[i].done_ms != 0) {
        must(strcmp(node->deliveries[i].notifier, m->notifier) !=
             0); /* A notifier has at most one message in flight. */
        must(++i < NOTIFY_SLOTS);
    }
    snprintf(node->deliveries[i].notifier, sizeof(node->deliveries[i].notifier), "%s", m->notifier);
    node->deliveries[i].id = m->id;
    node->deliveries[i].done_ms = node->fixture->dns.now_ms + DELAY_MS;
    bool is_refused = node->fixture->refuses != NULL && node->fixture->refuses(m);
    node->deliveries[i].is_lost = is_refused || is_down(node->fixture, m->notifier);
    if (!node->deliveries[i].is_lost)
        receive(node->fixture, m);
    (void)step(node);
}

static void on_store(void *arg, const char *key, const void *value, size_t len)
{
    struct notify_node *node = arg;
    struct notify_fixture *f = node->fixture;
    bool is_shared = strncmp(key, NOTIFY_SILENCE_KEY, strlen(NOTIFY_SILENCE_KEY)) == 0;
    if (!step(node))
        return;
    must(kv_set(&f->kv, key, value, len) == 0 && len <= NOTIFY_VALUE_MAX);
    f->n_writes++;
    for (size_t i = 0; is_shared && i < f->n_nodes; i++)
        if (&f->nodes[i] != node && f->nodes[i].notify != NULL)
            notify_load(f->nodes[i].notify, 0, key, value, len);
    (void)step(node);
}

static void ignore_event(void *arg, const struct event *ev)
{
}

static unsigned on_minute(void *arg, uint64_t wall_us)
{
    const struct notify_fixture *f = ((struct notify_node *)arg)->fixture;
    return (unsigned)((wall_us - NOTIFY_EPOCH_US - f->start_ms * 1000) / 60000000 + f->minute) % 1440;
}

static void on_change(void *arg, const struct registry_change *x)
{
    struct notify_fixture *f = arg;
    for (size_t i = 0; i < f->n_nodes; i++) {
        alert_tracker_change(f->nodes[i].events, x, notify_now(f).wall_us);
        f->nodes[i].needs_tick = true;
    }
}

/* ── node lifecycle ── */

static void make_node(struct notify_fixture *f, struct notify_node *node)
{
    struct loop_time t = notify_now(f);
    *node = (struct notify_node){.fixture = f};
    const struct notify_callbacks callbacks = {
        .arg = node, .send = on_send, .save = on_store, .submit = ignore_event, .minute = on_minute};
    node->events = alert_tracker_new(100, 7, f->dns.registry);
    snprintf(node->name, sizeof(node->name), "n%d", (int)(node - f->nodes));
    node->notify = notify_new(&callbacks, node->events, node->name);
    notify_configure(node->notify, notify_config(f->config), notify_config_count(f->config), &t);
}

static void free_node(struct notify_node *node)
{
    notify_free(node->notify);
    alert_tracker_free(node->events);
}

static struct config *parse(const char *text)
{
    static const struct config_section *const sections[] = {&notify_section};
    static const struct config_schema schema = {.sections = sections, .n_sections = 1};
    static const struct config_source source = {.schema = &schema};
    struct config *c;
    struct err e;
    if (config_parse(text, strlen(text), "t.conf", &source, &c, &e) != 0) {
        fprintf(stderr, "%s\n", e.text);
        abort();
    }
    return c;
}

void notify_fixture_init(struct notify_fixture *f, size_t n_nodes, const char *config)
{
    memset(f, 0, sizeof(*f));
    dns_fixture_init(&f->dns, &(struct dns_fixture_options){0});
    f->dns.change = on_change;
    f->dns.change_arg = f;
    f->start_ms = f->dns.now_ms;
    f->config = parse(config);
    f->minute = 12 * 60;
    f->leader = -1;
    kv_init(&f->kv);
    buf_init(&f->log, 0);
    for (; f->n_nodes < n_nodes; f->n_nodes++)
        make_node(f, &f->nodes[f->n_nodes]);
    notify_fixture_set_leader(f, 0);
}

void notify_fixture_fini(struct notify_fixture *f)
{
    for (size_t i = 0; i < f->n_nodes; i++)
        free_node(&f->nodes[i]);
    kv_fini(&f->kv);
    buf_fini(&f->log);
    config_free(f->config);
    dns_fixture_fini(&f->dns);
}

void notify_reload(struct notify_fixture *f, const char *config)
{
    struct loop_time t = notify_now(f);
    struct config *next = parse(config);
    for (size_t i = 0; i < f->n_nodes; i++)
        notify_configure(f->nodes[i].notify, notify_config(next), notify_config_count(next), &t);
    config_free(f->config);
    f->config = next;
}

static int load_value(void *notify, const char *key, const void *value, size_t len)
{
    notify_load(notify, NOTIFY_ALL, key, value, len);
    return 0;
}

void notify_fixture_set_leader(struct notify_fixture *f, int leader)
{
    struct loop_time t = notify_now(f);
    if (f->leader >= 0) {
        notify_set_leader(f->nodes[f->leader].notify, false);
        notify_set_sending(f->nodes[f->leader].notify, 0, &t);
    }
    f->leader = leader;
    if (leader < 0)
        return;
    (void)kv_each(&f->kv, load_value, f->nodes[leader].notify);
    notify_set_leader(f->nodes[leader].notify, true);
    notify_set_sending(f->nodes[leader].notify, NOTIFY_ALL, &t);
}

/* Replays all instances into a restarted node, as the store does before it loads the key-value state. */
static void load_instances(struct notify_fixture *f, struct notify_node *node)
{
    for (struct service *s = registry_each(f->dns.registry, NULL); s != NULL; s = registry_each(f->dns.registry, s)) {
        for (struct list *at = s->ordered.next; at != &s->ordered; at = at->next) {
            struct instance *i = CONTAINER_OF(at, struct instance, link);
            const struct effect x = {.type = EFFECT_CHANGE,
                                     .u.change = {.kind = CHANGE_STATE,
                                                  .service = s,
                                                  .instance = i,
                                                  .old_spec = i->spec,
                                                  .new_spec = i->spec,
                                                  .old_state = STATE_NONE,
                                                  .new_state = i->verdict.state,
                                                  .is_quiet = true,
                                                  .revision = i->revision}};
            alert_tracker_change(node->events, &x.u.change, notify_now(f).wall_us);
        }
    }
    node->needs_tick = true;
}

void notify_restart(struct notify_fixture *f, size_t node)
{
    bool was_leader = f->leader == (int)node;
    free_node(&f->nodes[node]);
    make_node(f, &f->nodes[node]);
    f->leader = was_leader ? -1 : f->leader;
    load_instances(f, &f->nodes[node]);
    if (was_leader)
        notify_fixture_set_leader(f, (int)node);
}

/* Reports the outcome of the deliveries that have ended. */
static void end_deliveries(struct notify_node *node)
{
    struct loop_time t = notify_now(node->fixture);
    for (size_t i = 0; i < NOTIFY_SLOTS && !node->is_dead; i++) {
        if (node->deliveries[i].done_ms == 0 || node->deliveries[i].done_ms > t.now_ms)
            continue;
        const char *reason = node->fixture->rejection;
        struct notify_outcome o = {.code = !node->deliveries[i].is_lost ? 0
                                           : reason != NULL             ? ERR_BADARG
                                                                        : ERR_IO,
                                   .is_unexplained = node->fixture->is_unexplained,
                                   .reason = reason != NULL ? reason : "it is down"};
        node->deliveries[i].done_ms = 0;
        node->needs_tick = true;
        (void)notify_sent(node->notify, node->deliveries[i].notifier, node->deliveries[i].id, &o, &t);
    }
}

void notify_step(struct notify_fixture *f)
{
    struct loop_time t = notify_now(f);
    end_deliveries(&f->nodes[0]);
    notify_tick(f->nodes[0].notify, &t);
}

static void tick(struct notify_node *node)
{
    struct loop_time t = notify_now(node->fixture);
    end_deliveries(node);
    while (!node->is_dead && (node->needs_tick || notify_next_ms(node->notify) <= t.mono_ms)) {
        node->needs_tick = false;
        notify_tick(node->notify, &t);
    }
}

void notify_advance(struct notify_fixture *f, uint64_t ms)
{
    for (uint64_t end = f->dns.now_ms + ms; f->dns.now_ms < end;) {
        uint64_t remaining = end - f->dns.now_ms;
        dns_fixture_advance(&f->dns, remaining < STEP_MS ? remaining : STEP_MS);
        for (size_t i = 0; i < f->n_nodes; i++)
            tick(&f->nodes[i]);
    }
}

void notify_add(struct notify_fixture *f, const char *service, const char *id, uint32_t lease_ms)
{
    dns_fixture_add(&f->dns, service,
                    &(struct test_instance){.id = id, .address = "10.0.0.1", .lease_ms = lease_ms, .check = "ttl 1d"});
    dns_fixture_report(&f->dns, service, id, CHECK_PASSING);
}

void notify_add_container(struct notify_fixture *f, const char *service, const char *id, const char *address,
                          const char *source)
{
    const char *check = CHECK_OF_CONTAINER " initial=passing";
    const struct spec_input in = {
        .id = id, .address = address, .port = "80", .source = source, .checks = &check, .n_checks = 1};
    struct event ev = {.type = EVENT_REGISTER, .service = service, .id = id};
    must(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL) == 0);
    dns_fixture_event(&f->dns, &ev);
    spec_unref(ev.u.reg.spec);
}

void notify_crash(struct notify_fixture *f, const char *service, const char *id)
{
    struct event ev = {.type = EVENT_DEREGISTER, .service = service, .id = id, .u.deregister.has_crashed = true};
    dns_fixture_event(&f->dns, &ev);
}
