/* Tests the reader of untrusted names and records. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "dns/header.h"
#include "dns/records.h"

#define FIXED(type, rdata_len) "\0" type "\0\1\0\0\0\74\0" rdata_len
#define QUESTION_END           29

/* clang-format off */
static const uint8_t response[] =
    "\0\0\204\0\0\1\0\1\0\1\0\2"
    "\3Www\7example\0\0\1\0\1"
    "\300\14" FIXED("\5", "\6") "\3CDN\300\20"
    "\300\20" FIXED("\2", "\5") "\2ns\300\20"
    "\2ns\5other\0" FIXED("\1", "\4") "\12\0\0\1"
    "\0" FIXED("\51", "\0");
/* clang-format on */

static void assert_name(const struct dns_name *name, const char *expected)
{
    char text[DNS_NAME_TEXT_MAX];
    assert_string_equal(dns_name_text(name->wire, text), expected);
    assert_int_equal(name->len, dns_name_len(name->wire, DNS_NAME_MAX));
}

static void expect_record(struct dns_records *r, enum dns_section section, const char *owner, uint16_t type)
{
    assert_true(dns_records_next(r));
    assert_int_equal(r->section, section);
    assert_int_equal(r->type, type);
    assert_name(&r->owner, owner);
}

static void records_are_read_in_lower_case_with_their_section(void **state)
{
    const struct dns_name zone = {9, "\7example"};
    struct dns_records r = {.packet = response, .len = sizeof(response) - 1, .at = QUESTION_END};
    struct dns_name target;
    expect_record(&r, DNS_SECTION_ANSWER, "www.example.", DNS_CNAME);
    assert_true(dns_records_target(&r, &target));
    assert_name(&target, "cdn.example.");
    expect_record(&r, DNS_SECTION_AUTHORITY, "example.", DNS_NS);
    assert_true(dns_records_is_in(&r, &zone));
    expect_record(&r, DNS_SECTION_ADDITIONAL, "ns.other.", DNS_A);
    assert_memory_equal(dns_records_rdata(&r), "\12\0\0\1", 4);
    assert_false(dns_records_target(&r, &target));
    assert_false(dns_records_is_in(&r, &zone));
    expect_record(&r, DNS_SECTION_ADDITIONAL, ".", DNS_OPT);
    assert_true(dns_records_is_in(&r, &zone));
    assert_false(dns_records_next(&r));
}

static uint32_t count_records(const uint8_t *packet, size_t len)
{
    struct dns_records r = {.packet = packet, .len = len, .at = QUESTION_END};
    uint32_t n = 0;
    while (dns_records_next(&r))
        n++;
    return n;
}

static void only_whole_and_counted_records_are_read(void **state)
{
    static const size_t ends[] = {47, 64, 88, 99};
    uint32_t n_whole = 0;
    for (size_t len = QUESTION_END; len < sizeof(response); len++) {
        uint8_t *prefix = memcpy(malloc(len), response, len); /* A sanitizer sees any read beyond it. */
        if (len == ends[n_whole])
            n_whole++;
        assert_int_equal(count_records(prefix, len), n_whole);
        wire_put16(prefix + DNS_ARCOUNT_AT, 0);
        assert_in_range(count_records(prefix, len), 0, 2);
        free(prefix);
    }
}

static void pointers_must_lead_backwards(void **state)
{
    struct dns_name name;
    assert_int_equal(dns_read_name((const uint8_t *)"\1a\0\1b\300\0\300\3", 9, 7, &name), 9);
    assert_name(&name, "b.a.");
    assert_int_equal(dns_read_name((const uint8_t *)"\300\0", 2, 0, &name), 0);
    assert_int_equal(dns_read_name((const uint8_t *)"\300\2\0", 3, 0, &name), 0);
    assert_int_equal(dns_read_name((const uint8_t *)"\1a\300\0\300\0", 6, 4, &name), 0);
    assert_int_equal(dns_read_name((const uint8_t *)"\0\300\0", 2, 1, &name), 0);
}

static void name_has_at_most_128_pointers(void **state)
{
    uint8_t packet[2 * 130] = {0};
    struct dns_name name;
    for (size_t at = 2; at < sizeof(packet); at += 2)
        wire_put16(packet + at, (uint16_t)(DNS_POINTER_FLAG | (at - 2)));
    assert_int_equal(dns_read_name(packet, sizeof(packet), 2 * 128, &name), 2 * 129);
    assert_int_equal(dns_read_name(packet, sizeof(packet), 2 * 129, &name), 0);
}

static void labels_and_names_are_limited_in_length(void **state)
{
    uint8_t packet[300] = {[0] = 63, [64] = 63, [128] = 63, [192] = 61};
    struct dns_name name;
    assert_int_equal(dns_read_name(packet, sizeof(packet), 0, &name), DNS_NAME_MAX);
    packet[192] = 62;
    assert_int_equal(dns_read_name(packet, sizeof(packet), 0, &name), 0);
    packet[0] = 64;
    assert_int_equal(dns_read_name(packet, sizeof(packet), 0, &name), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_are_read_in_lower_case_with_their_section),
        cmocka_unit_test(only_whole_and_counted_records_are_read),
        cmocka_unit_test(pointers_must_lead_backwards),
        cmocka_unit_test(name_has_at_most_128_pointers),
        cmocka_unit_test(labels_and_names_are_limited_in_length),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
