/* Between the structs of etcd/etcd.h and etcd's protobuf messages (etcd.proto). Pure.
 *
 * All results lie in the arena that is given, and are valid until its next reset; what a decoder is given must live
 * as long. A decoder resets it, and lets a message take as much as its size allows: a few bytes cannot ask for
 * gigabytes. */
#ifndef ETCD_IO_MESSAGE_H
#define ETCD_IO_MESSAGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "etcd/etcd.h"

struct etcd_bytes {
    const uint8_t *data;
    size_t len;
};

/* ERR_NOMEM; ERR_BADARG: transactions nest deeper than once. */
int etcd_encode_range(struct arena *s, const struct etcd_range *r, struct etcd_bytes *out) MUST_CHECK;
int etcd_encode_txn(struct arena *s, const struct etcd_txn *t, struct etcd_bytes *out) MUST_CHECK;
int etcd_encode_compact(struct arena *s, int64_t revision, struct etcd_bytes *out) MUST_CHECK;
int etcd_encode_watch(struct arena *s, const struct etcd_watch *w, struct etcd_bytes *out) MUST_CHECK;
int etcd_encode_grant(struct arena *s, int64_t ttl_s, struct etcd_bytes *out) MUST_CHECK;
int etcd_encode_lease(struct arena *s, int64_t lease, struct etcd_bytes *out) MUST_CHECK; /* keepalive, revoke */
int etcd_encode_login(struct arena *s, const char *user, const char *password, struct etcd_bytes *out) MUST_CHECK;

struct etcd_news { /* of a watch */
    struct etcd_header header;
    bool is_cancelled;
    int64_t compacted;  /* why it is cancelled: the oldest revision there is; 0: another reason */
    const char *reason; /* "": none given */
    const struct etcd_event *events;
    size_t n;
};

struct etcd_lease {
    int64_t id, ttl_s;
};

/* ERR_FORMAT: no such message; ERR_NOMEM. */
int etcd_decode_range(struct arena *s, struct etcd_bytes in, struct etcd_range_result *out) MUST_CHECK;
int etcd_decode_txn(struct arena *s, struct etcd_bytes in, struct etcd_txn_result *out) MUST_CHECK;
int etcd_decode_news(struct arena *s, struct etcd_bytes in, struct etcd_news *out) MUST_CHECK;
int etcd_decode_lease(struct arena *s, struct etcd_bytes in, struct etcd_lease *out) MUST_CHECK;
int etcd_decode_status(struct arena *s, struct etcd_bytes in,
                       struct etcd_status *out) MUST_CHECK; /* but for `endpoint` */
int etcd_decode_login(struct arena *s, struct etcd_bytes in, const char **token) MUST_CHECK;

#endif
