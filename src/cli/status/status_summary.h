/* The summary that `rollcall status` prints without a section. */
#ifndef CLI_STATUS_STATUS_SUMMARY_H
#define CLI_STATUS_STATUS_SUMMARY_H

#include "base/buf.h"
#include "cli/cli.h"

/* Appends at most 22 lines, of 80 columns except for warnings. `info` is the whole reply to INFO. Also asks the
 * server for its nodes, services and alerts, and omits what it refuses or does not know. */
void status_summary_write(const struct cli *cli, const char *info, struct buf *out);

#endif
