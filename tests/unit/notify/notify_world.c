#include "tests/unit/notify/notify_world.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "config/option.h"
#include "tests/lib/c/heap.h"

#define STEP_MS   100
#define DELAY_MS  100 /* Time from sending a message until its outcome is reported. */
#define SHOWN_MAX 6   /* Messages with more events are logged as counts only. */

struct loop_time notify_now(const struct notify_world *w)
{
    return (struct loop_time){.now_ms = w->scene.now_ms,
                              .mono_ms = w->scene.now_ms + SCENE_LAG_MS,
                              .wall_us = NOTIFY_WORLD_US + w->scene.now_ms * 1000 + w->ahead_us};
}

/* Counts a step and kills the node at step `kill_at`. Returns false if the node is dead, in which case the caller skips
 * the operation. */
static bool step(struct notify_node *node)
{
    if (!node->is_dead && ++node->world->steps == node->world->kill_at) {
        node->is_dead = true;
        node->world->died_ms = node->world->scene.now_ms;
    }
    return !node->is_dead;
}

/* ── fake receiver ── */

static void write_notice(struct notify_world *w, const struct notice *x)
{
    buf_printf(&w->log, " %s %s%s%s", notice_kind_name(x->kind), x->service != NULL ? x->service : "",
               x->service != NULL && x->subject != NULL ? "/" : "", x->subject != NULL ? x->subject : "");
    if (x->since_us != 0)
        buf_printf(&w->log, " after %llus", (unsigned long long)((x->wall_us - x->since_us) / 1000000));
}

/* Records the message's ID. Returns true if the notifier's previous message had the same ID. */
static bool is_seen(struct notify_world *w, const struct notify_message *m)
{
    size_t i = 0;
    while (strcmp(w->last[i].notifier, m->notifier) != 0 && w->last[i].id != 0)
        must(++i < NOTIFY_WAYS);
    bool is_seen = w->last[i].id == m->id;
    snprintf(w->last[i].notifier, sizeof(w->last[i].notifier), "%s", m->notifier);
    w->last[i].id = m->id;
    return is_seen;
}

static void receive(struct notify_world *w, const struct notify_message *m)
{
    buf_printf(&w->log, "%llu %s%s:", (unsigned long long)((w->scene.now_ms - w->start_ms) / 1000), m->notifier,
               m->is_repeat    ? " again"
               : is_seen(w, m) ? " twice"
                               : "");
    w->n_received++;
    if (m->n_notices > SHOWN_MAX) {
        for (enum notice_kind k = 0; k < NOTICE_KINDS; k++)
            if (m->n_by_kind[k] > 0)
                buf_printf(&w->log, " %u %s", m->n_by_kind[k], notice_kind_name(k));
        buf_printf(&w->log, " of %u, %zu listed, first", m->n_services, m->n_notices);
        write_notice(w, &m->notices[0]);
    }
    for (size_t i = 0; i < m->n_notices && m->n_notices <= SHOWN_MAX; i++)
        write_notice(w, &m->notices[i]);
    buf_putc(&w->log, '\n');
}

const char *notify_log(struct notify_world *w)
{
    static char out[8192];
    snprintf(out, sizeof(out), "%s", buf_cstr(&w->log));
    buf_reset(&w->log);
    return out;
}

static bool is_down(const struct notify_world *w, const char *notifier)
{
    return w->down != NULL && (strcmp(w->down, "*") == 0 || strcmp(w->down, notifier) == 0);
}

/* ── node callbacks ── */

static void on_send(void *arg, const struct config_notify *to, const struct notify_message *m)
{
    struct notify_node *node = arg;
    size_t i = 0;
    must(strcmp(to->name, m->notifier) == 0);
    if (!step(node))
        return;
    while (node->ways[i].done_ms != 0) {
        must(strcmp(node->ways[i].notifier, m->notifier) != 0); /* A notifier has at most one message in flight. */
        must(++i < NOTIFY_WAYS);
    }
    snprintf(node->ways[i].notifier, sizeof(node->ways[i].notifier), "%s", m->notifier);
    node->ways[i].id = m->id;
    node->ways[i].done_ms = node->world->scene.now_ms + DELAY_MS;
    node->ways[i].is_lost = is_down(node->world, m->notifier);
    heap_suspend();
    if (!node->ways[i].is_lost)
        receive(node->world, m);
    heap_resume();
    (void)step(node);
}

static void on_keep(void *arg, const char *key, const void *value, size_t len)
{
    struct notify_node *node = arg;
    struct notify_world *w = node->world;
    bool is_for_all = strncmp(key, "all/", 4) == 0;
    if (!step(node) || (!is_for_all && w->leader != node - w->nodes))
        return;
    heap_suspend();
    must(kept_set(&w->kept, key, value, len) == 0 && len <= NOTIFY_VALUE_MAX);
    heap_resume();
    w->n_keeps++;
    for (size_t i = 0; is_for_all && i < w->n_nodes; i++)
        if (&w->nodes[i] != node && w->nodes[i].notify != NULL)
            notify_kept(w->nodes[i].notify, key, value, len);
    (void)step(node);
}

static unsigned on_minute(void *arg, uint64_t wall_us)
{
    const struct notify_world *w = ((struct notify_node *)arg)->world;
    return (unsigned)((wall_us - NOTIFY_WORLD_US - w->start_ms * 1000) / 60000000 + w->minute) % 1440;
}

static void on_change(void *arg, const struct effect *x)
{
    struct notify_world *w = arg;
    for (size_t i = 0; i < w->n_nodes; i++) {
        if (w->fail_change_at != 0)
            heap_fail_at(w->fail_change_at - 1);
        notices_change(w->nodes[i].notices, x, notify_now(w).wall_us);
        if (w->fail_change_at != 0)
            w->has_failed = heap_reset() || w->has_failed;
        w->nodes[i].has_news = true;
    }
}

/* ── node lifecycle ── */

static void make_node(struct notify_world *w, struct notify_node *node)
{
    struct loop_time t = notify_now(w);
    *node = (struct notify_node){.world = w};
    const struct notify_hooks hooks = {.arg = node, .send = on_send, .keep = on_keep, .minute = on_minute};
    must(notices_new(100, 7, w->scene.registry, &node->notices) == 0);
    snprintf(node->name, sizeof(node->name), "n%d", (int)(node - w->nodes));
    must(notify_new(&hooks, node->notices, node->name, &node->notify) == 0);
    notify_configure(node->notify, notify_config(w->config), notify_config_count(w->config), &t);
}

static void free_node(struct notify_node *node)
{
    notify_free(node->notify);
    notices_free(node->notices);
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

void notify_world_init(struct notify_world *w, size_t n_nodes, const char *config)
{
    memset(w, 0, sizeof(*w));
    scene_init(&w->scene, &(struct scene_options){0});
    w->scene.change = on_change;
    w->scene.change_arg = w;
    w->start_ms = w->scene.now_ms;
    w->config = parse(config);
    w->minute = 12 * 60;
    w->leader = -1;
    must(kept_init(&w->kept) == 0);
    buf_init(&w->log, 0);
    for (; w->n_nodes < n_nodes; w->n_nodes++)
        make_node(w, &w->nodes[w->n_nodes]);
    notify_set_leader(w, 0);
}

void notify_world_fini(struct notify_world *w)
{
    for (size_t i = 0; i < w->n_nodes; i++)
        free_node(&w->nodes[i]);
    kept_fini(&w->kept);
    buf_fini(&w->log);
    config_free(w->config);
    scene_fini(&w->scene);
}

void notify_reload(struct notify_world *w, const char *config)
{
    struct loop_time t = notify_now(w);
    struct config *next = parse(config);
    for (size_t i = 0; i < w->n_nodes; i++)
        notify_configure(w->nodes[i].notify, notify_config(next), notify_config_count(next), &t);
    config_free(w->config);
    w->config = next;
}

static int take_kept(void *notify, const char *key, const void *value, size_t len)
{
    notify_kept(notify, key, value, len);
    return 0;
}

void notify_set_leader(struct notify_world *w, int leader)
{
    struct loop_time t = notify_now(w);
    if (w->leader >= 0)
        notify_lead(w->nodes[w->leader].notify, false, &t);
    w->leader = leader;
    if (leader < 0)
        return;
    (void)kept_each(&w->kept, take_kept, w->nodes[leader].notify);
    notify_lead(w->nodes[leader].notify, true, &t);
}

/* Replays all instances into a restarted node, as the store does before it loads the key-value state. */
static void load_all(struct notify_world *w, struct notify_node *node)
{
    for (struct service *s = registry_each(w->scene.registry, NULL); s != NULL;
         s = registry_each(w->scene.registry, s)) {
        for (struct list *at = s->ordered.next; at != &s->ordered; at = at->next) {
            struct instance *i = CONTAINER_OF(at, struct instance, link);
            const struct effect x = {.type = EFFECT_CHANGE,
                                     .u.change = {.kind = CHANGE_STATE,
                                                  .service = s,
                                                  .instance = i,
                                                  .old_desc = i->desc,
                                                  .new_desc = i->desc,
                                                  .old_state = STATE_STARTING,
                                                  .new_state = i->state,
                                                  .is_quiet = true,
                                                  .revision = i->revision}};
            notices_change(node->notices, &x, notify_now(w).wall_us);
        }
    }
    node->has_news = true;
}

void notify_restart(struct notify_world *w, size_t node)
{
    bool was_leader = w->leader == (int)node;
    free_node(&w->nodes[node]);
    make_node(w, &w->nodes[node]);
    w->leader = was_leader ? -1 : w->leader;
    load_all(w, &w->nodes[node]);
    if (was_leader)
        notify_set_leader(w, (int)node);
}

static void turn(struct notify_node *node)
{
    struct loop_time t = notify_now(node->world);
    for (size_t i = 0; i < NOTIFY_WAYS && !node->is_dead; i++) {
        if (node->ways[i].done_ms == 0 || node->ways[i].done_ms > t.now_ms)
            continue;
        const char *why = node->world->refuses;
        struct notify_outcome o = {.code = !node->ways[i].is_lost ? 0
                                           : why != NULL          ? ERR_BADARG
                                                                  : ERR_IO,
                                   .why = why != NULL ? why : "it is down"};
        node->ways[i].done_ms = 0;
        node->has_news = true;
        (void)notify_sent(node->notify, node->ways[i].notifier, node->ways[i].id, &o, &t);
    }
    while (!node->is_dead && (node->has_news || notify_next_ms(node->notify) <= t.mono_ms)) {
        node->has_news = false;
        notify_turn(node->notify, &t);
    }
}

void notify_advance(struct notify_world *w, uint64_t ms)
{
    for (uint64_t end = w->scene.now_ms + ms; w->scene.now_ms < end;) {
        uint64_t left = end - w->scene.now_ms;
        scene_advance(&w->scene, left < STEP_MS ? left : STEP_MS);
        for (size_t i = 0; i < w->n_nodes; i++)
            turn(&w->nodes[i]);
    }
}

void notify_add(struct notify_world *w, const char *service, const char *id, uint32_t lease_ms)
{
    scene_add(&w->scene, service,
              &(struct scene_instance){.id = id, .address = "10.0.0.1", .lease_ms = lease_ms, .check = "ttl 1d"});
    scene_report(&w->scene, service, id, CHECK_PASSING);
}
