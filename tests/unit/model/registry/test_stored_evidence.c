/* The text in which the stores and the peers carry the outcomes of an instance's checks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/array.h"
#include "model/registry/stored_evidence.h"

static void valid_text_is_read_back(void **state)
{
    static const char *const texts[] = {
        "passing",
        "passing,overdue",
        "passing,syn=accepted",
        "error,overdue,syn=unknown+silent@255",
        "passing,syn=accepted+refused+silent+unopened+unopened+unopened+unopened+unopened@17",
        "warning,critical,timeout,passing,error,no_reply,refused,none"};
    char text[STORED_EVIDENCE_TEXT_SIZE];
    for (size_t k = 0; k < ARRAY_LEN(texts); k++)
        assert_string_equal(stored_evidence_format(stored_evidence_parse(texts[k]), text), texts[k]);
    assert_int_equal(stored_outcome(stored_evidence_parse("passing,error"), 1), CHECK_OUTCOME_ERROR);
    assert_int_equal(stored_outcome(stored_evidence_parse("passing,error"), 2), CHECK_OUTCOME_PASSING);
}

static void invalid_text_is_no_evidence(void **state)
{
    static const char *const texts[] = {NULL,
                                        "",
                                        ",",
                                        "error,",
                                        "err",
                                        "errors",
                                        "overdue",
                                        "error,overdue,error",
                                        "passing,syn=",
                                        "passing,syn=unknown",
                                        "passing,syn=open",
                                        "passing,syn=accepted+",
                                        "syn=accepted"};
    char text[STORED_EVIDENCE_TEXT_SIZE];
    for (size_t k = 0; k < ARRAY_LEN(texts); k++)
        assert_null(stored_evidence_format(stored_evidence_parse(texts[k]), text));
}

static void checks_beyond_the_limit_share_no_failure(void **state)
{
    struct stored_evidence s = {.is_overdue = true, .is_recorded = true};
    char text[STORED_EVIDENCE_TEXT_SIZE];
    for (size_t k = 0; k < 64; k++)
        stored_outcome_add(&s, k, k <= 40 ? CHECK_OUTCOME_CRITICAL : CHECK_OUTCOME_PASSING);
    s = stored_evidence_parse(stored_evidence_format(s, text));
    assert_int_equal(stored_outcome(s, OUTCOMES_MAX - 2), CHECK_OUTCOME_CRITICAL);
    assert_int_equal(stored_outcome(s, 63), CHECK_OUTCOME_NONE);
    assert_true(s.is_overdue);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(valid_text_is_read_back),
        cmocka_unit_test(invalid_text_is_no_evidence),
        cmocka_unit_test(checks_beyond_the_limit_share_no_failure),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
