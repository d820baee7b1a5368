/* Tests the contents of HTTP responses: errors, the objects that the native API shares with the rollcall protocol, and
 * Consul's view of checks. Requests and expectations write ' for " to keep the JSON readable. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/render/render.h"
#include "base/array.h"
#include "base/json.h"
#include "base/text/cstr.h"
#include "control/notify/notify.h"
#include "nameserver/publish/virtual.h"
#include "tests/lib/c/http_fixture.h"

#define TEXT_MAX 1024
#define REGISTER "PUT /v1/agent/service/register"
#define WRITER   "87654321"
#define ROOT     "12345678"

static struct http_fixture f;
static const char *token;

/* ── helpers ── */

static int setup(void **state)
{
    http_fixture_init(&f, "root " ROOT " admin\nci " WRITER " write=web\n");
    token = ROOT;
    return 0;
}

static int teardown(void **state)
{
    http_fixture_fini(&f);
    return 0;
}

static const char *requote(const char *text, char out[TEXT_MAX])
{
    snprintf(out, TEXT_MAX, "%s", text);
    for (char *quote = out; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return out;
}

static void assert_has(const char *text, const char *part)
{
    char quoted[TEXT_MAX];
    if (strstr(text, requote(part, quoted)) == NULL)
        fail_msg("no %s in %s", quoted, text);
}

static void put(const char *line, const char *body)
{
    char quoted[TEXT_MAX];
    if (http_fetch_as(&f, token, line, requote(body, quoted)) != 200)
        fail_msg("%s: %s", line, f.text);
}

/* Sends a request without a body. The response must have the status and contain `part`. */
static void expect(const char *line, int status, const char *part)
{
    int actual = http_fetch_as(&f, token, line, "");
    if (actual != status)
        fail_msg("%s: %d %s", line, actual, f.text);
    assert_has(f.text, part);
}

static struct instance *register_web(void)
{
    put(REGISTER, "{'Name':'web','ID':'a','Address':'10.0.0.5','Port':80,'Tags':['v1','taken'],"
                  "'Check':{'TTL':'1h','Name':'disk','Notes':'see wiki','Status':'passing'}}");
    return registry_find(f.registry, "web", "a");
}

/* ── errors ── */

static void invalid_requests_are_explained(void **state)
{
    expect("GET /v1/nothing", 404, "Invalid URL path: not a recognized HTTP API endpoint");
    expect("GET /nothing", 404, "Invalid URL path: HTTP API paths start with /v1/");
    expect("GET /v1/services/a%zz", 400, "the path has a % that is not followed by two hexadecimal digits");
    expect("GET /v1/health/service/web?filter=(", 400, "");
    expect("GET /v1/health/service/web?index=x", 400, "Invalid index");
    expect("GET /v1/health/service/web?wait=x", 400, "Invalid wait time");
    expect("GET /v1/health/service/web?passing=x", 400, "Invalid value for ?passing");
    expect("GET /v1/health/service/web?max_stale=x", 400, "Invalid max_stale value 'x'");
    expect("GET /v1/health/service/web?consistent&stale", 400, "Cannot specify ?stale with ?consistent");
    expect("PUT /v1/hosts/10.0.0.5?drain=maybe", 400, "expected drain=yes or drain=no");
    expect("DELETE /v1/alerts/web?instance=a", 400, "unknown or repeated parameter: expected one of id");
}

static void empty_parameters_have_their_defaults(void **state)
{
    expect("GET /v1/health/service/web?index=&wait=&passing=&max_stale=&dc=&ns=&partition=&filter=", 200, "[]");
    expect("GET /v1/health/service/web?index=1.79e+15&max_stale=5s&passing=false", 200, "[]");
}

static void other_catalogs_are_refused(void **state)
{
    expect("GET /v1/catalog/services?ns=team", 400, "ns 'team' is not supported");
    expect("GET /v1/catalog/services?segment=a", 400, "segment 'a' is not supported");
    expect("GET /v1/catalog/services?dc=dc2", 500, "No path to datacenter 'dc2'");
    expect("GET /v1/catalog/services?datacenter=dc2", 500, "No path to datacenter 'dc2'");
    expect("GET /v1/catalog/services?dc=dc1&datacenter=dc2", 200, "{}");
    expect("GET /v1/agent/services?dc=dc2", 200, "{}");
    expect("GET /v1/catalog/datacenters?dc=dc2", 200, "['dc1']");
}

static void allowed_methods_are_listed(void **state)
{
    expect("OPTIONS /v1/instances/web/a", 200, "");
    assert_string_equal(http_header(&f, "Allow"), "DELETE,OPTIONS,PUT");
    expect("POST /v1/services", 405, "not allowed");
    assert_string_equal(http_header(&f, "Allow"), "GET,OPTIONS");
}

static void joining_node_reports_only_its_status(void **state)
{
    static const bool is_joining = true;
    f.server.app.is_joining = &is_joining;
    expect("GET /v1/agent/services", 503, "has not loaded the registry");
    expect("GET /v1/status/leader", 200, "");
    expect("GET /healthz", 200, "");
    token = "not-loaded-yet";
    expect("GET /v1/services/db", 503, "has not loaded the registry");
}

static void foreign_host_names_get_no_service_data(void **state)
{
    struct dns_name allowed;
    assert_int_equal(dns_name_parse("corp.example", &allowed, NULL), 0);
    f.server.names[1] = (struct http_names){&allowed, 1};
    token = NULL;
    f.host = "rollcall.corp.example.:8500";
    expect("GET /v1/services", 200, "[]");
    f.host = "attacker.example";
    expect("GET /v1/services", 421, "host attacker.example rejected to prevent DNS rebinding");
    expect("GET /healthz", 200, "");
    expect("GET /v1/status/leader", 200, "");
    assert_int_not_equal(http_fetch(&f, "GET /metrics", ""), 421);
}

static void foreign_pages_cannot_write(void **state)
{
    f.server.tokens = NULL;
    token = NULL;
    f.origin = "http://attacker.example";
    expect("DELETE /v1/instances/web/a", 403, "a write from a browser requires a token");
    f.origin = "null";
    expect("DELETE /v1/instances/web/a", 403, "a write from a browser requires a token");
    f.origin = "https://proxy.example";
    expect("DELETE /v1/instances/web/a", 200, "{'removed':false}");
}

/* ── the native API ── */

static void removal_reports_whether_anything_matched(void **state)
{
    register_web();
    expect("DELETE /v1/instances/web/a", 200, "{'removed':true}");
    expect("DELETE /v1/instances/web/a", 200, "{'removed':false}");
    expect("DELETE /v1/alerts/web", 503, "alerts are not available");
}

static void ignore_save(void *arg, const char *key, const void *value, size_t len)
{
}

static void silences_and_dismissals_need_the_right_to_write(void **state)
{
    const struct notify_callbacks callbacks = {.save = ignore_save};
    f.server.notify = notify_new(&callbacks, f.alert_events, "test");
    expect("PUT /v1/silences/web?duration=soon", 400, "soon");
    expect("PUT /v1/silences/web?duration=2h&note=move", 200, "'note':'move'");
    expect("DELETE /v1/alerts/web", 200, "{'removed':false}");
    expect("DELETE /v1/alerts/a:b", 400, "a:b");
    token = NULL;
    expect("PUT /v1/silences/web?duration=0", 403, "Permission denied");
    expect("DELETE /v1/alerts/web", 403, "Permission denied");
    notify_free(f.server.notify);
}

static void instance_shows_its_membership(void **state)
{
    register_web();
    expect("GET /v1/services/web", 200,
           "'served':true,'reason':'passing','grade':'up',"
           "'srv_weight':1,'records':{'':['A','SRV'],");
    assert_null(strstr(f.text, "\"failure\""));
    assert_null(strstr(f.text, "\"cause\""));
    assert_null(strstr(f.text, "\"stopping\""));
    put("PUT /v1/instances/web/a?drain=yes", "");
    expect("GET /v1/services/web", 200, "'served':false,'reason':'draining','reason_text':'");
    assert_has(f.text, "'draining':true");
    assert_null(strstr(f.text, "\"stopping\""));
}

static void instance_shows_the_kind_of_failure_and_that_it_is_stopping(void **state)
{
    struct instance *i = register_web();
    put("PUT /v1/instances/web/a?drain=yes", "");
    i->drains = DRAIN_STOPPING;
    i->checks->states[0].kind = FAILURE_REFUSED;
    expect("GET /v1/services/web", 200, "'stopping':true");
    assert_has(f.text, "'failure':'refused'");
}

static void invalid_dns_queries_are_explained(void **state)
{
    expect("GET /v1/query?name=web", 503, "this server does not serve DNS");
    f.server.reader = (struct answer_reader *)&f; /* An invalid query does not reach it. */
    expect("GET /v1/query", 400, "missing name parameter");
    expect("GET /v1/query?name=", 400, "missing name parameter");
    expect("GET /v1/query?name=a..b", 400, "label");
    expect("GET /v1/query?name=web&type=AA", 400, "unknown record type 'AA'");
}

static void only_writers_see_the_body_in_a_check_output(void **state)
{
    struct instance *i = register_web();
    put("PUT /v1/agent/check/fail/service:a?note=status 500: secret", "");
    i->checks->states[0].public_len = strlen("status");
    expect("GET /v1/services/web", 200, "'output':'status 500: secret'");
    assert_has(f.text, "'cause':'ttl 1h initial=passing: status 500: secret'");
    expect("GET /v1/health/checks/web", 200, "'Output':'status 500: secret'");
    token = NULL;
    expect("GET /v1/services/web", 200, "'output':'status'");
    expect("GET /v1/health/checks/web", 200, "'Output':'status'");
}

static void service_shows_silence_only_if_it_has_it(void **state)
{
    struct instance *i = register_web();
    expect("GET /v1/services", 200, "'name':'web'");
    assert_null(strstr(f.text, "\"silent\""));
    i->service->n_silent = 1;
    expect("GET /v1/services", 200, "'silent':1,");
    i->service->n_silent = 0;
}

static void virtual_address_lists_its_targets(void **state)
{
    const struct config_virtual v = {.name = "virtual.web", .service = "web", .at.port = 80};
    const struct render_context context = {.registry = f.registry, .publisher = f.publisher};
    register_web();
    struct buf text = {0};
    struct json j = json_begin(&text, false);
    struct writer w = writer_json(&j);
    render_virtual(&w, &context, &v, NULL, 0);
    assert_has(buf_cstr(&text), "'targets':[{'address':'10.0.0.5:80'");
    buf_fini(&text);
}

/* Node b has left. Node c has a slow clock and other settings. */
static bool report_node(const struct node_list *list, const struct node_info *node, struct node_report *out)
{
    *out = (struct node_report){.address = "10.0.0.1:5380", .digest = ""};
    if (strcmp(node->name, "a") == 0)
        out->clock_skew_s = 9;
    if (strcmp(node->name, "c") == 0) {
        out->clock_skew_s = -7;
        out->digest = "[service db]\t00000001\n[service web]\t00000002\n";
    }
    return strcmp(node->name, "b") != 0;
}

static void nodes_are_sorted_and_show_their_differences(void **state)
{
    static const struct node_info all[] = {
        {.name = "c", .next = &all[1]}, {.name = "a", .next = &all[2]}, {.name = "b", .next = &all[3]}, {.name = "d"}};
    static const struct node_list nodes = {.self = all, .report = report_node};
    struct access_client reader = {.is_local = true};
    access_login(&reader, f.tokens, NULL);
    struct json j = json_begin(&f.body, false);
    struct writer w = writer_json(&j);
    render_nodes(&w, NULL, &(struct render_context){.nodes = &nodes, .client = &reader});
    const char *text = buf_cstr(&f.body);
    assert_has(text, "[{'name':'a',");
    assert_has(text,
               "'clock_ahead_seconds':9,'clock_behind_seconds':0,'differences':[],'differs_from':null},{'name':'c',");
    assert_has(text, "'clock_ahead_seconds':0,'clock_behind_seconds':7,'differences':['[service "
                     "*]'],'differs_from':'a'},{'name':'d',");
}

/* ── Consul's view ── */

static void drain_is_a_maintenance_check(void **state)
{
    register_web();
    expect("GET /v1/health/checks/web", 200, "'Name':'disk','Status':'passing','Notes':'see wiki'");
    assert_null(strstr(f.text, "critical"));
    put("PUT /v1/agent/check/fail/service:a", "");
    put("PUT /v1/instances/web/a?drain=yes", "");
    token = NULL;
    expect("GET /v1/health/checks/web", 200, "'CheckID':'_service_maintenance:a'");
    assert_has(f.text, "no reason was provided.','Output':'draining'");
}

static void host_drain_is_a_maintenance_check_with_its_reason(void **state)
{
    register_web();
    put("PUT /v1/agent/check/fail/service:a", "");
    put("PUT /v1/hosts/10.0.0.5?drain=yes&reason=kernel", "");
    expect("GET /v1/health/checks/web", 200, "'Name':'Service Maintenance Mode','Status':'critical','Notes':'kernel'");
}

static void catalog_check_keeps_its_stored_output(void **state)
{
    put("PUT /v1/catalog/register", "{'Node':'ext','Address':'10.0.0.9','Service':{'Service':'db','Port':1},"
                                    "'Check':{'CheckID':'c','ServiceID':'db','Status':'critical','Output':'full'}}");
    expect("GET /v1/health/checks/db", 200, "'Status':'critical','Notes':'','Output':'full'");
}

/* Only the node that runs a check has its state. */
static void check_of_another_node_shows_the_cause_of_the_failure(void **state)
{
    struct instance *i = register_web();
    struct instance_checks *checks = i->checks;
    put("PUT /v1/agent/check/fail/service:a?note=full", "");
    i->checks = NULL;
    expect("GET /v1/health/checks/web", 200, "'Output':'ttl 1h initial=passing: full'");
    i->checks = checks;
}

/* Registers the instance a of web at 10.0.0.5:80 without the HTTP API. */
static void register_natively(const char *check)
{
    struct spec_input in = {.id = "a", .address = "10.0.0.5", .port = "80", .checks = &check, .n_checks = 1};
    struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = "a"};
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
    core_event(f.core, &ev, &f.time);
    http_event_release(&ev);
    http_advance(&f, 100);
}

#define WEB_AT(port) "{\"Name\":\"web\",\"ID\":\"web:a\",\"Address\":\"10.0.0.5\",\"Port\":" #port "}"

static void inherited_secrets_cannot_be_sent_to_another_port(void **state)
{
    register_natively("http:///health interval=5s header=\"Authorization: secret\"");
    assert_int_equal(http_fetch_as(&f, WRITER, REGISTER, WEB_AT(81)), 400);
    assert_has(f.text, "check 1 has secrets");
    assert_int_equal(http_fetch_as(&f, WRITER, REGISTER, WEB_AT(80)), 200);
    register_natively("http://:90/health interval=5s header=\"Authorization: secret\"");
    assert_int_equal(http_fetch_as(&f, WRITER, REGISTER, WEB_AT(81)), 200);
}

static void removed_check_takes_its_description_along(void **state)
{
    register_web();
    put("PUT /v1/agent/check/deregister/service:a", "");
    expect("GET /v1/services/web", 200, "'checks':[]");
    assert_null(strstr(f.text, "see wiki"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(invalid_requests_are_explained),
        TEST(empty_parameters_have_their_defaults),
        TEST(other_catalogs_are_refused),
        TEST(allowed_methods_are_listed),
        TEST(joining_node_reports_only_its_status),
        TEST(foreign_host_names_get_no_service_data),
        TEST(foreign_pages_cannot_write),
        TEST(removal_reports_whether_anything_matched),
        TEST(silences_and_dismissals_need_the_right_to_write),
        TEST(instance_shows_its_membership),
        TEST(instance_shows_the_kind_of_failure_and_that_it_is_stopping),
        TEST(invalid_dns_queries_are_explained),
        TEST(only_writers_see_the_body_in_a_check_output),
        TEST(service_shows_silence_only_if_it_has_it),
        TEST(virtual_address_lists_its_targets),
        TEST(nodes_are_sorted_and_show_their_differences),
        TEST(drain_is_a_maintenance_check),
        TEST(host_drain_is_a_maintenance_check_with_its_reason),
        TEST(catalog_check_keeps_its_stored_output),
        TEST(check_of_another_node_shows_the_cause_of_the_failure),
        TEST(inherited_secrets_cannot_be_sent_to_another_port),
        TEST(removed_check_takes_its_description_along),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
