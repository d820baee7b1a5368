/* Measures the control thread's cost of alerting on a mass failure, such as the loss of a rack. The main result is the
 * longest event loop iteration, which delays all other work. The receivers hang for ten minutes, so that every delivery
 * times out. They then recover and receive all alerts, and finally a silence is added. `make bench-notify` prints a
 * table. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/must.h"
#include "control/notify/notify.h"
#include "platform/config/option.h"
#include "tests/lib/c/config_text.h"
#include "tests/lib/c/dns_fixture.h"

#define PER_SERVICE     10
#define SEND_TIMEOUT_MS 30000
#define PHASE_MS        (10 * 60 * 1000)
#define NOTIFIERS       3

struct row {
    unsigned instances, silences;
};

struct scenario {
    struct dns_fixture fixture;
    struct alert_tracker *alert_events;
    struct notify *notify;
    struct {
        const char *notifier;
        uint64_t id, deadline_ms;
    } deliveries[NOTIFIERS]; /* Deliveries in progress. An ID of 0 marks a free slot. */
    bool is_up;              /* Whether the receivers accept deliveries. */
    unsigned sent, saved, bytes;
    double longest_s, change_s; /* CPU time of the longest iteration, and total for all changes. */
};

static double cpu_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static struct loop_time now(const struct scenario *s)
{
    return (struct loop_time){.mono_ms = s->fixture.now_ms,
                              .now_ms = s->fixture.now_ms,
                              .wall_us = 1700000000000000 + s->fixture.now_ms * 1000};
}

static void on_change(void *arg, const struct registry_change *x)
{
    struct scenario *s = arg;
    double from = cpu_s();
    alert_tracker_change(s->alert_events, x, now(s).wall_us);
    s->change_s += cpu_s() - from;
}

static void on_send(void *arg, const struct config_notify *to, const struct notify_message *m)
{
    struct scenario *s = arg;
    size_t i = 0;
    while (s->deliveries[i].id != 0)
        must(++i < NOTIFIERS);
    s->deliveries[i].notifier = to->name;
    s->deliveries[i].id = m->id;
    s->deliveries[i].deadline_ms = s->fixture.now_ms + SEND_TIMEOUT_MS;
    s->sent++;
}

static void on_save(void *arg, const char *key, const void *value, size_t len)
{
    struct scenario *s = arg;
    s->saved++;
    s->bytes += (unsigned)len;
}

static unsigned on_minute(void *arg, uint64_t wall_us)
{
    return 0;
}

static void tick(struct scenario *s)
{
    struct loop_time t = now(s);
    double from = cpu_s();
    for (size_t i = 0; i < NOTIFIERS; i++) {
        uint64_t id = s->deliveries[i].id;
        s->deliveries[i].id = id != 0 && s->deliveries[i].deadline_ms <= t.mono_ms ? 0 : id;
        if (id != s->deliveries[i].id)
            notify_sent(s->notify, s->deliveries[i].notifier, id,
                        &(struct notify_outcome){.code = s->is_up ? 0 : ERR_IO, .reason = "timeout"}, &t);
    }
    notify_tick(s->notify, &t);
    double elapsed = cpu_s() - from;
    s->longest_s = elapsed > s->longest_s ? elapsed : s->longest_s;
}

static void instance_name(char service[32], char id[32], unsigned i)
{
    snprintf(service, 32, "service-%u", i / PER_SERVICE);
    snprintf(id, 32, "10-0-%u-%u-8080", i >> 8, i & 0xff);
}

static void silence(struct scenario *s, unsigned count)
{
    struct loop_time t = now(s);
    char pattern[32];
    for (unsigned i = 0; i < count; i++) {
        const struct notify_silence x = {.service = pattern, .until_us = t.wall_us + 3600000000, .note = ""};
        snprintf(pattern, sizeof(pattern), i % 2 == 0 ? "other-%u-*" : "other-%u", i);
        must(notify_silence(s->notify, &x, &t, NULL) == 0);
    }
}

static void run_for(struct scenario *s, uint64_t ms)
{
    for (uint64_t end_ms = s->fixture.now_ms + ms; s->fixture.now_ms < end_ms; s->fixture.now_ms += 10)
        tick(s);
}

static void run(const struct row *r, const struct config *c)
{
    static struct scenario s;
    const struct notify_callbacks callbacks = {.arg = &s, .send = on_send, .save = on_save, .minute = on_minute};
    char service[32], id[32];
    memset(&s, 0, sizeof(s));
    dns_fixture_init(&s.fixture, &(struct dns_fixture_options){0});
    s.alert_events = alert_tracker_new(1000, 7, s.fixture.registry);
    s.notify = notify_new(&callbacks, s.alert_events, "node");
    struct loop_time t = now(&s);
    notify_configure(s.notify, notify_config(c), notify_config_count(c), &t);
    notify_set_leader(s.notify, true);
    notify_set_sending(s.notify, NOTIFY_ALL, &t);
    silence(&s, r->silences);
    for (unsigned i = 0; i < r->instances; i++) {
        instance_name(service, id, i);
        dns_fixture_add(&s.fixture, service,
                        &(struct test_instance){.id = id, .address = "10.0.0.1", .check = "ttl 1d"});
        dns_fixture_report(&s.fixture, service, id, CHECK_PASSING);
    }
    s.fixture.change = on_change;
    s.fixture.change_arg = &s;
    for (unsigned i = 0; i < r->instances; i++) { /* Fail all instances within one second. */
        instance_name(service, id, i);
        dns_fixture_report(&s.fixture, service, id, CHECK_CRITICAL);
        if (i % (r->instances / 100) == 0) {
            s.fixture.now_ms += 10;
            tick(&s);
        }
    }
    run_for(&s, PHASE_MS);
    s.is_up = true;
    run_for(&s, PHASE_MS);
    silence(&s, r->silences + 1);
    run_for(&s, PHASE_MS);
    printf("%10u %9u %13.2f %12.2f %8u %7u %9u\n", r->instances, r->silences, s.longest_s * 1e3,
           s.change_s * 1e6 / r->instances, s.sent, s.saved, s.bytes / 1024);
    notify_free(s.notify);
    alert_tracker_free(s.alert_events);
    dns_fixture_fini(&s.fixture);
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
