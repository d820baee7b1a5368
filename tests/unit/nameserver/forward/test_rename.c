/* Tests the rewriting of responses: renaming, appending and rotation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/forward/rename.h"
#include "tests/unit/nameserver/forward/packets.h"

static uint8_t out[DNS_TCP_MAX];
static size_t out_len;

static const char *result_text(void)
{
    return out_len > 0 ? packet_text(out, out_len) : "failed";
}

/* Renames "old" to "dc2.new" in a response, and returns the result as text. */
static const char *rename_packet(struct forward_renaming rule, const struct packet *p, size_t cap)
{
    const struct dns_name from = packet_name("old"), to = packet_name("dc2.new");
    rule.from = &from;
    rule.to = &to;
    if (rule.ttl_max_s == 0)
        rule.ttl_max_s = UINT32_MAX;
    memset(out, 0xff, 1024);
    out_len = forward_rename(&rule, packet_guarded(p->bytes, p->len), p->len, out, cap);
    return result_text();
}

static const char *renamed(struct forward_renaming rule, const char *response, size_t cap)
{
    return rename_packet(rule, packet_response("www.old A", response), cap);
}

#define PLAIN        ((struct forward_renaming){0})
#define QUESTION_END 29 /* Of the renamed response. */
#define A_LEN        16 /* An A record with a compressed owner. */

static void names_are_renamed_in_all_known_types(void **state)
{
    static const char *const records[][2] = {
        {"A.Old NS b.OLD", "A.dc2.new NS b.dc2.new"},
        {"old CNAME bold", "dc2.new CNAME bold"},
        {"x SOA old. a.old. 1 2 3 4 5", "x SOA dc2.new a.dc2.new 1 2 3 4 5"},
        {"x MINFO old old", "x MINFO dc2.new dc2.new"},
        {"x RP old old", "x RP dc2.new dc2.new"},
        {"x MR old, x PTR old, x DNAME old", "x MR dc2.new, x PTR dc2.new, x DNAME dc2.new"},
        {"x MX 1 old, x AFSDB 1 old, x RT 1 old", "x MX 1 dc2.new, x AFSDB 1 dc2.new, x RT 1 dc2.new"},
        {"x SRV 1 2 3 old", "x SRV 1 2 3 dc2.new"},
        {"x TXT \"old\" \"\"", "x TXT \"old\" \"\""},
    };
    char before[128], after[128];
    for (size_t i = 0; i < sizeof(records) / sizeof(records[0]); i++) {
        snprintf(before, sizeof(before), "NOERROR aa | %s", records[i][0]);
        snprintf(after, sizeof(after), "NOERROR aa | %s", records[i][1]);
        assert_string_equal(renamed(PLAIN, before, 512), after);
        assert_memory_equal(out + DNS_HEADER_LEN, "\3www\3dc2\3new\0\0\1\0\1", 17);
    }
}

static void rule_can_be_exact_limit_ttls_and_drop_opt(void **state)
{
    assert_string_equal(renamed((struct forward_renaming){.is_exact = true}, "NOERROR | old NS a.old", 512),
                        "NOERROR | dc2.new NS a.old");
    assert_string_equal(renamed((struct forward_renaming){.ttl_max_s = 5}, "NOERROR do | x 4 NS a, x 6 NS b", 512),
                        "NOERROR do | x 4 NS a, x 5 NS b");
    assert_string_equal(renamed((struct forward_renaming){.has_no_opt = true}, "NOERROR do | x NS a", 45),
                        "NOERROR | x NS a");
}

static void owners_are_compressed_against_the_question(void **state)
{
    static const struct {
        const char *response;
        size_t uncompressed_len;
    } cases[] = {{"NOERROR | WWW.old A 10.0.0.1", 0},
                 {"NOERROR | old A 10.0.0.1", 0},
                 {"NOERROR | a.www.old A 10.0.0.1", 2},
                 {"NOERROR | ftp.old A 10.0.0.1", 4},
                 {"NOERROR | x.new A 10.0.0.1", 2}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        renamed(PLAIN, cases[i].response, 512);
        assert_int_equal(out_len, QUESTION_END + A_LEN + cases[i].uncompressed_len);
    }
    renamed(PLAIN, "NOERROR | www.old CNAME x, www.old A 10.0.0.1", 512);
    assert_int_equal(out_len, QUESTION_END + 15 + A_LEN);
}

static void only_missing_answers_over_udp_set_tc(void **state)
{
    const char *two = "NOERROR | www.old A 10.0.0.1, www.old A 10.0.0.2";
    const size_t cap = QUESTION_END + 2 * A_LEN;
    assert_string_equal(renamed(PLAIN, two, cap), "NOERROR | www.dc2.new A 10.0.0.1, www.dc2.new A 10.0.0.2");
    assert_string_equal(renamed(PLAIN, two, cap - 1), "NOERROR tc | www.dc2.new A 10.0.0.1");
    assert_string_equal(renamed((struct forward_renaming){.is_tcp = true}, two, cap - 1),
                        "NOERROR | www.dc2.new A 10.0.0.1");
    assert_string_equal(renamed(PLAIN, "NOERROR | | old SOA", QUESTION_END), "NOERROR");
    assert_string_equal(renamed(PLAIN, "NOERROR", QUESTION_END - 1), "failed");
}

static void room_is_reserved_for_opt(void **state)
{
    const size_t cap = QUESTION_END + A_LEN + 64;
    assert_string_equal(renamed(PLAIN, "NOERROR opt | www.old A 10.0.0.1", cap),
                        "NOERROR opt | www.dc2.new A 10.0.0.1");
    assert_string_equal(renamed(PLAIN, "NOERROR opt | www.old A 10.0.0.1", cap - 1), "NOERROR tc opt");
}

static void record_is_dropped_if_a_renamed_name_is_too_long(void **state)
{
    char label[64] = "", response[400];
    memset(label, 'x', 63);
    for (int last = 53; last <= 54; last++) { /* The renamed name has 255 or 256 bytes. */
        snprintf(response, sizeof(response), "NOERROR | | x NS %s.%s.%s.%.*s.old, x NS a", label, label, label, last,
                 label);
        renamed(PLAIN, response, 512);
        assert_int_equal(dns_authority_count(out), last == 53 ? 2 : 1);
    }
}

static void every_truncation_of_a_response_is_malformed(void **state)
{
    struct packet *p = packet_response("www.old A", "NOERROR opt | www.old MX 1 a | old SOA");
    while (p->len > 0) {
        p->len--;
        assert_string_equal(rename_packet(PLAIN, p, 512), "failed");
    }
    p = packet_response("www.old A", "NOERROR");
    p->len--;
    assert_string_equal(rename_packet(PLAIN, p, 512), "failed");
    p->len++;
    wire_put16(p->bytes + DNS_QDCOUNT_AT, 2);
    assert_string_equal(rename_packet(PLAIN, p, 512), "failed");
}

static void name_must_end_within_its_rdata(void **state)
{
    struct packet *p = packet_response("www.old A", "NOERROR | www.old MX 1 a");
    uint8_t *rdlength = p->bytes + p->question_end + 2 + DNS_RR_RDLENGTH_AT;
    const struct forward_renaming copy = {.ttl_max_s = UINT32_MAX};
    for (uint16_t len = 0; len <= 5; len++) { /* RDATA that ends before the preference is copied as it is. */
        wire_put16(rdlength, len);
        assert_int_equal(forward_rename(&copy, p->bytes, p->len, out, 512) > 0, len < 2 || len == 5);
    }
    p->bytes[p->len - 3] = 0x40;
    assert_string_equal(rename_packet(PLAIN, p, 512), "failed");
}

/* ── appending ── */

static struct forward_prefix prefix;

static void begin(const char *query)
{
    const struct packet *p = packet_query(query);
    memcpy(out, p->bytes, p->question_end);
    prefix = (struct forward_prefix){.len = (uint16_t)p->question_end, .name_at = DNS_HEADER_LEN};
}

static bool append_chain(uint16_t n, const char *query, const char *response, size_t cap)
{
    const struct packet *p = packet_response(query, response);
    return forward_append_chain(&prefix, n, p->bytes, p->len, out, cap);
}

static const char *append_final(bool is_tcp, const char *query, const char *response, size_t cap)
{
    const struct packet *p = packet_response(query, response);
    out_len = forward_append_final(&prefix, is_tcp, p->bytes, p->len, out, cap);
    return result_text();
}

static void combined_response_has_the_first_aa_and_the_last_rcode(void **state)
{
    begin("a A ad cd");
    assert_true(append_chain(0, "a A", "NOERROR aa", 512)); /* A referral adds no record. */
    assert_true(append_chain(1, "a A", "NOERROR | a CNAME b, b A 6.6.6.6", 512));
    assert_true(append_chain(2, "b A", "NOERROR aa | b CNAME c, c CNAME d", 512));
    assert_int_equal(prefix.len, 19 + 3 * 15); /* Each owner is a pointer to the previous target. */
    assert_string_equal(append_final(false, "d A", "NXDOMAIN aa tc ad opt | | . SOA", 512),
                        "NXDOMAIN tc cd opt | a CNAME b, b CNAME c, c CNAME d | . SOA");
}

#define CHAIN_END 34 /* After the question "a" and its CNAME to "b". */

static const char *after_cname(bool is_tcp, const char *response, size_t cap)
{
    begin("a A");
    assert_true(append_chain(1, "a A", "NOERROR aa | a CNAME b", CHAIN_END));
    return append_final(is_tcp, "b A", response, cap);
}

static void appended_records_respect_the_limit(void **state)
{
    const size_t cap = CHAIN_END + A_LEN + DNS_OPT_LEN;
    assert_string_equal(after_cname(false, "NOERROR opt | b A 10.0.0.1 | b NS x", cap),
                        "NOERROR aa opt | a CNAME b, b A 10.0.0.1");
    assert_string_equal(after_cname(false, "NOERROR opt | b A 10.0.0.1", cap - 1), "NOERROR aa tc opt | a CNAME b");
    assert_string_equal(after_cname(true, "NOERROR opt | b A 10.0.0.1", cap - 1), "NOERROR aa opt | a CNAME b");
    assert_string_equal(after_cname(false, "NOERROR opt", CHAIN_END + DNS_OPT_LEN), "NOERROR aa opt | a CNAME b");
    assert_string_equal(after_cname(false, "NOERROR opt", CHAIN_END + DNS_OPT_LEN - 1), "failed");
    assert_string_equal(after_cname(false, "NXDOMAIN | | . SOA", CHAIN_END + 20), "failed");
    begin("a A");
    assert_false(append_chain(1, "a A", "NOERROR | a CNAME b", CHAIN_END - 1));
}

static void malformed_chain_is_not_appended(void **state)
{
    struct packet *p = packet_response("a A", "NOERROR | a CNAME b");
    p->bytes[p->len - 3] = 0x40;
    begin("a A");
    assert_false(forward_append_chain(&prefix, 1, p->bytes, p->len, out, 512));
}

static void owner_never_points_beyond_the_range_of_a_pointer(void **state)
{
    char response[40000];
    snprintf(response, sizeof(response), "%s, b CNAME far, far A 10.0.0.1",
             packet_repeat("NOERROR |", "b TXT #-0123456789012345678901234567890123456789", 320));
    const char *text = after_cname(true, response, DNS_TCP_MAX);
    assert_true(out_len > DNS_POINTER_MAX + 100);
    assert_non_null(strstr(text, "b CNAME far, far A 10.0.0.1"));
}

/* ── rotation ── */

/* Returns in how many of 1000 rotations the response begins with `first`. */
static unsigned times_first(const char *query, const char *response, const char *first)
{
    const struct packet *p = packet_response(query, response);
    unsigned n = 0;
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        memcpy(out, p->bytes, p->len);
        forward_rename_rotate(out, p->len, seed);
        n += strncmp(packet_text(out, p->len) + strlen("NOERROR | "), first, strlen(first)) == 0;
    }
    return n;
}

static void addresses_are_rotated_evenly_within_the_answer_section(void **state)
{
    assert_in_range(times_first("a AAAA", "NOERROR | a AAAA ::1, a AAAA ::2, a AAAA ::3 | a AAAA ::4",
                                "a AAAA ::2, a AAAA ::3, a AAAA ::1 | a AAAA ::4"),
                    280, 390);
    assert_int_equal(times_first("a A", "NOERROR | a CNAME b, b A 10.0.0.1, b A 10.0.0.2", "a CNAME b, b A 10.0.0.1"),
                     1000);
    assert_int_equal(times_first("a TXT", "NOERROR | a TXT 0123456, a TXT 0123457", "a TXT \"0123456"), 1000);
}

static void srv_records_are_chosen_by_weight_within_the_first_priority(void **state)
{
    const char *response = "NOERROR | a SRV 1 0 1 x, a SRV 1 8 2 x, a SRV 2 99 3 x";
    assert_in_range(times_first("a SRV", response, "a SRV 1 0 1 x, a SRV 1 8 2 x, a SRV 2"), 60, 140);
    assert_in_range(times_first("a SRV", response, "a SRV 1 8 2 x, a SRV 1 0 1 x, a SRV 2"), 860, 940);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_are_renamed_in_all_known_types),
        cmocka_unit_test(rule_can_be_exact_limit_ttls_and_drop_opt),
        cmocka_unit_test(owners_are_compressed_against_the_question),
        cmocka_unit_test(only_missing_answers_over_udp_set_tc),
        cmocka_unit_test(room_is_reserved_for_opt),
        cmocka_unit_test(record_is_dropped_if_a_renamed_name_is_too_long),
        cmocka_unit_test(every_truncation_of_a_response_is_malformed),
        cmocka_unit_test(name_must_end_within_its_rdata),
        cmocka_unit_test(combined_response_has_the_first_aa_and_the_last_rcode),
        cmocka_unit_test(appended_records_respect_the_limit),
        cmocka_unit_test(malformed_chain_is_not_appended),
        cmocka_unit_test(owner_never_points_beyond_the_range_of_a_pointer),
        cmocka_unit_test(addresses_are_rotated_evenly_within_the_answer_section),
        cmocka_unit_test(srv_records_are_chosen_by_weight_within_the_first_priority),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
