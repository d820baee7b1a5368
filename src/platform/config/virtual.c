#include "platform/config/virtual.h"

#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

/* Sets the names of a zeroed virtual address. `tag` may be "". */
static void set_names(struct config_virtual *v, const char *service, const char *tag)
{
    label_fold(service, v->service);
    label_fold(tag, v->tag);
    const char *dot = tag[0] != '\0' ? "." : "";
    snprintf(v->name, sizeof(v->name), "virtual.%.*s%s%.*s", DNS_LABEL_MAX, tag, dot, SERVICE_NAME_MAX, service);
    for (char *at = v->name; *at != '\0'; at++)
        *at = ascii_to_lower(*at);
}

/* Parses [TAG=]ADDRESS:PORT into a zeroed `v`. */
static int parse_entry(const char *text, const char *service, struct config_virtual *v, struct err *e)
{
    char tag[sizeof(v->tag) + 1] = ""; /* An overlong tag stays too long. */
    const char *equals = strchr(text, '=');
    if (equals != NULL) {
        CSTR_COPY_UNTIL(tag, text, "=");
        if (!tag_is_label(tag))
            return err_set(e, ERR_BADARG, "invalid tag \"%s\": expected one DNS label, such as primary", tag);
        text = equals + 1;
    }

    if (!ip_endpoint_parse(text, &v->at))
        return err_set(e, ERR_BADARG,
                       "invalid address \"%.60s\": expected an IP address and a port, such as 198.18.0.10:80 or "
                       "[fd00:18::10]:80",
                       text);
    if (!ip_endpoint_is_ordinary(&v->at))
        return err_set(e, ERR_BADARG,
                       "%.60s is a loopback, link-local, multicast, metadata or reserved address; use an unused one, "
                       "such as 198.18.0.10",
                       text);

    set_names(v, service, tag);
    return 0;
}

/* Relates a new address to an earlier one of its service. Two of one name and family share the instances. */
static int pair_up(struct config_virtual *earlier, struct config_virtual *v, struct err *e)
{
    if (strcmp(earlier->tag, v->tag) != 0)
        return 0;
    if (earlier->at.port != v->at.port)
        return err_set(e, ERR_BADARG, "all addresses of %s must have the same port", v->name);
    if (earlier->at.is_v6 != v->at.is_v6)
        return 0;
    if (earlier->part != VIRTUAL_WHOLE)
        return err_set(e, ERR_BADARG, "%s can have at most two IPv4 and two IPv6 addresses", v->name);
    earlier->part = VIRTUAL_FIRST_HALF;
    v->part = VIRTUAL_SECOND_HALF;
    return 0;
}

/* Appends element `i` of the list to the service's virtual addresses. */
static int virtual_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    struct config_service *service = base;
    if (!service_name_is_in_dns(service->name))
        return err_set(e, ERR_BADARG, "a service with a dot is not in DNS; for a tag, use TAG=ADDRESS:PORT");
    service->virtuals = xreallocarray(service->virtuals, i + 1, sizeof(*service->virtuals));
    struct config_virtual *v = &service->virtuals[i];
    memset(v, 0, sizeof(*v));
    int rc = parse_entry(element, service->name, v, e);
    for (size_t k = 0; rc == 0 && k < i; k++)
        rc = pair_up(&service->virtuals[k], v, e);
    service->policy.virtual_hash = hash_text(element, service->policy.virtual_hash);
    return rc;
}

static void virtual_clear(const struct option *row, void *base)
{
    struct config_service *service = base;
    free(service->virtuals);
    service->virtuals = NULL;
}

const struct option_type option_virtual = {"list", .set = option_list_set, .each = virtual_each, .clear = virtual_clear,
                                           .is_portable = option_always_portable};

/* Adds the addresses of a service's section to `seen`, a tree of tsearch(3). */
static int verify_section(const struct ini_section *s, void **seen, struct err *e)
{
    const struct config_service *service = s->values;
    for (size_t i = 0; i < service->n_virtuals; i++) {
        char address[IP_ADDRESS_TEXT_MAX];
        struct ip_endpoint **first = xcheck(tsearch(&service->virtuals[i].at, seen, ip_endpoint_compare));
        if (*first != &service->virtuals[i].at)
            return ini_error(s, "virtual", e, "%s is already the address of %s", ip_endpoint_address(*first, address),
                             CONTAINER_OF(*first, struct config_virtual, at)->name);
    }
    return 0;
}

int config_virtual_verify(const struct ini_section *first, struct err *e)
{
    void *seen = NULL;
    int rc = 0;
    for (const struct ini_section *s = first; rc == 0 && s != NULL; s = s->next)
        if (s->section == first->section)
            rc = verify_section(s, &seen, e);
    while (seen != NULL) /* A node starts with its key. */
        tdelete(*(struct ip_endpoint **)seen, &seen, ip_endpoint_compare);
    return rc;
}
