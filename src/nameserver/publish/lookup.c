/* Maps a DNS name or an IP address back to the service and the instances behind it. */
#include "nameserver/publish/private.h"

#include <stdio.h>
#include <string.h>

#include "base/text/ascii.h"

/* Converts the labels below the domain to dotted text, with '-' for any '_' that does not start a label. Returns false
 * if the name cannot belong to a service. */
static bool relative_text(char text[DNS_NAME_MAX], const struct dns_name *name, size_t apex_len)
{
    char *out = text;
    const uint8_t *end = name->wire + name->len - apex_len;
    for (const uint8_t *at = name->wire; at < end; at += 1 + *at) {
        const uint8_t *label = at + 1;
        size_t len = *at;
        if (memchr(label, 0, len) != NULL || memchr(label, '.', len) != NULL)
            return false;
        if (out != text)
            *out++ = '.';
        memcpy(out, label, len);
        out[len] = '\0';
        label_fold(out + 1, out + 1);
        out += len;
    }
    return out != text;
}

/* Removes the last label from dotted text and returns it. Returns NULL if there is only one label. */
static const char *cut_label(char *text)
{
    char *dot = strrchr(text, '.');
    if (dot == NULL)
        return NULL;
    *dot = '\0';
    return dot + 1;
}

static bool is_protocol(const char *label)
{
    return strcmp(label, "_tcp") == 0 || strcmp(label, "_udp") == 0;
}

struct name_parts {
    const char *service; /* NULL if the name has no form that a registration produces. */
    const char *label;   /* A tag, an ID or _PORT._tcp. NULL for the service itself. */
    bool is_peers;
    bool may_be_port; /* The label stands where that of a named port or a stated ID does. */
};

/* Removes the label from the start of NAME or TAG.NAME. Returns false if the text has another form. */
static bool skip_label(char **text, const char *label)
{
    char *dot = strchr(*text, '.');
    if (dot == NULL || !label_is_first(label, *text))
        return false;
    *text = dot + 1;
    return true;
}

/* Removes the last label of "_PORT._tcp.peers". Returns false if the text has another form. */
static bool cut_port_peers(char *text)
{
    char *dot = strrchr(text, '.');
    if (text[0] != '_' || dot == NULL || strcmp(dot + 1, LABEL_PEERS) != 0)
        return false;
    *dot = '\0';
    return true;
}

/* Splits dotted text in one of the forms of plan_nodes (service.c) into its service and its tag, ID or port. The result
 * points into `text`, which is modified. Its `service` is NULL if no registration produces such a name. */
static struct name_parts split_text(char *text)
{
    bool is_peers = skip_label(&text, LABEL_PEERS);
    bool has_prefix = is_peers || skip_label(&text, LABEL_ALL);
    const char *last = cut_label(text);
    if (last == NULL) /* NAME */
        return (struct name_parts){.service = text, .is_peers = is_peers};
    if (last[0] != '_' && has_prefix) /* all.TAG.NAME or peers.TAG.NAME */
        return (struct name_parts){.service = last, .label = text, .is_peers = is_peers};
    if (last[0] != '_') { /* TAG.NAME, ID.NAME, _PORT._tcp.NAME or _PORT._tcp.peers.NAME */
        is_peers = cut_port_peers(text);
        return (struct name_parts){.service = last, .label = text, .is_peers = is_peers, .may_be_port = true};
    }
    if (has_prefix || text[0] != '_' || strchr(text, '.') != NULL)
        return (struct name_parts){.service = NULL};
    if (is_protocol(last)) /* _NAME._tcp */
        return (struct name_parts){.service = text + 1};
    return (struct name_parts){.service = text + 1, .label = last + 1}; /* _NAME._TAG */
}

struct pub_name *pub_port_of_tag(const struct publisher *p, const struct pub_name *head, const char *tag)
{
    if (tag[0] != '_')
        return NULL;
    char port[DNS_NAME_MAX];
    snprintf(port, sizeof(port), "%s", tag + 1);
    const char *protocol = cut_label(port);
    if (protocol == NULL || !is_protocol(protocol))
        return NULL;
    return pub_name_find(p, head, strcmp(protocol, "_udp") == 0 ? NAME_UDP_PORT : NAME_TCP_PORT, port);
}

/* Returns the service, tag or named port that the parts of a DNS name refer to, or NULL. */
static struct pub_name *find_parts(const struct publisher *p, struct name_parts parts)
{
    if (parts.service == NULL)
        return NULL;
    struct pub_name *head = pub_name_find(p, NULL, NAME_SERVICE, parts.service);
    if (head == NULL || parts.label == NULL)
        return head;
    if (parts.may_be_port) {
        struct pub_name *port = pub_port_of_tag(p, head, parts.label);
        if (port != NULL || parts.is_peers)
            return port;
    }
    struct pub_name *stated = parts.may_be_port ? pub_stated_find(p, head, parts.label) : NULL;
    return stated != NULL ? stated : pub_name_find(p, head, NAME_LABEL, parts.label);
}

struct pub_name *pub_name_at(const struct publisher *p, const struct snapshot_domain *d, const struct dns_name *name)
{
    char text[DNS_NAME_MAX];
    if (!relative_text(text, name, d->apex.len))
        return NULL;
    return find_parts(p, split_text(text));
}

/* Returns true if the weights of the served members in a region (0 for all) cause A or AAAA responses to be
 * balanced. */
static bool is_weighted_in(const struct member_list *list, uint8_t region)
{
    const struct member_filter v4 = {.members = list->served, .families = MEMBER_V4, .region = region};
    const struct member_filter v6 = {.members = list->served, .families = MEMBER_V6, .region = region};
    return member_list_is_weighted(list, v4) || member_list_is_weighted(list, v6);
}

/* Returns true if load balancing may omit addresses from the list's responses, in at least one region. */
static bool is_balanced(const struct service *s, const struct member_list *list)
{
    enum answer_mode mode = service_answer_mode(s);
    if (mode != ANSWER_AUTO)
        return mode != ANSWER_ALL;
    if (list->plan == NULL)
        return is_weighted_in(list, 0);
    for (uint8_t region = 1; region <= list->plan->regions->n; region++)
        if (is_weighted_in(list, region))
            return true;
    return false;
}

/* Returns true if LABEL.SERVICE is the name of a tag, an ID or a named port. */
static bool has_label(const struct publisher *p, const struct service *s, const char *label)
{
    const struct name_parts parts = {.service = s->folded, .label = label, .may_be_port = true};
    return registry_instance(s, label) != NULL || find_parts(p, parts) != NULL;
}

/* Returns true if `label` consists of two that each have a name, as _PORT._tcp.TAG does. */
static bool is_combination(const struct publisher *p, const struct service *s, const char *label)
{
    char first[DNS_NAME_MAX];
    for (const char *dot = strchr(label, '.'); dot != NULL; dot = strchr(dot + 1, '.')) {
        snprintf(first, sizeof(first), "%.*s", (int)(dot - label), label);
        if (has_label(p, s, first) && has_label(p, s, dot + 1))
            return true;
    }
    return false;
}

/* Sets the members of `out` that describe the service and its instances, if the name refers to any. */
static void lookup_service(const struct publisher *p, struct name_parts parts, struct publish_lookup *out)
{
    if (parts.service == NULL)
        return;
    const struct service *s = registry_service(p->registry, parts.service);
    if (s == NULL || s->is_hidden || publish_is_withheld(p, s->folded))
        return;

    if (parts.label != NULL)
        out->only = registry_instance(s, parts.label);
    if (out->only != NULL) {
        out->is_id = true;
        out->label = out->only->spec->id;
    } else {
        const struct pub_name *n = find_parts(p, parts);
        if (n == NULL) {
            out->is_combination = parts.label != NULL && is_combination(p, s, parts.label);
            return;
        }
        if (parts.label != NULL)
            out->label = n->shared.label;
        out->is_id = n->shared.kind == NAME_STATED_ID;
        out->name = n;
        out->at.list = pub_latest_list(n);
    }

    out->service = s;
    out->is_peers = parts.is_peers;
}

/* Copies the label of relative text that would be the service: the last, or the NAME of _NAME._tcp or _NAME._TAG. */
static void copy_service_label(const char *text, char out[DNS_NAME_MAX])
{
    char front[DNS_NAME_MAX];
    strcpy(front, text);
    const char *last = cut_label(front);
    if (last == NULL)
        strcpy(out, front);
    else if (front[0] == '_' && last[0] == '_')
        strcpy(out, front + 1);
    else
        strcpy(out, last);
}

bool pub_service_label_of(const struct snapshot_domain *d, const struct dns_name *name, char out[DNS_NAME_MAX])
{
    char text[DNS_NAME_MAX];
    if (!relative_text(text, name, d->apex.len))
        return false;
    copy_service_label(text, out);
    return true;
}

bool pub_is_in_own_subdomain(const struct publisher *p, const struct dns_name *name)
{
    return p->own_subdomain.len > 0 && dns_name_is_under(name, &p->own_subdomain);
}

bool publish_strip_own_subdomain(const struct publisher *p, struct dns_name *name)
{
    if (!pub_is_in_own_subdomain(p, name))
        return false;
    size_t label_len = 1U + p->own_subdomain.wire[0];
    uint8_t *label = name->wire + name->len - p->own_subdomain.len;
    memmove(label, label + label_len, p->own_subdomain.len - label_len);
    name->len = (uint8_t)(name->len - label_len);
    return true;
}

/* Returns true if static zone data defines PREFIX + LABEL + the domain. */
static bool is_static_name(struct publisher *p, const struct snapshot_domain *d, const char *prefix, const char *label)
{
    char text[DNS_NAME_MAX + sizeof("*.")];
    struct dns_name name;
    snprintf(text, sizeof(text), "%s%s", prefix, label);
    if (dns_name_parse(text, &name, NULL) != 0)
        return false;
    size_t apex_at = name.len - 1U; /* The apex replaces the root label. */
    if (apex_at + d->apex.len > DNS_NAME_MAX)
        return false;
    memcpy(name.wire + apex_at, d->apex.wire, d->apex.len);
    name.len = (uint8_t)(apex_at + d->apex.len);
    return snapshot_has_static(p->db, publisher_snapshot(p), &name, false);
}

void publish_lookup(struct publisher *p, const struct dns_name *name, struct publish_lookup *out)
{
    *out = (struct publish_lookup){.label = ""};
    const struct snapshot *snap = publisher_snapshot(p);
    if (snap == NULL)
        return;

    out->is_static = snapshot_has_static(p->db, snap, name, false);
    const struct answer_node *node = snapshot_get(p->db, snap, name, 0);
    out->is_host = node != NULL && node->is_published && node->is_host;
    const struct snapshot_domain *d = snapshot_domain_of(snap, name->wire, name->len);
    if (d == NULL) {
        out->is_remote = snapshot_is_remote(snap, name->wire, name->len);
        return;
    }

    out->is_local = true;
    const struct response_template *supplement = snapshot_get_supplement(p->db, snap, name);
    out->has_supplement = supplement != NULL;
    out->has_static_srv = supplement != NULL && template_find(supplement, DNS_SRV) != NULL;
    out->may_be_covered = d->has_wildcards || d->has_cuts;

    char text[DNS_NAME_MAX];
    if (d->is_reverse || !relative_text(text, name, d->apex.len))
        return;
    copy_service_label(text, out->service_label);
    out->is_service_static =
        is_static_name(p, d, "", out->service_label) || is_static_name(p, d, "*.", out->service_label);
    bool is_srv_name = text[0] == '_';
    out->is_all = ascii_has_prefix(text, LABEL_ALL ".");
    lookup_service(p, split_text(text), out);
    if (out->is_static || is_srv_name || out->is_all)
        return;
    if (!out->is_peers && !out->is_id && out->at.list != NULL)
        out->is_balanced = is_balanced(out->service, out->at.list);
}

void publish_lookup_drop_service(struct publish_lookup *lookup)
{
    lookup->service = NULL;
    lookup->label = "";
    lookup->is_id = false;
    lookup->is_peers = false;
    lookup->is_balanced = false;
    lookup->name = NULL;
    lookup->only = NULL;
    lookup->at = (struct member_cursor){.list = NULL};
}

const struct instance *publish_lookup_next(struct publish_lookup *lookup)
{
    if (lookup->is_id && lookup->at.list != NULL) {
        const struct member_filter heard = {.members = member_list_heard(lookup->at.list)};
        member_slot slot = member_next(&lookup->at, heard);
        return slot != 0 ? slot_member(slot)->instance : NULL;
    }
    const struct instance *only = lookup->only;
    if (only == NULL)
        return member_next_instance(&lookup->at);
    lookup->only = NULL;
    return only;
}

bool publish_is_service_name(const struct publisher *p, const char *host, const char *service)
{
    const struct snapshot *snap = publisher_snapshot(p);
    struct dns_name name;
    if (snap == NULL || strlen(service) > DNS_LABEL_MAX)
        return false;
    if (dns_name_parse(host, &name, NULL) != 0)
        return false;
    dns_name_fold_exact(&name);
    publish_strip_own_subdomain(p, &name);
    const struct snapshot_domain *d = snapshot_domain_of(snap, name.wire, name.len);
    char text[DNS_NAME_MAX];
    if (d == NULL || !relative_text(text, &name, d->apex.len))
        return false;
    char folded[DNS_LABEL_MAX + 1];
    return strchr(text, '.') == NULL && strcmp(text, label_fold(service, folded)) == 0;
}

const struct dns_name *publish_domain_at(const struct publisher *p, size_t i)
{
    const struct snapshot *snap = publisher_snapshot(p);
    if (snap == NULL || i >= snap->n_domains)
        return NULL;
    return &snap->domains[i].apex;
}

bool publish_append_domain(const struct publisher *p, struct dns_name *name)
{
    const struct dns_name *apex = publish_domain_at(p, 0);
    if (apex == NULL || name->len + apex->len > DNS_NAME_MAX)
        return false;
    memcpy(name->wire + name->len - 1, apex->wire, apex->len); /* replaces the root label */
    name->len += apex->len - 1;
    return true;
}

/* ── the instances at an address ── */
