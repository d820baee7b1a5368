/* Loads a zone from a file. */
#ifndef DNS_IO_ZONE_FILE_H
#define DNS_IO_ZONE_FILE_H

#include "dns/zone.h"

/* Reads `path` and passes it to zone_parse. Also returns ERR_IO, or ERR_LIMIT if the file exceeds 64 MiB. */
int zone_load(const char *path, const struct dns_name *apex, uint32_t default_ttl, struct zone **out,
              struct err *e) MUST_CHECK;
/* Returns true if zone_load would return `z` again. `apex` is in lower case. */
bool zone_file_is_current(const struct zone *z, const char *path, const struct dns_name *apex, uint32_t default_ttl);
/* Returns the path of a file that has given records to `z` and is blank now, or NULL. It reads only their starts. */
const char *zone_file_find_emptied(const struct zone *z);

#endif
