/* Stands in for period_parse in the fixtures, which link only pure code. */
#ifndef TESTS_LIB_C_ANY_PERIOD_H
#define TESTS_LIB_C_ANY_PERIOD_H

#include "base/period.h"

/* Whatever their text, a start is the Unix epoch, and an end is now. */
static inline int parse_any_period(const char *since, const char *until, uint64_t now_us, struct period *out,
                                   struct err *e)
{
    *out = (struct period){.since_us = since != NULL, .until_us = until != NULL ? now_us : UINT64_MAX};
    return 0;
}

#endif
