/* The addresses that have used each token name at this server, and when. Control thread only. */
#ifndef MODEL_ACCESS_USAGE_H
#define MODEL_ACCESS_USAGE_H

#include <netinet/in.h>

#include "base/list.h"
#include "base/map.h"

#define USAGE_ADDRESSES_MAX 8192                   /* For each name. A further address replaces the longest idle one. */
#define USAGE_IDLE_MAX_MS   (7 * 24 * 3600 * 1000) /* A request from another address then deletes an entry. */

struct token_use {
    struct map_node node;
    struct list link;
    uint64_t last_ms; /* on the monotonic clock */
    char address[INET6_ADDRSTRLEN];
};

struct token_usage {
    struct map_node node;
    struct map by_address;
    struct list uses; /* Each struct token_use, the longest idle first. */
    char name[];
};

/* Returns the usage of a name in the map `all`, or NULL. */
struct token_usage *usage_find(const struct map *all, const char *name);
/* Like usage_find, but creates a missing one. */
struct token_usage *usage_keep(struct map *all, const char *name);
/* Removes `u`, which may be NULL, from `all` and frees it. */
void usage_drop(struct map *all, struct token_usage *u);
/* Frees the map, which may be zeroed, and its entries. */
void usage_free_all(struct map *all);
/* Records a request from `address`. */
void usage_note(struct token_usage *u, const char *address, uint64_t mono_ms);

#endif
