/* Measures the control thread's cost of alerting on a mass failure, such as the loss of a rack. The main result is the
 * longest event loop iteration, which delays all other work. The receivers hang for ten minutes, so that every delivery
 * times out. They then recover and receive all alerts, and finally a silence is added. `make bench-notify` prints a
 * table. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/must.h"
#include "config/option.h"
#include "notify/notify.h"
#include "tests/lib/c/scene.h"

#define PER_SERVICE 10
#define GIVE_UP_MS  30000
#define STORY_MS    (10 * 60 * 1000)
#define NOTIFIERS   3

struct row {
    unsigned instances, silences;
};

struct story {
    struct scene scene;
    struct notices *notices;
    struct notify *notify;
    struct {
        const char *notifier;
        uint64_t id, ends_ms;
    } ways[NOTIFIERS]; /* Deliveries in progress. An ID of 0 marks a free slot. */
    bool is_up;        /* Whether the receivers accept deliveries. */
    unsigned sent, kept, bytes;
    double longest_s, change_s; /* CPU time of the longest iteration, and total for all changes. */
};

static double cpu_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static struct loop_time now(const struct story *s)
{
    return (struct loop_time){
        .mono_ms = s->scene.now_ms, .now_ms = s->scene.now_ms, .wall_us = 1700000000000000 + s->scene.now_ms * 1000};
}

static void on_change(void *arg, const struct effect *x)
{
    struct story *s = arg;
    double from = cpu_s();
    notices_change(s->notices, x, now(s).wall_us);
    s->change_s += cpu_s() - from;
}

static void on_send(void *arg, const struct config_notify *to, const struct notify_message *m)
{
    struct story *s = arg;
    size_t i = 0;
    while (s->ways[i].id != 0)
        must(++i < NOTIFIERS);
    s->ways[i].notifier = to->name;
    s->ways[i].id = m->id;
    s->ways[i].ends_ms = s->scene.now_ms + GIVE_UP_MS;
    s->sent++;
}

static void on_keep(void *arg, const char *key, const void *value, size_t len)
{
    struct story *s = arg;
    s->kept++;
    s->bytes += (unsigned)len;
}

static unsigned on_minute(void *arg, uint64_t wall_us)
{
    return 0;
}

static void turn(struct story *s)
{
    struct loop_time t = now(s);
    double from = cpu_s();
    for (size_t i = 0; i < NOTIFIERS; i++) {
        uint64_t id = s->ways[i].id;
        s->ways[i].id = id != 0 && s->ways[i].ends_ms <= t.mono_ms ? 0 : id;
        if (id != s->ways[i].id)
            notify_sent(s->notify, s->ways[i].notifier, id,
                        &(struct notify_outcome){.code = s->is_up ? 0 : ERR_IO, .why = "timeout"}, &t);
    }
    notify_turn(s->notify, &t);
    double took = cpu_s() - from;
    s->longest_s = took > s->longest_s ? took : s->longest_s;
}

static void name(char service[32], char id[32], unsigned i)
{
    snprintf(service, 32, "service-%u", i / PER_SERVICE);
    snprintf(id, 32, "10-0-%u-%u-8080", i >> 8, i & 0xff);
}

static void silence(struct story *s, unsigned count)
{
    struct loop_time t = now(s);
    char pattern[32];
    for (unsigned i = 0; i < count; i++) {
        const struct notify_silence x = {.service = pattern, .until_us = t.wall_us + 3600000000, .note = ""};
        snprintf(pattern, sizeof(pattern), i % 2 == 0 ? "other-%u-*" : "other-%u", i);
        must(notify_silence(s->notify, &x, &t, NULL) == 0);
    }
}

static void pass(struct story *s, uint64_t ms)
{
    for (uint64_t end_ms = s->scene.now_ms + ms; s->scene.now_ms < end_ms; s->scene.now_ms += 10)
        turn(s);
}

static void run(const struct row *r, const struct config *c)
{
    static struct story s;
    const struct notify_hooks hooks = {.arg = &s, .send = on_send, .keep = on_keep, .minute = on_minute};
    char service[32], id[32];
    memset(&s, 0, sizeof(s));
    scene_init(&s.scene, &(struct scene_options){0});
    must(notices_new(1000, 7, s.scene.registry, &s.notices) == 0 &&
         notify_new(&hooks, s.notices, "node", &s.notify) == 0);
    struct loop_time t = now(&s);
    notify_configure(s.notify, notify_config(c), notify_config_count(c), &t);
    notify_lead(s.notify, true, &t);
    silence(&s, r->silences);
    for (unsigned i = 0; i < r->instances; i++) {
        name(service, id, i);
        scene_add(&s.scene, service, &(struct scene_instance){.id = id, .address = "10.0.0.1", .check = "ttl 1d"});
        scene_report(&s.scene, service, id, CHECK_PASSING);
    }
    s.scene.change = on_change;
    s.scene.change_arg = &s;
    for (unsigned i = 0; i < r->instances; i++) { /* Fail all instances within one second. */
        name(service, id, i);
        scene_report(&s.scene, service, id, CHECK_CRITICAL);
        if (i % (r->instances / 100) == 0) {
            s.scene.now_ms += 10;
            turn(&s);
        }
    }
    pass(&s, STORY_MS);
    s.is_up = true;
    pass(&s, STORY_MS);
    silence(&s, r->silences + 1);
    pass(&s, STORY_MS);
    printf("%10u %9u %13.2f %12.2f %8u %7u %9u\n", r->instances, r->silences, s.longest_s * 1e3,
           s.change_s * 1e6 / r->instances, s.sent, s.kept, s.bytes / 1024);
    notify_free(s.notify);
    notices_free(s.notices);
    scene_fini(&s.scene);
}

int main(void)
{
    static const char text[] = "[notify a]\ntype = syslog\n[notify b]\ntype = syslog\nservices = service-*\n"
                               "[notify c]\ntype = syslog\nseverity = critical\nquiet_hours = 01:00-02:00\n";
    static const struct row rows[] = {{1000, 0}, {1000, 20}, {10000, 0}, {10000, 20}};
    static const struct config_section *const sections[] = {&notify_section};
    static const struct config_schema schema = {.sections = sections, .n_sections = 1};
    const struct config_source source = {.schema = &schema};
    struct config *c;
    struct err e;
    must(config_parse(text, sizeof(text) - 1, "bench", &source, &c, &e) == 0);
    printf(" instances  silences  longest, ms   change, us  messages    kept       KiB\n");
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        run(&rows[i], c);
    config_free(c);
    return 0;
}
