/* Tests the service file parser. Each error must give the line, the offending value and the expected form. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "control/servicefile/file.h"

static const struct spec_limits limits = {.tags = 4, .meta = 4, .ports = 4, .checks = 4, .meta_bytes = 100};

static int parse(const char *text, size_t len, const char *address, bool allows_leases, struct service_file *f,
                 struct buf *warnings, struct err *e)
{
    /* Copy the text to a buffer of the exact size, so that the sanitizer detects overreads. */
    char *copy = malloc(len + (len == 0));
    assert_non_null(copy);
    memcpy(copy, text, len);
    const struct service_file_options o = {.label = "web.json",
                                           .limits = &limits,
                                           .address = address,
                                           .address_option = "[registry] services_address",
                                           .allows_leases = allows_leases,
                                           .allows_overrides = allows_leases};
    *e = (struct err){.code = 0};
    int rc = service_file_parse(copy, len, &o, f, warnings, e);
    free(copy);
    return rc;
}

/* Writes one line per instance, such as "2: web a 10.0.0.5 80 w1 p0 #tag key=value http:80 (check)". */
static void summarize(const struct service_file *f, struct buf *out)
{
    char address[ADDRESS_TEXT_MAX];
    for (size_t i = 0; i < f->n; i++) {
        const struct instance_spec *d = f->items[i].spec;
        buf_printf(out, "%u: %s %s %s %u w%u p%u", f->items[i].line, f->items[i].service, d->id,
                   spec_address(d, address), d->port, d->weight, d->priority);
        if (d->lease_ms != 0)
            buf_printf(out, " lease=%u", d->lease_ms);
        for (size_t k = 0; k < d->n_tags; k++)
            buf_printf(out, " #%s", d->more->tags[k]);
        for (size_t k = 0; k < d->n_meta; k++)
            buf_printf(out, " %s=%s", d->more->meta[k].key, d->more->meta[k].value);
        for (size_t k = 0; k < d->n_ports; k++)
            buf_printf(out, " %s:%u%s", d->more->ports[k].name, d->more->ports[k].number,
                       d->more->ports[k].is_udp ? "/udp" : "");
        for (size_t k = 0; k < d->n_checks; k++)
            buf_printf(out, " (%s)", d->more->checks[k].text);
        const struct spec_extra *r = spec_extra(d);
        if (attribute_text(d, ATTRIBUTE_REGION) != NULL)
            buf_printf(out, " in %s", attribute_text(d, ATTRIBUTE_REGION));
        for (size_t k = 0; k < r->n_addresses; k++)
            buf_printf(out, " %s=%s", r->addresses[k].region, region_address_text(&r->addresses[k], address));
        buf_puts(out, f->items[i].is_draining ? " draining" : "");
        buf_puts(out, "\n");
    }
}

static void accepts_with(const char *text, const char *address, bool allows_leases, const char *expected,
                         const char *expected_warnings)
{
    struct service_file f;
    struct buf warnings, summary;
    struct err e;
    buf_init(&warnings, 0);
    buf_init(&summary, 0);
    if (parse(text, strlen(text), address, allows_leases, &f, &warnings, &e) != 0)
        fail_msg("refused: %s", e.text);
    summarize(&f, &summary);
    assert_string_equal(buf_cstr(&summary), expected);
    assert_string_equal(buf_cstr(&warnings), expected_warnings);
    service_file_fini(&f);
    buf_fini(&summary);
    buf_fini(&warnings);
}

static void accepts(const char *text, const char *expected)
{
    accepts_with(text, NULL, false, expected, "");
}

static void rejects(const char *text, const char *expected)
{
    struct service_file f;
    struct err e;
    if (parse(text, strlen(text), NULL, false, &f, NULL, &e) == 0)
        fail_msg("taken: %s", text);
    assert_string_equal(e.text, expected);
    assert_null(f.items);
}

/* ── valid files ── */

static const char consul_file[] =
    "{\n"
    "  \"service\": {\n"
    "    \"name\": \"redis\", \"id\": \"r1\", \"address\": \"10.0.0.7\", \"port\": 8000,\n"
    "    \"tags\": [\"primary\"], \"meta\": {\"version\": \"7.2\"},\n"
    "    \"weights\": {\"passing\": 10},\n"
    "    \"checks\": [{\"http\": \"https://:5000/h\", \"method\": \"GET\",\n"
    "        \"interval\": \"1m30s\", \"timeout\": \"1.5s\", \"tls_skip_verify\": true},\n"
    "      {\"tcp\": \"10.0.0.7:8000\", \"success_before_passing\": 0,\n"
    "        \"failures_before_critical\": 4},\n"
    "      {\"ttl\": \"90s\"}]\n"
    "  }\n"
    "}\n";

static void consul_definitions_are_read(void **state)
{
    accepts(consul_file, "2: redis r1 10.0.0.7 8000 w10 p0 #primary version=7.2 consul-warning-weight=1 consul-id=r1 "
                         "(https://:5000/h interval=90s timeout=1500ms insecure=yes mode=consul) "
                         "(tcp://10.0.0.7:8000 fall=4 mode=consul) (ttl 90s)\n");
    accepts("{\"services\": [{\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1},\n"
            "{\"name\": \"b\", \"address\": \"1.1.1.1\", \"port\": \"2\"}]}",
            "1: a 1-1-1-1-1 1.1.1.1 1 w1 p0\n2: b 1-1-1-1-2 1.1.1.1 2 w1 p0\n");
}

static void grpc_checks_are_read(void **state)
{
    accepts("{\"service\": {\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1, \"checks\": [\n"
            "{\"grpc\": \"10.0.0.7:8001/redis.Info\", \"grpc_use_tls\": false},\n"
            "{\"GRPC\": \":8002\", \"GRPCUseTLS\": true, \"TLSSkipVerify\": true, \"Interval\": \"5s\"}]}}",
            "1: a 1-1-1-1-1 1.1.1.1 1 w1 p0 (grpc://10.0.0.7:8001/redis.Info mode=consul) (grpcs://:8002 interval=5s "
            "insecure=yes mode=consul)\n");
}

static void http_api_key_spellings_are_accepted(void **state)
{
    accepts("{\"Service\": {\"Name\": \"a\", \"ID\": \"x\", \"Address\": \"1.1.1.1\", \"Port\": 1, \"Tags\": null,"
            " \"Weights\": {\"Passing\": 3, \"Warning\": 0}, \"EnableTagOverride\": false, \"Meta\": {},"
            " \"Check\": {\"HTTP\": \"http://:1/\", \"Header\": {}, \"TLSSkipVerify\": false,"
            " \"FailuresBeforeCritical\": 2}}}",
            "1: a x 1.1.1.1 1 w3 p0 consul-warning-weight=0 (http://:1/ fall=2 mode=consul)\n");
}

static void extension_keys_are_read(void **state)
{
    accepts("{\"services\": [{\"name\": \"a\", \"address\": \"1.1.1.1,2001:db8::1\", \"port\": 1, \"weight\": 7,"
            " \"priority\": 2, \"ports\": {\"http\": 80, \"stats\": \"9/udp\"}, \"check\": \"tcp://:80 interval=1s\","
            " \"checks\": [\"ttl 5s\", {\"tcp\": \":9\"}]}]}",
            "1: a 1-1-1-1-1 1.1.1.1,2001:db8::1 1 w7 p2 http:80 stats:9/udp (tcp://:80 interval=1s) (ttl 5s) (tcp://:9 "
            "mode=consul)\n");
    accepts("{\"service\": {\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1,"
            " \"ports\": [{\"name\": \"http\", \"port\": 80}]}}",
            "1: a 1-1-1-1-1 1.1.1.1 1 w1 p0 http:80\n");
}

static void regions_are_read(void **state)
{
    accepts(
        "{\"services\": [{\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1, \"region\": \"EU-1\","
        " \"region_addresses\": {\"office\": \"203.0.113.7\", \"us\": \"203.0.113.8\"}},\n"
        "{\"name\": \"b\", \"address\": \"1.1.1.1\", \"port\": 1, \"locality\": {\"region\": \"us\"}}]}",
        "1: a 1-1-1-1-1 1.1.1.1 1 w1 p0 in eu-1 office=203.0.113.7 us=203.0.113.8\n2: b 1-1-1-1-1 1.1.1.1 1 w1 p0 in "
        "us\n");
}

static void lists_by_name_are_read(void **state)
{
    accepts("{\"services\": {\n\"web\": [\"10.0.0.5:80\", \"[2001:db8::1]:80\",\n"
            "  {\"address\": \"10.0.0.6\", \"port\": 80, \"tags\": [\"blue\"]}],\n\"db\": []}}",
            "2: web 10-0-0-5-80 10.0.0.5 80 w1 p0\n2: web 2001-db8-0-0-0-0-0-1-80 2001:db8::1 80 w1 p0\n"
            "3: web 10-0-0-6-80 10.0.0.6 80 w1 p0 #blue\n");
    accepts("{\"services\": {\"w\\u0065b\": [\"1.1.1.1:1\"]}}", "1: web 1-1-1-1-1 1.1.1.1 1 w1 p0\n");
    accepts("{}", "");
}

static void default_address_is_applied(void **state)
{
    accepts_with("{\"service\": {\"name\": \"a\", \"port\": 1}}", "10.9.9.9", false,
                 "1: a 10-9-9-9-1 10.9.9.9 1 w1 p0\n", "");
    accepts_with("{\"service\": {\"name\": \"a\", \"address\": \"\", \"port\": 1}}", "10.9.9.9", false,
                 "1: a 10-9-9-9-1 10.9.9.9 1 w1 p0\n", "");
}

static void backup_fields_are_read(void **state)
{
    struct service_file f;
    struct err e;
    static const char text[] =
        "{\"backup\": {\"version\": 1, \"registry\": \"0a1b\", \"time\": \"2026-12-17T14:00:00Z\"},\n"
        "\"services\": {\"a\": [{\"address\": \"1.1.1.1\", \"port\": 1, \"draining\": true}]}}";
    accepts_with(text, NULL, true, "2: a 1-1-1-1-1 1.1.1.1 1 w1 p0 draining\n", "");
    accepts_with(
        text, NULL, false, "2: a 1-1-1-1-1 1.1.1.1 1 w1 p0\n",
        "web.json:2: services.a[0].draining: ignored: use DRAIN to drain an instance defined in a service file\n");
    assert_int_equal(parse(text, strlen(text), NULL, true, &f, NULL, &e), 0);
    assert_string_equal(f.backup.registry, "0a1b");
    assert_string_equal(f.backup.time, "2026-12-17T14:00:00Z");
    service_file_fini(&f);
    assert_string_equal(f.backup.registry, "");
    static const char long_one[] =
        "{\"backup\": {\"version\": 1, \"registry\": \"0123456789012345678901234567890123456789\"}}";
    assert_int_equal(parse(long_one, strlen(long_one), NULL, true, &f, NULL, &e), ERR_BADARG);
    assert_string_equal(e.text, "web.json:1: backup.registry: more than 39 bytes");
}

static void assert_refused(const char *text, const char *message)
{
    struct service_file f;
    struct err e;
    assert_int_equal(parse(text, strlen(text), NULL, true, &f, NULL, &e), ERR_BADARG);
    assert_string_equal(e.text, message);
    assert_true(f.n == 0 && f.n_overrides == 0);
}

/* The version is checked first, because another one may have other keys. */
static void backup_of_another_version_is_refused(void **state)
{
    assert_refused(
        "{\"hosts\": 1, \"backup\": {\"version\": 2, \"site\": 1}}",
        "web.json:1: backup: unknown version 2: this rollcall reads only version 1; use the one that wrote it");
    assert_refused("{\"backup\": {\"registry\": \"0a1b\"}}",
                   "web.json:1: backup: expected an object with \"version\": 1; use the rollcall that wrote it");
    assert_refused("{\"backup\": {\"version\": \"1\"}}",
                   "web.json:1: backup: expected an object with \"version\": 1; use the rollcall that wrote it");
}

static void overrides_are_read_only_when_allowed(void **state)
{
    static const char text[] =
        "{\"overrides\": [{\"service\": \"Web\", \"id\": \"a\", \"weight\": 7, \"priority\": 0},"
        "{\"service\": \"web\", \"answer\": \"all\"}, {\"host\": \"DB\", \"reason\": \"disk\"}]}";
    struct service_file f;
    struct err e;
    assert_int_equal(parse(text, strlen(text), NULL, true, &f, NULL, &e), 0);
    const struct override *o = f.overrides;
    assert_int_equal(f.n_overrides, 3);
    assert_true(o[0].target == OVERRIDE_INSTANCE && o[0].weight == 7 && o[0].has_priority && o[0].priority == 0);
    assert_true(strcmp(o[0].service, "web") == 0 && strcmp(o[0].id, "a") == 0);
    assert_true(o[1].target == OVERRIDE_SERVICE && o[1].answer == ANSWER_ALL);
    assert_true(o[2].target == OVERRIDE_HOST && strcmp(o[2].host, "db") == 0 && strcmp(o[2].reason, "disk") == 0);
    service_file_fini(&f);
    accepts_with(text, NULL, false, "",
                 "web.json:1: overrides: a service file cannot set overrides; use `rollcall restore`\n");

    static const char target[] =
        "web.json:1: overrides[0]: expected either \"service\", with or without \"id\", or \"host\", or \"region\"";
    assert_refused("{\"overrides\": [{\"weight\": 1}]}", target);
    assert_refused("{\"overrides\": [{\"host\": \"a\", \"id\": \"a\"}]}", target);
    assert_refused("{\"overrides\": [{\"host\": \"a\", \"service\": \"a\"}]}", target);
    assert_refused("{\"overrides\": [{\"host\": \"a\"}, {\"service\": \"a\", \"id\": \"a\", \"weight\": 0}]}",
                   "web.json:1: overrides[1]: invalid WEIGHT \"0\": expected a number from 1 to 65535");
    assert_refused("{\"overrides\": {}}", "web.json:1: overrides: expected a list of at most 20000 overrides");
}

static void leases_are_read_only_when_allowed(void **state)
{
    static const char text[] = "{\"services\": {\"a\": [{\"address\": \"1.1.1.1\", \"port\": 1, \"lease\": \"1m\"},"
                               "\"1.1.1.1:2\", {\"address\": \"1.1.1.1\", \"port\": 3, \"lease\": \"0\"}]}}";
    accepts_with(text, NULL, true,
                 "1: a 1-1-1-1-1 1.1.1.1 1 w1 p0 lease=60000\n1: a 1-1-1-1-2 1.1.1.1 2 w1 p0\n"
                 "1: a 1-1-1-1-3 1.1.1.1 3 w1 p0\n",
                 "");
    accepts_with(
        "{\"services\": {\"a\": [{\"address\": \"1.1.1.1\", \"port\": 1, \"lease\": \"1m\"}]}}", NULL, false,
        "1: a 1-1-1-1-1 1.1.1.1 1 w1 p0\n",
        "web.json:1: services.a[0].lease: ignored: an instance stays registered as long as its file defines it\n");
}

static void ignored_keys_warn_once(void **state)
{
    accepts_with("{\"services\": [{\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1,\n\"token\": \"t\","
                 " \"check\": {\"name\": \"n\", \"tcp\": \":1\", \"deregister_critical_service_after\": \"90m\"}},\n"
                 "{\"name\": \"b\", \"address\": \"1.1.1.1\", \"port\": 1, \"token\": \"t\", \"weights\": "
                 "{\"warning\": 2},"
                 " \"check\": \"tcp://:1 remove=1m\"}]}",
                 NULL, false,
                 "1: a 1-1-1-1-1 1.1.1.1 1 w1 p0 consul-name-1=n (tcp://:1 remove=90m mode=consul)\n3: b 1-1-1-1-1 "
                 "1.1.1.1 1 w1 p0 consul-warning-weight=2 (tcp://:1 "
                 "remove=1m)\n",
                 "web.json:2: services[0].token: \"token\" is not supported and is ignored\nweb.json:2: "
                 "services[0].check: automatic "
                 "removal (deregister_critical_service_after) is ignored: an instance stays registered as long as its "
                 "file defines it\n");
}

/* ── invalid files ── */

#define ONE(more)      "{\"services\": [\n{\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1,\n" more "}]}"
#define CHECK(members) ONE("\"check\": {" members "}")

static void invalid_json_is_rejected(void **state)
{
    rejects("", "web.json:1: invalid JSON: '[' or '{' expected near end of file");
    rejects("{\n\"service\": {\n\"name\": }", "web.json:3: invalid JSON: unexpected token near '}'");
    rejects("{\"service\": {\"name\": \"a\",\n\"name\": \"b\"}}", "web.json:2: duplicate object key near '\"name\"'");
    rejects("[1]", "web.json:1: expected {\"service\": {...}} or {\"services\": ...}");
    rejects("{}\n{}", "web.json:2: invalid JSON: end of file expected near '{'");
}

static void nul_byte_is_rejected(void **state)
{
    static const char text[] = "{\"service\":\nnull\0}";
    struct service_file f;
    struct err e;
    assert_int_equal(parse(text, sizeof(text) - 1, NULL, false, &f, NULL, &e), ERR_BADARG);
    assert_string_equal(e.text, "web.json:2: invalid JSON: unexpected NUL byte; save the file as UTF-8");
}

static void invalid_structure_is_rejected(void **state)
{
    rejects("{\"service\": []}", "web.json:1: service: expected an object; use \"services\" for a list");
    rejects("{\"service\": \"\"}", "web.json:1: service: expected an object; use \"services\" for a list");
    rejects("{\"services\": 1}", "web.json:1: services: expected a list of services, or {\"NAME\": [instances]}");
    rejects("{\n\"servics\": []}", "web.json:2: servics: unknown key in a service file; did you mean \"service\"?");
    rejects("{\"colour\": \"x\"}", "web.json:1: colour: unknown key in a service file; see rollcall-services(5)");
    rejects("{\"check\": \"tcp://:1\"}", "web.json:1: check: expected an object with \"service_id\"");
    rejects("{\"services\": {\"a:b\": []}}",
            "web.json:1: services.a:b: invalid service \"a:b\": expected 1 to 62 letters, digits, '-', '_' and '.', "
            "beginning and ending with a letter or digit");
    rejects("{\"services\": {\"a\": {}}}",
            "web.json:1: services.a: expected a list of instances, such as [\"10.0.0.5:8080\"]");
    rejects("{\"services\": {\"a\": [\":80\"]}}",
            "web.json:1: services.a[0]: invalid instance \":80\": expected ADDRESS:PORT or [IPv6]:PORT");
    rejects("{\"services\": {\"a\": [5]}}", "web.json:1: services.a[0]: expected \"ADDRESS:PORT\" or an object");
    rejects("{\"services\": {\"a\": [\"2001:db8::1:80\"]}}",
            "web.json:1: services.a[0]: invalid instance \"2001:db8::1:80\": expected ADDRESS:PORT or [IPv6]:PORT");
    rejects("{\"services\": {\"a\": [\"1.1.1.1:1\",\n\"1.1.1.1:99999\"]}}",
            "web.json:2: services.a[1]: invalid port \"99999\": expected a number from 0 to 65535");
    rejects("{\"services\": {\"a\": [{\"name\": \"a\"}]}}",
            "web.json:1: services.a[0].name: the enclosing key already sets the service name; remove this key");
}

static void invalid_instances_are_rejected(void **state)
{
    rejects("{\"services\": [\n{\"address\": \"1.1.1.1\", \"port\": 1}]}",
            "web.json:2: services[0]: \"name\" is missing from the service definition");
    rejects("{\"service\": {\"name\": \"a\", \"port\": 1}}",
            "web.json:1: service: \"address\" is missing; add it, or set a default with [registry] services_address");
    rejects("{\"services\": {\"a\": [{\"address\": \"1.1.1.1\"}]}}",
            "web.json:1: services.a[0]: \"port\" is missing; expected a number from 0 to 65535");
    rejects("{\"service\": {\"name\": \"a\", \"address\": \"1.1.1.1\",\n\"port\": \"80a\"}}",
            "web.json:2: service.port: invalid port \"80a\": expected a number from 0 to 65535");
    rejects("{\"service\": {\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1.5}}",
            "web.json:1: service.port: expected a whole number");
    rejects("{\"service\": {\"name\": \"a\", \"port\": 1,\n\"address\": \"10.0\"}}",
            "web.json:2: service.address: invalid address \"10.0\": expected an IPv4 address, an IPv6 address, both as "
            "v4,v6, or a host name");
    rejects(ONE("\"tags\": [\"x\",\n\"a\\tb\"]"),
            "web.json:4: services[0].tags[1]: invalid tag \"a<U+0009>b\": expected up to 4096 printable bytes");
    rejects(ONE("\"tags\": \"x\""), "web.json:3: services[0].tags: expected a list of strings");
    rejects(ONE("\"tags\": [1]"), "web.json:3: services[0].tags[0]: expected a string");
    rejects(ONE("\"tags\": [\"a\",\"b\",\"c\",\"d\",\n\"e\"]"),
            "web.json:4: services[0].tags[4]: 5 tags exceed the limit of 4");
    rejects(ONE("\"meta\": {\"a\": \"b\",\n\"c\": 1}"), "web.json:4: services[0].meta.c: expected a string");
    rejects(ONE("\"meta\": {\"a=\": \"b\"}"),
            "web.json:3: services[0].meta.a=: invalid metadata key \"a=\": expected printable ASCII without '='");
    rejects(ONE("\"weight\": 0"),
            "web.json:3: services[0].weight: invalid WEIGHT \"0\": expected a number from 1 to 65535");
    rejects(ONE("\"weight\": 1, \"weights\": {\"passing\": 1}"),
            "web.json:3: services[0].weights.passing: the weight is already set by another key");
    rejects(ONE("\"weights\": {\"passing\": 0}"),
            "web.json:3: services[0].weights.passing: invalid WEIGHT \"0\": expected a number from 1 to 65535");
    rejects(ONE("\"priority\": 70000"),
            "web.json:3: services[0].priority: invalid PRIORITY \"70000\": expected a number from 0 to 65535");
    rejects(ONE("\"ports\": {\"http\": 1,\n\"x\": \"1/sctp\"}"),
            "web.json:4: services[0].ports.x: invalid named port \"1/sctp\": expected a number, number/tcp or "
            "number/udp");
    rejects(ONE("\"ports\": [1]"),
            "web.json:3: services[0].ports[0]: expected an object such as {\"name\": \"http\", \"port\": 8080}");
    rejects(ONE("\"region\": \"a\", \"locality\": {\n\"region\": \"a\"}"),
            "web.json:4: services[0].locality.region: the region is already set by another key");
    rejects(ONE("\"locality\": \"a\""), "web.json:3: services[0].locality: expected {\"region\": \"NAME\"}");
    rejects(ONE("\"region\": \"a b\", \"tags\": [\"x\"]"),
            "web.json:3: services[0].region: invalid region \"a b\": expected 1 to 63 letters, digits, '-', '_' and "
            "'.', beginning and ending with a letter or digit");
    rejects(ONE("\"region_addresses\": []"),
            "web.json:3: services[0].region_addresses: expected {\"REGION\": \"ADDRESS\"}");
    rejects(ONE("\"region_addresses\": {\"a\": \"1.1.1.2\",\n\"b\": \"db.example.com\"}"),
            "web.json:4: services[0].region_addresses.b: invalid address \"db.example.com\" for region \"b\": expected "
            "an IP address, not a host name");
    rejects(ONE("\"lease\": \"soon\""),
            "web.json:3: services[0].lease: invalid duration \"soon\" (examples: 500ms, 10s, 1m30s)");
    rejects(ONE("\"meta\": {\"k\": \"]}\\\"\\\\\", \"\\\"\": \"{\"},\n\"weight\": -1"),
            "web.json:4: services[0].weight: invalid WEIGHT \"-1\": expected a number from 1 to 65535");
    rejects(ONE("\"prots\": {}"), "web.json:3: services[0].prots: unknown key in a service; did you mean \"ports\"?");
    rejects(ONE("\"Port\": 2"), "web.json:3: services[0].Port: duplicate key: equivalent to \"port\"");
    rejects(ONE("\"weights\": [{\"passing\":\n0}]"),
            "web.json:4: services[0].weights.passing: invalid WEIGHT \"0\": expected a number from 1 to 65535");
    rejects(ONE("\"weights\": [{}, {}]"), "web.json:3: services[0].weights: expected {\"passing\": NUMBER}");
    rejects("{\"services\": {\"web_a\": [{\"address\": \"1.1.1.1\", \"port\": 1, \"id\": \"x\"}],\n"
            "\"Web-A\": [{\"address\": \"1.1.1.1\", \"port\": 2, \"id\": \"X\"}]}}",
            "web.json:2: instance \"X\" of service \"Web-A\" is already defined on line 1");
}

static void invalid_checks_are_rejected(void **state)
{
    rejects(ONE("\"check\": 1"),
            "web.json:3: services[0].check: expected an object with \"http\", \"tcp\", \"udp\", \"grpc\" "
            "or \"ttl\", or a string such as \"http://:8080/healthz\"");
    rejects(CHECK("\"interval\": \"1s\""),
            "web.json:3: services[0].check: \"http\", \"tcp\", \"udp\", \"grpc\" or \"ttl\" is missing");
    rejects(CHECK("\"tcp\": \":1\", \"http\": \"http://:1/\""),
            "web.json:3: services[0].check.http: a check must have only one of \"http\", \"tcp\", \"udp\", \"grpc\" or "
            "\"ttl\"; "
            "use a \"checks\" list for several checks");
    rejects(ONE("\"checks\": [\"tcp://:1\",\n\"tcp://:0\"]"),
            "web.json:4: services[0].checks[1]: invalid check \"tcp://:0\": expected a port from 1 to 65535 after the "
            "colon");
    rejects(CHECK("\"tcp\": \":1 interval=1s\""),
            "web.json:3: services[0].check.tcp: \":1 interval=1s\": spaces are not allowed");
    rejects(CHECK("\"http\": \"ftp://x\""),
            "web.json:3: services[0].check.http: invalid URL \"ftp://x\": expected http://... or https://...");
    rejects(CHECK("\"http\": \"http://:1/\",\n\"header\": {\"a\": [1]}"),
            "web.json:4: services[0].check.header: expected {\"NAME\": [\"VALUE\"]}");
    rejects(CHECK("\"args\": [\"/bin/x\"]"),
            "web.json:3: services[0].check.args: Scripts are disabled in definitions: configure [script NAME], and use "
            "the check \"script:NAME\" in a service file");
    rejects(CHECK("\"ScriptArgs\": [\"/bin/x\"]"),
            "web.json:3: services[0].check.ScriptArgs: Scripts are disabled in definitions: configure [script NAME], "
            "and use the check \"script:NAME\" in a service file");
    rejects(CHECK("\"h2ping\": \":1\", \"h2ping_use_tls\": 0"),
            "web.json:3: services[0].check.h2ping_use_tls: expected true or false");
    rejects(CHECK("\"tcp\": \":1\", \"intervall\": \"1s\""),
            "web.json:3: services[0].check.intervall: unknown key in a check; did you mean \"interval\"?");
    rejects(CHECK("\"tcp\": \":1\", \"interval\": 10"), "web.json:3: services[0].check.interval: expected a string");
    rejects(CHECK("\"tcp\": \":1\", \"interval\": \"1m30\""),
            "web.json:3: services[0].check.interval: invalid duration \"1m30\" (examples: 500ms, 10s, 1m30s)");
    rejects(CHECK("\"tcp\": \":1\", \"interval\": \"1.0005s\""),
            "web.json:3: services[0].check.interval: invalid duration \"1.0005s\" (examples: 500ms, 10s, 1m30s)");
    rejects(CHECK("\"tcp\": \":1\", \"success_before_passing\": \"2 remove=1m\""),
            "web.json:3: services[0].check.success_before_passing: invalid value 2 remove=1m: expected a number of 0 "
            "or more");
    rejects(CHECK("\"ttl\": \"10s\", \"interval\": \"10s\""),
            "web.json:3: services[0].check: check: unknown option \"interval\" for ttl checks; valid options are "
            "remove, initial, tag, mode, each as key=value");
}

/* ── truncated and oversized files ── */

static void truncated_file_error_has_line_number(void **state)
{
    const size_t len = sizeof(consul_file) - 2; /* Exclude the final newline and the NUL. */
    for (size_t n = 0; n < len; n++) {
        struct service_file f;
        struct err e;
        unsigned line, lines = 1;
        for (size_t i = 0; i < n; i++)
            lines += consul_file[i] == '\n';
        assert_int_equal(parse(consul_file, n, NULL, false, &f, NULL, &e), ERR_BADARG);
        assert_int_equal(sscanf(e.text, "web.json:%u: invalid JSON", &line), 1);
        assert_in_range(line, 1, lines);
    }
}

static void deep_nesting_is_rejected(void **state)
{
    struct service_file f;
    struct err e;
    struct buf text;
    buf_init(&text, 0);
    buf_puts(&text, "{\"service\": {\"name\": \"a\", \"address\": \"1.1.1.1\", \"port\": 1, \"proxy\": ");
    for (int i = 0; i < 100000; i++)
        buf_putc(&text, '[');
    assert_int_equal(parse(buf_cstr(&text), text.len, NULL, false, &f, NULL, &e), ERR_BADARG);
    assert_string_equal(e.text, "web.json:1: invalid JSON: maximum parsing depth reached near '['");
    buf_fini(&text);
}

static void large_file_is_read_up_to_size_limit(void **state)
{
    struct service_file f;
    struct err e;
    struct buf text;
    buf_init(&text, 0);
    buf_puts(&text, "{\"services\": {\"a\": [\n");
    for (unsigned i = 0; i < 20000; i++)
        buf_printf(&text, "\"10.1.%u.%u:80\"%s\n", i / 256, i % 256, i < 19999 ? "," : "]}}");
    assert_int_equal(parse(buf_cstr(&text), text.len, NULL, false, &f, NULL, &e), 0);
    assert_int_equal(f.n, 20000);
    assert_int_equal(f.items[19999].line, 20001);
    service_file_fini(&f);
    buf_fini(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(consul_definitions_are_read),
        cmocka_unit_test(grpc_checks_are_read),
        cmocka_unit_test(http_api_key_spellings_are_accepted),
        cmocka_unit_test(extension_keys_are_read),
        cmocka_unit_test(regions_are_read),
        cmocka_unit_test(lists_by_name_are_read),
        cmocka_unit_test(default_address_is_applied),
        cmocka_unit_test(backup_fields_are_read),
        cmocka_unit_test(backup_of_another_version_is_refused),
        cmocka_unit_test(overrides_are_read_only_when_allowed),
        cmocka_unit_test(leases_are_read_only_when_allowed),
        cmocka_unit_test(ignored_keys_warn_once),
        cmocka_unit_test(invalid_json_is_rejected),
        cmocka_unit_test(nul_byte_is_rejected),
        cmocka_unit_test(invalid_structure_is_rejected),
        cmocka_unit_test(invalid_instances_are_rejected),
        cmocka_unit_test(invalid_checks_are_rejected),
        cmocka_unit_test(truncated_file_error_has_line_number),
        cmocka_unit_test(deep_nesting_is_rejected),
        cmocka_unit_test(large_file_is_read_up_to_size_limit),
    };
    return cmocka_run_group_tests_name("service_file", tests, NULL, NULL);
}
