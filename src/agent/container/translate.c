/* Translates an inspected container into a service instance.
 *
 * The labels say what to register (labels.c), and the network settings say where (endpoint.c). This file confines the
 * checks to the container and builds the spec. */
#include "agent/container/translate.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent/container/objects.h"
#include "agent/source.h"
#include "base/text/cstr.h"

#define SHORT_ID_LEN 12 /* as in `docker ps` */

void container_name(const json_t *container, char out[CONTAINER_NAME_MAX + 1])
{
    const char *name = object_text(container, "Name");
    snprintf(out, CONTAINER_NAME_MAX + 1, "%s", name + strspn(name, "/"));
    for (char *at = out; *at != '\0'; at++)
        if (*at <= ' ' || *at > '~')
            *at = '?';
}

/* Returns why a label must not have this check, or NULL. */
static const char *find_violation(const struct check_spec *check)
{
    if (check->type == CHECK_SCRIPT || check->type == CHECK_TTL)
        return "a label cannot have a script or ttl check; use HEALTHCHECK";
    if (check->host[0] != '\0')
        return "the check always probes the container; leave out the host, as in http://:8080/healthz";
    if (check->redirects > 0)
        return "the check must not follow redirects; set redirects=0";
    return NULL;
}

/* Returns a copy of a check that has no host, with the port `port`. */
static const char *replace_port(const struct check_spec *check, uint16_t port, struct arena *strings)
{
    const char *authority = strstr(check->text, "://") + strlen("://");
    const char *old_port = authority + check_userinfo_len(authority);
    const char *rest = old_port + strspn(old_port, ":0123456789");
    size_t size = strlen(check->text) + sizeof(":65535");
    char *text = arena_alloc(strings, size);
    snprintf(text, size, "%.*s:%u%s", (int)(old_port - check->text), check->text, port, rest);
    return text;
}

/* Sets *out to the text of the check, with the port at which the agent reaches the container's port. */
static int confine_check(const struct translation_input *in, struct labels *l, const struct endpoint *ep,
                         const struct check_spec *check, const char **out, struct err *e)
{
    const char *violation = find_violation(check);
    if (violation != NULL)
        return err_set(e, ERR_BADARG, "%s", violation);
    struct container_port inner = {.number = check->port, .is_udp = check->type == CHECK_UDP};
    if (inner.number == 0)
        inner.number = ep->inner.number;
    if (inner.number == 0)
        return err_set(e, ERR_BADARG, "the container has no port; set rollcall.port, or give the check a port");
    uint16_t port = endpoint_probe_port(ep, in, l, inner);
    if (port == 0)
        return err_set(e, ERR_BADARG,
                       "port %u is not known to be this container's; on the host's network, name it with "
                       "rollcall.port.NAME, and otherwise publish it",
                       inner.number);
    *out = replace_port(check, port, &l->strings);
    return 0;
}

static int confine_checks(const struct translation_input *in, struct labels *l, const struct endpoint *ep,
                          const char *out[], struct err *e)
{
    for (size_t i = 0; i < l->n_checks; i++) {
        struct check_spec *check = NULL;
        struct err cause;
        int rc = check_spec_new(l->checks[i].spec, &check, &cause);
        if (rc != 0)
            return err_set(e, rc, "invalid label %.64s: %s", l->checks[i].key, cause.text);
        rc = confine_check(in, l, ep, check, &out[i], &cause);
        free(check);
        if (rc != 0)
            return err_set(e, rc, "invalid label %.64s: %s", l->checks[i].key, cause.text);
    }
    return 0;
}

static int build_spec(const json_t *container, const struct labels *l, const struct endpoint *ep,
                      const char *const checks[], struct instance_spec **out, struct err *e)
{
    /* Unlike the name, the ID survives a rename, and differs from that of the container which this one replaces. */
    char id[SHORT_ID_LEN + 1];
    CSTR_COPY(id, object_text(container, "Id"));
    char port[sizeof("65535/udp")];
    snprintf(port, sizeof(port), "%u%s", ep->port, ep->inner.is_udp && ep->port != 0 ? "/udp" : "");

    struct port_input ports[LABELS_LIST_MAX];
    char numbers[LABELS_LIST_MAX][sizeof("65535/udp")];
    size_t n_ports = 0;
    for (size_t i = 0; i < l->n_ports; i++) {
        if (ep->ports[i] == 0)
            continue;
        snprintf(numbers[i], sizeof(numbers[i]), "%u%s", ep->ports[i], l->ports[i].port.is_udp ? "/udp" : "");
        ports[n_ports++] = (struct port_input){.name = l->ports[i].name, .number = numbers[i]};
    }

    struct spec_input input = {
        .id = id,
        .stated_id = l->id,
        .address = ep->address,
        .port = port,
        .tags = l->tags,
        .n_tags = l->n_tags,
        .ports = ports,
        .n_ports = n_ports,
        .checks = checks,
        .n_checks = l->n_checks,
    };

    struct meta meta[LABELS_ATTRIBUTES_MAX];
    struct region_input region_addresses[LABELS_ATTRIBUTES_MAX];
    const struct attribute_lists lists = {.meta = meta, .region_addresses = region_addresses};
    for (size_t i = 0; i < l->n_attributes; i++)
        attribute_add(&input, &lists, l->attributes[i].id, l->attributes[i].key, l->attributes[i].value);
    return spec_new(&input, &spec_default_limits, out, e);
}

static int translate_labels(const struct translation_input *in, struct labels *l, struct translation *out,
                            struct buf *warnings, struct err *e)
{
    struct endpoint ep;
    int rc = endpoint_choose(in, l, &ep, warnings, e);
    if (rc != 0 || ep.address[0] == '\0')
        return rc;
    const char *checks[LABELS_LIST_MAX];
    rc = confine_checks(in, l, &ep, checks, e);
    if (rc != 0)
        return rc;

    CSTR_COPY(out->service, l->service);
    if (l->project != NULL)
        CSTR_COPY(out->project, l->project);
    strcpy(out->probe_address, ep.probe_address);
    strcpy(out->probe_ipv6, ep.probe_ipv6);
    out->choices = ep.choices;
    out->is_proxied = ep.access == ENDPOINT_PROXIED;
    return build_spec(in->container, l, &ep, checks, &out->spec, e);
}

int container_translate(const struct translation_input *in, struct translation *out, struct buf *warnings,
                        struct err *e)
{
    *out = (struct translation){0};
    struct labels l;
    int rc = labels_read(in->container, in->inherited, in->uses_compose, &l, warnings, e);
    if (rc == 0 && l.service != NULL)
        rc = translate_labels(in, &l, out, warnings, e);
    out->is_mistake = l.has_own && (rc != 0 || l.service == NULL);
    labels_fini(&l);
    return rc;
}

int container_translate_exited(const struct translation_input *in, struct translation *out, struct buf *warnings,
                               struct err *e)
{
    static const struct endpoint host = {.address = SOURCE_HOST_ADDRESS};
    *out = (struct translation){0};
    struct labels l;
    int rc = labels_read(in->container, in->inherited, in->uses_compose, &l, warnings, e);
    if (rc == 0 && l.service != NULL) {
        CSTR_COPY(out->service, l.service);
        l.n_checks = 0;
        rc = build_spec(in->container, &l, &host, NULL, &out->spec, e);
    }
    out->is_mistake = l.has_own && (rc != 0 || l.service == NULL);
    labels_fini(&l);
    return rc;
}
