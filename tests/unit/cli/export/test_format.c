/* Checks the exact output of each export format, covering weights, priorities, IPv6 and the escaping of hostile
 * strings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/xalloc.h"
#include "cli/export/format.h"

#define INSTANCES_MAX 8

static const struct spec_limits limits = {8, 8, 8, 8, 4096, false};

struct format_fixture {
    struct format_options options;
    struct buf out, warnings;
    struct format_run run;
    const struct format *format;
    char folded[SERVICE_NAME_MAX + 1];
    struct catalog_instance instances[INSTANCES_MAX];
    struct catalog_service service;
};

static void setup(struct format_fixture *b, const struct format *format)
{
    memset(b, 0, sizeof(*b));
    b->options = (struct format_options){.domain = "service.local", .ttl_s = 5};
    buf_init(&b->out, 0);
    buf_init(&b->warnings, 0);
    b->run = (struct format_run){.options = &b->options, .txt_meta = "*", .out = &b->out, .warnings = &b->warnings};
    b->format = format;
    if (format->begin != NULL)
        format->begin(&b->run);
}

static void add(struct format_fixture *b, enum instance_state state, const struct spec_input *in)
{
    struct err e = {.code = 0};
    struct catalog_instance *i = &b->instances[b->service.n++];
    i->state = state;
    i->is_served = instance_state_is_healthy(state);
    if (spec_new(in, &limits, &i->spec, &e) != 0)
        fail_msg("%s", e.text);
    i->srv_weight = i->spec->weight;
    i->target = i->spec->id;
    i->records = xmalloc(listed_count(i->spec));
    memset(i->records, CATALOG_PUBLISHED | (i->is_served ? CATALOG_ALL_RECORDS : 0), listed_count(i->spec));
}

/* Exports the instances added so far as the service `name`, then releases them. */
static void service(struct format_fixture *b, const char *name)
{
    b->service.name = name;
    b->service.folded = label_fold(name, b->folded);
    b->service.instances = b->instances;
    b->format->service(&b->run, &b->service);
    while (b->service.n > 0)
        catalog_instance_fini(&b->instances[--b->service.n]);
}

static void expect_output(struct format_fixture *b, const char *expected, const char *warnings)
{
    if (b->format->end != NULL)
        b->format->end(&b->run);
    assert_false(b->out.failed);
    assert_string_equal(buf_cstr(&b->out), expected);
    assert_string_equal(buf_cstr(&b->warnings), warnings);
    buf_fini(&b->out);
    buf_fini(&b->warnings);
}

/* ── Sample instances ── */

static const struct spec_input plain = {.id = "a", .address = "10.0.0.5", .port = "80"};
static const struct spec_input dual = {
    .id = "b", .address = "10.0.0.6,2001:db8::6", .port = "81", .weight = "3", .priority = "2"};
static const struct spec_input v6 = {.id = "c", .address = "2001:db8::7", .port = "82"};

#define HOSTILE "\"};\n$(x) \\ {{"

static const char *const hostile_tags[] = {"v_2", "}\" ; {"};
static const struct meta hostile_meta[] = {{"a b\"", HOSTILE}, {"a.b_", "\xff"}};
static const struct port_input hostile_ports[] = {{"dns", "53/udp"}, {"dns", "54"}, {"m", "9"}};
static const char *const hostile_checks[] = {"http://:8080/\"}; interval=5s"};
static const struct spec_input hostile = {.id = "N-1",
                                          .address = "10.0.0.8",
                                          .port = "83",
                                          .weight = "65535",
                                          .lease_ms = 1500,
                                          .tags = hostile_tags,
                                          .n_tags = 2,
                                          .meta = hostile_meta,
                                          .n_meta = 2,
                                          .ports = hostile_ports,
                                          .n_ports = 3,
                                          .checks = hostile_checks,
                                          .n_checks = 1};

/* ── Service file format ── */

static void service_file_has_all_attributes(void **state)
{
    struct format_fixture b;
    setup(&b, &format_services);
    add(&b, STATE_CRITICAL, &plain);
    add(&b, STATE_DRAINING, &dual);
    service(&b, "web");
    add(&b, STATE_PASSING, &hostile);
    service(&b, "My_App");
    expect_output(
        &b,
        "{\"services\": [\n"
        "  {\"name\": \"web\", \"id\": \"a\", \"address\": \"10.0.0.5\", \"port\": 80},\n"
        "  {\"name\": \"web\", \"id\": \"b\", \"address\": \"10.0.0.6,2001:db8::6\", \"port\": 81, \"weight\": 3, "
        "\"priority\": 2, \"draining\": true},\n"
        "  {\"name\": \"My_App\", \"id\": \"N-1\", \"address\": \"10.0.0.8\", \"port\": 83, "
        "\"tags\": [\"v_2\", \"}\\\" ; {\"], "
        "\"meta\": {\"a b\\\"\": \"\\\"};\\n$(x) \\\\ {{\", \"a.b_\": \"\xef\xbf\xbd\"}, \"weight\": 65535, "
        "\"ports\": [{\"name\": \"dns\", \"port\": \"53/udp\"}, {\"name\": \"dns\", \"port\": 54}, "
        "{\"name\": \"m\", \"port\": 9}], \"lease\": \"1500ms\", "
        "\"checks\": [\"http://:8080/\\\"}; interval=5s\"]}\n"
        "]}\n",
        "My_App N-1: the metadata value is not valid UTF-8; invalid bytes are exported as U+FFFD\n");
}

static void uniquely_named_ports_form_an_object(void **state)
{
    struct format_fixture b;
    static const struct spec_input in = {
        .id = "a", .address = "10.0.0.5", .port = "80", .ports = hostile_ports + 1, .n_ports = 2};
    setup(&b, &format_services);
    add(&b, STATE_PASSING, &in);
    service(&b, "web");
    expect_output(&b,
                  "{\"services\": [\n"
                  "  {\"name\": \"web\", \"id\": \"a\", \"address\": \"10.0.0.5\", \"port\": 80, "
                  "\"ports\": {\"dns\": 54, \"m\": 9}}\n"
                  "]}\n",
                  "");
}

static void regions_are_written(void **state)
{
    struct format_fixture b;
    static const struct region_input addresses[] = {{"office", "203.0.113.7,2001:db8::7"}, {"us", "203.0.113.8"}};
    static const struct spec_input in = {.id = "a",
                                         .address = "10.0.0.5",
                                         .port = "80",
                                         .region = "eu-1",
                                         .region_addresses = addresses,
                                         .n_region_addresses = 2};
    setup(&b, &format_services);
    add(&b, STATE_PASSING, &in);
    service(&b, "web");
    expect_output(&b,
                  "{\"services\": [\n"
                  "  {\"name\": \"web\", \"id\": \"a\", \"address\": \"10.0.0.5\", \"port\": 80, \"region\": \"eu-1\", "
                  "\"region_addresses\": {\"office\": \"203.0.113.7,2001:db8::7\", \"us\": \"203.0.113.8\"}}\n"
                  "]}\n",
                  "");
    setup(&b, &format_prometheus);
    add(&b, STATE_PASSING, &in);
    service(&b, "web");
    expect_output(
        &b,
        "[\n"
        "  {\"targets\": [\"10.0.0.5:80\"], \"labels\": {\"service\": \"web\", \"__meta_rollcall_id\": \"a\", "
        "\"__meta_rollcall_region\": \"eu-1\"}}\n"
        "]\n",
        "");
}

static void empty_registry_yields_valid_file(void **state)
{
    struct format_fixture b;
    setup(&b, &format_services);
    expect_output(&b, "{\"services\": []}\n", "");
    setup(&b, &format_prometheus);
    service(&b, "web");
    expect_output(&b, "[]\n", "");
}

/* ── Hosts file format ── */

static void hosts_has_each_address_with_its_names(void **state)
{
    struct format_fixture b;
    setup(&b, &format_hosts);
    add(&b, STATE_PASSING, &dual);
    add(&b, STATE_PASSING, &hostile);
    service(&b, "My_App");
    expect_output(&b,
                  "# Generated by rollcall export. Do not edit.\n"
                  "10.0.0.6\tb.my-app.service.local my-app.service.local my_app.service.local\n"
                  "2001:db8::6\tb.my-app.service.local my-app.service.local my_app.service.local\n"
                  "10.0.0.8\tn-1.my-app.service.local my-app.service.local my_app.service.local\n",
                  "");
}

/* ── Zone file format ── */

#define ZONE_HEAD                                                                                                      \
    "; Generated by rollcall export. Do not edit.\n"                                                                   \
    "$ORIGIN service.local.\n"                                                                                         \
    "$TTL 5\n"                                                                                                         \
    "@\tIN\tSOA\tlocalhost. hostmaster (\n"                                                                            \
    "\t           ; serial\n"                                                                                          \
    "\t60 10 86400 5 )\n"                                                                                              \
    "@\tIN\tNS\tlocalhost.\n"

static void zone_has_all_served_names(void **state)
{
    struct format_fixture b;
    static const char *const tags[] = {"blue", "c"}; /* The tag "c" collides with an instance ID. */
    static const struct spec_input tagged = {.id = "a",
                                             .address = "10.0.0.5",
                                             .port = "80",
                                             .tags = tags,
                                             .n_tags = 2,
                                             .ports = hostile_ports,
                                             .n_ports = 1};
    static const struct spec_input same_address = {.id = "b", .address = "10.0.0.5", .port = "81", .weight = "7"};
    setup(&b, &format_zone);
    assert_true(b.run.has_serial);
    assert_memory_equal(buf_cstr(&b.out) + b.run.serial_offset, "           ; serial", 19);
    add(&b, STATE_PASSING, &tagged);
    b.instances[0].records[LISTED_FIRST_TAG + 1] = CATALOG_ALL_RECORDS; /* The server does not publish that name. */
    add(&b, STATE_PASSING, &same_address);
    add(&b, STATE_WARNING, &v6);
    service(&b, "web");
    expect_output(&b,
                  ZONE_HEAD "web\tIN\tA\t10.0.0.5\n"
                            "web\tIN\tAAAA\t2001:db8::7\n"
                            "web\tIN\tSRV\t0 256 80 a.web\n"
                            "web\tIN\tSRV\t0 1792 81 b.web\n"
                            "web\tIN\tSRV\t0 256 82 c.web\n"
                            "all.web\tIN\tCNAME\tweb\n"
                            "_web._tcp\tIN\tSRV\t0 256 80 a.web\n"
                            "_web._tcp\tIN\tSRV\t0 1792 81 b.web\n"
                            "_web._tcp\tIN\tSRV\t0 256 82 c.web\n"
                            "_web._udp\tIN\tSRV\t0 256 80 a.web\n"
                            "_web._udp\tIN\tSRV\t0 1792 81 b.web\n"
                            "_web._udp\tIN\tSRV\t0 256 82 c.web\n"
                            "peers.web\tIN\tA\t10.0.0.5\n"
                            "peers.web\tIN\tAAAA\t2001:db8::7\n"
                            "peers.web\tIN\tSRV\t0 256 80 a.web\n"
                            "peers.web\tIN\tSRV\t0 1792 81 b.web\n"
                            "peers.web\tIN\tSRV\t0 256 82 c.web\n"
                            "blue.web\tIN\tA\t10.0.0.5\n"
                            "blue.web\tIN\tSRV\t0 1 80 a.web\n"
                            "all.blue.web\tIN\tCNAME\tblue.web\n"
                            "_web._blue\tIN\tSRV\t0 1 80 a.web\n"
                            "_dns._udp.web\tIN\tSRV\t0 1 53 a.web\n"
                            "peers.blue.web\tIN\tA\t10.0.0.5\n"
                            "peers.blue.web\tIN\tSRV\t0 1 80 a.web\n"
                            "_dns._udp.peers.web\tIN\tSRV\t0 1 53 a.web\n"
                            "a.web\tIN\tA\t10.0.0.5\n"
                            "a.web\tIN\tSRV\t0 1 80 a.web\n"
                            "a.web\tIN\tTXT\t\"\"\n"
                            "b.web\tIN\tA\t10.0.0.5\n"
                            "b.web\tIN\tSRV\t0 7 81 b.web\n"
                            "b.web\tIN\tTXT\t\"\"\n"
                            "c.web\tIN\tAAAA\t2001:db8::7\n"
                            "c.web\tIN\tSRV\t0 1 82 c.web\n"
                            "c.web\tIN\tTXT\t\"\"\n",
                  "");
}

static void underscore_name_is_exported_in_both_spellings(void **state)
{
    struct format_fixture b;
    setup(&b, &format_zone);
    add(&b, STATE_PASSING, &hostile);
    service(&b, "My_App");
    expect_output(&b,
                  ZONE_HEAD "my-app\tIN\tA\t10.0.0.8\n"
                            "my-app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "all.my-app\tIN\tCNAME\tmy-app\n"
                            "_my-app._tcp\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "_my-app._udp\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "peers.my-app\tIN\tA\t10.0.0.8\n"
                            "peers.my-app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "my_app\tIN\tA\t10.0.0.8\n"
                            "my_app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "all.my_app\tIN\tCNAME\tmy_app\n"
                            "_my_app._tcp\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "_my_app._udp\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "peers.my_app\tIN\tA\t10.0.0.8\n"
                            "peers.my_app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "v-2.my-app\tIN\tA\t10.0.0.8\n"
                            "v-2.my-app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "all.v-2.my-app\tIN\tCNAME\tv-2.my-app\n"
                            "v_2.my_app\tIN\tA\t10.0.0.8\n"
                            "v_2.my_app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "all.v_2.my_app\tIN\tCNAME\tv_2.my_app\n"
                            "_my-app._v-2\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "_my_app._v_2\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "_dns._tcp.my-app\tIN\tSRV\t0 65535 54 n-1.my-app\n"
                            "_dns._tcp.my_app\tIN\tSRV\t0 65535 54 n-1.my-app\n"
                            "_dns._udp.my-app\tIN\tSRV\t0 65535 53 n-1.my-app\n"
                            "_dns._udp.my_app\tIN\tSRV\t0 65535 53 n-1.my-app\n"
                            "_m._tcp.my-app\tIN\tSRV\t0 65535 9 n-1.my-app\n"
                            "_m._tcp.my_app\tIN\tSRV\t0 65535 9 n-1.my-app\n"
                            "peers.v-2.my-app\tIN\tA\t10.0.0.8\n"
                            "peers.v-2.my-app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "peers.v_2.my_app\tIN\tA\t10.0.0.8\n"
                            "peers.v_2.my_app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "_dns._tcp.peers.my-app\tIN\tSRV\t0 65535 54 n-1.my-app\n"
                            "_dns._tcp.peers.my_app\tIN\tSRV\t0 65535 54 n-1.my-app\n"
                            "_dns._udp.peers.my-app\tIN\tSRV\t0 65535 53 n-1.my-app\n"
                            "_dns._udp.peers.my_app\tIN\tSRV\t0 65535 53 n-1.my-app\n"
                            "_m._tcp.peers.my-app\tIN\tSRV\t0 65535 9 n-1.my-app\n"
                            "_m._tcp.peers.my_app\tIN\tSRV\t0 65535 9 n-1.my-app\n"
                            "n-1.my-app\tIN\tA\t10.0.0.8\n"
                            "n-1.my-app\tIN\tSRV\t0 65535 83 n-1.my-app\n"
                            "n-1.my-app\tIN\tTXT\t\"a b\\\"=\\\"};\\010$(x) \\\\ {{\"\t\"a.b_=\\255\"\n",
                  "the zone has address records whose names contain '_'; BIND loads it only with \"check-names primary "
                  "ignore\"\n");
}

/* Ends the zone, and compares its records whose lines contain `part`. */
static void expect_records(struct format_fixture *b, const char *part, const char *expected)
{
    struct buf found = {0};
    char *rest = NULL;
    buf_cstr(&b->out);
    char *records = strstr((char *)b->out.data, "\tNS\t");
    for (char *line = strtok_r(strchr(records, '\n'), "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        if (strstr(line, part) != NULL)
            buf_printf(&found, "%s\n", line);
    assert_string_equal(buf_cstr(&found), expected);
    buf_fini(&found);
    buf_fini(&b->out);
    buf_fini(&b->warnings);
}

static void add_tagged(struct format_fixture *b, enum instance_state state, struct spec_input in, const char *tag)
{
    in.tags = &tag;
    in.n_tags = 1;
    add(b, state, &in);
}

/* Exports one instance with a tag. */
static void expect_tag_records(const char *domain, const char *name, const char *tag, const char *part,
                               const char *expected)
{
    struct format_fixture b;
    setup(&b, &format_zone);
    b.options.domain = domain;
    add_tagged(&b, STATE_PASSING, plain, tag);
    service(&b, name);
    expect_records(&b, part, expected);
}

static void only_the_name_all_has_standby_addresses(void **state)
{
    static const struct {
        uint8_t records;
        const char *expected;
    } rows[] = {
        {LISTED_SRV | LISTED_AAAA, "all.web\tIN\tA\t10.0.0.6\nall.web\tIN\tAAAA\t2001:db8::6\n"},
        {LISTED_SRV | LISTED_A, "all.web\tIN\tA\t10.0.0.6\nall.web\tIN\tAAAA\t2001:db8::6\n"},
        {CATALOG_ALL_RECORDS, ""},
    };
    struct format_fixture b;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        setup(&b, &format_zone);
        add(&b, STATE_PASSING, &dual);
        b.instances[0].records[LISTED_SERVICE] = rows[i].records;
        service(&b, "web");
        expect_records(&b, "all.web\tIN\tA", rows[i].expected);
    }
    setup(&b, &format_zone);
    add(&b, STATE_PASSING, &plain);
    add(&b, STATE_PASSING, &v6);
    b.instances[0].records[LISTED_SERVICE] = LISTED_SRV | LISTED_A;
    b.instances[1].records[LISTED_SERVICE] = LISTED_SRV | LISTED_AAAA;
    service(&b, "web");
    expect_records(&b, "all.", "all.web\tIN\tCNAME\tweb\n");
    setup(&b, &format_zone);
    add(&b, STATE_PASSING, &plain);
    b.instances[0].records[LISTED_SERVICE] = LISTED_SRV;
    service(&b, "web");
    expect_records(&b, "all.", "all.web\tIN\tA\t10.0.0.5\nall.web\tIN\tSRV\t0 1 80 a.web\n");
}

static void an_unserved_instance_is_only_in_peers_and_its_own_name(void **state)
{
    struct format_fixture b;
    setup(&b, &format_zone);
    add_tagged(&b, STATE_CRITICAL, plain, "blue");
    service(&b, "web");
    assert_int_equal(b.run.n_instances, 1);
    expect_records(&b, "",
                   "peers.web\tIN\tA\t10.0.0.5\npeers.web\tIN\tSRV\t0 1 80 a.web\n"
                   "peers.blue.web\tIN\tA\t10.0.0.5\npeers.blue.web\tIN\tSRV\t0 1 80 a.web\n"
                   "a.web\tIN\tA\t10.0.0.5\na.web\tIN\tSRV\t0 1 80 a.web\na.web\tIN\tTXT\t\"\"\n");
}

static void a_tag_has_the_instances_that_are_published_under_it(void **state)
{
    struct format_fixture b;
    setup(&b, &format_zone);
    add_tagged(&b, STATE_PASSING, plain, "blue");
    add_tagged(&b, STATE_PASSING, dual, "green");
    add_tagged(&b, STATE_PASSING, v6, "blue");
    b.instances[1].records[LISTED_FIRST_TAG] = CATALOG_ALL_RECORDS;
    service(&b, "web");
    assert_null(strstr(buf_cstr(&b.out), "green"));
    expect_records(&b, "_web._b", "_web._blue\tIN\tSRV\t0 1 80 a.web\n_web._blue\tIN\tSRV\t0 1 82 c.web\n");
}

static void special_tags_have_only_the_names_that_the_server_gives_them(void **state)
{
    expect_tag_records("d", "web", "tcp", "_tcp", "_web._tcp\tIN\tSRV\t0 1 80 a.web\n");
    expect_tag_records("d", "web", "udp", "_udp", "_web._udp\tIN\tSRV\t0 1 80 a.web\n");
    expect_tag_records("d", "web", "v1.2", "._v1", "");
    expect_tag_records("d", "web", "k=v", "k=v", "");
    expect_tag_records("d", "web", "_db._tcp", "_db._tcp.web\tIN\tA", "");
    expect_tag_records("d", "web", "_db._tcp", "peers._db._tcp.web", "peers._db._tcp.web\tIN\tSRV\t0 1 80 a.web\n");
    expect_tag_records(
        "d", "web", "peers", "all.",
        "all.web\tIN\tCNAME\tweb\nall.peers.web\tIN\tA\t10.0.0.5\nall.peers.web\tIN\tSRV\t0 1 80 a.web\n");
}

#define LABEL_62 "x2345678901234567890123456789012345678901234567890123456789012"
#define LABEL_63 LABEL_62 "3"

/* One name that is too long would make a name server reject the whole zone. */
static void names_that_are_too_long_are_omitted(void **state)
{
    /* 53 characters remain for a relative name. */
    static const char domain[] = LABEL_63 "." LABEL_63 "." LABEL_63 ".example";
    const char *tag_49 = &LABEL_63[63 - 49];
    const char *tag_50 = &LABEL_63[63 - 50];
    char expected[256];
    snprintf(expected, sizeof(expected), "%s.web\tIN\tA\t10.0.0.5\n%s.web\tIN\tSRV\t0 1 80 a.web\n", tag_49, tag_49);
    expect_tag_records(domain, "web", tag_49, tag_49, expected);
    expect_tag_records(domain, "web", tag_50, tag_50, "");
    expect_tag_records("d", "web", LABEL_62, "._x", "_web._" LABEL_62 "\tIN\tSRV\t0 1 80 a.web\n");
    expect_tag_records("d", "web", LABEL_63, "._x", "");
}

static void metadata_that_is_too_long_for_a_string_is_omitted(void **state)
{
    char value[255], expected[300];
    struct format_fixture b;
    snprintf(value, sizeof(value), "%0253d", 0);
    snprintf(expected, sizeof(expected), "a.web\tIN\tTXT\t\"k=%s\"\n", value);
    const struct meta meta[] = {{"k", value}, {"k2", value}};
    setup(&b, &format_zone);
    add(&b, STATE_PASSING,
        &(struct spec_input){.id = "a", .address = "10.0.0.5", .port = "80", .meta = meta, .n_meta = 2});
    service(&b, "web");
    expect_records(&b, "TXT", expected);
}

static void a_reverse_zone_has_no_services(void **state)
{
    static const char *const domains[] = {"0.10.IN-ADDR.arpa", "8.b.d.0.1.0.0.2.ip6.arpa", "ip6.arpa"};
    struct format_fixture b;
    for (size_t i = 0; i < ARRAY_LEN(domains); i++) {
        setup(&b, &format_zone);
        b.options.domain = domains[i];
        add(&b, STATE_PASSING, &dual);
        service(&b, "web");
        expect_records(&b, "", "");
    }
}

/* ── Prometheus format ── */

static void targets_have_labels(void **state)
{
    struct format_fixture b;
    static const struct meta meta[] = {{"a-b", "1"}, {"a_b", "2"}};
    static const struct spec_input two_keys = {
        .id = "k", .address = "10.0.0.9", .port = "84", .meta = meta, .n_meta = 2};
    setup(&b, &format_prometheus);
    add(&b, STATE_PASSING, &v6);
    add(&b, STATE_CRITICAL, &two_keys);
    add(&b, STATE_PASSING, &hostile);
    service(&b, "My_App");
    expect_output(
        &b,
        "[\n"
        "  {\"targets\": [\"[2001:db8::7]:82\"], \"labels\": {\"service\": \"My_App\", "
        "\"__meta_rollcall_id\": \"c\"}},\n"
        "  {\"targets\": [\"10.0.0.9:84\"], \"labels\": {\"service\": \"My_App\", \"__meta_rollcall_id\": \"k\", "
        "\"__meta_rollcall_state\": \"critical\", \"__meta_rollcall_metadata_a_b\": \"1\"}},\n"
        "  {\"targets\": [\"10.0.0.8:83\"], \"labels\": {\"service\": \"My_App\", \"__meta_rollcall_id\": \"N-1\", "
        "\"__meta_rollcall_tags\": \",v_2,}\\\" ; {,\", "
        "\"__meta_rollcall_metadata_a_b_\": \"\\\"};\\n$(x) \\\\ {{\"}}\n"
        "]\n",
        "My_App k: metadata key \"a_b\" is omitted because another key maps to the same Prometheus label\n"
        "My_App N-1: metadata key \"a.b_\" is omitted because another key maps to the same Prometheus label\n");
}

static void named_port_replaces_default_port(void **state)
{
    struct format_fixture b;
    setup(&b, &format_prometheus);
    b.options.port = "DNS";
    add(&b, STATE_PASSING, &hostile);
    assert_int_equal(format_port(b.instances[0].spec, "m"), 9);
    assert_int_equal(format_port(b.instances[0].spec, "none"), 0);
    assert_int_equal(format_port(b.instances[0].spec, NULL), 83);
    service(&b, "web");
    /* The TCP port is preferred to the UDP port of the same name. */
    assert_non_null(strstr(buf_cstr(&b.out), "[\"10.0.0.8:54\"]"));
    buf_fini(&b.out);
    buf_fini(&b.warnings);
}

/* ── HAProxy and nginx formats ── */

#define BALANCER_HEAD "# Generated by rollcall export. Do not edit.\n"

static void haproxy_has_a_backend_for_each_service(void **state)
{
    struct format_fixture b;
    setup(&b, &format_haproxy);
    add(&b, STATE_PASSING, &plain);
    add(&b, STATE_WARNING, &dual);
    add(&b, STATE_DRAINING, &v6);
    service(&b, "web");
    service(&b, "none");
    expect_output(&b,
                  BALANCER_HEAD "\nbackend web\n"
                                "    server a 10.0.0.5:80 weight 1 check\n"
                                "    server b 10.0.0.6:81 weight 3 check backup\n"
                                "    server c [2001:db8::7]:82 weight 1 check disabled\n"
                                "\nbackend none\n",
                  "");
}

static void haproxy_weights_are_scaled_to_256(void **state)
{
    struct format_fixture b;
    static const struct spec_input heavy = {.id = "h", .address = "10.0.0.1", .port = "80", .weight = "1024"};
    static const struct spec_input half = {.id = "i", .address = "10.0.0.2", .port = "80", .weight = "512"};
    static const struct spec_input light = {.id = "j", .address = "10.0.0.3", .port = "80", .weight = "1"};
    static const struct spec_input full = {.id = "k", .address = "10.0.0.4", .port = "80", .weight = "256"};
    static const struct spec_input backup = {
        .id = "s", .address = "10.0.0.5", .port = "80", .weight = "2048", .priority = "1"};
    setup(&b, &format_haproxy);
    add(&b, STATE_PASSING, &heavy);
    add(&b, STATE_PASSING, &half);
    add(&b, STATE_PASSING, &backup);
    add(&b, STATE_PASSING, &light);
    service(&b, "web");
    add(&b, STATE_PASSING, &light);
    add(&b, STATE_PASSING, &full);
    service(&b, "api");
    add(&b, STATE_PASSING, &hostile);
    service(&b, "alone");
    expect_output(&b,
                  BALANCER_HEAD "\nbackend web\n"
                                "    server h 10.0.0.1:80 weight 256 check\n"
                                "    server i 10.0.0.2:80 weight 128 check\n"
                                "    server s 10.0.0.5:80 weight 256 check backup\n"
                                "    server j 10.0.0.3:80 weight 1 check\n"
                                "\nbackend api\n"
                                "    server j 10.0.0.3:80 weight 1 check\n"
                                "    server k 10.0.0.4:80 weight 256 check\n"
                                "\nbackend alone\n"
                                "    server N-1 10.0.0.8:83 weight 256 check\n",
                  "");
}

static void nginx_has_an_upstream_for_each_service(void **state)
{
    struct format_fixture b;
    setup(&b, &format_nginx);
    add(&b, STATE_PASSING, &plain);
    add(&b, STATE_WARNING, &dual);
    add(&b, STATE_DRAINING, &v6);
    add(&b, STATE_PASSING, &hostile);
    service(&b, "My_App");
    service(&b, "none");
    expect_output(&b,
                  BALANCER_HEAD "\nupstream My_App {\n"
                                "    server 10.0.0.5:80 weight=1;\n"
                                "    server 10.0.0.6:81 weight=3 backup;\n"
                                "    server [2001:db8::7]:82 weight=1 down;\n"
                                "    server 10.0.0.8:83 weight=65535;\n"
                                "}\n"
                                "\nupstream none {\n"
                                "    server 127.0.0.1:1 down; # placeholder: no instances available\n"
                                "}\n",
                  "");
}

/* Only served instances determine the primary priority. If all primaries are down, the next priority is not marked as
 * backup. */
static void backup_is_promoted_when_primary_is_down(void **state)
{
    struct format_fixture b;
    setup(&b, &format_nginx);
    add(&b, STATE_CRITICAL, &plain);
    add(&b, STATE_PASSING, &dual);
    service(&b, "web");
    expect_output(&b,
                  BALANCER_HEAD "\nupstream web {\n"
                                "    server 10.0.0.5:80 weight=1 down;\n"
                                "    server 10.0.0.6:81 weight=3;\n"
                                "}\n",
                  "");
}

static void formats_are_found_by_name(void **state)
{
    for (size_t i = 0; format_table[i] != NULL; i++) {
        assert_ptr_equal(format_find(format_table[i]->name), format_table[i]);
        assert_non_null(strstr(FORMAT_NAMES, format_table[i]->name));
    }
    assert_null(format_find("toml"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(service_file_has_all_attributes),
        cmocka_unit_test(uniquely_named_ports_form_an_object),
        cmocka_unit_test(regions_are_written),
        cmocka_unit_test(empty_registry_yields_valid_file),
        cmocka_unit_test(hosts_has_each_address_with_its_names),
        cmocka_unit_test(zone_has_all_served_names),
        cmocka_unit_test(underscore_name_is_exported_in_both_spellings),
        cmocka_unit_test(targets_have_labels),
        cmocka_unit_test(named_port_replaces_default_port),
        cmocka_unit_test(haproxy_has_a_backend_for_each_service),
        cmocka_unit_test(haproxy_weights_are_scaled_to_256),
        cmocka_unit_test(nginx_has_an_upstream_for_each_service),
        cmocka_unit_test(backup_is_promoted_when_primary_is_down),
        cmocka_unit_test(formats_are_found_by_name),
        cmocka_unit_test(only_the_name_all_has_standby_addresses),
        cmocka_unit_test(an_unserved_instance_is_only_in_peers_and_its_own_name),
        cmocka_unit_test(a_tag_has_the_instances_that_are_published_under_it),
        cmocka_unit_test(special_tags_have_only_the_names_that_the_server_gives_them),
        cmocka_unit_test(names_that_are_too_long_are_omitted),
        cmocka_unit_test(a_reverse_zone_has_no_services),
        cmocka_unit_test(metadata_that_is_too_long_for_a_string_is_omitted),
    };
    return cmocka_run_group_tests_name("cli format", tests, NULL, NULL);
}
