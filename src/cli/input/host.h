/* Asks the server under which addresses and names it knows the host that --host names. These are the arguments for the
 * HOST request. */
#ifndef CLI_INPUT_HOST_H
#define CLI_INPUT_HOST_H

#include "cli/cli.h"
#include "model/registry/override/override.h"

struct host_operand {
    struct host_keys keys;    /* They select the host's instances. The first is its address, if that is known. */
    struct host_keys drained; /* those of them that are drained, as far as the server says */
    bool is_known; /* It has an instance, an agent or a node, or the alert of an instance that it has lost. */
    char obstacle[ERR_TEXT_MAX]; /* why a drain of the keys would not suffice, or "" */
};

/* Finds the keys of `host`. One that is not known is its only key. With `is_release`, the result includes the keys that
 * an earlier drain may have used. Returns an exit status, after printing any error, as for a name that several hosts
 * have. */
int host_operand_find(struct cli *cli, const char *host, bool is_release, struct host_operand *out);
/* Returns the HOST in TOKEN@HOST, or any other key as it is. */
const char *host_key_without_token(const char *key);

#endif
