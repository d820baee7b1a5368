/* The happy path: each change of the core makes notices, and at the end of the turn those who should know are told. A
 * server that is alone leads itself; in a cluster the leader tells.
 *
 * What cannot be kept, because a store fails, is told once more after a restart. */
#include "config.h" /* _GNU_SOURCE */

#include "notify/io/module.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/log.h"
#include "daemon/server.h"
#include "sys/random.h"

#define HISTORY 1000 /* notices */

_Static_assert(NOTIFY_VALUE_MAX <= KEPT_VALUE_MAX, "a store takes what is to be kept");

/* ── hooks ── */

static void on_send(void *arg, const struct config_notify *to, const struct notify_message *m)
{
    notifiers_send(((struct server *)arg)->notifiers, to->name, m);
}

static void on_keep(void *arg, const char *key, const void *value, size_t len)
{
    struct server *s = arg;
    if (s->store_vtable->keep(s->store, key, value, len) == 0) /* else somebody is told twice */
        turn_wake(s->turn);                                    /* a store writes what it has when it is polled */
}

static unsigned on_minute(void *arg, uint64_t wall_us)
{
    time_t now = (time_t)(wall_us / 1000000);
    struct tm local = {.tm_hour = 0};
    (void)localtime_r(&now, &local);
    return (unsigned)(local.tm_hour * 60 + local.tm_min);
}

static void on_sent(void *server, const struct notifier_result *r)
{
    struct server *s = server;
    char id[NOTIFY_ID_LEN + 1];
    const struct notify_outcome o = {.code = r->code, .why = r->why, .retry_after_s = r->retry_after_s};
    bool is_news = notify_sent(s->notifying.notify, r->notifier, r->message, &o, turn_time(s->turn));
    if (r->code == 0) {
        log_event(r->remedy[0] != '\0' ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "notified", "notifier", r->notifier,
                  "message", notify_message_id(&(struct notify_message){.id = r->message}, id), "to", r->why, "ms",
                  LOG_NUM(r->took_ms), NULL);
    } else if (is_news) {
        log_event(LOG_LEVEL_WARN, "notify_failed", "notifier", r->notifier, "why", r->why, "now",
                  "it is tried again until it is told", NULL);
    }
    turn_wake(s->turn);
}

static void on_test(void *arg, const char *name, uint64_t request)
{
    struct server *s = arg;
    notifiers_test(s->notifiers, name, s->control, request);
}

/* ── life ── */

int notifying_new(struct server *s)
{
    struct notifying *n = &s->notifying;
    const struct notify_hooks hooks = {.arg = s, .send = on_send, .keep = on_keep, .minute = on_minute};
    const char *sender = s->node != NULL ? node_name(s->node) : s->id;
    const struct notifiers_parts parts = {.loop = s->loop, .sender = sender, .sent = on_sent, .arg = s};
    s->notifier_hooks = (struct command_notifiers){.arg = s, .test = on_test};
    if (notifiers_new(&parts, &s->notifiers) != 0 ||
        notices_new(HISTORY, random_u64(), s->registry, &n->notices) != 0 ||
        notify_new(&hooks, n->notices, sender, &n->notify) != 0)
        return ERR_NOMEM;
    history_init(&n->history, n->notices, &(struct history_hooks){.arg = s, .keep = on_keep});
    return 0;
}

void notifying_free(struct server *s)
{
    notify_free(s->notifying.notify);
    notices_free(s->notifying.notices);
}

void notifying_configure(struct server *s, const struct config *c)
{
    notify_configure(s->notifying.notify, notify_config(c), notify_config_count(c), turn_time(s->turn));
}

/* ── what was kept ── */

static int gather(void *arg, const char *key, const void *value, size_t len)
{
    return kept_set(arg, key, value, len); /* one that comes again replaces the former */
}

static int by_key(const void *a, const void *b)
{
    return strcmp((*(const struct kept_value *const *)a)->key, (*(const struct kept_value *const *)b)->key);
}

static void give_back(struct notifying *n, const struct kept *all, bool is_leader)
{
    size_t count = 0;
    const struct kept_value **sorted = calloc(all->by_key.len + 1, sizeof(*sorted));
    for (struct list *at = all->values.next; sorted != NULL && at != &all->values; at = at->next)
        sorted[count++] = CONTAINER_OF(at, struct kept_value, link);
    qsort(sorted, count, sizeof(*sorted), by_key);
    for (size_t i = 0; i < count; i++) {
        history_kept(&n->history, sorted[i]->key, sorted[i]->data, sorted[i]->len);
        if (is_leader || kept_is_by_all(sorted[i]->key))
            notify_kept(n->notify, sorted[i]->key, sorted[i]->data, sorted[i]->len);
    }
    free(sorted);
}

static void take_back(struct server *s, bool is_leader)
{
    struct kept all;
    struct err e = {.code = 0};
    int rc = kept_init(&all);
    if (rc == 0)
        rc = s->store_vtable->kept(s->store, gather, &all, &e);
    if (rc != 0) {
        log_event(LOG_LEVEL_WARN, "notices_lost", "why", e.text[0] != '\0' ? e.text : err_meaning(rc), "now",
                  "what was told before may be told again", NULL);
    }
    give_back(&s->notifying, &all, is_leader);
    kept_fini(&all);
}

int notifying_kept(void *server, const char *key, const void *value, size_t len)
{
    struct server *s = server;
    if (s->notifying.notify != NULL && kept_is_by_all(key))
        notify_kept(s->notifying.notify, key, value, len);
    return 0;
}

static void lead(struct server *s, bool is_leader)
{
    struct notifying *n = &s->notifying;
    if (n->has_begun && is_leader == n->is_leader)
        return;
    if (is_leader || !n->has_begun)
        take_back(s, is_leader);
    n->has_begun = true;
    n->is_leader = is_leader;
    notify_lead(s->notifying.notify, is_leader, turn_time(s->turn));
}

void notifying_begin(struct server *s)
{
    if (s->node == NULL) /* else that comes with the first copy */
        lead(s, true);
}

void notifying_flush(struct server *s)
{
    if (s->notifying.is_leader) {
        notify_flush(s->notifying.notify, turn_time(s->turn));
        history_flush(&s->notifying.history);
    }
}

/* ── turns ── */

static bool is_ready(const struct server *s)
{
    return !successor_has_registry(s) && (s->node == NULL || node_is_ready(s->node));
}

void notifying_turn(struct server *s)
{
    struct notifying *n = &s->notifying;
    const struct loop_time *t = turn_time(s->turn);
    if (!is_ready(s))
        return;
    if (s->node != NULL)
        lead(s, cluster_is_leader(node_cluster(s->node)));
    troubles_turn(s);
    notify_turn(n->notify, t);
    n->history_ms = n->is_leader ? history_turn(&n->history, t) : UINT64_MAX;
    if (notices_after(n->notices, n->seen) != NULL) {
        n->seen = notices_after(n->notices, notices_before(n->notices, 1))->number;
        control_changed(s->control);
    }
}

uint64_t notifying_next_ms(const struct server *s)
{
    const struct notifying *n = &s->notifying;
    if (!is_ready(s))
        return UINT64_MAX;
    uint64_t next_ms = notify_next_ms(n->notify);
    uint64_t troubles_ms = troubles_next_ms(s);
    next_ms = n->history_ms < next_ms ? n->history_ms : next_ms;
    return troubles_ms < next_ms ? troubles_ms : next_ms;
}
