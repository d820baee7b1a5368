/* Tests HTTP requests against a real registry: IDs that are not DNS labels, re-registration, tokens, blocking queries
 * and allocation failures. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "http/consul/ids.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/http_world.h"

#define REGISTER "PUT /v1/agent/service/register"

static void has(const struct http_world *w, const char *part)
{
    if (strstr(w->text, part) == NULL)
        fail_msg("no %s in %s", part, w->text);
}

static void lacks(const struct http_world *w, const char *part)
{
    if (strstr(w->text, part) != NULL)
        fail_msg("%s in %s", part, w->text);
}

static struct instance *only(const struct http_world *w, const char *service)
{
    const struct service *s = registry_service(w->registry, service);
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
        struct http_world w;
        char body[300], text[HTTP_ID_MAX];
        uint16_t check;
        http_world_init(&w, NULL);
        snprintf(body, sizeof(body),
                 "{\"Name\":\"web\",\"ID\":\"%s\",\"Address\":\"10.0.0.5\",\"Port\":80,\"Check\":{\"TTL\":\"9s\"}}",
                 rows[i].service_id);
        assert_int_equal(http_ask(&w, REGISTER, body), 200);
        struct instance *one = only(&w, "web");
        if (strncmp(one->desc->id, rows[i].id, strlen(rows[i].id)) != 0)
            fail_msg("%s: %s", rows[i].service_id, one->desc->id);
        assert_string_equal(http_service_id(one, text), rows[i].service_id);
        assert_string_equal(http_check_id(one, 0, text), rows[i].check_id);
        assert_ptr_equal(http_ids_service(w.server.ids, rows[i].service_id), one);
        assert_ptr_equal(http_ids_check(w.server.ids, rows[i].check_id, &check), one);
        assert_int_equal(http_ask(&w, REGISTER, body), 200); /* An identical registration is only a renewal. */
        assert_ptr_equal(only(&w, "web"), one);
        http_world_fini(&w);
    }
}

static void an_id_moves_to_another_service(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    assert_int_equal(http_ask(&w, REGISTER, "{\"Name\":\"web\",\"ID\":\"x\",\"Port\":80}"), 200);
    assert_int_equal(http_ask(&w, REGISTER, "{\"Name\":\"WEB\",\"ID\":\"x\",\"Port\":81}"), 200);
    assert_int_equal(only(&w, "web")->desc->port, 81);
    assert_int_equal(http_ask(&w, REGISTER, "{\"Name\":\"api\",\"ID\":\"x\",\"Port\":80}"), 200);
    assert_int_equal(only(&w, "api")->desc->port, 80);
    assert_null(registry_service(w.registry, "web"));
    http_world_fini(&w);
}

/* All services of an external node are indexed under the node's name, and their leases expire in registration order.
 * Removing them in that order must not take quadratic time. */
static void a_node_with_very_many_services_goes_quickly(void **state)
{
    static struct instance many[50000];
    size_t n = sizeof(many) / sizeof(many[0]);
    struct http_world w;
    http_world_init(&w, NULL);
    assert_int_equal(
        http_ask(&w, "PUT /v1/catalog/register",
                 "{\"Node\":\"ext\",\"Address\":\"10.0.0.9\",\"Service\":{\"Service\":\"db\",\"Port\":1}}"),
        200);
    struct instance *first = only(&w, "db");
    clock_t began = clock(); /* Measure CPU time, because the machine may be busy. */
    for (size_t i = 0; i < n; i++) {
        many[i].desc = first->desc;
        http_ids_change(w.server.ids, &(struct effect){.u.change = {.instance = &many[i], .new_desc = first->desc}});
    }
    assert_ptr_equal(http_ids_of_node(w.server.ids, "ext"), &many[n - 1]);
    for (size_t i = 0; i < n; i++) {
        const struct effect gone = {.u.change = {.instance = &many[i], .old_desc = first->desc, .gone = true}};
        http_ids_change(w.server.ids, &gone);
    }
    assert_true(clock() - began < 5 * CLOCKS_PER_SEC); /* Typically 50 ms; the limit catches quadratic behaviour. */
    assert_ptr_equal(http_ids_of_node(w.server.ids, "ext"), first);
    http_world_fini(&w);
}

static void checks_come_and_go_and_keep_their_names(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    assert_int_equal(
        http_ask(&w, REGISTER,
                 "{\"Name\":\"web\",\"ID\":\"w\",\"Address\":\"10.0.0.5\",\"Port\":80,\"Checks\":[{\"TTL\":\"9s\"},{"
                 "\"TTL\":\"9s\"},"
                 "{\"CheckID\":\"mine\",\"Name\":\"My check\",\"TCP\":\"10.0.0.5:80\",\"Interval\":\"10s\"}]}"),
        200);
    assert_int_equal(
        http_ask(&w, "PUT /v1/agent/check/register",
                 "{\"Name\":\"third\",\"ServiceID\":\"w\",\"HTTP\":\"http://10.0.0.5/\",\"Interval\":\"1m30s\"}"),
        200);
    assert_int_equal(http_ask(&w, "GET /v1/health/checks/web", ""), 200);
    has(&w, "\"CheckID\":\"service:w:1\"");
    has(&w, "\"CheckID\":\"mine\",\"Name\":\"My check\"");
    has(&w, "\"CheckID\":\"third\",\"Name\":\"third\"");
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/deregister/service:w:1", ""), 200);
    assert_int_equal(http_ask(&w, "GET /v1/agent/checks", ""), 200);
    lacks(&w, "service:w:1\"");
    has(&w, "\"mine\":{");
    has(&w, "\"service:w:2\":{"); /* The check keeps its ID although it is now the first one. */
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/mine", ""), 500);
    http_world_fini(&w);
}

static void a_region_is_consuls_locality(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    assert_int_equal(
        http_ask(&w, REGISTER,
                 "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Locality\":{\"Region\":\"EU\",\"Zone\":\"EU-1\"}}"),
        200);
    assert_int_equal(
        http_ask(&w, "PUT /v1/agent/check/register", "{\"Name\":\"c\",\"ServiceID\":\"w\",\"TTL\":\"9s\"}"), 200);
    assert_string_equal(attribute_text(only(&w, "web")->desc, ATTRIBUTE_REGION),
                        "eu"); /* Adding a check preserves the region. */
    assert_int_equal(http_ask(&w, "GET /v1/agent/service/w", ""), 200);
    has(&w, "\"Locality\":{\"Region\":\"eu\"}");
    assert_int_equal(
        http_ask(&w, REGISTER, "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Locality\":{\"Region\":\"\"}}"), 200);
    assert_null(attribute_text(only(&w, "web")->desc, ATTRIBUTE_REGION));
    assert_int_equal(http_ask(&w, REGISTER, "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Locality\":\"EU\"}"), 400);
    has(&w, "Locality: expected {\"region\": \"NAME\"}");
    http_world_fini(&w);
}

static void the_catalog_ends_what_it_is_told_to(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    assert_int_equal(http_ask(&w, REGISTER, "{\"Name\":\"web\",\"ID\":\"x\",\"Port\":80}"), 200);
    static const char *const nodes[] = {
        "{\"Node\":\"a\",\"Address\":\"10.0.0.1\",\"Service\":{\"Service\":\"web\",\"ID\":\"x\"}}",
        "{\"Node\":\"b\",\"Address\":\"10.0.0.2\",\"Service\":{\"Service\":\"web\",\"ID\":\"x\"}}"};
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(http_ask(&w, "PUT /v1/catalog/register", nodes[i]), 200);
    assert_int_equal(registry_service(w.registry, "web")->n_registered, 3); /* Service IDs are scoped per node. */
    assert_int_equal(http_ask(&w, "PUT /v1/catalog/register", nodes[0]), 200);
    assert_int_equal(registry_service(w.registry, "web")->n_registered, 3);
    assert_int_equal(http_ask(&w, "PUT /v1/catalog/deregister", "{\"Node\":\"a\",\"CheckID\":\"service:x\"}"), 400);
    assert_int_equal(http_ask(&w, "PUT /v1/catalog/deregister", "{\"Node\":\"c\",\"ServiceID\":\"x\"}"), 200);
    assert_int_equal(registry_service(w.registry, "web")->n_registered, 3);
    assert_int_equal(http_ask(&w, "PUT /v1/catalog/deregister", "{\"Node\":\"a\",\"ServiceID\":\"x\"}"), 200);
    assert_int_equal(http_ask(&w, "GET /v1/catalog/service/web", ""), 200);
    lacks(&w, "\"Node\":\"a\"");
    has(&w, "\"Node\":\"b\"");
    has(&w, "\"Node\":\"n1\"");
    http_world_fini(&w);
}

/* A request body of the maximum size can hold 40,000 checks. */
static void many_checks_are_refused_at_once(void **state)
{
    struct http_world w;
    struct buf body;
    http_world_init(&w, NULL);
    buf_init(&body, 0);
    buf_puts(&body, "{\"Name\":\"web\",\"Port\":80,\"Checks\":[{\"TTL\":\"1s\"}");
    for (unsigned i = 1; i < 40000; i++)
        buf_puts(&body, ",{\"TTL\":\"1s\"}");
    buf_puts(&body, "]}");
    alarm(20); /* Abort on regression: this request once took hours. */
    assert_int_equal(http_ask(&w, REGISTER, buf_cstr(&body)), 400);
    alarm(0);
    has(&w, "more than 64 checks");
    buf_fini(&body);
    http_world_fini(&w);
}

/* The rollcall protocol or a service file can set consul-check-N metadata for checks that do not exist. */
static void metadata_name_checks_that_are_not_there(void **state)
{
    static const struct meta meta[] = {
        {"consul-check-0", "none"}, {"consul-check-1", "one"}, {"consul-check-2", "two"}};
    static const char *const checks[] = {"ttl 9s"};
    struct description_input in = {
        .address = "10.0.0.5", .port = "80", .meta = meta, .n_meta = 3, .checks = checks, .n_checks = 1};
    struct http_world w;
    struct event ev = {.type = EVENT_REGISTER, .service = "web"};
    struct err e;
    http_world_init(&w, NULL);
    assert_int_equal(description_new(&in, &w.options.limits, &ev.u.reg.desc, &e), 0);
    ev.id = ev.u.reg.desc->id;
    core_event(w.core, &ev, &w.time);
    http_event_release(&ev);
    http_advance(&w, 100);
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/none", ""), 500);
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/two", ""), 500);
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/one", ""), 200);
    http_world_fini(&w);
}

static void silence_and_removal_are_consuls(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    assert_int_equal(
        http_ask(&w, REGISTER,
                 "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Check\":{\"TTL\":\"10s\",\"Status\":\"passing\","
                 "\"DeregisterCriticalServiceAfter\":\"1m\"}}"),
        200);
    assert_int_equal(only(&w, "web")->state, STATE_PASSING);
    http_advance(&w, 9000);
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/warn/service:w?note=slow", ""), 200);
    assert_int_equal(only(&w, "web")->state, STATE_WARNING);
    http_advance(&w, 11000);
    assert_int_equal(only(&w, "web")->state, STATE_CRITICAL);
    http_advance(&w, 58000);
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/service:w", ""), 200);
    http_advance(&w, 71000);
    assert_null(registry_service(w.registry, "web"));
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/service:w", ""), 500);
    http_world_fini(&w);
}

static void a_query_waits_for_its_time_and_no_longer(void **state)
{
    struct http_world w;
    char line[100];
    http_world_init(&w, NULL);
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web", ""), 200);
    snprintf(line, sizeof(line), "GET /v1/health/service/web?index=%s&wait=16s", http_header(&w, "X-Consul-Index"));
    uint64_t begin_ms = w.time.now_ms;
    assert_int_equal(http_ask(&w, line, ""), 200);
    assert_in_range(w.time.now_ms - begin_ms, 16000, 17000); /* Jitter adds up to 1/16 of the wait time. */
    begin_ms = w.time.now_ms;
    /* Neither a future index nor an outdated one blocks. */
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web?index=999999&wait=10s", ""), 200);
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web?index=1&wait=10s", ""), 200);
    assert_int_equal(w.time.now_ms, begin_ms);
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web?index=x", ""), 400);
    http_world_fini(&w);
}

static void tokens_hide_what_they_may_not_read(void **state)
{
    struct http_world w;
    http_world_init(&w, "root 12345678 write=*\nall - read=web\n");
    assert_int_equal(http_ask_as(&w, "12345678", REGISTER, "{\"Name\":\"web\",\"ID\":\"a\",\"Port\":80}"), 200);
    assert_int_equal(http_ask_as(&w, "12345678", REGISTER, "{\"Name\":\"db\",\"ID\":\"b\",\"Port\":80}"), 200);
    static const char *const lists[] = {"GET /v1/agent/services",   "GET /v1/agent/checks",
                                        "GET /v1/catalog/services", "GET /v1/health/state/any",
                                        "GET /v1/catalog/node/n1",  "GET /v1/health/node/n1"};
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        assert_int_equal(http_ask(&w, lists[i], ""), 200);
        lacks(&w, "db");
    }
    static const char *const secrets[] = {"GET /v1/agent/service/b",
                                          "GET /v1/health/service/db",
                                          "GET /v1/catalog/service/db",
                                          "GET /v1/health/checks/db",
                                          "GET /v1/agent/health/service/id/b",
                                          "GET /v1/agent/health/service/name/db",
                                          "PUT /v1/agent/service/deregister/b",
                                          "PUT /v1/agent/service/maintenance/b?enable=true"};
    for (size_t i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++)
        assert_int_equal(http_ask(&w, secrets[i], ""), 403);
    assert_int_equal(http_ask_as(&w, "wrong-one", "GET /v1/agent/services", ""), 403);
    http_world_fini(&w);
}

static void the_history_is_for_who_may_read_the_service(void **state)
{
    struct http_world w;
    http_world_init(&w, "root 12345678 write=*\nall - read=web\n");
    static const char *const calls[][2] = {
        {REGISTER, "{\"Name\":\"web\",\"ID\":\"a\",\"Port\":80,\"Check\":{\"TTL\":\"1h\"}}"},
        {REGISTER, "{\"Name\":\"db\",\"ID\":\"b\",\"Port\":80,\"Check\":{\"TTL\":\"1h\"}}"},
        {"PUT /v1/agent/check/pass/service:a", ""},
        {"PUT /v1/agent/check/fail/service:a?note=disk", ""},
        {"PUT /v1/agent/check/fail/service:b", ""},
    };
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++)
        assert_int_equal(http_ask_as(&w, "12345678", calls[i][0], calls[i][1]), 200);
    assert_int_equal(http_ask_as(&w, "12345678", "GET /v1/history", ""), 200);
    has(&w, "\"service\":\"db\"");
    assert_int_equal(http_ask(&w, "GET /v1/history", ""), 200);
    has(&w, "\"event\":\"critical\",\"service\":\"web\",\"id\":\"a\",\"reason\":\"ttl 1h: disk\"");
    lacks(&w, "db");
    assert_int_equal(http_ask(&w, "GET /v1/history?service=WEB&count=1", ""), 200);
    has(&w, "[{\"severity\":\"critical\",\"event\":\"service_down\",\"service\":\"web\",\"id\":null,");
    lacks(&w, "disk");
    assert_int_equal(http_ask(&w, "GET /v1/history?count=x", ""), 400);
    assert_int_equal(http_ask(&w, "GET /v1/history?service=a.b", ""), 400);
    http_world_fini(&w);
}

static void an_id_cannot_be_taken_from_a_service_of_others(void **state)
{
    struct http_world w;
    http_world_init(&w, "root 12345678 write=*\nci 87654321 write=api\n");
    static const char db[] = "{\"Name\":\"db\",\"ID\":\"x\",\"Port\":80,\"Check\":{\"TTL\":\"9s\"}}",
                      api[] = "{\"Name\":\"api\",\"ID\":\"x\",\"Port\":80,\"Check\":{\"TTL\":\"9s\"}}";
    assert_int_equal(http_ask_as(&w, "12345678", REGISTER, db), 200);
    assert_int_equal(http_ask_as(&w, "87654321", REGISTER, api), 403);
    assert_int_equal(http_ask_as(&w, "87654321", REGISTER,
                                 "{\"Name\":\"api\",\"Check\":{\"TTL\":\"9s\",\"CheckID\":\"service:x\"}}"),
                     403);
    assert_null(registry_service(w.registry, "api"));
    assert_int_equal(http_ask_as(&w, "12345678", "PUT /v1/agent/check/pass/service:x", ""), 200);
    assert_int_equal(only(&w, "db")->state, STATE_PASSING);
    assert_int_equal(http_ask_as(&w, "12345678", "PUT /v1/agent/service/deregister/x", ""), 200);
    assert_int_equal(http_ask_as(&w, "87654321", REGISTER, api), 200);
    http_world_fini(&w);
}

static void register_at(struct http_world *w, unsigned port, unsigned priority)
{
    char texts[2][8];
    snprintf(texts[0], sizeof(texts[0]), "%u", port);
    snprintf(texts[1], sizeof(texts[1]), "%u", priority);
    struct description_input in = {.address = "10.0.0.5", .port = texts[0], .lease_ms = 9000, .priority = texts[1]};
    struct event ev = {.type = EVENT_REGISTER, .service = "web"};
    assert_int_equal(description_new(&in, &w->options.limits, &ev.u.reg.desc, NULL), 0);
    core_event(w->core, &ev, &w->time);
    if (core_is_full(w->core))
        http_advance(w, 1);
    description_unref(ev.u.reg.desc);
}

static void envoy_gets_very_many_priorities_quickly(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    for (unsigned i = 20000; i > 0; i--)
        register_at(&w, i, 3 * i);
    http_advance(&w, 1);
    clock_t began = clock(); /* Measure CPU time, because the machine may be busy. */
    assert_int_equal(http_ask(&w, "POST /v3/discovery:endpoints", "{\"resource_names\":[\"web\"]}"), 200);
    assert_true(clock() - began < CLOCKS_PER_SEC); /* Typically 20 ms; the limit catches quadratic behaviour. */
    has(&w, "\"port_value\":1}");
    has(&w, "{\"priority\":1,\"lb_endpoints\":[{\"endpoint\":{\"address\":{\"socket_address\":{\"address\":\"10.0.0."
            "5\",\"port_value\":2}");
    http_world_fini(&w);
}

static void a_filter_that_nothing_fits_leaves_time_to_others(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    for (unsigned i = 1; i <= 2000; i++)
        register_at(&w, i, 0);
    http_advance(&w, 1);
    assert_int_equal(http_ask(&w, "GET /v1/agent/services?filter=Service==nobody", ""), 200);
    assert_string_equal(w.text, "{}");
    assert_true(w.n_pieces > 5);
    http_world_fini(&w);
}

static void a_reply_is_shared_until_something_changes(void **state)
{
    struct http_world w;
    http_world_init(&w, NULL);
    assert_int_equal(http_ask(&w, REGISTER, "{\"Name\":\"web\",\"ID\":\"w\",\"Port\":80,\"Check\":{\"TTL\":\"10s\"}}"),
                     200);
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/service:w?note=one", ""), 200);
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web", ""), 200);
    const struct http_reply *first = w.reply;
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web?wait=5s&index=1", ""), 200);
    assert_ptr_equal(w.reply, first);
    /* Changing only the output creates no new revision, but must invalidate the cached response. */
    assert_int_equal(http_ask(&w, "PUT /v1/agent/check/pass/service:w?note=two", ""), 200);
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web", ""), 200);
    has(&w, "\"Output\":\"two\"");
    assert_int_equal(http_ask(&w, "GET /v1/health/service/web?tag=x", ""), 200);
    assert_string_equal(w.text, "[]");
    http_world_fini(&w);
}

/* Fails each allocation in turn. The request may get an error or no response, but nothing leaks and a retry
 * succeeds. */
static void no_memory(void **state)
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
    for (unsigned n = 0, reached = 1; reached > 0; n++) {
        struct http_world w;
        http_world_init(&w, NULL);
        reached = 0;
        for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++) {
            heap_fail_at(n);
            int status = http_ask(&w, requests[i][0], requests[i][1]);
            bool has_failed = heap_reset();
            reached += has_failed;
            if (!has_failed || (status != 0 && status != 500 && status != 400 && status != 503))
                assert_int_equal(status, 200);
            if (http_ask(&w, requests[i][0], requests[i][1]) != 200)
                fail_msg("%s after allocation %u failed: %s", requests[i][0], n, w.text);
        }
        http_world_fini(&w);
        assert_int_equal(heap_live(), live);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ids_round_trip),
        cmocka_unit_test(a_node_with_very_many_services_goes_quickly),
        cmocka_unit_test(an_id_moves_to_another_service),
        cmocka_unit_test(checks_come_and_go_and_keep_their_names),
        cmocka_unit_test(a_region_is_consuls_locality),
        cmocka_unit_test(the_catalog_ends_what_it_is_told_to),
        cmocka_unit_test(many_checks_are_refused_at_once),
        cmocka_unit_test(metadata_name_checks_that_are_not_there),
        cmocka_unit_test(silence_and_removal_are_consuls),
        cmocka_unit_test(a_query_waits_for_its_time_and_no_longer),
        cmocka_unit_test(tokens_hide_what_they_may_not_read),
        cmocka_unit_test(the_history_is_for_who_may_read_the_service),
        cmocka_unit_test(an_id_cannot_be_taken_from_a_service_of_others),
        cmocka_unit_test(envoy_gets_very_many_priorities_quickly),
        cmocka_unit_test(a_filter_that_nothing_fits_leaves_time_to_others),
        cmocka_unit_test(a_reply_is_shared_until_something_changes),
        cmocka_unit_test(no_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
