#include "config.h" /* _GNU_SOURCE */
#include "tests/bench/stream.h"

#include <string.h>

#define PREFIX_LEN 2 /* RFC 1035 section 4.2.2 */

int stream_send(int fd, const struct mmsghdr *msgs, unsigned n)
{
    struct stream out;
    unsigned i = 0;
    for (out.len = 0; i < n; i++) {
        const struct iovec *message = msgs[i].msg_hdr.msg_iov;
        if (out.len + PREFIX_LEN + message->iov_len > sizeof(out.bytes))
            break;
        out.bytes[out.len++] = (uint8_t)(message->iov_len >> 8);
        out.bytes[out.len++] = (uint8_t)message->iov_len;
        memcpy(out.bytes + out.len, message->iov_base, message->iov_len);
        out.len += message->iov_len;
    }
    return send(fd, out.bytes, out.len, MSG_NOSIGNAL) < 0 ? -1 : (int)i;
}

int stream_receive(struct stream *s, int fd, struct mmsghdr *msgs, unsigned n)
{
    ssize_t received = recv(fd, s->bytes + s->len, sizeof(s->bytes) - s->len, MSG_DONTWAIT);
    s->len += received > 0 ? (size_t)received : 0;
    size_t at = 0;
    unsigned i = 0;
    for (; i < n && s->len - at >= PREFIX_LEN; i++) {
        const struct iovec *buffer = msgs[i].msg_hdr.msg_iov;
        size_t len = (size_t)s->bytes[at] << 8 | s->bytes[at + 1];
        if (s->len - at < PREFIX_LEN + len)
            break;
        msgs[i].msg_len = (unsigned)(len < buffer->iov_len ? len : buffer->iov_len);
        memcpy(buffer->iov_base, s->bytes + at + PREFIX_LEN, msgs[i].msg_len);
        at += PREFIX_LEN + len;
    }
    s->len -= at;
    memmove(s->bytes, s->bytes + at, s->len);
    return (int)i;
}
