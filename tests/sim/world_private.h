/* The interfaces between the world's truth (world.c), its clients and its servers. */
#ifndef TESTS_SIM_WORLD_PRIVATE_H
#define TESTS_SIM_WORLD_PRIVATE_H

#include "api/resp/command.h"
#include "tests/lib/c/virtual_time.h"
#include "tests/sim/world.h"

#define US_PER_MS       UINT64_C(1000)
#define HOST_PREFIX     "10.0.1." /* The number of the host follows. */
#define OWN_SECRET      "secret-of-the-applications"
#define OUTSIDER_SECRET "secret-of-the-other-team"

/* ── world.c ── */

enum response_kind { RESPONSE_OK, RESPONSE_ERROR, RESPONSE_MISSING };
/* Sends a request to a backend for which backend_works holds, and uses up its share of the capacity. */
enum response_kind backend_request(const struct world *w, struct backend *b);
/* Fills in what a probe of the backend finds, and returns its duration. An agent's probe passes no firewall. */
uint32_t backend_probe(const struct world *w, struct backend *b, const struct probe_job *job, struct probe_result *out);
/* Returns the backend that has the address and the port of a server's probe. */
struct backend *world_target(struct world *w, const struct probe_job *job);

/* ── world_client.c ── */

struct world_client *world_client_new(struct world *w, struct backend *b, bool is_reboot);
void world_client_free(struct world_client *c); /* Sends nothing, as if its host had died. Accepts NULL. */
/* Passes a server's reply to the client that waits for it, if any does. */
void world_client_reply(struct world *w, const struct effect *reply);

/* ── world_server.c ── */

void world_servers_start(struct world *w);
void world_servers_free(struct world *w);
struct vtime *world_time(const struct world *w);
struct rng *world_rng(const struct world *w);
uint64_t world_request_ids(struct world *w, unsigned n); /* Returns the first of `n` unused request IDs. */
/* Adds `change`, which is 1 or -1, to the number of such faults of the servers or etcd. */
void world_servers_count_fault(struct world *w, struct fault fault, int change);

/* Returns a number that identifies the server's process, or 0 if it accepts no requests. */
unsigned world_server_process(const struct world *w, unsigned server);

struct world_request {
    uint64_t id; /* Its reply has this in u.reply.request. */
    unsigned server;
    const char *client_address, *secret;
};
/* Parses and submits the first command in `bytes`, and removes it. Returns the type of its event. A command that has
 * none writes its reply to `reply` instead. */
enum event_type world_server_submit(struct world *w, const struct world_request *request, struct buf *bytes,
                                    struct buf *reply);

unsigned world_server_resolve(const struct world *w, unsigned server, const struct name *name); /* See `answers`. */
bool world_server_pages(const struct world *w, unsigned server, const struct name *name);

#endif
