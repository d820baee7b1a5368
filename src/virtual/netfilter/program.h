/* Runs nft, conntrack or ss. Changes go through these programs because their libraries are under the GPL. */
#ifndef VIRTUAL_NETFILTER_PROGRAM_H
#define VIRTUAL_NETFILTER_PROGRAM_H

#include "base/buf.h"
#include "base/err.h"

/* Runs a program, and appends its standard output to `output`. Returns 0, or ERR_UNAVAILABLE with the first line of its
 * standard error. */
int netfilter_run(const char *const *argv, const struct buf *input, struct buf *output, struct err *e);

#endif
