/* Tests parsing LIST replies into instance specs, including malicious replies from an untrusted server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "cli/export/catalog.h"

struct text {
    const char *at;
};

static int text_read(void *arg, void *to, size_t cap, struct err *e)
{
    struct text *t = arg;
    size_t n = strlen(t->at);
    n = n < cap ? n : cap;
    memcpy(to, t->at, n);
    t->at += n;
    return (int)n;
}

static int parse(const char *resp, struct catalog_instance *out, struct err *e)
{
    struct text text = {resp};
    struct reply_source s;
    struct reply r;
    reply_source_init(&s, text_read, &text);
    assert_int_equal(reply_read(&s, &r, NULL), 0);
    int rc = catalog_parse(&r, false, 0, out, e);
    reply_fini(&r);
    return rc;
}

#define HEAD "+id\r\n+a\r\n+address\r\n+10.0.0.5\r\n+port\r\n:80\r\n+state\r\n+warning\r\n"

static void minimal_instance_is_parsed(void **state)
{
    struct catalog_instance i;
    assert_int_equal(parse("*8\r\n" HEAD, &i, NULL), 0);
    assert_string_equal(i.spec->id, "a");
    assert_int_equal(i.state, STATE_WARNING);
    assert_int_equal(i.spec->weight, 1);
    assert_int_equal(i.spec->lease_ms, 0);
    catalog_instance_fini(&i);
}

static void all_attributes_are_parsed(void **state)
{
    struct catalog_instance i;
    assert_int_equal(parse("*26\r\n" HEAD "+weight\r\n:7\r\n+priority\r\n:3\r\n+bound\r\n#t\r\n+lease_ms\r\n:1500\r\n"
                           "+tags\r\n*2\r\n+x\r\n+y\r\n+meta\r\n*2\r\n+k\r\n+v\r\n"
                           "+ports\r\n*2\r\n%3\r\n+name\r\n+m\r\n+number\r\n:9\r\n+protocol\r\n+udp\r\n"
                           "%3\r\n+name\r\n+n\r\n+number\r\n:10\r\n+protocol\r\n+tcp\r\n"
                           "+region\r\n+eu\r\n+region_addresses\r\n*2\r\n+office\r\n+203.0.113.7\r\n",
                           &i, NULL),
                     0);
    const struct instance_spec *d = i.spec;
    assert_true(d->weight == 7 && d->priority == 3 && d->lease_ms == 1500 && d->n_tags == 2 && d->n_meta == 1);
    assert_string_equal(d->more->tags[1], "y");
    assert_string_equal(d->more->meta[0].value, "v");
    assert_int_equal(attribute_number(d, ATTRIBUTE_BOUND), 1);
    assert_int_equal(d->n_ports, 2);
    assert_string_equal(attribute_text(d, ATTRIBUTE_REGION), "eu");
    assert_int_equal(spec_extra(d)->n_addresses, 1);
    assert_string_equal(spec_extra(d)->addresses[0].region, "office");
    assert_true(d->more->ports[0].is_udp && d->more->ports[0].number == 9 && !d->more->ports[1].is_udp);
    catalog_instance_fini(&i);
}

/* A check inherited from the service is not exported, because importing it would turn it into an instance-level
 * check. */
static void service_level_check_is_omitted(void **state)
{
    struct catalog_instance i;
    assert_int_equal(
        parse("*10\r\n" HEAD "+checks\r\n*1\r\n*4\r\n+check\r\n+ttl 15s\r\n+from\r\n+service\r\n", &i, NULL), 0);
    assert_int_equal(i.spec->n_checks, 0);
    catalog_instance_fini(&i);
    assert_int_equal(
        parse("*10\r\n" HEAD "+checks\r\n*1\r\n*4\r\n+check\r\n+ttl 15s\r\n+from\r\n+instance\r\n", &i, NULL), 0);
    assert_int_equal(i.spec->n_checks, 1);
    catalog_instance_fini(&i);
}

static void a_check_that_the_server_has_added_is_omitted(void **state)
{
    struct catalog_instance i;
    assert_int_equal(parse("*12\r\n" HEAD "+silent\r\n+probed\r\n+checks\r\n*2\r\n"
                           "*2\r\n+check\r\n+ttl 15s\r\n*2\r\n+check\r\n+tcp\r\n",
                           &i, NULL),
                     0);
    assert_int_equal(i.spec->n_checks, 1);
    catalog_instance_fini(&i);
    assert_int_equal(parse("*10\r\n" HEAD "+silent\r\n+probed\r\n", &i, NULL), 0);
    assert_int_equal(i.spec->n_checks, 0);
    catalog_instance_fini(&i);
}

static void a_stopping_instance_is_copied_without_its_holder(void **state)
{
    struct catalog_instance i;
    assert_int_equal(parse("*14\r\n" HEAD "+lease_ms\r\n:9000\r\n+holder\r\n+h\r\n+stopping\r\n#t\r\n", &i, NULL), 0);
    assert_int_equal(attribute_count(i.spec, ATTRIBUTE_HOLDER), 0);
    assert_true(i.is_stopping);
    catalog_instance_fini(&i);
}

static void records_are_those_that_the_server_lists(void **state)
{
    struct catalog_instance i;
    assert_int_equal(parse("*16\r\n" HEAD "+served\r\n#t\r\n+srv_weight\r\n:65535\r\n+tags\r\n*2\r\n+x\r\n+y\r\n"
                           "+records\r\n%2\r\n+\r\n*2\r\n+AAAA\r\n+SRV\r\n+x\r\n*0\r\n",
                           &i, NULL),
                     0);
    assert_int_equal(i.srv_weight, 65535);
    assert_int_equal(i.records[LISTED_SERVICE], CATALOG_PUBLISHED | LISTED_AAAA | LISTED_SRV);
    assert_int_equal(i.records[LISTED_FIRST_TAG], CATALOG_PUBLISHED);
    assert_int_equal(i.records[LISTED_FIRST_TAG + 1], CATALOG_ALL_RECORDS);
    catalog_instance_fini(&i);
    assert_int_equal(parse("*10\r\n" HEAD "+srv_weight\r\n:65536\r\n", &i, NULL), 0);
    assert_int_equal(i.srv_weight, 1);
    catalog_instance_fini(&i);
}

static void assert_rejected(const char *resp, const char *reason)
{
    struct catalog_instance i;
    struct err e = {.code = 0};
    assert_int_equal(parse(resp, &i, &e), ERR_FORMAT);
    if (strstr(e.text, reason) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", e.text, reason);
}

static void injection_attempts_are_rejected(void **state)
{
    assert_rejected("*0\r\n", "address");
    assert_rejected("*6\r\n+id\r\n$9\r\na;\nb {};x\r\n+address\r\n+10.0.0.5\r\n+port\r\n:80\r\n", "id");
    assert_rejected("*6\r\n+id\r\n+a\r\n+address\r\n+10.0.0.5; x\r\n+port\r\n:80\r\n", "address");
    assert_rejected("*6\r\n+id\r\n+a\r\n+address\r\n+10.0.0.5\r\n+port\r\n:80000\r\n", "port");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(minimal_instance_is_parsed),
        cmocka_unit_test(all_attributes_are_parsed),
        cmocka_unit_test(service_level_check_is_omitted),
        cmocka_unit_test(injection_attempts_are_rejected),
        cmocka_unit_test(a_check_that_the_server_has_added_is_omitted),
        cmocka_unit_test(records_are_those_that_the_server_lists),
        cmocka_unit_test(a_stopping_instance_is_copied_without_its_holder),
    };
    return cmocka_run_group_tests_name("cli catalog", tests, NULL, NULL);
}
