/* Remembers the labels of images, because Docker's containerd image store deletes an image that containers still use
 * when a build takes its name. An ID is a hash of the image, so what is known about it never becomes wrong.
 *
 * The image that now has the name is no substitute for a deleted one, because its author could have dropped a label
 * that the container still has. */
#ifndef AGENT_CONTAINER_IO_KNOWN_IMAGES_H
#define AGENT_CONTAINER_IO_KNOWN_IMAGES_H

#include <jansson.h>
#include <limits.h>
#include <stdbool.h>

struct known_images {
    json_t *by_id;       /* labels_of_image, with the least recently used first */
    char path[PATH_MAX]; /* where changes are saved, or "" */
    bool has_failed;     /* The file lacks a change. */
};

/* Loads the file in the directory `state_path`, which may be NULL. An unreadable file counts as empty. */
void known_images_init(struct known_images *k, const char *state_path, bool is_read_only);
void known_images_fini(struct known_images *k);
/* Returns a new reference to the image's labels, or NULL. */
json_t *known_images_get(const struct known_images *k, const char *id);
/* Adds an image, or marks it as in use. Ignores a name in place of an ID. */
void known_images_put(struct known_images *k, const char *id, json_t *labels);

#endif
