#include "control/health/own_names.h"

#include <string.h>

#include "base/text/cstr.h"

void served_domains_add(struct served_domains *d, const char *domain)
{
    if (d->n < SERVED_DOMAINS_MAX && strlen(domain) < CHECK_HOST_MAX)
        strcpy(d->names[d->n++], domain);
}

static bool gives_tag(const struct check_spec *check, const char *tag)
{
    char given[CHECK_SPEC_TEXT_MAX];
    return check->has_tag && label_equal(check_tag(check, given), tag);
}

/* Returns whether the instance has the tag, or can gain it from a check. */
static bool can_have_tag(const struct own_names *names, const char *tag)
{
    const struct instance_spec *spec = names->spec;
    for (size_t k = 0; k < spec_n_registered_tags(spec); k++)
        if (label_equal(spec->more->tags[k], tag))
            return true;
    for (size_t k = 0; k < spec->n_checks; k++)
        if (gives_tag(&spec->more->checks[k], tag))
            return true;
    return gives_tag(names->check, tag);
}

/* Returns whether `labels`, which stand in front of the service, select a set with the instance. "" selects all. */
static bool selects_instance(const struct own_names *names, const char *labels)
{
    if (labels[0] == '\0' || label_equal(labels, names->id))
        return true;
    const char *stated_id = attribute_text(names->spec, ATTRIBUTE_STATED_ID);
    if (stated_id != NULL && label_equal(labels, stated_id))
        return true;
    return can_have_tag(names, labels);
}

static const char *skip_label(const char *labels)
{
    const char *dot = strchr(labels, '.');
    return dot != NULL ? dot + 1 : "";
}

/* Judges a name without its domain, and overwrites its last dot. See "DNS names" in rollcalld(8) for the forms. */
static enum own_name find_relative(const struct own_names *names, char *name)
{
    const char *service = name;
    const char *labels = "";
    char *last_dot = strrchr(name, '.');
    if (last_dot != NULL) {
        *last_dot = '\0';
        service = last_dot + 1;
        labels = name;
    }
    if (!label_equal(service, names->service))
        return OWN_NAME_NONE;

    if (label_is_reserved(labels))
        return selects_instance(names, skip_label(labels)) ? OWN_NAME_DIRECT : OWN_NAME_NONE;
    if (selects_instance(names, labels))
        return OWN_NAME_DIRECT;
    bool is_virtual = label_is_first(LABEL_VIRTUAL, labels) && names->spec->port != 0;
    if (is_virtual && selects_instance(names, skip_label(labels)))
        return OWN_NAME_VIRTUAL;
    return OWN_NAME_NONE;
}

enum own_name own_names_find(const struct own_names *names, const char *host)
{
    if (names->domains == NULL || host[0] == '\0')
        return OWN_NAME_NONE;
    for (size_t i = 0; i < names->domains->n; i++) {
        char name[CHECK_HOST_MAX];
        CSTR_COPY(name, host);
        if (!name_remove_domain(name, names->domains->names[i]))
            continue;
        enum own_name found = find_relative(names, name);
        if (found != OWN_NAME_NONE) /* Otherwise it may still be in the cluster's subdomain. */
            return found;
    }
    return OWN_NAME_NONE;
}
