/* Parses sizes such as `4096`, `64k`, `8m` and `2g`. The units are powers of 1024, in either case. */
#ifndef BASE_SIZE_H
#define BASE_SIZE_H

#include <stdint.h>

#include "base/err.h"

/* Returns ERR_BADARG for an invalid, negative, fractional or overflowing size. */
int size_parse(const char *text, uint64_t *bytes) MUST_CHECK;

#endif
