/* Parses a period of the past as people type it, in the process's time zone. */
#ifndef BASE_IO_PERIOD_H
#define BASE_IO_PERIOD_H

#include "base/period.h"

#define PERIOD_FORMS "a duration such as 90m or 1d, yesterday, today, 18:00, 2026-12-19 or \"2026-12-19 18:00\""

/* Parses the two ends, of which each may be NULL. Besides PERIOD_FORMS, with optional seconds, it accepts a time of
 * RFC 3339, and Unix time in seconds or microseconds. A time of day is the latest such time that has passed, or else
 * the first one after the start. Returns 0 or ERR_BADARG. */
int period_parse(const char *since, const char *until, uint64_t now_us, struct period *out, struct err *e) MUST_CHECK;

#endif
