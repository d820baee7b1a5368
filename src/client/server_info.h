/* Reads fields of the server's INFO reply. The registry ID shows whether a backup was made of the current registry. */
#ifndef CLIENT_SERVER_INFO_H
#define CLIENT_SERVER_INFO_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "client/client.h"

#define SERVER_INFO_ID_MAX 40

struct server_info {
    char registry_id
        [SERVER_INFO_ID_MAX]; /* changes when the registry is recreated; "" if the server does not report it */
    uint64_t instances;       /* number of registered instances */
};

/* Copies the value of an INFO field to `out`, or "" if the field is missing. */
void server_info_field(const char *info, const char *name, char *out, size_t cap);
/* Sends INFO. Returns 0, an error from client_call, or ERR_NOAUTH or ERR_UNAVAILABLE with the server's message. */
int server_info_read(struct client *c, struct server_info *out, struct err *e) MUST_CHECK;

#endif
