/* Declares the agent's record of one Docker or Podman container, and the table that holds all these records. Private to
 * this directory. */
#ifndef AGENT_CONTAINER_IO_CONTAINER_H
#define AGENT_CONTAINER_IO_CONTAINER_H

#include "agent/container/io/containers.h"
#include "agent/container/io/inspection.h"
#include "agent/container/io/port_probe.h"
#include "agent/container/translate.h"
#include "base/list.h"
#include "base/map.h"
#include "platform/net/hostnet/hostnet.h"

#define CONTAINERS_MAX         4096 /* with relevant labels, of all engines together */
#define CONTAINER_MESSAGE_SIZE 400

struct container_table {
    struct ev_loop *loop;
    struct source *source;
    struct containers_options options; /* without `engines` */
    json_t *own_networks;              /* of the container in which the agent runs, or NULL */
    json_t *servers;                   /* has a key for each service with a container that has listened, or is NULL */
    json_t *reach;                     /* agent_location.reach, for the inspections since the last listing */

    char host_address[ADDRESS_TEXT_MAX]; /* see struct agent_location */
    struct hostnet_ip route;             /* its route_address, which may be absent */

    struct map by_id;
    struct list queue;  /* containers that wait for an inspection */
    struct list guests; /* containers that have a provider_id */
    size_t n_inspections;
    size_t n_unsettled; /* containers without a first outcome */
    ev_timer *wakeup;   /* The source's timer. It is started when the queue can advance, or n_unsettled drops to 0. */
    bool is_full;
    bool has_news; /* A skip_reason has changed. */
    struct known_images images;
};

struct container {
    struct map_node node;
    struct container_table *table;
    struct engine_link *engine;
    char id[API_ID_SIZE];
    char provider_id[API_ID_SIZE]; /* api_network_provider, or "" */
    char name[CONTAINER_NAME_MAX + 1];

    /* For containers.c: what the listings said. */
    uint64_t summary_hash, provider_hash;               /* 0 if an event has come since */
    uint64_t listed, listed_unhealthy, provider_listed; /* engine->n_listings at the time */

    struct list guest_link;
    struct list queue_link;
    struct inspection inspection;
    bool is_inspecting;
    bool is_stale;                    /* It has changed since the inspection in progress began. */
    bool has_exited;                  /* It has exited since then, so the result must be discarded. */
    bool is_settled;                  /* It has been put, rejected, or has failed to be inspected. */
    struct lifecycle_verdict verdict; /* that of the latest put */
    bool is_put;                      /* The inventory has its instance. */
    bool is_unseen;                   /* It has been created or started, has got no signal, and is not put. */
    uint32_t retry_ms;                /* the delay after the last failed inspection, or 0 */
    uint64_t inspect_at_ms, inspected_ms;
    json_t *inherited;      /* labels_of_image, once it is known */
    json_t *exit_record;    /* api_container_of_exit, if it has exited before any translation; else NULL */
    uint64_t problems_hash; /* of the messages that were logged last */

    bool may_work;                            /* by the state that a failed inspection has still shown */
    bool has_labels;                          /* It asks to be registered. */
    char service_label[SERVICE_NAME_MAX + 1]; /* labels_claimed_service */
    char skip_reason[CONTAINER_MESSAGE_SIZE]; /* why it has no instance although it has labels, or "" */
    bool has_invalid_label;                   /* That reason is a mistake, and raises an alert. */

    struct api_state state; /* at the last inspection, but with the status of a later exit */
    struct translation translation;
    struct container_lifecycle lifecycle;
    struct port_probe probe;
    size_t probed_choice;      /* the index of the probe's port in translation.choices */
    bool probes_ipv6;          /* The probe goes to translation.probe_ipv6. */
    bool is_second_probe;      /* The other address has been probed for that port already. */
    struct dual_stack results; /* of these two probes */
    uint16_t open_port;        /* see struct translation_input */
    ev_timer timer;
};

struct container *container_find(const struct container_table *t, const char *id); /* Returns NULL if unknown. */
/* Adds a container and requests its inspection. Returns NULL if the table is full. */
struct container *container_add(struct container_table *t, struct engine_link *engine, const char *id);
/* Frees a container, and leaves its instance in the inventory. */
void container_free(struct container *c);

/* These start no request and free no container, so they are safe in the callbacks of an engine. */
void container_request_inspection(struct container *c);
void container_handle_event(struct container *c, const struct api_event *event);
void container_handle_engine_loss(struct container *c);
void container_note_labels(struct container *c, json_t *labels);

/* Makes t->wakeup fire in the next iteration of the event loop. */
void container_table_wake(struct container_table *t);
/* Starts the queued inspections for which there is room. Call it when t->wakeup fires. */
void container_table_start_inspections(struct container_table *t);

#endif
