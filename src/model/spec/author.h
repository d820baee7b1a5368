/* The author of an instance is the client that registered it. It determines what the instance's checks may probe.
 *
 *     admin          an administrator, a service file or an import from etcd
 *     local:TOKEN    any other client on the server's host, with the name of its token
 *     remote:TOKEN   any other client
 *
 * An instance without an author has the least privilege. */
#ifndef MODEL_SPEC_AUTHOR_H
#define MODEL_SPEC_AUTHOR_H

#include "base/err.h"

#define AUTHOR_ADMIN    "admin"
#define AUTHOR_LOCAL    "local:"
#define AUTHOR_REMOTE   "remote:"
#define AUTHOR_NO_TOKEN AUTHOR_REMOTE "-" /* a remote client of a server without access control */
#define AUTHOR_SIZE     80                /* including the NUL */

enum probe_reach { REACH_NETWORK, REACH_LOOPBACK, REACH_SERVERS }; /* Each includes the previous ones. */

struct instance_spec;

/* Returns 0, or ERR_BADARG unless `author` has one of the three forms. */
int author_check(const char *author, struct err *e) MUST_CHECK;
/* Returns what the checks of this author may probe. `author` must not be NULL. */
enum probe_reach author_reach(const char *author);

/* Returns the author of an instance, or AUTHOR_NO_TOKEN if it has none. The string lives as long as `d`. */
const char *spec_author(const struct instance_spec *d);
/* Returns the token name of the author, or NULL for AUTHOR_ADMIN and AUTHOR_NO_TOKEN. */
const char *spec_token(const struct instance_spec *d);

#endif
