/* Writes the objects that clients see, such as instances and alerts, from one description for all output formats. The
 * rollcall protocol and the native HTTP API pass their own writer, and `rollcall --json` prints the RESP3 types as
 * JSON, so all three have the same fields, names and types. rollcall-protocol(7) documents the fields. A duration or
 * time has its unit in its name.
 *
 * A function whose name ends in _fields adds members to a map that the caller has opened. The others write one value.
 * Unless a function says it filters, the caller checks that the client may read the object. Control thread only. */
#ifndef API_RENDER_RENDER_H
#define API_RENDER_RENDER_H

#include "model/access/access.h"
#include "base/writer.h"
#include "control/core/core.h"
#include "model/registry/changelog.h"

struct alert;
struct alert_tracker;
struct caller_list;
struct config_virtual;
struct host_reports;
struct notify;

/* The server's state, and the client to which it is shown. All pointers are borrowed. */
struct render_context {
    struct registry *registry;
    struct publisher *publisher;
    const struct host_instances *host_instances; /* NULL if host names are not resolved */
    const struct changelog *changelog;
    const struct alert_tracker *alerts;
    const struct host_reports *host_reports; /* may be NULL */
    const struct notify *notify;             /* may be NULL */
    const struct node_list *nodes;           /* NULL on a standalone server */
    const struct loop_time *time;
    const struct access_client *client;
    bool wants_secrets; /* checks are shown without redaction, if the client is an admin */
};

/* Returns the time until `end_ms` on the lease clock, or 0 if it has passed or is UINT64_MAX (never). */
static inline uint64_t render_remaining_ms(const struct render_context *context, uint64_t end_ms)
{
    if (end_ms == UINT64_MAX || end_ms <= context->time->now_ms)
        return 0;
    return end_ms - context->time->now_ms;
}

/* Returns the time since `wall_us`, or 0 if the wall clock has been set back before it. */
static inline uint64_t render_age_ms(const struct render_context *context, uint64_t wall_us)
{
    return context->time->wall_us > wall_us ? (context->time->wall_us - wall_us) / 1000 : 0;
}

/* ── service.c ── */

/* Writes a service's instance counts: registered, served, by state and silent, and whether it is hidden from DNS. `s`
 * is NULL without instances. */
void render_count_fields(struct writer *w, const struct service *s);
/* Adds the summary of the service `name` to an open map. `s` is NULL if it is not registered. */
void render_service_fields(struct writer *w, const struct render_context *context, const char *name,
                           const struct service *s);
void render_service(struct writer *w, const struct render_context *context, const struct service *s);
/* Writes one map, into an open array, for each readable service that vanished because its last instance failed. */
void render_vanished_services(struct writer *w, const struct render_context *context);
/* Writes an array with the routing of each region's clients. It is empty if `s` is NULL. */
void render_regions(struct writer *w, const char *key, const struct render_context *context, const struct service *s);
/* Writes a virtual address with its targets for a host, whose address has 4 or 16 bytes, or 0 if it is unknown. */
void render_virtual(struct writer *w, const struct render_context *context, const struct config_virtual *v,
                    const uint8_t *host, size_t host_len);

/* ── instance.c ── */

void render_instance(struct writer *w, const struct render_context *context, const struct instance *i);
/* Like render_instance, with the name of the service as the first field. */
void render_host_instance(struct writer *w, const struct render_context *context, const struct instance *i);
/* Writes only what a search needs, so that a list of all instances stays small. */
void render_instance_summary(struct writer *w, const struct render_context *context, const struct instance *i);

/* ── override.c ── */

/* Writes an override with its author and time, and a share with what each side gets. `key` is NULL in an array. */
void render_override(struct writer *w, const char *key, const struct render_context *context, const struct override *o);
/* Adds the drains that cover an instance, if there are any. */
void render_drain_fields(struct writer *w, const struct render_context *context, const struct instance *i);
/* Writes an array of the drains of the service's own tags and regions, even if they cover no instance. */
void render_group_drains(struct writer *w, const char *key, const struct render_context *context, const char *service);

/* ── change.c ── */

/* Writes an instance's change with the current instance counts of its service. */
void render_change(struct writer *w, const struct render_context *context, const struct change *c);
/* Writes a change of an override, with its actor. */
void render_override_change(struct writer *w, const struct change *c);
/* Writes an instance of a snapshot, as a change of the kind "present". */
void render_present(struct writer *w, const struct render_context *context, const struct instance *i);

/* ── callers.c ── */

/* Writes the clients that have asked this server for a service, with the names of their hosts. */
void render_callers(struct writer *w, const struct render_context *context, const struct caller_list *list);

/* ── host.c ── */

/* Writes an array of the hosts with an agent. A client that may not read all services gets those of its own token. */
void render_hosts(struct writer *w, const struct render_context *context);

/* ── node.c ── */

/* Writes an array of the cluster's nodes with the settings in which they differ. It is empty on a standalone server. */
void render_nodes(struct writer *w, const char *key, const struct render_context *context);

/* ── alerts.c; an alert event is described in notify, which also sends it to webhooks ── */

/* Writes an array of the silences that cover a service that the client may read. */
void render_silences(struct writer *w, const char *key, const struct render_context *context);
/* Returns true if the alert is active and readable, and `pattern` selects its service. "*" omits those that a host's
 * alert stands for. */
bool render_shows_alert(const struct render_context *context, const struct alert *alert, const char *pattern);
/* Writes an array of up to `max` such alerts, the critical ones first. Returns how many did not fit. */
size_t render_alerts(struct writer *w, const char *key, const struct render_context *context, const char *pattern,
                     size_t max);
/* Writes an array with the delivery status of each notifier. */
void render_notifiers(struct writer *w, const struct render_context *context);

#endif
