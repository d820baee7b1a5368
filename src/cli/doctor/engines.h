/* Finds the container engines of this host, and predicts the name servers that they give to containers. It reads files
 * and interfaces only: an engine's API needs privileges, and a connection to it may start the engine. */
#ifndef CLI_DOCTOR_ENGINES_H
#define CLI_DOCTOR_ENGINES_H

#include <netinet/in.h>

#include "cli/doctor/doctor.h"

#define DOCKER_CONFIG  "/etc/docker/daemon.json"
#define DOCKER_GATEWAY "172.17.0.1" /* by default */
#define PODMAN_GATEWAY "10.88.0.1"

struct engine {
    const char *name; /* "Docker" or "Podman" */
    bool is_installed;
    char gateway[INET_ADDRSTRLEN]; /* the host's address on the default bridge, which need not exist yet */
    bool has_bridge;               /* The default bridge exists now. */
    char dns_file[PATH_MAX];       /* the engine's file that sets `servers`, or "" if they come from the host */
    /* The name servers of a container on the default bridge. With none, the engine uses 8.8.8.8. */
    char servers[RESOLV_SERVERS_USED][RESOLV_ADDRESS_MAX];
    size_t n_servers;
};

/* Each of these fills in `out`. The files are read under --root. */
void engine_find_docker(const struct doctor *d, struct engine *out);
void engine_find_podman(const struct doctor *d, struct engine *out);

#endif
