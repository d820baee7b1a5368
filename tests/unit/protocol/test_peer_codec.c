/* Tests the protocol between cluster nodes: encodes requests, feeds them to a server and decodes its replies. Also
 * covers partial and malformed replies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "protocol/peer_codec.h"
#include "tests/lib/c/protocol_world.h"

#define OURS   "0123456789abcdef0123456789abcdef"
#define THEIRS "fedcba9876543210fedcba9876543210"

static struct protocol_world w;

static bool knows_token(void *arg, const char *token)
{
    return strcmp(token, OURS) == 0;
}

static const char *token_of(void *arg, const char *node)
{
    return strcmp(node, "b") == 0 ? THEIRS : NULL;
}

static const struct command_cluster cluster = {.knows_token = knows_token, .token_of = token_of};

static int setup(void **state)
{
    protocol_world_init(&w, "sesame");
    w.server.cluster = &cluster;
    return 0;
}

static int teardown(void **state)
{
    protocol_world_fini(&w);
    return 0;
}

/* Decodes one reply and asserts that the server sent nothing else. */
static struct passed_answer answer(void)
{
    struct passed_answer a;
    assert_int_equal(passed_read((const char *)w.out.data, w.out.len, &a), w.out.len);
    return a;
}

static struct passed_answer introduce(const char *name, const char *token)
{
    struct buf out;
    buf_init(&out, 0);
    passed_write_node(&out, name, token);
    buf_reset(&w.out);
    protocol_feed(&w, out.data, out.len);
    buf_fini(&out);
    return answer();
}

static struct passed_answer ask(uint32_t number, const struct peer_question *q)
{
    struct buf out;
    buf_init(&out, 0);
    passed_write(&out, number, q);
    buf_reset(&w.out);
    protocol_feed(&w, out.data, out.len);
    buf_fini(&out);
    struct passed_answer a = answer();
    assert_int_equal(a.number, number);
    return a;
}

/* Runs the REGISTER command `text` on a separate, authenticated connection. */
static void registered(const char *text)
{
    (void)protocol_say(&w, "AUTH sesame\n");
    assert_non_null(strstr(protocol_say(&w, text), "*3\r\n"));
    protocol_reconnect(&w);
}

static void tokens_introduce(void **state)
{
    struct passed_answer a = introduce("b", THEIRS);
    assert_int_equal(a.refused.code, ERR_NOAUTH);
    a = introduce("c", OURS);
    assert_int_equal(a.refused.code, ERR_UNAVAILABLE);
    assert_string_equal(a.refused.text, "unknown cluster node \"c\"");
    a = introduce("b", OURS);
    assert_int_equal(a.refused.code, 0);
    assert_true(a.is_token);
    assert_string_equal(a.text, THEIRS);
}

static void a_stranger_passes_nothing_and_a_node_does_nothing_else(void **state)
{
    assert_string_equal(protocol_say(&w, "PASS 7 RENEW web a\n"),
                        "-NOAUTH PASS is reserved for cluster nodes authenticated with NODE <name> <token>\r\n");
    (void)introduce("b", OURS);
    assert_string_equal(protocol_say(&w, "REGISTER web 10.0.0.1 80\n"),
                        "-NOAUTH only PASS is allowed on a connection between cluster nodes\r\n");
    assert_string_equal(protocol_say(&w, "LIST\n"),
                        "-NOAUTH only PASS is allowed on a connection between cluster nodes\r\n");
    w.server.cluster = NULL;
    assert_string_equal(protocol_say(&w, "NODE b " OURS "\n"), "-BADARG this server is not part of a cluster\r\n");
}

static void renewals_and_reports_are_answered_by_number(void **state)
{
    registered("REGISTER web 10.0.0.1 80 ID a TTL 20s CHECK \"ttl 15s\"\n");
    (void)introduce("b", OURS);
    struct passed_answer a = ask(7, &(struct peer_question){.service = "web", .id = "a"});
    assert_int_equal(a.refused.code, 0);
    assert_int_equal(a.lease_ms, 20000);
    a = ask(PASSED_NUMBER_MAX,
            &(struct peer_question){.service = "web", .id = "a", .status = CHECK_WARNING, .note = "4 \"ms\"\n"});
    assert_int_equal(a.refused.code, 0);
    assert_int_equal(registry_instance(registry_service(w.registry, "web"), "a")->state, STATE_WARNING);
    a = ask(0, &(struct peer_question){.service = "web", .id = "none"});
    assert_int_equal(a.refused.code, ERR_NOLEASE);
    a = ask(1, &(struct peer_question){.service = "we b", .id = "a"});
    assert_int_equal(a.refused.code, ERR_BADARG);
}

static void wrong_requests_are_answered_by_number_too(void **state)
{
    (void)introduce("b", OURS);
    assert_string_equal(protocol_say(&w, "PASS 7 DEREGISTER web a\n"),
                        "*2\r\n:7\r\n-BADARG only RENEW and REPORT can be proxied with PASS\r\n");
    assert_string_equal(protocol_say(&w, "PASS 7 REPORT web a BAD\n"),
                        "*2\r\n:7\r\n-BADARG argument 3 (\"BAD\") must be PASSING, WARNING or CRITICAL\r\n");
    assert_string_equal(protocol_say(&w, "PASS 16777216 RENEW web a\n"),
                        "-BADARG argument 1 (\"16777216\") must be a number of at most 24 bits\r\n");
}

/* ── reply parsing ── */

static int read_text(const char *text, struct passed_answer *a)
{
    size_t len = strlen(text);
    char *exact = malloc(len > 0 ? len : 1); /* The exact size lets the sanitizer detect overreads. */
    memcpy(exact, text, len);
    int n = passed_read(exact, len, a);
    free(exact);
    return n;
}

static void answers_come_in_pieces(void **state)
{
    static const char *const texts[] = {"*2\r\n:7\r\n:30\r\n", "*2\r\n:7\r\n-MOVED away\r\n", "$32\r\n" OURS "\r\n",
                                        "-NOAUTH no\r\n"};
    struct passed_answer a;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        char part[64];
        for (size_t len = 0; len < strlen(texts[i]); len++) {
            memcpy(part, texts[i], len);
            part[len] = '\0';
            assert_int_equal(read_text(part, &a), ERR_MORE);
        }
        assert_int_equal(read_text(texts[i], &a), strlen(texts[i]));
    }
    assert_int_equal(read_text("*2\r\n:7\r\n-MOVED away\r\n", &a), 21);
    assert_int_equal(a.refused.code, ERR_MOVED);
    assert_string_equal(a.refused.text, "away");
    assert_int_equal(read_text("*2\r\n:7\r\n-WHATEVER\r\n", &a), 19);
    assert_int_equal(a.refused.code, ERR_UNAVAILABLE);
}

static void other_bytes_are_no_answer(void **state)
{
    static const char *const texts[] = {
        "HTTP/1.1 400\r\n",
        "*3\r\n",
        "*2\r\n+7\r\n",
        "*2\r\n:x\r\n",
        "*2\r\n:7\r\n$1\r\n",
        "*2\r\n:99999999999\r\n",
        "$3\r\nabcd\r\n",
        "$-1\r\nx\r\n",
        "$40\r\n0123456789012345678901234567890123456789\r\n",
        "\n",
        ":\r\n",
        "*2\n",
    };
    struct passed_answer a;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        if (read_text(texts[i], &a) != ERR_FORMAT)
            fail_msg("%s is taken for an answer", texts[i]);
    char endless[2000];
    memset(endless, 'x', sizeof(endless) - 1);
    endless[0] = '-';
    endless[sizeof(endless) - 1] = '\0';
    assert_int_equal(read_text(endless, &a), ERR_FORMAT);
}

int main(void)
{
#define ROW(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        ROW(tokens_introduce),
        ROW(a_stranger_passes_nothing_and_a_node_does_nothing_else),
        ROW(renewals_and_reports_are_answered_by_number),
        ROW(wrong_requests_are_answered_by_number_too),
        cmocka_unit_test(answers_come_in_pieces),
        cmocka_unit_test(other_bytes_are_no_answer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
