/* The zone file format: the names that rollcalld currently serves, for use in another name server.
 *
 *     NAME, TAG.NAME               A, AAAA, SRV
 *     all.NAME, all.TAG.NAME       the same with the standby addresses, or a CNAME if there are none
 *     _NAME._tcp, _NAME._udp       SRV; also _NAME._TAG
 *     _PORT._tcp.NAME              SRV with the named port; also with _udp
 *
 * These names also have the instances that are not served:
 *
 *     peers.NAME, peers.TAG.NAME   A, AAAA, SRV
 *     _PORT._tcp.peers.NAME        SRV with the named port; also with _udp
 *     ID.NAME                      A, AAAA, SRV, TXT with public metadata (RFC 6763 section 6); also for a stated ID
 *
 * rollcalld treats '_' as '-' in these names, so the zone has both spellings. The precedence is all, peers, ID, tag.
 * A static address, CNAME, NS or DNAME record hides them all, and any other replaces its own type. A reverse zone has
 * none of these names.
 *
 * Instances are grouped by tag or named port. The groups are formed by sorting, so the output does not depend on the
 * order in which the server lists them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "cli/export/format.h"
#include "dns/name.h"
#include "dns/reverse.h"
#include "dns/srv_weights.h"

#define DEFAULT_NS    "localhost" /* a placeholder that needs no glue record */
#define SOA_REFRESH   60
#define SOA_RETRY     10
#define SOA_EXPIRE    86400
#define NAME_TEXT_MAX 253 /* Characters in a name without the final dot (RFC 1035 section 2.3.4). */
#define OWNER_MAX     (2 * FORMAT_TEXT_MAX + 32)

/* An instance in one name. Sorted by label, then by instance order. */
struct zone_member {
    char *label;          /* owned; NULL in the names of the service and of an instance */
    const char *original; /* the tag as registered, or NULL */
    const struct catalog_instance *instance;
    uint16_t port;
    unsigned records; /* enum listed_record flags */
};

/* The members of one name. */
struct zone_group {
    const struct catalog_service *service;
    const struct zone_member *members;
    size_t n;
};

/* ── records ── */

/* Returns false if static records hide the name, or replace its records of this type. */
static bool is_in_zone(const struct format_run *f, const char *owner, const char *type)
{
    return !static_records_hide(&f->statics, owner) && !static_records_have(&f->statics, owner, type);
}

static void finish_lines(struct format_run *f)
{
    if (f->spill != NULL)
        f->spill(f);
}

static int compare_strings(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* Writes the A or the AAAA records of the members that have the flag `required`, sorted and without duplicates. Sets
 * f->has_underscore if the owner of a written record contains '_'. */
static void write_addresses(struct format_run *f, const char *owner, struct zone_group g, bool is_v6, unsigned required)
{
    char(*addresses)[IP_ADDRESS_TEXT_MAX] = xcalloc(g.n, sizeof(*addresses));
    size_t n_addresses = 0;
    for (const struct zone_member *m = g.members; m < g.members + g.n; m++) {
        /* BIND rejects address records for a tag such as _mongodb._tcp. */
        bool is_srv_only = m->original != NULL && !tag_is_plain_name(m->original);
        if ((m->records & required) == 0 || is_srv_only)
            continue;
        char next[ADDRESS_TEXT_MAX];
        const char *address = is_v6 ? format_v6(m->instance->spec, next) : format_v4(m->instance->spec, next);
        if (address != NULL)
            strcpy(addresses[n_addresses++], address);
    }

    const char *type = is_v6 ? "AAAA" : "A";
    bool has_records = n_addresses > 0 && is_in_zone(f, owner, type);
    qsort(addresses, n_addresses, sizeof(*addresses), compare_strings);
    for (size_t i = 0; has_records && i < n_addresses; i++)
        if (i == 0 || strcmp(addresses[i], addresses[i - 1]) != 0)
            buf_printf(f->out, "%s\tIN\t%s\t%s\n", owner, type, addresses[i]);
    if (n_addresses > 0 && strchr(owner, '_') != NULL)
        f->has_underscore = true;
    free(addresses);
    finish_lines(f);
}

/* Returns "all." if the instance is served only after that prefix, because ID.SERVICE means something else. Otherwise
 * returns "". */
static const char *id_prefix_of(const struct catalog_instance *i)
{
    if (i->is_name_taken || label_is_reserved(i->spec->id))
        return LABEL_ALL ".";
    return "";
}

/* Writes an SRV RRset whose targets are the instances' own names. */
static void write_srv(struct format_run *f, const char *owner, struct zone_group g)
{
    char id[INSTANCE_ID_MAX + 1];
    struct srv_weights all = {0};
    if (!is_in_zone(f, owner, "SRV"))
        return;
    for (size_t i = 0; i < g.n; i++)
        srv_weights_add(&all, g.members[i].instance->srv_weight);
    for (const struct zone_member *m = g.members; m < g.members + g.n; m++) {
        const char *target = m->instance->target;
        const char *prefix = target == m->instance->stated_id ? "" : id_prefix_of(m->instance);
        if (m->instance->ordinal == 0)
            buf_printf(f->out, "%s\tIN\tSRV\t%u %u %u %s%s.%s\n", owner, m->instance->spec->priority,
                       srv_weights_scale(&all, m->instance->srv_weight), m->port, prefix, label_fold(target, id),
                       g.service->folded);
        finish_lines(f);
    }
}

/* Returns true if a relative name of this length is still a valid DNS name with the domain appended. */
static bool name_fits(const struct format_run *f, size_t owner_len)
{
    return owner_len + strlen(".") + strlen(f->options->domain) <= NAME_TEXT_MAX;
}

static void write_a_aaaa_srv(struct format_run *f, const char *owner, struct zone_group g)
{
    write_addresses(f, owner, g, false, LISTED_A);
    write_addresses(f, owner, g, true, LISTED_AAAA);
    write_srv(f, owner, g);
}

/* Returns true if a member has an address that the name's A and AAAA records omit. */
static bool has_standby(struct zone_group g)
{
    for (const struct zone_member *m = g.members; m < g.members + g.n; m++) {
        if (m->instance->spec->has_v4 && (m->records & LISTED_A) == 0)
            return true;
        if (m->instance->spec->has_v6 && (m->records & LISTED_AAAA) == 0)
            return true;
    }
    return false;
}

/* Writes all.PARENT, which has the addresses of all SRV targets, unless it would be empty or its name too long. */
static void write_all(struct format_run *f, const char *parent, struct zone_group g)
{
    char owner[OWNER_MAX];
    int len = snprintf(owner, sizeof(owner), LABEL_ALL ".%s", parent);
    if (g.n == 0 || !name_fits(f, (size_t)len))
        return;
    bool has_static = static_records_hide(&f->statics, parent) || static_records_have(&f->statics, parent, "") ||
                      static_records_have(&f->statics, owner, "");
    if (!has_standby(g) && !has_static) {
        if (is_in_zone(f, owner, "CNAME"))
            buf_printf(f->out, "%s\tIN\tCNAME\t%s\n", owner, parent);
        return;
    }
    write_addresses(f, owner, g, false, LISTED_SRV);
    write_addresses(f, owner, g, true, LISTED_SRV);
    write_srv(f, owner, g);
}

/* Writes the A, AAAA and SRV records of peers.PARENT, unless that name would be too long. */
static void write_peers(struct format_run *f, const char *parent, struct zone_group g)
{
    char owner[OWNER_MAX];
    int len = snprintf(owner, sizeof(owner), LABEL_PEERS ".%s", parent);
    if (name_fits(f, (size_t)len))
        write_a_aaaa_srv(f, owner, g);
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

/* Writes the metadata that the server publishes as a TXT record of "key=value" strings. */
static void write_txt(struct format_run *f, const char *owner, const struct instance_spec *spec)
{
    if (!is_in_zone(f, owner, "TXT"))
        return;
    buf_printf(f->out, "%s\tIN\tTXT", owner);
    size_t start = f->out->len;
    for (size_t i = 0; i < spec->n_meta; i++) {
        const struct meta *pair = &spec->more->meta[i];
        if (!meta_is_in_txt(pair, f->txt_meta))
            continue;
        buf_puts(f->out, "\t\"");
        write_characters(f->out, pair->key);
        buf_putc(f->out, '=');
        write_characters(f->out, pair->value);
        buf_putc(f->out, '"');
    }
    if (f->out->len == start) /* A TXT record needs at least one string. */
        buf_puts(f->out, "\t\"\"");
    buf_putc(f->out, '\n');
}

/* ── groups ── */

/* Orders members by label, and within a name by the position of their instance. */
static int compare_members(const void *a, const void *b)
{
    const struct zone_member *x = a, *y = b;
    int by_label = strcmp(x->label, y->label);
    if (by_label != 0)
        return by_label;
    return (x->instance > y->instance) - (x->instance < y->instance);
}

static struct zone_member member_of(const struct catalog_instance *i, unsigned records)
{
    return (struct zone_member){.instance = i, .port = i->spec->port, .records = records};
}

/* Writes the A, AAAA and SRV records of TAG.SERVICE (`owner`), and all.TAG.SERVICE. A reserved tag has only the second
 * name. Omits a name that is too long. */
static void write_tag(struct format_run *f, const char *owner, struct zone_group g)
{
    char name[OWNER_MAX];
    int len = snprintf(name, sizeof(name), "%s%s", label_is_reserved(owner) ? LABEL_ALL "." : "", owner);
    if (name_fits(f, (size_t)len))
        write_a_aaaa_srv(f, name, g);
    if (!label_is_reserved(owner))
        write_all(f, owner, g);
}

/* Writes the SRV records of _SERVICE._TAG, where `owner` is TAG.SERVICE. The tag must be one label, and no protocol. */
static void write_tag_alias(struct format_run *f, const char *owner, struct zone_group g)
{
    char name[OWNER_MAX], tag[OWNER_MAX];
    const char *service = strrchr(owner, '.') + 1;
    CSTR_COPY_N(tag, owner, (size_t)(service - owner) - 1);
    bool is_protocol = strcmp(tag, "tcp") == 0 || strcmp(tag, "udp") == 0;
    bool is_too_long = strlen(tag) >= DNS_LABEL_MAX; /* A service's name always has room for the '_'. */
    if (is_protocol || is_too_long || strchr(tag, '.') != NULL)
        return;
    int len = snprintf(name, sizeof(name), "_%.63s._%.63s", service, tag);
    if (name_fits(f, (size_t)len))
        write_srv(f, name, g);
}

/* Writes the SRV records of _PORT._tcp.peers.SERVICE, where `owner` is _PORT._tcp.SERVICE, and likewise for _udp. Omits
 * a name that is too long. */
static void write_port_peers(struct format_run *f, const char *owner, struct zone_group g)
{
    char name[OWNER_MAX];
    const char *service = strrchr(owner, '.');
    int len = snprintf(name, sizeof(name), "%.*s." LABEL_PEERS "%s", (int)(service - owner), owner, service);
    if (name_fits(f, (size_t)len))
        write_srv(f, name, g);
}

static const struct group_kind {
    void (*write)(struct format_run *f, const char *owner, struct zone_group g);
    bool is_port, is_peers;
} group_kinds[] = {
    {write_tag, .is_port = false},
    {write_tag_alias, .is_port = false},
    {write_srv, .is_port = true},
    {write_peers, .is_port = false, .is_peers = true},
    {write_port_peers, .is_port = true, .is_peers = true},
};

/* Stores a member in `out` for each of the instance's tags or named ports, as `kind` says, that has it in the zone.
 * Returns their number. */
static size_t collect_members(const struct format_run *f, const struct catalog_instance *i,
                              const struct group_kind *kind, struct zone_member *out)
{
    char label[LISTED_LABEL_SIZE];
    size_t n = 0;
    for (size_t name = LISTED_FIRST_TAG; name < listed_count(i->spec); name++) {
        const struct named_port *port = listed_port(i->spec, name);
        if ((port != NULL) != kind->is_port || (i->records[name] & CATALOG_PUBLISHED) == 0)
            continue;
        struct zone_member m = member_of(i, kind->is_peers ? CATALOG_ALL_RECORDS : format_records(f, i, name));
        if (m.records == 0 || !listed_label(i->spec, name, label))
            continue;
        if (port != NULL)
            m.port = port->number;
        else
            m.original = i->spec->more->tags[name - LISTED_FIRST_TAG];
        /* BIND rejects a zone in which the owner of an address record is not a host name. */
        if (tag_has_symbol(label))
            continue;
        m.label = xstrdup(label);
        out[n++] = m;
    }
    return n;
}

/* Writes the records of LABEL.SERVICE for a group that shares a tag or a named port. If the registered spelling of the
 * tag or service contains '_', which the normalized name has as '-', repeats them under that spelling. */
static void write_group(struct format_run *f, const struct group_kind *kind, struct zone_group g)
{
    const struct zone_member *first = g.members;
    char owner[OWNER_MAX];
    snprintf(owner, sizeof(owner), "%s.%s", first->label, g.service->folded);
    kind->write(f, owner, g);

    char alias[OWNER_MAX], label[FORMAT_TEXT_MAX], service[FORMAT_TEXT_MAX];
    format_lower(first->original != NULL ? first->original : first->label, label);
    format_lower(g.service->name, service);
    snprintf(alias, sizeof(alias), "%s.%s", label, service);
    if (strcmp(alias, owner) != 0)
        kind->write(f, alias, g);
}

/* Groups the service's instances by tag or by named port, as `kind` says, and writes the records of each group. Sorting
 * makes the members of a group adjacent. */
static void write_groups(struct format_run *f, const struct catalog_service *s, const struct group_kind *kind)
{
    size_t cap = 0;
    for (size_t i = 0; i < s->n; i++)
        cap += listed_count(s->instances[i].spec) - LISTED_FIRST_TAG;
    struct zone_member *members = xcalloc(cap, sizeof(*members));
    size_t n = 0;
    for (size_t i = 0; i < s->n; i++)
        n += collect_members(f, &s->instances[i], kind, members + n);
    qsort(members, n, sizeof(*members), compare_members);
    size_t first = 0;
    while (first < n) {
        size_t end = first + 1;
        while (end < n && strcmp(members[end].label, members[first].label) == 0)
            end++;
        write_group(f, kind, (struct zone_group){s, &members[first], end - first});
        first = end;
    }
    for (size_t i = 0; i < n; i++)
        free(members[i].label);
    free(members);
}

/* ── services ── */

/* Writes the records of NAME, all.NAME, _NAME._tcp, _NAME._udp and peers.NAME for one spelling of the service's
 * name. */
static void write_named(struct format_run *f, const struct catalog_service *s, const char *name)
{
    char owner[OWNER_MAX];
    struct zone_member *members = xcalloc(s->n, sizeof(*members));
    struct zone_group g = {s, members, 0};
    for (size_t i = 0; i < s->n; i++) {
        unsigned records = format_records(f, &s->instances[i], LISTED_SERVICE);
        if (records != 0)
            members[g.n++] = member_of(&s->instances[i], records);
    }

    write_a_aaaa_srv(f, name, g);
    write_all(f, name, g);
    snprintf(owner, sizeof(owner), "_%s._tcp", name);
    write_srv(f, owner, g);
    snprintf(owner, sizeof(owner), "_%s._udp", name);
    write_srv(f, owner, g);

    for (size_t i = 0; i < s->n; i++)
        members[i] = member_of(&s->instances[i], CATALOG_ALL_RECORDS);
    write_peers(f, name, (struct zone_group){s, members, s->n});
    free(members);
}

/* Writes the records of ID.SERVICE. */
static void write_instance(struct format_run *f, const struct catalog_service *s, const struct catalog_instance *i)
{
    char owner[OWNER_MAX], id[INSTANCE_ID_MAX + 1];
    const struct zone_member m = member_of(i, CATALOG_ALL_RECORDS);
    snprintf(owner, sizeof(owner), "%s%s.%s", id_prefix_of(i), label_fold(i->spec->id, id), s->folded);

    write_a_aaaa_srv(f, owner, (struct zone_group){s, &m, 1});
    if (i->ordinal == 0)
        write_txt(f, owner, i->spec);

    if (i->stated_id == NULL)
        return;
    snprintf(owner, sizeof(owner), "%s.%s", i->stated_id, s->folded);
    write_a_aaaa_srv(f, owner, (struct zone_group){s, &m, 1});
    if (i->ordinal == 0 && i->target == i->stated_id)
        write_txt(f, owner, i->spec);
}

/* Writes all records of a service: its own names (in both spellings if it contains '_'), those of its tags and named
 * ports, and those of its instances. */
static void service(struct format_run *f, const struct catalog_service *s)
{
    f->n_instances += s->n;
    if (reverse_is_zone(f->options->domain))
        return;

    char lower[FORMAT_TEXT_MAX];
    write_named(f, s, s->folded);
    if (strcmp(format_lower(s->name, lower), s->folded) != 0)
        write_named(f, s, lower);
    for (size_t k = 0; k < ARRAY_LEN(group_kinds); k++)
        write_groups(f, s, &group_kinds[k]);
    for (size_t i = 0; i < s->n; i++)
        write_instance(f, s, &s->instances[i]);
    finish_lines(f);
}

/* Writes the zone's header with the SOA, NS and static records. Leaves spaces for the serial number, and records their
 * offset in `f` so that it can be filled in later. */
static void begin(struct format_run *f)
{
    const struct format_options *o = f->options;
    buf_printf(f->out, "; Generated by rollcall export. Do not edit.\n$ORIGIN %s.\n$TTL %u\n", o->domain, o->ttl_s);
    buf_printf(f->out, "@\tIN\tSOA\t%s. hostmaster (\n\t", o->n_ns > 0 ? o->ns[0] : DEFAULT_NS);
    f->has_serial = true;
    f->serial_offset = f->out->len;
    buf_printf(f->out, "%*s ; serial\n\t%u %u %u %u )\n", FORMAT_SERIAL_WIDTH, "", SOA_REFRESH, SOA_RETRY, SOA_EXPIRE,
               o->ttl_s);
    for (size_t i = 0; i < o->n_ns; i++)
        buf_printf(f->out, "@\tIN\tNS\t%s.\n", o->ns[i]);
    if (o->n_ns == 0)
        buf_puts(f->out, f->statics.apex_ns.len > 0 ? buf_cstr(&f->statics.apex_ns) : "@\tIN\tNS\t" DEFAULT_NS ".\n");
    buf_puts(f->out, buf_cstr(&f->statics.text));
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
