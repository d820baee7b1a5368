/* Tests the protocol between cluster nodes: encodes requests, feeds them to a server and decodes its replies. Also
 * covers partial and malformed replies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "api/resp/peer_codec.h"
#include "tests/lib/c/protocol_fixture.h"

#define LOCAL_TOKEN "0123456789abcdef0123456789abcdef"
#define PEER_TOKEN  "fedcba9876543210fedcba9876543210"

static struct protocol_fixture f;

static bool knows_token(void *arg, const char *token)
{
    return strcmp(token, LOCAL_TOKEN) == 0;
}

static const char *token_of(void *arg, const char *node)
{
    return strcmp(node, "b") == 0 ? PEER_TOKEN : NULL;
}

static struct proxy_request received; /* Its strings are no longer valid. */

static bool receive(void *arg, const struct proxy_request *q)
{
    received = *q;
    return true;
}

static const struct command_cluster cluster = {.knows_token = knows_token, .token_of = token_of, .receive = receive};

static int setup(void **state)
{
    protocol_fixture_init(&f, "sesame");
    f.server.cluster = &cluster;
    return 0;
}

static int teardown(void **state)
{
    protocol_fixture_fini(&f);
    return 0;
}

/* Decodes one reply and asserts that the server sent nothing else. */
static struct proxy_reply read_reply(void)
{
    struct proxy_reply a;
    assert_int_equal(proxy_parse_reply((const char *)f.out.data, f.out.len, &a), f.out.len);
    return a;
}

static struct proxy_reply handshake(const char *name, const char *token)
{
    struct buf out;
    buf_init(&out, 0);
    proxy_write_node(&out, name, token);
    buf_reset(&f.out);
    protocol_feed(&f, out.data, out.len);
    buf_fini(&out);
    return read_reply();
}

static struct proxy_reply send_request(uint32_t number, const struct proxy_request *q)
{
    struct buf out;
    buf_init(&out, 0);
    proxy_write_request(&out, number, q);
    buf_reset(&f.out);
    protocol_feed(&f, out.data, out.len);
    buf_fini(&out);
    struct proxy_reply a = read_reply();
    assert_int_equal(a.number, number);
    return a;
}

/* Runs the REGISTER command `text` on a separate, authenticated connection. */
static void register_instance(const char *text)
{
    (void)protocol_exchange(&f, "AUTH sesame\n");
    assert_non_null(strstr(protocol_exchange(&f, text), "*3\r\n"));
    protocol_reconnect(&f);
}

static void handshake_exchanges_tokens(void **state)
{
    struct proxy_reply a = handshake("b", PEER_TOKEN);
    assert_int_equal(a.error.code, ERR_NOAUTH);
    a = handshake("c", LOCAL_TOKEN);
    assert_int_equal(a.error.code, ERR_UNAVAILABLE);
    assert_string_equal(a.error.text, "unknown cluster node \"c\"");
    a = handshake("b", LOCAL_TOKEN);
    assert_int_equal(a.error.code, 0);
    assert_true(a.is_token);
    assert_string_equal(a.text, PEER_TOKEN);
}

static void unknown_version_is_refused(void **state)
{
    static const char refusal[] = "-BADARG unknown peer protocol version \"2\": this node supports only version 1\r\n";
    assert_string_equal(protocol_exchange(&f, "NODE 2 b " LOCAL_TOKEN "\n"), refusal);
    assert_string_equal(protocol_exchange(&f, "NODE 2 other arguments than today\n"), refusal);
    assert_string_equal(protocol_exchange(&f, "NODE 1 b\n"), "-BADARG expected NODE <version> <name> <token>\r\n");
    assert_false(f.client.is_node);
}

static void only_nodes_proxy_and_nodes_only_proxy(void **state)
{
    assert_string_equal(protocol_exchange(&f, "PEER 7 RENEW web a\n"),
                        "-NOAUTH PEER is reserved for cluster nodes authenticated with NODE\r\n");
    (void)handshake("b", LOCAL_TOKEN);
    assert_string_equal(protocol_exchange(&f, "REGISTER web 10.0.0.1 80\n"),
                        "-NOAUTH only PEER is allowed on a connection between cluster nodes\r\n");
    assert_string_equal(protocol_exchange(&f, "LIST\n"),
                        "-NOAUTH only PEER is allowed on a connection between cluster nodes\r\n");
    f.server.cluster = NULL;
    assert_string_equal(protocol_exchange(&f, "NODE 1 b " LOCAL_TOKEN "\n"),
                        "-BADARG this server is not part of a cluster\r\n");
}

static void replies_carry_request_number(void **state)
{
    register_instance("REGISTER web 10.0.0.1 80 ID a TTL 20s CHECK \"ttl 15s\"\n");
    (void)handshake("b", LOCAL_TOKEN);
    struct proxy_reply a = send_request(7, &(struct proxy_request){.service = "web", .id = "a"});
    assert_int_equal(a.error.code, 0);
    assert_int_equal(a.lease_ms, 20000);
    a = send_request(PROXY_NUMBER_MAX,
                     &(struct proxy_request){
                         .service = "web", .id = "a", .report = {.status = CHECK_WARNING, .note = "4 \"ms\"\n"}});
    assert_int_equal(a.error.code, 0);
    assert_int_equal(registry_instance(registry_service(f.registry, "web"), "a")->verdict.state, STATE_WARNING);
    a = send_request(0, &(struct proxy_request){.service = "web", .id = "none"});
    assert_int_equal(a.error.code, ERR_NOLEASE);
    a = send_request(1, &(struct proxy_request){.service = "we b", .id = "a"});
    assert_int_equal(a.error.code, ERR_BADARG);
}

static void health_message_carries_the_finding(void **state)
{
    struct proxy_request q = {
        .kind = PEER_STATE, .service = "web", .id = "a", .from = "b", .status = CHECK_CRITICAL, .value = 128};
    (void)handshake("b", LOCAL_TOKEN);
    for (q.finding = FINDING_NONE; q.finding < N_FINDINGS; q.finding++) {
        assert_int_equal(send_request(1, &q).error.code, 0);
        assert_int_equal(received.finding, q.finding);
        assert_int_equal(received.status, CHECK_CRITICAL);
        assert_int_equal(received.value, 128);
    }
}

static void errors_carry_request_number(void **state)
{
    (void)handshake("b", LOCAL_TOKEN);
    assert_string_equal(protocol_exchange(&f, "PEER 7 DEREGISTER web a\n"),
                        "*2\r\n:7\r\n-BADARG only RENEW and REPORT can be proxied with PEER\r\n");
    assert_string_equal(protocol_exchange(&f, "PEER 7 REPORT web a BAD\n"),
                        "*2\r\n:7\r\n-BADARG argument 3 (\"BAD\") must be PASSING, WARNING or CRITICAL\r\n");
    assert_string_equal(protocol_exchange(&f, "PEER 16777216 RENEW web a\n"),
                        "-BADARG argument 1 (\"16777216\") must be a number of at most 24 bits\r\n");
}

/* ── reply parsing ── */

static int read_text(const char *text, struct proxy_reply *a)
{
    size_t len = strlen(text);
    char *exact = malloc(len > 0 ? len : 1); /* The exact size lets the sanitizer detect overreads. */
    memcpy(exact, text, len);
    int n = proxy_parse_reply(exact, len, a);
    free(exact);
    return n;
}

static void partial_replies_need_more_data(void **state)
{
    static const char *const texts[] = {"*2\r\n:7\r\n:30\r\n", "*2\r\n:7\r\n-MOVED away\r\n",
                                        "$32\r\n" LOCAL_TOKEN "\r\n", "-NOAUTH no\r\n"};
    struct proxy_reply a;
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
    assert_int_equal(a.error.code, ERR_MOVED);
    assert_string_equal(a.error.text, "away");
    assert_int_equal(read_text("*2\r\n:7\r\n-WHATEVER\r\n", &a), 19);
    assert_int_equal(a.error.code, ERR_UNAVAILABLE);
}

static void malformed_replies_are_rejected(void **state)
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
    struct proxy_reply a;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        if (read_text(texts[i], &a) != ERR_FORMAT)
            fail_msg("%s was not rejected as an invalid response", texts[i]);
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
        ROW(handshake_exchanges_tokens),
        ROW(unknown_version_is_refused),
        ROW(only_nodes_proxy_and_nodes_only_proxy),
        ROW(replies_carry_request_number),
        ROW(health_message_carries_the_finding),
        ROW(errors_carry_request_number),
        cmocka_unit_test(partial_replies_need_more_data),
        cmocka_unit_test(malformed_replies_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
