/* The errors that the server is known to make in the first 1,000 schedules of test_names_random. */
#ifndef TESTS_SIM_NAMES_KNOWN_H
#define TESTS_SIM_NAMES_KNOWN_H

#include "tests/sim/names_judge.h"

/* Compares the errors of a finished schedule with those that are listed for its world's seed, and notes the result in
 * the timeline. Returns false if an error is new, or if a listed one has not occurred. EMPTY_BEHIND_FIREWALL is
 * accepted in every schedule. */
bool names_known_match(const struct names_judge *j);

#endif
