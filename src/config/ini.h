/* The configuration before validation: sections, keys and string values with their line numbers. Reading it detects
 * unknown sections, unknown keys and duplicate keys. Values are parsed later, so the section order does not matter. */
#ifndef CONFIG_INI_H
#define CONFIG_INI_H

#include "config/config.h"

struct setting {
    char *value;   /* owned; NULL if the key is not set */
    unsigned line; /* line number, or 0 if the value comes from the command line */
};

struct ini_section {
    const struct config_section *section;
    const struct ini_file *ini;
    struct ini_section *next;
    char *name;                /* NAME in [section NAME], as written, or NULL; owned */
    unsigned line;             /* line number of the first heading, or 0 if the section is not in the file */
    void *values;              /* struct that receives the parsed values; owned by the config */
    struct setting settings[]; /* one for each option of the section */
};

struct ini_file {
    const struct config_schema *schema;
    const char *label;         /* the name of the file in messages; borrowed */
    struct ini_section *first; /* an owned list, in file order */
};

/* Reads INI text into `file`, whose schema and label must be set, applies the overrides, and adds the unnamed sections
 * that neither mentions. Returns 0, ERR_BADARG or ERR_NOMEM. Call ini_fini() in every case. */
int ini_read(struct ini_file *file, const char *text, size_t len, const struct config_source *src,
             struct err *e) MUST_CHECK;
void ini_fini(struct ini_file *file);
/* Returns the unnamed section, or NULL if the section requires a name. */
struct ini_section *ini_find_section(const struct ini_file *file, const struct config_section *section);
/* Returns the value as written, or NULL if the key is not given. */
const char *ini_value(const struct ini_section *s, const char *key);
/* Returns ERR_BADARG with a message that starts with the location of `key`, or of the heading if `key` is NULL. */
int ini_error(const struct ini_section *s, const char *key, struct err *e, const char *fmt, ...) PRINTF_LIKE(4, 5);

#endif
