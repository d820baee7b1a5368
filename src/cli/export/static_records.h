/* Fetches a domain's static DNS records, which do not come from instances, from the server for `rollcall export`. */
#ifndef CLI_EXPORT_STATIC_RECORDS_H
#define CLI_EXPORT_STATIC_RECORDS_H

#include "base/buf.h"
#include "client/client.h"

struct static_records { /* initially zero */
    struct buf text;    /* lines of a zone file, without the NS records of the apex */
    struct buf apex_ns; /* those */
    /* Sorted, with relative names: "NAME" for one that hides a registered name, ".NAME" if it also hides those below
     * it, and "NAME\tTYPE" and "NAME\t" for each record. */
    char **keys;
    size_t n_keys, cap_keys;
};

/* Reads the records of `domain`. Returns 0, an error of client_call or reply_to_error, or ERR_NOTFOUND with the
 * reason if the server does not serve the domain or denies the token. Always call static_records_fini. */
int static_records_read(struct client *c, const char *domain, struct static_records *out, struct err *e) MUST_CHECK;
void static_records_fini(struct static_records *r);
/* Returns true if a relative, lower-case name has a static record of the type, such as "SRV", or of any type for "". */
bool static_records_have(const struct static_records *r, const char *name, const char *type);
/* Returns true if a static address, a CNAME, a delegation or a DNAME hides a relative, lower-case registered name. */
bool static_records_hide(const struct static_records *r, const char *name);

#endif
