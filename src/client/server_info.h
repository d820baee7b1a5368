/* Parses the status report that a client receives in reply to the INFO command. It has three kinds of lines:
 *
 *     # Cluster                               a heading
 *     fresh:1                                 a field
 *     member0:endpoint=...,version=...        a numbered row, whose value is an item
 */
#ifndef CLIENT_SERVER_INFO_H
#define CLIENT_SERVER_INFO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "client/client.h"

#define SERVER_INFO_ID_MAX    40
#define SERVER_INFO_HOSTS_MAX 1024 /* for the field etcd_hosts */
#define INFO_ITEM_TEXT_MAX    256

struct server_info {
    char registry_id[SERVER_INFO_ID_MAX]; /* changes when the registry is recreated; "" if it is not reported */
    uint64_t instances;                   /* number of registered instances */
};

struct info_line {
    char *name;
    const char *value; /* NULL for a heading */
};

/* Splits the next heading or field off *rest, which is modified. Returns false at the end. */
bool server_info_next(char **rest, struct info_line *out);
/* Returns the text from the first field of the Cluster section on, or NULL for a standalone server. */
const char *server_info_cluster(const char *info);
/* Copies the value of a field to `out`. Returns false, with "" in `out`, if the field is missing. */
bool server_info_field(const char *info, const char *name, char *out, size_t cap);
/* Like server_info_field, for a numbered row such as "domain_" 0. */
bool server_info_row(const char *info, const char *prefix, unsigned index, char *out, size_t cap);
uint64_t server_info_number(const char *info, const char *name); /* 0 if the field is missing */

/* Copies the next pair of an item, and advances *rest. Returns false at the end. */
bool info_item_next(const char **rest, char key[INFO_ITEM_TEXT_MAX], char value[INFO_ITEM_TEXT_MAX]);
/* Copies the value of `key` in an item to `out`, or "" if it is absent. Returns `out`. */
char *info_item_text(const char *item, const char *key, char out[INFO_ITEM_TEXT_MAX]);
long long info_item_number(const char *item, const char *key); /* 0 if it is absent or not numeric */

/* Sends INFO. Returns 0, an error from client_call, or ERR_NOAUTH or ERR_UNAVAILABLE with the server's message. */
int server_info_read(struct client *c, struct server_info *out, struct err *e) MUST_CHECK;

#endif
