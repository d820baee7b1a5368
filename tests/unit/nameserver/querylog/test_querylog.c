/* The ring, the rankings and the limits on readers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/hash.h"
#include "dns/message.h"
#include "nameserver/querylog/querylog.h"
#include "nameserver/querylog/ranking.h"

static void check_entry(void *next, const struct query_entry *e)
{
    assert_int_equal(e->wall_us, (*(uint64_t *)next)++);
    assert_int_equal(e->message[0], (uint8_t)e->wall_us);
    assert_memory_equal(e->message, e->message + 1, e->len - 1);
}

static void full_ring_keeps_entries_intact(void **state)
{
    static uint8_t message[UINT16_MAX];
    struct query_ring *r = query_ring_new();
    uint64_t pushed = 0, next = 0;
    for (unsigned i = 0; i < 2000; i++) {
        const struct query_entry e = {.wall_us = pushed, .len = (uint16_t)(UINT16_MAX - i * 7919 % UINT16_MAX)};
        pushed += query_ring_push(r, &e, memset(message, (uint8_t)pushed, e.len));
        query_ring_drain(r, i % 2, check_entry, &next);
    }
    query_ring_drain(r, SIZE_MAX, check_entry, &next);
    assert_int_equal(next, pushed);
    assert_in_range(pushed, 1000, 1999);
    assert_int_equal(r->dropped, 2000 - pushed);
    free(r);
}

static void random_keys_do_not_displace_frequent_ones(void **state)
{
    static struct ranking r;
    size_t slots[2];
    for (uint32_t i = 0; i < 100000; i++) {
        ranking_add(&r, (uint8_t *)&i, sizeof(i), 1);
        if (i >= 50000 && i % 50 < 3)
            ranking_add(&r, (const uint8_t *)(i % 50 == 0 ? "b" : "a"), 1, 1);
    }
    assert_int_equal(ranking_top(&r, slots, 2), 2);
    assert_int_equal(r.keys[slots[0]].bytes[0], 'a');
    assert_in_range(r.counts[slots[0]], 1990, 2000);
    assert_in_range(r.counts[slots[1]], 990, 1000);
}

static enum operator_verdict say_yes(void *arg, int fd)
{
    return OPERATOR_YES;
}

static void readers_are_limited_and_expire(void **state)
{
    struct querylog q = {.seed = 1};
    struct access_client client = {.is_local = true,
                                   .operators = &(struct operator_test){.ask = say_yes},
                                   .verdict = &(enum operator_verdict){OPERATOR_UNSURE}};
    struct buf out = {.limit = 0};
    struct json j = json_begin(&out, false);
    struct writer w = writer_json(&j);
    struct err e;
    list_init(&q.readers);
    access_login(&client, NULL, NULL);
    for (uint64_t ms = 0; ms < 100; ms++)
        assert_int_equal(querylog_poll(&q, &(struct querylog_request){"*", false, NULL, &client, ms}, &w, &e), 0);
    assert_int_equal(q.n_readers, QUERYLOG_READERS_MAX);
    querylog_expire(&q, QUERYLOG_IDLE_MS + 98);
    assert_int_equal(q.n_readers, 1);
    querylog_expire(&q, UINT64_MAX);
    buf_fini(&out);
}

/* The data of forwarded records comes from the upstream. */
static void summary_accepts_arbitrary_records(void **state)
{
    uint8_t message[62] = {[5] = 1, [7] = 1, [14] = 1, [16] = 1, [21] = 1};
    struct buf out = {.limit = 0};
    for (uint64_t i = 0; i < 20000; i++) {
        struct json j = json_begin(&out, false);
        struct writer w = writer_json(&j);
        message[19] = (uint8_t)(i % 111); /* TYPE */
        message[27] = (uint8_t)(i % 35);  /* RDLENGTH */
        for (size_t k = 28; k < sizeof(message); k++)
            message[k] = (uint8_t)(hash_bytes(&k, sizeof(k), i) % (i % 2 == 0 ? 256 : 5));
        message_summary(message, 28 + message[27], &w);
        assert_non_null(strstr(buf_cstr(&out), "\"answer_count\":1"));
        buf_fini(&out);
    }
}

static void expect_summary(uint8_t type, const char *rdata, uint8_t len, const char *answer)
{
    uint8_t message[64] = {[5] = 1, [7] = 1, [14] = 1, [16] = 1, [19] = type, [21] = 1, [27] = len};
    struct buf out = {.limit = 0};
    struct json j = json_begin(&out, false);
    struct writer w = writer_json(&j);
    memcpy(message + 28, rdata, len);
    message_summary(message, 28U + len, &w);
    assert_string_equal(strchr(buf_cstr(&out), '['), answer);
    buf_fini(&out);
}

static void uncommon_and_malformed_data_is_written_in_hex(void **state)
{
    expect_summary(DNS_MX, "\0\12\1a\0", 5, "[\"10 a.\"]");
    expect_summary(11, "\1\2\3\4\6\377", 6, "[\"\\\\# 6 0102030406ff\"]"); /* WKS */
    expect_summary(DNS_MX, "\0\12\300\36", 4, "[\"\\\\# 4 000ac01e\"]");   /* The name points to itself. */
    expect_summary(DNS_A, "\1\2", 2, "[\"\\\\# 2 0102\"]");
    expect_summary(200, "", 0, "[\"\\\\# 0\"]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(full_ring_keeps_entries_intact),
        cmocka_unit_test(random_keys_do_not_displace_frequent_ones),
        cmocka_unit_test(readers_are_limited_and_expire),
        cmocka_unit_test(summary_accepts_arbitrary_records),
        cmocka_unit_test(uncommon_and_malformed_data_is_written_in_hex),
    };
    return cmocka_run_group_tests_name("querylog", tests, NULL, NULL);
}
