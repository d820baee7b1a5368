/* Tests substituting a domain, address and port into the sample files in contrib/resolver. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "cli/doctor/snippet.h"

static char filled[4096];

static const char *fill(const char *text, const char *address, const char *port)
{
    struct snippet_server server;
    const struct snippet_values v = {"svc.internal", "svc.internal", &server, 1, "/opt/conf"};
    strcpy(server.address, address);
    strcpy(server.port, port);
    struct buf out;
    buf_init(&out, 0);
    snippet_fill(text, &v, &out);
    strcpy(filled, buf_cstr(&out));
    buf_fini(&out);
    return filled;
}

static void port_syntax_of_each_resolver_is_preserved(void **state)
{
    static const char text[] =
        "~service.local 127.0.0.1 127.0.0.1:53 127.0.0.1@5300 127.0.0.1#5300 127.0.0.1 port 5300;";
    assert_string_equal(fill(text, "10.0.0.53", "54"),
                        "~svc.internal 10.0.0.53 10.0.0.53:54 10.0.0.53@54 10.0.0.53#54 10.0.0.53 port 54;");
    assert_string_equal(fill(text, "fd00::53", "53"),
                        "~svc.internal fd00::53 [fd00::53]:53 fd00::53@53 fd00::53#53 fd00::53 port 53;");
}

/* No sample value remains after substitution, and every snippet names the path where it should be installed. */
static void every_snippet_is_fully_substituted(void **state)
{
    struct buf names, text;
    char *rest = NULL;
    size_t n = 0;
    buf_init(&names, 0);
    snippet_names(&names);
    (void)buf_cstr(&names);
    for (char *name = strtok_r((char *)names.data, ", ", &rest); name != NULL;
         name = strtok_r(NULL, ", ", &rest), n++) {
        struct snippet s;
        buf_init(&text, 0);
        assert_true(snippet_find(name, &text));
        fill(buf_cstr(&text), "10.0.0.53", "54");
        assert_null(strstr(filled, "service.local"));
        assert_null(strstr(filled, "127.0.0.1"));
        assert_null(strstr(filled, "rollcalld.conf"));
        snippet_split(filled, &s);
        assert_int_equal(s.file[0], '/');
        assert_null(strstr(s.lines, "With: "));
        assert_null(strstr(s.lines, "Then: "));
        buf_fini(&text);
    }
    assert_int_equal(n, 10);
    buf_fini(&names);
    buf_init(&text, 0);
    assert_false(snippet_find("", &text));
    assert_false(snippet_find("bin", &text));
}

static void servers_and_search_domains_are_listed(void **state)
{
    static const struct snippet_server servers[] = {{"10.0.0.1", "53"}, {"::2", "54"}, {"10.0.0.3", "53"}};
    const struct snippet_values v = {"s", "corp lab", servers, 3, ""};
    struct buf out;
    buf_init(&out, 0);
    snippet_fill("# 127.0.0.1\nservers=127.0.0.1\n#searches=corp.example\nserver=/service.local/127.0.0.1#53\n", &v,
                 &out);
    assert_string_equal(buf_cstr(&out), "# 10.0.0.1\nservers=10.0.0.1,10.0.0.3\nsearches=corp,lab\n"
                                        "server=/s/10.0.0.1#53\nserver=/s/::2#54\nserver=/s/10.0.0.3#53\n");
    buf_fini(&out);
}

static void each_resolver_has_its_list_and_comment_syntax(void **state)
{
    static const struct snippet_server servers[] = {{"10.0.0.1", "53"}, {"10.0.0.2", "53"}};
    static const char *const rows[][2] = {
        {"forward-zones+=s=127.0.0.1:53", "forward-zones+=s=10.0.0.1:53;10.0.0.2:53"},
        {"policy.add({'127.0.0.1@53'})", "policy.add({'10.0.0.1@53', '10.0.0.2@53'})"},
        {"// 127.0.0.1", "// 10.0.0.1"},
        {"-- 127.0.0.1", "-- 10.0.0.1"},
    };
    const struct snippet_values v = {"s", "", servers, 2, ""};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct buf out = {0};
        snippet_fill(rows[i][0], &v, &out);
        assert_string_equal(buf_cstr(&out), rows[i][1]);
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(port_syntax_of_each_resolver_is_preserved),
        cmocka_unit_test(every_snippet_is_fully_substituted),
        cmocka_unit_test(servers_and_search_domains_are_listed),
        cmocka_unit_test(each_resolver_has_its_list_and_comment_syntax),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
