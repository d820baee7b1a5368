/* The configuration schema of rollcalld: its sections, its optional parts, and the rules that span features.
 *
 * The list is separate from that of the modules, because a reduced build must still recognise the sections that it
 * rejects. */
#ifndef DAEMON_SCHEMA_H
#define DAEMON_SCHEMA_H

#include "platform/config/config.h"

enum schema_part { SCHEMA_ETCD = 1 << 0, SCHEMA_HTTP = 1 << 1 };

extern const struct config_schema daemon_schema;

#endif
