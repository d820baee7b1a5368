/* The format of the responses that a feeder sends. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>

#include "base/text/ascii.h"
#include "cluster/store/feed.h"

static void encode_sample(struct buf *out)
{
    struct etcd_event events[] = {
        {.kv = {.key = "a\0b", .key_len = 3, .value = "v", .value_len = 1, .mod_revision = INT64_MAX, .lease = -7}},
        {.is_delete = true, .kv = {.key = "c", .key_len = 1, .mod_revision = 9}},
    };
    const struct feed_response r = {
        .epoch = UINT64_MAX, .header = {.cluster = 3, .revision = 9}, .has_more = true, .events = events, .n = 2};
    buf_init(out, 0);
    feed_encode(&r, out);
}

static void a_response_survives_encoding(void **state)
{
    struct buf sent;
    struct buf received = {0};
    struct feed_response r;
    char hex[512];
    encode_sample(&sent);
    ascii_to_hex(sent.data, sent.len, hex);
    feed_from_hex(hex, &received);
    assert_int_equal(feed_decode(received.data, received.len, &r), 0);
    assert_true(r.epoch == UINT64_MAX && r.header.cluster == 3 && r.header.revision == 9);
    assert_true(r.has_more && !r.is_unavailable && r.n == 2);
    assert_memory_equal(r.events[0].kv.key, "a\0b", 3);
    assert_true(r.events[0].kv.mod_revision == INT64_MAX && r.events[0].kv.lease == -7);
    assert_true(!r.events[0].is_delete && r.events[1].is_delete && r.events[1].kv.value_len == 0);
    free(r.events);
    buf_fini(&sent);
    buf_fini(&received);
}

static void a_damaged_response_stays_within_its_buffer(void **state)
{
    struct buf sent;
    struct feed_response r;
    encode_sample(&sent);
    for (size_t at = 0; at < sent.len; at++) {
        assert_int_equal(feed_decode(sent.data, at, &r), ERR_MORE);
        sent.data[at] ^= 0xff;
        if (feed_decode(sent.data, sent.len, &r) == 0) {
            assert_int_equal(r.n, 2);
            assert_true(r.events[0].kv.key_len == 3 && r.events[1].kv.value_len == 0);
            free(r.events);
        }
        sent.data[at] ^= 0xff;
    }
    buf_fini(&sent);
}

static void invalid_digits_are_rejected(void **state)
{
    static const char *const texts[] = {"0", "abc", "0g"};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct buf out = {0};
        feed_from_hex(texts[i], &out);
        assert_true(out.failed);
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_response_survives_encoding),
        cmocka_unit_test(a_damaged_response_stays_within_its_buffer),
        cmocka_unit_test(invalid_digits_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
