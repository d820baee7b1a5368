/* Tests that replies are sent in request order, regardless of the order in which they become ready. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rng.h"
#include "api/resp/reply_fifo.h"
#include "tests/lib/c/heap.h"

static struct reply_fifo f;
static struct buf out;
static struct resp_writer w = {.out = &out};

static int setup(void **state)
{
    reply_fifo_init(&f);
    buf_init(&out, 0);
    return 0;
}

static int teardown(void **state)
{
    reply_fifo_fini(&f);
    buf_fini(&out);
    return 0;
}

static uint32_t push(void)
{
    return reply_fifo_push(&f, EVENT_RENEW);
}

/* Completes request `seq` with a renewal reply that grants `s` seconds. */
static void fill(uint32_t seq, uint32_t s)
{
    struct effect reply = {.type = EFFECT_REPLY, .u.reply = {.lease_ms = s * 1000}};

    assert_int_equal(reply_fifo_fill(&f, seq, &reply, &w), 0);
}

static void expect(const char *text)
{
    assert_string_equal(buf_cstr(&out), text);
    buf_reset(&out);
}

static void in_order_replies_are_not_buffered(void **state)
{
    uint32_t a = push(), b = push();

    fill(a, 1);
    expect(":1\r\n");
    fill(b, 2);
    expect(":2\r\n");
    assert_true(reply_fifo_is_empty(&f));
    assert_int_equal(f.buffered, 0);
}

static void early_replies_are_buffered(void **state)
{
    uint32_t a = push(), b = push(), c;

    reply_fifo_push_ready(&f, "+PONG\r\n", 7);
    c = push();
    fill(c, 3);
    fill(b, 2);
    expect("");
    assert_int_equal(f.buffered, 4 + 7 + 4);
    fill(a, 1);
    expect(":1\r\n:2\r\n+PONG\r\n:3\r\n");
    assert_true(reply_fifo_is_empty(&f));
    assert_int_equal(f.buffered, 0);
}

static void preformatted_replies_keep_order(void **state)
{
    uint32_t a = push(), b = push();

    reply_fifo_fill_ready(&f, b, "+two\r\n", 6, &w);
    expect("");
    reply_fifo_fill_ready(&f, b, "+again\r\n", 8, &w);
    reply_fifo_fill_ready(&f, a, "+one\r\n", 6, &w);
    expect("+one\r\n+two\r\n");
    assert_true(reply_fifo_is_empty(&f));
    assert_int_equal(f.buffered, 0);
}

static void unexpected_replies_are_ignored(void **state)
{
    uint32_t a = push(), b = push();

    fill(b, 2);
    fill(b, 7);
    fill(b + 1, 7);
    fill(a - 1, 7);
    fill(a, 1);
    fill(a, 7);
    expect(":1\r\n:2\r\n");
}

static void fifo_holds_maximum_number_of_replies(void **state)
{
    for (unsigned i = 0; i < REPLY_FIFO_MAX; i++)
        assert_int_equal(push(), i);
    assert_int_equal(reply_fifo_len(&f), REPLY_FIFO_MAX);
    for (unsigned i = REPLY_FIFO_MAX; i-- > 1;)
        fill(i, i);
    expect("");
    fill(0, 9);
    assert_true(reply_fifo_is_empty(&f));
    assert_int_equal(strncmp(buf_cstr(&out), ":9\r\n:1\r\n:2\r\n", 12), 0);
}

/* Completes batches of random size in random order, across the wraparound of the sequence number. */
static void random_completion_keeps_request_order(void **state)
{
    struct rng rng = {.state = 7};
    uint32_t seqs[64], expected = 0;

    f.head = f.tail = (1U << REPLY_SEQ_BITS) - 1000;
    for (int round = 0; round < 500; round++) {
        uint32_t n = 1 + rng_below(&rng, 64), order[64];
        struct buf expected_text;
        buf_init(&expected_text, 0);
        for (uint32_t i = 0; i < n; i++) {
            seqs[i] = push();
            assert_true(seqs[i] < 1U << REPLY_SEQ_BITS);
            order[i] = i;
            buf_printf(&expected_text, ":%u\r\n", expected + i);
        }
        for (uint32_t i = n; i-- > 1;) {
            uint32_t other = rng_below(&rng, i + 1), swap = order[i];
            order[i] = order[other];
            order[other] = swap;
        }
        for (uint32_t i = 0; i < n; i++)
            fill(seqs[order[i]], expected + order[i]);
        expect(buf_cstr(&expected_text));
        expected += n;
        buf_fini(&expected_text);
    }
}

/* Once the ring and the output buffer exist, in-order renewals allocate no memory. */
static void renewals_allocate_nothing(void **state)
{
    for (int i = 0; i < 100; i++)
        fill(push(), 1);
    unsigned long calls = heap_calls();
    for (int i = 0; i < 10000; i++) {
        fill(push(), 1);
        buf_reset(&out);
    }
    assert_int_equal(heap_calls(), calls);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(in_order_replies_are_not_buffered, setup, teardown),
        cmocka_unit_test_setup_teardown(early_replies_are_buffered, setup, teardown),
        cmocka_unit_test_setup_teardown(preformatted_replies_keep_order, setup, teardown),
        cmocka_unit_test_setup_teardown(unexpected_replies_are_ignored, setup, teardown),
        cmocka_unit_test_setup_teardown(fifo_holds_maximum_number_of_replies, setup, teardown),
        cmocka_unit_test_setup_teardown(random_completion_keeps_request_order, setup, teardown),
        cmocka_unit_test_setup_teardown(renewals_allocate_nothing, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
