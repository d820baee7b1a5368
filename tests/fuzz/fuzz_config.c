/* Fuzzes the configuration parser. Any input is either accepted as a whole or rejected with a one-line error. Comparing
 * an accepted configuration with itself reports no changes. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "daemon/schema.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct config *c = NULL;
    struct err e = {.code = 0};
    struct buf changes;
    buf_init(&changes, 0);
    int rc =
        config_parse((const char *)data, size, "fuzz.conf", &(struct config_source){.schema = &daemon_schema}, &c, &e);
    must((rc == 0) == (c != NULL));
    must(rc == 0 || (rc == e.code && e.text[0] != '\0' && strchr(e.text, '\n') == NULL));
    if (rc == 0) {
        config_fixed_changes(c, c, &changes);
        must(changes.len == 0 && c->dns.n_domains > 0 && c->dns.n_listen > 0);
    }
    config_free(c);
    buf_fini(&changes);
    return 0;
}
