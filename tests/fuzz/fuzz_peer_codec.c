/* Fuzzes the parser for another node's replies to proxied requests. Any input is a valid reply, incomplete or
 * malformed. A parsed reply is within its limits and does not depend on the bytes that follow it. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "api/resp/peer_codec.h"

static bool is_same(const struct proxy_reply *a, const struct proxy_reply *b)
{
    return a->is_token == b->is_token && a->number == b->number && a->lease_ms == b->lease_ms &&
           a->error.code == b->error.code && strcmp(a->text, b->text) == 0;
}

static void check_bounds(const struct proxy_reply *a)
{
    must(strlen(a->text) < sizeof(a->text) && strlen(a->error.text) < sizeof(a->error.text));
    must(a->error.code <= 0 && (a->error.code == 0 || a->lease_ms == 0));
    must(!a->is_token || a->error.code == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct proxy_reply a, reparsed;
    const char *text = (const char *)data;
    for (size_t at = 0; at < size;) {
        int n = proxy_parse_reply(text + at, size - at, &a);
        if (n <= 0) {
            must(n == ERR_MORE || n == ERR_FORMAT);
            break;
        }
        must((size_t)n <= size - at);
        check_bounds(&a);
        must(proxy_parse_reply(text + at, (size_t)n, &reparsed) == n && is_same(&a, &reparsed));
        at += (size_t)n;
    }
    return 0;
}
