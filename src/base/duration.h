/* Durations as people write them: `500ms`, `30s`, `5m`, `1h`, `1d`; a bare number is seconds. */
#ifndef BASE_DURATION_H
#define BASE_DURATION_H

#include <stdint.h>

#include "base/err.h"

#define DURATION_TEXT_MAX 24

/* ERR_BADARG for anything else, also for negative, fractional or overflowing values. */
int duration_parse(const char *text, uint64_t *ms) MUST_CHECK;
/* Also sums and fractions, as Consul writes them: "1m30s", "1.5s", "0s". ERR_BADARG, too, if it is no whole number of
 * ms. */
int duration_parse_sum(const char *text, uint64_t *ms) MUST_CHECK;
/* The shortest exact form: 1500 -> "1500ms", 90000 -> "90s", 120000 -> "2m". Returns `out`. */
char *duration_format(uint64_t ms, char out[DURATION_TEXT_MAX]);
/* For people, how long something took: its two largest units, rounded down: 132900 -> "2m12s", 11824000 -> "3h17m".
 * Returns `out`. */
char *duration_tell(uint64_t ms, char out[DURATION_TEXT_MAX]);

#endif
