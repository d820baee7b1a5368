/* Fuzzes the listings of [consul] import. The input is several listings, separated by NUL, for the same source. */
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "control/sync/consul.h"
#include "tests/fuzz/harness.h"
#include "tests/lib/c/dns_fixture.h"

static int on_add(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    must(spec_is_from_consul(i->spec) && spec_external_status(i->spec, 0) != CHECK_NONE);
    return 0;
}

static void on_withdraw(void *arg, const struct import_instance *i)
{
}

static void on_report(void *arg, const char *key, const char *reason)
{
}

static void on_wake(void *arg)
{
}

static void apply(struct consul_source *source, const char *listing, size_t len)
{
    struct err e;
    size_t at = 0;
    while (consul_source_apply(source, listing, len, &at, &e) == ERR_MORE)
        must(at <= len);
    const struct import *m = consul_source_import(source);
    for (const struct import_instance *i = import_each(m, NULL); i != NULL; i = import_each(m, i)) {
        const struct import_instance *twin = NULL;
        do {
            twin = import_each_at(m, i->service, i->spec, twin);
            must(twin != NULL); /* The instance is among those at its endpoint. */
        } while (twin != i);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct dns_fixture fixture;
    static const struct import_sink sink = {
        .add = on_add, .withdraw = on_withdraw, .report = on_report, .wake = on_wake};
    dns_fixture_init(&fixture, &(struct dns_fixture_options){0});
    struct consul_source *source = consul_source_new(&sink, fixture.registry, fixture.publisher, 1);
    for (size_t at = 0; at < size;) {
        size_t len = strnlen((const char *)data + at, size - at);
        apply(source, (const char *)data + at, len);
        at += len + 1;
    }
    consul_source_free(source);
    dns_fixture_fini(&fixture);
    return 0;
}
