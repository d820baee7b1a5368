/* Builds a comparison key that shows whether a configuration reload must rebuild the snapshot of published DNS data.
 * The key serialises the addresses and TTLs of synthesised records, the minimum TTL, and the region and failover
 * options. Variable-length fields have a length prefix, so equal keys imply equal inputs. The key is not hashed,
 * because a collision would keep outdated records in service. */
#include <string.h>

#include "nameserver/publish/private.h"

static void put_u32(struct buf *out, uint32_t n)
{
    buf_append(out, &n, sizeof(n));
}

/* Appends the bytes with a length prefix. */
static void put_bytes(struct buf *out, const void *bytes, size_t len)
{
    put_u32(out, (uint32_t)len);
    if (len > 0)
        buf_append(out, bytes, len);
}

static void put_text(struct buf *out, const char *text)
{
    if (text == NULL)
        text = "";
    put_bytes(out, text, strlen(text));
}

static void put_regions(struct buf *out, const struct regions_options *o)
{
    put_u32(out, (uint32_t)o->n);
    put_text(out, o->local);
    put_u32(out, o->threshold);
    put_bytes(out, o->resolvers, o->n_resolvers * sizeof(o->resolvers[0]));
    for (size_t i = 0; i < o->n; i++) {
        const struct config_region *r = &o->regions[i];
        put_text(out, r->name);
        put_bytes(out, r->subnets, r->n_subnets * sizeof(r->subnets[0]));
        put_bytes(out, r->fallback, r->n_fallback * sizeof(r->fallback[0]));
    }
}

static void put_virtuals(struct buf *out, const struct publish_options *o)
{
    for (size_t i = 0; i < o->n_services; i++) {
        const struct config_service *s = &o->services[i];
        if (s->n_virtuals == 0)
            continue;
        put_bytes(out, s->virtuals, s->n_virtuals * sizeof(s->virtuals[0]));
        put_u32(out, s->policy.ttl_s);
    }
    put_u32(out, 0); /* Ends the list. */
}

void pub_reload_key_write(struct buf *out, const struct publish_options *o)
{
    put_u32(out, o->negative_ttl_s);
    put_u32(out, publish_ttl_floor_s(o));
    put_u32(out, o->ttl_s);
    put_bytes(out, o->ns_v4, o->n_ns_v4 * sizeof(o->ns_v4[0]));
    put_bytes(out, o->ns_v6, o->n_ns_v6 * sizeof(o->ns_v6[0]));
    put_text(out, o->answer.txt_meta);
    put_text(out, o->answer.version);
    put_text(out, o->answer.server_id);
    put_bytes(out, o->failover, sizeof(o->failover));
    put_u32(out, o->has_failover);
    put_u32(out, (uint32_t)o->n_clusters);
    for (size_t i = 0; i < o->n_clusters; i++)
        put_bytes(out, o->clusters[i].wire, o->clusters[i].len);
    put_bytes(out, o->own_subdomain.wire, o->own_subdomain.len);
    put_regions(out, &o->regions);
    put_virtuals(out, o);
}
