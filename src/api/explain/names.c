#include "api/explain/names.h"

#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"
#include "nameserver/publish/virtual.h"

#define LABELS_MAX 8 /* of ports, and likewise of tags */

/* The labels that come first in the alphabet, in that order. */
struct first_labels {
    char items[LABELS_MAX][LISTED_LABEL_SIZE];
    size_t n;
};

struct name_listing {
    struct writer *w;
    struct publisher *publisher;
    const struct service *service;
    struct first_labels ports, tags;
    const char *address_type; /* the type that most likely has records */
};

/* ── labels ── */

static void offer_label(struct first_labels *labels, const char *label)
{
    size_t at = labels->n;
    while (at > 0 && strcmp(labels->items[at - 1], label) > 0)
        at--;
    bool is_known = at > 0 && strcmp(labels->items[at - 1], label) == 0;
    if (is_known || at == LABELS_MAX)
        return;

    if (labels->n < LABELS_MAX)
        labels->n++;
    memmove(labels->items + at + 1, labels->items + at, (labels->n - at - 1) * sizeof(labels->items[0]));
    CSTR_COPY(labels->items[at], label);
}

/* Omits the tags with symbols, such as key=value. They are metadata, and no host name can have them. */
static void gather_labels(struct name_listing *l, const struct instance_spec *spec)
{
    char label[LISTED_LABEL_SIZE];
    for (size_t name = LISTED_FIRST_TAG; name < listed_count(spec); name++)
        if (listed_label(spec, name, label) && !tag_has_symbol(label))
            offer_label(listed_port(spec, name) != NULL ? &l->ports : &l->tags, label);
}

/* ── names ── */

static void open_name(struct writer *w, const struct dns_name *name, const char *kind, const char *type)
{
    char text[DNS_NAME_TEXT_MAX];
    dns_name_text_undotted(name->wire, text);
    writer_open_map(w, NULL);
    writer_text(w, "name", text);
    writer_text(w, "kind", kind);
    writer_text(w, "type", type);
}

static bool add_domain(const struct name_listing *l, const char *relative, struct dns_name *out)
{
    return dns_name_parse(relative, out, NULL) == 0 && publish_append_domain(l->publisher, out);
}

/* Writes PREFIX.LABEL.SERVICE, of which the first two may be "". Returns false if that name does not list the service's
 * instances. */
static bool write_name(const struct name_listing *l, const char *prefix, const char *label, const char *kind)
{
    char relative[DNS_NAME_TEXT_MAX];
    struct dns_name name;
    struct publish_lookup match;
    snprintf(relative, sizeof(relative), "%s%s%s%s%s", prefix, prefix[0] != '\0' ? "." : "", label,
             label[0] != '\0' ? "." : "", l->service->folded);
    if (!add_domain(l, relative, &name))
        return false;

    publish_lookup(l->publisher, &name, &match);
    bool is_taken = match.is_static || (match.is_id && !match.is_all); /* Below all, a tag precedes an ID. */
    bool lists_service = match.service == l->service && !is_taken;
    bool has_meant_label = (match.label[0] != '\0') == (label[0] != '\0'); /* The tag "all" has no all.SERVICE. */
    if (!lists_service || !has_meant_label)
        return false;
    open_name(l->w, &name, kind, strcmp(kind, "port") == 0 ? "SRV" : l->address_type);
    writer_close_map(l->w);
    return true;
}

static void write_virtuals(const struct name_listing *l)
{
    size_t n;
    const struct config_virtual *all = publish_virtuals(l->publisher, l->service->name, &n);
    for (const struct config_virtual *v = all; v != NULL && v < all + n; v++) {
        char address[IP_ENDPOINT_TEXT_MAX];
        struct dns_name name;
        if (!add_domain(l, v->name, &name))
            continue;
        bool is_ipv6 = ip_endpoint_text(&v->at, address)[0] == '[';
        open_name(l->w, &name, "virtual", is_ipv6 ? "AAAA" : "A");
        writer_text(l->w, "address", address);
        writer_close_map(l->w);
    }
}

static void write_names(struct writer *w, const struct render_context *context, const struct service *s)
{
    struct name_listing l = {.w = w, .publisher = context->publisher, .service = s};
    bool has_only_ipv6 = s->n_registered > 0;
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link) {
        gather_labels(&l, i->spec);
        has_only_ipv6 &= i->spec->has_v6 && !i->spec->has_v4;
    }
    l.address_type = has_only_ipv6 ? "AAAA" : "A";

    write_name(&l, "", "", "service");
    write_name(&l, LABEL_ALL, "", "all");
    write_name(&l, LABEL_PEERS, "", "peers");
    write_virtuals(&l);
    for (size_t k = 0; k < l.ports.n; k++)
        write_name(&l, "", l.ports.items[k], "port");
    for (size_t k = 0; k < l.tags.n; k++)
        if (!write_name(&l, "", l.tags.items[k], "tag"))
            write_name(&l, LABEL_ALL, l.tags.items[k], "tag");
}

void names_write(struct writer *w, const char *key, const struct render_context *context, const struct service *s)
{
    writer_open_array(w, key);
    if (s != NULL)
        write_names(w, context, s);
    writer_close_array(w);
}
