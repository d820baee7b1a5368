/* Fuzzes the parser for another node's replies to proxied requests. Any input is a valid reply, incomplete or
 * malformed. A parsed reply is within its limits and does not depend on the bytes that follow it. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "protocol/peer_codec.h"

static bool is_same(const struct passed_answer *a, const struct passed_answer *b)
{
    return a->is_token == b->is_token && a->number == b->number && a->lease_ms == b->lease_ms &&
           a->refused.code == b->refused.code && strcmp(a->text, b->text) == 0;
}

static void check_bounds(const struct passed_answer *a)
{
    must(strlen(a->text) < sizeof(a->text) && strlen(a->refused.text) < sizeof(a->refused.text));
    must(a->refused.code <= 0 && (a->refused.code == 0 || a->lease_ms == 0));
    must(!a->is_token || a->refused.code == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct passed_answer a, again;
    const char *text = (const char *)data;
    for (size_t at = 0; at < size;) {
        int n = passed_read(text + at, size - at, &a);
        if (n <= 0) {
            must(n == ERR_MORE || n == ERR_FORMAT);
            break;
        }
        must((size_t)n <= size - at);
        check_bounds(&a);
        must(passed_read(text + at, (size_t)n, &again) == n && is_same(&a, &again));
        at += (size_t)n;
    }
    return 0;
}
