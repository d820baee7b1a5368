/* The part of the agent that registers the containers of Docker Engine and Podman. */
#ifndef AGENT_CONTAINER_IO_CONTAINERS_H
#define AGENT_CONTAINER_IO_CONTAINERS_H

#include <ev.h>

#include "agent/manifest.h"
#include "agent/source.h"
#include "dns/host_lookup.h"

#define DOCKER_SOCKET "/run/docker.sock"
#define PODMAN_SOCKET "/run/podman/podman.sock"

struct container_source;

struct containers_options {
    const char *const *engines; /* paths of sockets; with none, the usual sockets are used whenever they exist */
    size_t n_engines;
    const char *state_path; /* a private directory, or NULL */
    bool compose;           /* Registers Compose services that have no label. */
    bool image_labels;      /* Accepts the labels that a container inherits from its image. */
    bool routable_only;     /* Registers an address on a masqueraded bridge only if a label asks for it. */
    bool has_address; /* The host's address is configured, so it is valid even if the agent runs in a container. */
    bool is_dry_run;  /* An engine that fails is an error instead of a warning. */
};

/* Adds a source to the inventory, which must outlive it. Copies the options. Returns 0 or ERR_BADARG. */
int containers_start(struct ev_loop *loop, struct inventory *inventory, const struct containers_options *o,
                     struct container_source **out, struct err *e) MUST_CHECK;
/* Sets what SOURCE_HOST_ADDRESS stands for. No container is inspected before the first call. `is_configured` means
 * that the address comes from the configuration of a server on this host. */
void containers_set_host_address(struct container_source *all, const char *address, bool is_configured);
/* Returns whether containers_add_skipped would add something else than the last time. */
bool containers_have_news(const struct container_source *all);
/* Adds the containers that have labels but no instance to the manifest. */
void containers_add_skipped(struct container_source *all, struct manifest *m);
/* Returns the fault that the host's resolver has for Docker's networks, or LOOKUP_FRESH. */
enum lookup_state containers_lookup_state(const struct container_source *all);
/* Stops following the engines, and leaves the instances in the inventory. Accepts NULL. */
void containers_free(struct container_source *all);

#endif
