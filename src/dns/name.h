/* Domain names in uncompressed wire format: length-prefixed labels that end with the root, at most 255 bytes.
 *
 * Names are folded (normalized) for comparison in two ways. Exact folding converts to lower case (RFC 4343) and is used
 * for zone file names. Loose folding also converts '_' to '-', except at the start of a label, and is used for
 * services, tags and instance IDs. */
#ifndef DNS_NAME_H
#define DNS_NAME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "dns/proto.h"

struct dns_name {
    uint8_t len; /* Includes the root label, so the root name has length 1. */
    uint8_t wire[DNS_NAME_MAX];
};

/* Parses an absolute name in presentation format (RFC 1035 section 5.1); the final dot is optional. Returns ERR_BADARG
 * for an empty or overlong label, an overlong name, an invalid escape, or an unescaped space or control character. */
int dns_name_parse(const char *text, struct dns_name *out, struct err *e) MUST_CHECK;
#define DNS_NAME_TEXT_MAX 1025
/* Formats a valid wire-format name as "a.b.c.", with zone file escapes. The root is ".". Returns `out`. */
char *dns_name_text(const uint8_t *wire, char out[DNS_NAME_TEXT_MAX]);
char *dns_name_text_undotted(const uint8_t *wire, char out[DNS_NAME_TEXT_MAX]); /* The same without the final dot. */
/* Returns the length of the wire-format name at `wire`, or 0 if it is compressed, too long, or exceeds `cap` bytes. */
size_t dns_name_len(const uint8_t *wire, size_t cap);
/* Prepends a label of raw bytes. Returns ERR_BADARG unless it has 1 to 63, or ERR_SPACE if the name would exceed 255
 * bytes; `name` is then unchanged. */
int dns_name_prepend(struct dns_name *name, const char *label, size_t len) MUST_CHECK;
/* Converts a name to lower case in place. */
void dns_name_fold_exact(struct dns_name *n);
/* Converts a name to lower case in place, and replaces '_' by '-' except at the start of a label. */
void dns_name_fold_loose(struct dns_name *n);
bool dns_name_is_equal(const struct dns_name *a, const struct dns_name *b); /* Case-sensitive; fold both first. */
/* Returns whether `name` equals `suffix` or is a subdomain of it. The comparison is case-sensitive. */
bool dns_name_is_under(const struct dns_name *name, const struct dns_name *suffix);

#endif
