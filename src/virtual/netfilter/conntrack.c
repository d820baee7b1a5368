#include "config.h" /* _GNU_SOURCE */

#include "virtual/netfilter/conntrack.h"

#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "virtual/netfilter/program.h"

#define ABORT_BATCH 64 /* The kernel limits the size of a socket filter. */

/* Parses the next address field `key` and the next port field after it. Returns false if it fails. */
static bool parse_endpoint(const char *text, const char *key, const char *port_key, struct ip_endpoint *out)
{
    char address[IP_ADDRESS_TEXT_MAX];
    struct address parsed;
    const char *field = strstr(text, key);
    const char *port = field != NULL ? strstr(field, port_key) : NULL;
    if (port == NULL)
        return false;
    CSTR_COPY_UNTIL(address, field + strlen(key), " ");
    if (address_parse(address, &parsed, NULL) != 0)
        return false;
    *out = ip_endpoint_of(parsed.has_v6, parsed.has_v6 ? parsed.v6 : parsed.v4,
                          (uint16_t)number_at_start(port + strlen(port_key)));
    return true;
}

/* Parses a line such as "tcp 6 9 SYN_SENT src=A dst=VIRTUAL sport=1 dport=80 packets=1 src=TARGET dst=A sport=8080
 * dport=1 packets=0". Returns false unless the connection is pending, or open in at least one direction. */
static bool parse_connection(const char *line, struct tracked_connection *c)
{
    bool is_open = strstr(line, " ESTABLISHED ") != NULL || strstr(line, " FIN_WAIT ") != NULL ||
                   strstr(line, " CLOSE_WAIT ") != NULL;
    const char *reply = strstr(line, " dport=");
    if (reply == NULL || (!is_open && strstr(line, " SYN_SENT ") == NULL))
        return false;
    *c = (struct tracked_connection){.state = is_open ? TRACKED_OPEN : TRACKED_PENDING};
    if (!parse_endpoint(reply, " src=", " sport=", &c->at))
        return false;
    const char *packets = strstr(strstr(reply, " src="), " packets=");
    if (packets != NULL)
        c->n_received = number_at_start(packets + strlen(" packets="));
    return parse_endpoint(line, " src=", " sport=", &c->client) &&
           parse_endpoint(line, " dst=", " dport=", &c->virtual);
}

int netfilter_list(bool is_v6, bool is_pending, struct buf *out, struct err *e)
{
    const char *family = is_v6 ? "ipv6" : "ipv4";
    const char *filter = is_pending ? "--state=SYN_SENT" : "--dst-nat";
    const char *const argv[] = {"conntrack", "-L", "-f", family, "-p", "tcp", filter, NULL};
    struct buf none = {0}, listing = {0};
    int rc = netfilter_run(argv, &none, &listing, e);
    for (char *rest = (char *)(uintptr_t)buf_cstr(&listing); rc == 0 && rest != NULL;) {
        struct tracked_connection c;
        if (parse_connection(strsep(&rest, "\n"), &c))
            buf_append(out, &c, sizeof(c));
    }
    buf_fini(&listing);
    return rc;
}

void netfilter_forget(const struct tracked_connection *c)
{
    char virtual[IP_ADDRESS_TEXT_MAX], address[IP_ADDRESS_TEXT_MAX], port[sizeof("65535")];
    struct buf none = {0}, output = {0};
    ip_endpoint_address(&c->virtual, virtual);
    ip_endpoint_address(&c->at, address);
    snprintf(port, sizeof(port), "%u", c->at.port);
    const char *state = c->state == TRACKED_PENDING ? "--state=SYN_SENT" : NULL;
    const char *const argv[] = {"conntrack",        "-D", "-p",  "tcp", "--orig-dst", virtual, "--reply-src", address,
                                "--reply-port-src", port, state, NULL};
    (void)netfilter_run(argv, &none, &output, NULL); /* It fails if the connections have ended meanwhile. */
    buf_fini(&output);
}

/* Names each socket, because the peer of all is the virtual address. `n` must not be 0: ss would abort every socket. */
static int abort_batch(const struct tracked_connection *all, size_t n, struct err *e)
{
    char client[IP_ENDPOINT_TEXT_MAX], virtual[IP_ENDPOINT_TEXT_MAX];
    struct buf filter = {0}, none = {0}, output = {0};
    must(n > 0);
    for (size_t i = 0; i < n; i++)
        buf_printf(&filter, "%s( src %s and dst %s )", i > 0 ? " or " : "", ip_endpoint_text(&all[i].client, client),
                   ip_endpoint_text(&all[i].virtual, virtual));
    const char *const argv[] = {"ss", "--kill", "--tcp", "--numeric", buf_cstr(&filter), NULL};
    int rc = netfilter_run(argv, &none, &output, e);
    buf_fini(&filter);
    buf_fini(&output);
    return rc;
}

int netfilter_abort(const struct tracked_connection *all, size_t n, struct err *e)
{
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < n; at += ABORT_BATCH)
        rc = abort_batch(all + at, MIN(n - at, ABORT_BATCH), e);
    return rc;
}
