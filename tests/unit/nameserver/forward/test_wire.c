/* Tests the building of upstream queries, and the reading and writing of responses. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/nameserver/forward/packets.h"

static const char *query_text(const struct forward_query *q)
{
    return packet_query_text(q->bytes, q->len);
}

static void upstream_query_keeps_only_end_to_end_data(void **state)
{
    struct forward_query q = packet_upstream_query("WWW.Example MX aa tc ra ad cd do nsid cookie subnet size=600");
    assert_string_equal(query_text(&q), "www.example MX ad cd do");
    assert_memory_equal(q.bytes, "\0\0", 2);
    assert_memory_equal(q.bytes + q.end, "\0\0\51\4\320\0\0\200\0\0\0", DNS_OPT_LEN);
    assert_false(q.is_tcp);
    forward_query_add_opt(&q);
    assert_string_equal(query_text(&q), "www.example MX ad cd do");
    forward_query_remove_opt(&q);
    assert_string_equal(query_text(&q), "www.example MX ad cd");
    forward_query_add_opt(&q);
    assert_string_equal(query_text(&q), "www.example MX ad cd opt");
}

static void queries_are_equal_only_in_bytes_and_transport(void **state)
{
    const struct forward_query q = packet_upstream_query("www A");
    struct forward_query other = packet_upstream_query("WWW A");
    assert_true(forward_query_equal(&q, &other));
    other.is_tcp = true;
    assert_false(forward_query_equal(&q, &other));
    other = packet_upstream_query("www MX");
    assert_false(forward_query_equal(&q, &other));
    other = q;
    other.len++;
    assert_false(forward_query_equal(&q, &other));
}

static void renamed_query_has_at_most_255_bytes_of_name(void **state)
{
    struct forward_query q = packet_upstream_query("www.lan MX cd do"), out = {0};
    struct dns_name to = packet_name("dc2.example");
    q.is_tcp = true;
    assert_true(forward_query_rename(&q, 5, &to, &out));
    assert_string_equal(query_text(&out), "www.dc2.example MX nord cd do");
    assert_true(out.is_tcp && forward_query_type(&out) == DNS_MX);
    to.len = DNS_NAME_MAX - 4;
    assert_true(forward_query_rename(&q, 5, &to, &out));
    to.len++;
    assert_false(forward_query_rename(&q, 5, &to, &out));
}

static void random_case_changes_each_letter_independently_and_nothing_else(void **state)
{
    char text[300];
    snprintf(text, sizeof(text), "%s.%s.-0`{.z A", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
             "aaaaaaaa");
    const struct forward_query q = packet_upstream_query(text);
    unsigned n_upper[FORWARD_QUERY_MAX] = {0}, n_like_first[FORWARD_QUERY_MAX] = {0};
    uint8_t out[FORWARD_QUERY_MAX];
    const size_t first = DNS_HEADER_LEN + 1;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        forward_query_mix_case(&q, seed, out);
        for (size_t i = 0; i < q.len; i++) {
            n_upper[i] += out[i] != q.bytes[i];
            n_like_first[i] += out[i] == out[first];
        }
    }
    for (size_t i = 0; i < q.len; i++) {
        bool is_letter = q.bytes[i] == 'a' || q.bytes[i] == 'z';
        assert_in_range(n_upper[i], is_letter ? 60 : 0, is_letter ? 140 : 0);
        assert_true(i == first || n_like_first[i] < 140);
    }
    forward_query_mix_case(&q, 0, out);
    assert_memory_equal(out, q.bytes, q.len);
}

static void type_is_not_part_of_the_name(void **state)
{
    const struct forward_query q = packet_upstream_query("x TYPE24929"); /* Both bytes of the type are letters. */
    uint8_t out[FORWARD_QUERY_MAX];
    for (uint64_t seed = 1; seed <= 20; seed++) {
        forward_query_mix_case(&q, seed, out);
        assert_memory_equal(out + q.end - 4, "aa", 2);
    }
}

static void names_are_equal_if_only_the_case_of_letters_differs(void **state)
{
    assert_true(forward_name_equal((const uint8_t *)"aZ-1x", (const uint8_t *)"Az-1y", 4));
    assert_false(forward_name_equal((const uint8_t *)"ab", (const uint8_t *)"ac", 2));
    assert_false(forward_name_equal((const uint8_t *)"@", (const uint8_t *)"`", 1));
    assert_false(forward_name_equal((const uint8_t *)"[", (const uint8_t *)"{", 1));
}

static void response_must_repeat_the_question(void **state)
{
    const struct forward_query q = packet_upstream_query("www A");
    struct packet *p = packet_response("WWW A", "NOERROR");
    assert_true(forward_match_response(&q, 0, p->bytes, p->len));
    assert_false(forward_match_response(&q, 0, p->bytes, p->len - 1));
    static const struct {
        size_t at;
        uint8_t bit;
    } changes[] = {{2, 0x80}, {2, 0x08}, {5, 2},
                   {13, 1},   {18, 2},   {20, 2}}; /* QR, opcode, QDCOUNT, name, type, class */
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        p->bytes[changes[i].at] ^= changes[i].bit;
        assert_false(forward_match_response(&q, 0, p->bytes, p->len));
        p->bytes[changes[i].at] ^= changes[i].bit;
    }
}

static void bare_error_has_neither_question_nor_answer(void **state)
{
    assert_true(forward_is_bare_error((const uint8_t *)"\0\0\200\5\0\0\0\0\0\0\0\0", 12));
    assert_false(forward_is_bare_error((const uint8_t *)"\0\0\200\5\0\0\0\0\0\0\0\0", 11));
    assert_false(forward_is_bare_error((const uint8_t *)"\0\0\0\5\0\0\0\0\0\0\0\0", 12));
    assert_false(forward_is_bare_error((const uint8_t *)"\0\0\200\3\0\0\0\0\0\0\0\0", 12));
    assert_false(forward_is_bare_error((const uint8_t *)"\0\0\200\5\0\1\0\0\0\0\0\0", 12));
    assert_false(forward_is_bare_error((const uint8_t *)"\0\0\200\5\0\0\0\1\0\0\0\0", 12));
}

static void address_needs_the_length_of_its_type(void **state)
{
    assert_true(forward_is_address(DNS_A, 4) && forward_is_address(DNS_AAAA, 16));
    assert_false(forward_is_address(DNS_A, 16) || forward_is_address(DNS_AAAA, 4));
}

static void records_are_those_beyond_the_cnames(void **state)
{
    static const struct {
        const char *query, *response;
        bool has_records;
    } cases[] = {
        {"www A", "NOERROR | | . SOA", false},
        {"www A", "NOERROR opt | www CNAME x", false},
        {"www A", "NOERROR | www CNAME x, x A 10.0.0.1", true},
        {"www CNAME", "NOERROR | www CNAME x", true},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct packet *p = packet_response(cases[i].query, cases[i].response);
        assert_int_equal(forward_has_records(p->bytes, p->len), cases[i].has_records);
    }
}

static void add_option(struct packet *p, const char *option, size_t len)
{
    p->len = forward_add_option(p->bytes, p->len, sizeof(p->bytes), (const uint8_t *)option, len);
}

static void ede_is_found_among_other_options(void **state)
{
    struct packet *p = packet_response("www A", "NOERROR cookie | www A 10.0.0.1");
    add_option(p, "\0\17\0\1x", 5); /* Too short for an info code. */
    assert_int_equal(forward_ede(p->bytes, p->len, FORWARD_ANY_EDE), FORWARD_NO_EDE);
    add_option(p, "\0\17\0\2\0\3\0\17\0\3\0\35x", 13);
    add_option(p, "\0\17\0\3\0\7", 6); /* Longer than the record. */
    assert_int_equal(forward_ede(p->bytes, p->len, FORWARD_ANY_EDE), 3);
    assert_int_equal(forward_ede(p->bytes, p->len, 29), 29);
    assert_int_equal(forward_ede(p->bytes, p->len, 7), FORWARD_NO_EDE);
    assert_int_equal(forward_opt_len(p->bytes, p->len), DNS_OPT_LEN + 12 + 5 + 13 + 6);
}

static void option_is_added_only_to_a_final_opt_record_with_room(void **state)
{
    const uint8_t *nsid = (const uint8_t *)"\0\3\0\0";
    struct packet *p = packet_response("www A", "NOERROR | | | www A 10.0.0.1");
    assert_int_equal(forward_add_option(p->bytes, p->len, 512, nsid, 4), p->len);
    assert_int_equal(forward_opt_len(p->bytes, p->len), 0);
    p = packet_response("www A", "NOERROR opt");
    assert_int_equal(forward_add_option(p->bytes, p->len + 1, 512, nsid, 4), p->len + 1);
    assert_int_equal(forward_add_option(p->bytes, p->len, p->len + 3, nsid, 4), p->len);
    size_t len = forward_add_option(p->bytes, p->len, p->len + 4, nsid, 4);
    assert_string_equal(packet_text(p->bytes, len), "NOERROR opt nsid");
}

static const char *error_text(const char *query, uint16_t rcode, int ede)
{
    uint8_t out[DNS_UDP_MIN];
    const struct forward_query q = packet_upstream_query(query);
    return packet_text(out, forward_write_error(&q, rcode, ede, out));
}

static void error_mirrors_the_flags_and_edns_of_the_query(void **state)
{
    assert_string_equal(error_text("www A ad cd do", DNS_SERVFAIL, EDE_OTHER), "SERVFAIL rd ra cd do ede=0");
    assert_string_equal(error_text("www A nord opt", DNS_REFUSED, FORWARD_NO_EDE), "REFUSED ra opt");
    assert_string_equal(error_text("www A", DNS_SERVFAIL, EDE_STALE), "SERVFAIL rd ra");
    assert_string_equal(error_text("www A opt", DNS_FORMERR, EDE_STALE), "FORMERR rd ra");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(upstream_query_keeps_only_end_to_end_data),
        cmocka_unit_test(queries_are_equal_only_in_bytes_and_transport),
        cmocka_unit_test(renamed_query_has_at_most_255_bytes_of_name),
        cmocka_unit_test(random_case_changes_each_letter_independently_and_nothing_else),
        cmocka_unit_test(type_is_not_part_of_the_name),
        cmocka_unit_test(names_are_equal_if_only_the_case_of_letters_differs),
        cmocka_unit_test(response_must_repeat_the_question),
        cmocka_unit_test(bare_error_has_neither_question_nor_answer),
        cmocka_unit_test(address_needs_the_length_of_its_type),
        cmocka_unit_test(records_are_those_beyond_the_cnames),
        cmocka_unit_test(ede_is_found_among_other_options),
        cmocka_unit_test(option_is_added_only_to_a_final_opt_record_with_room),
        cmocka_unit_test(error_mirrors_the_flags_and_edns_of_the_query),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
