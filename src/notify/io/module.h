/* The server tells somebody what fails: what it knows goes into notify/alert_event.h, notify/notify.h decides who is
 * told when, notify/io/notifiers.h brings it there, and the store keeps what must outlive the process.
 *
 *     changes of the core ───────────┐
 *     store, etcd, nodes, ───► notices ──► notify ──► notifiers
 *     certificates                      ◄──► store_vtable.keep
 *
 * Control thread only. */
#ifndef NOTIFY_IO_MODULE_H
#define NOTIFY_IO_MODULE_H

#include "daemon/self_check.h"
#include "notify/history.h"
#include "notify/io/notifier.h"
#include "notify/notify.h"

struct server;

struct notifying {
    struct notices *notices;
    struct notify *notify;
    struct history history;
    struct troubles troubles;
    bool has_begun, is_leader;
    uint64_t history_ms; /* when there is more to keep */
    uint64_t seen;       /* number of the newest notice that who follows them was woken for */
};

/* After registry and store, before any change. ERR_NOMEM. */
int notifying_new(struct server *s) MUST_CHECK;
void notifying_free(struct server *s);
/* Once all is registered that was there before: takes back what a process before this one has kept. */
void notifying_begin(struct server *s);
/* Before the store is closed, or given to another process. */
void notifying_flush(struct server *s);
/* The sections that hold from now on, which notify/io/notifiers.h has. */
void notifying_configure(struct server *s, const struct config *c);
/* A hook of the cluster: another node has kept a value. */
int notifying_kept(void *server, const char *key, const void *value, size_t len);
/* At the end of each turn, after the core's; and when there is work without an event (mono_ms). */
void notifying_turn(struct server *s);
uint64_t notifying_next_ms(const struct server *s);

#endif
