/* Fetches the details of one container from its engine, in a series of requests. Each response decides which request,
 * if any, comes next. */
#include "agent/container/io/inspection.h"

#include <string.h>

#include "agent/container/labels.h"
#include "base/xalloc.h"

#define HTTP_OK        200
#define HTTP_NOT_FOUND 404
#define TIMEOUT_MS     10000
#define NAME_CHARS     "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-:/@"
#define PROVIDERS_MAX  4 /* The provider of a network namespace may itself have joined another container's. */

static void on_done(void *arg, long status, const char *reason);

static void on_object(void *arg, json_t *object)
{
    struct inspection *i = arg;
    if (i->response == NULL)
        i->response = json_incref(object);
}

static void fetch(struct inspection *i, const char *id)
{
    char path[ENGINE_PATH_MAX / 2];
    if (i->subject == INSPECT_NETWORK)
        snprintf(path, sizeof(path), "/networks/%s", id);
    else
        snprintf(path, sizeof(path), "/%s/%s/json", i->subject == INSPECT_IMAGE ? "images" : "containers", id);
    const struct engine_request_options o = {
        .path = path, .timeout_ms = TIMEOUT_MS, .on_object = on_object, .on_done = on_done, .arg = i};
    i->request = engine_get(i->engine, &o);
}

/* Returns whether the name or ID of a network or an image is safe as a part of a URL. */
static bool is_valid_name(const char *name)
{
    return name[0] != '\0' && name[strspn(name, NAME_CHARS)] == '\0' && strstr(name, "../") == NULL;
}

/* Returns the ID of one of the container's networks that i->reach lacks, or NULL. Podman also lists modes such as
 * `host` and `pasta`, which have no address and cannot be looked up. */
static const char *find_unknown_network(const struct inspection *i, const json_t *container)
{
    if (!i->is_routable_only && !api_is_swarm_task(container))
        return NULL;
    const char *name;
    const json_t *network;
    json_object_foreach (object_child(container, "NetworkSettings", "Networks"), name, network) {
        const char *id = object_text(network, "NetworkID");
        if (api_has_address(network) && is_valid_name(id) && json_object_get(i->reach, id) == NULL)
            return id;
    }
    return NULL;
}

/* Sets i->subject, and returns the ID to fetch next, or NULL if the inspection is complete. */
static const char *choose_next(struct inspection *i)
{
    json_t *labels = object_child(i->container, "Config", "Labels");
    bool is_wanted = i->may_have_crashed || api_read_state(i->container).is_running;
    if (!is_wanted || !labels_are_relevant(labels, i->uses_compose))
        return NULL;
    if (i->images != NULL && i->inherited == NULL)
        i->inherited = known_images_get(i->images, object_text(i->container, "Image"));
    if (i->images != NULL && i->inherited == NULL) {
        i->subject = INSPECT_IMAGE;
        return object_text(i->container, "Image");
    }
    const json_t *provider = i->provider != NULL ? i->provider : i->container;
    if (api_network_provider(provider) != NULL && i->n_providers++ < PROVIDERS_MAX) {
        i->subject = INSPECT_PROVIDER;
        return api_network_provider(provider);
    }
    i->subject = INSPECT_NETWORK;
    i->network_id = find_unknown_network(i, provider);
    return i->network_id;
}

static void keep_network(struct inspection *i, const json_t *network)
{
    json_t *reach = json_pack("[ii]", api_network_reach(network, false, i->engine->version),
                              api_network_reach(network, true, i->engine->version));
    if (json_object_set_new(i->reach, i->network_id, reach) != 0)
        exit_out_of_memory();
}

/* Moves the response to its place among the results. */
static void keep_response(struct inspection *i)
{
    json_t *response = i->response;
    i->response = NULL;
    switch (i->subject) {
    case INSPECT_CONTAINER:
        i->container = response;
        break;
    case INSPECT_IMAGE:
        i->inherited = labels_of_image(response);
        json_decref(response);
        break;
    case INSPECT_PROVIDER:
        json_decref(i->provider);
        i->provider = response;
        break;
    case INSPECT_NETWORK:
        keep_network(i, response);
        json_decref(response);
        break;
    }
}

static void handle_not_found(struct inspection *i)
{
    switch (i->subject) {
    case INSPECT_CONTAINER:
        i->done(i, ERR_NOTFOUND, NULL);
        break;
    case INSPECT_IMAGE:
        i->done(i, ERR_UNAVAILABLE,
                "its image is deleted and the agent has no record of it, so the origin of its labels is unknown; "
                "recreate the container, or give the agent --image-labels");
        break;
    case INSPECT_PROVIDER:
        i->done(i, 0, NULL); /* The translation reports that the container has no address. */
        break;
    case INSPECT_NETWORK:
        i->done(i, ERR_UNAVAILABLE, "the engine does not know one of its networks");
        break;
    }
}

/* Returns NULL if the inspection goes on or is complete, or else the reason. */
static const char *advance(struct inspection *i)
{
    if (i->response == NULL)
        return "the engine's response is malformed or too large";
    keep_response(i);
    const char *id = choose_next(i);
    if (id == NULL)
        return NULL;
    if (i->subject == INSPECT_IMAGE && !is_valid_name(id))
        return "the engine's response lacks the ID of the image";
    fetch(i, id);
    return NULL;
}

static void on_done(void *arg, long status, const char *reason)
{
    struct inspection *i = arg;
    i->request = NULL;
    if (status == HTTP_NOT_FOUND && i->subject == INSPECT_CONTAINER && i->fallback != NULL) {
        json_decref(i->response);
        i->response = json_incref(i->fallback);
        status = HTTP_OK;
    }

    if (status == HTTP_NOT_FOUND) {
        handle_not_found(i);
        return;
    }
    if (status == HTTP_OK)
        reason = advance(i);
    if (reason != NULL)
        i->done(i, ERR_UNAVAILABLE, reason);
    else if (i->request == NULL)
        i->done(i, 0, NULL);
}

void inspection_start(struct inspection *i, const char *id)
{
    i->subject = INSPECT_CONTAINER;
    fetch(i, id);
}

void inspection_fini(struct inspection *i)
{
    engine_request_cancel(i->request);
    json_decref(i->container);
    json_decref(i->provider);
    json_decref(i->inherited);
    json_decref(i->reach);
    json_decref(i->fallback);
    json_decref(i->response);
    *i = (struct inspection){0};
}
