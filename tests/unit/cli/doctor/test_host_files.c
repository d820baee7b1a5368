/* Tests how `rollcall doctor` predicts the C library's host lookup from nsswitch.conf. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "cli/doctor/host_files.h"

static const struct hosts_question web = {.name = "web.service.local", .own_name = "host"};

static struct hosts_path find(const char *text, const struct hosts_question *q)
{
    struct hosts_path path;
    char copy[512];
    strcpy(copy, text);
    hosts_path_find(copy, q, &path);
    return path;
}

static void who_decides(void **state)
{
    static const struct {
        const char *text;
        enum hosts_end end;
        const char *module, *slow;
    } cases[] = {
        {"", HOSTS_DNS, "dns", ""},
        {"passwd: files\nhosts: files dns\n", HOSTS_DNS, "dns", ""},
        {"hosts:files [SUCCESS=continue] dns # hosts: files\n", HOSTS_DNS, "dns", ""},
        {"hosts: files\n", HOSTS_NOBODY, "", ""},
        {"hosts: files mdns4_minimal [NOTFOUND=return] dns\n", HOSTS_DNS, "dns", ""},
        {"hosts: files mdns4 [NOTFOUND=return] dns\n", HOSTS_STOPPED, "mdns4", "mdns4"},
        {"hosts: files mdns [!UNAVAIL=return] dns\n", HOSTS_STOPPED, "mdns", "mdns"},
        {"hosts: files mdns [notfound=continue] dns\n", HOSTS_DNS, "dns", "mdns"},
        {"hosts: myhostname [NOTFOUND=return] dns\n", HOSTS_STOPPED, "myhostname", ""},
        {"hosts: files resolve [!UNAVAIL=return] dns\n", HOSTS_DNS, "dns", ""},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct hosts_path path = find(cases[i].text, &web);
        if (path.end != cases[i].end || strcmp(path.module, cases[i].module) != 0 ||
            strcmp(path.slow, cases[i].slow) != 0)
            fail_msg("%s: %d by \"%s\", slow \"%s\"", cases[i].text, path.end, path.module, path.slow);
    }
}

static void the_name_and_systemd_resolved_matter(void **state)
{
    struct hosts_question q = web;
    q.name = "web.local"; /* Even mdns_minimal handles a .local name with only two labels. */
    assert_int_equal(find("hosts: mdns_minimal [NOTFOUND=return] dns\n", &q).end, HOSTS_STOPPED);
    q.name = "web.service.internal";
    assert_int_equal(find("hosts: mdns [NOTFOUND=return] dns\n", &q).end, HOSTS_DNS);
    q.own_name = q.name;
    assert_string_equal(find("hosts: myhostname dns\n", &q).module, "myhostname");
    q = web;
    q.is_resolved_active = true;
    assert_int_equal(find("hosts: files resolve [!UNAVAIL=return] dns\n", &q).end, HOSTS_RESOLVE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_decides),
        cmocka_unit_test(the_name_and_systemd_resolved_matter),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
