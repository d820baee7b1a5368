/* Tests [consul] import with the real event loop, registry and core on virtual time. The test plays Consul on a real
 * socket, and the other nodes. */
#include "config.h" /* WITH_ETCD */

#include <netinet/in.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>
#include <jansson.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "control/alerts/alerts.h"
#include "control/sync/io/consul_module.h"
#include "platform/config/digest.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/virtual_timers.h"
#include "tests/lib/fakes/log.h"
#include "tests/unit/platform/config/config_fixture.h"

#define FDS_MAX    64
#define NETWORK_MS 200 /* A request that takes longer is waiting for a timer. */

/* In a listing, ' stands for ". Of two members with the same name, the later one counts. */
#define WEB(n, more)           "{'ID':'w" #n "','Service':'web','Address':'10.0.0." #n "','Port':80" more "}"
#define CHECK(id, status)      "{'CheckID':'c-" id "','ServiceID':'" id "','Status':'" status "'}"
#define NODE(services, more)   "{'Node':'app1','Address':'10.1.1.1','Services':[" services "]" more "}"
#define LIST(services, checks) "[" NODE(services, ",'Checks':[" checks "]") "]"
#define ONE                    LIST(WEB(1, ""), "")
#define TWO                    LIST(WEB(1, "") "," WEB(2, ""), "")

static struct {
    struct dns_fixture dns;
    struct store_vtable store;
    struct core_deps deps;
    struct core *core;
    struct ev_loop *loop;
    struct main_loop *main_loop;
    struct alerting alerting;
    struct lifecycle lifecycle;
    struct cluster_role role;
    struct node_list nodes; /* `self` is NULL on a standalone server. */
    struct node_info self, peer;
    struct node_report peer_report;
    struct consul_import *module;
    struct config *config;
    void *files;
    struct buf log, peer_digest;
    bool is_busy, is_store_failing;
    unsigned n_writes, n_writes_at_sync;
    unsigned most_writes; /* in one iteration */
} f;

static struct {
    int listener, connection;
    uint16_t client_port; /* of the connection */
    char import[64];      /* the configuration that leads here */
    char request[1024];   /* what has arrived on the connection */
} consul = {.connection = -1};

/* ── the neighbours of the module ── */

static void note_event(const char *line)
{
    buf_printf(&f.log, "%.*s; ", (int)strcspn(line, " "), line);
}

static int submit(struct store *s, const struct store_op *op)
{
    f.n_writes++;
    return f.is_store_failing ? ERR_UNAVAILABLE : store_memory.submit(s, op);
}

static bool report_node(const struct node_list *list, const struct node_info *node, struct node_report *out)
{
    *out = f.peer_report;
    return true;
}

static void set_reads_consul(const struct node_list *list, bool reads_consul)
{
    buf_puts(&f.log, reads_consul ? "reads; " : "does not read; ");
    f.self.reads_consul = reads_consul;
}

static void emit(void *arg, enum module_event event)
{
    buf_puts(&f.log, event == MODULE_SYNCED ? "synced; " : "other event; ");
    f.n_writes_at_sync = f.n_writes;
}

static void ignore_probe(void *arg, const struct probe_job *job)
{
}

static void ignore_changelog(void *arg)
{
}

static void on_change(void *arg, const struct registry_change *change)
{
    consul_module.on_change(f.module, change);
}

/* ── the event loop ── */

static void end_iteration(void *arg)
{
    if (f.module == NULL)
        return;
    unsigned n_before = f.n_writes;
    consul_module.on_event(f.module, MODULE_BEFORE_CORE);
    core_tick(f.core, main_loop_time(f.main_loop));
    consul_module.on_event(f.module, MODULE_AFTER_CORE);
    f.most_writes = MAX(f.most_writes, f.n_writes - n_before);
}

static uint64_t next_iteration_ms(void *arg)
{
    return f.module == NULL ? UINT64_MAX : MIN(core_next_ms(f.core), consul_module.next_ms(f.module));
}

static void invoke_watchers(struct ev_loop *loop)
{
    f.is_busy |= ev_pending_count(loop) > 1; /* One watcher of the main loop runs before each poll, and one after it. */
    ev_invoke_pending(loop);
}

/* Iterates until nothing more happens at the current time. */
static void settle(void)
{
    main_loop_begin(f.main_loop);
    do {
        f.is_busy = false;
        virtual_timers_advance(0);
        ev_run(f.loop, EVRUN_NOWAIT);
    } while (f.is_busy || virtual_timers_next_ms() <= fake_now_ms);
}

/* ── Consul's socket ── */

/* Returns the port of the import's socket, or 0 if it has none. It then has no request under way. */
static uint16_t find_client_port(void)
{
    for (int fd = STDERR_FILENO + 1; fd < FDS_MAX; fd++) {
        struct sockaddr_in at = {0};
        if (fd == consul.listener || fd == consul.connection)
            continue;
        if (getsockname(fd, (struct sockaddr *)&at, &(socklen_t){sizeof(at)}) == 0 && at.sin_family == AF_INET)
            return at.sin_port;
    }
    return 0;
}

static void listen_as_consul(void)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    consul.listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    must(bind(consul.listener, (struct sockaddr *)&at, sizeof(at)) == 0 && listen(consul.listener, 64) == 0);
    must(getsockname(consul.listener, (struct sockaddr *)&at, &(socklen_t){sizeof(at)}) == 0);
    snprintf(consul.import, sizeof(consul.import), "[consul]\nimport = http://127.0.0.1:%u\n", ntohs(at.sin_port));
}

static void hang_up(void)
{
    if (consul.connection >= 0)
        close(consul.connection);
    consul.connection = -1;
    consul.client_port = 0;
    memset(consul.request, 0, sizeof(consul.request));
}

static bool has_request(void)
{
    return strstr(consul.request, "\r\n\r\n") != NULL;
}

/* Settles, and reads any request that the import has begun. The clock must not move while that is on its way. */
static void receive(void)
{
    for (;;) {
        settle();
        uint16_t port = find_client_port();
        if (port != consul.client_port)
            hang_up();
        if (port == 0 || has_request())
            return;
        struct pollfd input = {.fd = consul.connection >= 0 ? consul.connection : consul.listener, .events = POLLIN};
        if (poll(&input, 1, NETWORK_MS) == 0)
            return;
        if (consul.connection < 0) {
            struct sockaddr_in from = {0};
            consul.connection = accept(consul.listener, (struct sockaddr *)&from, &(socklen_t){sizeof(from)});
            consul.client_port = from.sin_port;
        }
        size_t len = strlen(consul.request);
        (void)recv(consul.connection, consul.request + len, sizeof(consul.request) - len - 1, MSG_DONTWAIT);
    }
}

static void run(uint64_t ms)
{
    uint64_t end_ms = fake_now_ms + ms;
    for (receive(); fake_now_ms < end_ms; receive())
        fake_now_ms = MIN(virtual_timers_next_ms(), end_ms);
}

/* ── the server ── */

static void start(const char *config)
{
    f.config = config_accept(config);
    const struct consul_module_deps deps = {.loop = f.loop,
                                            .main_loop = f.main_loop,
                                            .time = main_loop_time(f.main_loop),
                                            .answer_db = f.dns.answer_db,
                                            .alerting = &f.alerting,
                                            .daemon = {.emit = emit},
                                            .lifecycle = &f.lifecycle,
                                            .role = &f.role,
                                            .nodes = f.nodes.self != NULL ? &f.nodes : NULL,
                                            .core = f.core};
    struct err e;
    assert_int_equal(consul_module.load(f.config, &f.files, &e), 0);
    f.module = calloc(1, consul_module.size);
    const struct module_settings settings = {.config = f.config, .files = f.files};
    assert_int_equal(consul_module_start(f.module, &deps, &settings, &e), 0);
    run(0);
}

static void stop(void)
{
    if (f.module != NULL)
        consul_module.stop(f.module);
    assert_int_equal(find_client_port(), 0);
    hang_up();
    consul_module.unload(f.files);
    config_free(f.config);
    free(f.module);
    f.module = NULL;
}

static void reload(const char *config)
{
    struct config *previous = f.config;
    void *previous_files = f.files;
    struct err e;
    f.config = config_accept(config);
    f.files = NULL;
    assert_int_equal(consul_module.load(f.config, &f.files, &e), 0);
    consul_module.reloaded(f.module, &(struct module_settings){.config = f.config, .files = f.files});
    consul_module.unload(previous_files);
    config_free(previous);
    hang_up();
    run(0);
}

static int setup(void **state)
{
    struct err e;
    memset(&f, 0, sizeof(f));
    dns_fixture_init(&f.dns, &(struct dns_fixture_options){0});
    virtual_timers_reset(DNS_FIXTURE_START_MS);
    f.loop = ev_loop_new(0);
    ev_set_invoke_pending_cb(f.loop, invoke_watchers);
    const struct main_loop_callbacks iteration = {.end = end_iteration, .next_ms = next_iteration_ms};
    f.main_loop = main_loop_new(f.loop, &iteration);
    f.alerting.deps.time = main_loop_time(f.main_loop);
    f.alerting.tracker = alert_tracker_new(16, 1, f.dns.registry);
    f.role.is_leader = true;
    f.store = store_memory;
    f.store.submit = submit;
    f.store.is_durable = true;
    f.deps = (struct core_deps){.registry = f.dns.registry, .publisher = f.dns.publisher, .store_vtable = &f.store};
    assert_int_equal(store_memory.open(NULL, main_loop_wake, f.main_loop, &f.deps.store, &e), 0);
    f.deps.health = health_new(8, 1, fake_now_ms);
    f.deps.changelog = changelog_new(16, registry_revision(f.dns.registry));
    const struct core_callbacks callbacks = {.probe = ignore_probe, .changed = ignore_changelog, .change = on_change};
    f.core = core_new(&f.deps, &callbacks);
    return 0;
}

static int teardown(void **state)
{
    stop();
    core_free(f.core);
    store_memory.close(f.deps.store);
    changelog_free(f.deps.changelog);
    health_free(f.deps.health);
    alert_tracker_free(f.alerting.tracker);
    main_loop_free(f.main_loop);
    ev_loop_destroy(f.loop);
    assert_int_equal(virtual_timers_next_ms(), UINT64_MAX);
    dns_fixture_fini(&f.dns);
    buf_fini(&f.log);
    buf_fini(&f.peer_digest);
    return 0;
}

static void start_over(void)
{
    teardown(NULL);
    assert_int_equal(setup(NULL), 0);
}

/* Makes this server the node "m" of a cluster of two. */
static void join(const char *peer)
{
    f.peer = (struct node_info){.name = peer, .is_live = true, .is_listed = true};
    f.self = (struct node_info){.name = "m", .is_live = true, .next = &f.peer};
    f.nodes = (struct node_list){.self = &f.self, .report = report_node, .set_reads_consul = set_reads_consul};
}

/* Submits a client's request for the instance web/x, unless the event names another. */
static void request(struct event ev)
{
    ev.service = "web";
    if (ev.id == NULL)
        ev.id = "x";
    core_event(f.core, &ev, main_loop_time(f.main_loop));
    run(0);
}

static void register_ours(const char *id, const char *address, const char *check)
{
    struct instance_spec *spec;
    struct err e;
    const struct spec_input in = {
        .id = id, .address = address, .port = "80", .checks = &check, .n_checks = check != NULL};
    assert_int_equal(spec_new(&in, &spec_default_limits, &spec, &e), 0);
    request((struct event){.type = EVENT_REGISTER, .id = id, .u.reg.spec = spec});
    spec_unref(spec);
}

/* ── Consul ── */

/* Returns how long the request took to come. */
static uint64_t await_request(void)
{
    uint64_t start_ms = fake_now_ms;
    for (receive(); !has_request(); receive()) {
        assert_true(fake_now_ms - start_ms < 60000);
        fake_now_ms = virtual_timers_next_ms();
    }
    return fake_now_ms - start_ms;
}

/* Waits until the import has closed its socket. */
static void await_close(void)
{
    while (find_client_port() != 0) {
        (void)poll(NULL, 0, NETWORK_MS);
        settle();
    }
}

/* Responds to the next request, and returns when the import has dealt with that. */
static void respond(int status, const char *header, const char *body)
{
    struct buf response = {0};
    await_request();
    buf_printf(&response, "HTTP/1.1 %d Status\r\nConnection: close\r\n%s\r\n%s", status, header, body);
    for (size_t i = 0; i < response.len; i++)
        if (response.data[i] == '\'')
            response.data[i] = '"';
    for (size_t n_sent = 0; n_sent < response.len && find_client_port() != 0; settle()) {
        ssize_t n = send(consul.connection, response.data + n_sent, response.len - n_sent, MSG_DONTWAIT | MSG_NOSIGNAL);
        n_sent += (size_t)MAX(n, 0);
        if (n_sent == response.len)
            shutdown(consul.connection, SHUT_WR);
    }
    await_close();
    hang_up();
    buf_fini(&response);
}

static void list(const char *listing)
{
    respond(200, "X-Consul-KnownLeader: true\r\n", listing);
}

/* Lists `before`, `n` items that may have their number in place of a '#', and `after`. */
static void list_many(const char *before, const char *item, unsigned n, const char *after)
{
    struct buf listing = {0};
    size_t len = strcspn(item, "#");
    buf_puts(&listing, before);
    for (unsigned i = 0; i < n; i++) {
        buf_append(&listing, item, len);
        if (item[len] == '#')
            buf_printf(&listing, "%u%s", i, item + len + 1);
    }
    buf_puts(&listing, after);
    list(buf_cstr(&listing));
    buf_fini(&listing);
}

/* ── observations ── */

static void expect_log(const char *expected)
{
    assert_string_equal(buf_cstr(&f.log), expected);
    buf_reset(&f.log);
}

/* Returns the instance that is imported for the service wN of app1, or NULL. */
static const struct instance *imported(unsigned n)
{
    char key[32], id[INSTANCE_ID_MAX + 1];
    snprintf(key, sizeof(key), "app1/w%u", n);
    return registry_find(f.dns.registry, "web", instance_id_derive(key, id));
}

static const char *borrowed_tags(void)
{
    static char tags[CHECK_TAGS_SIZE];
    return spec_check_tags(registry_find(f.dns.registry, "web", "x")->spec, tags);
}

/* Returns the value of the INFO field consul_import_NAME. */
static const char *info(const char *name)
{
    static char value[512];
    struct buf sections[INFO_SECTIONS] = {0};
    consul_module.collect(f.module, &(struct metric_sink){.sections = sections});
    const char *field = strstr(buf_cstr(&sections[INFO_IMPORT]), name);
    cstr_copy_until(value, sizeof(value), field + strlen(name) + 1, "\r\n");
    buf_fini(&sections[INFO_IMPORT]);
    return value;
}

/* Runs a self-check, and returns the reason of the import's alert, or "" if it is not active. */
static const char *alert_reason(void)
{
    consul_module.on_event(f.module, MODULE_SELF_CHECK);
    const struct alert *alert = alert_tracker_next(f.alerting.tracker, NULL);
    return alert != NULL && alert_is_active(alert) ? alert->newest->event.reason : "";
}

static bool is_syncing(void)
{
    struct module_status status = {0};
    consul_module.status(f.module, &status);
    assert_int_equal(status.not_ready != NULL, status.is_syncing);
    return status.is_syncing;
}

static void expect_request(const char *part)
{
    await_request();
    if (strstr(consul.request, part) == NULL)
        fail_msg("no %s in %s", part, consul.request);
}

/* ── requests ── */

static void query_blocks_on_the_index_of_the_latest_listing(void **state)
{
    start(consul.import);
    expect_request("index=0");
    respond(200, "x-consul-index: 18446744073709551615\r\n", ONE);
    expect_request("index=18446744073709551615");
    respond(200, "X-Consul-Index:\r\n", ONE);
    expect_request("index=0");
    respond(500, "X-Consul-Index: 7\r\n", "");
    expect_request("index=0");
}

static void import_pauses_longer_after_a_large_listing_or_a_failure(void **state)
{
    start(consul.import);
    list(ONE);
    uint64_t usual_ms = await_request();
    assert_in_range(usual_ms, 1, 500);
    list_many("[", "          ", 100000, NODE(WEB(1, ""), "") "]");
    assert_true(await_request() > usual_ms);
    respond(500, "", "");
    assert_true(await_request() > usual_ms);
}

/* Without a leader, Consul holds a request for up to 15 s. */
static void hung_consul_is_noticed(void **state)
{
    start(consul.import);
    list(ONE);
    run(16000);
    assert_string_equal(info("failing"), "0");
    run(15000);
    assert_string_equal(info("failing"), "1");
}

static void reload_applies_the_token_and_keeps_the_instances(void **state)
{
    char path[] = "/tmp/rollcall-token-XXXXXX", config[256];
    int fd = mkstemp(path);
    dprintf(fd, "secret\n");
    close(fd);
    start(consul.import);
    assert_null(strstr(consul.request, "X-Consul-Token"));
    list(ONE);
    snprintf(config, sizeof(config), "%stoken_file = %s\n", consul.import, path);
    reload(config);
    unlink(path);
    expect_request("\r\nX-Consul-Token: secret\r\n");
    assert_string_equal(info("instances"), "1");
}

static void bad_response_is_explained_and_removes_nothing(void **state)
{
    static const struct {
        int status;
        const char *header, *body, *reason; /* The last is a part of the explanation. */
    } rows[] = {
        {401, "", "", "401"},
        {403, "", "", "403"},
        {404, "", "", "404"},
        {501, "", "", "501"},
        {200, "X-Consul-KnownLeader: false\r\n", ONE, "leader"},
        {200, "Content-Length: 999\r\n", ONE, ""},
        {200, "", "", ""},
        {200, "", "{}", ""},
        {200, "", "[", ""},
        {200, "", "[[]]", ""},
        {200, "", "[{'a':'}]", ""},
        {200, "", "[" NODE(WEB(1, ",'Port':81"), ""), ""},
        {200, "", "[{'a':tru}," NODE(WEB(1, ""), "") "]", ""},
        {200, "", "[{'Node':1,'a':tru}]", ""},
        {200, "", "[]", ""},
        {200, "", "[" NODE(WEB(1, ""), ",'PeerName':'other'") "]", ""},
    };
    start(consul.import);
    list(TWO);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        respond(rows[i].status, rows[i].header, rows[i].body);
        assert_string_not_equal(info("stalled"), "");
        assert_non_null(strstr(info("stalled"), rows[i].reason));
        assert_string_equal(info("failing"), "1");
        assert_non_null(imported(2));
        respond(200, "", TWO);
        assert_string_equal(info("failing"), "0");
        assert_int_equal(imported(1)->spec->port, 80);
    }
}

/* ── listings ── */

static void node_is_delimited_by_its_structure(void **state)
{
    start(consul.import);
    list("[ \r\n{},\t" NODE(WEB(1, ""), ",'Output':'}]\\'\\u0000\\\\'") " ]");
    assert_non_null(imported(1));
    expect_log("imported; ");
    list(LIST(WEB(1, ",'Meta':{'k':'\\\\u0000\\u0000'}"), ""));
    assert_string_equal(spec_meta(imported(1)->spec, "k"), "\\u0000\ufffd");
}

static void only_the_nodes_of_the_latest_complete_listing_count(void **state)
{
    static const char node[] = "{'Node':'n#','Address':'10.1.1.1','Services':[{'ID':'w','Service':'web'}]},";
    start(consul.import);
    list_many("[", node, 20, "]");
    assert_string_equal(info("instances"), "20");
    list_many("[", node, 30, "");
    list_many("[", node, 10, "]");
    assert_string_equal(info("instances"), "10");
    list_many("[", node, 5, "");
    assert_string_equal(info("instances"), "10");
}

static void *no_memory(size_t size)
{
    return NULL;
}

static void node_that_cannot_be_parsed_for_lack_of_memory_fails_the_listing(void **state)
{
    json_malloc_t json_malloc;
    json_free_t json_free;
    start(consul.import);
    json_get_alloc_funcs(&json_malloc, &json_free);
    json_set_alloc_funcs(no_memory, json_free);
    list(ONE);
    json_set_alloc_funcs(json_malloc, json_free);
    assert_non_null(strstr(info("stalled"), "out of memory"));
}

static void listing_is_limited(void **state)
{
    start(consul.import);
    list_many("[" NODE(WEB(1, ""), "") ",{},{'a':[", "0,", 499997, "0]}]");
    assert_string_equal(info("stalled"), "");
    list_many("[" NODE(WEB(1, ""), ""), ",{}", 99999, "]");
    assert_string_equal(info("stalled"), "");
    list_many("[" NODE(WEB(1, ""), ""), ",{}", 100000, "]");
    assert_non_null(strstr(info("stalled"), "100000"));
    assert_string_equal(info("instances"), "0");
    assert_non_null(imported(1));
    list_many("[{", ",", 499999, "}]");
    assert_non_null(strstr(info("stalled"), "large"));
    list("[" NODE(WEB(1, ""), "") "]");
    assert_string_equal(info("instances"), "1");
}

static void state_is_that_of_the_first_worst_check(void **state)
{
    static const struct {
        const char *listing, *status, *output;
    } rows[] = {
        {LIST(WEB(1, ""), CHECK("w2", "critical") "," CHECK("w1", "passing")), "passing", ""},
        {LIST(WEB(1, ""), CHECK("w1", "warning") ",{'ServiceID':'w1','Status':'warning'}," CHECK("", "warning")),
         "warning", "Consul's check c-w1 is warning"},
        {LIST(WEB(1, ""), CHECK("w1", "warning") "," CHECK("", "unknown")), "critical",
         "Consul's check c- is critical"},
    };
    start(consul.import);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        list(rows[i].listing);
        assert_string_equal(instance_state_name(imported(1)->verdict.state), rows[i].status);
        assert_string_equal(cstr_or_empty(spec_meta(imported(1)->spec, META_OUTPUT "1")), rows[i].output);
    }
}

static void fields_of_a_service_become_metadata(void **state)
{
    static const struct {
        const char *listing, *key, *value;
    } rows[] = {
        {ONE, META_ID, "w1"},
        {ONE, META_NODE, "app1"},
        {ONE, META_NODE_ADDRESS, "10.1.1.1"},
        {LIST(WEB(1, ",'Address':''"), ""), META_NODE_ADDRESS, "none"},
        {ONE, META_WARNING_WEIGHT, "none"},
        {LIST(WEB(1, ",'Weights':{'Passing':1,'Warning':1}"), ""), META_WARNING_WEIGHT, "none"},
        {LIST(WEB(1, ",'Weights':{'Passing':1,'Warning':0}"), ""), META_WARNING_WEIGHT, "0"},
        {LIST(WEB(1, ",'Weights':{'Passing':2,'Warning':1}"), ""), META_WARNING_WEIGHT, "1"},
        {LIST(WEB(1, ",'Meta':{'etcd-key':'/a'}"), ""), META_ETCD_KEY, "none"},
        {LIST(WEB(1, ",'Meta':{'consul-zone':'a'}"), ""), META_ZONE, "none"},
        {LIST(WEB(1, ",'Meta':{'k':1},'Tags':['',1]"), ""), "k", "none"},
        {"[" NODE(WEB(1, ""), ",'Meta':{'rack':'r1'}") "]", META_NODE_META "rack", "r1"},
        {"[" NODE(WEB(1, ""), ",'Meta':{'rack':''}") "]", META_NODE_META "rack", "none"},
    };
    start(consul.import);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        list(rows[i].listing);
        const char *value = spec_meta(imported(1)->spec, rows[i].key);
        assert_string_equal(value != NULL ? value : "none", rows[i].value);
        assert_int_equal(imported(1)->spec->n_tags, 0);
    }
    expect_log("imported; ");
}

static void service_that_is_served_in_part_is_logged(void **state)
{
    start(consul.import);
    list_many("[{'Node':'app1','Address':'10.1.1.1','Services':[{'ID':'w1','Service':'web','Tags':[", "'t#',", 256,
              "'last']}]}]");
    assert_int_equal(imported(1)->spec->n_tags, 256);
    expect_log("import_skipped; imported; ");
    list_many("[{'Node':'app1','Address':'10.1.1.1','Meta':{'a':'b'},'Services':[{'ID':'w2','Service':'web','Meta':{",
              "'k#':'v',", 128, "'last':'v'}}]}]");
    assert_int_equal(imported(2)->spec->n_meta, 128);
    expect_log("import_skipped; ");
    list(LIST(WEB(3, ",'Service':'a.b'"), ""));
    assert_non_null(registry_service(f.dns.registry, "a.b"));
    expect_log("import_skipped; ");
}

/* ── startup ── */

static void memory_store_waits_until_all_instances_are_registered(void **state)
{
    f.store.is_durable = false;
    answer_db_set_view(f.dns.answer_db, VIEW_NONE);
    start(consul.import);
    run(4000);
    assert_true(is_syncing());
    struct buf listing = {0};
    buf_puts(&listing, "[{'Node':'app1','Address':'10.1.1.1','Services':[");
    for (unsigned i = 0; i < 300; i++)
        buf_printf(&listing, "{'ID':'w%u','Service':'web'},", i);
    buf_puts(&listing, WEB(0, ",'ID':'last'") "]}]");
    list(buf_cstr(&listing));
    buf_fini(&listing);
    assert_in_range(f.most_writes, 1, 300); /* Other requests need not wait for all of them. */
    assert_int_equal(f.n_writes_at_sync, 301);
    assert_false(is_syncing());
    assert_int_equal(f.dns.answer_db->view, VIEW_CURRENT);
}

static void startup_continues_after_a_failure_or_five_seconds(void **state)
{
    f.store.is_durable = false;
    start(consul.import);
    respond(500, "", "");
    expect_log("import_stalled; synced; ");
    start_over();
    f.store.is_durable = false;
    start(consul.import);
    run(5000);
    expect_log("synced; ");
}

static void startup_does_not_wait_if_the_instances_were_kept(void **state)
{
    enum { STORED, CLUSTER, UPGRADE, NO_IMPORT };
    for (int reason = STORED; reason <= NO_IMPORT; reason++) {
        start_over();
        f.store.is_durable = reason == STORED;
        if (reason == CLUSTER)
            join("z");
        if (reason == UPGRADE)
            f.lifecycle.upgrade = UPGRADE_TAKING_OVER;
        start(reason == NO_IMPORT ? "" : consul.import);
        assert_false(is_syncing());
        expect_log("");
    }
}

static void startup_is_left_to_an_import_from_etcd(void **state)
{
    if (!WITH_ETCD)
        return;
    f.store.is_durable = false;
    char config[256];
    snprintf(config, sizeof(config), "%s[etcd]\nendpoints = 127.0.0.1:2379\nimport = skydns:/skydns\n", consul.import);
    start(config);
    assert_false(is_syncing());
}

/* ── registration ── */

static void keep_listing(const char *listing, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i += 15) {
        run(15000);
        list(listing);
    }
}

static void refused_write_is_retried_and_logged_once_an_hour(void **state)
{
    start(consul.import);
    f.is_store_failing = true;
    list(ONE);
    keep_listing(ONE, 59 * 60);
    expect_log("imported; import_refused; ");
    assert_in_range(f.n_writes, 60, 3600);
    keep_listing(ONE, 2 * 60);
    expect_log("import_refused; ");
    f.is_store_failing = false;
    keep_listing(ONE, 30);
    assert_non_null(imported(1));
}

static void registry_is_brought_back_in_line_with_the_listing(void **state)
{
    char id[INSTANCE_ID_MAX + 1];
    start(consul.import);
    list(TWO);
    struct instance_spec *spec = spec_ref(imported(2)->spec);
    request((struct event){.type = EVENT_DEREGISTER, .id = spec->id, .u.deregister.is_imported = true});
    assert_non_null(imported(2));
    list(ONE);
    request((struct event){.type = EVENT_REGISTER, .id = spec->id, .u.reg = {.spec = spec, .is_imported = true}});
    spec_unref(spec);
    assert_null(imported(2));

    register_ours(instance_id_derive("app1/w2", id), "10.0.0.9", NULL);
    list(TWO);
    assert_false(spec_is_from_consul(imported(2)->spec));
    request((struct event){.type = EVENT_DEREGISTER, .id = id});
    assert_true(spec_is_from_consul(imported(2)->spec));
}

static void twin_stays_until_ours_has_a_verdict(void **state)
{
    static const struct {
        const char *check;
        bool stays_at_first, stays_if_critical, returns_if_critical_after_passing;
    } rows[] = {
        {"ttl 1h", true, true, false},
        {"ttl 1h initial=critical", true, true, false},
        {"ttl 1h initial=passing", false, true, true},
        {"ttl 1h initial=warning", true, true, true},
        {"agent:a", true, true, false},
        {"agent:a initial=critical", true, true, false},
        {"agent:a initial=passing", false, true, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_over();
        start(consul.import);
        list(TWO);
        register_ours("x", "10.0.0.1", rows[i].check);
        assert_int_equal(imported(1) != NULL, rows[i].stays_at_first);
        request((struct event){.type = EVENT_REPORT, .u.report = {.status = CHECK_CRITICAL, .check = "1"}});
        assert_int_equal(imported(1) != NULL, rows[i].stays_if_critical);
        request((struct event){.type = EVENT_REPORT, .u.report = {.status = CHECK_PASSING, .check = "1"}});
        assert_null(imported(1));
        request((struct event){.type = EVENT_REPORT, .u.report = {.status = CHECK_CRITICAL, .check = "1"}});
        assert_int_equal(imported(1) != NULL, rows[i].returns_if_critical_after_passing);
        assert_non_null(imported(2));
    }
}

static void warning_does_not_replace_a_passing_twin(void **state)
{
    start(consul.import);
    list(ONE);
    register_ours("x", "10.0.0.1", "agent:a");
    request((struct event){.type = EVENT_REPORT, .u.report = {.status = CHECK_WARNING, .check = "1"}});
    assert_non_null(imported(1));
    list(LIST(WEB(1, ""), CHECK("w1", "warning")));
    assert_null(imported(1));
    list(ONE);
    assert_non_null(imported(1));
}

static void twins_follow_the_address_of_ours(void **state)
{
    start(consul.import);
    list(LIST(WEB(1, ",'Tags':['a']") "," WEB(2, ",'Tags':['b']") "," WEB(3, ",'Address':'10.0.0.2'"), ""));
    assert_int_equal(imported(3)->spec->n_tags, 0);
    register_ours("x", "10.0.0.1", NULL);
    assert_string_equal(borrowed_tags(), "a");
    register_ours("x", "10.0.0.2", NULL);
    assert_string_equal(borrowed_tags(), "b");
    assert_non_null(imported(1));
    assert_null(imported(2));
    assert_null(imported(3));
}

static void restart_keeps_instances_and_tags_until_there_is_a_listing(void **state)
{
    start(consul.import);
    register_ours("x", "10.0.0.1", NULL);
    list(LIST(WEB(1, ",'Tags':['a','b']") "," WEB(2, "") "," WEB(3, ""), ""));
    stop();
    start(consul.import);
    run(10000);
    assert_string_equal(borrowed_tags(), "a,b");
    assert_false(imported(2)->is_silent);
    register_ours("y", "10.0.0.2", NULL);
    assert_null(imported(2));
    assert_non_null(imported(3));
    list(LIST(WEB(1, ",'Tags':['b']"), ""));
    assert_string_equal(borrowed_tags(), "b");
    assert_null(imported(3));
}

static void removing_the_option_ends_the_import_and_its_alert(void **state)
{
    start(consul.import);
    register_ours("x", "10.0.0.1", NULL);
    list(LIST(WEB(1, ",'Tags':['a']") "," WEB(2, "") "," WEB(3, ""), ""));
    respond(500, "", "");
    run(6000);
    assert_string_not_equal(alert_reason(), "");
    reload("");
    assert_false(has_request());
    assert_null(imported(2));
    assert_null(imported(3));
    assert_string_equal(borrowed_tags(), "");
    assert_string_equal(info("failing"), "0");
    assert_string_equal(alert_reason(), "");
    assert_int_equal(alert_tracker_next(f.alerting.tracker, NULL)->newest->event.kind, ALERT_REMOVED);

    buf_reset(&f.log);
    reload(consul.import);
    list(TWO);
    expect_log("imported; ");
    assert_non_null(imported(2));
}

/* ── outages ── */

static void healthy_instances_turn_silent_after_six_seconds(void **state)
{
    static const char listing[] = LIST(WEB(1, "") "," WEB(2, ",'Port':0") "," WEB(3, "") "," WEB(4, ""),
                                       "{'ServiceID':'w3','Type':'udp','Status':'passing'}," CHECK("w4", "critical"));
    start(consul.import);
    list(listing);
    respond(403, "", "");
    uint64_t failure_ms = fake_now_ms;
    respond(500, "", "");
    respond(500, "", "");
    expect_log("imported; import_stalled; import_stalled; ");
    run(failure_ms + 5900 - fake_now_ms);
    assert_false(imported(1)->is_silent);
    assert_string_equal(alert_reason(), "");
    run(100);
    assert_non_null(strstr(alert_reason(), "500"));
    assert_true(alert_tracker_next(f.alerting.tracker, NULL)->is_cluster_wide);
    for (unsigned n = 1; n <= 4; n++) {
        assert_int_equal(imported(n)->is_silent, n != 4);
        assert_int_equal(imported(n)->spec->n_checks, n == 1 ? 2 : 1);
    }
    assert_string_equal(attribute_text(imported(1)->spec, ATTRIBUTE_SILENT), SILENT_PROBED);
    respond(403, "", "");
    assert_non_null(strstr(alert_reason(), "403"));

    list(listing);
    expect_log("import_stalled; import_resumed; ");
    assert_false(imported(1)->is_silent);
    assert_string_equal(alert_reason(), "");
}

static void unreadable_node_stalls_only_its_own_instances(void **state)
{
#define APP2(services) ",{'Node':'app2','Services':[" services "]}]"
    static const char readable[] =
        "[" NODE(WEB(1, "") "," WEB(2, ",'Tags':['a']"), "") APP2(WEB(3, ",'Service':'old'"));
    static const char unreadable[] = "[" NODE("tru", "") APP2(WEB(4, ",'Service':'new'"));
    char id[INSTANCE_ID_MAX + 1];
    start(consul.import);
    register_ours("x", "10.0.0.2", NULL);
    list(readable);
    list(unreadable);
    list(unreadable);
    expect_log("imported; import_skipped; import_stalled; ");
    assert_false(imported(1)->is_silent);
    assert_null(registry_find(f.dns.registry, "old", instance_id_derive("app2/w3", id)));
    run(6000);
    assert_non_null(strstr(alert_reason(), "unreadable"));
    assert_true(imported(1)->is_silent);
    assert_false(registry_find(f.dns.registry, "new", instance_id_derive("app2/w4", id))->is_silent);
    assert_string_equal(borrowed_tags(), "a");

    stop();
    start(consul.import);
    list(unreadable);
    assert_non_null(imported(1));
    list(readable);
    assert_false(imported(1)->is_silent);
    assert_string_equal(alert_reason(), "");
}

static void short_outage_writes_nothing(void **state)
{
    join("z");
    start(consul.import);
    list(ONE);
    respond(500, "", "");
    assert_non_null(strstr(info("stalled"), "node m"));
    list(ONE);
    run(10000);
    expect_log("imported; reads; import_stalled; import_resumed; ");
    assert_int_equal(f.n_writes, 1);
}

/* ── clusters ── */

static void first_live_node_that_reads_consul_writes(void **state)
{
    static const struct {
        const char *peer;
        bool is_peer_live, is_leader, is_joining, is_upgrading, writes;
    } rows[] = {
        {"z", .is_peer_live = true, .writes = true},
        {"a", .is_peer_live = true, .is_leader = true},
        {"a", .writes = true},
        {"z", .is_joining = true},
        {"z", .is_upgrading = true},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_over();
        join(rows[i].peer);
        f.peer.reads_consul = true;
        f.peer.is_live = rows[i].is_peer_live;
        f.role = (struct cluster_role){.is_leader = rows[i].is_leader, .is_joining = rows[i].is_joining};
        f.lifecycle.upgrade = rows[i].is_upgrading ? UPGRADE_HANDED_OVER : UPGRADE_NONE;
        start(consul.import);
        register_ours("x", "10.0.0.2", NULL);
        list(LIST(WEB(1, "") "," WEB(2, ",'Tags':['a']"), ""));
        assert_int_equal(imported(1) != NULL, rows[i].writes);
        assert_string_equal(borrowed_tags(), "a");
    }
}

static void node_catches_up_when_it_becomes_the_writer_again(void **state)
{
    join("a");
    start(consul.import);
    list(ONE);
    f.peer.reads_consul = true;
    list(TWO);
    assert_null(imported(2));
    f.peer.is_live = false;
    list(TWO);
    assert_non_null(imported(2));
}

static void outage_counts_only_if_no_node_reads_consul(void **state)
{
    join("z");
    f.peer.reads_consul = true;
    start(consul.import);
    list(ONE);
    respond(500, "", "");
    run(500);
    expect_log("imported; reads; import_stalled; ");
    run(2500);
    expect_log("does not read; ");
    run(10000);
    assert_string_equal(alert_reason(), "");
    assert_string_equal(info("stalled"), "");
    assert_string_equal(info("failing"), "1");
    f.peer.reads_consul = false;
    f.role.is_leader = false;
    run(0);
    assert_string_not_equal(alert_reason(), "");
    assert_false(imported(1)->is_silent);
    f.role.is_leader = true;
    run(0);
    assert_true(imported(1)->is_silent);
}

static void instances_are_removed_once_no_node_has_the_option(void **state)
{
    static const struct {
        const char *peer_config, *peer_address;
        bool is_peer_listed, is_removed;
    } rows[] = {
        {consul.import, NULL, true, false},
        {consul.import, NULL, false, true},
        {"[dns]\nttl = 9s\n", "10.9.9.9:5380", true, true},
        {NULL, "10.9.9.9:5380", true, false}, /* Its settings are still to come. */
        {NULL, NULL, true, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_over();
        join("z");
        f.peer.is_listed = rows[i].is_peer_listed;
        f.peer_report.address = rows[i].peer_address;
        if (rows[i].peer_config != NULL) {
            struct config *config = config_accept(rows[i].peer_config);
            digest_write(config, &f.peer_digest);
            config_free(config);
            f.peer_report.digest = buf_cstr(&f.peer_digest);
        }
        start(consul.import);
        list(ONE);
        reload("");
        reload("");
        assert_int_equal(imported(1) == NULL, rows[i].is_removed);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(query_blocks_on_the_index_of_the_latest_listing, setup, teardown),
        cmocka_unit_test_setup_teardown(import_pauses_longer_after_a_large_listing_or_a_failure, setup, teardown),
        cmocka_unit_test_setup_teardown(hung_consul_is_noticed, setup, teardown),
        cmocka_unit_test_setup_teardown(reload_applies_the_token_and_keeps_the_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(bad_response_is_explained_and_removes_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(node_is_delimited_by_its_structure, setup, teardown),
        cmocka_unit_test_setup_teardown(only_the_nodes_of_the_latest_complete_listing_count, setup, teardown),
        cmocka_unit_test_setup_teardown(node_that_cannot_be_parsed_for_lack_of_memory_fails_the_listing, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(listing_is_limited, setup, teardown),
        cmocka_unit_test_setup_teardown(state_is_that_of_the_first_worst_check, setup, teardown),
        cmocka_unit_test_setup_teardown(fields_of_a_service_become_metadata, setup, teardown),
        cmocka_unit_test_setup_teardown(service_that_is_served_in_part_is_logged, setup, teardown),
        cmocka_unit_test_setup_teardown(memory_store_waits_until_all_instances_are_registered, setup, teardown),
        cmocka_unit_test_setup_teardown(startup_continues_after_a_failure_or_five_seconds, setup, teardown),
        cmocka_unit_test_setup_teardown(startup_does_not_wait_if_the_instances_were_kept, setup, teardown),
        cmocka_unit_test_setup_teardown(startup_is_left_to_an_import_from_etcd, setup, teardown),
        cmocka_unit_test_setup_teardown(refused_write_is_retried_and_logged_once_an_hour, setup, teardown),
        cmocka_unit_test_setup_teardown(registry_is_brought_back_in_line_with_the_listing, setup, teardown),
        cmocka_unit_test_setup_teardown(twin_stays_until_ours_has_a_verdict, setup, teardown),
        cmocka_unit_test_setup_teardown(warning_does_not_replace_a_passing_twin, setup, teardown),
        cmocka_unit_test_setup_teardown(twins_follow_the_address_of_ours, setup, teardown),
        cmocka_unit_test_setup_teardown(restart_keeps_instances_and_tags_until_there_is_a_listing, setup, teardown),
        cmocka_unit_test_setup_teardown(removing_the_option_ends_the_import_and_its_alert, setup, teardown),
        cmocka_unit_test_setup_teardown(healthy_instances_turn_silent_after_six_seconds, setup, teardown),
        cmocka_unit_test_setup_teardown(unreadable_node_stalls_only_its_own_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(short_outage_writes_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(first_live_node_that_reads_consul_writes, setup, teardown),
        cmocka_unit_test_setup_teardown(node_catches_up_when_it_becomes_the_writer_again, setup, teardown),
        cmocka_unit_test_setup_teardown(outage_counts_only_if_no_node_reads_consul, setup, teardown),
        cmocka_unit_test_setup_teardown(instances_are_removed_once_no_node_has_the_option, setup, teardown),
    };
    alarm(300); /* The clock stands still during a wait, so nothing else would end one that fails. */
    setenv("http_proxy", "http://127.0.0.1:1", 1); /* The import must ignore it. */
    fake_log_listener = note_event;
    listen_as_consul();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
