/* Parses sizes such as `64k`, for the configuration and the token file. */
#include "base/size.h"

#include "base/text/ascii.h"
#include "base/text/number.h"

/* Returns the factor that a suffix stands for, or 1 if `letter` is not a suffix. */
static uint64_t unit_of(char letter)
{
    switch (ascii_to_lower(letter)) {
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
    uint64_t n;
    if (!number_scan(&text, UINT64_MAX, &n))
        return ERR_BADARG;
    uint64_t unit = unit_of(*text);
    if (unit != 1)
        text++;
    if (*text != '\0' || n > UINT64_MAX / unit)
        return ERR_BADARG;
    *bytes = n * unit;
    return 0;
}
