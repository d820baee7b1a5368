/* Fuzzes the configuration parser. Any input is either accepted as a whole or rejected with a one-line error. Comparing
 * an accepted configuration with itself reports no changes. The same input is also tried as shared settings. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "daemon/schema.h"
#include "platform/config/shared.h"
#include "tests/lib/c/config_text.h"

static void load_as_shared(const struct config_layer *layer)
{
    struct ini_file *shared;
    struct config *c = NULL;
    struct err e = {.code = 0};
    struct buf text;
    if (shared_read(&daemon_schema, layer, &shared, &e) != 0)
        return;
    buf_init(&text, 0);
    shared_write(shared, SHARED_FORM_REDACTED, &text);
    if (config_parse("", 0, "local", &(struct config_source){.schema = &daemon_schema, .shared = shared}, &c, &e) == 0)
        must(c->n_scripts == 0 && c->dns.zone_files[0] == NULL);
    config_free(c);
    buf_fini(&text);
    shared_free(shared);
}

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
    load_as_shared(&(struct config_layer){"fuzz.conf", (const char *)data, size});
    return 0;
}
