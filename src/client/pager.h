/* Reads a list reply item by item, because an instance takes about 6 kB as a struct reply. */
#ifndef CLIENT_PAGER_H
#define CLIENT_PAGER_H

#include "client/client.h"

#define PAGER_WHOLE SIZE_MAX

struct pager {
    struct client *client; /* borrowed */
    struct reply first;    /* the reply; a long list is empty here */
    struct reply item;     /* the latest of a long list */
    size_t at, n_unread;
    struct err error; /* Its code is nonzero after a failure, which ends the list and closes the connection. */
};

/* Receives the reply to a request that has been sent, but only the length of a list with more than `n_short` items.
 * Returns the error code, which is one of client_receive. Call pager_fini in either case. */
int pager_receive(struct pager *p, struct client *c, size_t n_short);
/* Like pager_receive, but sends the request first. */
int pager_call(struct pager *p, struct client *c, const char *const *argv, size_t n, size_t n_short);
/* Returns the next item, or NULL at the end or after a failure. Skips padding. The item is valid until the next call,
 * and the caller may move it with reply_append. */
struct reply *pager_next(struct pager *p);
/* Closes the connection if items are unread, which spares the server the rest. Keeps p->error, and returns its code. */
int pager_fini(struct pager *p);

#endif
