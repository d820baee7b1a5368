/* Keys and values in the forms that others read.
 *
 *     skydns     /skydns/local/service/web/rollcall-a   {"host":"10.0.0.5","port":8080,
 *                                                        "priority":10,"weight":100,"ttl":30}
 *     endpoints  /services/web/rollcall-a               {"Op":0,"Addr":"10.0.0.5:8080","Metadata":null}
 *     plain      /svc/web/rollcall-a                    10.0.0.5:8080
 *
 * An instance is one key and one address, of IPv4 if it has one: two keys would get it twice its share of the
 * clients. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/json.h"
#include "etcdsync/export.h"

#define LABEL_MAX 63 /* RFC 1035 section 2.3.4: CoreDNS makes a name of the key */
#define LONG_KEPT 37 /* of an id that is too long behind IMPORT_OWN */

/* What SkyDNS takes for a priority and a weight that nobody gave. Ours are 0 and 1. So instances that are registered
 * here and those that others write get equal shares. */
#define SKYDNS_PRIORITY 10
#define SKYDNS_WEIGHT   100

/* ── keys ── */

static size_t write_label(const char *id, char *out)
{
    char folded[INSTANCE_ID_MAX + 1];
    size_t len = strlen(label_fold(id, folded)), own = strlen(IMPORT_OWN);
    memcpy(out, IMPORT_OWN, own);
    if (own + len <= LABEL_MAX) {
        memcpy(out + own, folded, len);
        return own + len;
    }
    char rest[18];
    (void)snprintf(rest, sizeof(rest), "-%016" PRIx64, hash_bytes(folded, len, 0));
    memcpy(out + own, folded, LONG_KEPT);
    memcpy(out + own + LONG_KEPT, rest, sizeof(rest) - 1);
    return own + LONG_KEPT + sizeof(rest) - 1;
}

static bool is_for(const struct import_source *s, const struct service *service)
{
    char name[IMPORT_KEY_MAX], folded[IMPORT_KEY_MAX];
    if (!s->is_name)
        return true;
    memcpy(name, s->from, s->from_len);
    name[s->from_len] = '\0';
    return strcmp(label_fold(name, folded), service->folded) == 0;
}

size_t export_key(const struct import_source *s, const struct service *service, const char *id,
                  char out[EXPORT_KEY_MAX])
{
    if (!is_for(s, service))
        return 0;
    size_t at = s->from_len;
    memcpy(out, s->from, at);
    for (const char *c = service->name; !s->is_name && *c != '\0'; c++)
        out[at++] = s->form == IMPORT_SKYDNS ? (char)tolower((unsigned char)*c) : *c; /* as CoreDNS asks */
    out[at++] = '/';
    return at + write_label(id, out + at);
}

/* ── values ── */

/* "10.0.0.5:8080", "[2001:db8::5]:8080", "db1.example.com:5432"; without a port the address alone. */
static void add_pair(const struct description *d, struct buf *out)
{
    char address[ADDRESS_TEXT_MAX];
    description_target(d, NULL, address);
    if (d->port == 0)
        buf_puts(out, address);
    else
        buf_printf(out, strchr(address, ':') != NULL ? "[%s]:%u" : "%s:%u", address, d->port);
}

/* Metadata stays null: Go clients get a map from an object there, and those of gRPC that compare it end with a
 * panic. */
static void add_endpoint(const struct description *d, struct buf *out)
{
    buf_puts(out, "{\"Op\":0,\"Addr\":\"");
    add_pair(d, out);
    buf_puts(out, "\",\"Metadata\":null}");
}

/* The ttl must be there: without it CoreDNS takes the number of the key's lease for one. */
static void add_skydns(const struct description *d, uint32_t ttl_s, struct buf *out)
{
    char address[ADDRESS_TEXT_MAX];
    const char *text = description_meta(d, "text");
    unsigned priority = d->priority + SKYDNS_PRIORITY; /* CoreDNS keeps 16 bits of it */
    struct json j = json_begin(out, false);
    json_open(&j, NULL, '{');
    json_text(&j, "host", description_target(d, NULL, address));
    if (d->port != 0)
        json_uint(&j, "port", d->port);
    json_uint(&j, "priority", priority < UINT16_MAX ? priority : UINT16_MAX);
    json_uint(&j, "weight", d->weight * SKYDNS_WEIGHT);
    json_uint(&j, "ttl", ttl_s);
    if (text != NULL)
        json_text(&j, "text", text);
    json_close(&j, '}');
}

void export_value(const struct import_source *s, const struct description *d, uint32_t ttl_s, struct buf *out)
{
    if (s->form == IMPORT_SKYDNS)
        add_skydns(d, ttl_s, out);
    else if (s->form == IMPORT_ENDPOINTS)
        add_endpoint(d, out);
    else
        add_pair(d, out);
}
