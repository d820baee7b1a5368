/* Name lookup for the reference implementation. Finds a name's records by scanning all instances and static records. */
#include "tests/unit/nameserver/answer/reference_private.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ── Name string helpers ── */

void ref_fold(const char *in, bool loose, char out[NAME_CAP])
{
    size_t i = 0;
    for (; in[i] != '\0'; i++) {
        char c = (char)tolower((unsigned char)in[i]);
        bool is_label_start = i == 0 || in[i - 1] == '.';
        out[i] = loose && c == '_' && !is_label_start ? '-' : c;
    }
    out[i] = '\0';
}

bool ref_ends_with(const char *name, const char *suffix)
{
    size_t n = strlen(name), m = strlen(suffix);
    return n >= m && strcmp(name + n - m, suffix) == 0 && (n == m || name[n - m - 1] == '.');
}

const char *ref_domain_of(const struct ref_model *w, const char *exact)
{
    for (size_t i = 0; w->domains[i] != NULL; i++)
        if (ref_ends_with(exact, w->domains[i]))
            return w->domains[i];
    return NULL;
}

size_t ref_put_name(uint8_t *out, const char *name)
{
    size_t at = 0;
    while (*name != '\0') {
        size_t n = strcspn(name, ".");
        out[at++] = (uint8_t)n;
        memcpy(out + at, name, n);
        at += n;
        name += n + (name[n] == '.');
    }
    out[at++] = 0;
    return at;
}

size_t ref_get_name(const uint8_t *wire, char *out)
{
    size_t at = 0, n = 0;
    while (wire[at] != 0) {
        memcpy(out + n, wire + at + 1, wire[at]);
        n += wire[at];
        out[n++] = '.';
        at += (size_t)wire[at] + 1;
    }
    out[n > 0 ? n - 1 : 0] = '\0';
    return at + 1;
}

/* ── Name existence ── */

enum form { F_SERVICE, F_ID, F_TAG, F_ALIAS, F_TAG_ALIAS, F_PORT, F_PEERS, F_TAG_PEERS, F_PORT_PEERS, F_END };

static bool ignores_health(enum form form)
{
    return form == F_ID || form >= F_PEERS;
}

/* Lowercases `text` and maps '_' to '-' in the labels below `domain`, leaving the domain itself unchanged. */
static bool fold_below(const char *text, const char *domain, char out[NAME_CAP])
{
    ref_fold(text, true, out);
    memcpy(out + strlen(out) - strlen(domain), domain, strlen(domain));
    return true;
}

/* Writes the instance's k-th DNS name of the given form, normalized. Returns false if there is no such name. */
static bool instance_name(const struct ref_instance *i, enum form form, int k, const char *domain, char out[NAME_CAP])
{
    char text[4 * NAME_CAP];
    switch (form) {
    case F_SERVICE:
        snprintf(text, sizeof(text), "%s.%s", i->service, domain);
        return k == 0 && fold_below(text, domain, out);
    case F_ID:
        snprintf(text, sizeof(text), "%s.%s.%s", i->id, i->service, domain);
        return k == 0 && fold_below(text, domain, out);
    case F_TAG:
        if (k >= REF_TAGS || i->tags[k][0] == '\0')
            return false;
        snprintf(text, sizeof(text), "%s.%s.%s", i->tags[k], i->service, domain);
        break;
    case F_ALIAS:
        if (k > 1)
            return false;
        snprintf(text, sizeof(text), "_%s.%s.%s", i->service, k == 0 ? "_tcp" : "_udp", domain);
        break;
    case F_TAG_ALIAS:
        if (k >= REF_TAGS || i->tags[k][0] == '\0')
            return false;
        snprintf(text, sizeof(text), "_%s._%s.%s", i->service, i->tags[k], domain);
        break;
    case F_PORT:
        if (k >= REF_PORTS || i->ports[k].name[0] == '\0')
            return false;
        snprintf(text, sizeof(text), "_%s.%s.%s.%s", i->ports[k].name, i->ports[k].is_udp ? "_udp" : "_tcp", i->service,
                 domain);
        break;
    case F_PEERS:
        snprintf(text, sizeof(text), "peers.%s.%s", i->service, domain);
        return k == 0 && fold_below(text, domain, out);
    case F_TAG_PEERS:
        if (k >= REF_TAGS || i->tags[k][0] == '\0')
            return false;
        snprintf(text, sizeof(text), "peers.%s.%s.%s", i->tags[k], i->service, domain);
        break;
    case F_PORT_PEERS:
        if (k >= REF_PORTS || i->ports[k].name[0] == '\0')
            return false;
        snprintf(text, sizeof(text), "_%s.%s.peers.%s.%s", i->ports[k].name, i->ports[k].is_udp ? "_udp" : "_tcp",
                 i->service, domain);
        break;
    case F_END:
        return false;
    }
    return fold_below(text, domain, out);
}

/* Returns true if the name has a static record that hides a registered name. */
static bool is_taken(const struct ref_model *w, const char *name, bool loose)
{
    char a[NAME_CAP], b[NAME_CAP];
    ref_fold(name, loose, a);
    for (size_t i = 0; i < w->n_statics; i++) {
        ref_fold(w->statics[i].owner, loose, b);
        uint16_t type = w->statics[i].type;
        if (strcmp(a, b) == 0 && (type == T_A || type == T_AAAA || type == T_CNAME || type == T_NS))
            return true;
    }
    return false;
}

static bool has_static_type(const struct ref_model *w, const char *exact, uint16_t type)
{
    for (size_t i = 0; i < w->n_statics; i++)
        if (strcmp(w->statics[i].owner, exact) == 0 && (type == T_ANY || w->statics[i].type == type))
            return true;
    return false;
}

static bool has_static_at_or_below(const struct ref_model *w, const char *name, bool loose)
{
    char a[NAME_CAP], b[NAME_CAP];
    ref_fold(name, loose, a);
    for (size_t i = 0; i < w->n_statics; i++) {
        ref_fold(w->statics[i].owner, loose, b);
        if (ref_ends_with(b, a))
            return true;
    }
    return false;
}

/* Returns true if at least one instance that has this name is being served. */
static bool form_is_served(const struct ref_model *w, enum form form, const char *domain, const char *name)
{
    char other[NAME_CAP];
    for (size_t i = 0; i < w->n_instances; i++)
        for (int k = 0; w->instances[i].is_served && instance_name(&w->instances[i], form, k, domain, other); k++)
            if (strcmp(other, name) == 0)
                return true;
    return false;
}

/* Returns true if a name below the query name has records; `or_equal` includes the query name itself. `exact` is the
 * lowercased query name, and `loose` also has '_' mapped to '-'. */
static bool has_records_below(const struct ref_model *w, const char *domain, const char *loose, const char *exact,
                              bool or_equal)
{
    char name[NAME_CAP];
    for (size_t s = 0; s < w->n_statics; s++)
        if (ref_ends_with(w->statics[s].owner, exact) && (or_equal || strcmp(w->statics[s].owner, exact) != 0))
            return true;
    for (size_t i = 0; i < w->n_instances; i++) {
        for (int form = F_SERVICE; form < F_END; form++) {
            for (int k = 0; instance_name(&w->instances[i], form, k, domain, name); k++) {
                if (!ref_ends_with(name, loose) || (!or_equal && strcmp(name, loose) == 0) || is_taken(w, name, true))
                    continue;
                bool vanishes = !ignores_health(form) && w->policy.on_empty == REF_NXDOMAIN &&
                                !form_is_served(w, form, domain, name);
                if (!vanishes)
                    return true;
            }
        }
    }
    return false;
}

/* ── Record lookup ── */

static struct ref_rr *new_rr(struct ref_set *set)
{
    struct ref_rr *rr = &set->rrs[set->n++];
    if (set->n > RRS_MAX)
        abort();
    memset(rr, 0, offsetof(struct ref_rr, additionals));
    rr->n_additionals = 0;
    rr->weight = 1;
    return rr;
}

static void add_additional(struct ref_rr *rr, uint16_t type, uint32_t ttl_s, const uint8_t *data, size_t len)
{
    rr->additionals[rr->n_additionals].type = type;
    rr->additionals[rr->n_additionals].ttl_s = ttl_s;
    memcpy(rr->additionals[rr->n_additionals].data, data, len);
    rr->additionals[rr->n_additionals++].len = len;
}

static void add_address(struct ref_set *set, const uint8_t *address, size_t len, uint16_t weight)
{
    for (size_t i = 0; i < set->n; i++) {
        if (memcmp(set->rrs[i].rdata, address, len) == 0) {
            set->rrs[i].weight += weight;
            return;
        }
    }
    struct ref_rr *rr = new_rr(set);
    memcpy(rr->rdata, address, len);
    rr->len = len;
    rr->weight = weight;
}

/* Writes the host name that SRV records use for the instance. */
static void target_of(const struct ref_instance *i, const char *domain, char out[4 * NAME_CAP])
{
    snprintf(out, 4 * NAME_CAP, "%s.%s", i->id, i->service);
    for (char *c = out; *c != '\0'; c++)
        *c = *c == '_' ? '-' : *c;
    strcat(strcat(out, "."), domain);
}

static void add_srv(struct ref_set *set, const struct ref_instance *i, uint16_t port, const char *domain)
{
    char target[4 * NAME_CAP];
    target_of(i, domain, target);
    struct ref_rr *rr = new_rr(set);
    ref_put16(rr->rdata, i->priority);
    ref_put16(rr->rdata + 2, i->weight);
    ref_put16(rr->rdata + 4, port);
    rr->target_at = 6;
    rr->len = 6 + ref_put_name(rr->rdata + 6, target);
    rr->priority = i->priority;
    rr->weight = i->weight;
    if (i->has_v4)
        add_additional(rr, T_A, set->ttl_s, i->v4, 4);
    if (i->has_v6)
        add_additional(rr, T_AAAA, set->ttl_s, i->v6, 16);
}

static void add_txt(struct ref_set *set, const struct ref_instance *i)
{
    struct ref_rr *rr = new_rr(set);
    for (size_t k = 0; k < REF_META && i->meta[k][0] != '\0'; k++) {
        rr->rdata[rr->len++] = (uint8_t)strlen(i->meta[k]);
        memcpy(rr->rdata + rr->len, i->meta[k], strlen(i->meta[k]));
        rr->len += strlen(i->meta[k]);
    }
    if (rr->len == 0)
        rr->rdata[rr->len++] = 0;
}

static void add_member(struct ref_set *set, const struct ref_instance *i, enum form form, int k, uint16_t type,
                       const char *domain)
{
    if (type == T_A ? i->has_v4 : type != T_AAAA || i->has_v6) /* Only instances with a record limit the TTL. */
        set->expiry_ms = i->expiry_ms < set->expiry_ms ? i->expiry_ms : set->expiry_ms;
    bool is_port = form == F_PORT || form == F_PORT_PEERS;
    bool srv_only = form == F_ALIAS || form == F_TAG_ALIAS || is_port;
    if (type == T_SRV)
        add_srv(set, i, is_port ? i->ports[k].number : i->port, domain);
    else if (type == T_A && i->has_v4 && !srv_only)
        add_address(set, i->v4, 4, i->weight);
    else if (type == T_AAAA && i->has_v6 && !srv_only)
        add_address(set, i->v6, 16, i->weight);
    else if (type == T_TXT && form == F_ID)
        add_txt(set, i);
    set->has_records = true;
}

static int by_priority(const void *a, const void *b)
{
    const struct ref_rr *x = a, *y = b;
    return x->priority < y->priority ? -1 : x->priority > y->priority;
}

/* The model's weights are below 256, so unequal ones are always multiplied by 256. */
static void scale_srv_weights(struct ref_set *set)
{
    bool weights_differ = false;
    for (size_t i = 0; i < set->n; i++)
        weights_differ |= set->rrs[i].weight != set->rrs[0].weight;
    for (size_t i = 0; i < set->n && weights_differ; i++)
        ref_put16(set->rrs[i].rdata + 2, (uint16_t)(256 * set->rrs[i].weight));
}

static bool find_form(const struct ref_model *w, enum form form, const char *domain, const char *loose, uint16_t type,
                      struct ref_set *set)
{
    unsigned n = 0, served = 0, starting = 0;
    char name[NAME_CAP];
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < w->n_instances; i++) {
            const struct ref_instance *at = &w->instances[i];
            for (int k = 0; instance_name(at, form, k, domain, name); k++) {
                if (strcmp(name, loose) != 0)
                    continue;
                bool is_fallback = w->policy.on_empty == REF_ALL && served == 0 && !at->is_drained;
                bool is_included = ignores_health(form) || at->is_served || is_fallback;
                if (pass == 0) {
                    n++;
                    served += at->is_served;
                    starting += at->is_starting;
                } else if (is_included) {
                    add_member(set, at, form, k, type, domain);
                }
                break;
            }
        }
    }
    if (n == 0)
        return false;
    set->is_dynamic = set->name_exists = true;
    bool is_address = type == T_A || type == T_AAAA;
    if (type == T_SRV)
        scale_srv_weights(set);
    if (type == T_SRV && set->n > 1)
        /* Relies on glibc's qsort() being a stable merge sort. */
        qsort(set->rrs, set->n, sizeof(set->rrs[0]), by_priority);
    set->n_expected =
        is_address && !ignores_health(form) && w->policy.max_answers != 0 && w->policy.max_answers < set->n
            ? w->policy.max_answers
            : set->n;
    if (set->n_expected == 1 && set->n > 1 && w->policy.order != REF_FIXED)
        snprintf(set->subset_text, sizeof(set->subset_text), "balanced subset of all.%.*s%s.",
                 (int)(strlen(loose) - strlen(domain)), loose, domain);
    if (!ignores_health(form) && served == 0) {
        set->ede = starting == n ? 14 : 0;
        snprintf(set->ede_text, sizeof(set->ede_text), starting == n ? "%u starting" : "%u registered, 0 served", n);
    }
    return true;
}

static void add_static_additionals(const struct ref_model *w, struct ref_set *set, struct ref_rr *rr, size_t target_at)
{
    char target[NAME_CAP], folded[NAME_CAP], other[NAME_CAP];
    ref_get_name(rr->rdata + target_at, target);
    ref_fold(target, false, folded);
    for (size_t i = 0; i + 1 < set->n; i++) {
        ref_get_name(set->rrs[i].rdata + target_at, other);
        ref_fold(other, false, other);
        if (strcmp(other, folded) == 0)
            return; /* An earlier record with this target already has its addresses. */
    }
    rr->target_at = target_at;
    for (uint16_t type = T_A; type <= T_AAAA; type += T_AAAA - T_A)
        for (size_t i = 0; i < w->n_statics; i++)
            if (w->statics[i].type == type && strcmp(w->statics[i].owner, folded) == 0)
                add_additional(rr, type, w->statics[i].ttl_s, w->statics[i].rdata, w->statics[i].len);
}

static void find_static(const struct ref_model *w, const char *exact, uint16_t type, struct ref_set *set)
{
    set->name_exists = true;
    for (size_t i = 0; i < w->n_statics; i++) {
        const struct ref_static *s = &w->statics[i];
        if (strcmp(s->owner, exact) != 0)
            continue;
        set->has_records = true;
        if (s->type == T_CNAME && type != T_CNAME) {
            set->has_cname = true;
            ref_get_name(s->rdata, set->target);
        } else if (s->type != type) {
            continue;
        }
        struct ref_rr *rr = new_rr(set);
        memcpy(rr->rdata, s->rdata, s->len);
        rr->len = s->len;
        set->ttl_s = s->ttl_s;
        if (s->type == T_SRV || s->type == T_MX || s->type == T_NS)
            add_static_additionals(w, set, rr, s->type == T_SRV ? 6 : s->type == T_MX ? 2 : 0);
        if (s->type == T_SOA)
            ref_put32(rr->rdata + rr->len - 20, w->serial);
    }
    set->n_expected = set->n;
    set->is_rotated = type == T_A || type == T_AAAA || type == T_NS;
}

void ref_find(const struct ref_model *w, const char *domain, const char *name, uint16_t type, struct ref_set *set)
{
    struct ref_rr *rrs = set->rrs;
    *set = (struct ref_set){.rrs = rrs, .ede = -1, .expiry_ms = UINT64_MAX, .ttl_s = w->policy.ttl_s};
    char exact[NAME_CAP], loose[NAME_CAP];
    ref_fold(name, false, exact);
    size_t labels = strlen(exact) - strlen(domain);
    ref_fold(name, true, loose);
    memcpy(loose + labels, domain, strlen(domain)); /* In the domain suffix, '_' and '-' are not equivalent. */
    if (is_taken(w, exact, false) || has_static_type(w, exact, type)) {
        find_static(w, exact, type, set);
        return;
    }
    if (!is_taken(w, loose, true)) {
        if (find_form(w, F_ID, domain, loose, type, set))
            return;
        for (int form = F_SERVICE; form < F_END; form++) {
            if (form == F_ID || !find_form(w, form, domain, loose, type, set))
                continue;
            bool is_empty_nxdomain = set->ede >= 0 && w->policy.on_empty == REF_NXDOMAIN;
            bool is_plain = form == F_SERVICE || form == F_TAG;
            bool has_static = has_static_at_or_below(w, exact, is_plain);
            if (is_empty_nxdomain && !has_static && !has_records_below(w, domain, loose, exact, false))
                set->name_exists = false;
            if (is_empty_nxdomain && !is_plain) {
                set->ede = -1;
                set->is_vacant = has_static;
            }
            return;
        }
    }
    set->name_exists = has_records_below(w, domain, loose, exact, true);
    set->is_vacant = has_static_at_or_below(w, exact, false);
}
