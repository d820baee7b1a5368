/* Our instances in etcd, for programs that look there: etcdsync/export.h with a client of etcd, and an answer to who
 * writes. A server that is alone does; in a cluster the leader. */
#ifndef ETCDSYNC_IO_EXPORTS_H
#define ETCDSYNC_IO_EXPORTS_H

#include "etcdsync/export.h"
#include "sys/module.h"

struct exports;

/* `*out` is NULL if nothing is to be exported, and all others allow that. ERR_NOMEM. */
int exports_new(struct module_env *env, struct etcd *etcd, struct exports **out) MUST_CHECK;
void exports_free(struct exports *x);                                /* after the loop has ended, before the registry */
void exports_change(struct exports *x, const struct effect *change); /* a hook of the core */
/* At the end of each turn; and when there is work without an event: both on the clock of turns (mono_ms). */
void exports_turn(struct exports *x);
uint64_t exports_next_ms(const struct exports *x);
/* Why etcd takes nothing; "": it does. */
const char *exports_waits(const struct exports *x);
void exports_counts(const struct exports *x, struct export_counts *out);

#endif
