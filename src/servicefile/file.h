/* Service files: what *.json in the folder of service files, and `rollcall import`, read. Pure: bytes in, descriptions
 * out.
 *
 * Two forms, also both in one file: Consul's service definitions,
 *
 *     {"service": {"name": "web", "id": "web-1", "address": "10.0.0.5", "port": 8080, "tags": ["blue"],
 *                  "check": {"http": "http://:8080/healthz", "interval": "10s"}}}
 *     {"services": [{...}, {...}]}
 *
 * and a list of instances by the name of their service, each an address with its port or an object as above:
 *
 *     {"services": {"web": ["10.0.0.5:8080", "[2001:db8::1]:8080", {"address": "10.0.0.6", "port": 8080}]}}
 *
 * rollcall-services(5) has every key. Nothing is skipped in silence: what has no meaning here is a warning, what cannot
 * be done is an error. */
#ifndef SERVICEFILE_FILE_H
#define SERVICEFILE_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "registry/description.h"

#define BACKUP_TEXT_MAX  40
#define SERVICE_FILE_MAX (16 * 1024 * 1024) /* bytes of a file, unless the options say otherwise */

struct service_file_options {
    const char *label; /* what the file is called in messages: its name */
    const struct description_limits *limits;
    size_t size_max;            /* bytes of the file; 0: SERVICE_FILE_MAX */
    const char *address;        /* of definitions without one; NULL: there is none, they are errors */
    const char *address_option; /* where it would be given, for that error: "[registry] services_address" */
    /* false: instances are permanent and never removed by a check; `lease` and `remove` are warnings */
    bool takes_leases;
    uint32_t lease_default_ms; /* of a definition without `lease`, where leases are taken; 0: permanent */
};

struct service_file_item {
    char service[SERVICE_NAME_MAX + 1]; /* as written */
    struct description *desc;           /* a reference */
    unsigned line;                      /* where its definition begins */
    bool is_draining;                   /* only where leases are taken */
};

/* What `rollcall backup` notes of itself; empty texts in other files. */
struct service_file_backup {
    char registry[BACKUP_TEXT_MAX]; /* of which registry it is: registry_id of INFO */
    char time[BACKUP_TEXT_MAX];
};

struct service_file {
    struct service_file_item *items; /* owned, in the order of the file */
    size_t n;
    struct service_file_backup backup;
};

/* Reads everything or nothing. ERR_BADARG and ERR_LIMIT with "LABEL:LINE: services[1].port: ..." and what would be
 * right, ERR_NOMEM. No two items have the same service and id. Each warning is a line of `warnings` (NULL: not wanted);
 * one about a key is given once for a file. */
int service_file_parse(const char *text, size_t len, const struct service_file_options *o, struct service_file *out,
                       struct buf *warnings, struct err *e) MUST_CHECK;
void service_file_fini(struct service_file *f);

/* Orders by service and id as they are compared: case folded, '_' as '-'. 0: both name the same instance. */
int service_file_compare(const struct service_file_item *a, const struct service_file_item *b);

#endif
