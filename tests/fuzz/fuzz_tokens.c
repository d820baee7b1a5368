/* Fuzzes the token file parser. No file grants rights to a client without a token. */
#include "tests/fuzz/harness.h"

#include "model/access/access.h"
#include "base/must.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct access_sources from = {
        .path = "f", .text = size > 0 ? (const char *)data : "", .len = size, .password = "sesame"};
    struct access_client c = {.is_http = false};
    struct access_tokens *t;
    if (access_tokens_new(&from, &t, NULL) != 0)
        return 0;
    access_login(&c, t, NULL);
    must(!access_allows(&c, RIGHT_ANY, NULL));
    access_tokens_free(t);
    return 0;
}
