/* Shared by imports.c (a server that is alone) and imports_cluster.c (a node of a cluster). */
#ifndef ETCDSYNC_IO_IMPORTS_PRIVATE_H
#define ETCDSYNC_IO_IMPORTS_PRIVATE_H

#include "base/list.h"
#include "base/map.h"
#include "etcdsync/io/imports.h"

struct imports {
    struct module_env *env;
    uint64_t patient_ms; /* until when a start waits; 0: it does not, any more */
    const struct loop_time *time;
    struct import *import;
    struct effects effects;
    bool is_complete;         /* and the log knows it */
    char waits[ERR_TEXT_MAX]; /* for etcd, and why; "": it does not */

    /* of a node of a cluster */
    uint64_t request; /* event.request of all submitted events */
    struct list due;  /* of struct due: names that may differ from what is registered */
    uint64_t look_ms; /* to look at all of them; UINT64_MAX: no need */
    bool is_leader;   /* and has looked */
    uint64_t tell_ms; /* before that the log is not told again of a refusal */
};

/* imports_cluster.c: the sink of etcdsync/import.h there, and the end of a turn. */
int imports_want(void *arg, const struct import_instance *i, const char *key, struct err *e) MUST_CHECK;
int imports_take(void *arg, const struct import_instance *i) MUST_CHECK;
void imports_lead(struct imports *m);
uint64_t imports_lead_ms(const struct imports *m);
void imports_lead_end(struct imports *m);

#endif
