/* Fuzzes the resolv.conf parser. Any input yields at least one server and a well-formed search list. */
#include "tests/fuzz/harness.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "dns/resolv_conf.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct resolv_conf r;
    char *text = strndup(size > 0 ? (const char *)data : "", size);
    must(text != NULL);
    resolv_conf_read(text, &r);
    free(text);
    must(r.n_servers >= 1 && r.n_servers <= RESOLV_SERVERS_MAX);
    for (size_t i = 0; i < r.n_servers; i++)
        must(r.addresses[i].is_v6 == (strchr(r.servers[i], ':') != NULL));
    size_t len = strlen(r.search);
    must(len < sizeof(r.search) && r.search[0] == ' ' && r.search[len - 1] == ' ');
    return 0;
}
