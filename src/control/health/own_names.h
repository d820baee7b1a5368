/* Recognizes the DNS names that can return an instance, such as web.service.local, when its own check names one.
 *
 * Such a check must not look the name up. The response depends on the check's own result and may lead to any instance,
 * so one crash would fail all of them, and a new service would never start. The probe connects to the instance instead.
 *
 * The decision rests only on the registration and the domains. Every node and the agent therefore agree on it, and it
 * does not change when other instances come or go. */
#ifndef CONTROL_HEALTH_OWN_NAMES_H
#define CONTROL_HEALTH_OWN_NAMES_H

#include "model/spec/spec.h"
#include "platform/config/config.h"

#define SERVED_DOMAINS_MAX (CONFIG_LIST_MAX + 1)

/* The domains below which the servers publish services, including the subdomain that stands for their own cluster. */
struct served_domains {
    char names[SERVED_DOMAINS_MAX][CHECK_HOST_MAX]; /* without a final dot */
    size_t n;
};

/* Ignores a domain that is too long for the host of a check, or for which there is no room. */
void served_domains_add(struct served_domains *d, const char *domain);

/* What the names of an instance depend on. */
struct own_names {
    const struct served_domains *domains; /* NULL recognizes no name. */
    const struct instance_spec *spec;
    const struct check_spec *check; /* the one that is probed, which may be the service's default */
    /* Copies, because the agent may forget an instance during a probe. Its `spec` has another ID. */
    char service[SERVICE_NAME_MAX + 1], id[INSTANCE_ID_MAX + 1];
};

enum own_name {
    OWN_NAME_NONE,    /* The name of something else, including another instance and a tag that this one cannot have. */
    OWN_NAME_DIRECT,  /* It returns the instance's address. */
    OWN_NAME_VIRTUAL, /* It returns a virtual address, whose port is translated to the instance's. */
};

/* `host` may have any letter case, and a final dot. */
enum own_name own_names_find(const struct own_names *names, const char *host);

#endif
