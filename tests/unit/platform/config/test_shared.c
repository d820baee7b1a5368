/* Tests what the network may set, the text of shared settings, and the digests by which nodes compare their
 * settings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "daemon/schema.h"
#include "model/registry/setting/shared_config.h"
#include "platform/config/digest.h"
#include "platform/config/option.h"
#include "platform/config/shared.h"
#include "tests/lib/c/config_text.h"
#include "tests/lib/c/heap.h"

static int read_text(const struct config_schema *schema, const char *text, struct ini_file **out, struct err *e)
{
    return shared_read(schema, &(struct config_layer){"f", text, strlen(text)}, out, e);
}

/* A shared option that needed a restart would be reported as applied while it is not. */
static void every_shared_option_is_portable_and_reloads(void **state)
{
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++) {
            if (row->sharing == OPTION_LOCAL)
                continue;
            assert_non_null(option_shared_type(row)->is_portable);
            assert_false(row->is_fixed);
        }
    }
}

/* An admin, or a writer of etcd, chooses the shared values. None may make a node send a local secret elsewhere, run a
 * program or open a file. Before you add an option here, find out which of these reasons holds for it. */
static const struct {
    const char *section, *keys, *reason;
} classified[] = {
    {"dns", "ttl ttl_min negative_ttl max_answers answer order on_empty protect_threshold protect_time", "a policy"},
    {"dns", "region_threshold", "a policy"},
    {"service", "ttl max_answers answer order on_empty protect_threshold protect_time min_instances", "a policy"},
    {"region", "subnets fallback", "a policy"},
    {"registry", "lease_default lease_min lease_max allow_permanent session_grace", "a policy"},
    {"registry", "max_services max_instances", "a policy"},
    {"etcd", "session max_staleness stale_after node_grace", "a policy"},
    {"health", "flap_changes flap_window flap_hold", "a policy"},
    {"http", "datacenter", "a policy"},
    {"http", "agent_per_host", "a policy"},
    {"access", "anonymous", "rights, and no right reads a local file"},
    {"dns", "txt_meta", "it publishes only metadata of instances, which every admin can read"},
    {"dns", "failover", "it chooses among the node's own [forward] sections"},
    {"service", "failover", "it chooses among the node's own [forward] sections"},
    {"dns", "domain", "it directs the traffic of the server's clients, as every admin can; see docs/security.md"},
    {"service", "virtual", "it directs the traffic of the server's clients, as every admin can; see docs/security.md"},
    {"service", "check", "as in a registration, it names no file, and only a [script] that the node offers to clients"},
    {"notify", "url server tls to from user format", "the section replaces the local one, with all its secrets"},
    {"notify", "services tags events severity group_wait repeat_interval quiet_hours", "a policy"},
    {"notify", "meta", "it sends only metadata of instances, which every admin can read"},
    {"notify", "type", "exec needs a command, which is local"},
    {"notify", "password_file secret_file", "the shared value is the secret itself"},
    {"consul", "import", "the local token goes only to the local URL"},
};

static bool is_classified(const struct option *row)
{
    char word[64], keys[256];
    snprintf(word, sizeof(word), " %s ", row->key);
    for (size_t i = 0; i < ARRAY_LEN(classified); i++) {
        snprintf(keys, sizeof(keys), " %s ", classified[i].keys);
        if (strcmp(classified[i].section, row->section) == 0 && strstr(keys, word) != NULL)
            return true;
    }
    return false;
}

static void every_shared_option_is_classified(void **state)
{
    for (size_t i = 0; i < daemon_schema.n_sections; i++) {
        const struct config_section *s = daemon_schema.sections[i];
        for (const struct option *row = s->rows; row < s->rows + s->n_rows; row++)
            if (row->sharing != OPTION_LOCAL && !is_classified(row))
                fail_msg("[%s] %s can be shared; say in this file why that is safe", row->section, row->key);
    }
}

static void marking_a_row_does_not_share_a_path(void **state)
{
    const struct option_type *const types[] = {&option_path, &option_files, &option_listen, &option_text,
                                               &option_texts};
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        const struct option row = {"new", "key", types[i], .sharing = OPTION_SHARED};
        const struct config_section section = {"new", &row, .n_rows = 1};
        const struct config_schema schema = {.sections = &(const struct config_section *){&section}, .n_sections = 1};
        struct ini_file *shared;
        struct err e;
        assert_int_equal(read_text(&schema, "[new]\nkey = x\n", &shared, &e), ERR_BADARG);
        assert_string_equal(e.text, "f:2: [new] key: a shared value cannot name a file or a program of a node");
    }
}

static void text_is_written_as_it_is_read(void **state)
{
    static const char text[] = "\n[notify a]\ntype = mail\nto =\nuser =#1\npassword_file = hex:2023\n\n[region b]\n";
    struct ini_file *shared;
    struct err e;
    struct buf out;
    buf_init(&out, 0);
    assert_int_equal(read_text(&daemon_schema, text, &shared, &e), 0);
    shared_write(shared, SHARED_FORM_SECRETS, &out);
    assert_string_equal(buf_cstr(&out), text);
    buf_fini(&out);
    shared_free(shared);
}

static uint64_t version_of(const char *key, const char *value)
{
    struct shared_version version;
    const struct registry_setting s = {SETTING_CONFIG, key, value, strlen(value)};
    if (shared_config_decode(&s, &version, NULL) != 0)
        return UINT64_MAX;
    return version.number;
}

static void stored_form_starts_with_a_version(void **state)
{
    static const char *const invalid[] = {"",
                                          "# version 1 at 5",
                                          "# version 0 at 5\n",
                                          "# version 1x at 5\n",
                                          "# Version 1 at 5\n",
                                          "# version 1\n",
                                          "# version 1 at 0\n",
                                          "# version 1 at",
                                          "# version 1000000000000000000 at 5\n"};
    assert_int_equal(version_of("shared", "# version 90 at 5\n[dns]\n"), 90);
    assert_int_equal(version_of("shared", "# version 999999999999999999 at 5\n"), UINT64_C(999999999999999999));
    assert_int_equal(version_of("other", "# version 1 at 5\n"), UINT64_MAX);
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_int_equal(version_of("shared", invalid[i]), UINT64_MAX);
}

/* Takes the steps of SHARED APPLY. */
static void proposal_does_not_leak(void **state)
{
    static const char local[] = "[dns]\nttl = 3\n[notify a]\ntype = exec\ncommand = /c\n";
    static const char proposed[] = "[dns]\nttl = 4\n[region b]\n"
                                   "[notify a]\ntype = webhook\nurl = http://a\nsecret_file = <redacted>\n";
    struct ini_file *published, *next;
    struct config *c;
    struct err e;
    long live = heap_live();
    assert_int_equal(read_text(&daemon_schema, "[notify a]\nsecret_file = hex:61\n", &published, &e), 0);
    assert_int_equal(read_text(&daemon_schema, proposed, &next, &e), 0);
    assert_int_equal(shared_keep_secrets(next, published, &e), 0);
    const struct config_source source = {.schema = &daemon_schema, .shared = next};
    assert_int_equal(config_parse(local, strlen(local), "local", &source, &c, &e), 0);
    config_free(c);
    shared_free(next);
    shared_free(published);
    assert_int_equal(heap_live(), live);
}

static void write_digest(const char *text, struct buf *out)
{
    const struct config_source source = {.schema = &daemon_schema};
    struct config *c;
    assert_int_equal(config_parse(text, strlen(text), "local", &source, &c, NULL), 0);
    digest_write(c, out);
    config_free(c);
}

/* `expected` has a semicolon after each name. */
static void expect_differences(const char *text, const char *other_text, const char *expected)
{
    struct buf digest = {0};
    struct buf other = {0};
    struct buf names = {0};
    char name[DIGEST_NAME_MAX];
    write_digest(text, &digest);
    write_digest(other_text, &other);
    struct digest_cursor cursor = {buf_cstr(&digest), buf_cstr(&other)};
    while (digest_next_difference(&cursor, name))
        buf_printf(&names, "%s;", name);
    assert_string_equal(buf_cstr(&names), expected);
    buf_fini(&names);
    buf_fini(&other);
    buf_fini(&digest);
}

static void digests_name_the_settings_that_differ(void **state)
{
    expect_differences("[dns]\nttl = 60s\n", "[dns]\nttl = 1m\n", "");
    expect_differences("[dns]\nttl = 3\n", "[service Web]\nttl = 3\n", "[dns] ttl;[service web];");
    expect_differences("[service web]\n", "[service web]\nmin_instances = 2\n", "[service web];");
}

/* An upgrade must not make every named section look different from that of the older nodes. */
static void digest_of_a_section_is_that_of_the_previous_release(void **state)
{
    struct buf digest = {0};
    write_digest("[service web]\nttl = 3\n", &digest);
    assert_non_null(strstr(buf_cstr(&digest), "\n[service web]\tad400bec\n"));
    buf_fini(&digest);
}

static void many_sections_share_a_line_of_the_digest(void **state)
{
    struct buf text = {0};
    struct buf other = {0};
    for (unsigned i = 0; i < 257; i++) {
        buf_printf(&text, "[service s%u]\nttl = 3\n", i);
        buf_printf(&other, "[service s%u]\nttl = 3\n", 256 - i);
    }
    expect_differences(buf_cstr(&text), buf_cstr(&other), "");
    buf_puts(&other, "max_answers = 2\n");
    expect_differences(buf_cstr(&text), buf_cstr(&other), "[service *];");
    buf_fini(&other);
    buf_fini(&text);
}

static void digest_of_tokens_ignores_layout_and_order(void **state)
{
    assert_int_equal(digest_of_lines(NULL), 0);
    assert_int_equal(digest_of_lines("a 1\nb 2\n"), digest_of_lines("# note\n  b\t2\n\na 1"));
    assert_int_not_equal(digest_of_lines("a 1\nb 2\n"), digest_of_lines("a 1\nb 3\n"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_shared_option_is_portable_and_reloads),
        cmocka_unit_test(every_shared_option_is_classified),
        cmocka_unit_test(marking_a_row_does_not_share_a_path),
        cmocka_unit_test(text_is_written_as_it_is_read),
        cmocka_unit_test(stored_form_starts_with_a_version),
        cmocka_unit_test(proposal_does_not_leak),
        cmocka_unit_test(digests_name_the_settings_that_differ),
        cmocka_unit_test(digest_of_a_section_is_that_of_the_previous_release),
        cmocka_unit_test(many_sections_share_a_line_of_the_digest),
        cmocka_unit_test(digest_of_tokens_ignores_layout_and_order),
    };
    return cmocka_run_group_tests_name("shared settings", tests, NULL, NULL);
}
