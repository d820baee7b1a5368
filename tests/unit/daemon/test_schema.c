/* Tests the list of configuration sections, and configuration errors in builds without etcd or HTTP support. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "api/http/options.h"
#include "control/store/options.h"
#include "daemon/schema.h"
#include "platform/config/option.h"
#include "platform/etcd/options.h"
#include "tests/lib/c/config_text.h"
#include "tests/lib/c/source_file.h"

#define BUILT_WITH "not available, because rollcalld was built with "

/* Loads `text` with an optional override in a build without `features`. An empty `message` means success. */
static void expect(unsigned features, const char *text, const struct config_override *o, const char *message)
{
    struct config_schema schema = daemon_schema;
    schema.missing_parts = features;
    const struct config_source src = {.schema = &schema, .overrides = o, .n_overrides = o != NULL};
    struct config *c = NULL;
    struct err e = {.code = 0};
    int rc = config_parse(text, strlen(text), "t.conf", &src, &c, &e);
    assert_string_equal(e.text, message);
    assert_int_equal(rc, message[0] != '\0' ? ERR_BADARG : 0);
    config_free(c);
}

static void expect_all_keys_rejected(unsigned feature, const struct config_section *s, const char *build_switch)
{
    char text[128], message[ERR_TEXT_MAX];
    for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
        snprintf(text, sizeof(text), "[%s]\n\n%s = %s\n", s->name, row->key, row->value);
        snprintf(message, sizeof(message), "t.conf:3: [%s] %s: " BUILT_WITH "%s", s->name, row->key, build_switch);
        expect(feature, text, NULL, message);
        expect(~feature, text, NULL, "");
        snprintf(message, sizeof(message), "-o %s.%s: " BUILT_WITH "%s", s->name, row->key, build_switch);
        expect(feature, "", &(struct config_override){s->name, row->key, row->value}, message);
    }
}

/* A new section also needs a call of config_check_section() in the tests of its feature. */
static void schema_has_expected_sections(void **state)
{
    static const char *const names[] = {"server", "dns",  "forward", "access",  "registry", "http",   "health",
                                        "store",  "etcd", "consul",  "service", "region",   "script", "notify"};
    assert_int_equal(daemon_schema.n_sections, sizeof(names) / sizeof(names[0]));
    for (size_t i = 0; i < daemon_schema.n_sections; i++)
        assert_string_equal(daemon_schema.sections[i]->name, names[i]);
}

static void keys_of_disabled_feature_are_rejected(void **state)
{
    expect_all_keys_rejected(SCHEMA_HTTP, &http_section, "--without-http");
    expect_all_keys_rejected(SCHEMA_ETCD, &etcd_section, "--without-etcd");
}

static void the_etcd_store_requires_etcd(void **state)
{
    expect(SCHEMA_ETCD, "[store]\ntype = Etcd\n", NULL, "t.conf:2: [store] type: " BUILT_WITH "--without-etcd");
    expect(SCHEMA_ETCD, "", &(struct config_override){"store", "type", "etcd"},
           "-o store.type: " BUILT_WITH "--without-etcd");
    expect(SCHEMA_ETCD, "[store]\ntype = memory\n", NULL, "");
}

static void sample_and_defaults_need_no_optional_feature(void **state)
{
    struct config_schema schema = daemon_schema;
    schema.missing_parts = SCHEMA_ETCD | SCHEMA_HTTP;
    struct buf text;
    buf_init(&text, 0);
    source_file_read("contrib/rollcalld.conf", &text);
    for (int is_dev = 0; is_dev <= 1; is_dev++) {
        const struct config_source src = {.schema = &schema, .is_dev = is_dev};
        struct config *c;
        assert_int_equal(config_parse(buf_cstr(&text), text.len, "sample", &src, &c, NULL), 0);
        assert_int_equal(http_config(c)->n_listen + http_config(c)->n_tls_listen, 0);
        assert_false(config_is_cluster(c));
        assert_int_equal(etcd_config(c)->n_import + etcd_config(c)->n_export, 0);
        config_free(c);
    }
    buf_fini(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(schema_has_expected_sections),
        cmocka_unit_test(keys_of_disabled_feature_are_rejected),
        cmocka_unit_test(the_etcd_store_requires_etcd),
        cmocka_unit_test(sample_and_defaults_need_no_optional_feature),
    };
    return cmocka_run_group_tests_name("schema", tests, NULL, NULL);
}
