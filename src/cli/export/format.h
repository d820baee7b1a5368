/* The formats of `rollcall export`: each turns services into the text of a file. Pure. */
#ifndef CLI_EXPORT_FORMAT_H
#define CLI_EXPORT_FORMAT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "cli/export/catalog.h"

#define FORMAT_STAMP_WIDTH 10 /* digits of a number of 32 bits */
#define FORMAT_TEXT_MAX    256

struct format_options {
    const char *domain; /* without a dot at the end */
    const char *ns;     /* likewise */
    uint32_t ttl_s;
    const char *backup; /* services: the note of a backup, as JSON; NULL: it is none */
    const char *port;   /* a named port in place of the instance's own; NULL: that */
};

/* One file while it is written. `out` may be emptied between calls. */
struct format_run {
    const struct format_options *options;
    struct buf *out;
    struct buf *warnings; /* a line for each thing that the file cannot say */
    size_t n_instances;   /* written so far */
    bool has_underscore;  /* zone: an address has an owner with one */
    bool has_stamp;       /* `begin` sets both: the text has a place for a number that grows with each change, */
    size_t stamp_at;      /* FORMAT_STAMP_WIDTH bytes from its beginning, blank */
};

/* What a format makes use of; the options of others are refused. */
enum format_takes { FORMAT_TAKES_DOMAIN = 1, FORMAT_TAKES_ZONE = 2, FORMAT_TAKES_PORT = 4 };

struct format {
    const char *name;
    unsigned takes;
    bool is_whole; /* has instances in every state; others have the served ones, unless all are asked for */
    void (*begin)(struct format_run *f); /* NULL: nothing to write */
    /* May be called with a service without instances. Out of memory: `out` has failed. */
    void (*service)(struct format_run *f, const struct catalog_service *s);
    void (*end)(struct format_run *f);
};

extern const struct format format_services, format_hosts, format_zone, format_prometheus, format_haproxy, format_nginx;
extern const struct format *const format_table[]; /* ends with NULL */
#define FORMAT_NAMES "services, hosts, zone, prometheus, haproxy or nginx"
const struct format *format_find(const char *name); /* NULL: there is none */

/* A line of the warnings. */
void format_warn(struct format_run *f, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* The port of that name, tcp before udp; 0 if it has none. `name` NULL: the instance's own. */
uint16_t format_port(const struct description *d, const char *name);
/* "10.0.0.5:80", "[2001:db8::1]:80": of an instance with both, the IPv4 address, as PICK does. */
#define FORMAT_ENDPOINT_MAX (ADDRESS_TEXT_MAX + 16)
char *format_endpoint(const struct description *d, uint16_t port, char out[FORMAT_ENDPOINT_MAX]);
/* One of the two addresses as text; NULL if it has none of this kind. */
char *format_v4(const struct description *d, char out[ADDRESS_TEXT_MAX]);
char *format_v6(const struct description *d, char out[ADDRESS_TEXT_MAX]);
/* True if every byte of the text is part of a UTF-8 character. */
bool format_is_text(const char *text);
/* `name` in lower case. The same name folded differs where it has a '_'. */
char *format_lower(const char *name, char out[FORMAT_TEXT_MAX]);

#endif
