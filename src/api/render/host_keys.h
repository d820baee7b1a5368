/* Decides which stored drains stand for the host that an operator names. A host is its address, whose drain also covers
 * what its agent has registered elsewhere, so that is normally the only key. A name from an agent's report or the list
 * of nodes stands for that address. Control thread only. */
#ifndef API_RENDER_HOST_KEYS_H
#define API_RENDER_HOST_KEYS_H

#include "api/render/render.h"

struct listed_host;

enum host_purpose {
    HOST_TO_DRAIN,   /* Further keys are added only for instances that the address misses. */
    HOST_TO_RELEASE, /* The result has every key that a drain of the host may have used. */
};

struct found_host {
    struct host_keys keys;       /* The first is the host's address, if that is known. Empty for an ambiguous name. */
    bool is_known;               /* It has an agent, a node or an instance that the client may see. */
    char obstacle[ERR_TEXT_MAX]; /* Why there are no keys, or why their drain would not suffice, or "". */
};

/* Finds the keys of an address, a name or a TOKEN@HOST. One that is not known is its own key. Returns 0 or
 * ERR_BADARG. */
int host_keys_find(const struct render_context *context, const char *text, enum host_purpose purpose,
                   struct found_host *out, struct err *e) MUST_CHECK;
/* Returns whether a key selects an instance that the client may read. */
bool host_key_is_in_use(const struct render_context *context, const char *key);
/* Lets a new cursor skip instances that the keys do not select, if the registry's index can tell. */
void host_keys_limit_walk(const struct host_keys *keys, struct registry_cursor *walk);
/* Adds the keys of HOST_TO_RELEASE for the host of an agent. */
void host_keys_add_agent(const struct render_context *context, const struct listed_host *agent, struct host_keys *out);

#endif
