/* Tests the parsing of INFO and REGISTER requests. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/client.h"
#include "client/server_info.h"
#include "client/spec_request.h"

#define INFO "# Server\r\nrole_name:x\r\nrole:a:b\r\nno field\r\n\r\n# Cluster\r\nmember1:12\r\n"

static void info_is_split_into_headings_and_fields(void **state)
{
    char info[] = INFO;
    char *rest = info;
    struct info_line line;
    struct buf lines = {0};
    while (server_info_next(&rest, &line))
        buf_printf(&lines, "%s=%s; ", line.name, line.value != NULL ? line.value : "heading");
    assert_string_equal(buf_cstr(&lines), "Server=heading; role_name=x; role=a:b; Cluster=heading; member1=12; ");
    buf_fini(&lines);
}

static void info_field_is_found_by_its_whole_name(void **state)
{
    char value[16];
    assert_true(server_info_field(INFO, "role", value, sizeof(value)));
    assert_string_equal(value, "a:b");
    assert_false(server_info_field(INFO, "name", value, sizeof(value)));
    assert_string_equal(value, "");
    assert_true(server_info_row(INFO, "member", 1, value, sizeof(value)));
    assert_string_equal(value, "12");
    assert_int_equal(server_info_number(INFO, "member1"), 12);
    assert_int_equal(server_info_number(INFO, "member0"), 0);
}

static void only_the_last_value_of_an_item_may_have_commas(void **state)
{
    static const char item[] = "id=a,empty=,count=3,failing=x=1,y";
    char value[INFO_ITEM_TEXT_MAX];
    assert_string_equal(info_item_text(item, "id", value), "a");
    assert_string_equal(info_item_text(item, "failing", value), "x=1,y");
    assert_string_equal(info_item_text(item, "x", value), "");
    assert_int_equal(info_item_number(item, "count"), 3);
}

/* Returns a spec with `n_tags` tags and `n_meta` pairs of metadata, beyond the server's default limits. */
static struct instance_spec *new_spec(size_t n_tags, size_t n_meta, const char *node)
{
    static const struct spec_limits limits = {.tags = UINT16_MAX, .meta = UINT16_MAX, .meta_bytes = UINT32_MAX};
    static char names[REQUEST_ARGS_MAX][8];
    static const char *tags[REQUEST_ARGS_MAX];
    static struct meta meta[REQUEST_ARGS_MAX];
    for (unsigned i = 0; i < REQUEST_ARGS_MAX; i++) {
        snprintf(names[i], sizeof(names[i]), "n%u", i);
        tags[i] = names[i];
        meta[i] = (struct meta){names[i], "v"};
    }
    struct spec_input input = {.id = "a", .address = "10.0.0.1", .port = "80", .node = node};
    input.tags = tags;
    input.n_tags = n_tags;
    input.meta = meta;
    input.n_meta = n_meta;
    struct instance_spec *spec;
    struct err e;
    assert_int_equal(spec_new(&input, &limits, &spec, &e), 0);
    return spec;
}

/* Checks the request for a spec, which it frees. */
static void assert_request(struct instance_spec *spec, bool has_options, const char *expected)
{
    struct buf request = {0}, words = {0};
    char *rest;
    spec_request_encode(&request, "web", spec, has_options ? "5s" : NULL, has_options ? "h" : NULL, has_options);
    char *text = strdup(buf_cstr(&request));
    for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        if (line[0] != '*' && line[0] != '$')
            buf_printf(&words, "%.*s ", (int)strcspn(line, "\r"), line);
    assert_string_equal(buf_cstr(&words), expected);
    free(text);
    buf_fini(&request);
    buf_fini(&words);
    spec_unref(spec);
}

#define HEAD "REGISTER web 10.0.0.1 80 ID a "

static void request_for_a_spec_has_only_the_options_that_are_asked_for(void **state)
{
    assert_request(new_spec(1, 2, NULL), false, HEAD "WEIGHT 1 PRIORITY 0 TAG n0 META n0 v META n1 v ");
    assert_request(new_spec(0, 0, NULL), true, HEAD "TTL 5s HOLDER h WEIGHT 1 PRIORITY 0 NODE  ");
    assert_request(new_spec(0, 0, "n1"), true, HEAD "TTL 5s HOLDER h WEIGHT 1 PRIORITY 0 NODE n1 ");
}

static void spec_fits_up_to_the_servers_limit_on_arguments(void **state)
{
    /* With the 12 fixed arguments, the weight and the priority, these take 2048 and 2049. */
    struct instance_spec *largest = new_spec(2, 676, NULL);
    struct instance_spec *too_large = new_spec(1, 677, NULL);
    assert_true(spec_request_fits(largest));
    assert_false(spec_request_fits(too_large));
    spec_unref(largest);
    spec_unref(too_large);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(info_is_split_into_headings_and_fields),
        cmocka_unit_test(info_field_is_found_by_its_whole_name),
        cmocka_unit_test(only_the_last_value_of_an_item_may_have_commas),
        cmocka_unit_test(request_for_a_spec_has_only_the_options_that_are_asked_for),
        cmocka_unit_test(spec_fits_up_to_the_servers_limit_on_arguments),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
