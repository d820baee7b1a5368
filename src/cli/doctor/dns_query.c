/* A resolver library would look at the host's configuration, which is what is in doubt; this asks just the server it is
 * told.
 *
 * What can go wrong: nobody listens (the kernel says so at once), a packet is lost (asked again), a firewall is silent.
 */
#include "cli/doctor/dns_query.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "cli/client.h"
#include "dns/name.h"
#include "dns/wire.h"

#define AGAIN_MS       1000
#define OPTION_PADDING 12 /* RFC 7830 */
#define FRAME_LEN      2  /* before a message over TCP: its length */
#define TYPE_MAX       16
#define VALUE_MAX      64

struct packet {
    uint8_t bytes[FRAME_LEN + DNS_UDP_MAX];
    size_t len;
};

static int write_question(const struct dns_query *q, uint16_t id, struct packet *out, struct err *e)
{
    struct dns_name name;
    int rc = dns_name_parse(q->name, &name, e);
    if (rc != 0)
        return rc;
    size_t bare = DNS_HEADER_LEN + name.len + 4U + DNS_OPT_LEN;
    size_t padding = q->size > bare + 4 && q->size <= DNS_UDP_MAX ? q->size - bare - 4 : 0;
    size_t len = padding > 0 ? q->size : bare;
    struct wire_writer w = wire_writer(out->bytes, sizeof(out->bytes));
    memset(out->bytes, 0, sizeof(out->bytes));
    wire_write_u16(&w, (uint16_t)len);
    const uint16_t header[] = {id, DNS_RD, 1, 0, 0, 1};
    for (size_t i = 0; i < 6; i++)
        wire_write_u16(&w, header[i]);
    wire_write(&w, name.wire, name.len);
    wire_write_u16(&w, q->type);
    wire_write_u16(&w, q->class);
    wire_write_u8(&w, 0);
    wire_write_u16(&w, DNS_OPT);
    wire_write_u16(&w, DNS_UDP_MAX);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, (uint16_t)(padding > 0 ? padding + 4 : 0));
    if (padding > 0) {
        wire_write_u16(&w, OPTION_PADDING);
        wire_write_u16(&w, (uint16_t)padding);
    }
    out->len = FRAME_LEN + len;
    return 0;
}

static int open_udp(const struct dns_query *q, struct err *e)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    struct addrinfo *to;
    int failure = getaddrinfo(q->address, q->port, &hints, &to);
    if (failure != 0)
        return err_set(e, ERR_BADARG, "%s", gai_strerror(failure));
    int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, to->ai_addr, to->ai_addrlen) != 0) {
        (void)err_set(e, ERR_IO, "%s", strerror(errno));
        if (fd >= 0)
            close(fd);
        fd = ERR_IO;
    }
    freeaddrinfo(to);
    return fd;
}

/* 0: there is something to read. */
static int wait_until_readable(int fd, uint64_t until_ms, struct err *e)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    for (;;) {
        uint64_t now = clock_mono_ms();
        int n = poll(&p, 1, now < until_ms ? (int)(until_ms - now) : 0);
        if (n > 0)
            return 0;
        if (n == 0)
            return err_set(e, ERR_MORE, "no answer");
        if (errno != EINTR)
            return err_set(e, ERR_IO, "%s", strerror(errno));
    }
}

/* One answer of `cap` bytes at most, over UDP the next datagram. Its length. */
static int receive(int fd, uint8_t *to, size_t cap, uint64_t until_ms, struct err *e)
{
    int rc;
    while ((rc = wait_until_readable(fd, until_ms, e)) == 0) {
        ssize_t n = recv(fd, to, cap, 0);
        if (n > 0)
            return (int)n;
        if (n == 0)
            return err_set(e, ERR_IO, "the connection was closed");
        if (errno != EAGAIN && errno != EINTR)
            return err_set(e, ERR_IO, "%s", strerror(errno));
    }
    return rc;
}

static bool is_answer(const uint8_t *packet, int len, uint16_t id)
{
    return len >= DNS_HEADER_LEN && wire_get16(packet) == id && (wire_get16(packet + 2) & DNS_QR) != 0;
}

static int ask_udp(const struct dns_query *q, const struct packet *question, uint8_t answer[DNS_TCP_MAX], struct err *e)
{
    uint64_t now = clock_mono_ms(), end = now + q->timeout_ms, again = now;
    int fd = open_udp(q, e), rc = fd < 0 ? fd : 0;
    while (rc == 0) {
        now = clock_mono_ms();
        if (now >= again) {
            again = now + AGAIN_MS;
            if (send(fd, question->bytes + FRAME_LEN, question->len - FRAME_LEN, 0) < 0)
                rc = err_set(e, ERR_IO, "%s", strerror(errno));
            continue;
        }
        int n = receive(fd, answer, DNS_TCP_MAX, again < end ? again : end, e);
        if (is_answer(answer, n, wire_get16(question->bytes + FRAME_LEN)))
            rc = n;
        else if (n < 0 && (n != ERR_MORE || clock_mono_ms() >= end))
            rc = n;
    }
    if (fd >= 0)
        close(fd);
    return rc;
}

static int ask_tcp(const struct dns_query *q, const struct packet *question, uint8_t answer[DNS_TCP_MAX], struct err *e)
{
    uint64_t end = clock_mono_ms() + q->timeout_ms;
    int fd = client_connect(q->address, q->port, q->timeout_ms, e);
    if (fd < 0)
        return fd;
    int rc = 0, n = 0;
    size_t wanted = FRAME_LEN, have = 0;
    uint8_t head[FRAME_LEN];
    if (send(fd, question->bytes, question->len, MSG_NOSIGNAL) != (ssize_t)question->len)
        rc = err_set(e, ERR_IO, "%s", strerror(errno));
    for (; rc == 0 && have < wanted; have += (size_t)n) { /* first the two bytes of the length, then the message */
        n = receive(fd, have < FRAME_LEN ? head + have : answer + have - FRAME_LEN, wanted - have, end, e);
        if (n < 0)
            rc = n;
        else if (wanted == FRAME_LEN && have + (size_t)n == FRAME_LEN)
            wanted += wire_get16(head);
    }
    close(fd);
    return rc < 0 ? rc : (int)(have - FRAME_LEN);
}

int dns_query(const struct dns_query *q, struct dns_response *out, struct err *e)
{
    struct packet question;
    struct err why = {.code = 0};
    int rc = write_question(q, (uint16_t)clock_mono_ms(), &question, e);
    if (rc != 0)
        return rc;
    uint8_t *answer = malloc(DNS_TCP_MAX);
    if (answer == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_meaning(ERR_NOMEM));
    int n = (q->is_tcp ? ask_tcp : ask_udp)(q, &question, answer, &why);
    buf_init(&out->text, 0);
    buf_init(&out->reason, 0);
    if (n >= 0) {
        out->len = (size_t)n;
        rc = message_text(answer, (size_t)n, &out->text, &out->reason, out->status);
        (void)err_set(&why, rc, "its answer is no DNS message");
    }
    free(answer);
    rc = n < 0 ? n : rc;
    if (rc == 0)
        return 0;
    dns_response_fini(out);
    return err_set(e, rc, "%s", why.text);
}

void dns_response_fini(struct dns_response *r)
{
    buf_fini(&r->text);
    buf_fini(&r->reason);
}

/* "web.service.local. 5 IN A 10.0.0.5": the type and the word behind it. */
static bool read_record(const char *line, char type[TYPE_MAX], char value[VALUE_MAX])
{
    return sscanf(line, "%*s %*u IN %15s %63s", type, value) == 2;
}

static const char *next_line(const char *at)
{
    at += strcspn(at, "\n");
    return at + (*at == '\n');
}

bool dns_response_has(struct dns_response *r, const char *type)
{
    char found[TYPE_MAX], value[VALUE_MAX];
    const char *at = strstr(buf_cstr(&r->text), ";; ANSWER SECTION:");
    while (at != NULL && read_record(at = next_line(at), found, value))
        if (strcmp(found, type) == 0)
            return true;
    return false;
}

void dns_response_addresses(struct dns_response *r, struct buf *out)
{
    char type[TYPE_MAX], value[VALUE_MAX];
    for (const char *at = buf_cstr(&r->text); *at != '\0'; at = next_line(at))
        if (read_record(at, type, value) && (strcmp(type, "A") == 0 || strcmp(type, "AAAA") == 0))
            buf_printf(out, "%s\n", value);
}
