/* Formats the instances that the agent would register, for `rollcall-agent --dry-run`. */
#ifndef AGENT_IO_PREVIEW_H
#define AGENT_IO_PREVIEW_H

#include "agent/manifest.h"
#include "base/buf.h"

/* Appends the instances as a table or a JSON array, after sorting the manifest by service and ID. */
void preview_write(struct manifest *m, bool is_json, struct buf *out);

#endif
