/* Reads, sets and compares the attributes that an instance registered with, such as tags, ports and checks. Only the
 * repeatable attributes need code here, because each has its own representation. */
#include "model/spec/attribute.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "model/spec/spec.h"

#define ONE(KEYWORD, field, syntax, option_name, placeholder, help, ...)                                               \
    {.keyword = #KEYWORD,                                                                                              \
     .name = #field,                                                                                                   \
     .usage = syntax,                                                                                                  \
     .option = option_name,                                                                                            \
     .stored_as = #field,                                                                                              \
     .input = offsetof(struct spec_input, field),                                                                      \
     __VA_ARGS__},
#define MANY(KEYWORD, field, syntax, option_name, placeholder, help, ...)                                              \
    {.keyword = #KEYWORD, .name = #field, .usage = syntax, .option = option_name, .is_repeatable = true, __VA_ARGS__},

const struct attribute attribute_table[N_REGISTER_OPTIONS] = {ALL_OPTIONS(ONE, MANY)};

const char *attribute_in_seconds(const struct attribute *a, const char *text, char buffer[DURATION_TEXT_MAX])
{
    uint64_t ms;
    if (!a->is_duration || number_is_digits(text))
        return text;
    if (duration_parse(text, &ms) != 0 || ms > a->max * UINT64_C(1000))
        return text;
    snprintf(buffer, DURATION_TEXT_MAX, "%u", (unsigned)((ms + 999) / 1000));
    return buffer;
}

const struct spec_extra *spec_extra(const struct instance_spec *d)
{
    static const struct spec_extra none;
    if (!d->has_extra)
        return &none;
    return (const struct spec_extra *)(const void *)(d->more + 1);
}

const char *attribute_text(const struct instance_spec *d, enum attribute_id id)
{
    const struct spec_extra *extra = spec_extra(d);
    const char *text = extra->values;
    if ((extra->present & 1U << id) == 0)
        return NULL;
    /* Skip one string for each attribute that is set and precedes this one. */
    for (uint32_t earlier = extra->present & ((1U << id) - 1); earlier != 0; earlier &= earlier - 1)
        text += strlen(text) + 1;
    return text;
}

uint32_t attribute_number(const struct instance_spec *d, enum attribute_id id)
{
    const struct attribute *a = &attribute_table[id];
    if (a->member != 0) /* the offset of the number in struct instance_spec */
        return *(const uint16_t *)(const void *)((const char *)d + a->member);
    const char *text = attribute_text(d, id);
    if (text == NULL)
        return a->fallback;
    if (a->type == ATTR_FLAG)
        return 1;
    return (uint32_t)number_at_start(text);
}

size_t attribute_count(const struct instance_spec *d, enum attribute_id id)
{
    switch (id) {
    case ATTRIBUTE_TAG:
        return spec_n_registered_tags(d);
    case ATTRIBUTE_META:
        return d->n_meta;
    case ATTRIBUTE_PORT:
        return d->n_ports;
    case ATTRIBUTE_CHECK:
        return d->n_checks;
    case ATTRIBUTE_ADDR:
        return spec_extra(d)->n_addresses;
    default: /* An attribute with a member in struct instance_spec is always set. */
        return attribute_table[id].member != 0 || (spec_extra(d)->present & 1U << id) != 0;
    }
}

size_t attribute_count_shown(const struct instance_spec *d, enum attribute_id id)
{
    if (id == ATTRIBUTE_TAG)
        return d->n_tags;
    return attribute_count(d, id);
}

void attribute_get(const struct instance_spec *d, enum attribute_id id, size_t i, struct attribute_item *out)
{
    out->key = NULL;
    out->value = out->buffer;
    if (id == ATTRIBUTE_TAG) {
        out->value = d->more->tags[i];
    } else if (id == ATTRIBUTE_META) {
        out->key = d->more->meta[i].key;
        out->value = d->more->meta[i].value;
    } else if (id == ATTRIBUTE_PORT) {
        out->key = d->more->ports[i].name;
        strcpy(decimal_put(out->buffer, d->more->ports[i].number), d->more->ports[i].is_udp ? "/udp" : "/tcp");
    } else if (id == ATTRIBUTE_CHECK) {
        out->value = d->more->checks[i].text;
    } else if (id == ATTRIBUTE_ADDR) {
        out->key = spec_extra(d)->addresses[i].region;
        region_address_text(&spec_extra(d)->addresses[i], out->buffer);
    } else if (attribute_table[id].member != 0) { /* It is a number in struct instance_spec itself. */
        *decimal_put(out->buffer, (uint16_t)attribute_number(d, id)) = '\0';
    } else {
        out->value = attribute_text(d, id);
    }
}

void attribute_add(struct spec_input *in, const struct attribute_lists *lists, enum attribute_id id, const char *key,
                   const char *value)
{
    if (id == ATTRIBUTE_TAG) {
        in->tags = lists->tags;
        lists->tags[in->n_tags++] = value;
    } else if (id == ATTRIBUTE_META) {
        in->meta = lists->meta;
        lists->meta[in->n_meta++] = (struct meta){key, value};
    } else if (id == ATTRIBUTE_PORT) {
        in->ports = lists->ports;
        lists->ports[in->n_ports++] = (struct port_input){key, value};
    } else if (id == ATTRIBUTE_CHECK) {
        in->checks = lists->checks;
        lists->checks[in->n_checks++] = value;
    } else if (id == ATTRIBUTE_ADDR) {
        in->region_addresses = lists->region_addresses;
        lists->region_addresses[in->n_region_addresses++] = (struct region_input){key, value};
    } else {
        *(const char **)(void *)((char *)in + attribute_table[id].input) = value;
    }
}

/* ── named ports and metadata ── */

const struct named_port *spec_port(const struct instance_spec *d, const char *folded, bool is_udp)
{
    for (unsigned k = 0; k < d->n_ports; k++)
        if (d->more->ports[k].is_udp == is_udp && strcmp(d->more->ports[k].name, folded) == 0)
            return &d->more->ports[k];
    return NULL;
}

const struct named_port *spec_any_port(const struct instance_spec *d, const char *folded)
{
    const struct named_port *tcp = spec_port(d, folded, false);
    if (tcp != NULL)
        return tcp;
    return spec_port(d, folded, true);
}

bool meta_key_is_public(const char *key, const char *txt_meta)
{
    static const char separators[] = ", \t";
    for (const char *at = txt_meta; *at != '\0'; at += strspn(at, separators)) {
        size_t len = strcspn(at, separators);
        if ((len == 1 && *at == '*') || (len == strlen(key) && memcmp(at, key, len) == 0))
            return true;
        at += len;
    }
    return false;
}

bool meta_is_in_txt(const struct meta *pair, const char *txt_meta)
{
    return meta_key_is_public(pair->key, txt_meta) && strlen(pair->key) + 1 + strlen(pair->value) <= META_PAIR_MAX;
}

const char *spec_meta(const struct instance_spec *d, const char *key)
{
    for (uint16_t i = 0; i < d->n_meta; i++) {
        const struct meta *m = &d->more->meta[i];
        if (m->key[0] == key[0] && strcmp(m->key, key) == 0) /* Most lookups are for reserved keys, and fail. */
            return m->value;
    }
    return NULL;
}

bool meta_key_is_reserved(const char *key)
{
    return ascii_has_prefix(key, META_CONSUL) || strcmp(key, META_ETCD_KEY) == 0;
}

bool spec_is_imported(const struct instance_spec *d)
{
    return spec_meta(d, META_ETCD_KEY) != NULL || spec_is_from_consul(d);
}

bool spec_is_from_consul(const struct instance_spec *d)
{
    return spec_meta(d, META_CONSUL_IMPORT) != NULL;
}

bool spec_is_unready(const struct instance_spec *d)
{
    return d->n_checks == 1 && strcmp(d->more->checks[0].text, CHECK_UNREADY) == 0;
}

int spec_find_port_check(const struct instance_spec *d)
{
    for (int k = 0; k < d->n_checks; k++)
        if (d->more->checks[k].is_delegated && check_is_of_port(d->more->checks[k].text))
            return k;
    return -1;
}

bool spec_has_check_of_port(const struct instance_spec *d)
{
    return spec_find_port_check(d) >= 0;
}

size_t spec_n_own_checks(const struct instance_spec *d)
{
    return (size_t)d->n_checks - spec_has_check_of_port(d) - spec_has_port_probe(d);
}

enum port_cover spec_port_cover(const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX];
    enum port_cover cover = PORT_UNCOVERED;
    for (size_t k = 0; k < d->n_checks; k++)
        cover = MAX(cover, check_port_cover(&d->more->checks[k], spec_address(d, address), d->port));
    return cover;
}

struct port_check_edit {
    const char **checks; /* has room for one more than SPEC_CHECKS_MAX */
    const char *port_check;
};

static void set_port_check(struct spec_input *in, const void *arg)
{
    const struct port_check_edit *edit = arg;
    size_t n = 0;
    for (size_t k = 0; k < in->n_checks; k++)
        if (!check_is_of_port(in->checks[k]))
            edit->checks[n++] = in->checks[k];
    if (edit->port_check != NULL)
        edit->checks[n++] = edit->port_check;
    in->checks = edit->checks;
    in->n_checks = n;
}

struct instance_spec *spec_with_port_check(const struct instance_spec *d, const char *check)
{
    const char *checks[SPEC_CHECKS_MAX + 1];
    struct port_check_edit edit = {.checks = checks, .port_check = check};
    struct instance_spec *out;
    if (spec_edit(d, set_port_check, &edit, &out, NULL) == 0)
        return out;
    edit.port_check = NULL; /* The other checks leave no room. */
    return spec_amend(d, set_port_check, &edit);
}

bool spec_is_container(const struct instance_spec *d)
{
    for (size_t k = 0; k < d->n_checks; k++)
        if (d->more->checks[k].is_of_container)
            return true;
    return false;
}

const char *spec_agent_suffix(const struct instance_spec *d)
{
    const char *hyphen = strrchr(d->id, '-');
    return hyphen != NULL ? hyphen + 1 : "";
}

/* ── silent clients ── */

bool spec_has_keeper(const struct instance_spec *d)
{
    return d->has_extra && attribute_count(d, ATTRIBUTE_KEEPER) > 0;
}

bool spec_is_silent(const struct instance_spec *d)
{
    return d->has_extra && attribute_count(d, ATTRIBUTE_SILENT) > 0;
}

bool spec_has_port_probe(const struct instance_spec *d)
{
    if (!spec_is_silent(d) || d->n_checks == 0)
        return false;
    bool is_last_check = strcmp(d->more->checks[d->n_checks - 1].text, PORT_PROBE) == 0;
    return is_last_check && strcmp(attribute_text(d, ATTRIBUTE_SILENT), SILENT_PROBED) == 0;
}

bool spec_may_accept_tcp(const struct instance_spec *d)
{
    for (size_t k = 0; k < d->n_checks; k++)
        if (d->more->checks[k].is_delegated_udp)
            return false;
    for (size_t k = 0; k < d->n_ports; k++)
        if (d->more->ports[k].is_udp && d->more->ports[k].number == d->port)
            return false;
    return d->port != 0;
}

bool spec_is_from_guest(const struct instance_spec *d)
{
    const char *client = attribute_text(d, ATTRIBUTE_CLIENT);
    return client != NULL && strstr(client, GUEST_SEPARATOR) != NULL;
}

bool keeper_host_is_remote(const char *host)
{
    uint8_t address[sizeof(struct in6_addr)];
    return inet_pton(strchr(host, ':') != NULL ? AF_INET6 : AF_INET, host, address) == 1;
}

const char *spec_keeper_host(const struct instance_spec *d)
{
    const char *keeper = attribute_text(d, ATTRIBUTE_KEEPER);
    const char *at = strrchr(keeper, '@');
    return at != NULL ? at + 1 : keeper;
}

char *spec_keeper_token(const struct instance_spec *d, char out[KEEPER_MAX + 1])
{
    char *at = strrchr(strcpy(out, attribute_text(d, ATTRIBUTE_KEEPER)), '@');
    if (at != NULL)
        *at = '\0';
    return out;
}

/* ── host-bound instances ── */

const char *spec_local_node(const struct instance_spec *d)
{
    if (!d->has_extra || spec_meta(d, META_NODE) != NULL)
        return NULL;
    bool is_local = attribute_count(d, ATTRIBUTE_CLIENT) == 0 || attribute_count(d, ATTRIBUTE_OWN_ADDRESS) > 0;
    bool is_from_local_consul_client = is_local && spec_meta(d, META_ID) != NULL;
    if (!is_from_local_consul_client && !spec_is_bound(d))
        return NULL;
    return attribute_text(d, ATTRIBUTE_NODE);
}

bool spec_is_bound(const struct instance_spec *d)
{
    return attribute_count(d, ATTRIBUTE_BOUND) > 0 && attribute_count(d, ATTRIBUTE_NODE) > 0;
}

/* Returns whether check `c` of the instance connects to a loopback address. In Consul's mode, the check's own host
 * counts only if the instance `is_local` to the probing host; otherwise the instance's address decides. */
static bool check_probes_loopback(const struct instance_spec *d, const struct check_spec *c, bool is_local)
{
    char address[ADDRESS_TEXT_MAX];
    if (c->type == CHECK_TTL)
        return false;
    bool has_own_host = c->host[0] != '\0' && (is_local || !c->is_consul);
    if (has_own_host)
        return host_is_loopback(c->host);
    return host_is_loopback(spec_target(d, NULL, address));
}

bool spec_probes_loopback(const struct instance_spec *d, const struct check_spec *fallback, bool is_local)
{
    if (d->n_checks == 0)
        return fallback != NULL && check_probes_loopback(d, fallback, is_local);
    for (size_t k = 0; k < d->n_checks; k++)
        if (check_probes_loopback(d, &d->more->checks[k], is_local))
            return true;
    return false;
}

/* ── Consul's fields ── */

bool spec_has_consul_weights(const struct instance_spec *d)
{
    return spec_meta(d, META_WARNING_WEIGHT) != NULL;
}

uint16_t spec_warning_weight(const struct instance_spec *d, uint16_t fallback)
{
    const char *text = spec_meta(d, META_WARNING_WEIGHT);
    if (text == NULL)
        return fallback;
    return (uint16_t)number_at_start(text);
}

const char *spec_check_meta(const struct instance_spec *d, const char *prefix, size_t k)
{
    char key[META_KEY_MAX + 1];
    if (d->n_meta == 0)
        return NULL;
    *decimal_put(stpcpy(key, prefix), (uint16_t)(k + 1)) = '\0';
    return spec_meta(d, key);
}

enum check_status spec_external_status(const struct instance_spec *d, size_t k)
{
    return check_status_parse(spec_check_meta(d, META_RESULT, k));
}

char *check_default_id(const char *service_id, size_t k, size_t n, char out[CHECK_ID_SIZE])
{
    char *end = cstr_put(stpcpy(out, "service:"), service_id, CONSUL_ID_MAX);
    if (n > 1) {
        *end = ':';
        *decimal_put(end + 1, (uint16_t)(k + 1)) = '\0';
    }
    return out;
}

char *spec_default_check_id(const struct instance_spec *d, const char *service_id, size_t k, char out[CHECK_ID_SIZE])
{
    size_t n_own = spec_n_own_checks(d);
    if (n_own == 0 || k < n_own)
        return check_default_id(service_id, k, n_own > 0 ? n_own : d->n_checks, out);
    /* An added check must neither rename the instance's own, nor pass its state on to a later one. */
    return check_default_id(service_id, SPEC_CHECKS_MAX + k - n_own, SIZE_MAX, out);
}

const char *spec_check_id(const struct instance_spec *d, size_t k, char buffer[CHECK_ID_SIZE])
{
    const char *id = spec_check_meta(d, META_CHECK, k);
    if (id != NULL)
        return id;
    const char *service_id = spec_meta(d, META_ID);
    if (service_id == NULL)
        return NULL;
    return spec_default_check_id(d, service_id, k, buffer);
}

/* ── comparison ── */

/* Returns whether both specs have the same values for the attribute, in the same order. Check tags do not count. */
static bool is_same_attribute(const struct instance_spec *a, const struct instance_spec *b, enum attribute_id id)
{
    if (attribute_table[id].member != 0) /* It is a number in struct instance_spec itself. */
        return attribute_number(a, id) == attribute_number(b, id);
    if (a->more == NULL && b->more == NULL)
        return true;
    size_t n = attribute_count(a, id);
    if (n != attribute_count(b, id))
        return false;
    for (size_t i = 0; i < n; i++) {
        struct attribute_item x, y;
        attribute_get(a, id, i, &x);
        attribute_get(b, id, i, &y);
        if (strcmp(x.value, y.value) != 0)
            return false;
        if (x.key != NULL && strcmp(x.key, y.key) != 0)
            return false;
    }
    return true;
}

static size_t n_registered_checks(const struct instance_spec *d)
{
    return spec_has_port_probe(d) ? d->n_checks - 1U : d->n_checks;
}

bool spec_same_checks(const struct instance_spec *a, const struct instance_spec *b)
{
    size_t n = n_registered_checks(a);
    if (n != n_registered_checks(b))
        return false;
    for (size_t i = 0; i < n; i++)
        if (strcmp(a->more->checks[i].text, b->more->checks[i].text) != 0)
            return false;
    return true;
}

bool spec_same_author(const struct instance_spec *a, const struct instance_spec *b)
{
    if (a->is_by_admin != b->is_by_admin)
        return false;
    if (!a->has_extra && !b->has_extra)
        return true;
    return is_same_attribute(a, b, ATTRIBUTE_AUTHOR);
}

/* Returns whether the attribute is about the client that keeps the instance registered, and not about the instance. */
static bool describes_lease(enum attribute_id id)
{
    if (attribute_table[id].is_internal)
        return true;
    if (id == ATTRIBUTE_STATED_ID) /* If it repeats the ID, it only extends a silent client's lease; see second_id. */
        return true;
    return id == ATTRIBUTE_RENEW_TIMEOUT || id == ATTRIBUTE_SOURCE || id == ATTRIBUTE_HOLDER;
}

/* Returns the stated ID if that gives the instance another name, or else NULL. */
static const char *second_id(const struct instance_spec *d)
{
    const char *stated = d->has_extra ? attribute_text(d, ATTRIBUTE_STATED_ID) : NULL;
    return stated != NULL && !label_equal(stated, d->id) ? stated : NULL;
}

/* Every repeated REGISTER runs this. Unrolling the loop and inlining resolves each row of the table at compile time. */
__attribute__((flatten)) bool spec_equal_except_lease(const struct instance_spec *a, const struct instance_spec *b)
{
    if (a == b)
        return true;
    if (strcmp(a->id, b->id) != 0 || !spec_same_endpoint(a, b))
        return false;
#pragma GCC unroll 32
    ATTRIBUTE_FOREACH (id) {
        bool describes_client = id == ATTRIBUTE_AUTHOR || describes_lease(id);
        if (!describes_client && !is_same_attribute(a, b, id))
            return false;
    }
    return cstr_equal(second_id(a), second_id(b));
}

static bool is_same_lease(const struct instance_spec *a, const struct instance_spec *b)
{
    if (a->lease_ms != b->lease_ms)
        return false;
    if (!a->has_extra && !b->has_extra)
        return true;
    ATTRIBUTE_FOREACH (id)
        if (describes_lease(id) && !is_same_attribute(a, b, id))
            return false;
    return true;
}

bool spec_equal(const struct instance_spec *a, const struct instance_spec *b)
{
    return is_same_lease(a, b) && spec_same_author(a, b) && spec_equal_except_lease(a, b);
}

bool spec_same_endpoint(const struct instance_spec *a, const struct instance_spec *b)
{
    bool has_same_kinds = a->has_v4 == b->has_v4 && a->has_v6 == b->has_v6 && a->has_host == b->has_host;
    if (!has_same_kinds || a->port != b->port)
        return false;
    if (a->has_host)
        return strcmp(a->more->host, b->more->host) == 0;
    if (a->has_v6 && memcmp(a->more->v6, b->more->v6, sizeof(a->more->v6)) != 0)
        return false;
    return memcmp(a->v4, b->v4, sizeof(a->v4)) == 0; /* It is all zero without has_v4. */
}
