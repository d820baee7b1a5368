/* Tests domain names (text and wire format, length limits, case folding, suffix matching) and the cursors in wire.h. */
#include "dns/name.h"

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/rng.h"
#include "dns/reverse.h"
#include "dns/wire.h"

static struct dns_name name_of(const char *text)
{
    struct dns_name n;
    struct err e = {.text = ""};
    if (dns_name_parse(text, &n, &e) != 0)
        fail_msg("%s", e.text);
    return n;
}

static void text_and_wire_formats_round_trip(void **state)
{
    static const struct {
        const char *in;
        const char *wire;
        size_t len;
        const char *out;
    } rows[] = {
        {".", "\0", 1, "."},
        {"a", "\1a\0", 3, "a."},
        {"a.bC.", "\1a\2bC\0", 6, "a.bC."},
        {"_x._tcp.user_service.local", "\2_x\4_tcp\14user_service\5local\0", 28, "_x._tcp.user_service.local."},
        {"a\\.b.c", "\3a.b\1c\0", 7, "a\\.b.c."},
        {"\\000\\255\\032.x", "\3\0\xff \1x\0", 7, "\\000\\255\\032.x."},
        {"\\\\\\\"\\;\\@\\$\\(\\)", "\7\\\";@$()\0", 9, "\\\\\\\"\\;\\@\\$\\(\\)."},
    };
    char out[DNS_NAME_TEXT_MAX];
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct dns_name n = name_of(rows[i].in);
        assert_int_equal(n.len, rows[i].len);
        assert_memory_equal(n.wire, rows[i].wire, n.len);
        assert_string_equal(dns_name_text(n.wire, out), rows[i].out);
        struct dns_name reparsed = name_of(out);
        assert_true(dns_name_is_equal(&n, &reparsed));
    }
}

static void invalid_names_are_rejected(void **state)
{
    static const struct {
        const char *in;
        const char *message;
    } rows[] = {
        {"", "use '.' for the root"},
        {"..", "empty label"},
        {".a", "empty label"},
        {"a..b", "empty label"},
        {"a..", "empty label"},
        {"a\\", "an escape must be"},
        {"a\\1", "an escape must be"},
        {"a\\12x", "an escape must be"},
        {"a\\256", "an escape must be"},
        {"a b", "spaces"},
        {"a\tb", "spaces"},
        {"0123456789012345678901234567890123456789012345678901234567890123", "exceeds 63"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct dns_name n;
        struct err e = {.text = ""};
        assert_int_equal(dns_name_parse(rows[i].in, &n, &e), ERR_BADARG);
        assert_non_null(strstr(e.text, rows[i].message));
        assert_int_equal(dns_name_parse(rows[i].in, &n, NULL), ERR_BADARG);
    }
}

static void name_length_is_limited(void **state)
{
    /* 126 one-byte labels take 126 * 2 + 1 = 253 bytes. Another one-byte label reaches the limit of 255, and a two-byte
     * label exceeds it. */
    char text[300] = "";
    for (int i = 0; i < 126; i++)
        strcat(text, "a.");
    struct dns_name n = name_of(text);
    assert_int_equal(n.len, 253);
    assert_int_equal(dns_name_prepend(&n, "bb", 2), ERR_SPACE);
    assert_int_equal(n.len, 253);
    assert_int_equal(dns_name_prepend(&n, "b", 1), 0);
    assert_int_equal(n.len, 255);
    assert_int_equal(dns_name_len(n.wire, sizeof(n.wire)), 255);
    assert_int_equal(dns_name_len(n.wire, 254), 0);
    assert_int_equal(dns_name_prepend(&n, "c", 1), ERR_SPACE);
    struct err e;
    struct dns_name too_long;
    strcat(text, "bb");
    assert_int_equal(dns_name_parse(text, &too_long, &e), ERR_BADARG);
    assert_non_null(strstr(e.text, "exceeds 255"));
    text[strlen(text) - 1] = '\0';
    assert_int_equal(name_of(text).len, 255);
}

static void longest_name_fits_text_buffer(void **state)
{
    struct dns_name n = {.len = 1, .wire = {0}};
    char label[63], out[DNS_NAME_TEXT_MAX];
    memset(label, 1, sizeof(label));
    for (int i = 0; i < 3; i++)
        assert_int_equal(dns_name_prepend(&n, label, 63), 0);
    assert_int_equal(dns_name_prepend(&n, label, 61), 0);
    assert_int_equal(n.len, 255);
    dns_name_text(n.wire, out);
    assert_int_equal(strlen(out), 4 * (3 * 63 + 61) + 4);
    struct dns_name reparsed = name_of(out);
    assert_true(dns_name_is_equal(&n, &reparsed));
}

static void untrusted_wire_names_are_validated(void **state)
{
    assert_int_equal(dns_name_len((const uint8_t *)"\1a\0zzz", 6), 3);
    assert_int_equal(dns_name_len((const uint8_t *)"\0", 1), 1);
    assert_int_equal(dns_name_len((const uint8_t *)"", 0), 0);
    assert_int_equal(dns_name_len((const uint8_t *)"\1a\0", 2), 0);
    assert_int_equal(dns_name_len((const uint8_t *)"\2a\0", 3), 0);
    assert_int_equal(dns_name_len((const uint8_t *)"\1a\xc0\0", 4), 0);
    assert_int_equal(dns_name_len((const uint8_t *)"\100a", 2), 0);
    uint8_t big[300];
    for (size_t i = 0; i < sizeof(big); i++)
        big[i] = i % 2 == 0 ? 1 : 'a';
    big[298] = 0;
    assert_int_equal(dns_name_len(big, sizeof(big)), 0);
    big[0] = 63;
    big[64] = 0;
    assert_int_equal(dns_name_len(big, sizeof(big)), 65);
    big[0] = 64;
    big[65] = 0;
    assert_int_equal(dns_name_len(big, sizeof(big)), 0);
}

static void folding_normalizes_case_and_underscores(void **state)
{
    struct dns_name n = name_of("_My_SVC.A_b.Service_.Local");
    struct dns_name exact = n, loose = n;
    char out[DNS_NAME_TEXT_MAX];
    dns_name_fold_exact(&exact);
    assert_string_equal(dns_name_text(exact.wire, out), "_my_svc.a_b.service_.local.");
    dns_name_fold_loose(&loose);
    assert_string_equal(dns_name_text(loose.wire, out), "_my-svc.a-b.service-.local.");
    assert_false(dns_name_is_equal(&exact, &loose));
    /* Folding must not change '[', '`', '{' or bytes above 127. */
    struct dns_name odd = name_of("\\091\\096\\123.\\195\\156");
    struct dns_name same = odd;
    dns_name_fold_loose(&same);
    assert_true(dns_name_is_equal(&odd, &same));
}

static bool is_under(const char *name, const char *suffix)
{
    struct dns_name n = name_of(name), s = name_of(suffix);
    return dns_name_is_under(&n, &s);
}

static void suffix_matches_whole_labels(void **state)
{
    assert_true(is_under("a.b.c", "b.c"));
    assert_true(is_under("b.c", "b.c"));
    assert_true(is_under("b.c", "."));
    assert_true(is_under(".", "."));
    assert_false(is_under("c", "b.c"));
    assert_false(is_under("ab.c", "b.c"));
    assert_false(is_under("a.B.c", "b.c"));
    assert_false(is_under("x\\001b.c", "b.c")); /* The suffix matches, but not at a label boundary. */
    assert_false(is_under(".", "c"));
}

static void random_names_round_trip(void **state)
{
    struct rng r = {.state = 17};
    for (int i = 0; i < 2000; i++) {
        struct dns_name n = {.len = 1, .wire = {0}};
        for (uint32_t labels = rng_below(&r, 8); labels > 0; labels--) {
            char label[63];
            size_t len = 1 + rng_below(&r, 63);
            for (size_t k = 0; k < len; k++)
                label[k] = (char)rng_below(&r, 256);
            if (dns_name_prepend(&n, label, len) != 0)
                break;
        }
        char out[DNS_NAME_TEXT_MAX];
        struct dns_name reparsed = name_of(dns_name_text(n.wire, out));
        assert_true(dns_name_is_equal(&n, &reparsed));
        assert_int_equal(dns_name_len(n.wire, n.len), n.len);
    }
}

/* Only the canonical reverse name of an address is accepted. */
static void only_canonical_reverse_names_parse(void **state)
{
#define V6 ".0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa"
    static const struct {
        const char *name;
        size_t len;
        uint8_t address[REVERSE_ADDRESS_MAX];
    } rows[] = {
        {"5.0.0.10.in-addr.arpa", 4, {10, 0, 0, 5}},
        {"255.254.100.99.in-addr.arpa", 4, {99, 100, 254, 255}},
        {"f" V6, 16, {0x20, 1, 0xd, 0xb8, [15] = 0xf}},
        {"256.0.0.10.in-addr.arpa", 0, {0}},
        {"05.0.0.10.in-addr.arpa", 0, {0}},
        {"5.0.0.1x.in-addr.arpa", 0, {0}},
        {"1000.0.0.10.in-addr.arpa", 0, {0}},
        {"0.0.10.in-addr.arpa", 0, {0}},
        {"1.5.0.0.10.in-addr.arpa", 0, {0}},
        {"0.0.10.in-addr.arpa.arpa", 0, {0}},
        {"5.0.0.10.ip6.arpa", 0, {0}},
        {"5.0.0.10", 0, {0}},
        {"5.0.0.10.in-addr.arpb", 0, {0}},
        {"in-addr.arpa", 0, {0}},
        {".", 0, {0}},
        {"g" V6, 0, {0}},
        {"0.0" V6, 0, {0}},
        {"00" V6, 0, {0}},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint8_t address[REVERSE_ADDRESS_MAX];
        struct dns_name n = name_of(rows[i].name);
        uint8_t *exact = malloc(n.len); /* An exact-size copy lets a sanitizer detect overreads. */
        memcpy(exact, n.wire, n.len);
        assert_int_equal(reverse_parse(exact, n.len, address), rows[i].len);
        assert_memory_equal(address, rows[i].address, rows[i].len);
        free(exact);
        char text[REVERSE_TEXT_MAX];
        if (rows[i].len > 0)
            assert_string_equal(reverse_format(address, rows[i].len, text), rows[i].name);
    }
}

static void wire_cursors_check_bounds(void **state)
{
    uint8_t b[7];
    struct wire_writer w = wire_writer(b, sizeof(b));
    wire_write_u8(&w, 1);
    wire_write_u16(&w, 0x0203);
    wire_write_u32(&w, 0x84050607);
    assert_false(w.failed);
    wire_write(&w, "", 0);
    assert_false(w.failed);
    wire_write_u8(&w, 9);
    assert_true(w.failed);
    struct wire_reader r = wire_reader(b, sizeof(b));
    assert_int_equal(wire_u8(&r), 1);
    assert_int_equal(wire_u16(&r), 0x0203);
    struct wire_reader overrun = r;
    assert_int_equal(wire_u32(&r), 0x84050607);
    assert_false(r.failed);
    assert_int_equal(wire_u8(&r), 0);
    assert_true(r.failed);
    assert_null(wire_take(&overrun, 5));
    assert_int_equal(wire_u8(&overrun), 0); /* The error is sticky: the read fails although bytes remain. */
    assert_true(overrun.failed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(text_and_wire_formats_round_trip),
        cmocka_unit_test(invalid_names_are_rejected),
        cmocka_unit_test(name_length_is_limited),
        cmocka_unit_test(longest_name_fits_text_buffer),
        cmocka_unit_test(untrusted_wire_names_are_validated),
        cmocka_unit_test(folding_normalizes_case_and_underscores),
        cmocka_unit_test(suffix_matches_whole_labels),
        cmocka_unit_test(random_names_round_trip),
        cmocka_unit_test(only_canonical_reverse_names_parse),
        cmocka_unit_test(wire_cursors_check_bounds),
    };
    return cmocka_run_group_tests_name("name", tests, NULL, NULL);
}
