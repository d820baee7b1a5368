/* Spells requests from a small hostile alphabet. Random bytes are nearly always rejected, but many of these requests
 * are accepted, and their names collide with each other and with the names that the server derives. */
#ifndef TESTS_FUZZ_JOURNEY_SPELLING_H
#define TESTS_FUZZ_JOURNEY_SPELLING_H

#include "base/array.h"
#include "base/buf.h"
#include "model/registry/registry.h"

/* A service that no pattern can spell, at an address that none can spell either. */
#define BYSTANDER         "bystander"
#define BYSTANDER_ADDRESS "192.0.2.1"

struct choices {
    const uint8_t *at, *end;
};

/* Consumes a byte, and returns a number below `n`, which is at most 256. Returns 0 at the end of the input. */
unsigned choose(struct choices *c, size_t n);
#define CHOOSE(c, table) (table)[choose(c, ARRAY_LEN(table))]

/* Appends `pattern` with these replacements:
 *
 *     %   a name, which is often hostile      $   the service of an instance in `r`, or sometimes any name
 *     &   an address                          ^   the ID of that instance
 *     #   a number                            <   a text, which may be long and need not be UTF-8
 *     '   a double quote */
void spell(struct choices *c, const struct registry *r, const char *pattern, struct buf *out);

#endif
