/* Tests on virtual time which connections are moved, watched or reset. The kernel is a fake, which takes the place of
 * conntrack.c and reach.c, because these timelines would take minutes with the real one. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "virtual/connections.h"
#include "virtual/netfilter/conntrack.h"
#include "tests/lib/fakes/clock.h"

#define FDS_MAX 256
#define WEB     "198.18.0.1:80"
#define TARGET  "10.1.0.1:81"
#define FORMER  "10.1.0.2:81"
#define RESET   "abort 1; forget " FORMER "; "

static struct {
    struct rule_target target;
    struct virtual_entry web;
    struct virtual_table table;
    struct connection_watch watch;
    struct tracked_connection connections[4];
    size_t n_connections;
    struct buf log;
    int answered_kind, program_rc;
    struct {
        bool is_used;
        int kind;
    } probes[FDS_MAX]; /* by descriptor */
    bool has_no_route;
} f;

/* ── fakes ── */

int netfilter_list(bool is_v6, bool is_pending, struct buf *out, struct err *e)
{
    assert_false(is_v6);
    buf_append(out, f.connections, f.n_connections * sizeof(*f.connections));
    return f.program_rc != 0 ? err_set(e, f.program_rc, "conntrack failed") : 0;
}

void netfilter_forget(const struct tracked_connection *c)
{
    char text[IP_ENDPOINT_TEXT_MAX];
    buf_printf(&f.log, "forget %s; ", ip_endpoint_text(&c->at, text));
}

int netfilter_abort(const struct tracked_connection *all, size_t n, struct err *e)
{
    buf_printf(&f.log, "abort %zu; ", n);
    return 0;
}

int reach_probe_start(const struct ip_endpoint *at, enum reach_probe kind)
{
    if (f.has_no_route)
        return -1;
    int fd = dup(STDERR_FILENO);
    assert_in_range(fd, 0, FDS_MAX - 1);
    f.probes[fd].is_used = true;
    f.probes[fd].kind = (int)kind;
    return fd;
}

bool reach_probe_is_answered(int fd)
{
    return fd >= 0 && f.probes[fd].kind == f.answered_kind;
}

void reach_source(const struct ip_endpoint *at, struct ip_endpoint *out)
{
}

/* ── steps ── */

#define assert_did(expected)                                                                                           \
    do {                                                                                                               \
        assert_string_equal(buf_cstr(&f.log), expected);                                                               \
        buf_reset(&f.log);                                                                                             \
    } while (0)

static struct ip_endpoint endpoint(const char *text)
{
    struct ip_endpoint at;
    assert_true(ip_endpoint_parse(text, &at));
    return at;
}

static struct tracked_connection *track(enum tracked_state state, const char *at)
{
    struct tracked_connection *c = &f.connections[f.n_connections++];
    *c = (struct tracked_connection){.state = state, .virtual = f.web.at, .at = endpoint(at)};
    return c;
}

static void run_for(unsigned seconds)
{
    for (unsigned i = 0; i < 2 * seconds; i++) {
        fake_now_ms += 500;
        connections_tick(&f.watch, &f.table);
    }
}

/* Sends the first probes. */
static void review(void)
{
    connections_review(&f.watch, &f.table);
    connections_tick(&f.watch, &f.table);
}

static int set_up(void **state)
{
    memset(&f, 0, sizeof(f));
    f.target = (struct rule_target){.at = endpoint(TARGET), .is_up = true};
    f.web = (struct virtual_entry){.at = endpoint(WEB), .targets = &f.target, .n_targets = 1};
    f.table = (struct virtual_table){.entries = &f.web, .n = 1};
    fake_now_ms = 0;
    f.answered_kind = N_REACH_PROBES;
    return 0;
}

/* Fails unless the watch ends with its connections. */
static int tear_down(void **state)
{
    f.n_connections = 0;
    run_for(12);
    buf_fini(&f.log);
    for (int fd = 0; fd < FDS_MAX; fd++)
        assert_false(f.probes[fd].is_used && fcntl(fd, F_GETFD) >= 0);
    return f.watch.n != 0;
}

/* ── tests ── */

static void pending_connections_move_only_from_a_former_target(void **state)
{
    track(TRACKED_PENDING, TARGET);
    track(TRACKED_PENDING, FORMER);
    track(TRACKED_PENDING, FORMER);
    track(TRACKED_PENDING, WEB);
    review();
    assert_did("");
    connections_move_untranslated(&f.watch, &f.table);
    assert_did("forget " WEB "; ");
    f.n_connections--;
    f.web.has_lost_target = true;
    review();
    assert_did("forget " FORMER "; ");
    f.web.has_failed = true;
    review();
    assert_did("");
}

static void a_silent_host_is_reset_after_ten_seconds(void **state)
{
    track(TRACKED_OPEN, TARGET);
    track(TRACKED_OPEN, FORMER);
    review();
    run_for(9);
    review();
    assert_did("");
    run_for(1);
    assert_did(RESET);
}

static void any_sign_of_life_begins_another_round(void **state)
{
    struct tracked_connection *other_port = track(TRACKED_OPEN, "10.1.0.2:82");
    other_port->virtual = endpoint("192.0.2.1:80");
    track(TRACKED_OPEN, FORMER);
    review();
    for (f.answered_kind = 0; f.answered_kind < N_REACH_PROBES; f.answered_kind++)
        run_for(11);
    other_port->n_received++;
    run_for(11);
    f.has_no_route = true;
    run_for(1);
    f.has_no_route = false;
    run_for(19);
    assert_did("");
    run_for(1);
    assert_did(RESET);
}

static void a_stall_of_the_loader_is_no_timeout(void **state)
{
    track(TRACKED_OPEN, FORMER);
    review();
    fake_now_ms += 60000;
    run_for(5);
    assert_did("");
}

static void a_target_that_is_up_again_keeps_its_connections(void **state)
{
    track(TRACKED_OPEN, FORMER);
    review();
    f.target.at = endpoint(FORMER);
    run_for(30);
    assert_did("");
}

static void only_the_replaced_holder_is_reset_at_once(void **state)
{
    track(TRACKED_OPEN, FORMER);
    track(TRACKED_OPEN, TARGET);
    track(TRACKED_OPEN, "10.1.0.3:81");
    track(TRACKED_OPEN, FORMER);
    f.web.replaced = endpoint(FORMER);
    f.web.has_replaced = true;
    review();
    assert_did("abort 2; forget " FORMER "; ");
}

static void a_failed_listing_is_not_used(void **state)
{
    track(TRACKED_PENDING, FORMER);
    f.web.has_lost_target = true;
    f.program_rc = ERR_UNAVAILABLE;
    review();
    assert_did("");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(pending_connections_move_only_from_a_former_target),
        TEST(a_silent_host_is_reset_after_ten_seconds),
        TEST(any_sign_of_life_begins_another_round),
        TEST(a_stall_of_the_loader_is_no_timeout),
        TEST(a_target_that_is_up_again_keeps_its_connections),
        TEST(only_the_replaced_holder_is_reset_at_once),
        TEST(a_failed_listing_is_not_used),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
