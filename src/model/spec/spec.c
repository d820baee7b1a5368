/* Builds an instance spec from untrusted text: validates the fixed part, allocates one block, and fills in the optional
 * attributes while validating them. The block is immutable afterwards and shared by reference. */
#include "model/spec/spec.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/host_port.h"
#include "base/text/number.h"
#include "base/xalloc.h"

/* The mandatory fields of a spec. They are parsed first, because the length of the ID affects the allocation size. */
struct spec_head {
    struct address address;
    char host[HOST_NAME_LEN_MAX + 1]; /* The storage of address.host, if that had a final dot. */
    uint32_t present;                 /* Bit mask of the optional single-valued attributes that are set. */
    size_t value_bytes;               /* Total size of those attributes' strings. */
    union {
        struct instance_spec d;
        char storage[sizeof(struct instance_spec) + INSTANCE_ID_MAX + 1]; /* Includes space for the longest ID. */
    } fixed;
};

/* Write positions in a spec block under construction. `at` is the next free byte of the string area. */
struct spec_builder {
    const struct spec_input *in;
    struct instance_spec *d;
    const char **tags;
    struct meta *meta;
    struct named_port *ports;
    struct check_spec *checks;
    struct region_address *region_addresses;
    struct spec_extra *extra; /* NULL if the input sets none of these attributes. */
    char *at, *end;
};

/* ── small parsers ── */

/* Accepts only decimal digits: at most five for a 16-bit range, otherwise ten. `what` names the value in the error. */
static int parse_number(const char *text, const char *what, uint32_t min, uint32_t max, uint32_t *out, struct err *e)
{
    size_t max_digits = max > UINT16_MAX ? 10 : 5;
    uint64_t n;
    if (strlen(text) > max_digits || !number_parse(text, min, max, &n))
        return err_set(e, ERR_BADARG, "invalid %s \"%.32s\": expected a number from %u to %u", what, text, min, max);
    *out = (uint32_t)n;
    return 0;
}

static int parse_port_number(const char *text, const char *what, uint32_t min, uint16_t *out, struct err *e)
{
    char buffer[PORT_TEXT_SIZE];
    const char *number = port_without_protocol(text, buffer);
    if (strchr(number, '/') != NULL)
        return err_set(e, ERR_BADARG, "invalid %s \"%.32s\": expected a number, number/tcp or number/udp", what, text);
    uint32_t n = 0;
    int rc = parse_number(number, what, min, UINT16_MAX, &n, e);
    *out = (uint16_t)n;
    return rc;
}

char *decimal_put(char *out, uint16_t n)
{
    char digits[5];
    size_t len = 0;
    do {
        digits[len++] = (char)('0' + n % 10);
        n /= 10;
    } while (n > 0);
    while (len > 0)
        *out++ = digits[--len];
    return out;
}

/* Writes the four numbers of an IPv4 address without a NUL, and returns the end. */
static char *put_v4(char *out, const uint8_t v4[4], char separator)
{
    for (int i = 0; i < 4; i++) {
        if (i > 0)
            *out++ = separator;
        out = decimal_put(out, v4[i]);
    }
    return out;
}

/* Derives an ID such as "db1-example-com-5432". A long host name is truncated, and its hash is appended. */
static void host_id(const char *host, uint16_t port, char *out)
{
    size_t len = strlen(host);
    if (len + sizeof("-65535") <= INSTANCE_ID_MAX + 1)
        snprintf(out, INSTANCE_ID_MAX + 1, "%s-%u", host, port);
    else
        snprintf(out, INSTANCE_ID_MAX + 1, "%.47s-%08x-%u", host, (unsigned)hash_bytes(host, len, 0), port);
    for (; *out != '\0'; out++)
        if (*out == '.' || *out == '_')
            *out = '-';
}

/* Generates the default ID by joining the address and port with hyphens. IPv6 is written as eight groups. */
static void default_id(struct spec_head *h)
{
    const struct instance_spec *d = &h->fixed.d;
    const uint8_t *v6 = h->address.v6;
    char *out = h->fixed.d.id;
    if (d->has_host) {
        host_id(h->address.host, d->port, out);
        return;
    }
    if (d->has_v4) {
        char *end = put_v4(out, d->v4, '-');
        *end++ = '-';
        *decimal_put(end, d->port) = '\0';
        return;
    }

    unsigned g[8];
    for (int i = 0; i < 8; i++)
        g[i] = (unsigned)v6[2 * i] << 8 | v6[2 * i + 1];
    int n = snprintf(out, INSTANCE_ID_MAX + 1, "%x-%x-%x-%x-%x-%x-%x-%x-%u", g[0], g[1], g[2], g[3], g[4], g[5], g[6],
                     g[7], d->port);
    must(n > 0 && n <= INSTANCE_ID_MAX);
}

void spec_default_id(const char *address, uint16_t port, char out[INSTANCE_ID_MAX + 1])
{
    struct instance_spec *d;
    char text[sizeof("65535")];
    *decimal_put(text, port) = '\0';
    out[0] = '\0';
    if (spec_new(&(struct spec_input){.address = address, .port = text}, &(struct spec_limits){0}, &d, NULL) != 0)
        return;
    strcpy(out, d->id);
    spec_unref(d);
}

/* Validates the ID and stores it with '-' for '_'. If `id` is NULL, it generates one. */
static int parse_id(struct spec_head *h, const char *id, struct err *e)
{
    if (id == NULL) {
        default_id(h);
        return 0;
    }
    int rc = instance_id_check(id, e);
    if (rc != 0)
        return rc;
    size_t size = strlen(id) + 1;
    memcpy(h->fixed.d.id, id, size);
    for (size_t i = 0; i < size; i++)
        if (id[i] == '_')
            h->fixed.d.id[i] = '-';
    return 0;
}

/* Returns whether the attribute is the author, with the value "admin". Most instances have this author, so it is a flag
 * of the spec and needs no string. */
static bool is_admin_author(enum attribute_id id, const char *text)
{
    return id == ATTRIBUTE_AUTHOR && strcmp(text, AUTHOR_ADMIN) == 0;
}

/* Parses the numbers that every instance has, and sets is_by_admin. Of the other single values, it records only which
 * are set and their size, for fill_extra. */
static int parse_values(struct spec_head *h, const struct spec_input *in, struct err *e)
{
    int rc = parse_port_number(in->port, "port", 0, &h->fixed.d.port, e);
    ATTRIBUTE_FOREACH (id) {
        const struct attribute *a = &attribute_table[id];
        char seconds[DURATION_TEXT_MAX];
        const char *text = attribute_input(in, id);
        if (text != NULL)
            text = attribute_in_seconds(a, text, seconds);
        if (a->member != 0) { /* the offset of the number in struct instance_spec */
            uint32_t n = a->fallback;
            if (rc == 0 && text != NULL)
                rc = parse_number(text, a->keyword, a->min, a->max, &n, e);
            *(uint16_t *)(void *)(h->fixed.storage + a->member) = (uint16_t)n;
        } else if (text != NULL && is_admin_author(id, text)) {
            h->fixed.d.is_by_admin = true;
        } else if (text != NULL) {
            h->present |= 1U << id;
            h->value_bytes += strlen(text) + 1;
        }
    }
    return rc;
}

/* Returns an absolute host name without its final dot, in `buffer`. Returns any other text unchanged. */
static const char *without_final_dot(const char *text, char buffer[HOST_NAME_LEN_MAX + 1])
{
    size_t len = strlen(text);
    if (len == 0 || len > HOST_NAME_LEN_MAX + 1 || text[len - 1] != '.')
        return text;
    memcpy(buffer, text, len - 1);
    buffer[len - 1] = '\0';
    if (!host_name_is_valid(buffer))
        return text;
    return buffer;
}

/* Initializes `h` with the fixed part of a spec: the address, the numbers and the ID. Returns 0 or ERR_BADARG. */
static int parse_head(struct spec_head *h, const struct spec_input *in, struct err *e)
{
    *h = (struct spec_head){.fixed.d = {.refs = 1, .lease_ms = in->lease_ms}};
    int rc = address_parse(without_final_dot(in->address, h->host), &h->address, e);
    if (rc != 0)
        return rc;
    struct instance_spec *d = &h->fixed.d;
    d->has_v4 = h->address.has_v4;
    d->has_v6 = h->address.has_v6;
    d->has_host = h->address.host != NULL;
    memcpy(d->v4, h->address.v4, sizeof(d->v4));
    rc = parse_values(h, in, e);
    if (rc != 0)
        return rc;
    return parse_id(h, in->id, e);
}

/* ── optional attributes ── */

/* Copies a string to the string area of the spec under construction, and returns the copy. */
static char *copy_string(struct spec_builder *f, const char *text)
{
    size_t size = strlen(text) + 1;
    must((size_t)(f->end - f->at) >= size);
    char *out = memcpy(f->at, text, size);
    f->at += size;
    return out;
}

/* Returns whether `s` has no ASCII control characters. Non-ASCII bytes are accepted, since they may be UTF-8. */
static bool is_printable(const char *s)
{
    for (; *s != '\0'; s++)
        if ((unsigned char)*s < ' ' || *s == 0x7f)
            return false;
    return true;
}

static int fill_tags(struct spec_builder *f, struct err *e)
{
    const char *start = f->at;
    for (size_t i = 0; i < f->in->n_tags; i++) {
        const char *tag = f->in->tags[i];
        if (strlen(tag) > TAG_MAX || !is_printable(tag))
            return err_set(e, ERR_BADARG, "invalid tag \"%.64s\": expected up to %d printable bytes", tag, TAG_MAX);
        f->tags[f->d->n_tags++] = copy_string(f, tag);
        if (f->at - start > TAGS_BYTES_MAX)
            return err_set(e, ERR_LIMIT, "the tags exceed the limit of %d bytes in total", TAGS_BYTES_MAX);
    }
    return 0;
}

/* Validates the input's comma-separated check tags, and appends them to the spec's registered tags. */
static int fill_check_tags(struct spec_builder *f, struct err *e)
{
    if (f->in->check_tags == NULL || f->in->check_tags[0] == '\0')
        return 0;
    if (strlen(f->in->check_tags) >= CHECK_TAGS_SIZE)
        return err_set(e, ERR_BADARG, "invalid check tags: more than %d bytes", CHECK_TAGS_SIZE - 1);
    char *rest = copy_string(f, f->in->check_tags);
    while (rest != NULL) {
        const char *tag = strsep(&rest, ",");
        if (!tag_is_name(tag) || f->d->n_check_tags == UINT8_MAX)
            return err_set(e, ERR_BADARG, "invalid check tag \"%.64s\": expected a DNS name", tag);
        f->tags[f->d->n_tags++] = tag;
        f->d->n_check_tags++;
    }
    return 0;
}

/* RFC 6763 section 6.4: a key is printable ASCII without '='. */
static bool is_meta_key(const char *key)
{
    if (*key == '\0')
        return false;
    for (; *key != '\0'; key++)
        if (*key < ' ' || *key > '~' || *key == '=')
            return false;
    return true;
}

static int fill_meta(struct spec_builder *f, struct err *e)
{
    for (size_t i = 0; i < f->in->n_meta; i++) {
        const struct meta *m = &f->in->meta[i];
        if (!is_meta_key(m->key))
            return err_set(e, ERR_BADARG, "invalid metadata key \"%.64s\": expected printable ASCII without '='",
                           m->key);
        if (strlen(m->key) > META_KEY_MAX || strlen(m->value) > META_VALUE_MAX)
            return err_set(e, ERR_LIMIT, "metadata \"%.64s\": the limit is %d bytes for a key and %d for a value",
                           m->key, META_KEY_MAX, META_VALUE_MAX);
        for (size_t j = 0; j < i; j++)
            if (strcmp(f->meta[j].key, m->key) == 0)
                return err_set(e, ERR_BADARG, "metadata key \"%.64s\" is given twice", m->key);
        f->meta[i].key = copy_string(f, m->key);
        f->meta[i].value = copy_string(f, m->value);
        f->d->n_meta++;
    }
    return 0;
}

/* Converts a port name to lower case. Returns false unless it is 1 to 15 letters, digits and single inner hyphens, with
 * at least one letter (RFC 6335 section 5.1). */
static bool fold_port_name(const char *in, char out[PORT_NAME_MAX + 1])
{
    size_t len = strnlen(in, PORT_NAME_MAX + 1);
    if (len > PORT_NAME_MAX || !tag_is_label(in))
        return false;
    if (strchr(in, '_') != NULL || strstr(in, "--") != NULL)
        return false;
    label_fold(in, out);
    bool has_letter = strspn(out, "0123456789-") < len;
    return has_letter;
}

bool port_name_is_valid(const char *name)
{
    char folded[PORT_NAME_MAX + 1];
    return fold_port_name(name, folded);
}

/* Validates a named port. Writes its lower-case name to `name`, and its number and protocol to `out`. */
static int parse_port(const struct port_input *in, char name[PORT_NAME_MAX + 1], struct named_port *out, struct err *e)
{
    if (!fold_port_name(in->name, name))
        return err_set(e, ERR_BADARG,
                       "invalid port name \"%.32s\": expected 1 to %d letters, digits and single inner hyphens, with "
                       "at least one letter",
                       in->name, PORT_NAME_MAX);
    out->is_udp = port_is_udp(in->number);
    return parse_port_number(in->number, "named port", 1, &out->number, e);
}

static int fill_ports(struct spec_builder *f, struct err *e)
{
    for (size_t i = 0; i < f->in->n_ports; i++) {
        char name[PORT_NAME_MAX + 1];
        struct named_port *p = &f->ports[i];
        int rc = parse_port(&f->in->ports[i], name, p, e);
        if (rc != 0)
            return rc;
        for (size_t j = 0; j < i; j++)
            if (f->ports[j].is_udp == p->is_udp && strcmp(f->ports[j].name, name) == 0)
                return err_set(e, ERR_BADARG, "port name \"%s\" is given twice for %s", name,
                               p->is_udp ? "udp" : "tcp");
        p->name = copy_string(f, name);
        f->d->n_ports++;
    }
    return 0;
}

/* Returns whether check `i` has the text of an earlier one, and no CheckID that distinguishes them. Redacted checks may
 * have differed in their secrets. */
static bool is_duplicate_check(const struct spec_builder *f, size_t i)
{
    char id[CHECK_ID_SIZE];
    if (f->checks[i].is_redacted)
        return false;
    for (size_t j = 0; j < i; j++)
        if (strcmp(f->checks[j].text, f->checks[i].text) == 0)
            return spec_check_id(f->d, i, id) == NULL;
    return false;
}

static int fill_checks(struct spec_builder *f, struct err *e)
{
    char label[CHECK_LABEL_MAX];
    size_t total_len = 0;
    for (size_t i = 0; i < f->in->n_checks; i++) {
        size_t size = check_strings_size(f->in->checks[i]);
        must((size_t)(f->end - f->at) >= size);
        int rc = check_spec_parse(f->in->checks[i], f->at, &f->checks[i], e);
        if (rc != 0)
            return rc;
        total_len += strlen(f->checks[i].text);
        if (total_len > CHECKS_TEXT_MAX)
            return err_set(e, ERR_LIMIT, "the checks have more than %d bytes in total", CHECKS_TEXT_MAX);
        f->at += size;
        if (is_duplicate_check(f, i))
            return err_set(e, ERR_BADARG, "check \"%.128s\" is given twice", check_label(&f->checks[i], label));
        f->d->n_checks++;
    }
    return 0;
}

/* Validates the IP address that clients in one region use for the instance, and appends it to the spec. */
static int fill_region_address(struct spec_builder *f, const struct region_input *in, struct err *e)
{
    struct region_address *all = f->region_addresses;
    struct region_address *out = &all[f->extra->n_addresses];
    struct address address;
    struct err reason;
    if (region_name_check(in->region, e) != 0)
        return ERR_BADARG;

    out->region = label_fold(in->region, copy_string(f, in->region));
    for (const struct region_address *a = all; a < out; a++)
        if (strcmp(a->region, out->region) == 0)
            return err_set(e, ERR_BADARG, "an address for region \"%s\" is given twice; combine IPv4 and IPv6 as v4,v6",
                           out->region);

    if (address_parse(in->address, &address, &reason) != 0)
        return err_set(e, ERR_BADARG, "for region \"%s\": %s", out->region, reason.text);
    if (address.host != NULL)
        return err_set(e, ERR_BADARG,
                       "invalid address \"%.64s\" for region \"%s\": expected an IP address, not a host name",
                       in->address, out->region);

    out->has_v4 = address.has_v4;
    out->has_v6 = address.has_v6;
    memcpy(out->v4, address.v4, sizeof(out->v4));
    memcpy(out->v6, address.v6, sizeof(out->v6));
    f->extra->n_addresses++;
    return 0;
}

/* Validates the text of a single-valued attribute by its row of attribute_table. Returns 0 or ERR_BADARG. */
static int check_value(const struct attribute *a, const char *text, struct err *e)
{
    uint32_t n;
    if (a->validate != NULL)
        return a->validate(text, e);
    if (a->is_duration && parse_number(text, a->keyword, a->min, a->max, &n, NULL) != 0)
        return err_set(e, ERR_BADARG, "invalid %s \"%.32s\": expected a duration from %u to %u seconds, such as 20s",
                       a->keyword, text, a->min, a->max);
    if (a->type == ATTR_NUMBER)
        return parse_number(text, a->keyword, a->min, a->max, &n, e);
    if (a->type == ATTR_FLAG && strcmp(text, ATTRIBUTE_FLAG_SET) != 0)
        return err_set(e, ERR_BADARG, "%s \"%.32s\": " ATTRIBUTE_FLAG_SET " is the only valid value", a->keyword, text);
    if (a->type != ATTR_STRING)
        return 0;
    if (text[0] == '\0' || strlen(text) > a->max || !is_printable(text))
        return err_set(e, ERR_BADARG, "invalid %s \"%.64s\": expected 1 to %u printable bytes", a->keyword, text,
                       a->max);
    return 0;
}

/* Validates a single-valued attribute and appends it to the spec's strings, even if it is invalid. A duration becomes
 * seconds, a number loses its leading zeros and a region is normalized, because values are compared as text. Returns 0
 * or ERR_BADARG. */
static int fill_value(struct spec_builder *f, const struct attribute *a, const char *text, struct err *e)
{
    char seconds[DURATION_TEXT_MAX];
    text = attribute_in_seconds(a, text, seconds);
    int rc = check_value(a, text, e);
    while (a->type == ATTR_NUMBER && text[0] == '0' && text[1] != '\0')
        text++;
    char *copy = copy_string(f, text);
    if (a->is_folded)
        label_fold(text, copy);
    return rc;
}

/* Validates and stores the attributes of struct spec_extra: the optional single values, then the regional addresses. */
static int fill_extra(struct spec_builder *f, struct err *e)
{
    int rc = 0;
    f->extra->values = f->at;
    ATTRIBUTE_FOREACH (id)
        if (rc == 0 && (f->extra->present & 1U << id) != 0)
            rc = fill_value(f, &attribute_table[id], attribute_input(f->in, id), e);
    for (size_t i = 0; rc == 0 && i < f->in->n_region_addresses; i++)
        rc = fill_region_address(f, &f->in->region_addresses[i], e);
    return rc;
}

/* ── allocation ── */

const struct spec_limits spec_default_limits = {
    .tags = 256,
    .meta = 128,
    .ports = 64,
    .checks = 64,
    .meta_bytes = 60 * 1024,
};

static int check_limits(const struct spec_input *in, const struct spec_limits *l, struct err *e)
{
    const struct {
        const char *what;
        size_t n;
        uint16_t max;
    } rows[] = {{"tags", in->n_tags, l->tags},
                {"metadata pairs", in->n_meta, l->meta},
                {"named ports", in->n_ports, l->ports},
                {"checks", in->n_checks, l->checks},
                {"regional addresses", in->n_region_addresses, REGION_ADDRESSES_MAX}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        if (rows[i].n > rows[i].max)
            return err_set(e, ERR_LIMIT, "%zu %s exceed the limit of %u", rows[i].n, rows[i].what, rows[i].max);

    size_t bytes = 0;
    for (size_t i = 0; i < in->n_meta; i++)
        bytes += strlen(in->meta[i].key) + 1 + strlen(in->meta[i].value);
    if (bytes > l->meta_bytes)
        return err_set(e, ERR_LIMIT, "%zu bytes of metadata exceed the limit of %u", bytes, l->meta_bytes);
    return 0;
}

static size_t count_check_tags(const struct spec_input *in)
{
    if (in->check_tags == NULL || in->check_tags[0] == '\0')
        return 0;
    size_t n = 1;
    for (const char *at = in->check_tags; *at != '\0'; at++)
        if (*at == ',')
            n++;
    return n;
}

/* Returns an upper bound for the size of the spec's strings. */
static size_t string_bytes(const struct spec_input *in, const char *host)
{
    size_t n = in->n_ports * (PORT_NAME_MAX + 1);
    if (host != NULL)
        n += strlen(host) + 1;
    for (size_t i = 0; i < in->n_region_addresses; i++)
        n += strlen(in->region_addresses[i].region) + 1;
    for (size_t i = 0; i < in->n_tags; i++)
        n += strlen(in->tags[i]) + 1;
    if (count_check_tags(in) > 0)
        n += strlen(in->check_tags) + 1;
    for (size_t i = 0; i < in->n_meta; i++)
        n += strlen(in->meta[i].key) + strlen(in->meta[i].value) + 2;
    for (size_t i = 0; i < in->n_checks; i++)
        n += check_strings_size(in->checks[i]);
    return n;
}

static size_t aligned(size_t size)
{
    return (size + 7) & ~(size_t)7;
}

/* Allocates the block for a spec, copies the fixed part `h` into it, and sets up `f` for filling in the rest. The block
 * has this layout:
 *
 *     spec, id | more | extra | checks | metadata | addresses | tags | ports | strings
 *
 * Alignment decreases, so there is no padding. If `more` would be empty, the block ends with the ID. */
static void allocate_block(struct spec_builder *f, const struct spec_head *h, const struct spec_input *in)
{
    size_t fixed_size = offsetof(struct instance_spec, id) + strlen(h->fixed.d.id) + 1;
    bool has_extra = h->present != 0 || in->n_region_addresses > 0;
    size_t extra = aligned(fixed_size) + sizeof(struct spec_more);
    size_t checks = extra;
    if (has_extra)
        checks += sizeof(struct spec_extra);
    size_t meta = checks + in->n_checks * sizeof(struct check_spec);
    size_t addresses = meta + in->n_meta * sizeof(struct meta);
    size_t tags = addresses + in->n_region_addresses * sizeof(struct region_address);
    size_t ports = tags + (in->n_tags + count_check_tags(in)) * sizeof(char *);
    size_t strings = ports + in->n_ports * sizeof(struct named_port);
    size_t size = strings + h->value_bytes + string_bytes(in, h->address.host);
    _Static_assert(sizeof(struct check_spec) % 8 == 0, "arrays must stay aligned");

    bool has_more = h->fixed.d.has_v6 || size > extra;
    size_t block_size = size;
    if (!has_more)
        block_size = MAX(fixed_size, sizeof(*f->d));
    char *block = xcalloc(1, block_size);

    *f = (struct spec_builder){.in = in,
                               .d = (struct instance_spec *)(void *)block,
                               .checks = (struct check_spec *)(void *)(block + checks),
                               .meta = (struct meta *)(void *)(block + meta),
                               .region_addresses = (struct region_address *)(void *)(block + addresses),
                               .tags = (const char **)(void *)(block + tags),
                               .ports = (struct named_port *)(void *)(block + ports),
                               .at = block + strings,
                               .end = block + size};
    memcpy(block, h->fixed.storage, fixed_size);
    if (!has_more)
        return;

    struct spec_more *more = (struct spec_more *)(void *)(block + aligned(fixed_size));
    *more = (struct spec_more){.tags = f->tags, .meta = f->meta, .ports = f->ports, .checks = f->checks};
    if (f->d->has_host)
        more->host = copy_string(f, h->address.host);
    else
        memcpy(more->v6, h->address.v6, sizeof(more->v6));
    f->d->more = more;

    if (has_extra) {
        f->d->has_extra = true;
        f->extra = (struct spec_extra *)(void *)(block + extra);
        *f->extra = (struct spec_extra){.addresses = f->region_addresses, .present = h->present};
    }
}

static int build(const struct spec_input *in, const struct spec_limits *limits, struct instance_spec **out,
                 struct err *e)
{
    struct spec_head h;
    struct spec_builder f;
    int rc = check_limits(in, limits, e);
    if (rc == 0)
        rc = parse_head(&h, in, e);
    if (rc != 0)
        return rc;

    allocate_block(&f, &h, in);
    rc = fill_tags(&f, e);
    if (rc == 0)
        rc = fill_check_tags(&f, e);
    if (rc == 0)
        rc = fill_meta(&f, e);
    if (rc == 0)
        rc = fill_ports(&f, e);
    if (rc == 0)
        rc = fill_checks(&f, e);
    if (rc == 0)
        rc = spec_verify_tag_checks(f.d, e);
    for (size_t i = 0; rc == 0 && !limits->skips_targets && i < in->n_checks; i++)
        rc = check_verify_target(&f.checks[i], f.d->port != 0, e);
    if (rc == 0 && f.extra != NULL)
        rc = fill_extra(&f, e);
    if (rc != 0) {
        spec_unref(f.d);
        return rc;
    }
    *out = f.d;
    return 0;
}

static bool needs_main_udp_port(const struct spec_input *in)
{
    for (size_t i = 0; i < in->n_ports; i++)
        if (strcmp(in->ports[i].number, in->port) == 0)
            return false;
    return port_is_udp(in->port);
}

int spec_new(const struct spec_input *in, const struct spec_limits *limits, struct instance_spec **out, struct err *e)
{
    if (!needs_main_udp_port(in))
        return build(in, limits, out, e);
    struct port_input *ports = xcalloc(in->n_ports + 1, sizeof(*ports));
    for (size_t i = 0; i < in->n_ports; i++)
        ports[i] = in->ports[i];
    struct spec_input extended = *in;
    extended.ports = ports;
    ports[extended.n_ports++] = (struct port_input){MAIN_UDP_PORT, in->port};
    int rc = build(&extended, limits, out, e);
    free(ports);
    return rc;
}

struct instance_spec *spec_ref(struct instance_spec *d)
{
    __atomic_add_fetch(&d->refs, 1, __ATOMIC_RELAXED);
    return d;
}

void spec_unref(struct instance_spec *d)
{
    if (d == NULL)
        return;
    uint32_t before = __atomic_fetch_sub(&d->refs, 1, __ATOMIC_ACQ_REL);
    must(before > 0);
    if (before == 1)
        free(d);
}

/* ── addresses as text ── */

/* Formats the addresses as "v4,v6". Either may be NULL and is then omitted. */
static char *address_text(const uint8_t *v4, const uint8_t *v6, char out[ADDRESS_TEXT_MAX])
{
    char *end = out;
    if (v4 != NULL)
        end = put_v4(out, v4, '.');
    if (v4 != NULL && v6 != NULL)
        *end++ = ',';
    *end = '\0';
    if (v6 != NULL)
        must(inet_ntop(AF_INET6, v6, end, (socklen_t)(out + ADDRESS_TEXT_MAX - end)) != NULL);
    return out;
}

char *spec_address(const struct instance_spec *d, char out[ADDRESS_TEXT_MAX])
{
    if (d->has_host)
        return strcpy(out, d->more->host);
    const uint8_t *v4 = d->has_v4 ? d->v4 : NULL;
    const uint8_t *v6 = d->has_v6 ? d->more->v6 : NULL;
    return address_text(v4, v6, out);
}

char *region_address_text(const struct region_address *a, char out[ADDRESS_TEXT_MAX])
{
    const uint8_t *v4 = a->has_v4 ? a->v4 : NULL;
    const uint8_t *v6 = a->has_v6 ? a->v6 : NULL;
    return address_text(v4, v6, out);
}

char *spec_target(const struct instance_spec *d, const struct address_set *resolved, char out[ADDRESS_TEXT_MAX])
{
    if (resolved != NULL)
        return address_set_text(resolved, 0, out);
    spec_address(d, out);
    out[strcspn(out, ",")] = '\0';
    return out;
}
