/* Flushes what the server has cached from upstreams: the workers' responses, and the addresses of host names. A reload
 * and a change of the default route flush everything, and the FLUSH command can name a domain. Control thread only. */
#ifndef NAMESERVER_WORKERS_FLUSH_H
#define NAMESERVER_WORKERS_FLUSH_H

#include "base/list.h"
#include "dns/name.h"
#include "platform/sys/module.h"

struct flusher;
struct resolver;
struct worker;

struct flush_request {      /* The caller owns the memory, which must stay valid until on_done is called. */
    struct dns_name domain; /* In lower case. The names below it are flushed too. */
    /* Called when every worker has flushed, or the server stops. `n_removed` is the sum of the workers' responses. May
     * be NULL. */
    void (*on_done)(struct flush_request *request, uint64_t n_removed);
    struct list link; /* Private to flush.c. */
};

extern const struct module flush_module;
void flush_module_start(struct flusher *f, struct resolver *resolver);
/* Sets the workers whose caches are flushed. Borrows the array until the next call. */
void flusher_set_workers(struct flusher *f, struct worker *const *workers, unsigned n_workers);
/* Queues a flush, which starts at the end of the event loop iteration, or after the earlier ones. */
void flusher_submit(struct flusher *f, struct flush_request *request);

#endif
