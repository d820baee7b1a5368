/* Sizes in the configuration and the token file. */
#include "base/size.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>

/* Returns the factor that a suffix stands for, or 1 if `letter` is not a suffix. */
static uint64_t unit_of(char letter)
{
    switch (tolower((unsigned char)letter)) {
    case 'k':
        return UINT64_C(1) << 10;
    case 'm':
        return UINT64_C(1) << 20;
    case 'g':
        return UINT64_C(1) << 30;
    default:
        return 1;
    }
}

int size_parse(const char *text, uint64_t *bytes)
{
    if (text[0] < '0' || text[0] > '9') /* strtoull would also accept white space and a sign. */
        return ERR_BADARG;
    char *end;
    errno = 0;
    uint64_t n = strtoull(text, &end, 10);
    uint64_t unit = unit_of(*end);
    if (unit != 1)
        end++;
    if (errno != 0 || *end != '\0' || n > UINT64_MAX / unit)
        return ERR_BADARG;
    *bytes = n * unit;
    return 0;
}
