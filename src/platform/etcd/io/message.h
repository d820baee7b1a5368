/* Converts between the structs of platform/etcd/etcd.h and etcd's protobuf messages (etcd.proto). Performs no I/O.
 *
 * Every function resets the given arena and allocates its result there, so the result is valid until the next reset. A
 * decoder's input must remain valid equally long. Decoders limit their memory in proportion to the input size, so a
 * small message cannot cause a huge allocation. */
#ifndef PLATFORM_ETCD_IO_MESSAGE_H
#define PLATFORM_ETCD_IO_MESSAGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "platform/etcd/etcd.h"

struct etcd_bytes {
    const uint8_t *data;
    size_t len;
};

/* Encodes a read of a key or a range. */
struct etcd_bytes etcd_encode_range(struct arena *arena, const struct etcd_range *r);
/* Encodes a transaction. Returns 0, ERR_SPACE if it exceeds 64 MiB, or ERR_BADARG if transactions are nested more than
 * one level deep. */
int etcd_encode_txn(struct arena *arena, const struct etcd_txn *t, struct etcd_bytes *out) MUST_CHECK;
/* Encodes a request to discard the history before `revision`. */
struct etcd_bytes etcd_encode_compact(struct arena *arena, int64_t revision);
/* Encodes a request to create a watch. */
struct etcd_bytes etcd_encode_watch(struct arena *arena, const struct etcd_watch *w);
/* Encodes a request for a new lease. */
struct etcd_bytes etcd_encode_grant(struct arena *arena, int64_t ttl_s);
/* Encodes a keepalive or a revocation of a lease. */
struct etcd_bytes etcd_encode_lease(struct arena *arena, int64_t lease);
/* Encodes a request for an authentication token. */
struct etcd_bytes etcd_encode_login(struct arena *arena, const char *user, const char *password);

struct etcd_watch_response { /* One message of a watch stream. */
    struct etcd_header header;
    bool is_cancelled;
    int64_t compacted;  /* Oldest available revision if compaction cancelled the watch, otherwise 0. */
    const char *reason; /* etcd's reason for the cancellation, or "". */
    const struct etcd_event *events;
    size_t n;
};

struct etcd_lease {
    int64_t id, ttl_s;
};

/* Decodes the response to a read. Resets `arena`, which then holds the result. Returns 0, or ERR_FORMAT if the message
 * is malformed or needs too much memory. */
int etcd_decode_range(struct arena *arena, struct etcd_bytes in, struct etcd_range_result *out) MUST_CHECK;
/* Decodes the response to a transaction. Resets `arena`, which then holds the result. Returns 0, or ERR_FORMAT if the
 * message is malformed or needs too much memory. */
int etcd_decode_txn(struct arena *arena, struct etcd_bytes in, struct etcd_txn_result *out) MUST_CHECK;
/* Decodes one message of a watch stream. Resets `arena`, which then holds the result. Returns 0, or ERR_FORMAT if the
 * message is malformed or needs too much memory. */
int etcd_decode_watch(struct arena *arena, struct etcd_bytes in, struct etcd_watch_response *out) MUST_CHECK;
/* Decodes the response to a grant or a keepalive. Resets `arena`, which then holds the result. Returns 0, or ERR_FORMAT
 * if the message is malformed or needs too much memory. */
int etcd_decode_lease(struct arena *arena, struct etcd_bytes in, struct etcd_lease *out) MUST_CHECK;
/* Decodes a member's status, except for out->endpoint. Resets `arena`, which then holds the result. Returns 0, or
 * ERR_FORMAT if the message is malformed or needs too much memory. */
int etcd_decode_status(struct arena *arena, struct etcd_bytes in, struct etcd_status *out) MUST_CHECK;
/* Decodes a list of alarms, and sets `*has_no_space` if NOSPACE is among them. Resets `arena`. Returns 0, or ERR_FORMAT
 * if the message is malformed or needs too much memory. */
int etcd_decode_alarms(struct arena *arena, struct etcd_bytes in, bool *has_no_space) MUST_CHECK;
/* Decodes the authentication token in the response to a login. Resets `arena`, which then holds the result. Returns 0,
 * or ERR_FORMAT if the message is malformed or needs too much memory. */
int etcd_decode_login(struct arena *arena, struct etcd_bytes in, const char **token) MUST_CHECK;

#endif
