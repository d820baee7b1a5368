/* Formats the etcd key and value under which an instance is exported for other programs, such as SkyDNS.
 *
 *     skydns     /skydns/local/service/web/rollcall-a   {"host":"10.0.0.5","port":8080,
 *                                                        "priority":10,"weight":100,"ttl":30}
 *     endpoints  /services/web/rollcall-a               {"Op":0,"Addr":"10.0.0.5:8080","Metadata":null}
 *     plain      /svc/web/rollcall-a                    10.0.0.5:8080
 *
 * Each instance has one key with one address, preferably IPv4. Two keys would double its share of the traffic. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/json.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "control/sync/export.h"

#define LABEL_MAX  63 /* DNS label limit (RFC 1035 section 2.3.4), since CoreDNS derives a name from the key. */
#define ID_CUT_LEN 37 /* An ID that is too long for a label is cut to this length and followed by a hash. */

/* The SkyDNS defaults. rollcall's defaults (priority 0, weight 1) are mapped to these, so that exported instances get
 * the same share of traffic as those that other programs write. */
#define SKYDNS_PRIORITY 10
#define SKYDNS_WEIGHT   100

/* ── keys ── */

/* Writes the last component of a key, not NUL-terminated, and returns its length. It is EXPORT_MARKER and the folded
 * ID, which is cut and followed by a hash if it would not fit in a DNS label. */
static size_t write_label(const char *id, char *out)
{
    char folded[INSTANCE_ID_MAX + 1], label[LABEL_MAX + 1];
    size_t id_len = strlen(label_fold(id, folded));
    int len;
    if (strlen(EXPORT_MARKER) + id_len <= LABEL_MAX)
        len = snprintf(label, sizeof(label), EXPORT_MARKER "%.*s", (int)(LABEL_MAX - strlen(EXPORT_MARKER)), folded);
    else
        len = snprintf(label, sizeof(label), EXPORT_MARKER "%.*s-%016" PRIx64, ID_CUT_LEN, folded,
                       hash_bytes(folded, id_len, 0));
    memcpy(out, label, (size_t)len);
    return (size_t)len;
}

/* Returns true if the target exports the service. A key prefix covers all services, and a name only that service. */
static bool covers_service(const struct import_source *s, const struct service *service)
{
    char name[IMPORT_KEY_MAX], folded[IMPORT_KEY_MAX];
    if (!s->prefix_is_service)
        return true;
    cstr_from_bytes(name, s->prefix, s->prefix_len);
    return strcmp(label_fold(name, folded), service->folded) == 0;
}

size_t export_key(const struct import_source *s, const struct service *service, const char *id,
                  char out[EXPORT_KEY_MAX])
{
    if (!covers_service(s, service))
        return 0;
    size_t len = s->prefix_len;
    memcpy(out, s->prefix, len);
    if (!s->prefix_is_service) { /* Otherwise the prefix is the service name. */
        for (const char *at = service->name; *at != '\0'; at++) {
            char c = *at;
            if (s->form == IMPORT_SKYDNS) /* CoreDNS needs lower case. */
                c = ascii_to_lower(c);
            out[len++] = c;
        }
    }
    out[len++] = '/';
    return len + write_label(id, out + len);
}

/* ── values ── */

/* Appends "10.0.0.5:8080", "[2001:db8::5]:8080" or "db1.example.com:5432", or only the address if the port is 0. */
static void add_host_port(const struct instance_spec *spec, struct buf *out)
{
    char address[ADDRESS_TEXT_MAX];
    spec_target(spec, NULL, address);
    if (spec->port == 0)
        buf_puts(out, address);
    else if (strchr(address, ':') != NULL)
        buf_printf(out, "[%s]:%u", address, spec->port);
    else
        buf_printf(out, "%s:%u", address, spec->port);
}

/* Appends the JSON value of an endpoint of etcd's Go client. Metadata is always null, because Go decodes an object as a
 * map, and gRPC clients panic when they compare maps. */
static void add_endpoint(const struct instance_spec *spec, struct buf *out)
{
    buf_puts(out, "{\"Op\":0,\"Addr\":\"");
    add_host_port(spec, out);
    buf_puts(out, "\",\"Metadata\":null}");
}

/* Appends the JSON value of a SkyDNS record, with the priority and weight shifted and scaled to the SkyDNS defaults.
 * "ttl" is always written, because CoreDNS would otherwise use the key's lease ID as the TTL. */
static void add_skydns(const struct instance_spec *spec, uint16_t weight, unsigned priority, uint32_t ttl_s,
                       bool shows_text, struct buf *out)
{
    char address[ADDRESS_TEXT_MAX];
    const char *text = shows_text ? spec_meta(spec, EXPORT_META_TEXT) : NULL;
    struct json j = json_begin(out, false);
    json_open(&j, NULL, '{');
    json_text(&j, "host", spec_target(spec, NULL, address));
    if (spec->port != 0)
        json_uint(&j, "port", spec->port);
    json_uint(&j, "priority", MIN(priority + SKYDNS_PRIORITY, UINT16_MAX)); /* CoreDNS truncates it to 16 bits. */
    json_uint(&j, "weight", weight * SKYDNS_WEIGHT);
    json_uint(&j, "ttl", ttl_s);
    if (text != NULL)
        json_text(&j, "text", text);
    json_close(&j, '}');
}

void export_value(const struct import_source *s, const struct instance_spec *spec, uint16_t weight, unsigned priority,
                  uint32_t ttl_s, bool shows_text, struct buf *out)
{
    if (s->form == IMPORT_SKYDNS)
        add_skydns(spec, weight, priority, ttl_s, shows_text, out);
    else if (s->form == IMPORT_ENDPOINTS)
        add_endpoint(spec, out);
    else
        add_host_port(spec, out);
}
