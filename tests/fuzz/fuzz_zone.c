/* Fuzzes the zone file parser. An accepted zone is well-formed, and each of its RRsets can be looked up. Other input is
 * rejected with an error that gives the line. */
#include "tests/fuzz/harness.h"

#include <string.h>

#include "base/must.h"
#include "dns/zone.h"

static void check_rrset(const struct zone *z, const struct zone_rrset *set)
{
    struct dns_name owner = set->owner;
    must(dns_name_len(owner.wire, owner.len) == owner.len);
    dns_name_fold_exact(&owner);
    must(dns_name_is_under(&owner, &z->apex));
    must(zone_find(z, &owner, set->type) == set);
    must(set->n > 0 && set->ttl <= 0x7fffffff);
    for (size_t i = 0; i < set->n; i++)
        must(set->rdata[i].wire != NULL);
    if (set->type == DNS_CNAME)
        must(set->n == 1 && dns_name_len(set->rdata[0].wire, set->rdata[0].len) == set->rdata[0].len);
}

/* The file "z" includes itself, and a path with a slash does not exist. */
static int read_included(const char *path, struct buf *text, struct err *e)
{
    if (strchr(path, '/') != NULL)
        return err_set(e, ERR_NOTFOUND, "no such file");
    buf_puts(text, strcmp(path, "z") == 0 ? "$INCLUDE z a\n" : " TXT x\n$ORIGIN b\n@ A 10.0.0.1\n");
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct dns_name apex = {.len = 15, .wire = "\7service\5local"};
    struct zone *z = NULL;
    struct err e = {.text = ""};
    if (zone_parse(&(struct zone_source){(const char *)data, size, "z", read_included}, &apex, 5, &z, &e) != 0) {
        must(z == NULL &&
             (strncmp(e.text, "z:", 2) == 0 || (memchr(data, '$', size) != NULL && strchr(e.text, ':') != NULL)));
        return 0;
    }
    for (size_t i = 0; i < z->n; i++)
        check_rrset(z, &z->rrsets[i]);
    zone_free(z);
    return 0;
}
