/* Tests the translation of an inspected container: its labels, the address rules, and the confinement of checks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent/container/api.h"
#include "agent/container/registrator.h"
#include "agent/container/translate.h"
#include "agent/source.h"
#include "tests/unit/agent/container/quoted_json.h"

#define WEB                  "'rollcall.service':'web'"
#define WEB_AND(key, value)  WEB ",'rollcall." key "':'" value "'"
#define COMPOSE(service)     "'com.docker.compose.project':'shop','com.docker.compose.service':'" service "'"
#define STARTED              ",'com.docker.compose.oneoff':'False'"
#define BOUND(address, port) "{'HostIp':'" address "','HostPort':'" port "'}"
#define ANY_8080             "'80/tcp':[" BOUND("0.0.0.0", "8080") "," BOUND("::", "8081") "]"
#define LOOPBACK             "'80/tcp':[" BOUND("127.0.0.1", "8080") "," BOUND("::1", "8080") "]"
#define NETWORK(name, v4)    "'" name "':{'IPAddress':'" v4 "'}"
#define INGRESS              "'a-mesh':{'IPAddress':'10.0.0.5','NetworkID':'mesh'}"
#define THREE                NETWORK("shop_c", "10.3.0.2") "," NETWORK("a", "10.1.0.2") "," NETWORK("b", "10.2.0.2")

/* A member that is NULL has the value of a container with WEB, the exposed port 80 and the address 172.17.0.2. */
struct row {
    const char *labels;
    const char *expected; /* as `describe` writes it, or the start of "error: MESSAGE" */
    const char *warning;  /* a part of the warnings, or NULL if there must be none */
    const char *ports, *networks, *mode, *command, *image_labels;
    const char *guest_ports; /* The labeled container has these, and joins the network of the described one. */
    const char *host_address, *route_address, *agent_networks;
    bool is_routable_only; /* Of the networks, only those with the ID "nat" are not routable. */
    bool uses_compose;
    uint16_t open_port;
};

static const char *or_else(const char *value, const char *fallback)
{
    return value != NULL ? value : fallback;
}

static void describe(const struct translation *t, struct buf *out)
{
    const struct instance_spec *d = t->spec;
    char address[ADDRESS_TEXT_MAX];
    bool is_host = strcmp(spec_address(d, address), SOURCE_HOST_ADDRESS) == 0;
    assert_string_equal(d->id, "0123456789ab");
    buf_printf(out, "%s %s %u", t->service, is_host ? "HOST" : address, d->port);
    if (d->weight != 1)
        buf_printf(out, " weight=%u", d->weight);
    for (size_t i = 0; i < d->n_tags; i++)
        buf_printf(out, " #%s", d->more->tags[i]);
    for (size_t i = 0; i < d->n_ports; i++)
        buf_printf(out, " %s=%u%s", d->more->ports[i].name, d->more->ports[i].number,
                   d->more->ports[i].is_udp ? "/udp" : "");
    bool probes_host = strcmp(t->probe_address, SOURCE_HOST_ADDRESS) == 0;
    for (size_t i = 0; i < d->n_checks; i++)
        buf_printf(out, " (%s at %s)", d->more->checks[i].text, probes_host ? "HOST" : t->probe_address);
    if (t->is_proxied)
        buf_printf(out, " proxied:%u", t->choices.ports[t->choices.main].probed);
}

static void check_row(const struct row *r)
{
    json_t *provider =
        quoted_json("{'Id':'0123456789abcdef',%s,'Config':{'Labels':{%s},'ExposedPorts':{%s}},"
                    "'HostConfig':{'NetworkMode':'%s'},'NetworkSettings':{'Ports':{%s},'Networks':{%s}}}",
                    or_else(r->command, "'Path':'httpd'"), or_else(r->labels, WEB), or_else(r->ports, "'80/tcp':null"),
                    or_else(r->mode, "default"), or_else(r->ports, "'80/tcp':null"),
                    or_else(r->networks, NETWORK("bridge", "172.17.0.2")));
    json_t *guest = quoted_json("{'Id':'0123456789abcdef','Config':{'Labels':{%s},'ExposedPorts':{%s}}}",
                                or_else(r->labels, WEB), or_else(r->guest_ports, ""));
    json_t *image = quoted_json("{'Config':{'Labels':{%s}}}", or_else(r->image_labels, ""));
    json_t *inherited = labels_of_image(image);
    json_t *agent_networks = quoted_json("{%s}", or_else(r->agent_networks, ""));
    json_t *reach =
        json_pack("{s:[ii], s:[ii]}", "nat", API_REACH_NONE, API_REACH_NONE, "mesh", API_REACH_MESH, API_REACH_MESH);
    const struct translation_input in = {
        .container = r->guest_ports != NULL ? guest : provider,
        .provider = provider,
        .inherited = inherited,
        .uses_compose = r->uses_compose,
        .open_port = r->open_port,
        .agent = {.host_address = or_else(r->host_address, "192.0.2.1"),
                  .route_address = r->route_address,
                  .is_host_unknown = r->agent_networks != NULL && r->host_address == NULL,
                  .networks = agent_networks,
                  .reach = reach,
                  .is_routable_only = r->is_routable_only},
    };
    struct translation t;
    struct buf warnings, result;
    struct err e;
    buf_init(&warnings, 0);
    buf_init(&result, 0);
    int rc = container_translate(&in, &t, &warnings, &e);
    if (rc != 0)
        buf_printf(&result, "error: %.*s", (int)(strlen(r->expected) - strlen("error: ")), e.text);
    if (t.spec != NULL)
        describe(&t, &result);
    assert_string_equal(buf_cstr(&result), r->expected);
    if (r->warning == NULL || strstr(buf_cstr(&warnings), r->warning) == NULL)
        assert_string_equal(buf_cstr(&warnings), or_else(r->warning, ""));

    spec_unref(t.spec);
    buf_fini(&warnings);
    buf_fini(&result);
    json_t *values[] = {provider, guest, image, inherited, agent_networks, reach};
    for (size_t i = 0; i < N_OF(values); i++)
        json_decref(values[i]);
}

#define CHECK_ROWS(rows)                                                                                               \
    for (size_t i = 0; i < N_OF(rows); i++)                                                                            \
    check_row(&(rows)[i])

static void test_labels(void **state)
{
    static const struct row rows[] = {
        {.labels = WEB, .expected = "web 172.17.0.2 80"},
        {.labels = "'other':'x'", .expected = ""},
        {.labels = WEB_AND("tags", " a , b c,,d"), .expected = "web 172.17.0.2 80 #a #b c #d"},
        {.labels = WEB_AND("tags", "\\\"blue,v2\\\""), .expected = "web 172.17.0.2 80 #blue #v2"},
        {.labels = WEB_AND("tags", "\\\"a\\\", \\\"b\\\",c\\\"d"), .expected = "web 172.17.0.2 80 #a #b #c\"d"},
        {.labels = WEB_AND("tags", "\\\"a,b\\\"") ",'rollcall.check':'tcp:// tag=a'",
         .expected = "web 172.17.0.2 80 #b (tcp://:80 tag=a at 172.17.0.2)"},
        {.labels = "'rollcall.service':'\\\"web\\\"'", .expected = "web 172.17.0.2 80"},
        {.labels = WEB_AND("ignore", "\\\"true\\\""), .expected = ""},
        {.labels = WEB_AND("tags", "_mongodb._tcp"), .expected = "web 172.17.0.2 80 #_mongodb._tcp"},
        {.labels = WEB_AND("weight", "65535"), .expected = "web 172.17.0.2 80 weight=65535"},
        {.labels = WEB_AND("port.dns", "53/udp"), .expected = "web 172.17.0.2 80 dns=53/udp"},
        {.labels = WEB_AND("ignore", "false"), .expected = "web 172.17.0.2 80"},
        {.labels = "'rollcall.port':'x'," WEB_AND("ignore", "true"), .expected = ""},
        {.labels = WEB_AND("prot", "81"), .expected = "web 172.17.0.2 80", .warning = "did you mean rollcall.port?"},
        {.labels = WEB_AND("chek.a", "x"), .expected = "web 172.17.0.2 80", .warning = "did you mean rollcall.check?"},
        {.labels = WEB_AND("z\\nz", "1"), .expected = "web 172.17.0.2 80", .warning = "z is ignored; the labels are"},
        {.labels = "'rollcall.port':'80'", .expected = "", .warning = "lacks the label rollcall.service"},
        {.labels = "'rollcall.service':''", .expected = "error: invalid label rollcall.service=\"\": expected"},
        {.labels = WEB_AND("port", "8080:80"), .expected = "error: invalid label rollcall.port=\"8080:80\": expected"},
        {.labels = WEB_AND("port", "65536"), .expected = "error: invalid label rollcall.port="},
        {.labels = WEB_AND("port", ""), .expected = "error: invalid label rollcall.port="},
        {.labels = WEB_AND("port.a", "0"), .expected = "error: invalid label rollcall.port.a="},
        {.labels = WEB_AND("port.a b", "1"), .expected = "error: invalid "},
        {.labels = WEB_AND("weight", "0"), .expected = "error: invalid label rollcall.weight="},
        {.labels = WEB_AND("weight", "2x"), .expected = "error: invalid label rollcall.weight="},
        {.labels = WEB_AND("priority", "-1"), .expected = "error: invalid label rollcall.priority=\"-1\": expected a"},
        {.labels = WEB_AND("meta.", "x"), .expected = "error: invalid label rollcall.meta.="},
        {.labels = WEB_AND("addr.eu", "db.example"), .expected = "error: invalid label rollcall.addr.eu="},
        {.labels = WEB_AND("meta", "a=b"), .expected = "web 172.17.0.2 80", .warning = "mean rollcall.meta.KEY?"},
        {.labels = WEB_AND("weights", "2"), .expected = "web 172.17.0.2 80", .warning = "mean rollcall.weight?"},
        {.labels = WEB_AND("renew-timeout", "86400"), .expected = "web 172.17.0.2 80"},
        {.labels = WEB_AND("renew-timeout", "86401"), .expected = "error: invalid label rollcall.renew-timeout="},
        {.labels = WEB_AND("renew-timeout", ""), .expected = "error: invalid label rollcall.renew-timeout="},
        {.labels = WEB_AND("ignore", "yes"), .expected = "error: invalid label rollcall.ignore=\"yes\": expected true"},
        {.labels = WEB_AND("address", "contaner"), .expected = "error: invalid label rollcall.address="},
        {.labels = WEB_AND("address", "0.0.0.0"), .expected = "error: invalid label rollcall.address="},
    };
    CHECK_ROWS(rows);
}

static void test_labels_of_the_image_are_ignored(void **state)
{
    static const struct row rows[] = {
        {.image_labels = WEB, .expected = "", .warning = "rollcall.service comes from the image"},
        {.image_labels = "'rollcall.service':'db'", .expected = "web 172.17.0.2 80"},
        {.labels = WEB_AND("address", "10.9.9.9"),
         .image_labels = "'rollcall.address':'10.9.9.9'",
         .expected = "web 172.17.0.2 80",
         .warning = "--image-labels"},
        {.labels = WEB_AND("ignore", "true"),
         .image_labels = "'rollcall.ignore':'true'",
         .expected = "web 172.17.0.2 80",
         .warning = "--image-labels"},
        {.labels = COMPOSE("db") STARTED,
         .image_labels = COMPOSE("db") STARTED,
         .uses_compose = true,
         .expected = "",
         .warning = "the Compose labels come from the image"},
        /* Compose has built this image, and has started the container. */
        {.labels = COMPOSE("db") STARTED,
         .image_labels = COMPOSE("db"),
         .uses_compose = true,
         .expected = "db 172.17.0.2 80 #shop"},
    };
    CHECK_ROWS(rows);
}

static void test_compose(void **state)
{
    static const struct row rows[] = {
        {.labels = COMPOSE("db") STARTED, .expected = ""},
        {.labels = COMPOSE("db") STARTED, .uses_compose = true, .ports = "", .expected = "db 172.17.0.2 0 #shop"},
        {.labels = COMPOSE("db") ",'com.docker.compose.container-number':'1'",
         .uses_compose = true,
         .expected = "db 172.17.0.2 80 #shop"},
        {.labels = COMPOSE("db") STARTED "," WEB, .uses_compose = true, .expected = "web 172.17.0.2 80"},
        {.labels = COMPOSE("db") ",'com.docker.compose.oneoff':'True'," WEB, .uses_compose = true, .expected = ""},
        {.labels = COMPOSE("db_") STARTED, .uses_compose = true, .expected = "error: the Compose service \"db_\""},
        {.labels = COMPOSE("a") STARTED, .uses_compose = true, .command = "'Path':'/sbin/rollcalld'", .expected = ""},
        {.labels = COMPOSE("a") STARTED, .uses_compose = true, .command = "'Path':'rollcall-agent'", .expected = ""},
        {.labels = COMPOSE("a") STARTED,
         .uses_compose = true,
         .command = "'Path':'rollcall','Args':['-s','x','agent']",
         .expected = ""},
        {.labels = COMPOSE("a") STARTED,
         .uses_compose = true,
         .command = "'Path':'rollcall','Args':['export']",
         .expected = "a 172.17.0.2 80 #shop"},
        {.command = "'Path':'rollcalld'", .expected = "web 172.17.0.2 80"},
    };
    CHECK_ROWS(rows);
}

static void test_main_port(void **state)
{
    static const struct row rows[] = {
        {.ports = "'443/tcp':null,'53/udp':null,'80/tcp':null", .expected = "web 172.17.0.2 80"},
        {.ports = "'443/tcp':null,'80/tcp':null", .open_port = 443, .expected = "web 172.17.0.2 443"},
        {.ports = "'22/tcp':null," ANY_8080, .open_port = 22, .expected = "web HOST 8080"},
        {.ports = "'53/udp':null", .expected = "web 172.17.0.2 53 main=53/udp"},
        {.ports = "'22/tcp':null," ANY_8080, .expected = "web HOST 8080"},
        {.ports = LOOPBACK ",'443/tcp':[" BOUND("", "8443") "]", .expected = "web HOST 8443"},
        {.labels = WEB_AND("port.admin", "22"),
         .ports = "'22/tcp':null,'80/tcp':null",
         .expected = "web 172.17.0.2 80 admin=22"},
        {.labels = WEB_AND("port.http", "80"), .expected = "web 172.17.0.2 80 http=80"},
        {.labels = WEB_AND("port", "81"), .ports = ANY_8080, .expected = "web 172.17.0.2 81"},
        {.labels = WEB_AND("port", "0"), .ports = ANY_8080, .expected = "web 172.17.0.2 0"},
        {.labels = WEB_AND("port", "80/udp"),
         .ports = ANY_8080 ",'80/udp':[" BOUND("", "5353") "]",
         .expected = "web HOST 5353 main=5353/udp"},
    };
    CHECK_ROWS(rows);
}

static void test_published_ports(void **state)
{
    static const struct row rows[] = {
        {.ports = "'80/tcp':[" BOUND("10.0.0.7", "81") "]", .expected = "web 10.0.0.7 81"},
        {.ports = "'80/tcp':[" BOUND("2001:db8::7", "81") "]", .expected = "web 2001:db8::7 81"},
        {.ports = "'80/tcp':[" BOUND("10.0.0.7", "81") "," BOUND("0.0.0.0", "82") "]", .expected = "web HOST 82"},
        {.ports = "'80/tcp':[" BOUND("127.0.0.2", "81") "," BOUND("10.0.0.7", "82") "]", .expected = "web 10.0.0.7 82"},
        {.ports = LOOPBACK, .expected = "web 172.17.0.2 80", .warning = "port 80 is published only on loopback"},
        {.ports = LOOPBACK, .networks = "", .expected = "error: the container has neither an address nor a port"},
        {.ports = "'80/tcp':[" BOUND("::", "81") "]", .expected = "web 172.17.0.2 80"},
        {.ports = "'80/tcp':[" BOUND("::", "81") "]",
         .host_address = "192.0.2.1,2001:db8::1",
         .expected = "web 2001:db8::1 81"},
        {.ports = ANY_8080, .host_address = "2001:db8::1", .expected = "web 2001:db8::1 8081"},
        {.ports = ANY_8080, .networks = "", .expected = "web HOST 8080 proxied:8080"},
        {.labels = WEB_AND("port.m", "80"),
         .ports = ANY_8080 ",'81/tcp':[" BOUND("10.0.0.7", "82") "]",
         .expected = "web 10.0.0.7 82 m=8080"},
        {.labels = WEB_AND("port.m", "90"),
         .ports = ANY_8080 ",'90/tcp':[" BOUND("", "9090") "]",
         .expected = "web HOST 8080 m=9090"},
        {.labels = WEB_AND("port.m", "90"),
         .ports = ANY_8080 ",'90/tcp':[" BOUND("127.0.0.1", "9090") "]",
         .expected = "web HOST 8080",
         .warning = "the named port 90 is left out"},
        {.labels = WEB_AND("port.m", "90"),
         .ports = ANY_8080 ",'90/tcp':[" BOUND("10.0.0.7", "9090") "]",
         .expected = "web HOST 8080",
         .warning = "the named port 90 is left out"},
    };
    CHECK_ROWS(rows);
}

#define ROUTE_V4 .host_address = "127.0.0.1", .route_address = "192.0.2.9"
#define ROUTE_V6 .host_address = "127.0.0.1", .route_address = "2001:db8::9"

static void test_the_default_route_replaces_loopback_only_for_a_port_on_all_addresses(void **state)
{
    static const struct row rows[] = {
        {ROUTE_V4, .ports = ANY_8080, .expected = "web 192.0.2.9 8080"},
        {ROUTE_V4, .labels = WEB_AND("address", "host"), .ports = ANY_8080, .expected = "web 192.0.2.9 8080"},
        {ROUTE_V4, .labels = WEB_AND("address", "127.0.0.1"), .ports = ANY_8080, .expected = "web 127.0.0.1 8080"},
        {ROUTE_V4, .labels = WEB_AND("check", "tcp://"), .ports = ANY_8080, .networks = "",
         .expected = "web 192.0.2.9 8080 (tcp://:8080 at HOST) proxied:8080"},
        {ROUTE_V4, .ports = "'80/tcp':[" BOUND("10.0.0.7", "81") "]", .expected = "web 10.0.0.7 81"},
        {ROUTE_V4, .ports = LOOPBACK, .expected = "web 172.17.0.2 80", .warning = "only on loopback"},
        {ROUTE_V4, .networks = NETWORK("host", ""), .mode = "host", .expected = "web HOST 80"},
        {ROUTE_V6, .labels = WEB_AND("port.m", "80"), .ports = ANY_8080, .expected = "web 2001:db8::9 8081 m=8081"},
        {ROUTE_V6, .labels = WEB_AND("address", "a.example"), .ports = ANY_8080, .expected = "web a.example 8080"},
        {ROUTE_V6, .ports = "'80/tcp':[" BOUND("0.0.0.0", "81") "]", .expected = "web 127.0.0.1 81"},
        {ROUTE_V6, .ports = "'80/tcp':[" BOUND("", "81") "]", .expected = "web 127.0.0.1 81"},
    };
    CHECK_ROWS(rows);
}

static void test_address_label(void **state)
{
    static const struct row rows[] = {
        {.labels = WEB_AND("address", "container"), .ports = ANY_8080, .expected = "web 172.17.0.2 80"},
        {.labels = WEB_AND("address", "container"), .ports = LOOPBACK, .expected = "web 172.17.0.2 80"},
        {.labels = WEB_AND("address", "host"), .ports = ANY_8080, .expected = "web HOST 8080"},
        {.labels = WEB_AND("address", "host"), .ports = "", .expected = "web HOST 0"},
        {.labels = WEB_AND("address", "host"), .ports = LOOPBACK, .expected = "error: label rollcall.address=host"},
        {.labels = WEB_AND("address", "10.9.9.9"), .ports = ANY_8080, .expected = "web 10.9.9.9 8080"},
        {.labels = WEB_AND("address", "10.9.9.9"),
         .ports = LOOPBACK,
         .expected = "web 10.9.9.9 80",
         .warning = "only on loopback, so rollcall.address"},
        {.labels = WEB_AND("address", "172.17.0.2"), .ports = LOOPBACK, .expected = "web 172.17.0.2 80"},
        {.labels = WEB_AND("address", "172.17.0.2"), .ports = ANY_8080, .expected = "web 172.17.0.2 80"},
        {.labels = WEB_AND("address", "a.example"), .expected = "web a.example 80"},
        {.labels = WEB_AND("address", "10.0.0.8"),
         .ports = "'80/tcp':[" BOUND("10.0.0.7", "81") "," BOUND("10.0.0.8", "82") "]",
         .expected = "web 10.0.0.8 82"},
    };
    CHECK_ROWS(rows);
}

static void test_networks(void **state)
{
    static const struct row rows[] = {
        {.networks = THREE, .expected = "web 10.1.0.2 80"},
        {.networks = THREE, .mode = "b", .expected = "web 10.2.0.2 80"},
        {.networks = THREE "," NETWORK("bridge", "172.17.0.2"), .expected = "web 172.17.0.2 80"},
        {.networks = THREE "," NETWORK("podman", "10.88.0.2"), .mode = "bridge", .expected = "web 10.88.0.2 80"},
        {.networks = INGRESS "," NETWORK("z", "10.1.0.2"), .expected = "web 10.1.0.2 80"},
        {.networks = INGRESS "," NETWORK("z", "10.1.0.2"), .agent_networks = INGRESS, .expected = "web 10.1.0.2 80"},
        {.networks = INGRESS, .expected = "", .warning = "mode=host"},
        {.networks = INGRESS, .ports = ANY_8080, .expected = "web HOST 8080"},
        {.networks = INGRESS, .labels = WEB_AND("address", "container"), .expected = "", .warning = "mode=host"},
        {.networks = INGRESS,
         .labels = WEB_AND("address", "host"),
         .expected = "error: label rollcall.address=host: Swarm"},
        {.networks = INGRESS, .labels = WEB_AND("address", "10.9.9.9"), .expected = "web 10.9.9.9 80"},
        {.networks = INGRESS, .labels = WEB_AND("network", "a-mesh"), .expected = "web 10.0.0.5 80"},
        {.networks = NETWORK("ingress", "10.0.0.5"), .expected = "web 10.0.0.5 80"},
        {.labels = WEB_AND("network", "b"), .networks = THREE, .ports = ANY_8080, .expected = "web 10.2.0.2 80"},
        {.labels = COMPOSE("x") "," WEB_AND("network", "c"), .networks = THREE, .expected = "web 10.3.0.2 80"},
        {.labels = WEB_AND("network", "d"),
         .networks = THREE,
         .expected = "error: invalid label rollcall.network=\"d\": the container's networks are: shop_c, a, b"},
        {.networks = "'a':{'IPAddress':'10.1.0.2','GlobalIPv6Address':'fd00::2'}",
         .expected = "web 10.1.0.2,fd00::2 80"},
        {.networks = "'a':{'IPAddress':'','GlobalIPv6Address':'fd00::2'}", .expected = "web fd00::2 80"},
        {.networks = NETWORK("none", ""), .expected = "error: the container has neither"},
        {.networks = NETWORK("host", ""), .mode = "host", .expected = "web HOST 80"},
        {.guest_ports = "'90/tcp':{}", .ports = ANY_8080, .expected = "web 172.17.0.2 90"},
        {.guest_ports = "", .ports = ANY_8080, .expected = "web HOST 8080"},
    };
    CHECK_ROWS(rows);
}

static void test_agent_in_a_container(void **state)
{
    static const struct row rows[] = {
        {.agent_networks = "'b':{}", .networks = THREE, .mode = "a", .ports = ANY_8080, .expected = "web 10.2.0.2 80"},
        {.agent_networks = "", .ports = ANY_8080, .host_address = "192.0.2.1", .expected = "web HOST 8080"},
        {.agent_networks = "", .ports = "'80/tcp':[" BOUND("10.0.0.7", "81") "]", .expected = "web 10.0.0.7 81"},
        {.agent_networks = "",
         .ports = ANY_8080,
         .labels = WEB_AND("address", "10.9.9.9"),
         .expected = "web 10.9.9.9 8080"},
        {.agent_networks = "",
         .ports = ANY_8080,
         .labels = WEB_AND("address", "host"),
         .expected = "error: the agent runs in a container"},
        {.agent_networks = "", .ports = LOOPBACK, .expected = "web 172.17.0.2 80"},
        {.agent_networks = "", .mode = "host", .expected = "error: the container uses the host's network"},
    };
    CHECK_ROWS(rows);
}

static void test_checks_reach_only_the_container(void **state)
{
#define REJECTED(reason) "error: invalid label rollcall.check: " reason
    static const struct row rows[] = {
        {.labels = WEB_AND("check", "http:///up?a=b@c rise=1"),
         .ports = ANY_8080,
         .expected = "web HOST 8080 (http://:80/up?a=b@c rise=1 at 172.17.0.2)"},
        {.labels = WEB_AND("check.a", "https://u:1@:90/") ",'rollcall.check.b':'tcp://'",
         .expected = "web 172.17.0.2 80 (https://u:1@:90/ at 172.17.0.2) (tcp://:80 at 172.17.0.2)"},
        {.labels = WEB_AND("check", "tcp://") ",'rollcall.address':'10.9.9.9'",
         .expected = "web 10.9.9.9 80 (tcp://:80 at 172.17.0.2)"},
        {.labels = WEB_AND("check", "tcp://") ",'rollcall.address':'10.9.9.9'",
         .networks = "",
         .expected = REJECTED("port 80 is not known")},
        {.labels = WEB_AND("check", "tcp://:80"),
         .ports = ANY_8080,
         .networks = "",
         .expected = "web HOST 8080 (tcp://:8080 at HOST) proxied:8080"},
        {.labels = WEB_AND("check", "tcp://:22"), .ports = ANY_8080, .networks = "", .expected = REJECTED("port 22")},
        {.labels = WEB_AND("check", "tcp://"), .mode = "host", .expected = "web HOST 80 (tcp://:80 at HOST)"},
        {.labels = WEB_AND("check", "tcp://:22"), .mode = "host", .expected = REJECTED("port 22 is not known")},
        {.labels = WEB_AND("check", "tcp://"), .ports = "", .expected = REJECTED("the container has no port")},
        {.labels = WEB_AND("check", "script:x"), .expected = REJECTED("a label cannot have a script")},
        {.labels = WEB_AND("check", "ttl 5s"), .expected = REJECTED("a label cannot have a script or ttl")},
        {.labels = WEB_AND("check", "http://localhost/"), .expected = REJECTED("the check always probes")},
        {.labels = WEB_AND("check", "http://:80@169.254.169.254/"), .expected = REJECTED("the check always probes")},
        {.labels = WEB_AND("check", "http:/// redirects=1"), .expected = REJECTED("the check must not follow")},
        {.labels = WEB_AND("check", "http:/// mode=consul"), .expected = REJECTED("the check must not follow")},
        {.labels = WEB_AND("check", "/healthz"), .expected = REJECTED("invalid check")},
    };
    CHECK_ROWS(rows);
}

static void test_too_many_items(void **state)
{
    static const char *const expected[] = {"error: invalid label rollcall.port.p64: more than 64 items",
                                           "error: invalid label rollcall.check.64: more than 64 items"};
    for (size_t k = 0; k < N_OF(expected); k++) {
        struct buf labels;
        buf_init(&labels, 0);
        buf_puts(&labels, WEB);
        for (int i = 0; i <= LABELS_LIST_MAX; i++)
            buf_printf(&labels, k == 0 ? ",'rollcall.port.p%d':'1'" : ",'rollcall.check.%d':'tcp://'", i);
        check_row(&(struct row){.labels = buf_cstr(&labels), .expected = expected[k]});
        buf_fini(&labels);
    }
}

static void test_name_is_printable(void **state)
{
    char name[CONTAINER_NAME_MAX + 1];
    json_t *container = quoted_json("{'Name':'/shop-web 1\\n~'}");
    container_name(container, name);
    assert_string_equal(name, "shop-web?1?~");
    json_decref(container);
}

static void test_routable_only(void **state)
{
#define NAT "'bridge':{'IPAddress':'172.17.0.2','NetworkID':'nat'}"
    static const struct row rows[] = {
        {.networks = NAT, .expected = "", .warning = "cannot reach it at its bridge address 172.17.0.2"},
        {.networks = NAT, .ports = ANY_8080, .expected = "web HOST 8080"},
        {.networks = NAT, .labels = WEB_AND("address", "container"), .expected = "web 172.17.0.2 80"},
        {.networks = NAT, .labels = WEB_AND("network", "bridge"), .expected = "web 172.17.0.2 80"},
        {.networks = NAT "," INGRESS "," NETWORK("none", "") "," NETWORK("lan", "10.1.0.2"),
         .labels = WEB_AND("check", "tcp://"),
         .expected = "web 10.1.0.2 80 (tcp://:80 at 172.17.0.2)"},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        struct row row = rows[i];
        row.is_routable_only = true;
        check_row(&row);
    }
}

static void test_ports_to_probe(void **state)
{
    static const struct {
        const char *labels, *ports;
        size_t n_choices;
        bool is_optional;
    } rows[] = {
        {WEB, "'80/tcp':null,'81/tcp':null,'53/udp':null", 2, true},
        {WEB, ANY_8080 ",'81/tcp':null", 1, false},
        {WEB_AND("port.admin", "81"), "'80/tcp':null,'81/tcp':null", 1, false},
        {WEB_AND("check", "tcp://"), "'80/tcp':null", 1, false},
        {WEB, "'53/udp':null", 0, false},
        {WEB_AND("port", "0"), "'80/tcp':null", 0, false},
        {WEB, NULL, PORT_CHOICES_MAX, true},
    };
    struct buf many = {0};
    for (int port = 1; port <= PORT_CHOICES_MAX + 1; port++)
        buf_printf(&many, "%s'%d/tcp':null", port > 1 ? "," : "", port);
    for (size_t i = 0; i < N_OF(rows); i++) {
        json_t *container = quoted_json("{'Id':'0123456789abcdef','Config':{'Labels':{%s}},'NetworkSettings':"
                                        "{'Ports':{%s},'Networks':{" NETWORK("bridge", "172.17.0.2") "}}}",
                                        rows[i].labels, or_else(rows[i].ports, buf_cstr(&many)));
        const struct translation_input in = {.container = container, .provider = container, .agent.host_address = ""};
        struct translation t;
        struct buf warnings = {0};
        assert_int_equal(container_translate(&in, &t, &warnings, NULL), 0);
        assert_int_equal(t.choices.n, rows[i].n_choices);
        assert_int_equal(t.choices.is_optional, rows[i].is_optional);
        spec_unref(t.spec);
        buf_fini(&warnings);
        json_decref(container);
    }
    buf_fini(&many);
}

static void test_advice_for_users_of_registrator(void **state)
{
#define ADVICE(name, label) "registrator's SERVICE_" name " is ignored; set the label rollcall." label "\n"
#define TWICE(text)         text text
    static const struct {
        const char *env, *labels, *expected;
    } rows[] = {
        {"'SERVICE_NAME=web\\nx'", "", ADVICE("NAME", "service=web")},
        {"", "'SERVICE_80_TAGS':'a,b'", ADVICE("80_TAGS", "tags=a,b")},
        {"'SERVICE_80_NAME=web','SERVICE_81_NAME=admin'", "",
         ADVICE("80_NAME", "service=web and rollcall.port=80") ADVICE("81_NAME", "port.admin=81")},
        {"'SERVICE_IGNORE=1','SERVICE_80_IGNORE=1'", "", ADVICE("IGNORE", "ignore=true")},
        {"'SERVICE_CHECK_HTTP=/up'", "", ADVICE("CHECK_HTTP", "check=http:///up")},
        {"'SERVICE_80_CHECK_TCP=true'", "", ADVICE("80_CHECK_TCP", "check=tcp://:80")},
        {"'SERVICE_NAME=web'", WEB, ""},
        {"'SERVICE_NAME=','SERVICE_PASSWORD=secret','SERVICE__NAME=web','SERVICE_80xNAME=web','NAME=web',1", "", ""},
        {TWICE(TWICE(TWICE("'SERVICE_TAGS=a',"))) "'SERVICE_TAGS=b'", "",
         TWICE(TWICE(TWICE(ADVICE("TAGS", "tags=a"))))},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        json_t *container = quoted_json("{'Config':{'Env':[%s],'Labels':{%s}}}", rows[i].env, rows[i].labels);
        struct buf warnings = {0};
        registrator_warn(container, &warnings);
        assert_string_equal(buf_cstr(&warnings), rows[i].expected);
        assert_int_equal(registrator_is_used(container), rows[i].expected[0] != '\0');
        buf_fini(&warnings);
        json_decref(container);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_labels),
        cmocka_unit_test(test_labels_of_the_image_are_ignored),
        cmocka_unit_test(test_compose),
        cmocka_unit_test(test_main_port),
        cmocka_unit_test(test_published_ports),
        cmocka_unit_test(test_the_default_route_replaces_loopback_only_for_a_port_on_all_addresses),
        cmocka_unit_test(test_address_label),
        cmocka_unit_test(test_networks),
        cmocka_unit_test(test_agent_in_a_container),
        cmocka_unit_test(test_checks_reach_only_the_container),
        cmocka_unit_test(test_too_many_items),
        cmocka_unit_test(test_name_is_printable),
        cmocka_unit_test(test_routable_only),
        cmocka_unit_test(test_ports_to_probe),
        cmocka_unit_test(test_advice_for_users_of_registrator),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
