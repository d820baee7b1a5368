/* Holds what the agent learns from its connection to the server, such as this host's address and the server's directory
 * of service files. */
#ifndef AGENT_IO_FACTS_H
#define AGENT_IO_FACTS_H

#include <limits.h>

#include "client/own_address.h"
#include "control/health/own_names.h"
#include "control/servicefile/io/watch.h"

struct agent_facts {
    struct own_address own;                   /* `text` is "" until the first update */
    char token_file[PATH_MAX];                /* as last configured, or "" */
    char server_dir[PATH_MAX];                /* the server's directory of service files, on its own host, or "" */
    char server_dir_id[SERVICES_DIR_ID_SIZE]; /* see services_dir_id */
    uint64_t server_files_hash;               /* changes with the number of files there */
    struct served_domains domains;            /* unused bytes are zero */
};

void facts_set_token_file(struct agent_facts *f, const struct client_options *o);
/* Updates the addresses and the directory. `address` is the configured address of the host, or NULL. Returns 0 or
 * an error, after which the caller should close the connection. */
int facts_update(struct agent_facts *f, const char *address, struct client *c, struct err *e) MUST_CHECK;
/* Updates the domains. Errors are those of client_call; if the server declines, the domains stay as they are. */
int facts_update_domains(struct agent_facts *f, struct client *c, struct err *e) MUST_CHECK;
bool facts_equal(const struct agent_facts *a, const struct agent_facts *b);

#endif
