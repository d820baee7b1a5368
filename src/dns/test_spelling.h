/* Marks a lookup as one of rollcall's own tests, so that the server does not take its sender for a caller of the
 * service. The mark is a spelling: only the third and second letters from the end are capitals, as in
 * web.service.loCAl.
 *
 * An EDNS option would not do, because the doctor also tests through the C library, which sends only a name. The mark
 * is in the domain, since people do spell services such as gRPC in odd ways. */
#ifndef DNS_TEST_SPELLING_H
#define DNS_TEST_SPELLING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Both take a name as text or in wire format, whose length octets are below 64 and thus never letters. */
void test_spelling_apply(uint8_t *name, size_t len);
bool test_spelling_matches(const uint8_t *name, size_t len);

#endif
