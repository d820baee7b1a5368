/* Instances that others write to etcd, in the registry: etcdsync/import.h with a client of etcd at one end, and at the
 * other what a server that is alone places as if files said it, and what the leader of a cluster registers. */
#ifndef ETCDSYNC_IO_IMPORTS_H
#define ETCDSYNC_IO_IMPORTS_H

#include "core/core.h"
#include "daemon/inputs.h"
#include "etcdsync/import.h"
#include "sys/loop.h"

struct imports;

struct imports_parts { /* borrowed */
    struct etcd *etcd;
    struct turn *turn;
    struct registry *registry;
    struct core *core;
    const struct inputs *inputs; /* what the server was started with */
    struct node *node;           /* NULL: the server is alone */
    uint64_t seed;
    /* All was read once, or (not `is_complete`) etcd could not be asked for seconds: names may be answered. */
    void (*ready)(void *arg, bool is_complete);
    void *arg;
};

/* `*out` is NULL if nothing is to be imported; all below but imports_reply take that. ERR_NOMEM. */
int imports_new(const struct imports_parts *parts, struct imports **out) MUST_CHECK;
void imports_free(struct imports *m); /* after the loop has ended */
/* At the end of each turn; and when there is work without an event: both on the clock of turns (mono_ms).
 * `has_registry`: no other process does, which takes this one's place. */
void imports_turn(struct imports *m, bool has_registry);
uint64_t imports_next_ms(const struct imports *m);
bool imports_is_ready(const struct imports *m); /* `ready` was called */
/* Why etcd does not tell what others write; "": it does. */
const char *imports_waits(const struct imports *m);
void imports_counts(const struct imports *m, struct import_counts *out);

/* Hooks of the core, in a cluster: the reply to a request, and each change. */
void imports_reply(void *arg, const struct effect *reply);
void imports_change(struct imports *m, const struct effect *change);

#endif
