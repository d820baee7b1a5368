/* The configuration before validation: sections, keys and string values with their line numbers. Reading it detects
 * unknown sections, unknown keys and duplicate keys. Values are parsed later, so the section order does not matter. */
#ifndef CONFIG_INI_H
#define CONFIG_INI_H

#include "config/config.h"

struct setting {
    char *value;   /* owned; NULL if the key is not set */
    unsigned line; /* line number, or 0 if the value comes from the command line */
};

struct draft_section {
    const struct config_section *section;
    const struct draft *draft;
    struct draft_section *next;
    char *name;                /* NAME in [section NAME], as written, or NULL; owned */
    unsigned line;             /* line number of the first heading, or 0 if the section is not in the file */
    void *values;              /* struct that receives the parsed values; owned by the config */
    struct setting settings[]; /* one for each option of the section */
};

struct draft {
    const struct config_schema *schema;
    const char *label;           /* the name of the file in messages; borrowed */
    struct draft_section *first; /* an owned list, in file order */
};

/* Reads INI text into `d`, whose schema and label must be set, applies the overrides, and adds the unnamed sections
 * that neither mentions. Returns 0, ERR_BADARG or ERR_NOMEM. Call ini_fini() in every case. */
int draft_read(struct draft *d, const char *text, size_t len, const struct config_source *src,
               struct err *e) MUST_CHECK;
void draft_fini(struct draft *d);
/* Returns the unnamed section, or NULL if the section requires a name. */
struct draft_section *draft_section(const struct draft *d, const struct config_section *section);
/* Returns the value as written, or NULL if the key is not given. */
const char *draft_value(const struct draft_section *s, const char *key);
/* Returns ERR_BADARG with a message that starts with the location of `key`, or of the heading if `key` is NULL. */
int draft_error(const struct draft_section *s, const char *key, struct err *e, const char *fmt, ...) PRINTF_LIKE(4, 5);

#endif
