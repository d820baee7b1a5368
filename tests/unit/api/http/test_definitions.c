/* A service definition means the same in a service file and over HTTP, apart from the differences that
 * rollcall-http(7) lists. The tables write ' for " to keep the JSON readable. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "api/http/consul/ids.h"
#include "control/servicefile/file.h"
#include "tests/lib/c/http_fixture.h"

#define TEXT_MAX       1024
#define SERVICE        "{'Name':'web','Address':'10.0.0.5','Port':80,%s}"
#define CHECK(members) "'Check':{" members "}"
#define PROBE(members) CHECK("'Interval':'5s'," members)

static const char *requote(char *text)
{
    for (char *quote = text; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return text;
}

/* Writes the attributes that differ from their defaults, without the metadata that stores Consul's IDs. */
static void summarize(const struct instance_spec *d, char out[TEXT_MAX])
{
    size_t len = 0;
    out[0] = '\0';
    ATTRIBUTE_FOREACH (id)
        for (size_t i = 0; i < attribute_count(d, id); i++) {
            struct attribute_item item;
            attribute_get(d, id, i, &item);
            bool is_default =
                attribute_table[id].type == ATTR_NUMBER && attribute_number(d, id) == attribute_table[id].fallback;
            if (is_default || (id == ATTRIBUTE_META && http_meta_is_reserved(item.key)))
                continue;
            len += (size_t)snprintf(out + len, TEXT_MAX - len, "%s%s %s%s%s", len > 0 ? ", " : "",
                                    attribute_table[id].keyword, item.key != NULL ? item.key : "",
                                    item.key != NULL ? "=" : "", item.value);
        }
}

/* `expected` is a summary, or '!' followed by a part of the error message. */
static void expect(const char *input, const struct instance_spec *d, const char *error, const char *expected)
{
    char summary[TEXT_MAX];
    if (d != NULL)
        summarize(d, summary);
    if (d != NULL ? strcmp(summary, expected) != 0 : expected[0] != '!' || strstr(error, expected + 1) == NULL)
        fail_msg("%s\nexpected: %s\ngot: %s", input, expected, d != NULL ? summary : error);
}

static void expect_from_file(const char *members, const char *expected)
{
    static const struct spec_limits limits = {.tags = 8, .meta = 8, .ports = 8, .checks = 4, .meta_bytes = 512};
    const struct service_file_options options = {.label = "web.json", .limits = &limits};
    char text[TEXT_MAX];
    struct service_file file;
    struct err e;
    int len = snprintf(text, sizeof(text), "{'service':" SERVICE "}", members);
    int rc = service_file_parse(requote(text), (size_t)len, &options, &file, NULL, &e);
    expect(text, rc == 0 ? file.items[0].spec : NULL, e.text, expected);
    service_file_fini(&file);
}

static void expect_from_request(struct http_fixture *f, const char *request, char *body, const char *expected)
{
    int status = http_fetch(f, request, requote(body));
    const struct instance *i = registry_find(f->registry, "web", "10-0-0-5-80");
    expect(body, i != NULL ? i->spec : NULL, f->text, expected);
    assert_int_equal(status, expected[0] == '!' ? 400 : 200);
}

static void expect_from_http(const char *members, const char *expected)
{
    char body[TEXT_MAX];
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    snprintf(body, sizeof(body), SERVICE, members);
    expect_from_request(&f, "PUT /v1/agent/service/register", body, expected);
    http_fixture_fini(&f);
}

static const struct {
    const char *members, *expected;
} common[] = {
    {"'Tags':['a','b'],'Meta':{'k':'v','empty':''}", "TAG a, TAG b, META k=v, META empty="},
    {"'Weights':{'Passing':7,'Warning':1},'Locality':{'Region':'EU','Zone':'a'}", "WEIGHT 7, REGION eu"},
    {"'weight':'7','priority':2,'region':'eu'", "WEIGHT 7, PRIORITY 2, REGION eu"},
    {"'ports':{'dns':'53/udp'},'region_addresses':{'us':'192.0.2.1'}", "PORT dns=53/udp, ADDR us=192.0.2.1"},
    {"'Ports':[{'Name':'http','Port':81,'Default':true}]", "PORT http=81/tcp"},
    {PROBE("'TLSSkipVerify':true,'GRPCUseTLS':true,'GRPC':':9/a'"),
     "CHECK grpcs://:9/a interval=5s insecure=yes mode=consul"},
    {PROBE("'GRPC':':9','TLSSkipVerify':true"), "CHECK grpc://:9 interval=5s mode=consul"},
    {PROBE("'http':'https://h/','tls_skip_verify':true"), "CHECK https://h/ interval=5s insecure=yes mode=consul"},
    {PROBE("'HTTP':'http://h/','Method':'GET','GRPCUseTLS':true"), "CHECK http://h/ interval=5s mode=consul"},
    {PROBE("'TCP':':9','Timeout':'1m30s'"), "CHECK tcp://:9 interval=5s timeout=90s mode=consul"},
    {PROBE("'TCP':':9','FailuresBeforeCritical':'4','SuccessBeforePassing':0"),
     "CHECK tcp://:9 interval=5s fall=4 mode=consul"},
    {CHECK("'TTL':'9s','Timeout':'1s','DeregisterCriticalServiceAfter':'1h'"), "CHECK ttl 9s remove=1h mode=consul"},
    {"'Checks':[{'TTL':'2s'},{'TTL':'3s'}]," CHECK("'TTL':'1s'"), "CHECK ttl 1s, CHECK ttl 2s, CHECK ttl 3s"},

    /* Client libraries send zero values for the fields that the application did not set. */
    {"'ID':'','Kind':'','Tags':null,'Meta':{},'Check':null,'Checks':[],'SocketPath':'','Namespace':'default'", ""},
    {"'Locality':{'Region':'','Zone':''},'EnableTagOverride':false,'Proxy':{'Expose':{}},'Connect':{}", ""},
    {PROBE("'HTTP':'','TCP':':9','GRPC':'','UDP':'','TTL':'0s','Timeout':'','Method':'','Header':{},'Body':'',"
           "'Args':[],'Shell':'','Status':'','TLSServerName':'','TCPUseTLS':false,'FailuresBeforeWarning':0"),
     "CHECK tcp://:9 interval=5s mode=consul"},
    {CHECK("'TTL':'9s','Interval':'0s','SuccessBeforePassing':0,'FailuresBeforeCritical':0"), "CHECK ttl 9s"},

    {"'Namespace':'team'", "!only the"},
    {"'Partition':'team'", "!only the"},
    {"'Colour':'red'", "!unknown key"},
    {"'Checks':[{'TTL':'1s'},{'TTL':'1s'}]", "CHECK ttl 1s, CHECK ttl 1s"},
    {"'Weights':7", "!Weights: expected {"},
    {"'Weight':0", "!from 1 to 65535"},
    {"'Weight':1,'Weights':{'Passing':2}", "!Weights.Passing: the weight is already set"},
    {PROBE("'TCP':':9','TCPUseTLS':true"), "CHECK tls://:9 interval=5s mode=consul"},
    {PROBE("'HTTP':'https://h/','TLSServerName':'x'"), "CHECK https://h/ interval=5s sni=x mode=consul"},
    {PROBE("'TCP':':9','FailuresBeforeWarning':1"), "CHECK tcp://:9 interval=5s warn_after=1 mode=consul"},
    {PROBE("'HTTP':'http://h/','Method':'HEAD'"), "CHECK http://h/ interval=5s method=HEAD mode=consul"},
    {PROBE("'HTTP':'https://h/','TLSSkipVerify':'true'"), "!Check.TLSSkipVerify: expected true or false"},
    {PROBE("'HTTP':'script:backup'"), "!expected http://... or https://..."},
    {PROBE("'TCP':':9 fall=100'"), "!spaces are not allowed"},
    {PROBE("'TCP':':9','FailuresBeforeCritical':4294967298"), "!from 1 to 100"},
    {PROBE("'TCP':':9','TTL':'9s'"), "!Check.TTL: a check must have only one of"},
    {PROBE("'TTL':'9s'"), "!ttl checks"},
    {PROBE("'UDP':':9'"), "CHECK udp://:9 interval=5s mode=consul"},
    {PROBE("'HTTP':'HTTP://h?a b'"), "CHECK http://h/?a%20b interval=5s mode=consul"},
    {PROBE("'HTTP':'http://h','Header':{'B':['1'],'A':['2']}"),
     "CHECK http://h interval=5s header=\"A: 2\" header=\"B: 1\" mode=consul"},
    {PROBE("'HTTP':'http://h','Header':{'A':['1\\r\\nB: 2']}"), "!control characters"},
    {PROBE("'HTTP':'http://h','Header':{'A':'1'}"), "!Check.Header: expected {"},
    {PROBE("'HTTP':'http://h','Method':'GET fall=9'"), "!an HTTP method"},
    {PROBE("'TCP':':9','FailuresBeforeWarning':2"), "!must not exceed"},
    {CHECK("'TTL':'9s','DeregisterCriticalServiceAfter':'3s'"), "CHECK ttl 9s remove=1m mode=consul"},
    {CHECK("'TTL':'9s','DeregisterCriticalServiceAfter':'0s'"), "CHECK ttl 9s"},
    {CHECK("'TTL':'9s','DeregisterCriticalServiceAfter':'1176h'"), "CHECK ttl 9s remove=49d mode=consul"},
    {CHECK("'TTL':'9s','DeregisterCriticalServiceAfter':'1177h'"), "CHECK ttl 9s"},
    {PROBE("'HTTP':'http://h','OutputMaxSize':254"), "CHECK http://h interval=5s excerpt=254 mode=consul"},
    {PROBE("'HTTP':'http://h','OutputMaxSize':255"), "CHECK http://h interval=5s mode=consul"},
    {PROBE("'HTTP':'http://h','OutputMaxSize':4096"), "CHECK http://h interval=5s mode=consul"},
    {PROBE("'HTTP':'http://h','Body':'x','Match':'y'"), "CHECK http://h interval=5s body=x match=y mode=consul"},
    {PROBE("'TCP':':9','Body':'x','Match':'y'"), "CHECK tcp://:9 interval=5s mode=consul"},
    {PROBE("'TCP':':9','TCPUseTLS':true,'Body':'x','Match':'y'"), "CHECK tls://:9 interval=5s mode=consul"},
    {PROBE("'TCP':':9','GRPCUseTLS':true"), "CHECK tcp://:9 interval=5s mode=consul"},
    {PROBE("'Args':['id']"), "!Check.Args: Scripts are disabled"},
};

static void file_and_http_agree(void **state)
{
    for (size_t i = 0; i < sizeof(common) / sizeof(common[0]); i++) {
        expect_from_file(common[i].members, common[i].expected);
        expect_from_http(common[i].members, common[i].expected);
    }
}

static void file_and_http_differ_as_documented(void **state)
{
    static const struct {
        const char *members, *from_file, *from_http;
    } rows[] = {
        {"'Colour':''", "!unknown key", ""},
        {"'TAGS':null,'Tags':['a'],'tags':['b']", "!duplicate key: equivalent to", "TAG a"},
        {CHECK(""), "", ""},
        {"'Weights':{'Passing':0,'Warning':0}", "!from 1 to 65535", ""},
        {CHECK("'TTL':9000000000"), "!expected a string", "CHECK ttl 9s"},
        {CHECK("'TCP':':9'"), "CHECK tcp://:9 mode=consul", "!Interval must be > 0"},
        {"'Check':'script:backup'", "CHECK script:backup", "!Check: expected an object"},
        {"'SocketPath':'/run/web'", "", "!SocketPath: Unix sockets are not supported"},
        {"'Connect':{'SidecarService':{}}", "", "!Connect: Connect (the service mesh) is not supported"},
        {"'Kind':'connect-proxy'", "", "!Kind: Connect (the service mesh) is not supported"},
        {"'Check':[{'TTL':'9s'}]", "CHECK ttl 9s", "!Check: expected an object"},
        {"'Checks':[{'TTL':'3s'}],'Check':[{'TTL':'1s'},{'TTL':'2s'}]", "CHECK ttl 1s, CHECK ttl 2s, CHECK ttl 3s",
         "!Check: expected an object"},
        {"'Checks':{'TTL':'9s'}", "CHECK ttl 9s", "!Checks: expected a list"},
        {PROBE("'H2PING':':9'"), "CHECK tls://:9 interval=5s mode=consul", "!Check.H2PING: unsupported check type"},
        {CHECK("'AliasService':'db'"), "CHECK tcp:// interval=10s mode=consul",
         "!Check.AliasService: unsupported check type"},
        {"'Lease':'1m'", "", "!not supported"},
        {"'Draining':true", "", "!not supported"},
        {"'Meta':{'consul-id':'x'}", "", "!reserved"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        expect_from_file(rows[i].members, rows[i].from_file);
        expect_from_http(rows[i].members, rows[i].from_http);
    }
}

static void adding_a_check_keeps_all_attributes(void **state)
{
#define PRESERVED                                                                                                      \
    "WEIGHT 7, PRIORITY 2, TAG a, META k=v, PORT dns=53/udp, CHECK tcp://:9 interval=5s fall=4 mode=consul, "
    char service[TEXT_MAX];
    char check[] = "{'Name':'c','ServiceID':'web','TCP':':9','Interval':'5s','FailuresBeforeCritical':4}";
    struct http_fixture f;
    http_fixture_init(&f, NULL);
    snprintf(service, sizeof(service), SERVICE,
             "'Weight':7,'Priority':2,'Tags':['a'],'Meta':{'k':'v'},'Ports':{'dns':'53/udp'},"
             "'RegionAddresses':{'us':'192.0.2.1'}," PROBE("'TCP':':9','FailuresBeforeCritical':4"));
    expect_from_request(&f, "PUT /v1/agent/service/register", service, PRESERVED "ADDR us=192.0.2.1");
    expect_from_request(&f, "PUT /v1/agent/check/register", check,
                        PRESERVED "CHECK tcp://:9 interval=5s fall=4 mode=consul, ADDR us=192.0.2.1");
    http_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(file_and_http_agree),
        cmocka_unit_test(file_and_http_differ_as_documented),
        cmocka_unit_test(adding_a_check_keeps_all_attributes),
    };
    return cmocka_run_group_tests_name("definitions", tests, NULL, NULL);
}
