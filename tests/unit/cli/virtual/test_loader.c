/* Tests the table of virtual addresses and its loader on virtual time. The server, the kernel and the disk are fakes,
 * which record what they are asked to do. */
#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/io/file.h"
#include "base/minmax.h"
#include "cli/virtual/loader.h"
#include "cli/virtual/netfilter.h"

#define WEB       "virtual.web 198.18.0.1:80"
#define DB        "virtual.primary.db 198.18.0.2:5432"
#define ONE       " 10.1.0.1:81 1"
#define TWO       " 10.1.0.2:82 1"
#define FULL_LOAD "load all; move untranslated; "
#define NFT_ERROR "nft failed; the previous rules remain; retrying; "

static struct {
    struct virtual_table table;
    struct rule_loader loader;
    struct buf log, reply, rules, file;
    uint64_t now_ms, handle;
    const char *host_address; /* in a /24 */
    bool has_kernel_changed;
    unsigned n_failing_loads;
    int disk_rc;
    const char *fields; /* Two more fields for each item of the reply, or NULL. */
} f;

/* ── fakes ── */

uint64_t __wrap_clock_mono_ms(void);
int __wrap_cli_fail(int status, const char *format, ...);
int __wrap_client_call(struct client *c, const char *const *argv, size_t argc, struct reply *out, struct err *e);
int __wrap_getifaddrs(struct ifaddrs **out);
void __wrap_freeifaddrs(struct ifaddrs *all);
int __wrap_file_read(const char *path, struct buf *out);
int __wrap_file_replace(const char *path, const void *data, size_t len, mode_t mode, enum file_sync sync);

uint64_t __wrap_clock_mono_ms(void)
{
    return f.now_ms;
}

__attribute__((format(printf, 2, 3))) int __wrap_cli_fail(int status, const char *format, ...)
{
    char text[256];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    buf_printf(&f.log, "%s; ", text);
    return status;
}

static int read_reply(void *arg, void *out, size_t cap, struct err *e)
{
    size_t len = MIN(f.reply.len, cap);
    memcpy(out, buf_cstr(&f.reply), len);
    return (int)len;
}

int __wrap_client_call(struct client *c, const char *const *argv, size_t argc, struct reply *out, struct err *e)
{
    struct reply_source source;
    buf_printf(&f.log, "read %s; ", argc > 1 ? argv[1] : "all");
    reply_source_init(&source, read_reply, NULL);
    return reply_read(&source, out, e);
}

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

int __wrap_file_read(const char *path, struct buf *out)
{
    buf_append(out, f.file.data, f.file.len);
    return f.file.len > 0 ? 0 : ERR_NOTFOUND;
}

int __wrap_file_replace(const char *path, const void *data, size_t len, mode_t mode, enum file_sync sync)
{
    buf_puts(&f.log, "save; ");
    errno = EROFS;
    return f.disk_rc;
}

/* These functions take the place of netfilter.c, reach.c and connections.c. */

int netfilter_load(const struct buf *rules, struct err *e)
{
    buf_reset(&f.rules);
    buf_append(&f.rules, rules->data, rules->len);
    bool is_full = strstr(buf_cstr(&f.rules), "delete table") != NULL;
    buf_puts(&f.log, is_full ? "load all; " : "load changes; ");
    if (f.n_failing_loads > 0) {
        f.n_failing_loads--;
        return err_set(e, ERR_UNAVAILABLE, "nft failed");
    }
    f.handle += is_full;
    return 0;
}

uint64_t netfilter_table_handle(void)
{
    return f.handle;
}

int netfilter_subscribe(void)
{
    return -1;
}

int netfilter_subscribe_routes(void)
{
    return -1;
}

bool netfilter_has_changed(int fd)
{
    return f.has_kernel_changed;
}

void reach_source(const struct ip_endpoint *at, struct ip_endpoint *out)
{
}

void connections_review(struct connection_watch *w, const struct virtual_table *t)
{
    for (size_t i = 0; i < t->n; i++) {
        if (t->entries[i].has_lost_target)
            buf_printf(&f.log, "move %s; ", t->entries[i].name);
        if (t->entries[i].has_replaced)
            buf_puts(&f.log, "reset; ");
    }
}

void connections_move_untranslated(struct connection_watch *w, const struct virtual_table *t)
{
    buf_puts(&f.log, "move untranslated; ");
}

void connections_tick(struct connection_watch *w, const struct virtual_table *t)
{
}

/* ── steps ── */

#define assert_did(expected)                                                                                           \
    do {                                                                                                               \
        assert_string_equal(buf_cstr(&f.log), expected);                                                               \
        buf_reset(&f.log);                                                                                             \
    } while (0)

#define assert_rules_have(text) assert_non_null(strstr(buf_cstr(&f.rules), text))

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
    char text[2048], *rest = text;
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

/* Reads and loads a change of one service, or of any for NULL. */
static void change(const char *service, const char *items)
{
    serve(items);
    assert_true(virtual_mark_stale(&f.table, service));
    assert_int_equal(virtual_read(&f.table, NULL, NULL), 0);
    loader_apply(&f.loader);
}

static void tick_after(uint64_t ms)
{
    f.now_ms += ms;
    assert_in_range(loader_tick(&f.loader), f.now_ms + 1, f.now_ms + 500);
}

/* Starts with rules that are loaded and saved. */
static void start(const char *items)
{
    assert_int_equal(loader_start(&f.loader, NULL), 0);
    change(NULL, items);
    tick_after(0);
    assert_did(FULL_LOAD "read all; " FULL_LOAD "save; ");
}

static int set_up(void **state)
{
    memset(&f, 0, sizeof(f));
    f.loader = (struct rule_loader){.table = &f.table, .path = "rules"};
    f.now_ms = 1000;
    f.host_address = "10.0.0.9";
    return 0;
}

static int tear_down(void **state)
{
    virtual_table_fini(&f.table);
    buf_fini(&f.log);
    buf_fini(&f.reply);
    buf_fini(&f.rules);
    buf_fini(&f.file);
    return 0;
}

/* ── the table ── */

static void only_what_has_changed_is_read_and_loaded(void **state)
{
    start(WEB ONE "," DB TWO);
    assert_false(virtual_mark_stale(&f.table, "primary"));
    change("db", DB TWO);
    assert_did("read db; ");
    change("WEB", WEB ONE TWO);
    assert_did("read web; load changes; ");
    change("db", DB ONE " 10.1.0.2:82 3");
    assert_did("read db; load changes; ");
    assert_null(strstr(buf_cstr(&f.rules), "virtual.web"));
    change("db", DB ONE TWO);
    assert_did("read db; load changes; ");
    change("web", WEB " 10.1.0.1:82 1" TWO);
    assert_did("read web; load changes; move virtual.web; ");
    change("web", "virtual.web 198.18.0.1:81" TWO);
    assert_did("read web; " FULL_LOAD "move virtual.web; ");
    change("web", DB ONE TWO); /* The address is gone, but only a complete list shows that. */
    change("db", DB ONE TWO);
    assert_did("read web; read db; ");
    f.now_ms += 60000;
    change("db", DB ONE TWO);
    assert_did("read all; " FULL_LOAD);
    assert_null(strstr(buf_cstr(&f.rules), "virtual.web"));
}

static void many_changes_are_read_in_one_request(void **state)
{
    struct buf items = {0};
    for (int i = 1; i <= 16; i++)
        buf_printf(&items, "virtual.t%d.web 198.18.1.%d:80,", i, i);
    buf_puts(&items, DB);
    start(buf_cstr(&items));
    change("web", buf_cstr(&items));
    assert_did("read web; ");
    assert_true(virtual_mark_stale(&f.table, "db"));
    change("web", buf_cstr(&items));
    assert_did("read all; ");
    buf_fini(&items);
}

static void targets_are_held_for_30_s_after_a_reconnection(void **state)
{
    start(WEB ONE "," DB TWO ",virtual.empty 198.18.0.3:80");
    virtual_connected(&f.table, &(struct client){.fd = -1});
    change("web", WEB);
    assert_did("read all; " FULL_LOAD);
    assert_rules_have("# " WEB ONE "\n");
    assert_rules_have("# " DB TWO "\n");
    assert_null(strstr(buf_cstr(&f.rules), "virtual.empty"));
    f.now_ms += 29999;
    change("web", WEB);
    assert_did("read web; ");
    f.now_ms++;
    change("web", WEB);
    assert_did("read all; " FULL_LOAD "move virtual.web; ");
    assert_int_equal(f.table.n, 1);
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
    } replies[] = {{"-NOAUTH no\r\n", ERR_NOAUTH}, {"+OK\r\n", ERR_FORMAT}, {"", ERR_IO}};
    start(WEB TWO);
    for (size_t i = 0; i < sizeof(items) / sizeof(*items); i++) {
        serve(items[i]);
        assert_true(virtual_mark_stale(&f.table, NULL));
        assert_int_equal(virtual_read(&f.table, NULL, NULL), ERR_FORMAT);
    }
    for (size_t i = 0; i < sizeof(replies) / sizeof(*replies); i++) {
        buf_reset(&f.reply);
        buf_puts(&f.reply, replies[i].text);
        assert_int_equal(virtual_read(&f.table, NULL, NULL), replies[i].rc);
    }
    buf_reset(&f.log);
    loader_apply(&f.loader);
    assert_did("");
}

static void omissions_are_reported_once(void **state)
{
    start(WEB ONE);
    change("web", "!" WEB ONE);
    assert_non_null(strstr(buf_cstr(&f.log), "virtual.web: omitted instances without a port, or without an IPv4"));
    buf_reset(&f.log);
    f.host_address = "198.18.0.200";
    tick_after(500);
    assert_did("virtual.web: omitted 198.18.0.1, which " VIRTUAL_REAL_HOST "; " FULL_LOAD);
    change("web", "!" WEB ONE TWO);
    assert_did("read web; ");
}

static void rules_follow_the_addresses_of_the_host(void **state)
{
    start(WEB ONE TWO);
    assert_rules_have("ip saddr != 10.1.0.1 ");
    f.host_address = "unreadable";
    tick_after(500);
    assert_did("");
    f.host_address = "10.1.0.1";
    tick_after(500);
    assert_did(FULL_LOAD);
    assert_null(strstr(buf_cstr(&f.rules), "ip saddr != 10.1.0.1 "));
    assert_rules_have("ip saddr != 10.1.0.2 dnat");
}

static void shares_are_counted_where_that_is_exact(void **state)
{
    start(WEB " 10.1.0.1:81 2 10.1.0.2:82 3 10.1.0.3:83 1," DB ONE " 10.1.0.2:82 9000000");
    assert_rules_have("10.1.0.1 numgen inc mod 3 == ");
    assert_rules_have("10.1.0.2 numgen random mod 1000000 < 750000 ");
    assert_rules_have("10.1.0.1 numgen random mod 1000000 < 1 ");
}

#define HOLDERS(n)  "+holders\r\n:" #n "\r\n+demoted\r\n*0\r\n"
#define ONE_DEMOTED "+holders\r\n:1\r\n+demoted\r\n*1\r\n+10.1.0.1:81\r\n"

static void share_tag_for(uint64_t ms)
{
    f.fields = HOLDERS(1);
    change("db", DB ONE);
    f.fields = HOLDERS(2);
    change("db", DB ONE TWO);
    f.now_ms += ms;
    buf_reset(&f.log);
    f.fields = ONE_DEMOTED;
    change("db", DB TWO);
}

static void a_tag_that_was_shared_for_15_s_is_not_handed_over(void **state)
{
    start(DB ONE);
    share_tag_for(14999);
    assert_did("read db; load changes; move virtual.primary.db; reset; ");
    change("db", DB TWO);
    assert_did("read db; ");
    share_tag_for(15000);
    assert_did("read db; load changes; move virtual.primary.db; ");
}

/* ── the loader ── */

static void failed_load_is_reported_once_and_retried_after_2_s(void **state)
{
    start(WEB ONE);
    f.n_failing_loads = 2;
    change("web", WEB TWO);
    assert_did("read web; load changes; virtual.web: nft failed; retrying; ");
    tick_after(1500);
    assert_did("");
    tick_after(500);
    assert_did("load changes; ");
    tick_after(2000);
    assert_did("load changes; move virtual.web; ");
    f.n_failing_loads = 4;
    f.handle = 0;
    change("web", WEB ONE);
    assert_did("read web; load all; load all; " NFT_ERROR);
    tick_after(2000);
    assert_did("load all; load all; save; ");
    tick_after(2000);
    assert_did(FULL_LOAD "move virtual.web; ");
}

static void a_rejected_table_is_loaded_in_parts(void **state)
{
    start(WEB ONE "," DB TWO);
    f.n_failing_loads = 1;
    f.handle = 0;
    tick_after(500);
    assert_non_null(strstr(buf_cstr(&f.log), "load all; load all; load changes; move untranslated; "));
    assert_rules_have("add chain inet rollcall virtual.web/");
    buf_reset(&f.log);
    f.n_failing_loads = 2;
    change(NULL, WEB ONE TWO "," DB TWO ONE);
    assert_did("read all; load changes; load changes; virtual.web: nft failed; retrying; load changes; ");
    assert_rules_have("flush chain inet rollcall virtual.primary.db/");
}

static void a_failure_of_the_disk_is_reported_once(void **state)
{
    start(WEB ONE);
    f.disk_rc = ERR_IO;
    change("web", WEB ONE TWO);
    tick_after(4500);
    assert_did("read web; load changes; ");
    tick_after(500);
    assert_did("save; cannot write rules: Read-only file system; a reboot would start with older rules; retrying; ");
    tick_after(5000);
    f.disk_rc = 0;
    tick_after(5000);
    tick_after(5000);
    loader_stop(&f.loader, false);
    assert_did("save; save; ");
}

static void only_a_missing_table_is_restored_before_the_next_tick(void **state)
{
    const char *reload = "the table inet rollcall was deleted or replaced; loading it again; " FULL_LOAD;
    start(WEB ONE);
    f.has_kernel_changed = true;
    f.handle++;
    tick_after(499);
    assert_did("");
    tick_after(1);
    assert_did(reload);
    f.handle = 0;
    tick_after(1);
    assert_did(reload);
    f.n_failing_loads = 1;
    loader_stop(&f.loader, true);
    assert_did("save; load all; nft failed; the rules remain; ");
}

static void inherited_rules_stay_until_a_server_replies(void **state)
{
    f.handle = 7;
    buf_puts(&f.file, "# " WEB ONE "\nadd " DB TWO "\n");
    assert_int_equal(loader_start(&f.loader, NULL), 0);
    tick_after(500);
    assert_did("");
    assert_int_equal(f.table.n, 1);
    assert_string_equal(f.table.entries[0].name, "virtual.web");
    assert_int_equal(f.table.entries[0].n_targets, 1);
    change(NULL, WEB ONE);
    assert_did("read all; " FULL_LOAD);
    change(NULL, WEB ONE);
    assert_did("read all; ");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_what_has_changed_is_read_and_loaded),
        TEST(many_changes_are_read_in_one_request),
        TEST(targets_are_held_for_30_s_after_a_reconnection),
        TEST(invalid_replies_leave_the_table_unchanged),
        TEST(omissions_are_reported_once),
        TEST(rules_follow_the_addresses_of_the_host),
        TEST(shares_are_counted_where_that_is_exact),
        TEST(a_tag_that_was_shared_for_15_s_is_not_handed_over),
        TEST(failed_load_is_reported_once_and_retried_after_2_s),
        TEST(a_rejected_table_is_loaded_in_parts),
        TEST(a_failure_of_the_disk_is_reported_once),
        TEST(only_a_missing_table_is_restored_before_the_next_tick),
        TEST(inherited_rules_stay_until_a_server_replies),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
