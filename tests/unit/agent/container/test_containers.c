/* Tests what the agent's manifest says about containers, on virtual time. Fakes take the place of engine.c and
 * port_probe.c, because real containers cannot produce these races, and the timelines last for minutes. */
#include <arpa/inet.h>
#include <ifaddrs.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "agent/container/io/containers.h"
#include "agent/container/io/engine.h"
#include "agent/container/io/port_probe.h"
#include "agent/inventory.h"
#include "base/text/cstr.h"
#include "model/registry/check.h"
#include "tests/lib/c/virtual_timers.h"
#include "tests/lib/fakes/log.h"
#include "tests/unit/agent/container/quoted_json.h"

#define T0_MS 3600000 /* on both clocks */
#define T0    "1970-01-01T01:00:00Z"
#define LATER "1970-01-01T01:00:01Z"
#define A     "aaaaaaaaaaaa"
#define B     "bbbbbbbbbbbb"
#define IMAGE "cccccccccccc"

#define WEB             "'rollcall.service':'web'"
#define THREE_PORTS     "'80/tcp':null,'443/tcp':null,'8080/tcp':null"
#define DUAL_STACK      "'bridge':{'IPAddress':'172.17.0.2','GlobalIPv6Address':'fd00::2'}"
#define ALWAYS          "'RestartPolicy':{'Name':'always'}"
#define JOINS(provider) "'NetworkMode':'container:" provider "'"
#define INSPECT(id)     "/containers/" id "/json "

#define STARTING(port)     "put a 172.17.0.2:" #port " critical starting; "
#define PASSING(port)      "put a 172.17.0.2:" #port " passing starting; "
#define BOTH(port, status) "put a 172.17.0.2,fd00::2:" #port " " #status " starting; "
#define CRASH              "container_crashed; crash a; "
#define CRASH_WITH(status) "container_crashed; crash a (exit status " #status "); "

/* A member that is NULL has the value of the container A, which has WEB, exposes port 80, and runs since T0. */
struct model {
    const char *id, *status, *started, *health, *labels, *env, *ports, *networks, *host_config;
    int exit_status;
};

struct engine_request {
    struct engine_request_options o;
    char path[ENGINE_PATH_MAX];
    bool is_pending;
};

static struct fixture {
    struct container_source *source;
    struct containers_options options;
    struct engine_link *engine;
    struct inventory *inventory;
    uint64_t n_crashes;
    struct engine_request requests[4];
    struct {
        struct port_probe *probe;
        uint16_t port;
        bool is_ipv6;
    } probes[4];
    json_t *instances; /* their descriptions in the latest manifest, by container */
    struct buf log;    /* the changes of the manifest, and the names of the logged events */
    struct buf fetched;
    unsigned n_probes;
    char probed_address[ADDRESS_TEXT_MAX];
    bool has_ended_listing, may_lack_containers;

    /* The world's behaviour. */
    json_t *documents; /* by path */
    bool is_slow, is_failing, is_in_container;
    enum port_state ports[UINT16_MAX + 1]; /* PORT_UNKNOWN stands for PORT_CLOSED. */
    enum port_state ipv6_ports[UINT16_MAX + 1];
} f;

/* ── fakes ── */

int __wrap_access(const char *path, int mode);
int __wrap_getifaddrs(struct ifaddrs **out);
void __wrap_freeifaddrs(struct ifaddrs *all);

int __wrap_access(const char *path, int mode)
{
    return f.is_in_container ? 0 : -1;
}

int __wrap_getifaddrs(struct ifaddrs **out)
{
    static struct sockaddr_in address = {.sin_family = AF_INET};
    inet_pton(AF_INET, "172.17.0.9", &address.sin_addr);
    *out = test_calloc(1, sizeof(**out));
    (*out)->ifa_addr = (void *)&address;
    return 0;
}

void __wrap_freeifaddrs(struct ifaddrs *all)
{
    test_free(all);
}

int engine_start(struct engine_link *engine, const struct engine_options *o, struct err *e)
{
    engine->o = *o;
    f.engine = engine;
    return 0;
}

void engine_stop(struct engine_link *engine)
{
}

struct engine_request *engine_get(struct engine_link *engine, const struct engine_request_options *o)
{
    struct engine_request *r = f.requests;
    while (r->is_pending)
        r++;
    *r = (struct engine_request){.o = *o, .is_pending = true};
    CSTR_COPY(r->path, o->path);
    buf_printf(&f.fetched, "%s ", o->path);
    return r;
}

void engine_request_cancel(struct engine_request *r)
{
    if (r != NULL)
        r->is_pending = false;
}

void engine_request_done(void *arg, CURL *easy, CURLcode code)
{
}

void port_probe_start(struct port_probe *p, const char *address, uint16_t port, bool is_proxied)
{
    size_t i = 0;
    while (f.probes[i].probe != NULL)
        i++;
    f.probes[i].probe = p;
    f.probes[i].port = port;
    f.probes[i].is_ipv6 = strchr(address, ':') != NULL;
    p->is_active = true;
    CSTR_COPY(f.probed_address, address);
    f.n_probes++;
}

void port_probe_cancel(struct port_probe *p)
{
    for (size_t i = 0; i < N_OF(f.probes); i++)
        if (f.probes[i].probe == p)
            f.probes[i].probe = NULL;
    p->is_active = false;
}

/* ── the manifest ── */

static void note_event(const char *line)
{
    buf_printf(&f.log, "%.*s; ", (int)strcspn(line, " "), line);
}

/* Returns the name of the container, and any remark that follows it in the source of an instance. */
static const char *origin_of(const struct instance_spec *spec)
{
    static char origin[SOURCE_MAX + 1];
    CSTR_COPY(origin, strstr(attribute_text(spec, ATTRIBUTE_SOURCE), "container ") + strlen("container "));
    *strstr(origin, " on app1") = '\0';
    return origin;
}

static json_t *describe_instances(const struct manifest *m)
{
    json_t *all = json_object();
    for (const struct manifest_item *item = m->items; item < m->items + m->n; item++) {
        char address[ADDRESS_TEXT_MAX], text[512];
        enum check_status health = item->reports[item->spec->n_checks - 1].stated.status;
        assert_string_equal(item->service, "web");
        snprintf(text, sizeof(text), "%s:%u %s%s%s", spec_address(item->spec, address), item->spec->port,
                 check_status_name(health), item->is_starting ? " starting" : "", item->is_draining ? " draining" : "");
        json_object_set_new(all, origin_of(item->spec), json_string(text));
    }
    return all;
}

/* Logs how the manifest differs from the previous one. */
static void observe(void)
{
    struct manifest *m = inventory_manifest(f.inventory);
    json_t *instances = describe_instances(m);
    const char *name;
    json_t *text;
    for (; f.n_crashes < m->crashes.n_added; f.n_crashes++) {
        name = origin_of(m->crashes.ring[f.n_crashes].spec);
        buf_printf(&f.log, "crash %s; ", name);
        json_object_del(f.instances, (char[]){name[0], '\0'});
    }
    json_object_foreach (f.instances, name, text)
        if (json_object_get(instances, name) == NULL)
            buf_printf(&f.log, "remove %s; ", name);
    json_object_foreach (instances, name, text)
        if (!json_equal(text, json_object_get(f.instances, name)))
            buf_printf(&f.log, "put %s %s; ", name, json_string_value(text));
    json_decref(f.instances);
    f.instances = instances;
    f.has_ended_listing = m->is_complete;
    f.may_lack_containers = m->may_lack_containers;
    manifest_free(m);
}

/* ── steps ── */

#define assert_and_reset(buffer, expected)                                                                             \
    do {                                                                                                               \
        assert_string_equal(buf_cstr(buffer), expected);                                                               \
        buf_reset(buffer);                                                                                             \
    } while (0)

#define assert_did(expected)     assert_and_reset(&f.log, expected)
#define assert_fetched(expected) assert_and_reset(&f.fetched, expected)
#define assert_state(expected)   assert_string_equal(object_text(f.instances, "a"), expected)
#define DESCRIBE(...)            describe(&(struct model){__VA_ARGS__})

/* Returns how often the path has been requested. */
static unsigned count_fetches(const char *path)
{
    unsigned n = 0;
    for (const char *at = buf_cstr(&f.fetched); (at = strstr(at, path)) != NULL; at++)
        n++;
    return n;
}

static void respond(struct engine_request *r)
{
    const struct engine_request_options o = r->o;
    json_t *document = json_deep_copy(json_object_get(f.documents, r->path));
    long status = document != NULL ? 200 : 404;
    r->is_pending = false;
    if (f.is_failing)
        status = 500;
    if (status == 200)
        o.on_object(o.arg, document);
    json_decref(document);
    o.on_done(o.arg, status, "some status");
}

/* Delivers one response or result of a probe. Returns false if none is due. */
static bool step(void)
{
    for (size_t i = 0; i < N_OF(f.requests); i++) {
        struct port_probe *probe = f.probes[i].probe;
        if (f.requests[i].is_pending && !f.is_slow) {
            respond(&f.requests[i]);
            return true;
        }
        if (probe != NULL) {
            enum port_state result = (f.probes[i].is_ipv6 ? f.ipv6_ports : f.ports)[f.probes[i].port];
            port_probe_cancel(probe);
            probe->done(probe, result != PORT_UNKNOWN ? result : PORT_CLOSED);
            return true;
        }
    }
    return false;
}

/* Observes the manifest whenever nothing more happens at the same time. */
static void pass(uint64_t ms)
{
    uint64_t end_ms = fake_now_ms + ms;
    for (;;) {
        for (int n_steps = 0; step(); n_steps++)
            assert_true(n_steps < 1000);
        uint64_t next_ms = virtual_timers_next_ms();
        if (next_ms > fake_now_ms)
            observe();
        if (next_ms > end_ms)
            break;
        virtual_timers_advance(next_ms - fake_now_ms);
    }
    fake_now_ms = end_ms;
}

static const char *or_else(const char *value, const char *fallback)
{
    return value != NULL ? value : fallback;
}

/* Sets what the engine knows of a container. */
static void describe(const struct model *m)
{
    const char *id = or_else(m->id, A);
    const char *ports = or_else(m->ports, "'80/tcp':null");
    json_t *container =
        quoted_json("{'Id':'%s','Name':'/%c','Image':'" IMAGE "','HostConfig':{%s},"
                    "'State':{'Status':'%s','StartedAt':'%s','ExitCode':%d,'Health':{'Status':'%s'}},"
                    "'Config':{'Labels':{%s},'Env':[%s],'ExposedPorts':{%s}},"
                    "'NetworkSettings':{'Ports':{%s},'Networks':{%s}}}",
                    id, id[0], or_else(m->host_config, ""), or_else(m->status, "running"), or_else(m->started, T0),
                    m->exit_status, or_else(m->health, ""), or_else(m->labels, WEB), or_else(m->env, ""), ports, ports,
                    or_else(m->networks, "'bridge':{'IPAddress':'172.17.0.2','NetworkID':'n1'}"));
    char path[ENGINE_PATH_MAX];
    snprintf(path, sizeof(path), "/containers/%s/json", id);
    json_object_set_new(f.documents, path, container);
}

static void list(void)
{
    const struct engine_options *o = &f.engine->o;
    const char *path;
    const json_t *container;
    f.engine->n_listings++;
    json_object_foreach (f.documents, path, container) {
        if (!api_read_state(container).is_running)
            continue;
        json_t *summary = quoted_json("{'Id':'%s','State':'running'}", object_text(container, "Id"));
        json_object_set(summary, "Labels", object_child(container, "Config", "Labels"));
        json_object_set(summary, "NetworkSettings", json_object_get(container, "NetworkSettings"));
        o->callbacks->on_summary(o->arg, f.engine, summary);
        json_decref(summary);
    }
    f.engine->state = ENGINE_UP;
    o->callbacks->on_listed(o->arg, f.engine);
    pass(0);
}

/* Sends an event, which by default concerns A and has just happened. */
static void notify(struct api_event event)
{
    event.id = or_else(event.id, A);
    if (event.time_s == 0)
        event.time_s = (double)fake_now_ms / 1000;
    f.engine->o.callbacks->on_event(f.engine->o.arg, f.engine, &event);
    pass(0);
}

#define NOTIFY(...) notify((struct api_event){.action = __VA_ARGS__})

static void lose_engine(void)
{
    f.engine->state = ENGINE_DOWN;
    f.engine->o.callbacks->on_lost(f.engine->o.arg, f.engine);
}

static void start_source(void)
{
    assert_int_equal(containers_start(NULL, f.inventory, &f.options, &f.source, NULL), 0);
    observe();
    assert_true(f.may_lack_containers);
    containers_set_host_address(f.source, "192.0.2.1", false);
}

static void start(void)
{
    start_source();
    list();
}

static int set_up(void **state)
{
    static const char *const engines[] = {"engine.sock"};
    memset(&f, 0, sizeof(f));
    f.options = (struct containers_options){.engines = engines, .n_engines = 1};
    virtual_timers_reset(T0_MS);
    fake_log_reset();
    fake_log_listener = note_event;
    f.inventory = inventory_new(&(struct inventory_options){.host_name = "app1"}, T0_MS);
    inventory_set_address(f.inventory, "192.0.2.1", "");
    f.instances = json_object();
    f.documents = quoted_json("{'/images/" IMAGE "/json':{}}");
    return 0;
}

static int tear_down(void **state)
{
    containers_free(f.source);
    inventory_free(f.inventory);
    json_decref(f.instances);
    json_decref(f.documents);
    buf_fini(&f.log);
    buf_fini(&f.fetched);
    return 0;
}

static void start_over(void)
{
    tear_down(NULL);
    set_up(NULL);
}

/* ── ports ── */

static void test_the_first_open_port_serves_until_a_better_one_opens(void **state)
{
    DESCRIBE(.ports = THREE_PORTS);
    f.ports[443] = PORT_UNREACHABLE;
    start();
    assert_did(STARTING(80));
    assert_string_equal(f.probed_address, "172.17.0.2");
    assert_true(f.has_ended_listing && !f.may_lack_containers);
    f.ports[443] = PORT_OPEN;
    pass(1000);
    assert_state("172.17.0.2:443 passing starting");
    f.ports[80] = PORT_OPEN;
    pass(1000);
    assert_state("172.17.0.2:80 passing starting");
}

static void test_a_healthy_container_with_several_ports_waits_for_the_choice(void **state)
{
    DESCRIBE(.ports = THREE_PORTS, .health = "healthy");
    f.ports[8080] = PORT_OPEN;
    start();
    pass(50);
    assert_did(PASSING(8080));
}

static void test_a_container_without_a_port_is_served_at_once(void **state)
{
    DESCRIBE(.ports = "");
    start();
    assert_did(PASSING(0));
    assert_int_equal(f.n_probes, 0);
}

static void test_a_refusing_address_is_omitted_until_it_accepts(void **state)
{
    DESCRIBE(.networks = DUAL_STACK);
    start();
    assert_did(BOTH(80, critical));
    f.ports[80] = PORT_OPEN;
    pass(50);
    assert_did(PASSING(80));
    f.ipv6_ports[80] = PORT_UNREACHABLE;
    pass(100);
    assert_did("");
    f.ipv6_ports[80] = PORT_OPEN;
    pass(1000);
    assert_did(BOTH(80, passing));
}

static void test_an_omitted_address_finally_costs_one_probe_per_minute(void **state)
{
    DESCRIBE(.networks = DUAL_STACK, .health = "healthy"); /* Otherwise its open port is watched. */
    f.ipv6_ports[80] = PORT_OPEN;
    start();
    assert_did("put a fd00::2:80 passing starting; ");
    pass(3600000);
    f.n_probes = 0;
    pass(180000);
    assert_in_range(f.n_probes, 2, 4);
}

static void test_an_address_that_times_out_is_served_until_it_refuses(void **state)
{
    DESCRIBE(.networks = DUAL_STACK);
    f.ports[80] = PORT_OPEN;
    f.ipv6_ports[80] = PORT_UNREACHABLE;
    start();
    pass(1000);
    assert_did(BOTH(80, passing));
    f.ipv6_ports[80] = PORT_CLOSED;
    pass(1000);
    assert_did(PASSING(80));
}

static void test_a_healthy_container_that_listens_late_loses_its_refusing_address(void **state)
{
    DESCRIBE(.networks = DUAL_STACK, .health = "healthy");
    start();
    assert_did(BOTH(80, passing));
    f.ports[80] = PORT_OPEN;
    pass(50);
    assert_did(PASSING(80));
}

static void test_a_better_port_has_its_own_addresses(void **state)
{
    DESCRIBE(.networks = DUAL_STACK, .ports = THREE_PORTS);
    f.ports[443] = f.ipv6_ports[443] = PORT_OPEN;
    start();
    pass(100);
    assert_did(BOTH(443, passing));
    f.ports[80] = PORT_OPEN;
    pass(100);
    assert_did(PASSING(80));
}

static void test_no_address_is_omitted_without_a_tcp_port_or_against_a_label(void **state)
{
    DESCRIBE(.networks = DUAL_STACK, .ports = "'53/udp':null");
    start();
    assert_did(BOTH(53, passing));
    assert_int_equal(f.n_probes, 0);
    start_over();
    DESCRIBE(.networks = DUAL_STACK, .labels = WEB ",'rollcall.address':'172.17.0.2,fd00::2'");
    f.ports[80] = PORT_OPEN;
    start();
    assert_did(BOTH(80, passing));
}

static void test_each_run_chooses_its_port_again(void **state)
{
    DESCRIBE(.ports = THREE_PORTS);
    f.ports[443] = PORT_OPEN;
    start();
    pass(50);
    f.ports[443] = PORT_CLOSED;
    NOTIFY(API_EXITED); /* The container runs again by the time of the inspection. */
    assert_did(PASSING(443) STARTING(80));
}

static void test_without_the_engine_only_the_main_port_counts(void **state)
{
    DESCRIBE(.ports = THREE_PORTS);
    f.ports[443] = PORT_OPEN;
    start();
    pass(50);
    assert_did(PASSING(443));
    lose_engine();
    f.ports[80] = PORT_OPEN;
    f.ports[443] = PORT_CLOSED;
    f.ports[8080] = PORT_OPEN;
    pass(50);
    assert_did(STARTING(443));
    f.ports[443] = PORT_OPEN;
    pass(50);
    assert_did(PASSING(443));
}

static void test_an_unreachable_port_is_reported_unless_there_is_a_healthcheck(void **state)
{
    f.ports[80] = PORT_UNREACHABLE;
    DESCRIBE(0);
    start();
    assert_did("container_unreachable; " PASSING(80));
    DESCRIBE(.health = "healthy", .started = LATER);
    NOTIFY(API_CHANGED);
    assert_did("");
}

static void test_a_container_that_never_listens_is_withdrawn_until_it_does(void **state)
{
    for (int crashes = 0; crashes <= 1; crashes++) {
        DESCRIBE(0);
        start();
        pass(2 * START_ALLOWANCE_MS);
        assert_did(STARTING(80) "container_warning; remove a; ");
        assert_true(fake_log_has("container=a"));
        if (crashes) {
            DESCRIBE(.status = "exited", .exit_status = 3);
            NOTIFY(API_EXITED, .exit_status = 3);
            assert_did(CRASH_WITH(3));
        } else {
            f.ports[80] = PORT_OPEN;
            pass(5000);
            assert_did("put a 172.17.0.2:80 passing; ");
        }
        start_over();
    }
}

/* Starts with B, which shows that "web" is a server, and then starts A, which does not listen. */
static void start_beside_a_server(void)
{
    DESCRIBE(.id = B, .ports = "'81/tcp':null", .networks = "'bridge':{'IPAddress':'172.17.0.3'}");
    f.ports[81] = PORT_OPEN;
    start();
    DESCRIBE(0);
    NOTIFY(API_STARTED);
    assert_did("put b 172.17.0.3:81 passing starting; " STARTING(80));
}

static void test_a_replica_of_a_server_is_expected_to_listen(void **state)
{
    start_beside_a_server();
    pass(START_ALLOWANCE_MS);
    assert_state("172.17.0.2:80 critical");

    start_over();
    start_beside_a_server();
    DESCRIBE(.status = "exited");
    NOTIFY(API_EXITED);
    assert_did(CRASH);
}

/* ── exits ── */

static void test_a_clean_exit_is_a_crash_only_if_it_is_early_and_unexpected(void **state)
{
    static const struct {
        const char *host_config, *expected;
        uint64_t run_ms;
        int exit_status;
        bool is_podman;
    } rows[] = {
        {"", CRASH, 20000, 1, false},    {ALWAYS, CRASH, 20000, 1, false},        {"", "remove a; ", 0, 0, false},
        {ALWAYS, CRASH, 9999, 0, false}, {ALWAYS, "remove a; ", 10000, 0, false}, {ALWAYS, "remove a; ", 0, 0, true},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        f.ports[80] = PORT_OPEN;
        DESCRIBE(.host_config = rows[i].host_config);
        start();
        f.engine->version.is_podman = rows[i].is_podman;
        pass(rows[i].run_ms);
        assert_did(PASSING(80));
        DESCRIBE(.host_config = rows[i].host_config, .status = "exited", .exit_status = rows[i].exit_status);
        NOTIFY(API_EXITED, .exit_status = rows[i].exit_status);
        assert_did(rows[i].expected);
        start_over();
    }
}

static void test_an_exit_before_the_inspection_is_reported_if_it_is_a_new_crash(void **state)
{
    static const struct {
        struct api_event event;
        int exit_status;
        const char *expected;
    } rows[] = {
        {{.action = API_STARTED}, 255, CRASH_WITH(255)},
        {{.action = API_CREATED}, 1, CRASH_WITH(1)},
        {{.action = API_STARTED}, 0, ""},
        {{.action = API_STARTED, .time_s = T0_MS / 1000 - 10}, 1, CRASH_WITH(1)},
        {{.action = API_STARTED, .time_s = T0_MS / 1000 - 11}, 1, ""},
        {{.action = API_SIGNALED, .signal = API_SIGKILL}, 137, ""},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        start();
        DESCRIBE(.status = "exited", .exit_status = rows[i].exit_status,
                 .labels = WEB ",'rollcall.tags':'a','rollcall.check':'tcp://'");
        notify(rows[i].event);
        assert_did(rows[i].expected);
        start_over();
    }
}

static void test_a_crash_is_reported_once_while_the_engine_waits_to_restart(void **state)
{
    start();
    DESCRIBE(.status = "restarting", .host_config = ALWAYS);
    NOTIFY(API_STARTED);
    list();
    assert_did(CRASH_WITH(0));

    DESCRIBE(.status = "restarting", .host_config = ALWAYS, .exit_status = 1, .labels = "'rollcall.service':''");
    NOTIFY(API_STARTED);
    NOTIFY(API_STARTED);
    assert_did("container_rejected; ");
    DESCRIBE(.status = "restarting", .host_config = ALWAYS, .exit_status = 1);
    list();
    assert_did("");
}

static void test_the_crash_of_an_ignored_container_is_not_reported(void **state)
{
    start();
    DESCRIBE(.status = "exited", .exit_status = 1, .labels = WEB ",'rollcall.ignore':'true'");
    NOTIFY(API_STARTED);
    assert_did("");
}

static void test_a_listing_finds_a_start_that_has_failed(void **state)
{
    start_source();
    DESCRIBE(.status = "created");
    NOTIFY(API_CREATED);
    list();
    assert_did("");
    assert_true(f.has_ended_listing);
    DESCRIBE(.status = "created", .exit_status = 127);
    list();
    assert_did(CRASH_WITH(127));
}

static void test_a_signal_shows_that_an_early_exit_is_no_crash(void **state)
{
    start();
    DESCRIBE(.status = "created");
    NOTIFY(API_CREATED);
    DESCRIBE(.status = "exited", .exit_status = 137);
    NOTIFY(API_SIGNALED, .signal = API_SIGKILL);
    assert_did("");
}

static void test_a_removal_after_an_overtaken_inspection_hides_no_crash(void **state)
{
    json_t *attributes = quoted_json("{'name':'a','image':'" IMAGE "'," WEB "}");
    start();
    f.is_slow = true;
    DESCRIBE(.host_config = "'AutoRemove':true");
    NOTIFY(API_STARTED);
    NOTIFY(API_EXITED, .exit_status = 2, .attributes = attributes);
    json_decref(attributes);

    respond(&f.requests[0]);
    respond(&f.requests[0]); /* for the image */
    assert_did("");

    json_object_clear(f.documents);
    f.is_slow = false;
    pass(0);
    assert_did(CRASH_WITH(2));
}

/* ── inspections ── */

static void test_a_failed_inspection_is_repeated_with_backoff_and_logged_once(void **state)
{
    DESCRIBE(0);
    f.is_failing = true;
    start();
    assert_did("");
    pass(5000);
    assert_in_range(count_fetches(INSPECT(A)), 2, 10);
    assert_did("container_not_inspected; ");
    f.is_failing = false;
    pass(10000);
    assert_did(STARTING(80));
}

static void test_a_listing_repeats_no_inspection_that_is_under_way(void **state)
{
    DESCRIBE(0);
    f.is_slow = true;
    start();
    list();
    f.is_slow = false;
    pass(0);
    list();
    assert_int_equal(count_fetches(INSPECT(A)), 1);
}

static void test_a_listing_corrects_a_state_whose_event_was_lost(void **state)
{
    DESCRIBE(.status = "paused");
    f.ports[80] = PORT_OPEN;
    start();
    assert_did(STARTING(80));
    DESCRIBE(0);
    list();
    assert_did(PASSING(80));
}

static void test_only_a_sign_of_life_makes_an_unknown_container_known(void **state)
{
    start();
    DESCRIBE(.ports = "");
    NOTIFY(API_CHANGED);
    NOTIFY(API_EXITED);
    assert_fetched("");
    NOTIFY(API_SIGNALED, .signal = API_SIGTERM);
    assert_did("put a 172.17.0.2:0 passing starting draining; ");
}

static void test_an_invalid_image_id_does_not_become_a_path(void **state)
{
    DESCRIBE(0);
    json_object_set_new(json_object_get(f.documents, "/containers/" A "/json"), "Image", json_string("../info"));
    start();
    assert_int_equal(count_fetches("info"), 0);
}

static void test_the_second_listing_finds_the_variables_of_registrator(void **state)
{
    DESCRIBE(.labels = "", .env = "'SERVICE_NAME=web'");
    DESCRIBE(.id = B, .labels = "");
    start();
    assert_fetched("");
    list();
    buf_reset(&f.fetched);
    list();
    assert_fetched("");
    assert_did("container_warning; ");
    assert_true(fake_log_has("rollcall.service=web"));
}

static void test_each_set_of_problems_is_logged_once(void **state)
{
    DESCRIBE(.labels = WEB ",'rollcall.weight':'x'");
    start();
    assert_true(f.has_ended_listing);
    NOTIFY(API_CHANGED);
    assert_did("container_rejected; ");
    DESCRIBE(.labels = WEB ",'rollcall.port':'x'");
    NOTIFY(API_CHANGED);
    assert_did("container_rejected; ");
}

static void test_two_compose_projects_with_one_service_are_reported(void **state)
{
#define PROJECT(name)                                                                                                  \
    "'com.docker.compose.project':'" name "','com.docker.compose.service':'web','com.docker.compose.oneoff':'False'"
    f.options.compose = true;
    DESCRIBE(.labels = PROJECT("shop"));
    DESCRIBE(.id = B, .labels = PROJECT("blog"));
    start();
    assert_non_null(strstr(buf_cstr(&f.log), "projects_share_service"));
}

static void test_networks_are_looked_up_once_per_listing(void **state)
{
    f.options.routable_only = true;
    f.options.image_labels = true;
    DESCRIBE(.networks = "'x':{'NetworkID':'../info'},'y':{},'bridge':{'IPAddress':'172.17.0.2','NetworkID':'n1'}");
    start();
    pass(500);
    assert_did("container_not_inspected; ");
    buf_reset(&f.fetched);

    json_object_set_new(f.documents, "/networks/n1", quoted_json("{'Driver':'bridge'}"));
    NOTIFY(API_CHANGED);
    NOTIFY(API_CHANGED);
    assert_int_equal(count_fetches("/networks/"), 1);
    assert_did("container_warning; ");
    json_object_set_new(f.documents, "/networks/n1", quoted_json("{'Driver':'macvlan'}"));
    list();
    assert_did(STARTING(80));
}

static void test_an_agent_in_a_container_first_looks_for_its_own(void **state)
{
    f.is_in_container = true;
    DESCRIBE(0);
    start();
    assert_fetched("");
    list();
    assert_did(STARTING(80));
}

/* ── shared networks ── */

static void test_the_restart_of_its_provider_cuts_a_container_off(void **state)
{
    static const struct {
        const char *own_ports;
        bool is_podman;
        enum port_state port;
        const char *expected;
    } rows[] = {
        {"'80/tcp':null", false, PORT_UNREACHABLE, "put a 172.17.0.2:80 critical; "},
        {"'80/tcp':null", false, PORT_OPEN, ""},
        {"", false, PORT_OPEN, "put a 172.17.0.2:80 critical; "},
        {"", true, PORT_OPEN, ""},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        f.ports[80] = PORT_OPEN;
        DESCRIBE(.id = B, .labels = "");
        DESCRIBE(.host_config = JOINS(B), .ports = rows[i].own_ports, .networks = "");
        start();
        assert_did(PASSING(80));
        f.engine->version.is_podman = rows[i].is_podman;
        f.ports[80] = rows[i].port;
        DESCRIBE(.id = B, .labels = "", .started = LATER);
        NOTIFY(API_STARTED, .id = B);
        pass(100);
        assert_did(rows[i].expected);
        DESCRIBE(.id = B, .labels = "", .status = "exited");
        NOTIFY(API_EXITED, .id = B);
        assert_did("container_rejected; remove a; ");
        start_over();
    }
}

/* Otherwise each restart of the agent could register a published port under a wrong address for a moment. */
static void test_inspections_wait_for_the_address_of_the_host(void **state)
{
    DESCRIBE(.ports = "");
    assert_int_equal(containers_start(NULL, f.inventory, &f.options, &f.source, NULL), 0);
    list();
    assert_fetched("");
    assert_false(f.has_ended_listing);
    containers_set_host_address(f.source, "192.0.2.1", false);
    pass(0);
    assert_did(PASSING(0));
}

static void test_a_cycle_of_providers_ends(void **state)
{
    f.options.image_labels = true;
    DESCRIBE(.host_config = JOINS(A));
    start();
    assert_in_range(count_fetches(INSPECT(A)), 1, 20);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_the_first_open_port_serves_until_a_better_one_opens),
        TEST(test_a_healthy_container_with_several_ports_waits_for_the_choice),
        TEST(test_a_container_without_a_port_is_served_at_once),
        TEST(test_a_refusing_address_is_omitted_until_it_accepts),
        TEST(test_an_omitted_address_finally_costs_one_probe_per_minute),
        TEST(test_an_address_that_times_out_is_served_until_it_refuses),
        TEST(test_a_healthy_container_that_listens_late_loses_its_refusing_address),
        TEST(test_a_better_port_has_its_own_addresses),
        TEST(test_no_address_is_omitted_without_a_tcp_port_or_against_a_label),
        TEST(test_each_run_chooses_its_port_again),
        TEST(test_without_the_engine_only_the_main_port_counts),
        TEST(test_an_unreachable_port_is_reported_unless_there_is_a_healthcheck),
        TEST(test_a_container_that_never_listens_is_withdrawn_until_it_does),
        TEST(test_a_replica_of_a_server_is_expected_to_listen),
        TEST(test_a_clean_exit_is_a_crash_only_if_it_is_early_and_unexpected),
        TEST(test_an_exit_before_the_inspection_is_reported_if_it_is_a_new_crash),
        TEST(test_a_crash_is_reported_once_while_the_engine_waits_to_restart),
        TEST(test_the_crash_of_an_ignored_container_is_not_reported),
        TEST(test_a_listing_finds_a_start_that_has_failed),
        TEST(test_a_signal_shows_that_an_early_exit_is_no_crash),
        TEST(test_a_removal_after_an_overtaken_inspection_hides_no_crash),
        TEST(test_a_failed_inspection_is_repeated_with_backoff_and_logged_once),
        TEST(test_a_listing_repeats_no_inspection_that_is_under_way),
        TEST(test_a_listing_corrects_a_state_whose_event_was_lost),
        TEST(test_only_a_sign_of_life_makes_an_unknown_container_known),
        TEST(test_an_invalid_image_id_does_not_become_a_path),
        TEST(test_the_second_listing_finds_the_variables_of_registrator),
        TEST(test_each_set_of_problems_is_logged_once),
        TEST(test_two_compose_projects_with_one_service_are_reported),
        TEST(test_networks_are_looked_up_once_per_listing),
        TEST(test_an_agent_in_a_container_first_looks_for_its_own),
        TEST(test_the_restart_of_its_provider_cuts_a_container_off),
        TEST(test_inspections_wait_for_the_address_of_the_host),
        TEST(test_a_cycle_of_providers_ends),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
