/* Tests what the table of virtual addresses makes of the server's replies, on a virtual network. The system tests in
 * test_virtual_rules.py load the rules into a real kernel. */
#include <arpa/inet.h>
#include <ifaddrs.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "virtual/table.h"
#include "tests/lib/c/capture.h"
#include "tests/lib/fakes/client_network.h"

#define WEB "virtual.web 198.18.0.1:80"
#define DB  "virtual.primary.db 198.18.0.2:5432"
#define ONE " 10.1.0.1:81 1"
#define TWO " 10.1.0.2:82 1"

static struct {
    struct virtual_table table;
    struct client client;
    struct buf reply, rules;
    const char *host_address; /* in a /24 */
    const char *fields;       /* Two more fields for each item of the reply, or NULL. */
    const char *printed;      /* by the latest read */
} f;

/* ── the host and the server ── */

int __wrap_getifaddrs(struct ifaddrs **out);
void __wrap_freeifaddrs(struct ifaddrs *all);

int __wrap_getifaddrs(struct ifaddrs **out)
{
    static struct sockaddr_in address = {.sin_family = AF_INET}, mask = {.sin_family = AF_INET};
    static struct ifaddrs interface = {.ifa_addr = (void *)&address, .ifa_netmask = (void *)&mask};
    static struct ifaddrs tunnel_without_mask = {.ifa_next = &interface, .ifa_addr = (void *)&address};
    static struct ifaddrs tunnel_without_address = {.ifa_next = &tunnel_without_mask, .ifa_netmask = (void *)&mask};
    inet_pton(AF_INET, "255.255.255.0", &mask.sin_addr);
    *out = &tunnel_without_address;
    return inet_pton(AF_INET, f.host_address, &address.sin_addr) == 1 ? 0 : -1;
}

void __wrap_freeifaddrs(struct ifaddrs *all)
{
}

static void send_reply(const struct reply *request, struct buf *out)
{
    buf_append(out, f.reply.data, f.reply.len);
}

/* Appends the map for "NAME ADDRESS [TARGET WEIGHT]...", in which a leading "!" marks unusable instances. */
static void put_item(char *words)
{
    bool has_unusable = *words == '!';
    words += has_unusable;
    buf_printf(&f.reply, "%%%d\r\n%s", f.fields != NULL ? 6 : 4, f.fields != NULL ? f.fields : "");
    buf_printf(&f.reply, "+unusable\r\n:%d\r\n+name\r\n+%s\r\n", has_unusable, strsep(&words, " "));
    buf_printf(&f.reply, "+address\r\n+%s\r\n", strsep(&words, " "));
    char *items[8];
    size_t n = 0;
    while (words != NULL)
        items[n++] = strsep(&words, " ");
    buf_printf(&f.reply, "+targets\r\n*%zu\r\n", n / 2);
    for (size_t i = 0; i + 1 < n; i += 2)
        buf_printf(&f.reply, "%%2\r\n+address\r\n+%s\r\n+weight\r\n:%s\r\n", items[i], items[i + 1]);
}

/* Sets the reply to VIRTUAL from items that are separated by commas. It ends with padding. */
static void serve(const char *items)
{
    char text[131072], *rest = text;
    size_t n = 1;
    for (const char *c = items; *c != '\0'; c++)
        n += *c == ',';
    snprintf(text, sizeof(text), "%s", items);
    buf_reset(&f.reply);
    buf_printf(&f.reply, "*%zu\r\n", n + 1);
    while (rest != NULL)
        put_item(strsep(&rest, ","));
    buf_puts(&f.reply, "_\r\n");
}

/* ── steps ── */

static int read_table(void)
{
    struct err e;
    capture_begin();
    int rc = virtual_read(&f.table, &f.client, &e);
    f.printed = capture_end();
    return rc;
}

/* Reads a change of one service, or of any for NULL. */
static void change(const char *service, const char *items)
{
    serve(items);
    assert_true(virtual_mark_stale(&f.table, service));
    assert_int_equal(read_table(), 0);
}

static bool rules_have(const char *text)
{
    buf_reset(&f.rules);
    nftables_write_table(&f.table, &f.rules);
    return strstr(buf_cstr(&f.rules), text) != NULL;
}

/* The rules have a comment for each address, from which a restart restores the table. */
#define assert_lists(item) assert_true(rules_have("# " item "\n"))

static int set_up(void **state)
{
    static const struct client_options options = {.server = "a", .timeout_ms = 5000, .interrupt_fd = -1};
    memset(&f, 0, sizeof(f));
    f.host_address = "10.0.0.9";
    net_init();
    net.serve = send_reply;
    client_init(&f.client, &options);
    return client_open(&f.client, NULL);
}

static int tear_down(void **state)
{
    client_close(&f.client);
    virtual_table_fini(&f.table);
    buf_fini(&f.reply);
    buf_fini(&f.rules);
    net_fini();
    return 0;
}

/* ── tests ── */

static void only_the_service_that_has_changed_is_read(void **state)
{
    change(NULL, WEB ONE "," DB TWO);
    buf_reset(&net.requests);
    assert_false(virtual_mark_stale(&f.table, "primary"));
    change("WEB", WEB ONE TWO);
    assert_log(&net.requests, "a: VIRTUAL web; ");
    assert_lists(WEB ONE TWO);
    assert_lists(DB TWO);
}

static void an_address_that_the_server_lacks_is_gone_within_a_minute(void **state)
{
    change(NULL, WEB ONE "," DB TWO);
    change("db", DB ONE);
    assert_lists(WEB ONE);
    fake_now_ms += 60000;
    change("db", DB ONE);
    assert_false(rules_have("virtual.web"));
}

static void a_large_table_is_read_less_often(void **state)
{
    struct buf items = {0};
    for (int i = 0; i < 1000; i++)
        buf_printf(&items, "virtual.t%d.web 198.19.%d.%d:80" ONE TWO ",", i, i / 250, i % 250 + 1);
    buf_puts(&items, DB);
    change(NULL, buf_cstr(&items));
    fake_now_ms += 100000;
    change("db", DB ONE);
    assert_lists(DB ONE);
    assert_true(rules_have("virtual.t1.web"));
    fake_now_ms += 20000;
    change("db", DB ONE);
    assert_false(rules_have("virtual.t1.web"));
    buf_fini(&items);
}

static void many_changes_are_read_in_one_request(void **state)
{
    struct buf items = {0};
    for (int i = 1; i <= 40; i++)
        buf_printf(&items, "virtual.t%d.web 198.18.1.%d:80,", i, i);
    buf_puts(&items, DB);
    change(NULL, buf_cstr(&items));
    buf_reset(&net.requests);
    assert_true(virtual_mark_stale(&f.table, "db"));
    change("web", buf_cstr(&items));
    assert_log(&net.requests, "a: VIRTUAL; ");
    buf_fini(&items);
}

static void targets_are_retained_for_30_s_after_a_reconnection(void **state)
{
    change(NULL, WEB ONE "," DB TWO ",virtual.empty 198.18.0.3:80");
    virtual_connected(&f.table, &f.client);
    change("web", WEB);
    assert_false(rules_have("virtual.empty"));
    fake_now_ms += 29000;
    change("web", WEB);
    assert_lists(WEB ONE);
    assert_lists(DB TWO);
    fake_now_ms += 1000;
    change("web", WEB);
    assert_lists(WEB);
    assert_false(rules_have("virtual.primary.db"));
}

static void invalid_replies_leave_the_table_unchanged(void **state)
{
    static const char *const items[] = {"web 198.18.0.1:80",        "virtual.w;b 198.18.0.1:80",
                                        "virtual.web 127.0.0.1:80", "virtual.web 198.18.0.1",
                                        WEB " 10.1.0.1 1",          WEB " 127.0.0.1:80 1",
                                        WEB " [fd00::1]:80 1",      WEB " 10.1.0.1:80 0" ONE,
                                        WEB " 10.1.0.1:80 -1",      WEB ONE " 10.1.0.1:80 1099511627777," DB};
    static const struct {
        const char *text;
        int rc;
    } replies[] = {{"-NOAUTH no", ERR_NOAUTH}, {"+OK", ERR_FORMAT}, {REPLY_CLOSE, ERR_IO}};
    change(NULL, WEB TWO);
    for (size_t i = 0; i < ARRAY_LEN(items); i++) {
        serve(items[i]);
        assert_true(virtual_mark_stale(&f.table, NULL));
        assert_int_equal(read_table(), ERR_FORMAT);
    }
    for (size_t i = 0; i < ARRAY_LEN(replies); i++) {
        net_reply("VIRTUAL", replies[i].text);
        assert_int_equal(read_table(), replies[i].rc);
    }
    assert_lists(WEB TWO);
    assert_int_equal(f.table.n, 1);
}

static void omissions_are_reported_once(void **state)
{
    change(NULL, "!" WEB ONE);
    assert_non_null(strstr(f.printed, "virtual.web"));
    f.host_address = "198.18.0.200";
    change("web", "!" WEB ONE);
    assert_non_null(strstr(f.printed, "198.18.0.1"));
    change("web", "!" WEB ONE TWO);
    assert_string_equal(f.printed, "");
}

static void a_new_address_of_the_host_requires_new_rules(void **state)
{
    change(NULL, WEB ONE TWO);
    f.table.needs_full_load = false;
    f.host_address = "unreadable";
    virtual_inspect_host(&f.table);
    assert_false(f.table.needs_full_load);
    f.host_address = "10.1.0.1";
    virtual_inspect_host(&f.table);
    assert_true(f.table.needs_full_load);
}

static void a_target_with_a_tiny_share_keeps_its_rule(void **state)
{
    change(NULL, DB ONE " 10.1.0.2:82 9000000");
    assert_true(rules_have("10.1.0.1 numgen"));
    assert_false(rules_have(" < 0 "));
}

#define HOLDERS(n)  "+holders\r\n:" #n "\r\n+demoted\r\n*0\r\n"
#define ONE_DEMOTED "+holders\r\n:1\r\n+demoted\r\n*1\r\n+10.1.0.1:81\r\n"

/* Returns whether the connections to the first holder of a tag are reset if it shares the tag, and then loses it. */
static bool is_handed_over_after(uint64_t ms)
{
    f.fields = HOLDERS(1);
    change(NULL, DB ONE);
    f.table.entries[0].has_replaced = false;
    f.fields = HOLDERS(2);
    change("db", DB ONE TWO);
    fake_now_ms += ms;
    f.fields = ONE_DEMOTED;
    change("db", DB TWO);
    return f.table.entries[0].has_replaced;
}

static void a_tag_that_was_shared_for_15_s_is_not_handed_over(void **state)
{
    assert_true(is_handed_over_after(14000));
    assert_false(is_handed_over_after(15000));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_service_that_has_changed_is_read),
        TEST(an_address_that_the_server_lacks_is_gone_within_a_minute),
        TEST(a_large_table_is_read_less_often),
        TEST(many_changes_are_read_in_one_request),
        TEST(targets_are_retained_for_30_s_after_a_reconnection),
        TEST(invalid_replies_leave_the_table_unchanged),
        TEST(omissions_are_reported_once),
        TEST(a_new_address_of_the_host_requires_new_rules),
        TEST(a_target_with_a_tiny_share_keeps_its_rule),
        TEST(a_tag_that_was_shared_for_15_s_is_not_handed_over),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
