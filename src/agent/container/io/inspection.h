/* Fetches from a container engine all that is needed to register one container: the container, the labels of its image,
 * the container whose network namespace it has joined, and its networks. */
#ifndef AGENT_CONTAINER_IO_INSPECTION_H
#define AGENT_CONTAINER_IO_INSPECTION_H

#include "agent/container/io/engine.h"
#include "agent/container/io/known_images.h"

struct inspection;

/* Called once, from the event loop. `rc` is 0, ERR_NOTFOUND if the container does not exist, or ERR_UNAVAILABLE with a
 * `reason`. The callee must call inspection_fini. */
typedef void inspection_done_fn(struct inspection *i, int rc, const char *reason);

struct inspection {
    /* The caller sets these, and zeroes the rest. */
    struct engine_link *engine;
    bool uses_compose;
    const struct known_images *images; /* NULL if the labels of the image are not needed */
    bool may_have_crashed;             /* The container is treated as if it were running. */
    bool is_routable_only;
    json_t *reach;    /* An owned reference to agent_location.reach, to which the networks are added if they matter. */
    json_t *fallback; /* An owned reference or NULL. It stands in for a container that no longer exists. */
    inspection_done_fn *done;

    /* The results. The last two are NULL unless they are needed, and the container runs and has relevant labels. */
    json_t *container, *provider;
    json_t *inherited; /* labels_of_image */

    /* private */
    struct engine_request *request;
    enum { INSPECT_CONTAINER, INSPECT_IMAGE, INSPECT_PROVIDER, INSPECT_NETWORK } subject;
    const char *network_id;
    json_t *response;
    unsigned n_providers;
};

/* `id` must be valid (api_id_is_valid). */
void inspection_start(struct inspection *i, const char *id);
/* Cancels the inspection if it is in progress, and frees the results. Accepts a zeroed struct. */
void inspection_fini(struct inspection *i);

#endif
