/* The zone file format: the names that rollcalld currently serves, for use in another name server.
 *
 *     NAME, TAG.NAME               A, AAAA, SRV
 *     all.NAME, all.TAG.NAME       CNAME, because the names above already have all addresses
 *     _NAME._tcp, _NAME._udp       SRV
 *     _PORT._tcp.NAME              SRV with the named port; also with _udp
 *
 * These names also have the instances that are not served:
 *
 *     peers.NAME, peers.TAG.NAME   A, AAAA, SRV
 *     _PORT._tcp.peers.NAME        SRV with the named port; also with _udp
 *     ID.NAME                      A, AAAA, SRV, TXT with the metadata (RFC 6763 section 6)
 *
 * rollcalld treats '_' as '-' in these names, so the zone has both spellings. The precedence is all, peers, ID, tag.
 *
 * Instances are grouped by tag or named port. The groups are formed by sorting, so the output does not depend on the
 * order in which the server lists them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "cli/export/format.h"
#include "dns/srv_weights.h"

#define SOA_REFRESH   60
#define SOA_RETRY     10
#define SOA_EXPIRE    86400
#define NAME_TEXT_MAX 253 /* Characters in a name without the final dot (RFC 1035 section 2.3.4). */
#define OWNER_MAX     (2 * FORMAT_TEXT_MAX + 32)

/* An instance's membership in a tag or named-port group. Sorted by group name, then by instance order. */
struct zone_member {
    char name[HOST_NAME_LEN_MAX + 1]; /* normalized group name: a tag, or "_port._tcp" */
    const char *original;             /* the tag as registered, or NULL for a port */
    const struct instance_spec *spec;
    size_t order;
    uint16_t port;
};

/* ── records ── */

static int compare_strings(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* Allocates an array. If that fails, marks the output as failed and returns NULL. */
static void *allocate(struct format_run *f, size_t n, size_t size)
{
    void *array = malloc(MAX(n, 1) * size);
    if (array == NULL)
        f->out->failed = true;
    return array;
}

/* Writes the A or the AAAA records of the instances, sorted and without duplicates. Sets f->has_underscore if the owner
 * of a written record contains '_'. */
static void write_addresses(struct format_run *f, const char *owner, const struct instance_spec *const *members,
                            size_t n, bool is_v6)
{
    char(*addresses)[ADDRESS_TEXT_MAX] = allocate(f, n, sizeof(*addresses));
    if (addresses == NULL)
        return;
    size_t n_addresses = 0;
    for (size_t i = 0; i < n; i++) {
        const char *address;
        if (is_v6)
            address = format_v6(members[i], addresses[n_addresses]);
        else
            address = format_v4(members[i], addresses[n_addresses]);
        if (address != NULL)
            n_addresses++;
    }
    qsort(addresses, n_addresses, sizeof(*addresses), compare_strings);
    for (size_t i = 0; i < n_addresses; i++)
        if (i == 0 || strcmp(addresses[i], addresses[i - 1]) != 0)
            buf_printf(f->out, "%s\tIN\t%s\t%s\n", owner, is_v6 ? "AAAA" : "A", addresses[i]);
    if (n_addresses > 0 && strchr(owner, '_') != NULL)
        f->has_underscore = true;
    free(addresses);
}

/* Returns "all." for a tag or ID that starts with a reserved label, such as "peers", because it is served only after
 * that prefix. Otherwise returns "". */
static const char *reserved_prefix_of(const char *tag_or_id)
{
    if (label_is_reserved(tag_or_id))
        return LABEL_ALL ".";
    return "";
}

/* Writes an SRV RRset whose targets are the instances' own names. The record for specs[i] has the port of ports[i] or,
 * if `ports` is NULL, the instance's main port. */
static void write_srv(struct format_run *f, const struct catalog_service *s, const char *owner,
                      const struct instance_spec *const *specs, const struct zone_member *ports, size_t n)
{
    char id[INSTANCE_ID_MAX + 1];
    struct srv_weights all = {0};
    for (size_t i = 0; i < n; i++)
        srv_weights_add(&all, specs[i]->weight);
    for (size_t i = 0; i < n; i++) {
        const struct instance_spec *spec = specs[i];
        uint16_t port = ports != NULL ? ports[i].port : spec->port;
        buf_printf(f->out, "%s\tIN\tSRV\t%u %u %u %s%s.%s\n", owner, spec->priority,
                   srv_weights_scale(&all, spec->weight), port, reserved_prefix_of(spec->id), label_fold(spec->id, id),
                   s->folded);
    }
}

/* Returns true if a relative name of this length is still a valid DNS name with the domain appended. */
static bool name_fits(const struct format_run *f, size_t owner_len)
{
    return owner_len + strlen(".") + strlen(f->options->domain) <= NAME_TEXT_MAX;
}

/* Writes all.OWNER as a CNAME for the owner, unless that name would be too long. */
static void write_all_alias(struct format_run *f, const char *owner)
{
    if (name_fits(f, strlen("all.") + strlen(owner)))
        buf_printf(f->out, "all.%s\tIN\tCNAME\t%s\n", owner, owner);
}

static void write_a_aaaa_srv(struct format_run *f, const struct catalog_service *s, const char *owner,
                             const struct instance_spec *const *members, size_t n)
{
    write_addresses(f, owner, members, n, false);
    write_addresses(f, owner, members, n, true);
    write_srv(f, s, owner, members, NULL, n);
}

/* Writes the A, AAAA and SRV records of peers.PARENT, unless that name would be too long. */
static void write_peers(struct format_run *f, const struct catalog_service *s, const char *parent,
                        const struct instance_spec *const *members, size_t n)
{
    char owner[OWNER_MAX];
    int len = snprintf(owner, sizeof(owner), LABEL_PEERS ".%s", parent);
    if (name_fits(f, (size_t)len))
        write_a_aaaa_srv(f, s, owner, members, n);
}

/* Escapes the contents of a quoted character-string, using \DDD for unprintable bytes (RFC 1035 section 5.1). */
static void write_characters(struct buf *out, const char *text)
{
    for (; *text != '\0'; text++) {
        unsigned char c = (unsigned char)*text;
        if (c == '"' || c == '\\')
            buf_printf(out, "\\%c", c);
        else if (c < ' ' || c > '~')
            buf_printf(out, "\\%03u", c);
        else
            buf_putc(out, (char)c);
    }
}

/* Writes the instance's metadata as a TXT record of "key=value" strings. Omits a pair that is too long for one
 * string. */
static void write_txt(struct format_run *f, const char *owner, const struct instance_spec *spec)
{
    buf_printf(f->out, "%s\tIN\tTXT", owner);
    size_t start = f->out->len;
    for (size_t i = 0; i < spec->n_meta; i++) {
        if (strlen(spec->more->meta[i].key) + 1 + strlen(spec->more->meta[i].value) > META_PAIR_MAX)
            continue;
        buf_puts(f->out, "\t\"");
        write_characters(f->out, spec->more->meta[i].key);
        buf_putc(f->out, '=');
        write_characters(f->out, spec->more->meta[i].value);
        buf_putc(f->out, '"');
    }
    if (f->out->len == start) /* A TXT record needs at least one string. */
        buf_puts(f->out, "\t\"\"");
    buf_putc(f->out, '\n');
}

/* ── groups ── */

/* Returns true if the instance belongs in the names that depend on health: it is served, or --all was given. */
static bool is_included(const struct format_run *f, const struct catalog_instance *i)
{
    return i->is_served || f->options->is_all;
}

/* Orders members by group name, and within a group by the position of their instance. */
static int compare_members(const void *a, const void *b)
{
    const struct zone_member *x = a, *y = b;
    int by_name = strcmp(x->name, y->name);
    if (by_name != 0)
        return by_name;
    return (x->order > y->order) - (x->order < y->order);
}

static int compare_id(const void *key, const void *item)
{
    const struct catalog_instance *i = item;
    char id[INSTANCE_ID_MAX + 1];
    return strcmp(key, label_fold(i->spec->id, id));
}

/* Returns true if the normalized label is the ID of one of the service's instances. */
static bool is_id(const struct catalog_service *s, const char *folded)
{
    return bsearch(folded, s->instances, s->n, sizeof(*s->instances), compare_id) != NULL;
}

static bool has_group(const struct zone_member *members, size_t n, const char *name)
{
    for (size_t i = 0; i < n; i++)
        if (strcmp(members[i].name, name) == 0)
            return true;
    return false;
}

/* Stores a member in `out` for each distinct tag of instance `at` that gets a name in the zone: it must be a valid host
 * name, and must not equal an instance ID. Returns their number. */
static size_t collect_tags(const struct catalog_service *s, size_t at, struct zone_member *out)
{
    const struct instance_spec *spec = s->instances[at].spec;
    size_t n = 0;
    for (size_t i = 0; i < spec->n_tags; i++) {
        const char *tag = spec->more->tags[i];
        /* BIND rejects a zone in which the owner of an address record is not a host name. */
        if (!tag_is_name(tag) || strpbrk(tag, TAG_SYMBOLS) != NULL)
            continue;
        struct zone_member member = {.original = tag, .spec = spec, .order = at};
        label_fold(tag, member.name);
        if (is_id(s, member.name)) /* An instance ID takes precedence. */
            continue;
        if (!has_group(out, n, member.name)) /* A repeated tag must not repeat the records. */
            out[n++] = member;
    }
    return n;
}

/* Stores a member in `out` for each named port of instance `at`. Returns their number. */
static size_t collect_ports(const struct catalog_service *s, size_t at, struct zone_member *out)
{
    const struct instance_spec *spec = s->instances[at].spec;
    for (size_t i = 0; i < spec->n_ports; i++) {
        const struct named_port *port = &spec->more->ports[i];
        out[i] = (struct zone_member){.spec = spec, .order = at, .port = port->number};
        snprintf(out[i].name, sizeof(out[i].name), "_%s.%s", port->name, port->is_udp ? "_udp" : "_tcp");
    }
    return spec->n_ports;
}

struct group_kind {
    size_t (*collect)(const struct catalog_service *s, size_t at, struct zone_member *out);
    void (*write)(struct format_run *f, const struct catalog_service *s, const char *owner, const struct zone_member *m,
                  const struct instance_spec *const *specs, size_t n);
    bool includes_unserved;
};

/* Writes the A, AAAA and SRV records of TAG.SERVICE (`owner`), and the CNAME all.TAG.SERVICE. For a reserved tag, the
 * records themselves go under the second name. Omits a name that is too long. */
static void write_tag(struct format_run *f, const struct catalog_service *s, const char *owner,
                      const struct zone_member *m, const struct instance_spec *const *specs, size_t n)
{
    char name[OWNER_MAX];
    int len = snprintf(name, sizeof(name), "%s%s", reserved_prefix_of(owner), owner);
    if (name_fits(f, (size_t)len))
        write_a_aaaa_srv(f, s, name, specs, n);
    if (!label_is_reserved(owner))
        write_all_alias(f, owner);
}

/* Writes the SRV records of a named port, whose numbers are in `m`. */
static void write_port(struct format_run *f, const struct catalog_service *s, const char *owner,
                       const struct zone_member *m, const struct instance_spec *const *specs, size_t n)
{
    write_srv(f, s, owner, specs, m, n);
}

/* Writes the records of peers.TAG.SERVICE, where `owner` is TAG.SERVICE. */
static void write_tag_peers(struct format_run *f, const struct catalog_service *s, const char *owner,
                            const struct zone_member *m, const struct instance_spec *const *specs, size_t n)
{
    write_peers(f, s, owner, specs, n);
}

/* Writes the SRV records of _PORT._tcp.peers.SERVICE, where `owner` is _PORT._tcp.SERVICE, and likewise for _udp. Omits
 * a name that is too long. */
static void write_port_peers(struct format_run *f, const struct catalog_service *s, const char *owner,
                             const struct zone_member *m, const struct instance_spec *const *specs, size_t n)
{
    char name[OWNER_MAX];
    const char *service = strrchr(owner, '.');
    int len = snprintf(name, sizeof(name), "%.*s." LABEL_PEERS "%s", (int)(service - owner), owner, service);
    if (name_fits(f, (size_t)len))
        write_srv(f, s, name, specs, m, n);
}

static const struct group_kind group_kinds[] = {
    {collect_tags, write_tag, .includes_unserved = false},
    {collect_ports, write_port, .includes_unserved = false},
    {collect_tags, write_tag_peers, .includes_unserved = true},
    {collect_ports, write_port_peers, .includes_unserved = true},
};

/* Writes the records of GROUP.SERVICE for the `n` instances in `m`, which share a tag or a named port. If the
 * registered spelling of the tag or service contains '_', which the normalized name has as '-', repeats them under that
 * spelling. */
static void write_group(struct format_run *f, const struct catalog_service *s, const struct group_kind *kind,
                        const struct zone_member *m, size_t n)
{
    const struct instance_spec **specs = allocate(f, n, sizeof(*specs));
    if (specs == NULL)
        return;
    for (size_t i = 0; i < n; i++)
        specs[i] = m[i].spec;
    char owner[OWNER_MAX];
    snprintf(owner, sizeof(owner), "%s.%s", m->name, s->folded);
    kind->write(f, s, owner, m, specs, n);

    char alias[OWNER_MAX], group[FORMAT_TEXT_MAX], service[FORMAT_TEXT_MAX];
    format_lower(m->original != NULL ? m->original : m->name, group);
    format_lower(s->name, service);
    snprintf(alias, sizeof(alias), "%s.%s", group, service);
    if (strcmp(alias, owner) != 0)
        kind->write(f, s, alias, m, specs, n);
    free(specs);
}

/* Groups the service's instances by tag or by named port, as `kind` says, and writes the records of each group. Sorting
 * makes the members of a group adjacent. */
static void write_groups(struct format_run *f, const struct catalog_service *s, const struct group_kind *kind)
{
    size_t cap = 0;
    for (size_t i = 0; i < s->n; i++)
        cap += s->instances[i].spec->n_tags + (size_t)s->instances[i].spec->n_ports;
    struct zone_member *members = allocate(f, cap, sizeof(*members));
    if (members == NULL)
        return;
    size_t n = 0;
    for (size_t i = 0; i < s->n; i++)
        if (kind->includes_unserved || is_included(f, &s->instances[i]))
            n += kind->collect(s, i, members + n);
    qsort(members, n, sizeof(*members), compare_members);
    size_t first = 0;
    while (first < n) {
        size_t end = first + 1;
        while (end < n && strcmp(members[end].name, members[first].name) == 0)
            end++;
        write_group(f, s, kind, &members[first], end - first);
        first = end;
    }
    free(members);
}

/* ── services ── */

/* Writes the records of NAME, all.NAME, _NAME._tcp, _NAME._udp and peers.NAME for one spelling of the service's name.
 * Only peers.NAME always has the instances that are not served. `specs` is scratch space for all instances. */
static void write_named(struct format_run *f, const struct catalog_service *s, const char *name,
                        const struct instance_spec **specs)
{
    char owner[OWNER_MAX];
    size_t n = 0;
    for (size_t i = 0; i < s->n; i++)
        if (is_included(f, &s->instances[i]))
            specs[n++] = s->instances[i].spec;
    write_a_aaaa_srv(f, s, name, specs, n);
    if (n > 0)
        write_all_alias(f, name);
    snprintf(owner, sizeof(owner), "_%s._tcp", name);
    write_srv(f, s, owner, specs, NULL, n);
    snprintf(owner, sizeof(owner), "_%s._udp", name);
    write_srv(f, s, owner, specs, NULL, n);
    for (size_t i = 0; i < s->n; i++)
        specs[i] = s->instances[i].spec;
    write_peers(f, s, name, specs, s->n);
}

/* Writes the A, AAAA, SRV and TXT records of ID.SERVICE, and counts the instance. */
static void write_instance(struct format_run *f, const struct catalog_service *s, const struct instance_spec *spec)
{
    char owner[OWNER_MAX], id[INSTANCE_ID_MAX + 1];
    snprintf(owner, sizeof(owner), "%s%s.%s", reserved_prefix_of(spec->id), label_fold(spec->id, id), s->folded);
    f->n_instances++;
    write_a_aaaa_srv(f, s, owner, &spec, 1);
    write_txt(f, owner, spec);
}

/* Writes all records of a service: its own names (in both spellings if it contains '_'), those of its tags and named
 * ports, and those of its instances. */
static void service(struct format_run *f, const struct catalog_service *s)
{
    const struct instance_spec **specs = allocate(f, s->n, sizeof(*specs));
    char lower[FORMAT_TEXT_MAX];
    if (specs == NULL)
        return;
    write_named(f, s, s->folded, specs);
    if (strcmp(format_lower(s->name, lower), s->folded) != 0)
        write_named(f, s, lower, specs);
    for (size_t k = 0; k < sizeof(group_kinds) / sizeof(group_kinds[0]); k++)
        write_groups(f, s, &group_kinds[k]);
    for (size_t i = 0; i < s->n; i++)
        write_instance(f, s, s->instances[i].spec);
    free(specs);
}

/* Writes the zone's header with the SOA and NS records. Leaves spaces for the serial number, and records their offset
 * in `f` so that it can be filled in later. */
static void begin(struct format_run *f)
{
    const struct format_options *o = f->options;
    buf_printf(f->out, "; Generated by rollcall export. Do not edit.\n$ORIGIN %s.\n$TTL %u\n", o->domain, o->ttl_s);
    buf_printf(f->out, "@\tIN\tSOA\t%s. hostmaster (\n\t", o->ns);
    f->has_serial = true;
    f->serial_offset = f->out->len;
    buf_printf(f->out, "%*s ; serial\n\t%u %u %u %u )\n", FORMAT_SERIAL_WIDTH, "", SOA_REFRESH, SOA_RETRY, SOA_EXPIRE,
               o->ttl_s);
    buf_printf(f->out, "@\tIN\tNS\t%s.\n", o->ns);
}

static void end(struct format_run *f)
{
    if (f->has_underscore)
        format_warn(f, "the zone has address records whose names contain '_'; BIND loads it only with \"check-names "
                       "primary ignore\"");
}

const struct format format_zone = {
    .name = "zone",
    .takes = FORMAT_TAKES_DOMAIN | FORMAT_TAKES_ZONE,
    .needs_unserved = true,
    .begin = begin,
    .service = service,
    .end = end,
};
