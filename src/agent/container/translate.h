/* Translates the JSON that Docker or Podman reports for a container into the service instance that the agent
 * registers. */
#ifndef AGENT_CONTAINER_TRANSLATE_H
#define AGENT_CONTAINER_TRANSLATE_H

#include "agent/container/endpoint.h"

#define CONTAINER_NAME_MAX 100 /* Longer names are truncated. */

struct translation {
    struct instance_spec *spec; /* NULL if the container is not to be registered. The caller releases it. */
    char service[SERVICE_NAME_MAX + 1];
    char project[SERVICE_NAME_MAX + 1]; /* the Compose project if `service` comes from Compose, or "" */

    char probe_address[IP_ADDRESS_TEXT_MAX], probe_ipv6[IP_ADDRESS_TEXT_MAX]; /* as in struct endpoint */
    struct port_choices choices;
    bool is_mistake; /* It has labels of its own, which cannot be followed. Any other skip may be on purpose. */
    bool is_proxied; /* A proxy accepts connections there even while the container does not. */
};

/* Appends warnings to `warnings`, one per line. Returns 0, ERR_BADARG or ERR_LIMIT; after an error,
 * out->spec is NULL. */
int container_translate(const struct translation_input *in, struct translation *out, struct buf *warnings,
                        struct err *e) MUST_CHECK;
/* The same for a container that has exited, and so has no address. Its spec has the host's address and no port. */
int container_translate_exited(const struct translation_input *in, struct translation *out, struct buf *warnings,
                               struct err *e) MUST_CHECK;
/* Writes the printable name of an inspected container. */
void container_name(const json_t *container, char out[CONTAINER_NAME_MAX + 1]);

#endif
