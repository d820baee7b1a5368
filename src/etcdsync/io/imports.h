/* Instances that others write to etcd, in the registry: etcdsync/import.h with a client of etcd at one end, and at the
 * other what a server that is alone places as if files said it, and what the leader of a cluster registers. */
#ifndef ETCDSYNC_IO_IMPORTS_H
#define ETCDSYNC_IO_IMPORTS_H

#include "core/core.h"
#include "etcdsync/import.h"
#include "sys/module.h"

struct imports;

/* `*out` is NULL if nothing is to be imported; all below but imports_reply take that. ERR_NOMEM. */
int imports_new(struct module_env *env, struct etcd *etcd, struct imports **out) MUST_CHECK;
void imports_free(struct imports *m); /* after the loop has ended */
/* At the end of each turn; and when there is work without an event: both on the clock of turns (mono_ms). */
void imports_turn(struct imports *m);
uint64_t imports_next_ms(const struct imports *m);
bool imports_is_ready(const struct imports *m); /* the startup no longer waits for the import */
/* Why etcd does not tell what others write; "": it does. */
const char *imports_waits(const struct imports *m);
void imports_counts(const struct imports *m, struct import_counts *out);

/* Hooks of the core, in a cluster: the reply to a request, and each change. */
void imports_reply(void *arg, const struct effect *reply);
void imports_change(struct imports *m, const struct effect *change);

#endif
