/* The output formats of `rollcall export`. Each converts services to text and performs no I/O. The server
 * decides which instances a name has (catalog_instance.records); a format must not derive that. */
#ifndef CLI_EXPORT_FORMAT_H
#define CLI_EXPORT_FORMAT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "cli/export/catalog.h"
#include "cli/export/static_records.h"

#define FORMAT_SERIAL_WIDTH 10 /* decimal digits of a 32-bit serial number */
#define FORMAT_TEXT_MAX     256
#define FORMAT_NS_MAX       16

struct format_options {
    const char *domain;            /* service domain, without a trailing dot */
    const char *ns[FORMAT_NS_MAX]; /* the zone's name servers, without a trailing dot */
    size_t n_ns;
    uint32_t ttl_s;
    const char *backup; /* JSON members that make a service file a backup, or NULL */
    const char *port;   /* named port to export, or NULL for the instance's main port */
    bool is_all;        /* --all: include instances that are not served */
    bool is_unlisted;   /* The command line lists no services, so their writers chose the names. */
};

/* The state of one output file. The caller may flush and empty `out` between callbacks. */
struct format_run {
    const struct format_options *options;
    struct static_records statics; /* zone format */
    const char *txt_meta;          /* zone format: the server's [dns] txt_meta */
    struct buf *out;
    /* Flushes and empties `out`, so that a large service is not held as text. May be NULL. */
    void (*spill)(struct format_run *f);
    struct buf *warnings; /* one line for each item that the format cannot represent */
    size_t n_instances;   /* instances written so far */
    bool has_underscore;  /* zone format: the owner name of an A or AAAA record contains '_' */
    bool has_serial;      /* set by `begin` if it reserved space for a serial number */
    size_t serial_offset; /* file offset of the FORMAT_SERIAL_WIDTH spaces reserved for the serial */
};

/* Flags for the command line options that a format supports. Unsupported options are rejected. */
enum format_takes { FORMAT_TAKES_DOMAIN = 1, FORMAT_TAKES_ZONE = 2, FORMAT_TAKES_PORT = 4 };

struct format {
    const char *name;
    unsigned takes;
    bool is_full_dump;   /* exports all instances as registered; other formats export only served ones by default */
    bool needs_unserved; /* also receives the instances that are not served, whatever is_all says */
    void (*begin)(struct format_run *f); /* writes the file header; may be NULL */
    /* Writes one service, which may have no instances. */
    void (*service)(struct format_run *f, const struct catalog_service *s);
    void (*end)(struct format_run *f);
};

extern const struct format format_services, format_hosts, format_zone, format_prometheus, format_haproxy, format_nginx;
extern const struct format format_nftables;       /* has no callbacks, because src/virtual writes it */
extern const struct format *const format_table[]; /* NULL-terminated */
#define FORMAT_NAMES "services, hosts, zone, prometheus, haproxy, nginx or nftables"
const struct format *format_find(const char *name); /* returns NULL for an unknown format */

/* Returns the enum listed_record flags of the records to export for the instance in one of its listed names. */
unsigned format_records(const struct format_run *f, const struct catalog_instance *i, size_t name);
/* Appends a line to f->warnings. */
void format_warn(struct format_run *f, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Starts the line of an instance in a JSON array, and counts the instance. */
void format_begin_json_instance(struct format_run *f);
/* Returns the named port, preferring TCP to UDP, or 0 if there is none. A NULL name selects the main port. */
uint16_t format_port(const struct instance_spec *spec, const char *name);
#define FORMAT_ENDPOINT_MAX (ADDRESS_TEXT_MAX + 16)
/* Formats "10.0.0.5:80" or "[2001:db8::1]:80" and returns `out`. Prefers IPv4, as the PICK command does. */
char *format_endpoint(const struct instance_spec *spec, uint16_t port, char out[FORMAT_ENDPOINT_MAX]);
/* Formats the instance's IPv4 address and returns `out`, or NULL if it has none. */
char *format_v4(const struct instance_spec *spec, char out[ADDRESS_TEXT_MAX]);
/* Formats the instance's IPv6 address and returns `out`, or NULL if it has none. */
char *format_v6(const struct instance_spec *spec, char out[ADDRESS_TEXT_MAX]);
/* Returns true if the string is valid UTF-8. */
bool format_is_utf8(const char *text);
/* Converts `name` to lower case and returns `out`. Unlike label_fold, it preserves '_'. */
char *format_lower(const char *name, char out[FORMAT_TEXT_MAX]);

#endif
