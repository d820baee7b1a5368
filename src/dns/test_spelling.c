#include "dns/test_spelling.h"

#define CASE_BIT 0x20 /* is set in lower-case ASCII letters */

static bool is_letter(uint8_t byte)
{
    uint8_t lower = byte | CASE_BIT;
    return lower >= 'a' && lower <= 'z';
}

/* Returns a letter as the mark spells it. The last letter of the name has the position 1. */
static uint8_t spell(uint8_t letter, size_t position)
{
    bool is_capital = position == 2 || position == 3;
    return (uint8_t)(is_capital ? letter & ~CASE_BIT : letter | CASE_BIT);
}

void test_spelling_apply(uint8_t *name, size_t len)
{
    size_t n_letters = 0;
    for (size_t i = len; i-- > 0;) {
        if (!is_letter(name[i]))
            continue;
        n_letters++;
        name[i] = spell(name[i], n_letters);
    }
}

bool test_spelling_matches(const uint8_t *name, size_t len)
{
    size_t n_letters = 0;
    for (size_t i = len; i-- > 0;) {
        if (!is_letter(name[i]))
            continue;
        n_letters++;
        if (name[i] != spell(name[i], n_letters))
            return false;
    }
    return n_letters >= 3; /* With fewer, an ordinary name could match. */
}
