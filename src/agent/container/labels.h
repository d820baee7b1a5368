/* Reads the labels with which a container asks to be registered. rollcall-agent(8) describes them. */
#ifndef AGENT_CONTAINER_LABELS_H
#define AGENT_CONTAINER_LABELS_H

#include <jansson.h>

#include "base/arena.h"
#include "base/buf.h"
#include "model/spec/spec.h"

#define LABELS_LIST_MAX       64  /* tags, named ports or checks. spec_new applies the server's limits. */
#define LABELS_ATTRIBUTES_MAX 192 /* metadata and all other attributes together */

struct container_port {
    uint16_t number; /* 0 for no port */
    bool is_udp;
};

struct label_port {
    const char *name;
    struct container_port port;
};

struct label_check {
    const char *key, *spec;
};

/* A value for attribute_add. */
struct label_attribute {
    enum attribute_id id;
    const char *key, *value;
};

/* The strings point into the labels or into `strings`. An absent label is NULL. */
struct labels {
    const char *service; /* NULL if the container is not to be registered */
    const char *project; /* the Compose project, if `service` comes from Compose */
    const char *id, *network, *address;
    bool has_own; /* The container itself has a label that begins with "rollcall.", and is not excluded. */
    bool has_port;
    struct container_port port;
    struct label_port ports[LABELS_LIST_MAX];
    struct label_check checks[LABELS_LIST_MAX];
    const char *tags[LABELS_LIST_MAX + 1]; /* The project is one more. */
    struct label_attribute attributes[LABELS_ATTRIBUTES_MAX];
    size_t n_ports, n_checks, n_tags, n_attributes;
    struct arena strings;
};

/* Returns whether a container with these labels could be registered or reported, wherever they come from. */
bool labels_are_relevant(json_t *labels, bool uses_compose);
/* Returns the service that the labels name, valid or not and whatever their origin, or "". Returns NULL if they do not
 * ask for a registration. */
const char *labels_claimed_service(json_t *labels, bool uses_compose);
/* Reads the labels of `container`, a response of GET /containers/ID/json. Ignores those that have the same value in
 * `inherited`, which may be NULL. Appends warnings to `warnings`, one per line. Returns 0 or ERR_BADARG.
 * Call labels_fini in any case. */
int labels_read(const json_t *container, const json_t *inherited, bool uses_compose, struct labels *out,
                struct buf *warnings, struct err *e) MUST_CHECK;
void labels_fini(struct labels *l);
/* Returns a new object with the relevant labels of a response of GET /images/ID/json. */
json_t *labels_of_image(const json_t *image);

/* Reads "80", "80/tcp" or "53/udp". Returns false if `text` is anything else. */
bool container_port_parse(const char *text, struct container_port *out);

#endif
