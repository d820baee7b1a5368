/* A period of the past. base/io/period.h parses one, which needs the system's time zone. */
#ifndef BASE_PERIOD_H
#define BASE_PERIOD_H

#include <stdint.h>

#include "base/err.h"

/* Unix times in microseconds. Both ends belong to the period. */
struct period {
    uint64_t since_us; /* 0 if it has no start */
    uint64_t until_us; /* UINT64_MAX if it has no end */
};

#define PERIOD_ALWAYS ((struct period){.until_us = UINT64_MAX})

/* The type of period_parse, for pure code that receives it. */
typedef int period_parse_fn(const char *since, const char *until, uint64_t now_us, struct period *out, struct err *e);

#endif
