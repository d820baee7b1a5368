/* Fuzzes the parser for instance records in etcd. Any input is an instance, a re-registration block, or rejected with
 * an error message. An instance must be unchanged after it is encoded and parsed again. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "cluster/store/record.h"

static void check_round_trip(struct record_reader *reader, const char *path, const struct record *r)
{
    const struct store_op op = {.kind = STORE_PUT,
                                .service = r->service,
                                .id = r->spec->id,
                                .spec = r->spec,
                                .state = r->state,
                                .drains = r->drains,
                                .has_passed = r->has_passed};
    struct record reparsed;
    struct buf value;
    buf_init(&value, 0);
    record_write(&op, r->owner, 0, &value);
    must(!value.failed);
    struct record first = *r; /* The next record_read invalidates the strings in this record. */
    int rc = record_read(reader, path, (const char *)value.data, value.len, &reparsed, NULL);
    must(rc == 0 && spec_equal(reparsed.spec, first.spec) && reparsed.state == first.state &&
         reparsed.drains == first.drains && reparsed.has_passed == first.has_passed);
    spec_unref(reparsed.spec);
    buf_fini(&value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char socket_id[] = "web/x";
    struct record_reader reader = {0};
    struct record r;
    struct err e = {.text = ""};
    int rc = record_read(&reader, socket_id, (const char *)data, size, &r, &e);
    must(rc == 0 || (r.spec == NULL && e.text[0] != '\0'));
    if (rc == 0 && r.spec != NULL)
        check_round_trip(&reader, socket_id, &r);
    spec_unref(r.spec);
    record_reader_fini(&reader);
    return 0;
}
