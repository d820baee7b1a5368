/* Tests [consul] import with the real registry and core on virtual time. Consul and the other nodes are fakes. As in
 * the daemon, the event loop iterates only when something is due or has woken it. */
#include "config.h" /* WITH_ETCD */

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <jansson.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "control/sync/io/consul_module.h"
#include "platform/config/digest.h"
#include "platform/net/curl_loop.h"
#include "platform/net/tls.h"
#include "platform/sys/random.h"
#include "platform/sys/secret.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/virtual_timers.h"
#include "tests/unit/platform/config/config_fixture.h"

#define IMPORT  "[consul]\nimport = http://consul\n"
#define QUERY   "http://consul/v1/internal/ui/nodes?wait=5s&index="
#define FAILURE "Consul responds with HTTP status 500 (at http://consul)"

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
    struct loop_time time;
    struct lifecycle lifecycle;
    struct cluster_role role;
    struct node_list nodes; /* `self` is NULL on a standalone server. */
    struct owner self, peer;
    struct node_report peer_report;
    struct consul_import *module;
    struct config *config;
    void *files;
    struct buf log, peer_digest;
    struct condition alert;
    bool is_woken, is_store_failing;
    unsigned n_writes;
    struct {
        curl_done_fn *done;
        void *arg, *header_arg, *body_arg;
        curl_write_callback on_header, on_body;
        const struct curl_slist *headers;
        const struct tls *trust;
        char url[128];
        const char *proxy;
        long status, timeout_ms, connect_ms;
        bool is_running;
    } request;
} f;

/* ── fakes ── */

void __wrap_log_event(enum log_level level, const char *event, ...);
void __wrap_answer_db_set_view(struct answer_db *db, enum answer_db_view view);
CURLcode __wrap_curl_easy_setopt(CURL *easy, CURLoption option, ...);
CURLcode __wrap_curl_easy_getinfo(CURL *easy, CURLINFO info, ...);

void __wrap_log_event(enum log_level level, const char *event, ...)
{
    buf_printf(&f.log, "%s; ", event);
}

void __wrap_answer_db_set_view(struct answer_db *db, enum answer_db_view view)
{
    buf_puts(&f.log, view == VIEW_CURRENT ? "current; " : "not current; ");
}

/* As in libcurl, setting an option may run out of memory. */
CURLcode __wrap_curl_easy_setopt(CURL *easy, CURLoption option, ...)
{
    va_list args;
    va_start(args, option);
    if (option == CURLOPT_URL)
        CSTR_COPY(f.request.url, va_arg(args, const char *));
    else if (option == CURLOPT_HTTPHEADER)
        f.request.headers = va_arg(args, const struct curl_slist *);
    else if (option == CURLOPT_TIMEOUT_MS)
        f.request.timeout_ms = va_arg(args, long);
    else if (option == CURLOPT_CONNECTTIMEOUT_MS)
        f.request.connect_ms = va_arg(args, long);
    else if (option == CURLOPT_PROXY)
        f.request.proxy = va_arg(args, const char *);
    else if (option == CURLOPT_HEADERFUNCTION)
        f.request.on_header = va_arg(args, curl_write_callback);
    else if (option == CURLOPT_WRITEFUNCTION)
        f.request.on_body = va_arg(args, curl_write_callback);
    else if (option == CURLOPT_HEADERDATA)
        f.request.header_arg = va_arg(args, void *);
    else if (option == CURLOPT_WRITEDATA)
        f.request.body_arg = va_arg(args, void *);
    va_end(args);
    void *volatile copy = malloc(1);
    CURLcode code = copy != NULL ? CURLE_OK : CURLE_OUT_OF_MEMORY;
    free(copy);
    return code;
}

CURLcode __wrap_curl_easy_getinfo(CURL *easy, CURLINFO info, ...)
{
    va_list args;
    va_start(args, info);
    *va_arg(args, long *) = f.request.status;
    va_end(args);
    return CURLE_OK;
}

/* These functions take the place of the modules that do I/O. Their objects are allocated so that a leak shows. */

int curl_loop_new(struct ev_loop *loop, long max_idle, curl_done_fn *done, void *arg, struct curl_loop **out)
{
    f.request.done = done;
    f.request.arg = arg;
    *out = malloc(1);
    return *out != NULL ? 0 : ERR_NOMEM;
}

void curl_loop_free(struct curl_loop *c)
{
    assert_false(f.request.is_running);
    free(c);
}

bool curl_loop_set_trust(CURL *easy, struct tls *trust)
{
    f.request.trust = trust;
    return __wrap_curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, trust) == CURLE_OK;
}

int curl_loop_add(struct curl_loop *c, CURL *easy)
{
    assert_false(f.request.is_running);
    f.request.is_running = __wrap_curl_easy_setopt(easy, CURLOPT_SHARE, NULL) == CURLE_OK;
    return f.request.is_running ? 0 : ERR_NOMEM;
}

void curl_loop_remove(struct curl_loop *c, CURL *easy)
{
    assert_true(f.request.is_running);
    f.request.is_running = false;
}

int tls_new(const struct tls_files *files, struct tls **out, struct err *e)
{
    *out = malloc(1);
    return *out != NULL ? 0 : ERR_NOMEM;
}

void tls_free(struct tls *t)
{
    free(t);
}

int password_load(const char *path, const char *option, char **out, struct err *e)
{
    if (path == NULL)
        return 0;
    *out = strdup("secret");
    return *out != NULL ? 0 : ERR_NOMEM;
}

void secret_free(void *text)
{
    free(text);
}

uint64_t random_u64(void)
{
    return 1;
}

void main_loop_wake(void *t)
{
    f.is_woken = true;
}

void alerting_report(struct alerting *n, const struct condition *c)
{
    f.alert = *c;
}

static int submit(struct store *s, const struct store_op *op)
{
    f.n_writes++;
    return f.is_store_failing ? ERR_UNAVAILABLE : store_memory.submit(s, op);
}

static bool report_node(const struct node_list *list, const struct owner *node, struct node_report *out)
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

/* ── the server ── */

static void advance_to(uint64_t mono_ms)
{
    f.time = (struct loop_time){.now_ms = mono_ms - DNS_FIXTURE_LAG_MS, .mono_ms = mono_ms};
    virtual_timers_advance(mono_ms - clock_mono_ms());
}

static void iterate(void)
{
    f.is_woken = false;
    consul_module.on_event(f.module, MODULE_BEFORE_CORE);
    core_tick(f.core, &f.time);
    consul_module.on_event(f.module, MODULE_AFTER_CORE);
}

static uint64_t next_iteration_ms(void)
{
    uint64_t core_ms = MIN(core_next_ms(f.core), UINT64_MAX - DNS_FIXTURE_LAG_MS) + DNS_FIXTURE_LAG_MS;
    return f.is_woken ? 0 : MIN(core_ms, consul_module.next_ms(f.module));
}

static void run(uint64_t ms)
{
    uint64_t end_ms = f.time.mono_ms + ms;
    for (unsigned n = 0;; n++) {
        assert_true(n < 2000); /* The loop must not spin. */
        uint64_t due_ms = MIN(next_iteration_ms(), virtual_timers_next_ms());
        if (due_ms > end_ms)
            break;
        advance_to(MAX(due_ms, f.time.mono_ms));
        if (next_iteration_ms() <= f.time.mono_ms)
            iterate();
    }
    advance_to(end_ms);
}

/* Runs the iteration that follows a request, or news from etcd. */
static void wake(void)
{
    f.is_woken = true;
    run(0);
}

static int try_start(const char *config)
{
    heap_suspend();
    f.config = config_accept(config);
    heap_resume();
    const struct consul_module_deps deps = {.time = &f.time,
                                            .daemon = {.emit = emit},
                                            .lifecycle = &f.lifecycle,
                                            .role = &f.role,
                                            .nodes = f.nodes.self != NULL ? &f.nodes : NULL,
                                            .core = f.core};
    struct err e;
    int rc = consul_module.load(f.config, &f.files, &e);
    if (rc != 0)
        return rc;
    heap_suspend();
    f.module = calloc(1, consul_module.size);
    heap_resume();
    return consul_module_start(f.module, &deps, &(struct module_settings){.config = f.config, .files = f.files}, &e);
}

static void start(const char *config)
{
    assert_int_equal(try_start(config), 0);
    wake();
}

static void stop(void)
{
    if (f.module != NULL)
        consul_module.stop(f.module);
    assert_int_equal(virtual_timers_next_ms(), UINT64_MAX);
    consul_module.unload(f.files);
    config_free(f.config);
    free(f.module);
}

static void reload(const char *config)
{
    struct config *previous = f.config;
    void *previous_files = f.files;
    struct err e;
    heap_suspend();
    f.config = config_accept(config);
    f.files = NULL;
    assert_int_equal(consul_module.load(f.config, &f.files, &e), 0);
    heap_resume();
    consul_module.reloaded(f.module, &(struct module_settings){.config = f.config, .files = f.files});
    consul_module.unload(previous_files);
    config_free(previous);
    wake();
}

static int setup(void **state)
{
    struct err e;
    memset(&f, 0, sizeof(f));
    dns_fixture_init(&f.dns, &(struct dns_fixture_options){0});
    virtual_timers_reset(DNS_FIXTURE_START_MS + DNS_FIXTURE_LAG_MS);
    advance_to(clock_mono_ms());
    assert_non_null(buf_reserve(&f.log, 4096)); /* The fakes must work while allocations fail. */
    f.role.is_leader = true;
    f.store = store_memory;
    f.store.submit = submit;
    f.store.is_durable = true;
    f.deps = (struct core_deps){.registry = f.dns.registry, .publisher = f.dns.publisher, .store_vtable = &f.store};
    assert_int_equal(store_memory.open(NULL, main_loop_wake, NULL, &f.deps.store, &e), 0);
    assert_int_equal(health_new(8, 1, f.time.now_ms, &f.deps.health), 0);
    assert_int_equal(changelog_new(16, registry_revision(f.dns.registry), &f.deps.changelog), 0);
    const struct core_callbacks callbacks = {.probe = ignore_probe, .changed = ignore_changelog, .change = on_change};
    return core_new(&f.deps, &callbacks, &f.core);
}

static int teardown(void **state)
{
    stop();
    core_free(f.core);
    store_memory.close(f.deps.store);
    changelog_free(f.deps.changelog);
    health_free(f.deps.health);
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
    f.peer = (struct owner){.name = peer, .is_live = true, .is_listed = true};
    f.self = (struct owner){.name = "m", .is_live = true, .next = &f.peer};
    f.nodes = (struct node_list){.self = &f.self,
                                 .report = report_node,
                                 .set_reads_consul = set_reads_consul,
                                 .feature_level = FEATURE_LEVEL_OWN};
}

/* Submits a client's request for the instance web/x, unless the event names another. */
static void request(struct event ev)
{
    ev.service = "web";
    if (ev.id == NULL)
        ev.id = "x";
    core_event(f.core, &ev, &f.time);
    wake();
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

static void await_request(void)
{
    while (!f.request.is_running) {
        assert_int_not_equal(virtual_timers_next_ms(), UINT64_MAX);
        run(virtual_timers_next_ms() - f.time.mono_ms);
    }
}

static void end_request(long status, CURLcode code)
{
    f.request.status = status;
    f.request.is_running = false;
    f.request.done(f.request.arg, NULL, code);
}

static void send_response(long status, const char *header, const char *body)
{
    char line[64];
    await_request();
    CSTR_COPY(line, header);
    assert_int_equal(f.request.on_header(line, 1, strlen(line), f.request.header_arg), strlen(line));
    heap_suspend();
    char *json = strdup(body);
    heap_resume();
    for (char *quote = strchr(json, '\''); quote != NULL; quote = strchr(quote, '\''))
        *quote = '"';
    bool is_accepted = f.request.on_body(json, 1, strlen(json), f.request.body_arg) == strlen(json);
    free(json);
    end_request(status, is_accepted ? CURLE_OK : CURLE_WRITE_ERROR);
}

static void respond(long status, const char *header, const char *body)
{
    send_response(status, header, body);
    run(0);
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

static const char *alert_reason(void)
{
    f.alert.reason = "no report";
    consul_module.on_event(f.module, MODULE_SELF_CHECK);
    return cstr_or_empty(f.alert.reason);
}

static bool is_syncing(void)
{
    struct module_status status = {0};
    consul_module.status(f.module, &status);
    assert_int_equal(status.not_ready != NULL, status.is_syncing);
    return status.is_syncing;
}

static void expect_request(uint64_t after_ms, const char *url)
{
    assert_int_equal(virtual_timers_next_ms() - f.time.mono_ms, after_ms);
    await_request();
    assert_string_equal(f.request.url, url);
}

/* ── requests ── */

static void query_blocks_on_the_index_of_the_latest_listing(void **state)
{
    start(IMPORT);
    assert_string_equal(f.request.url, QUERY "0");
    assert_int_equal(f.request.timeout_ms, 20000);
    assert_int_equal(f.request.connect_ms, 3000);
    assert_non_null(f.request.proxy);
    assert_string_equal(f.request.proxy, ""); /* This overrides $http_proxy. */
    respond(200, "x-consul-index: 18446744073709551615\r\n", ONE);
    expect_request(100, QUERY "18446744073709551615");
    respond(200, "X-Consul-Index:\r\n", ONE);
    expect_request(100, QUERY "0");
    respond(500, "X-Consul-Index: 7\r\n", "");
    expect_request(1000, QUERY "0");
    list_many("[", " ", 60000, NODE(WEB(1, ""), "") "]");
    expect_request(102, QUERY "0");
}

static void reload_applies_the_url_and_the_token(void **state)
{
    start(IMPORT);
    assert_null(f.request.headers);
    assert_null(f.request.trust);
    list(ONE);
    send_response(200, "", TWO); /* The reload discards it. */
    reload("[consul]\nimport = https://other/\ntoken_file = /token\n");
    assert_string_equal(f.request.url, "https://other/v1/internal/ui/nodes?wait=5s&index=0");
    assert_string_equal(f.request.headers->data, "X-Consul-Token: secret");
    assert_non_null(f.request.trust);
    assert_string_equal(info("instances"), "1");
}

static void bad_response_is_explained_and_removes_nothing(void **state)
{
    static const struct {
        long status;
        const char *header, *body, *reason;
    } rows[] = {
        {401, "", "", "denies the token (HTTP status 401)"},
        {403, "", "", "denies the token (HTTP status 403)"},
        {404, "", "", "is not Consul"},
        {501, "", "", "is not Consul"},
        {200, "X-Consul-KnownLeader: false\r\n", ONE, "has no leader"},
        {200, "", "", "not a list of nodes (at"},
        {200, "", "{}", "not a list of nodes (at"},
        {200, "", "[", "not a list of nodes, or"},
        {200, "", "[[]]", "not a list of nodes, or"},
        {200, "", "[{'a':'}]", "not a list of nodes, or"},
        {200, "", "[" NODE(WEB(1, ",'Port':81"), ""), "not a list of nodes, or"},
        {200, "", "[{'a':tru}," NODE(WEB(1, ""), "") "]", "without a readable name"},
        {200, "", "[{'Node':1,'a':tru}]", "without a readable name"},
        {200, "", "[]", "lists no service"},
        {200, "", "[" NODE(WEB(1, ""), ",'PeerName':'other'") "]", "lists no service"},
    };
    start(IMPORT);
    list(TWO);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        respond(rows[i].status, rows[i].header, rows[i].body);
        assert_non_null(strstr(info("stalled"), rows[i].reason));
        assert_string_equal(info("failing"), "1");
        assert_non_null(imported(2));
        respond(200, "", TWO);
        assert_string_equal(info("failing"), "0");
        assert_int_equal(imported(1)->spec->port, 80);
    }
    await_request();
    end_request(200, CURLE_PARTIAL_FILE);
    assert_non_null(strstr(info("stalled"), "cannot read from Consul: "));
}

/* ── listings ── */

static void node_is_delimited_by_its_structure(void **state)
{
    start(IMPORT);
    list("[ \r\n{},\t" NODE(WEB(1, ""), ",'Output':'}]\\'\\u0000\\\\'") " ]");
    assert_non_null(imported(1));
    expect_log("imported; ");
    list(LIST(WEB(1, ",'Meta':{'k':'\\\\u0000\\u0000'}"), ""));
    assert_string_equal(spec_meta(imported(1)->spec, "k"), "\\u0000\ufffd");
}

static void only_the_nodes_of_the_latest_complete_listing_count(void **state)
{
    static const char node[] = "{'Node':'n#','Address':'10.1.1.1','Services':[{'ID':'w','Service':'web'}]},";
    start(IMPORT);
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
    start(IMPORT);
    json_get_alloc_funcs(&json_malloc, &json_free);
    json_set_alloc_funcs(no_memory, json_free);
    list(ONE);
    json_set_alloc_funcs(json_malloc, json_free);
    assert_non_null(strstr(info("stalled"), "out of memory"));
}

static void listing_is_limited(void **state)
{
    start(IMPORT);
    list_many("[" NODE(WEB(1, ""), "") ",{},{'a':[", "0,", 499997, "0]}]");
    assert_string_equal(info("stalled"), "");
    list_many("[" NODE(WEB(1, ""), ""), ",{}", 99999, "]");
    assert_string_equal(info("stalled"), "");
    list_many("[" NODE(WEB(1, ""), ""), ",{}", 100000, "]");
    assert_non_null(strstr(info("stalled"), "more than 100000 nodes or instances"));
    assert_string_equal(info("instances"), "0");
    assert_non_null(imported(1));
    list_many("[{", ",", 499999, "}]");
    assert_non_null(strstr(info("stalled"), "a node is too large"));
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
    start(IMPORT);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        list(rows[i].listing);
        assert_string_equal(instance_state_name(imported(1)->state), rows[i].status);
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
    start(IMPORT);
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
    start(IMPORT);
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
    start(IMPORT);
    run(4999);
    assert_true(is_syncing());
    struct buf listing = {0};
    buf_puts(&listing, "[{'Node':'app1','Address':'10.1.1.1','Services':[");
    for (unsigned i = 0; i < 300; i++)
        buf_printf(&listing, "{'ID':'w%u','Service':'web'},", i);
    buf_puts(&listing, WEB(0, ",'ID':'last'") "]}]");
    send_response(200, "", buf_cstr(&listing));
    buf_fini(&listing);
    virtual_timers_advance(0);
    iterate();
    assert_in_range(f.n_writes, 1, 300); /* Other requests need not wait for all of them. */
    assert_true(is_syncing());
    run(0);
    assert_int_equal(f.n_writes, 301);
    assert_false(is_syncing());
    wake();
    expect_log("imported; synced; current; ");
}

static void startup_continues_after_a_failure_or_five_seconds(void **state)
{
    f.store.is_durable = false;
    start(IMPORT);
    respond(500, "", "");
    expect_log("import_stalled; synced; current; ");
    start_over();
    f.store.is_durable = false;
    start(IMPORT);
    run(5000);
    expect_log("synced; current; ");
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
        start(reason == NO_IMPORT ? "" : IMPORT);
        assert_false(is_syncing());
        expect_log("");
    }
}

static void startup_is_left_to_an_import_from_etcd(void **state)
{
    if (!WITH_ETCD)
        return;
    f.store.is_durable = false;
    start(IMPORT "[etcd]\nendpoints = 127.0.0.1:2379\nimport = skydns:/skydns\n");
    assert_false(is_syncing());
}

/* ── registration ── */

static void refused_write_is_retried_and_logged_once_an_hour(void **state)
{
    start(IMPORT);
    f.is_store_failing = true;
    list(ONE);
    run(3599999);
    expect_log("imported; import_refused; ");
    assert_int_equal(f.n_writes, 3600 / 5);
    run(1);
    expect_log("import_refused; ");
    f.is_store_failing = false;
    run(5000);
    assert_non_null(imported(1));
    assert_int_equal(consul_module.next_ms(f.module), UINT64_MAX);
}

static void registry_is_brought_back_in_line_with_the_listing(void **state)
{
    char id[INSTANCE_ID_MAX + 1];
    start(IMPORT);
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
        start(IMPORT);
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
    start(IMPORT);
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
    start(IMPORT);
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
    start(IMPORT);
    register_ours("x", "10.0.0.1", NULL);
    list(LIST(WEB(1, ",'Tags':['a','b']") "," WEB(2, "") "," WEB(3, ""), ""));
    stop();
    start(IMPORT);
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
    start(IMPORT);
    register_ours("x", "10.0.0.1", NULL);
    list(LIST(WEB(1, ",'Tags':['a']") "," WEB(2, "") "," WEB(3, ""), ""));
    respond(500, "", "");
    run(6000);
    reload("");
    assert_false(f.request.is_running);
    assert_null(imported(2));
    assert_null(imported(3));
    assert_string_equal(borrowed_tags(), "");
    assert_string_equal(info("failing"), "0");
    assert_string_equal(alert_reason(), "");
    assert_true(f.alert.is_removed);

    buf_reset(&f.log);
    reload(IMPORT);
    list(TWO);
    expect_log("imported; ");
    assert_non_null(imported(2));
}

/* ── outages ── */

static void healthy_instances_turn_silent_after_six_seconds(void **state)
{
    static const char listing[] = LIST(WEB(1, "") "," WEB(2, ",'Port':0") "," WEB(3, "") "," WEB(4, ""),
                                       "{'ServiceID':'w3','Type':'udp','Status':'passing'}," CHECK("w4", "critical"));
    start(IMPORT);
    list(listing);
    respond(403, "", "");
    respond(500, "", "");
    respond(500, "", "");
    expect_log("imported; import_stalled; import_stalled; ");
    run(3999);
    assert_false(imported(1)->is_silent);
    assert_string_equal(alert_reason(), "");
    run(1);
    assert_string_equal(alert_reason(), FAILURE);
    assert_true(f.alert.is_cluster_wide && !f.alert.is_removed && !f.alert.has_new_cause);
    for (unsigned n = 1; n <= 4; n++) {
        assert_int_equal(imported(n)->is_silent, n != 4);
        assert_int_equal(imported(n)->spec->n_checks, n == 1 ? 2 : 1);
    }
    assert_string_equal(attribute_text(imported(1)->spec, ATTRIBUTE_SILENT), SILENT_PROBED);
    assert_int_equal(imported(1)->spec->lease_ms, 4000);
    respond(403, "", "");
    assert_non_null(strstr(alert_reason(), "denies"));
    assert_true(f.alert.has_new_cause);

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
    start(IMPORT);
    register_ours("x", "10.0.0.2", NULL);
    list(readable);
    list(unreadable);
    list(unreadable);
    expect_log("imported; import_skipped; import_stalled; ");
    assert_false(imported(1)->is_silent);
    assert_null(registry_find(f.dns.registry, "old", instance_id_derive("app2/w3", id)));
    run(6000);
    assert_non_null(strstr(alert_reason(), "nodes are unreadable"));
    assert_true(imported(1)->is_silent);
    assert_false(registry_find(f.dns.registry, "new", instance_id_derive("app2/w4", id))->is_silent);
    assert_string_equal(borrowed_tags(), "a");

    stop();
    start(IMPORT);
    list(unreadable);
    assert_non_null(imported(1));
    list(readable);
    assert_false(imported(1)->is_silent);
    assert_string_equal(alert_reason(), "");
}

static void short_outage_writes_nothing(void **state)
{
    join("z");
    start(IMPORT);
    list(ONE);
    respond(500, "", "");
    assert_non_null(strstr(info("stalled"), "(at http://consul from node m)"));
    list(ONE);
    run(10000);
    expect_log("imported; reads; import_stalled; import_resumed; ");
    assert_int_equal(f.n_writes, 1);
}

/* Whichever allocation fails, the import catches up once Consul has responded again. */
static void import_recovers_from_a_lack_of_memory(void **state)
{
    bool has_failed = true;
    for (unsigned n = 0; has_failed; n++) {
        start_over();
        start(IMPORT);
        list(LIST(WEB(1, "") "," WEB(3, ""), ""));
        heap_fail_at(n);
        list(TWO);
        list(TWO);
        run(5000);
        respond(500, "", "");
        run(6000);
        has_failed = heap_reset();
        run(5000);
        assert_true(imported(1)->is_silent && imported(2)->is_silent);
        list(TWO);
        assert_null(imported(3));
    }
}

static void start_and_reload_report_a_lack_of_memory(void **state)
{
    static const char config[] = "[consul]\nimport = https://consul\ntoken_file = /token\n";
    bool has_failed = true;
    for (unsigned n = 0; has_failed; n++) {
        start_over();
        heap_fail_at(n);
        int rc = try_start(config);
        has_failed = heap_reset();
        assert_int_equal(rc, has_failed ? ERR_NOMEM : 0);
    }
    heap_fail_at(0);
    reload(config);
    assert_true(heap_reset());
    assert_non_null(strstr(info("stalled"), "out of memory"));
}

/* ── clusters ── */

static void first_live_node_that_reads_consul_writes(void **state)
{
    static const struct {
        const char *peer;
        bool is_peer_live, is_leader, is_joining, is_old, is_upgrading, writes;
    } rows[] = {
        {"z", .is_peer_live = true, .writes = true},
        {"a", .is_peer_live = true, .is_leader = true},
        {"a", .writes = true},
        {"z", .is_joining = true},
        {"z", .is_old = true},
        {"z", .is_upgrading = true},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_over();
        join(rows[i].peer);
        f.peer.reads_consul = true;
        f.peer.is_live = rows[i].is_peer_live;
        f.role = (struct cluster_role){.is_leader = rows[i].is_leader, .is_joining = rows[i].is_joining};
        f.nodes.feature_level = rows[i].is_old ? FEATURE_LEVEL_1_0 : FEATURE_LEVEL_OWN;
        f.lifecycle.upgrade = rows[i].is_upgrading ? UPGRADE_HANDED_OVER : UPGRADE_NONE;
        start(IMPORT);
        register_ours("x", "10.0.0.2", NULL);
        list(LIST(WEB(1, "") "," WEB(2, ",'Tags':['a']"), ""));
        assert_int_equal(imported(1) != NULL, rows[i].writes);
        assert_string_equal(borrowed_tags(), rows[i].is_old ? "" : "a");
    }
}

static void node_catches_up_when_it_becomes_the_writer_again(void **state)
{
    join("a");
    start(IMPORT);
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
    start(IMPORT);
    list(ONE);
    respond(500, "", "");
    run(1499);
    expect_log("imported; reads; import_stalled; ");
    run(1);
    expect_log("does not read; ");
    run(10000);
    assert_string_equal(alert_reason(), "");
    assert_string_equal(info("stalled"), "");
    assert_string_equal(info("failing"), "1");
    f.peer.reads_consul = false;
    f.role.is_leader = false;
    wake();
    assert_string_not_equal(alert_reason(), "");
    assert_false(imported(1)->is_silent);
    f.role.is_leader = true;
    wake();
    assert_true(imported(1)->is_silent);
}

static void instances_are_removed_once_no_node_has_the_option(void **state)
{
    static const struct {
        const char *peer_config, *peer_address;
        bool is_peer_listed, is_removed;
    } rows[] = {
        {IMPORT, NULL, true, false},
        {IMPORT, NULL, false, true},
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
            digest_write(config, config, &f.peer_digest);
            config_free(config);
            f.peer_report.digest = buf_cstr(&f.peer_digest);
        }
        start(IMPORT);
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
        TEST(query_blocks_on_the_index_of_the_latest_listing),
        TEST(reload_applies_the_url_and_the_token),
        TEST(bad_response_is_explained_and_removes_nothing),
        TEST(node_is_delimited_by_its_structure),
        TEST(only_the_nodes_of_the_latest_complete_listing_count),
        TEST(node_that_cannot_be_parsed_for_lack_of_memory_fails_the_listing),
        TEST(listing_is_limited),
        TEST(state_is_that_of_the_first_worst_check),
        TEST(fields_of_a_service_become_metadata),
        TEST(service_that_is_served_in_part_is_logged),
        TEST(memory_store_waits_until_all_instances_are_registered),
        TEST(startup_continues_after_a_failure_or_five_seconds),
        TEST(startup_does_not_wait_if_the_instances_were_kept),
        TEST(startup_is_left_to_an_import_from_etcd),
        TEST(refused_write_is_retried_and_logged_once_an_hour),
        TEST(registry_is_brought_back_in_line_with_the_listing),
        TEST(twin_stays_until_ours_has_a_verdict),
        TEST(warning_does_not_replace_a_passing_twin),
        TEST(twins_follow_the_address_of_ours),
        TEST(restart_keeps_instances_and_tags_until_there_is_a_listing),
        TEST(removing_the_option_ends_the_import_and_its_alert),
        TEST(healthy_instances_turn_silent_after_six_seconds),
        TEST(unreadable_node_stalls_only_its_own_instances),
        TEST(short_outage_writes_nothing),
        TEST(import_recovers_from_a_lack_of_memory),
        TEST(start_and_reload_report_a_lack_of_memory),
        TEST(first_live_node_that_reads_consul_writes),
        TEST(node_catches_up_when_it_becomes_the_writer_again),
        TEST(outage_counts_only_if_no_node_reads_consul),
        TEST(instances_are_removed_once_no_node_has_the_option),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
