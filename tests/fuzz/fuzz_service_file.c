/* Fuzzes the service file parser. Any input is either accepted as a whole or rejected with a source position and a
 * message, as is each record that a restore skips.
 * Accepted instances have valid names, are in file order and have a lease only if leases are allowed. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "control/servicefile/file.h"

static const struct spec_limits limits = {.tags = 8, .meta = 8, .ports = 4, .checks = 4, .meta_bytes = 1024};

static void check_items(const struct service_file *f, bool allows_leases)
{
    struct err error;
    unsigned line = 1;
    for (size_t i = 0; i < f->n; i++) {
        const struct service_file_item *it = &f->items[i];
        must(service_name_check(it->service, &error) == 0 && instance_id_check(it->spec->id, &error) == 0);
        must(it->line >= line && it->spec->refs == 1);
        must(allows_leases || it->spec->lease_ms == 0);
        line = it->line;
        if (i > 0)
            must(service_file_compare(it, it - 1) != 0);
    }
}

static void check_invalid(void *arg, const struct invalid_record *record)
{
    must(strncmp(record->reason, "f:", 2) == 0 && record->name != NULL && record->id != NULL);
}

static void parse(const char *text, size_t size, bool allows_leases)
{
    const struct service_file_options o = {.label = "f",
                                           .limits = &limits,
                                           .address = allows_leases ? NULL : "10.0.0.1",
                                           .address_option = "--address",
                                           .allows_leases = allows_leases,
                                           .allows_overrides = allows_leases,
                                           .is_restore = allows_leases,
                                           .on_invalid = allows_leases ? check_invalid : NULL};
    struct service_file f;
    struct err e = {.text = ""};
    struct buf warnings;
    buf_init(&warnings, 0);
    int rc = service_file_parse(text, size, &o, &f, &warnings, &e);
    must(rc == 0 || (rc == e.code && rc != ERR_NOMEM && strncmp(e.text, "f:", 2) == 0 && f.n == 0));
    must(warnings.len == 0 || warnings.data[warnings.len - 1] == '\n');
    if (rc == 0)
        check_items(&f, allows_leases);
    service_file_fini(&f);
    buf_fini(&warnings);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    parse((const char *)data, size, false);
    parse((const char *)data, size, true);
    return 0;
}
