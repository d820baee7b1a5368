/* Tests how `rollcall doctor` predicts the C library's host lookup from nsswitch.conf. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "cli/doctor/host_files.h"

static const struct nss_lookup web = {.name = "web.service.local", .hostname = "host", .mdns_allow = ".local\n"};

static struct nss_result find(const char *text, const struct nss_lookup *q)
{
    struct nss_result path;
    char copy[512];
    strcpy(copy, text);
    nss_evaluate(copy, q, &path);
    return path;
}

static void deciding_nss_module_is_identified(void **state)
{
    static const struct {
        const char *text;
        enum nss_outcome end;
        const char *module, *slow;
    } cases[] = {
        {"", NSS_DNS, "dns", ""},
        {"passwd: files\nhosts: files dns\n", NSS_DNS, "dns", ""},
        {"hosts:files [SUCCESS=continue] dns # hosts: files\n", NSS_DNS, "dns", ""},
        {"hosts: files\n", NSS_NO_DNS, "", ""},
        {"hosts: files mdns4_minimal [NOTFOUND=return] dns\n", NSS_DNS, "dns", ""},
        {"hosts: files mdns4 [NOTFOUND=return] dns\n", NSS_STOPPED, "mdns4", "mdns4"},
        {"hosts: files mdns [!UNAVAIL=return] dns\n", NSS_STOPPED, "mdns", "mdns"},
        {"hosts: files mdns [notfound=continue] dns\n", NSS_DNS, "dns", "mdns"},
        {"hosts: myhostname [NOTFOUND=return] dns\n", NSS_STOPPED, "myhostname", ""},
        {"hosts: files resolve [!UNAVAIL=return] dns\n", NSS_DNS, "dns", ""},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct nss_result path = find(cases[i].text, &web);
        if (path.outcome != cases[i].end || strcmp(path.module, cases[i].module) != 0 ||
            strcmp(path.slow_module, cases[i].slow) != 0)
            fail_msg("%s: %d by \"%s\", slow \"%s\"", cases[i].text, path.outcome, path.module, path.slow_module);
    }
}

static void result_depends_on_name_and_systemd_resolved(void **state)
{
    struct nss_lookup q = web;
    q.name = "web.local"; /* Even mdns_minimal handles a .local name with only two labels. */
    assert_int_equal(find("hosts: mdns_minimal [NOTFOUND=return] dns\n", &q).outcome, NSS_STOPPED);
    q.name = "web.service.internal";
    assert_int_equal(find("hosts: mdns [NOTFOUND=return] dns\n", &q).outcome, NSS_DNS);
    q.hostname = q.name;
    assert_string_equal(find("hosts: myhostname dns\n", &q).module, "myhostname");
    q = web;
    q.is_resolved_active = true;
    assert_int_equal(find("hosts: files resolve [!UNAVAIL=return] dns\n", &q).outcome, NSS_RESOLVE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(deciding_nss_module_is_identified),
        cmocka_unit_test(result_depends_on_name_and_systemd_resolved),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
