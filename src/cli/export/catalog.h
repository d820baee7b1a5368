/* What is registered, as the server's LIST has it, one service after another, so that a large registry is never held
 * whole.
 *
 * Everything that comes out is checked as the server checks what goes in: names are labels, addresses are addresses. So
 * who writes them into a file of some other program need not fear what they are made of; metadata and tags that are no
 * labels are the exception. */
#ifndef CLI_EXPORT_CATALOG_H
#define CLI_EXPORT_CATALOG_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"
#include "cli/client.h"
#include "registry/registry.h"

struct catalog_instance {
    struct description *desc; /* owned; checks are its own only, not those of its service's section */
    enum instance_state state;
    bool is_served; /* in the answers of its service */
};

struct catalog_service {
    const char *name;                         /* as asked for, or else as shown */
    const char *folded;                       /* as compared */
    const struct catalog_instance *instances; /* by id */
    size_t n;
};

struct catalog_reader {
    /* Who is registered by the name of a host comes with what that stands for, the first address of each family; not at
     * all while it stands for nothing. */
    bool is_by_address;
    bool (*wants)(void *arg, const struct catalog_instance *i);             /* false: it is left out */
    int (*take)(void *arg, const struct catalog_service *s, struct err *e); /* valid during the call; not 0 ends */
    void *arg;
};

/* Reads the services of these names, a service that is not there as one without instances; or, with `n_names` 0, all of
 * them. Each once, in the order of names. On an error the connection is closed. ERR_IO and ERR_FORMAT as client_call;
 * ERR_UNAVAILABLE: the server refused, or says what we cannot read; ERR_NOMEM; what `take` returned. */
int catalog_read(struct client *c, const char *const *names, size_t n_names, const struct catalog_reader *reader,
                 struct err *e) MUST_CHECK;

/* The instance in a map of LIST's, by address as above or as it was registered. ERR_FORMAT: it is none that we know.
 * ERR_NOMEM. */
int catalog_parse(const struct reply *map, bool is_by_address, struct catalog_instance *out, struct err *e) MUST_CHECK;

#endif
