/* Options as data: what a row of the table (options.c) says, and what a type of value can do. Private to config/.
 *
 * The rows feed the parser, the defaults, the reload check, the sample file and the manual page. */
#ifndef CONFIG_OPTION_H
#define CONFIG_OPTION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "config/config.h"

struct option;

/* A type of value. `base` is the struct that row->offset counts from. */
struct option_type {
    const char *name; /* as the manual calls it: "duration" */
    /* Parses `value` into the field, replacing what it holds; an empty value empties a list or a text. ERR_BADARG with
     * a text that says what would be right, ERR_NOMEM. On failure the field holds the old value, the new one or part
     * of it: the whole configuration is thrown away. */
    int (*set)(const struct option *row, const char *value, void *base, struct err *e);
    bool (*is_equal)(const struct option *row, const void *a, const void *b);
    void (*clear)(const struct option *row, void *base); /* frees what the field owns; NULL: nothing */
};

struct option {
    const char *section, *key;
    const struct option_type *type;
    size_t offset;            /* of the field, in struct config or the struct of a named section */
    size_t count_offset;      /* lists: of their size_t */
    const char *value;        /* the default, as a file would have it */
    const char *dev_value;    /* with --dev; NULL: the same */
    uint64_t min, max;        /* counts: as they are; durations: ms; sizes: bytes; texts: at most `max` bytes */
    size_t len_max;           /* lists: elements at most; 0: CONFIG_LIST_MAX */
    const char *const *words; /* choices, in the order of their enum; ends with NULL */
    const char *sample;       /* shown in the sample where the default is empty */
    bool is_fixed;            /* a reload cannot change it */
    const char *help;         /* one paragraph of whole sentences, without mark-up */
};

enum section_kind {
    SECTION_PLAIN,
    SECTION_SERVICE, /* [service NAME] */
    SECTION_SCRIPT,  /* [script NAME] */
    SECTION_REGION,  /* [region NAME] */
    SECTION_NOTIFY,  /* [notify NAME] */
    SECTION_FORWARD, /* [forward] and [forward DOMAIN]; rows count from struct config_forward */
};

struct section {
    const char *name;
    enum section_kind kind;
    enum { SECTION_NAME_NONE, SECTION_NAME_MAY, SECTION_NAME_MUST } takes_name;
    const char *sample_name;
    const char *help;
};

extern const struct section section_table[]; /* ends with a NULL name */
extern const struct option option_table[];   /* ends with a NULL section; rows of a section stand together */

const struct section *section_find(const char *name); /* NULL: none */
const struct option *option_find(const char *section, const char *key);
/* The struct that the rows of a section without a name count from. */
void *option_base(const struct option *row, struct config *c);

/* values.c */
extern const struct option_type option_count, option_count16, option_duration, option_seconds, option_size,
    option_size64, option_yesno, option_switch, option_choice, option_word, option_text, option_region, option_address,
    option_path;
/* "1 to 64", "1s to 24h", "no|yes"; "" where the row has no bounds. Returns out. */
#define OPTION_BOUNDS_MAX 128
char *option_bounds(const struct option *row, char out[OPTION_BOUNDS_MAX]);
/* Which of the row's words it is, in any case. ERR_BADARG. */
int option_word_index(const struct option *row, const char *value, unsigned *out, struct err *e) MUST_CHECK;

/* lists.c: calls `each` with every element and its index. */
typedef int option_each(const struct option *row, const char *element, size_t i, void *base, struct err *e);
int option_list(const struct option *row, const char *value, void *base, option_each *each, size_t *count,
                struct err *e) MUST_CHECK;
int option_network(const char *text, struct config_network *out, struct err *e) MUST_CHECK;
int option_port(const char *text, uint16_t *out) MUST_CHECK; /* decimal digits only, 0 to 65535 */
/* "etcd-1.example:2379", "[2001:db8::5]": how long the host is; the port stays as it was where there is none.
 * ERR_BADARG. */
int option_host(const char *text, size_t *len, uint16_t *port) MUST_CHECK;
extern const struct option_type option_cpus, option_listen, option_networks, option_domains, option_files,
    option_addresses, option_hosts, option_texts, option_check, option_regions;

/* forward.c */
extern const struct option_type option_upstreams, option_clients, option_domain, option_clusters;

/* import.c */
extern const struct option_type option_imports;

/* notify.c; as fields of named sections they are never compared */
extern const struct option_type option_words, option_hours, option_url, option_server, option_mail, option_mails;

static inline void *option_field(const struct option *row, void *base)
{
    return (char *)base + row->offset;
}

static inline const void *option_field_const(const struct option *row, const void *base)
{
    return (const char *)base + row->offset;
}

#endif
