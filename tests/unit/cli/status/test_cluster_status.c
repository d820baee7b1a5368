/* Tests parsing and displaying the node and etcd member lists of INFO cluster, and the warnings derived from them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "cli/status/cluster_status.h"

#define MEMBER(name, more)                                                                                             \
    "member" name ":endpoint=10.0.0." name ":2379,version=3.4.23,leader=0,revision=7," more "\r\n"

static char output[4096];

static const char *render(const char *info, void (*write)(const char *info, struct buf *out))
{
    struct buf out;
    buf_init(&out, 0);
    write(info, &out);
    assert_false(out.failed);
    strcpy(output, buf_cstr(&out));
    buf_fini(&out);
    return output;
}

static struct reply nodes; /* the reply to NODES */

static void as_text(const char *info, struct buf *out)
{
    cluster_summary_write(info, &nodes, out);
}

static void as_json(const char *info, struct buf *out)
{
    struct json j = json_begin(out, false);
    cluster_summary_json(info, &nodes, &j);
}

static int read_all(void *text, void *to, size_t cap, struct err *e)
{
    return snprintf(to, cap, "%s", (const char *)text);
}

static void nodes_form_a_table(void **state)
{
    char reply[] = "*2\r\n%5\r\n+name\r\n+a\r\n+address\r\n+10.0.0.1:5380\r\n+state\r\n+live\r\n+leader\r\n#t\r\n"
                   "+instances\r\n:12\r\n"
                   "%5\r\n+name\r\n+b\r\n+address\r\n_\r\n+state\r\n+down\r\n+leader\r\n#f\r\n+instances\r\n:3\r\n";
    struct reply_source source;
    reply_source_init(&source, read_all, reply);
    assert_int_equal(reply_read(&source, &nodes, NULL), 0);
    assert_string_equal(render("nodes:2\r\n", as_text), "\nNODE  ADDRESS        STATE         INSTANCES\n"
                                                        "a     10.0.0.1:5380  live, leader  12\n"
                                                        "b                    down          3\n");
    reply_fini(&nodes);
}

static void etcd_problems_produce_warnings(void **state)
{
    /* Field order does not matter. */
    static const char info[] =
        "etcd_quota:1000\r\ncompact_seconds:0\r\nmembers:5\r\n" MEMBER("0", "db_bytes=0,failing=")
            MEMBER("1", "db_bytes=699,no_space=0,failing=") MEMBER("2", "db_bytes=700,no_space=0,failing=")
                MEMBER("3", "db_bytes=999,no_space=1,failing=")
                    MEMBER("4", "db_bytes=0,no_space=0,failing=tried twice, no answer");
    const char *text = render(info, as_json);
    assert_null(strstr(text, "etcd 10.0.0.1:2379 "));
    assert_non_null(strstr(text, "\"warnings\":[\"etcd compaction is disabled "));
    assert_non_null(strstr(text, "\"etcd 10.0.0.2:2379 has used 70 % of its quota"));
    assert_non_null(strstr(text, "\"etcd 10.0.0.3:2379 has exceeded its quota and rejects writes"));
    assert_non_null(strstr(text, "\"etcd 10.0.0.4:2379 is not responding (run `sudo systemctl start etcd` on its "
                                 "host): tried twice, no answer\"]"));
    assert_non_null(strstr(text, "\"failing\":\"tried twice, no answer\"}"));
    assert_non_null(strstr(render(info, as_text), "\nwarning: etcd 10.0.0.4:2379 is not responding"));
}

static void missing_etcd_rights_produce_warnings(void **state)
{
    static const char info[] = "compaction_failing:permission denied\r\n" MEMBER("0", "restricted=1,failing=");
    const char *text = render(info, as_text);
    assert_non_null(strstr(text, " reachable  unknown  unknown  unknown\n"));
    assert_non_null(strstr(text, "\nwarning: cannot compact etcd, "));
    assert_non_null(strstr(text, "compact = 0: permission denied\n"));
    assert_non_null(strstr(text, "\nwarning: etcd hides its size "));
    assert_null(strstr(render("compaction_failing:\r\n" MEMBER("0", "restricted=0,failing="), as_text), "warning"));
}

static void clocks_and_partitions_produce_warnings(void **state)
{
    char reply[] = "*3\r\n%2\r\n+name\r\n+a\r\n+clock_ahead_seconds\r\n:7\r\n%1\r\n+name\r\n+b\r\n"
                   "%2\r\n+name\r\n+c\r\n+clock_behind_seconds\r\n:9\r\n";
    struct reply_source source;
    reply_source_init(&source, read_all, reply);
    assert_int_equal(reply_read(&source, &nodes, NULL), 0);
    const char *text = render("relay:b\r\npartition:no route to c\r\n", as_text);
    reply_fini(&nodes);
    assert_non_null(strstr(text, "receives changes through the node b\n"));
    assert_non_null(strstr(text, "\nwarning: network partition: no route to c; "));
    assert_non_null(strstr(text, "\nwarning: the clock of node a is 7 s ahead of the cluster's; "));
    assert_non_null(strstr(text, "\nwarning: the clock of node c is 9 s behind the cluster's; "));
    assert_null(strstr(text, "clock of node b"));
}

static void only_plain_integers_become_numbers(void **state)
{
    const char *text =
        render("member2:name=c,a=0,b=12\r\nmember0:name=a,a=007,b=\r\nmembership:name=x\r\nother 1:name=y\r\n"
               "member1:name=b,a=3.4,b=12345678901234567890\r\n",
               as_json);
    assert_non_null(strstr(text, "\"members\":[{\"name\":\"a\",\"a\":\"007\",\"b\":\"\"},"
                                 "{\"name\":\"b\",\"a\":\"3.4\",\"b\":\"12345678901234567890\"},"
                                 "{\"name\":\"c\",\"a\":0,\"b\":12}]"));
}

static void standalone_server_has_no_cluster_status(void **state)
{
    assert_string_equal(render("store:sqlite\r\nno colon\r\n", as_text), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nodes_form_a_table),
        cmocka_unit_test(etcd_problems_produce_warnings),
        cmocka_unit_test(missing_etcd_rights_produce_warnings),
        cmocka_unit_test(standalone_server_has_no_cluster_status),
        cmocka_unit_test(clocks_and_partitions_produce_warnings),
        cmocka_unit_test(only_plain_integers_become_numbers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
