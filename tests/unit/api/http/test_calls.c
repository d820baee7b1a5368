/* Tests HTTP requests against a real registry: IDs that are not DNS labels, re-registration, tokens, blocking queries
 * and leaks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "api/http/consul/ids.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/http_fixture.h"

#define REGISTER "PUT /v1/agent/service/register"

static void assert_contains(const struct http_fixture *f, const char *part)
{
    if (strstr(f->text, part) == NULL)
        fail_msg("no %s in %s", part, f->text);
}

static void assert_omits(const struct http_fixture *f, const char *part)
{
    if (strstr(f->text, part) != NULL)
        fail_msg("%s in %s", part, f->text);
}

static struct instance *sole_instance(const struct http_fixture *f, const char *service)
{
    const struct service *s = registry_service(f->registry, service);
    assert_non_null(s);
    assert_int_equal(s->n_registered, 1);
    return CONTAINER_OF(s->ordered.next, struct instance, link);
}

static void ids_round_trip(void **state)
{
    static const struct {
        const char *service_id, *id, *check_id;
    } rows[] = {
        {"web-1", "web-1", "service:web-1"},
        {"web_1", "web-1", "service:web_1"},
        {"host:web:8080", "host-web-8080-", "service:host:web:8080"},
        {"/a b/\xc3\xa9", "a-b-", "service:/a b/\xc3\xa9"},
        {"::", "", "service:::"},
        {"web", "10-0-0-5-80", "service:web"},
        {"web:web-7", "web-7", "service:web:web-7"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct http_fixture f;
        char body[300], text[HTTP_ID_MAX];
        uint16_t check;
        http_fixture_init(&f, NULL);
        snprintf(body, sizeof(body),
                 "{\"Name\":\"web\",\"ID\":\"%s\",\"Address\":\"10.0.0.5\",\"Port\":80,\"Check\":{\"TTL\":\"9s\"}}",
                 rows[i].service_id);
        assert_int_equal(http_fetch(&f, REGISTER, body), 200);
        struct instance *one = sole_instance(&f, "web");
        if (strncmp(one->spec->id, rows[i].id, strlen(rows[i].id)) != 0)
            fail_msg("%s: %s", rows[i].service_id, one->spec->id);
        assert_string_equal(http_service_id(one, text), rows[i].service_id);
        assert_string_equal(http_check_id(one, 0, text), rows[i].check_id);
        assert_ptr_equal(http_ids_service(&(struct http_call){.server = &f.server}, NULL, rows[i].service_id), one);
        assert_ptr_equal(http_ids_check(&(struct http_call){.server = &f.server}, NULL, rows[i].check_id, &check), one);
        assert_int_equal(http_fetch(&f, REGISTER, body), 200); /* An identical registration is only a renewal. */
        assert_ptr_equal(sole_instance(&f, "web"), one);
        http_fixture_fini(&f);
    }
}

static void an_id_moves_to_another_service(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(http_fetch(&f, REGISTER, "{\"Name\":\"web\",\"ID\":\"x\",\"Port\":80}"), 200);
    assert_int_equal(http_fetch(&f, REGISTER, "{\"Name\":\"WEB\",\"ID\":\"x\",\"Port\":81}"), 200);
    assert_int_equal(sole_instance(&f, "web")->spec->port, 81);
    assert_int_equal(http_fetch(&f, REGISTER, "{\"Name\":\"api\",\"ID\":\"x\",\"Port\":80}"), 200);
    assert_int_equal(sole_instance(&f, "api")->spec->port, 80);
    assert_null(registry_service(f.registry, "web"));
    http_fixture_fini(&f);
}

/* All services of an external node are indexed under the node's name, and their leases expire in registration order.
 * Removing them in that order must not take quadratic time. */
static void large_node_is_removed_in_linear_time(void **state)
{
    static struct instance many[50000];
    size_t n = sizeof(many) / sizeof(many[0]);
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(
        http_fetch(&f, "PUT /v1/catalog/register",
                   "{\"Node\":\"ext\",\"Address\":\"10.0.0.9\",\"Service\":{\"Service\":\"db\",\"Port\":1}}"),
        200);
    struct instance *first = sole_instance(&f, "db");
    clock_t start = clock(); /* Measure CPU time, because the machine may be busy. */
    for (size_t i = 0; i < n; i++) {
        many[i].spec = first->spec;
        http_ids_change(&f.server, &(struct registry_change){.instance = &many[i], .new_spec = first->spec});
    }
    assert_ptr_equal(http_ids_node_instance(&f.server, "ext"), &many[n - 1]);
    for (size_t i = 0; i < n; i++) {
        const struct registry_change removal = {.instance = &many[i], .old_spec = first->spec, .is_removed = true};
        http_ids_change(&f.server, &removal);
    }
    assert_true(clock() - start < 5 * CLOCKS_PER_SEC); /* Typically 50 ms; the limit catches quadratic behaviour. */
    assert_ptr_equal(http_ids_node_instance(&f.server, "ext"), first);
    http_fixture_fini(&f);
}

static void check_ids_survive_adding_and_removing(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(
        http_fetch(&f, REGISTER,
                   "{\"Name\":\"web\",\"ID\":\"w\",\"Address\":\"10.0.0.5\",\"Port\":80,\"Checks\":[{\"TTL\":\"9s\"},{"
                   "\"TTL\":\"9s\"},"
                   "{\"CheckID\":\"mine\",\"Name\":\"My check\",\"TCP\":\"10.0.0.5:80\",\"Interval\":\"10s\"}]}"),
        200);
    assert_int_equal(
        http_fetch(&f, "PUT /v1/agent/check/register",
                   "{\"Name\":\"third\",\"ServiceID\":\"w\",\"HTTP\":\"http://10.0.0.5/\",\"Interval\":\"1m30s\"}"),
        200);
    assert_int_equal(http_fetch(&f, "GET /v1/health/checks/web", ""), 200);
    assert_contains(&f, "\"CheckID\":\"service:w:1\"");
    assert_contains(&f, "\"CheckID\":\"mine\",\"Name\":\"My check\"");
    assert_contains(&f, "\"CheckID\":\"third\",\"Name\":\"third\"");
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/deregister/service:w:1", ""), 200);
    assert_int_equal(http_fetch(&f, "GET /v1/agent/checks", ""), 200);
    assert_omits(&f, "service:w:1\"");
    assert_contains(&f, "\"mine\":{");
    assert_contains(&f, "\"service:w:2\":{"); /* The check keeps its ID although it is now the first one. */
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/mine", ""), 500);
    http_fixture_fini(&f);
}

static void locality_maps_to_region(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(
        http_fetch(&f, REGISTER,
                   "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Locality\":{\"Region\":\"EU\",\"Zone\":\"EU-1\"}}"),
        200);
    assert_int_equal(
        http_fetch(&f, "PUT /v1/agent/check/register", "{\"Name\":\"c\",\"ServiceID\":\"w\",\"TTL\":\"9s\"}"), 200);
    assert_string_equal(attribute_text(sole_instance(&f, "web")->spec, ATTRIBUTE_REGION),
                        "eu"); /* Adding a check preserves the region. */
    assert_int_equal(http_fetch(&f, "GET /v1/agent/service/w", ""), 200);
    assert_contains(&f, "\"Locality\":{\"Region\":\"eu\",\"Zone\":\"EU-1\"}");
    assert_int_equal(
        http_fetch(&f, REGISTER, "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Locality\":{\"Region\":\"\"}}"), 200);
    assert_null(attribute_text(sole_instance(&f, "web")->spec, ATTRIBUTE_REGION));
    assert_int_equal(http_fetch(&f, REGISTER, "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Locality\":\"EU\"}"), 400);
    assert_contains(&f, "Locality: expected {\"region\": \"NAME\"}");
    http_fixture_fini(&f);
}

static void catalog_deregisters_only_the_named_service(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(http_fetch(&f, REGISTER, "{\"Name\":\"web\",\"ID\":\"x\",\"Port\":80}"), 200);
    static const char *const nodes[] = {
        "{\"Node\":\"a\",\"Address\":\"10.0.0.1\",\"Service\":{\"Service\":\"web\",\"ID\":\"x\"}}",
        "{\"Node\":\"b\",\"Address\":\"10.0.0.2\",\"Service\":{\"Service\":\"web\",\"ID\":\"x\"}}"};
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(http_fetch(&f, "PUT /v1/catalog/register", nodes[i]), 200);
    assert_int_equal(registry_service(f.registry, "web")->n_registered, 3); /* Service IDs are scoped per node. */
    assert_int_equal(http_fetch(&f, "PUT /v1/catalog/register", nodes[0]), 200);
    assert_int_equal(registry_service(f.registry, "web")->n_registered, 3);
    assert_int_equal(http_fetch(&f, "PUT /v1/catalog/deregister", "{\"Node\":\"a\",\"CheckID\":\"service:x\"}"), 200);
    assert_int_equal(http_fetch(&f, "PUT /v1/catalog/deregister", "{\"Node\":\"c\",\"ServiceID\":\"x\"}"), 200);
    assert_int_equal(registry_service(f.registry, "web")->n_registered, 3);
    assert_int_equal(http_fetch(&f, "PUT /v1/catalog/deregister", "{\"Node\":\"a\",\"ServiceID\":\"x\"}"), 200);
    assert_int_equal(http_fetch(&f, "GET /v1/catalog/service/web", ""), 200);
    assert_omits(&f, "\"Node\":\"a\"");
    assert_contains(&f, "\"Node\":\"b\"");
    assert_contains(&f, "\"Node\":\"n1\"");
    http_fixture_fini(&f);
}

/* A request body of the maximum size can hold 40,000 checks. */
static void too_many_checks_are_rejected_quickly(void **state)
{
    struct http_fixture f;
    struct buf body;
    http_fixture_init(&f, NULL);
    buf_init(&body, 0);
    buf_puts(&body, "{\"Name\":\"web\",\"Port\":80,\"Checks\":[{\"TTL\":\"1s\"}");
    for (unsigned i = 1; i < 40000; i++)
        buf_puts(&body, ",{\"TTL\":\"1s\"}");
    buf_puts(&body, "]}");
    alarm(20); /* Abort on regression: this request once took hours. */
    assert_int_equal(http_fetch(&f, REGISTER, buf_cstr(&body)), 400);
    alarm(0);
    assert_contains(&f, "more than 64 checks");
    buf_fini(&body);
    http_fixture_fini(&f);
}

/* The rollcall protocol or a service file can set consul-check-N metadata for checks that do not exist. */
static void metadata_for_missing_checks_is_ignored(void **state)
{
    static const struct meta meta[] = {
        {"consul-check-0", "none"}, {"consul-check-1", "one"}, {"consul-check-2", "two"}};
    static const char *const checks[] = {"ttl 9s"};
    struct spec_input in = {
        .address = "10.0.0.5", .port = "80", .meta = meta, .n_meta = 3, .checks = checks, .n_checks = 1};
    struct http_fixture f;
    struct event ev = {.type = EVENT_REGISTER, .service = "web"};
    struct err e;
    http_fixture_init(&f, NULL);
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, &e), 0);
    ev.id = ev.u.reg.spec->id;
    core_event(f.core, &ev, &f.time);
    http_event_release(&ev);
    http_advance(&f, 100);
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/none", ""), 500);
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/two", ""), 500);
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/one", ""), 200);
    http_fixture_fini(&f);
}

static void ttl_expiry_and_removal_match_consul(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(
        http_fetch(&f, REGISTER,
                   "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Check\":{\"TTL\":\"10s\",\"Status\":\"passing\","
                   "\"DeregisterCriticalServiceAfter\":\"1m\"}}"),
        200);
    assert_int_equal(sole_instance(&f, "web")->verdict.state, STATE_PASSING);
    http_advance(&f, 9000);
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/warn/service:w?note=slow", ""), 200);
    assert_int_equal(sole_instance(&f, "web")->verdict.state, STATE_WARNING);
    http_advance(&f, 11000);
    assert_int_equal(sole_instance(&f, "web")->verdict.state, STATE_CRITICAL);
    http_advance(&f, 58000);
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/service:w", ""), 200);
    http_advance(&f, 71000);
    assert_null(registry_service(f.registry, "web"));
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/service:w", ""), 500);
    http_fixture_fini(&f);
}

static void blocking_query_honours_wait_time(void **state)
{
    struct http_fixture f;
    char line[100];
    http_fixture_init(&f, NULL);
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web", ""), 200);
    snprintf(line, sizeof(line), "GET /v1/health/service/web?index=%s&wait=16s", http_header(&f, "X-Consul-Index"));
    uint64_t begin_ms = f.time.now_ms;
    assert_int_equal(http_fetch(&f, line, ""), 200);
    assert_in_range(f.time.now_ms - begin_ms, 16000, 17000); /* Jitter adds up to 1/16 of the wait time. */
    begin_ms = f.time.now_ms;
    /* Neither a future index nor an outdated one blocks. */
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web?index=999999&wait=10s", ""), 200);
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web?index=1&wait=10s", ""), 200);
    assert_int_equal(f.time.now_ms, begin_ms);
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web?index=x", ""), 400);
    http_fixture_fini(&f);
}

static void tokens_hide_unreadable_services(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, "root 12345678 write=*\n");
    assert_int_equal(http_fetch_as(&f, "12345678", REGISTER, "{\"Name\":\"web\",\"ID\":\"a\",\"Port\":80}"), 200);
    assert_int_equal(http_fetch_as(&f, "12345678", REGISTER, "{\"Name\":\"db\",\"ID\":\"b\",\"Port\":80}"), 200);
    static const char *const lists[] = {"GET /v1/agent/services",   "GET /v1/agent/checks",
                                        "GET /v1/catalog/services", "GET /v1/health/state/any",
                                        "GET /v1/catalog/node/n1",  "GET /v1/health/node/n1"};
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        assert_int_equal(http_fetch(&f, lists[i], ""), 200);
        assert_omits(&f, "db");
    }
    static const char *const forbidden[] = {"GET /v1/agent/service/b",
                                            "GET /v1/health/service/db",
                                            "GET /v1/catalog/service/db",
                                            "GET /v1/health/checks/db",
                                            "GET /v1/agent/health/service/id/b",
                                            "GET /v1/agent/health/service/name/db",
                                            "PUT /v1/agent/service/deregister/b",
                                            "PUT /v1/agent/service/maintenance/b?enable=true"};
    for (size_t i = 0; i < sizeof(forbidden) / sizeof(forbidden[0]); i++)
        assert_int_equal(http_fetch(&f, forbidden[i], ""), 403);
    assert_int_equal(http_fetch_as(&f, "wrong-one", "GET /v1/agent/services", ""), 403);
    http_fixture_fini(&f);
}

static void history_requires_read_permission(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, "root 12345678 write=*\n");
    static const char *const calls[][2] = {
        {REGISTER, "{\"Name\":\"web\",\"ID\":\"a\",\"Port\":80,\"Check\":{\"TTL\":\"1h\"}}"},
        {REGISTER, "{\"Name\":\"db\",\"ID\":\"b\",\"Port\":80,\"Check\":{\"TTL\":\"1h\"}}"},
        {"PUT /v1/agent/check/pass/service:a", ""},
        {"PUT /v1/agent/check/fail/service:a?note=disk", ""},
        {"PUT /v1/agent/check/pass/service:b", ""},
        {"PUT /v1/agent/check/fail/service:b", ""},
    };
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++)
        assert_int_equal(http_fetch_as(&f, "12345678", calls[i][0], calls[i][1]), 200);
    assert_int_equal(http_fetch_as(&f, "12345678", "GET /v1/history", ""), 200);
    assert_contains(&f, "\"service\":\"db\"");
    assert_int_equal(http_fetch(&f, "GET /v1/history", ""), 200);
    assert_contains(&f, "\"event\":\"critical\",\"service\":\"web\",\"id\":\"a\",\"reason\":\"ttl 1h: disk\"");
    assert_omits(&f, "db");
    assert_int_equal(http_fetch(&f, "GET /v1/history?service=WEB&count=1", ""), 200);
    assert_contains(&f, "[{\"severity\":\"critical\",\"event\":\"service_down\",\"service\":\"web\",\"id\":null,");
    assert_contains(&f, "\"reason\":\"a has failed: ttl 1h: disk\"");
    assert_omits(&f, "\"event\":\"critical\"");
    assert_int_equal(http_fetch(&f, "GET /v1/history?count=x", ""), 400);
    assert_int_equal(http_fetch(&f, "GET /v1/history?service=a:b", ""), 400);
    http_fixture_fini(&f);
}

static void reusing_an_id_leaves_its_holder_intact(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, "root 12345678 write=*\nci 87654321 write=api\n");
    static const char db[] = "{\"Name\":\"db\",\"ID\":\"x\",\"Port\":80,\"Check\":{\"TTL\":\"9s\"}}",
                      api[] = "{\"Name\":\"api\",\"ID\":\"x\",\"Port\":80,\"Check\":{\"TTL\":\"9s\"}}";
    assert_int_equal(http_fetch_as(&f, "12345678", REGISTER, db), 200);
    assert_int_equal(http_fetch_as(&f, "87654321", REGISTER, api), 200);
    assert_int_equal(http_fetch_as(&f, "87654321", REGISTER,
                                   "{\"Name\":\"api\",\"Check\":{\"TTL\":\"9s\",\"CheckID\":\"service:x\"}}"),
                     200);
    assert_int_equal(http_fetch_as(&f, "12345678", "PUT /v1/agent/check/pass/service:x", ""), 200);
    assert_int_equal(sole_instance(&f, "db")->verdict.state, STATE_PASSING);
    assert_int_equal(http_fetch_as(&f, "12345678", "PUT /v1/agent/service/deregister/x", ""), 200);
    assert_int_equal(http_fetch_as(&f, "87654321", REGISTER, api), 200);
    http_fixture_fini(&f);
}

static void register_at(struct http_fixture *f, unsigned port, unsigned priority)
{
    char texts[2][8];
    snprintf(texts[0], sizeof(texts[0]), "%u", port);
    snprintf(texts[1], sizeof(texts[1]), "%u", priority);
    struct spec_input in = {.address = "10.0.0.5", .port = texts[0], .lease_ms = 9000, .priority = texts[1]};
    struct event ev = {.type = EVENT_REGISTER, .service = "web"};
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
    core_event(f->core, &ev, &f->time);
    if (core_is_full(f->core))
        http_advance(f, 1);
    spec_unref(ev.u.reg.spec);
}

static void envoy_priorities_are_not_quadratic(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    clock_t start = clock(); /* Measure CPU time, because the machine may be busy. */
    for (unsigned i = 20000; i > 0; i--)
        register_at(&f, i, 3 * i);
    http_advance(&f, 1);
    clock_t registered = clock();
    assert_int_equal(http_fetch(&f, "POST /v3/discovery:endpoints", "{\"resource_names\":[\"web\"]}"), 200);
    assert_true(clock() - registered < 8 * (registered - start)); /* A ratio holds under an emulator too. */
    assert_contains(&f, "\"port_value\":1}");
    assert_contains(
        &f, "{\"priority\":1,\"lb_endpoints\":[{\"endpoint\":{\"address\":{\"socket_address\":{\"address\":\"10.0.0."
            "5\",\"port_value\":2}");
    http_fixture_fini(&f);
}

/* Returns the virtual time that a request took. */
static uint64_t fetch_ms(struct http_fixture *f, const char *line, int status)
{
    uint64_t begin_ms = f->time.now_ms;
    assert_int_equal(http_fetch(f, line, ""), status);
    return f->time.now_ms - begin_ms;
}

static void empty_key_value_store_blocks(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(fetch_ms(&f, "GET /v1/kv/x", 404), 0);
    assert_string_equal(http_header(&f, "X-Consul-Index"), "1");
    assert_in_range(fetch_ms(&f, "GET /v1/kv/x?index=1&wait=16s", 404), 16000, 17000);
    assert_in_range(fetch_ms(&f, "GET /v1/kv/?recurse&consistent&index=999999&wait=16s", 404), 16000, 17100);
    assert_string_equal(http_header(&f, "X-Consul-Index"), "1");
    http_fixture_fini(&f);
}

static void unsupported_features_fail_after_a_delay(void **state)
{
    static const char *const lines[] = {
        "PUT /v1/kv/x?acquire=1",         "DELETE /v1/kv/?recurse", "PUT /v1/txn",
        "PUT /v1/session/create",         "POST /v1/query",         "GET /v1/query/x/execute",
        "GET /v1/agent/connect/ca/roots", "PUT /v1/acl/bootstrap"};
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        assert_in_range(fetch_ms(&f, lines[i], strstr(lines[i], "acl") != NULL ? 401 : 501), 1000, 1100);
        assert_non_null(strstr(f.text, "not supported: rollcall implements only"));
    }
    http_fixture_fini(&f);
}

static void filter_without_matches_yields_to_event_loop(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    for (unsigned i = 1; i <= 3000; i++)
        register_at(&f, i, 0);
    http_advance(&f, 1);
    assert_int_equal(http_fetch(&f, "GET /v1/agent/services?filter=Service==nobody", ""), 200);
    assert_string_equal(f.text, "{}");
    assert_true(f.n_chunks > 5);
    http_fixture_fini(&f);
}

static void long_list_is_sliced_once_and_shared(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    for (unsigned i = 1; i <= 8000; i++)
        register_at(&f, i, 0);
    http_advance(&f, 1);
    for (int n = 0; n < 2; n++) {
        f.n_chunks = 0;
        assert_int_equal(http_fetch(&f, "GET /v1/health/service/web?filter=Service.Port==1999", ""), 200);
        assert_contains(&f, "\"Port\":1999");
        assert_true(n == 0 ? f.n_chunks > 20 : f.n_chunks == 0);
    }
    assert_int_equal(http_fetch(&f, REGISTER, "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":1999}"), 200);
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web?filter=Service.Port==1999", ""), 200);
    assert_contains(&f, "\"ID\":\"w\"");
    http_fixture_fini(&f);
}

static void response_is_cached_until_a_change(void **state)
{
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    assert_int_equal(
        http_fetch(&f, REGISTER, "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Check\":{\"TTL\":\"10s\"}}"), 200);
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/service:w?note=one", ""), 200);
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web", ""), 200);
    const struct http_response *first = f.reply;
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web?wait=5s&index=1", ""), 200);
    assert_ptr_equal(f.reply, first);
    /* Changing only the output creates no new revision, but must invalidate the cached response. */
    assert_int_equal(http_fetch(&f, "PUT /v1/agent/check/pass/service:w?note=two", ""), 200);
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web", ""), 200);
    assert_contains(&f, "\"Output\":\"two\"");
    assert_int_equal(http_fetch(&f, "GET /v1/health/service/web?tag=x", ""), 200);
    assert_string_equal(f.text, "[]");
    http_fixture_fini(&f);
}

static void requests_leak_no_memory(void **state)
{
    static const char *const requests[][2] = {
        {REGISTER, "{\"Name\":\"web\",\"ID\":\"a:b\",\"Port\":80,\"Tags\":[\"t\"],\"Meta\":{\"k\":\"v\"},\"Check\":{"
                   "\"TTL\":\"9s\","
                   "\"Status\":\"passing\"}}"},
        {"GET /v1/health/service/web?filter=Service.Port==80", ""},
        {"GET /v1/agent/services", ""},
        {"GET /v1/catalog/services", ""},
        {"PUT /v1/agent/check/register", "{\"Name\":\"c\",\"ServiceID\":\"a:b\",\"TTL\":\"9s\"}"},
        {"PUT /v1/agent/service/deregister/a:b", ""},
        {"PUT /v1/catalog/register", "{\"Node\":\"n\",\"Address\":\"10.0.0.1\",\"Service\":{\"Service\":\"db\"}}"},
        {"PUT /v1/catalog/deregister", "{\"Node\":\"n\"}"},
    };
    long live = heap_live();
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++) {
        assert_int_equal(http_fetch(&f, requests[i][0], requests[i][1]), 200);
        assert_int_equal(http_fetch(&f, requests[i][0], requests[i][1]), 200); /* Each may be repeated. */
    }
    http_fixture_fini(&f);
    assert_int_equal(heap_live(), live);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ids_round_trip),
        cmocka_unit_test(large_node_is_removed_in_linear_time),
        cmocka_unit_test(an_id_moves_to_another_service),
        cmocka_unit_test(check_ids_survive_adding_and_removing),
        cmocka_unit_test(locality_maps_to_region),
        cmocka_unit_test(catalog_deregisters_only_the_named_service),
        cmocka_unit_test(too_many_checks_are_rejected_quickly),
        cmocka_unit_test(metadata_for_missing_checks_is_ignored),
        cmocka_unit_test(ttl_expiry_and_removal_match_consul),
        cmocka_unit_test(blocking_query_honours_wait_time),
        cmocka_unit_test(tokens_hide_unreadable_services),
        cmocka_unit_test(history_requires_read_permission),
        cmocka_unit_test(reusing_an_id_leaves_its_holder_intact),
        cmocka_unit_test(envoy_priorities_are_not_quadratic),
        cmocka_unit_test(empty_key_value_store_blocks),
        cmocka_unit_test(unsupported_features_fail_after_a_delay),
        cmocka_unit_test(filter_without_matches_yields_to_event_loop),
        cmocka_unit_test(long_list_is_sliced_once_and_shared),
        cmocka_unit_test(response_is_cached_until_a_change),
        cmocka_unit_test(requests_leak_no_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
