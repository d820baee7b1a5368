/* Tests what the agent sends to the server for a manifest, on virtual time. The client is a fake. The uplink's thread
 * and the test take turns: the test runs only while the thread waits in poll. */
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "agent/io/leases.h"
#include "agent/io/uplink.h"
#include "base/array.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define CHECK      "agent:tcp://10.0.0.2:80"
#define REGISTER   "REGISTER a HOLDER h; "
#define RENEW      "RENEW a HOLDER h; "
#define DEREGISTER "DEREGISTER a HOLDER h; "
#define CRASHED    "DEREGISTER a CRASHED HOLDER h; "
#define PASSING    "REPORT a passing CHECK 1; "
#define CRITICAL   "REPORT a critical CHECK 1; "
#define CONTAINER  "source=container c on app1,holder=h,address=10.0.0.2,port=80"
#define PROBE      "probe 10.0.0.2 80; "

/* A manifest with the instance "a" of the service "web", unless it is empty. */
struct wanted {
    bool is_empty, is_incomplete, may_lack_containers, shares_files;
    const char *checks[2], *renew_timeout;
    size_t n_tags;
    struct check_report reports[2];
    bool is_starting, is_draining, awaits_result;
};

static struct fixture {
    struct ev_loop *loop;
    struct uplink *uplink;
    struct manifest_crashes crashes;
    sem_t test_turn, thread_turn;
    uint64_t now_ms, wake_ms;
    struct buf log;      /* the requests, and the names of the logged events */
    struct buf messages; /* the details of those events */
    struct buf unanswered, reply, leftovers;
    size_t answered_len, n_leftovers;
    unsigned n_attempts, n_infos, n_address_checks;
    struct agent_facts facts;
    struct client_options used_options; /* for the latest requests */
    int probe_fd;

    /* The world's behaviour. */
    const char *refused, *refusal; /* Requests with the first as a prefix get the second as an error. */
    const char *open_error, *address, *token_file;
    bool is_version_1_0, is_server_local, has_hung_up, has_expired, is_port_closed;
    uint64_t probe_ms;
} f;

/* ── fakes ── */

int __real_poll(struct pollfd *fds, nfds_t n, int timeout_ms);
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms);
int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size);
int __real_pthread_join(pthread_t thread, void **result);
int __wrap_pthread_join(pthread_t thread, void **result);

int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
    f.wake_ms = f.now_ms + (uint64_t)timeout_ms;
    while (__real_poll(fds, 1, 0) == 0 && f.now_ms < f.wake_ms && !f.has_hung_up) {
        sem_post(&f.test_turn);
        sem_wait(&f.thread_turn);
    }
    fds[1].revents = f.has_hung_up ? POLLIN : 0;
    f.has_hung_up = false;
    return 0;
}

int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size) /* for _FORTIFY_SOURCE */
{
    return __wrap_poll(fds, n, timeout_ms);
}

int __wrap_pthread_join(pthread_t thread, void **result)
{
    sem_post(&f.thread_turn);
    return __real_pthread_join(thread, result);
}

uint64_t clock_mono_ms(void)
{
    return f.now_ms;
}

uint64_t clock_wall_us(void)
{
    return 0;
}

void log_event(enum log_level level, const char *event, ...)
{
    buf_printf(&f.log, "%s; ", event);
    va_list args;
    va_start(args, event);
    for (const char *key; (key = va_arg(args, const char *)) != NULL;)
        buf_printf(&f.messages, "%s=%s ", key, cstr_or_empty(va_arg(args, const char *)));
    va_end(args);
}

bool log_flush(void)
{
    return true;
}

int own_address_update(struct own_address *a, struct client *c, bool is_registered, struct err *e)
{
    f.n_address_checks += is_registered;
    CSTR_COPY(a->text, f.address);
    a->is_server_local = f.is_server_local;
    return 0;
}

void client_settings_reload(struct client_settings *s, struct client_options *o)
{
    o->password_file = f.token_file;
}

void client_init(struct client *c, const struct client_options *options)
{
    *c = (struct client){.fd = -1, .options = options};
}

int client_open(struct client *c, struct err *e)
{
    f.n_attempts++;
    if (f.open_error != NULL)
        return err_set(e, ERR_IO, "%s", f.open_error);
    c->fd = INT_MAX;
    buf_puts(&f.log, "open; ");
    return 0;
}

void client_close(struct client *c)
{
    if (c->fd >= 0)
        buf_puts(&f.log, "close; ");
    c->fd = -1;
}

void client_failover(struct client *c)
{
    buf_puts(&f.log, "fail over; ");
    c->fd = -1;
}

void client_choose_server(struct client *c, size_t avoided)
{
}

size_t client_server_count(const struct client *c)
{
    return 1;
}

void client_server_address(const struct client *c, char out[CLIENT_ADDRESS_MAX])
{
    strcpy(out, "10.0.0.53");
}

bool client_may_use(struct client *c, enum feature feature)
{
    return !f.is_version_1_0;
}

int client_connect(const char *host, const char *port, uint32_t timeout_ms, struct err *e)
{
    buf_printf(&f.log, "probe %s %s; ", host, port);
    f.now_ms += f.probe_ms;
    f.probe_fd = f.is_port_closed ? ERR_IO : dup(STDERR_FILENO);
    return f.probe_fd;
}

/* Leaves out the service, and of REGISTER all but the ID and the holder. */
void client_encode(struct buf *requests, const char *const *argv, size_t n)
{
    bool is_register = strcmp(argv[0], "REGISTER") == 0;
    if (is_register)
        n = strcmp(argv[6], "HOLDER") == 0 ? 8 : 6;
    buf_puts(requests, argv[0]);
    for (size_t i = is_register ? 5 : 2; i < n; i++)
        buf_printf(requests, " %s", argv[i]);
    buf_puts(requests, "; ");
}

int client_send(struct client *c, const struct buf *requests, struct err *e)
{
    f.used_options = *c->options;
    buf_append(&f.log, requests->data, requests->len);
    buf_append(&f.unanswered, requests->data, requests->len);
    return 0;
}

static int read_reply(void *arg, void *out, size_t cap, struct err *e)
{
    size_t len = MIN(f.reply.len, cap);
    memcpy(out, buf_cstr(&f.reply), len);
    return (int)len;
}

static int respond(const char *request, struct reply *out, struct err *e)
{
    buf_reset(&f.reply);
    if (f.refused != NULL && ascii_has_prefix(request, f.refused))
        buf_printf(&f.reply, "-%s\r\n", f.refusal);
    else if (ascii_has_prefix(request, "AGENT"))
        buf_printf(&f.reply, "*%zu\r\n%s", f.n_leftovers, buf_cstr(&f.leftovers));
    else if (ascii_has_prefix(request, "REGISTER"))
        buf_puts(&f.reply, "*3\r\n+a\r\n:30\r\n:1\r\n");
    else
        buf_printf(&f.reply, ":%d\r\n", !f.has_expired);
    struct reply_source source;
    reply_source_init(&source, read_reply, NULL);
    return reply_read(&source, out, e);
}

int client_receive(struct client *c, struct reply *out, struct err *e)
{
    const char *request = buf_cstr(&f.unanswered) + f.answered_len;
    f.answered_len += strcspn(request, ";") + strlen("; ");
    return respond(request, out, e);
}

int client_call(struct client *c, const char *const *argv, size_t n, struct reply *out, struct err *e)
{
    if (strcmp(argv[0], "INFO") == 0)
        f.n_infos++;
    else
        buf_printf(&f.log, "%s %s; ", argv[0], argv[1]);
    return respond(argv[0], out, e);
}

/* ── steps ── */

#define assert_did(expected)                                                                                           \
    do {                                                                                                               \
        assert_string_equal(buf_cstr(&f.log), expected);                                                               \
        buf_reset(&f.log);                                                                                             \
    } while (0)

#define assert_said(text) assert_non_null(strstr(buf_cstr(&f.messages), text))
#define SUBMIT(...)       submit(&(struct wanted){__VA_ARGS__})

static void run_thread(void)
{
    sem_post(&f.thread_turn);
    sem_wait(&f.test_turn);
    ev_run(f.loop, EVRUN_NOWAIT);
}

static void pass(uint64_t ms)
{
    for (uint64_t end_ms = f.now_ms + ms; f.now_ms < end_ms; run_thread())
        f.now_ms = MIN(f.wake_ms, end_ms);
}

static void on_facts(void *arg, const struct agent_facts *facts)
{
    f.facts = *facts;
    buf_puts(&f.log, "facts; ");
}

static void start_with_address(const char *address)
{
    static const struct client_options client_options = {.timeout_ms = 5000, .interrupt_fd = -1};
    const struct uplink_options o = {
        .loop = f.loop, .client_options = &client_options, .address = address, .on_facts = on_facts};
    assert_int_equal(uplink_start(&o, &f.uplink, NULL), 0);
    sem_wait(&f.test_turn);
    ev_run(f.loop, EVRUN_NOWAIT);
}

static struct instance_spec *new_spec(const struct wanted *w)
{
    static const struct spec_limits limits = {.tags = 2000, .checks = ARRAY_LEN(w->checks)};
    static const char *tags[2000];
    for (size_t i = 0; i < w->n_tags; i++)
        tags[i] = "t";
    const struct spec_input input = {.id = "a",
                                     .address = "10.0.0.2",
                                     .port = "80",
                                     .source = "file a.json on app1",
                                     .renew_timeout = w->renew_timeout,
                                     .tags = tags,
                                     .n_tags = w->n_tags,
                                     .checks = w->checks,
                                     .n_checks = (size_t)(w->checks[0] != NULL) + (w->checks[1] != NULL)};
    struct instance_spec *spec;
    assert_int_equal(spec_new(&input, &limits, &spec, NULL), 0);
    return spec;
}

static void submit(const struct wanted *w)
{
    struct manifest *m = xcalloc(1, sizeof(*m) + sizeof(m->items[0]));
    strcpy(m->suffix, "h");
    m->is_complete = !w->is_incomplete;
    m->may_lack_containers = w->may_lack_containers;
    manifest_crashes_copy(&m->crashes, &f.crashes);
    if (!w->is_empty) {
        struct manifest_item *item = &m->items[m->n++];
        *item = (struct manifest_item){.service = "web",
                                       .spec = new_spec(w),
                                       .reports = xcalloc(ARRAY_LEN(w->reports), sizeof(*item->reports)),
                                       .is_starting = w->is_starting,
                                       .is_draining = w->is_draining,
                                       .awaits_result = w->awaits_result};
        for (size_t k = 0; k < item->spec->n_checks; k++)
            item->reports[k].stated = w->reports[k];
    }
    uplink_submit(f.uplink, m, w->shares_files);
    run_thread();
}

/* Starts an agent that has connected, and has no manifest yet. */
static void start(void)
{
    start_with_address(NULL);
    assert_did("open; facts; ");
}

static void start_empty(void)
{
    start();
    SUBMIT(.is_empty = true);
    assert_did("AGENT h; connected; ");
}

static void start_registered(void)
{
    start_empty();
    SUBMIT(0);
    assert_did(REGISTER "registered; ");
}

/* Makes the server list an instance of an earlier agent, with fields such as "state=passing,checks=1". */
static void leave_behind(const char *id, const char *fields)
{
    char text[256];
    snprintf(text, sizeof(text), "service=web,id=%s,%s", id, fields);
    size_t n = 1;
    for (const char *c = text; *c != '\0'; c++)
        n += *c == ',';
    buf_printf(&f.leftovers, "%%%zu\r\n", n);
    for (char *rest = text; rest != NULL;) {
        char *value = strsep(&rest, ",");
        const char *key = strsep(&value, "=");
        buf_printf(&f.leftovers, "+%s\r\n", key);
        if (strcmp(key, "checks") == 0)
            buf_puts(&f.leftovers, *value == '1' ? "*1\r\n_\r\n" : "*2\r\n_\r\n_\r\n");
        else if (strcmp(key, "stopping") == 0)
            buf_puts(&f.leftovers, "#t\r\n");
        else
            buf_printf(&f.leftovers, "%c%s\r\n", strcmp(key, "port") == 0 ? ':' : '+', value);
    }
    f.n_leftovers++;
}

static void crash(void)
{
    struct instance_spec *spec = new_spec(&(struct wanted){0});
    manifest_crashes_add(&f.crashes, "web", spec);
    spec_unref(spec);
}

static void refuse(const char *request, const char *error)
{
    f.refused = request;
    f.refusal = error;
}

static void stop(bool must_leave)
{
    uplink_stop(f.uplink, must_leave);
    f.uplink = NULL;
}

static int set_up(void **state)
{
    f = (struct fixture){.loop = ev_loop_new(EVFLAG_AUTO), .now_ms = 1000000, .address = "10.0.0.1"};
    sem_init(&f.test_turn, 0, 0);
    sem_init(&f.thread_turn, 0, 0);
    return 0;
}

static int tear_down(void **state)
{
    stop(false);
    ev_loop_destroy(f.loop);
    manifest_crashes_fini(&f.crashes);
    struct buf *buffers[] = {&f.log, &f.messages, &f.unanswered, &f.reply, &f.leftovers};
    for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
        buf_fini(buffers[i]);
    return 0;
}

static void start_over(void)
{
    tear_down(NULL);
    set_up(NULL);
}

/* ── instances ── */

static void test_an_instance_is_registered_renewed_and_removed(void **state)
{
    start_registered();
    assert_said("server=10.0.0.53 address=10.0.0.1 service=web id=a source=file a.json on app1 ");
    SUBMIT(0);
    pass(LEASES_RENEW_MS - 1);
    assert_did("");
    pass(1);
    assert_did(RENEW);
    SUBMIT(.renew_timeout = "4");
    assert_did(REGISTER);
    pass(2000);
    assert_did(RENEW RENEW);
    SUBMIT(.renew_timeout = "4", .is_draining = true);
    assert_did("DRAIN a HOLDER h; ");
    SUBMIT(.is_empty = true);
    pass(LEASES_RENEW_MS);
    assert_did(DEREGISTER "deregistered; ");

    SUBMIT(0);
    f.has_expired = true;
    SUBMIT(.is_empty = true);
    assert_did(REGISTER "registered; " DEREGISTER);
}

static void test_each_change_of_a_report_is_sent_at_once(void **state)
{
    struct wanted w = {.checks = {CHECK, CHECK "1"}, .reports = {{.status = CHECK_PASSING}}};
    start_empty();
    submit(&w);
    submit(&w);
    assert_did(REGISTER PASSING "registered; ");
    w.reports[0].note = "ok";
    submit(&w);
    assert_did("REPORT a passing ok CHECK 1; ");
    w.reports[0].status = CHECK_NONE;
    w.reports[1] = (struct check_report){.status = CHECK_CRITICAL, .failure = FAILURE_TIMEOUT, .is_provisional = true};
    submit(&w);
    assert_did("REPORT a critical CHECK 2 FAILURE timeout FAILING 0; ");
    w.reports[1].failing_s = 7;
    submit(&w);
    assert_did("REPORT a critical CHECK 2 FAILURE timeout FAILING 7; ");

    f.is_version_1_0 = true;
    uplink_reload(f.uplink);
    run_thread();
    assert_did("close; open; REPORT a critical CHECK 2; REGISTER a; REPORT a critical CHECK 2; ");
    w.is_draining = true;
    w.reports[1].status = CHECK_NONE;
    submit(&w);
    assert_did("REGISTER a; DRAIN a; ");
}

static void test_a_starting_instance_reports_a_failure_only_to_replace_a_result(void **state)
{
    struct wanted w = {.checks = {CHECK}, .reports = {{.status = CHECK_CRITICAL}}, .is_starting = true};
    start_empty();
    submit(&w);
    w.n_tags = 1;
    submit(&w);
    assert_did(REGISTER "registered; " REGISTER);
    w.reports[0].status = CHECK_PASSING;
    submit(&w);
    w.reports[0].status = CHECK_CRITICAL;
    submit(&w);
    assert_did(PASSING CRITICAL);

    const struct {
        const char *first_check, *second_check;
        bool is_starting;
        const char *expected;
    } rows[] = {
        {CHECK, CHECK, false, REGISTER "registered; " CRITICAL},
        {CHECK, CHECK "1", true, REGISTER "registered; " CRITICAL REGISTER CRITICAL},
        {CHECK " initial=passing", CHECK " initial=passing", true, REGISTER CRITICAL "registered; "},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_over();
        start_empty();
        SUBMIT(.checks = {rows[i].first_check}, .reports = {{.status = CHECK_CRITICAL}}, .is_starting = true);
        SUBMIT(.checks = {rows[i].second_check}, .reports = {{.status = CHECK_CRITICAL}},
               .is_starting = rows[i].is_starting);
        assert_did(rows[i].expected);
    }
}

static void test_a_refusal_is_logged_once_per_reason(void **state)
{
    start_empty();
    refuse("REGISTER", "LIMIT quota: 10 of 10");
    SUBMIT(0);
    assert_did(REGISTER "instance_rejected; ");
    assert_said("id=a source=file a.json on app1 reason=LIMIT quota: 10 of 10");
    refuse("REGISTER", "LIMIT quota: 11 of 10");
    pass(LEASES_RENEW_MS);
    assert_did(REGISTER);
    refuse("REGISTER", "NOPERM no");
    pass(LEASES_RENEW_MS);
    assert_did(REGISTER "instance_rejected; ");
    refuse(NULL, NULL);
    pass(LEASES_RENEW_MS);
    assert_did(REGISTER "registered; ");
    refuse("RENEW", "NOPERM no");
    pass(LEASES_RENEW_MS);
    assert_did(RENEW "instance_rejected; ");
}

static void test_an_instance_that_exceeds_a_request_is_not_sent(void **state)
{
    start_empty();
    SUBMIT(.n_tags = 1100);
    pass(LEASES_RENEW_MS);
    assert_did("instance_rejected; ");
    assert_said("too many tags");
}

static void test_a_removal_is_repeated_unless_it_is_refused(void **state)
{
    for (int has_crashed = 0; has_crashed <= 1; has_crashed++) {
        start_registered();
        if (has_crashed)
            crash();
        refuse("DEREGISTER", "UNAVAILABLE no store");
        SUBMIT(.is_empty = true);
        assert_did(has_crashed ? CRASHED "server_failed; " : DEREGISTER "server_failed; ");
        refuse("DEREGISTER", "NOPERM no");
        pass(3 * LEASES_RENEW_MS);
        assert_did(has_crashed ? CRASHED "instance_rejected; connected; "
                               : DEREGISTER "instance_rejected; connected; ");
        start_over();
    }
}

static void test_a_refused_change_does_not_prevent_the_removal(void **state)
{
    start_registered();
    refuse("REGISTER", "NOPERM no");
    SUBMIT(.n_tags = 1);
    SUBMIT(.is_empty = true);
    assert_did(REGISTER "instance_rejected; " DEREGISTER "deregistered; ");
}

static void test_a_ttl_check_comes_with_advice(void **state)
{
    start_empty();
    SUBMIT(.checks = {"ttl 10s"});
    assert_did(REGISTER "registered; ttl_check; ");
    assert_said("`rollcall report web a passing`");
}

static void test_a_crash_before_the_registration_is_made_up_for_once(void **state)
{
    start_empty();
    crash();
    SUBMIT(.is_empty = true);
    assert_did(REGISTER "registered; " CRASHED "deregistered; ");
    crash();
    manifest_crashes_remove(&f.crashes, manifest_key("web", "a"));
    SUBMIT(.is_empty = true);
    pass(LEASES_RENEW_MS);
    assert_did("");

    refuse("REGISTER", "UNAVAILABLE no store");
    crash();
    SUBMIT(.is_empty = true);
    refuse(NULL, NULL);
    pass(LEASES_RENEW_MS);
    assert_did(REGISTER "server_failed; " REGISTER "registered; " CRASHED "deregistered; connected; ");

    refuse("REGISTER", "NOPERM no");
    crash();
    SUBMIT(.is_empty = true);
    pass(LEASES_RENEW_MS);
    assert_did(REGISTER "instance_rejected; " CRASHED "deregistered; ");
}

static void test_a_crash_outlasts_an_outage_unless_the_instance_returns(void **state)
{
    enum { STAYS_AWAY, RETURNS, RETURNS_AND_STOPS };
    static const char *const expected[] = {
        [STAYS_AWAY] = "open; " REGISTER "registered; " CRASHED "deregistered; connected; ",
        [RETURNS] = "open; " REGISTER "registered; connected; ",
        [RETURNS_AND_STOPS] = "open; connected; ",
    };
    for (size_t fate = 0; fate < ARRAY_LEN(expected); fate++) {
        start_empty();
        f.open_error = "refused";
        uplink_reload(f.uplink);
        crash();
        crash();
        SUBMIT(.is_empty = true);
        assert_did("close; server_failed; ");
        crash();
        SUBMIT(.is_empty = true);
        if (fate != STAYS_AWAY) {
            crash();
            manifest_crashes_remove(&f.crashes, manifest_key("web", "a"));
        }
        SUBMIT(.is_empty = fate != RETURNS);
        f.open_error = NULL;
        pass(BACKOFF_MIN_MS * 2);
        assert_did(expected[fate]);
        start_over();
    }
}

/* ── what an earlier agent has left ── */

static void test_a_leftover_is_removed_once_all_sources_are_listed(void **state)
{
    leave_behind("a", "source=file a.json on app1,holder=h");
    leave_behind("b", "source=file b.json on app1");
    leave_behind("c", "state=passing"); /* No agent has registered this one. */
    start();
    SUBMIT(.is_empty = true, .is_incomplete = true, .may_lack_containers = true);
    assert_did("AGENT h; connected; ");
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    assert_did(DEREGISTER "DEREGISTER b; deregistered; deregistered; ");
}

static void test_a_doubtful_leftover_waits_for_a_new_result(void **state)
{
    static const struct {
        const char *fields, *before_result, *after_result;
    } rows[] = {
        {"source=x,state=passing", "AGENT h; " REGISTER "registered; connected; ", PASSING},
        {"source=x,state=critical", "AGENT h; connected; ", REGISTER PASSING "registered; "},
        {"source=x,stopping=", "AGENT h; connected; ", REGISTER PASSING "registered; "},
        {"source=stopping x", "AGENT h; connected; ", "DRAIN a OFF; " REGISTER PASSING "registered; "},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        leave_behind("a", rows[i].fields);
        start();
        SUBMIT(.checks = {CHECK}, .awaits_result = true);
        assert_did(rows[i].before_result);
        SUBMIT(.checks = {CHECK}, .reports = {{.status = CHECK_PASSING}});
        assert_did(rows[i].after_result);
        SUBMIT(.checks = {CHECK}, .awaits_result = true);
        pass(LEASES_RENEW_MS);
        assert_did(RENEW);
        start_over();
    }
}

static void test_a_leftover_gets_no_second_start_allowance(void **state)
{
    static const struct {
        const char *fields, *expected;
    } rows[] = {
        {"source=x,state=starting,checks=1", "AGENT h; " REGISTER "registered; connected; "},
        {"source=x,state=starting,checks=2", "AGENT h; " CRITICAL REGISTER CRITICAL "registered; connected; "},
        {"source=x,state=passing,checks=1", "AGENT h; " CRITICAL REGISTER CRITICAL "registered; connected; "},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        leave_behind("a", rows[i].fields);
        start();
        SUBMIT(.checks = {CHECK}, .reports = {{.status = CHECK_CRITICAL}}, .is_starting = true);
        assert_did(rows[i].expected);
        start_over();
    }
}

static void test_a_container_without_its_engine_is_kept_while_it_listens(void **state)
{
    leave_behind("a", CONTAINER);
    leave_behind("b", CONTAINER ",state=critical");
    leave_behind("c", "source=container c on app1,address=db.example.com,port=80");
    leave_behind("d", "source=container c on app1,address=10.0.0.3,port=0");
    f.probe_ms = 300; /* The budget for probes applies to each round. */
    start();
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    assert_did("AGENT h; " PROBE RENEW "connected; ");
    assert_int_equal(fcntl(f.probe_fd, F_GETFD), -1);
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    pass(2 * LEASES_RENEW_MS);
    assert_did(PROBE RENEW PROBE RENEW);
    f.is_port_closed = true;
    pass(2 * LEASES_RENEW_MS);
    assert_did(PROBE);
    SUBMIT(.is_empty = true);
    assert_true(ascii_has_prefix(buf_cstr(&f.log), DEREGISTER));
}

static void test_such_a_container_is_kept_for_five_minutes(void **state)
{
    leave_behind("a", CONTAINER);
    start();
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    pass(300000 - LEASES_RENEW_MS - 1);
    buf_reset(&f.log);
    pass(3 * LEASES_RENEW_MS);
    assert_did(PROBE RENEW);
}

static void test_slow_probes_end_after_half_a_second(void **state)
{
    leave_behind("a", CONTAINER);
    leave_behind("b", CONTAINER);
    leave_behind("c", CONTAINER);
    f.probe_ms = 250;
    f.is_port_closed = true;
    start();
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    assert_did("AGENT h; " PROBE PROBE "connected; ");
}

/* ── the connection ── */

static void test_a_lasting_failure_is_logged_once(void **state)
{
    f.open_error = "refused";
    f.token_file = "token";
    start_with_address(NULL);
    pass(10000);
    assert_did("server_failed; ");
    assert_in_range(f.n_attempts, 6, 20);
    f.open_error = "timed out";
    pass(10000);
    assert_did("server_failed; ");
}

static void test_a_closed_connection_is_replaced_after_a_pause(void **state)
{
    start_registered();
    f.has_hung_up = true;
    run_thread();
    pass(BACKOFF_MIN_MS / 2 - 1);
    assert_did("close; ");
    pass(1);
    assert_did("open; " REGISTER);
}

static void test_a_server_that_withholds_the_facts_is_left(void **state)
{
    static const char *const errors[] = {"NOAUTH no token", "UNAVAILABLE loading"};
    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        refuse("INFO", errors[i]);
        start_with_address(NULL);
        assert_did("open; fail over; server_failed; ");
        assert_said(errors[i]);
        start_over();
    }
}

static void test_a_reload_publishes_a_new_token_even_without_a_server(void **state)
{
    start_registered();
    f.token_file = "new-token";
    f.open_error = "refused";
    uplink_reload(f.uplink);
    run_thread();
    assert_did("close; server_failed; facts; ");
    assert_string_equal(f.facts.token_file, "new-token");
}

static void test_a_new_token_file_is_tried_after_a_refusal(void **state)
{
    char path[] = "/tmp/rollcall-token-XXXXXX";
    close(mkstemp(path));
    f.token_file = path;
    start_empty();
    refuse("REGISTER", "NOPERM no");
    SUBMIT(0);
    assert_int_equal(unlink(path), 0); /* Unlike a write, this does not depend on the resolution of file times. */
    assert_did(REGISTER "instance_rejected; ");
    pass(LEASES_RENEW_MS);
    assert_did(REGISTER "close; open; " REGISTER);
}

static void test_nothing_is_sent_between_a_new_address_and_its_manifest(void **state)
{
    start_registered();
    f.address = "10.0.0.9";
    pass(2 * LEASES_RENEW_MS);
    assert_did("facts; ");
    assert_string_equal(f.facts.own.text, "10.0.0.9");
    SUBMIT(0);
    assert_did(RENEW);
}

static void test_the_facts_are_polled_as_often_as_they_matter(void **state)
{
    static const struct {
        const char *address;
        bool is_server_local, shares_files;
        unsigned n_infos, n_address_checks; /* within 5 s */
    } rows[] = {
        {NULL, false, false, 0, 2},
        {"10.0.0.7", false, false, 0, 0},
        {"10.0.0.7", true, false, 2, 2},
        {NULL, false, true, 25, 25},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        f.is_server_local = rows[i].is_server_local;
        start_with_address(rows[i].address);
        assert_string_equal(f.facts.own.text, rows[i].address != NULL ? rows[i].address : f.address);
        f.n_infos = f.n_address_checks = 0;
        SUBMIT(.shares_files = rows[i].shares_files);
        pass(5000);
        assert_int_equal(f.n_infos, rows[i].n_infos);
        assert_int_equal(f.n_address_checks, rows[i].n_address_checks);
        start_over();
    }
}

static void test_a_server_that_shares_files_is_retried_without_backoff(void **state)
{
    start_registered();
    f.open_error = "refused";
    uplink_reload(f.uplink);
    SUBMIT(.shares_files = true);
    pass(5000);
    f.n_attempts = 0;
    pass(2000);
    assert_int_equal(f.n_attempts, 10);
}

static void test_only_leaving_deregisters(void **state)
{
    start_registered();
    assert_true(f.used_options.interrupt_fd >= 0);
    stop(false);
    assert_did("close; ");

    leave_behind("a", CONTAINER);
    start();
    SUBMIT(.is_empty = true, .is_incomplete = true);
    assert_did("AGENT h; connected; ");
    stop(true);
    assert_did(DEREGISTER "deregistered; close; ");
    assert_int_equal(f.used_options.interrupt_fd, -1);
    assert_int_equal(f.used_options.timeout_ms, LEASE_EXIT_TIMEOUT_MS);
}

static void test_leaving_without_a_server_warns_if_there_may_be_leases(void **state)
{
    start_registered();
    f.open_error = "refused";
    f.has_hung_up = true;
    run_thread();
    stop(true);
    assert_did("close; server_failed; ");
    assert_said("reason=refused impact=the leases are left to expire");

    start_over();
    start();
    stop(true);
    assert_did("close; ");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_an_instance_is_registered_renewed_and_removed),
        TEST(test_each_change_of_a_report_is_sent_at_once),
        TEST(test_a_starting_instance_reports_a_failure_only_to_replace_a_result),
        TEST(test_a_refusal_is_logged_once_per_reason),
        TEST(test_an_instance_that_exceeds_a_request_is_not_sent),
        TEST(test_a_removal_is_repeated_unless_it_is_refused),
        TEST(test_a_refused_change_does_not_prevent_the_removal),
        TEST(test_a_ttl_check_comes_with_advice),
        TEST(test_a_crash_before_the_registration_is_made_up_for_once),
        TEST(test_a_crash_outlasts_an_outage_unless_the_instance_returns),
        TEST(test_a_leftover_is_removed_once_all_sources_are_listed),
        TEST(test_a_doubtful_leftover_waits_for_a_new_result),
        TEST(test_a_leftover_gets_no_second_start_allowance),
        TEST(test_a_container_without_its_engine_is_kept_while_it_listens),
        TEST(test_such_a_container_is_kept_for_five_minutes),
        TEST(test_slow_probes_end_after_half_a_second),
        TEST(test_a_lasting_failure_is_logged_once),
        TEST(test_a_closed_connection_is_replaced_after_a_pause),
        TEST(test_a_server_that_withholds_the_facts_is_left),
        TEST(test_a_reload_publishes_a_new_token_even_without_a_server),
        TEST(test_a_new_token_file_is_tried_after_a_refusal),
        TEST(test_nothing_is_sent_between_a_new_address_and_its_manifest),
        TEST(test_the_facts_are_polled_as_often_as_they_matter),
        TEST(test_a_server_that_shares_files_is_retried_without_backoff),
        TEST(test_only_leaving_deregisters),
        TEST(test_leaving_without_a_server_warns_if_there_may_be_leases),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
