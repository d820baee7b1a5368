/* The building blocks of a configuration schema: value types, option rows and sections. */
#ifndef CONFIG_OPTION_H
#define CONFIG_OPTION_H

#include "config/config.h"
#include "config/ini.h"

/* Units for the bounds of a row. */
#define MS         UINT64_C(1)
#define SECOND     (1000 * MS)
#define HOUR       (3600 * SECOND)
#define DAY        (24 * HOUR)
#define KIB        UINT64_C(1024)
#define MIB        (KIB * KIB)
#define GIB        (KIB * MIB)
#define PATH_BYTES 1023

#define NAME_CHARS    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_."
#define OPTIONS(rows) rows, sizeof(rows) / sizeof((rows)[0])

struct option;

/* A type of value. `base` is the struct that row->offset counts from. */
struct option_type {
    const char *name; /* as the manual calls it: "duration" */
    /* Parses `value` into the field. It is called at most once for a field, which is zero unless the section's init
     * callback has set it. Returns 0, ERR_NOMEM, or ERR_BADARG with a message that describes a valid value. */
    int (*set)(const struct option *row, const char *value, void *base, struct err *e);
    bool (*is_equal)(const struct option *row, const void *a, const void *b); /* required for is_fixed rows */
    void (*clear)(const struct option *row, void *base); /* frees what the field owns; NULL: nothing */
};

struct option {
    const char *section, *key;
    const struct option_type *type;
    size_t offset;            /* of the field, in the struct of the section */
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

/* The callbacks are optional. They return 0 or ERR_BADARG. */
struct config_section {
    const char *name;
    const struct option *rows;
    size_t n_rows;
    size_t size; /* of the struct that the rows fill; 0: they fill struct config */
    const char *help;
    const char *sample_name;                            /* set if the section requires a name, as in [service web] */
    bool folds_name;                                    /* names are compared after label_fold() */
    int (*check_name)(const char *name, struct err *e); /* NULL: the section takes no name */
    /* Prepares s->values before the rows are applied. A named section can read all unnamed sections here. */
    int (*init)(const struct draft_section *s, struct config *c, struct err *e);
    /* Validates s->values and computes derived values, after the rows of all sections have been applied. */
    int (*finish)(const struct draft_section *s, struct config *c, struct err *e);
};

/* A setting that is an error if an optional part of the program was left out of the build. */
struct config_requirement {
    unsigned part;            /* one bit */
    const char *build_switch; /* "--without-http" */
    const struct config_section *section;
    const char *key, *value; /* NULL: any key, and the section stays zeroed instead of receiving its defaults */
};

struct config_schema {
    const struct config_section *const *sections; /* in the order of the documents */
    size_t n_sections;
    const struct config_requirement *requirements;
    size_t n_requirements;
    unsigned missing_parts;
    /* Checks the rules that span features, after all other checks. May be NULL. */
    int (*verify)(const struct draft *d, const struct config *c, struct err *e);
};

/* values.c */
extern const struct option_type option_count, option_count16, option_duration, option_seconds, option_size,
    option_size64, option_yesno, option_switch, option_choice, option_word, option_text, option_region, option_address,
    option_path;
/* "1 to 64", "1s to 24h", "no|yes"; "" where the row has no bounds. Returns out. */
#define OPTION_BOUNDS_MAX 128
char *option_bounds(const struct option *row, char out[OPTION_BOUNDS_MAX]);
/* Which of the row's words it is, in any case. ERR_BADARG. */
int option_word_index(const struct option *row, const char *value, unsigned *out, struct err *e) MUST_CHECK;
/* Checks that `name` consists of at most `max` NAME_CHARS. `kind` is for the message: "a script's". ERR_BADARG. */
int option_name_check(const char *name, size_t max, const char *kind, struct err *e) MUST_CHECK;
void option_text_clear(const struct option *row, void *base);

/* lists.c: calls `each` with every element and its index. */
typedef int option_each(const struct option *row, const char *element, size_t i, void *base, struct err *e);
int option_list(const struct option *row, const char *value, void *base, option_each *each, size_t *count,
                struct err *e) MUST_CHECK;
int option_network(const char *text, struct config_network *out, struct err *e) MUST_CHECK;
int option_port(const char *text, uint16_t *out) MUST_CHECK; /* decimal digits only, 0 to 65535 */
/* "etcd-1.example:2379", "[2001:db8::5]": how long the host is; the port stays as it was where there is none.
 * ERR_BADARG. */
int option_host(const char *text, size_t *len, uint16_t *port) MUST_CHECK;
int option_domain_parse(const char *text, struct dns_name *out, struct err *e) MUST_CHECK; /* converts to lower case */
size_t *option_list_count(const struct option *row, void *base);
void option_texts_clear(const struct option *row, void *base);
bool option_texts_is_equal(const struct option *row, const void *a, const void *b);
extern const struct option_type option_listen, option_networks, option_domains, option_files, option_addresses,
    option_texts, option_check, option_regions, option_clients, option_clusters;

static inline void *option_field(const struct option *row, void *base)
{
    return (char *)base + row->offset;
}

static inline const void *option_field_const(const struct option *row, const void *base)
{
    return (const char *)base + row->offset;
}

#endif
