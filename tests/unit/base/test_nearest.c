/* Tests edit distances and the "did you mean" suggestions for mistyped words. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "base/text/nearest.h"

static void distances_count_edits(void **state)
{
    assert_int_equal(nearest_distance("", ""), 0);
    assert_int_equal(nearest_distance("", "abc"), 3);
    assert_int_equal(nearest_distance("abc", ""), 3);
    assert_int_equal(nearest_distance("listen", "listen"), 0);
    assert_int_equal(nearest_distance("LISTEN", "listen"), 0);
    assert_int_equal(nearest_distance("lisen", "listen"), 1);
    assert_int_equal(nearest_distance("lixten", "listen"), 1);
    assert_int_equal(nearest_distance("listten", "listen"), 1);
    assert_int_equal(nearest_distance("kitten", "sitting"), 3);
}

static void transposition_is_one_edit(void **state)
{
    assert_int_equal(nearest_distance("tll", "ttl"), 1); /* A substitution, not a transposition. */
    assert_int_equal(nearest_distance("litsen", "listen"), 1);
    assert_int_equal(nearest_distance("ilsten", "listen"), 1);
    assert_int_equal(nearest_distance("ab", "ba"), 1);
}

static void distance_is_symmetric_and_bounded(void **state)
{
    const char *words[] = {"", "ttl", "ttl_min", "negative_ttl", "max_answers", "answer", "on_empty"};
    for (size_t i = 0; i < 7; i++) {
        for (size_t j = 0; j < 7; j++) {
            size_t d = nearest_distance(words[i], words[j]);
            size_t a = strlen(words[i]), b = strlen(words[j]);
            assert_int_equal(d, nearest_distance(words[j], words[i]));
            assert_true(d <= (a > b ? a : b));
            assert_true(d >= (a > b ? a - b : b - a));
        }
    }
    char longer[NEAREST_WORD_MAX + 2];
    memset(longer, 'a', sizeof(longer) - 1);
    longer[sizeof(longer) - 1] = '\0';
    assert_true(nearest_distance(longer, "a") == SIZE_MAX);
    assert_true(nearest_distance("a", longer) == SIZE_MAX);
    assert_int_equal(nearest_distance(longer + 1, longer + 1), 0);
}

static const char *suggestion_for(const char *input)
{
    static const char *const words[] = {"listen", "domain", "ttl", "ttl_min", "max_answers", "answer", "ra"};
    struct nearest n;
    nearest_init(&n, input);
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
        nearest_offer(&n, words[i]);
    return nearest_best(&n);
}

static void similar_words_are_suggested(void **state)
{
    assert_string_equal(suggestion_for("lsiten"), "listen");
    assert_string_equal(suggestion_for("tll"), "ttl");
    assert_string_equal(suggestion_for("max_answer"), "max_answers");
    assert_string_equal(suggestion_for("answers"), "answer");
    assert_string_equal(suggestion_for("rra"), "ra");
}

static void dissimilar_words_are_not_suggested(void **state)
{
    assert_null(suggestion_for(""));
    assert_null(suggestion_for("zone_file"));
    assert_null(suggestion_for("xyz"));
    assert_null(suggestion_for("domains_of_the_server_that_nobody_ever_configured_with_a_very_long_name"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(distances_count_edits),
        cmocka_unit_test(transposition_is_one_edit),
        cmocka_unit_test(distance_is_symmetric_and_bounded),
        cmocka_unit_test(similar_words_are_suggested),
        cmocka_unit_test(dissimilar_words_are_not_suggested),
    };
    return cmocka_run_group_tests_name("nearest", tests, NULL, NULL);
}
